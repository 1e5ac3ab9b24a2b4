//! Simulated clients of sessions, and the invariants of a session's disk.
//!
//! Each run appends its key to a file, and prints the file. [`Disk`] checks the following:
//!
//! - What an answered run has shown, every run that begins later finds, in the same order.
//! - A run that was answered has acted once, and any other at most once.
//! - A run fails only if a repetition would act twice.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_ledger::session::{InContainer, InSession, Recorded, RunId, SessionSettings};
use quorun_ledger::{Command, Submission};
use quorun_model::action::{Action, RunSpec};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{JobId, JobSpec, action};
use quorun_sandbox::simulation::Script;
use rand::RngExt as _;
use uuid::Uuid;

use super::client::{self, Client};
use super::history::Seen;
use super::node::{LANGUAGE, Size};

/// What a client knows of its session's disk.
#[derive(Clone, Default)]
struct Disk {
    /// Longest content that an answered run has shown.
    answered: String,
}

impl Disk {
    /// Checks what the run `key` has printed. `self` is the knowledge from before its submission.
    fn check(&self, key: &str, printed: &str) -> Result<(), String> {
        if !printed.starts_with(&self.answered) {
            return Err(format!(
                "writes are lost: {:?} was answered, and {key} finds {printed:?}",
                self.answered
            ));
        }
        let mut lines = BTreeSet::new();
        if let Some(twice) = printed.lines().find(|line| !lines.insert(*line)) {
            return Err(format!("{twice} has acted twice: {printed:?}"));
        }
        if !lines.contains(key) {
            return Err(format!("{key} has not acted: {printed:?}"));
        }
        Ok(())
    }
}

struct Session {
    id: Uuid,
    memory_mb: u64,
    idle_s: u32,
    runs: u32,
    disk: Disk,
}

impl Client {
    /// Uses one session after the other.
    pub(super) async fn use_sessions(mut self) {
        loop {
            let mut session = Session {
                id: Uuid::from_u128(self.rng.random()),
                // Half of the sessions are too large for a small node.
                memory_mb: [64, 2 * Size::SMALL.memory_mb][self.rng.random_range(0..2)],
                // With 0, each run needs a restore.
                idle_s: [0, 1, 20, 20][self.rng.random_range(0..4)],
                runs: 0,
                disk: Disk::default(),
            };
            for _ in 0..self.rng.random_range(3..12) {
                self.pause(0..1_200).await;
                if self.load.is_over.get() {
                    return;
                }
                self.continue_session(&mut session).await;
            }
        }
    }

    /// Carries out one run, or two at once. The checkpoint of one then has writes of the other.
    async fn continue_session(&mut self, session: &mut Session) {
        let before = session.disk.clone();
        let mut runs = Vec::new();
        for _ in 0..self.rng.random_range(1..=2) {
            let key = self.begin();
            runs.push((self.submit_run(session, &key).await, key));
        }

        for (job, key) in runs {
            let Some(Seen { job, stdout, saved }) = self.wait(&key, job).await else {
                return;
            };
            let mut history = self.history.lock().unwrap();
            let node = self.nodes.iter().find(|node| Some(node.id) == job.node);
            if node.is_some_and(|node| node.size.memory_mb < session.memory_mb) {
                history
                    .upsets
                    .push(format!("{key} ran on a node that is too small"));
            }

            let saved = saved.unwrap_or_default();
            if let Some(failure) = saved.failure {
                if !saved.partly {
                    history.wrong(format!(
                        "{key} on node {:?} was not saved: {failure}",
                        job.node
                    ));
                }
                continue;
            }
            history.session_runs += 1;
            if let Err(what) = before.check(&key, &stdout) {
                history.wrong(what);
            }
            if stdout.len() > session.disk.answered.len() {
                session.disk.answered = stdout;
            }
        }
    }

    async fn submit_run(&mut self, session: &mut Session, key: &str) -> JobId {
        let is_first = session.runs == 0;
        let spec = self.run_spec(session, key);
        let settings = SessionSettings {
            language: LANGUAGE.to_owned(),
            retention_ms: spec.retention_ms,
            idle_s: session.idle_s,
            ..SessionSettings::default()
        };
        session.runs += 1;

        let command = |id, spec| {
            if !is_first {
                return client::submission(id, spec, key);
            }
            let key = Some(client::idempotency_key(key));
            Command::CreateSession {
                first: Box::new(Submission { id, spec, key }),
                settings: Box::new(settings.clone()),
                max_sessions: u64::MAX,
            }
        };
        self.submit(key, &spec, command).await
    }

    fn run_spec(&mut self, session: &Session, key: &str) -> JobSpec {
        let mut spec = self.spec(0);
        let script = Script {
            line: key.to_owned(),
            duration: Duration::from_millis(self.rng.random_range(0..spec.limits.wall_ms / 2)),
            writes_much: self.rng.random_ratio(1, 3),
        };
        let mut run = RunSpec::from(Action::Command(action::Command::shell(script.encode())));
        run.provider.language = LANGUAGE.to_owned();

        let id = RunId {
            session: session.id,
            number: session.runs,
        };
        spec.files.clear();
        spec.limits.memory_kb = session.memory_mb << 10;
        spec.run = Some(Box::new(run));
        spec.session = Some(Box::new(InSession {
            id: session.id,
            after: None,
            interpreter: None,
            key: None,
            recorded: Some(Recorded {
                id,
                max_bytes: u64::MAX,
            }),
            container: Some(InContainer {
                ordered: false,
                awaited_ms: Some(spec.limits.wall_ms),
                from: (session.runs == 0).then(Checkpoint::default),
                rewinds: false,
                instant: false,
            }),
        }));
        spec
    }
}

#[test]
fn disk_rejects_lost_and_repeated_writes() {
    let disk = Disk {
        answered: "a\nb\n".to_owned(),
    };
    assert_eq!(disk.check("d", "a\nb\nc\nd\n"), Ok(()));
    for wrong in ["a\nd\n", "b\na\nd\n", "a\nb\nc\nc\nd\n", "a\nb\n"] {
        assert!(disk.check("d", wrong).is_err(), "{wrong:?}");
    }
}
