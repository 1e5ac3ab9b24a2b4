//! Clients that check what the disk of a session holds, whatever has happened to its container.
//!
//! - `writers` keeps databases and git busy in the background. Each restored disk must be one instant.
//! - `numbers` appends numbers by commands, which `apis` sends. Each command must act once.
//!
//! Both use one session after another, so that a violation does not hide the later ones.

mod apis;
mod numbers;
mod writers;

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::Value;
use tokio::sync::Mutex;

use super::Settings;
use super::caller::{Caller, Request};
use super::cluster::ChaosCluster;
use super::history::Invariant;
use super::workload::PAUSE;

/// Time for which a backup waits until both clients have a session.
const SESSIONS_TIMEOUT: Duration = Duration::from_secs(30);

/// The clients, and the sessions that they use at the moment.
#[derive(Debug)]
pub struct Disks {
    seed: u64,
    /// Time for which nodes keep content that nothing needs. `None` if the faults come so often that
    /// no command would outlast it.
    sweep: Option<Duration>,
    postgres: Option<PathBuf>,
    /// A session is taken out of its place before it is rewound or removed. So it stays as it is
    /// known while a backup holds the lock.
    writers: Mutex<Option<writers::Session>>,
    numbers: Mutex<Option<numbers::Session>>,
}

/// What a backup must have of the sessions.
pub(super) struct Expected {
    writers: writers::Session,
    numbers: numbers::Session,
}

impl Disks {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            seed: settings.seed,
            sweep: Some(Duration::from_secs(settings.sweep_s))
                .filter(|sweep| *sweep <= 4 * settings.pause),
            postgres: settings.postgres.clone(),
            writers: Mutex::default(),
            numbers: Mutex::default(),
        }
    }

    /// Uses sessions until `stop` is set.
    pub(super) async fn run(&self, cluster: &ChaosCluster, stop: &AtomicBool) {
        let caller = Caller::new(cluster, stop);
        let mut random = fastrand::Rng::with_seed(self.seed);
        tokio::join!(
            Box::pin(writers::run(caller, self, random.fork())),
            Box::pin(numbers::run(caller, self, random.fork())),
            Box::pin(async { numbers::outlast_sweeps(caller, self.sweep?).await }),
        );
    }

    /// Returns the path of the session with the writers.
    pub(super) async fn with_writers(&self) -> Option<String> {
        Some(self.writers.lock().await.as_ref()?.path.clone())
    }

    /// Returns the path of the session with the numbers, if a checkpoint has a part of a command that
    /// is under way.
    pub(super) async fn half_saved(&self) -> Option<String> {
        let numbers = self.numbers.lock().await;
        let session = numbers.as_ref().filter(|session| session.is_half_saved())?;
        Some(session.path.clone())
    }

    /// Makes a backup. Returns what was acknowledged before it began.
    pub(super) async fn back_up(
        &self,
        backup: impl Future<Output = Result<(), String>>,
    ) -> Result<Expected, String> {
        let deadline = Instant::now() + SESSIONS_TIMEOUT;
        while Instant::now() < deadline {
            tokio::time::sleep(PAUSE).await;
            let writers = self.writers.lock().await;
            let numbers = self.numbers.lock().await;
            if let (Some(writers), Some(numbers)) = (&*writers, &*numbers) {
                let expected = Expected {
                    writers: writers.clone(),
                    numbers: numbers.so_far(),
                };
                return backup.await.map(|()| expected);
            }
        }
        Err("the clients have no sessions to back up".to_owned())
    }
}

impl Expected {
    /// Checks the sessions in a cluster that was restored from the backup.
    pub(super) async fn check(self, caller: Caller<'_>) {
        tokio::join!(
            Box::pin(self.writers.check_backup(caller)),
            Box::pin(self.numbers.check_backup(caller)),
        );
    }
}

/// Returns the record of a run, or the error for one that was purged.
async fn record(caller: Caller<'_>, session: &str, run: u64) -> Option<Value> {
    let path = format!("{session}/runs/{run}");
    let request = Request::new(Method::GET, &path, &[200, 202, 404, 422]);
    Some(caller.send(request).await?.json())
}

/// Waits until a restored cluster has ended or repeated the runs that were under way in a session.
async fn settle(caller: Caller<'_>, session: &str) -> Option<()> {
    let mut since = Instant::now();
    let is_under_way = |shown: Value| shown["state"] == "queued" || shown["state"] == "running";
    for run in 1..=caller.get(session).await?["run"].as_u64()? {
        while is_under_way(record(caller, session, run).await?) {
            if !caller.may_wait(&mut since) {
                let what = format!("run {run} of {session} does not end after a restore");
                return caller.violated(Invariant::I14, what);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
    Some(())
}
