//! Benchmark of the ledger's rules: the cost of a job that is submitted and assigned in one batch,
//! and completed in the next. The ledger already holds many finished jobs. The cost must not depend
//! on their number. `apply` starts from encoded batches of jobs of different sizes, as nodes do, and
//! the benchmarks below it measure its parts.
//!
//! ```text
//! cargo bench -p quorun-ledger
//! ```

#![allow(clippy::unwrap_used, missing_docs)]

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use divan::counter::ItemsCount;
use divan::{Bencher, black_box};
use quorun_ledger::{
    Batch, Command, Content, JobId, JobResult, JobSpec, Limits, MemoryStore, NodeId, Outcome,
    Output, SourceFile, StateHash, Transaction, Verdict, codec, first_commands, stored_size,
};

/// Number of finished jobs in the ledger.
const HELD: [u64; 3] = [1_000, 100_000, 1_000_000];
/// The node that runs all jobs.
const NODE: NodeId = 1;
/// Sizes of a job's source, in bytes.
const SIZES: [usize; 3] = [200, 10 << 10, 1 << 20];
/// Number of jobs in a batch.
const TOGETHER: u64 = 64;

fn main() {
    divan::main();
}

/// A ledger with finished jobs, and the number of the next job.
#[derive(Clone)]
struct Ledger {
    store: MemoryStore,
    next: u64,
}

impl Ledger {
    fn holding(jobs: u64) -> Self {
        let mut ledger = Self {
            store: MemoryStore::default(),
            next: 0,
        };
        ledger.apply(first_commands().collect());
        ledger.apply(vec![Command::NodeUp {
            node: NODE,
            incarnation: 1,
            http: "127.0.0.1:8080".to_owned(),
            slots: 1024,
            languages: BTreeSet::from(["python".to_owned()]),
            version: "bench".to_owned(),
            labels: Default::default(),
        }]);
        while ledger.next < jobs {
            ledger.jobs(TOGETHER.min(jobs - ledger.next));
        }
        ledger
    }

    /// Submits `count` jobs in one batch, and completes them in the next.
    fn jobs(&mut self, count: u64) {
        let numbers = self.next..self.next + count;
        self.next += count;
        self.apply(numbers.clone().map(submit).collect());
        self.apply(numbers.map(complete).collect());
    }

    fn apply(&mut self, commands: Vec<Command>) {
        let mut transaction = Transaction::begin(&self.store).unwrap();
        let applied = transaction.apply(batch(self.next, commands)).unwrap();
        black_box(applied);
        let writes = transaction.finish().unwrap();
        self.store.commit(writes);
    }
}

fn batch(time: u64, commands: Vec<Command>) -> Batch {
    Batch {
        time_ms: 1_800_000_000_000 + time,
        stopwatch: None,
        eligible: BTreeSet::from([NODE]),
        queue: None,
        commands,
    }
}

fn id(number: u64) -> JobId {
    JobId::from_slice(&u128::from(number).to_be_bytes()).unwrap()
}

fn submit(number: u64) -> Command {
    Command::Submit {
        id: id(number),
        spec: spec(b"print('hello')\n"),
        key: None,
    }
}

fn spec(source: &[u8]) -> JobSpec {
    JobSpec {
        language: "python".to_owned(),
        definition: None,
        files: vec![SourceFile {
            name: "main.py".to_owned(),
            content: source.to_vec().into(),
            executable: false,
        }],
        entrypoint: "main.py".to_owned(),
        stdin: Content::default(),
        tests: Vec::new(),
        interactive: false,
        terminal: None,
        stop_on_failure: false,
        args: Vec::new(),
        env: BTreeMap::new(),
        limits: Limits::default(),
        labels: Vec::new(),
        isolation_key: None,
        owner: None,
        retention_ms: 86_400_000,
        max_attempts: 3,
        ..JobSpec::default()
    }
}

fn complete(number: u64) -> Command {
    Command::Complete {
        job: id(number),
        attempt: 1,
        node: NODE,
        result: JobResult {
            outcome: Outcome {
                verdict: Verdict::Accepted,
                recorded_cause: None,
                exit_code: Some(0),
                signal: None,
                cpu_us: 12_345,
                wall_us: 15_678,
                memory_kb: 9_216,
                message: None,
                judged: None,
                recorded_notices: None,
            },
            output: Output {
                stdout: Bytes::from_static(b"hello\n"),
                ..Output::default()
            },
        },
    }
}

/// One job in each batch.
#[divan::bench(args = HELD)]
fn one_job(bencher: Bencher<'_, '_>, held: u64) {
    let mut ledger = Ledger::holding(held);
    bencher
        .counter(ItemsCount::new(1u64))
        .bench_local(|| ledger.jobs(1));
}

/// Many jobs in each batch.
#[divan::bench(args = HELD)]
fn jobs_together(bencher: Bencher<'_, '_>, held: u64) {
    let mut ledger = Ledger::holding(held);
    bencher
        .counter(ItemsCount::new(TOGETHER))
        .bench_local(|| ledger.jobs(TOGETHER));
}

/// Encodes a batch of submissions, as written to the log.
#[divan::bench]
fn encode_submissions(bencher: Bencher<'_, '_>) {
    let submissions = batch(0, (0..TOGETHER).map(submit).collect());
    bencher
        .counter(ItemsCount::new(TOGETHER))
        .bench(|| codec::encode(black_box(&submissions)));
}

/// Decodes the same batch.
#[divan::bench]
fn decode_submissions(bencher: Bencher<'_, '_>) {
    let submissions = codec::encode(&batch(0, (0..TOGETHER).map(submit).collect()));
    bencher
        .counter(ItemsCount::new(TOGETHER))
        .bench(|| codec::decode::<Batch>(black_box(&submissions)).unwrap());
}

/// Submits and completes a job with a source of `size` bytes. Starts from the encoded batches.
#[divan::bench(args = SIZES)]
fn apply(bencher: Bencher<'_, '_>, size: usize) {
    let ledger = Ledger::holding(1_000);
    let submission = Command::Submit {
        id: id(ledger.next),
        spec: spec(&vec![b'x'; size]),
        key: None,
    };
    let commands = [submission, complete(ledger.next)];
    let batches = commands.map(|command| codec::encode(&batch(ledger.next, vec![command])));
    bencher
        .with_inputs(|| ledger.store.clone())
        .bench_refs(|store| {
            for batch in &batches {
                let mut transaction = Transaction::begin(&*store).unwrap();
                let batch = codec::decode(batch).unwrap();
                black_box(transaction.apply(batch).unwrap());
                let writes = transaction.finish().unwrap();
                store.commit(writes);
            }
        });
}

#[divan::bench(args = SIZES)]
fn decode_spec(bencher: Bencher<'_, '_>, size: usize) {
    let bytes = codec::encode(&spec(&vec![b'x'; size]));
    bencher.bench(|| codec::decode::<JobSpec>(black_box(&bytes)).unwrap());
}

#[divan::bench(args = SIZES)]
fn size_of_spec(bencher: Bencher<'_, '_>, size: usize) {
    let spec = spec(&vec![b'x'; size]);
    bencher.bench(|| stored_size::of_submission(black_box(&spec), None));
}

#[divan::bench(args = SIZES)]
fn encode_spec(bencher: Bencher<'_, '_>, size: usize) {
    let spec = spec(&vec![b'x'; size]);
    bencher.bench(|| codec::encode(black_box(&spec)));
}

#[divan::bench(args = SIZES)]
fn hash_spec(bencher: Bencher<'_, '_>, size: usize) {
    let bytes = codec::encode(&spec(&vec![b'x'; size]));
    bencher.bench(|| {
        let mut hash = StateHash::default();
        hash.add(b"s", black_box(&bytes));
        hash
    });
}
