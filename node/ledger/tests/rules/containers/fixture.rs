//! A ledger with two nodes, and the commands of sessions.

use quorun_ledger::node::Hosting;
use quorun_ledger::session::{InContainer, InSession, Recorded, RunId, Session, SessionSettings};
use quorun_ledger::{Command, Reply, Submission};
use quorun_model::action::{Provider, Repeat, RunSpec};
use quorun_model::checkpoint::{Checkpoint, Saved, Segment};
use quorun_model::{Content, Job, JobId, JobSpec, NodeId, OutputFile, StoredContent};
use uuid::Uuid;

use super::invariants;
use crate::common::{Ledger, file, node_up, result, spec};
use crate::rules::numbered;
use crate::rules::session_records::settings;

/// Size of a segment, in bytes.
const SEGMENT: u64 = 1 << 20;
/// Quota of the owner, which has room for three segments.
const QUOTA: u64 = 4 * SEGMENT;
pub const STAYS: Reply = Reply::Session { more: true };
pub const PARKED: Reply = Reply::Session { more: false };

/// Returns the checkpoint of a container that began without one. Its segments are these files.
pub fn saved(version: (u64, u64), files: &[u8]) -> Saved {
    let segment = |n: &u8| Segment {
        id: (*n).into(),
        records_at: 0,
        content: Content::Stored(StoredContent {
            hash: file(*n),
            size: SEGMENT,
        }),
    };
    let segments = files.iter().map(segment).collect();
    Saved {
        checkpoint: Checkpoint {
            version,
            segments,
            ..Checkpoint::default()
        },
        ..Saved::default()
    }
}

/// Returns a run that only gives its session a checkpoint.
pub fn rewind(to: Checkpoint) -> InContainer {
    InContainer {
        from: Some(to),
        rewinds: true,
        instant: true,
        ..InContainer::default()
    }
}

pub struct Cluster {
    pub ledger: Ledger,
    /// Rule of the runs that are submitted from now on.
    pub repeat: Repeat,
    /// Number of the last job or session.
    last: u64,
}

impl Cluster {
    /// Starts the nodes 1 and 2, with one slot each.
    pub fn new() -> Self {
        let mut ledger = Ledger::default();
        ledger.begin_rules();
        ledger.batch(vec![node_up(1, 1, 1), node_up(2, 1, 1)]);
        Self {
            ledger,
            repeat: Repeat::default(),
            last: 1000,
        }
    }

    /// Also creates a session.
    pub fn with_session() -> (Self, Uuid) {
        let mut cluster = Self::new();
        let session = cluster.create(settings(), Checkpoint::default());
        (cluster, session)
    }

    pub fn apply(&mut self, command: Command) -> Reply {
        let (reply, _) = self.ledger.run(command);
        invariants::check(&self.ledger);
        reply
    }

    fn submission(&mut self, id: RunId, run: InContainer, after: Option<JobId>) -> Submission {
        self.last += 1;
        let session = InSession {
            id: id.session,
            after,
            interpreter: None,
            key: None,
            recorded: Some(Recorded {
                id,
                max_bytes: QUOTA,
            }),
            container: Some(run),
        };
        let run = RunSpec {
            repeat: self.repeat,
            provider: Provider {
                language: "python".to_owned(),
                is_named: false,
            },
            ..RunSpec::default()
        };
        let mut spec = JobSpec {
            session: Some(Box::new(session)),
            run: Some(Box::new(run)),
            ..spec("bash")
        };
        let record = self.ledger.view().session(id.session).unwrap();
        spec.end_user = record.and_then(|record| record.settings.end_user);
        if self.repeat == Repeat::Never {
            spec.max_attempts = 1;
        }
        Submission {
            id: numbered(self.last),
            spec,
            key: None,
        }
    }

    pub fn create(&mut self, settings: SessionSettings, from: Checkpoint) -> Uuid {
        self.last += 1;
        let session = Uuid::from_u128(self.last.into());
        let first = self.submission(RunId { session, number: 0 }, rewind(from), None);
        self.apply(Command::CreateSession {
            first: Box::new(first),
            settings: Box::new(settings),
            max_sessions: 100,
        });
        session
    }

    /// Submits a run twice, from a node that knows only the run 0.
    pub fn submit(
        &mut self,
        session: Uuid,
        run: InContainer,
        after: Option<JobId>,
    ) -> Result<JobId, Reply> {
        let Submission { id, spec, key } =
            self.submission(RunId { session, number: 1 }, run, after);
        let command = Command::Submit { id, spec, key };
        self.apply(command.clone());
        match self.apply(command) {
            Reply::Submitted { job, joined: true } => Ok(job),
            other => Err(other),
        }
    }

    /// Submits a command, and returns its job after the placement.
    pub fn start(&mut self, session: Uuid) -> Job {
        let job = self.submit(session, InContainer::default(), None).unwrap();
        self.job(job)
    }

    /// Reports the result of an attempt. Returns what the ledger has made of its checkpoint.
    pub fn complete(&mut self, job: &Job, saved: Saved) -> Saved {
        let mut result = Box::new(result("x"));
        let output = |stored: &StoredContent| OutputFile {
            size: stored.size,
            stored: Some(stored.hash),
            ..OutputFile::default()
        };
        let is_new = |stored: &&StoredContent| !self.ledger.view().has_file(stored.hash).unwrap();
        result.output.files = saved
            .checkpoint
            .stored_files()
            .filter(is_new)
            .map(output)
            .collect();
        result.output.saved = Some(Box::new(saved));
        self.apply(Command::CompleteWithFiles {
            job: job.id,
            attempt: job.attempt,
            node: job.node.unwrap(),
            result,
            max_bytes: QUOTA,
        });
        self.saved_by(job.id)
    }

    /// Carries out a command.
    pub fn run(&mut self, session: Uuid, saved: Saved) -> Saved {
        let job = self.start(session);
        self.complete(&job, saved)
    }

    pub fn release(&mut self, job: &Job) {
        self.apply(Command::Release {
            job: job.id,
            attempt: job.attempt,
            node: job.node.unwrap(),
            reason: "no container".to_owned(),
        });
    }

    pub fn decline(&mut self, job: &Job) {
        self.apply(Command::Decline {
            job: job.id,
            attempt: job.attempt,
            node: job.node.unwrap(),
            reason: "no container".to_owned(),
        });
    }

    pub fn save(&mut self, id: Uuid, epoch: u64, saved: Saved) -> Reply {
        let new = saved
            .checkpoint
            .stored_files()
            .map(|stored| stored.hash)
            .collect();
        self.apply(Command::SaveSession {
            id,
            epoch,
            saved: Box::new(saved),
            new,
            max_bytes: QUOTA,
        })
    }

    pub fn pause(&mut self, id: Uuid, paused: bool) {
        let settings = Box::new(SessionSettings {
            paused,
            ..settings()
        });
        self.apply(Command::ChangeSession {
            id,
            expected: self.session(id).version,
            settings,
            max_bytes: QUOTA,
        });
    }

    /// Offers memory, and so many processors that they do not count.
    pub fn offer(&mut self, node: NodeId, memory_mb: u64, cached: &[&str]) {
        let cached = cached.iter().map(|name| Hosting::key(name)).collect();
        self.apply(Command::OfferContainers {
            node,
            memory_mb,
            millicpus: 1 << 40,
            cached,
        });
    }

    /// Lets time pass, and removes the jobs that have expired.
    pub fn expire(&mut self, after_ms: u64) {
        self.ledger.time_ms += after_ms;
        self.apply(Command::Expire {
            limit: u32::MAX,
            keep_bytes: u64::MAX,
        });
    }

    /// Lets time pass, removes the files that have expired, and returns the others.
    pub fn files_after(&mut self, minutes: u64) -> Vec<u8> {
        self.ledger.time_ms += minutes * 60_000;
        self.apply(Command::ExpireFiles { limit: 100 });
        (0..10)
            .filter(|n| self.ledger.view().has_file(file(*n)).unwrap())
            .collect()
    }

    pub fn job(&self, id: JobId) -> Job {
        self.ledger.view().job(id).unwrap().unwrap()
    }

    pub fn saved_by(&self, job: JobId) -> Saved {
        let output = self.ledger.view().output(job).unwrap();
        *output.and_then(|output| output.saved).unwrap_or_default()
    }

    pub fn session(&self, id: Uuid) -> Session {
        self.ledger.view().session(id).unwrap().unwrap()
    }

    pub fn has(&self, session: Uuid) -> bool {
        self.ledger.view().session(session).unwrap().is_some()
    }

    pub fn home(&self, session: Uuid) -> Option<NodeId> {
        self.ledger.view().home(&self.session(session)).unwrap()
    }

    pub fn checkpoint(&self, session: Uuid) -> Checkpoint {
        self.ledger.view().checkpoint(session).unwrap().unwrap()
    }
}
