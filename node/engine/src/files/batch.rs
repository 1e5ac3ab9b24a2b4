//! Many small files at once. They take the same steps as one upload, but share a call to each voter
//! and the entries of the log.

use std::collections::BTreeSet;
use std::time::Instant;

use bytes::Bytes;
use futures::future::{self, BoxFuture, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorun_files::{Batch, UploadError};
use quorun_model::{FileHash, NodeId, RULES_SAFE_DEFAULTS};
use quorun_proto::v1::KeepBatchRequest;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::copies::PIECE_TIMEOUTS;
use super::{Error, Files, stored_file};
use crate::ledger;

/// Number of files of a batch that are handled at a time where each needs a call of its own.
const SINGLY_AT_ONCE: usize = 16;

impl Files {
    /// Stores contents as files of an owner, and returns their hashes. Together they must fit into
    /// one message between nodes, which has 4 MiB.
    ///
    /// # Errors
    /// Same as [`upload`](Self::upload) and [`add`](Self::add). Some of the files can be stored then.
    pub fn write_batch<'a>(
        &'a self,
        owner: &'a str,
        contents: Vec<Bytes>,
    ) -> BoxFuture<'a, Result<Vec<FileHash>, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            if inner.disk.low().is_some() {
                return Err(Error::DiskFull);
            }
            let (batch, hashes) = Batch::of(contents).await?;
            let sizes = batch.files().map(|(hash, file)| (hash, file.len() as u64));
            let sizes = Vec::from_iter(sizes);

            let recorded = self.recorded(owner, hashes.clone()).await?;
            let new = sizes.iter().filter(|(hash, _)| !recorded.contains(hash));
            let new_bytes = new.map(|(_, size)| size).sum();
            if new_bytes > 0 {
                inner.quota(owner, None).await?.check(new_bytes)?;
            }

            if !self.replicate_batch(&batch).await? {
                // Each is recorded as soon as it has its copies, before a sweep can take them.
                let added = stream::iter(sizes).map(|(hash, size)| self.add(owner, hash, size));
                added
                    .buffer_unordered(SINGLY_AT_ONCE)
                    .try_for_each(|_| future::ok(()))
                    .await?;
                return Ok(hashes);
            }
            // Commands that are proposed together share entries of the log.
            try_join_all(sizes.into_iter().map(|(hash, size)| async move {
                let command = inner.store_command(owner, hash, size, None);
                stored_file(&inner.propose(command).await?, owner, hash, size)
            }))
            .await?;
            Ok(hashes)
        })
    }

    /// Returns those of some files that an owner must upload, and extends the retention of the others.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn missing<'a>(
        &'a self,
        owner: &'a str,
        hashes: Vec<FileHash>,
    ) -> BoxFuture<'a, Result<Vec<FileHash>, Error>> {
        Box::pin(async move {
            let inner = &self.inner;
            inner.linearize().await?;
            let mut seen = BTreeSet::new();
            let hashes = hashes.into_iter().filter(move |hash| seen.insert(*hash));
            let checked = stream::iter(hashes).map(|hash| async move {
                let Some((_, file)) = inner.find(Some(owner), hash).await? else {
                    return Ok(Some(hash));
                };
                // A record without content, as after a restore, is no file.
                if !inner.store.has(hash) && self.open(hash).await.is_err() {
                    return Ok(Some(hash));
                }
                self.keep(owner, hash, file);
                Ok::<_, Error>(None)
            });
            let checked: Vec<_> = checked.buffered(SINGLY_AT_ONCE).try_collect().await?;
            Ok(checked.into_iter().flatten().collect())
        })
    }

    /// Returns those of some files of which an owner has records.
    async fn recorded(
        &self,
        owner: &str,
        hashes: Vec<FileHash>,
    ) -> Result<BTreeSet<FileHash>, Error> {
        let owner = owner.to_owned();
        let recorded = ledger::read(&self.inner.consensus, move |view| {
            let mut recorded = BTreeSet::new();
            for hash in hashes {
                if view.file(&owner, hash)?.is_some() {
                    recorded.insert(hash);
                }
            }
            Ok(recorded)
        });
        Ok(recorded.await?)
    }

    /// Writes a batch to this node's disk, and sends it to the voters. Returns whether a majority has
    /// fresh copies.
    async fn replicate_batch(&self, batch: &Batch) -> Result<bool, Error> {
        let began = Instant::now();
        let sending = async {
            let inner = &self.inner;
            if inner.objects.is_some() || inner.consensus.rules() < RULES_SAFE_DEFAULTS {
                return false;
            }
            let sent = self.send_to_majority(batch).await;
            sent.inspect_err(|error| debug!(%error, "a batch of files was not copied"))
                .is_ok()
        };
        let (written, was_sent) = tokio::join!(self.keep_batch(batch), sending);
        written?;
        Ok(was_sent && began.elapsed() < self.report_within())
    }

    /// Replicates each file of a batch that is on this node's disk. That allows for a slow link.
    pub(super) async fn replicate_singly(&self, batch: &Batch) -> Result<(), Error> {
        let hashes = Vec::from_iter(batch.files().map(|(hash, _)| hash));
        let copies = stream::iter(hashes).map(|hash| self.replicate(hash));
        copies.buffer_unordered(SINGLY_AT_ONCE).try_collect().await
    }

    /// Writes a batch to this node's disk. Returns the number of files that it lacked.
    pub(super) async fn keep_batch(&self, batch: &Batch) -> Result<usize, Error> {
        let inner = &self.inner;
        // The records can arrive meanwhile, and must not start further copies. All batches take
        // these in the same order.
        let hashes = Vec::from_iter(batch.files().map(|(hash, _)| hash));
        let mut alone = Vec::new();
        for hash in &hashes {
            alone.push(inner.copying.acquire(*hash, 1).await);
        }

        let written = inner.store.write_batch(batch).await;
        // Until the ledger has records of them, the contents may be removed.
        inner.changed().extend(hashes);
        inner.cached.notify_one();
        Ok(written.map_err(UploadError::from)?)
    }

    async fn send_to_majority(&self, batch: &Batch) -> Result<(), Error> {
        let [short, long] = PIECE_TIMEOUTS;
        let ended = CancellationToken::new();
        let _ends = ended.clone().drop_guard();
        let send = |node| {
            let (files, batch, ended) = (self.clone(), batch.clone(), ended.clone());
            Box::pin(async move {
                // A silent node must not keep batches in this node's memory. It copies the files
                // when it sees their records.
                let given_up = async {
                    let _ = timeout(long, ended.cancelled()).await;
                    sleep(short).await;
                };
                tokio::select! {
                    sent = files.send_batch(node, &batch) => sent,
                    () = given_up => Err("no answer in time".to_owned()),
                }
            }) as BoxFuture<'static, _>
        };
        self.copy_to_majority(true, &send).await
    }

    async fn send_batch(&self, node: NodeId, batch: &Batch) -> Result<(), String> {
        let client = self.inner.consensus.files(node);
        let mut client = client.ok_or("it is unknown")?;
        let mut request = KeepBatchRequest::default();
        for (hash, content) in batch.files() {
            request.sha256.push(hash.as_bytes().to_vec().into());
            request.contents.push(content.clone());
        }
        let kept = client.keep_batch(request).await;
        kept.map(drop).map_err(|status| status.message().to_owned())
    }
}
