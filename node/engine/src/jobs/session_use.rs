//! The sessions about which this node has had requests, until the ledger has recorded their use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorun_consensus::Handle;
use quorun_model::Job;
use tokio::sync::Notify;
use uuid::Uuid;

tokio::task_local! {
    static IS_OBSERVING: bool;
}

/// Serves a request. If `is_observing` is set, nothing that it does counts as a use of a session, or
/// restores one.
pub fn observe<F: Future>(is_observing: bool, request: F) -> impl Future<Output = F::Output> {
    IS_OBSERVING.scope(is_observing, request)
}

/// Returns whether the current request only [observes](observe) sessions.
#[must_use]
pub fn is_observing() -> bool {
    IS_OBSERVING.try_with(|is_set| *is_set).unwrap_or(false)
}

/// Uses of sessions through this node. Cheap to clone.
#[derive(Clone)]
pub struct SessionUses(Arc<Shared>);

struct Shared {
    consensus: Handle,
    uses: Mutex<BTreeMap<Uuid, Use>>,
    /// Notified when a session is added.
    news: Notify,
}

#[derive(Default)]
struct Use {
    /// Steady time of the last request, in milliseconds.
    last_ms: u64,
    /// Number of open streams and connections.
    open: usize,
    /// Steady time before which the ledger need not hear of it, in milliseconds.
    due_ms: u64,
}

/// A stream or a connection, which uses its session until it is dropped.
pub struct OpenUse {
    uses: SessionUses,
    /// `None` for a request that only observes.
    session: Option<Uuid>,
}

impl SessionUses {
    pub(super) fn new(consensus: Handle) -> Self {
        Self(Arc::new(Shared {
            consensus,
            uses: Mutex::default(),
            news: Notify::new(),
        }))
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<Uuid, Use>> {
        self.0.uses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, session: Uuid, edit: impl FnOnce(&mut Use)) {
        self.change_at(session, self.0.consensus.steady_ms(), edit);
    }

    fn change_at(&self, session: Uuid, used_ms: u64, edit: impl FnOnce(&mut Use)) {
        let mut all = self.all();
        let entry = all.entry(session).or_insert_with(|| {
            self.0.news.notify_one();
            Use::default()
        });
        entry.last_ms = entry.last_ms.max(used_ms);
        edit(entry);
    }

    /// Notes a request about a session.
    pub fn note(&self, session: Uuid) {
        if !is_observing() {
            self.change(session, |_| {});
        }
    }

    /// Notes a use of a session at an earlier steady time, in milliseconds.
    pub fn note_at(&self, session: Uuid, used_ms: u64) {
        self.change_at(session, used_ms, |_| {});
    }

    /// Notes the start of a stream or a connection.
    #[must_use]
    pub fn open(&self, session: Uuid) -> OpenUse {
        let session = (!is_observing()).then_some(session);
        if let Some(session) = session {
            self.change(session, |entry| entry.open += 1);
        }
        OpenUse {
            uses: self.clone(),
            session,
        }
    }

    /// Like [`open`](Self::open), for the session of a job that is a run.
    pub(super) fn open_run(&self, job: &Job) -> Option<OpenUse> {
        job.run_id().map(|run| self.open(run.session))
    }

    /// Returns the sessions that are due, each with the steady time of its last use.
    #[must_use]
    pub fn due(&self) -> Vec<(Uuid, u64)> {
        let now_ms = self.0.consensus.steady_ms();
        let mut due = Vec::new();
        for (session, entry) in self.all().iter_mut() {
            if entry.open > 0 {
                entry.last_ms = now_ms;
            }
            if entry.due_ms <= now_ms {
                due.push((*session, entry.last_ms));
            }
        }
        due
    }

    /// Forgets a session unless it was used after `recorded_ms`. It is then due at `due_ms`.
    pub fn settle(&self, session: Uuid, recorded_ms: u64, due_ms: u64) {
        let mut all = self.all();
        match all.get_mut(&session) {
            Some(entry) if entry.open > 0 || entry.last_ms > recorded_ms => entry.due_ms = due_ms,
            _ => drop(all.remove(&session)),
        }
    }

    /// Returns whether there is nothing to record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    /// Returns when a session has been added since the last call.
    pub async fn added(&self) {
        self.0.news.notified().await;
    }
}

impl Drop for OpenUse {
    fn drop(&mut self) {
        if let Some(session) = self.session {
            self.uses.change(session, |entry| entry.open -= 1);
        }
    }
}
