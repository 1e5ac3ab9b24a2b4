//! The keeper's decisions on saving and parking. They use no I/O and read no clock.

use std::time::Duration;

use quorun_ledger::session::Session;
use quorun_model::JobId;
use quorun_model::checkpoint::Checkpoint;
use tokio::time::Instant;

use crate::containers::EndReason;
use crate::host::hosted::{Activity, Losses};

/// Time that runs have to end by themselves on a node that is drained.
pub(super) const DRAIN_GRACE: Duration = Duration::from_secs(8);

/// What the keeper remembers between two checks.
#[derive(Default)]
pub(super) struct KeeperState {
    /// Start of the last checkpoint that is known to be committed.
    pub(super) saved: Option<Instant>,
    draining_since: Option<Instant>,
}

/// What one check has found.
pub(super) struct Observation {
    /// The ledger's record of the session.
    pub(super) session: Session,
    /// Use of its container on this node.
    pub(super) activity: Activity,
    pub(super) has_processes: bool,
    /// True if the session must leave this node, because that is drained, stops or cannot save it.
    pub(super) is_draining: bool,
    /// True if this node is about to end.
    pub(super) node_ends: bool,
    pub(super) now: Instant,
    /// The same moment in the ledger's steady time.
    pub(super) steady_ms: u64,
}

/// What the keeper does after a check.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// It leaves the container as it is.
    Wait,
    /// It commits a checkpoint, and the container stays.
    Save,
    /// It commits a checkpoint, and gives up the idle container.
    Park,
    /// It ends the processes, commits a checkpoint, and ends the container with all runs.
    Evict(EndReason),
}

impl KeeperState {
    /// Decides what happens to a container, and notes since when it has to leave.
    pub(super) fn decide(&mut self, seen: &Observation) -> Decision {
        if seen.is_draining {
            self.draining_since.get_or_insert(seen.now);
        } else {
            self.draining_since = None;
        }
        if let Some(reason) = self.reason_to_evict(seen) {
            return Decision::Evict(reason);
        }

        // A run that is repeated must begin with the files that it had the first time.
        if seen.session.has_awaited_run() || seen.may_be_awaited() {
            return Decision::Wait;
        }

        if seen.is_unused() && !seen.has_processes {
            return Decision::Park;
        }

        // Threads of the kernel count among the variables that a restore loses.
        let may_be_changing = seen.has_processes || seen.activity.loses != Losses::default();
        let is_saved = self.saved.is_some_and(|saved| saved >= seen.activity.used);
        if may_be_changing || !is_saved {
            Decision::Save
        } else {
            Decision::Wait
        }
    }

    /// Returns why the processes of a session must end now, if they must.
    fn reason_to_evict(&self, seen: &Observation) -> Option<EndReason> {
        let session = &seen.session;
        let settings = &session.settings;
        if settings.until_ms.is_some_and(|end| end <= seen.steady_ms) {
            return Some(EndReason::TimeOver);
        }

        let has_runs = !session.active.is_empty();
        let is_overdue = self
            .draining_since
            .is_some_and(|since| !has_runs || seen.now - since >= DRAIN_GRACE);
        // A node that ends gives awaited runs back, and another one repeats them from the last
        // checkpoint. So they are interrupted only if that would lose something.
        let is_awaited = session.has_awaited_run();
        if is_overdue && (!is_awaited || seen.node_ends && seen.repetition_loses_work()) {
            return Some(EndReason::NodeLeaves);
        }

        let expires_ms = session.used_ms.saturating_add(settings.retention_ms);
        if has_runs && !is_awaited && seen.steady_ms > expires_ms {
            return Some(EndReason::Expired);
        }
        None
    }
}

impl Observation {
    /// Returns whether the only run is a command that a client may still wait for, although its API
    /// does not say so. One whose writes are partly saved has nothing to gain from that.
    fn may_be_awaited(&self) -> bool {
        let Some((job, until)) = self.activity.may_be_awaited else {
            return false;
        };
        is_only_run(&self.session, job)
            && !self.session.partly_saved.contains(&job)
            && self.now < until
    }

    /// Returns whether no node has had a request for the session during its idle time.
    fn is_unused(&self) -> bool {
        let unused_here = self.now - self.activity.used;
        // The ledger has the requests that other nodes have answered.
        let unused_ms = self.steady_ms.saturating_sub(self.session.used_ms);
        let unused_for = unused_here.min(Duration::from_millis(unused_ms));
        self.activity.users == 0 && unused_for >= self.activity.idle
    }

    /// Returns whether a return to the last checkpoint would lose the writes of other processes, or of
    /// runs that are not repeated.
    fn repetition_loses_work(&self) -> bool {
        self.session.has_background_run()
            || !self.activity.only_once.is_empty()
            || !self.session.partly_saved.is_empty()
            || self.activity.loses.processes && self.has_processes
    }
}

fn is_only_run(session: &Session, job: JobId) -> bool {
    session.active.keys().eq([&job])
}

/// Returns whether a checkpoint between runs is overtaken by a run that a client may wait for. The
/// records are from `before` and `after` it was made. A repetition of that run would find its own writes
/// in the checkpoint.
pub(super) fn is_overtaken(before: &Session, after: &Session, activity: &Activity) -> bool {
    let is_new_and_alone = |job| is_only_run(after, job) && !before.active.contains_key(&job);
    after.has_awaited_run()
        || activity
            .may_be_awaited
            .is_some_and(|(job, _)| is_new_and_alone(job))
}

/// Returns whether the `last` checkpoint of a container that has ended is its final state: the ledger has
/// it, and nothing can have changed the container since.
pub(super) fn is_final_state(
    last: &Checkpoint,
    committed: Option<&Checkpoint>,
    loses: Losses,
) -> bool {
    let is_committed = committed.is_some_and(|committed| committed.segments == last.segments);
    is_committed && loses == Losses::default()
}
