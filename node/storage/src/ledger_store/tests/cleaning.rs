//! Tests of tiers of several SSTables, and of cleaning.

use std::io::Read as _;

use super::*;

const JOBS: u64 = 60;

/// Returns the source of a job. It does not compress, so a search finds it in the files.
fn source(number: u64) -> Vec<u8> {
    let mut source = vec![0; 6_000];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&number.to_be_bytes());
    hasher.finalize_xof().fill(&mut source);
    source
}

fn has_source(bytes: &[u8], number: u64) -> bool {
    let part = &source(number)[3_000..3_016];
    bytes.windows(part.len()).any(|window| window == part)
}

fn files(data_dir: &Path) -> Vec<u8> {
    let files = fs::read_dir(data_dir.join("ledger")).unwrap();
    let contents = files.map(|file| fs::read(file.unwrap().path()).unwrap());
    contents.flatten().collect()
}

/// A ledger with small SSTables, and the commands that it has applied.
struct Filled {
    store: LedgerStore,
    groups: Vec<Vec<Command>>,
}

impl Filled {
    /// Stores finished jobs in one tier.
    fn new(data_dir: &Path) -> Self {
        let store = open(data_dir);
        store.inner.table_bytes.store(32 << 10, Ordering::Relaxed);
        let groups = Vec::new();
        let mut filled = Self { store, groups };
        for numbers in [0..JOBS / 3, JOBS / 3..JOBS] {
            let finish = |number| {
                let mut submission = submit(number, 0);
                if let Command::Submit { spec, .. } = &mut submission {
                    spec.files[0].content = source(number).into();
                }
                [submission, Command::Cancel { job: job(number) }]
            };
            filled.apply(numbers.flat_map(finish).collect());
            filled.store.flush(0).unwrap();
        }
        compact_fully(&filled.store);
        filled
    }

    fn apply(&mut self, commands: Vec<Command>) {
        let entry = entry(self.groups.len() as u64, commands.clone());
        self.store.apply(vec![entry]).unwrap();
        self.groups.push(commands);
    }

    fn numbers(&self) -> Vec<u64> {
        self.store.inner.manifest.lock().tables.clone()
    }
}

#[test]
fn tier_of_several_sstables_is_read_like_one() {
    let dir = tempfile::tempdir().unwrap();
    let filled = Filled::new(dir.path());
    assert!(filled.numbers().len() > 5, "{:?}", filled.numbers());
    same(&filled.store, &reference(&filled.groups));
    filled.store.close();

    let store = open(dir.path());
    assert_eq!(store.tables().unwrap().tiers().count(), 1);
    assert_eq!(
        store.compact().unwrap(),
        compaction::CompactionResult::NotNeeded
    );
    same(&store, &reference(&filled.groups));
    assert!(store.check().unwrap());
    store.close();
}

#[test]
fn cleaning_rewrites_only_sstables_with_removed_records() {
    let dir = tempfile::tempdir().unwrap();
    let mut filled = Filled::new(dir.path());
    let before = filled.numbers();
    filled.apply(vec![Command::Purge { job: job(7) }]);
    filled.store.flush(0).unwrap();
    compact_fully(&filled.store);
    assert!(has_source(&files(dir.path()), 7));

    filled.store.clean(Urgency::Routine).unwrap();
    let files = files(dir.path());
    assert!(!has_source(&files, 7) && has_source(&files, 8));
    let cleaned = filled.numbers();
    let kept = before.iter().filter(|number| cleaned.contains(number));
    assert!(kept.count() > before.len() / 2, "{before:?} {cleaned:?}");
    same(&filled.store, &reference(&filled.groups));
    assert!(filled.store.check().unwrap());

    filled.store.clean(Urgency::Urgent).unwrap();
    assert_eq!(filled.numbers(), cleaned);
    filled.store.close();
}

#[test]
fn cleaning_after_one_removal_writes_a_small_part_of_the_ledger() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let groups = Vec::new();
    let mut filled = Filled { store, groups };
    for numbers in [0..100, 100..200] {
        let finish = |number| {
            let mut submission = submit(number, 0);
            if let Command::Submit { spec, .. } = &mut submission {
                let parts = (0..16).flat_map(|part| source(number * 16 + part));
                spec.files[0].content = Vec::from_iter(parts).into();
            }
            [submission, Command::Cancel { job: job(number) }]
        };
        filled.apply(numbers.flat_map(finish).collect());
        filled.store.flush(0).unwrap();
    }
    compact_fully(&filled.store);
    filled.store.clean(Urgency::Routine).unwrap();
    let before = filled.numbers();

    filled.apply(vec![Command::Purge { job: job(70) }]);
    filled.store.flush(0).unwrap();
    filled.store.clean(Urgency::Routine).unwrap();
    let tables = filled.store.tables().unwrap();
    let (mut whole, mut written) = (0, 0);
    for table in tables.list() {
        whole += table.bytes;
        written += u64::from(!before.contains(&table.number)) * table.bytes;
    }
    assert!(written > 0 && written < whole / 4, "{written} of {whole}");
    drop(tables);
    filled.store.close();
}

#[test]
fn backup_has_no_purged_job() {
    let dir = tempfile::tempdir().unwrap();
    let mut filled = Filled::new(dir.path());
    filled.apply(vec![Command::Purge { job: job(7) }]);

    let origin = Origin {
        cluster: String::new(),
        time_ms: 0,
        entries: 0,
        state_hash: StateHash::default(),
        program: String::new(),
    };
    let mut backup = Vec::new();
    let mut reader = filled.store.back_up(origin).unwrap();
    reader.read_to_end(&mut backup).unwrap();
    assert!(!has_source(&backup, 7) && has_source(&backup, 8));
    filled.store.close();
}
