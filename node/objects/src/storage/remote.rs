//! Reading of a file without a copy on this node's disk.
//!
//! Only the whole content can be compared with its hash. So the object is read once to verify it and
//! to compute a hash of each block. Any block can then be read again and verified.

use std::sync::{Arc, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use quorun_model::FileHash;
use sha2::{Digest as _, Sha256};

use super::ObjectStorage;
use crate::error::Error;

/// Size of a block, in bytes.
const BLOCK: usize = 1 << 20;
/// Number of verified objects that a node remembers.
const KEPT: usize = 32;

/// An object whose content was verified.
#[derive(Debug)]
pub(super) struct Verified {
    hash: FileHash,
    path: Path,
    length: u64,
    blocks: Vec<[u8; 32]>,
}

/// A file in the storage that is open for reading.
#[derive(Debug)]
pub struct RemoteReader {
    storage: ObjectStorage,
    object: Arc<Verified>,
}

impl ObjectStorage {
    fn verified(&self) -> MutexGuard<'_, Vec<Arc<Verified>>> {
        let verified = self.inner.verified.lock();
        verified.unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a file for reading without a copy on this node's disk.
    ///
    /// # Errors
    /// Returns an error if the storage does not have the content, or if it is damaged.
    pub async fn open(&self, hash: FileHash) -> Result<RemoteReader, Error> {
        // The object that was verified may have been replaced by that of a later upload.
        let path = self.find(hash).await?.ok_or(Error::Missing)?;
        let known = self.verified().iter().find(|it| it.path == path).cloned();
        let object = match known {
            Some(object) => object,
            None => {
                let object = Arc::new(self.verify(hash, path).await?);
                let mut verified = self.verified();
                verified.insert(0, Arc::clone(&object));
                verified.truncate(KEPT);
                object
            }
        };
        let storage = self.clone();
        Ok(RemoteReader { storage, object })
    }

    async fn verify(&self, hash: FileHash, path: Path) -> Result<Verified, Error> {
        let mut pieces = self.get(&path).await?.into_stream();
        let (mut whole, mut block) = (Sha256::new(), Sha256::new());
        let (mut blocks, mut length, mut room) = (Vec::new(), 0, BLOCK);
        while let Some(mut piece) = self.step(pieces.try_next()).await? {
            whole.update(&piece);
            length += piece.len() as u64;
            while piece.len() >= room {
                block.update(piece.split_to(room));
                blocks.push(block.finalize_reset().into());
                room = BLOCK;
            }
            block.update(&piece);
            room -= piece.len();
        }
        blocks.push(block.finalize().into());
        let found = FileHash::new(whole.finalize().into());
        if found != hash {
            return Err(self.count(Error::Damaged(found)));
        }
        Ok(Verified {
            hash,
            path,
            length,
            blocks,
        })
    }
}

impl RemoteReader {
    /// Reads from `offset` on, up to 1 MiB. Returns nothing only at the end.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read, or if the object has changed.
    pub async fn read(&self, offset: u64) -> Result<Bytes, Error> {
        let Self { storage, object } = self;
        if offset >= object.length {
            return Ok(Bytes::new());
        }
        let (number, within) = (offset / BLOCK as u64, offset % BLOCK as u64);
        let from = offset - within;
        let range = from..object.length.min(from + BLOCK as u64);
        let block = storage.inner.store.get_range(&object.path, range);
        let block = storage.step(block).await?;
        if Sha256::digest(&block)[..] != object.blocks[number as usize] {
            storage.verified().retain(|it| it.hash != object.hash);
            let reason = "its content of the file has changed while it was read";
            return Err(storage.count(Error::Failed(reason.to_owned())));
        }
        Ok(block.slice(within as usize..))
    }
}
