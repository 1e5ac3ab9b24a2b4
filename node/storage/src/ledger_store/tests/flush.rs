//! Tests of writing the memtable as an SSTable.

use std::thread::{Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use super::super::flush::{FLUSH_BYTES, MAX_UNFLUSHED};
use super::super::memtable::Memtable;
use super::super::verify::MemtableVerifier;
use super::*;

/// Starts work on a thread, and returns when it waits for a lock.
///
/// # Panics
/// Panics if the work ends without waiting.
fn spawn_until_blocked<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> ScopedJoinHandle<'scope, T> {
    let (sender, receiver) = std::sync::mpsc::channel();
    let thread = scope.spawn(move || {
        let own = fs::canonicalize("/proc/thread-self").unwrap();
        sender.send(own.join("stat")).unwrap();
        work()
    });
    let stat = receiver.recv().unwrap();
    let deadline = Instant::now() + Duration::from_secs(120);
    // A thread that computes or waits for a processor or a disk has another state.
    while !fs::read_to_string(&stat).is_ok_and(|stat| stat.contains(") S ")) {
        assert!(!thread.is_finished(), "the work was not blocked");
        assert!(Instant::now() < deadline, "the work neither waits nor ends");
        std::thread::sleep(Duration::from_millis(1));
    }
    thread
}

#[test]
fn flush_rejects_damaged_memtable() {
    let dir = tempfile::tempdir().unwrap();
    let (log, ..) = with_snapshot(dir.path());
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    apply_rest(&store, 61);
    let (tables, hash) = store.to_check().unwrap();
    let take = || {
        std::mem::take(
            &mut store
                .inner
                .current
                .write()
                .layers
                .as_mut()
                .unwrap()
                .memtable,
        )
    };
    let mut memtable = take();
    let changed = |memtable: &Memtable, what: &str| {
        let hash = MemtableVerifier::of(memtable, &tables, hash);
        assert!(hash.is_err(), "{what}");
        hash.unwrap_err().to_string()
    };
    let pairs: Vec<_> = memtable
        .iter()
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect();
    for (key, good) in &pairs {
        let mut flipped = good.to_vec();
        let middle = flipped.len() / 2;
        flipped[middle] ^= 4;
        memtable.insert(key, flipped);
        let error = changed(&memtable, "a flipped bit");
        assert!(error.contains("checksum"), "{error}");
        // Remove the value, or replace it with another valid one.
        if **key != *keys::COUNTERS && !value_chunks::is_tombstone(good) {
            memtable.forget(key);
            changed(&memtable, "a missing value");
            if !key.starts_with(b"zc") {
                memtable.insert(key, value_chunks::whole(key, b"another"));
                changed(&memtable, "another value");
            }
        }
        memtable.insert(key, good);
    }
    assert_eq!(
        MemtableVerifier::of(&memtable, &tables, hash).unwrap(),
        store.state().1
    );
    let key = keys::job(job(80));
    memtable.insert(key.as_slice(), value_chunks::whole(&key, b"another"));
    store
        .inner
        .current
        .write()
        .layers
        .as_mut()
        .unwrap()
        .memtable = memtable;
    store.build().unwrap_err();
    store.close();
    // The damaged memtable did not reach the disk.
    let store = LedgerStore::open(dir.path(), Some(log)).unwrap();
    assert_eq!(store.state().0, Some(id(60)));
    store.close();
}

#[test]
fn full_memtable_blocks_writes_until_flush() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let large = |index: u64, count| {
        let commands = (0..count).map(|n| submit(index * 100 + n, 1 << 20));
        store.apply(vec![entry(index, commands.collect())])
    };
    large(0, 1).unwrap();
    let only_one = store.inner.flushing.lock();
    let frozen = store.freeze(FlushReason::Memtable).unwrap();
    let enough = (MAX_UNFLUSHED * FLUSH_BYTES) >> 20;
    large(1, enough).unwrap();
    std::thread::scope(|scope| {
        // Dropped here even after a panic, or the scope would wait for ever.
        let only_one = only_one;
        let waiting = spawn_until_blocked(scope, || large(2, 1));
        assert_eq!(store.state().0, Some(id(1)));
        store.write_sstable(frozen).unwrap();
        drop(only_one);
        waiting.join().unwrap().unwrap();
    });
    assert_eq!(store.state().0, Some(id(2)));
    // A frozen memtable that is never written, as after a failure: no more entries are applied once
    // the current one is too large.
    drop(store.freeze(FlushReason::Memtable).unwrap());
    large(3, enough).unwrap();
    large(4, 1).unwrap_err();
    store.close();
    let store = open(dir.path());
    assert_eq!(store.state().0, Some(id(1)), "what the SSTables hold");
    store.close();
}

#[test]
fn flush_outlasts_a_directory_that_goes_after_its_check() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.apply(vec![entry(0, vec![submit(0, 100)])]).unwrap();
    let directory = dir.path().join("ledger");
    let away = dir.path().join("away");

    fs::rename(&directory, &away).unwrap();
    std::thread::scope(|scope| {
        let flush = spawn_until_blocked(scope, || store.flush(0));
        fs::rename(&away, &directory).unwrap();
        flush.join().unwrap().unwrap();
    });

    store.abandon();
    let store = open(dir.path());
    assert_eq!(store.state().0, Some(id(0)));
    store.close();
}

/// Shutdown aborts the writing of an SSTable. The log still has its entries.
#[test]
fn close_aborts_flush() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    for index in 0..2 {
        let commands = (0..300).map(|n| submit(index * 1_000 + n, 5_000)).collect();
        store.apply(vec![entry(index, commands)]).unwrap();
        if index == 0 {
            // Unlike `flush`, this starts no compaction, which would compete for the locks.
            store.flush_locked(FlushReason::Memtable).unwrap();
        }
    }
    let files = || fs::read_dir(dir.path().join("ledger")).unwrap().count();
    let before = files();
    std::thread::scope(|scope| {
        // The flush needs the manifest just before it writes its first pair.
        let manifest = store.inner.manifest.lock();
        let flush = spawn_until_blocked(scope, || store.flush(0));
        assert_eq!(
            store.layers_of(|layers| layers.frozen.is_some()),
            Some(true)
        );
        spawn_until_blocked(scope, || store.close());
        assert!(store.is_closed());
        drop(manifest);
        flush.join().unwrap().unwrap_err();
    });
    assert_eq!(files(), before, "the SSTable was written to its end");
    let left = open(dir.path());
    assert_eq!(left.state().0, Some(id(0)));
    assert!(left.check().unwrap());
    left.close();
}

/// Writes during the writing of an SSTable wait at most for its completion.
#[tokio::test]
async fn large_memtable_is_flushed_during_writes() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let keeping = tokio::spawn(store.clone().flush_when_full());
    let mut groups = Vec::new();
    for index in 0..60 {
        let commands: Vec<_> = (0..20).map(|n| submit(index * 20 + n, 100_000)).collect();
        let (applying, entries) = (store.clone(), vec![entry(index, commands.clone())]);
        let applied = tokio::task::spawn_blocking(move || applying.apply(entries).map(drop));
        applied.await.unwrap().unwrap();
        groups.push(commands);
        let in_memory = store.layers_of(|layers| layers.memtable.bytes()).unwrap();
        assert!(
            in_memory < MAX_UNFLUSHED * FLUSH_BYTES + (3 << 20),
            "{in_memory}"
        );
    }
    same(&store, &reference(&groups));
    let covered = store.current_snapshot().unwrap().unwrap().meta.applied;
    assert!(covered.is_some(), "nothing has become a run");
    store.abandon();
    keeping.await.unwrap();
    let store = open(dir.path());
    assert_eq!(store.state().0, covered);
    assert!(store.check().unwrap());
    store.close();
}
