//! The images of a back end that has them.

use std::collections::{BTreeSet, HashMap};
use std::io;

use async_trait::async_trait;
use futures::stream::BoxStream;

use crate::own_images::HOLDS;
use crate::types::Location;

/// An image in the store.
#[derive(Clone, Debug, Default)]
pub struct Build {
    /// The store's own ID.
    pub(crate) id: String,
    /// ID of its content, which is the same in all stores.
    pub(crate) content_id: String,
    pub(crate) tags: Vec<String>,
}

impl Build {
    pub(crate) fn is(&self, reference: &str) -> bool {
        self.id == reference || self.content_id == reference
    }

    /// Returns its tags without the holds.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.tags.iter().filter(|tag| !tag.starts_with(HOLDS))
    }
}

/// Reason why the store does not show an image.
#[derive(Debug)]
pub enum NotShown {
    /// It lacks the image.
    Missing(String),
    /// It does not answer.
    Unknown(String),
}

/// Bytes of the parts of an image. A part that images share has the same key in all of them.
pub type Parts = HashMap<blake3::Hash, u64>;

/// Receiver of the progress of a pull, as text.
pub type Progress<'a> = Box<dyn Fn(String) + Send + 'a>;

/// Store of the images from which a back end makes its sandboxes.
///
/// A *hold* is a tag that keeps a build in the store while a checkpoint names it, even if the image's
/// name has passed to a later build.
#[async_trait]
pub trait ImageStore: Send + Sync {
    /// Returns the build that has a name now.
    async fn look_up(&self, name: &str) -> Result<Build, NotShown>;

    /// Looks for an image, and for what can replace it.
    async fn locate(&self, name: &str) -> Location;

    /// Returns the build that a checkpoint names, if the store has it.
    async fn find_build(&self, reference: &str) -> Result<Option<Build>, String>;

    /// Returns the name of an image with the digest that its registry has for it.
    async fn digest_in_registry(&self, name: &str) -> Option<String>;

    /// Pulls an image from its registry.
    async fn pull(&self, name: &str, progress: Progress<'_>) -> Result<(), String>;

    /// Returns the environment variables of an image, each as `NAME=value`.
    async fn variables(&self, id: &str) -> io::Result<Vec<String>>;

    /// Returns the configuration of an image as JSON, in the form of Docker's `Config`.
    async fn configuration(&self, id: &str) -> io::Result<Vec<u8>>;

    /// Returns whether the containers of sessions can start from added layers.
    fn restores_from_layers(&self) -> bool;

    /// Makes an image of `base` and a tar archive of `size` bytes, and returns its name.
    async fn add_layer(
        &self,
        base: &str,
        size: u64,
        archive: BoxStream<'_, io::Result<Vec<u8>>>,
    ) -> io::Result<String>;

    /// Returns the size of an image's last layer, in bytes.
    async fn layer_size(&self, name: &str) -> Option<u64>;

    /// Returns the sizes of an image's parts.
    async fn parts(&self, name: &str) -> Option<Parts>;

    /// Holds a build under the ID by which checkpoints name it.
    async fn hold(&self, build: &Build, reference: &str);

    /// Holds the builds with these IDs.
    async fn hold_all(&self, references: &BTreeSet<String>) -> io::Result<()>;

    /// Releases the holds of all builds but those with these IDs.
    async fn release_except(&self, references: &BTreeSet<String>) -> io::Result<()>;

    /// Removes an image, and returns whether it is gone. One that a container uses stays.
    async fn remove_image(&self, name: &str) -> bool;

    /// Like [`remove_image`](Self::remove_image), together with its holds.
    async fn remove_with_holds(&self, name: &str) -> bool;
}

/// End of a tar archive, and so an empty one.
pub(crate) const END_OF_TAR: [u8; 1024] = [0; 1024];

/// Returns the zeros that follow content of this size in a tar archive.
pub(crate) fn padding(size: u64) -> &'static [u8] {
    &END_OF_TAR[..(size.next_multiple_of(512) - size) as usize]
}
