//! Errors of requests about files.

use std::io;

use quorun_files::UploadError;
use quorun_ledger::view::FileUsers;
use quorun_model::FileHash;

use crate::jobs;
use crate::ledger::ReadFailed;

/// Reasons why a request about files fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The owner does not have the file.
    #[error("there is no file {0}; it may have expired")]
    NotFound(FileHash),
    /// The file cannot be removed.
    #[error("file {hash} is needed")]
    Needed {
        /// Hash of the file.
        hash: FileHash,
        /// The owner who needs it.
        owner: String,
        /// Users of the file.
        users: FileUsers,
    },
    /// The content has another hash than expected.
    #[error("the content has the SHA-256 {0}")]
    WrongHash(FileHash),
    /// The owner's files would exceed their maximum total size.
    #[error(
        "storage quota exceeded: this owner's files and sessions use {bytes} bytes, and {size} more would exceed the limit of {limit}"
    )]
    Quota {
        /// Size of the new file, in bytes.
        size: u64,
        /// Total size of the owner's files and of the last runs of its sessions, in bytes.
        bytes: u64,
        /// Maximum total size, in bytes.
        limit: u64,
    },
    /// An end user's files would exceed its share of that size.
    #[error(
        "storage quota exceeded: this end user's files use {bytes} bytes, and {size} more would exceed its share of {limit}"
    )]
    Share {
        /// Size of the new file, in bytes.
        size: u64,
        /// Total size of the end user's files, in bytes.
        bytes: u64,
        /// Its present share, in bytes.
        limit: u64,
    },
    /// The owner has no such problem.
    #[error("there is no problem {0}")]
    NoProblem(String),
    /// The problem is not the one on which a change is based.
    #[error("the problem {name} {}", changed_to(*version))]
    ProblemChanged {
        /// Name of the problem.
        name: String,
        /// Its current version; 0 if it does not exist.
        version: u64,
    },
    /// The owner has the maximum number of problems.
    #[error("this owner has reached the limit of {0} problems; remove unused ones")]
    TooManyProblems(u64),
    /// Fewer voters than a majority have stored the file.
    #[error("{copies} of the {needed} nodes that are needed have stored the file: {reason}")]
    TooFewCopies {
        /// Number of voters that have stored it.
        copies: usize,
        /// Number of voters that must store it.
        needed: usize,
        /// Answer of a node that has not stored it.
        reason: String,
    },
    /// The object storage has failed.
    #[error("the object storage did not confirm: {0}")]
    NotStored(String),
    /// No node has an undamaged copy.
    #[error("no node has the content of file {0}")]
    Unavailable(FileHash),
    /// The content could not be copied from a place that should have it.
    #[error("the content of file {hash} could not be read: {reason}")]
    NotCopied {
        /// Hash of the file.
        hash: FileHash,
        /// The place, and what happened there.
        reason: String,
    },
    /// The object storage has other content than that of the file.
    #[error("the content of file {hash} in the object storage is damaged: its SHA-256 is {found}")]
    Damaged {
        /// Hash of the file.
        hash: FileHash,
        /// Hash of the content.
        found: FileHash,
    },
    /// The disk of this node has too little free space.
    #[error("the disk of this node has no room for the file")]
    DiskFull,
    /// The disk of this node has failed.
    #[error("the disk of this node has failed: {0}")]
    Disk(#[from] io::Error),
    /// The cluster did not confirm the change in time.
    #[error("the cluster did not confirm in time; the request may or may not have been applied")]
    Unconfirmed,
    /// The cluster cannot be reached, or the ledger cannot be read.
    #[error(transparent)]
    Cluster(#[from] jobs::Error),
}

fn changed_to(version: u64) -> String {
    match version {
        0 => "does not exist".to_owned(),
        _ => format!("has version {version}; fetch it again before changing it"),
    }
}

impl From<ReadFailed> for Error {
    fn from(error: ReadFailed) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<UploadError> for Error {
    fn from(error: UploadError) -> Self {
        match error {
            UploadError::WrongHash(hash) => Self::WrongHash(hash),
            UploadError::Full => Self::DiskFull,
            UploadError::Io(error) => Self::Disk(error),
        }
    }
}
