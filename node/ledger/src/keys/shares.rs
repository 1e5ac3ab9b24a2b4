//! Keys of what owners and end users hold. An empty name stands for no owner, or no end user.

use quorun_model::file::FileHash;
use quorun_model::job::JobId;

use super::{Range, below, key};

/// Number of the leading bits of a size that decide its rank. With all of them, every job would
/// move its holders to other keys.
const RANKED_BITS: u32 = 6;

/// Holders of finished jobs that are compared with each other.
#[derive(Clone, Copy, Debug)]
pub struct Rivals<'a> {
    /// True for the jobs with a pending callback, which are counted apart.
    pub undelivered: bool,
    /// The owner whose end users they are. With `None`, they are the owners.
    pub owner: Option<&'a str>,
}

impl Rivals<'_> {
    fn range(self, table: u8) -> Range {
        let kind = [u8::from(self.undelivered), u8::from(self.owner.is_some())];
        below(&key(
            table,
            &[&kind, self.owner.unwrap_or_default().as_bytes()],
        ))
    }

    /// Key of the stored size of a holder's jobs.
    #[must_use]
    pub fn bytes(self, name: &str) -> Vec<u8> {
        [&self.range(b'#').0, name.as_bytes()].concat()
    }

    /// Range of the holders, largest first.
    #[must_use]
    pub fn ranking(self) -> Range {
        self.range(b'$')
    }

    /// Key of a holder in that range. One that holds nothing has none.
    #[must_use]
    pub fn rank(self, name: &str, bytes: u64) -> Option<Vec<u8>> {
        let ignored_bits = (bytes.checked_ilog2()? + 1).saturating_sub(RANKED_BITS);
        let rank = !(bytes >> ignored_bits << ignored_bits);
        Some([&self.ranking().0[..], &rank.to_be_bytes(), name.as_bytes()].concat())
    }

    /// Range of an end user's finished jobs, oldest first.
    #[must_use]
    pub fn jobs(self, name: &str) -> Range {
        below(&[&self.range(b'%').0, name.as_bytes()].concat())
    }

    /// Key of a job in that range.
    #[must_use]
    pub fn job(self, name: &str, finished_ms: u64, id: JobId) -> Vec<u8> {
        [
            &self.jobs(name).0[..],
            &finished_ms.to_be_bytes(),
            id.as_bytes(),
        ]
        .concat()
    }
}

/// Key of the record that says for which end user an owner's file counts.
#[must_use]
pub fn file_charge(hash: FileHash, owner: &str) -> Vec<u8> {
    key(b'&', &[hash.as_bytes(), owner.as_bytes()])
}

/// Key of the totals of an end user's files.
#[must_use]
pub fn file_totals(owner: &str, name: &str) -> Vec<u8> {
    key(b'*', &[owner.as_bytes(), &[0], name.as_bytes()])
}

/// Range of an end user's files.
#[must_use]
pub fn files(owner: &str, name: &str) -> Range {
    below(&file_totals(owner, name))
}

/// Key of a file in that range.
#[must_use]
pub fn file(owner: &str, name: &str, hash: FileHash) -> Vec<u8> {
    [&files(owner, name).0[..], hash.as_bytes()].concat()
}
