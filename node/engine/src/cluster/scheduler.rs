//! The scheduler: a loop on the leader that decides which nodes may be given work, and declares
//! nodes lost. Further loops run beside it: one takes up new rules, and `expiry` and `grades` remove
//! records.
//!
//! The scheduler does not assign jobs. The assignment is a rule of the ledger, which applies it at
//! the end of every batch to the nodes that the scheduler has declared eligible.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, WORKER_NODE_FINDS_LEADER};
use quorun_ledger::{Command, Node, Reply, next_rules};
use quorun_model::NodeId;
use quorun_model::job::CONTAINER;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::cluster::expiry::Expiry;
use crate::cluster::grades;
use crate::cluster::liveness::Liveness;
use crate::cluster::settings::ClusterSettings;
use crate::ledger;

/// Time limit of a proposal by the scheduler.
const DEADLINE: Duration = Duration::from_secs(2);
/// Interval between two tries to switch to later rules. It is short, because nodes with old data
/// take no work until then.
const RULES_EVERY: Duration = Duration::from_millis(20);
/// Maximum number of commands proposed in one pass to switch to later rules.
const RULES_AT_ONCE: usize = 20;

/// The loop that chooses the eligible nodes. The ledger's `rules::jobs::assign` gives them their jobs.
pub struct Scheduler {
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Liveness of the nodes.
    pub liveness: Liveness,
    /// Nodes that may be given work. The proposer reads them from this channel.
    pub eligible: watch::Sender<BTreeSet<NodeId>>,
    /// Time without a report after which a node is declared lost.
    pub node_timeout: Duration,
    /// Cluster settings, which contain the maximum total size of finished jobs.
    pub settings: ClusterSettings,
}

impl Scheduler {
    /// Runs until the node shuts down.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let expiry = Expiry {
                consensus: self.consensus.clone(),
                settings: self.settings.clone(),
            };
            let tidying = grades::keep_tidy(&self.consensus, &self.settings);

            // Each loop waits for its own proposals, so none delays the detection of failures.
            tokio::select! {
                biased;
                () = self.watch_nodes() => {}
                _ = async { tokio::join!(self.upgrade(), expiry.run(), tidying) } => {}
            }
        })
    }

    /// Checks the nodes while this node leads.
    async fn watch_nodes(&self) {
        let mut status = self.consensus.status();
        let mut tick = tokio::time::interval(self.node_timeout / 10);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = tick.tick() => {}
                () = self.liveness.news() => {}
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }

            let leading = status.borrow_and_update().leading;
            self.liveness.leading(leading);
            if leading && let Err(error) = self.check().await {
                warn!(%error, "the scheduler could not read the ledger");
            }
        }
    }

    /// Takes up later rules while this node leads, until the newest ones apply.
    async fn upgrade(&self) {
        let mut status = self.consensus.status();
        while status.wait_for(|now| now.leading).await.is_ok() && !self.take_up_rules().await {
            tokio::time::sleep(RULES_EVERY).await;
        }
    }

    /// Updates the set of eligible nodes and declares silent nodes lost.
    async fn check(&self) -> Result<(), ledger::ReadFailed> {
        let (nodes, needed, rules) = ledger::read(&self.consensus, |view| {
            Ok((view.nodes()?, view.needed()?, view.counters()?.rules))
        })
        .await?;
        let status = self.consensus.status().borrow().clone();
        if let Some(leader) = status.leader {
            self.liveness.check_hearing(leader, &status.voters);
        }
        let Some(judgement) = self.liveness.judge(&nodes) else {
            return Ok(());
        };
        let changed = self.eligible.send_if_modified(|eligible| {
            let changed = *eligible != judgement.eligible;
            eligible.clone_from(&judgement.eligible);
            changed
        });
        if changed {
            info!(eligible = ?judgement.eligible, "nodes that may be given work");
        }
        let free = nodes
            .iter()
            .filter(|n| judgement.eligible.contains(&n.id) && n.has_room());
        let can_run = |node: &Node| needed.iter().any(|(needs, _)| node.can_run(needs));
        let has_runs = needed.iter().any(|(needs, _)| needs.starts_with(CONTAINER));
        // A run may have waited long enough for a draining node to park its session.
        let is_left = |node: &Node| node.draining && node.hosting.reserved_mb > 0;
        let has_held_runs =
            nodes.iter().any(is_left) && needed.iter().any(|(needs, _)| needs == CONTAINER);
        if has_runs && changed || has_held_runs || free.into_iter().any(can_run) {
            // A job waits although a node could run it. The node became free without a command,
            // because it reports again.
            self.consensus.schedule();
        }
        let is_new = self.liveness.leading_for() < WORKER_NODE_FINDS_LEADER + self.node_timeout;
        let mut losses = Vec::new();
        for (node, incarnation) in judgement.silent {
            let command = Command::NodeSilent { node, incarnation };
            // Old rules end only once the silent nodes are lost, so this cannot wait for later ones.
            match command.needed_rules() <= rules {
                true => losses.push((node, command)),
                false => losses.push((node, Command::NodeLost { node, incarnation })),
            }
        }
        for (node, incarnation) in judgement.lost {
            losses.push((node, Command::NodeLost { node, incarnation }));
        }

        // A worker node may still report to the former leader.
        losses.retain(|(node, _)| {
            !is_new || !status.worker_nodes.contains_key(node) || self.liveness.has_reported(*node)
        });
        let declared = losses.into_iter().map(|(node, command)| async move {
            warn!(node, ?command, "node lost");
            match self.propose(command).await {
                Some(Reply::Node { requeued }) => {
                    info!(node, requeued, "its jobs went back to the queue");
                }
                other => debug!(node, ?other, "loss not committed"),
            }
        });

        // Without a majority the silence may be this node's own, and the proposer would pass the
        // commands on to the next leader.
        let mut status = self.consensus.status();
        tokio::select! {
            biased;
            _ = status.wait_for(|now| !now.quorum) => {}
            _ = futures::future::join_all(declared) => {}
        }
        Ok(())
    }

    /// Switches the ledger to later rules, one version after the other, once all nodes know them.
    /// Returns whether the newest ones apply.
    async fn take_up_rules(&self) -> bool {
        for _ in 0..RULES_AT_ONCE {
            let read = ledger::read(&self.consensus, |view| {
                Ok((view.nodes()?, next_rules(&view.counters()?)))
            });
            let read = read.await;
            let Ok((nodes, Some((rules, command)))) = read else {
                return read.is_ok();
            };
            // A voter that has not announced itself yet may run an older program. A learner may never start.
            let voters = self.consensus.status().borrow().voters.clone();
            let announced = |id: &NodeId| nodes.iter().any(|node| node.id == *id);
            if !voters.iter().all(announced) || !self.liveness.all_know(&nodes, rules) {
                break;
            }
            let name = command.name();
            match self.propose(command).await {
                Some(reply) => debug!(command = name, ?reply, "rules taken up"),
                None => break,
            }
        }
        false
    }

    async fn propose(&self, command: Command) -> Option<Reply> {
        let deadline = Instant::now() + DEADLINE;
        self.consensus.propose(command, deadline).await.ok()
    }
}
