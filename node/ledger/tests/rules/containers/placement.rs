//! The node of a session.

use quorun_ledger::node::Hosting;
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Command, Transaction};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{Capabilities, JobState, NodeId};

use super::fixture::{Cluster, saved};
use crate::common::{id, node_up, submit};
use crate::rules::capabilities::node_with;
use crate::rules::session_records::settings;

/// Wakes `count` new sessions of 256 MiB, and returns their nodes.
fn wake(cluster: &mut Cluster, settings: &SessionSettings, count: usize) -> Vec<NodeId> {
    let wake = |_| {
        let session = cluster.create(settings.clone(), Checkpoint::default());
        cluster.start(session).node.unwrap()
    };
    (0..count).map(wake).collect()
}

#[test]
fn sessions_are_spread_by_memory() {
    let mut cluster = Cluster::new();
    cluster.offer(1, 1024, &[]);
    cluster.offer(2, 3072, &[]);
    assert_eq!(wake(&mut cluster, &settings(), 8), [1, 2, 2, 2, 1, 2, 2, 2]);
}

#[test]
fn sessions_go_to_nodes_with_a_loopback_while_there_is_one() {
    let mut cluster = Cluster::new();
    cluster.apply(node_with(1, 2, Capabilities::NONE));
    assert_eq!(wake(&mut cluster, &settings(), 3), [2, 2, 2]);

    cluster.ledger.eligible = [1].into();
    assert_eq!(wake(&mut cluster, &settings(), 1), [1]);
}

#[test]
fn processors_count_and_must_fit() {
    for (asked, expected) in [(2000, [1, 2, 2, 2, 1]), (3000, [2; 5])] {
        let mut cluster = Cluster::new();
        for (node, millicpus) in [(1, 2000), (2, 6000)] {
            cluster.apply(Command::OfferContainers {
                node,
                memory_mb: 1 << 30,
                millicpus,
                cached: [].into(),
            });
        }
        let mut settings = settings();
        settings.limits.millicpus = Some(asked);
        assert_eq!(wake(&mut cluster, &settings, 5), expected);
    }
}

#[test]
fn node_without_an_offer_gets_its_share() {
    let mut cluster = Cluster::new();
    cluster.offer(1, 8192, &[]);
    assert_eq!(wake(&mut cluster, &settings(), 6), [1, 2, 1, 2, 1, 2]);
}

#[test]
fn cache_attracts_sessions_up_to_half_the_memory() {
    let name = || Some("cached".to_owned());
    for (image, environment) in [(name(), None), (None, name())] {
        let mut cluster = Cluster::new();
        cluster.offer(1, 1200, &["other"]);
        cluster.offer(2, 1200, &["cached"]);
        let settings = SessionSettings {
            image,
            environment,
            ..settings()
        };
        assert_eq!(wake(&mut cluster, &settings, 4), [2, 2, 2, 1]);
    }
}

#[test]
fn runs_neither_take_nor_free_slots() {
    let (mut cluster, session) = Cluster::with_session();
    let first = cluster.start(session);
    for n in 1..=3 {
        cluster.apply(submit(n));
    }
    assert_eq!(cluster.start(session).node, Some(1));
    cluster.apply(Command::Vacate {
        job: first.id,
        attempt: 1,
        node: 1,
        reason: Some("slow".to_owned()),
        awaited: None,
    });
    cluster.complete(&first, saved((1, 1), &[]));
    assert_eq!(
        [1, 2, 3].map(|n| cluster.job(id(n)).node),
        [Some(2), Some(1), None]
    );
}

#[test]
fn only_a_parked_session_needs_an_eligible_node() {
    let (mut cluster, session) = Cluster::with_session();
    cluster.ledger.eligible.clear();
    assert_eq!(cluster.start(session).state, JobState::Queued);
    for node in [2, 1] {
        cluster.ledger.eligible = [node].into();
        assert_eq!(cluster.start(session).node, Some(2));
    }
}

#[test]
fn session_leaves_a_draining_node_after_its_runs() {
    let (mut cluster, session) = Cluster::with_session();
    let first = cluster.start(session);
    cluster.apply(Command::Drain {
        node: 1,
        draining: true,
    });
    cluster.run(session, saved((1, 1), &[]));
    let mut last = saved((1, 2), &[]);
    last.parks = true;
    assert_eq!(cluster.complete(&first, last).failure, None);
    assert_eq!(cluster.start(session).node, Some(2));
}

#[test]
fn runs_of_a_lost_node_move_together() {
    let (mut cluster, session) = Cluster::with_session();
    let runs = [cluster.start(session), cluster.start(session)];
    cluster.apply(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
    for run in runs {
        cluster.complete(&run, saved((1, 1), &[]));
        let job = cluster.job(run.id);
        assert_eq!(
            (job.state, job.node, job.in_container().unwrap().epoch),
            (JobState::Running, Some(2), 2)
        );
    }
    assert_eq!(cluster.checkpoint(session), Checkpoint::default());
}

#[test]
fn failed_attempt_moves_the_session_once() {
    let (mut cluster, session) = Cluster::with_session();
    cluster.ledger.eligible = [2].into();
    wake(&mut cluster, &settings(), 2);
    cluster.ledger.eligible = [1, 2].into();
    for run in [cluster.start(session), cluster.start(session)] {
        cluster.release(&run);
        assert_eq!((run.node, cluster.job(run.id).node), (Some(1), Some(2)));
    }
    assert_eq!(cluster.session(session).epoch, 2);
    cluster.run(session, saved((1, 1), &[]));
    assert!(cluster.session(session).failed_on.is_empty());
}

#[test]
fn restored_backup_has_only_parked_sessions() {
    let (mut cluster, session) = Cluster::with_session();
    cluster.run(session, saved((1, 1), &[1]));
    let mut tx = Transaction::begin(&cluster.ledger.store).unwrap();
    tx.restore().unwrap();
    let writes = tx.finish().unwrap();
    cluster.ledger.store.commit(writes);
    cluster.apply(node_up(1, 1, 1));
    assert_eq!(cluster.home(session), None);
    assert_eq!(cluster.checkpoint(session).version, (1, 1));
}

/// Returns two nodes with two processors and much memory, of which the first has the cache.
fn with_cache_on_first_node() -> (Cluster, SessionSettings) {
    let mut cluster = Cluster::new();
    for (node, cached) in [(1, vec![Hosting::key("app")]), (2, Vec::new())] {
        cluster.apply(Command::OfferContainers {
            node,
            memory_mb: 1 << 20,
            millicpus: 2000,
            cached: cached.into_iter().collect(),
        });
    }
    let settings = SessionSettings {
        environment: Some("app".to_owned()),
        ..settings()
    };
    (cluster, settings)
}

#[test]
fn default_processor_spreads_the_sessions_of_an_environment() {
    let (mut cluster, settings) = with_cache_on_first_node();
    let nodes = wake(&mut cluster, &settings, 9);
    assert_eq!(nodes.iter().filter(|node| **node == 2).count(), 4);
}

#[test]
fn link_attracts_some_sessions_and_needs_the_capability() {
    let (mut cluster, mut linked) = with_cache_on_first_node();
    cluster.ledger.eligible = [2].into();
    let server = cluster.create(settings(), Checkpoint::default());
    cluster.start(server);
    cluster.ledger.eligible = [1, 2].into();

    linked.links.insert("db".to_owned(), server);
    let nodes = wake(&mut cluster, &linked, 8);
    assert_eq!(nodes[..4], [2; 4]);
    assert!(nodes.contains(&1), "{nodes:?}");

    cluster.apply(node_with(1, 2, Capabilities::WITHOUT_LINKS));
    assert_eq!(wake(&mut cluster, &linked, 2), [2, 2]);
}
