//! A simulated cluster with its clients, and the checks that all scenarios share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorun_consensus::{Member, simulation};
use quorun_model::{JobId, JobState, NodeId, RULES};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use turmoil::Sim;

use super::client::{Client, Load};
use super::history::{Seen, Shared};
use super::node::{Node, PORT, Size};
use super::process;
use super::summary::Summary;

pub(super) const TICK: Duration = Duration::from_millis(2);
/// Time limit for the cluster to settle after the last fault.
const SETTLE: Duration = Duration::from_secs(60);
const JOB_CLIENTS: usize = 3;
const SESSION_CLIENTS: usize = 2;
pub(super) const LATENCY: Duration = Duration::from_millis(5);
/// Maximum average number of connection attempts per second from one node to another.
const CONNECTIONS: usize = 50;
/// Maximum delay of the ledger's time at the end, in milliseconds. There are few batches at that
/// time.
const LATE_MS: u64 = 20_000;
/// Start of the simulated clock, as time since 1970. It is later than any real time, in case some
/// code compares the two.
const EPOCH: Duration = Duration::from_secs(4_102_444_800);

pub(super) struct Cluster<'a> {
    pub(super) sim: Sim<'a>,
    pub(super) rng: SmallRng,
    pub(super) nodes: Rc<Vec<Rc<Node>>>,
    pub(super) history: Shared,
    pub(super) load: Rc<Load>,
    pub(super) summary: Summary,
    // These two must outlive the hosts.
    _directory: tempfile::TempDir,
    _entered: simulation::Entered,
}

/// Creates a directory for the few real files. It is in memory if possible, because they need not
/// reach a disk.
pub(super) fn directory() -> Result<tempfile::TempDir, String> {
    let memory = std::path::Path::new("/dev/shm");
    let dir = if memory.is_dir() {
        tempfile::tempdir_in(memory)
    } else {
        tempfile::tempdir()
    };
    dir.map_err(|error| error.to_string())
}

/// Creates a simulated network with its nodes and a record of their history.
pub(super) fn hosts<'a>(
    seed: u64,
    sizes: &[Size],
    snapshot_after: u64,
    dir: &Path,
    tick: Duration,
) -> (Sim<'a>, Vec<Rc<Node>>, Shared) {
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .tick_duration(tick)
        .simulation_duration(Duration::from_secs(600))
        .epoch(SystemTime::UNIX_EPOCH + EPOCH)
        .min_message_latency(Duration::from_micros(100))
        .max_message_latency(LATENCY)
        .tcp_capacity(4096)
        .build();
    let history = Shared::default();
    let members: BTreeMap<NodeId, Member> = (1..=sizes.len() as u64)
        .map(|id| {
            let member = Member {
                peer: format!("node-{id}:{PORT}"),
                http: String::new(),
            };
            (id, member)
        })
        .collect();
    let nodes: Vec<Rc<Node>> = members
        .keys()
        .zip(sizes)
        .map(|(id, size)| Rc::new(Node::new(*id, *size, dir.join(id.to_string()))))
        .collect();
    for node in &nodes {
        let (of, members, history) = (Rc::clone(node), members.clone(), Arc::clone(&history));
        sim.host(node.name(), move || {
            process::run(
                Rc::clone(&of),
                members.clone(),
                snapshot_after,
                Arc::clone(&history),
            )
        });
    }
    (sim, nodes, history)
}

impl Cluster<'_> {
    /// Starts a simulation on this thread, with a node of each size.
    pub(super) fn new(
        seed: u64,
        sizes: &[Size],
        load: Load,
        tick: Duration,
    ) -> Result<Self, String> {
        let entered = simulation::enter(seed);
        let mut rng = SmallRng::seed_from_u64(seed);
        let snapshot_after = rng.random_range(40..400);
        let directory = directory()?;
        let (sim, nodes, history) = hosts(seed, sizes, snapshot_after, directory.path(), tick);
        Ok(Self {
            sim,
            rng,
            nodes: Rc::new(nodes),
            history,
            load: Rc::new(load),
            summary: Summary::default(),
            _directory: directory,
            _entered: entered,
        })
    }

    fn client(&mut self, number: usize) -> Client {
        Client {
            number,
            count: 0,
            rng: SmallRng::from_rng(&mut self.rng),
            nodes: Rc::clone(&self.nodes),
            history: Arc::clone(&self.history),
            load: Rc::clone(&self.load),
        }
    }

    /// Starts a further client, which submits one job with this key.
    pub(super) fn submit_one(&mut self, key: &'static str) {
        let client = self.client(0);
        self.sim.client(key, async move {
            client.submit_one(key).await;
            Ok(())
        });
    }

    pub(super) fn start_clients(&mut self) {
        let mut clients = Vec::new();
        for number in 0..JOB_CLIENTS + SESSION_CLIENTS {
            let client = self.client(number);
            clients.push(async move {
                if number < JOB_CLIENTS {
                    client.submit_jobs().await;
                } else if client.load.has_sessions {
                    client.use_sessions().await;
                }
            });
        }
        // They share a host, because each host costs time in every step.
        self.sim.client("clients", async {
            futures::future::join_all(clients).await;
            Ok(())
        });
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Stops the clients, and waits until the cluster is quiet.
    pub(super) fn settle(&mut self) -> Result<(), String> {
        self.load.is_over.set(true);
        self.wait_until_quiet()
    }

    /// Waits until no work is left, and all nodes are ready and have the same ledger.
    pub(super) fn wait_until_quiet(&mut self) -> Result<(), String> {
        let deadline = self.sim.elapsed() + SETTLE;
        loop {
            self.run_for(50 * TICK)?;
            let clients_done = self.step()?;
            let why = match self.unsettled() {
                None if clients_done => return Ok(()),
                None => "a client is not answered".to_owned(),
                Some(why) => why,
            };
            if self.sim.elapsed() > deadline {
                return Err(format!(
                    "not settled after {SETTLE:?} without a fault: {why}"
                ));
            }
        }
    }

    /// Checks the number of connections, and returns the statistics.
    pub(super) fn summary(mut self) -> Result<Summary, String> {
        let connections = simulation::connections();
        let too_many = CONNECTIONS * self.nodes.len() * (self.nodes.len() - 1);
        let seconds = usize::try_from(self.sim.elapsed().as_secs()).unwrap_or(usize::MAX);
        if connections > too_many * seconds {
            return Err(format!(
                "{connections} connections were tried in {seconds} s"
            ));
        }
        let history = self.history.lock().unwrap();
        self.summary.runs = 1;
        self.summary.session_runs = history.session_runs;
        self.summary.longest_wait = history.longest_wait;
        self.summary.jobs = history.jobs.len();
        self.summary.attempts = history.attempts();
        self.summary.reads = history.reads;
        self.summary.terms = history.terms();
        self.summary.entries = simulation::entries();
        self.summary.connections = simulation::connections();
        Ok(self.summary.clone())
    }

    /// Lets one tick pass, and checks the invariants. Returns whether the clients have ended.
    pub(super) fn step(&mut self) -> Result<bool, String> {
        let at = self.sim.elapsed();
        let done = self
            .sim
            .step()
            .map_err(|error| format!("at {at:?}: {error}"))?;
        for index in 0..self.nodes.len() {
            if self.nodes[index].has_ended.take() {
                self.crash(index);
            }
        }

        let mut history = self.history.lock().unwrap();
        for node in self.nodes.iter() {
            let handle = node.handle.borrow();
            let Some(handle) = &*handle else { continue };
            if let Some(term) = node.leads() {
                history.leads(term, node.id);
            }
            if let Ok((index, hash)) = handle.state() {
                history.stands((node.id, node.incarnation.get()), index, hash);
            }
        }
        let mut wrong = history.violations().to_vec();
        wrong.extend(simulation::violations());
        wrong.extend(super::PANIC.with_borrow(Clone::clone));
        if wrong.is_empty() {
            return Ok(done);
        }
        Err(format!("at {at:?}: {}", wrong.join("; ")))
    }

    pub(super) fn leader(&self) -> Option<usize> {
        let leading = self.nodes.iter().enumerate();
        leading
            .filter_map(|(n, node)| Some((node.leads()?, n)))
            .max()
            .map(|(_, n)| n)
    }

    pub(super) fn crash(&mut self, victim: usize) {
        let node = Rc::clone(&self.nodes[victim]);
        node.crashed();
        self.sim.crash(node.name());
        self.summary.at_risk += simulation::crash(&node.data_dir);
    }

    /// Starts the process of a node, unless it has one.
    pub(super) fn start_if_down(&mut self, index: usize) {
        let name = self.nodes[index].name();
        if !self.sim.is_host_running(name.as_str()) {
            self.sim.bounce(name);
        }
    }

    /// Describes the state of a submission, as a healthy node sees it.
    pub(super) fn describe(&self, job: Option<JobId>) -> String {
        let healthy = self.nodes.iter().find(|node| !node.is_sick.get());
        let handle = healthy.and_then(|node| node.handle.borrow().clone());
        let record = handle
            .zip(job)
            .and_then(|(handle, job)| handle.view().job(job).ok()?);
        let leader = self.leader().map(|index| self.nodes[index].id);
        let Some(job) = record else {
            return format!("it is not accepted; the leader is {leader:?}");
        };
        let kind = if job.run.is_some() { "run" } else { "job" };
        format!(
            "{kind} {} is {:?} in attempt {} on node {:?}; the leader is {leader:?}",
            job.id, job.state, job.attempt, job.node
        )
    }

    /// Returns the reason why the cluster has not settled yet. Returns `None` if it has.
    pub(super) fn unsettled(&self) -> Option<String> {
        let mut states = BTreeSet::new();
        for node in self.nodes.iter() {
            let id = node.id;
            let handle = node.handle.borrow();
            let Some(handle) = &*handle else {
                return Some(format!("node {id} has not started"));
            };
            let state = handle.state().ok();
            let Some((index, hash)) = state else {
                return Some(format!("node {id} has ended"));
            };
            states.insert((index, hash.to_string()));
            let view = handle.view();
            let (Ok(counters), Ok(nodes)) = (view.counters(), view.nodes()) else {
                return Some(format!("the ledger of node {id} cannot be read"));
            };
            let busy: u32 = nodes.iter().map(|node| node.busy).sum();
            if counters.queued + counters.running + u64::from(busy) > 0 {
                return Some(format!(
                    "node {id} has {} jobs queued, {} running, {busy} slots taken; {nodes:?}",
                    counters.queued, counters.running
                ));
            }
            if nodes.len() < self.nodes.len() || nodes.iter().any(|node| node.lost) {
                return Some(format!("not all nodes are back: {nodes:?}"));
            }
            if let Some(reason) = &*node.unready.borrow() {
                return Some(format!("node {id} is not ready: {reason}"));
            }
            if counters.rules != RULES {
                return Some(format!("node {id} goes by rules {}", counters.rules));
            }
        }
        (states.len() > 1).then(|| format!("the ledgers differ: {states:?}"))
    }

    /// Checks that every acknowledged job has finished on every node, with the same result.
    pub(super) fn compare(&self) -> Result<(), String> {
        let jobs = self.history.lock().unwrap().jobs.clone();
        let now = u64::try_from((EPOCH + self.sim.elapsed()).as_millis()).unwrap_or(u64::MAX);
        for node in self.nodes.iter() {
            let handle = node.handle.borrow();
            let Some(handle) = &*handle else { continue };
            let view = handle.view();
            let mut aged = view.oldest(usize::MAX).map_err(|error| error.to_string())?;
            let undelivered = view.oldest_undelivered(usize::MAX);
            aged.extend(undelivered.map_err(|error| error.to_string())?);
            let finished = view.counters().map_err(|error| error.to_string())?.finished;
            // The last run of a session does not give way to newer jobs.
            let is_last_run = |job: &&JobId| matches!(view.job(**job), Ok(Some(job)) if job.run.as_ref().is_some_and(|run| run.last));
            if (aged.len() + jobs.values().filter(is_last_run).count()) as u64 != finished {
                return Err(format!(
                    "node {} has {finished} finished jobs, and {} in the order of age",
                    node.id,
                    aged.len()
                ));
            }
            for (key, job) in &jobs {
                let found = Seen::read(handle, *job).map_err(|error| error.to_string())?;
                let Some(found) = found.filter(|seen| seen.job.state == JobState::Finished) else {
                    return Err(format!("{key} ({job}) is not finished on node {}", node.id));
                };
                self.history.lock().unwrap().finished(&found);
            }
            let counters = view.counters().map_err(|error| error.to_string())?;
            // The other checks ensure during the whole run that the time is not ahead.
            let late = now.saturating_sub(counters.time_ms);
            if late > LATE_MS {
                return Err(format!("the ledger's time is {late} ms late"));
            }
            // Clients retry until they receive an acknowledgement, so a submission without an
            // answer was joined later.
            if counters.finished != jobs.len() as u64 {
                return Err(format!(
                    "{} jobs are finished, but {} were acknowledged",
                    counters.finished,
                    jobs.len()
                ));
            }
        }
        match self.history.lock().unwrap().violations() {
            [] => Ok(()),
            wrong => Err(wrong.join("; ")),
        }
    }
}
