//! Tests of the pool's decisions with a simulated clock and engine.

use super::*;
use crate::warden_client::Link;

/// The pool's state with a simulated clock and engine.
struct Simulation {
    state: PoolState,
    config: PoolConfig,
    now: Instant,
    created: usize,
    removed: usize,
    streams: Vec<tokio::io::DuplexStream>,
    image: &'static str,
}

fn kind(name: &str) -> SandboxKey {
    SandboxKey {
        image: name.to_owned(),
        memory_kb: 1,
        network: name == "network",
    }
}

fn owner(name: &str) -> Owner {
    Owner::of(Some(name).filter(|name| !name.is_empty()))
}

impl Simulation {
    fn new(slots: usize, kinds: &[&str], max_jobs: u32) -> Self {
        let config = PoolConfig {
            capacity: slots + slots.max(kinds.len()),
            slots,
            max_jobs,
            renew_after: max_jobs,
            makers: 2,
            kinds: kinds.iter().map(|name| kind(name)).collect(),
        };
        let now = Instant::now();
        Self {
            state: PoolState::new(&config, now),
            config,
            now,
            created: 0,
            removed: 0,
            streams: Vec::new(),
            image: "first",
        }
    }

    fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    /// Maintains the pool once and returns the keys of the sandboxes to create.
    fn maintain(&mut self) -> Vec<SandboxKey> {
        let mut to_remove = Vec::new();
        self.state.shrink(&self.config, self.now, &mut to_remove);
        self.state.renew(&self.config, self.now);
        let mut missing = Vec::new();
        while let Some(key) = self.state.grow(&self.config, self.now, &mut to_remove) {
            missing.push(key);
        }
        self.state.remove_unused(&self.config, self.now);
        self.removed += to_remove.len();
        missing
    }

    fn create(&mut self, key: &SandboxKey, order: Option<u64>) -> Option<Sandbox> {
        let (near, far) = tokio::io::duplex(1);
        self.streams.push(far);
        let (reader, writer) = tokio::io::split(near);
        self.created += 1;
        let handle = SandboxHandle {
            id: self.created.to_string(),
            image_id: Some(self.image.to_owned()),
            link: Link::new(reader, writer),
            child: None,
        };
        let sandbox = self.state.add_created(key, order, handle, self.now);
        assert!(self.state.total() <= self.config.capacity);
        sandbox
    }

    /// Maintains the pool until there is nothing left to do.
    fn rest(&mut self) {
        loop {
            let missing = self.maintain();
            if missing.is_empty() {
                return;
            }
            for key in missing {
                assert!(self.create(&key, None).is_none());
            }
        }
    }

    /// Maintains the pool once per second, as a node does.
    fn run_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.pass(1);
            self.rest();
        }
    }

    /// Returns the sandbox that a job gets at once, or else the number of its order, if it
    /// placed one.
    fn ask(&mut self, name: &str, whose: &str) -> Result<Sandbox, Option<u64>> {
        let (key, owner) = (kind(name), owner(whose));
        self.state.register(&key, self.now);
        let mut to_remove = Vec::new();
        let (state, config) = (&mut self.state, &self.config);
        let decision = state.decide(&key, &owner, false, config, self.now, &mut to_remove);
        self.removed += to_remove.len();
        match decision {
            Decision::Take(sandbox) => {
                state.unregister(&key, None, sandbox.is_counted(), config, self.now);
                let mut sandbox = *sandbox;
                state.count_job(&mut sandbox, config, self.now);
                Ok(sandbox)
            }
            Decision::Create(order) => Err(Some(order)),
            Decision::Wait => Err(None),
        }
    }

    /// Starts a job and returns its sandbox, which is created if necessary.
    fn start(&mut self, name: &str, whose: &str) -> Sandbox {
        let key = kind(name);
        let mut sandbox = match self.ask(name, whose) {
            Ok(sandbox) => return sandbox,
            Err(order) => {
                assert!(order.is_some(), "there is room");
                let mut sandbox = self.create(&key, order).unwrap();
                sandbox.count_as_demand();
                self.state
                    .unregister(&key, order, true, &self.config, self.now);
                sandbox
            }
        };
        self.state.count_job(&mut sandbox, &self.config, self.now);
        sandbox
    }

    fn end(&mut self, sandbox: Sandbox) {
        if let Some(retired) = self.state.give_back(sandbox, self.now) {
            self.state.discard(retired, DiscardReason::Worn, self.now);
            self.removed += 1;
        }
    }

    fn run(&mut self, name: &str, whose: &str) -> String {
        let sandbox = self.start(name, whose);
        let id = sandbox.handle.id.clone();
        self.end(sandbox);
        self.rest();
        id
    }

    fn idle(&self, name: &str) -> usize {
        let key = kind(name);
        self.state.idle.iter().filter(|s| s.key == key).count()
    }
}

#[test]
fn pool_starts_full_and_shrinks_when_idle() {
    let mut sim = Simulation::new(4, &["a", "b"], 100);
    sim.rest();
    assert_eq!((sim.idle("a"), sim.idle("b")), (4, 1));
    sim.run_for(290);
    assert_eq!((sim.idle("a"), sim.idle("b")), (4, 1));
    sim.run_for(200);
    assert_eq!((sim.idle("a"), sim.idle("b")), (1, 1));
}

#[test]
fn one_sandbox_of_each_kind_comes_first() {
    let mut sim = Simulation::new(4, &["a", "b"], 100);
    assert_eq!(sim.maintain(), [kind("a"), kind("b")], "two at a time");
}

#[test]
fn peak_demand_stays_warm_for_five_minutes() {
    let mut sim = Simulation::new(4, &["a"], 100);
    sim.rest();
    sim.run_for(1000);
    assert_eq!(sim.idle("a"), 1);
    let jobs: Vec<_> = (0..3).map(|_| sim.start("a", "")).collect();
    jobs.into_iter().for_each(|job| sim.end(job));
    sim.run_for(300);
    assert_eq!(sim.idle("a"), 3);
    sim.run_for(130);
    assert_eq!(sim.idle("a"), 1);
    assert_eq!(sim.state.counts()["discarded.idle"], 5);
}

#[test]
fn sequential_jobs_need_one_sandbox() {
    let mut sim = Simulation::new(4, &["a"], 100);
    sim.run_for(1000);
    let created = sim.created;
    for _ in 0..50 {
        sim.run("a", "");
    }
    assert_eq!((sim.idle("a"), sim.created), (1, created));
}

#[test]
fn ended_sandboxes_are_replaced() {
    let mut sim = Simulation::new(3, &["a"], 100);
    sim.rest();
    sim.streams.clear();
    sim.rest();
    assert_eq!((sim.idle("a"), sim.created), (3, 6));
    assert_eq!(sim.state.counts()["discarded.ended"], 3);
}

#[test]
fn sandboxes_of_outdated_image_are_replaced() {
    let mut sim = Simulation::new(3, &["a"], 100);
    sim.rest();
    sim.image = "second";
    let jobs: Vec<_> = (0..4).map(|_| sim.start("a", "")).collect();
    sim.rest();
    jobs.into_iter().for_each(|job| sim.end(job));
    sim.rest();
    let ids = sim.state.idle.iter().map(|s| s.handle.image_id.clone());
    assert!(ids.clone().count() >= 3 && ids.flatten().all(|id| id == "second"));
    assert_eq!(sim.state.counts()["discarded.outdated"], 3);
}

#[test]
fn unconfigured_kind_stays_warm_while_used() {
    let mut sim = Simulation::new(2, &["a"], 100);
    sim.run_for(1000);
    sim.run("x", "");
    sim.streams.clear();
    sim.rest();
    assert_eq!((sim.idle("a"), sim.idle("x")), (1, 1), "made again");
    sim.run_for(500);
    assert_eq!((sim.idle("a"), sim.idle("x")), (1, 0));
    assert!(!sim.state.kinds.contains_key(&kind("x")), "forgotten");
}

#[test]
fn competing_kinds_do_not_evict_each_other() {
    let mut sim = Simulation::new(2, &["a", "b"], 100);
    sim.run_for(1000);
    for n in 0..20 {
        sim.run(&format!("x{}", n % 5), "");
    }
    let created = sim.created;
    sim.run_for(100);
    assert_eq!(sim.created, created, "nothing is made without a job");
    assert!(sim.idle("a") >= 1 && sim.idle("b") >= 1, "kept");
}

#[test]
fn past_demand_does_not_evict_sandboxes_in_use() {
    let mut sim = Simulation::new(2, &["a", "b"], 1000);
    let mut burst = |name: &str, jobs: usize| {
        let sandboxes = Vec::from_iter((0..jobs).map(|_| sim.start(name, "")));
        sandboxes.into_iter().for_each(|sandbox| sim.end(sandbox));
        sim.run_for(1);
        sim.created
    };
    burst("b", 2);
    // The third job begins while the sandbox of the first is cleaned.
    let created = burst("a", 3);
    for _ in 0..30 {
        assert_eq!(burst("a", 3), created);
    }
    sim.run_for(10);
    assert_eq!((sim.idle("a"), sim.idle("b")), (2, 2));
}

#[test]
fn missing_unconfigured_image_is_not_retried() {
    let mut sim = Simulation::new(2, &["a"], 100);
    sim.rest();
    let key = kind("mistyped");
    let order = sim.ask("mistyped", "").unwrap_err();
    assert!(order.is_some());
    let waits = sim.state.creation_failed(&key, order, sim.now);
    assert!(waits, "the job is told");
    sim.state
        .unregister(&key, order, false, &sim.config, sim.now);
    for _ in 0..100 {
        sim.pass(1);
        assert_eq!(sim.maintain(), []);
    }
}

#[test]
fn missing_configured_image_is_retried_with_backoff() {
    let mut sim = Simulation::new(1, &["a"], 100);
    let mut tries = 0;
    for _ in 0..600 {
        sim.pass(1);
        for key in sim.maintain() {
            tries += 1;
            let waits = sim.state.creation_failed(&key, None, sim.now);
            assert!(!waits);
        }
    }
    assert!((10..20).contains(&tries), "{tries}");
    sim.state.reset_backoff();
    sim.rest();
    assert_eq!(sim.idle("a"), 1);
}

#[test]
fn replacement_is_created_during_last_job() {
    let mut sim = Simulation::new(1, &["a"], 1);
    sim.rest();
    let job = sim.start("a", "");
    assert_eq!(sim.maintain(), [kind("a")]);
    sim.create(&kind("a"), None);
    let next = sim.ask("a", "");
    assert!(next.is_ok(), "while the first one still runs");
    sim.end(job);
}

/// Returns a pool that is idle and has one sandbox, which has served enough jobs to be renewed.
fn worn_pool() -> (Simulation, String) {
    let mut sim = Simulation::new(1, &["a"], 10);
    sim.config.renew_after = 3;
    sim.rest();
    let id = sim.run("a", "");
    for _ in 0..2 {
        assert_eq!(sim.run("a", ""), id);
    }
    (sim, id)
}

#[test]
fn idle_node_renews_sandboxes() {
    let (mut sim, worn) = worn_pool();
    sim.pass(1);
    assert_eq!(sim.maintain(), [], "a job may follow");
    sim.pass(10);
    assert_eq!(sim.maintain(), [kind("a")]);
    assert_eq!((sim.idle("a"), sim.removed), (1, 0), "replaced first");
    sim.create(&kind("a"), None);
    sim.rest();
    assert_eq!((sim.idle("a"), sim.removed), (1, 1));
    assert_eq!(sim.state.counts()["discarded.worn"], 1);
    assert_ne!(sim.run("a", ""), worn);
    sim.run_for(100);
    assert_eq!(sim.created, 2, "it has served few jobs");
}

#[test]
fn busy_node_renews_at_job_limit() {
    let (mut sim, worn) = worn_pool();
    for served in 4..=10 {
        sim.pass(3);
        assert_eq!(sim.run("a", ""), worn, "{served}");
    }
    assert_ne!(sim.run("a", ""), worn);
}

#[test]
fn sandbox_with_network_serves_one_job() {
    let mut sim = Simulation::new(1, &["a"], 10);
    sim.rest();
    let first = sim.run("network", "");
    assert_ne!(sim.run("network", ""), first);
    assert_eq!(sim.state.counts()["discarded.worn"], 2);
}

#[test]
fn retiring_sandbox_serves_job_that_comes_too_early() {
    let (mut sim, worn) = worn_pool();
    sim.pass(10);
    assert_eq!(sim.maintain(), [kind("a")]);
    let job = sim.start("a", "");
    assert_eq!(job.handle.id, worn);
    sim.create(&kind("a"), None);
    sim.end(job);
    sim.rest();
    assert_eq!((sim.idle("a"), sim.created, sim.removed), (1, 2, 1));
    assert_eq!(sim.state.counts()["discarded.worn"], 1);
}

#[test]
fn sandbox_that_cannot_be_replaced_stays() {
    let (mut sim, worn) = worn_pool();
    sim.pass(10);
    assert_eq!(sim.maintain(), [kind("a")]);
    assert!(!sim.state.creation_failed(&kind("a"), None, sim.now));
    sim.pass(100);
    assert_eq!(sim.maintain(), []);
    assert_eq!(sim.run("a", ""), worn);
    assert_eq!(sim.run("a", ""), worn);
}

#[test]
fn frequent_jobs_increase_spare_sandboxes() {
    let mut sim = Simulation::new(4, &["a"], 1);
    sim.run_for(1000);
    assert_eq!(sim.idle("a"), 1);
    // One sandbox suffices for jobs with long pauses between them.
    for _ in 0..3 {
        sim.run("a", "");
        sim.pass(10);
    }
    assert_eq!(sim.idle("a"), 1);
    // The second job arrives before the replacement of the first sandbox is ready.
    let first = sim.start("a", "");
    let coming = sim.maintain();
    sim.end(first);
    sim.state.register(&kind("a"), sim.now);
    for key in coming {
        sim.create(&key, None);
    }
    let (key, owner) = (kind("a"), Owner::Shared);
    let (state, config) = (&mut sim.state, &sim.config);
    let taken = state.decide(&key, &owner, false, config, sim.now, &mut Vec::new());
    let Decision::Take(mut second) = taken else {
        panic!("{taken:?}")
    };
    state.unregister(&key, None, true, config, sim.now);
    state.count_job(&mut second, config, sim.now);
    sim.end(*second);
    sim.rest();
    assert_eq!(sim.idle("a"), 2);
}

#[test]
fn sandbox_serves_one_owner() {
    let mut sim = Simulation::new(4, &["a"], 100);
    sim.rest();
    let first = sim.run("a", "one");
    assert_eq!(sim.run("a", "one"), first, "its own");
    let second = sim.run("a", "two");
    assert_ne!(second, first);
    let shared = sim.run("a", "");
    assert!(shared != first && shared != second);
    assert_eq!(sim.run("a", ""), shared, "before a fresh one");
    for (whose, id) in [("one", &first), ("two", &second), ("", &shared)] {
        assert_eq!(sim.run("a", whose), *id, "{whose}");
    }
    // A job without a key never gets an owner's sandbox, even if no other is left.
    let all: Vec<_> = (0..4).map(|_| sim.start("a", "")).collect();
    let ids: Vec<_> = all.iter().map(|s| s.handle.id.clone()).collect();
    assert!(!ids.contains(&first) && !ids.contains(&second), "{ids:?}");
}

#[test]
fn shared_sandbox_never_serves_owner() {
    let mut sim = Simulation::new(1, &["a"], 100);
    sim.rest();
    let shared = sim.run("a", "");
    assert_ne!(sim.run("a", "one"), shared);
}

#[test]
fn unused_sandbox_stays_fresh() {
    let mut sim = Simulation::new(1, &["a"], 100);
    sim.rest();
    let key = kind("a");
    sim.state.register(&key, sim.now);
    let one = owner("one");
    let (state, config) = (&mut sim.state, &sim.config);
    let taken = state.decide(&key, &one, false, config, sim.now, &mut Vec::new());
    let Decision::Take(sandbox) = taken else {
        panic!("{taken:?}")
    };
    let id = sandbox.handle.id.clone();
    state.unregister(&key, None, true, config, sim.now);
    assert!(state.give_back(*sandbox, sim.now).is_none());
    assert_eq!(sim.run("a", ""), id);
    assert!(sim.state.is_quiescent());
}

#[test]
fn owned_sandboxes_are_not_available() {
    let mut sim = Simulation::new(2, &["a"], 100);
    sim.run_for(1000);
    assert_eq!(sim.idle("a"), 1);
    let job = sim.start("a", "one");
    assert_eq!(sim.maintain(), [kind("a")], "a successor for everybody");
    sim.create(&kind("a"), None);
    sim.end(job);
    sim.rest();
    assert_eq!(sim.idle("a"), 2);
    sim.run_for(200);
    assert_eq!(sim.idle("a"), 2, "its owner may come back");
    sim.run_for(300);
    assert_eq!(sim.idle("a"), 1);
}

#[test]
fn sandbox_of_other_owner_is_evicted() {
    let mut sim = Simulation::new(1, &["a"], 100);
    sim.rest();
    let first = sim.run("a", "one");
    // There is only room for the owner's sandbox and a fresh one.
    assert_eq!((sim.idle("a"), sim.config.capacity), (2, 2));
    let second = sim.run("a", "two");
    assert_ne!(second, first);
    assert_eq!(sim.idle("a"), 2);
    assert!(sim.state.counts()["discarded.evicted"] >= 1);
    assert_ne!(sim.run("a", "one"), first, "it had to go");
}

#[test]
fn alternating_owners_keep_their_sandboxes() {
    let mut sim = Simulation::new(3, &["a"], 100);
    sim.run_for(1000);
    for _ in 0..3 {
        sim.run("a", "one");
        sim.run("a", "two");
    }
    let created = sim.created;
    for _ in 0..50 {
        sim.run("a", "one");
        sim.run("a", "two");
    }
    assert_eq!(sim.created, created);
}

#[test]
fn job_waits_for_sandbox_created_in_advance() {
    let mut sim = Simulation::new(2, &["a"], 100);
    assert_eq!(sim.maintain().len(), 2);
    assert!(matches!(sim.ask("a", ""), Err(None)));
    assert!(matches!(sim.ask("a", ""), Err(None)));
    assert!(matches!(sim.ask("a", ""), Err(Some(_))), "only two come");
}

#[test]
fn job_waits_while_pool_is_full() {
    let mut sim = Simulation::new(1, &["a"], 100);
    let held = [sim.start("x", ""), sim.start("y", "")];
    assert!(matches!(sim.ask("a", ""), Err(None)));
    held.into_iter().for_each(|job| sim.end(job));
    assert!(matches!(sim.ask("a", ""), Err(Some(_))), "one gives way");
    assert_eq!(sim.removed, 1);
}
