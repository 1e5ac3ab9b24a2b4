//! Interpreters of sessions that wait for the next run.
//!
//! A run of a session begins with files that the run before has left, among them its saved state. The
//! program that has left them may still wait in its sandbox, stopped. It continues if the next run
//! begins with just these files. Otherwise a new program starts from them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorun_ledger::job::{Limits, OutputFile};
use quorun_ledger::session::RUNS_PER_SLOT;
use quorun_ledger::{Content, JobId, JobSpec, SourceFile, StoredContent};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::deadline::Step;
use crate::kernel;
use crate::pool::{DiscardReason, Lease};
use crate::task::Task;

/// Request of a program to wait for its next run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keep {
    pub(crate) seconds: u32,
    /// 0 if a restore would be exact, 1 if it may change something, and 2 if it would lose something.
    pub(crate) worth: u8,
}

/// Maximum time for which a program is kept, in seconds.
const MAX_KEPT_S: u32 = 3600;

/// The waiting interpreters of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Sessions {
    waiting: Arc<Mutex<Vec<Waiting>>>,
    most: usize,
    /// Bounds the runs at one time. The ledger may assign more.
    running: Arc<Semaphore>,
}

#[derive(Debug)]
struct Waiting {
    session: u128,
    owner: Option<String>,
    /// Its last run.
    job: JobId,
    limits: Limits,
    /// State that the program has left. It names all other parts.
    state: SourceFile,
    until: Instant,
    worth: u8,
    lease: Lease,
}

impl Waiting {
    fn belongs_to(&self, spec: &JobSpec) -> bool {
        let session = spec.session.as_ref().map(|session| session.id.as_u128());
        session == Some(self.session) && self.owner.as_deref() == spec.owner_name()
    }

    /// Returns whether a run continues the session where the program has stopped.
    fn fits(&self, spec: &JobSpec) -> bool {
        // The input of an interactive program comes from a pipe of its own.
        !spec.interactive
            && self.limits == lasting(&spec.limits)
            && spec.files.contains(&self.state)
    }
}

/// Returns the limits that a program has from its start to its end. The others apply to each run.
fn lasting(limits: &Limits) -> Limits {
    Limits {
        cpu_ms: 0,
        wall_ms: 0,
        output_kb: 0,
        ..*limits
    }
}

impl Sessions {
    /// Creates a place for this many interpreters on a node with this many slots.
    pub(crate) fn new(most: usize, slots: usize) -> Self {
        Self {
            waiting: Arc::default(),
            most,
            running: Arc::new(Semaphore::new(slots * RUNS_PER_SLOT as usize)),
        }
    }

    /// Adds the kernel to a run, and waits for its turn.
    pub(crate) async fn begin(&self, task: &mut Task) -> Option<SemaphorePermit<'_>> {
        task.spec
            .files
            .extend(kernel::PROGRAMS.map(|(name, text)| SourceFile {
                name: name.to_owned(),
                content: bytes::Bytes::from_static(text.as_bytes()).into(),
            }));
        kernel::MAIN.clone_into(&mut task.spec.entrypoint);
        // The runs before this one have deadlines of their own.
        let _step = Step::begin(Duration::from_hours(24));
        self.running.acquire().await.ok()
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<Waiting>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count(&self) -> usize {
        self.waiting().len()
    }

    /// Returns whether the program of a task may wait for another run.
    pub(crate) fn keeps(&self, task: &Task) -> bool {
        self.most > 0
            && task.attempt > 0
            && task.spec.session.is_some()
            && task.spec.tests.is_empty()
            && !task.spec.interactive
    }

    /// Returns whether a program waits that continues with this run.
    pub(crate) fn has(&self, spec: &JobSpec) -> bool {
        let waiting = self.waiting();
        let found = waiting.iter().find(|waiting| waiting.belongs_to(spec));
        found.is_some_and(|waiting| waiting.fits(spec))
    }

    /// Returns the runs that have left the programs.
    pub(crate) fn runs(&self) -> Vec<JobId> {
        self.waiting().iter().map(|waiting| waiting.job).collect()
    }

    /// Returns the sandbox of the program that a run has left.
    pub(crate) fn left_by(&self, job: JobId) -> Option<Lease> {
        let mut waiting = self.waiting();
        let index = waiting.iter().position(|waiting| waiting.job == job)?;
        Some(taken_back(waiting.swap_remove(index)))
    }

    /// Returns the sandbox whose program continues with this task, and the names of the files that it
    /// has already. An interpreter of the same session with another state is added to `ended`.
    pub(crate) fn take(
        &self,
        task: &Task,
        ended: &mut Option<Lease>,
    ) -> Option<(Lease, Vec<String>)> {
        task.spec.session.as_ref()?;
        let mut waiting = self.waiting();
        let index = waiting.iter().position(|w| w.belongs_to(&task.spec))?;
        let mut found = waiting.swap_remove(index);
        found.lease.take_back();
        if !found.fits(&task.spec) {
            *ended = Some(found.lease);
            return None;
        }
        if !found.lease.link()?.is_alive() {
            found.lease.discard(DiscardReason::Ended);
            return None;
        }
        found.lease.link()?.network.clone_from(&task.network);
        let names = task.spec.files.iter().map(|file| file.name.as_str());
        let state = names.filter(|name| kernel::is_state(name));
        let names = state
            .chain(kernel::PROGRAMS.map(|(name, _)| name))
            .map(str::to_owned);
        Some((found.lease, names.collect()))
    }

    /// Keeps the program of a task for some seconds. Returns the sandbox of the program that has to
    /// give way, which is one of those with the least to lose.
    pub(crate) fn put(
        &self,
        task: &Task,
        files: &[OutputFile],
        keep: Keep,
        mut lease: Lease,
    ) -> Option<Lease> {
        let state = files.iter().find(|file| file.name == kernel::STATE);
        let (Some(session), Some(state)) = (&task.spec.session, state.and_then(whole)) else {
            return Some(lease);
        };
        lease.set_aside();
        let mut waiting = self.waiting();
        waiting.push(Waiting {
            session: session.id.as_u128(),
            owner: task.spec.owner_name().map(ToOwned::to_owned),
            job: task.job,
            limits: lasting(&task.spec.limits),
            state,
            until: Instant::now() + Duration::from_secs(keep.seconds.min(MAX_KEPT_S).into()),
            worth: keep.worth,
            lease,
        });
        if waiting.len() <= self.most {
            return None;
        }
        let worth = |index: &usize| (waiting[*index].worth, waiting[*index].until);
        let first = (0..waiting.len()).min_by_key(worth)?;
        Some(taken_back(waiting.swap_remove(first)))
    }

    /// Returns the sandboxes whose programs have waited long enough.
    pub(crate) fn expired(&self, now: Instant) -> Vec<Lease> {
        let mut waiting = self.waiting();
        let expired = waiting.extract_if(.., |waiting| waiting.until <= now);
        expired.map(taken_back).collect()
    }

    /// Gives up all programs.
    pub(crate) fn clear(&self) {
        let all = std::mem::take(&mut *self.waiting());
        for waiting in all {
            taken_back(waiting).discard(DiscardReason::GivenUp);
        }
    }
}

fn taken_back(waiting: Waiting) -> Lease {
    let mut lease = waiting.lease;
    lease.take_back();
    lease
}

/// Returns an output file as a later run can bring it, if all of it has been kept.
fn whole(file: &OutputFile) -> Option<SourceFile> {
    let content = match file.stored {
        Some(hash) => Content::Stored(StoredContent {
            hash,
            size: file.size,
        }),
        None if file.missing.is_none() && !file.truncated => file.content.clone().into(),
        None => return None,
    };
    Some(SourceFile {
        name: file.name.clone(),
        content,
    })
}
