//! Tests of the pool with a fake engine.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use tokio::task::JoinHandle;

use super::*;
use crate::backends::fake::Fake;

fn pool(fake: &Fake, slots: usize, max_jobs: u32) -> Pool {
    let config = PoolConfig {
        capacity: 2 * slots,
        slots,
        max_jobs,
        renew_after: max_jobs.min(2),
        makers: 2,
        kinds: vec![key(0)],
    };
    Pool::new(Box::new(fake.clone()), config)
}

fn key(number: u8) -> SandboxKey {
    SandboxKey {
        image: "image".to_owned(),
        memory_kb: number.into(),
        network: false,
    }
}

fn owner(number: u8) -> Owner {
    let name = number.to_string();
    Owner::of((number > 0).then_some(name.as_str()))
}

/// Lets other tasks make progress. Operations of the fake engine take a few turns.
async fn turns(count: usize) {
    for _ in 0..count {
        tokio::task::yield_now().await;
    }
}

/// Maintains the pool as the executor does.
async fn settle(pool: &Pool, now: Instant) {
    for _ in 0..20 {
        pool.maintain(now);
        turns(20).await;
    }
}

fn starts(pool: &Pool, kind: u8, whose: u8) -> JoinHandle<Result<Lease, CreateError>> {
    let pool = pool.clone();
    tokio::spawn(async move { pool.acquire(&key(kind), &owner(whose)).await })
}

#[tokio::test]
async fn returned_sandbox_serves_waiting_job() {
    let fake = Fake::new(false);
    let pool = pool(&fake, 2, 100);
    fake.allow(1);
    let mut first = starts(&pool, 0, 0).await.unwrap().unwrap();
    first.count_job();
    let second = starts(&pool, 0, 0);
    turns(10).await;
    assert_eq!(pool.counts()["starting"], 1, "it has ordered one");
    let id = first.id().to_owned();
    first.return_to_pool();
    let second = second.await.unwrap().unwrap();
    assert_eq!(second.id(), id);
    // The ordered sandbox is not lost.
    fake.allow(1);
    turns(20).await;
    assert_eq!(pool.counts()["warm"], 1);
    second.return_to_pool();
    assert!(pool.state().is_quiescent());
    assert_eq!(pool.counts()["discarded"], 0);
    pool.close().await;
    assert_eq!(fake.alive(), 0);
}

#[tokio::test]
async fn abandoned_order_goes_to_pool() {
    let fake = Fake::new(false);
    let pool = pool(&fake, 2, 100);
    let job = starts(&pool, 0, 1);
    turns(10).await;
    job.abort();
    assert!(job.await.unwrap_err().is_cancelled());
    fake.allow(1);
    turns(20).await;
    assert_eq!(pool.counts()["warm"], 1);
    assert_eq!(fake.alive_of(&key(0)), 1);
    // The sandbox is available to everybody.
    let lease = pool.acquire(&key(0), &owner(0)).await.unwrap();
    lease.return_to_pool();
    assert!(pool.state().is_quiescent());
    pool.close().await;
}

#[tokio::test]
async fn job_receives_creation_error() {
    let fake = Fake::new(true);
    fake.fail(true);
    let pool = pool(&fake, 2, 100);
    assert!(pool.acquire(&key(1), &owner(0)).await.is_err());
    assert!(pool.state().is_quiescent());
    fake.fail(false);
    let lease = pool.acquire(&key(1), &owner(0)).await.unwrap();
    lease.discard(DiscardReason::Unclean);
    assert_eq!(pool.counts()["discarded.unclean"], 1);
    pool.close().await;
    assert_eq!((fake.made(), fake.removed()), (1, 1));
}

#[tokio::test]
async fn waiting_job_evicts_returned_sandbox() {
    let fake = Fake::new(true);
    let pool = pool(&fake, 1, 100);
    let first = pool.acquire(&key(1), &owner(0)).await.unwrap();
    let second = pool.acquire(&key(2), &owner(0)).await.unwrap();
    let third = starts(&pool, 3, 0);
    turns(20).await;
    assert!(!third.is_finished());
    first.return_to_pool();
    third.await.unwrap().unwrap().return_to_pool();
    second.return_to_pool();
    assert_eq!(pool.counts()["discarded.evicted"], 1);
    pool.close().await;
    assert_eq!(fake.alive(), 0);
}

#[tokio::test]
async fn sandbox_returned_during_shutdown_is_removed() {
    let fake = Fake::new(true);
    let pool = pool(&fake, 2, 100);
    let lease = pool.acquire(&key(0), &owner(0)).await.unwrap();
    pool.close().await;
    assert!(pool.acquire(&key(0), &owner(0)).await.is_err());
    lease.return_to_pool();
    assert_eq!(pool.counts()["warm"], 0);
    assert_eq!(fake.alive(), 0);
}

/// An event in the life of a pool.
#[derive(Clone, Debug)]
enum PoolEvent {
    Arrives { kind: u8, whose: u8 },
    GoesAway(usize),
    Runs(usize),
    GivesBack(usize),
    Discards(usize),
    Drops(usize),
    Ends(usize),
    Fails(bool),
    Allows(usize),
    Passes(u64),
    Turns(usize),
}

fn event() -> impl Strategy<Value = PoolEvent> {
    let nth = 0..8_usize;
    prop_oneof![
        8 => (0..4_u8, 0..4_u8).prop_map(|(kind, whose)| PoolEvent::Arrives { kind, whose }),
        1 => nth.clone().prop_map(PoolEvent::GoesAway),
        4 => nth.clone().prop_map(PoolEvent::Runs),
        5 => nth.clone().prop_map(PoolEvent::GivesBack),
        1 => nth.clone().prop_map(PoolEvent::Discards),
        1 => nth.clone().prop_map(PoolEvent::Drops),
        1 => nth.prop_map(PoolEvent::Ends),
        1 => any::<bool>().prop_map(PoolEvent::Fails),
        4 => (1..6_usize).prop_map(PoolEvent::Allows),
        2 => (0..200_u64).prop_map(PoolEvent::Passes),
        8 => (1..12_usize).prop_map(PoolEvent::Turns),
    ]
}

/// A pool and its users, with the invariants that must hold for them.
struct Simulation {
    fake: Fake,
    pool: Pool,
    now: Instant,
    waiting: Vec<(u8, JoinHandle<Result<Lease, CreateError>>)>,
    running: Vec<(u8, Lease)>,
    /// The owner whose jobs each sandbox has served, by the sandbox's id.
    owners: BTreeMap<String, u8>,
}

impl Simulation {
    async fn apply(&mut self, event: PoolEvent) {
        let pick = |nth: usize, count: usize| (count > 0).then(|| nth % count);
        match event {
            PoolEvent::Arrives { kind, whose } => {
                self.waiting.push((whose, starts(&self.pool, kind, whose)));
            }
            PoolEvent::GoesAway(nth) => {
                if let Some(nth) = pick(nth, self.waiting.len()) {
                    let (_, job) = self.waiting.remove(nth);
                    job.abort();
                    // The job may just have received a sandbox, which is then dropped with it.
                    drop(job.await);
                }
            }
            PoolEvent::Runs(nth) => {
                if let Some(nth) = pick(nth, self.running.len()) {
                    let (whose, lease) = &mut self.running[nth];
                    lease.count_job();
                    let before = self.owners.insert(lease.id().to_owned(), *whose);
                    assert!(
                        before.is_none_or(|before| before == *whose),
                        "{before:?} and {whose} met in {}",
                        lease.id()
                    );
                }
            }
            PoolEvent::GivesBack(nth) => {
                if let Some(nth) = pick(nth, self.running.len()) {
                    self.running.remove(nth).1.return_to_pool();
                }
            }
            PoolEvent::Discards(nth) => {
                if let Some(nth) = pick(nth, self.running.len()) {
                    self.running.remove(nth).1.discard(DiscardReason::Unclean);
                }
            }
            PoolEvent::Drops(nth) => {
                if let Some(nth) = pick(nth, self.running.len()) {
                    drop(self.running.remove(nth));
                }
            }
            PoolEvent::Ends(nth) => self.fake.end(nth),
            PoolEvent::Fails(failing) => self.fake.fail(failing),
            PoolEvent::Allows(count) => self.fake.allow(count),
            PoolEvent::Passes(seconds) => {
                self.now += Duration::from_secs(seconds);
                self.pool.maintain(self.now);
            }
            PoolEvent::Turns(count) => turns(count).await,
        }
        self.collect().await;
        self.check();
    }

    /// Moves the jobs that have received a sandbox from `waiting` to `running`.
    async fn collect(&mut self) {
        for (whose, job) in std::mem::take(&mut self.waiting) {
            if !job.is_finished() {
                self.waiting.push((whose, job));
            } else if let Ok(lease) = job.await.unwrap() {
                self.running.push((whose, lease));
            }
        }
    }

    fn check(&self) {
        let counts = self.pool.counts();
        let total = counts["warm"] + counts["busy"] + counts["starting"];
        let capacity = self.pool.config().capacity as u64;
        assert!(total <= capacity, "{counts:?}");
        let mut ids: Vec<_> = self.running.iter().map(|(_, l)| l.id()).collect();
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), self.running.len(), "two jobs have one sandbox");
        assert!(counts["busy"] >= ids.len() as u64);
        let reasons = counts.iter().filter(|(k, _)| k.starts_with("discarded."));
        assert_eq!(reasons.map(|(_, n)| n).sum::<u64>(), counts["discarded"]);
        assert_eq!(self.fake.made(), self.fake.removed() + self.fake.alive());
    }

    async fn end(mut self) {
        self.fake.fail(false);
        self.fake.allow(1000);
        // Every job gets a sandbox as long as the others return theirs.
        while !self.waiting.is_empty() {
            let before = self.waiting.len();
            for _ in 0..1000 {
                turns(5).await;
                self.collect().await;
                if !self.running.is_empty() || self.waiting.len() < before {
                    break;
                }
            }
            let stuck = self.running.is_empty() && self.waiting.len() == before;
            assert!(!stuck, "{before} wait for ever: {:?}", self.pool.counts());
            self.running
                .drain(..)
                .for_each(|(_, lease)| lease.return_to_pool());
        }
        self.running.clear();
        self.now += Duration::from_secs(10);
        self.pool.reset_backoff();
        settle(&self.pool, self.now).await;
        let counts = self.pool.counts();
        assert!(self.pool.state().is_quiescent(), "{:?}", self.pool.state());
        assert_eq!(counts["busy"] + counts["starting"], 0);
        assert_eq!(self.fake.alive(), counts["warm"]);
        assert_eq!(self.fake.removed(), counts["discarded"]);
        assert!(self.fake.alive_of(&key(0)) >= 1, "the kind that is kept");
        // Much later, only the kind that is kept warm is left.
        self.now += Duration::from_secs(3600);
        settle(&self.pool, self.now).await;
        assert_eq!(self.pool.counts()["warm"], 1, "{:?}", self.pool.state());
        self.pool.close().await;
        assert_eq!(self.fake.alive(), 0);
        assert_eq!(self.fake.made(), self.fake.removed());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn random_events_leak_nothing_and_separate_owners(
        slots in 1..4_usize,
        max_jobs in prop_oneof![Just(1_u32), Just(3), Just(100)],
        story in prop::collection::vec(event(), 1..120),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async move {
            let fake = Fake::new(false);
            let mut sim = Simulation {
                pool: pool(&fake, slots, max_jobs),
                fake,
                now: Instant::now(),
                waiting: Vec::new(),
                running: Vec::new(),
                owners: BTreeMap::new(),
            };
            for event in story {
                sim.apply(event).await;
            }
            sim.end().await;
        });
    }
}

#[tokio::test]
async fn warm_kinds_change_at_run_time() {
    let fake = Fake::new(true);
    let pool = pool(&fake, 2, 100);
    let mut now = Instant::now();
    settle(&pool, now).await;
    // At startup, the first kind has a sandbox for every slot.
    assert_eq!((fake.alive_of(&key(0)), fake.alive_of(&key(1))), (2, 0));
    pool.keep_warm(vec![key(1), key(2), key(3)]);
    settle(&pool, now).await;
    assert_eq!(fake.alive_of(&key(0)), 0, "given up at once");
    for kind in 1..=3 {
        assert_eq!(fake.alive_of(&key(kind)), 1, "one of each is kept warm");
    }
    // A job keeps its sandbox when the sandbox's kind is removed from the list. Afterwards the
    // sandbox is not kept.
    let lease = pool.acquire(&key(2), &owner(0)).await.unwrap();
    pool.keep_warm(vec![key(3)]);
    settle(&pool, now).await;
    assert_eq!((fake.alive_of(&key(1)), fake.alive_of(&key(2))), (0, 1));
    lease.return_to_pool();
    now += Duration::from_secs(600);
    settle(&pool, now).await;
    assert_eq!((fake.alive_of(&key(2)), fake.alive_of(&key(3))), (0, 1));
    // Jobs of kinds that are not kept warm can run, too.
    let lease = pool.acquire(&key(7), &owner(0)).await.unwrap();
    lease.return_to_pool();
    pool.close().await;
    assert_eq!(fake.alive(), 0);
}
