//! Files of packages in the cluster's file store, named by their URL.

use std::io;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use quorun_files::Upload;
use sha2::{Digest as _, Sha256};
use tracing::debug;

use crate::files::{Error, Files};

/// Owner of the files. No token can have this name.
const OWNER: &str = ".packages";

/// Body of an answer.
pub(super) type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// Place of a package in the cache.
pub(super) struct CachedFile {
    files: Files,
    name: String,
}

impl CachedFile {
    pub(super) fn new(files: Files, url: &str) -> Self {
        let name = hex::encode(Sha256::digest(url));
        Self { files, name }
    }

    /// Returns the size and the content, if the cluster has the file and can read it.
    pub(super) async fn read(&self) -> Option<(u64, Pieces)> {
        let hash = self.files.named(OWNER, &self.name).await.ok()??;
        let size = self.files.get(Some(OWNER), hash).await.ok()?.file.size;
        let content = self.files.open(hash).await.ok()?;
        let pieces = stream::try_unfold((content, 0), async |(mut content, offset)| {
            let piece = content.read(offset).await.map_err(io::Error::other)?;
            let next = offset + piece.len() as u64;
            Ok((!piece.is_empty()).then_some((piece, (content, next))))
        });
        Some((size, pieces.boxed()))
    }

    /// Stores the file while it passes, if it arrives completely and there is room. The end of `pieces`
    /// must be that of the file, unless its `size` is known.
    pub(super) async fn fill(self, pieces: Pieces, size: Option<u64>) -> Pieces {
        let Ok((upload, _)) = self.files.upload(OWNER, None).await else {
            return pieces;
        };
        let limit = self.files.limits().file_bytes;
        let passing = stream::try_unfold(
            (pieces, Some((self, upload)), 0),
            move |(mut pieces, mut filled, before)| async move {
                let piece = pieces.try_next().await?;
                let passed = before + piece.as_ref().map_or(0, Bytes::len) as u64;
                if let (Some((_, upload)), Some(piece)) = (&mut filled, &piece)
                    && (passed > limit || upload.write(piece.clone()).await.is_err())
                {
                    filled = None;
                }
                // Nobody asks for more than the announced size.
                let is_whole = size.map_or(piece.is_none(), |size| size == passed);
                if let Some((file, upload)) = filled.take_if(|_| is_whole) {
                    tokio::spawn(async move {
                        if let Err(error) = file.store(upload).await {
                            debug!(%error, "a package was not cached");
                        }
                    });
                }
                Ok(piece.map(|piece| (piece, (pieces, filled, passed))))
            },
        );
        passing.boxed()
    }

    async fn store(self, upload: Upload) -> Result<(), Error> {
        let (hash, size) = upload.finish(None).await?;
        self.files
            .add_named(OWNER, hash, size, Some(self.name))
            .await
            .map(drop)
    }
}
