//! Files and votes: the voters change only if every file stays on a majority of them, and a node
//! gets its vote only when it has all files.
//!
//! The leader asks the nodes before such a change. A file of which no copy is left does not count,
//! nor do files that are stored while a node copies the others. They would prevent the change
//! forever. With an object storage there is nothing to copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _};
use quorun_model::NodeId;
use quorun_proto::v1::CopyAllRequest;
use tracing::debug;

use super::copies::AT_ONCE;
use super::{Error, Files, Inner};
use crate::ledger;

/// Time for which a node's answer counts. Nodes copy new files by themselves.
const FRESH: Duration = Duration::from_secs(30);
/// Maximum time in which a node copies the last files that it lacks. It lacks no more than were
/// stored in this time.
const LAST_PASS: Duration = Duration::from_secs(5);

/// Nodes that were asked whether they have all files, with the time of their answer.
pub(super) type Answers = BTreeMap<NodeId, Option<Instant>>;

impl Files {
    /// Returns the members that may lack files, and asks in the background those of which this node
    /// knows nothing recent. `alive` are the members that can answer.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn lacking(
        &self,
        members: BTreeSet<NodeId>,
        alive: &BTreeSet<NodeId>,
    ) -> Result<BTreeSet<NodeId>, ledger::ReadFailed> {
        let files = ledger::read_few(&self.inner.consensus, |view| view.all_files()).await?;
        if files.files == 0 || self.inner.objects.is_some() {
            return Ok(BTreeSet::new());
        }
        let mut answers = self.inner.answers();
        answers.retain(|_, at| at.is_none_or(|at| at.elapsed() < FRESH));
        for node in alive {
            if !answers.contains_key(node) {
                answers.insert(*node, None);
                tokio::spawn(self.clone().ask(*node, alive.clone()));
            }
        }
        let complete = |node: &NodeId| answers.get(node).is_some_and(Option::is_some);
        Ok(members.into_iter().filter(|id| !complete(id)).collect())
    }

    async fn ask(self, node: NodeId, alive: BTreeSet<NodeId>) {
        let from = alive.into_iter().collect();
        let answer = if node == self.inner.node {
            self.copy_all(from).await.map_err(|error| error.to_string())
        } else if let Some(mut client) = self.inner.consensus.files(node) {
            let copied = client.copy_all(CopyAllRequest { from }).await;
            copied
                .map(drop)
                .map_err(|status| status.message().to_owned())
        } else {
            Err("it is unknown".to_owned())
        };
        let mut answers = self.inner.answers();
        match answer {
            Ok(()) => {
                answers.insert(node, Some(Instant::now()));
            }
            Err(reason) => {
                debug!(node, reason, "a node does not have all files yet");
                answers.remove(&node);
            }
        }
    }

    /// Copies the files that this node lacks. Returns once it has every file of which one of the
    /// nodes `from` has a copy.
    pub(super) async fn copy_all(&self, from: Vec<NodeId>) -> Result<(), Error> {
        if let Some(objects) = &self.inner.objects {
            // The leader has none, and the files may be only on disks.
            return self.store_all_objects(&objects.storage).await.map(drop);
        }
        let mut lost = BTreeSet::new();
        loop {
            let began = Instant::now();
            // This node's ledger may be behind.
            self.inner.linearize().await?;
            let (lacked, _) = self.differences().await?;
            let copies = futures::stream::iter(&lacked - &lost).map(|hash| {
                let from = from.clone();
                async move {
                    match self.copy_from(from, hash).await {
                        Err(Error::Unavailable(hash)) => Ok(Some(hash)),
                        copied => copied.map(|()| None),
                    }
                }
            });
            let copies: Vec<_> = copies.buffer_unordered(AT_ONCE).try_collect().await?;
            lost.extend(copies.into_iter().flatten());
            if began.elapsed() < LAST_PASS {
                return Ok(());
            }
        }
    }
}

impl Inner {
    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
