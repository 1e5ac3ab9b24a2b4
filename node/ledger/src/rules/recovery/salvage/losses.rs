//! Names of what a salvage leaves out.

use std::collections::BTreeSet;

use quorun_model::file::FileHash;
use quorun_model::job::{JobId, JobSpec};
use uuid::Uuid;

use super::Remains;
use crate::store::{MemoryStore, Store as _, StoreError};
use crate::{keys, token};

/// Descriptions of the losses, for the operator.
#[derive(Debug, Default)]
pub(super) struct Losses(BTreeSet<String>);

impl Losses {
    pub(super) fn add(&mut self, description: String) {
        self.0.insert(description);
    }

    /// Adds the job, token or the like that has this key.
    pub(super) fn add_record(&mut self, key: &[u8]) {
        self.0.extend(describe(key));
    }

    /// Adds all that the old ledger mentions and the new one lacks, and the kinds of records that may
    /// be lost without a trace.
    pub(super) fn compare(&mut self, old: &Remains, new: &MemoryStore) -> Result<(), StoreError> {
        let readable = old.records.iter().map(|(key, _)| &key[..]);
        for key in readable.chain(old.doubtful.iter().map(Vec::as_slice)) {
            let main = main_key(key).unwrap_or_else(|| key.to_vec());
            if new.get(&main)?.is_none() {
                self.add_record(&main);
            }
        }

        // In a small ledger, one block can have all other records of a session.
        old.each(keys::table(b's'), |_, spec: JobSpec| {
            if let Some(key) = spec.session.map(|session| keys::session(session.id))
                && new.get(&key)?.is_none()
            {
                self.add_record(&key);
            }
            Ok(())
        })?;

        let has_gap = |(from, to): &keys::Range| old.has_gap(from, to);
        let kinds: [(&str, &[keys::Range]); 12] = [
            ("jobs", &[keys::jobs(), keys::table(b's')]),
            ("sessions", &[keys::table(b'T'), keys::table(b's')]),
            ("files", &[keys::files(), keys::file_expiries()]),
            ("file names", &[keys::table(b'A')]),
            ("tokens", &[keys::table(b'K')]),
            ("problems", &[keys::problems(None)]),
            ("grades", &[keys::table(b'N')]),
            ("submissions", &[keys::grades::all(), keys::grades::by_id()]),
            ("environments", &[keys::environments(None)]),
            ("rejudgings", &[keys::rejudgings()]),
            ("changes to languages", &[keys::languages()]),
            ("sums of usage", &[keys::usage::all()]),
        ];
        for (kind, tables) in kinds {
            if tables.iter().all(has_gap) {
                self.add(format!("possibly some {kind}, without a trace"));
            }
        }
        if old.may_lack(keys::SETTINGS) {
            self.add("the cluster's settings".to_owned());
        }
        Ok(())
    }

    pub(super) fn into_list(self) -> Vec<String> {
        Vec::from_iter(self.0)
    }
}

/// Returns the key of the job, session or the like to which a further record belongs.
fn main_key(key: &[u8]) -> Option<Vec<u8>> {
    match key.first()? {
        b'f' | b'h' | b'o' | b's' | b'u' => keys::job_of_owned(key).map(keys::job),
        b'U' | b'W' => keys::id_of_session(key).map(keys::session),
        b'l' => keys::parts_of_owned_file(key).map(|(owner, hash)| keys::file(hash, owner)),
        b'r' => keys::parts_of_file_expiry(key).map(|(_, hash, owner)| keys::file(hash, owner)),
        b't' => holder_key(key),
        b'L' => keys::end_users::parts_of_grade(key).map(|(record, _)| record.to_vec()),
        _ => None,
    }
}

/// Returns the key of the problem or environment that holds a file by this key.
fn holder_key(key: &[u8]) -> Option<Vec<u8>> {
    let names = key.get(1 + size_of::<FileHash>()..)?;
    let (owner, name) = std::str::from_utf8(names).ok()?.split_once('\0')?;
    if owner.contains(char::is_control) {
        return None;
    }
    match name.strip_prefix('~') {
        Some(name) => Some(keys::environment(owner, name)),
        None if name.starts_with(char::is_alphanumeric) => Some(keys::problem(owner, name)),
        None => None,
    }
}

/// Joins the names in a key with slashes.
pub(super) fn path(names: &[u8]) -> String {
    let names = String::from_utf8_lossy(names);
    names.trim_start_matches('\0').replace('\0', "/")
}

/// Returns the name of a record, unless it only follows from others.
fn describe(key: &[u8]) -> Option<String> {
    Some(match key {
        [b'j', id @ ..] => format!("job {}", JobId::from_slice(id)?),
        [b'T', id @ ..] => format!("session {}", Uuid::from_slice(id).ok()?),
        [b'R', id @ ..] => format!("rejudging {}", Uuid::from_slice(id).ok()?),
        [b'K', 0, hash @ ..] => format!("token {}", token::id_of(FileHash::from_slice(hash)?)),
        [b'b', ..] => match keys::parts_of_file(key)? {
            (hash, "") => format!("file {hash}"),
            (hash, owner) => format!("file {hash} of {owner}"),
        },
        [b'A', names @ ..] => format!("file name {}", path(names)),
        [b'N', names @ ..] => format!("grades {}", path(names)),
        [b'X', names @ ..] => format!("environment {}", path(names)),
        [b'g', name @ ..] if !name.is_empty() => format!("changes to language {}", path(name)),
        [b'p', names @ ..] if *names.last()? != 0 => format!("problem {}", path(names)),
        _ => return None,
    })
}
