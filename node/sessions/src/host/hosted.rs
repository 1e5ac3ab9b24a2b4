//! A live session on this node: its container, and how that is used.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use quorun_engine::files::Segments;
use quorun_model::JobId;
use quorun_model::checkpoint::Checkpoint;
use quorun_warden::protocol::container::Status;
use tokio::sync::{Notify, RwLock, Semaphore};
use tokio::time::Instant;
use uuid::Uuid;

use crate::containers::Container;

pub(super) struct Hosted {
    pub(super) id: Uuid,
    pub(super) owner: Option<String>,
    pub(super) end_user: Option<String>,
    pub(super) epoch: u64,
    pub(super) container: Arc<Container>,
    /// Name of the container's image.
    pub(super) image: String,
    /// Shared by the runs that are under way.
    pub(super) runs: RwLock<()>,
    pub(super) segments: Segments,
    /// Set while it gives way to others.
    pub(super) is_leaving: AtomicBool,
    pub(super) activity: Mutex<Activity>,
    /// Makes its keeper look at the ledger.
    pub(super) news: Notify,
    /// Bounds the open connections to its ports and the downloads.
    pub(super) calls: Semaphore,
    /// Bounds the connections through links. Another session's programs must not keep its owner out.
    pub(super) entries: Semaphore,
    /// Time until which a closed port may belong to a server that a restore is starting.
    pub(super) listens_by: Instant,
}

#[derive(Clone)]
pub(super) struct Activity {
    /// Runs and calls that are under way.
    pub(super) users: usize,
    pub(super) used: Instant,
    pub(super) idle: Duration,
    pub(super) memory_bytes: u64,
    pub(super) loses: Losses,
    /// Last command that a client may wait for, and until when.
    pub(super) may_be_awaited: Option<(JobId, Instant)>,
    /// Runs under way that get no further attempt.
    pub(super) only_once: BTreeSet<JobId>,
}

/// What a session loses if it is parked. The order is that of the harm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Losses {
    pub(super) processes: bool,
    pub(super) variables: bool,
}

impl Losses {
    pub(super) const fn of(checkpoint: &Checkpoint) -> Self {
        Self {
            processes: !checkpoint.processes.is_empty(),
            variables: checkpoint.inexact,
        }
    }
}

impl Hosted {
    pub(super) fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn save(&self) -> Result<Checkpoint, String> {
        self.note(self.container.save().await)
    }

    /// Returns what [`save`](Self::save) does, or an error if a later attempt can succeed. Committing such
    /// a failure would end the session's processes.
    pub(super) async fn save_or_postpone(&self) -> std::io::Result<Result<Checkpoint, String>> {
        match self.container.save().await {
            Err(error) if error.kind() == std::io::ErrorKind::ResourceBusy => Err(error),
            saved => Ok(self.note(saved)),
        }
    }

    /// Notes what parking would lose after a checkpoint.
    fn note(&self, saved: std::io::Result<Checkpoint>) -> Result<Checkpoint, String> {
        let checkpoint = saved.map_err(|error| error.to_string())?;
        self.activity().loses = Losses::of(&checkpoint);
        Ok(checkpoint)
    }

    /// Returns whether something can be running in it.
    pub(super) fn is_active(&self) -> bool {
        let activity = self.activity();
        activity.users > 0 || activity.loses.processes
    }

    /// Returns whether files of an idle container were removed from outside. Its next user must ask.
    pub(super) async fn was_cleaned(&self) -> bool {
        !self.is_active() && self.container.was_cleaned().await
    }

    /// Returns the state of its container, and notes the memory.
    pub(super) async fn status(&self) -> std::io::Result<Status> {
        let status = self.container.status().await?;
        self.activity().memory_bytes = status.memory_bytes;
        Ok(status)
    }
}

/// A container that is not parked during a call, although its idle time goes on.
pub(super) struct Held(Arc<Hosted>);

impl Held {
    pub(super) fn new(hosted: Arc<Hosted>) -> Self {
        hosted.activity().users += 1;
        Self(hosted)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.activity().users -= 1;
    }
}

/// A container that is not idle.
pub(super) struct InUse(pub(super) Arc<Hosted>);

impl InUse {
    pub(super) fn new(hosted: Arc<Hosted>) -> Self {
        hosted.activity().users += 1;
        Self(hosted)
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        let mut activity = self.0.activity();
        activity.users -= 1;
        activity.used = Instant::now();
    }
}
