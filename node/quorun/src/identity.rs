//! Owner of a data directory: its cluster, its node and the number of the node's starts.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use quorun_storage::Restored;
use serde::{Deserialize, Serialize};
use tracing::debug;

use crate::config::Config;
use crate::join::NodeIdentity;

const FILE: &str = "identity.json";
pub const LOCK: &str = "lock";
/// Marks a directory whose restore has not finished. Its content is incomplete.
const RESTORING: &str = "restoring";
/// Permission of other users to write, and all their permissions.
const OTHERS_WRITE: u32 = 0o002;
const OTHERS: u32 = 0o007;

#[derive(Serialize, Deserialize)]
struct Record {
    /// Version of the file format.
    version: u32,
    cluster: String,
    /// Empty for a node that has joined a running cluster.
    peers: String,
    id: u64,
    /// Number of starts of the node.
    incarnation: u64,
    /// Identifier of the data from which the cluster was restored. The cluster's id is derived from
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<String>,
    /// Cluster id derived from the list of peers, for a node that joined a running cluster although
    /// it had a list. It differs from `cluster` if that was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    listed: Option<String>,
    /// True for a worker node.
    #[serde(
        rename = "executor",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    worker_node: bool,
}

impl Record {
    fn identity(&self, path: &Path) -> anyhow::Result<NodeIdentity> {
        let cluster = self
            .cluster
            .parse()
            .with_context(|| format!("{} has a cluster that is none", path.display()))?;
        Ok(NodeIdentity {
            id: self.id,
            cluster,
        })
    }
}

/// A data directory that this process has locked.
#[derive(Debug)]
pub struct DataDirectory {
    /// Lock that the kernel releases when the process ends, however it ends. `None` if the directory
    /// is only checked.
    lock: Option<File>,
    dir: PathBuf,
}

/// Creates a data directory if necessary, and locks it for this process.
///
/// # Errors
/// Returns an error if another process has locked it, or if it cannot be created.
pub fn lock(dir: &Path) -> anyhow::Result<DataDirectory> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .with_context(|| format!("make the data directory {}", dir.display()))?;
    close_to_others(dir);
    let lock_path = dir.join(LOCK);
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&lock_path)
        .with_context(|| format!("open {}", lock_path.display()))?;
    if lock.try_lock().is_err() {
        bail!(
            "the data directory {} is in use by another process; every node needs a directory of its own (--data)",
            dir.display()
        );
    }
    Ok(DataDirectory {
        lock: Some(lock),
        dir: dir.to_owned(),
    })
}

/// Takes the permissions of other users away from an existing directory. A directory in which they may
/// write stays as it is: it was opened on purpose, such as a volume for containers of any user.
fn close_to_others(dir: &Path) {
    let Ok(found) = dir.metadata() else { return };
    let mode = found.permissions().mode();
    if mode & OTHERS == 0 || mode & OTHERS_WRITE != 0 {
        return;
    }
    if let Err(error) = std::fs::set_permissions(dir, Permissions::from_mode(mode & !OTHERS)) {
        // The directory of another user, which this one may use.
        debug!(dir = %dir.display(), %error, "other users can read the data directory");
    }
}

/// Marks a directory as incomplete until [`restored`] is called.
///
/// # Errors
/// Returns an error if the mark cannot be written.
pub fn restoring(directory: &DataDirectory) -> anyhow::Result<()> {
    let path = directory.dir.join(RESTORING);
    File::create(&path)
        .and_then(|_| File::open(&directory.dir)?.sync_all())
        .with_context(|| format!("write {}", path.display()))
}

/// Returns `true` if a restore into this directory has not finished.
pub fn is_incomplete(dir: &Path) -> bool {
    dir.join(RESTORING).exists()
}

/// Returns the place of a node that has joined a running cluster with this directory, or `None` for a
/// new directory.
///
/// # Errors
/// Returns an error if the directory belongs to a node that was started with a list of peers, or if
/// the record cannot be read.
pub fn joined(directory: &DataDirectory) -> anyhow::Result<Option<NodeIdentity>> {
    let path = directory.dir.join(FILE);
    let Some(record) = read(&path)? else {
        return Ok(None);
    };
    if !record.peers.is_empty() {
        bail!(
            "the data directory {} belongs to node {}, which was started with --peers {}; start it so again, or join with an empty --data directory",
            directory.dir.display(),
            record.id,
            record.peers
        );
    }
    record.identity(&path).map(Some)
}

/// Returns the worker node that a directory belongs to, or `None` for any other directory.
///
/// # Errors
/// Returns an error if the record cannot be read.
pub fn of_worker_node(directory: &DataDirectory) -> anyhow::Result<Option<NodeIdentity>> {
    let path = directory.dir.join(FILE);
    match read(&path)? {
        Some(record) if record.worker_node => record.identity(&path).map(Some),
        _ => Ok(None),
    }
}

/// Frees the directory of a worker node for another cluster. Such a directory has only caches.
///
/// # Errors
/// Returns an error if the record cannot be removed.
pub fn forget_worker_node(directory: &DataDirectory) -> anyhow::Result<()> {
    let path = directory.dir.join(FILE);
    std::fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))
}

/// Returns the node that a directory belongs to, or `None` if it belongs to none.
///
/// # Errors
/// Returns an error if the record cannot be read.
pub fn of_directory(dir: &Path) -> anyhow::Result<Option<NodeIdentity>> {
    let path = dir.join(FILE);
    read(&path)?
        .map(|record| record.identity(&path))
        .transpose()
}

/// Sets the cluster id of `config` to that of the restored cluster, if the directory belongs to one.
///
/// # Errors
/// Returns an error if the record cannot be read.
pub fn settle(directory: &DataDirectory, config: &mut Config) -> anyhow::Result<()> {
    let path = directory.dir.join(FILE);
    if let Some(origin) = read(&path)?.and_then(|record| record.origin) {
        let origin = origin
            .parse()
            .with_context(|| format!("{} has an origin that is none", path.display()))?;
        config.cluster = config.cluster.restored_from(origin);
    }
    Ok(())
}

/// Assigns a directory with a restored ledger to the node of `config`, which has not started yet.
///
/// # Errors
/// Returns an error if the record cannot be written.
pub fn restored(
    directory: &DataDirectory,
    config: &Config,
    restored: &Restored,
) -> anyhow::Result<()> {
    let record = Record {
        version: 1,
        cluster: config.cluster.restored_from(restored.origin).to_string(),
        peers: config.peers.clone(),
        id: config.id,
        incarnation: restored.incarnation,
        origin: Some(restored.origin.to_string()),
        listed: None,
        worker_node: false,
    };
    write(&directory.dir, &directory.dir.join(FILE), &record)?;
    let mark = directory.dir.join(RESTORING);
    std::fs::remove_file(&mark)
        .and_then(|()| File::open(&directory.dir)?.sync_all())
        .with_context(|| format!("remove {}", mark.display()))
}

/// Assigns the directory to the node of `config`, and returns the number of this start, from 1.
///
/// # Errors
/// Returns an error if the directory belongs to another cluster or node, or if the record cannot be
/// written.
pub fn claim(directory: &DataDirectory, config: &Config) -> anyhow::Result<u64> {
    let dir = &directory.dir;
    let path = dir.join(FILE);
    let cluster = config.cluster.to_string();
    let found = read(&path)?;
    let origin = found.as_ref().and_then(|record| record.origin.clone());
    let listed = found.as_ref().and_then(|record| record.listed.clone());

    let incarnation = match found {
        Some(record) if record.peers.is_empty() && !config.peers.is_empty() => bail!(
            "the data directory {} belongs to node {}, which has joined a running cluster; start it with --join, and without --peers and --id",
            dir.display(),
            record.id
        ),
        Some(record) if record.worker_node != config.settings.executor_only => bail!(
            "the data directory {} belongs to node {}, which was started {} --executor-only; start it so again, or join with an empty --data directory",
            dir.display(),
            record.id,
            if record.worker_node {
                "with"
            } else {
                "without"
            }
        ),
        Some(record) => {
            if record.cluster != cluster && record.peers == config.peers {
                bail!(
                    "the data directory {} belongs to another cluster: it was made with another --cluster name; use the old name, or another --data directory",
                    dir.display()
                );
            }
            if record.cluster != cluster {
                bail!(
                    "the data directory {} belongs to another cluster: it was made with --peers {}, and this node was started with --peers {} (or another --cluster); use the old list, or another --data directory",
                    dir.display(),
                    record.peers,
                    config.peers
                );
            }
            if record.id != config.id {
                bail!(
                    "the data directory {} belongs to node {}, and this node was started with --id {}; use the directory of node {}, or --id {}",
                    dir.display(),
                    record.id,
                    config.id,
                    config.id,
                    record.id
                );
            }
            record.incarnation.checked_add(1).with_context(|| {
                format!(
                    "{} has an incarnation that cannot be counted on",
                    path.display()
                )
            })?
        }
        None => {
            // An incarnation must never be used twice, so a directory without its counter is rejected.
            if let Some(left) = ["log", "ledger", "log.watermark"]
                .map(|name| dir.join(name))
                .iter()
                .find(|part| part.exists())
            {
                bail!(
                    "the data directory {} has {} but no {FILE}: part of it was lost; restore the file, or use an empty --data directory for a node with a new id",
                    dir.display(),
                    left.display()
                );
            }
            if !config.peers.is_empty() && config.join.urls.is_empty() {
                check_not_misplaced(dir)?;
            }
            1
        }
    };

    if directory.lock.is_none() {
        return Ok(incarnation);
    }
    write(
        dir,
        &path,
        &Record {
            version: 1,
            cluster,
            peers: config.peers.clone(),
            id: config.id,
            incarnation,
            origin,
            listed: config.listed.map(|id| id.to_string()).or(listed),
            worker_node: config.settings.executor_only,
        },
    )?;
    Ok(incarnation)
}

/// Returns an error if a new directory is directly inside or around a restored one. Its node would form
/// an empty cluster, while the operator expects the restored data.
fn check_not_misplaced(dir: &Path) -> anyhow::Result<()> {
    let parent = std::path::absolute(dir).ok();
    let parent = parent.and_then(|dir| dir.parent().map(Path::to_owned));
    let inside = std::fs::read_dir(dir).into_iter().flatten().flatten();
    for other in parent.into_iter().chain(inside.map(|entry| entry.path())) {
        // Whatever cannot be read there is no concern of this node.
        let record = read(&other.join(FILE)).ok().flatten();
        if record.is_some_and(|record| record.origin.is_some()) {
            bail!(
                "the data directory {0} is new, but a backup was restored into {1}; start with --data {1}, restore into {0}, or move {1} away to form an empty cluster",
                dir.display(),
                other.display()
            );
        }
    }
    Ok(())
}

/// Returns `true` if the node takes part through the list of peers in `config`. Returns `false` if
/// it joins a running cluster or has joined one.
///
/// # Errors
/// Returns an error if the record cannot be read.
pub fn is_listed(directory: &DataDirectory, config: &Config) -> anyhow::Result<bool> {
    Ok(match read(&directory.dir.join(FILE))? {
        None => config.join.urls.is_empty(),
        Some(record) if record.peers.is_empty() => {
            // A node that replaces a removed one may be started with the list that contained the
            // removed node.
            let cluster = config.cluster.to_string();
            let was_in_list = record.cluster == cluster || record.listed == Some(cluster);
            !was_in_list && config.join.urls.is_empty()
        }
        Some(_) => !config.peers.is_empty(),
    })
}

/// Checks that a data directory is new or belongs to the node of `config`. It changes nothing, and the
/// node may be running. Returns the configuration with its id and cluster, unless it has yet to join.
///
/// # Errors
/// Returns an error if the directory belongs to another cluster or node.
pub fn check(config: &Config) -> anyhow::Result<Option<Config>> {
    let mut config = config.clone();
    let directory = DataDirectory {
        lock: None,
        dir: config.settings.data.clone(),
    };
    if !is_listed(&directory, &config)? {
        match joined(&directory)? {
            Some(identity) => config.settle(identity),
            None => return Ok(None),
        }
    }
    settle(&directory, &mut config)?;
    claim(&directory, &config)?;
    Ok(Some(config))
}

fn read(path: &Path) -> anyhow::Result<Option<Record>> {
    if let Some(dir) = path.parent().filter(|dir| is_incomplete(dir)) {
        bail!(
            "the data directory {} is incomplete, because quorun restore was interrupted; run it again",
            dir.display()
        );
    }
    let text = match std::fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
    };
    let record: Record = serde_json::from_slice(&text)
        .with_context(|| format!("{} is not what a node wrote", path.display()))?;
    if record.version != 1 {
        bail!(
            "{} has version {}, and this program reads only 1",
            path.display(),
            record.version
        );
    }
    Ok(Some(record))
}

/// Replaces the file so that a crash leaves either the old or the new one. The counter is on disk
/// before the incarnation is used, because an incarnation must never be used twice.
fn write(dir: &Path, path: &PathBuf, record: &Record) -> anyhow::Result<()> {
    let new = dir.join(format!("{FILE}.new"));
    let put = || -> std::io::Result<()> {
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec_pretty(record)?)?;
        file.sync_all()?;
        std::fs::rename(&new, path)?;
        File::open(dir)?.sync_all()
    };
    put().with_context(|| format!("write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Settings;

    fn config(dir: &Path, id: u64, peers: &str) -> Config {
        Config::new(Settings {
            id: Some(id),
            peers: Some(peers.to_owned()),
            data: dir.to_owned(),
            ..Settings::default()
        })
        .unwrap()
    }

    fn claim(config: &Config) -> anyhow::Result<u64> {
        super::claim(&lock(&config.settings.data)?, config)
    }

    #[test]
    fn claim_counts_starts_and_rejects_foreign_directory() {
        let dir = tempfile::tempdir().unwrap();
        let own = config(dir.path(), 1, "1=a:1,2=b:2");
        assert_eq!(claim(&own).unwrap(), 1);
        assert_eq!(claim(&own).unwrap(), 2);
        let error = claim(&config(dir.path(), 2, "1=a:1,2=b:2")).unwrap_err();
        assert!(error.to_string().contains("belongs to node 1"), "{error}");
        let error = claim(&config(dir.path(), 1, "1=a:1,2=b:3")).unwrap_err();
        assert!(error.to_string().contains("another cluster"), "{error}");
        let error = joined(&lock(dir.path()).unwrap()).unwrap_err();
        assert!(error.to_string().contains("with --peers"), "{error}");
    }

    #[test]
    fn assigned_identity_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::new(Settings {
            join: Some("http://a:1".to_owned()),
            peer: Some("127.0.0.1:7".parse().unwrap()),
            data: dir.path().to_owned(),
            ..Settings::default()
        })
        .unwrap();
        let directory = lock(dir.path()).unwrap();
        assert_eq!(joined(&directory).unwrap(), None);
        let identity = NodeIdentity {
            id: 7,
            cluster: quorun_consensus::ClusterId([5; 16]),
        };
        config.settle(identity);
        assert_eq!(super::claim(&directory, &config).unwrap(), 1);
        assert_eq!(joined(&directory).unwrap(), Some(identity));
        drop(directory);
        let error = claim(&self::config(dir.path(), 7, "7=a:1")).unwrap_err();
        assert!(error.to_string().contains("with --join"), "{error}");
    }

    #[test]
    fn removed_node_comes_back_with_the_same_list() {
        let dir = tempfile::tempdir().unwrap();
        let listed = config(dir.path(), 2, "1=a:1,2=b:2");
        let directory = lock(dir.path()).unwrap();
        assert!(is_listed(&directory, &listed).unwrap());
        let mut joining = listed.clone();
        joining.join.urls = vec!["http://a:1".to_owned()];
        assert!(!is_listed(&directory, &joining).unwrap());
        let identity = NodeIdentity {
            id: 4,
            cluster: listed.cluster,
        };
        joining.settle(identity);
        super::claim(&directory, &joining).unwrap();
        assert!(!is_listed(&directory, &listed).unwrap());
        assert_eq!(joined(&directory).unwrap(), Some(identity));
        assert!(is_listed(&directory, &config(dir.path(), 2, "1=a:1,2=c:2")).unwrap());
    }

    #[test]
    fn removed_node_comes_back_to_a_restored_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let listed = config(dir.path(), 2, "1=a:1,2=b:2");
        let directory = lock(dir.path()).unwrap();
        let identity = NodeIdentity {
            id: 4,
            cluster: listed.cluster.restored_from(listed.cluster),
        };
        for start in 1..=3 {
            let mut joining = listed.clone();
            joining.settle(identity);
            assert_eq!(super::claim(&directory, &joining).unwrap(), start);
            assert!(!is_listed(&directory, &listed).unwrap());
        }
        assert!(is_listed(&directory, &config(dir.path(), 2, "1=a:1,2=c:2")).unwrap());
    }

    #[test]
    fn check_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let own = config(dir.path(), 1, "1=a:1,2=b:2");
        check(&own).unwrap();
        assert!(!dir.path().join(FILE).exists());
        let directory = lock(dir.path()).unwrap();
        super::claim(&directory, &own).unwrap();
        check(&own).unwrap();
        let error = check(&config(dir.path(), 2, "1=a:1,2=b:2")).unwrap_err();
        assert!(error.to_string().contains("belongs to node 1"), "{error}");
        assert_eq!(super::claim(&directory, &own).unwrap(), 2);
    }

    #[test]
    fn restored_directory_has_new_cluster_id() {
        let dir = tempfile::tempdir().unwrap();
        let own = config(dir.path(), 1, "1=a:1,2=b:2");
        let directory = lock(dir.path()).unwrap();
        let source = Restored {
            has_had_tokens: false,
            origin: quorun_consensus::ClusterId([9; 16]),
            incarnation: 6,
            entries: 1,
            term: 1,
            finished: 0,
            unfinished: 0,
            time_ms: 0,
            expired: quorun_ledger::view::Expired::default(),
            files: Vec::new(),
            losses: Vec::new(),
        };
        restoring(&directory).unwrap();
        let error = check(&own).unwrap_err().to_string();
        assert!(error.contains("restore was interrupted"), "{error}");
        restored(&directory, &own, &source).unwrap();
        check(&own).unwrap();
        let mut settled = own.clone();
        settle(&directory, &mut settled).unwrap();
        assert_ne!(settled.cluster, own.cluster);
        assert_eq!(super::claim(&directory, &settled).unwrap(), 7);
        assert!(check(&config(dir.path(), 1, "1=a:1,2=c:2")).is_err());
    }

    #[test]
    fn directory_without_start_count_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let own = config(dir.path(), 1, "1=a:1");
        claim(&own).unwrap();
        std::fs::create_dir(dir.path().join("log")).unwrap();
        assert_eq!(claim(&own).unwrap(), 2);
        let path = dir.path().join(FILE);
        let most = std::fs::read_to_string(&path).unwrap().replace(
            "\"incarnation\": 2",
            &format!("\"incarnation\": {}", u64::MAX),
        );
        std::fs::write(&path, most).unwrap();
        let error = claim(&own).unwrap_err();
        assert!(error.to_string().contains("cannot be counted"), "{error}");
        std::fs::remove_file(&path).unwrap();
        let error = claim(&own).unwrap_err();
        assert!(
            error.to_string().contains("but no identity.json"),
            "{error}"
        );
    }

    #[test]
    fn directory_is_closed_to_other_users() {
        let dir = tempfile::tempdir().unwrap();
        let mode = |dir: &Path| dir.metadata().unwrap().permissions().mode() & 0o777;
        let new = dir.path().join("parent/new");
        drop(lock(&new).unwrap());
        assert_eq!(mode(&new), 0o700);
        for (before, after) in [(0o755, 0o750), (0o777, 0o777), (0o770, 0o770)] {
            std::fs::set_permissions(&new, Permissions::from_mode(before)).unwrap();
            drop(lock(&new).unwrap());
            assert_eq!(mode(&new), after);
        }
    }

    #[test]
    fn directory_is_locked_by_one_process() {
        let dir = tempfile::tempdir().unwrap();
        let own = config(dir.path(), 1, "1=a:1");
        let held = lock(&own.settings.data).unwrap();
        let error = claim(&own).unwrap_err();
        assert!(error.to_string().contains("in use"), "{error}");
        drop(held);
        assert!(claim(&own).is_ok());
    }
}
