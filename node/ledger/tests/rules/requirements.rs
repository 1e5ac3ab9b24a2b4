//! Requirements of jobs on the labels of nodes.

use quorun_ledger::{Command, Event, MAX_DIFFERENT_NEEDS, Rejection, Reply, Submission};
use quorun_model::{JobId, JobSpec};

use super::numbered;
use super::queue::reads;
use crate::common::{Ledger, node_up, spec};

fn job(number: u64, requires: &[String]) -> Submission {
    Submission {
        id: numbered(number),
        spec: JobSpec {
            requires: requires.to_vec(),
            ..spec("python")
        },
        key: None,
    }
}

/// Returns a requirement that no node meets.
fn unmet(number: usize) -> String {
    format!("memory>={number}g")
}

fn submit(job: Submission) -> Command {
    Command::submit_all(vec![job])
}

fn assigned(events: &[Event]) -> Vec<JobId> {
    let assigned = events.iter().filter_map(|event| match event {
        Event::Assigned { job, .. } => Some(*job),
        _ => None,
    });
    assigned.collect()
}

#[test]
fn unmet_requirements_cost_and_delay_nothing() {
    let cost_behind = |many: u64| {
        let mut ledger = Ledger::default();
        ledger.run(node_up(1, 1, 1));
        let blocked = (0..many).map(|n| job(n, &[unmet(1)]));
        ledger.run(Command::SubmitAll {
            jobs: blocked.collect(),
        });
        let one = numbered(many);
        let (applied, reads) = reads(&mut ledger, vec![submit(job(many, &[]))]);
        assert_eq!(assigned(&applied.events), [one]);
        reads
    };
    assert_eq!(
        cost_behind(10),
        cost_behind(crate::common::by_profile(5_000, 100_000))
    );
}

#[test]
fn different_requirements_in_queue_are_limited() {
    let mut ledger = Ledger::default();
    let limit = MAX_DIFFERENT_NEEDS;
    let rejected = Reply::Rejected(Rejection::TooManyRequirements {
        limit: limit as u64,
    });
    let number = |n: usize| n as u64;
    let too_many = (0..=limit).map(|n| job(number(n), &[unmet(n)]));
    let command = Command::submit_all(too_many.collect());
    assert_eq!(ledger.run(command).0, rejected, "all or none");
    for n in 0..limit {
        let (reply, _) = ledger.run(submit(job(number(n), &[unmet(n)])));
        assert!(matches!(reply, Reply::SubmittedAll { .. }), "{reply:?}");
    }
    let another = || submit(job(1_000, &[unmet(limit)]));
    assert_eq!(ledger.run(another()).0, rejected);
    // Jobs without requirements, or with those of a queued job, are accepted. So is a retry.
    for job in [
        job(2_000, &[]),
        job(2_001, &[unmet(0)]),
        job(0, &[unmet(0)]),
    ] {
        let (reply, _) = ledger.run(submit(job));
        assert!(matches!(reply, Reply::SubmittedAll { .. }), "{reply:?}");
    }
    ledger.run(Command::Cancel { job: numbered(1) });
    let (reply, _) = ledger.run(another());
    assert!(matches!(reply, Reply::SubmittedAll { .. }), "{reply:?}");
}
