//! Tests of starts after a power failure that has interrupted the change of sled's page table.

use std::path::PathBuf;

use super::super::disk::Batch;
use super::*;

fn page_table(path: &Path) -> Option<PathBuf> {
    let mut files = fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
    files.find(|file| file.file_stem().is_some_and(|stem| stem == "snap"))
}

/// Writes values that replace one another, so that only the last segment has live data. Then lets
/// sled write a page table, and returns the name that this has until sled renames it.
fn before_rename(path: &Path, values: u32) -> PathBuf {
    let disk = Disk::open(path).unwrap();
    for n in 0..values {
        let mut batch = Batch::default();
        batch.insert("pad", n.to_be_bytes().repeat(1000));
        batch.insert("last", &n.to_be_bytes());
        disk.apply_in_order(batch).unwrap();
    }
    disk.sync().unwrap();
    drop(disk);
    drop(Disk::open(path).unwrap());
    let table = page_table(path).unwrap();
    let unnamed = table.with_added_extension("generating");
    fs::rename(&table, &unnamed).unwrap();
    unnamed
}

fn last(path: &Path) -> Option<Vec<u8>> {
    let last = Disk::open(path).unwrap().get(b"last").unwrap();
    last.map(|last| last.to_vec())
}

#[test]
fn complete_page_table_is_used() {
    // What sled erases depends on the place of the last segment in the file.
    for values in (900..2_000).step_by(200) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        before_rename(&path, values);
        assert_eq!(last(&path), Some((values - 1).to_be_bytes().to_vec()));
    }
}

#[test]
fn incomplete_page_table_is_removed() {
    for missing in [1, 13, usize::MAX] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let table = before_rename(&path, 10);
        let bytes = fs::read(&table).unwrap();
        fs::write(&table, &bytes[..bytes.len().saturating_sub(missing)]).unwrap();
        assert_eq!(last(&path), Some(9_u32.to_be_bytes().to_vec()));
    }
}
