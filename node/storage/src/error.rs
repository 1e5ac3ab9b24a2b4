//! Errors of opening a data directory.

use std::io;
use std::path::PathBuf;

use crate::room::is_full;

/// Reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The data directory belongs to another node or another cluster.
    #[error(
        "the data directory {path} belongs to {found}, but this is {expected}: start the node with its own directory, or with an empty one",
        path = path.display()
    )]
    Foreign {
        /// Data directory.
        path: PathBuf,
        /// Node and cluster that wrote the directory.
        found: String,
        /// Node and cluster that were started.
        expected: String,
    },
    /// The log or data that depends on it no longer holds what was acknowledged. If this node
    /// voted, it could break promises that it made.
    #[error(
        "{path} has lost what was written to it ({what}): do not start this node with it again; move the data directory away and let a node with a new id join the cluster in its place (--join); where most nodes have lost their data, start a new cluster from a directory that is left (quorun restore)",
        path = path.display()
    )]
    Damaged {
        /// Damaged file or directory.
        path: PathBuf,
        /// Description of the missing or wrong data.
        what: String,
    },
    /// The data directory was written by a newer program version.
    #[error("{path} has {newer}: start the node with the program that wrote it, or a newer one", path = path.display())]
    Newer {
        /// File or directory with the newer format.
        path: PathBuf,
        /// Format version found, and the one this program supports.
        newer: NewerFormat,
    },
    /// The disk or the data on it failed.
    #[error("{0}")]
    Failed(String),
    /// The disk lacks room. The data is intact, and opening it can be tried again.
    #[error("{0}")]
    Full(String),
}

impl Error {
    /// Returns the error for an operation that the host has refused.
    pub(crate) fn of_io(operation: &str, error: &io::Error) -> Self {
        let what = format!("{operation}: {error}");
        if is_full(error) {
            return Self::Full(what);
        }
        Self::Failed(what)
    }

    /// Separates a lack of room from all other outcomes, for [`Room::retry`](crate::Room::retry).
    pub(crate) fn split_full<T>(result: Result<T, Self>) -> io::Result<Result<T, Self>> {
        match result {
            Err(Self::Full(what)) => Err(io::Error::new(io::ErrorKind::StorageFull, what)),
            other => Ok(other),
        }
    }
}

/// Data on disk has a format that only a newer program version can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("format {found}, but this program reads only {known}")]
pub struct NewerFormat {
    /// Format version of the data.
    pub found: u8,
    /// Newest format version that this program can read.
    pub known: u8,
}

impl NewerFormat {
    /// Wraps the versions in an I/O error, from which [`Self::of`] extracts them.
    pub(crate) fn error(found: u8, known: u8) -> io::Error {
        io::Error::new(io::ErrorKind::Unsupported, Self { found, known })
    }

    /// Extracts the versions from an I/O error made by [`Self::error`].
    pub(crate) fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }
}
