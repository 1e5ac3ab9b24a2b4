//! Encoding of the ledger's records in the layers. Small values are stored whole, large ones are
//! split into chunks with keys of their own.
//!
//! | key | value |
//! | --- | --- |
//! | key of the record | `0`, value, CRC-32 |
//! | key of the record | `1`, number of chunks, CRC-32 |
//! | `zc`, key of the record, number of the chunk | `0`, part of the value, CRC-32 |
//! | any of these | `2`, CRC-32: a tombstone, which hides the values in older layers |
//!
//! Numbers are big-endian. All keys of the ledger are less than `z`. The CRC covers the key and the
//! value before it. So a value that is damaged, or stored under the wrong key, causes an error
//! instead of a wrong answer.

use std::io;

use bytes::{Bytes, BytesMut};
use quorun_ledger::keys;
use sled::IVec;

/// Maximum size of a chunk in bytes. Larger values are split.
pub(super) const MAX_CHUNK: usize = 8 * 1024;
/// Maximum number of chunks for which memory is reserved before they are read.
const MAX_RESERVED: u32 = 4096;

/// Prefix of the keys of all chunks.
const CHUNKS: &[u8] = &[keys::END, b'c'];

const WHOLE: u8 = 0;
const SPLIT: u8 = 1;
const TOMBSTONE: u8 = 2;
const CRC: usize = 4;

/// Decoded value of a key.
pub(super) enum StoredValue<'a> {
    Whole(&'a [u8]),
    Split(u32),
    Tombstone,
}

pub(super) fn invalid(key: &[u8], what: &str) -> io::Error {
    let message = format!("the value of {}: {what}", key.escape_ascii());
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; CRC] {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key);
    crc.update(value);
    crc.finalize().to_be_bytes()
}

/// Verifies and decodes the value of a key.
pub(super) fn decode<'a>(key: &[u8], value: &'a [u8]) -> io::Result<StoredValue<'a>> {
    let (value, crc) = value
        .split_last_chunk::<CRC>()
        .ok_or_else(|| invalid(key, "too short"))?;
    if checksum(key, value) != *crc {
        return Err(invalid(key, "its checksum is wrong"));
    }
    match value.split_first() {
        Some((&WHOLE, body)) => Ok(StoredValue::Whole(body)),
        Some((&SPLIT, body)) => {
            let count = body.try_into().map_err(|_| invalid(key, "malformed"))?;
            Ok(StoredValue::Split(u32::from_be_bytes(count)))
        }
        Some((&TOMBSTONE, [])) => Ok(StoredValue::Tombstone),
        _ => Err(invalid(key, "malformed")),
    }
}

/// Verifies and decodes the value of a key that is always stored whole.
pub(super) fn body<'a>(key: &[u8], value: &'a [u8]) -> io::Result<&'a [u8]> {
    match decode(key, value)? {
        StoredValue::Whole(body) => Ok(body),
        StoredValue::Split(_) => Err(invalid(key, "split, although it never is")),
        StoredValue::Tombstone => Err(invalid(key, "removed, although it never is")),
    }
}

pub(super) fn chunk_key(key: &[u8], chunk: u32) -> Vec<u8> {
    let mut full = Vec::with_capacity(CHUNKS.len() + key.len() + 4);
    full.extend_from_slice(CHUNKS);
    full.extend_from_slice(key);
    full.extend_from_slice(&chunk.to_be_bytes());
    full
}

/// Splits the key of a chunk into the key of its record and the number of the chunk. Returns `None`
/// for other keys.
pub(super) fn split_chunk_key(key: &[u8]) -> Option<(&[u8], u32)> {
    let (record, chunk) = key.strip_prefix(CHUNKS)?.split_last_chunk::<4>()?;
    Some((record, u32::from_be_bytes(*chunk)))
}

/// Replaces the content of `value` by an encoding.
fn encode(value: &mut Vec<u8>, key: &[u8], tag: u8, body: &[u8]) {
    value.clear();
    value.reserve(1 + body.len() + CRC);
    value.push(tag);
    value.extend_from_slice(body);
    let crc = checksum(key, value);
    value.extend_from_slice(&crc);
}

fn value(key: &[u8], tag: u8, body: &[u8]) -> Vec<u8> {
    let mut value = Vec::new();
    encode(&mut value, key, tag, body);
    value
}

/// Returns a tombstone for a key.
pub(super) fn tombstone(key: &[u8]) -> Vec<u8> {
    value(key, TOMBSTONE, &[])
}

/// Returns whether a value is a tombstone. Does not verify its checksum; callers that use the value
/// do.
pub(super) fn is_tombstone(value: &[u8]) -> bool {
    value.first() == Some(&TOMBSTONE)
}

/// Encodes a value that is stored whole.
#[cfg(test)]
pub(super) fn whole(key: &[u8], body: &[u8]) -> Vec<u8> {
    value(key, WHOLE, body)
}

/// Encodes a record in `buffer`, and calls `write` with each resulting key and value. Returns the
/// number of chunks; 0 if the record is stored whole.
pub(super) fn split(
    key: &[u8],
    record: &[u8],
    buffer: &mut Vec<u8>,
    mut write: impl FnMut(&[u8], &[u8]),
) -> u32 {
    let mut put = |key: &[u8], tag, body: &[u8]| {
        encode(buffer, key, tag, body);
        write(key, buffer);
    };
    if record.len() <= MAX_CHUNK {
        put(key, WHOLE, record);
        return 0;
    }
    let mut count: u32 = 0;
    for piece in record.chunks(MAX_CHUNK) {
        put(&chunk_key(key, count), WHOLE, piece);
        count += 1;
    }
    put(key, SPLIT, &count.to_be_bytes());
    count
}

/// Returns the record whose key has `value`, or `None` if that is a tombstone. Reads the chunks
/// with `get`.
pub(super) fn join(
    get: impl Fn(&[u8]) -> io::Result<Option<IVec>>,
    key: &[u8],
    value: &[u8],
) -> io::Result<Option<Bytes>> {
    Ok(read(get, key, value)?.map(|(record, _)| record))
}

/// Does the same as [`join`], and also returns the number of chunks.
pub(super) fn read(
    get: impl Fn(&[u8]) -> io::Result<Option<IVec>>,
    key: &[u8],
    value: &[u8],
) -> io::Result<Option<(Bytes, u32)>> {
    let count = match decode(key, value)? {
        StoredValue::Whole(body) => return Ok(Some((Bytes::copy_from_slice(body), 0))),
        StoredValue::Split(count) => count,
        StoredValue::Tombstone => return Ok(None),
    };
    // The count of a restored ledger is not verified yet.
    let mut joined = BytesMut::with_capacity(count.min(MAX_RESERVED) as usize * MAX_CHUNK);
    for chunk in 0..count {
        let key = chunk_key(key, chunk);
        let piece = get(&key)?.ok_or_else(|| invalid(&key, "missing"))?;
        joined.extend_from_slice(body(&key, &piece)?);
    }
    Ok(Some((joined.freeze(), count)))
}
