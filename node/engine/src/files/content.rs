//! Reading of a file. A node reads its own copy, which it makes first if necessary. Without room for
//! one, it passes the file on from the object storage or from other nodes.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_files::{LARGEST_IN_MEMORY, Reader};
use quorun_model::{FileHash, NodeId};
use quorun_objects::RemoteReader;
use quorun_proto::v1::ReadPieceRequest;
use tokio::time::timeout;
use tonic::Code;

use super::copies::PIECE_TIMEOUTS;
use super::objects::not_read;
use super::{Error, Files};

/// Content of a file.
pub struct Content {
    files: Files,
    hash: FileHash,
    source: Source,
}

enum Source {
    Memory(Bytes),
    Disk(Reader),
    Storage(RemoteReader),
    /// The other nodes. The one that has answered last is the first.
    Nodes(Vec<NodeId>),
}

impl Files {
    /// Opens a file that the ledger has. If this node does not have its bytes, it copies them
    /// first, provided that it has room.
    ///
    /// # Errors
    /// Returns an error if the bytes cannot be found.
    pub fn open(&self, hash: FileHash) -> BoxFuture<'_, Result<Content, Error>> {
        Box::pin(async move {
            Ok(Content {
                source: self.source(hash).await?,
                files: self.clone(),
                hash,
            })
        })
    }

    /// Reads all of the content that a job has or refers to into memory.
    ///
    /// # Errors
    /// Returns an error if the bytes of a stored file cannot be found.
    pub fn read<'a>(
        &'a self,
        content: &'a quorun_model::Content,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            let stored = match content {
                quorun_model::Content::Inline(bytes) => return Ok(bytes.clone()),
                quorun_model::Content::Stored(stored) => stored,
            };
            self.open(stored.hash).await?.read_all(stored.size).await
        })
    }

    /// Opens a file if [`Content::keep_in_memory`] has kept it.
    pub(crate) fn open_in_memory(&self, hash: FileHash) -> Option<Content> {
        Some(Content {
            source: Source::Memory(self.inner.store.in_memory(hash)?),
            files: self.clone(),
            hash,
        })
    }

    async fn source(&self, hash: FileHash) -> Result<Source, Error> {
        match self.reader(hash).await {
            Err(Error::DiskFull) => {}
            reader => return reader.map(Source::Disk),
        }
        if let Some(objects) = &self.inner.objects {
            let opened = objects.storage.open(hash).await;
            match opened.map_err(|error| not_read(&objects.storage, hash, error)) {
                // Files from the time before the storage are on the disks of the nodes.
                Err(Error::Unavailable(_)) => {}
                opened => return opened.map(Source::Storage),
            }
        }
        let mut nodes = self.members();
        nodes.retain(|node| *node != self.inner.node);
        // There is nothing at this offset, but only a node that has the file says so.
        self.read_piece(&mut nodes, hash, u64::MAX).await?;
        Ok(Source::Nodes(nodes))
    }

    /// Reads from the first of the nodes that has the file, and moves it to the front. That node
    /// verifies the piece.
    async fn read_piece(
        &self,
        nodes: &mut [NodeId],
        hash: FileHash,
        offset: u64,
    ) -> Result<Bytes, Error> {
        let [short, long] = PIECE_TIMEOUTS;
        match self.ask_for_piece(nodes, hash, offset, short).await {
            Err(Error::NotCopied { .. }) => self.ask_for_piece(nodes, hash, offset, long).await,
            piece => piece,
        }
    }

    async fn ask_for_piece(
        &self,
        nodes: &mut [NodeId],
        hash: FileHash,
        offset: u64,
        patience: Duration,
    ) -> Result<Bytes, Error> {
        let mut failed = Error::Unavailable(hash);
        for place in 0..nodes.len() {
            let node = nodes[place];
            let Some(mut client) = self.inner.consensus.files(node) else {
                continue;
            };
            let sha256 = hash.as_bytes().to_vec().into();
            let piece = client.read_piece(ReadPieceRequest { sha256, offset });
            let not_copied = |reason: &str| Error::NotCopied {
                hash,
                reason: format!("node {node}: {reason}"),
            };
            match timeout(patience, piece).await {
                Ok(Ok(piece)) => {
                    nodes[..=place].rotate_right(1);
                    return Ok(piece.into_inner().content);
                }
                Ok(Err(status)) => match status.code() {
                    Code::NotFound | Code::DataLoss => {}
                    _ => failed = not_copied(status.message()),
                },
                Err(_) => failed = not_copied("no answer in time"),
            }
        }
        Err(failed)
    }
}

impl Content {
    /// Reads from `offset` on. Returns nothing only at the end. If this node's copy is damaged, it
    /// is first replaced by that of another node.
    ///
    /// # Errors
    /// Returns an error if no place that can be reached has an undamaged copy.
    pub fn read(&mut self, offset: u64) -> BoxFuture<'_, Result<Bytes, Error>> {
        Box::pin(async move {
            match (self.read_source(offset).await, &self.source) {
                (Err(Error::Disk(error)), _) => self.files.report_damage(self.hash, &error),
                // The object may have been replaced by that of a later upload.
                (Err(_), Source::Storage(_)) => {}
                (piece, _) => return piece,
            }
            self.source = self.files.source(self.hash).await?;
            self.read_source(offset).await
        })
    }

    /// Reads the file into memory for later jobs, unless it is large or this node has no copy.
    pub(crate) async fn keep_in_memory(&mut self) -> Result<(), Error> {
        let size = match &self.source {
            Source::Disk(reader) if reader.length() <= LARGEST_IN_MEMORY => reader.length(),
            _ => return Ok(()),
        };
        let content = self.read_all(size).await?;
        let store = &self.files.inner.store;
        store.keep_in_memory(self.hash, content.clone());
        self.source = Source::Memory(content);
        Ok(())
    }

    async fn read_all(&mut self, size: u64) -> Result<Bytes, Error> {
        let mut bytes = Vec::with_capacity(size.min(LARGEST_IN_MEMORY) as usize);
        while (bytes.len() as u64) < size {
            let piece = self.read(bytes.len() as u64).await?;
            if piece.is_empty() {
                break;
            }
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    }

    async fn read_source(&mut self, offset: u64) -> Result<Bytes, Error> {
        let hash = self.hash;
        match &mut self.source {
            Source::Memory(content) => Ok(content.slice(content.len().min(offset as usize)..)),
            Source::Disk(reader) => Ok(reader.read(offset).await?),
            Source::Storage(reader) => reader.read(offset).await.map_err(|error| {
                let reason = format!("the object storage: {error}");
                Error::NotCopied { hash, reason }
            }),
            Source::Nodes(nodes) => self.files.read_piece(nodes, hash, offset).await,
        }
    }
}
