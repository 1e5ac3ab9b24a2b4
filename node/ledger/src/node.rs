//! Nodes as the ledger records them.

use std::collections::BTreeSet;

use quorun_model::job::JobId;
use quorun_model::requirement::{Labels, Requirement, parts_of_needs};
use quorun_model::{Capability, NodeId, NodeOffer};
use serde::{Deserialize, Serialize};

/// A node that was admitted to a running cluster, as opposed to one of its initial nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    /// Peer address, `host:port`.
    pub peer: String,
    /// HTTP address, `host:port`. Empty if unknown.
    pub http: String,
    /// True if it only executes jobs, and never becomes a member of the Raft group.
    #[serde(
        rename = "executor",
        default,
        skip_serializing_if = "quorun_model::codec::is_false"
    )]
    pub worker_node: bool,
}

/// A node's record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The node's ID.
    pub id: NodeId,
    /// Number of starts of the node's process. Attempts of an older incarnation are void.
    pub incarnation: u64,
    /// HTTP address at which other nodes reach it, `host:port`.
    pub http: String,
    /// Number of jobs that it runs at the same time.
    pub slots: u32,
    /// Number of slots in use. A cancelled attempt keeps its slot until the worker reports its end.
    pub busy: u32,
    /// The stored form of its [offer](Self::offer).
    pub languages: BTreeSet<String>,
    /// Version of the Quorun program that it runs.
    pub version: String,
    /// True if the node is draining. It then gets no new jobs.
    #[serde(default)]
    pub draining: bool,
    /// True if the leader has declared the node lost. It then gets no jobs until it announces
    /// itself again.
    #[serde(default)]
    pub lost: bool,
    /// Labels that jobs can require.
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    /// Jobs whose attempts have [vacated](crate::Command::Vacate) their slots. `busy` excludes them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub storing: BTreeSet<JobId>,
    /// Its sessions.
    #[serde(default, skip_serializing_if = "quorun_model::codec::is_default")]
    pub hosting: Hosting,
}

/// What the placement of sessions knows of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hosting {
    /// Memory that it offers, in MiB.
    pub memory_mb: u64,
    /// Sum of the memory limits of its live sessions, in MiB. Most use far less, so it can be higher.
    pub reserved_mb: u64,
    /// Processors that it offers, in thousandths.
    #[serde(skip_serializing_if = "quorun_model::codec::is_default")]
    pub millicpus: u64,
    /// Sum of the processors that its live sessions have asked for, in thousandths.
    #[serde(skip_serializing_if = "quorun_model::codec::is_default")]
    pub reserved_millicpus: u64,
    /// Number of times that it has lost all its sessions.
    pub generation: u64,
    /// [Keys](Self::key) of the images and environments that it has used last.
    pub cached: BTreeSet<u32>,
    /// Jobs that run in its containers. They take no slots.
    pub runs: BTreeSet<JobId>,
    /// True if the node is lost, but gets its sessions back if the same process returns. Meanwhile
    /// they count as parked, so a run moves its session to another node.
    #[serde(skip_serializing_if = "quorun_model::codec::is_false")]
    pub held: bool,
}

impl Hosting {
    /// Returns a short key for the name of an image or an environment.
    #[must_use]
    pub fn key(name: &str) -> u32 {
        let hash = blake3::hash(name.as_bytes());
        u32::from_be_bytes(std::array::from_fn(|n| hash.as_bytes()[n]))
    }
}

impl Node {
    /// Returns what the node offers.
    #[must_use]
    pub fn offer(&self) -> NodeOffer {
        NodeOffer::decode(&self.languages)
    }

    /// Returns whether the node's sandboxes have a capability.
    #[must_use]
    pub fn has(&self, capability: Capability) -> bool {
        NodeOffer::decode_capabilities(&self.languages).has(capability)
    }

    /// Returns whether the node can take another attempt. Does not check whether the node is alive.
    #[must_use]
    pub fn has_room(&self) -> bool {
        !self.lost && !self.draining && self.busy < self.slots
    }

    /// Returns whether an attempt that the node has takes one of its slots.
    pub(crate) fn has_in_slot(&self, job: JobId) -> bool {
        !self.storing.contains(&job) && !self.hosting.runs.contains(&job)
    }

    /// Returns whether the node is full, and could run a job with these needs if one slot were freed.
    pub(crate) fn lacks_only_slot(&self, needs: &str) -> bool {
        !self.lost && !self.draining && self.busy == self.slots && self.can_run(needs)
    }

    /// Returns whether the node meets the needs of a job, see [`Job::needs`](quorun_model::Job::needs).
    #[must_use]
    pub fn can_run(&self, needs: &str) -> bool {
        let (language, mut requires) = parts_of_needs(needs);
        self.languages.contains(language)
            && requires.all(|text| {
                let requirement: Result<Requirement, _> = text.parse();
                requirement.is_ok_and(|requirement| requirement.is_met(&self.labels))
            })
    }
}
