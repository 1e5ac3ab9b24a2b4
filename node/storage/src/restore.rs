//! Restoring: creates the data directories of a new cluster from the ledger of another one.
//!
//! The ledger comes from a backup. If there is none, it comes from the data directory of a stopped
//! node.
//!
//! The directory of each node is created separately, and all of them must agree. Therefore their
//! content depends only on the source, the members, the retention and the name of the new cluster.
//! The logs have no entries and begin at the same position, after all entries of the source, as if
//! a leader had sent a snapshot to each node. So openraft needs no bootstrap: the first node whose
//! election timeout expires is elected.
//!
//! The new cluster has its own id, which also depends on the source. Nodes of the old cluster may
//! have the same ids, addresses and logs, but the new cluster does not accept them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use quorun_ledger::view::Expired;
use quorun_model::{FileHash, NodeId};
use quorun_proto::v1;

use crate::blocking::blocking;
use crate::cluster::{ClusterId, Member};
use crate::entry::{Entry, LogId, Membership, Vote, next_index};
use crate::error::Error;
use crate::ledger_store::salvage::DamagedLedger;
use crate::ledger_store::{LedgerStore, backup};
use crate::log_store::{Location, LogRange, LogStore, READ_LIMIT};
use crate::{files, stores};

/// Source of the ledger.
pub enum Source {
    /// The ledger of a backup.
    Backup(Box<dyn io::Read + Send>),
    /// The data directory of a stopped node. All entries in its log are applied, even those that the
    /// node did not know to be committed: it may be the only node that still has them.
    Directory {
        /// The directory. It is only read.
        path: PathBuf,
        /// Cluster to which the directory belongs.
        cluster: ClusterId,
        /// Node to which the directory belongs.
        node: NodeId,
    },
}

/// Node whose data directory is created.
#[derive(Clone, Debug)]
pub struct RestoreTarget {
    /// Id of the node.
    pub id: NodeId,
    /// Id that the cluster would have if it began with an empty ledger.
    pub cluster: ClusterId,
    /// Initial voters of the cluster. They must be the same for all nodes.
    pub members: BTreeMap<NodeId, Member>,
    /// Data directory to fill. It must be empty.
    pub data_dir: PathBuf,
    /// Minimum time for which finished jobs and files are kept, beginning with the time of the last
    /// entry; 0 keeps their own retention. It must be the same for all nodes.
    pub retention: Duration,
    /// Whether to [salvage](quorun_ledger::salvage) a damaged source, instead of refusing it.
    pub salvage: bool,
}

/// Origin and contents of a restored directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// Identifies the source: its cluster, its position in the log, its state hash, and the
    /// retention with which it was restored.
    pub origin: ClusterId,
    /// Latest incarnation of a node with this id in the ledger; 0 if there was none.
    pub incarnation: u64,
    /// Number of log entries that the ledger covers.
    pub entries: u64,
    /// Term of the last of these entries.
    pub term: u64,
    /// Number of finished jobs.
    pub finished: u64,
    /// Number of queued and running jobs.
    pub unfinished: u64,
    /// Time of the last entry, in Unix milliseconds.
    pub time_ms: u64,
    /// Records whose retention has ended while the source lay unused.
    /// The new cluster removes them soon after its start.
    pub expired: Expired,
    /// True if the source's cluster has had tokens.
    pub has_had_tokens: bool,
    /// Stored files that the ledger names. Their contents are not part of it.
    pub files: Vec<FileHash>,
    /// Descriptions of what a salvage has left out.
    pub losses: Vec<String>,
}

impl ClusterId {
    /// Returns the id of a cluster after a restore. `self` is the id that it would have without
    /// one, and `origin` identifies the source.
    #[must_use]
    pub fn restored_from(self, origin: Self) -> Self {
        digest(&format!("quorun restored\n{self}\n{origin}"))
    }
}

fn digest(text: &str) -> ClusterId {
    let mut id = [0; 16];
    id.copy_from_slice(&blake3::hash(text.as_bytes()).as_bytes()[..16]);
    ClusterId(id)
}

/// Creates a data directory, and returns when it is on disk. If this fails, the content of the directory
/// must be discarded.
///
/// # Errors
/// Returns an error if the source is damaged, empty or newer than this program, or if the disk
/// fails.
pub fn restore(source: Source, target: RestoreTarget) -> BoxFuture<'static, io::Result<Restored>> {
    Box::pin(async move {
        let data_dir = target.data_dir.clone();
        let mut losses = Vec::new();
        let (cluster, ledger) = match source {
            source if target.salvage => {
                let (cluster, damaged, entries) = read_damaged(source, data_dir.clone()).await?;
                let directory = data_dir.clone();
                losses = blocking(move || damaged.salvage(entries, &directory)).await??;
                let ledger = blocking(move || LedgerStore::open(&data_dir, None)).await?;
                (cluster, ledger.map_err(of_source)?)
            }
            Source::Backup(backup) => {
                let unpacked = blocking(move || {
                    let origin = backup::unpack(backup, &data_dir)?;
                    let ledger = LedgerStore::open(&data_dir, None).map_err(of_source)?;
                    io::Result::Ok((origin.cluster, ledger))
                });
                unpacked.await??
            }
            Source::Directory {
                path,
                cluster,
                node,
            } => {
                let copying = data_dir.clone();
                blocking(move || copy_parts(&path, &copying, &["ledger", "log"])).await??;
                let old = Location {
                    data_dir,
                    cluster,
                    node,
                };
                (cluster.to_string(), replayed(old).await?)
            }
        };
        // Somebody waits for this command, so a full disk is an error.
        ledger.room().stop_waiting();
        let (node, closing) = (target.clone(), ledger.clone());
        let begun = blocking(move || begin(&ledger, &cluster, node)).await?;
        // Close the ledger even after a failure, so that nothing writes into the directory any more.
        blocking(move || closing.close()).await?;
        let (restored, position) = begun?;
        let location = Location {
            cluster: target.cluster.restored_from(restored.origin),
            data_dir: target.data_dir,
            node: target.id,
        };
        let first = target.members.keys().next().copied().unwrap_or(target.id);
        begin_log(location, position, first).await?;
        Ok(Restored { losses, ..restored })
    })
}

/// Returns the id of a source's cluster, the files of its ledger, and the log entries after them.
async fn read_damaged(
    source: Source,
    data_dir: PathBuf,
) -> io::Result<(String, DamagedLedger, Vec<Entry>)> {
    let (path, cluster, node) = match source {
        Source::Directory {
            path,
            cluster,
            node,
        } => (path, cluster, node),
        Source::Backup(backup) => {
            let unpacked = blocking(move || {
                let origin = backup::unpack_unverified(backup, &data_dir)?;
                let ledger = DamagedLedger::find(&data_dir, LogRange::default())?;
                Ok((origin.cluster, ledger, Vec::new()))
            });
            return unpacked.await?;
        }
    };

    // Opening a log changes it. The ledger is read in place, because a bad sector would end its copy.
    let source = path.clone();
    let copy = Location {
        data_dir: data_dir.clone(),
        cluster,
        node,
    };
    let log = blocking(move || {
        copy_parts(&source, &copy.data_dir, &["log"])?;
        LogStore::open(&copy).map_err(of_source)
    });
    let log = log.await?.map_err(|error| {
        io::Error::new(
            error.kind(),
            format!("a salvage needs an intact log: {error}"),
        )
    })?;

    let read = async {
        let range = log.range();
        let ledger = blocking(move || DamagedLedger::find(&path, range)).await??;
        let mut unread = ledger.next_index()..next_index(range.last.as_ref());
        let mut entries = Vec::new();
        while !unread.is_empty() {
            let more = log.read(unread.clone(), READ_LIMIT).await?;
            if more
                .first()
                .is_none_or(|entry| entry.id.index != unread.start)
            {
                return Err(io::Error::other(format!(
                    "its log lacks entry {}",
                    unread.start
                )));
            }
            unread.start += more.len() as u64;
            entries.extend(more);
        }
        Ok((cluster.to_string(), ledger, entries))
    };
    let read = read.await;
    blocking(move || {
        log.close();
        remove_log(&data_dir)
    })
    .await??;
    read
}

/// Turns the ledger into that of the new cluster. Returns the position at which the new log begins.
fn begin(
    ledger: &LedgerStore,
    cluster: &str,
    target: RestoreTarget,
) -> io::Result<(Restored, LogId)> {
    let (applied, hash) = ledger.state();
    let Some(applied) = applied else {
        let what = "there is nothing in it: its cluster was never formed";
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    };
    let term = applied.term;
    let view = ledger.view();
    let node = view.node(target.id).map_err(io::Error::other)?;
    let counters = view.counters().map_err(io::Error::other)?;
    let retention_ms = u64::try_from(target.retention.as_millis()).unwrap_or(u64::MAX);
    let mut restored = Restored {
        // Everything that determines the ledger. Nodes whose directories were created from another
        // source, or with another retention, have another cluster id.
        origin: digest(&format!(
            "quorun origin\n{cluster}\n{term} {}\n{hash}\n{retention_ms}",
            applied.index
        )),
        incarnation: node.map_or(0, |node| node.incarnation),
        entries: next_index(Some(&applied)),
        term,
        finished: counters.finished,
        unfinished: counters.queued + counters.running,
        time_ms: counters.time_ms,
        expired: Expired::default(),
        has_had_tokens: view.has_had_tokens().map_err(io::Error::other)?,
        files: Vec::new(),
        losses: Vec::new(),
    };
    while let Some(hash) = view
        .next_file(restored.files.last().copied())
        .map_err(io::Error::other)?
    {
        restored.files.push(hash);
    }
    let keep_until_ms = match retention_ms {
        0 => 0,
        _ => counters.steady_ms().saturating_add(retention_ms),
    };
    let begin = ledger.begin_anew(membership(target.members), keep_until_ms)?;
    // With a steady time, nothing ages in a backup.
    if counters.timeline.is_none() {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let expired = ledger.view().expired(now_ms.max(counters.time_ms));
        restored.expired = expired.map_err(io::Error::other)?;
    }
    Ok((restored, begin))
}

/// Returns a membership in which all members vote.
fn membership(members: BTreeMap<NodeId, Member>) -> Membership {
    let nodes = members.keys().copied().collect();
    let member = |(id, Member { peer, http })| v1::Member { id, peer, http };
    Membership {
        configs: vec![v1::VoterSet { nodes }],
        members: members.into_iter().map(member).collect(),
    }
}

/// Creates a log without entries that begins after `position`. Saves the vote that a follower of
/// the leader in that term has.
async fn begin_log(location: Location, position: LogId, leader: NodeId) -> io::Result<()> {
    let log = blocking(move || LogStore::open(&location))
        .await?
        .map_err(of_source)?;
    let vote = Vote {
        term: position.term,
        node: leader,
        committed: true,
    };
    log.room().stop_waiting();
    let saved = log.save_vote(vote).await;
    let purged = log.purge(position);
    let closing = log.clone();
    blocking(move || closing.close()).await?;
    saved.and(purged)?;
    match &*log.failure().borrow() {
        Some(failure) => Err(io::Error::other(failure.clone())),
        None => Ok(()),
    }
}

/// Opens the ledger of a directory and applies all entries of its log. Then removes the log.
async fn replayed(directory: Location) -> io::Result<LedgerStore> {
    let location = directory.clone();
    let (log, ledger) = blocking(move || stores::open(&location))
        .await?
        .map_err(of_source)?;
    ledger.room().stop_waiting();
    let replayed = replay(&log, &ledger).await;
    blocking(move || {
        log.close();
        if let Err(error) = replayed {
            ledger.abandon();
            return Err(error);
        }
        remove_log(&directory.data_dir)?;
        Ok(ledger)
    })
    .await?
}

async fn replay(log: &LogStore, ledger: &LedgerStore) -> io::Result<()> {
    let end = next_index(log.range().last.as_ref());
    loop {
        let next = next_index(ledger.state().0.as_ref());
        if next >= end {
            return Ok(());
        }
        let entries = log.read(next..end, READ_LIMIT).await?;
        let ledger = ledger.clone();
        blocking(move || ledger.replay(entries)).await??;
    }
}

fn remove_log(data_dir: &Path) -> io::Result<()> {
    fs::remove_dir_all(data_dir.join("log"))?;
    fs::remove_file(data_dir.join("log.watermark"))
}

/// Copies these directories of a node's data directory, and the watermark of its log.
fn copy_parts(from: &Path, to: &Path, parts: &[&str]) -> io::Result<()> {
    let about = |part: &str, error: io::Error| {
        io::Error::new(error.kind(), format!("copy its {part}: {error}"))
    };
    for part in parts {
        copy_directory(&from.join(part), &to.join(part)).map_err(|error| about(part, error))?;
    }
    let mark = "log.watermark";
    fs::copy(from.join(mark), to.join(mark)).map_err(|error| about(mark, error))?;
    files::sync_dir(to)
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            copy_directory(&from, &to)?;
        } else {
            fs::copy(&from, &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    files::sync_dir(to)
}

/// Removes the path from an error of the stores. It is the path of a temporary copy.
fn of_source(error: Error) -> io::Error {
    match error {
        Error::Damaged { what, .. } => io::Error::new(io::ErrorKind::InvalidData, what),
        Error::Newer { newer, .. } => io::Error::new(io::ErrorKind::Unsupported, newer),
        other => io::Error::other(other),
    }
}
