//! Invariants of sessions, their runs and their nodes.

use std::collections::BTreeSet;

use quorun_ledger::keys;
use quorun_ledger::session::Session;
use quorun_model::codec::decode;
use quorun_model::{Job, JobId, JobState};
use uuid::Uuid;

use crate::common::invariants::check_hash;
use crate::common::{Ledger, file, id};

pub fn check(ledger: &Ledger) {
    let view = ledger.view();
    let table = |like: Vec<u8>| {
        ledger
            .store
            .iter()
            .filter(move |(key, _)| key[0] == like[0])
    };
    let jobs: Vec<Job> = table(keys::job(id(0)))
        .map(|(_, job)| decode(job).unwrap())
        .collect();
    let sessions: Vec<Session> = table(keys::session(Uuid::nil()))
        .map(|(_, session)| decode(session).unwrap())
        .collect();
    assert_eq!(table(keys::checkpoint(Uuid::nil())).count(), sessions.len());

    for node in view.nodes().unwrap() {
        let live = sessions
            .iter()
            .filter(|session| session.has_container_on(&node));
        let metered = view.meters(node.id).unwrap().into_iter().map(|(id, _)| id);
        assert!(metered.eq(live.clone().map(|session| session.id)), "meters");
        let reserved_mb: u64 = live
            .clone()
            .map(|session| session.live.unwrap().memory_mb)
            .sum();
        let millicpus: u64 = live.map(|session| session.live.unwrap().millicpus).sum();
        assert_eq!(node.hosting.reserved_millicpus, millicpus);
        assert_eq!(node.hosting.reserved_mb, reserved_mb, "reserved memory");
        let attempts = view.attempts(node.id).unwrap().into_iter();
        let (runs, others): (BTreeSet<_>, _) = attempts
            .map(|(job, _)| job)
            .partition(|job| node.hosting.runs.contains(job));
        assert_eq!(node.hosting.runs, runs);
        assert!(node.lost || !node.hosting.held);
        assert!(!node.lost || node.hosting.held || runs.is_empty());
        assert_eq!(node.busy as usize + node.storing.len(), others.len());
    }

    let mut needed = Vec::new();
    for session in &sessions {
        let runs = jobs
            .iter()
            .filter(|job| job.run_id().is_some_and(|run| run.session == session.id));
        let last = runs.clone().filter(|job| job.is_last_run());
        assert_eq!(Vec::from_iter(last.map(|job| job.id)), [session.last_job]);
        let active = runs.filter(|job| job.state != JobState::Finished);
        assert!(active.map(|job| &job.id).eq(session.active.keys()));
        let is_active = |job| session.active.contains_key(job);
        assert!(session.partly_saved.iter().all(is_active));
        let checkpoint = view.checkpoint(session.id).unwrap().unwrap();
        needed.extend(
            checkpoint
                .stored_files()
                .map(|stored| (stored.hash, JobId::new(session.id))),
        );
    }
    for job in &jobs {
        let output = view.output(job.id).unwrap().unwrap_or_default();
        let checkpoint = output.saved.unwrap_or_default().checkpoint;
        let segments = checkpoint.stored_files().map(|stored| stored.hash);
        let files = output.files.iter().filter_map(|file| file.stored);
        let is_held = |hash: &_| {
            let key = keys::file_user(*hash, "", job.id);
            !job.has_lost_checkpoint() || ledger.store.iter().any(|(held, _)| held[..] == key[..])
        };
        needed.extend(
            segments
                .chain(files)
                .filter(is_held)
                .map(|hash| (hash, job.id)),
        );
    }
    assert!(
        needed.iter().all(|(hash, _)| view.has_file(*hash).unwrap()),
        "a file is lost"
    );
    let needed = needed
        .into_iter()
        .map(|(hash, user)| keys::file_user(hash, "", user));
    let held = table(keys::file_user(file(0), "", id(0))).map(|(key, _)| key.to_vec());
    assert_eq!(BTreeSet::from_iter(held), needed.collect(), "held files");
    check_hash(&ledger.store);
}
