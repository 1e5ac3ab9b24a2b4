//! Tests of starts that repeat changes from the write-ahead files.

use std::os::unix::fs::FileExt as _;

use quorun_proto::v1::Term;

use super::damage::{copy_directory, refused};
use super::*;

const FILES: [&str; 2] = ["log/write-ahead.0", "log/write-ahead.1"];

/// A directory after a power failure that has undone everything that was written to the database.
struct Failed {
    dir: tempfile::TempDir,
    /// Entries that were acknowledged.
    entries: Vec<Entry>,
    terms: Vec<Term>,
    /// Watermark as it was before the last change.
    older_mark: Vec<u8>,
    /// Position behind the last record.
    end: u64,
}

impl Failed {
    async fn new() -> Self {
        let running = tempfile::tempdir().unwrap();
        let dir = tempfile::tempdir().unwrap();
        open(running.path()).close();
        let log = open(running.path());
        copy_directory(running.path(), dir.path());
        log.save_vote(vote(3, 1)).await.unwrap();
        append(&log, (0..20).map(|i| entry(3, i, 900)).collect()).await;
        append(&log, vec![entry(3, 20, 200_000)]).await; // reaches the database
        log.truncate_after(Some(id(3, 14))).unwrap();
        append(&log, (15..30).map(|i| entry(4, i, 50)).collect()).await;
        let (first, second) = (id(1, 0), id(3, 2));
        let leaders = [first, second].map(|id| Term {
            term: id.term,
            first_index: id.index,
            ..Term::default()
        });
        log.history().adopt(leaders.to_vec(), id(3, 4));
        log.purge(id(3, 4)).unwrap();
        log.set_committed(Some(id(3, 9))).unwrap();
        log.save_vote(vote(5, 2)).await.unwrap();
        let older_mark = fs::read(running.path().join("log.watermark")).unwrap();
        append(&log, vec![entry(4, 30, 2_000)]).await;
        let entries = all(&log).await;
        let terms = log.history().terms();
        assert!(terms.len() > 2, "{terms:?}");
        for name in FILES.into_iter().chain(["log.watermark"]) {
            fs::copy(running.path().join(name), dir.path().join(name)).unwrap();
        }
        log.close();
        let content = fs::read(dir.path().join(FILES[0])).unwrap();
        let end = content.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        Self {
            dir,
            entries,
            terms,
            older_mark,
            end: end as u64,
        }
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn change_byte(&self, at: u64) {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(self.path().join(FILES[0]))
            .unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 0x20], at).unwrap();
    }
}

#[tokio::test]
async fn changes_that_database_lost_are_repeated() {
    let first = |term: &Term| (term.term, term.first_index);
    let failed = Failed::new().await;
    for _ in 0..2 {
        let log = open(failed.path());
        assert_eq!(all(&log).await, failed.entries);
        assert_eq!(log.vote(), Some(vote(5, 2)));
        assert_eq!(log.committed(), Some(id(3, 9)));
        assert_eq!(log.range().purged, Some(id(3, 4)));
        let terms = log.history().terms();
        assert!(terms.iter().map(first).eq(failed.terms.iter().map(first)));
        log.close();
    }
    let log = open(failed.path());
    append(&log, vec![entry(6, 31, 10)]).await;
    assert_eq!(all(&log).await.len(), failed.entries.len() + 1);
    log.close();
}

#[tokio::test]
async fn torn_last_record_is_dropped() {
    let failed = Failed::new().await;
    // A power failure may leave the older watermark, which does not cover the last change.
    fs::write(failed.path().join("log.watermark"), &failed.older_mark).unwrap();
    failed.change_byte(failed.end - 700);
    let log = open(failed.path());
    let (_, others) = failed.entries.split_last().unwrap();
    assert_eq!(all(&log).await, others);
    append(&log, vec![entry(6, 30, 10)]).await;
    log.close();
    let log = open(failed.path());
    assert_eq!(all(&log).await.last(), Some(&entry(6, 30, 10)));
    log.close();
}

#[tokio::test]
async fn damaged_record_is_detected() {
    let failed = Failed::new().await;
    // The watermark covers the last record, so a power failure cannot have torn it.
    failed.change_byte(failed.end - 700);
    refused(failed.path(), "the last record");
    failed.change_byte(failed.end - 700);

    // A later record proves that the damaged one was on disk.
    fs::write(failed.path().join("log.watermark"), &failed.older_mark).unwrap();
    failed.change_byte(70);
    let error = LogStore::open(&location(failed.path())).unwrap_err();
    let text = error.to_string();
    assert!(matches!(error, Error::Damaged { .. }), "{text}");
    assert!(text.contains("missing or damaged"), "{text}");
    failed.change_byte(70);

    let log = open(failed.path());
    assert_eq!(all(&log).await, failed.entries);
    log.close();
}

#[tokio::test]
async fn missing_or_short_file_is_detected() {
    for name in FILES {
        let failed = Failed::new().await;
        let path = failed.path().join(name);
        let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(100_000).unwrap();
        refused(failed.path(), "a short file");
        fs::remove_file(&path).unwrap();
        refused(failed.path(), "a missing file");
    }
}

/// Both files are filled more than once, also with entries that are larger than a file.
#[tokio::test]
async fn files_are_used_in_turn() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    let size = |index| if index % 50 == 49 { 5 << 20 } else { 300_000 };
    let entries: Vec<_> = (0..120).map(|i| entry(1, i, size(i))).collect();
    for part in entries.chunks(3) {
        append(&log, part.to_vec()).await;
    }
    assert_eq!(all(&log).await, entries);
    let copy = tempfile::tempdir().unwrap();
    log.close();
    copy_directory(dir.path(), copy.path());
    let log = open(copy.path());
    assert_eq!(all(&log).await, entries);
    for name in FILES {
        let length = fs::metadata(copy.path().join(name)).unwrap().len();
        assert_eq!(length, 4 << 20, "{name}");
    }
    log.close();
}

/// Submits a copy of a write-ahead file, as a user may do.
#[tokio::test]
async fn entry_that_looks_like_records_is_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let other = Failed::new().await;
    let copy = fs::read(other.path().join(FILES[0])).unwrap();
    let log = open(dir.path());
    let copied = |index, skip: usize| Entry {
        id: id(1, index),
        payload: Payload::Batch(copy[skip..skip + 300_000].to_vec().into()),
    };
    let entries: Vec<_> = (0..64).map(|skip| copied(skip, skip as usize)).collect();
    for entry in &entries {
        append(&log, vec![entry.clone()]).await;
    }
    log.close();
    let log = open(dir.path());
    append(&log, vec![entry(1, 64, 1)]).await;
    log.close();
    let log = open(dir.path());
    assert_eq!(all(&log).await[..64], entries);
    log.close();
}
