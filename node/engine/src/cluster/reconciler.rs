//! Membership reconciler: a loop on the leader that adapts the members of the consensus to the
//! ledger and to the liveness of the nodes.
//!
//! - A node that the ledger has admitted becomes a learner, unless it is a worker node.
//! - A node that the ledger has removed loses its vote and then its membership.
//! - Among the nodes that are alive and have caught up, an odd number votes, up to [`MAX_VOTERS`].
//!   An even number would need one more vote for every decision without tolerating more failures.
//! - A voter that has been silent for too long is replaced by a learner and becomes a learner
//!   itself.
//!
//! The loop makes one change at a time. [`next_change`] chooses each change from the current state,
//! so a new leader completes what the previous one has started. It never starts a change that would
//! leave the cluster without a majority of live voters, or a [stored file](crate::files) on fewer
//! than a majority of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, Member, Status};
use quorun_model::NodeId;
use tracing::{debug, info, warn};

use crate::cluster::health::Cause;
use crate::cluster::liveness::Liveness;
use crate::cluster::membership::Membership;
use crate::cluster::settings::ClusterSettings;
use crate::files::Files;
use crate::ledger;

/// Maximum number of voters. More of them would make every write slower without making the cluster
/// safer.
pub const MAX_VOTERS: usize = 5;
/// Maximum number of log entries that a node may be behind to count as caught up.
const MAX_BEHIND: u64 = 1_000;
/// Interval between two checks, unless something changes.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The membership reconciler with its dependencies.
pub struct MembershipReconciler {
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Liveness of the nodes.
    pub liveness: Liveness,
    /// This node's membership, which also signals changes of node records.
    pub membership: Membership,
    /// Cluster settings, which contain the time after which a silent voter is replaced.
    pub settings: ClusterSettings,
    /// Stored files, of which a new voter needs copies.
    pub files: Files,
}

/// State on which the next change is based.
#[derive(Clone, Debug, Default)]
struct ClusterView {
    me: NodeId,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    /// True if a change of the voters is half complete (joint consensus).
    changing: bool,
    /// Nodes that the ledger has admitted.
    admitted: BTreeMap<NodeId, Member>,
    /// Nodes that the ledger has removed.
    removed: BTreeSet<NodeId>,
    /// Nodes that have reported within the timeout.
    alive: BTreeSet<NodeId>,
    /// Nodes that have been silent for so long that a voter among them is replaced.
    gone: BTreeSet<NodeId>,
    /// Nodes that have nearly caught up with the log.
    caught_up: BTreeSet<NodeId>,
    /// Nodes that are shutting down, accept no work, or do not serve clients because their ledger
    /// differs.
    draining: BTreeSet<NodeId>,
    /// Nodes whose health does not let them lead.
    sick: BTreeSet<NodeId>,
    /// Nodes that may lack stored files.
    lacking: BTreeSet<NodeId>,
}

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    /// Complete a change of the voters.
    Finish,
    /// Add a node as a learner.
    Admit(NodeId, Member),
    /// Make these nodes the voters.
    Voters(BTreeSet<NodeId>),
    /// Remove a learner.
    Remove(NodeId),
    /// Transfer the leadership to this node, because the current leader is draining or loses its
    /// vote.
    HandOver(NodeId),
}

impl ClusterView {
    /// Returns the learners that can become voters, ordered by id.
    fn candidates(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.learners
            .iter()
            .copied()
            .filter(|id| self.alive.contains(id) && self.caught_up.contains(id))
            .filter(|id| !self.draining.contains(id) && !self.removed.contains(id))
            .filter(|id| !self.lacking.contains(id))
    }

    /// Adds candidates to `voters` until their number is the largest odd one that is possible.
    fn filled(&self, voters: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let most = (voters.len() + self.candidates().count()).min(MAX_VOTERS);
        let target = if most.is_multiple_of(2) {
            most - 1
        } else {
            most
        };
        let missing = target.saturating_sub(voters.len());
        voters
            .into_iter()
            .chain(self.candidates().take(missing))
            .collect()
    }

    /// Returns whether a majority of these voters is alive, and whether a majority has all files.
    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        has_majority(voters, |id| self.alive.contains(&id))
            && has_majority(voters, |id| !self.lacking.contains(&id))
    }

    /// Returns the best voter to take over the leadership. Healthy voters are preferred.
    fn successor(&self) -> Option<NodeId> {
        self.voters
            .iter()
            .copied()
            .filter(|id| *id != self.me && self.alive.contains(id) && self.caught_up.contains(id))
            .filter(|id| !self.draining.contains(id) && !self.removed.contains(id))
            .min_by_key(|id| self.sick.contains(id))
    }
}

/// Returns whether a majority of the voters is alive.
pub fn has_majority(voters: &BTreeSet<NodeId>, alive: impl Fn(NodeId) -> bool) -> bool {
    let living = voters.iter().filter(|id| alive(**id)).count();
    2 * living > voters.len()
}

/// Returns the next change, if one is necessary and possible.
fn next_change(now: &ClusterView) -> Option<Change> {
    if now.changing {
        return Some(Change::Finish);
    }
    let member = |id: &NodeId| now.voters.contains(id) || now.learners.contains(id);
    let newcomer = now
        .admitted
        .iter()
        .find(|(id, _)| !member(id) && !now.removed.contains(id));
    if let Some((id, address)) = newcomer {
        return Some(Change::Admit(*id, address.clone()));
    }
    if let Some(id) = now.learners.intersection(&now.removed).next() {
        return Some(Change::Remove(*id));
    }
    if (now.removed.contains(&now.me) || now.draining.contains(&now.me))
        && let Some(successor) = now.successor()
    {
        return Some(Change::HandOver(successor));
    }
    let viable = |voters: BTreeSet<NodeId>| {
        let sound = voters != now.voters && now.has_majority(&voters);
        sound.then_some(Change::Voters(voters))
    };
    let staying: BTreeSet<NodeId> = now.voters.difference(&now.removed).copied().collect();
    if staying != now.voters && !now.removed.contains(&now.me) {
        return viable(now.filled(staying));
    }
    if let Some(gone) = now.voters.intersection(&now.gone).next()
        && let Some(successor) = now.candidates().next()
    {
        let mut voters = now.voters.clone();
        voters.remove(gone);
        voters.insert(successor);
        return viable(voters);
    }
    viable(now.filled(now.voters.clone()))
}

impl MembershipReconciler {
    /// Runs until the node shuts down.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut status = self.consensus.status();
            let mut tick = tokio::time::interval(CHECK_EVERY);
            tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let mut led = false;
            loop {
                let ended = tokio::select! {
                    _ = tick.tick() => false,
                    () = self.membership.news() => false,
                    // Most changes of the status can wait for the next check. A new leadership
                    // cannot.
                    leads = status.wait_for(|now| now.leading != led) => leads.is_err(),
                };
                if ended {
                    return;
                }
                let now = status.borrow_and_update().clone();
                led = now.leading;
                if !now.leading || !now.quorum {
                    continue;
                }
                self.files.compare_stores(&self.liveness.peers());
                match self.next_change(now).await {
                    Ok(Some(change)) => self.apply(change).await,
                    Ok(None) => {}
                    Err(error) => warn!(%error, "the members in the ledger could not be read"),
                }
            }
        })
    }

    async fn next_change(&self, status: Status) -> Result<Option<Change>, ledger::ReadFailed> {
        let mut view = self.cluster_view(status).await?;
        let change = next_change(&view);
        if !matches!(change, Some(Change::Voters(_))) {
            return Ok(change);
        }
        let members = &view.voters | &view.learners;
        view.lacking = self.files.lacking(members, &view.alive).await?;
        Ok(next_change(&view))
    }

    async fn cluster_view(&self, status: Status) -> Result<ClusterView, ledger::ReadFailed> {
        let (admitted, removed, nodes) = ledger::read(&self.consensus, |view| {
            Ok((view.admissions()?, view.removed()?, view.nodes()?))
        })
        .await?;
        let replace_after = self.settings.current().replace_voter;
        let members = status.voters.union(&status.learners);
        let (mut alive, mut gone) = (BTreeSet::new(), BTreeSet::new());
        for id in members.copied() {
            if self.liveness.reports_recently(id) {
                alive.insert(id);
            }
            if self
                .liveness
                .silence(id)
                .is_some_and(|s| s >= replace_after)
            {
                gone.insert(id);
            }
        }
        let me = self.membership.id();
        alive.insert(me);
        let sick = alive
            .iter()
            .copied()
            .filter(|id| !self.liveness.health(*id).can_lead())
            .collect();
        let caught_up = self.consensus.behind().into_iter();
        let caught_up = caught_up.filter(|(_, behind)| *behind <= MAX_BEHIND);
        Ok(ClusterView {
            me,
            changing: status.changing,
            admitted: admitted
                .into_iter()
                .filter(|(_, known)| !known.worker_node)
                .map(|(id, known)| {
                    let (peer, http) = (known.peer, known.http);
                    (id, Member { peer, http })
                })
                .collect(),
            removed: removed.into_iter().collect(),
            alive,
            gone,
            caught_up: caught_up.map(|(id, _)| id).collect(),
            draining: nodes
                .iter()
                .filter(|n| n.draining || self.liveness.health(n.id).has(Cause::Diverged))
                .map(|n| n.id)
                .collect(),
            sick,
            lacking: BTreeSet::new(),
            voters: status.voters,
            learners: status.learners,
        })
    }

    async fn apply(&self, change: Change) {
        let made = match &change {
            Change::Finish => self.consensus.finish_change().await,
            Change::Admit(id, member) => self.consensus.add_learner(*id, member.clone()).await,
            Change::Voters(voters) => self.consensus.change_voters(voters.clone()).await,
            Change::Remove(id) => self.consensus.remove_learner(*id).await,
            Change::HandOver(to) => self.consensus.transfer_leadership(Some(*to)).await,
        };
        match made {
            Ok(()) => info!(?change, "the membership has changed"),
            // The state is evaluated again in the next check, possibly by another leader.
            Err(error) => debug!(?change, %error, "the membership has not changed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: impl IntoIterator<Item = NodeId>) -> BTreeSet<NodeId> {
        ids.into_iter().collect()
    }

    /// All nodes are alive and have caught up. Node 1 leads.
    fn cluster_view(voters: &[NodeId], learners: &[NodeId]) -> ClusterView {
        let all = voters.iter().chain(learners).copied();
        ClusterView {
            me: 1,
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
            alive: all.clone().collect(),
            caught_up: all.collect(),
            ..ClusterView::default()
        }
    }

    #[test]
    fn number_of_voters_is_odd_and_bounded() {
        for (voters, learners, wanted) in [
            (1, 1, None),
            (1, 2, Some(3)),
            (2, 1, Some(3)),
            (3, 0, None),
            (3, 1, None),
            (3, 2, Some(5)),
            (4, 1, Some(5)),
            (5, 4, None),
        ] {
            let ids: Vec<NodeId> = (1..=voters + learners).collect();
            let (vote, follow) = ids.split_at(usize::try_from(voters).unwrap());
            let expected = wanted.map(|count| Change::Voters(set(1..=count)));
            assert_eq!(
                next_change(&cluster_view(vote, follow)),
                expected,
                "{voters} {learners}"
            );
        }
    }

    #[test]
    fn admitted_nodes_join_and_removed_nodes_leave() {
        let member = Member {
            peer: "d:1".to_owned(),
            http: String::new(),
        };
        let mut now = cluster_view(&[1, 2, 3], &[]);
        now.admitted.insert(4, member.clone());
        assert_eq!(next_change(&now), Some(Change::Admit(4, member)));
        now.removed.insert(4);
        assert_eq!(next_change(&now), None, "removed before it came");

        let mut now = cluster_view(&[1, 2, 3], &[4]);
        now.removed.insert(4);
        assert_eq!(next_change(&now), Some(Change::Remove(4)));
        let mut now = cluster_view(&[1, 2, 3], &[4]);
        now.removed.insert(2);
        assert_eq!(
            next_change(&now),
            Some(Change::Voters(set([1, 3, 4]))),
            "4 takes its place"
        );
        let mut now = cluster_view(&[1, 2, 3], &[]);
        now.removed.insert(2);
        assert_eq!(next_change(&now), Some(Change::Voters(set([1, 3]))));
        now.alive.remove(&3);
        assert_eq!(next_change(&now), None, "half of two is no majority");
    }

    #[test]
    fn leaving_leader_hands_over_first() {
        let mut now = cluster_view(&[1, 2, 3], &[]);
        now.removed.insert(1);
        assert_eq!(next_change(&now), Some(Change::HandOver(2)));
        now.caught_up.remove(&2);
        assert_eq!(next_change(&now), Some(Change::HandOver(3)));
        now.alive.remove(&3);
        assert_eq!(next_change(&now), None, "nobody can take over yet");
        let mut now = cluster_view(&[1, 2, 3], &[]);
        now.draining.extend([1, 2]);
        assert_eq!(next_change(&now), Some(Change::HandOver(3)));
    }

    #[test]
    fn draining_leader_prefers_a_healthy_successor() {
        let mut now = cluster_view(&[1, 2, 3], &[4]);
        now.sick.insert(2);
        now.alive.remove(&3);
        now.draining.insert(1);
        assert_eq!(
            next_change(&now),
            Some(Change::HandOver(2)),
            "better than nobody"
        );
        let mut now = cluster_view(&[1, 2, 3], &[]);
        now.sick.insert(2);
        assert_eq!(next_change(&now), None, "a follower keeps its vote");
        now.draining.insert(1);
        assert_eq!(next_change(&now), Some(Change::HandOver(3)), "not to 2");
    }

    #[test]
    fn silent_voter_is_replaced() {
        let mut now = cluster_view(&[1, 2, 3], &[4]);
        now.alive.remove(&3);
        assert_eq!(next_change(&now), None, "it may come back");
        now.gone.insert(3);
        assert_eq!(next_change(&now), Some(Change::Voters(set([1, 2, 4]))));
        now.caught_up.remove(&4);
        assert_eq!(next_change(&now), None, "4 has not caught up");
        now.caught_up.insert(4);
        now.draining.insert(4);
        assert_eq!(next_change(&now), None, "4 is about to end");
    }

    #[test]
    fn voters_need_all_files() {
        let mut now = cluster_view(&[1, 2, 3], &[4, 5]);
        now.lacking = set([4]);
        assert_eq!(next_change(&now), None, "an even number");
        now.removed.insert(3);
        assert_eq!(next_change(&now), Some(Change::Voters(set([1, 2, 5]))));
        // The removed node may have the only other copy of a file.
        now.lacking = set([2, 4, 5]);
        assert_eq!(next_change(&now), None);
        now.lacking = set([2, 4]);
        assert_eq!(next_change(&now), Some(Change::Voters(set([1, 2, 5]))));
    }

    #[test]
    fn started_change_is_finished_first() {
        let mut now = cluster_view(&[1, 2, 3], &[4]);
        now.changing = true;
        now.removed.insert(4);
        assert_eq!(next_change(&now), Some(Change::Finish));
    }

    #[test]
    fn no_change_loses_the_majority() {
        // Four voters would remain, and two of them are alive.
        let mut now = cluster_view(&[1, 2, 3, 4, 5], &[]);
        now.alive = set([1, 2, 3]);
        now.removed = set([2]);
        assert_eq!(next_change(&now), None);
    }
}
