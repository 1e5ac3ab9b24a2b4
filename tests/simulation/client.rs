//! Simulated clients. They submit jobs with idempotency keys, retry through other nodes until they
//! receive an answer, read, and sometimes cancel.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_engine::ledger::DEADLINE;
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::{IdempotencyKey, JobId, JobSpec, JobState, NodeId, Owner, SourceFile};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use uuid::Uuid;

use super::history::{Seen, Shared, now};
use super::node::{LANGUAGE, Node};

/// Time limit of a long job, whose program takes half of it.
pub(super) const LONG_WALL_MS: u64 = 50_000;

/// Behaviour of all clients of a cluster.
pub(super) struct Load {
    /// True if clients give up on requests early, leave jobs behind, and have programs that outlast a
    /// failover.
    pub(super) is_rough: bool,
    /// True if one client's programs outlast the time for which a stopping node waits.
    pub(super) has_long_jobs: bool,
    pub(super) has_sessions: bool,
    pub(super) max_attempts: u32,
    pub(super) retention: Duration,
    /// Set when clients must not submit further work.
    pub(super) is_over: Cell<bool>,
}

impl Load {
    /// Returns a load of short programs, with the product's defaults.
    pub(super) const fn ordinary() -> Self {
        Self {
            is_rough: false,
            has_long_jobs: false,
            has_sessions: true,
            max_attempts: 3,
            retention: Duration::from_hours(24),
            is_over: Cell::new(false),
        }
    }

    /// Returns a rough load whose attempts no faults can exhaust.
    pub(super) const fn for_storm() -> Self {
        Self {
            is_rough: true,
            max_attempts: 1_000,
            ..Self::ordinary()
        }
    }
}

/// Request from a client to a node.
pub(super) enum Request {
    Submit {
        command: Box<Command>,
        reply: oneshot::Sender<JobId>,
    },
    Read {
        job: JobId,
        reply: oneshot::Sender<Option<Seen>>,
    },
    Cancel {
        job: JobId,
        reply: oneshot::Sender<()>,
    },
    /// Asks the leader to transfer the leadership, to this node if one is given.
    Move(Option<NodeId>),
}

pub(super) fn idempotency_key(key: &str) -> IdempotencyKey {
    IdempotencyKey {
        key: key.to_owned(),
        fingerprint: [0; 16],
    }
}

pub(super) fn submission(id: JobId, spec: JobSpec, key: &str) -> Command {
    let key = Some(idempotency_key(key));
    Command::Submit { id, spec, key }
}

/// Returns a job with a source of `weight` bytes.
pub(super) fn job(load: &Load, weight: usize) -> JobSpec {
    JobSpec {
        language: LANGUAGE.to_owned(),
        files: vec![SourceFile {
            name: "main".to_owned(),
            content: vec![b'#'; weight].into(),
            executable: false,
        }],
        entrypoint: "main".to_owned(),
        retention_ms: load.retention.as_millis() as u64,
        max_attempts: load.max_attempts,
        ..JobSpec::default()
    }
}

/// The node's side: answers the requests that succeed, and ignores the others.
pub(super) async fn serve(consensus: Handle, mut requests: mpsc::UnboundedReceiver<Request>) {
    while let Some(request) = requests.recv().await {
        tokio::task::spawn_local(answer(consensus.clone(), request));
    }
}

async fn answer(consensus: Handle, request: Request) {
    let deadline = Instant::now() + DEADLINE;
    match request {
        Request::Submit { command, reply } => {
            if let Ok(Reply::Submitted { job, .. }) = consensus.propose(*command, deadline).await {
                let _ = reply.send(job);
            }
        }
        Request::Read { job, reply } => {
            if consensus.linearize(deadline).await.is_err() {
                return;
            }
            // The read fails if the node is ending.
            if let Ok(seen) = Seen::read(&consensus, job) {
                let _ = reply.send(seen);
            }
        }
        Request::Cancel { job, reply } => {
            let cancelled = consensus.propose(Command::Cancel { job }, deadline).await;
            if let Ok(Reply::Cancelled | Reply::Rejected(Rejection::AlreadyFinished)) = cancelled {
                let _ = reply.send(());
            }
        }
        Request::Move(to) => {
            // The node may not lead any more.
            let _ = consensus.transfer_leadership(to).await;
        }
    }
}

/// A simulated client.
pub(super) struct Client {
    pub(super) number: usize,
    /// Number of its submissions.
    pub(super) count: usize,
    pub(super) rng: SmallRng,
    pub(super) nodes: Rc<Vec<Rc<Node>>>,
    pub(super) history: Shared,
    pub(super) load: Rc<Load>,
}

impl Client {
    pub(super) async fn submit_jobs(mut self) {
        while !self.load.is_over.get() {
            self.pause(0..if self.load.is_rough { 300 } else { 1_500 })
                .await;
            // Some jobs are so large that the databases split them over several keys and records.
            let weight = match self.rng.random_range(0..20) {
                0 => self.rng.random_range(10_000..40_000),
                _ => self.rng.random_range(10..500),
            };
            let spec = self.spec(weight);
            let key = self.begin();
            let command = |id, spec| submission(id, spec, &key);
            let job = self.submit(&key, &spec, command).await;

            let choice = self.rng.random_range(0..10);
            match choice {
                0 => self.cancel(job).await,
                1..=3 => {
                    // Simulate a lost answer: the client submits again.
                    self.submit(&key, &spec, command).await;
                }
                4..=6 => {
                    self.read(job).await;
                }
                _ => {}
            }
            if self.load.is_rough && (1..=6).contains(&choice) {
                self.history.lock().unwrap().awaited.remove(&key);
            } else {
                self.wait(&key, job).await;
            }
        }
    }

    pub(super) async fn submit_one(mut self, key: &str) {
        self.history
            .lock()
            .unwrap()
            .awaited
            .insert(key.to_owned(), now());
        let spec = self.spec(10);
        let job = self
            .submit(key, &spec, |id, spec| submission(id, spec, key))
            .await;
        self.wait(key, job).await;
    }

    /// Returns the key of the next submission, whose time begins now.
    pub(super) fn begin(&mut self) -> String {
        self.count += 1;
        let key = format!("{}-{}", self.number, self.count);
        self.history
            .lock()
            .unwrap()
            .awaited
            .insert(key.clone(), now());
        key
    }

    /// Returns a job of this client. Every other client is an owner, and the others have none.
    pub(super) fn spec(&mut self, weight: usize) -> JobSpec {
        let mut spec = job(&self.load, weight);
        if self.number % 2 == 1 {
            spec.owner = Some(Owner {
                name: self.number.to_string(),
                ..Owner::default()
            });
        }
        // Programs take up to half of it.
        spec.limits.wall_ms = match self.load.is_rough {
            true if self.rng.random_ratio(1, 8) => 8_000,
            true => 2_000,
            false if self.load.has_long_jobs && self.number == 0 => LONG_WALL_MS,
            false => 1_000,
        };
        spec
    }

    pub(super) async fn pause(&mut self, millis: std::ops::Range<u64>) {
        let millis = self.rng.random_range(millis);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }

    /// Sends a request to one healthy node after the other until one answers.
    async fn ask<T>(&mut self, request: impl Fn(JobId, oneshot::Sender<T>) -> Request) -> T {
        loop {
            let node = self.rng.random_range(0..self.nodes.len());
            if self.nodes[node].is_sick.get() {
                // All nodes may be sick.
                self.pause(1..2).await;
                continue;
            }
            // The node that receives a submission generates the id. The client does so here.
            let id = JobId::new(Uuid::from_u128(self.rng.random()));
            let time_limit = if self.load.is_rough {
                Duration::from_millis(self.rng.random_range(200..2_000))
            } else {
                DEADLINE
            };
            let (reply, replied) = oneshot::channel();
            self.nodes[node].ask(request(id, reply));
            if let Ok(Ok(answer)) = tokio::time::timeout(time_limit, replied).await {
                return answer;
            }
            self.pause(10..200).await;
        }
    }

    /// Proposes a submission until it is acknowledged.
    pub(super) async fn submit(
        &mut self,
        key: &str,
        spec: &JobSpec,
        command: impl Fn(JobId, JobSpec) -> Command,
    ) -> JobId {
        let request = |id, reply| Request::Submit {
            command: Box::new(command(id, spec.clone())),
            reply,
        };
        let job = self.ask(request).await;
        self.history.lock().unwrap().acknowledged(key, job);
        job
    }

    async fn read(&mut self, job: JobId) -> Option<Seen> {
        let had_result = self.history.lock().unwrap().has_result(job);
        let found = self.ask(|_, reply| Request::Read { job, reply }).await;
        self.history
            .lock()
            .unwrap()
            .read(job, had_result, found.as_ref());
        found
    }

    async fn cancel(&mut self, job: JobId) {
        self.history.lock().unwrap().cancelled.insert(job);
        self.ask(|_, reply| Request::Cancel { job, reply }).await;
    }

    /// Reads the job until it has finished. Returns `None` if it is lost.
    pub(super) async fn wait(&mut self, key: &str, job: JobId) -> Option<Seen> {
        loop {
            self.pause(50..500).await;
            let seen = self.read(job).await?;
            if seen.job.state == JobState::Finished {
                let mut history = self.history.lock().unwrap();
                let began = history.awaited.remove(key)?;
                history.longest_wait = history.longest_wait.max(now() - began);
                return Some(seen);
            }
        }
    }
}
