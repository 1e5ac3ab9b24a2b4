//! Tests of moving the log into a new database.

use super::*;

/// Returns an entry that has its index in words, for a search in the files.
fn named(index: u64, padding: usize) -> Entry {
    let text = format!("entry <{index}> {}", "-".repeat(padding));
    Entry {
        id: id(1, index),
        payload: Payload::Batch(text.into_bytes().into()),
    }
}

fn is_on_disk(data_dir: &Path, index: u64) -> bool {
    let files = fs::read_dir(data_dir.join("log")).unwrap();
    let mut contents = files.filter_map(|file| fs::read(file.unwrap().path()).ok());
    let text = format!("entry <{index}>");
    contents.any(|content| String::from_utf8_lossy(&content).contains(&text))
}

#[tokio::test]
async fn renewal_erases_purged_entries_and_frees_their_space() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    log.save_vote(vote(1, 2)).await.unwrap();
    // The purge falls into the middle of a record, and a split entry follows.
    let padding = |index| {
        if index < 40 || index == 70 {
            500_000
        } else {
            9
        }
    };
    let mut entries: Vec<_> = (0..80).map(|index| named(index, padding(index))).collect();
    append(&log, entries.clone()).await;
    log.purge(id(1, 50)).unwrap();
    barrier(&log).await;
    assert!(is_on_disk(dir.path(), 50));
    assert!(log.wasted_bytes().unwrap() > 16 << 20);

    log.renew().await.unwrap();
    for purged in [0, 39, 40, 50] {
        assert!(!is_on_disk(dir.path(), purged), "{purged}");
    }
    assert!(is_on_disk(dir.path(), 51));
    assert!(log.wasted_bytes().unwrap() < 8 << 20);

    log.truncate_after(Some(id(1, 74))).unwrap();
    entries.truncate(75);
    entries.push(entry(2, 75, 100));
    append(&log, vec![entry(2, 75, 100)]).await;
    log.renew().await.unwrap();
    log.close();

    let log = open(dir.path());
    assert_eq!(log.vote(), Some(vote(1, 2)));
    assert_eq!(all(&log).await, entries[51..]);
    log.close();
}

#[tokio::test]
async fn crash_at_any_step_of_a_renewal_loses_nothing() {
    let entries: Vec<_> = (0..30).map(|index| named(index, 1_000)).collect();
    for step in 0..4 {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("log");
        // Each opening leaves a page table, which does not fit the successor.
        for part in entries.chunks(10) {
            let log = open(dir.path());
            append(&log, part.to_vec()).await;
            log.close();
        }
        let old = Disk::open(&directory).unwrap();
        let successor = Disk::create_successor(&directory).unwrap();
        if step > 0 {
            let mut batch = disk::Batch::default();
            for (key, value) in old.scan_prefix(&[]).map(Result::unwrap) {
                batch.insert(key, value);
            }
            successor.apply_in_order(batch).unwrap();
            successor.sync().unwrap();
        }
        drop((old, successor));

        if step > 0 {
            disk::commit_successor(&directory).unwrap();
        }
        if step > 1 {
            for file in fs::read_dir(&directory).unwrap().map(Result::unwrap) {
                if file.file_name().to_string_lossy().starts_with("snap.") {
                    fs::remove_file(file.path()).unwrap();
                }
            }
        }
        if step > 2 {
            fs::rename(directory.join("successor/db"), directory.join("db")).unwrap();
        }

        let log = open(dir.path());
        assert_eq!(all(&log).await, entries, "step {step}");
        log.close();
        assert!(!directory.join("draft").exists() && !directory.join("successor").exists());
    }
}
