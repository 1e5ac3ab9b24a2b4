//! Bounds on what a plain job costs a node, from its request to its response. They are counts, so
//! they do not depend on the host's speed. Raise one only for work that every job needs.

use std::alloc::System;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorun_model::Executor;
use quorun_storage::simulation::{LEDGER_READS, LEDGER_WRITES};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::settings::Settings;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Counts of a job, in the order of [`NAMES`].
type Counts = [u64; 4];

const NAMES: &str = "allocations, allocated bytes, reads of the ledger, writes to it";
const BOUNDS: Counts = [520, 170_000, 35, 17];
/// Number of jobs in a round.
const JOBS: u64 = 50;

fn counts() -> Counts {
    let heap = ALLOCATOR.stats();
    [
        (heap.allocations + heap.reallocations) as u64,
        heap.bytes_allocated as u64,
        LEDGER_READS.load(Ordering::Relaxed),
        LEDGER_WRITES.load(Ordering::Relaxed),
    ]
}

/// Client that allocates next to nothing.
struct Client {
    connection: BufReader<TcpStream>,
    request: String,
    response: String,
}

impl Client {
    fn connect(address: SocketAddr) -> Self {
        let connection = TcpStream::connect(address).unwrap();
        connection
            .set_read_timeout(Some(Duration::from_mins(2)))
            .unwrap();
        let job = r#"{"language": "python", "source": "print(input())", "stdin": "hello"}"#;
        let head = "POST /v1/jobs?wait=60 HTTP/1.1\r\nHost: localhost";
        Self {
            connection: BufReader::new(connection),
            request: format!("{head}\r\nContent-Length: {}\r\n\r\n{job}", job.len()),
            response: String::with_capacity(4096),
        }
    }

    fn run_job(&mut self) {
        self.connection
            .get_mut()
            .write_all(self.request.as_bytes())
            .unwrap();
        self.response.clear();
        // The body is one line.
        while !self.response.ends_with("}\n") {
            assert_ne!(self.connection.read_line(&mut self.response).unwrap(), 0);
        }
        assert!(
            self.response.contains(r#""verdict":"accepted""#),
            "{}",
            self.response
        );
    }

    /// Runs a round, and returns the counts of its average job.
    fn measure(&mut self) -> Counts {
        let before = counts();
        for _ in 0..JOBS {
            self.run_job();
        }
        let after = counts();
        std::array::from_fn(|at| (after[at] - before[at]) / JOBS)
    }

    /// Returns the counts of the first round within the bounds, or else of the last. Timers and the
    /// other tests of this process can only add to them.
    fn measure_until_cheap(&mut self) -> Counts {
        let deadline = Instant::now() + Duration::from_mins(1);
        loop {
            let counts = self.measure();
            if is_cheap(counts) || Instant::now() >= deadline {
                return counts;
            }
        }
    }
}

fn is_cheap(counts: Counts) -> bool {
    counts
        .into_iter()
        .zip(BOUNDS)
        .all(|(count, bound)| count <= bound)
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_job_stays_cheap() {
    let directory = tempfile::tempdir().unwrap();
    let port = quorun_tests::ports::free(2, &[]);
    let http = SocketAddr::from(([127, 0, 0, 1], port));
    let settings = Settings {
        id: Some(1),
        peers: Some(format!("1=127.0.0.1:{}", port + 1)),
        http,
        data: directory.path().to_owned(),
        executor: Executor::Noop,
        ..Settings::default()
    };
    let stop = CancellationToken::new();
    let node = Box::pin(super::run(Config::new(settings).unwrap(), stop.clone()));

    let client = async {
        let _stops = stop.drop_guard_ref();
        quorun_tests::eventually("the node is ready", async || {
            let ready = reqwest::get(format!("http://{http}/readyz")).await;
            let ready = ready.and_then(reqwest::Response::error_for_status);
            ready.map(drop).map_err(|error| error.to_string())
        })
        .await;
        tokio::task::spawn_blocking(move || Client::connect(http).measure_until_cheap()).await
    };
    let (ended, measured) = tokio::join!(node, client);
    ended.unwrap();

    let measured = measured.unwrap();
    assert!(
        is_cheap(measured),
        "{NAMES}: {measured:?}, above {BOUNDS:?}"
    );
}
