//! The fault plan. It follows from the seed.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::Executor;

/// Part of the cluster that a fault may disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Disables no node.
    Soft,
    /// Disables one node, or looks like that to the others.
    Node,
    /// Needs the whole cluster for itself.
    All,
}

macro_rules! kinds {
    (
        $($kind:ident $name:literal $reach:ident $weight:literal $what:literal,)+
        ;
        $($sickness:ident $sick_name:literal $sick_what:literal,)+
    ) => {
        /// A fault of one node that lasts until the cluster has worked around it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Sickness {
            $(#[doc = $sick_what] $sickness,)+
        }

        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $(#[doc = $what] $kind,)+
            /// One node is sick.
            Lasting(Sickness),
        }

        impl Kind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind,)+ $(Self::Lasting(Sickness::$sickness),)+];

            /// Returns the name on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                    $(Self::Lasting(Sickness::$sickness) => $sick_name,)+
                }
            }

            /// Returns the description.
            #[must_use]
            pub const fn what(self) -> &'static str {
                match self {
                    $(Self::$kind => $what,)+
                    $(Self::Lasting(Sickness::$sickness) => $sick_what,)+
                }
            }

            /// Returns how much of the cluster this kind may disable.
            #[must_use]
            pub const fn reach(self) -> Reach {
                match self {
                    $(Self::$kind => Reach::$reach,)+
                    // Progress can be demanded only if the other nodes are healthy.
                    Self::Lasting(_) => Reach::All,
                }
            }

            /// Returns the relative frequency. Kinds with 0 are only injected if they are named.
            const fn weight(self) -> u32 {
                match self {
                    $(Self::$kind => $weight,)+
                    Self::Lasting(_) => 1,
                }
            }
        }
    };
}

kinds! {
    KillLeader "kill-leader" Node 30 "SIGKILL to the leader",
    KillFollower "kill-follower" Node 10 "SIGKILL to a follower",
    KillAfterRun "kill-after-run" Node 8 "SIGKILL to a node right after an execution on it has ended and before it is reported",
    KillHost "kill-host" Node 12 "SIGKILL to the node of a session whose disk is being written",
    KillMajority "kill-majority" All 3 "SIGKILL to a majority at once",
    KillAll "kill-all" All 2 "SIGKILL to all nodes at once",
    PauseLeader "pause-leader" Node 6 "SIGSTOP to the leader, then SIGCONT",
    PauseFollower "pause-follower" Node 6 "SIGSTOP to a follower, then SIGCONT",
    Split "split" Node 5 "a follower is cut off in both directions",
    OneWay "one-way" Node 5 "a node hears the others but is not heard by them, or the other way round",
    IsolateLeader "isolate-leader" Node 5 "the leader is cut off in both directions",
    Bridge "bridge" All 3 "two halves reach each other only through one node (five nodes)",
    Delay "delay" Soft 14 "some links have 50 to 300 ms more latency",
    Loss "loss" Soft 14 "some links retransmit 1 to 5% of the packets, or lose their connections",
    SlowSync "slow-sync" Soft 8 "syncs of one node's disk are slow",
    ClockJump "clock-jump" Soft 8 "the wall clock of one node jumps an hour ahead or back",
    DiskFull "disk-full" Node 3 "a node's disk is full",
    PowerLoss "power-loss" Node 0 "a node loses its unsynced writes",
    PowerLossAll "power-loss-all" All 0 "all nodes lose their unsynced writes at once",
    Damage "damage" Node 3 "a bit is flipped in the log or the watermark of a node while it is down, or the file is truncated",
    StaleLog "stale-log" Node 2 "a node's log and ledger are put back to an older copy while it is down, but not the watermark",
    RollingRestart "rolling-restart" All 1 "SIGTERM and start, one node after the other",
    MoveLeader "move-leader" Soft 4 "the leadership is transferred on request",
    Drain "drain" Soft 3 "a node is drained on request, and gets work again later",
    StopHost "stop-host" All 3 "SIGTERM to the node of a session with a server, which must be signalled and saved",
    DrainHost "drain-host" All 3 "the node of such a session is drained until the session has left it",
    Backup "backup" Node 3 "a backup is restored beside the cluster, and its sessions are checked there",
    Replace "replace" Node 2 "a node is killed for good, and a new one with an empty directory takes its place",
    DamageLedger "damage-ledger" Node 0 "a bit is flipped in the ledger of a node while it is down",
    StaleDirectory "stale-folder" Node 0 "the whole directory of a node is put back to an older copy while it is down",
    Copies "copies" All 1 "all directories are copied one after another while the nodes run, and the copies are put back",
    LostDisks "lost-disks" All 1 "most nodes lose their directories, and start before the others",
    ;
    StalledDisk "stalled-disk" "no sync returns",
    SlowDisk "slow-disk" "each sync takes a second",
    LogEio "log-eio" "writes to the log fail with EIO",
    FilesEio "files-eio" "writes to the file store fail with EIO",
    NoRoom "no-room" "the disk has 1 MiB left, and writes to the file store fail with ENOSPC",
    EngineHangs "engine-hangs" "the container engine answers nothing",
    EngineRefuses "engine-refuses" "the container engine closes every connection",
    CreateHangs "create-hangs" "the container engine hangs only in creating containers",
    CreateFails "create-fails" "the container engine fails only in creating containers",
    BlockedPort "blocked-port" "nothing reaches the peer port, but the node's own connections work",
    Deaf "deaf" "everything that peers send to the node is lost",
    Mute "mute" "everything that the node sends to peers is lost",
    WrongClock "wrong-clock" "the wall clock is two days ahead",
}

impl Sickness {
    /// Returns whether this is a fault of the container engine.
    #[must_use]
    pub const fn needs_containers(self) -> bool {
        matches!(
            self,
            Self::EngineHangs | Self::EngineRefuses | Self::CreateHangs | Self::CreateFails
        )
    }
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(Kind::Lasting(*self).name())
    }
}

impl Kind {
    /// Returns whether nodes with this executor can have the fault.
    #[must_use]
    pub fn suits(self, executor: Executor) -> bool {
        match self {
            // Programs in sandboxes cannot record their executions.
            Self::KillAfterRun => executor == Executor::Process,
            Self::Lasting(sickness) if sickness.needs_containers() => executor == Executor::Docker,
            _ => true,
        }
    }

    /// Returns whether this kind kills processes.
    #[must_use]
    pub const fn kills(self) -> bool {
        matches!(
            self,
            Self::KillLeader
                | Self::KillFollower
                | Self::KillAfterRun
                | Self::KillHost
                | Self::KillMajority
                | Self::KillAll
                | Self::PowerLoss
                | Self::PowerLossAll
                | Self::Copies
                | Self::LostDisks
        )
    }
}

impl std::str::FromStr for Kind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|kind| kind.name() == name);
        found.copied().ok_or_else(|| {
            let all: Vec<_> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!("no such fault; there are {}", all.join(", "))
        })
    }
}

/// One fault of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// Earliest start, from the beginning of the run.
    pub at: Duration,
    /// The kind of fault.
    pub kind: Kind,
    /// Random seed of all other choices.
    pub seed: u64,
}

/// The planned faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultPlan {
    /// The faults in order.
    pub steps: Vec<Step>,
}

impl FaultPlan {
    /// Creates the plan of a seed. Every kind occurs at least once, however short the run is.
    #[must_use]
    pub fn new(seed: u64, kinds: &[Kind], nodes: u16, length: Duration, pause: Duration) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let kinds: Vec<Kind> = kinds
            .iter()
            .copied()
            .filter(|kind| *kind != Kind::Bridge || nodes >= 5)
            .collect();
        let mut first = kinds.clone();
        random.shuffle(&mut first);
        let total: u32 = kinds.iter().map(|kind| kind.weight().max(1)).sum();
        let mut at = Duration::ZERO;
        let mut steps = Vec::new();
        while at < length || steps.len() < kinds.len() {
            let kind = match first.pop() {
                Some(kind) => kind,
                None if kinds.is_empty() => break,
                None => {
                    let mut ticket = random.u32(..total);
                    let drawn = kinds.iter().find(|kind| {
                        let weight = kind.weight().max(1);
                        let hit = ticket < weight;
                        ticket = ticket.saturating_sub(weight);
                        hit
                    });
                    *drawn.unwrap_or(&kinds[0])
                }
            };
            steps.push(Step {
                at,
                kind,
                seed: random.u64(..),
            });
            // The pause is random around the requested average.
            at += pause.mul_f64(0.5 + random.f64());
        }
        Self { steps }
    }

    /// Returns the kinds in the plan.
    #[must_use]
    pub fn kinds(&self) -> BTreeSet<Kind> {
        self.steps.iter().map(|step| step.kind).collect()
    }

    /// Returns the kinds that are injected by default.
    #[must_use]
    pub fn usual(executor: Executor) -> Vec<Kind> {
        let all = Kind::ALL.iter().copied();
        all.filter(|kind| kind.weight() > 0 && kind.suits(executor))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(seed: u64) -> FaultPlan {
        let second = Duration::from_secs(1);
        FaultPlan::new(
            seed,
            &FaultPlan::usual(Executor::Process),
            5,
            120 * second,
            second,
        )
    }

    #[test]
    fn same_seed_gives_same_plan() {
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
    }

    #[test]
    fn every_kind_occurs() {
        for kind in FaultPlan::usual(Executor::Process) {
            assert!(plan(7).steps.iter().any(|step| step.kind == kind));
        }
        let leaders = plan(7).steps;
        let leaders = leaders.iter().filter(|step| step.kind == Kind::KillLeader);
        assert!(leaders.count() > 10);
    }

    #[test]
    fn kind_names_round_trip() {
        for kind in Kind::ALL {
            assert_eq!(kind.name().parse(), Ok(*kind));
        }
        "kill-nobody".parse::<Kind>().unwrap_err();
    }
}
