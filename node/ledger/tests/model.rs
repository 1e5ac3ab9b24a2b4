//! Model checker for the ledger's rules under all orders of failures, within bounds. It models
//! clients, workers, a leader that can wrongly declare nodes lost, and a network that delays,
//! repeats and loses proposals. The ledger itself is not modelled: each step applies a batch to a
//! [`MemoryStore`], whose records are part of the model's state.
//!
//! The model contains the following behaviour:
//!
//! - A client submits a job with an idempotency key and never gets the reply. Another node submits
//!   it again with an ID of its own. Other jobs have no key.
//! - A worker runs the attempts assigned to it and reports the results. A report can arrive at any
//!   later time, and twice. The worker may have crashed or been declared lost in the meantime.
//! - A worker crashes and restarts as a new incarnation. The leader declares workers lost, rightly
//!   or wrongly. A living worker notices this and announces itself again. Announcements can also
//!   arrive twice.
//! - A job can be cancelled.
//!
//! The checker visits every reachable state and verifies the properties in each. Models with a
//! deliberate fault prove that the checker can detect a violation.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use quorun_ledger::{
    Applied, Batch, Command, Completion, Event, JobFilter, MemoryStore, Reply, Transaction, View,
    first_commands,
};
use quorun_model::{IdempotencyKey, JobId, JobState, NodeId, Verdict};
use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::common::{complete, id, node_up, spec};

/// Deliberate fault in a wrapper around the rules, which must violate a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// Results are applied as if they came from the current attempt.
    StaleResults,
    /// The second submission lacks its idempotency key.
    LostKey,
    /// A restarted worker announces itself with its old incarnation.
    SameIncarnation,
}

/// Configuration of the model, with the number of times that each failure can happen.
struct Cluster {
    nodes: NodeId,
    /// Maximum number of attempts for each job.
    attempts: u32,
    /// True if the job with the key is submitted a second time.
    retry: bool,
    /// Number of jobs without a key.
    others: u8,
    crashes: u8,
    losses: u8,
    repeats: u8,
    cancels: u8,
    fault: Fault,
}

/// IDs of the job with the key. Each of its submissions has its own.
const FIRST: u8 = 1;
const RETRY: u8 = 2;
/// ID of the first job without a key.
const OTHER: u8 = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Message {
    Submit { job: u8 },
    Result { job: u8, attempt: u32, node: NodeId },
    Up { node: NodeId, incarnation: u64 },
    Cancel { job: u8 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Applies a proposed command. With `again`, the command stays in the network and can be
    /// applied once more.
    Apply {
        message: Message,
        again: bool,
    },
    /// A worker finishes an attempt.
    Execute {
        node: NodeId,
        job: u8,
        attempt: u32,
    },
    Crash(NodeId),
    Start(NodeId),
    /// The leader declares a node lost.
    Lose(NodeId),
    Cancel(u8),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Worker {
    incarnation: u64,
    lives: bool,
    /// Attempts assigned to this process that it has not reported.
    holds: BTreeSet<(u8, u32)>,
}

/// The ledger's records. This wrapper implements `Hash`, which [`MemoryStore`] lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records(MemoryStore);

impl Hash for Records {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for (key, value) in self.0.iter() {
            key.hash(state);
            value.hash(state);
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    records: Records,
    workers: BTreeMap<NodeId, Worker>,
    under_way: BTreeSet<Message>,
    /// For each submission, the job ID that the ledger replied with.
    accepted: BTreeMap<u8, JobId>,
    /// Output and verdict of each job when it finished.
    ended: BTreeMap<JobId, (Vec<u8>, &'static str)>,
    /// True if the ledger has fenced a report.
    fenced: bool,
    /// True if the ledger has confirmed a repeated report.
    confirmed_twice: bool,
    /// True if the ledger has accepted a result that was not from the current attempt.
    stale_result: bool,
    crashes: u8,
    losses: u8,
    repeats: u8,
    cancels: u8,
}

impl State {
    fn view(&self) -> View<&MemoryStore> {
        View::new(&self.records.0)
    }

    fn jobs(&self) -> Vec<quorun_model::Job> {
        let all = JobFilter::default();
        self.view().jobs(&all, None, 99, 99).unwrap().jobs
    }

    /// Applies a command in a batch of its own. All nodes are eligible, because the leader can be
    /// wrong about which of them are alive.
    fn apply(&mut self, command: Command, nodes: NodeId) -> Applied {
        let mut tx = Transaction::begin(&self.records.0).unwrap();
        let batch = Batch {
            time_ms: 1,
            stopwatch: None,
            eligible: (1..=nodes).collect(),
            queue: None,
            commands: vec![command],
        };
        let applied = tx.apply(batch).unwrap();
        let writes = tx.finish().unwrap();
        self.records.0.commit(writes);
        for event in &applied.events {
            self.hear(event);
        }
        applied
    }

    /// Delivers an event to the workers, and records the results of finished jobs.
    fn hear(&mut self, event: &Event) {
        match event {
            Event::Assigned {
                job,
                attempt,
                node,
                incarnation,
            } => {
                let worker = self.workers.get_mut(node).unwrap();
                // A worker that is down or has restarted since does not get the assignment.
                if worker.lives && worker.incarnation == *incarnation {
                    worker.holds.insert((number(*job), *attempt));
                }
            }
            Event::Finished { job } => {
                let record = self.view().job(*job).unwrap().unwrap();
                let text = self.view().output(*job).unwrap().unwrap().stdout.to_vec();
                let end = (text, record.outcome.unwrap().verdict.as_str());
                self.ended.entry(*job).or_insert(end);
            }
            _ => {}
        }
    }
}

fn number(job: JobId) -> u8 {
    job.as_bytes()[15]
}

impl Cluster {
    fn submission(&self, job: u8) -> Command {
        let mut spec = spec("python");
        spec.max_attempts = self.attempts;
        let lost = job == RETRY && self.fault == Fault::LostKey;
        let key = (job < OTHER && !lost).then(|| IdempotencyKey {
            key: "k".to_owned(),
            fingerprint: [1; 16],
        });
        Command::Submit {
            id: id(job),
            spec,
            key,
        }
    }

    fn deliver(&self, state: &mut State, message: &Message) {
        match *message {
            Message::Submit { job } => {
                let applied = state.apply(self.submission(job), self.nodes);
                if let Reply::Submitted { job: joined, .. } = applied.replies[0] {
                    state.accepted.insert(job, joined);
                }
            }
            Message::Cancel { job } => {
                state.apply(Command::Cancel { job: id(job) }, self.nodes);
            }
            Message::Up { node, incarnation } => {
                state.apply(node_up(node, incarnation, 1), self.nodes);
            }
            Message::Result { job, attempt, node } => self.report(state, job, attempt, node),
        }
    }

    fn report(&self, state: &mut State, job: u8, attempt: u32, node: NodeId) {
        let before = state.view().job(id(job)).unwrap();
        // The output contains the attempt and the node, so that all results differ.
        let mut command = complete(job, attempt, node, &format!("{job} {attempt} {node}"));
        if self.fault == Fault::StaleResults
            && let Command::Complete { attempt, node, .. } = &mut command
            && let Some(now) = &before
        {
            *attempt = now.attempt;
            *node = now.node.unwrap_or(*node);
        }
        let applied = state.apply(command, self.nodes);
        let current = before.as_ref().is_some_and(|job| {
            job.state == JobState::Running && job.attempt == attempt && job.node == Some(node)
        });
        let finished = before.is_some_and(|job| job.state == JobState::Finished);
        match applied.replies[0] {
            Reply::Completed(Completion::Committed) if finished => state.confirmed_twice = true,
            Reply::Completed(Completion::Committed) => state.stale_result |= !current,
            _ => state.fenced = true,
        }
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            records: Records::default(),
            workers: BTreeMap::new(),
            under_way: BTreeSet::new(),
            accepted: BTreeMap::new(),
            ended: BTreeMap::new(),
            fenced: false,
            confirmed_twice: false,
            stale_result: false,
            crashes: 0,
            losses: 0,
            repeats: 0,
            cancels: 0,
        };
        for command in first_commands() {
            state.apply(command, self.nodes);
        }
        for node in 1..=self.nodes {
            let worker = Worker {
                incarnation: 1,
                lives: true,
                holds: BTreeSet::new(),
            };
            state.workers.insert(node, worker);
            state.apply(node_up(node, 1, 1), self.nodes);
        }
        let retry = self.retry.then_some(RETRY);
        for job in [FIRST]
            .into_iter()
            .chain(retry)
            .chain(OTHER..OTHER + self.others)
        {
            state.under_way.insert(Message::Submit { job });
        }
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for message in &state.under_way {
            let message = message.clone();
            if state.repeats < self.repeats {
                steps.push(Step::Apply {
                    message: message.clone(),
                    again: true,
                });
            }
            steps.push(Step::Apply {
                message,
                again: false,
            });
        }
        for (&node, worker) in &state.workers {
            for &(job, attempt) in &worker.holds {
                steps.push(Step::Execute { node, job, attempt });
            }
            if !worker.lives {
                steps.push(Step::Start(node));
            } else if state.crashes < self.crashes {
                steps.push(Step::Crash(node));
            }
            if state.losses < self.losses {
                steps.push(Step::Lose(node));
            }
        }
        if state.cancels < self.cancels {
            steps.extend(
                state
                    .accepted
                    .values()
                    .map(|job| Step::Cancel(number(*job))),
            );
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Apply { message, again } => {
                if again {
                    state.repeats += 1;
                } else {
                    state.under_way.remove(&message);
                }
                self.deliver(&mut state, &message);
            }
            Step::Execute { node, job, attempt } => {
                let worker = state.workers.get_mut(&node)?;
                worker.holds.remove(&(job, attempt));
                state
                    .under_way
                    .insert(Message::Result { job, attempt, node });
            }
            Step::Crash(node) => {
                state.crashes += 1;
                let worker = state.workers.get_mut(&node)?;
                worker.lives = false;
                worker.holds.clear();
            }
            Step::Start(node) => {
                let worker = state.workers.get_mut(&node)?;
                worker.lives = true;
                if self.fault != Fault::SameIncarnation {
                    worker.incarnation += 1;
                }
                let incarnation = worker.incarnation;
                state.under_way.insert(Message::Up { node, incarnation });
            }
            Step::Lose(node) => {
                state.losses += 1;
                let incarnation = state.view().node(node).unwrap()?.incarnation;
                let command = Command::NodeLost { node, incarnation };
                state.apply(command, self.nodes);
                // The worker notices that it was declared lost. The ledger does not depend on
                // whether it continues its current attempts.
                let worker = state.workers.get(&node)?;
                if worker.lives {
                    let incarnation = worker.incarnation;
                    state.under_way.insert(Message::Up { node, incarnation });
                }
            }
            Step::Cancel(job) => {
                state.cancels += 1;
                state.under_way.insert(Message::Cancel { job });
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("a result never changes", |_, state: &State| {
                state.ended.iter().all(|(job, (text, verdict))| {
                    let record = state.view().job(*job).unwrap();
                    let output = state.view().output(*job).unwrap();
                    record.is_some_and(|job| {
                        job.state == JobState::Finished
                            && job
                                .outcome
                                .is_some_and(|end| end.verdict.as_str() == *verdict)
                    }) && output.is_some_and(|output| output.stdout[..] == text[..])
                })
            }),
            Property::always(
                "only the current attempt has a result",
                |_, state: &State| !state.stale_result,
            ),
            Property::always("what was acknowledged is there", |_, state: &State| {
                let there = |job: &JobId| state.view().job(*job).unwrap().is_some();
                state.accepted.values().all(there)
            }),
            Property::always("a key is one job", |_, state: &State| {
                let keyed = state
                    .jobs()
                    .iter()
                    .filter(|job| number(job.id) < OTHER)
                    .count();
                let accepted = |job| state.accepted.get(&job);
                keyed <= 1
                    && accepted(FIRST)
                        .zip(accepted(RETRY))
                        .is_none_or(|(a, b)| a == b)
            }),
            Property::always("attempts are limited", |_, state: &State| {
                state
                    .jobs()
                    .iter()
                    .all(|job| job.attempt <= job.max_attempts)
            }),
            Property::always("a node holds no more than its slots", |_, state: &State| {
                state.view().nodes().unwrap().iter().all(|node| {
                    let held = state.view().attempts(node.id).unwrap();
                    node.busy as usize == held.len() && node.busy <= node.slots
                })
            }),
            Property::always("a job is in one place", in_one_place),
            Property::always("nothing is stuck", |cluster: &Self, state: &State| {
                let mut steps = Vec::new();
                cluster.actions(state, &mut steps);
                let goes_on = steps
                    .iter()
                    .any(|step| !matches!(step, Step::Crash(_) | Step::Lose(_) | Step::Cancel(_)));
                goes_on
                    || state
                        .jobs()
                        .iter()
                        .all(|job| job.state == JobState::Finished)
            }),
            Property::sometimes("the second attempt has the result", |_, state: &State| {
                state
                    .ended
                    .values()
                    .any(|(text, _)| text.get(2) == Some(&b'2'))
            }),
            Property::sometimes("a late result is fenced", |_, state: &State| state.fenced),
            Property::sometimes("attempts are used up", |_, state: &State| {
                let given_up = |(_, verdict): &(_, _)| *verdict == Verdict::InternalError.as_str();
                state.ended.values().any(given_up)
            }),
            Property::sometimes("everything is done", |cluster: &Self, state: &State| {
                state.ended.len() == usize::from(cluster.others) + 1
            }),
        ];
        if self.repeats > 0 {
            let confirmed = |_: &Self, state: &State| state.confirmed_twice;
            properties.push(Property::sometimes(
                "a repeated result is confirmed",
                confirmed,
            ));
        }
        if self.retry {
            let first = |_: &Self, state: &State| state.accepted.get(&FIRST) == Some(&id(RETRY));
            properties.push(Property::sometimes("the retry is first", first));
        }
        properties
    }
}

/// Checks that a queued job has one queue entry and no node, a running job one node, and a finished
/// job no queue entry. Also checks the counters.
fn in_one_place(_: &Cluster, state: &State) -> bool {
    let view = state.view();
    let mut held: BTreeMap<JobId, Vec<(NodeId, u32)>> = BTreeMap::new();
    for node in view.nodes().unwrap() {
        for (job, attempt) in view.attempts(node.id).unwrap() {
            held.entry(job).or_default().push((node.id, attempt));
        }
    }
    let places = state.records.0.iter().filter(|(key, _)| key[0] == b'q');
    let counters = view.counters().unwrap();
    let jobs = state.jobs();
    let count = |state| jobs.iter().filter(|job| job.state == state).count() as u64;
    let right = jobs.iter().all(|job| {
        let holders = held.get(&job.id);
        match job.state {
            JobState::Queued => holders.is_none() && job.order.is_some(),
            JobState::Running => {
                let current = job.node.map(|node| vec![(node, job.attempt)]);
                holders == current.as_ref() && job.order.is_none()
            }
            // The worker of a cancelled job keeps the slot until it reports.
            JobState::Finished => {
                job.order.is_none() && holders.is_none_or(|holders| holders.len() == 1)
            }
        }
    });
    right
        && places.count() as u64 == counters.queued
        && count(JobState::Queued) == counters.queued
        && count(JobState::Running) == counters.running
        && count(JobState::Finished) == counters.finished
}

/// One job, submitted through two nodes. Each kind of failure happens up to once.
const ONE_JOB: Cluster = Cluster {
    nodes: 2,
    attempts: 2,
    retry: true,
    others: 0,
    crashes: 1,
    losses: 1,
    repeats: 1,
    cancels: 1,
    fault: Fault::None,
};

/// Two jobs that compete for two nodes.
const TWO_JOBS: Cluster = Cluster {
    retry: false,
    others: 1,
    repeats: 0,
    cancels: 0,
    ..ONE_JOB
};

/// Visits all states. Panics with the steps that lead to the violation of a property, if there is
/// one.
fn check(name: &str, cluster: Cluster) {
    let checker = cluster.checker().threads(2).spawn_bfs().join();
    println!(
        "{name}: {} states, {} of them different, {} steps deep",
        checker.state_count(),
        checker.unique_state_count(),
        checker.max_depth()
    );
    checker.assert_properties();
}

/// Returns the steps that lead to the violation of `property` in a model with a fault.
fn found(fault: Fault, property: &'static str) -> Vec<Step> {
    let cluster = Cluster { fault, ..ONE_JOB };
    let checker = cluster
        .checker()
        .finish_when(HasDiscoveries::AnyOf([property].into()))
        .spawn_bfs()
        .join();
    let path = checker
        .discovery(property)
        .unwrap_or_else(|| panic!("with {fault:?} it is not found that {property}"));
    path.into_actions()
}

#[test]
fn model_of_one_job() {
    // A retry multiplies the states of repeats and cancellations, so the short run keeps them apart.
    let apart = vec![
        Cluster {
            retry: false,
            ..ONE_JOB
        },
        Cluster {
            repeats: 0,
            cancels: 0,
            ..ONE_JOB
        },
    ];
    for cluster in crate::common::by_profile(apart, vec![ONE_JOB]) {
        check("one job", cluster);
    }
}

#[test]
fn model_of_two_jobs() {
    check("two jobs", TWO_JOBS);
}

/// Takes minutes in a release build, and some gigabytes of memory.
#[test]
#[ignore = "long: cargo test --release -p quorun-ledger model:: -- --ignored"]
fn model_of_two_jobs_with_retry() {
    let cluster = Cluster {
        attempts: 3,
        retry: true,
        losses: 2,
        repeats: 1,
        ..TWO_JOBS
    };
    check("two jobs and a retry", cluster);
}

#[test]
fn detects_accepted_stale_result() {
    let steps = found(Fault::StaleResults, "only the current attempt has a result");
    let was_lost = |step: &Step| matches!(step, Step::Lose(_) | Step::Crash(_));
    assert!(steps.iter().any(was_lost), "{steps:?}");
}

#[test]
fn detects_retry_without_key() {
    found(Fault::LostKey, "a key is one job");
}

#[test]
fn detects_hidden_restart() {
    found(Fault::SameIncarnation, "nothing is stuck");
}
