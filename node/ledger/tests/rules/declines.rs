//! Jobs that nodes give back.

use quorun_ledger::{Command, Job, JobState, NodeId};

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
