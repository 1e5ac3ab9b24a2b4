//! Queries on stored files.

use quorun_model::file::{FileHash, FileTotals, StoredFile};
use serde::{Deserialize, Serialize};

use super::{FileUsers, Selecting, View, decode, malformed};
use crate::keys;
use crate::store::{Store, StoreError};

/// Filter for a list of files. Fields without a value match all files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFilter {
    /// Only files of this owner.
    pub owner: Option<String>,
    /// Only files created at this time or later, in Unix milliseconds.
    pub from_ms: Option<u64>,
    /// Only files created before this time, in Unix milliseconds.
    pub until_ms: Option<u64>,
    /// Only files of at least this size, in bytes.
    pub min_size: u64,
}

impl FileFilter {
    fn matches(&self, file: &StoredFile) -> bool {
        self.from_ms.is_none_or(|from| file.created_ms >= from)
            && self.until_ms.is_none_or(|until| file.created_ms < until)
            && file.size >= self.min_size
    }
}

/// A file of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFile {
    /// Owner of the record; empty for uploads without an owner.
    pub owner: String,
    /// Hash of the content.
    pub hash: FileHash,
    /// The record.
    pub file: StoredFile,
    /// Users of the file.
    pub users: FileUsers,
}

/// A part of a list of files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilePage {
    /// The files, sorted by owner and hash.
    pub files: Vec<ListedFile>,
    /// Position after which the list continues. `None` at its end.
    pub next: Option<Vec<u8>>,
}

impl<S: Store> View<S> {
    /// Returns a file of an owner. The owner is empty for uploads without an owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn file(&self, owner: &str, hash: FileHash) -> Result<Option<StoredFile>, StoreError> {
        self.read(&keys::file(hash, owner))
    }

    /// Returns the hash of the owner's file with this name.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn file_named(&self, owner: &str, name: &str) -> Result<Option<FileHash>, StoreError> {
        self.read(&keys::file_name(owner, name))
    }

    /// Returns a file with its owner. `only` restricts the search to one owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn find_file(
        &self,
        only: Option<&str>,
        hash: FileHash,
    ) -> Result<Option<(String, StoredFile)>, StoreError> {
        if let Some(owner) = only {
            let file = self.file(owner, hash)?;
            return Ok(file.map(|file| (owner.to_owned(), file)));
        }
        let (from, to) = keys::files_with(hash);
        let Some((key, value)) = self.store.first(&from, &to)? else {
            return Ok(None);
        };
        let (_, owner) = keys::parts_of_file(&key).ok_or_else(|| malformed(&key))?;
        Ok(Some((owner.to_owned(), decode(&key, &value)?)))
    }

    /// Returns whether any owner has this file.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn has_file(&self, hash: FileHash) -> Result<bool, StoreError> {
        let (from, to) = keys::files_with(hash);
        Ok(self.store.first(&from, &to)?.is_some())
    }

    /// Returns the first file behind `behind` in the order of the hashes, whoever owns it.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn next_file(&self, behind: Option<FileHash>) -> Result<Option<FileHash>, StoreError> {
        let (first, to) = keys::files();
        let from = behind.map_or(first, |hash| keys::files_with(hash).1);
        let Some((key, _)) = self.store.first(&from, &to)? else {
            return Ok(None);
        };
        let (hash, _) = keys::parts_of_file(&key).ok_or_else(|| malformed(&key))?;
        Ok(Some(hash))
    }

    /// Returns the number and size of an owner's files.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn files_of(&self, owner: &str) -> Result<FileTotals, StoreError> {
        Ok(self.read(&keys::file_totals(owner))?.unwrap_or_default())
    }

    /// Returns the bytes that count towards an owner's quota: its files, and the last runs of its
    /// sessions.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn bytes_of(&self, owner: &str) -> Result<u64, StoreError> {
        let runs: Option<u64> = self.read(&keys::session_bytes(owner))?;
        Ok(self.files_of(owner)?.bytes + runs.unwrap_or_default())
    }

    /// Returns the size of the segments that an owner's sessions have replaced. At most this much
    /// gives way to new files.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn history_bytes(&self, owner: &str) -> Result<u64, StoreError> {
        let totals: Option<FileTotals> = self.read(&keys::history_totals(owner))?;
        Ok(totals.unwrap_or_default().bytes)
    }

    /// Returns the number and size of all files. A file that several owners have counts once.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn all_files(&self) -> Result<FileTotals, StoreError> {
        Ok(self.read(keys::ALL_FILES)?.unwrap_or_default())
    }

    /// Returns when the next record of a file expires, in Unix milliseconds.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn next_file_expiry(&self) -> Result<Option<u64>, StoreError> {
        let (from, to) = keys::file_expiries();
        let first = self.store.first(&from, &to)?;
        let time = first.map(|(key, _)| {
            let parts = keys::parts_of_file_expiry(&key);
            parts.map(|parts| parts.0).ok_or_else(|| malformed(&key))
        });
        time.transpose()
    }

    /// Lists files. Starts behind the position `behind` of an earlier page. Examines at most `scan`
    /// records.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn files(
        &self,
        filter: &FileFilter,
        behind: Option<Vec<u8>>,
        limit: usize,
        scan: usize,
    ) -> Result<FilePage, StoreError> {
        let (first, to) = keys::owned_files(filter.owner.as_deref());
        // The position comes from a client. It must not lead out of the list.
        let from = behind.map(|position| keys::behind_owned_file(&position));
        let range = (from.map_or(first.clone(), |from| from.max(first)), to);
        let mut page = FilePage::default();
        let mut selecting = Selecting::default();
        for (examined, pair) in self.pairs(range).enumerate() {
            let (key, _) = pair?;
            let (owner, hash) = keys::parts_of_owned_file(&key).ok_or_else(|| malformed(&key))?;
            let file = self.file(owner, hash)?.ok_or_else(|| {
                StoreError::Inconsistent(format!("file {hash} is listed but is not there"))
            })?;
            if page.files.len() == limit || examined == scan {
                return Ok(page);
            }
            if filter.matches(&file) {
                page.files.push(ListedFile {
                    owner: owner.to_owned(),
                    hash,
                    file,
                    users: self.file_users(owner, hash, &mut selecting)?,
                });
            }
            page.next = Some(key[1..].to_vec());
        }
        page.next = None;
        Ok(page)
    }
}
