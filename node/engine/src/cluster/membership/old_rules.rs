//! The time in which the ledger has rules older than [`KNOWN_TO_ALL`], after a start with old data.
//!
//! This version proposes nothing in the forms of such rules. So a node takes no work under them, and
//! a request that needs later ones waits, up to its deadline. The leader usually ends this time within
//! seconds. It lasts while a node runs a version before the previous release.

use std::time::Duration;

use quorun_ledger::{KNOWN_TO_ALL, Node, next_rules};
use quorun_proto::v1::PeerReport;
use tokio::time::Instant;
use tracing::warn;

use super::Membership;
use crate::ledger;

/// Interval between two checks of what holds the rules back.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Interval between two warnings about the nodes that do.
const WARN_EVERY: Duration = Duration::from_secs(60);

impl Membership {
    /// Returns whether the ledger's rules are too old for this node to take work.
    pub(super) fn has_old_rules(&self) -> bool {
        self.inner.consensus.rules() < KNOWN_TO_ALL
    }

    /// Returns the reason why this node takes no work, if that is the ledger's rules.
    pub(super) fn refusal_for_rules(&self) -> Option<String> {
        if !self.has_old_rules() {
            return None;
        }
        if !self.announced() {
            // An empty ledger has no rules, whatever the cluster has.
            return Some("starting".to_owned());
        }
        Some(format!(
            "the ledger has older rules than {KNOWN_TO_ALL}; if this lasts, another node runs a \
             version before the previous release, and needs an upgrade"
        ))
    }

    /// Warns of the nodes that hold the rules back, and begins the rules if none does.
    ///
    /// The leader waits for a voter that has never started, which may be for ever. That protects a
    /// node of the previous release, so it is needless for rules that this release knows.
    pub(super) async fn leave_old_rules(&self) {
        let consensus = &self.inner.consensus;
        let mut warn_at = Instant::now();
        while self.has_old_rules() {
            tokio::time::sleep(CHECK_EVERY).await;
            while self.announced() {
                let read = ledger::read(consensus, |view| {
                    Ok((view.nodes()?, next_rules(&view.counters()?)))
                });
                let Ok((nodes, Some((..=KNOWN_TO_ALL, command)))) = read.await else {
                    break;
                };

                let peers = self.peers().await;
                let older = older_nodes(&peers);
                if !older.is_empty() && warn_at <= Instant::now() {
                    warn_at = Instant::now() + WARN_EVERY;
                    warn!(
                        ?older,
                        "this node takes no work, because others run a version before the \
                         previous release; upgrade them too"
                    );
                }

                let voters = consensus.status().borrow().voters.clone();
                let leader_waits = voters
                    .iter()
                    .any(|id| nodes.iter().all(|node| node.id != *id));
                if !leader_waits
                    || !all_know(&nodes, &peers)
                    || ledger::propose(consensus, command).await.is_err()
                    // The leader's reply can come before this node has applied the command.
                    || ledger::catch_up(consensus).await.is_err()
                {
                    break;
                }
            }
        }
    }
}

/// Returns the running nodes that do not know the rules, as `ID (VERSION)`.
fn older_nodes(peers: &[PeerReport]) -> Vec<String> {
    let alive = peers.iter().filter(|peer| peer.alive);
    alive
        .filter_map(|peer| peer.report.as_ref())
        .filter(|report| report.rules < KNOWN_TO_ALL)
        .map(|report| format!("{} ({})", report.id, report.version))
        .collect()
}

/// Returns whether the current process of each node that is not lost has reported that it knows the
/// rules.
fn all_know(nodes: &[Node], peers: &[PeerReport]) -> bool {
    let reports = || peers.iter().filter_map(|peer| peer.report.as_ref());
    nodes.iter().filter(|node| !node.lost).all(|node| {
        reports().any(|report| {
            (report.id, report.incarnation) == (node.id, node.incarnation)
                && report.rules >= KNOWN_TO_ALL
        })
    })
}

#[cfg(test)]
mod tests {
    use quorun_ledger::node::Hosting;
    use quorun_model::{NodeId, RULES_HEALTH};
    use quorun_proto::v1::NodeReport;

    use super::*;

    fn node(id: NodeId, incarnation: u64, lost: bool) -> Node {
        Node {
            id,
            incarnation,
            lost,
            http: String::new(),
            slots: 2,
            busy: 0,
            languages: [].into(),
            version: String::new(),
            draining: false,
            storing: [].into(),
            hosting: Hosting::default(),
            labels: quorun_model::Labels::new(),
        }
    }

    fn peer(id: NodeId, version: &str, rules: u32) -> PeerReport {
        let report = NodeReport {
            id,
            incarnation: 1,
            version: version.to_owned(),
            rules,
            ..NodeReport::default()
        };
        PeerReport {
            report: Some(report),
            alive: true,
            heard_ms_ago: 0,
        }
    }

    #[test]
    fn older_node_holds_the_rules_back_until_it_is_lost() {
        let peers = [
            peer(1, "1.0.0", KNOWN_TO_ALL),
            peer(2, "0.3.0", RULES_HEALTH),
        ];
        assert_eq!(older_nodes(&peers), ["2 (0.3.0)"]);
        assert!(!all_know(&[node(1, 1, false), node(2, 1, false)], &peers));
        assert!(all_know(&[node(1, 1, false), node(2, 1, true)], &peers));
    }

    #[test]
    fn report_of_an_earlier_process_proves_nothing() {
        let peers = [peer(1, "1.0.0", KNOWN_TO_ALL)];
        assert!(!all_know(&[node(1, 2, false)], &peers));
    }
}
