//! Examination of this node. It reads only values in memory, whose locks are never held during I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_files::FileStore;
use quorun_model::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info, warn};

use super::progress::{Observation, Progress, Reference, TICK};
use super::{Ailment, Cause, Health};
use crate::admission::disk_space::DiskSpace;
use crate::cluster::agreement::Agreement;
use crate::cluster::liveness::Liveness;

/// Shortest time without progress after which a node is sick.
const MIN_LIMIT: Duration = Duration::from_secs(3);

/// Parts of the node whose state makes up its health.
pub struct Sources {
    pub id: NodeId,
    pub node_timeout: Duration,
    pub consensus: Handle,
    pub liveness: Liveness,
    pub agreement: Agreement,
    pub disk: DiskSpace,
    pub files: Option<FileStore>,
    pub judge: watch::Receiver<quorun_sandbox::Health>,
    /// True once the node shuts down. Its judge then stops on purpose.
    pub draining: watch::Receiver<bool>,
}

/// Source of this node's [`Health`].
pub struct Monitor {
    sources: Sources,
    /// Latest result of [`Progress`].
    diagnosis: watch::Sender<Option<Ailment>>,
    causes: watch::Sender<Vec<Cause>>,
    has_reported: AtomicBool,
}

impl Monitor {
    pub fn new(sources: Sources) -> Arc<Self> {
        Arc::new(Self {
            sources,
            diagnosis: watch::Sender::default(),
            causes: watch::Sender::default(),
            has_reported: AtomicBool::new(true),
        })
    }

    /// Returns the current health.
    pub fn health(&self) -> Health {
        let sources = &self.sources;
        let mut ailments = Vec::new();
        if let Some(reason) = sources.agreement.refusal() {
            ailments.push(Cause::Diverged.because(reason));
        }
        if let Some(damage) = sources.consensus.damage() {
            ailments.push(Cause::Damaged.because(damage));
        }
        if let Some(ailment) = self.diagnosis.borrow().clone()
            && (ailment.cause != Cause::Isolated || self.is_unanswered())
        {
            ailments.push(ailment);
        }
        if let quorun_sandbox::Health::NotReady { reason } = &*sources.judge.borrow()
            && !*sources.draining.borrow()
        {
            ailments.push(Cause::Engine.because(reason));
        }
        let mut shortages = Vec::from_iter(sources.consensus.metrics().shortage());
        shortages.extend(sources.disk.low().map(|low| low.to_string()));
        if !shortages.is_empty() {
            ailments.push(Cause::DiskFull.because(shortages.join("; ")));
        }
        if let Some(error) = sources.files.as_ref().and_then(FileStore::failure) {
            ailments
                .push(Cause::FileStore.because(format!("its disk does not store files: {error}")));
        }
        Health { ailments }
    }

    /// Returns the duration with which other nodes compare their syncs.
    pub fn slowest_sync(&self) -> Duration {
        let syncs = self.sources.consensus.metrics().syncs.times();
        syncs.slowest.max(syncs.pending).max(self.files_stalled())
    }

    fn is_unanswered(&self) -> bool {
        let status = self.sources.consensus.status().borrow().clone();
        if status.leading {
            // On a busy host, answers can arrive too late for the lease.
            let age = self.sources.consensus.last_acknowledged();
            return !status.quorum && age.is_none_or(|age| age > self.sources.node_timeout / 2);
        }
        status.leader.is_some() && !self.sources.liveness.in_touch()
    }

    fn files_stalled(&self) -> Duration {
        self.sources
            .files
            .as_ref()
            .map_or(Duration::ZERO, FileStore::oldest_operation)
            .max(quorun_consensus::oldest_ledger_read())
    }

    /// Returns a channel with the causes of the current ailments.
    pub fn causes(&self) -> watch::Receiver<Vec<Cause>> {
        self.causes.subscribe()
    }

    /// Notes that the node's services run.
    pub fn note_report(&self) {
        self.has_reported.store(true, Ordering::Relaxed);
    }

    /// Watches the node until the handle is dropped. That happens on the threads that send the
    /// leader's heartbeats, so a leader either hands over or falls silent.
    pub fn start(self: &Arc<Self>) -> AbortOnDropHandle<()> {
        let monitor = Arc::clone(self);
        AbortOnDropHandle::new(self.sources.consensus.runtime().spawn(async move {
            tokio::join!(monitor.examine(), monitor.give_up_leadership());
        }))
    }

    async fn examine(&self) {
        let mut progress = Progress::new(MIN_LIMIT.max(self.sources.node_timeout * 3 / 2));
        let mut calls = Calls::default();
        loop {
            sleep(TICK).await;
            self.diagnosis
                .send_replace(progress.observe(&self.observe(&mut calls)));

            let health = self.health();
            let causes = Vec::from_iter(health.causes());
            if *self.causes.borrow() != causes {
                match health.reason() {
                    Some(reason) => warn!(?causes, reason, "this node is sick"),
                    None => info!("this node is healthy again"),
                }
                self.causes.send_replace(causes);
            }
        }
    }

    fn observe(&self, last_calls: &mut Calls) -> Observation {
        let Sources {
            id,
            consensus,
            liveness,
            ..
        } = &self.sources;
        let status = consensus.status().borrow().clone();
        let calls = Calls {
            appends: consensus.metrics().appends_received.load(Ordering::Relaxed),
            reports: liveness.majority_heard_at(*id, &status.voters),
        };
        let was_called = calls.appends > last_calls.appends || calls.reports > last_calls.reports;
        *last_calls = calls;

        let is_member = !consensus.is_worker_node();
        Observation {
            syncs: consensus.metrics().syncs.times(),
            files_stalled: self.files_stalled(),
            applied_index: status.applied_index,
            others: if is_member {
                self.reference(&status.voters)
            } else {
                // A worker node has no log to compare, so its limits are absolute.
                Some(Reference::default())
            },
            was_called,
            expects_calls: is_member && (status.quorum || liveness.has_working_leader()),
            is_unanswered: self.is_unanswered(),
            has_reported: self.has_reported.swap(false, Ordering::Relaxed),
        }
    }

    /// Returns the progress of the quickest other voters that would be a majority, or of all that
    /// are left.
    fn reference(&self, voters: &std::collections::BTreeSet<NodeId>) -> Option<Reference> {
        let is_other_voter = |id| id != self.sources.id && voters.contains(&id);
        let mut syncs_ms = Vec::new();
        let mut indexes = Vec::new();
        for report in self.sources.liveness.live_reports(is_other_voter) {
            if let Some(health) = report.health {
                syncs_ms.push(health.slowest_sync_ms);
                indexes.push(report.applied_index);
            }
        }
        syncs_ms.sort_unstable();
        indexes.sort_unstable_by(|a, b| b.cmp(a));

        let last = (voters.len() / 2).min(indexes.len().checked_sub(1)?);
        Some(Reference {
            slowest_sync: Duration::from_millis(syncs_ms[last]),
            applied_index: indexes[last],
        })
    }

    /// Hands the leadership over whenever this node has it and cannot lead.
    async fn give_up_leadership(&self) {
        let Sources {
            id,
            consensus,
            liveness,
            ..
        } = &self.sources;
        let mut causes = self.causes();
        let mut given_up = None;
        while causes.wait_for(|causes| !causes.is_empty()).await.is_ok() {
            let health = self.health();
            let status = consensus.status().borrow().clone();
            // Such a leader has no reports, and chooses the longest log. The transfer ends its
            // heartbeats, so the others elect a leader even if the request does not arrive.
            let is_deaf = health.has(Cause::Unreachable) || health.has(Cause::Isolated);
            if status.quorum && !health.can_lead() || status.leading && is_deaf {
                let successor = liveness.successor(*id, &status.voters, health.is_stalled());
                // A transfer that fails ends in an election too, so a term needs only one.
                if (successor.is_some() || is_deaf) && given_up != Some(status.term) {
                    given_up = Some(status.term);
                    if let Err(error) = consensus.transfer_leadership(successor).await {
                        // A stalled node does not learn that its successor leads.
                        debug!(%error, "the handover was not confirmed");
                    }
                }
            }
            sleep(TICK).await;
        }
    }
}

/// Marks of the last calls that this node has received.
#[derive(Clone, Copy, Default)]
struct Calls {
    appends: u64,
    reports: Option<Instant>,
}
