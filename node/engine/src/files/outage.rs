//! Outages of the file storage, as jobs meet them.
//!
//! A job does not wait for the storage in a slot. If a file does not arrive soon, the node probes
//! the object storage. While the probe fails, it defers all jobs whose files it lacks. The leader
//! resumes deferred jobs when its own probe succeeds, and now and then if not. Without an object storage there is nothing to
//! probe: a job is deferred if the nodes that may have its file fail, and resumed after a pause.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_ledger::{Command, View};
use quorun_model::FileHash;
use quorun_sandbox::deadline::Step;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::{Content, Error, Files};
use crate::ledger;

/// Time for which a job waits for a file before the storage is probed, and between two probes.
const PROBE_AFTER: Duration = Duration::from_secs(1);
/// Time limit of a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest pause before deferred jobs are resumed.
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Time without any progress after which a job stops waiting for a download in its slot.
const MAX_STANDSTILL: Duration = Duration::from_mins(2);
/// Maximum number of jobs that one command resumes, so that no batch takes long to apply.
const RESUME_AT_ONCE: u32 = 500;

/// The file storage, with this node's knowledge of its outages. Cheap to clone.
#[derive(Clone)]
pub struct StorageWatch {
    files: Files,
    /// Reason why the last probe failed.
    failure: watch::Sender<Option<String>>,
    /// End of the last probe. The lock lets jobs that wait at the same time share one.
    probed: Arc<Mutex<Option<Instant>>>,
}

impl Error {
    /// Returns whether the content of a file is out of reach for now, as opposed to lost.
    #[must_use]
    pub const fn is_outage(&self) -> bool {
        matches!(self, Self::NotCopied { .. })
    }
}

impl StorageWatch {
    /// Creates the watch. [`run`](Self::run) must be polled.
    #[must_use]
    pub fn new(files: Files) -> Self {
        Self {
            files,
            failure: watch::Sender::new(None),
            probed: Arc::default(),
        }
    }

    /// Opens a file like [`Files::open`], but gives up as soon as the object storage is known not to
    /// answer.
    pub async fn open(&self, hash: FileHash) -> Result<Content, Error> {
        if let Some(content) = self.files.open_in_memory(hash) {
            return Ok(content);
        }
        if self.files.inner.store.renew(hash) {
            return self.files.open(hash).await;
        }
        if let Some(reason) = &*self.failure.borrow() {
            let reason = format!("the object storage: {reason}");
            return Err(Error::NotCopied { hash, reason });
        }
        // A download can delay the probe on a slow link. It goes on without the job, which finds
        // the file in the cache when it is resumed.
        let files = self.files.clone();
        let mut download = tokio::spawn(async move { files.open(hash).await });
        tokio::select! {
            biased;
            opened = &mut download => opened.map_err(std::io::Error::other)?,
            reason = self.download_failure() => Err(Error::NotCopied { hash, reason }),
        }
    }

    /// Returns when downloads have stopped making progress. Until then, an attempt may wait for its own,
    /// which can be behind those of others.
    async fn download_failure(&self) -> String {
        let store = &self.files.inner.store;
        let mut writes = store.writes();
        let mut progress = Instant::now();
        while progress.elapsed() < MAX_STANDSTILL {
            let _step = Step::begin(PROBE_AFTER + PROBE_TIMEOUT);
            sleep(PROBE_AFTER).await;
            if let Some(reason) = self.probe().await {
                return format!("the object storage: {reason}");
            }
            if store.writes() > writes {
                writes = store.writes();
                progress = Instant::now();
            }
        }
        format!("nothing has arrived for {} s", MAX_STANDSTILL.as_secs())
    }

    /// Returns the reason if the object storage does not answer.
    async fn probe(&self) -> Option<String> {
        let storage = &self.files.inner.objects.as_ref()?.storage;
        let asked = Instant::now();
        let mut probed = self.probed.lock().await;
        if probed.is_none_or(|ended| ended < asked) {
            let failure = match timeout(PROBE_TIMEOUT, storage.has(FileHash::new([0; 32]))).await {
                Ok(answer) => answer.err().map(|error| error.to_string()),
                Err(_) => Some(format!("no good answer within {PROBE_TIMEOUT:?}")),
            };
            match (self.failure.send_replace(failure.clone()), failure) {
                (None, Some(reason)) => warn!(reason, "the object storage fails; jobs wait for it"),
                (Some(_), None) => info!("the object storage answers again"),
                _ => {}
            }
            *probed = Some(Instant::now());
        }
        self.failure.borrow().clone()
    }

    /// Notices the end of outages and resumes deferred jobs, until the node shuts down.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(self.notice_recovery(), self.resume_jobs());
        })
    }

    async fn notice_recovery(&self) {
        let mut failure = self.failure.subscribe();
        while failure.wait_for(Option::is_some).await.is_ok() {
            sleep(PROBE_AFTER).await;
            self.probe().await;
        }
    }

    /// Resumes deferred jobs while this node leads. Other nodes may fare better or worse than this
    /// one, so the probe only shortens the pause, and the pause grows while all jobs come back.
    async fn resume_jobs(&self) {
        let inner = &self.files.inner;
        let mut status = inner.consensus.status();
        let (mut pause, mut before, mut since) = (PROBE_AFTER, u64::MAX, Instant::now());
        while status.wait_for(|now| now.leading).await.is_ok() {
            sleep(pause).await;
            let counters = ledger::read_few(&inner.consensus, View::counters).await;
            let deferred = counters.map_or(0, |counters| counters.deferred);
            if deferred == 0 {
                (pause, before, since) = (PROBE_AFTER, u64::MAX, Instant::now());
                continue;
            }
            if since.elapsed() < MAX_PAUSE && self.probe().await.is_some() {
                pause = PROBE_AFTER;
                continue;
            }
            for _ in 0..deferred.div_ceil(RESUME_AT_ONCE.into()) {
                let limit = RESUME_AT_ONCE;
                if let Err(error) = inner.propose(Command::Resume { limit }).await {
                    debug!(%error, "deferred jobs not resumed");
                    break;
                }
            }
            pause = match deferred < before {
                true => PROBE_AFTER,
                false => MAX_PAUSE.min(pause * 2),
            };
            (before, since) = (deferred, Instant::now());
        }
    }
}
