//! Encoding of stored and replicated values: one version byte, then MessagePack with named fields.
//!
//! Named fields allow later versions to add fields with a default. The version byte allows larger
//! changes. The encoding is deterministic (fields in declaration order, maps sorted), which the
//! state hash requires.

mod decoder;
mod encoder;
#[cfg(test)]
mod tests;
mod tokens;

use std::cell::Cell;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::encoder::Encoder;
pub use self::tokens::Malformed;

/// Record version that this program writes, except for values with version [`RULED`].
pub const VERSION: u8 = 1;
/// Version of the counters' record once numbered rules are active. A program that does not know
/// these numbers would ignore them and apply its own rules. It does not know this version either,
/// so it refuses to read the record.
pub const RULED: u8 = 2;

/// Size in bytes up to which a thread keeps the buffer of its last encoding.
const KEPT: usize = 16 << 10;

thread_local! {
    /// Buffer in which a record grows, so that it needs only one allocation of its own.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Reason why bytes could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The input is empty: even the version byte is missing.
    #[error("an empty record")]
    Empty,
    /// The record has a version that this program does not know.
    #[error("record version {0}, but this program reads only {VERSION}")]
    Version(u8),
    /// The bytes after the version byte are not a valid value.
    #[error("a malformed record: {0}")]
    Malformed(#[from] Malformed),
}

/// Encodes a value.
///
/// # Panics
/// Panics for a type with 128-bit numbers or flattened fields. Neither this crate nor the ledger has one.
#[must_use]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(VERSION, value)
}

/// Encodes a value with version [`RULED`], which older programs refuse to read.
pub fn encode_ruled<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(RULED, value)
}

fn encode_as<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    let mut buffer = BUFFER.take();
    buffer.clear();
    buffer.push(version);
    write(value, Encoder::Append(&mut buffer));
    finish(buffer)
}

/// Returns the content of the thread's buffer in an allocation of its exact size.
fn finish(mut buffer: Vec<u8>) -> Vec<u8> {
    if buffer.capacity() > KEPT {
        buffer.shrink_to_fit();
        return buffer;
    }
    let record = buffer.clone();
    BUFFER.set(buffer);
    record
}

/// Returns the length of a value's encoding in bytes, with the version byte.
pub fn encoded_len<T: Serialize>(value: &T) -> u64 {
    let mut count = 1;
    write(value, Encoder::Count(&mut count));
    count
}

fn write<T: Serialize>(value: &T, mut encoder: Encoder<'_>) {
    // Only the type can cause an error, never the value. Half a record must not be stored.
    value
        .serialize(&mut encoder)
        .expect("a type that the codec supports");
}

/// Decodes a value.
///
/// # Errors
/// Returns an error if the bytes are not a value of this type in a known version.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        None => Err(DecodeError::Empty),
        Some((&VERSION, body)) => Ok(decoder::from_slice(body)?),
        Some((&other, _)) => Err(DecodeError::Version(other)),
    }
}

/// Decodes a value with version [`VERSION`] or [`RULED`].
pub fn decode_ruled<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        Some((&RULED, body)) => Ok(decoder::from_slice(body)?),
        _ => decode(bytes),
    }
}

/// Used by serde to omit fields that were added later while they have their default.
pub const fn is_false(value: &bool) -> bool {
    !*value
}

/// Returns whether a field can be left out.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
