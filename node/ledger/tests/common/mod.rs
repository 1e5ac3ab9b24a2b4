//! An in-memory ledger, and functions that create commands for it.

pub mod invariants;
pub mod salvage;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorun_ledger::grades::Grade;
use quorun_ledger::usage::Usage;
use quorun_ledger::view::UsageFilter;
use quorun_ledger::{
    Applied, Batch, Command, Event, JobFilter, MemoryStore, QueueBound, Reply, Transaction, View,
    first_commands,
};
use quorun_model::time::Stopwatch;
use quorun_model::{
    Content, FileHash, JobId, JobResult, JobSpec, Labels, Language, Limits, NodeId, Outcome,
    Output, Owner, Priority, RULES, RULES_ATTEMPTS, RULES_EDITS, RULES_FAIR_QUEUE, RULES_FILES,
    RULES_HEALTH, RULES_KEEPING, RULES_RECORDS, RULES_SAFE_DEFAULTS, RULES_TEMPLATES, SourceFile,
    StepLimits, Verdict,
};

/// Selects all usage, as one sum.
pub const ALL_USAGE: UsageFilter = UsageFilter {
    days: 0..=u64::MAX,
    owner: None,
    end_user: None,
    by_owner: false,
    by_end_user: false,
    by_day: false,
};

pub struct Ledger {
    pub store: MemoryStore,
    pub time_ms: u64,
    pub stopwatch: Option<Stopwatch>,
    pub eligible: BTreeSet<NodeId>,
    pub queue: Option<QueueBound>,
}

/// The ledger of a cluster that version 1.0.0 has just formed. It has the rules [`RULES_HEALTH`].
impl Default for Ledger {
    fn default() -> Self {
        let mut ledger = Self::released();
        ledger.batch(first_commands().take(RULES_HEALTH as usize).collect());
        ledger
    }
}

impl Ledger {
    /// Creates the ledger of a cluster that a released program forms. It has older rules.
    pub fn released() -> Self {
        Self {
            store: MemoryStore::default(),
            time_ms: 1_000,
            stopwatch: None,
            eligible: (1..=9).collect(),
            queue: None,
        }
    }

    /// Creates a ledger with the rules of 0.2.0, which have neither usage nor a steady time.
    pub fn before_health() -> Self {
        let mut ledger = Self::released();
        ledger.batch(begin_rules()[..RULES_RECORDS as usize].concat());
        ledger
    }

    /// Creates a ledger with the rules of the second release, in which sessions have no records.
    pub fn before_keeping() -> Self {
        let mut ledger = Self::released();
        ledger.batch(begin_rules()[..RULES_FILES as usize].concat());
        ledger
    }

    pub fn batch(&mut self, commands: Vec<Command>) -> Applied {
        let mut tx = Transaction::begin(&self.store).unwrap();
        let applied = tx
            .apply(Batch {
                time_ms: self.time_ms,
                stopwatch: self.stopwatch,
                eligible: self.eligible.clone(),
                queue: self.queue,
                commands,
            })
            .unwrap();
        let writes = tx.finish().unwrap();
        self.store.commit(writes);
        applied
    }

    pub fn run(&mut self, command: Command) -> (Reply, Vec<Event>) {
        let mut applied = self.batch(vec![command]);
        (applied.replies.remove(0), applied.events)
    }

    pub fn view(&self) -> View<&MemoryStore> {
        View::new(&self.store)
    }

    /// Creates a ledger with the newest rules.
    pub fn newest() -> Self {
        let mut ledger = Self::default();
        ledger.begin_rules();
        ledger
    }

    /// Returns the sums of the usage that a filter selects.
    pub fn usage(&self, filter: &UsageFilter) -> Vec<Usage> {
        self.view()
            .usage(filter, None, usize::MAX)
            .unwrap()
            .into_values()
            .collect()
    }

    /// Converts a released ledger to the newest rules, step by step.
    pub fn begin_rules(&mut self) {
        for commands in begin_rules() {
            self.batch(commands);
        }
        assert_eq!(self.view().counters().unwrap().rules, RULES);
    }
}

/// Returns the commands that convert a released ledger to the newest rules.
pub fn begin_rules() -> [Vec<Command>; 11] {
    let limit = u32::MAX;
    let (order, reweigh) = (Command::OrderByAge { limit }, Command::Reweigh { limit });
    [
        vec![order.clone(), order],
        vec![reweigh.clone(), reweigh],
        vec![Command::Begin {
            rules: RULES_FAIR_QUEUE,
        }],
        vec![Command::Begin {
            rules: RULES_TEMPLATES,
        }],
        vec![Command::Begin { rules: RULES_FILES }],
        vec![Command::Begin {
            rules: RULES_KEEPING,
        }],
        vec![Command::Begin {
            rules: RULES_RECORDS,
        }],
        vec![Command::Begin {
            rules: RULES_HEALTH,
        }],
        vec![Command::Begin {
            rules: RULES_ATTEMPTS,
        }],
        vec![Command::Begin { rules: RULES_EDITS }],
        vec![Command::Begin {
            rules: RULES_SAFE_DEFAULTS,
        }],
    ]
}

/// Returns the grades of all submissions, oldest first.
pub fn grades(store: &MemoryStore) -> Vec<Grade> {
    let filter = JobFilter {
        oldest_first: true,
        ..JobFilter::default()
    };
    let page = View::new(store).grades(&filter, None, usize::MAX, usize::MAX);
    page.unwrap().grades
}

pub fn id(n: u8) -> JobId {
    let mut bytes = [0; 16];
    bytes[15] = n;
    JobId::from_slice(&bytes).unwrap()
}

/// Returns the hash of a file.
pub fn file(n: u8) -> FileHash {
    FileHash::new([n; 32])
}

/// Returns a minimal language definition.
pub fn language(name: &str) -> Language {
    Language {
        name: name.to_owned(),
        aliases: Vec::new(),
        title: String::new(),
        image: "image".to_owned(),
        source: "main".to_owned(),
        compile: None,
        run: vec!["run".to_owned()],
        env: BTreeMap::new(),
        zygote: BTreeMap::new(),
        preload: Vec::new(),
        extensions: Vec::new(),
        limits: Limits::default(),
        compile_limits: StepLimits {
            cpu_ms: 1,
            wall_ms: 1,
        },
        example: String::new(),
        version_command: None,
        requires: Vec::new(),
        network: Vec::new(),
    }
}

pub fn spec(language: &str) -> JobSpec {
    JobSpec {
        language: language.to_owned(),
        definition: None,
        files: vec![SourceFile {
            name: "main".to_owned(),
            content: "print(1)".into(),
            executable: false,
        }],
        entrypoint: "main".to_owned(),
        stdin: Content::default(),
        tests: Vec::new(),
        interactive: false,
        terminal: None,
        stop_on_failure: false,
        args: Vec::new(),
        env: BTreeMap::new(),
        limits: Limits {
            cpu_ms: 2_000,
            wall_ms: 5_000,
            memory_kb: 262_144,
            processes: 64,
            output_kb: 400,
            ..Limits::default()
        },
        labels: Vec::new(),
        isolation_key: None,
        owner: None,
        retention_ms: 60_000,
        max_attempts: 3,
        ..JobSpec::default()
    }
}

pub fn submit(n: u8) -> Command {
    Command::Submit {
        id: id(n),
        spec: spec("python"),
        key: None,
    }
}

pub fn submit_with(id: JobId, priority: Priority) -> Command {
    Command::Submit {
        id,
        spec: JobSpec {
            priority,
            ..spec("python")
        },
        key: None,
    }
}

pub fn node_up(node: NodeId, incarnation: u64, slots: u32) -> Command {
    Command::NodeUp {
        node,
        incarnation,
        http: format!("127.0.0.1:{}", 8080 + node),
        slots,
        languages: ["python".to_owned(), "c".to_owned()].into(),
        version: "test".to_owned(),
        labels: Labels::new(),
    }
}

pub fn result(text: &str) -> JobResult {
    JobResult {
        outcome: Outcome {
            verdict: Verdict::Accepted,
            recorded_cause: None,
            exit_code: Some(0),
            signal: None,
            cpu_us: 10,
            wall_us: 20,
            memory_kb: 30,
            message: None,
            judged: None,
            unchecked: false,
            recorded_notices: None,
        },
        output: Output {
            stdout: Bytes::copy_from_slice(text.as_bytes()),
            ..Output::default()
        },
    }
}

pub fn complete(n: u8, attempt: u32, node: NodeId, text: &str) -> Command {
    Command::Complete {
        job: id(n),
        attempt,
        node,
        result: result(text),
    }
}

/// Returns the submission of a job, with or without an owner.
pub fn submit_of(id: JobId, owner: Option<&str>, priority: Priority) -> Command {
    let owner = owner.map(|name| Owner {
        name: name.to_owned(),
        ..Owner::default()
    });
    Command::Submit {
        id,
        spec: JobSpec {
            owner,
            priority,
            ..spec("python")
        },
        key: None,
    }
}

/// Returns a job of an end user. An empty name stands for none.
pub fn spec_of(owner: &str, end_user: &str, language: &str) -> JobSpec {
    let named = |name: &str| Some(name.to_owned()).filter(|name| !name.is_empty());
    JobSpec {
        owner: named(owner).map(|name| Owner {
            name,
            ..Owner::default()
        }),
        end_user: named(end_user),
        ..spec(language)
    }
}

/// Returns `long` in the profile `long` of nextest, and otherwise `short`.
pub fn by_profile<T>(short: T, long: T) -> T {
    let is_long = std::env::var_os("NEXTEST_PROFILE").is_some_and(|name| name == "long");
    if is_long { long } else { short }
}
