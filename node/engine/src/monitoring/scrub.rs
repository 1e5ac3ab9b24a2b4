//! Scrubbing: a node reads its ledger and its stored files again and again, so that it finds damage
//! while other nodes still have intact copies. The stores themselves see to the repair.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_files::FileStore;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tracing::warn;

use crate::files::Files;

/// Number of bytes as which a smaller read counts towards the rate. It bounds the number of reads.
const SMALLEST_READ: usize = 64 << 10;

/// Work of the scrub in one store, since the start of the node.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub bytes: AtomicU64,
    pub passes: AtomicU64,
}

/// Scrub of a node's disk.
#[derive(Debug)]
pub struct Scrub {
    bytes_per_s: u64,
    pause: Duration,
    /// Held during the delay after a read, so that both stores together keep to the rate.
    turn: Mutex<()>,
    pub(super) ledger: Progress,
    pub(super) files: Progress,
}

impl Scrub {
    /// Creates a scrub with its maximum rate, and its pause between two passes over a store.
    #[must_use]
    pub fn new(bytes_per_s: u64, pause: Duration) -> Arc<Self> {
        Arc::new(Self {
            bytes_per_s: bytes_per_s.max(1),
            pause,
            turn: Mutex::default(),
            ledger: Progress::default(),
            files: Progress::default(),
        })
    }

    /// Scrubs until the node shuts down. The stores take turns, so that many files do not keep the
    /// ledger waiting.
    pub fn run(
        self: Arc<Self>,
        consensus: Handle,
        store: FileStore,
        files: Files,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(
                self.scrub_ledger(&consensus),
                self.scrub_files(&store, &files)
            );
        })
    }

    async fn scrub_ledger(&self, consensus: &Handle) {
        while !consensus.is_worker_node() {
            // The consensus verifies the ledger after each start.
            sleep(self.pause).await;
            if let Err(error) = self.read_ledger(consensus).await
                && consensus.damage().is_none()
            {
                warn!(%error, "a scrub of the ledger has ended early");
            }
        }
    }

    async fn read_ledger(&self, consensus: &Handle) -> io::Result<()> {
        let mut reader = consensus.scrub().await?;
        while let Some((chunk, rest)) = reader.next_chunk().await? {
            reader = rest;
            self.pace(&self.ledger, chunk.len()).await;
        }
        self.ledger.passes.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    async fn scrub_files(&self, store: &FileStore, files: &Files) {
        loop {
            let mut hashes = store.list();
            // Otherwise a node that restarts often would never reach the last ones.
            fastrand::shuffle(&mut hashes);
            for hash in hashes {
                let checked = store.check(hash, |bytes| self.pace(&self.files, bytes));
                if let Err(error) = checked.await {
                    files.report_damage(hash, &error);
                }
            }

            self.files.passes.fetch_add(1, Ordering::Relaxed);
            sleep(self.pause).await;
        }
    }

    /// Counts a read, and waits for as long as it takes at the rate.
    async fn pace(&self, progress: &Progress, bytes: usize) {
        progress.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let seconds = bytes.max(SMALLEST_READ) as f64 / self.bytes_per_s as f64;
        let _turn = self.turn.lock().await;
        sleep(Duration::from_secs_f64(seconds)).await;
    }
}
