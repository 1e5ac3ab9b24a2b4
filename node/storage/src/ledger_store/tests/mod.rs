//! Tests of the ledger store, each in a temporary directory.

mod cleaning;
mod damage;
mod flush;
mod recovery;
mod salvage;
mod snapshots;

use std::fs;

use proptest::prelude::*;
use quorun_ledger::{Batch, Command, Counters, MemoryStore, Record as _, Store, Transaction, keys};
use quorun_model::{Content, JobId, JobSpec, Limits, SourceFile};

use super::sstable::RawPair;
use super::*;
use crate::entry::{Entry, Membership, Payload};
use crate::error::Error;
use crate::log_store::LogRange;

fn job(number: u64) -> JobId {
    let mut bytes = [0; 16];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    JobId::from_slice(&bytes).unwrap()
}

fn submit(number: u64, size: usize) -> Command {
    let byte = u8::try_from(number % 251).unwrap();
    Command::Submit {
        id: job(number),
        spec: JobSpec {
            language: "python".to_owned(),
            definition: None,
            files: vec![SourceFile {
                name: "main.py".to_owned(),
                content: vec![byte; size].into(),
                executable: false,
            }],
            entrypoint: "main.py".to_owned(),
            stdin: Content::default(),
            tests: Vec::new(),
            interactive: false,
            terminal: None,
            stop_on_failure: false,
            args: Vec::new(),
            env: BTreeMap::new(),
            limits: Limits {
                cpu_ms: 1,
                wall_ms: 1,
                memory_kb: 1,
                processes: 1,
                output_kb: 1,
                ..Limits::default()
            },
            labels: Vec::new(),
            isolation_key: None,
            owner: None,
            retention_ms: 0,
            max_attempts: 3,
            ..JobSpec::default()
        },
        key: None,
    }
}

fn batch(commands: Vec<Command>) -> Batch {
    Batch {
        time_ms: 1_000,
        stopwatch: None,
        eligible: std::collections::BTreeSet::new(),
        queue: None,
        commands,
    }
}

fn entry(index: u64, commands: Vec<Command>) -> Entry {
    Entry {
        id: id(index),
        payload: Payload::Batch(batch(commands).to_record().into()),
    }
}

fn membership_entry(index: u64) -> Entry {
    let member = v1::Member {
        id: 7,
        ..v1::Member::default()
    };
    Entry {
        id: id(index),
        payload: Payload::Membership(Membership {
            configs: vec![v1::VoterSet { nodes: vec![7] }],
            members: vec![member],
        }),
    }
}

fn open(data_dir: &Path) -> LedgerStore {
    LedgerStore::open(data_dir, None).unwrap()
}

/// Returns all pairs of all layers, without tombstones.
fn raw(store: &LedgerStore) -> Vec<RawPair> {
    store.layers_of(Layers::all).unwrap().unwrap()
}

/// Merges SSTables until there are few enough, even if a compaction thread does the same.
fn compact_fully(store: &LedgerStore) {
    while store.compact().unwrap() == compaction::CompactionResult::Merged {}
}

/// Returns the bytes in which a snapshot is sent.
fn sent(snapshot: LedgerSnapshot) -> Vec<u8> {
    let mut reader = snapshot.reader().unwrap();
    let mut bytes = Vec::new();
    assert_eq!(io::copy(&mut reader, &mut bytes).unwrap(), reader.length());
    bytes
}

/// Writes a snapshot to files, as a node does that receives it. The chunks end within the header too.
fn receive(bytes: &[u8], data_dir: &Path) -> io::Result<Received> {
    // Each has its own name, as in a node: the one before may be removed a moment later.
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let mut received =
        Received::at(snapshot_directory(data_dir).join(format!("{number}.receiving")));
    let (head, rest) = bytes.split_at(bytes.len().min(30));
    for chunk in head.chunks(3).chain(rest.chunks(10_000)) {
        io::Write::write_all(&mut received, chunk)?;
    }
    Ok(received)
}

/// Applies the same commands to a ledger in memory.
fn reference(groups: &[Vec<Command>]) -> MemoryStore {
    let mut store = MemoryStore::default();
    for commands in groups {
        let mut transaction = Transaction::begin(&store).unwrap();
        transaction.apply(batch(commands.clone())).unwrap();
        let writes = transaction.finish().unwrap();
        store.commit(writes);
    }
    store
}

fn same(store: &LedgerStore, reference: &MemoryStore) {
    let end = [keys::END];
    let (mut from, mut count) = (Vec::new(), 0);
    while let Some((key, value)) = store.first(&from, &end).unwrap() {
        assert_eq!(
            reference.get(&key).unwrap(),
            Some(value),
            "{}",
            key.escape_ascii()
        );
        from = key.to_vec();
        from.push(0);
        count += 1;
    }
    assert_eq!(count, reference.iter().count());
    let mut to = end.to_vec();
    while let Some((key, value)) = store.last(&[], &to).unwrap() {
        assert_eq!(reference.get(&key).unwrap(), Some(value));
        to = key.to_vec();
        count -= 1;
    }
    assert_eq!(count, 0);
    assert_eq!(
        store.state().1,
        View::new(reference).counters().unwrap().hash
    );
}

#[test]
fn records_of_all_sizes_match_memory_store() {
    let dir = tempfile::tempdir().unwrap();
    let mut groups: Vec<Vec<Command>> = [10, 8_000, 8_192, 8_193, 100_000, 1 << 20]
        .into_iter()
        .zip(0..)
        .map(|(size, number)| vec![submit(number, size)])
        .collect();
    groups.extend((0..6).map(|number| vec![Command::Cancel { job: job(number) }]));
    groups.push(vec![Command::Expire {
        limit: 3,
        keep_bytes: 0,
    }]);
    let mut store = open(dir.path());
    for (index, commands) in (0..).zip(&groups) {
        let (replies, _) = store.apply(vec![entry(index, commands.clone())]).unwrap();
        assert_eq!(replies[0].len(), 1);
        let done = usize::try_from(index).unwrap() + 1;
        same(&store, &reference(&groups[..done]));
    }
    let left = raw(&store)
        .iter()
        .filter(|(key, _)| key.starts_with(b"zc"))
        .count();
    store.close();

    store = open(dir.path());
    same(&store, &reference(&groups));
    assert_eq!(store.state().0, Some(id(12)));
    // Three of the six jobs have expired, and the chunks of their sources are removed.
    assert_eq!(
        left,
        (8_193_usize.div_ceil(8_192)) + 100_000_usize.div_ceil(8_192) + 129
    );
    store.close();
}

#[test]
fn grouped_entries_get_separate_replies() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let entries = vec![
        entry(0, vec![submit(1, 10), submit(2, 10)]),
        membership_entry(1),
        entry(2, vec![]),
        entry(3, vec![submit(1, 10)]),
    ];
    let (replies, events) = store.apply(entries).unwrap();
    let counts: Vec<_> = replies.iter().map(Vec::len).collect();
    assert_eq!((counts, events.len()), (vec![2, 0, 0, 1], 2));
    let meta = store.meta();
    assert_eq!(meta.applied, Some(id(3)));
    assert_eq!(meta.membership_id, Some(id(1)));
    assert_eq!(store.members(), BTreeMap::from([(7, Member::default())]));
    store.close();

    let store = open(dir.path());
    assert_eq!(store.meta(), meta);
    store.close();
}

/// Computes the state hash from the records.
fn hash_of(store: &LedgerStore) -> StateHash {
    let mut hash = StateHash::default();
    let mut from = Vec::new();
    while let Some((key, value)) = store.first(&from, &[keys::END]).unwrap() {
        if *key != *keys::COUNTERS {
            hash.add(&key, &value);
        }
        from = key.to_vec();
        from.push(0);
    }
    hash
}

#[derive(Clone, Debug)]
enum Step {
    Submit(usize),
    Cancel(u64),
    Expire(u32),
    Order(u32),
    Oldest(u32),
    Build,
    Merge,
    Open,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => prop_oneof![Just(10_usize), Just(300), Just(9_000), Just(40_000)].prop_map(Step::Submit),
        6 => (0..40_u64).prop_map(Step::Cancel),
        3 => (1..6_u32).prop_map(Step::Expire),
        2 => (1..12_u32).prop_map(Step::Order),
        3 => (1..6_u32).prop_map(Step::Oldest),
        3 => Just(Step::Build),
        2 => Just(Step::Merge),
        1 => Just(Step::Open),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// All layers together hold the same records as a ledger in memory.
    #[test]
    fn layers_match_memory_store(steps in prop::collection::vec(step(), 1..60)) {
        let dir = tempfile::tempdir().unwrap();
        let mut store = open(dir.path());
        let (mut groups, mut index, mut number) = (Vec::new(), 0, 0);
        for step in steps {
            let command = match step {
                Step::Submit(size) => {
                    number += 1;
                    submit(number, size)
                }
                Step::Cancel(number) => Command::Cancel { job: job(number) },
                Step::Expire(limit) => Command::Expire { limit, keep_bytes: 0 },
                Step::Order(limit) => Command::OrderByAge { limit },
                Step::Oldest(limit) => Command::ExpireOldest {
                    limit, finished_ms: u64::MAX, keep_bytes: 0,
                },
                Step::Build => {
                    store.build().unwrap();
                    continue;
                }
                Step::Merge => {
                    compact_fully(&store);
                    continue;
                }
                Step::Open => {
                    store.close();
                    store = open(dir.path());
                    continue;
                }
            };
            store.apply(vec![entry(index, vec![command.clone()])]).unwrap();
            index += 1;
            groups.push(vec![command]);
        }
        let reference = reference(&groups);
        same(&store, &reference);
        prop_assert!(store.check().unwrap());
        store.build().unwrap();
        compact_fully(&store);
        same(&store, &reference);
        store.close();
        store = open(dir.path());
        same(&store, &reference);
        prop_assert!(store.check().unwrap());
        store.close();
    }
}

#[test]
fn removed_records_free_disk_space() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = || -> u64 {
        let files = fs::read_dir(dir.path().join("ledger")).unwrap();
        let tables = files.filter_map(|entry| {
            let path = entry.unwrap().path();
            (path.extension().is_some_and(|ext| ext == "run"))
                .then(|| fs::metadata(path).unwrap().len())
        });
        tables.sum()
    };
    let (mut index, mut sizes) = (0, Vec::new());
    for round in 0..12 {
        let mut commands = Vec::new();
        for number in round * 50..(round + 1) * 50 {
            commands.push(submit(number, 5_000));
            commands.push(Command::Cancel { job: job(number) });
        }
        // Keep the jobs of two rounds.
        if round >= 2 {
            commands.push(Command::Expire {
                limit: 50,
                keep_bytes: 0,
            });
        }
        store.apply(vec![entry(index, commands)]).unwrap();
        index += 1;
        store.build().unwrap();
        compact_fully(&store);
        sizes.push(bytes());
    }
    let most = sizes[4..].iter().max().unwrap();
    assert!(*most <= 2 * sizes[1], "{sizes:?}");
    // If no job is left, all space is returned.
    let commands = vec![Command::Expire {
        limit: 1_000,
        keep_bytes: 0,
    }];
    store.apply(vec![entry(index, commands)]).unwrap();
    store.build().unwrap();
    compact_fully(&store);
    assert!(bytes() < sizes[0] / 4, "{} of {sizes:?}", bytes());
    store.close();
}

fn id(index: u64) -> LogId {
    LogId { term: 1, index }
}

/// Creates a ledger of 100 jobs and crashes. Entry 60 is the last one in a snapshot. Returns the
/// range of a log that was purged up to entry 40, and the state hashes at the snapshot and at the
/// end.
fn with_snapshot(data_dir: &Path) -> (LogRange, StateHash, StateHash) {
    let store = open(data_dir);
    let mut at_snapshot = StateHash::default();
    for index in 0..100 {
        let size = if index % 10 == 0 { 30_000 } else { 500 };
        let entries = vec![entry(index, vec![submit(index, size)])];
        store.apply(entries).unwrap();
        if index == 60 {
            store.build().unwrap();
            at_snapshot = store.state().1;
        }
    }
    let end = store.state().1;
    store.abandon();
    let log = LogRange {
        purged: Some(id(40)),
        last: Some(id(99)),
        voted: true,
    };
    (log, at_snapshot, end)
}

fn newest_table(data_dir: &Path) -> PathBuf {
    let manifest = Manifest::read(data_dir).unwrap().unwrap();
    manifest::table_path(data_dir, *manifest.tables.last().unwrap())
}

fn apply_rest(store: &LedgerStore, from: u64) {
    for index in from..100 {
        let size = if index % 10 == 0 { 30_000 } else { 500 };
        let entries = vec![entry(index, vec![submit(index, size)])];
        store.apply(entries).unwrap();
    }
}
