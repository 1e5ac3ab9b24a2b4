//! Sessions on nodes that are sick or silent.

use quorun_ledger::Command;
use quorun_ledger::session::InContainer;
use quorun_model::action::Repeat;
use quorun_model::{Job, JobState};
use uuid::Uuid;

use super::fixture::{Cluster, STAYS, saved};
use crate::common::node_up;

const SILENT: Command = Command::NodeSilent {
    node: 1,
    incarnation: 1,
};

/// Returns a session whose background command runs on node 1.
fn with_server() -> (Cluster, Uuid, Job) {
    let (mut cluster, session) = Cluster::with_session();
    cluster.repeat = Repeat::Never;
    let server = cluster.start(session);
    cluster.repeat = Repeat::IfUnsaved;
    assert_eq!(server.node, Some(1));
    (cluster, session, server)
}

#[test]
fn declined_run_moves_although_it_is_never_repeated() {
    let (mut cluster, session, server) = with_server();
    cluster.decline(&server);
    let moved = cluster.job(server.id);
    assert_eq!(moved.state, JobState::Running);
    assert_eq!(cluster.home(session), Some(2));
    assert!(!moved.is_repeated());
}

#[test]
fn run_that_is_given_back_takes_the_others_along() {
    let (mut cluster, session) = Cluster::with_session();
    let first = cluster.start(session);
    let second = cluster.start(session);
    cluster.decline(&second);
    let moved = cluster.job(first.id);
    assert_eq!(moved.node, Some(2));
    assert_eq!(moved.used_attempts(), 1);
}

#[test]
fn paused_node_gets_its_sessions_back() {
    let (mut cluster, session, server) = with_server();
    cluster.apply(SILENT);
    cluster.apply(SILENT);
    assert_eq!(cluster.home(session), None);
    assert_eq!(cluster.save(session, 1, saved((1, 1), &[1])), STAYS);

    cluster.apply(node_up(1, 1, 1));
    assert_eq!(cluster.home(session), Some(1));
    assert_eq!(cluster.job(server.id), server);
}

#[test]
fn new_run_moves_a_held_session() {
    let (mut cluster, session, server) = with_server();
    cluster.apply(SILENT);
    assert_eq!(cluster.start(session).node, Some(2));
    assert_eq!(cluster.job(server.id).state, JobState::Finished);

    cluster.apply(node_up(1, 1, 1));
    assert_eq!(cluster.home(session), Some(2));
}

#[test]
fn awaited_run_is_not_held() {
    let (mut cluster, session, server) = with_server();
    let awaited = InContainer {
        awaited_ms: Some(1000),
        ..InContainer::default()
    };
    let run = cluster.submit(session, awaited, None).unwrap();
    cluster.apply(SILENT);
    assert_eq!(cluster.job(run).node, Some(2));
    assert_eq!(cluster.job(server.id).state, JobState::Finished);
}

#[test]
fn loss_or_restart_ends_the_hold() {
    for end in [
        Command::NodeLost {
            node: 1,
            incarnation: 1,
        },
        node_up(1, 2, 1),
    ] {
        let (mut cluster, session, server) = with_server();
        cluster.apply(SILENT);
        cluster.apply(end);
        cluster.apply(node_up(1, 1, 1));
        assert_eq!(cluster.home(session), None);
        assert_eq!(cluster.job(server.id).state, JobState::Finished);
    }
}
