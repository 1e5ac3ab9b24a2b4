//! Attempts: placement on nodes, results, fencing, and the return of jobs to the queue.

use quorun_ledger::{Command, Completion, Event, Rejection, Reply, Transaction};
use quorun_model::{JobState, Output, Verdict};

use super::state_of;
use crate::common::invariants::check_hash;
use crate::common::{Ledger, complete, id, node_up, spec, submit};

fn node_of(ledger: &Ledger, n: u8) -> Option<u64> {
    ledger.view().job(id(n)).unwrap().unwrap().node
}

#[test]
fn batch_accepts_and_assigns() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 2));
    let (reply, events) = ledger.run(submit(1));
    assert_eq!(
        reply,
        Reply::Submitted {
            job: id(1),
            joined: false
        }
    );
    assert!(events.contains(&Event::Assigned {
        job: id(1),
        attempt: 1,
        node: 1,
        incarnation: 1
    }));
}

#[test]
fn job_waits_for_free_slot() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 1));
    ledger.batch(vec![submit(1), submit(2)]);
    assert_eq!(state_of(&ledger, 2), JobState::Queued);
    let (reply, _) = ledger.run(complete(1, 1, 1, "one"));
    assert_eq!(reply, Reply::Completed(Completion::Committed));
    assert_eq!(state_of(&ledger, 2), JobState::Running, "in the same batch");
}

#[test]
fn placement_prefers_least_busy_node() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 2), node_up(2, 1, 2), node_up(3, 1, 4)]);
    ledger.batch((1..=3).map(submit).collect());
    let mut first: Vec<_> = (1..=3).filter_map(|n| node_of(&ledger, n)).collect();
    first.sort_unstable();
    assert_eq!(first, [1, 2, 3], "equal nodes take turns");
    // Nodes 1 and 2 use half of their slots, node 3 a quarter.
    ledger.run(submit(4));
    assert_eq!(node_of(&ledger, 4), Some(3));
}

#[test]
fn placement_requires_eligibility_and_language() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 2), node_up(2, 1, 2)]);
    ledger.eligible = [2].into();
    ledger.run(submit(1));
    assert_eq!(node_of(&ledger, 1), Some(2));
    ledger.run(Command::Submit {
        id: id(2),
        spec: spec("cobol"),
        key: None,
    });
    ledger.run(submit(3));
    assert_eq!(state_of(&ledger, 2), JobState::Queued, "nobody knows it");
    assert_eq!(
        state_of(&ledger, 3),
        JobState::Running,
        "and it holds nobody up"
    );
}

#[test]
fn old_attempt_is_fenced() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
    ledger.run(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
    ledger.run(node_up(2, 1, 1));
    assert_eq!(node_of(&ledger, 1), Some(2));
    let (reply, _) = ledger.run(complete(1, 1, 1, "late"));
    assert_eq!(reply, Reply::Completed(Completion::Fenced));
    let (reply, _) = ledger.run(complete(1, 2, 2, "right"));
    assert_eq!(reply, Reply::Completed(Completion::Committed));
    let output = ledger.view().output(id(1)).unwrap().unwrap();
    assert_eq!(&output.stdout[..], b"right");
}

#[test]
fn repeated_result_gets_same_reply() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
    for _ in 0..2 {
        let (reply, _) = ledger.run(complete(1, 1, 1, "one"));
        assert_eq!(reply, Reply::Completed(Completion::Committed));
    }
    assert_eq!(ledger.view().counters().unwrap().finished, 1);
    assert_eq!(ledger.view().node(1).unwrap().unwrap().busy, 0);
}

#[test]
fn lost_jobs_return_to_front() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 2), submit(1), submit(2), submit(3)]);
    let (reply, events) = ledger.run(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
    assert_eq!(reply, Reply::Node { requeued: 2 });
    assert!(events.contains(&Event::Revoked {
        job: id(1),
        attempt: 1,
        node: 1
    }));
    let mut order = Vec::new();
    for incarnation in 1..=3 {
        // A new node with one slot gets exactly one job.
        let (_, events) = ledger.run(node_up(10 + incarnation, 1, 1));
        ledger.eligible.insert(10 + incarnation);
        let applied = ledger.batch(Vec::new());
        order.extend(
            events
                .into_iter()
                .chain(applied.events)
                .filter_map(|e| match e {
                    Event::Assigned { job, .. } => Some(job),
                    _ => None,
                }),
        );
    }
    assert_eq!(order, [id(1), id(2), id(3)]);
}

#[test]
fn attempts_are_limited() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
    for incarnation in 2..=4 {
        ledger.run(node_up(1, incarnation, 1));
    }
    let job = ledger.view().job(id(1)).unwrap().unwrap();
    let outcome = job.outcome.unwrap();
    assert_eq!(outcome.verdict, Verdict::InternalError);
    assert!(
        outcome.message.unwrap().contains("3 of 3 attempts"),
        "the message says so"
    );
    assert_eq!(ledger.view().node(1).unwrap().unwrap().busy, 0);
}

#[test]
fn new_incarnation_requeues_jobs() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 5, 1), submit(1)]);
    let (reply, _) = ledger.run(node_up(1, 6, 1));
    assert_eq!(reply, Reply::Node { requeued: 1 });
    assert_eq!(ledger.view().job(id(1)).unwrap().unwrap().attempt, 2);
    let (reply, _) = ledger.run(node_up(1, 5, 1));
    assert_eq!(
        reply,
        Reply::Rejected(Rejection::StaleIncarnation { current: 6 })
    );
    let (reply, _) = ledger.run(Command::NodeLost {
        node: 1,
        incarnation: 5,
    });
    assert_eq!(
        reply,
        Reply::Rejected(Rejection::StaleIncarnation { current: 6 })
    );
}

#[test]
fn lost_node_gets_no_jobs() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 1));
    ledger.run(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
    ledger.run(submit(1));
    assert_eq!(state_of(&ledger, 1), JobState::Queued);
    ledger.run(node_up(1, 1, 1));
    assert_eq!(state_of(&ledger, 1), JobState::Running);
}

#[test]
fn cancelled_attempt_keeps_slot() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 1), submit(1), submit(2)]);
    let (reply, events) = ledger.run(Command::Cancel { job: id(1) });
    assert_eq!(reply, Reply::Cancelled);
    assert!(events.contains(&Event::Revoked {
        job: id(1),
        attempt: 1,
        node: 1
    }));
    assert_eq!(state_of(&ledger, 2), JobState::Queued, "the slot is taken");
    let (reply, _) = ledger.run(complete(1, 1, 1, "too late"));
    assert_eq!(reply, Reply::Completed(Completion::Fenced));
    assert_eq!(state_of(&ledger, 2), JobState::Running);
    let job = ledger.view().job(id(1)).unwrap().unwrap();
    assert_eq!(job.outcome.unwrap().verdict, Verdict::Cancelled);
    let (reply, _) = ledger.run(Command::Cancel { job: id(1) });
    assert_eq!(reply, Reply::Rejected(Rejection::AlreadyFinished));
}

#[test]
fn cancelled_job_keeps_only_the_output_of_its_current_attempt() {
    for (attempt, kept) in [(1, "printed"), (2, "")] {
        let mut ledger = Ledger::default();
        ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
        let output = Output {
            stdout: "printed".into(),
            ..Output::default()
        };
        let cancel = Command::CancelAttempt {
            job: id(1),
            attempt,
            output: Box::new(output),
        };
        assert_eq!(cancel.needed_rules(), quorun_model::RULES_SAFE_DEFAULTS);
        assert_eq!(ledger.run(cancel).0, Reply::Cancelled);
        ledger.run(complete(1, 1, 1, "too late"));
        assert_eq!(ledger.view().output(id(1)).unwrap().unwrap().stdout, kept);
    }
}

#[test]
fn cancel_removes_queued_job() {
    let mut ledger = Ledger::default();
    ledger.run(submit(1));
    ledger.run(Command::Cancel { job: id(1) });
    let counters = ledger.view().counters().unwrap();
    assert_eq!((counters.queued, counters.finished), (0, 1));
    ledger.run(node_up(1, 1, 1));
    assert_eq!(state_of(&ledger, 1), JobState::Finished);
}

#[test]
fn released_attempt_is_reassigned() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 1), node_up(2, 1, 1), submit(1)]);
    let first = node_of(&ledger, 1).unwrap();
    ledger.eligible.remove(&first);
    ledger.run(Command::Release {
        job: id(1),
        attempt: 1,
        node: first,
        reason: "no engine".to_owned(),
    });
    let job = ledger.view().job(id(1)).unwrap().unwrap();
    assert_eq!((job.attempt, job.node), (2, Some(3 - first)));
}

#[test]
fn assign_ignores_queue_position() {
    let mut ledger = Ledger::default();
    ledger.eligible.clear();
    ledger.batch(vec![node_up(1, 1, 1), submit(1), submit(2)]);
    let (reply, _) = ledger.run(Command::Assign {
        job: id(2),
        node: 1,
    });
    assert_eq!(reply, Reply::Assigned { attempt: 1 });
    let (reply, _) = ledger.run(Command::Assign {
        job: id(1),
        node: 1,
    });
    assert_eq!(reply, Reply::Rejected(Rejection::NoRoom));
    let (reply, _) = ledger.run(Command::Assign {
        job: id(2),
        node: 1,
    });
    assert_eq!(reply, Reply::Rejected(Rejection::NotQueued));
}

#[test]
fn draining_node_gets_no_jobs() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 2), submit(1)]);
    ledger.run(Command::Drain {
        node: 1,
        draining: true,
    });
    ledger.run(submit(2));
    assert_eq!(state_of(&ledger, 2), JobState::Queued);
    let (reply, _) = ledger.run(complete(1, 1, 1, "one"));
    assert_eq!(reply, Reply::Completed(Completion::Committed));
    assert_eq!(state_of(&ledger, 2), JobState::Queued);
    ledger.run(Command::Drain {
        node: 1,
        draining: false,
    });
    assert_eq!(state_of(&ledger, 2), JobState::Running);
}

/// A delayed node can propose a submission again after its job was cancelled and has expired. If
/// the worker of the cancelled job hangs, its slot is still in use at that time.
#[test]
fn reused_job_id_finds_old_slot() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 4));
    ledger.run(submit(1));
    ledger.run(Command::Cancel { job: id(1) });
    ledger.time_ms += 60_000;
    let (reply, _) = ledger.run(Command::Expire {
        limit: 10,
        keep_bytes: u64::MAX,
    });
    assert_eq!(reply, Reply::Expired { jobs: 1 });
    check_hash(&ledger.store);
    ledger.run(submit(1));
    assert_eq!(state_of(&ledger, 1), JobState::Running);
    check_hash(&ledger.store);
    ledger.run(complete(1, 1, 1, "x"));
    assert_eq!(state_of(&ledger, 1), JobState::Finished);
    check_hash(&ledger.store);
}

#[test]
fn restore_requeues_running_jobs() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 7, 1), node_up(2, 1, 2)]);
    ledger.batch((1..=4).map(submit).collect());
    let admit = |peer: &str| Command::Admit {
        worker_node: false,
        peer: peer.to_owned(),
        http: String::new(),
        floor: 2,
    };
    ledger.batch(vec![
        admit("a:1"),
        admit("b:1"),
        Command::Remove { node: 3 },
    ]);
    ledger.run(complete(1, 1, node_of(&ledger, 1).unwrap(), "one"));
    let running = |ledger: &Ledger| {
        let ids = (1..=4).filter(|n| state_of(ledger, *n) == JobState::Running);
        ids.collect::<Vec<u8>>()
    };
    assert_eq!(running(&ledger), [2, 3, 4]);

    let mut tx = Transaction::begin(&ledger.store).unwrap();
    tx.restore().unwrap();
    let writes = tx.finish().unwrap();
    ledger.store.commit(writes);
    check_hash(&ledger.store);
    let view = ledger.view();
    assert!(view.nodes().unwrap().is_empty() && view.admissions().unwrap().is_empty());
    assert!(view.removed().unwrap().is_empty());
    assert_eq!(running(&ledger), [0_u8; 0]);
    assert_eq!(state_of(&ledger, 1), JobState::Finished);
    let counters = view.counters().unwrap();
    assert_eq!((counters.queued, counters.running), (3, 0));

    // The IDs of the old nodes are free, and incarnations start again from 1. The oldest job is
    // next.
    ledger.run(node_up(3, 1, 1));
    assert_eq!(running(&ledger), [2]);
    assert_eq!(ledger.view().job(id(2)).unwrap().unwrap().attempt, 1);
}
