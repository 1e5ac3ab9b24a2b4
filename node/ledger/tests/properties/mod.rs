//! Properties that must hold for any sequence of commands: no job is lost, no result changes, no
//! node exceeds its slots, and equal logs result in equal ledgers.

mod languages;
mod queue;

use proptest::prelude::*;
use quorun_ledger::{
    Batch, Command, MemoryStore, QueueBound, Reply, SizeMethod, Submission, Transaction, View,
};
use quorun_model::{
    Callback, DeliveryAttempt, IdempotencyKey, JobSpec, Labels, NodeId, Owner, Priority, RULES,
    codec,
};

use crate::common::invariants::{InvariantChecker, submitted};
use crate::common::{self, Ledger, complete, id, node_up, salvage, spec};

const NODES: NodeId = 4;
const JOBS: u8 = 24;

/// Either no owner, which is the most frequent case, or one of two owners. One of them has low
/// limits.
fn owner() -> impl Strategy<Value = Option<Owner>> {
    let owner = |name: &str, max_jobs, queue_percent| {
        Some(Owner {
            name: name.to_owned(),
            max_jobs,
            queue_percent,
        })
    };
    prop_oneof![
        2 => Just(None),
        1 => Just(owner("a", None, None)),
        1 => (1..4_u64, 20..60_u8).prop_map(move |(jobs, part)| owner("ab", Some(jobs), Some(part))),
    ]
}

fn priority() -> impl Strategy<Value = Priority> {
    prop::sample::select(Priority::ALL.to_vec())
}

fn submission() -> impl Strategy<Value = Submission> {
    let language = prop::sample::select(vec!["python", "c", "cobol"]);
    let key = prop::option::of(0..4_u8);
    (0..JOBS, key, language, priority(), owner()).prop_map(|(n, key, language, priority, owner)| {
        Submission {
            id: id(n),
            spec: JobSpec {
                priority,
                owner,
                end_user: [None, Some("x"), Some("xy")][usize::from(n % 3)].map(str::to_owned),
                callback: (n % 2 == 0).then(|| Callback {
                    url: format!("http://host{n}/"),
                    ..Callback::default()
                }),
                ..spec(language)
            },
            key: key.map(|k| IdempotencyKey {
                key: k.to_string(),
                fingerprint: [k % 2; 16],
            }),
        }
    })
}

/// Any command. The numbers are small, so that commands often refer to the same jobs and nodes.
fn command() -> impl Strategy<Value = Command> {
    let job = 0..JOBS;
    let node = 1..=NODES;
    let attempt = 1..=4_u32;
    prop_oneof![
        6 => submission().prop_map(|Submission { id, spec, key }| Command::Submit { id, spec, key }),
        2 => prop::collection::vec(submission(), 1..4).prop_map(|jobs| Command::SubmitAll { jobs }),
        8 => (job.clone(), attempt.clone(), node.clone(), 0..3_u8)
            .prop_map(|(n, attempt, node, text)| complete(n, attempt, node, &text.to_string())),
        2 => (job.clone(), attempt.clone(), node.clone()).prop_map(|(n, attempt, node)| Command::Defer {
            job: id(n), attempt, node, reason: "down".to_owned(),
        }),
        2 => (job.clone(), 1..3_u32, job.clone()).prop_map(|(n, attempt, other)| Command::Preempt {
            job: id(n), attempt, successor: id(other),
        }),
        1 => (0..3_u32).prop_map(|limit| Command::Resume { limit }),
        2 => (job.clone(), attempt.clone(), node.clone()).prop_map(|(n, attempt, node)| Command::Vacate {
            job: id(n), attempt, node, reason: Some("slow".to_owned()), awaited: None,
        }),
        2 => (job.clone(), attempt, node.clone()).prop_map(|(n, attempt, node)| Command::Release {
            job: id(n), attempt, node, reason: "no engine".to_owned(),
        }),
        1 => (job.clone(), node.clone()).prop_map(|(n, node)| Command::Assign { job: id(n), node }),
        4 => (job.clone(), 1..10_u32, prop::option::of(prop::sample::select(vec![200, 500])), prop::option::of(0..90_000_u64))
            .prop_map(|(n, attempt, status, retry_ms)| Command::CallbackTried {
                job: id(n),
                attempt,
                outcome: DeliveryAttempt { at_ms: 7, status, error: Some("e".repeat(300)) },
                retry_ms,
            }),
        1 => job.clone().prop_map(|n| Command::CallbackAgain { job: id(n) }),
        1 => job.prop_map(|n| Command::Cancel { job: id(n) }),
        2 => (node.clone(), 1..4_u64, 1..4_u32).prop_map(|(n, i, s)| node_up(n, i, s)),
        1 => (node.clone(), 1..4_u64).prop_map(|(node, incarnation)| Command::NodeLost { node, incarnation }),
        1 => (node, any::<bool>()).prop_map(|(node, draining)| Command::Drain { node, draining }),
        1 => (0..3_u32, prop::option::of(0..8_000_u64)).prop_map(|(limit, keep)| Command::Expire {
            limit, keep_bytes: keep.unwrap_or(u64::MAX),
        }),
        1 => (0..40_u32).prop_map(|limit| Command::OrderByAge { limit }),
        1 => (0..6_u32).prop_map(|limit| Command::Reweigh { limit }),
        1 => (0..=RULES).prop_map(|rules| Command::Begin { rules }),
        1 => (0..JOBS).prop_map(|n| Command::Purge { job: id(n) }),
        1 => (0..3_u32, 0..200_000_u64, 0..8_000_u64).prop_map(|(limit, finished_ms, keep_bytes)| {
            Command::ExpireOldest { limit, finished_ms, keep_bytes }
        }),
    ]
}

fn batch() -> impl Strategy<Value = Batch> {
    (
        0..200_000_u64,
        prop::collection::btree_set(1..=NODES, 0..=4),
        prop::option::of((0..8_u64, 0..8_000_u64)),
        prop::collection::vec(command(), 0..6),
    )
        .prop_map(|(time_ms, eligible, queue, commands)| Batch {
            time_ms,
            stopwatch: None,
            eligible,
            queue: queue.map(|(jobs, bytes)| QueueBound { jobs, bytes }),
            commands,
        })
}

/// Changes some of the bytes, and may truncate them.
fn bent(
    mut bytes: Vec<u8>,
    changes: &[(prop::sample::Index, u8)],
    cut: prop::sample::Index,
) -> Vec<u8> {
    for (at, byte) in changes {
        let at = at.index(bytes.len());
        bytes[at] = *byte;
    }
    let end = cut.index(2 * bytes.len());
    bytes.truncate(end);
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::common::by_profile(400, 2000)))]

    /// Batches come from peers and from the disk, so decoding must handle any bytes: it either
    /// succeeds or returns an error.
    #[test]
    fn malformed_batch_is_harmless(
        batch in batch(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        cut: prop::sample::Index,
        other in prop::collection::vec(any::<u8>(), 0..60),
        (nested, depth) in (any::<u8>(), 0..5000_usize),
    ) {
        let whole = codec::encode(&batch);
        prop_assert_eq!(&codec::decode::<Batch>(&whole).unwrap(), &batch);
        if let Ok(read) = codec::decode::<Batch>(&bent(whole, &changes, cut)) {
            prop_assert_eq!(codec::decode::<Batch>(&codec::encode(&read)).unwrap(), read);
        }
        let _ = codec::decode::<Batch>(&[&[codec::VERSION], &other[..]].concat());
        let _ = codec::decode::<Batch>(&[&[codec::VERSION], &vec![nested; depth][..]].concat());
    }
}

fn part() -> impl Strategy<Value = Vec<Batch>> {
    prop::collection::vec(batch(), 1..20)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::common::by_profile(30, 150)))]

    /// The counters match the jobs' stored sizes before, during and after the conversion to the
    /// size by records. After it, no job counts less than its records occupy.
    #[test]
    fn stored_size_conversion_is_consistent(before in part(), meanwhile in part(), after in part(), limit in 1..4_u32) {
        let mut ledger = Ledger::released();
        let mut checker = InvariantChecker::default();
        let mut play = |batch: Batch, more: Option<Command>| {
            ledger.time_ms = batch.time_ms;
            ledger.eligible = batch.eligible;
            ledger.queue = batch.queue;
            let commands = batch.commands.into_iter().filter(|command| match command {
                Command::Submit { id, .. } => !checker.ended.contains(id),
                Command::SubmitAll { jobs } => !jobs.iter().any(|job| checker.ended.contains(&job.id)),
                Command::OrderByAge { .. } | Command::Reweigh { .. } => false,
                _ => true,
            });
            let commands: Vec<_> = more.into_iter().chain(commands).collect();
            let submitted = submitted(&commands);
            let applied = ledger.batch(commands);
            checker.check(&submitted, &applied, &ledger.store);
            ledger.view().counters().unwrap().weights
        };
        for batch in before {
            prop_assert_eq!(play(batch, None), SizeMethod::Payload);
        }
        let mut more = Some(Command::OrderByAge { limit: u32::MAX });
        for batch in meanwhile {
            let weights = play(batch, more.replace(Command::Reweigh { limit }));
            if weights == SizeMethod::Records {
                more = None;
            }
        }
        let last = Batch { time_ms: 0, stopwatch: None, eligible: [].into(), queue: None, commands: Vec::new() };
        play(last.clone(), Some(Command::OrderByAge { limit: u32::MAX }));
        play(last, Some(Command::Reweigh { limit: u32::MAX }));
        for batch in after {
            prop_assert_eq!(play(batch, None), SizeMethod::Records);
        }
    }
}

fn log() -> impl Strategy<Value = Vec<Batch>> {
    prop::collection::vec(batch(), 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::common::by_profile(80, 400)))]

    #[test]
    fn invariants_hold(log in log(), released: bool) {
        let mut ledger = if released { Ledger::released() } else { Ledger::default() };
        let mut checker = InvariantChecker::default();
        for batch in log {
            ledger.time_ms = batch.time_ms;
            ledger.eligible = batch.eligible;
            ledger.queue = batch.queue;
            // IDs are unique: no node submits a job again after the job has ended.
            let commands: Vec<_> = batch.commands.into_iter().filter(|command| {
                match command {
                    Command::Submit { id, .. } => !checker.ended.contains(id),
                    Command::SubmitAll { jobs } => {
                        !jobs.iter().any(|job| checker.ended.contains(&job.id))
                    }
                    _ => true,
                }
            }).collect();
            let submitted = submitted(&commands);
            let applied = ledger.batch(commands);
            checker.check(&submitted, &applied, &ledger.store);
        }
    }

    #[test]
    fn invariants_hold_after_salvage(
        mut log in log(),
        cut: prop::sample::Index,
        gaps: [prop::sample::Index; 4],
    ) {
        // The checker takes the job with the lowest date for the one that has waited longest.
        log.sort_by_key(|batch| batch.time_ms);
        let (before, after) = log.split_at(cut.index(log.len() + 1));
        let mut store = Ledger::newest().store;
        for batch in before {
            let mut tx = Transaction::begin(&store).unwrap();
            tx.apply(batch.clone()).unwrap();
            let writes = tx.finish().unwrap();
            store.commit(writes);
        }
        for gap in gaps {
            let salvaged = salvage::without(&store, gap.get(&salvage::gaps(&store)), after);
            salvage::check(&salvaged.records);
            prop_assert!(!salvaged.losses.concat().contains("log entry"), "{:?}", salvaged.losses);
        }
    }

    #[test]
    fn equal_logs_give_equal_ledgers(
        mut log in log(),
        cuts in prop::collection::vec(1..7_usize, 63),
        rules_at in prop::option::of(any::<prop::sample::Index>()),
    ) {
        if let Some(at) = rules_at {
            let at = at.index(log.len());
            let batch = |commands| Batch { time_ms: 0, stopwatch: None, eligible: [].into(), queue: None, commands };
            log.splice(at..at, common::begin_rules().map(batch));
        }
        let mut one_by_one = Ledger::released();
        for batch in &log {
            one_by_one.time_ms = batch.time_ms;
            one_by_one.eligible.clone_from(&batch.eligible);
            one_by_one.queue = batch.queue;
            one_by_one.batch(batch.commands.clone());
        }
        // Another node commits several entries at a time.
        let mut store = MemoryStore::default();
        let mut rest = &log[..];
        for cut in cuts {
            let (now, later) = rest.split_at(cut.min(rest.len()));
            rest = later;
            let mut tx = Transaction::begin(&store).unwrap();
            for batch in now {
                tx.apply(batch.clone()).unwrap();
            }
            let writes = tx.finish().unwrap();
            store.commit(writes);
        }
        prop_assert_eq!(
            View::new(&store).counters().unwrap().hash,
            one_by_one.view().counters().unwrap().hash
        );
        prop_assert_eq!(&store, &one_by_one.store);
    }

    /// Lost nodes can be replaced: with enough nodes and a file storage that answers, every
    /// accepted job finishes.
    #[test]
    fn all_jobs_finish(log in log(), released: bool) {
        let mut ledger = if released { Ledger::released() } else { Ledger::default() };
        for batch in log {
            ledger.time_ms = batch.time_ms;
            ledger.eligible = batch.eligible;
            ledger.queue = batch.queue;
            ledger.batch(batch.commands);
        }
        ledger.eligible = (1..=NODES).collect();
        let all: Vec<_> = (1..=NODES).map(|n| Command::NodeUp {
            node: n, incarnation: 99, http: String::new(), slots: 2,
            languages: ["python".to_owned(), "c".to_owned(), "cobol".to_owned()].into(),
            version: String::new(),
            labels: Labels::new(),
        }).collect();
        ledger.batch(all);
        // The leader does this as soon as the file storage answers.
        ledger.batch(vec![Command::Resume { limit: u32::MAX }]);
        for _ in 0..100 {
            let mut done = Vec::new();
            for node in 1..=NODES {
                for (job, attempt) in ledger.view().attempts(node).unwrap() {
                    done.push(Command::Complete { job, attempt, node, result: common::result("end") });
                }
            }
            if done.is_empty() {
                break;
            }
            ledger.batch(done);
        }
        let counters = ledger.view().counters().unwrap();
        prop_assert_eq!((counters.queued, counters.running), (0, 0));
    }

    /// A command with several jobs is accepted as a whole or rejected without any effect.
    #[test]
    fn submit_all_is_atomic(log in log(), jobs in prop::collection::vec(submission(), 1..6)) {
        let mut ledger = Ledger::default();
        for batch in log {
            ledger.time_ms = batch.time_ms;
            ledger.eligible = batch.eligible;
            ledger.queue = batch.queue;
            ledger.batch(batch.commands);
        }
        ledger.eligible.clear();
        let before = ledger.view().counters().unwrap();
        let store = ledger.store.clone();
        let (reply, _) = ledger.run(Command::SubmitAll { jobs: jobs.clone() });
        let after = ledger.view().counters().unwrap();
        match reply {
            Reply::SubmittedAll { jobs: taken } => {
                prop_assert_eq!(taken.len(), jobs.len());
                let new = taken.iter().filter(|taken| !taken.joined).count() as u64;
                prop_assert_eq!(after.queued, before.queued + new);
                for taken in taken {
                    // A recently purged job still counts as accepted.
                    let view = ledger.view();
                    let there = view.job(taken.job).unwrap().is_some();
                    prop_assert!(there || view.was_purged(taken.job).unwrap());
                }
                // Repeating the command joins all of its jobs.
                let (again, _) = ledger.run(Command::SubmitAll { jobs });
                let joined = matches!(&again, Reply::SubmittedAll { jobs } if jobs.iter().all(|taken| taken.joined));
                prop_assert!(joined, "{again:?}");
            }
            Reply::Rejected(_) => {
                prop_assert_eq!(after.hash, before.hash);
                let same = store.iter().filter(|(key, _)| key[..] != *quorun_ledger::keys::COUNTERS)
                    .eq(ledger.store.iter().filter(|(key, _)| key[..] != *quorun_ledger::keys::COUNTERS));
                prop_assert!(same);
            }
            other => prop_assert!(false, "{other:?}"),
        }
    }
}
