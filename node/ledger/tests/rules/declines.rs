//! Jobs that nodes give back or lose.

use quorun_ledger::Command;
use quorun_model::{Job, JobState, NodeId};

use crate::common::{Ledger, complete, id, node_up, submit};

fn job(ledger: &Ledger, n: u8) -> Job {
    ledger.view().job(id(n)).unwrap().unwrap()
}

/// Returns a ledger whose nodes have one slot each. Job 1 runs on node 1.
fn with_nodes(nodes: NodeId) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.eligible = (1..=nodes).collect();
    ledger.batch((1..=nodes).map(|node| node_up(node, 1, 1)).collect());
    ledger.run(submit(1));
    ledger
}

/// Gives the current attempt of job 1 back, twice as a node may do.
fn give_back(ledger: &mut Ledger, has_begun: bool) {
    let Job {
        id: job,
        attempt,
        node,
        ..
    } = job(ledger, 1);
    let node = node.unwrap();
    let reason = "no container".to_owned();
    let command = match has_begun {
        true => Command::Release {
            job,
            attempt,
            node,
            reason,
        },
        false => Command::Decline {
            job,
            attempt,
            node,
            reason,
        },
    };
    ledger.run(command.clone());
    ledger.run(command);
}

#[test]
fn retry_waits_for_another_node_and_lets_jobs_pass() {
    for has_begun in [false, true] {
        let mut ledger = with_nodes(2);
        ledger.batch(vec![submit(2), submit(3)]);
        give_back(&mut ledger, has_begun);
        assert_eq!(job(&ledger, 1).state, JobState::Queued);
        assert_eq!(job(&ledger, 1).used_attempts(), u32::from(has_begun));
        assert_eq!(job(&ledger, 3).node, Some(1));

        ledger.run(complete(2, 1, 2, "done"));
        assert_eq!(job(&ledger, 1).node, Some(2));
    }
}

#[test]
fn retry_returns_when_no_other_node_is_left() {
    let mut ledger = with_nodes(2);
    ledger.run(submit(2));
    give_back(&mut ledger, false);
    ledger.eligible = [1].into();
    ledger.batch(Vec::new());
    assert_eq!(job(&ledger, 1).node, Some(1));
}

#[test]
fn retry_does_not_wait_for_a_drained_node() {
    let mut ledger = with_nodes(2);
    ledger.run(Command::Drain {
        node: 2,
        draining: true,
    });
    give_back(&mut ledger, false);
    assert_eq!(job(&ledger, 1).node, Some(1));
}

#[test]
fn job_that_no_node_can_begin_ends() {
    for (nodes, attempts) in [(1, 3), (5, 6), (40, 16)] {
        let mut ledger = with_nodes(nodes);
        for _ in 0..attempts {
            assert_eq!(job(&ledger, 1).state, JobState::Running);
            give_back(&mut ledger, false);
        }
        let message = job(&ledger, 1).outcome.unwrap().message.unwrap();
        assert!(message.ends_with("no container"), "{message}");
    }
}

/// Restarts the node of job 1, and returns it.
fn restart_its_node(ledger: &mut Ledger) -> NodeId {
    let node = job(ledger, 1).node.unwrap();
    let incarnation = ledger.view().node(node).unwrap().unwrap().incarnation;
    ledger.run(node_up(node, incarnation + 1, 1));
    node
}

/// Lets job 1 kill each node that it gets, and returns them.
fn victims(ledger: &mut Ledger) -> Vec<NodeId> {
    let mut victims = Vec::new();
    while job(ledger, 1).state == JobState::Running && victims.len() < 20 {
        victims.push(restart_its_node(ledger));
    }
    let message = job(ledger, 1).outcome.unwrap().message.unwrap();
    assert!(message.starts_with("gave up after"), "{message}");
    victims
}

#[test]
fn job_that_kills_its_nodes_is_given_up() {
    for (nodes, expected) in [
        (1, [1, 1, 1]),
        (2, [1, 2, 1]),
        (3, [1, 2, 3]),
        (5, [1, 2, 3]),
    ] {
        assert_eq!(victims(&mut with_nodes(nodes)), expected);
    }
}

#[test]
fn sick_node_grants_further_attempts_up_to_a_bound() {
    let mut ledger = with_nodes(3);
    ledger.eligible = [1, 2].into();
    assert_eq!(victims(&mut ledger).len(), 6);
}

#[test]
fn lost_job_waits_for_another_node() {
    let mut ledger = with_nodes(2);
    ledger.run(submit(2));
    restart_its_node(&mut ledger);
    assert_eq!(job(&ledger, 1).state, JobState::Queued);
}

#[test]
fn nodes_that_could_not_begin_are_no_failures() {
    let mut ledger = with_nodes(3);
    give_back(&mut ledger, false);
    give_back(&mut ledger, false);
    assert_eq!(victims(&mut ledger), [3, 1, 2]);
}

#[test]
fn orderly_stops_cost_nothing() {
    let mut ledger = with_nodes(1);
    for incarnation in 2..10 {
        ledger.run(Command::Drain {
            node: 1,
            draining: true,
        });
        // Without a majority, a node ends before it has given its jobs back.
        if incarnation % 2 == 0 {
            give_back(&mut ledger, true);
        }
        ledger.run(node_up(1, incarnation, 1));
        assert!(!job(&ledger, 1).avoids(1));
    }
    assert_eq!(victims(&mut ledger), [1, 1, 1]);
}
