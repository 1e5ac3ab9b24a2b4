//! Types that all backends share: sandboxes, images, and errors.

use crate::warden_client::Link;

/// Properties of a sandbox. Sandboxes with the same key are interchangeable.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SandboxKey {
    /// Name of the image.
    pub image: String,
    /// Memory limit, in KiB.
    pub memory_kb: u64,
    /// Programs in the sandbox have a network. It serves one job.
    pub network: bool,
}

/// Limits of a session's container that its back end enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContainerSize {
    /// Memory, in KiB.
    pub memory_kb: u64,
    /// Number of processes and threads.
    pub processes: u32,
    /// Processors, in thousandths. They never change.
    pub millicpus: u32,
}

impl ContainerSize {
    /// Adds the memory and the threads of the warden.
    pub const fn with_warden(self) -> Self {
        Self {
            memory_kb: self.memory_kb + (16 << 10),
            processes: self.processes + 3,
            ..self
        }
    }

    /// Returns the size for the limits of a run.
    pub const fn of(limits: &quorun_model::Limits, millicpus: u32) -> Self {
        Self {
            memory_kb: limits.memory_kb,
            processes: limits.processes,
            millicpus,
        }
    }
}

/// Properties with which a session's container is created.
#[derive(Clone, Copy, Debug)]
pub struct ContainerKey {
    /// Its first limits.
    pub size: ContainerSize,
    /// True if set-ID programs and file capabilities take effect.
    pub(crate) allows_set_id: bool,
}

/// A sandbox whose warden is ready, with its id at the engine and the connection to the warden.
#[derive(Debug)]
pub struct SandboxHandle {
    /// The back end's ID of the sandbox.
    pub id: String,
    /// Identifier of the image's content. As long as it is the same, the image's tools produce the
    /// same output from the same input. `None` if it is unknown.
    pub image_id: Option<String>,
    /// Connection to its warden.
    pub link: Link,
    /// The warden's process, if it is a child of the node. It must live as long as the sandbox.
    pub(crate) child: Option<tokio::process::Child>,
}

/// Reason why a sandbox cannot be created.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateError {
    /// The engine does not answer, so no job can run on this node.
    #[error("the container engine cannot be reached: {0}")]
    Unreachable(String),
    /// The engine does not have the image.
    #[error("{}", crate::own_images::missing(.0))]
    ImageMissing(String),
    /// The container has started, but its warden cannot work there. This rarely depends on the job.
    #[error("a sandbox could not be made: {0}")]
    Warden(String),
    /// Any other error.
    #[error("a sandbox could not be made: {0}")]
    Other(String),
}

/// Availability of a language's image or commands on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// They are available.
    Present(Image),
    /// They are missing, for the given reason.
    Missing(String),
    /// Their availability cannot be determined now, for the given reason.
    Unknown(String),
}

impl Presence {
    /// Returns this as the location of the image `name`.
    pub fn of(self, name: String) -> Location {
        match self {
            Self::Present(image) => Location::Here { name, image },
            Self::Missing(reason) => Location::Missing(Absence {
                reason,
                ..Absence::default()
            }),
            Self::Unknown(reason) => Location::Unknown(reason),
        }
    }
}

/// Result of the search for an image.
#[derive(Clone, Debug)]
pub enum Location {
    /// The engine has the image, or its [successor](crate::own_images::successor).
    Here {
        /// Name of the image that was found.
        name: String,
        /// The image.
        image: Image,
    },
    /// The engine has neither.
    Missing(Absence),
    /// The engine does not answer, for the given reason.
    Unknown(String),
}

/// What is known of a missing image.
#[derive(Clone, Debug, Default)]
pub struct Absence {
    /// Description for people.
    pub reason: String,
    /// True if the image is being built or pulled.
    pub is_coming: bool,
    /// Its [base image](crate::own_images::base_of) with its name, if the engine has that.
    pub base: Option<(String, Image)>,
}

/// An image that this node's engine has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// Identifier of the image's content, which is the same on all engines.
    pub id: String,
    /// The container engine's own ID, if it is known.
    pub engine_id: Option<String>,
    /// Name of the image with its digest, if the engine has one. Some engines also assign a digest
    /// to images built on the host. Only a registry can confirm that every other node would get
    /// the same image.
    pub digest: Option<String>,
}

impl Image {
    /// Returns whether a checkpoint names this image. Those from before the rules 8 have the engine's ID.
    #[must_use]
    pub fn is(&self, reference: &str) -> bool {
        self.id == reference || self.engine_id.as_deref() == Some(reference)
    }
}
