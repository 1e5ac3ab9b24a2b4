//! The node's memory and containers, and the shares that owners have of them.
//!
//! While there is room, an owner can use all of it. When there is none, sessions that lose nothing
//! by it are parked first. Then the owner that uses most gives way, and never one that uses less
//! than the owner who needs the room. The same holds between the end users of that owner. A run for
//! which nobody gives way waits.
//!
//! Decisions never wait for a checkpoint: a session stops counting as soon as it is told to leave.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use quorun_engine::worker::NotRun;
use quorun_judge::Task;
use quorun_ledger::Command;
use quorun_model::Resource;
use quorun_sandbox::deadline::Step;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::debug;
use uuid::Uuid;

use super::Host;
use super::hosted::{Hosted, Losses};
use crate::containers::EndReason;

/// Memory that a container takes outside its own limit, in bytes.
const OVERHEAD: u64 = 12 << 20;
/// Time for which a run waits for room on one node.
const ROOM_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time in which the processes of a session that gives way must end.
const GRACE: Duration = Duration::from_secs(1);

/// The resource of which the node has too little.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shortage {
    /// Any session may have to give way.
    Memory,
    /// Only idle sessions give way.
    Containers,
}

impl Shortage {
    const fn reason(self) -> EndReason {
        match self {
            Self::Memory => EndReason::NoMemory,
            Self::Containers => EndReason::TooManySessions,
        }
    }
}

/// A session, as far as it competes for one resource.
#[derive(Clone, Copy, Debug)]
struct Tenant<'a> {
    /// Empty without tokens.
    owner: &'a str,
    /// Empty without one.
    end_user: &'a str,
    /// Its part of the resource.
    takes: u64,
    is_idle: bool,
    loses: Losses,
    used: Instant,
}

/// The owner and the end user of a session that needs room.
#[derive(Clone, Copy, Debug)]
pub(super) struct Newcomer<'a> {
    owner: &'a str,
    end_user: &'a str,
}

/// A newcomer with the part of one resource that it needs.
#[derive(Clone, Copy, Debug)]
struct Claim<'a> {
    owner: &'a str,
    end_user: &'a str,
    takes: u64,
}

impl<'a> Newcomer<'a> {
    const fn claim(self, takes: u64) -> Claim<'a> {
        Claim {
            owner: self.owner,
            end_user: self.end_user,
            takes,
        }
    }
}

/// Sums the parts of each name. Returns the sums, largest first.
fn rank_names<'a>(parts: impl Iterator<Item = (&'a str, u64)>) -> Vec<(&'a str, u64)> {
    let mut sums = BTreeMap::<&str, u64>::new();
    for (name, takes) in parts {
        *sums.entry(name).or_default() += takes;
    }
    let mut ranked = Vec::from_iter(sums);
    ranked.sort_by_key(|(_, takes)| Reverse(*takes));
    ranked
}

fn sum_of(ranked: &[(&str, u64)], name: &str) -> u64 {
    let found = ranked.iter().find(|(other, _)| *other == name);
    found.map_or(0, |(_, takes)| *takes)
}

/// Returns the index of the idle candidate that loses least, and among those of the one that has
/// been idle longest.
fn find_idlest(
    tenants: &[Tenant<'_>],
    is_candidate: impl Fn(&Tenant<'_>) -> bool,
) -> Option<usize> {
    tenants
        .iter()
        .enumerate()
        .filter(|(_, tenant)| tenant.is_idle && is_candidate(tenant))
        .min_by_key(|(_, tenant)| (tenant.loses, tenant.used))
        .map(|(index, _)| index)
}

/// Returns the index of the candidate that takes most.
fn find_largest(
    tenants: &[Tenant<'_>],
    is_candidate: impl Fn(&Tenant<'_>) -> bool,
) -> Option<usize> {
    tenants
        .iter()
        .enumerate()
        .filter(|(_, tenant)| is_candidate(tenant))
        .max_by_key(|(_, tenant)| tenant.takes)
        .map(|(index, _)| index)
}

/// Returns the index of the session that gives way. `claim` says who needs room and how much, if
/// anybody does.
fn choose_tenant(
    tenants: &[Tenant<'_>],
    claim: Option<Claim<'_>>,
    shortage: Shortage,
) -> Option<usize> {
    if let Some(unharmed) = find_idlest(tenants, |tenant| tenant.loses == Losses::default()) {
        return Some(unharmed);
    }

    // Only owners that take at least as much as that of the newcomer give way. Without a newcomer,
    // only the largest do.
    let parts = tenants.iter().map(|tenant| (tenant.owner, tenant.takes));
    let owners = rank_names(parts.chain(claim.map(|claim| (claim.owner, claim.takes))));
    let owner_threshold = match claim {
        Some(claim) => sum_of(&owners, claim.owner),
        None => owners.first().map(|(_, sum)| *sum)?,
    };

    for (owner, owner_sum) in owners {
        if owner_sum < owner_threshold {
            break;
        }

        // Within the newcomer's owner, the same holds for the end users.
        let sibling = claim.filter(|claim| claim.owner == owner);
        let sessions = tenants.iter().filter(|tenant| tenant.owner == owner);
        let parts = sessions.map(|tenant| (tenant.end_user, tenant.takes));
        let end_users = rank_names(parts.chain(sibling.map(|claim| (claim.end_user, claim.takes))));
        let end_user_threshold = sibling.map_or(0, |claim| sum_of(&end_users, claim.end_user));

        for (end_user, end_user_sum) in end_users {
            if end_user_sum < end_user_threshold {
                break;
            }

            let is_theirs =
                |tenant: &Tenant<'_>| tenant.owner == owner && tenant.end_user == end_user;
            if let Some(idlest) = find_idlest(tenants, is_theirs) {
                return Some(idlest);
            }

            // Whoever then had less than the newcomer would take the room back at once.
            let surplus = match (claim, sibling) {
                (None, _) => u64::MAX,
                (_, None) => owner_sum - owner_threshold,
                (_, Some(_)) => end_user_sum - end_user_threshold,
            };
            if shortage == Shortage::Memory
                && let Some(busy) = find_largest(tenants, |tenant| {
                    is_theirs(tenant) && tenant.takes <= surplus
                })
            {
                return Some(busy);
            }
        }
    }
    None
}

impl Hosted {
    fn tenant(&self, takes: u64) -> Tenant<'_> {
        let activity = self.activity();
        Tenant {
            owner: self.owner.as_deref().unwrap_or_default(),
            end_user: self.end_user.as_deref().unwrap_or_default(),
            takes,
            is_idle: activity.users == 0,
            loses: activity.loses,
            used: activity.used,
        }
    }

    fn bytes(&self) -> u64 {
        self.activity().memory_bytes + OVERHEAD
    }
}

/// Returns the index of the session that gives way, by the parts of the resource that is short.
fn choose_hosted(
    staying: &[Arc<Hosted>],
    newcomer: Option<Newcomer<'_>>,
    shortage: Shortage,
) -> Option<usize> {
    let tenants = Vec::from_iter(staying.iter().map(|hosted| match shortage {
        Shortage::Memory => hosted.tenant(hosted.bytes()),
        Shortage::Containers => hosted.tenant(1),
    }));
    let claim = newcomer.map(|newcomer| match shortage {
        Shortage::Memory => newcomer.claim(OVERHEAD),
        Shortage::Containers => newcomer.claim(1),
    });
    choose_tenant(&tenants, claim, shortage)
}

/// Returns the memory that a node's sessions may use now, from the text of `/proc/meminfo`. They
/// can borrow from the host's other nodes while an eighth of its memory stays available.
fn memory_bound(guaranteed: u64, maximum: u64, used: u64, meminfo: &str) -> u64 {
    let bytes = |name: &str| {
        let rest = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        Some(rest.split_whitespace().next()?.parse::<u64>().ok()? << 10)
    };
    let (Some(total), Some(available)) = (bytes("MemTotal:"), bytes("MemAvailable:")) else {
        return guaranteed;
    };
    (used + available)
        .saturating_sub(total / 8)
        .min(maximum)
        .max(guaranteed)
}

impl Host {
    /// Returns whether the node has memory for these sessions, and `extra_bytes` beside them.
    fn has_memory(&self, staying: &[Arc<Hosted>], extra_bytes: u64) -> bool {
        let node = &self.0.node;
        let bytes_of = |all: &[Arc<Hosted>]| all.iter().map(|hosted| hosted.bytes()).sum::<u64>();
        let wanted = bytes_of(staying) + extra_bytes;
        if wanted <= node.own_memory_bytes {
            return true;
        }

        let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let used = bytes_of(&self.live());
        wanted <= memory_bound(node.own_memory_bytes, node.memory_bytes, used, &meminfo)
    }

    /// Tells sessions to leave until the others are within the node's bounds, also with a new
    /// session of `newcomer`. Returns the tasks that save them.
    pub(super) fn shed(&self, newcomer: Option<Newcomer<'_>>) -> Vec<JoinHandle<()>> {
        let new_sessions = u64::from(newcomer.is_some());
        let _alone = self.0.shedding.lock();
        let mut staying = self.live();
        staying.retain(|hosted| !hosted.is_leaving.load(Ordering::Acquire));

        let mut leaving = Vec::new();
        loop {
            let shortage = if !self.has_memory(&staying, new_sessions * OVERHEAD) {
                Shortage::Memory
            } else if staying.len() + new_sessions as usize > self.0.node.max_containers {
                Shortage::Containers
            } else {
                return leaving;
            };
            let Some(chosen) = choose_hosted(&staying, newcomer, shortage) else {
                return leaving;
            };

            let hosted = staying.swap_remove(chosen);
            hosted.is_leaving.store(true, Ordering::Release);
            leaving.push(tokio::spawn(self.clone().give_way(hosted, shortage)));
        }
    }

    async fn give_way(self, hosted: Arc<Hosted>, shortage: Shortage) {
        let activity = hosted.activity().clone();
        let left = if activity.users > 0 || activity.loses.processes {
            self.evict(&hosted, shortage.reason(), GRACE).await
        } else if shortage == Shortage::Memory {
            self.park(&hosted).await
        } else {
            self.park_unless_postponed(&hosted).await
        };
        if let Err(error) = left {
            debug!(session = %hosted.id, %error, "a session was not parked");
        }
        // It stays if it has got a run meanwhile.
        hosted.is_leaving.store(false, Ordering::Release);
    }

    /// Returns when a session has a container, or there is memory for one. The job of its run says
    /// why it waits.
    pub(super) async fn wait_for_room(&self, session: Uuid, task: &Task) -> Result<(), NotRun> {
        let _step = Step::begin(2 * ROOM_TIMEOUT);
        let newcomer = Newcomer {
            owner: task.spec.owner_name().unwrap_or_default(),
            end_user: task.spec.end_user.as_deref().unwrap_or_default(),
        };

        let mut is_announced = false;
        let waiting = async {
            while self.find(session).is_none() {
                let leaving = self.shed(Some(newcomer));
                let must_wait = leaving.is_empty();
                join_all(leaving).await;
                if self.has_memory(&self.live(), OVERHEAD) {
                    break;
                }

                if must_wait && !is_announced {
                    is_announced = true;
                    let awaited = Resource::SessionMemory(self.0.node.node);
                    self.announce_wait(task, Some(awaited)).await;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };

        let waited = tokio::time::timeout(ROOM_TIMEOUT, waiting).await;
        if is_announced {
            self.announce_wait(task, None).await;
        }
        waited.map_err(|_| NotRun::Node(EndReason::NoMemory.to_string()))
    }

    /// Records in the ledger what a run waits for, or that it waits no longer.
    async fn announce_wait(&self, task: &Task, awaited: Option<Resource>) {
        let node = self.0.node.node;
        let command = Command::await_resource(task.job, task.attempt, node, awaited);
        if let Err(error) = self.propose(command).await {
            debug!(%error, "the reason why a run waits was not recorded");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: Losses = Losses {
        processes: true,
        variables: false,
    };

    #[test]
    fn node_borrows_only_free_memory() {
        let bound_gib = |used: u64, available: u64| {
            let meminfo = format!(
                "MemTotal: {} kB\nMemAvailable:  {} kB\n",
                16 << 20,
                available << 20
            );
            memory_bound(4 << 30, 12 << 30, used << 30, &meminfo) >> 30
        };
        assert_eq!(bound_gib(8, 7), 12);
        assert_eq!(bound_gib(8, 1), 7);
        assert_eq!(bound_gib(5, 0), 4);
        assert_eq!(memory_bound(4, 12, 8, ""), 4);
    }

    fn busy(owner: &str, takes: u64) -> Tenant<'_> {
        Tenant {
            owner,
            end_user: "",
            takes,
            is_idle: false,
            loses: SERVER,
            used: Instant::now(),
        }
    }

    fn idle(owner: &str, takes: u64) -> Tenant<'_> {
        Tenant {
            is_idle: true,
            ..busy(owner, takes)
        }
    }

    fn new<'a>(owner: &'a str, end_user: &'a str) -> Claim<'a> {
        Newcomer { owner, end_user }.claim(5)
    }

    #[test]
    fn end_user_that_uses_most_gives_way() {
        let of = |end_user, tenant| Tenant { end_user, ..tenant };
        let tenants = [
            of("modest", idle("site", 10)),
            of("greedy", busy("site", 20)),
            of("greedy", busy("site", 30)),
        ];
        for newcomer in [None, Some(new("other", "")), Some(new("site", "modest"))] {
            assert_eq!(choose_tenant(&tenants, newcomer, Shortage::Memory), Some(2));
        }
        assert_eq!(
            choose_tenant(&tenants, Some(new("site", "greedy")), Shortage::Memory),
            None
        );
    }

    #[test]
    fn session_that_loses_nothing_goes_first() {
        let unharmed = Tenant {
            loses: Losses::default(),
            ..idle("bob", 1)
        };
        assert_eq!(
            choose_tenant(&[idle("alice", 9), unharmed], None, Shortage::Memory),
            Some(1)
        );
    }

    #[test]
    fn owner_that_uses_most_gives_way() {
        let tenants = [idle("bob", 10), busy("alice", 20), busy("alice", 30)];
        assert_eq!(choose_tenant(&tenants, None, Shortage::Memory), Some(2));
        assert_eq!(
            choose_tenant(&tenants, Some(new("carol", "")), Shortage::Memory),
            Some(2)
        );
        assert_eq!(
            choose_tenant(&tenants, Some(new("bob", "")), Shortage::Memory),
            Some(2)
        );
        assert_eq!(
            choose_tenant(&tenants, Some(new("alice", "")), Shortage::Memory),
            None
        );
        assert_eq!(choose_tenant(&tenants, None, Shortage::Containers), None);
    }

    #[test]
    fn equal_owners_do_not_displace_each_other() {
        let tenants = [busy("alice", 20), busy("bob", 20)];
        assert_eq!(
            choose_tenant(&tenants, Some(new("carol", "")), Shortage::Memory),
            None
        );
    }
}
