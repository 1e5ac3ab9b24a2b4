//! Records of sessions, and the conversion of chains.

use quorun_ledger::session::{InSession, Recorded, RunId, SessionSettings};
use quorun_ledger::{Command, Rejection, Reply, Submission, keys};
use quorun_model::{IdempotencyKey, JobSpec, JobState};
use uuid::Uuid;

use crate::common::invariants::check_hash;
use crate::common::{Ledger, complete, id, node_up, spec};

pub const QUOTA: u64 = 10_000;
const DONE: Reply = Reply::Session { more: false };
const MORE: Reply = Reply::Session { more: true };

pub fn settings() -> SessionSettings {
    SessionSettings {
        retention_ms: 60_000,
        ..SessionSettings::default()
    }
}

fn run_id(session: u8, number: u32) -> RunId {
    RunId {
        session: Uuid::from_u128(session.into()),
        number,
    }
}

fn key(name: &str) -> Option<IdempotencyKey> {
    Some(IdempotencyKey {
        key: name.to_owned(),
        fingerprint: [0; 16],
    })
}

/// Returns the job `n` as a run. It follows the job `n - 1` unless it is the run 0. The client's
/// key is the job's number.
fn submission(n: u8, run: RunId, has_record: bool) -> Submission {
    let own = key(&n.to_string());
    let session = InSession {
        id: run.session,
        after: (run.number > 0).then(|| id(n - 1)),
        interpreter: None,
        key: own.clone().filter(|_| !has_record),
        recorded: has_record.then_some(Recorded {
            id: run,
            max_bytes: QUOTA,
        }),
        container: None,
    };
    Submission {
        id: id(n),
        spec: JobSpec {
            session: Some(Box::new(session)),
            retention_ms: 60_000,
            ..spec("python")
        },
        key: if has_record {
            own
        } else {
            key(&run.chain_key())
        },
    }
}

/// Creates a session whose run 0 is the job `n`.
pub fn create(session: u8, n: u8, max_sessions: u64) -> Command {
    Command::CreateSession {
        first: Box::new(submission(n, run_id(session, 0), true)),
        settings: Box::new(settings()),
        max_sessions,
    }
}

/// Submits the job `n` as the run `number` of a session.
pub fn next(session: u8, n: u8, number: u32) -> Command {
    Command::submit_all(vec![submission(n, run_id(session, number), true)])
}

fn link(n: u8, number: u32) -> Command {
    Command::submit_all(vec![submission(n, run_id(1, number), false)])
}

fn change(expected: u64, settings: SessionSettings) -> Command {
    Command::ChangeSession {
        id: Uuid::from_u128(1),
        expected,
        settings: Box::new(settings),
        max_bytes: QUOTA,
    }
}

fn remove(limit: u32) -> Command {
    Command::RemoveSession {
        id: Uuid::from_u128(1),
        limit,
    }
}

/// Returns a ledger with the session 1, whose runs are the finished jobs from 1 to `jobs`.
fn with_session(jobs: u8) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.batch(vec![node_up(1, 1, 9), create(1, 1, 9)]);
    ledger.run(complete(1, 1, 1, "x"));
    for n in 2..=jobs {
        ledger.run(next(1, n, u32::from(n) - 1));
        ledger.run(complete(n, 1, 1, "x"));
    }
    ledger
}

/// Asserts that nothing is left of the session 1.
fn assert_gone(ledger: &Ledger) {
    let view = ledger.view();
    assert_eq!(view.sessions(None).unwrap(), 0);
    assert_eq!(view.counters().unwrap().session_bytes, 0);
    let (from, _) = keys::runs(Uuid::nil());
    let (_, to) = keys::runs(Uuid::max());
    assert_eq!(
        quorun_ledger::Store::first(&ledger.store, &from, &to).unwrap(),
        None
    );
    for owners in [None, Some(&[String::new()][..])] {
        assert_eq!(
            view.newest_sessions(owners, None, Uuid::max(), 9).unwrap(),
            []
        );
    }
    assert_eq!(view.chain_start(None, Uuid::from_u128(1)).unwrap(), None);
    assert_eq!(view.key(None, "1").unwrap(), None);
    check_hash(&ledger.store);
}

#[test]
fn concurrent_creations_stay_within_the_quota() {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    // The last command is a repeated proposal of the first.
    let replies = ledger
        .batch([1, 2, 3, 1].map(|n| create(n, n, 2)).into())
        .replies;
    assert_eq!(
        replies[2],
        Reply::Rejected(Rejection::TooManySessions { limit: 2 })
    );
    assert_eq!(
        replies[3],
        Reply::Submitted {
            job: id(1),
            joined: true
        }
    );
    let view = ledger.view();
    assert!(view.job(id(3)).unwrap().is_none());
    let listed = |before, limit| {
        let sessions = view
            .newest_sessions(None, None, Uuid::from_u128(before), limit)
            .unwrap();
        Vec::from_iter(sessions.iter().map(|session| session.id.as_u128()))
    };
    assert_eq!(
        [listed(9, 9), listed(9, 1), listed(2, 9), listed(0, 9)],
        [vec![2, 1], vec![2], vec![1], vec![]]
    );
}

#[test]
fn only_one_run_follows_another() {
    let mut ledger = with_session(2);
    let mut rival = submission(2, run_id(1, 1), true);
    (rival.id, rival.key) = (id(9), None);
    let (reply, _) = ledger.run(Command::submit_all(vec![rival]));
    assert_eq!(
        reply,
        Reply::Rejected(Rejection::KeyConflict { job: id(1) })
    );
    let session = ledger.view().session(Uuid::from_u128(1)).unwrap().unwrap();
    assert_eq!((session.last_run, session.last_job), (1, id(2)));
    assert_eq!(ledger.view().run(None, run_id(1, 0)).unwrap(), Some(id(1)));
}

#[test]
fn change_applies_once_and_begins_the_retention_anew() {
    let mut ledger = with_session(1);
    let paused = SessionSettings {
        paused: true,
        retention_ms: 100_000,
        ..settings()
    };
    ledger.time_ms += 50_000;
    for _ in 0..2 {
        assert_eq!(ledger.run(change(1, paused.clone())).0, DONE);
    }
    assert_eq!(
        ledger.run(change(1, settings())).0,
        Reply::Rejected(Rejection::SessionChanged)
    );
    let expire = Command::Expire {
        limit: 9,
        keep_bytes: 0,
    };
    for (passed_ms, jobs) in [(99_999, 0), (1, 1)] {
        let session = ledger.view().session(Uuid::from_u128(1)).unwrap().unwrap();
        assert_eq!((session.version, &session.settings), (2, &paused));
        ledger.time_ms += passed_ms;
        assert_eq!(ledger.run(expire.clone()).0, Reply::Expired { jobs });
    }
    assert_gone(&ledger);
    assert_eq!(
        ledger.run(change(2, settings())).0,
        Reply::Rejected(Rejection::UnknownSession)
    );
}

#[test]
fn run_that_misses_a_change_gets_its_retention() {
    let mut ledger = with_session(1);
    let longer = |retention_ms| SessionSettings {
        retention_ms,
        ..settings()
    };
    let retention = |ledger: &Ledger| ledger.view().job(id(2)).unwrap().unwrap().retention_ms;
    ledger.batch(vec![change(1, longer(70_000)), next(1, 2, 1)]);
    assert_eq!(retention(&ledger), 70_000);
    ledger.run(change(2, longer(80_000)));
    assert_eq!(retention(&ledger), 80_000);
}

#[test]
fn image_permissions_need_new_rules() {
    let needed = |image_permissions| {
        change(
            1,
            SessionSettings {
                image_permissions,
                ..settings()
            },
        )
        .needed_rules()
    };
    assert_eq!(needed(true), quorun_model::RULES_HEALTH);
    assert!(needed(false) < needed(true));
}

#[test]
fn removal_ends_a_session_in_one_command() {
    let mut ledger = with_session(3);
    ledger.run(next(1, 4, 3));
    assert_eq!(
        ledger.view().job(id(4)).unwrap().unwrap().state,
        JobState::Running
    );
    let replies = ledger
        .batch(vec![remove(2), next(1, 5, 4), create(1, 1, 9)])
        .replies;
    assert_eq!(replies[0], MORE);
    assert!(matches!(replies[1], Reply::Rejected(_)), "{replies:?}");
    assert_eq!(ledger.view().session(Uuid::from_u128(1)).unwrap(), None);
    assert_eq!(ledger.run(remove(2)).0, DONE);
    assert_gone(&ledger);
    // The worker reports the cancelled run, which frees its slot.
    ledger.run(complete(4, 1, 1, "x"));
    assert_eq!(ledger.view().node(1).unwrap().unwrap().busy, 0);
}

#[test]
fn chain_gets_its_record_with_runs_and_keys() {
    let mut ledger = Ledger::before_keeping();
    ledger.run(node_up(1, 1, 9));
    for n in 1..=3 {
        ledger.run(link(n, u32::from(n) - 1));
        ledger.run(complete(n, 1, 1, "x"));
    }
    let adopt = Command::AdoptSession {
        id: Uuid::from_u128(1),
        owner: None,
        settings: Box::new(settings()),
        max_bytes: QUOTA,
        limit: 2,
    };
    assert_eq!(
        ledger.run(adopt.clone()).0,
        Reply::Rejected(Rejection::UnknownSession)
    );
    assert_eq!(
        ledger.view().newest_chains(None, Uuid::max(), 9).unwrap(),
        [(run_id(1, 2), id(3))]
    );
    ledger.begin_rules();
    assert!(matches!(
        ledger.run(link(4, 3)).0,
        Reply::Rejected(Rejection::KeyConflict { .. })
    ));
    for reply in [MORE, DONE, DONE] {
        assert_eq!(ledger.run(adopt.clone()).0, reply);
        for n in 1..=3 {
            let (view, run) = (ledger.view(), run_id(1, u32::from(n) - 1));
            assert_eq!(view.run(None, run).unwrap(), Some(id(n)));
            assert_eq!(view.job(id(n)).unwrap().unwrap().run_id(), Some(run));
            assert_eq!(view.key(None, &n.to_string()).unwrap().unwrap().job, id(n));
        }
    }
    assert_eq!(ledger.view().sessions(None).unwrap(), 1);
    assert_eq!(
        ledger.view().newest_chains(None, Uuid::max(), 9).unwrap(),
        []
    );
    assert!(matches!(
        ledger.run(next(1, 4, 3)).0,
        Reply::SubmittedAll { .. }
    ));
    assert_eq!(ledger.run(remove(9)).0, DONE);
    assert_gone(&ledger);
}
