//! Jobs that wait for the file storage.

use quorun_ledger::{Command, Completion, Reply};
use quorun_model::{Job, JobState};

use super::state_of;
use crate::common::{Ledger, complete, id, node_up, submit};

fn job(ledger: &Ledger, n: u8) -> Job {
    ledger.view().job(id(n)).unwrap().unwrap()
}

fn busy(ledger: &Ledger) -> u32 {
    ledger.view().node(1).unwrap().unwrap().busy
}

fn defer(n: u8, attempt: u32) -> Command {
    Command::Defer {
        job: id(n),
        attempt,
        node: 1,
        reason: "down".to_owned(),
    }
}

fn vacate(n: u8) -> Command {
    Command::Vacate {
        job: id(n),
        attempt: 1,
        node: 1,
        reason: Some("slow".to_owned()),
        awaited: None,
    }
}

/// Returns a ledger with one slot, in which job 1 runs while jobs 2 and 3 are queued.
fn one_slot() -> Ledger {
    let mut ledger = Ledger::released();
    ledger.begin_rules();
    ledger.run(node_up(1, 1, 1));
    ledger.batch((1..=3).map(submit).collect());
    ledger
}

#[test]
fn deferred_jobs_let_others_pass_and_resume_in_their_order() {
    let mut ledger = one_slot();
    ledger.run(defer(1, 1));
    ledger.run(defer(2, 1));
    assert_eq!(job(&ledger, 1).storage_wait.as_deref(), Some("down"));
    ledger.run(complete(3, 1, 1, "passed"));
    assert_eq!(state_of(&ledger, 3), JobState::Finished);
    assert_eq!(busy(&ledger), 0);
    let (reply, _) = ledger.run(Command::Resume { limit: 10 });
    assert_eq!(reply, Reply::Resumed { jobs: 2 });
    assert_eq!(state_of(&ledger, 1), JobState::Running);
    assert_eq!(job(&ledger, 2).storage_wait, None);
    // A repeated report does not touch the next attempt.
    let (reply, _) = ledger.run(defer(1, 1));
    assert_eq!(reply, Reply::Completed(Completion::Fenced));
    assert_eq!(state_of(&ledger, 1), JobState::Running);
}

#[test]
fn deferrals_use_up_no_attempts() {
    let mut ledger = one_slot();
    for attempt in 1..=5 {
        ledger.batch(vec![defer(1, attempt), Command::Resume { limit: 1 }]);
    }
    for attempt in 6..=8 {
        assert_eq!(state_of(&ledger, 1), JobState::Running);
        ledger.run(Command::Release {
            job: id(1),
            attempt,
            node: 1,
            reason: "no engine".to_owned(),
        });
    }
    let message = job(&ledger, 1).outcome.unwrap().message.unwrap();
    assert!(message.contains("after 3 of 3 attempts"), "{message}");
}

#[test]
fn vacated_slot_is_freed_once() {
    let mut ledger = one_slot();
    ledger.run(vacate(1));
    ledger.run(vacate(1));
    let states = [1, 2, 3].map(|n| state_of(&ledger, n));
    assert_eq!(
        states,
        [JobState::Running, JobState::Running, JobState::Queued]
    );
    assert_eq!(job(&ledger, 1).storage_wait.as_deref(), Some("slow"));
    let (reply, _) = ledger.run(complete(1, 1, 1, "stored"));
    assert_eq!(reply, Reply::Completed(Completion::Committed));
    ledger.run(vacate(1));
    assert_eq!(job(&ledger, 1).storage_wait, None);
    assert_eq!((busy(&ledger), state_of(&ledger, 3)), (1, JobState::Queued));
}

#[test]
fn job_without_a_slot_runs_again_if_its_node_restarts() {
    let mut ledger = one_slot();
    ledger.run(vacate(1));
    ledger.run(node_up(1, 2, 1));
    let again = job(&ledger, 1);
    assert_eq!((again.state, again.attempt), (JobState::Running, 2));
    assert_eq!((again.storage_wait, busy(&ledger)), (None, 1));
}
