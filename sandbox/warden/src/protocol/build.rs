//! The parts of a Dockerfile's build that the warden's program carries out, so that no image needs a tool.
//!
//! A run starts [`TOOL`] like any program, as any user, and gives it an [`Operation`] as its input.

use serde::{Deserialize, Serialize};

/// Name under which a container starts that program.
pub const TOOL: &str = "/.quorun/build";
/// Program in whose place the node prints the configuration of the container's image, as the engine's JSON.
pub const DESCRIBE_IMAGE: &str = "/.quorun/image";
/// Directory of what a build needs only until its end.
pub const STAGED: &str = "/.session/build";
/// Input of a copy: the tar `archive` and the directory `files` of the context, or numbered `pieces` of an export.
pub const INPUT: &str = "/.session/build/input";
/// Result of [`Operation::Export`].
pub const EXPORTED: &str = "/.session/build/exported";

/// Work of the [`TOOL`]. Paths in the container are absolute.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Takes away the user and the directories that a container adds to its image, and creates a working directory.
    Begin(String),
    /// Adds those of them that are missing, and these directories. Removes [`STAGED`].
    Finish(Vec<String>),
    /// Runs a program.
    Run {
        /// The program and its arguments.
        argv: Vec<String>,
        /// Its working directory, which is created if an earlier step has removed it.
        #[serde(rename = "folder")]
        directory: String,
        /// Text of an executable file, whose path is the last argument.
        script: Option<String>,
        /// Variables that it does not inherit.
        unset: Vec<String>,
    },
    /// Creates a directory with its parents.
    #[serde(rename = "Folder")]
    Directory(Destination),
    /// Copies files.
    Copy(Origin, Destination),
    /// Packs files of this container for a copy in another.
    Export(Selection),
    /// Puts aside what is at a path.
    Mount(Mount),
    /// Undoes that.
    Unmount(Mount),
    /// Like `Finish`, but without the user and its directories.
    FinishPlain(Vec<String>),
}

/// Source of a copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Origin {
    /// The context, without what its `.dockerignore` excludes.
    Context {
        /// Paths in it.
        selection: Selection,
        /// True if tar archives stand for their content.
        unpacks: bool,
    },
    /// The pieces of an export, whose files keep their owners.
    Exported,
    /// A file with this name and this text.
    Document(String, String),
}

/// Files to copy. A directory stands for what is in it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Selection {
    /// Paths with wildcards.
    pub sources: Vec<String>,
    /// Patterns of what is left out.
    pub excluded: Vec<String>,
    /// True if the copies keep their directories, as far as those follow a `/./`.
    pub keeps_parents: bool,
}

/// Place and attributes of new files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Destination {
    /// Path of the copy, or of its directory if it ends with a slash.
    pub path: String,
    /// `USER` or `USER:GROUP`.
    pub owner: Option<String>,
    /// Permissions, as for `chmod`.
    pub mode: Option<String>,
}

/// A path that has other content during one step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mount {
    /// Its place among those of the step.
    pub number: usize,
    /// The path, with the owner and the mode of a new directory there.
    pub target: Destination,
    /// Content of the path.
    pub content: Mounted,
}

/// Content of a [`Mount`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Mounted {
    /// None, until a copy follows.
    Nothing,
    /// An empty directory.
    Empty,
    /// The directory with this ID, as the last step has left it.
    Cache(String),
}

impl Operation {
    /// Returns it as the input of the [`TOOL`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).unwrap_or_default()
    }
}
