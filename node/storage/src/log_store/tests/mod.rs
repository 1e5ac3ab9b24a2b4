//! Tests of the log with a real sled database, each in a temporary directory.

mod ahead;
mod damage;
mod page_tables;
#[cfg(feature = "simulation")]
mod power;
mod renewal;

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::memory::MAX_TAIL_BYTES;
use super::*;
use crate::entry::Payload;

const HERE: ClusterId = ClusterId([5; 16]);

fn location(data_dir: &Path) -> Location {
    Location {
        data_dir: data_dir.to_owned(),
        cluster: HERE,
        node: 1,
    }
}

fn open(data_dir: &Path) -> LogStore {
    LogStore::open(&location(data_dir)).unwrap()
}

fn id(term: u64, index: u64) -> LogId {
    LogId { term, index }
}

fn entry(term: u64, index: u64, size: usize) -> Entry {
    let byte = u8::try_from(index % 251).unwrap();
    Entry {
        id: id(term, index),
        payload: Payload::Batch(vec![byte; size].into()),
    }
}

fn vote(term: u64, node: NodeId) -> Vote {
    Vote {
        term,
        node,
        committed: false,
    }
}

/// Appends entries and returns when they are on disk.
async fn try_append(log: &LogStore, entries: Vec<Entry>) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    log.append(
        entries,
        Box::new(move |result| sender.send(result).unwrap()),
    )?;
    receiver.await.unwrap()
}

async fn append(log: &LogStore, entries: Vec<Entry>) {
    try_append(log, entries).await.unwrap();
}

async fn read(log: &LogStore, range: impl RangeBounds<u64>) -> Vec<Entry> {
    log.read(range, usize::MAX).await.unwrap()
}

async fn all(log: &LogStore) -> Vec<Entry> {
    read(log, ..).await
}

/// Returns when all operations so far are on disk.
async fn barrier(log: &LogStore) {
    let vote = log.vote().unwrap_or_else(|| vote(0, 1));
    log.save_vote(vote).await.unwrap();
}

fn no_blobs(data_dir: &Path) {
    let blobs = data_dir.join("log").join("blobs");
    assert_eq!(
        fs::read_dir(blobs).unwrap().count(),
        0,
        "sled has made blob files"
    );
}

#[tokio::test]
async fn written_entries_survive_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let vote = Vote {
        committed: true,
        ..vote(4, 2)
    };
    let entries: Vec<_> = (0..500).map(|index| entry(4, index, 300)).collect();
    let log = open(dir.path());
    log.save_vote(vote).await.unwrap();
    for part in entries.chunks(7) {
        append(&log, part.to_vec()).await;
    }
    log.set_committed(Some(id(4, 450))).unwrap();
    log.close();

    let log = open(dir.path());
    assert_eq!(log.vote(), Some(vote));
    assert_eq!(log.committed(), Some(id(4, 450)));
    assert_eq!(all(&log).await, entries);
    let some = read(&log, 123..=130).await;
    assert_eq!(some, entries[123..=130]);
    append(&log, vec![entry(5, 500, 1)]).await;
    assert_eq!(all(&log).await.len(), 501);
    assert_eq!(*log.durable().borrow(), 501);
    log.close();
    no_blobs(dir.path());
}

#[tokio::test]
async fn large_entries_are_split_and_joined() {
    let dir = tempfile::tempdir().unwrap();
    let sizes = [10, 1 << 20, 0, 8_000, 8_200, 3 << 20, 20, 16 << 10, 100_000];
    let entries: Vec<_> = (0..)
        .zip(sizes)
        .map(|(index, size)| entry(1, index, size))
        .collect();
    let log = open(dir.path());
    append(&log, entries.clone()).await;
    log.close();

    let log = open(dir.path());
    assert_eq!(all(&log).await, entries);
    for (_, value) in log
        .shared
        .disk()
        .unwrap()
        .scan_prefix(&[])
        .map(Result::unwrap)
    {
        assert!(value.len() <= 16 << 10, "a value of {} bytes", value.len());
    }
    log.close();
    no_blobs(dir.path());
}

#[tokio::test]
async fn limited_read_returns_at_least_one_entry() {
    let dir = tempfile::tempdir().unwrap();
    let entries: Vec<_> = (0..10).map(|index| entry(1, index, 600 << 10)).collect();
    let mut log = open(dir.path());
    append(&log, entries.clone()).await;
    for _ in 0..2 {
        let read = log.read(2..10, READ_LIMIT).await.unwrap();
        assert!((1..8).contains(&read.len()), "{}", read.len());
        assert_eq!(read, entries[2..2 + read.len()]);
        // Read from disk the second time.
        log.close();
        log = open(dir.path());
    }
    log.close();
}

#[tokio::test]
async fn reads_combine_disk_and_memory() {
    let dir = tempfile::tempdir().unwrap();
    let entries: Vec<_> = (0..40).map(|index| entry(1, index, 5_000)).collect();
    let log = open(dir.path());
    append(&log, entries[..30].to_vec()).await;
    log.close();
    let log = open(dir.path());
    append(&log, entries[30..].to_vec()).await;
    assert_eq!(log.shared.inner.lock().tail_first(), 30);
    assert_eq!(all(&log).await, entries);
    assert_eq!(read(&log, 28..33).await, entries[28..33]);
    assert_eq!(read(&log, 5..6).await, entries[5..6]);
    log.close();
}

#[tokio::test]
async fn tail_in_memory_is_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    let entries: Vec<_> = (0..48).map(|index| entry(1, index, 1 << 20)).collect();
    for entry in &entries {
        append(&log, vec![entry.clone()]).await;
    }
    // Entries stay in memory until the database has them, which follows the log.
    let is_bounded = async {
        while log.shared.inner.lock().tail_bytes > MAX_TAIL_BYTES {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(60), is_bounded);
    waited.await.expect("a bounded tail");
    assert_eq!(all(&log).await, entries);
    log.close();
    no_blobs(dir.path());
}

#[tokio::test]
async fn truncation_survives_reopening() {
    // Cut everything, inside of a record, at a large entry, and among entries that are not packed
    // yet.
    for cut in [
        None,
        Some(0),
        Some(9),
        Some(17),
        Some(20),
        Some(21),
        Some(38),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let log = open(dir.path());
        append(&log, (0..20).map(|index| entry(1, index, 700)).collect()).await;
        append(&log, vec![entry(1, 20, 30_000)]).await;
        append(&log, (21..40).map(|index| entry(1, index, 10)).collect()).await;

        log.truncate_after(cut.map(|cut| id(1, cut))).unwrap();
        let next = cut.map_or(0, |cut| cut + 1);
        assert_eq!(
            *log.durable().borrow(),
            next,
            "what was there is not what comes"
        );
        let more: Vec<_> = (next..next + 5)
            .map(|index| entry(2, index, 9_000))
            .collect();
        append(&log, more.clone()).await;
        let before = all(&log).await;
        assert_eq!(before.len() as u64, next + 5);
        assert_eq!(before[usize::try_from(next).unwrap()..], more);
        log.close();

        let log = open(dir.path());
        assert_eq!(all(&log).await, before, "cut at {cut:?}");
        assert_eq!(log.range().last, Some(id(2, next + 4)));
        log.close();
    }
}

#[tokio::test]
async fn queued_operations_are_written_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    // Do not wait for any operation, so that the writer takes many of them at once.
    for round in 0..50_u64 {
        let first = round * 10;
        let noop = || Box::new(|_| ());
        let entries: Vec<_> = (first..first + 20)
            .map(|i| entry(round + 1, i, 500))
            .collect();
        log.append(entries, noop()).unwrap();
        log.truncate_after(Some(id(round + 1, first + 9))).unwrap();
        if round % 7 == 3 {
            log.purge(id(round, first - 5)).unwrap();
        }
    }
    barrier(&log).await;
    let before = all(&log).await;
    let state = log.range();
    log.close();

    let log = open(dir.path());
    assert_eq!(all(&log).await, before);
    assert_eq!(log.range(), state);
    assert_eq!(state.last, Some(id(50, 499)));
    assert_eq!(state.purged, Some(id(45, 445)));
    log.close();
}

#[tokio::test]
async fn purge_removes_entries_and_keeps_position() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(
        &log,
        (0..3_000).map(|index| entry(1, index, 5_000)).collect(),
    )
    .await;
    log.purge(id(1, 2_500)).unwrap();
    assert_eq!(all(&log).await.len(), 499);
    barrier(&log).await;
    log.close();

    let log = open(dir.path());
    let state = log.range();
    assert_eq!(state.purged, Some(id(1, 2_500)));
    assert_eq!(all(&log).await[0].id, id(1, 2_501));
    // Purge beyond the end, as after a snapshot from the leader.
    log.purge(id(3, 9_000)).unwrap();
    append(&log, vec![entry(3, 9_001, 10)]).await;
    log.close();

    let log = open(dir.path());
    let state = log.range();
    assert_eq!(state.purged, Some(id(3, 9_000)));
    assert_eq!(all(&log).await, [entry(3, 9_001, 10)]);
    log.close();
}

#[tokio::test]
async fn only_covered_entries_are_purged() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path());
    let (ledger, covered) = watch::channel(2);
    log.keep_until(covered);
    append(&log, (0..4).map(|index| entry(1, index, 10)).collect()).await;
    log.purge(id(1, 1)).unwrap();
    log.purge(id(1, 2)).unwrap_err();
    assert_eq!(all(&log).await.len(), 2);
    ledger.send_replace(3);
    log.purge(id(1, 2)).unwrap();
    assert_eq!(all(&log).await.len(), 1);
    log.close();
}

#[tokio::test]
async fn surplus_entries_are_the_oldest() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    for index in 0..10 {
        append(&log, vec![entry(1, index, 100 << 10)]).await;
    }
    barrier(&log).await;
    // Each entry takes 13 parts of 8 KiB.
    let part = 13 * (8 << 10);
    // The last ones reach the database when it has synced those before.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while log.surplus(9, 10 * part - 1).is_none() {
        assert!(std::time::Instant::now() < deadline, "entries are missing");
        tokio::task::yield_now().await;
    }
    assert_eq!(log.surplus(9, 10 * part), None);
    assert_eq!(log.surplus(9, 10 * part - 1), Some(0));
    assert_eq!(log.surplus(9, 3 * part), Some(6));
    assert_eq!(log.surplus(5, 3 * part), Some(2), "up to the sixth");
    assert_eq!(log.surplus(9, 0), Some(9));
    log.purge(id(1, 6)).unwrap();
    assert_eq!(log.surplus(9, 3 * part), None, "it has gone");
    assert_eq!(log.surplus(9, 2 * part), Some(7));
    log.close();
}

#[tokio::test]
async fn removal_resumes_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(
        &log,
        (0..4_000).map(|index| entry(1, index, 5_000)).collect(),
    )
    .await;
    log.purge(id(1, 3_999)).unwrap();
    // Close right after the purge, while most keys are still there.
    log.close();
    let log = open(dir.path());
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    let disk = log.shared.disk().unwrap();
    while disk.scan_prefix(&[record::TABLE]).next().is_some() {
        assert!(std::time::Instant::now() < deadline, "keys are left");
        tokio::task::yield_now().await;
    }
    drop(disk);
    log.close();
}

#[tokio::test]
async fn gap_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0, 1)]).await;
    let hole = log.append(vec![entry(1, 2, 1)], Box::new(|_| ()));
    assert!(hole.unwrap_err().to_string().contains("entry 2"));
    log.close();
}

#[tokio::test]
async fn other_node_or_cluster_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).close();
    for other in [
        Location {
            node: 2,
            ..location(dir.path())
        },
        Location {
            cluster: ClusterId([6; 16]),
            ..location(dir.path())
        },
    ] {
        let error = LogStore::open(&other).unwrap_err();
        assert!(matches!(error, Error::Foreign { .. }), "{error}");
        assert!(
            error
                .to_string()
                .contains("belongs to node 1 of cluster 0505"),
            "{error}"
        );
    }
    open(dir.path()).close();
}

#[tokio::test]
async fn closed_log_fails_instead_of_hanging() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0, 10)]).await;
    log.close();
    log.save_vote(vote(1, 1)).await.unwrap_err();
    try_append(&log, vec![entry(1, 1, 10)]).await.unwrap_err();
}

#[tokio::test]
async fn write_failure_is_permanent() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0, 10)]).await;
    let disk = log.shared.disk.write().take();
    try_append(&log, vec![entry(1, 1, 10)]).await.unwrap_err();
    assert!(log.failure().borrow().is_some());
    assert_eq!(*log.durable().borrow(), 1);
    // The cause of the failure is gone, but the disk no longer matches the state of the writer.
    *log.shared.disk.write() = disk;
    log.save_vote(vote(9, 1)).await.unwrap_err();
    try_append(&log, vec![entry(1, 2, 10)]).await.unwrap_err();
    log.close();
    let log = open(dir.path());
    assert_eq!(all(&log).await, [entry(1, 0, 10)]);
    assert_eq!(log.vote(), None);
    log.close();
}

#[tokio::test]
async fn log_in_use_is_not_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    append(&log, vec![entry(1, 0, 10)]).await;
    let error = LogStore::open(&location(dir.path())).unwrap_err();
    assert!(matches!(error, Error::Failed(_)), "{error}");
    assert!(error.to_string().contains("another process"), "{error}");
    log.close();
}
