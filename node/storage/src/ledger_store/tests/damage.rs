//! Tests of damage that happens while the ledger is open.

use std::io::Read;
use std::os::unix::fs::FileExt as _;

use super::*;

fn drain(mut reader: impl Read) -> io::Result<u64> {
    io::copy(&mut reader, &mut io::sink())
}

pub(super) fn flip(path: &Path, at: u64) {
    let file = fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
}

fn back_up(store: &LedgerStore) -> io::Result<u64> {
    let origin = Origin {
        cluster: String::new(),
        time_ms: 0,
        entries: 0,
        state_hash: StateHash::default(),
        program: String::new(),
    };
    drain(store.back_up(origin)?)
}

/// Returns an open ledger with one SSTable, in which a block is damaged that was not read yet.
fn damaged(data_dir: &Path) -> LedgerStore {
    with_snapshot(data_dir);
    let store = open(data_dir);
    let path = newest_table(data_dir);
    flip(&path, fs::metadata(&path).unwrap().len() / 2);
    assert_eq!(store.damage(), None);
    store
}

#[test]
fn scrub_notices_damage_in_every_part() {
    let dir = tempfile::tempdir().unwrap();
    with_snapshot(dir.path());
    let store = open(dir.path());
    let path = newest_table(dir.path());
    let length = fs::metadata(&path).unwrap().len();
    assert_eq!(drain(store.scrub().unwrap()).unwrap(), length);

    for at in (0..20)
        .chain((20..length).step_by(53))
        .chain(length - 25..length)
    {
        flip(&path, at);
        drain(store.scrub().unwrap()).unwrap_err();
        assert!(store.inner.damage.send_replace(None).is_some(), "byte {at}");
        flip(&path, at);
    }

    flip(&dir.path().join("ledger/manifest"), 20);
    drain(store.scrub().unwrap()).unwrap();
    assert_eq!(
        newest_table(dir.path()),
        path,
        "the manifest is written again"
    );

    // The open file is still intact, but the next start would miss it.
    fs::remove_file(path).unwrap();
    store.scrub().unwrap_err();
    assert!(store.damage().is_some());
    store.close();
}

#[test]
fn every_reader_records_damage_and_a_snapshot_repairs_it() {
    let readers: [fn(&LedgerStore); 5] = [
        |store| assert!(back_up(store).is_err()),
        |store| {
            let snapshot = store.current_snapshot().unwrap().unwrap();
            drain(snapshot.reader().unwrap()).unwrap_err();
        },
        |store| assert!(store.check().is_err()),
        |store| {
            let mut from = Vec::new();
            while let Ok(pair) = store.first(&from, &[keys::END]) {
                from = [&pair.unwrap().0[..], &[0]].concat();
            }
        },
        |store| {
            let large = (100..120).map(|number| submit(number, 30_000)).collect();
            store.apply(vec![entry(61, large)]).unwrap();
            store.build().unwrap();
            compact_fully(store);
        },
    ];

    let other = tempfile::tempdir().unwrap();
    with_snapshot(other.path());
    let intact = open(other.path());
    apply_rest(&intact, 61);
    for (number, read) in readers.into_iter().enumerate() {
        let dir = tempfile::tempdir().unwrap();
        let store = damaged(dir.path());
        read(&store);
        assert!(store.damage().is_some(), "reader {number}");
        assert_eq!(*store.failure().borrow(), None);
        store.copy().unwrap_err();
        store
            .current_snapshot()
            .unwrap()
            .unwrap()
            .reader()
            .unwrap_err();

        store.repair(&intact.copy().unwrap().0).unwrap();
        assert_eq!(store.damage(), None);
        assert_eq!(raw(&store), raw(&intact));
        back_up(&store).unwrap();
        store.close();
    }
    intact.close();
}

#[test]
fn failed_repair_leaves_the_files_as_they_were() {
    let dir = tempfile::tempdir().unwrap();
    let store = damaged(dir.path());
    let files = || {
        let entries = fs::read_dir(dir.path().join("ledger")).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        BTreeMap::from_iter(paths.map(|path| (path.clone(), fs::read(path).unwrap())))
    };
    let before = files();

    let equally_damaged = store.current_snapshot().unwrap().unwrap();
    store.check().unwrap_err();
    store.repair(&equally_damaged).unwrap_err();
    assert!(store.damage().is_some());
    store.close();
    assert!(files() == before);
}

#[test]
fn damage_in_replaced_files_is_not_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let store = damaged(dir.path());
    let late = store.scrub().unwrap();

    let other = tempfile::tempdir().unwrap();
    with_snapshot(other.path());
    let intact = open(other.path());
    store.install(&intact.copy().unwrap().0).unwrap();
    drain(late).unwrap_err();
    assert_eq!(store.damage(), None);
    store.close();
    intact.close();
}

#[test]
fn ledger_resumes_when_damage_has_passed() {
    let dir = tempfile::tempdir().unwrap();
    let (_, _, end) = with_snapshot(dir.path());
    let store = open(dir.path());
    let path = newest_table(dir.path());
    let middle = fs::metadata(&path).unwrap().len() / 2;

    // A flush that meets damage leaves its memtable frozen, beneath later changes.
    store.apply(vec![entry(61, vec![submit(61, 500)])]).unwrap();
    store.freeze(FlushReason::Memtable).unwrap();
    apply_rest(&store, 62);
    flip(&path, middle);
    drain(store.scrub().unwrap()).unwrap_err();
    store.verify_again().unwrap_err();

    flip(&path, middle);
    store.resume(store.verify_again().unwrap()).unwrap();
    assert_eq!(store.damage(), None);
    assert_eq!(store.copy().unwrap().1, end);
    assert!(store.check().unwrap());
    store.close();
}

#[test]
fn stand_in_resumes_only_at_the_position_of_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let (log, at_snapshot, end) = with_snapshot(dir.path());
    let store = LedgerStore::stand_in(dir.path(), LedgerMeta::default(), "EIO").unwrap();
    store.verify_again().unwrap_err();
    store.close();

    let meta = LedgerStore::stored_meta(dir.path(), log).unwrap();
    let store = LedgerStore::stand_in(dir.path(), meta, "EIO").unwrap();
    store.resume(store.verify_again().unwrap()).unwrap();
    assert_eq!(store.view().counters().unwrap().hash, at_snapshot);
    apply_rest(&store, 61);
    assert_eq!(store.copy().unwrap().1, end);
    store.close();
}
