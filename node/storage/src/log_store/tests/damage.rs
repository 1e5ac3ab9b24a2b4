//! Tests of starts with a damaged, outdated or incomplete log.

use std::io::{Read as _, Seek as _, SeekFrom, Write as _};

use super::super::disk::Batch;
use super::super::record::Encoded;
use super::*;

pub(super) fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Writes a log of 200 entries and closes it.
async fn written(data_dir: &Path) {
    let log = open(data_dir);
    log.save_vote(vote(3, 1)).await.unwrap();
    for first in (0..200).step_by(10) {
        append(
            &log,
            (first..first + 10).map(|i| entry(3, i, 900)).collect(),
        )
        .await;
    }
    log.close();
}

pub(super) fn refused(data_dir: &Path, what: &str) {
    match LogStore::open(&location(data_dir)) {
        Err(Error::Damaged { .. }) => {}
        Err(other) => panic!("{what}: another error: {other}"),
        Ok(log) => {
            log.close();
            panic!("{what}: the log was opened");
        }
    }
}

#[tokio::test]
async fn log_older_than_watermark_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (then, now) = (dir.path().join("then"), dir.path().join("now"));
    written(&now).await;
    copy_directory(&now, &then);
    let log = open(&now);
    append(&log, vec![entry(3, 200, 10)]).await;
    log.close();

    // Restore only the log from the backup, and keep the newer watermark.
    fs::remove_dir_all(now.join("log")).unwrap();
    copy_directory(&then.join("log"), &now.join("log"));
    let error = LogStore::open(&location(&now)).unwrap_err();
    let text = error.to_string();
    assert!(text.contains(now.join("log").to_str().unwrap()), "{text}");
    assert!(
        text.contains("entry 199") && text.contains("entry 200"),
        "{text}"
    );
    assert!(text.contains("a node with a new id"), "{text}");
    refused(&now, "a stale log");

    fs::remove_dir_all(now.join("log")).unwrap();
    refused(&now, "no log");
    refused(&now, "the empty log that the refused start has left");

    fs::remove_file(then.join("log.watermark")).unwrap();
    refused(&then, "no watermark");
}

#[tokio::test]
async fn forgotten_vote_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let (then, now) = (dir.path().join("then"), dir.path().join("now"));
    written(&now).await;
    copy_directory(&now, &then);
    let log = open(&now);
    log.save_vote(vote(4, 2)).await.unwrap();
    log.close();
    fs::remove_dir_all(now.join("log")).unwrap();
    copy_directory(&then.join("log"), &now.join("log"));
    refused(&now, "a forgotten vote");
}

#[tokio::test]
async fn truncated_database_is_rejected_or_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let whole = dir.path().join("whole");
    written(&whole).await;
    let length = fs::metadata(whole.join("log/db")).unwrap().len();
    let cut = |to: &Path, part: u64| {
        copy_directory(&whole, to);
        let file = fs::OpenOptions::new().write(true).open(to.join("log/db"));
        file.unwrap().set_len(length * part / 100).unwrap();
    };
    for part in [0, 1, 10, 25, 50] {
        let damaged = dir.path().join(format!("cut-{part}"));
        cut(&damaged, part);
        // The write-ahead files still have all changes, and may repair what is left.
        if let Ok(log) = LogStore::open(&location(&damaged)) {
            assert_eq!(all(&log).await.len(), 200, "cut to {part} of 100");
            assert_eq!(log.vote(), Some(vote(3, 1)));
            log.close();
        }
        // Without them, the loss must be noticed.
        fs::remove_dir_all(&damaged).unwrap();
        cut(&damaged, part);
        for name in ["write-ahead.0", "write-ahead.1"] {
            let size = fs::metadata(damaged.join("log").join(name)).unwrap().len();
            let empty = vec![0; usize::try_from(size).unwrap()];
            fs::write(damaged.join("log").join(name), empty).unwrap();
        }
        refused(&damaged, &format!("cut to {part} of 100"));
    }
}

#[tokio::test]
async fn damage_is_refused_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let whole = dir.path().join("whole");
    written(&whole).await;
    let intact = {
        let log = open(&whole);
        let entries = all(&log).await;
        log.close();
        entries
    };
    let length = fs::metadata(whole.join("log/db")).unwrap().len();
    let mut refusals = 0;
    for trial in 0..24 {
        let damaged = dir.path().join(format!("flip-{trial}"));
        copy_directory(&whole, &damaged);
        let mut file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(damaged.join("log/db"))
            .unwrap();
        let position = length * (2 * trial + 1) / 48;
        let mut byte = [0];
        file.seek(SeekFrom::Start(position)).unwrap();
        file.read_exact(&mut byte).unwrap();
        file.seek(SeekFrom::Start(position)).unwrap();
        file.write_all(&[byte[0] ^ 0x40]).unwrap();
        drop(file);
        match LogStore::open(&location(&damaged)) {
            Ok(log) => {
                assert_eq!(all(&log).await, intact, "flipped at {position}");
                log.close();
            }
            Err(Error::Damaged { .. }) => refusals += 1,
            Err(other) => panic!("flipped at {position}: another error: {other}"),
        }
    }
    // Most of the file is unused, but at least one flip must have hit data.
    assert!(refusals > 0, "no flip has hit anything");
}

#[tokio::test]
async fn log_ahead_of_watermark_is_accepted() {
    // The node stopped after it had synced the log, and before it wrote the watermark or
    // acknowledged anything.
    let dir = tempfile::tempdir().unwrap();
    let now = dir.path().join("now");
    written(&now).await;
    let mark = fs::read(now.join("log.watermark")).unwrap();
    let log = open(&now);
    log.truncate_after(Some(id(3, 150))).unwrap();
    log.purge(id(3, 20)).unwrap();
    append(&log, vec![entry(4, 151, 10)]).await;
    let before = all(&log).await;
    log.close();
    fs::write(now.join("log.watermark"), mark).unwrap();
    for _ in 0..2 {
        let log = open(&now);
        assert_eq!(all(&log).await, before);
        append(&log, Vec::new()).await;
        log.close();
    }
}

/// The state is written after the records of a change. So a crash may leave only the first records.
#[tokio::test]
async fn leftovers_of_a_crash_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let entries: Vec<_> = (0..20).map(|index| entry(1, index, 100)).collect();
    let log = open(dir.path());
    append(&log, entries[..10].to_vec()).await;
    let disk = log.shared.disk().unwrap();
    // Records with several parts, the last of which is missing. The records that replace them have
    // other lengths.
    let unfinished: Vec<_> = (10..14)
        .map(|index| Encoded {
            index,
            bytes: entry(1, index, 20_000).encode(),
        })
        .collect();
    let mut values = Vec::new();
    record::pack(&unfinished, &mut 77, |key, value| values.push((key, value)));
    values.pop();
    let mut batch = Batch::default();
    for (key, value) in values {
        batch.insert(&key, value);
    }
    disk.apply_in_order(batch).unwrap();
    drop(disk);
    log.close();

    let log = open(dir.path());
    assert_eq!(all(&log).await, entries[..10]);
    append(&log, entries[10..].to_vec()).await;
    log.close();
    let log = open(dir.path());
    assert_eq!(all(&log).await, entries);
    log.close();
}
