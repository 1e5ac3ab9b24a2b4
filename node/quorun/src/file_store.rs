//! Check that the object storage belongs to this node's cluster, in three steps:
//!
//! 1. [`check`] compares the cluster's id, before the node takes part in the cluster.
//! 2. [`FileStore::confirm`] compares the identity in the ledger, before the node becomes ready.
//! 3. [`identify`] adds that identity to a storage that does not have it yet.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use quorun_engine::files::Files;
use quorun_objects::{Claim, Error, ObjectStorage};
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use crate::config::Config;

/// File of the data directory with the URL of the storage that the node has used.
const FILE: &str = "file-store";
/// Time for which a node that has used the storage before waits for it at the start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before the ledger is asked again.
const LEDGER_PAUSE: Duration = Duration::from_millis(100);
/// Pause before the storage is asked again.
const STORAGE_PAUSE: Duration = Duration::from_secs(5);
/// Time for which a refused node stays, because its peers need a majority to learn the same.
const REFUSAL_GRACE: Duration = Duration::from_secs(2);
/// Advice to an operator who meets the storage of another cluster.
const REMEDY: &str = "give each cluster its own prefix; to continue the other cluster, restore its backup into empty data directories; to take its storage over, stop it and remove the object quorun-cluster";

/// An object storage that has the id of this node's cluster, or did not answer.
pub struct FileStore {
    storage: ObjectStorage,
    cluster: String,
    /// Identity that the storage had at the start.
    identity: Option<String>,
    /// True if the storage has no identity, but files from before this node first used it.
    is_used: bool,
    /// File that records the use of the storage, unless it does already.
    record: Option<PathBuf>,
    is_worker_node: bool,
}

/// Action of [`check`] on a storage that belongs to no cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unowned {
    Claim,
    Leave,
}

fn unusable(storage: &ObjectStorage) -> String {
    let url = storage.url();
    let variables = storage.variables();
    format!("--file-store {url} cannot be used (it depends on {variables})")
}

/// Checks that the storage can be read, for a node that does not know its cluster yet.
///
/// # Errors
/// Returns an error that says what is wrong with the storage or its settings.
pub async fn reach(config: &Config) -> anyhow::Result<()> {
    if let Some(objects) = &config.objects {
        let storage = &objects.storage;
        storage.owner().await.with_context(|| unusable(storage))?;
    }
    Ok(())
}

/// Checks that the storage can be used and has this cluster's id. If the node has used the storage
/// before, it starts also while the storage does not answer. Returns `None` without `--file-store`.
///
/// # Errors
/// Returns an error that says what is wrong with the storage or its settings.
pub async fn check(config: &Config, unowned: Unowned) -> anyhow::Result<Option<FileStore>> {
    let Some(storage) = config.objects.as_ref().map(|objects| &objects.storage) else {
        return Ok(None);
    };
    for variable in storage.ignored_variables() {
        warn!(
            variable,
            "--file-store ignores this variable: it connects directly, and verifies certificates"
        );
    }
    let (url, path) = (storage.url(), config.settings.data.join(FILE));
    let known = std::fs::read_to_string(&path).is_ok_and(|used| used == url);
    let mut store = FileStore {
        storage: storage.clone(),
        cluster: config.cluster.to_string(),
        identity: None,
        is_used: false,
        record: (!known).then(|| path.clone()),
        is_worker_node: config.settings.executor_only,
    };
    let failed = || unusable(storage);
    let limit = if known { START_TIMEOUT } else { Duration::MAX };
    let owner = timeout(limit, storage.owner()).await;
    let mut owner = match owner.unwrap_or_else(|late| Err(late.into())) {
        Err(error) if known && !matches!(error, Error::Refused(_)) => {
            warn!(url, %error, "the object storage does not answer; stored files cannot be used");
            return Ok(Some(store));
        }
        owner => owner.with_context(failed)?,
    };
    if owner.is_none() && !known {
        if unowned == Unowned::Leave {
            return Ok(Some(store));
        }
        storage.own(&store.cluster).await.with_context(failed)?;
        owner = storage.owner().await.with_context(failed)?;
    }
    let claim = owner.with_context(|| {
        format!(
            "--file-store {url} is not the storage that this node has used, or has lost its object quorun-cluster; to use it nevertheless, remove {}",
            path.display()
        )
    })?;
    store.check_id(&claim)?;
    // A node that joins cannot begin an empty cluster.
    if claim.identity.is_none() && !known && !config.members.is_empty() {
        store.is_used = storage.is_used().await.with_context(failed)?;
    }
    store.identity = claim.identity;
    Ok(Some(store))
}

impl FileStore {
    fn check_id(&self, claim: &Claim) -> anyhow::Result<()> {
        let (url, own, owner) = (self.storage.url(), &self.cluster, &claim.cluster);
        ensure!(
            owner == own,
            "--file-store {url} has the files of cluster {owner}, and this is cluster {own}: give each cluster its own prefix; if this cluster was restored from that one, remove the object quorun-cluster"
        );
        Ok(())
    }

    fn refusal(&self) -> String {
        let url = self.storage.url();
        format!(
            "--file-store {url} has the files of another cluster with the same --peers and --cluster: {REMEDY}"
        )
    }

    /// Returns once the ledger shows that the storage is this cluster's.
    ///
    /// # Errors
    /// Returns an error if it belongs to another cluster with the same id.
    pub async fn confirm(&self, files: &Files) -> anyhow::Result<()> {
        if self.identity.is_some() || self.is_used {
            // This node's copy of the ledger can confirm, but it may be too far behind to refuse.
            let mut stale = true;
            loop {
                match files.identity(stale).await {
                    // A cluster without an identity is known only by having files.
                    Ok((_, true)) if self.is_used => break,
                    Ok((Some(own), _)) if Some(own.to_string()) == self.identity => break,
                    Ok(_) if !stale => {
                        sleep(REFUSAL_GRACE).await;
                        bail!(self.refusal());
                    }
                    Ok(_) => info!("the object storage is compared with the cluster's ledger"),
                    Err(_) => sleep(LEDGER_PAUSE).await,
                }
                stale = false;
            }
        }
        Ok(())
    }

    /// Notes in the data directory that the storage is [confirmed](Self::confirm).
    ///
    /// # Errors
    /// Returns an error if the note cannot be written.
    pub fn remember(&self) -> anyhow::Result<()> {
        if let Some(path) = &self.record {
            let written = std::fs::write(path, self.storage.url());
            written.with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }
}

/// Adds the cluster's identity to the storage, as soon as there is one and the storage answers.
///
/// # Errors
/// Returns an error if the storage turns out to belong to another cluster.
pub async fn identify(store: Option<&FileStore>, files: &Files) -> anyhow::Result<()> {
    let Some(store) = store.filter(|store| store.identity.is_none() && !store.is_worker_node)
    else {
        return Ok(());
    };
    let own = files.wait_for_identity().await.to_string();
    loop {
        let written = match store.storage.owner().await {
            Ok(Some(claim)) => {
                store.check_id(&claim)?;
                if let Some(identity) = claim.identity {
                    ensure!(identity == own, store.refusal());
                    return Ok(());
                }
                store.storage.identify(&store.cluster, &own).await
            }
            // The operator hands the storage to another cluster.
            Ok(None) => return Ok(()),
            Err(error) => Err(error),
        };
        match written {
            Ok(()) => return Ok(()),
            Err(error) => debug!(%error, "the object storage has no identity yet"),
        }
        sleep(STORAGE_PAUSE).await;
    }
}
