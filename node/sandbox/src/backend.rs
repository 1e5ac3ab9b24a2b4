//! The interface of a back end, which creates and removes sandboxes.
//!
//! A back end is one private directory in `backends`. It has a [`Driver`], which the node can consult
//! before anything runs, and implements [`Backend`]. What it does not declare, it lacks.

use std::fmt::Debug;
use std::io;
use std::path::PathBuf;

use async_trait::async_trait;
use quorun_metrics::Times;
use quorun_model::{Capabilities, Language, Limits};

use crate::image_store::ImageStore;
use crate::options::Options;
use crate::types::{ContainerKey, ContainerSize, CreateError, Presence, SandboxHandle, SandboxKey};

/// Description of a back end, which is available before it is opened.
#[derive(Debug)]
pub struct Driver {
    /// Source of the programs' tools.
    pub tools: Tools,
    /// The settings that select it, each with the capabilities that it gives. Remedies and the
    /// manual's table name them. A stand-in has none.
    pub variants: &'static [Variant],
    /// Checks that the back end can be opened with these options. Returns what `quorun doctor` reports
    /// of it, or else the cause with its remedy.
    pub examine: fn(&Options) -> io::Result<Vec<Finding>>,
    pub(crate) open: fn(&Options) -> Result<Box<dyn Backend>, StartError>,
}

/// Source of the compilers and interpreters in a back end's sandboxes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tools {
    /// The images of a container engine.
    Images,
    /// The node's host. Each language proves itself with its example.
    Host,
    /// The back end stands in for containers in tests and measurements, and takes all their work.
    StandIn,
}

/// A way to configure a back end.
#[derive(Clone, Copy, Debug)]
pub struct Variant {
    /// The option of `quorun serve` that selects it.
    pub setting: &'static str,
    /// Capabilities of its sandboxes.
    pub capabilities: Capabilities,
}

/// A line of `quorun doctor`.
#[derive(Clone, Debug)]
pub enum Finding {
    /// Something that works.
    Good {
        /// Subject of the line.
        topic: &'static str,
        /// Result of the check.
        found: String,
    },
    /// Something with which the node still works.
    Weakness {
        /// Subject of the line.
        topic: &'static str,
        /// Result of the check.
        found: String,
        /// Remedy. Empty if there is none, or if `found` says it.
        remedy: &'static str,
    },
}

/// Reason why a node's sandboxes cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings are wrong.
    #[error("{0}")]
    InvalidOptions(String),
    /// This host cannot confine programs.
    #[error("the native executor cannot run here")]
    Unguarded(#[source] io::Error),
    /// The data directory cannot be used.
    #[error("preparing the sandboxes below {directory}: {source}")]
    Directory {
        /// Path of the directory.
        directory: PathBuf,
        /// Cause of the error.
        source: io::Error,
    },
}

/// Lack of room in `TMPDIR` at the start. The room that it names has the node's own files, and what
/// must stay free for the node to take work.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}. A native node needs 32 MiB and 512 inodes in {directory}, and with the caches of Go and NumPy 512 MiB and 8,192 inodes. \
     Free them, or set TMPDIR",
    directory = std::env::temp_dir().display()
)]
pub struct FullTemporary(String);

impl FullTemporary {
    /// Returns it as the error of a full disk.
    pub(crate) fn error(cause: impl std::fmt::Display) -> io::Error {
        io::Error::new(io::ErrorKind::StorageFull, Self(cause.to_string()))
    }
}

/// Abilities of an open back end. The default declares nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Declaration {
    /// Capabilities of its sandboxes.
    pub capabilities: Capabilities,
    /// True if it runs programs at all. Otherwise every job is accepted without a sandbox.
    pub runs_programs: bool,
    /// True if a sandbox is made for one image and one memory limit. Otherwise all are alike.
    pub has_sized_sandboxes: bool,
    /// True if the interpreters in its sandboxes have the hooks of the standard image.
    pub has_hooks: bool,
    /// True if programs can be forked from templates in its sandboxes.
    pub has_templates: bool,
    /// True if its sandboxes are in a directory that other programs of the host clean.
    pub can_lose_files: bool,
    /// Enforcer of a session's limits on memory and processes.
    pub limiter: Limiter,
}

/// Enforcer of a session's limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Limiter {
    /// The back end, in [`Backend::resize`].
    #[default]
    Backend,
    /// The warden.
    Warden,
    /// The warden, up to the memory with which the container was made. That is so in gVisor.
    WardenWithinFirstSize,
}

/// A compiler or a program that has ended with an error.
#[derive(Debug)]
pub struct Crash<'a> {
    /// Signal that has ended it.
    pub signal: Option<i32>,
    /// Its output.
    pub printed: Vec<&'a [u8]>,
}

/// Maker of sandboxes. Each sandbox is a link to a warden, so the other modules treat all alike.
///
/// The provided methods are right for a back end that has nothing of the kind.
#[async_trait]
pub trait Backend: Debug + Send + Sync {
    /// Returns what it can do. An engine can change that while the node runs.
    fn declaration(&self) -> Declaration;

    /// Returns whether programs in a language can run here.
    async fn presence(&self, language: &Language) -> Presence;

    /// Creates a sandbox for jobs, or with `session` the container of a session, and waits until its
    /// warden is ready.
    async fn create(
        &self,
        key: &SandboxKey,
        session: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError>;

    /// Removes a sandbox, whatever its state.
    async fn remove(&self, handle: SandboxHandle);

    /// Removes all remaining sandboxes of this node, up to this incarnation.
    async fn remove_all(&self);

    /// Returns the store of its images.
    fn image_store(&self) -> Option<&dyn ImageStore> {
        None
    }

    /// Checks that sandboxes can be created now. Returns the reason if they cannot.
    async fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Returns the pace of the requests that create sandboxes.
    fn creations(&self) -> Times {
        Times::default()
    }

    /// Prepares what the tools of a language would otherwise prepare in each job.
    async fn prepare_tools(&self, _language: &Language) -> Result<(), String> {
        Ok(())
    }

    /// Changes the limits of a session's container, if it is the [`Limiter`].
    async fn resize(&self, _id: &str, _size: ContainerSize) -> Result<(), String> {
        Ok(())
    }

    /// Restricts a sandbox to a list of cores.
    async fn pin(&self, _id: &str, _cores: &str) -> Result<(), String> {
        Err("--cores needs --executor docker".to_owned())
    }

    /// Returns whether a whole sandbox is known to have been killed because it ran out of memory.
    async fn was_out_of_memory(&self, _id: &str) -> bool {
        false
    }

    /// Checks that the disk which the sandboxes share has room. A job has just failed.
    ///
    /// # Errors
    /// Returns the reason if it has none.
    fn check_room(&self) -> Result<(), String> {
        Ok(())
    }

    /// Returns a number that grows whenever all sandboxes were removed from outside.
    fn losses(&self) -> u64 {
        0
    }

    /// Describes a limit of the host that can have caused one of these crashes of a job.
    fn find_low_limit(&self, _limits: &Limits, _crashes: &[Crash<'_>]) -> Option<String> {
        None
    }

    /// Removes the sandboxes that earlier incarnations of this node have left.
    async fn remove_orphans(&self) {}

    /// Removes the sandboxes that another node has left within reach, up to this incarnation.
    async fn remove_orphans_of(&self, _node: u64, _incarnation: u64) {}

    /// Returns whether there are sandboxes whose removal has failed.
    fn has_leftovers(&self) -> bool {
        false
    }

    /// Retries the removal of those sandboxes.
    async fn retry_removals(&self) {}
}

impl dyn Backend {
    /// Returns the key of the sandboxes without a network for an image with this much memory.
    #[must_use]
    pub fn key(&self, image: &str, memory_kb: u64) -> SandboxKey {
        let mut key = SandboxKey::default();
        if self.declaration().has_sized_sandboxes {
            image.clone_into(&mut key.image);
            key.memory_kb = memory_kb;
        }
        key
    }
}
