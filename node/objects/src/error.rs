//! Errors of the object storage.

use std::error::Error as StdError;
use std::io;

use quorun_files::UploadError;
use quorun_model::FileHash;
use tokio::time::error::Elapsed;

/// Reasons why a request to the object storage fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The storage does not exist, or refuses this node. Trying again does not help.
    #[error("{0}")]
    Refused(String),
    /// The storage did not answer, or has failed.
    #[error("{0}")]
    Failed(String),
    /// The storage does not have the file.
    #[error("it does not have the file")]
    Missing,
    /// The content in the storage is not that of the file.
    #[error("its content of the file is damaged, with the SHA-256 {0}")]
    Damaged(FileHash),
    /// This node's copy of the file cannot be read.
    #[error("this node's copy of the file: {0}")]
    Copy(#[from] io::Error),
    /// This node's disk cannot keep a copy of the file.
    #[error(transparent)]
    Disk(#[from] UploadError),
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        use object_store::Error as Cause;
        let cause = cause(&error);
        // A list has no errors of its own for these.
        let missing = ["(NoSuchBucket)", "(ContainerNotFound)"];
        let refused = ["status code: 401", "status code: 403"];
        match error {
            Cause::PermissionDenied { .. } | Cause::Unauthenticated { .. } => {
                Self::Refused(format!("it refuses the credentials: {cause}"))
            }
            _ if refused.iter().any(|status| cause.contains(status)) => {
                Self::Refused(format!("it refuses the credentials: {cause}"))
            }
            Cause::NotFound { .. } => {
                Self::Refused("there is no such bucket or directory".to_owned())
            }
            _ if missing.iter().any(|code| cause.ends_with(code)) => {
                Self::Refused("there is no such bucket or directory".to_owned())
            }
            _ => Self::Failed(cause),
        }
    }
}

impl From<Elapsed> for Error {
    fn from(_: Elapsed) -> Self {
        Self::Failed("it did not answer in time".to_owned())
    }
}

/// Returns the last cause of an error. Of the document that a server has added, only the code is
/// left.
fn cause(error: &(dyn StdError + 'static)) -> String {
    let mut last = error;
    while let Some(source) = last.source() {
        last = source;
    }
    let text = last.to_string();
    let code = text.split_once("<Code>");
    let code = code.and_then(|(_, rest)| rest.split_once("</Code>"));
    let words = text.split(['<', '\n']).next().unwrap_or_default();
    let words = words.trim_end_matches([':', ' ']);
    code.map_or_else(|| words.to_owned(), |(code, _)| format!("{words} ({code})"))
}
