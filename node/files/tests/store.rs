//! Behaviour of the store, seen from outside.

#![allow(clippy::unwrap_used)] // a test that cannot go on has failed

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use quorun_files::{FileStore, Reader, UploadError};
use quorun_model::FileHash;
use sha2::{Digest as _, Sha256};

fn content(seed: u64, length: usize) -> Bytes {
    let mut random = fastrand::Rng::with_seed(seed);
    std::iter::repeat_with(|| random.u8(..))
        .take(length)
        .collect()
}

fn hash_of(content: &[u8]) -> FileHash {
    FileHash::new(Sha256::digest(content).into())
}

async fn upload(
    store: &FileStore,
    content: &Bytes,
    expected: Option<FileHash>,
) -> Result<FileHash, UploadError> {
    let mut upload = store.upload().await?;
    for from in (0..content.len()).step_by(100_000) {
        let to = content.len().min(from + 100_000);
        upload.write(content.slice(from..to)).await?;
    }
    let (hash, size) = upload.finish(expected).await?;
    assert_eq!(size, content.len() as u64);
    Ok(hash)
}

async fn read(reader: &Reader, mut from: u64) -> std::io::Result<Vec<u8>> {
    let mut whole = Vec::new();
    loop {
        let piece = reader.read(from).await?;
        if piece.is_empty() {
            return Ok(whole);
        }
        from += piece.len() as u64;
        whole.extend(piece);
    }
}

fn names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut names: Vec<_> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// Waits until the directory contains only these files. Dropped uploads are removed in the background.
async fn only(directory: &Path, expected: &[FileHash]) {
    let mut expected: Vec<_> = expected.iter().map(ToString::to_string).collect();
    expected.sort();
    for _ in 0..2_000 {
        if names(directory) == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(names(directory), expected);
}

#[tokio::test]
async fn any_range_of_a_file_can_be_read_also_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let mut all = Vec::new();
    for length in [0, 1, 65_536, 3_000_001] {
        let content = content(length as u64, length);
        let hash = upload(&store, &content, None).await.unwrap();
        assert_eq!(hash, hash_of(&content));
        all.push((hash, content));
    }
    std::fs::write(directory.path().join("tmp-7"), "half an upload").unwrap();
    std::fs::write(directory.path().join("notes.txt"), "of an operator").unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    assert_eq!(store.totals().files, 4);
    assert_eq!(store.totals().bytes, 3_065_538);
    for (hash, content) in &all {
        let reader = store.open_file(*hash).await.unwrap().unwrap();
        assert_eq!(reader.length(), content.len() as u64);
        for from in [0, 1, 65_535, 65_536, 2_999_999, 9_999_999] {
            let there = read(&reader, from).await.unwrap();
            let from = usize::try_from(from).unwrap().min(content.len());
            assert!(there == content[from..], "{hash} from {from}");
        }
        store.check(*hash, |_| async {}).await.unwrap();
    }
    let left = names(directory.path());
    assert!(left.contains(&"notes.txt".to_owned()), "{left:?}");
    assert_eq!(left.len(), 5, "{left:?}");
}

#[tokio::test]
async fn wrong_hash_and_interrupted_upload_leave_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let content = content(1, 2_000_000);
    let other = hash_of(b"other");
    match upload(&store, &content, Some(other)).await {
        Err(UploadError::WrongHash(hash)) => assert_eq!(hash, hash_of(&content)),
        other => panic!("{other:?}"),
    }
    let mut interrupted = store.upload().await.unwrap();
    interrupted.write(content.clone()).await.unwrap();
    interrupted.write(content.slice(..10)).await.unwrap();
    drop(interrupted);
    drop(store.upload().await.unwrap());
    only(directory.path(), &[]).await;
    assert!(store.list().is_empty());
    assert!(store.open_file(other).await.unwrap().is_none());
}

#[tokio::test]
async fn full_disk_rejects_uploads_and_keeps_the_rest() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let content = content(1, 1_000);
    let hash = upload(&store, &content, None).await.unwrap();
    let full = FileStore::open(directory.path(), u64::MAX).unwrap();
    let error = upload(&full, &content, None).await.unwrap_err();
    assert!(matches!(error, UploadError::Full), "{error}");
    only(directory.path(), &[hash]).await;
    let reader = full.open_file(hash).await.unwrap().unwrap();
    assert!(read(&reader, 0).await.unwrap() == content);
}

#[tokio::test]
async fn damage_is_found_and_an_upload_repairs_it() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let content = content(2, 400_000);
    let hash = upload(&store, &content, None).await.unwrap();
    let path = directory.path().join(hash.to_string());
    let good = std::fs::read(&path).unwrap();
    for place in [0, 399_999, 400_000, good.len() - 1] {
        let mut bad = good.clone();
        bad[place] ^= 0x10;
        std::fs::write(&path, bad).unwrap();
        if place == 399_999 {
            // The undamaged blocks are still readable.
            let reader = store.open_file(hash).await.unwrap().unwrap();
            assert!(reader.read(0).await.unwrap() == content[..262_144]);
            let error = reader.read(300_000).await.unwrap_err();
            assert_eq!(error.kind(), std::io::ErrorKind::InvalidData);
        }
        let error = store.check(hash, |_| async {}).await.unwrap_err();
        store.report_damage(hash, &error);
        assert!(!store.has(hash) && !store.renew(hash));
        assert!(store.open_file(hash).await.unwrap().is_none());
        assert_eq!(store.totals().files, 0);
        upload(&store, &content, Some(hash)).await.unwrap();
        assert!(store.has(hash));
        store.check(hash, |_| async {}).await.unwrap();
    }
    std::fs::remove_file(&path).unwrap();
    store.check(hash, |_| async {}).await.unwrap_err();
    std::fs::write(&path, "short").unwrap();
    assert!(!FileStore::open(directory.path(), 0).unwrap().has(hash));
    only(directory.path(), &[]).await;
}

#[tokio::test]
async fn uploads_of_the_same_file_at_once_all_succeed() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let content = content(3, 1_500_000);
    let uploads = (0..8).map(|_| {
        let (store, content) = (store.clone(), content.clone());
        tokio::spawn(async move { upload(&store, &content, None).await.unwrap() })
    });
    let uploads: Vec<_> = uploads.collect();
    for upload in uploads {
        assert_eq!(upload.await.unwrap(), hash_of(&content));
    }
    only(directory.path(), &[hash_of(&content)]).await;
    store.check(hash_of(&content), |_| async {}).await.unwrap();
    assert_eq!(store.totals().files, 1);
}

#[tokio::test]
async fn least_recently_used_file_is_surplus() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let mut files = Vec::new();
    for seed in 0..3 {
        let content = content(seed, 1_000);
        files.push(upload(&store, &content, None).await.unwrap());
    }
    store.open_file(files[0]).await.unwrap().unwrap();
    let none = BTreeSet::new();
    assert_eq!(store.surplus(3_000, &none), None);
    assert_eq!(store.surplus(2_999, &none), Some(files[1]));
    assert_eq!(store.surplus(0, &[files[1]].into()), Some(files[2]));
    assert_eq!(store.surplus(0, &files.into_iter().collect()), None);
}

#[tokio::test]
async fn recent_uploads_are_not_removed() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let content = content(4, 300_000);
    let hash = upload(&store, &content, None).await.unwrap();
    let reader = store.open_file(hash).await.unwrap().unwrap();
    assert!(!store.remove(hash, Duration::from_secs(60)).await.unwrap());
    assert!(store.renew(hash));
    assert!(store.remove(hash, Duration::ZERO).await.unwrap());
    assert!(store.remove(hash, Duration::ZERO).await.unwrap(), "again");
    only(directory.path(), &[]).await;
    assert!(read(&reader, 0).await.unwrap() == content, "it was open");
}

#[tokio::test]
async fn output_is_rescued_when_the_disk_fails_halfway() {
    let dir = tempfile::tempdir().unwrap();
    let directory = dir.path().join("files");
    let store = FileStore::open(&directory, 0).unwrap();
    let content = content(9, 900_000);
    let mut output = store.upload_or_rescue().await.unwrap();
    output.write(content.slice(..300_000)).await.unwrap();
    output.write(content.slice(300_000..600_000)).await.unwrap();
    std::fs::remove_dir_all(&directory).unwrap();
    output.write(content.slice(600_000..)).await.unwrap();
    let (hash, _) = output.finish(None).await.unwrap();

    assert!(store.is_rescued(hash) && !store.has(hash));
    let reader = store.open_file(hash).await.unwrap().unwrap();
    assert!(read(&reader, 0).await.unwrap() == content);
    upload(&store, &content, None).await.unwrap_err();
}

#[tokio::test]
async fn memory_is_bounded_and_forgets_removed_files() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let large = Bytes::from(vec![0; quorun_files::LARGEST_IN_MEMORY as usize]);
    let mut kept = Vec::new();
    for seed in 0..12 {
        let hash = upload(&store, &content(seed, 10), None).await.unwrap();
        assert!(store.in_memory(hash).is_none());
        store.keep_in_memory(hash, large.clone());
        kept.push((seed, hash));
    }
    kept.retain(|(_, hash)| store.in_memory(*hash).is_some());
    assert!((4..=8).contains(&kept.len()), "{}", kept.len());

    let (seed, hash) = kept[0];
    assert!(store.remove(hash, Duration::ZERO).await.unwrap());
    upload(&store, &content(seed, 10), None).await.unwrap();
    assert!(store.in_memory(hash).is_none());
}

#[tokio::test]
async fn hanging_read_is_seen() {
    let directory = tempfile::tempdir().unwrap();
    let store = FileStore::open(directory.path(), 0).unwrap();
    let hash = upload(&store, &content(1, 10), None).await.unwrap();
    // Opening a pipe waits for its writer.
    let path = directory.path().join(hash.to_string());
    std::fs::remove_file(&path).unwrap();
    let made = std::process::Command::new("mkfifo").arg(&path).status();
    assert!(made.unwrap().success());

    let watch = async {
        let seen = tokio::time::timeout(Duration::from_secs(30), async {
            while store.oldest_operation() < Duration::from_millis(50) {
                tokio::task::yield_now().await;
            }
        });
        let seen = seen.await;
        std::fs::write(&path, "").unwrap();
        seen
    };
    tokio::join!(store.open_file(hash), watch).1.unwrap();
    assert_eq!(store.oldest_operation(), Duration::ZERO);
}
