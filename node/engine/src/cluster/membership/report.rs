//! The reports of this node to the leader, and the leader's answers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_consensus::{Status, WORKER_NODE_REPORTS_EVERY};
use quorun_ledger::KNOWN_TO_ALL;
use quorun_model::{FileTotals, NodeId};
use quorun_proto::v1::{HeartbeatRequest, NodeReport, PeerReport, StoredFiles};
use tonic::Code;
use tonic::metadata::AsciiMetadataValue;
use tracing::debug;

use super::{Membership, PEER_DEADLINE};
use crate::cluster::health::{Cause, Health};

/// Time for which a client waits for the reports of the worker nodes.
const ALL_REPORTS: Duration = Duration::from_millis(500);
/// Maximum time for which a client waits until enough nodes have reported.
const MAX_WAIT_FOR_REPORTS: Duration = Duration::from_secs(10);
/// Interval at which the reports are checked meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Bounds of the growing pause between two probes of a slow disk.
const FIRST_PROBE: Duration = Duration::from_secs(1);
const LAST_PROBE: Duration = Duration::from_secs(16);

impl Membership {
    /// Watches this node's health and reports it, until the consensus ends.
    pub fn report(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _monitor = self.inner.monitor.start();
            tokio::select! {
                () = self.keep_reporting() => {}
                _ = async { tokio::join!(self.probe_slow_disk(), self.leave_old_rules()) } => {}
            }
        })
    }

    /// Makes all members write an entry while this node's disk is slow, because an idle log shows
    /// no recovery. A repeated announcement changes nothing else.
    async fn probe_slow_disk(&self) {
        let mut causes = self.inner.monitor.causes();
        while causes.changed().await.is_ok() {
            let mut pause = FIRST_PROBE;
            while self.health().has(Cause::DiskSlow) {
                tokio::time::sleep(pause).await;
                self.inner.announce.notify_one();
                pause = (2 * pause).min(LAST_PROBE);
            }
        }
    }

    /// Reports to the leader periodically, and whenever the leader or this node's state changes.
    async fn keep_reporting(&self) {
        let mut status = self.inner.consensus.status();
        let mut health = self.inner.judge.health();
        let mut draining = self.inner.draining.subscribe();
        let mut causes = self.inner.monitor.causes();
        let mut disk = self.inner.disk.clone();
        let mut every = self.inner.options.node_timeout / 5;
        if self.inner.consensus.is_worker_node() {
            every = every.min(WORKER_NODE_REPORTS_EVERY);
        }
        let mut tick = tokio::time::interval(every);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut leader = None;
        let mut has_old_rules = self.has_old_rules();
        loop {
            let until = tokio::time::Instant::now() + every;
            let rules_begin = self.inner.consensus.wait_for_rules(KNOWN_TO_ALL, until);
            tokio::select! {
                _ = tick.tick() => {}
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let now = status.borrow_and_update().leader;
                    if now == leader {
                        continue;
                    }
                    leader = now;
                }
                Ok(()) = health.changed() => {}
                Ok(()) = draining.changed() => {}
                Ok(()) = causes.changed() => {}
                () = disk.changed() => {}
                Ok(()) = rules_begin, if has_old_rules => has_old_rules = false,
            }
            let time_limit = PEER_DEADLINE.min(self.inner.options.node_timeout / 2);
            self.report_now(time_limit).await;
            self.inner.monitor.note_report();
            if !self.announced() && leader.is_some() {
                // Announce again, in case the event that made it necessary was missed.
                self.inner.announce.notify_one();
            }
        }
    }

    /// Returns the reason why this node takes no work, if it takes none.
    pub(crate) fn refusal(&self, health: &Health) -> Option<String> {
        if self.draining() {
            return Some("draining".to_owned());
        }
        let starting = || {
            self.inner
                .judge
                .health()
                .borrow()
                .reason()
                .map(str::to_owned)
        };
        health
            .reason()
            .or_else(starting)
            .or_else(|| self.refusal_for_rules())
    }

    /// Returns this node's report about itself.
    fn own_report(&self) -> NodeReport {
        let inner = &self.inner;
        let health = self.health();
        let reason = self.refusal(&health);
        let applied = inner.consensus.status().borrow().applied_index;
        NodeReport {
            id: inner.options.id,
            incarnation: inner.incarnation,
            ready: reason.is_none(),
            not_ready_reason: reason.unwrap_or_default(),
            sandboxes: inner.judge.sandboxes().into_iter().collect(),
            version: crate::VERSION.to_owned(),
            applied_index: applied,
            disk_low: health.has(Cause::DiskFull),
            disk_short: inner.disk.is_short(),
            rules: quorun_model::RULES,
            states: inner.agreement.states(),
            diverged: health.has(Cause::Diverged),
            health: Some(health.to_proto(inner.monitor.slowest_sync())),
            disk_free_mib: inner.disk.free_mib(),
            files: inner.options.files.as_ref().map(|(there, store)| {
                let FileTotals { files, bytes } = there.totals();
                let store = store.clone();
                StoredFiles {
                    files,
                    bytes,
                    store,
                    unreadable: there.count_forbidden(),
                }
            }),
        }
    }

    /// Sends one report to the current leader.
    pub fn report_now(&self, time_limit: Duration) -> BoxFuture<'_, ()> {
        // Answers with all reports would cost the leader the square of the number of nodes.
        Box::pin(async move { drop(self.send_report(time_limit, true).await) })
    }

    /// Returns what the leader knows of every node, worker nodes included.
    pub async fn peers(&self) -> Vec<PeerReport> {
        let has_worker_nodes = !self
            .inner
            .consensus
            .status()
            .borrow()
            .worker_nodes
            .is_empty();
        if has_worker_nodes && let Some(all) = self.send_report(ALL_REPORTS, false).await {
            return all;
        }
        self.inner.liveness.peers()
    }

    /// Returns the other nodes that take work.
    pub async fn ready_peers(&self) -> BTreeSet<NodeId> {
        let alive = self.peers().await.into_iter().filter(|peer| peer.alive);
        let reports = alive.filter_map(|peer| peer.report);
        reports
            .filter(|report| report.ready && report.id != self.id())
            .map(|report| report.id)
            .collect()
    }

    /// Returns the nodes that are known to be alive, as soon as they are `enough`. A new leader has
    /// heard from nobody yet, so too few are returned only after the time for an election and for
    /// every node's report.
    pub async fn alive(&self, enough: impl Fn(&BTreeSet<NodeId>) -> bool) -> BTreeSet<NodeId> {
        let timeout = self.inner.options.node_timeout;
        let deadline = Instant::now() + (2 * timeout).min(MAX_WAIT_FOR_REPORTS);
        loop {
            let alive_peers = self.peers().await.into_iter().filter(|peer| peer.alive);
            let others = alive_peers.filter_map(|peer| Some(peer.report?.id));
            let alive = others.chain([self.id()]).collect();
            if enough(&alive) || Instant::now() >= deadline {
                return alive;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the reports in the answer, if another node leads and has answered.
    async fn send_report(&self, time_limit: Duration, brief: bool) -> Option<Vec<PeerReport>> {
        let inner = &self.inner;
        let report = self.own_report();
        let status = inner.consensus.status().borrow().clone();
        if status.leading {
            inner.liveness.received_own(report.clone());
            let members = inner
                .liveness
                .reports_of(|id| !status.worker_nodes.contains_key(&id));
            inner.agreement.compare(&members);
        }
        if status.quorum {
            return None;
        }

        let target = match *inner.detour.borrow() {
            Some((term, voter)) if term == status.term => Some(voter),
            _ => status.leader,
        };
        let request = HeartbeatRequest {
            report: Some(report),
            brief,
        };
        let mut peers = None;
        if let Some(target) = target.filter(|target| *target != self.id()) {
            peers = self
                .call_leader(target, status.leader, request, time_limit)
                .await;
        }
        if peers.is_none() {
            inner.detour.send_replace(self.next_detour(&status, target));
        }
        peers
    }

    /// Returns the voter to try after one has not answered as the leader. A stalled member does not
    /// learn of a new leader from Raft, and must still be able to say what is wrong with it.
    fn next_detour(&self, status: &Status, tried: Option<NodeId>) -> Option<(u64, NodeId)> {
        if self.inner.consensus.is_worker_node() || !self.health().is_stalled() {
            return None;
        }
        let others = status.voters.iter().copied().filter(|id| *id != self.id());
        let next = others.min_by_key(|id| Some(*id) <= tried)?;
        Some((status.term, next))
    }

    /// Sends a report to `target`, unless Raft learns of another leader than `leader` meanwhile.
    async fn call_leader(
        &self,
        target: NodeId,
        leader: Option<NodeId>,
        request: HeartbeatRequest,
        time_limit: Duration,
    ) -> Option<Vec<PeerReport>> {
        let inner = &self.inner;
        let mut status = inner.consensus.status();
        let mut client = inner.consensus.peer(target)?;
        let answered = tokio::select! {
            answered = tokio::time::timeout(time_limit, client.heartbeat(padded(request))) => answered,
            // The old leader may be cut off, and the new one must receive a report in time.
            Ok(_) = status.wait_for(|now| now.leader.is_some() && now.leader != leader) => return None,
        };
        let reply = match answered {
            Ok(Ok(reply)) => Some(reply.into_inner()).filter(|reply| reply.is_leader)?,
            Ok(Err(status)) => {
                if status.code() == Code::PermissionDenied && *inner.removed.borrow() {
                    inner.outside.send_replace(true);
                }
                debug!(code = ?status.code(), message = status.message(), "report not delivered");
                return None;
            }
            Err(_) => {
                debug!("report not delivered in time");
                return None;
            }
        };
        if reply.applied_index > 0 {
            inner.consensus.leader_has_applied(reply.applied_index);
        } else if inner.consensus.is_worker_node() {
            // Nothing else tells it that the leader has lost its majority.
            return None;
        }
        for known in reply.peers.iter().filter_map(|peer| peer.report.as_ref()) {
            inner.consensus.remember(known.id, known.applied_index);
        }
        inner.agreement.compare(&reply.peers);
        inner
            .liveness
            .remember_peers(reply.peers.clone(), reply.applied_index > 0);
        Some(reply.peers)
    }
}

/// Makes a report larger than an Ethernet packet. A path that loses only full packets (an MTU black
/// hole) carries no results, so it must not carry reports either.
fn padded(report: HeartbeatRequest) -> tonic::Request<HeartbeatRequest> {
    let mut request = tonic::Request::new(report);
    // HPACK has a code of eight bits for this letter, and sends a sensitive value each time.
    if let Ok(mut padding) = AsciiMetadataValue::try_from("X".repeat(1500)) {
        padding.set_sensitive(true);
        request.metadata_mut().insert("quorun-padding", padding);
    }
    request
}
