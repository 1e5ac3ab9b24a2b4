//! The checkpoint that a session keeps, and its files.

use quorun_ledger::{Command, Rejection, Reply, Store, keys};
use quorun_model::checkpoint::Saved;

use super::fixture::{Cluster, PARKED, STAYS, rewind, saved};
use crate::common::{file, node_up};
use crate::rules::session_records::settings;

#[test]
fn newest_checkpoint_wins_in_any_order() {
    let (mut cluster, session) = Cluster::with_session();
    let slow = cluster.start(session);
    let fast = cluster.run(session, saved((1, 3), &[2]));
    let slow = cluster.complete(&slow, saved((1, 1), &[1]));
    assert_eq!(slow.checkpoint, fast.checkpoint);
    assert_eq!((fast.follows, slow.follows), (Some(0), Some(2)));
    assert_eq!(cluster.save(session, 1, saved((1, 2), &[])), STAYS);
    assert_eq!(cluster.checkpoint(session).version, (1, 3));
}

#[test]
fn overtaken_checkpoint_needs_no_room() {
    let (mut cluster, session) = Cluster::with_session();
    let slow = cluster.start(session);
    let newer = cluster.run(session, saved((1, 2), &[1, 2, 3]));
    let slow = cluster.complete(&slow, saved((1, 1), &[4]));
    assert_eq!((slow.checkpoint, slow.failure), (newer.checkpoint, None));
    assert_eq!(cluster.home(session), Some(1));
}

#[test]
fn new_container_must_begin_with_the_current_checkpoint() {
    for (base, version) in [((1, 1), (1, 2)), ((1, 2), (2, 0))] {
        let (mut cluster, session) = Cluster::with_session();
        cluster.run(session, saved((1, 2), &[]));
        let mut next = saved((2, 0), &[]);
        next.checkpoint.base = base;
        assert_eq!(cluster.run(session, next).failure.is_some(), base == (1, 1));
        assert_eq!(cluster.checkpoint(session).version, version);
    }
}

#[test]
fn parking_gives_way_to_runs() {
    let (mut cluster, session) = Cluster::with_session();
    let parking = |n| Saved {
        parks: true,
        ..saved((1, n), &[])
    };
    let job = cluster.start(session);
    assert_eq!(cluster.save(session, 1, parking(1)), STAYS);
    cluster.complete(&job, saved((1, 2), &[]));
    assert_eq!(cluster.save(session, 1, parking(1)), STAYS);
    assert_eq!(cluster.save(session, 1, parking(2)), PARKED);
    assert_eq!(
        (cluster.home(session), cluster.checkpoint(session).stopped),
        (None, None)
    );
}

#[test]
fn container_is_fenced_with_its_node() {
    for end in [
        Command::NodeLost {
            node: 1,
            incarnation: 1,
        },
        node_up(1, 2, 1),
        Command::Remove { node: 1 },
    ] {
        let (mut cluster, session) = Cluster::with_session();
        let before = cluster.run(session, saved((1, 1), &[])).checkpoint;
        cluster.apply(node_up(1, 1, 1));
        assert_eq!(cluster.home(session), Some(1));
        cluster.apply(end);
        assert_eq!(cluster.save(session, 1, saved((1, 2), &[])), PARKED);
        assert_eq!(
            (cluster.home(session), cluster.checkpoint(session)),
            (None, before)
        );
    }
}

#[test]
fn pause_fences_the_container() {
    let (mut cluster, session) = Cluster::with_session();
    let job = cluster.start(session);
    cluster.pause(session, true);
    cluster.pause(session, false);
    assert!(
        cluster
            .complete(&job, saved((1, 1), &[]))
            .failure
            .unwrap()
            .contains("paused")
    );
    assert_eq!(
        (cluster.home(session), cluster.checkpoint(session).version),
        (None, (0, 0))
    );
}

#[test]
fn rewind_fences_the_container_but_not_its_successor() {
    let (mut cluster, session) = Cluster::with_session();
    let first = cluster.run(session, saved((1, 1), &[1]));
    cluster.run(session, saved((1, 2), &[2]));
    let old = cluster.start(session);
    let job = cluster
        .submit(session, rewind(first.checkpoint.clone()), None)
        .unwrap();
    assert_eq!(
        (&cluster.saved_by(job), cluster.home(session)),
        (
            &Saved {
                follows: Some(2),
                ..first.clone()
            },
            None
        )
    );
    cluster.start(session);
    assert!(
        cluster
            .complete(&old, saved((1, 3), &[]))
            .failure
            .unwrap()
            .contains("rewound")
    );
    assert_eq!(cluster.save(session, 1, saved((1, 4), &[])), PARKED);
    assert_eq!(
        (cluster.home(session), cluster.checkpoint(session)),
        (Some(2), first.checkpoint)
    );
}

#[test]
fn rewind_needs_its_files() {
    let (mut cluster, session) = Cluster::with_session();
    let refused = cluster.submit(session, rewind(saved((1, 1), &[1]).checkpoint), None);
    assert_eq!(refused, Err(Reply::Rejected(Rejection::UnknownFile)));
}

#[test]
fn runs_sessions_and_forks_hold_their_files() {
    let (mut cluster, session) = Cluster::with_session();
    let first = cluster.run(session, saved((1, 1), &[1]));
    cluster.save(session, 1, saved((1, 2), &[2]));
    cluster.save(session, 1, saved((1, 3), &[3]));
    assert_eq!(cluster.files_after(2), [1, 3]);
    assert_eq!(cluster.files_after(60), [1, 3]);
    let removal = cluster.apply(Command::RemoveFile {
        only: None,
        hash: file(3),
    });
    assert_eq!(removal, Reply::Rejected(Rejection::FileNeeded));
    let fork = cluster.create(settings(), first.checkpoint);
    for (id, left) in [(session, &[1][..]), (fork, &[])] {
        cluster.apply(Command::RemoveSession { id, limit: 9 });
        assert_eq!(cluster.files_after(60), left);
    }
}

#[test]
fn full_quota_parks_the_session_and_says_why() {
    for in_run in [true, false] {
        let (mut cluster, session) = Cluster::with_session();
        cluster.run(session, saved((1, 1), &[1, 2, 3]));
        let reason = if in_run {
            cluster.run(session, saved((1, 2), &[4])).failure
        } else {
            assert_eq!(cluster.save(session, 1, saved((1, 2), &[4])), PARKED);
            cluster.checkpoint(session).stopped
        };
        assert!(reason.unwrap().contains("--files-per-owner-mb"));
        assert_eq!(
            (cluster.home(session), cluster.checkpoint(session).version),
            (None, (1, 1))
        );
    }
}

#[test]
fn segments_without_a_record_leave_the_storage() {
    let (mut cluster, id) = Cluster::with_session();
    cluster.start(id);
    cluster.save(id, 1, saved((1, 1), &[1, 2, 3, 4]));
    cluster.apply(Command::RemoveSession { id, limit: 9 });
    assert_eq!(
        cluster.save(id, 1, saved((1, 2), &[3, 5])),
        Reply::Rejected(Rejection::UnknownSession)
    );
    let is_gone = |n| {
        cluster
            .ledger
            .store
            .get(&keys::gone_file(file(n)))
            .unwrap()
            .is_some()
    };
    assert_eq!([3, 4, 5].map(is_gone), [false, true, true]);
}
