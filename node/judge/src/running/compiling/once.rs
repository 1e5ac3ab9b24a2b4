//! One compilation for all jobs with the same source, on all nodes.
//!
//! The first job on a node that misses the cache gets the [`Claim`], and later ones wait for its
//! result. Before it compiles, it asks the [`OtherNodes`]. Whatever fails here costs only another
//! compilation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_sandbox::attempt::deadline::Step;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::running::artefacts::{self, Artefact, ArtefactKey, Artefacts};
use crate::running::task::Task;

/// Time for which the rejection of a source is remembered. It is short, because a compiler can also
/// fail for a passing reason.
const REJECTION_KEPT: Duration = Duration::from_secs(10);

/// The rest of the cluster.
pub trait OtherNodes: std::fmt::Debug + Send + Sync {
    /// Returns what [`Compilations::export`] gives on the node that compiles this key. `None` means
    /// that this node is to compile it.
    fn fetch(&self, key: [u8; 32]) -> BoxFuture<'_, Option<Bytes>>;
}

type Pending = BTreeMap<ArtefactKey, watch::Receiver<Option<Artefact>>>;

/// Programs that this node has compiled or is compiling. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Compilations {
    artefacts: Artefacts,
    /// Results that are not in the cache.
    pending: Arc<Mutex<Pending>>,
    others: Arc<OnceLock<Box<dyn OtherNodes>>>,
}

/// Result of the search for an artefact.
pub(crate) enum Found {
    /// Its report may also say that the compiler has rejected the source.
    Compiled(Artefact),
    Missing(Claim),
}

/// The duty to compile a source. If it is dropped, those that wait compile for themselves.
pub(crate) struct Claim {
    compilations: Compilations,
    key: ArtefactKey,
    result: watch::Sender<Option<Artefact>>,
}

impl Compilations {
    pub(crate) fn new(artefacts: Artefacts) -> Self {
        Self {
            artefacts,
            pending: Arc::default(),
            others: Arc::default(),
        }
    }

    /// Lets jobs use the programs of other nodes from now on.
    pub fn connect(&self, others: impl OtherNodes + 'static) {
        self.others.get_or_init(|| Box::new(others));
    }

    /// Returns an artefact for another node, after waiting for its compiler.
    pub async fn export(&self, key: [u8; 32]) -> Option<Bytes> {
        let key = ArtefactKey(key);
        let pending = self.pending().get(&key).cloned();
        let artefact = match pending {
            Some(result) => published(result).await,
            None => self.artefacts.get(key).await,
        }?;
        tokio::task::spawn_blocking(move || artefacts::encode(&artefact).into())
            .await
            .ok()
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks for the artefact of a task, for as long as its compiler may take.
    pub(crate) async fn find(
        &self,
        key: ArtefactKey,
        task: &Task,
        cancel: &CancellationToken,
    ) -> Option<Found> {
        let patience = Duration::from_millis(task.language.compile_limits.wall_ms);
        let _step = Step::begin(patience);
        cancel
            .run_until_cancelled(tokio::time::timeout(patience, self.search(key)))
            .await?
            .ok()?
    }

    async fn search(&self, key: ArtefactKey) -> Option<Found> {
        let (result, own) = watch::channel(None);
        let first = self
            .pending()
            .entry(key)
            .or_insert_with(|| own.clone())
            .clone();
        if !first.same_channel(&own) {
            return published(first).await.map(Found::Compiled);
        }
        let claim = Claim {
            compilations: self.clone(),
            key,
            result,
        };
        if let Some(artefact) = self.artefacts.get(key).await {
            claim.result.send_replace(Some(artefact.clone()));
            return Some(Found::Compiled(artefact));
        }
        if let Some(others) = self.others.get()
            && let Some(artefact) = others
                .fetch(key.0)
                .await
                .as_ref()
                .and_then(artefacts::decode)
        {
            claim.publish(artefact.clone());
            return Some(Found::Compiled(artefact));
        }
        Some(Found::Missing(claim))
    }
}

async fn published(mut result: watch::Receiver<Option<Artefact>>) -> Option<Artefact> {
    result.wait_for(Option::is_some).await.ok()?.clone()
}

impl Claim {
    /// Gives the result to those that wait, and keeps it for later jobs.
    pub(crate) fn publish(self, artefact: Artefact) {
        self.result.send_replace(Some(artefact.clone()));
        tokio::spawn(async move {
            match artefact.compile.exit_code {
                Some(0) => self.compilations.artefacts.put(self.key, artefact).await,
                _ => tokio::time::sleep(REJECTION_KEPT).await,
            }
            drop(self);
        });
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.compilations.pending().remove(&self.key);
    }
}
