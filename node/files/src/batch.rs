//! Writing of many small files that are in memory. They are synced side by side, so that the disk
//! can combine the syncs, and their directory is synced once.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorun_model::FileHash;
use sha2::{Digest as _, Sha256};

use crate::blocking::{blocking, joined};
use crate::format::Summing;
use crate::store::FileStore;

/// Number of threads that write the files of a batch.
const THREADS: usize = 16;

/// Contents by their hashes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Batch(Arc<BTreeMap<FileHash, Bytes>>);

impl Batch {
    /// Hashes contents. Returns the hashes as well, in the order of the contents.
    ///
    /// # Errors
    /// Returns an error if the process is shutting down.
    pub async fn of(contents: Vec<Bytes>) -> io::Result<(Self, Vec<FileHash>)> {
        blocking(move || {
            let hash = |content: &Bytes| FileHash::new(Sha256::digest(content).into());
            let hashes = Vec::from_iter(contents.iter().map(hash));
            let files = hashes.iter().copied().zip(contents).collect();
            Ok((Self(Arc::new(files)), hashes))
        })
        .await
    }

    /// Returns each content once, in the order of the hashes.
    pub fn files(&self) -> impl Iterator<Item = (FileHash, &Bytes)> {
        self.0.iter().map(|(hash, content)| (*hash, content))
    }
}

/// A complete file on the disk that has no name yet. Dropping it removes the file.
struct Unnamed {
    path: PathBuf,
    hash: FileHash,
    size: u64,
}

impl Drop for Unnamed {
    fn drop(&mut self) {
        // It usually has another name by now.
        let _ = fs::remove_file(&self.path);
    }
}

impl FileStore {
    /// Writes the files of a batch that are not here, and [renews](Self::renew) the others. Once
    /// this returns, all are on disk. Returns the number of those that it has written.
    ///
    /// # Errors
    /// Returns an error if the disk is full or has failed.
    pub async fn write_batch(&self, batch: &Batch) -> io::Result<usize> {
        let lacked = batch.files().filter(|(hash, _)| !self.renew(*hash));
        let lacked = Vec::from_iter(lacked.map(|(hash, content)| (hash, content.clone())));
        if lacked.is_empty() {
            return Ok(0);
        }

        let mut threads = Vec::new();
        for share in lacked.chunks(lacked.len().div_ceil(THREADS)) {
            let store = self.clone();
            let share = share.to_vec();
            threads.push(tokio::task::spawn_blocking(move || {
                store.check_free_space()?;
                let write = |(hash, content): (_, Bytes)| store.write_unnamed(hash, &content);
                share.into_iter().map(write).collect::<io::Result<Vec<_>>>()
            }));
        }
        let mut written = Vec::new();
        for thread in threads {
            written.extend(joined(thread.await)?);
        }

        let store = self.clone();
        blocking(move || {
            for file in &written {
                store.observed(|| store.name(&file.path, file.hash, file.size))?;
            }
            store.observed(|| store.sync_directory())?;
            Ok(written.len())
        })
        .await
    }

    /// Writes and syncs a content. Blocks the thread.
    fn write_unnamed(&self, hash: FileHash, content: &[u8]) -> io::Result<Unnamed> {
        let mut sums = Summing::default();
        sums.update(content);
        let unnamed = Unnamed {
            path: self.temporary(),
            hash,
            size: content.len() as u64,
        };
        self.observed(|| {
            let mut file = File::create_new(&unnamed.path)?;
            file.write_all(content)?;
            file.write_all(&sums.finish())?;
            file.sync_all()
        })?;
        Ok(unnamed)
    }
}
