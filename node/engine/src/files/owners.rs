//! Copies of files for other owners. A job can use only those of its own owner.

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_model::FileHash;

use super::{Error, Files};

/// Number of files that are copied at the same time.
const AT_ONCE: usize = 8;

impl Files {
    /// Adds files of any owner to those of `owner`, unless it has them. The caller must have checked
    /// that this owner may have them.
    ///
    /// # Errors
    /// Returns an error if nobody has one of the files, and the errors of [`add`](Self::add).
    pub fn share_with<'a>(
        &'a self,
        owner: &'a str,
        files: Vec<FileHash>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let copies = stream::iter(files).map(|hash| async move {
                if self.inner.find(Some(owner), hash).await?.is_none() {
                    let size = self.peek(None, hash).await?.file.size;
                    // As after an upload, this node must have the content.
                    let _content = self.open(hash).await?;
                    self.add(owner, hash, size).await?;
                }
                Ok(())
            });
            copies.buffer_unordered(AT_ONCE).try_collect().await
        })
    }
}
