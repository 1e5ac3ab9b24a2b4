//! Liveness of the nodes: workers report to the leader, and the leader shares what it knows with
//! all nodes.
//!
//! This state is not persistent. A leader only uses reports that it received in its current term,
//! and gives every node one full timeout before it declares it lost. It does the same after it was
//! suspended itself (a laptop that slept, a host without CPU time), because the apparent silence
//! of the other nodes was then its own, and after it has not heard from a majority of the voters.
//!
//! A node that reports being [stalled](Health::is_stalled) counts as silent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorun_ledger::Node;
use quorun_model::NodeId;
use quorun_proto::v1::{NodeReport, PeerReport};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::cluster::flapping::Flapping;
use crate::cluster::health::{Cause, Health};

/// Time beyond the timeout for which the sessions of a silent node are held.
const HELD_FOR: Duration = Duration::from_secs(6);
/// Time beyond the timeout that nodes get after their leader was cut off from a majority.
const RECONNECT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct State {
    /// Time at which this node became leader, or resumed after it was suspended. `None` while it
    /// does not lead.
    leading_since: Option<Instant>,
    /// Time of this node's last report to itself in the current term, initially the start of the
    /// term.
    awake: Option<Instant>,
    /// Last report of each node in the current term, with the time of its arrival.
    received: BTreeMap<NodeId, (Instant, NodeReport)>,
    /// Time of each node's last report in which it was not stalled.
    working: BTreeMap<NodeId, Instant>,
    /// Time until which the silence of other nodes may be the fault of this leader's network.
    deaf: Option<Instant>,
    /// Nodes that were drained when the ledger was last read.
    draining: BTreeSet<NodeId>,
    /// True if the leader had a majority when it last answered.
    leader_has_quorum: bool,
    /// Time of the last change of each node's record. A node that has just announced itself has one
    /// timeout to report.
    announced: BTreeMap<NodeId, Instant>,
    flapping: Flapping,
    /// Last answer of the leader, with the time of its arrival. Used by nodes that do not lead.
    from_leader: Option<(Instant, Vec<PeerReport>)>,
}

/// Liveness of the nodes as this node knows it.
#[derive(Clone, Debug)]
pub struct Liveness {
    timeout: Duration,
    state: Arc<Mutex<State>>,
    news: Arc<Notify>,
}

/// Conclusions of the leader about the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Nodes that may be given work.
    pub eligible: BTreeSet<NodeId>,
    /// Nodes that have been silent for too long, but whose sessions are held, with their incarnation.
    pub silent: Vec<(NodeId, u64)>,
    /// Nodes that lose all their work, with their incarnation.
    pub lost: Vec<(NodeId, u64)>,
}

impl Liveness {
    /// Creates the state without any reports. `timeout` is the time without a report after which a
    /// node is lost.
    #[must_use]
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            state: Arc::default(),
            news: Arc::default(),
        }
    }

    /// Records whether this node leads.
    pub fn leading(&self, leading: bool) {
        let mut state = self.lock();
        match (leading, state.leading_since) {
            (true, None) => {
                state.leading_since = Some(Instant::now());
                state.awake = state.leading_since;
                state.from_leader = None;
                state.received.clear();
            }
            (false, Some(_)) => {
                state.leading_since = None;
                state.received.clear();
            }
            _ => {}
        }
    }

    /// Records that a node's record in the ledger has changed.
    pub fn node_changed(&self, node: NodeId) {
        self.lock().announced.insert(node, Instant::now());
    }

    /// Takes the changed record of a node, to notice if the node keeps failing. A change
    /// that this node sees while it catches up may be old, and is only a starting point.
    pub fn observe(&self, node: &Node, has_caught_up: bool) {
        let flapping = &mut self.lock().flapping;
        if !has_caught_up {
            flapping.forget(node.id);
        }
        flapping.observe(node);
    }

    /// Records the leader's report about itself.
    pub fn received_own(&self, report: NodeReport) {
        {
            let mut state = self.lock();
            let now = Instant::now();
            if self.stood_still(&state, now) && state.leading_since.is_some() {
                state.leading_since = Some(now);
            }
            state.awake = Some(now);
        }
        self.received(report);
    }

    /// Returns whether this node was suspended, because it has missed its own reports. There are
    /// five of them per timeout.
    fn stood_still(&self, state: &State, now: Instant) -> bool {
        let awake = state.awake;
        awake.is_some_and(|at| now.saturating_duration_since(at) > self.timeout / 2)
    }

    /// Records a worker's report.
    pub fn received(&self, report: NodeReport) {
        let mut state = self.lock();
        let changed = state.received.get(&report.id).is_none_or(|(_, old)| {
            (old.ready, old.incarnation) != (report.ready, report.incarnation)
        });
        if !Health::of(&report).is_stalled() {
            state.working.insert(report.id, Instant::now());
        }
        state.received.insert(report.id, (Instant::now(), report));
        drop(state);
        if changed {
            self.news.notify_one();
        }
    }

    /// Forgets a node that was removed.
    pub fn forget(&self, node: NodeId) {
        let mut state = self.lock();
        state.received.remove(&node);
        state.working.remove(&node);
        state.announced.remove(&node);
        state.flapping.forget(node);
    }

    /// Records the leader's answer to this node's report.
    pub fn remember_peers(&self, peers: Vec<PeerReport>, has_quorum: bool) {
        let mut state = self.lock();
        state.leader_has_quorum = has_quorum;
        state.from_leader = Some((Instant::now(), peers));
    }

    /// Returns the last reports of some nodes. Only meaningful on the leader.
    #[must_use]
    pub fn reports_of(&self, is_wanted: impl Fn(NodeId) -> bool) -> Vec<PeerReport> {
        self.reports(&self.lock(), is_wanted)
    }

    /// Returns whether this node leads, or has received an answer from the leader within the
    /// timeout. The consensus status alone is not enough: a node that is cut off still remembers
    /// its last leader.
    #[must_use]
    pub fn in_touch(&self) -> bool {
        let state = self.lock();
        state.leading_since.is_some() || self.fresh(&state)
    }

    /// Returns whether another node has answered within the timeout, as a leader with a majority.
    #[must_use]
    pub fn has_working_leader(&self) -> bool {
        let state = self.lock();
        self.fresh(&state) && state.leader_has_quorum
    }

    /// Returns the time since which enough voters have reported to be a majority with `leader`.
    #[must_use]
    pub fn majority_heard_at(&self, leader: NodeId, voters: &BTreeSet<NodeId>) -> Option<Instant> {
        let state = self.lock();
        let heard_at = |id: &NodeId| match *id == leader {
            true => state.leading_since.map(|_| Instant::now()),
            false => state.received.get(id).map(|(at, _)| *at),
        };
        let mut times = Vec::from_iter(voters.iter().filter_map(heard_at));
        times.sort_unstable();
        times.into_iter().nth_back(voters.len() / 2)
    }

    /// Restarts the timeouts of all nodes unless this leader hears a majority. Their silence may be
    /// the fault of its own network. So does a stalled leader: it would have handed over if another
    /// voter were well, so nobody could take the work.
    pub fn check_hearing(&self, leader: NodeId, voters: &BTreeSet<NodeId>) {
        let grace = match self.majority_heard_at(leader, voters) {
            _ if self.health(leader).is_stalled() => RECONNECT,
            Some(at) if at.elapsed() <= self.timeout / 2 => return,
            // A node has to notice that its connection is broken before it can report again.
            Some(_) => RECONNECT,
            None => Duration::ZERO,
        };
        self.lock().deaf = Some(Instant::now() + grace);
    }

    /// Returns the voter that is best suited to take over from a sick leader, if any can lead. If the
    /// leader `is_stalled`, any voter that makes progress is better.
    #[must_use]
    pub fn successor(
        &self,
        leader: NodeId,
        voters: &BTreeSet<NodeId>,
        is_stalled: bool,
    ) -> Option<NodeId> {
        let draining = self.lock().draining.clone();
        let mut best = None;
        for report in self.live_reports(|id| id != leader && voters.contains(&id)) {
            let health = Health::of(&report);
            let is_fit = health.can_lead() && !draining.contains(&report.id);
            if is_fit || is_stalled && !health.is_stalled() && !health.has(Cause::Diverged) {
                best = best.max(Some((
                    is_fit,
                    report.ready,
                    report.applied_index,
                    report.id,
                )));
            }
        }
        best.map(|(.., id)| id)
    }

    fn fresh(&self, state: &State) -> bool {
        state
            .from_leader
            .as_ref()
            .is_some_and(|(at, _)| at.elapsed() < self.timeout)
    }

    /// Returns whether a node has reported within the timeout, and is not stalled. Only meaningful
    /// on the leader.
    #[must_use]
    pub fn reports_recently(&self, node: NodeId) -> bool {
        let state = self.lock();
        let received = state.received.get(&node);
        state.leading_since.is_some()
            && received.is_some_and(|(at, report)| {
                at.elapsed() < self.timeout && !Health::of(report).is_stalled()
            })
    }

    /// Returns whether a node has reported at all in the current term. Only meaningful on the leader.
    #[must_use]
    pub fn has_reported(&self, node: NodeId) -> bool {
        self.lock().received.contains_key(&node)
    }

    /// Returns the health that a node has reported last. Only meaningful on the leader.
    #[must_use]
    pub fn health(&self, node: NodeId) -> Health {
        let state = self.lock();
        let received = state.received.get(&node);
        received.map_or_else(Health::default, |(_, report)| Health::of(report))
    }

    /// Returns whether every node that is not lost runs a program that knows these rules. Always
    /// false if this node does not lead.
    ///
    /// A lost node that does not know the rules stops at the first command or counters that it
    /// cannot read.
    #[must_use]
    pub fn all_know(&self, nodes: &[Node], rules: u32) -> bool {
        let state = self.lock();
        let knows = |node: &Node| {
            let received = state.received.get(&node.id);
            received.is_some_and(|(_, report)| {
                report.incarnation == node.incarnation && report.rules >= rules
            })
        };
        state.leading_since.is_some() && nodes.iter().filter(|node| !node.lost).all(knows)
    }

    /// Returns the time since a node's last report in the current term. Returns `None` if this node
    /// does not lead.
    #[must_use]
    pub fn silence(&self, node: NodeId) -> Option<Duration> {
        self.silence_at(&self.lock(), node, Instant::now())
    }

    fn silence_at(&self, state: &State, node: NodeId, now: Instant) -> Option<Duration> {
        let since = state.leading_since?;
        if self.stood_still(state, now) {
            return Some(Duration::ZERO);
        }
        let last = state.working.get(&node).copied().max(state.deaf);
        Some(now.saturating_duration_since(last.map_or(since, |at| at.max(since))))
    }

    /// Returns for how long this node has led without a pause. Zero if it does not lead.
    #[must_use]
    pub fn leading_for(&self) -> Duration {
        let since = self.lock().leading_since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Waits until a report contains a change.
    pub async fn news(&self) {
        self.news.notified().await;
    }

    /// Returns what is known of every node. The leader uses its own data, other nodes the leader's
    /// last answer. If the leader has been silent for longer than the timeout, no node counts as
    /// alive.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerReport> {
        self.peers_among(|_| true)
    }

    /// Returns the reports of some nodes, as far as they are alive.
    #[must_use]
    pub fn live_reports(&self, is_wanted: impl Fn(NodeId) -> bool) -> Vec<NodeReport> {
        let alive = self
            .peers_among(is_wanted)
            .into_iter()
            .filter(|peer| peer.alive);
        alive.filter_map(|peer| peer.report).collect()
    }

    fn peers_among(&self, is_wanted: impl Fn(NodeId) -> bool) -> Vec<PeerReport> {
        let state = self.lock();
        let fresh = self.fresh(&state);
        // A stalled node can believe that it leads, and have an answer of its successor.
        if state.leading_since.is_some() && !(fresh && state.leader_has_quorum) {
            return self.reports(&state, is_wanted);
        }
        let from_leader = state.from_leader.as_ref().map(|(_, peers)| peers.clone());
        let mut peers = from_leader.unwrap_or_default();
        peers.retain(|peer| {
            peer.report
                .as_ref()
                .is_some_and(|report| is_wanted(report.id))
        });
        for peer in &mut peers {
            peer.alive &= fresh;
        }
        peers
    }

    /// Decides which nodes of the ledger are eligible and which are lost. Returns `None` if this
    /// node does not lead.
    #[must_use]
    pub fn judge(&self, nodes: &[Node]) -> Option<Judgement> {
        let mut state = self.lock();
        state.leading_since?;
        state.draining = nodes
            .iter()
            .filter(|node| node.draining)
            .map(|node| node.id)
            .collect();

        // Use one time for all comparisons, because this node may be suspended between two of them.
        let now = Instant::now();
        let mut judgement = Judgement::default();
        for node in nodes.iter().filter(|node| !node.lost || node.hosting.held) {
            let received = state.received.get(&node.id);
            let announced = state.announced.get(&node.id);
            let is_new =
                announced.is_some_and(|at| now.saturating_duration_since(*at) < self.timeout);
            let silence = self.silence_at(&state, node.id, now)?;
            if node.lost {
                if silence >= self.timeout + HELD_FOR {
                    judgement.lost.push((node.id, node.incarnation));
                }
            } else if silence >= self.timeout && !is_new {
                match node.hosting.reserved_mb {
                    0 => judgement.lost.push((node.id, node.incarnation)),
                    _ => judgement.silent.push((node.id, node.incarnation)),
                }
            } else if received.is_some_and(|(_, r)| r.ready && r.incarnation == node.incarnation) {
                judgement.eligible.insert(node.id);
            }
        }
        state.flapping.exclude(&mut judgement.eligible);
        Some(judgement)
    }

    fn reports(&self, state: &State, is_wanted: impl Fn(NodeId) -> bool) -> Vec<PeerReport> {
        state
            .received
            .values()
            .filter(|(_, report)| is_wanted(report.id))
            .map(|(at, report)| {
                let ago = at.elapsed();
                PeerReport {
                    report: Some(report.clone()),
                    alive: ago < self.timeout,
                    heard_ms_ago: u64::try_from(ago.as_millis()).unwrap_or(u64::MAX),
                }
            })
            .collect()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::Labels;

    use super::*;
    use crate::cluster::health::Ailment;

    fn node(id: NodeId) -> Node {
        Node {
            id,
            incarnation: 1,
            http: String::new(),
            slots: 2,
            busy: 0,
            languages: BTreeSet::new(),
            version: String::new(),
            draining: false,
            lost: false,
            storing: BTreeSet::new(),
            hosting: quorun_ledger::node::Hosting::default(),
            labels: Labels::new(),
        }
    }

    fn report(id: NodeId, incarnation: u64, ready: bool) -> NodeReport {
        NodeReport {
            id,
            incarnation,
            ready,
            ..NodeReport::default()
        }
    }

    #[test]
    fn only_reports_of_the_current_term_count() {
        let liveness = Liveness::new(Duration::from_secs(3600));
        liveness.received(report(1, 1, true));
        assert_eq!(liveness.judge(&[node(1)]), None, "does not lead");
        liveness.leading(true);
        let judged = liveness
            .judge(&[node(1), node(2), node(3), node(4)])
            .unwrap();
        assert_eq!(judged, Judgement::default(), "unheard, but not lost yet");
        liveness.received(report(1, 1, true));
        liveness.received(report(2, 1, false));
        liveness.received(report(3, 2, true));
        let judged = liveness
            .judge(&[node(1), node(2), node(3), node(4)])
            .unwrap();
        assert_eq!(
            judged.eligible,
            [1].into(),
            "2 is not ready, 3 has not announced itself"
        );
        assert!(judged.lost.is_empty());
    }

    #[test]
    fn answer_of_a_silent_leader_expires() {
        let from_leader = vec![PeerReport {
            report: Some(report(1, 1, true)),
            alive: true,
            heard_ms_ago: 0,
        }];
        let liveness = Liveness::new(Duration::from_secs(3600));
        assert!(!liveness.in_touch(), "nobody has said anything yet");
        liveness.remember_peers(from_leader.clone(), true);
        assert!(liveness.in_touch());
        assert!(liveness.peers()[0].alive);
        let forgetful = Liveness::new(Duration::ZERO);
        forgetful.remember_peers(from_leader, true);
        assert!(!forgetful.in_touch());
        assert!(!forgetful.peers()[0].alive);
        forgetful.leading(true);
        assert!(forgetful.in_touch(), "it is the leader itself");
    }

    /// Lets a leader with a timeout of two seconds receive only its own reports for that time.
    async fn receive_nothing(liveness: &Liveness) {
        for _ in 0..5 {
            tokio::time::advance(Duration::from_millis(400)).await;
            liveness.received_own(report(1, 1, true));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_loss() {
        let liveness = Liveness::new(Duration::from_secs(2));
        let nodes = [node(1), node(2), node(3)];
        liveness.leading(true);
        liveness.received(report(2, 1, true));
        receive_nothing(&liveness).await;
        let judged = liveness.judge(&nodes).unwrap();
        assert_eq!(judged.lost, [(2, 1), (3, 1)]);
        liveness.node_changed(2);
        let judged = liveness.judge(&nodes).unwrap();
        assert_eq!(judged.lost, [(3, 1)], "2 has just announced itself");
        let gone = Node {
            lost: true,
            ..node(3)
        };
        let judged = liveness.judge(&[gone]).unwrap();
        assert_eq!(judged, Judgement::default(), "is not lost twice");
    }

    fn sick(id: NodeId, cause: Cause) -> NodeReport {
        let ailments = vec![Ailment {
            cause,
            message: String::new(),
        }];
        NodeReport {
            health: Some(Health { ailments }.to_proto(Duration::ZERO)),
            ..report(id, 1, false)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_node_counts_as_silent() {
        let liveness = Liveness::new(Duration::from_secs(2));
        liveness.leading(true);
        receive_nothing(&liveness).await;
        liveness.received(sick(2, Cause::DiskStalled));
        liveness.received(sick(3, Cause::DiskSlow));
        let judged = liveness.judge(&[node(1), node(2), node(3)]).unwrap();
        assert_eq!(judged.lost, [(2, 1)]);
        assert_eq!(judged.eligible, [1].into());
    }

    #[tokio::test(start_paused = true)]
    async fn leader_that_hears_no_majority_blames_nobody() {
        let liveness = Liveness::new(Duration::from_secs(2));
        let nodes = [node(1), node(2), node(3)];
        let voters = [1, 2, 3].into();
        liveness.leading(true);
        receive_nothing(&liveness).await;
        liveness.check_hearing(1, &voters);
        assert_eq!(liveness.judge(&nodes).unwrap().lost, []);

        receive_nothing(&liveness).await;
        liveness.received(report(2, 1, true));
        liveness.check_hearing(1, &voters);
        assert_eq!(liveness.judge(&nodes).unwrap().lost, [(3, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_that_stall_together_keep_their_work() {
        let liveness = Liveness::new(Duration::from_secs(2));
        let ailments = vec![crate::cluster::health::Ailment {
            cause: Cause::Damaged,
            message: String::new(),
        }];
        let health = Health { ailments }.to_proto(Duration::ZERO);
        liveness.leading(true);
        for _ in 0..10 {
            tokio::time::advance(Duration::from_millis(400)).await;
            for id in 1..=3 {
                liveness.received_own(NodeReport {
                    health: Some(health.clone()),
                    ..report(id, 1, false)
                });
            }
            liveness.check_hearing(1, &[1, 2, 3].into());
            assert_eq!(liveness.judge(&[1, 2, 3].map(node)).unwrap().lost, []);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_recent_crashes_lead_to_a_probation() {
        for (has_caught_up, eligible) in [(true, 2), (false, 3)] {
            let liveness = Liveness::new(Duration::from_secs(2));
            liveness.leading(true);
            for id in 1..=3 {
                liveness.received(report(id, 1, true));
            }
            for lost in [true, false, true, false] {
                liveness.observe(&Node { lost, ..node(3) }, has_caught_up);
            }
            assert_eq!(
                liveness.judge(&[1, 2, 3].map(node)).unwrap().eligible.len(),
                eligible
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_get_time_to_reconnect_to_a_leader_that_was_cut_off() {
        let liveness = Liveness::new(Duration::from_secs(2));
        liveness.leading(true);
        liveness.received(report(2, 1, true));
        receive_nothing(&liveness).await;
        liveness.check_hearing(1, &[1, 2, 3].into());

        for lost in [vec![], vec![(3, 1)]] {
            receive_nothing(&liveness).await;
            assert_eq!(liveness.judge(&[node(3)]).unwrap().lost, lost);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_of_a_silent_node_are_held_for_a_while() {
        let liveness = Liveness::new(Duration::from_secs(2));
        let mut nodes = [node(2)];
        nodes[0].hosting.reserved_mb = 1;
        liveness.leading(true);
        receive_nothing(&liveness).await;
        assert_eq!(liveness.judge(&nodes).unwrap().silent, [(2, 1)]);

        nodes[0].lost = true;
        nodes[0].hosting.held = true;
        for _ in 0..3 {
            assert_eq!(liveness.judge(&nodes).unwrap(), Judgement::default());
            receive_nothing(&liveness).await;
        }
        assert_eq!(liveness.judge(&nodes).unwrap().lost, [(2, 1)]);
    }

    #[test]
    fn successor_is_a_voter_that_can_lead() {
        let liveness = Liveness::new(Duration::from_secs(3600));
        let voters = [1, 2, 3].into();
        liveness.leading(true);
        liveness.received(sick(2, Cause::DiskFull));
        liveness.received(report(4, 1, true));
        assert_eq!(liveness.successor(1, &voters, false), None);
        assert_eq!(liveness.successor(1, &voters, true), Some(2));

        liveness.received(sick(3, Cause::Engine));
        assert_eq!(liveness.successor(1, &voters, false), Some(3));
        liveness
            .judge(&[Node {
                draining: true,
                ..node(3)
            }])
            .unwrap();
        assert_eq!(liveness.successor(1, &voters, false), None);
    }

    #[test]
    fn rules_are_known_once_all_live_nodes_report_them() {
        let liveness = Liveness::new(Duration::from_secs(3600));
        let receive = |id, incarnation, rules| {
            liveness.received(NodeReport {
                rules,
                ..report(id, incarnation, true)
            });
        };
        receive(1, 1, 1);
        assert!(!liveness.all_know(&[node(1)], 1), "does not lead");
        liveness.leading(true);
        receive(1, 1, 1);
        assert!(liveness.all_know(&[node(1)], 1));
        assert!(!liveness.all_know(&[node(1)], 2));
        let mut nodes = [node(1), node(2)];
        assert!(!liveness.all_know(&nodes, 1), "2 was not heard");
        receive(2, 1, 0);
        assert!(!liveness.all_know(&nodes, 1), "2 does not know them");
        receive(2, 2, 1);
        assert!(!liveness.all_know(&nodes, 1), "2 is not announced");
        nodes[1].incarnation = 2;
        assert!(liveness.all_know(&nodes, 1));
        receive(2, 2, 0);
        nodes[1].lost = true;
        assert!(liveness.all_know(&nodes, 1), "2 is lost");
    }

    #[tokio::test(start_paused = true)]
    async fn resumed_leader_restarts_all_timeouts() {
        let liveness = Liveness::new(Duration::from_secs(2));
        let nodes = [node(1), node(2)];
        liveness.leading(true);
        liveness.received_own(report(1, 1, true));
        liveness.received(report(2, 1, true));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(liveness.judge(&nodes).unwrap().lost, [], "it was asleep");
        liveness.received_own(report(1, 1, true));
        assert_eq!(liveness.judge(&nodes).unwrap().lost, []);
        receive_nothing(&liveness).await;
        assert_eq!(liveness.judge(&nodes).unwrap().lost, [(2, 1)]);
    }
}
