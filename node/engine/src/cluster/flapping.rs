//! Memory of nodes that fail again and again.
//!
//! A node that freezes or crashes remembers nothing of it, and looks healthy and idle whenever it
//! returns. So the others hold it on probation, for longer after each relapse. Every node follows
//! the records in its ledger, so a new leader knows what the old one did.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorun_ledger::Node;
use quorun_model::NodeId;
use tokio::time::Instant;
use tracing::info;

/// Probation after the second failure in a row. It doubles with each further one.
const FIRST_PROBATION: Duration = Duration::from_secs(4);
const MAX_PROBATION: Duration = Duration::from_secs(32);
/// Time from a return after which a failure is no relapse.
const FORGIVEN_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Record {
    incarnation: u64,
    is_lost: bool,
    is_draining: bool,
    /// Time of its last return after a failure.
    returned: Option<Instant>,
    probation: Duration,
}

/// Recent failures of all nodes.
#[derive(Debug, Default)]
pub(super) struct Flapping(BTreeMap<NodeId, Record>);

impl Flapping {
    /// Takes the changed record of a node.
    pub(super) fn observe(&mut self, node: &Node) {
        let mut record = Record {
            incarnation: node.incarnation,
            is_lost: node.lost,
            is_draining: node.draining,
            returned: None,
            probation: Duration::ZERO,
        };
        if let Some(before) = self.0.get(&node.id) {
            record.returned = before.returned;
            record.probation = before.probation;
            let was_away = before.is_lost || before.incarnation < node.incarnation;
            if was_away && !node.lost && !before.is_draining {
                record.note_return(node.id);
            }
        }
        self.0.insert(node.id, record);
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Removes the nodes on probation, if they are a minority. Otherwise the fault is hardly theirs,
    /// and the rest could not do the work.
    pub(super) fn exclude(&self, eligible: &mut BTreeSet<NodeId>) {
        let is_trusted = |id: &NodeId| !self.0.get(id).is_some_and(Record::is_on_probation);
        if 2 * eligible.iter().filter(|id| is_trusted(id)).count() > eligible.len() {
            eligible.retain(is_trusted);
        }
    }
}

impl Record {
    fn note_return(&mut self, node: NodeId) {
        let last = self.returned.replace(Instant::now());
        if last.is_some_and(|at| at.elapsed() < FORGIVEN_AFTER) {
            self.probation = (2 * self.probation).clamp(FIRST_PROBATION, MAX_PROBATION);
            info!(node, probation = ?self.probation, "a node has failed again, and is on probation");
        } else {
            self.probation = Duration::ZERO;
        }
    }

    fn is_on_probation(&self) -> bool {
        self.returned
            .is_some_and(|at| at.elapsed() < self.probation)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn node() -> Node {
        let record = serde_json::json!({
            "id": 3, "incarnation": 1, "http": "", "slots": 1, "busy": 0, "languages": [], "version": "",
        });
        serde_json::from_value(record).unwrap()
    }

    /// Returns for how many seconds node 3 gets no work among these nodes.
    async fn excluded_s(flapping: &Flapping, nodes: &[NodeId]) -> u32 {
        let mut seconds = 0;
        loop {
            let mut eligible = nodes.iter().copied().collect();
            flapping.exclude(&mut eligible);
            if eligible.contains(&3) {
                return seconds;
            }
            advance(Duration::from_secs(1)).await;
            seconds += 1;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn probation_doubles_with_each_loss() {
        let mut flapping = Flapping::default();
        for (expected_s, rest_s) in [(0, 1), (4, 1), (8, 1), (16, 1), (32, 1), (32, 30), (0, 0)] {
            flapping.observe(&Node {
                lost: true,
                ..node()
            });
            flapping.observe(&node());
            assert_eq!(excluded_s(&flapping, &[2, 3]).await, 0, "no minority");
            assert_eq!(excluded_s(&flapping, &[1, 2, 3]).await, expected_s);
            advance(Duration::from_secs(rest_s)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn crashes_count_and_orderly_restarts_do_not() {
        for (draining, expected_s) in [(false, 4), (true, 0)] {
            let mut flapping = Flapping::default();
            for incarnation in 1..=3 {
                flapping.observe(&Node {
                    incarnation,
                    draining,
                    ..node()
                });
            }
            assert_eq!(excluded_s(&flapping, &[1, 2, 3]).await, expected_s);
        }
    }
}
