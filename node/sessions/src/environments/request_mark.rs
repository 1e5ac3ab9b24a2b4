//! Requests for a build that have an idempotency key.
//!
//! The ID of a build begins with its time, and ends with random bits. Those of such a request come from
//! its key and its content instead. So a repetition finds its build for as long as the environment has it.

use quorun_ledger::environment::Environment;
use uuid::Uuid;

use crate::error::Error;

/// Bits of an ID that come from the request. An environment has too few builds for a collision.
const MARK: u128 = (1 << 62) - 1;
/// Those of them that come from its content.
const CONTENT: u128 = (1 << 22) - 1;

/// The last bits of the ID of a request's build.
#[derive(Clone, Copy, Debug)]
pub struct RequestMark(u128);

impl RequestMark {
    /// Creates it from digests of a request's key and of its content.
    #[must_use]
    pub const fn new(key: [u8; 16], content: [u8; 16]) -> Self {
        Self(
            (u128::from_be_bytes(key) & MARK & !CONTENT) | (u128::from_be_bytes(content) & CONTENT),
        )
    }

    /// Returns the highest ID that differs from this one only in its mark.
    pub(super) const fn highest(id: Uuid) -> Uuid {
        Uuid::from_u128(id.as_u128() | MARK)
    }

    /// Returns an ID with this mark.
    pub(super) const fn put_on(self, id: Uuid) -> Uuid {
        Uuid::from_u128((id.as_u128() & !MARK) | self.0)
    }

    /// Returns the build that has the request's key, or an error if that was another request.
    pub(super) fn find(self, environment: &Environment) -> Result<Option<Uuid>, Error> {
        for id in environment.builds.keys() {
            match (id.as_u128() & MARK) ^ self.0 {
                0 => return Ok(Some(*id)),
                1..=CONTENT => return Err(Error::BuildKeyConflict(*id)),
                _ => {}
            }
        }
        Ok(None)
    }
}
