//! History that gives way to new files. The quota has room for three segments.

use quorun_ledger::Command;
use uuid::Uuid;

use super::fixture::{Cluster, STAYS, saved};
use crate::rules::session_records::settings;

/// Returns a session whose runs 1 to 3 have saved one of the files 1 to 3 each.
fn full() -> (Cluster, Uuid) {
    let (mut cluster, session) = Cluster::with_session();
    for n in 1..=3 {
        cluster.run(session, saved((1, n.into()), &[n]));
    }
    (cluster, session)
}

#[test]
fn oldest_history_gives_way_to_another_session() {
    let (mut cluster, first) = full();
    let second = cluster.create(settings(), saved((0, 0), &[]).checkpoint);

    let new = cluster.run(second, saved((2, 1), &[4]));
    assert_eq!((new.failure, new.dropped_checkpoints), (None, 1));
    assert_eq!(cluster.files_after(0), [2, 3, 4]);
    assert_eq!(
        cluster.run(first, saved((1, 4), &[3])).dropped_checkpoints,
        1
    );

    for id in [first, second] {
        cluster.apply(Command::RemoveSession { id, limit: 9 });
    }
    assert_eq!(cluster.ledger.view().history_bytes("").unwrap(), 0);
}

#[test]
fn state_of_a_fork_stays() {
    let (mut cluster, session) = full();
    cluster.create(settings(), saved((1, 1), &[1]).checkpoint);

    assert_eq!(cluster.save(session, 1, saved((1, 4), &[3, 4])), STAYS);
    assert_eq!(cluster.files_after(0), [1, 3, 4]);
    assert_eq!(cluster.session(session).dropped_checkpoints, 1);

    assert!(cluster.run(session, saved((1, 5), &[5])).failure.is_some());
    assert_eq!(cluster.files_after(0), [1, 3, 4]);
}

#[test]
fn segment_that_returns_stays() {
    let (mut cluster, session) = full();
    assert_eq!(cluster.run(session, saved((1, 4), &[1, 4])).failure, None);
    assert_eq!(cluster.files_after(0), [1, 3, 4]);
}

#[test]
fn nothing_goes_for_a_checkpoint_that_cannot_fit() {
    let (mut cluster, session) = full();
    assert!(
        cluster
            .run(session, saved((1, 4), &[4, 5, 6]))
            .failure
            .is_some()
    );
    assert_eq!(cluster.files_after(0), [1, 2, 3]);
}

#[test]
fn checkpoints_count_for_their_end_user_until_they_are_history() {
    let mut cluster = Cluster::new();
    let [greedy, modest] = ["greedy", "modest"].map(|name| {
        let mut settings = settings();
        settings.end_user = Some(name.to_owned());
        cluster.create(settings, saved((0, 0), &[]).checkpoint)
    });
    assert_eq!(cluster.run(greedy, saved((1, 1), &[1])).failure, None);
    assert_eq!(cluster.run(greedy, saved((1, 2), &[6])).failure, None);
    assert_eq!(cluster.run(greedy, saved((1, 3), &[2])).failure, None);

    let refused = cluster.run(greedy, saved((1, 4), &[2, 3, 4]));
    assert!(refused.failure.unwrap().contains("share"));
    cluster.start(greedy);
    let epoch = cluster.session(greedy).epoch;
    assert_ne!(cluster.save(greedy, epoch, saved((1, 5), &[2, 3])), STAYS);
    assert_eq!(cluster.run(modest, saved((2, 1), &[5])).failure, None);
}

#[test]
fn upload_that_was_a_segment_is_no_history() {
    let mut cluster = Cluster::new();
    let mut settings = settings();
    settings.end_user = Some("ada".to_owned());
    let session = cluster.create(settings, saved((0, 0), &[]).checkpoint);
    let upload = saved((1, 1), &[1]);
    cluster.apply(Command::StoreEndUserFile {
        owner: String::new(),
        end_user: "ada".to_owned(),
        content: *upload.checkpoint.stored_files().next().unwrap(),
        retention_ms: 86_400_000,
        max_bytes: u64::MAX,
    });
    assert_eq!(cluster.run(session, upload).failure, None);

    // It leaves no room in the end user's share, neither at once nor later.
    assert!(cluster.run(session, saved((1, 2), &[2])).failure.is_some());
    assert_eq!(cluster.run(session, saved((1, 3), &[])).failure, None);
    assert_eq!(cluster.ledger.view().history_bytes("").unwrap(), 0);
    assert!(cluster.files_after(600).contains(&1));
}
