//! A read at a deposed leader that receives old acknowledgements.
//!
//! 1. The other nodes take an entry from the leader. The leader is then cut off, as if it were
//!    paused, before their acknowledgements reach it.
//! 2. The others elect a new leader, which acknowledges a job.
//! 3. A client reads at the first leader, and the old acknowledgements arrive.
//!
//! The first acknowledgement commits the entry, and the leader sends the new commit index in a
//! message without entries. The second one is for the same end of the log. A leader that
//! mistakes it for the answer to this message takes it as a proof that it still leads.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use quorun_consensus::simulation;
use quorun_ledger::Command;
use quorun_model::JobId;
use tokio::sync::oneshot;
use turmoil::Sim;
use uuid::Uuid;

use super::client::{self, Load, Request};
use super::history::Seen;
use super::node::{Node, PORT, Size};
use super::{alone, cluster};

/// Latency of messages between the first leader and the others. It is long enough to intercept
/// acknowledgements on their way.
const LATENCY: Duration = Duration::from_millis(120);
/// Time limit of each step, in simulated time. No step takes that long.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Time for which the first leader only receives the old acknowledgements. A read waits longer than
/// that.
const ALONE: Duration = Duration::from_millis(500);

/// Result of a read at the deposed leader.
#[derive(Debug, PartialEq, Eq)]
enum Read {
    /// The read was answered without the job.
    Stale,
    /// The read was not answered while the leader was cut off.
    Silent,
    /// The read was answered with the job.
    Fresh,
}

fn submission(number: u128) -> Box<Command> {
    let id = JobId::new(Uuid::from_u128(number));
    let spec = client::job(&Load::for_storm(), 10);
    Box::new(client::submission(id, spec, &number.to_string()))
}

pub(super) struct Scenario<'a> {
    pub(super) sim: Sim<'a>,
    pub(super) nodes: Vec<Rc<Node>>,
}

impl Scenario<'_> {
    fn step(&mut self) {
        self.sim.step().unwrap();
        let violations = simulation::violations();
        assert!(violations.is_empty(), "{violations:?}");
    }

    /// Runs the simulation until `found` returns a value.
    pub(super) fn until<T>(
        &mut self,
        what: &str,
        mut found: impl FnMut(&[Rc<Node>]) -> Option<T>,
    ) -> T {
        let deadline = self.sim.elapsed() + TIMEOUT;
        loop {
            if let Some(found) = found(&self.nodes) {
                return found;
            }
            assert!(self.sim.elapsed() < deadline, "waited in vain for {what}");
            self.step();
        }
    }

    /// Submits a job through a node, and retries until it is acknowledged.
    pub(super) fn submit(&mut self, node: usize, number: u128) -> JobId {
        loop {
            let (reply, mut replied) = oneshot::channel();
            self.nodes[node].ask(Request::Submit {
                command: submission(number),
                reply,
            });
            let answered = self.until("an answer", |_| match replied.try_recv() {
                Ok(job) => Some(Some(job)),
                Err(oneshot::error::TryRecvError::Empty) => None,
                Err(oneshot::error::TryRecvError::Closed) => Some(None),
            });
            if let Some(job) = answered {
                return job;
            }
        }
    }

    fn read(&self, node: usize, job: JobId) -> oneshot::Receiver<Option<Seen>> {
        let (reply, replied) = oneshot::channel();
        self.nodes[node].ask(Request::Read { job, reply });
        replied
    }

    /// Delivers the answers of one node to another one, and no other messages. Returns their
    /// number.
    fn deliver_answers(&mut self, from: usize, to: usize) -> usize {
        let [from, to] = [from, to].map(|node| self.sim.lookup(self.nodes[node].name()));
        let mut count = 0;
        self.sim.links(|links| {
            for message in links.flatten() {
                let (source, target) = message.pair();
                if (source.ip(), source.port(), target.ip()) == (from, PORT, to) {
                    message.deliver();
                    count += 1;
                }
            }
        });
        count
    }

    fn last_log(&self, node: usize) -> u64 {
        self.nodes[node].last_log()
    }

    pub(super) fn steps(&mut self, count: usize) {
        for _ in 0..count {
            self.step();
        }
    }
}

fn scenario(seed: u64) -> Read {
    let _entered = simulation::enter(seed);
    let dir = cluster::directory().unwrap();
    let (sim, nodes, history) =
        cluster::hosts(seed, &[Size::LARGE; 3], 1_000, dir.path(), cluster::TICK);
    let mut run = Scenario { sim, nodes };
    let leads = |nodes: &[Rc<Node>]| nodes.iter().position(|node| node.leads().is_some());
    let first = run.until("a leader", leads);
    run.submit(first, 1);
    let others: Vec<usize> = (0..3).filter(|node| *node != first).collect();
    for other in &others {
        let (a, b) = (run.nodes[first].name(), run.nodes[*other].name());
        run.sim.set_link_latency(a, b, LATENCY);
    }
    run.until("equal logs", |nodes| {
        let ends: BTreeSet<u64> = nodes.iter().map(|node| node.last_log()).collect();
        (ends.len() == 1).then_some(())
    });

    let end = run.last_log(first);
    let (reply, mut never_told) = oneshot::channel();
    run.nodes[first].ask(Request::Submit {
        command: submission(3),
        reply,
    });
    run.until("the entry on the others", |nodes| {
        let there = |other: &usize| nodes[*other].last_log() > end;
        others.iter().all(there).then_some(())
    });
    // The other nodes sync and acknowledge the entry.
    run.steps(10);
    assert!(
        never_told.try_recv().is_err(),
        "{seed}: it was acknowledged too soon"
    );
    for other in &others {
        let (a, b) = (run.nodes[first].name(), run.nodes[*other].name());
        run.sim.hold(a, b);
    }
    let second = run.until("another leader", |nodes| {
        others
            .iter()
            .copied()
            .find(|node| nodes[*node].leads().is_some())
    });
    let job = run.submit(second, 2);

    let deposed = run.nodes[first].handle.borrow().clone().unwrap();
    assert!(
        run.nodes[first].leads().is_some() && deposed.view().job(job).unwrap().is_none(),
        "{seed}: the first leader has no reason to give a stale answer"
    );
    let mut reading = run.read(first, job);
    // The read has to start before the old acknowledgements arrive.
    run.steps(5);
    assert!(
        reading.try_recv().is_err(),
        "{seed}: nobody can have confirmed anything"
    );
    for other in &others {
        let delivered = run.deliver_answers(*other, first);
        assert!(delivered > 0, "{seed}: no answer was on its way");
        run.steps(5);
    }
    let alone = run.sim.elapsed() + ALONE;
    while run.sim.elapsed() < alone {
        run.step();
        match reading.try_recv() {
            Ok(None) => return Read::Stale,
            Ok(Some(_)) => return Read::Fresh,
            Err(_) => {}
        }
    }

    for other in &others {
        let (a, b) = (run.nodes[first].name(), run.nodes[*other].name());
        run.sim.release(a, b);
    }
    // The node can serve reads again like any other node.
    let found = loop {
        let mut reading = run.read(first, job);
        let answered = run.until("an answer", |_| match reading.try_recv() {
            Ok(found) => Some(Some(found)),
            Err(oneshot::error::TryRecvError::Empty) => None,
            Err(oneshot::error::TryRecvError::Closed) => Some(None),
        });
        if let Some(found) = answered {
            break found;
        }
    };
    assert!(
        found.is_some(),
        "{seed}: {job} was acknowledged, but is not there"
    );
    let history = history.lock().unwrap();
    assert!(
        history.violations().is_empty(),
        "{:?}",
        history.violations()
    );
    Read::Silent
}

#[test]
fn deposed_leader_ignores_old_acknowledgements() {
    let _alone = alone();
    for seed in 0..4 {
        assert_ne!(scenario(seed), Read::Stale, "{seed}");
    }
}
