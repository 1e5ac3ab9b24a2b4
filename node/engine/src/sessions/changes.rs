//! Differences between the files of two checkpoints.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quorun_ledger::JobState;
use quorun_ledger::session::Session;

use super::archive::Cached;
use super::{Archive, Entry, Error, PIECE, Sessions};
use crate::caller::Principal;

/// Maximum time for comparing two checkpoints. A program can write an index whose entries all name the
/// same large content.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(60);
/// Size of the parts of a checkpoint that are kept in memory during a comparison, in bytes.
const CACHED: u64 = 16 << 20;
/// Minimum time between two reads of a session that is watched. Any entry of the log can be its next run.
const READ_INTERVAL: Duration = Duration::from_millis(50);

/// How a path differs between two checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// It is only in the second one.
    Added,
    /// It is only in the first one.
    Removed,
    /// It is in both, with the same type. If neither field is set, only the time of a file differs.
    Modified {
        /// The content of the file, or the target of the link, differs.
        content: bool,
        /// The permissions differ.
        mode: bool,
    },
}

/// A path that differs. One that has changed its type is removed and added.
#[derive(Debug)]
pub struct Change {
    /// How it differs.
    pub difference: Difference,
    /// The path in the second checkpoint, or in the first one if it is removed.
    pub entry: Entry,
}

impl Sessions {
    /// Returns what differs between the files after the run `from` and those after the run `to`, in the
    /// order of a walk through the folders. Without `from`, all files are added. Only paths that `wanted`
    /// accepts are compared. Waits for a run that is under way.
    ///
    /// # Errors
    /// Returns an error if one of the runs is gone or does not end, or its checkpoint cannot be read.
    pub fn changes<'a>(
        &'a self,
        session: &'a Session,
        from: Option<u32>,
        to: u32,
        wanted: &'a (dyn Fn(&Entry) -> bool + Sync),
    ) -> BoxFuture<'a, Result<Vec<Change>, Error>> {
        Box::pin(async move {
            let new = self.archive_after(session, "to", to).await?;
            let old = match from {
                Some(from) => self.archive_after(session, "from", from).await?,
                None => Archive::new(self.node.files.clone(), Vec::new()),
            };
            let before = old.entries().await?.into_iter().filter(wanted);
            let mut before: BTreeMap<_, _> = before.map(|file| (file.name.clone(), file)).collect();
            let mut changes = Vec::new();
            let after = new.entries().await?.into_iter().filter(wanted);
            let (mut old, mut new) = (Cached::new(old, CACHED), Cached::new(new, CACHED));
            let deadline = Instant::now() + COMPARE_TIMEOUT;
            for entry in after {
                let difference = match before.remove(&entry.name) {
                    Some(was) if was.has_type_of(&entry) => {
                        let content =
                            differs((&mut old, &was), (&mut new, &entry), deadline).await?;
                        let mode = was.mode != entry.mode;
                        if !(content || mode || entry.is_file() && was.mtime != entry.mtime) {
                            continue;
                        }
                        Difference::Modified { content, mode }
                    }
                    was => {
                        changes.extend(was.map(removed));
                        Difference::Added
                    }
                };
                changes.push(Change { difference, entry });
            }
            changes.extend(before.into_values().map(removed));
            changes.sort_by(|a, b| a.entry.walk_order(&b.entry));
            Ok(changes)
        })
    }

    /// Returns the files, folders and links after a run.
    ///
    /// # Errors
    /// Like [`changes`](Self::changes).
    pub async fn files_after(&self, session: &Session, run: u32) -> Result<Vec<Entry>, Error> {
        self.archive_after(session, "run", run)
            .await?
            .entries()
            .await
    }

    async fn archive_after(
        &self,
        session: &Session,
        field: &str,
        run: u32,
    ) -> Result<Archive, Error> {
        let job = self.run_of(session, field, run).await?.job;
        let checkpoint = self.checkpoint_of(job).await?;
        Ok(Archive::new(self.node.files.clone(), checkpoint))
    }

    /// Returns the number of the last run that has ended, or 0 if none has.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn last_ended(&self, session: &Session) -> Result<u32, Error> {
        let last = session.last_job;
        let job = self.read(move |view| view.job(last)).await?;
        let is_under_way = job.is_some_and(|job| job.state != JobState::Finished);
        Ok(session.last_run.saturating_sub(is_under_way.into()))
    }

    /// Waits until this node's ledger has the end of a run after the run `seen`, or for `timeout`.
    /// Returns the session as it is then.
    ///
    /// # Errors
    /// Returns an error if there is no such session any more.
    pub fn after_next_run<'a>(
        &'a self,
        principal: &'a Principal,
        id: &'a str,
        seen: u32,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Session, Error>> {
        Box::pin(async move {
            let mut applied = self.node.consensus.applied();
            let end = tokio::time::Instant::now() + timeout;
            loop {
                applied.mark_unchanged();
                let session = self.find(principal, id).await?;
                if self.last_ended(&session).await? > seen {
                    return Ok(session);
                }
                tokio::time::sleep(READ_INTERVAL).await;
                let woken = tokio::time::timeout_at(end, applied.changed()).await;
                if !matches!(woken, Ok(Ok(()))) || tokio::time::Instant::now() >= end {
                    return Ok(session);
                }
            }
        })
    }
}

const fn removed(entry: Entry) -> Change {
    Change {
        difference: Difference::Removed,
        entry,
    }
}

/// Returns whether two files have different contents. Their times prove nothing: programs set them.
async fn differs(
    (old, was): (&mut Cached, &Entry),
    (new, is): (&mut Cached, &Entry),
    deadline: Instant,
) -> Result<bool, Error> {
    if was.size != is.size {
        return Ok(true);
    }
    if was.has_place_of(is) {
        return Ok(false);
    }
    for from in (0..is.size).step_by(usize::try_from(PIECE).unwrap_or(usize::MAX)) {
        tokio::task::consume_budget().await;
        if Instant::now() >= deadline {
            let text = format!(
                "the files of the session could not be compared within {COMPARE_TIMEOUT:?}"
            );
            return Err(Error::Damaged(text));
        }
        if let (Some(was), Some(is)) = (old.hash(was), new.hash(is)) {
            return Ok(was != is);
        }
        let size = (is.size - from).min(PIECE);
        if old.content(was, from, size).await? != new.content(is, from, size).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
