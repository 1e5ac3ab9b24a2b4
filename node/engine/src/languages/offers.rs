//! The combined offers of the cluster's nodes.
//!
//! A node is *native* if it has no images, and so runs programs with the tools of its host. Lost nodes
//! count for the capabilities until they are removed, so that a restart does not change what the
//! cluster accepts.

use std::collections::BTreeMap;

use quorun_api::cluster::{DOCKER_LABEL, NATIVE_LABEL};
use quorun_ledger::Node;
use quorun_model::{Capabilities, Capability, NodeId, NodeOffer, Requirement};

/// The offers of all nodes at one point in time.
#[derive(Clone, Debug, Default)]
pub struct Offers {
    nodes: BTreeMap<NodeId, OfferingNode>,
    /// Capabilities of this node, which takes requests before the ledger has its offer.
    own: Option<Capabilities>,
}

#[derive(Clone, Debug)]
struct OfferingNode {
    offer: NodeOffer,
    is_lost: bool,
    has_docker_label: bool,
}

/// The way to keep a job away from the nodes that lack a capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// No label would help. Either every node has the capability, or those without it decline the job.
    Unneeded,
    /// The job must require the label of Docker nodes.
    ToDocker,
    /// None of the nodes with the capability can run the job's language.
    Impossible,
}

impl Offers {
    pub(super) fn new(records: Vec<Node>, own: Option<Capabilities>) -> Self {
        let docker: Result<Requirement, _> = DOCKER_LABEL.parse();
        let mut nodes = BTreeMap::new();
        for record in records {
            let node = OfferingNode {
                offer: record.offer(),
                is_lost: record.lost,
                has_docker_label: docker
                    .as_ref()
                    .is_ok_and(|label| label.is_met(&record.labels)),
            };
            nodes.insert(record.id, node);
        }
        Self { nodes, own }
    }

    /// Returns the nodes that are not lost, with their offers.
    pub(crate) fn live(&self) -> impl Iterator<Item = (NodeId, &NodeOffer)> {
        let live = self.nodes.iter().filter(|(_, node)| !node.is_lost);
        live.map(|(id, node)| (*id, &node.offer))
    }

    /// Returns the offers of the nodes that are lost, but not removed.
    pub(crate) fn lost(&self) -> impl Iterator<Item = &NodeOffer> {
        let lost = self.nodes.values().filter(|node| node.is_lost);
        lost.map(|node| &node.offer)
    }

    /// Returns the offer of a node.
    #[must_use]
    pub fn of(&self, node: NodeId) -> Option<&NodeOffer> {
        Some(&self.nodes.get(&node)?.offer)
    }

    fn each_capabilities(&self) -> impl Iterator<Item = Capabilities> {
        let recorded = self.nodes.values().map(|node| node.offer.capabilities);
        recorded.chain(self.own)
    }

    /// Returns the capabilities that at least one node has.
    #[must_use]
    pub fn capabilities(&self) -> Capabilities {
        let union = self.each_capabilities().reduce(Capabilities::union);
        union.unwrap_or(Capabilities::ALL)
    }

    /// Returns whether the cluster has a native node.
    #[must_use]
    pub fn has_native(&self) -> bool {
        self.each_capabilities().any(is_native)
    }

    /// Returns the capabilities that these requirements leave to a job or a session.
    #[must_use]
    pub fn admitted_by(&self, requires: &[String]) -> Capabilities {
        if !requires_native(requires) {
            return Capabilities::ALL;
        }
        let native = self.each_capabilities().filter(|own| is_native(*own));
        native.fold(Capabilities::NONE, Capabilities::union)
    }

    /// Returns how a job in the language `needs` reaches a node with a capability.
    pub(crate) fn direct(&self, capability: Capability, needs: &str) -> Direction {
        if self.each_capabilities().all(|own| own.has(capability)) {
            return Direction::Unneeded;
        }

        let nodes = self.nodes.values();
        let able = Vec::from_iter(nodes.filter(|node| node.offer.capabilities.has(capability)));
        if able
            .iter()
            .any(|node| node.has_docker_label && node.offer.will_run(needs))
        {
            Direction::ToDocker
        } else if !able.is_empty() && able.iter().all(|node| node.has_docker_label) {
            Direction::Impossible
        } else {
            Direction::Unneeded
        }
    }
}

const fn is_native(capabilities: Capabilities) -> bool {
    !capabilities.has(Capability::Images)
}

/// Returns whether requirements admit only native nodes.
#[must_use]
pub fn requires_native(requires: &[String]) -> bool {
    requires.iter().any(|label| label == NATIVE_LABEL)
}
