//! Random histories of sessions.

use proptest::prelude::*;
use quorun_ledger::Command;
use quorun_ledger::session::InContainer;
use quorun_model::Job;
use quorun_model::action::Repeat;
use quorun_model::checkpoint::Checkpoint;
use uuid::Uuid;

use super::fixture::{Cluster, rewind, saved};
use super::invariants;
use crate::common::{Ledger, node_up, salvage};
use crate::rules::session_records::settings;

/// Applies one of 16 kinds of steps. `attempts` has all so far, so that reports can be late or repeated.
fn step(cluster: &mut Cluster, id: Uuid, attempts: &[Job], kind: u8, n: u8) {
    let (node, epoch) = (u64::from(n % 2 + 1), cluster.session(id).epoch);
    let incarnation = cluster
        .ledger
        .view()
        .node(node)
        .unwrap()
        .unwrap()
        .incarnation;
    let mut new = saved((epoch, n.into()), &[n % 5]);
    (new.checkpoint.base, new.parks) = (cluster.checkpoint(id).version, n < 50);
    cluster.repeat = if n.is_multiple_of(3) {
        Repeat::Never
    } else {
        Repeat::IfUnsaved
    };
    match (kind, attempts.iter().rev().nth(usize::from(n % 3))) {
        (0..=2, Some(job)) => drop(cluster.complete(job, new)),
        (3, Some(job)) if n < 128 => cluster.decline(job),
        (3, Some(job)) => cluster.release(job),
        (4, Some(job)) => drop(cluster.apply(Command::Cancel { job: job.id })),
        (5, _) => drop(cluster.save(id, epoch, new)),
        (6, _) => drop(cluster.submit(id, rewind(new.checkpoint), None)),
        (7, _) => cluster.pause(id, n < 128),
        (8, _) if n < 160 => drop(cluster.apply(Command::NodeSilent { node, incarnation })),
        (8, _) => drop(cluster.apply(Command::NodeLost { node, incarnation })),
        (9, _) => drop(cluster.apply(node_up(node, incarnation + u64::from(n < 128), 1))),
        (10, _) => drop(cluster.apply(Command::Drain {
            node,
            draining: n < 64,
        })),
        (11, _) => cluster.expire(u64::from(n) * 200),
        (12, _) if n < 64 => drop(cluster.apply(Command::RemoveSession { id, limit: 1 })),
        (12, _) => drop(cluster.files_after(60)),
        _ => drop(cluster.submit(id, InContainer::default(), None)),
    }
}

/// Checks that each session survives a loss of records with its checkpoint, or is named.
fn check_salvages(intact: &Ledger, sessions: &[Uuid]) {
    for gap in salvage::gaps(&intact.store).iter().step_by(5) {
        let salvaged = salvage::without(&intact.store, gap, &[]);
        let mut ledger = Ledger {
            store: salvaged.records,
            ..Ledger::released()
        };
        invariants::check(&ledger);
        for &id in sessions {
            let is_named = salvaged.losses.contains(&format!("session {id}"));
            assert!(
                is_named
                    || ledger.view().checkpoint(id).unwrap()
                        == intact.view().checkpoint(id).unwrap()
            );
            ledger.run(Command::RemoveSession {
                id,
                limit: u32::MAX,
            });
        }
        invariants::check(&ledger);
        assert_eq!(ledger.view().counters().unwrap().session_bytes, 0);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::common::by_profile(20, 100)))]

    #[test]
    fn any_history_keeps_the_invariants(
        steps in prop::collection::vec((0..2_usize, 0..16_u8, any::<u8>()), 1..80),
    ) {
        let (mut cluster, mut sessions, mut attempts) = (Cluster::new(), [Uuid::nil(); 2], vec![]);
        for (which, kind, n) in steps {
            if !cluster.has(sessions[which]) {
                sessions[which] = cluster.create(settings(), Checkpoint::default());
            }
            let active = cluster.session(sessions[which]).active;
            let jobs = active.into_keys().map(|job| cluster.job(job));
            attempts.extend(jobs.filter(|job| job.node.is_some()));
            step(&mut cluster, sessions[which], &attempts, kind, n);
        }
        check_salvages(&cluster.ledger, &sessions);
    }
}
