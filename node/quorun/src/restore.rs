//! The command `quorun restore`.

mod files;

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use humantime::Rfc3339Timestamp;
use quorun_cli::{eprintln, println};
use quorun_client::error::usage;
use quorun_engine::limits::LONGEST_S;
use quorun_ledger::view::Expired;
use quorun_model::NodeId;
use quorun_storage::{RestoreTarget, Restored, Source};

use self::files::FileSource;
use crate::config::Config;
use crate::identity::{self, DataDirectory};
use crate::node::exposure;
use crate::settings::Settings;

/// Create a node's data directory for a new cluster, from a backup or from the data directory of a
/// stopped node.
///
/// Run it once for each node of --peers, with the same SOURCE, --peers and --cluster, and then
/// start the nodes with these options. The new cluster has all jobs and results, the queue,
/// idempotency keys, callbacks, languages, problems, stored files and settings. Jobs that were
/// running are queued again.
///
/// If most nodes of a cluster are permanently lost, use the data directory of a remaining node as
/// SOURCE. It is not changed.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// Backup file from `quorun cluster backup`, - for standard input, or data directory of a stopped
    /// node
    source: PathBuf,
    /// Data directory to create; it must be empty or missing [default: ./data]
    #[arg(long, env = "QUORUN_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// This node's ID in --peers
    #[arg(long, env = "QUORUN_ID", value_name = "N")]
    id: Option<NodeId>,
    /// All nodes of the new cluster: 1=host:7000,2=host:7000,3=host:7000
    #[arg(long, env = "QUORUN_PEERS", value_name = "LIST")]
    peers: Option<String>,
    /// Name of the new cluster [default: quorun]
    #[arg(long, env = "QUORUN_CLUSTER", value_name = "NAME")]
    cluster: Option<String>,
    /// Keep finished jobs, sessions and stored files for at least S seconds after the backup was
    /// made; use the same value for every node. A backup of version 0.2.0 or earlier needs it if
    /// some of them have expired since; 0 lets them go
    #[arg(long, value_name = "S", value_parser = clap::value_parser!(u64).range(..=LONGEST_S))]
    retention_s: Option<u64>,
    /// Restore what is readable from a damaged SOURCE, and list what is lost. Also passes a log entry
    /// that stops every node
    #[arg(long)]
    salvage: bool,
    /// Configuration file of the node, as for quorun serve
    #[arg(long, env = "QUORUN_CONFIG", value_name = "FILE.toml")]
    config: Option<PathBuf>,
}

/// Creates the data directory. On an error nothing is changed.
pub async fn restore(args: RestoreArgs) -> anyhow::Result<ExitCode> {
    let config = Settings::of_file(args.config.as_deref())
        .and_then(|settings| {
            Config::new(Settings {
                id: args.id.or(settings.id),
                peers: args.peers.or(settings.peers),
                cluster: args.cluster.or(settings.cluster),
                data: args.data.unwrap_or(settings.data),
                ..settings
            })
        })
        .map_err(|error| usage(&error))?;
    let displayed = args.source.display().to_string();
    let (source, _stopped) = open(&args.source).map_err(|error| usage(&error))?;
    let new_directory =
        NewDirectory::begin(&config.settings.data).map_err(|error| usage(&error))?;
    let target = RestoreTarget {
        id: config.id,
        cluster: config.cluster,
        members: config.members.clone(),
        data_dir: config.settings.data.clone(),
        retention: Duration::from_secs(args.retention_s.unwrap_or(0)),
        salvage: args.salvage,
    };
    let explain = |error| refused(&displayed, error, args.salvage);
    let (source, stored_files) = match source {
        Source::Backup(backup) => {
            let (ledger, files) = files::open(backup).map_err(explain)?;
            (Source::Backup(ledger), files)
        }
        Source::Directory { ref path, .. } => {
            let files = FileSource::Directory(path.join("files"));
            (source, files)
        }
    };
    let restored = quorun_storage::restore(source, target)
        .await
        .map_err(explain)?;
    let has_expired = restored.expired != Expired::default();
    if has_expired && args.retention_s.is_none() {
        let advice = expiry_advice(&restored);
        return Err(usage(&anyhow!(
            "{advice}; to let them go, pass --retention-s 0"
        )));
    }
    let directory = config.settings.data.join("files");
    let files = files::restore(stored_files, &directory, &restored.files, args.salvage)
        .await
        .map_err(explain)?;
    identity::restored(&new_directory.directory, &config, &restored)?;
    if restored.has_had_tokens {
        exposure::note_tokens(&config.settings.data)?;
    }
    new_directory.keep();
    for loss in &restored.losses {
        println!("lost: {loss}");
    }
    println!("{}", summary(&config, &restored, files));
    if has_expired {
        eprintln!("quorun: {}", expiry_advice(&restored));
    }
    Ok(ExitCode::SUCCESS)
}

fn expiry_advice(restored: &Restored) -> String {
    const DAY_S: u64 = 86_400;
    let Expired {
        jobs,
        sessions,
        files,
    } = restored.expired;
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    // Whole days, so that all nodes print the same value.
    let days = now.as_secs().saturating_sub(restored.time_ms / 1000) / DAY_S + 2;
    format!(
        "{jobs} finished jobs, {sessions} sessions and {files} stored files are over their retention, and go seconds after the start. To keep them for at least another day, restore every node into an empty directory with --retention-s {}, which counts from {}",
        days * DAY_S,
        time(restored)
    )
}

fn time(restored: &Restored) -> Rfc3339Timestamp {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(restored.time_ms);
    humantime::format_rfc3339_seconds(time)
}

fn summary(config: &Config, restored: &Restored, files: usize) -> String {
    let Restored {
        entries,
        term,
        finished,
        unfinished,
        ..
    } = restored;
    let tokens = match restored.has_had_tokens {
        true => ", and with --tokens",
        false => "",
    };
    format!(
        "{}: node {} of a new cluster, with {finished} finished jobs, {unfinished} in the queue and {files} stored files, as of {} (entry {entries} of term {term}); start it with the same --id, --peers and --cluster{tokens}",
        config.settings.data.display(),
        config.id,
        time(restored)
    )
}

fn refused(source: &str, error: io::Error, is_salvage: bool) -> anyhow::Error {
    let kind = error.kind();
    let error = anyhow::Error::new(error).context(format!("restore from {source}"));
    match kind {
        io::ErrorKind::Unsupported => error.context("a newer version of Quorun is needed"),
        io::ErrorKind::PermissionDenied | io::ErrorKind::StorageFull => error,
        _ if is_salvage => error,
        _ => anyhow!("{error:#}; if the source is damaged, --salvage restores what is readable"),
    }
}

/// Opens the source of a restore. A data directory is locked until the second value is dropped, so
/// that its node cannot start.
fn open(source: &Path) -> anyhow::Result<(Source, Option<File>)> {
    if source.as_os_str() == "-" {
        return Ok((Source::Backup(Box::new(io::stdin())), None));
    }
    let displayed = source.display();
    let file = File::open(source).with_context(|| displayed.to_string())?;
    let found = file.metadata().with_context(|| displayed.to_string())?;
    if !found.is_dir() {
        let backup = BufReader::with_capacity(1 << 20, file);
        return Ok((Source::Backup(Box::new(backup)), None));
    }
    let place = identity::of_directory(source)?.with_context(|| {
        format!("{displayed} is not the data directory of a node: it has no identity.json")
    })?;
    let lock = match File::open(source.join(identity::LOCK)) {
        Ok(lock) => Some(lock),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error).with_context(|| displayed.to_string()),
    };
    if lock.as_ref().is_some_and(|lock| lock.try_lock().is_err()) {
        bail!("{displayed} is in use by a node that runs; stop it, or use quorun cluster backup");
    }
    let directory = Source::Directory {
        path: source.to_owned(),
        cluster: place.cluster,
        node: place.id,
    };
    Ok((directory, lock))
}

/// A new data directory. It is emptied when dropped, unless [`keep`](Self::keep) was called.
struct NewDirectory {
    directory: DataDirectory,
    path: PathBuf,
    existed: bool,
    kept: bool,
}

impl NewDirectory {
    fn begin(path: &Path) -> anyhow::Result<Self> {
        let existed = path.exists();
        let displayed = path.display();
        if existed {
            let found = contents(path).with_context(|| displayed.to_string())?;
            ensure!(
                found.is_empty() || identity::is_incomplete(path),
                "the data directory {displayed} is not empty; restore into an empty one (--data)"
            );
        }
        let new = Self {
            directory: identity::lock(path)?,
            path: path.to_owned(),
            existed,
            kept: false,
        };
        // What an interrupted restore has left.
        new.empty().with_context(|| displayed.to_string())?;
        identity::restoring(&new.directory)?;
        Ok(new)
    }

    fn keep(mut self) {
        self.kept = true;
    }

    fn empty(&self) -> io::Result<()> {
        for found in contents(&self.path)? {
            if found.is_dir() {
                fs::remove_dir_all(found)?;
            } else {
                fs::remove_file(found)?;
            }
        }
        Ok(())
    }

    fn clear(&self) -> io::Result<()> {
        self.empty()?;
        fs::remove_file(self.path.join(identity::LOCK))?;
        if self.existed {
            return Ok(());
        }
        fs::remove_dir(&self.path)
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        if !self.kept
            && let Err(error) = self.clear()
        {
            let path = self.path.display();
            eprintln!("quorun: {path} has to be emptied by hand: {error}");
        }
    }
}

/// Returns the content of a directory, except for an unused lock file and `lost+found`.
fn contents(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?;
    let mut found = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    found.retain(|path| !path.ends_with(identity::LOCK) && !path.ends_with("lost+found"));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_restore_is_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        let new = NewDirectory::begin(&path).unwrap();
        fs::write(path.join("log"), "incomplete").unwrap();
        // A killed process leaves the directory as it is.
        new.keep();
        let error = identity::of_directory(&path).unwrap_err().to_string();
        assert!(error.contains("restore was interrupted"), "{error}");

        let again = NewDirectory::begin(&path).unwrap();
        assert!(!path.join("log").exists());
        drop(again);
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0);

        fs::write(path.join("file"), "of somebody").unwrap();
        let error = NewDirectory::begin(&path).err().unwrap().to_string();
        assert!(error.contains("not empty"), "{error}");
    }
}
