//! Behaviour of the storage, with a directory in the place of a server.

#![allow(clippy::unwrap_used)] // a test that cannot go on has failed

use bytes::Bytes;
use quorun_files::{FileStore, Reader};
use quorun_model::FileHash;
use quorun_objects::{Error, ObjectStorage};
use tempfile::TempDir;

fn storage(directory: &TempDir) -> ObjectStorage {
    ObjectStorage::new(&format!("file://{}", directory.path().display())).unwrap()
}

async fn upload(store: &FileStore, length: usize) -> (FileHash, Reader) {
    let mut random = fastrand::Rng::with_seed(length as u64);
    let content: Bytes = std::iter::repeat_with(|| random.u8(..))
        .take(length)
        .collect();
    let mut upload = store.upload().await.unwrap();
    upload.write(content).await.unwrap();
    let (hash, _) = upload.finish(None).await.unwrap();
    (hash, store.open_file(hash).await.unwrap().unwrap())
}

#[tokio::test]
async fn contents_are_verified_and_the_last_upload_is_valid() {
    let (objects, here, there) = (TempDir::new(), TempDir::new(), TempDir::new());
    let (objects, here, there) = (objects.unwrap(), here.unwrap(), there.unwrap());
    let storage = storage(&objects);
    let here = FileStore::open(here.path(), 0).unwrap();
    let there = FileStore::open(there.path(), 0).unwrap();
    let fetch = async |hash| {
        let upload = there.upload().await.unwrap();
        storage.fetch(hash, upload).await
    };
    std::fs::write(objects.path().join("notes.txt"), "of others").unwrap();
    for length in [0, 1_000, 5 << 20, (11 << 20) + 7] {
        let (hash, content) = upload(&here, length).await;
        assert!(matches!(fetch(hash).await, Err(Error::Missing)));
        storage.store(hash, &content).await.unwrap();
        fetch(hash).await.unwrap();
        assert!(there.has(hash), "{length}");
    }
    assert_eq!(storage.list().await.unwrap().len(), 4);

    let (hash, content) = upload(&here, 100_000).await;
    storage.store(hash, &content).await.unwrap();
    storage.store(hash, &content).await.unwrap();
    let uploads = storage.list().await.unwrap().remove(&hash).unwrap();
    let [first, last] = Vec::from_iter(uploads)[..] else {
        panic!("two objects");
    };
    let directory = objects.path().join(hash.to_string());
    std::fs::write(directory.join(first.to_string()), "damaged").unwrap();
    fetch(hash).await.unwrap();
    std::fs::write(directory.join(last.to_string()), "damaged").unwrap();
    assert!(matches!(fetch(hash).await, Err(Error::Damaged(_))));
    for object in [first, last, last] {
        storage.remove(hash, object).await.unwrap();
    }
    assert!(!storage.has(hash).await.unwrap());
    assert!(matches!(fetch(hash).await, Err(Error::Missing)));
}

#[tokio::test]
async fn storage_belongs_to_the_first_cluster() {
    let directory = TempDir::new().unwrap();
    let storage = storage(&directory);
    assert_eq!(storage.owner().await.unwrap(), None);
    for cluster in ["first", "second"] {
        storage.own(cluster).await.unwrap();
        let claim = storage.owner().await.unwrap().unwrap();
        assert_eq!((&*claim.cluster, claim.identity), ("first", None));
    }
    storage.identify("first", "random").await.unwrap();
    storage.own("first").await.unwrap();
    let claim = storage.owner().await.unwrap().unwrap();
    assert_eq!(claim.identity.as_deref(), Some("random"));
    assert_eq!(storage.errors(), 0);
}

#[tokio::test]
async fn reads_without_a_copy_are_verified() {
    let (objects, here) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let storage = storage(&objects);
    let here = FileStore::open(here.path(), 0).unwrap();
    for length in [0, 1 << 20, (2 << 20) + 7] {
        let (hash, content) = upload(&here, length).await;
        assert!(matches!(storage.open(hash).await, Err(Error::Missing)));
        storage.store(hash, &content).await.unwrap();
        let directory = objects.path().join(hash.to_string());
        let object = directory
            .read_dir()
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path();
        let mut whole = std::fs::read(&object).unwrap();
        let remote = storage.open(hash).await.unwrap();
        for offset in [0, 5, length.saturating_sub(1), length] {
            let (piece, rest) = (
                remote.read(offset as u64).await.unwrap(),
                whole.get(offset..),
            );
            assert!(rest.unwrap_or_default().starts_with(&piece), "{offset}");
            assert_eq!(piece.is_empty(), offset >= length, "{offset} of {length}");
        }
        let Some(last) = whole.last_mut() else {
            continue;
        };
        *last ^= 1;
        std::fs::write(&object, whole).unwrap();
        remote.read(length as u64 - 1).await.unwrap_err();
        assert!(matches!(storage.open(hash).await, Err(Error::Damaged(_))));
    }
    assert_eq!(storage.errors(), 4);
}

#[test]
fn wrong_url_is_explained() {
    for (url, words) in [
        ("files", "it is not a URL"),
        ("http://files", "should begin with s3://"),
        ("file:///no/such/folder", "there is no directory"),
        ("s3://files/x?y", "behind ? or #"),
    ] {
        let error = format!("{:#}", ObjectStorage::new(url).unwrap_err());
        assert!(error.contains(words), "{error}");
        assert!(error.contains(&format!("--file-store {url}")), "{error}");
    }
}
