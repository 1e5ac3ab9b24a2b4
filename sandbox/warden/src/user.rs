//! Users that programs run as.

use rustix::process::{Gid, Uid};

use crate::options::FIRST_UID;

/// User that a job runs as. Its group has the same number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct User(pub(crate) u32);

impl User {
    /// User of template interpreters. It may change to any other user.
    pub(crate) const TEMPLATE: Self = Self(FIRST_UID - 1);

    pub(crate) fn uid(self) -> Uid {
        Uid::from_raw(self.0)
    }

    pub(crate) fn gid(self) -> Gid {
        Gid::from_raw(self.0)
    }
}
