//! Samples of sessions.

use quorun_ledger::codec::encode;
use quorun_ledger::session::{
    InSession, Interpreter, Recorded, RunId, Session, SessionLimits, SessionSettings,
};
use quorun_ledger::{Command, IdempotencyKey, JobSpec, Rejection, Reply, Submission};
use uuid::Uuid;

use crate::common::{id, spec};

const SESSION: Uuid = Uuid::from_u128(7);

fn settings() -> SessionSettings {
    SessionSettings {
        language: "python".to_owned(),
        image: Some("image".to_owned()),
        limits: SessionLimits {
            cpu_ms: Some(1),
            ..SessionLimits::default()
        },
        env: [("A".to_owned(), "b".to_owned())].into(),
        network: vec!["host".to_owned()],
        labels: vec!["label".to_owned()],
        retention_ms: 60_000,
        idle_s: 600,
        paused: true,
        data: Some("{}".to_owned()),
    }
}

fn link() -> InSession {
    InSession {
        id: SESSION,
        after: Some(id(1)),
        interpreter: Some(Interpreter {
            node: 2,
            unsaved: true,
        }),
        key: Some(IdempotencyKey {
            key: "k".to_owned(),
            fingerprint: [3; 16],
        }),
        recorded: None,
    }
}

fn first() -> Submission {
    let id_of_run = RunId {
        session: SESSION,
        number: 0,
    };
    let session = InSession {
        id: SESSION,
        after: None,
        interpreter: None,
        key: None,
        recorded: Some(Recorded {
            id: id_of_run,
            max_bytes: 1 << 30,
        }),
    };
    let spec = JobSpec {
        session: Some(Box::new(session)),
        ..spec("python")
    };
    Submission {
        id: id(1),
        spec,
        key: None,
    }
}

pub fn sample(name: &str) -> Option<Vec<u8>> {
    let settings = Box::new(settings());
    Some(match name {
        "run-of-chain" => encode(&link()),
        "session" => encode(&Session {
            id: SESSION,
            owner: Some("a".to_owned()),
            settings: *settings,
            version: 2,
            last_run: 3,
            last_job: id(4),
        }),
        "create-session" => encode(&Command::CreateSession {
            first: Box::new(first()),
            settings,
            max_sessions: 100,
        }),
        "change-session" => encode(&Command::ChangeSession {
            id: SESSION,
            expected: 1,
            settings,
            max_bytes: 1 << 30,
        }),
        "remove-session" => encode(&Command::RemoveSession {
            id: SESSION,
            limit: 500,
        }),
        "adopt-session" => encode(&Command::AdoptSession {
            id: SESSION,
            owner: Some("a".to_owned()),
            settings,
            max_bytes: 1 << 30,
            limit: 500,
        }),
        "session-done" => encode(&Reply::Session { more: false }),
        "too-many-sessions" => encode(&Reply::Rejected(Rejection::TooManySessions { limit: 100 })),
        _ => return None,
    })
}
