//! Stored files: bytes that are too large for the Raft log, named by their SHA-256.
//!
//! The ledger has a *record* for each file and owner. The *content* is on the disks of the nodes,
//! or in an object storage. Everything here serves one rule: **the content is safe before its record
//! exists, and stays until the last record is gone.** So a job that names a hash can run on any node.
//!
//! # The way of a file
//!
//! 1. **Upload.** [`Files::upload`] checks the disk and the owner's [`Quota`]. The API writes the
//!    body in pieces to this node's directory (the crate `quorun-files`), which computes the hash and a
//!    checksum for each block. The file is never in memory as a whole.
//! 2. **Copies.** [`Files::add`] asks the voters to fetch the file from this node, and waits for a
//!    majority, as for a log entry (`copies`; `service` answers the other nodes). With an object
//!    storage it waits for the storage instead (`objects`).
//! 3. **Record.** Only then does it propose `StoreFile`. The ledger enforces the quota, and the
//!    client gets its answer when the command is committed. If the node dies before that, the copies
//!    have no record, and each node removes its own after ten minutes.
//! 4. **Spread.** Each node sees the record in its ledger. A member fetches what it lacks, and gets
//!    a vote only when it has all files (`voting`), so every majority keeps a copy. On a worker
//!    node, and on all nodes with an object storage, the disk is only a `cache`.
//! 5. **Use.** A job holds hashes. The executing node opens them (`content`), copying first what it
//!    lacks, and `job_runner` streams them into the sandbox. Each read from the disk verifies the
//!    checksums, and a damaged copy is replaced. Test data then stays in memory. While the storage
//!    fails, jobs wait without a slot (`outage`). A job uses only files of its owner; `owners` and
//!    `inherited` pass files on.
//! 6. **Outputs.** Large output files of a job take steps 1 and 2 on the executing node. Their
//!    records are committed with the result, so an attempt that does not count leaves none
//!    (`outputs`).
//! 7. **End.** A record expires some time after its last use, or a client removes it (`removal`),
//!    unless a job, session, problem or rejudging needs it. When no record names a content, each
//!    node removes its copy, and the leader removes the object (`sweep`).
//!
//! `batch` takes many small files through steps 1 to 3 together.
//! `backup` collects what a backup contains, and `identity` tells the cluster's object storage from
//! that of another one.

mod backup;
mod batch;
mod cache;
mod content;
mod copies;
mod error;
mod identity;
mod inherited;
mod objects;
mod outage;
mod outputs;
mod owners;
mod read_fault;
mod removal;
mod segments;
mod service;
mod sweep;
mod voting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

pub use backup::BackedUp;
pub use content::Content;
pub use copies::FileFigures;
pub use error::Error;
use futures::future::BoxFuture;
pub use objects::Objects;
pub use outage::StorageWatch;
pub use outputs::Outputs;
use quorun_consensus::{Handle, ProposeError, ReadError};
use quorun_files::{FileStore, Reader, Upload};
use quorun_ledger::{Command, FileFilter, FilePage, Rejection, Reply};
use quorun_model::{FileHash, NodeId, StoredContent, StoredFile};
use quorun_opaque::OpaqueArc;
pub use segments::Segments;
pub use service::FilesService;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, info};

use crate::admission::disk_space::DiskSpace;
use crate::caller::Principal;
use crate::jobs::{self, DEADLINE};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::ledger;

/// Bounds on the files of clients.
#[derive(Clone, Copy, Debug)]
pub struct FileLimits {
    /// Maximum size of a file, in bytes.
    pub file_bytes: u64,
    /// Maximum total size of an owner's files, in bytes.
    pub owner_bytes: u64,
    /// Time for which a file is kept after its last use.
    pub retention: Duration,
    /// Time for which a copy is kept although no record names the file. It is at least a second.
    pub sweep: Duration,
    /// Maximum size of the files on this node's disk if they are only a cache, in bytes. Files in use
    /// can exceed it.
    pub cache_bytes: u64,
}

/// The cluster's files, accessed through this node. Cheap to clone.
#[derive(Clone)]
pub struct Files {
    pub(crate) inner: OpaqueArc<Inner>,
}

pub(crate) struct Inner {
    node: NodeId,
    store: FileStore,
    pub(crate) consensus: Handle,
    disk: DiskSpace,
    limits: FileLimits,
    /// Files whose records or copies may have changed.
    changed: Mutex<BTreeSet<FileHash>>,
    news: Notify,
    /// Number of times that the whole ledger was replaced.
    resets: AtomicU64,
    /// Allows one copy of a file at a time.
    copying: KeyedSemaphore<FileHash>,
    /// The same for copies that no node has given promptly.
    copying_slowly: KeyedSemaphore<FileHash>,
    /// Node from which the last file was copied. It is asked first for the next one.
    source: AtomicU64,
    copied: AtomicU64,
    damaged: AtomicU64,
    answers: Mutex<voting::Answers>,
    /// `None` if the files are only on the disks of the nodes.
    objects: Option<Objects>,
    /// Notified when a file has entered the cache.
    cached: Notify,
    /// URL of each node's object storage.
    stores: Mutex<BTreeMap<NodeId, String>>,
}

/// Room for a file among those of an owner.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    bytes: u64,
    limit: u64,
    /// The owner has the file already.
    known: bool,
}

impl Quota {
    /// Checks whether the owner has room for a file of `size` bytes.
    ///
    /// # Errors
    /// Returns an error if the owner would have too many bytes.
    pub const fn check(&self, size: u64) -> Result<(), Error> {
        let Self { bytes, limit, .. } = *self;
        if !self.known && bytes.saturating_add(size) > limit {
            return Err(Error::Quota { size, bytes, limit });
        }
        Ok(())
    }
}

/// A file with its owner, which is empty if it was uploaded without one.
#[derive(Clone, Debug)]
pub struct OwnedFile {
    /// Name of the owner.
    pub owner: String,
    /// Hash of the content.
    pub hash: FileHash,
    /// The record.
    pub file: StoredFile,
}

impl Files {
    /// Creates the handle of node `node`.
    #[must_use]
    pub fn new(
        node: NodeId,
        store: FileStore,
        consensus: Handle,
        disk: DiskSpace,
        limits: FileLimits,
        objects: Option<Objects>,
    ) -> Self {
        Self {
            inner: OpaqueArc::new(Inner {
                node,
                store,
                consensus,
                disk,
                limits,
                changed: Mutex::default(),
                news: Notify::new(),
                resets: AtomicU64::new(0),
                copying: KeyedSemaphore::new(1),
                copying_slowly: KeyedSemaphore::new(1),
                source: AtomicU64::new(0),
                copied: AtomicU64::new(0),
                damaged: AtomicU64::new(0),
                answers: Mutex::default(),
                objects,
                cached: Notify::new(),
                stores: Mutex::default(),
            }),
        }
    }

    /// Returns the bounds on files.
    #[must_use]
    pub fn limits(&self) -> &FileLimits {
        &self.inner.limits
    }

    /// Begins an upload. `hash` is that of the file, if the client names it. Returns the number of
    /// bytes as well that the owner may still add.
    ///
    /// # Errors
    /// Returns an error if the disk has too little free space, or if some nodes do not know files
    /// yet.
    pub fn upload<'a>(
        &'a self,
        owner: &'a str,
        hash: Option<FileHash>,
    ) -> BoxFuture<'a, Result<(Upload, Quota), Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            if inner.disk.low().is_some() {
                return Err(Error::DiskFull);
            }
            let quota = inner.quota(owner, hash).await?;
            Ok((inner.store.upload().await?, quota))
        })
    }

    /// Adds an uploaded file, which is on this node's disk, to those of an owner. Returns its
    /// record, and whether the owner did not have the file before. From then on, the file survives
    /// the loss of any minority of the nodes.
    ///
    /// # Errors
    /// Returns an error if the owner has too many bytes, if no majority has stored the file, or if
    /// the cluster did not confirm.
    pub fn add<'a>(
        &'a self,
        owner: &'a str,
        hash: FileHash,
        size: u64,
    ) -> BoxFuture<'a, Result<(StoredFile, bool), Error>> {
        self.add_named(owner, hash, size, None)
    }

    /// Like [`add`](Self::add), and gives the file a name by which the owner finds it.
    ///
    /// # Errors
    /// Same as [`add`](Self::add).
    pub fn add_named<'a>(
        &'a self,
        owner: &'a str,
        hash: FileHash,
        size: u64,
        name: Option<String>,
    ) -> BoxFuture<'a, Result<(StoredFile, bool), Error>> {
        let command = self.inner.store_command(owner, hash, size, name);
        self.commit_upload(owner, hash, size, command)
    }

    /// Like [`add`](Self::add), for a file of the caller. With a temporary token, it counts towards
    /// the share of the end user. `at_most` shortens its retention.
    ///
    /// # Errors
    /// Same as [`add`](Self::add).
    pub fn add_for<'a>(
        &'a self,
        caller: &'a Principal,
        hash: FileHash,
        size: u64,
        at_most: Option<Duration>,
    ) -> BoxFuture<'a, Result<(StoredFile, bool), Error>> {
        let owner = caller.owner_name();
        let at_most_ms = at_most.and_then(|time| u64::try_from(time.as_millis()).ok());
        let retention_ms = self
            .inner
            .retention_ms()
            .min(at_most_ms.unwrap_or(u64::MAX));
        let max_bytes = self.inner.limits.owner_bytes;
        let command = match caller.end_user() {
            Some(end_user) => Command::StoreEndUserFile {
                owner: owner.to_owned(),
                end_user: end_user.to_owned(),
                content: StoredContent { hash, size },
                retention_ms,
                max_bytes,
            },
            None => Command::StoreFile {
                owner: owner.to_owned(),
                hash,
                size,
                retention_ms,
                max_bytes,
                name: None,
            },
        };
        self.commit_upload(owner, hash, size, command)
    }

    /// Replicates an uploaded file, and proposes the command that records it.
    fn commit_upload<'a>(
        &'a self,
        owner: &'a str,
        hash: FileHash,
        size: u64,
        command: Command,
    ) -> BoxFuture<'a, Result<(StoredFile, bool), Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            self.check_room(owner, hash, size).await?;
            self.replicate(hash).await?;
            stored_file(&inner.propose(command).await?, owner, hash, size)
        })
    }

    /// Stores content that is in memory as a file of an owner, optionally with a name.
    ///
    /// # Errors
    /// Same as [`upload`](Self::upload) and [`add`](Self::add).
    pub fn write<'a>(
        &'a self,
        owner: &'a str,
        content: bytes::Bytes,
        name: Option<String>,
    ) -> BoxFuture<'a, Result<FileHash, Error>> {
        Box::pin(async move {
            let (hash, size) = self.write_to_disk(owner, content).await?;
            self.add_named(owner, hash, size, name).await?;
            Ok(hash)
        })
    }

    /// Uploads content that is in memory to this node, and returns its hash and its size.
    pub(crate) async fn write_to_disk(
        &self,
        owner: &str,
        content: bytes::Bytes,
    ) -> Result<(FileHash, u64), Error> {
        let (mut upload, quota) = self.upload(owner, None).await?;
        quota.check(content.len() as u64)?;
        upload.write(content).await?;
        Ok(upload.finish(None).await?)
    }

    /// Returns the hash of the owner's file with this name.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn named<'a>(
        &'a self,
        owner: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<FileHash>, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            let find = async || {
                let (owner, name) = (owner.to_owned(), name.to_owned());
                ledger::read(&inner.consensus, move |view| view.file_named(&owner, &name)).await
            };
            if let Some(hash) = find().await.map_err(jobs::Error::from)? {
                return Ok(Some(hash));
            }
            inner.linearize().await?;
            Ok(find().await.map_err(jobs::Error::from)?)
        })
    }

    /// Checks whether an owner has room for a file that is on this node's disk. Until the ledger has
    /// a record of it, the content may be removed.
    async fn check_room(&self, owner: &str, hash: FileHash, size: u64) -> Result<(), Error> {
        self.inner.changed().insert(hash);
        self.inner.quota(owner, Some(hash)).await?.check(size)
    }

    /// Returns the date of an expiry, in Unix milliseconds.
    #[must_use]
    pub fn date_of(&self, steady_ms: u64) -> u64 {
        self.inner.consensus.date_of(steady_ms)
    }

    /// Returns a file, and extends its retention. `only` restricts the search to one owner.
    ///
    /// # Errors
    /// Returns an error if there is no such file, or the cluster cannot be reached.
    pub fn get<'a>(
        &'a self,
        only: Option<&'a str>,
        hash: FileHash,
    ) -> BoxFuture<'a, Result<OwnedFile, Error>> {
        Box::pin(async move {
            let found = self.peek(only, hash).await?;
            self.keep(&found.owner, hash, found.file);
            Ok(found)
        })
    }

    /// Like [`get`](Self::get), but leaves the retention as it is.
    pub async fn peek(&self, only: Option<&str>, hash: FileHash) -> Result<OwnedFile, Error> {
        let inner = &self.inner;
        let mut found = inner.find(only, hash).await?;
        if found.is_none() {
            inner.linearize().await?;
            found = inner.find(only, hash).await?;
        }
        let (owner, file) = found.ok_or(Error::NotFound(hash))?;
        Ok(OwnedFile { owner, hash, file })
    }

    /// Extends the retention of a file that was used, in the background. Most uses change nothing,
    /// so that reading does not cost a write of the log.
    fn keep(&self, owner: &str, hash: FileHash, file: StoredFile) {
        let retention_ms = self.inner.retention_ms();
        let until = self
            .inner
            .consensus
            .steady_ms()
            .saturating_add(retention_ms);
        if until.saturating_sub(file.expires_ms) <= retention_ms / 16 {
            return;
        }
        let (files, owner) = (self.clone(), owner.to_owned());
        tokio::spawn(async move {
            let command = Command::KeepFile {
                owner,
                hash,
                retention_ms,
            };
            if let Err(error) = files.inner.propose(command).await {
                debug!(%hash, %error, "the retention of a file was not extended");
            }
        });
    }

    /// Opens this node's copy of a file, which it makes first if necessary.
    async fn reader(&self, hash: FileHash) -> Result<Reader, Error> {
        match self.inner.store.open_file(hash).await {
            Ok(Some(reader)) => return Ok(reader),
            Ok(None) => {}
            Err(error) => self.report_damage(hash, &error),
        }
        self.copy(hash).await?;
        let opened = self.inner.store.open_file(hash).await?;
        opened.ok_or(Error::Unavailable(hash))
    }

    /// Returns the part of an owner's quota that cannot give way to new files, in bytes.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn used_bytes(&self, owner: &str) -> Result<u64, Error> {
        let owner = owner.to_owned();
        let bytes = ledger::read_few(&self.inner.consensus, move |view| {
            let history = view.history_bytes(&owner)?;
            Ok(view.bytes_of(&owner)?.saturating_sub(history))
        });
        Ok(bytes.await?)
    }

    /// Lists files, starting behind the position `behind` of an earlier page. The read is
    /// linearizable unless `stale` is set.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list(
        &self,
        filter: FileFilter,
        behind: Option<Vec<u8>>,
        limit: usize,
        stale: bool,
    ) -> BoxFuture<'_, Result<FilePage, Error>> {
        Box::pin(async move {
            /// Maximum number of records that are read for one page.
            const SCAN: usize = 10_000;
            if !stale {
                self.inner.linearize().await?;
            }
            let page = ledger::read(&self.inner.consensus, move |view| {
                view.files(&filter, behind, limit, SCAN)
            });
            Ok(page.await?)
        })
    }
}

/// Returns the record in the reply to a command that stores a file, and whether it is new.
fn stored_file(
    reply: &Reply,
    owner: &str,
    hash: FileHash,
    size: u64,
) -> Result<(StoredFile, bool), Error> {
    match *reply {
        Reply::FileStored { file, created } => {
            info!(%hash, size, owner, created, "file stored");
            Ok((file, created))
        }
        Reply::Rejected(Rejection::FileShare { bytes, limit }) => {
            Err(Error::Share { size, bytes, limit })
        }
        Reply::Rejected(Rejection::FileQuota { bytes, limit }) => {
            Err(Error::Quota { size, bytes, limit })
        }
        _ => Err(Error::Unconfirmed),
    }
}

impl Inner {
    /// Returns the command that records a file of an owner.
    fn store_command(
        &self,
        owner: &str,
        hash: FileHash,
        size: u64,
        name: Option<String>,
    ) -> Command {
        Command::StoreFile {
            owner: owner.to_owned(),
            hash,
            size,
            retention_ms: self.retention_ms(),
            max_bytes: self.limits.owner_bytes,
            name,
        }
    }

    fn retention_ms(&self) -> u64 {
        u64::try_from(self.limits.retention.as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the room for a file among those of an owner. The ledger decides; this spares the nodes
    /// a copy in vain.
    async fn quota(&self, owner: &str, hash: Option<FileHash>) -> Result<Quota, Error> {
        let owner = owner.to_owned();
        let (known, bytes) = ledger::read_few(&self.consensus, move |view| {
            let known = match hash {
                Some(hash) => view.file(&owner, hash)?.is_some(),
                None => false,
            };
            // The history of sessions gives way. The ledger decides how much of it can.
            let history = view.history_bytes(&owner)?;
            Ok((known, view.bytes_of(&owner)?.saturating_sub(history)))
        })
        .await?;
        let limit = self.limits.owner_bytes;
        Ok(Quota {
            bytes,
            limit,
            known,
        })
    }

    pub(crate) async fn find(
        &self,
        only: Option<&str>,
        hash: FileHash,
    ) -> Result<Option<(String, StoredFile)>, Error> {
        let only = only.map(ToOwned::to_owned);
        let found = ledger::read_few(&self.consensus, move |view| {
            view.find_file(only.as_deref(), hash)
        });
        Ok(found.await?)
    }

    pub(crate) async fn propose(&self, command: Command) -> Result<Reply, Error> {
        let deadline = Instant::now() + DEADLINE;
        let proposed = self.consensus.propose(command, deadline).await;
        proposed.map_err(|error| match error {
            ProposeError::OlderNodes => jobs::Error::OlderNodes.into(),
            ProposeError::Unavailable => jobs::Error::NoLeader.into(),
            ProposeError::Unknown => Error::Unconfirmed,
            ProposeError::Stopped => jobs::Error::Stopped.into(),
        })
    }

    pub(crate) async fn linearize(&self) -> Result<(), Error> {
        let deadline = Instant::now() + DEADLINE;
        let linearized = self.consensus.linearize(deadline).await;
        linearized.map_err(|error| match error {
            ReadError::Stopped => jobs::Error::Stopped.into(),
            _ => jobs::Error::NoLeader.into(),
        })
    }
}
