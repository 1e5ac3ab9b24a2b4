//! Tests with backups that are malformed although their checksums are right.

use super::super::MAX_TABLES;
use super::tests::backed_up;
use super::*;
use crate::ledger_store::value_chunks;

/// Corrects the checksums of all frames and trailers, and appends that of the backup.
fn sealed(input: &[u8]) -> Vec<u8> {
    let mut bytes = input.to_vec();
    let mut at = MAGIC.len() + 1;
    while let Some(rest) = bytes.get_mut(at..).filter(|rest| rest.len() >= 20) {
        if rest.starts_with(b"QUORUNRN") {
            at += 9;
        } else if rest[8..].starts_with(b"QUORUNRE") {
            let crc = crc32fast::hash(&rest[..16]);
            rest[16..20].copy_from_slice(&crc.to_be_bytes());
            at += 20;
        } else {
            let end = 8 + u32::from_be_bytes(*rest.first_chunk().unwrap()) as usize;
            let crc = crc32fast::hash(rest.get(8..end).unwrap_or_default());
            rest[4..8].copy_from_slice(&crc.to_be_bytes());
            at += end;
        }
    }
    let checksum = blake3::hash(&bytes);
    [&bytes[..], checksum.as_bytes()].concat()
}

/// Restores a ledger. One that is accepted must open again, with the right state hash.
fn restore(backup: &[u8]) -> io::Result<()> {
    // In memory, because the syncs of so many cases would take long on a disk.
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let directory = directory.unwrap();
    unpack(backup, directory.path())?;
    let store = LedgerStore::open(directory.path(), None).map_err(io::Error::other)?;
    let counted = store.view().counters().map_err(io::Error::other);
    let begun = counted.and_then(|_| store.begin_anew(Membership::default(), 1));
    store.close();
    let begin = begun?;
    let store = LedgerStore::open(directory.path(), None).unwrap();
    assert_eq!(store.state().0, Some(begin));
    assert!(store.check().unwrap());
    store.close();
    Ok(())
}

fn example() -> Vec<u8> {
    let (mut bytes, _) = backed_up(tempfile::tempdir().unwrap().path());
    bytes.truncate(bytes.len() - CHECKSUM);
    bytes
}

#[test]
fn backup_ledger_survives_any_input() {
    let inputs = quorun_fuzz::Inputs {
        examples: vec![example()],
        words: &["QUORUNRN\x01", "QUORUNRE", "QUORUNSN\x03"],
        cases: 2000,
    };
    inputs.check(|input| restore(&sealed(input)).is_ok());
}

/// Returns the error about the example with a changed header.
fn error_with(change: impl FnOnce(&mut Header)) -> String {
    let example = example();
    let mut rest = &example[MAGIC.len() + 1..];
    FrameReader(&mut rest).read().unwrap();
    let mut bytes = example[..example.len() - rest.len()].to_vec();
    let (mut header, _) = Header::read(&mut rest).unwrap();
    change(&mut header);
    let body = [&b"QUORUNSN\x03"[..], &codec::encode(&header)].concat();
    FrameWriter(&mut bytes).write(&body).unwrap();
    bytes.extend(rest);
    restore(&sealed(&bytes)).unwrap_err().to_string()
}

#[test]
fn position_and_number_of_runs_are_limited() {
    for (term, index) in [(u64::MAX, 2), (2, u64::MAX)] {
        let meta = LedgerMeta {
            applied: Some(LogId { term, index }),
            ..LedgerMeta::default()
        };
        let error = error_with(|header| header.meta = meta.encode().into());
        assert_eq!(error, "it is damaged: its position in the log is too high");
    }
    let error = error_with(|header| header.runs.resize(MAX_TABLES + 1, 0));
    assert_eq!(error, "it has more than 10000 runs");
}

#[test]
fn false_number_of_chunks_is_not_reserved() {
    let mut value = vec![1, 0xff, 0xff, 0xff, 0xff];
    value.extend(crc32fast::hash(&[&b"key"[..], &value].concat()).to_be_bytes());
    let error = value_chunks::join(|_| Ok(None), b"key", &value).unwrap_err();
    assert!(error.to_string().ends_with("missing"), "{error}");
}
