//! Numbers, order and ends of runs.

use quorun_ledger::session::{InMachine, MAX_ACTIVE};
use quorun_ledger::{Command, Verdict};

use super::fixture::{Cluster, saved};

#[test]
fn creation_needs_no_node() {
    let (cluster, session) = Cluster::with_session();
    let job = cluster.job(cluster.session(session).last_job);
    assert_eq!(
        (job.attempt, job.node, cluster.home(session)),
        (0, None, None)
    );
    assert_eq!(job.outcome.unwrap().verdict, Verdict::Accepted);
}

#[test]
fn ledger_numbers_runs_up_to_the_limit() {
    let (mut cluster, session) = Cluster::with_session();
    for number in (1..).take(MAX_ACTIVE) {
        assert_eq!(cluster.start(session).run_id().unwrap().number, number);
    }
    assert!(cluster.submit(session, InMachine::default(), None).is_err());
    cluster.apply(Command::Cancel {
        job: cluster.session(session).last_job,
    });
    assert!(cluster.submit(session, InMachine::default(), None).is_ok());
}

#[test]
fn code_follows_code_whatever_commands_run() {
    let (mut cluster, session) = Cluster::with_session();
    let code = || InMachine {
        ordered: true,
        ..InMachine::default()
    };
    let first = cluster.submit(session, code(), None).unwrap();
    let command = cluster.start(session).id;
    for (after, follows) in [
        (None, false),
        (Some(command), false),
        (Some(first), true),
        (Some(first), false),
    ] {
        assert_eq!(cluster.submit(session, code(), after).is_ok(), follows);
    }
}

#[test]
fn cancelled_run_leaves_the_machine_and_its_checkpoint() {
    let (mut cluster, session) = Cluster::with_session();
    let before = cluster.run(session, saved((1, 1), &[1])).checkpoint;
    let job = cluster.start(session);
    cluster.apply(Command::Cancel { job: job.id });
    let after = cluster.complete(&job, saved((1, 2), &[]));
    assert!(after.failure.unwrap().contains("was ended"));
    assert_eq!((after.checkpoint, cluster.home(session)), (before, Some(1)));
}

#[test]
fn only_an_awaited_run_postpones_the_expiry() {
    for awaited_ms in [None, Some(100_000)] {
        let (mut cluster, session) = Cluster::with_session();
        let long = InMachine {
            awaited_ms,
            ..InMachine::default()
        };
        let long = cluster.submit(session, long, None).unwrap();
        cluster.run(session, saved((1, 1), &[1]));
        cluster.expire(59_999 + awaited_ms.unwrap_or(0));
        assert!(cluster.has(session));
        cluster.expire(1);
        assert!(!cluster.has(session));
        assert!(cluster.submit(session, InMachine::default(), None).is_err());
        cluster.release(&cluster.job(long));
        assert_eq!(
            cluster.job(long).outcome.unwrap().message.unwrap(),
            "its session has expired"
        );
        assert!(cluster.files_after(60).is_empty());
    }
}
