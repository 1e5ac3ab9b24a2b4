//! Copies of files on the nodes: a new file goes to a majority of the voters, lost and damaged
//! copies are replaced, and those that nobody needs are removed.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use quorun_files::UploadError;
use quorun_model::{FileHash, NodeId};
use quorun_proto::v1::{CopyFileRequest, ReadFileRequest};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status};
use tracing::{debug, info, warn};

use super::read_fault::ReadFault;
use super::{Error, Files};
use crate::jobs::{self, DEADLINE};
use crate::ledger;

/// Time for which the cache of an object storage keeps a file that no record names.
const UNNAMED_IN_CACHE: Duration = Duration::from_secs(600);
/// Interval at which changes that could not be completed are tried again.
const AGAIN: Duration = Duration::from_secs(5);
/// Maximum time between two pieces of a file from another node, in each round through the nodes.
/// The first round passes over a silent node, and the second allows for a slow link.
pub(super) const PIECE_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(30)];
/// Maximum number of files that this node copies or removes at one time in the background.
pub(super) const AT_ONCE: usize = 4;

/// Number of files on this node, and its work on them.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileFigures {
    /// Undamaged files on this node's disk.
    pub here: quorun_model::FileTotals,
    /// True if they are only those that the node has used.
    pub is_cache: bool,
    /// Number of files copied from other nodes since the start.
    pub copied: u64,
    /// Number of copies found to be damaged since the start.
    pub damaged: u64,
    /// Number of failed requests to the object storage since the start.
    pub storage_errors: u64,
    /// Free space on the disk, in bytes.
    pub disk_free_bytes: u64,
}

impl Files {
    /// Returns the time for which a copy is kept although no record names the file. The record of a
    /// new file is written after its copies.
    fn unnamed(&self) -> Duration {
        match self.inner.objects {
            Some(_) => UNNAMED_IN_CACHE,
            None => self.inner.limits.sweep,
        }
    }

    /// Returns the time within which the record of a new file must be written after its copies.
    #[must_use]
    pub fn report_within(&self) -> Duration {
        self.unnamed() / 2
    }

    /// Returns this node's figures.
    #[must_use]
    pub fn figures(&self) -> FileFigures {
        let objects = self.inner.objects.as_ref();
        FileFigures {
            storage_errors: objects.map_or(0, |objects| objects.storage.errors()),
            disk_free_bytes: self.inner.disk.free_mib().saturating_mul(1 << 20),
            here: self.inner.store.totals(),
            is_cache: self.is_cache(),
            copied: self.inner.copied.load(Ordering::Relaxed),
            damaged: self.inner.damaged.load(Ordering::Relaxed),
        }
    }

    /// Returns once a majority of the voters has a file on disk, or the object storage has it. It is
    /// on this node's disk already, or rescued.
    pub(super) async fn replicate(&self, hash: FileHash) -> Result<(), Error> {
        if let Some(objects) = &self.inner.objects {
            self.store_object(&objects.storage, hash).await?;
            self.inner.cached.notify_one();
            return Ok(());
        }
        loop {
            let began = Instant::now();
            let is_on_disk = self.inner.store.renew(hash);
            if !is_on_disk && !self.inner.store.is_rescued(hash) {
                return Err(Error::Unavailable(hash));
            }
            let copy = |node| {
                let files = self.clone();
                Box::pin(async move { files.copy_to(node, hash).await }) as BoxFuture<'static, _>
            };
            self.copy_to_majority(is_on_disk, &copy).await?;
            // The copies must last until the record is written. If this took long, all nodes
            // confirm again, which is fast because they have the file.
            if began.elapsed() < self.report_within() {
                self.inner.cached.notify_one();
                return Ok(());
            }
        }
    }

    /// Starts a copy to each other voter, and returns once a majority has one.
    pub(super) async fn copy_to_majority(
        &self,
        is_on_disk: bool,
        copy: &(dyn Fn(NodeId) -> BoxFuture<'static, Result<(), String>> + Sync),
    ) -> Result<(), Error> {
        let inner = &self.inner;
        let mut status = inner.consensus.status();
        // While the voters change, there are two majorities.
        let settled = status.wait_for(|now| !now.changing && !now.voters.is_empty());
        let voters = match timeout(DEADLINE, settled).await {
            Ok(Ok(status)) => status.voters.clone(),
            _ => return Err(jobs::Error::NoLeader.into()),
        };
        let needed = voters.len() / 2 + 1;
        let mut copies = usize::from(is_on_disk && voters.contains(&inner.node));
        let mut reason = String::new();
        let (answer, mut answers) = mpsc::unbounded_channel();
        for node in voters.into_iter().filter(|node| *node != inner.node) {
            let copying = copy(node);
            let answer = answer.clone();
            // The copy continues when the majority is complete.
            tokio::spawn(async move {
                let copied = copying.await;
                // Nobody waits for the last answers.
                let _ = answer.send(copied.map_err(|error| format!("node {node}: {error}")));
            });
        }
        drop(answer);
        while copies < needed {
            match answers.recv().await {
                Some(Ok(())) => copies += 1,
                Some(Err(error)) => reason = error,
                None => {
                    return Err(Error::TooFewCopies {
                        copies,
                        needed,
                        reason,
                    });
                }
            }
        }
        Ok(())
    }

    /// Makes another node copy a file from this one.
    async fn copy_to(&self, node: NodeId, hash: FileHash) -> Result<(), String> {
        let client = self.inner.consensus.files(node);
        let mut client = client.ok_or("it is unknown")?;
        let sha256 = hash.as_bytes().to_vec().into();
        let copied = client.copy(CopyFileRequest { sha256 }).await;
        copied
            .map(drop)
            .map_err(|status| status.message().to_owned())
    }

    /// Copies a file from the object storage or any node that has it, unless this node has it.
    pub(super) async fn copy(&self, hash: FileHash) -> Result<(), Error> {
        if let Some(objects) = &self.inner.objects {
            match self.fetch_object(&objects.storage, hash).await {
                // Files from the time before the storage are on the disks of the nodes.
                Err(Error::Unavailable(_)) => {}
                fetched => return fetched,
            }
        }
        self.copy_from(self.members(), hash).await
    }

    /// Returns the nodes that may have a file. Most voters should have it. A former voter may be the
    /// only node that does.
    pub(super) fn members(&self) -> Vec<NodeId> {
        let status = self.inner.consensus.status();
        let status = status.borrow();
        let others = status.members.keys();
        let others = others.filter(|id| !status.voters.contains(id));
        status.voters.iter().chain(others).copied().collect()
    }

    /// Checks whether this node's disk has room for a file. A copy that fails halfway would use up
    /// the free space for a moment.
    pub(super) async fn check_disk(&self, hash: FileHash) -> Result<(), Error> {
        // The record of a new file is written after its copies.
        let record = self.inner.find(None, hash).await?;
        let size = record.map_or(0, |(_, file)| file.size);
        let fits = self.inner.disk.admits(size);
        fits.then_some(()).ok_or(Error::DiskFull)
    }

    /// Copies a file from the first of these nodes that has it, unless this node has it.
    pub(super) async fn copy_from(&self, nodes: Vec<NodeId>, hash: FileHash) -> Result<(), Error> {
        let [short, long] = PIECE_TIMEOUTS;
        let alone = self.inner.copying.acquire(hash, 1).await;
        match self.try_sources(nodes.clone(), hash, short).await {
            Err(Error::NotCopied { .. }) => drop(alone),
            copied => return copied,
        }
        // Other callers may know a node that answers, so they must not wait for this round.
        let _alone = self.inner.copying_slowly.acquire(hash, 1).await;
        self.try_sources(nodes, hash, long).await
    }

    async fn try_sources(
        &self,
        mut nodes: Vec<NodeId>,
        hash: FileHash,
        patience: Duration,
    ) -> Result<(), Error> {
        let inner = &self.inner;
        if inner.store.renew(hash) {
            return Ok(());
        }
        self.check_disk(hash).await?;
        let source = inner.source.load(Ordering::Relaxed);
        nodes.sort_by_key(|node| *node != source);
        let mut failed = None;
        for node in nodes.into_iter().filter(|node| *node != inner.node) {
            match self.receive(node, hash, patience).await {
                Ok(()) => {
                    inner.source.store(node, Ordering::Relaxed);
                    inner.copied.fetch_add(1, Ordering::Relaxed);
                    inner.changed().insert(hash);
                    inner.cached.notify_one();
                    debug!(%hash, node, "file copied");
                    return Ok(());
                }
                Err(Error::DiskFull) => return Err(Error::DiskFull),
                Err(Error::Unavailable(_)) => {}
                Err(error) => {
                    debug!(%hash, node, %error, "file not copied");
                    failed = Some(error);
                }
            }
        }
        Err(failed.unwrap_or(Error::Unavailable(hash)))
    }

    /// Copies a file from a node. Returns [`Error::Unavailable`] if the node answers that it has no
    /// undamaged copy.
    async fn receive(&self, node: NodeId, hash: FileHash, patience: Duration) -> Result<(), Error> {
        let failed = |reason: &str| Error::NotCopied {
            hash,
            reason: format!("node {node}: {reason}"),
        };
        let late = |_| failed("no answer in time");
        let refused = |status: Status| match status.code() {
            Code::NotFound | Code::DataLoss => Error::Unavailable(hash),
            _ => failed(status.message()),
        };
        let client = self.inner.consensus.files(node);
        let mut client = client.ok_or(Error::Unavailable(hash))?;
        let sha256 = hash.as_bytes().to_vec().into();
        let called = timeout(patience, client.read(ReadFileRequest { sha256 })).await;
        let mut pieces = called.map_err(late)?.map_err(refused)?.into_inner();
        let mut upload = self.inner.store.upload().await?;
        loop {
            let piece = timeout(patience, pieces.message()).await.map_err(late)?;
            match piece.map_err(refused)? {
                Some(piece) => upload.write(piece.content).await?,
                None => break,
            }
        }
        match upload.finish(Some(hash)).await {
            Err(UploadError::WrongHash(_)) => Err(Error::Unavailable(hash)),
            finished => Ok(finished.map(drop)?),
        }
    }

    /// Records that this node's copy of a file could not be read, so that it is replaced.
    pub(crate) fn report_damage(&self, hash: FileHash, error: &io::Error) {
        match ReadFault::of(error) {
            ReadFault::Shutdown => {}
            ReadFault::Other => warn!(%hash, %error, "a stored file could not be read"),
            ReadFault::Damage => {
                self.inner.store.report_damage(hash, error);
                self.inner.damaged.fetch_add(1, Ordering::Relaxed);
                self.changed(hash);
            }
        }
    }

    /// Handles a change of a file's records.
    pub fn changed(&self, hash: FileHash) {
        self.inner.changed().insert(hash);
        self.inner.news.notify_one();
    }

    /// Keeps the copies on this node as the ledger has the files, until the node shuts down.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(
                self.follow_ledger(),
                self.bound_cache(),
                self.sweep_while_leading(),
                self.inner.store.maintain(),
                self.draw_identity()
            );
        })
    }

    async fn follow_ledger(&self) {
        let mut status = self.inner.consensus.status();
        let mut tick = tokio::time::interval(AGAIN);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut compared = None;
        let started = Instant::now();
        // Copies without a record that are too recent to go. They wait for the next tick, because
        // the ledger changes far more often.
        let mut kept = BTreeSet::new();
        loop {
            tokio::select! {
                () = self.inner.news.notified() => {}
                _ = tick.tick() => self.inner.changed().append(&mut kept),
                changed = status.changed() => if changed.is_err() { return },
            }
            let voters = status.borrow_and_update().voters.clone();
            // Events that this node has not seen are part of the ledger's state. It has missed
            // some if it was replaced by a snapshot.
            let resets = self.inner.resets.load(Ordering::Relaxed);
            // An upload that was cut off at its very end leaves content that nothing names.
            let period = started.elapsed().as_secs() / self.unnamed().as_secs();
            let now = Some((voters, resets, period));
            if compared != now && self.compare().await.is_ok() {
                compared = now;
            }
            let changed = std::mem::take(&mut *self.inner.changed());
            let settled = futures::stream::iter(changed)
                .map(|hash| async move { (hash, self.settle(hash).await) });
            let settled: Vec<_> = settled.buffer_unordered(AT_ONCE).collect().await;
            for (hash, settled) in settled {
                match settled {
                    Ok(true) => {}
                    Ok(false) => {
                        kept.insert(hash);
                    }
                    Err(error) => {
                        debug!(%hash, %error, "a file is not as the ledger has it yet");
                        self.inner.changed().insert(hash);
                    }
                }
            }
        }
    }

    /// Handles a replacement of the whole ledger.
    pub fn all_changed(&self) {
        self.inner.resets.fetch_add(1, Ordering::Relaxed);
        self.inner.news.notify_one();
    }

    /// Finds the files on this node's disk that no record names, and those that it lacks.
    async fn compare(&self) -> Result<(), Error> {
        if self.inner.consensus.is_worker_node() {
            // Its cache has few of the files, and each read of the ledger is a call.
            self.inner.changed().extend(self.inner.store.list());
            return Ok(());
        }
        let (mut lacked, unnamed) = self.differences().await?;
        if self.inner.objects.is_some() {
            lacked.clear();
        }
        if !lacked.is_empty() || !unnamed.is_empty() {
            let (lacked, unnamed) = (lacked.len(), unnamed.len());
            info!(lacked, unnamed, "files to be copied or removed");
        }
        self.inner
            .changed()
            .extend(lacked.into_iter().chain(unnamed));
        Ok(())
    }

    /// Returns the files that this node lacks, and those on its disk that no record names.
    pub(super) async fn differences(
        &self,
    ) -> Result<(BTreeSet<FileHash>, BTreeSet<FileHash>), Error> {
        let store = self.inner.store.clone();
        let compared = ledger::read(&self.inner.consensus, move |view| {
            let (mut lacked, mut unnamed) = (BTreeSet::new(), BTreeSet::from_iter(store.list()));
            let mut last = None;
            while let Some(hash) = view.next_file(last)? {
                unnamed.remove(&hash);
                if !store.has(hash) {
                    lacked.insert(hash);
                }
                last = Some(hash);
            }
            Ok((lacked, unnamed))
        });
        Ok(compared.await?)
    }

    /// Copies a file that the ledger names, or removes it if no record is left. Returns whether
    /// nothing is left to be done.
    async fn settle(&self, hash: FileHash) -> Result<bool, Error> {
        let inner = &self.inner;
        let named = ledger::read_few(&inner.consensus, move |view| view.has_file(hash));
        if !named.await? {
            if inner.store.is_recent(hash, self.unnamed()) {
                return Ok(false);
            }
            // This node's ledger may be behind.
            inner.linearize().await?;
            let named = ledger::read_few(&inner.consensus, move |view| view.has_file(hash));
            return Ok(named.await? || inner.store.remove(hash, self.unnamed()).await?);
        }
        if !inner.store.has(hash) {
            if self.is_cache() {
                // The copy is damaged, if there is one.
                return Ok(inner.store.remove(hash, Duration::ZERO).await?);
            }
            self.copy(hash).await?;
        }
        Ok(true)
    }
}

impl super::Inner {
    pub(super) fn changed(&self) -> MutexGuard<'_, BTreeSet<FileHash>> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
