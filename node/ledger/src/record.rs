//! The trait of the types that the ledger stores. `records` lists them.

use quorun_model::codec::DecodeError;

/// A type whose encoding is compiled once, in this crate. The generic functions of the codec are compiled
/// again in every crate that calls them.
pub trait Record: Sized {
    /// Encodes the value, as [`encode`](quorun_model::codec::encode) does.
    #[must_use]
    fn to_record(&self) -> Vec<u8>;

    /// Decodes a value, as [`decode`](quorun_model::codec::decode) does.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a value of this type in a known version.
    fn from_record(bytes: &[u8]) -> Result<Self, DecodeError>;
}
