//! The health of a node: what it can do, and why not.
//!
//! Hosts mostly fail by halves. A node whose disk stalls still sends heartbeats, so being alive
//! says little. Each node therefore examines itself, and puts one [`Health`] into its reports.
//! Leadership, placement, readiness, metrics and the operator's views all read that value.
//!
//! - Parts that fail with an error say so themselves, and probe until they work again: the judge,
//!   the file store, the guard of the free space, and the checks of the ledger.
//! - Parts that fail by not finishing are found by `progress`. It compares the node with the other
//!   voters, so nobody is sick if all are equally slow.
//! - `monitor` collects both without touching the disk or the container engine, and hands over the
//!   leadership of a node that cannot lead.
//!
//! A node that is [stalled](Health::is_stalled) counts as silent, so the leader takes its work away
//! as it does from a dead one. Any other sick node finishes what it has, and gets nothing new. No
//! ailment takes a vote away or prevents an election: a sick node may be needed for the majority.

mod monitor;
mod progress;

use quorun_proto::v1::{self, NodeReport};

pub(super) use self::monitor::{Monitor, Sources};

/// Kind of an [`Ailment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A read or a write does not finish.
    DiskStalled,
    /// Syncs take far longer than on the other voters.
    DiskSlow,
    /// The free space is below the reserve.
    DiskFull,
    /// A file could not be stored.
    FileStore,
    /// The container engine does not answer, or creates no containers.
    Engine,
    /// Other nodes cannot call this one.
    Unreachable,
    /// This node cannot call the leader, or leads and cannot call a majority.
    Isolated,
    /// The node applies no entries although others do, or its services stand still.
    Stuck,
    /// The node applies entries, but stays far behind the others.
    Lagging,
    /// The ledger on the disk is damaged.
    Damaged,
    /// The ledger differs from those of the others.
    Diverged,
    /// The node makes progress again, and has to keep that up for a while.
    Recovering,
    /// A node of another version reports a cause that this one does not know.
    Other,
}

impl Cause {
    /// The causes that a node can find in itself.
    pub const ALL: [Self; 12] = [
        Self::DiskStalled,
        Self::DiskSlow,
        Self::DiskFull,
        Self::FileStore,
        Self::Engine,
        Self::Unreachable,
        Self::Isolated,
        Self::Stuck,
        Self::Lagging,
        Self::Damaged,
        Self::Diverged,
        Self::Recovering,
    ];

    /// Returns the name in the API, in metrics and between nodes.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::DiskStalled => "disk_stalled",
            Self::DiskSlow => "disk_slow",
            Self::DiskFull => "disk_full",
            Self::FileStore => "file_store",
            Self::Engine => "engine",
            Self::Unreachable => "unreachable",
            Self::Isolated => "isolated",
            Self::Stuck => "stuck",
            Self::Lagging => "lagging",
            Self::Damaged => "damaged",
            Self::Diverged => "diverged",
            Self::Recovering => "recovering",
            Self::Other => "other",
        }
    }

    fn named(name: &str) -> Self {
        let known = Self::ALL.into_iter().find(|cause| cause.as_str() == name);
        known.unwrap_or(Self::Other)
    }

    fn because(self, message: impl Into<String>) -> Ailment {
        Ailment {
            cause: self,
            message: message.into(),
        }
    }
}

/// One thing that is wrong with a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ailment {
    /// Its kind.
    pub cause: Cause,
    /// Description for the operator.
    pub message: String,
}

/// The health of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Everything that is wrong with the node.
    pub ailments: Vec<Ailment>,
}

impl Health {
    /// Returns the health that a node has reported.
    #[must_use]
    pub fn of(report: &NodeReport) -> Self {
        let reported = report.health.iter().flat_map(|health| &health.ailments);
        let ailments = reported
            .map(|one| Cause::named(&one.cause).because(&one.message))
            .collect();
        Self { ailments }
    }

    pub(super) fn to_proto(&self, slowest_sync: std::time::Duration) -> v1::Health {
        let ailments = self.ailments.iter().map(|ailment| v1::Ailment {
            cause: ailment.cause.as_str().to_owned(),
            message: ailment.message.clone(),
        });
        v1::Health {
            ailments: ailments.collect(),
            slowest_sync_ms: u64::try_from(slowest_sync.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Returns whether the node has an ailment of this kind.
    #[must_use]
    pub fn has(&self, cause: Cause) -> bool {
        self.causes().any(|other| other == cause)
    }

    /// Returns whether the node can take new jobs and sessions.
    #[must_use]
    pub const fn is_well(&self) -> bool {
        self.ailments.is_empty()
    }

    /// Returns whether the node can lead. That needs neither containers nor stored files.
    #[must_use]
    pub fn can_lead(&self) -> bool {
        self.causes()
            .all(|cause| matches!(cause, Cause::Engine | Cause::FileStore))
    }

    /// Returns whether the node's disk takes the checkpoints of sessions.
    #[must_use]
    pub fn can_save(&self) -> bool {
        !self.has(Cause::DiskFull) && !self.has(Cause::FileStore)
    }

    /// Returns whether the node can start and save the containers of sessions.
    #[must_use]
    pub fn can_host_sessions(&self) -> bool {
        self.can_save() && !self.has(Cause::Engine) && !self.is_stalled()
    }

    /// Returns whether the node cannot finish the work that it has.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.causes().any(|cause| {
            matches!(
                cause,
                Cause::DiskStalled
                    | Cause::Unreachable
                    | Cause::Isolated
                    | Cause::Stuck
                    | Cause::Damaged
            )
        })
    }

    /// Returns the messages of all ailments, or `None` if the node is well.
    #[must_use]
    pub fn reason(&self) -> Option<String> {
        let messages = self.ailments.iter().map(|ailment| ailment.message.clone());
        messages.reduce(|all, next| format!("{all}; {next}"))
    }

    fn causes(&self) -> impl Iterator<Item = Cause> + '_ {
        self.ailments.iter().map(|ailment| ailment.cause)
    }
}
