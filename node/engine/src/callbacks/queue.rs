//! Delivery queue of the leader: deliveries that wait in memory, and those in progress. Owners take
//! turns, and so do the hosts of each owner.
//!
//! The queue has the following invariants:
//!
//! - With `n` owners, an owner gets at most 1 / (`n` + 1) of the concurrent deliveries and of the
//!   waiting ones. One part therefore remains free for the next owner.
//! - Each host of an owner has a few slots of its own. A slow or dead host only delays deliveries
//!   to itself.

use std::collections::{HashMap, HashSet, VecDeque};

use quorun_model::JobId;

/// Maximum number of concurrent deliveries.
pub const MAX_SENDING: usize = 256;
/// Maximum number of concurrent deliveries of one owner to one host.
pub const MAX_SENDING_TO_HOST: usize = 4;
/// Maximum number of deliveries that wait in memory, for one host of an owner and in total. Others
/// remain in the ledger, and a later pass finds them.
const MAX_WAITING_FOR_HOST: usize = 1_000;
const MAX_WAITING: usize = 100_000;

/// Owner of a job. `None` if the cluster has no tokens.
pub type Owner = Option<String>;

/// A delivery that may be sent now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedDelivery {
    /// The finished job.
    pub job: JobId,
    /// Owner of the job.
    pub owner: Owner,
    /// Host of the receiver.
    pub host: String,
}

/// Delivery queue with one queue per owner.
#[derive(Debug, Default)]
pub struct DeliveryQueue {
    jobs: HashSet<JobId>,
    owners: HashMap<Owner, OwnerQueue>,
    /// Owners with a delivery that could be sent, in the order of their turns.
    ready: VecDeque<Owner>,
    sending: usize,
}

/// Queue of one owner.
#[derive(Debug, Default)]
struct OwnerQueue {
    hosts: HashMap<String, HostQueue>,
    /// Hosts with a delivery that could be sent, in the order of their turns.
    ready: VecDeque<String>,
    waiting: usize,
    sending: usize,
    /// True if the owner is in [`DeliveryQueue::ready`].
    is_ready: bool,
}

#[derive(Debug, Default)]
struct HostQueue {
    waiting: VecDeque<JobId>,
    sending: usize,
    /// True if the host is in [`OwnerQueue::ready`].
    is_ready: bool,
}

impl DeliveryQueue {
    /// Returns whether a delivery is waiting in memory or in progress.
    pub fn contains(&self, job: &JobId) -> bool {
        self.jobs.contains(job)
    }

    /// Returns the number of deliveries in progress.
    pub const fn sending(&self) -> usize {
        self.sending
    }

    /// Returns the share of `of` that each of `owners` owners may use.
    fn share(of: usize, owners: usize) -> usize {
        (of / (owners + 1)).max(1)
    }

    /// Adds a delivery to the queue of its owner. Does nothing if it is already queued, or if the
    /// owner or the host has too many.
    pub fn push(&mut self, job: JobId, owner: Owner, host: String) {
        let owners = self.owners.len() + usize::from(!self.owners.contains_key(&owner));
        let share = Self::share(MAX_WAITING, owners);
        if let Some(owner_queue) = self.owners.get(&owner)
            && (owner_queue.waiting >= share
                || owner_queue
                    .hosts
                    .get(&host)
                    .is_some_and(|host| host.waiting.len() >= MAX_WAITING_FOR_HOST))
        {
            return;
        }
        if !self.jobs.insert(job) {
            return;
        }
        let owner_queue = self.owners.entry(owner.clone()).or_default();
        owner_queue.waiting += 1;
        owner_queue
            .hosts
            .entry(host.clone())
            .or_default()
            .waiting
            .push_back(job);
        owner_queue.offer(host);
        self.offer(owner);
    }

    /// Adds an owner to the end of the turns if it has a delivery that could be sent.
    fn offer(&mut self, name: Owner) {
        if let Some(owner_queue) = self.owners.get_mut(&name)
            && !owner_queue.is_ready
            && !owner_queue.ready.is_empty()
        {
            owner_queue.is_ready = true;
            self.ready.push_back(name);
        }
    }

    /// Returns the deliveries to send now, taken from the owners in turn. They count as in
    /// progress.
    pub fn next(&mut self) -> Vec<QueuedDelivery> {
        let share = Self::share(MAX_SENDING, self.owners.len());
        let mut next = Vec::new();
        // Number of consecutive owners that have reached their share. The loop ends when all have.
        let mut full = 0;
        while self.sending < MAX_SENDING
            && full < self.ready.len()
            && let Some(owner) = self.ready.pop_front()
        {
            let Some(owner_queue) = self.owners.get_mut(&owner) else {
                continue;
            };
            if owner_queue.sending >= share {
                full += 1;
                self.ready.push_back(owner);
                continue;
            }
            full = 0;
            owner_queue.is_ready = false;
            if let Some((job, host)) = owner_queue.next() {
                self.sending += 1;
                next.push(QueuedDelivery {
                    job,
                    owner: owner.clone(),
                    host,
                });
            }
            self.offer(owner);
        }
        next
    }

    /// Removes a delivery that has ended. If it is due again, or still due, a later read of the
    /// ledger finds it.
    pub fn finish(&mut self, delivery: &QueuedDelivery) {
        self.jobs.remove(&delivery.job);
        self.sending -= 1;
        if let Some(owner_queue) = self.owners.get_mut(&delivery.owner) {
            owner_queue.finish(&delivery.host);
            if owner_queue.hosts.is_empty() {
                self.owners.remove(&delivery.owner);
            }
        }
        self.offer(delivery.owner.clone());
    }

    /// Discards the waiting deliveries, because another node leads.
    pub fn discard_waiting(&mut self) {
        for owner_queue in self.owners.values_mut() {
            owner_queue.is_ready = false;
            owner_queue.waiting = 0;
            owner_queue.ready.clear();
            for host in owner_queue.hosts.values_mut() {
                host.is_ready = false;
                for job in host.waiting.drain(..) {
                    self.jobs.remove(&job);
                }
            }
            owner_queue.hosts.retain(|_, host| host.sending > 0);
        }
        self.ready.clear();
        self.owners.retain(|_, owner_queue| owner_queue.sending > 0);
    }
}

impl OwnerQueue {
    /// Adds a host to the end of the turns if a delivery could be sent to it.
    fn offer(&mut self, name: String) {
        if let Some(host) = self.hosts.get_mut(&name)
            && !host.is_ready
            && host.sending < MAX_SENDING_TO_HOST
            && !host.waiting.is_empty()
        {
            host.is_ready = true;
            self.ready.push_back(name);
        }
    }

    /// Returns the next delivery, which is for the host whose turn it is.
    fn next(&mut self) -> Option<(JobId, String)> {
        let name = self.ready.pop_front()?;
        let host = self.hosts.get_mut(&name)?;
        host.is_ready = false;
        let job = host.waiting.pop_front()?;
        host.sending += 1;
        self.waiting -= 1;
        self.sending += 1;
        self.offer(name.clone());
        Some((job, name))
    }

    fn finish(&mut self, name: &str) {
        self.sending -= 1;
        if let Some(host) = self.hosts.get_mut(name) {
            host.sending -= 1;
            if host.sending == 0 && host.waiting.is_empty() {
                self.hosts.remove(name);
            }
        }
        self.offer(name.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(number: usize) -> JobId {
        JobId::from_slice(&(number as u128).to_be_bytes()).unwrap()
    }

    fn owner(name: &str) -> Owner {
        Some(name.to_owned())
    }

    /// Returns the number of deliveries of an owner.
    fn of(deliveries: &[QueuedDelivery], name: &str) -> usize {
        let owner = owner(name);
        deliveries
            .iter()
            .filter(|delivery| delivery.owner == owner)
            .count()
    }

    #[test]
    fn dead_host_blocks_no_other() {
        let mut queue = DeliveryQueue::default();
        for number in 0..1000 {
            queue.push(job(number), None, "dead".to_owned());
        }
        queue.push(job(0), None, "dead".to_owned());
        for number in 1000..1010 {
            queue.push(job(number), None, format!("host{number}"));
        }
        let first = queue.next();
        let dead = |delivery: &&QueuedDelivery| delivery.host == "dead";
        assert_eq!(first.len(), 10 + MAX_SENDING_TO_HOST);
        assert_eq!(first.iter().filter(dead).count(), MAX_SENDING_TO_HOST);
        assert!(queue.next().is_empty());
        for delivery in first.iter().filter(|delivery| !dead(delivery)) {
            queue.finish(delivery);
        }
        assert!(queue.next().is_empty(), "the dead host has no more places");
        assert_eq!(queue.owners[&None].hosts.len(), 1);
        // The delivery is queued again once it is due again.
        let again = first.iter().find(|delivery| !dead(delivery)).unwrap();
        queue.push(again.job, None, again.host.clone());
        assert_eq!(queue.next(), std::slice::from_ref(again));
        queue.discard_waiting();
        assert_eq!(queue.jobs.len(), MAX_SENDING_TO_HOST + 1);
        for number in 2000..3000 {
            queue.push(job(number), None, format!("host{number}"));
        }
        queue.next();
        assert_eq!(queue.sending, MAX_SENDING / 2, "what one owner may have");
        let under_way: Vec<_> = first.iter().filter(dead).chain([again]).collect();
        for delivery in under_way {
            queue.finish(delivery);
        }
        assert_eq!(queue.sending, MAX_SENDING / 2 - MAX_SENDING_TO_HOST - 1);
    }

    #[test]
    fn hosts_take_turns_within_memory_limits() {
        let mut queue = DeliveryQueue::default();
        for number in 0..10_000 {
            queue.push(job(number), None, "dead".to_owned());
        }
        assert_eq!(queue.jobs.len(), MAX_WAITING_FOR_HOST);
        // There are more slow hosts than slots.
        for number in 0..1_000 {
            queue.push(job(20_000 + number), None, format!("slow{number}"));
        }
        let mut hosts_reached = HashSet::new();
        for _ in 0..16 {
            let now = queue.next();
            hosts_reached.extend(now.iter().map(|delivery| delivery.host.clone()));
            for delivery in &now {
                queue.finish(delivery);
            }
        }
        assert_eq!(hosts_reached.len(), 1_001);
        for number in 0..2 * MAX_WAITING {
            queue.push(job(100_000 + number), None, format!("other{number}"));
        }
        assert_eq!(queue.jobs.len(), MAX_WAITING / 2);
    }

    #[test]
    fn owner_with_many_hosts_delays_no_other() {
        let mut queue = DeliveryQueue::default();
        for number in 0..20_000 {
            queue.push(job(number), owner("greedy"), format!("slow{number}"));
        }
        let greedy = queue.next();
        assert_eq!((greedy.len(), queue.next().len()), (MAX_SENDING / 2, 0));
        // None of these deliveries ends, but those of other owners are sent immediately.
        for number in 0..100 {
            let name = format!("modest{}", number % 4);
            queue.push(job(100_000 + number), owner(&name), "host".to_owned());
        }
        let modest = queue.next();
        assert_eq!(of(&modest, "greedy"), 0);
        for number in 0..4 {
            assert_eq!(of(&modest, &format!("modest{number}")), MAX_SENDING_TO_HOST);
        }
        // Owners take turns: each sends as often as the greedy one, regardless of the number of
        // waiting deliveries.
        for delivery in greedy.iter().chain(&modest) {
            queue.finish(delivery);
        }
        let mut sent = greedy.len() + modest.len();
        let mut now = queue.next();
        assert_eq!(of(&now[..5], "greedy"), 1, "{:?}", &now[..5]);
        // Every queued delivery is sent eventually.
        while !now.is_empty() {
            sent += now.len();
            for delivery in &now {
                queue.finish(delivery);
            }
            now = queue.next();
        }
        assert_eq!(sent, 20_000 + 100);
    }

    #[test]
    fn new_owner_always_finds_room() {
        let mut queue = DeliveryQueue::default();
        let mut number = 0;
        let mut under_way: Vec<QueuedDelivery> = Vec::new();
        for came in 0..20 {
            let name = format!("owner{came}");
            for _ in 0..40_000 {
                number += 1;
                queue.push(job(number), owner(&name), format!("host{number}"));
            }
            let owner_queue = &queue.owners[&owner(&name)];
            assert!(owner_queue.waiting > 0, "{name} has nothing in memory");
            under_way.extend(queue.next());
            assert!(queue.sending <= MAX_SENDING);
            // Once the deliveries in progress have ended, no owner has more than its share.
            let share = MAX_SENDING / (came + 2);
            for delivery in std::mem::take(&mut under_way) {
                queue.finish(&delivery);
            }
            under_way = queue.next();
            for other in 0..=came {
                let has = of(&under_way, &format!("owner{other}"));
                assert_eq!(has, share, "owner{other} of {came}");
            }
        }
        assert!(queue.jobs.len() < 4 * MAX_WAITING, "{}", queue.jobs.len());
    }
}
