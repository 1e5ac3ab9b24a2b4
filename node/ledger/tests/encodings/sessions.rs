//! Samples of sessions.

use quorun_ledger::node::Hosting;
use quorun_ledger::session::{
    ContainerRun, InContainer, InSession, Interpreter, Live, Recorded, Run, RunId, Session,
    SessionLimits, SessionSettings,
};
use quorun_ledger::{Command, Rejection, Reply, Submission};
use quorun_model::action::{
    Action, Code, Context, FileAction, FileCall, Input, Mode, Provider, Repeat, RunSpec,
};
use quorun_model::checkpoint::{Checkpoint, Saved, Segment};
use quorun_model::codec::encode;
use quorun_model::{Content, IdempotencyKey, JobSpec, StoredContent, action};
use uuid::Uuid;

use crate::common::{file, id, spec};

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
        ..SessionSettings::default()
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
        container: None,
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
        container: None,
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

fn session() -> Session {
    let last = RunId {
        session: SESSION,
        number: 3,
    };
    Session {
        version: 2,
        last_ended: 0,
        ..Session::new(Some("a".to_owned()), settings(), last, id(4))
    }
}

fn live_session() -> Session {
    let settings = SessionSettings {
        environment: Some("tools".to_owned()),
        user: Some("root".to_owned()),
        cwd: Some("/".to_owned()),
        start: vec!["serve".to_owned()],
        root: true,
        until_ms: Some(9),
        limits: SessionLimits {
            disk_mb: Some(64),
            ..SessionLimits::default()
        },
        ..SessionSettings::default()
    };
    Session {
        settings,
        last_ordered: Some(id(3)),
        active: [(id(3), Some(8)), (id(4), None)].into(),
        live: Some(Live {
            node: 2,
            generation: 1,
            memory_mb: 256,
            millicpus: 0,
        }),
        epoch: 2,
        failed_on: [1].into(),
        used_ms: 7,
        last_ended: 2,
        ..session()
    }
}

fn saved() -> Saved {
    let stored = Content::Stored(StoredContent {
        hash: file(7),
        size: 9000,
    });
    let segments = [(0, stored), (1, "bytes".into())].map(|(id, content)| Segment {
        id,
        records_at: 2,
        content,
    });
    let checkpoint = Checkpoint {
        version: (5, 1),
        base: (3, 2),
        run: 3,
        image: "id".to_owned(),
        segments: segments.into(),
        processes: vec!["serve".to_owned()],
        inexact: true,
        stopped: Some("full".to_owned()),
        entrypoint: None,
    };
    Saved {
        checkpoint,
        failure: Some("late".to_owned()),
        parks: true,
        follows: Some(4),
        partly: false,
        dropped_checkpoints: 0,
    }
}

fn typed_runs() -> [RunSpec; 5] {
    let context = Context {
        language: Some("bash".to_owned()),
        name: "other".to_owned(),
    };
    let code = Code {
        context: context.clone(),
        source: "1".into(),
        stdin: "in".into(),
        is_initial_cwd: true,
    };
    let command = RunSpec {
        calls: vec![FileCall::new("a", FileAction::Move("b".to_owned()))],
        action: Action::Command(action::Command {
            input: Input::Pipe,
            mode: Mode::Unknown,
            tag: Some("tag".to_owned()),
            ..action::Command::argv(&["ls".to_owned(), "-l".to_owned()])
        }),
        user: Some("root".to_owned()),
        cwd: Some("/".to_owned()),
        env: [("A".to_owned(), "b".to_owned())].into(),
        repeat: Repeat::Always,
        truncates_output: false,
        provider: Provider {
            language: "python".to_owned(),
            is_named: true,
        },
    };
    [
        Action::Files.into(),
        Action::Wake.into(),
        Action::Reset(context).into(),
        Action::Code(code).into(),
        command,
    ]
}

pub fn sample(name: &str) -> Option<Vec<u8>> {
    let settings = Box::new(settings());
    Some(match name {
        "run-of-chain" => encode(&link()),
        "session" => encode(&session()),
        "live-session" => encode(&live_session()),
        "settings-with-ready" => encode(&SessionSettings {
            ready: Some("true".to_owned()),
            ready_timeout_s: Some(5),
            ..SessionSettings::default()
        }),
        "settings-with-links" => encode(&SessionSettings {
            links: [("db".to_owned(), uuid::Uuid::from_u128(7))].into(),
            ..SessionSettings::default()
        }),
        "truncating-run" => encode(&RunSpec {
            truncates_output: true,
            ..RunSpec::default()
        }),
        "run-in-machine" => encode(&InSession {
            container: Some(InContainer {
                ordered: true,
                awaited_ms: Some(5),
                from: Some(Checkpoint::default()),
                rewinds: true,
                instant: true,
            }),
            ..link()
        }),
        "record-of-run" => encode(&Run {
            checkpoint_dropped: false,
            interpreter: None,
            key: None,
            last: true,
            recorded: None,
            container: Some(ContainerRun {
                epoch: 2,
                instant: true,
                repeats: false,
                waits: false,
            }),
            provider: None,
        }),
        "typed-runs" => encode(&typed_runs()),
        "save-session" => encode(&Command::SaveSession {
            id: SESSION,
            epoch: 2,
            saved: Box::new(saved()),
            new: vec![file(7)],
            max_bytes: 1 << 30,
        }),
        "offer-machines" => encode(&Command::OfferContainers {
            node: 2,
            memory_mb: 1024,
            millicpus: 0,
            cached: [Hosting::key("image")].into(),
        }),
        "hosting" => encode(&Hosting {
            memory_mb: 1024,
            reserved_mb: 256,
            generation: 1,
            cached: [5].into(),
            runs: [id(4)].into(),
            ..Hosting::default()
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
