//! Checkpoints of sessions, as far as the ledger knows them. Only a container and its node read segments.

use serde::{Deserialize, Serialize};

use crate::codec::{is_default, is_false};
use crate::content::{Content, StoredContent};
use crate::file::FileHash;

/// Saved state of a session: the changes to its image, which include the variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoint {
    /// Random number of the container that has made it, and its place among those of that container.
    pub version: (u64, u64),
    /// Version of the checkpoint that this container began with.
    pub base: (u64, u64),
    /// Number of the last run that it includes.
    pub run: u32,
    /// ID of the image, or empty if it is unknown.
    pub image: String,
    /// Its segments, oldest first.
    pub segments: Vec<Segment>,
    /// Command lines of the processes that a restore does not bring back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub processes: Vec<String>,
    /// True if a restore loses or changes variables.
    #[serde(skip_serializing_if = "is_false")]
    pub inexact: bool,
    /// Reason why it lacks files that its container had, or why that could not save another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// Entrypoint of the session, if it was created with one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Entrypoint>,
}

impl Checkpoint {
    /// Returns the segments that are stored files.
    pub fn stored_files(&self) -> impl Iterator<Item = &StoredContent> {
        self.segments
            .iter()
            .filter_map(|segment| segment.content.stored())
    }
}

/// The `start` command that is an image's entrypoint, and what the files of a checkpoint have of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entrypoint {
    /// BLAKE3 hash of the command. Clients can move it among the `start` commands, or remove it.
    pub command: FileHash,
    /// How far it is.
    pub stage: EntrypointStage,
    /// True if it has run again, and no answer has said so yet.
    pub repeated: bool,
}

impl Entrypoint {
    /// Returns the record of a command that has not run.
    #[must_use]
    pub fn new(command: &str) -> Self {
        Self {
            command: FileHash::new(blake3::hash(command.as_bytes()).into()),
            stage: EntrypointStage::Pending,
            repeated: false,
        }
    }

    /// Returns whether it is this command.
    #[must_use]
    pub fn is(&self, command: &str) -> bool {
        self.command == Self::new(command).command
    }
}

/// Progress of an [`Entrypoint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntrypointStage {
    /// It has not run.
    Pending,
    /// It has begun, and the next container repeats it.
    Started,
    /// It has left only files, and never runs again.
    Done,
}

/// Part of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// Number by which other segments refer to it.
    pub id: u32,
    /// Offset of its records, which follow the contents of files.
    pub records_at: u64,
    /// Its bytes.
    pub content: Content,
}

/// What has become of a session's state at the end of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// The state after the run. If the run has saved none, the ledger puts in that of its session.
    pub checkpoint: Checkpoint,
    /// Reason why the run has saved none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// True if the session is to be parked, unless another run is under way.
    #[serde(skip_serializing_if = "is_false")]
    pub parks: bool,
    /// Number of the run that has ended before this one, unless that is the previous number. The ledger puts it in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<u32>,
    /// True if the run has saved none, but another checkpoint has a part of its writes, or can get
    /// them. The ledger puts it in.
    #[serde(skip_serializing_if = "is_false")]
    pub partly: bool,
    /// Number of earlier runs whose checkpoints have given way to newer files. The ledger puts it in.
    #[serde(skip_serializing_if = "is_default")]
    pub dropped_checkpoints: u32,
}
