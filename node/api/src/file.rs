//! Stored files.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// A stored file.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct StoredFile {
    /// Time of the owner's first upload.
    #[schema(format = DateTime)]
    pub created_at: String,
    /// Earliest expiry time. Every use extends it, and a file does not expire while it is in use.
    #[schema(format = DateTime)]
    pub expires_at: String,
    /// Jobs, sessions, problems and rejudgings that use the file, up to 10. A file in use cannot be
    /// removed.
    #[serde(default)]
    #[schema(required = true)]
    pub needed_by: Vec<FileUser>,
    /// True if `needed_by` is incomplete.
    #[serde(default)]
    #[schema(required = true)]
    pub needed_by_more: bool,
    /// Owner of the file; null if it was uploaded without a token.
    #[schema(required = true)]
    pub owner: Option<String>,
    /// SHA-256 of the content, which identifies the file.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
}

/// Something that needs a stored file.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
pub struct FileUser {
    /// Name of the problem, or ID of the job, session or rejudging.
    pub id: String,
    /// For a session, the job of the run that needs the file. Purging an earlier run releases its
    /// files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub job: Option<Uuid>,
    pub kind: FileUserKind,
}

/// Type of the resource that uses a stored file.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileUserKind {
    Environment,
    Job,
    Problem,
    Rejudging,
    Session,
}

impl fmt::Display for FileUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            FileUserKind::Environment => "environment",
            FileUserKind::Job => "job",
            FileUserKind::Problem => "problem",
            FileUserKind::Rejudging => "rejudging",
            FileUserKind::Session => "session",
        };
        write!(f, "{kind} {}", self.id)
    }
}

/// Names the users of a file in one line, each session once. `more` says that there are others.
#[must_use]
pub fn describe_users(users: &[FileUser], more: bool) -> String {
    let mut names = Vec::new();
    for name in users.iter().map(ToString::to_string) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    if more {
        names.push("more".to_owned());
    }
    names.join(", ")
}

/// A page of a list of files.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct FileList {
    pub files: Vec<StoredFile>,
    /// Cursor of the next page; null on the last one.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// Maximum size of a file, in bytes.
    #[serde(default)]
    #[schema(required = true)]
    pub max_file_bytes: u64,
    /// Quota of the caller's owner, in bytes.
    #[serde(default)]
    #[schema(required = true)]
    pub quota_bytes: u64,
    /// Part of it that files, sessions and environments take, in bytes. Earlier checkpoints give way
    /// to new files, and do not count.
    #[serde(default)]
    #[schema(required = true)]
    pub used_bytes: u64,
}

/// Maximum size of the archive of a batch, in bytes.
pub const MAX_BATCH_BYTES: usize = 4 << 20;
/// Maximum number of files in a batch.
pub const MAX_BATCH_FILES: usize = 1000;
/// Maximum number of files that one request asks about.
pub const MAX_ASKED_FILES: usize = 10_000;

/// Files that were stored together.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct FileBatch {
    /// The files, in the order of the archive.
    pub files: Vec<BatchFile>,
}

/// A file of a batch.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct BatchFile {
    /// Path in the archive. It is not stored.
    pub name: String,
    /// SHA-256 of the content, which identifies the file.
    pub sha256: String,
    /// Size in bytes.
    pub size: u64,
}

/// Files that an owner has not stored.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct MissingFiles {
    /// SHA-256 of each, in the order of the request.
    pub missing: Vec<String>,
}
