//! Tests of the start after a crash, damage or a downgrade.

use super::super::sstable::SsTableWriter;
use super::*;

/// A crash while a snapshot is built leaves the old manifest.
#[test]
fn crash_during_snapshot_is_completed_from_log() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(dir.path());
    for index in 0..20 {
        let entries = vec![entry(index, vec![submit(index, 500)])];
        store.apply(entries).unwrap();
        if index == 9 {
            store.build().unwrap();
        }
    }
    let frozen = store.freeze(FlushReason::Snapshot).unwrap();
    for index in 20..30 {
        let entries = vec![entry(index, vec![submit(index, 500)])];
        store.apply(entries).unwrap();
    }
    let end = store.state();
    assert_eq!(
        frozen.memtable.len(),
        store
            .layers_of(|l| l.frozen.as_ref().unwrap().len())
            .unwrap()
    );
    copy_dir(dir.path(), copy.path());
    store.write_sstable(frozen).unwrap();
    assert_eq!(store.state(), end);
    assert!(store.check().unwrap());
    store.close();

    let log = LogRange {
        purged: Some(id(9)),
        last: Some(id(29)),
        voted: true,
    };
    let store = LedgerStore::open(copy.path(), Some(log)).unwrap();
    assert_eq!(store.state().0, Some(id(9)));
    for index in 10..30 {
        let entries = vec![entry(index, vec![submit(index, 500)])];
        store.apply(entries).unwrap();
    }
    assert_eq!(store.state(), end);
    assert!(store.check().unwrap());
    store.close();
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy_dir(&path, &target);
        } else {
            fs::copy(&path, target).unwrap();
        }
    }
}

#[test]
fn unflushed_entries_are_applied_again() {
    let dir = tempfile::tempdir().unwrap();
    let (log, at_snapshot, end) = with_snapshot(dir.path());
    for _ in 0..2 {
        let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
        assert_eq!(store.state(), (Some(id(60)), at_snapshot));
        store.check_not_ahead(log).unwrap();
        assert!(store.check().unwrap());
        apply_rest(&store, 61);
        assert_eq!(store.state().1, end);
        store.abandon();
    }
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    apply_rest(&store, 61);
    // After a clean shutdown no entry has to be applied again.
    store.close();
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    assert_eq!(store.state(), (Some(id(99)), end));
    store.check_not_ahead(log).unwrap();
    assert!(store.check().unwrap());
    store.close();
}

#[test]
fn damaged_or_insufficient_sstables_are_rejected() {
    type Damage = fn(&Path);
    let damages: [Damage; 5] = [
        |dir| fs::remove_dir_all(dir.join("ledger")).unwrap(),
        |dir| fs::remove_file(newest_table(dir)).unwrap(),
        |dir| {
            let table = fs::OpenOptions::new().write(true).open(newest_table(dir));
            table.unwrap().set_len(1_000).unwrap();
        },
        |dir| fs::write(newest_table(dir), b"").unwrap(),
        |dir| {
            let path = dir.join("ledger/manifest");
            let mut bytes = fs::read(&path).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(path, bytes).unwrap();
        },
    ];
    for damage in damages {
        let dir = tempfile::tempdir().unwrap();
        let (log, ..) = with_snapshot(dir.path());
        damage(dir.path());
        // The first attempt does not repair or remove anything.
        for _ in 0..2 {
            let error = LedgerStore::open(dir.path(), Some(log)).unwrap_err();
            assert!(matches!(error, Error::Damaged { .. }), "{error}");
            let text = error.to_string();
            assert!(text.contains("a node with a new id"), "{text}");
        }
    }
    // If the log has all entries, an empty directory is a valid start.
    let dir = tempfile::tempdir().unwrap();
    let (log, ..) = with_snapshot(dir.path());
    let all = LogRange {
        purged: None,
        ..log
    };
    fs::remove_dir_all(dir.path().join("ledger")).unwrap();
    let store = LedgerStore::open(dir.path(), Some(all)).unwrap();
    assert_eq!(store.state().0, None);
    store.close();
}

#[test]
fn damaged_sstable_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let (log, ..) = with_snapshot(dir.path());
    let path = newest_table(dir.path());
    let good = fs::read(&path).unwrap();
    for at in (0..good.len()).step_by(good.len() / 60 + 1) {
        let mut flipped = good.clone();
        flipped[at] ^= 0x10;
        fs::write(&path, &flipped).unwrap();
        // If the node starts nevertheless, the full check detects the damage.
        if let Ok(store) = LedgerStore::open(dir.path(), Some(log)) {
            let error = store.check().unwrap_err();
            assert!(error.to_string().contains("sorted run"), "{at}: {error}");
            store.close();
        }
    }
    fs::write(&path, &good).unwrap();
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    assert!(store.check().unwrap());
    store.close();
}

#[test]
fn log_older_than_ledger_is_rejected() {
    fn refused(store: &LedgerStore, last: Option<LogId>, voted: bool) -> bool {
        let purged = Some(id(40));
        let range = LogRange {
            purged,
            last,
            voted,
        };
        store.check_not_ahead(range).is_err()
    }
    let dir = tempfile::tempdir().unwrap();
    let (log, ..) = with_snapshot(dir.path());
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    assert!(!refused(&store, Some(id(60)), true));
    assert!(refused(&store, Some(id(59)), true));
    assert!(refused(&store, None, false));
    // Right after a snapshot was installed, the log may not have recorded it yet.
    let snapshot = store.current_snapshot().unwrap().unwrap();
    store.install(&snapshot).unwrap();
    store.abandon();
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    assert!(!refused(&store, Some(id(59)), true));
    assert!(refused(&store, None, false));
    store.build().unwrap();
    assert!(!refused(&store, Some(id(59)), true));
    // After the first SSTable of its own, the log must have all entries.
    apply_rest(&store, 61);
    store.build().unwrap();
    assert!(refused(&store, Some(id(59)), true));
    store.close();
}

#[test]
fn newer_format_is_rejected() {
    type Change = fn(&Path);
    let changes: [Change; 3] = [
        // The version of the ledger's rules.
        |dir| {
            let later = Counters {
                rules: 99,
                ..Counters::default()
            };
            let later = value_chunks::whole(keys::COUNTERS, &later.encode());
            let mut manifest = Manifest::read(dir).unwrap().unwrap();
            manifest.tables.push(100);
            let path = manifest::table_path(dir, 100);
            let mut table = SsTableWriter::create(&path).unwrap();
            table.add(keys::COUNTERS, &later).unwrap();
            table.finish(100, 0).unwrap();
            manifest.write(dir).unwrap();
        },
        |dir| {
            let path = dir.join("ledger/manifest");
            let mut bytes = fs::read(&path).unwrap();
            bytes[8] = 99;
            fs::write(path, bytes).unwrap();
        },
        |dir| {
            let path = newest_table(dir);
            let mut bytes = fs::read(&path).unwrap();
            bytes[8] = 99;
            fs::write(path, bytes).unwrap();
        },
    ];
    for change in changes {
        let dir = tempfile::tempdir().unwrap();
        let (log, ..) = with_snapshot(dir.path());
        change(dir.path());
        for _ in 0..2 {
            let error = LedgerStore::open(dir.path(), Some(log)).unwrap_err();
            assert!(matches!(error, Error::Newer { .. }), "{error}");
            assert!(error.to_string().contains("format 99"), "{error}");
        }
    }
}
