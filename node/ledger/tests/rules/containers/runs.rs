//! Numbers, order and ends of runs.

use quorun_ledger::Command;
use quorun_ledger::session::{InContainer, MAX_ACTIVE};
use quorun_model::Verdict;

use super::fixture::{Cluster, saved};
use crate::rules::session_records::settings;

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
    assert!(
        cluster
            .submit(session, InContainer::default(), None)
            .is_err()
    );
    cluster.apply(Command::Cancel {
        job: cluster.session(session).last_job,
    });
    assert!(
        cluster
            .submit(session, InContainer::default(), None)
            .is_ok()
    );
}

#[test]
fn code_follows_code_whatever_commands_run() {
    let (mut cluster, session) = Cluster::with_session();
    let code = || InContainer {
        ordered: true,
        ..InContainer::default()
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
fn cancelled_run_leaves_the_container_and_its_checkpoint() {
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
        let long = InContainer {
            awaited_ms,
            ..InContainer::default()
        };
        let long = cluster.submit(session, long, None).unwrap();
        cluster.run(session, saved((1, 1), &[1]));
        cluster.expire(59_999 + awaited_ms.unwrap_or(0));
        assert!(cluster.has(session));
        cluster.expire(1);
        assert!(!cluster.has(session));
        assert!(
            cluster
                .submit(session, InContainer::default(), None)
                .is_err()
        );
        cluster.release(&cluster.job(long));
        assert_eq!(
            cluster.job(long).outcome.unwrap().message.unwrap(),
            "its session has expired"
        );
        assert!(cluster.files_after(60).is_empty());
    }
}

#[test]
fn runs_without_a_node_wait_apart_until_one_returns() {
    let (mut cluster, session) = Cluster::with_session();
    let drain = |node, draining| Command::Drain { node, draining };
    cluster.apply(drain(1, true));
    cluster.apply(drain(2, true));
    let jobs = [(); 3].map(|()| cluster.start(session));
    let needed = cluster.ledger.view().needed().unwrap();
    assert_eq!(needed, [("(session)python".to_owned(), jobs[0].id)]);
    cluster.apply(Command::Cancel { job: jobs[1].id });
    cluster.apply(drain(2, false));
    assert_eq!(
        jobs.map(|job| cluster.job(job.id).node),
        [Some(2), None, Some(2)]
    );
}

#[test]
fn removed_session_takes_the_files_that_no_copy_needs() {
    let (mut cluster, id) = Cluster::with_session();
    let first = cluster.run(id, saved((1, 1), &[1])).checkpoint;
    cluster.create(settings(), first);
    cluster.run(id, saved((1, 2), &[1, 2]));
    cluster.save(id, 1, saved((1, 3), &[3]));
    cluster.apply(Command::RemoveSession { id, limit: 10 });
    assert_eq!(cluster.files_after(0), [1]);
}

#[test]
fn run_waits_for_the_last_checkpoint_of_a_draining_node() {
    for is_parked in [true, false] {
        let (mut cluster, session) = Cluster::with_session();
        cluster.run(session, saved((1, 1), &[1]));
        cluster.apply(Command::Drain {
            node: 1,
            draining: true,
        });
        let job = cluster.start(session);
        assert_eq!(job.node, None);
        if is_parked {
            let mut last = saved((1, 2), &[2]);
            last.parks = true;
            cluster.save(session, 1, last);
            assert_eq!(cluster.checkpoint(session).version, (1, 2));
        } else {
            cluster.expire(30_000);
        }
        assert_eq!(cluster.job(job.id).node, Some(2));
    }
}

#[test]
fn interrupted_removal_is_remembered() {
    let (mut cluster, id) = Cluster::with_session();
    for n in 1..=3 {
        cluster.run(id, saved((1, n.into()), &[n]));
    }

    cluster.apply(Command::RemoveSession { id, limit: 1 });
    assert!(!cluster.has(id));
    assert_eq!(
        cluster.ledger.view().partly_removed_session().unwrap(),
        Some(id)
    );

    cluster.apply(Command::RemoveSession { id, limit: 9 });
    assert_eq!(
        cluster.ledger.view().partly_removed_session().unwrap(),
        None
    );
    assert_eq!(cluster.ledger.view().bytes_of("").unwrap(), 0);
}
