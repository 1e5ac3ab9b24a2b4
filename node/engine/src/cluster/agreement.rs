//! Detection of a ledger that differs from the others.
//!
//! Nodes that have applied the same entries have the same state hash. Each node includes its hash
//! at some log positions in its reports, and the leader distributes them. A node whose hash differs
//! from another one's at the same position serves clients only if a majority of the voters agrees
//! with it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorun_consensus::Handle;
use quorun_model::NodeId;
use quorun_proto::v1::{NodeReport, PeerReport, StateAt};
use tokio::sync::watch;
use tracing::{error, info};

/// Name of the file in the data directory that contains the reason why the node must not serve again.
const MARKER: &str = "diverged";

/// Reason why this node does not serve clients.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Refusal {
    why: String,
    /// True if a majority of the voters differs from this node. It then never serves again,
    /// whatever later reports say.
    is_final: bool,
}

/// Result of the comparison between this node's ledger and the others. Cheap to clone.
#[derive(Clone)]
pub struct Agreement {
    id: NodeId,
    consensus: Handle,
    marker: PathBuf,
    refusal: Arc<watch::Sender<Option<Refusal>>>,
}

impl Agreement {
    /// Creates the comparison, starting with the result that an earlier process has stored.
    #[must_use]
    pub fn new(id: NodeId, consensus: Handle, data: &Path) -> Self {
        let marker = data.join(MARKER);
        let found = std::fs::read_to_string(&marker).ok();
        let refusal = found.map(|why| Refusal {
            why: why.trim_end().to_owned(),
            is_final: true,
        });
        let agreement = Self {
            id,
            consensus,
            marker,
            refusal: Arc::default(),
        };
        if let Some(refusal) = refusal {
            agreement.refuse(refusal);
        }
        agreement
    }

    /// Returns the reason why this node does not serve clients. `None` if it does.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        let refusal = self.refusal.borrow();
        refusal.as_ref().map(|refusal| refusal.why.clone())
    }

    /// Returns hashes of this node's ledger for its report.
    #[must_use]
    pub fn states(&self) -> Vec<StateAt> {
        let states = self.consensus.shared_states().into_iter();
        let states = states.map(|(index, hash)| StateAt {
            index,
            hash: hash.to_string(),
        });
        states.collect()
    }

    /// Compares this node's ledger with the reports of the other nodes.
    pub fn compare(&self, peers: &[PeerReport]) {
        if self.refusal.borrow().as_ref().is_some_and(|r| r.is_final) {
            return;
        }
        let voters = self.consensus.status().borrow().voters.clone();
        let reports = peers.iter().filter_map(|peer| peer.report.as_ref());
        let own = |index| self.consensus.state_at(index).map(|hash| hash.to_string());
        match judge(self.id, &voters, own, reports) {
            Verdict::Unknown => {}
            Verdict::Agrees => {
                if self.refusal.send_replace(None).is_some() {
                    self.consensus.set_suspect(false);
                    info!(
                        "most of the voters agree with this node's ledger; it serves clients again"
                    );
                }
            }
            Verdict::Differs(difference) => self.refuse(Refusal {
                why: difference.describe(&self.marker),
                is_final: difference.from_most,
            }),
        }
    }

    fn refuse(&self, refusal: Refusal) {
        let is_new = self.refusal.borrow().as_ref().map(|r| r.is_final) != Some(refusal.is_final);
        if !is_new {
            return;
        }
        error!(reason = refusal.why, "this node does not serve clients");
        self.consensus.set_suspect(true);
        if refusal.is_final {
            self.consensus.stand_down();
            if let Err(error) = std::fs::write(&self.marker, &refusal.why) {
                error!(%error, path = %self.marker.display(), "the reason cannot be kept for the next start");
            }
        }
        self.refusal.send_replace(Some(refusal));
    }
}

/// Difference between this node's ledger and those of other voters.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Difference {
    /// Nodes that differ, each at the latest position that can be compared.
    nodes: BTreeSet<NodeId>,
    /// The lowest of these positions.
    index: u64,
    /// True if a majority of the voters agrees with each other but not with this node.
    from_most: bool,
}

impl Difference {
    fn describe(&self, marker: &Path) -> String {
        let nodes: Vec<_> = self.nodes.iter().map(ToString::to_string).collect();
        let what = format!(
            "its ledger differs from that of node {} at entry {}",
            nodes.join(", "),
            self.index
        );
        let directory = marker.parent().unwrap_or(marker).display();
        if self.from_most {
            format!(
                "{what}, and these are most of the voters. Remove this node from the cluster, keep {directory} aside, and let a node with a new id join (--join)"
            )
        } else {
            format!(
                "{what}, and there is no majority of the voters that agrees. Start the other voters; if none of them decides it, start a new cluster from the directory of the node that is right (quorun restore)"
            )
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// Not enough is known.
    Unknown,
    /// A majority of the voters has the same ledger as this node.
    Agrees,
    Differs(Difference),
}

/// Compares the ledger of node `me` with the latest comparable state of each voter. `own` returns
/// this node's hash at a log index.
///
/// Old reports remain valid, because an applied position never changes. An unknown state counts
/// neither as equal nor as different.
fn judge<'a>(
    me: NodeId,
    voters: &BTreeSet<NodeId>,
    own: impl Fn(u64) -> Option<String>,
    reports: impl Iterator<Item = &'a NodeReport>,
) -> Verdict {
    let are_most = |count: usize| 2 * count > voters.len();
    let mut agree = usize::from(voters.contains(&me));
    let mut nodes = BTreeSet::new();
    // Number of nodes for each state that differs.
    let mut others = BTreeMap::new();
    for report in reports.filter(|report| report.id != me && voters.contains(&report.id)) {
        let states = report.states.iter();
        let known = states.filter_map(|state| Some((state, own(state.index)?)));
        match known.max_by_key(|(state, _)| state.index) {
            Some((state, own)) if state.hash == own => agree += 1,
            Some((state, _)) => {
                nodes.insert(report.id);
                *others.entry((state.index, &state.hash)).or_default() += 1;
            }
            None => {}
        }
    }
    if are_most(agree) {
        return Verdict::Agrees;
    }
    match others.first_key_value() {
        None => Verdict::Unknown,
        Some(((index, _), _)) => Verdict::Differs(Difference {
            index: *index,
            from_most: others.into_values().any(are_most),
            nodes,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a report of states. Each letter stands for a hash, and the first one is at index 10.
    fn report(id: NodeId, hashes: &str) -> NodeReport {
        let states = (10..).zip(hashes.chars()).filter(|(_, hash)| *hash != ' ');
        let states = states.map(|(index, hash)| StateAt {
            index,
            hash: hash.to_string(),
        });
        NodeReport {
            id,
            states: states.collect(),
            ..NodeReport::default()
        }
    }

    #[test]
    fn node_serves_if_none_differ_or_most_agree() {
        let differs = |index, nodes: &[NodeId], from_most| {
            Verdict::Differs(Difference {
                nodes: nodes.iter().copied().collect(),
                index,
                from_most,
            })
        };
        // The states of node 1, the number of voters, the states of the other nodes, and the
        // verdict for node 1.
        for (own, voters, others, verdict) in [
            ("abc", 1, &[][..], Verdict::Agrees),
            ("abc", 3, &[], Verdict::Unknown),
            ("abc", 3, &[(2, "")], Verdict::Unknown),
            ("abc", 3, &[(2, "abc")], Verdict::Agrees),
            // Old reports, and nodes that are behind or ahead.
            ("abc", 3, &[(2, "a"), (3, "ab")], Verdict::Agrees),
            ("a", 3, &[(2, " bcd"), (3, " bcd")], Verdict::Unknown),
            // Another node is wrong.
            ("abc", 3, &[(2, "abc"), (3, "abx")], Verdict::Agrees),
            // This node is wrong.
            (
                "abx",
                3,
                &[(2, "abc"), (3, "abc")],
                differs(12, &[2, 3], true),
            ),
            // While the other nodes are compared at different positions, they may also differ from
            // each other.
            (
                "axy",
                3,
                &[(2, "ab"), (3, "abc")],
                differs(11, &[2, 3], false),
            ),
            // It cannot be decided which node is wrong.
            ("abx", 3, &[(2, "abc")], differs(12, &[2], false)),
            ("abx", 2, &[(2, "abc")], differs(12, &[2], false)),
            ("x", 3, &[(2, "y"), (3, "z")], differs(10, &[2, 3], false)),
            (
                "x",
                4,
                &[(2, "x"), (3, "y"), (4, "y")],
                differs(10, &[3, 4], false),
            ),
            // Node 3 runs a version that does not report its states.
            ("x", 3, &[(2, "x"), (3, "")], Verdict::Agrees),
            // Only the latest common position counts: a snapshot has replaced the older state.
            ("xbc", 3, &[(2, "abc")], Verdict::Agrees),
            // Node 4 is not a voter.
            ("x", 3, &[(4, "y")], Verdict::Unknown),
        ] {
            let states = report(1, own).states;
            let own = |at| {
                let state = states.iter().find(|state| state.index == at);
                state.map(|state| state.hash.clone())
            };
            let reports: Vec<_> = others
                .iter()
                .map(|(id, states)| report(*id, states))
                .collect();
            let voters = (1..=voters).collect();
            assert_eq!(
                judge(1, &voters, own, reports.iter()),
                verdict,
                "{states:?} {others:?}"
            );
        }
    }

    #[test]
    fn a_learner_goes_by_the_voters() {
        let voters = [1, 2, 3].into();
        let own = |_| Some("x".to_owned());
        let judge = |hashes: [&str; 3]| {
            let reports: Vec<_> = (1..).zip(hashes).map(|(id, h)| report(id, h)).collect();
            judge(4, &voters, own, reports.iter())
        };
        assert_eq!(judge(["x", "x", "y"]), Verdict::Agrees);
        assert_eq!(judge(["x", "", ""]), Verdict::Unknown);
        assert!(matches!(
            judge(["y", "y", "x"]),
            Verdict::Differs(Difference {
                from_most: true,
                ..
            })
        ));
    }
}
