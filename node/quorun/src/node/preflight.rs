//! Checks of the settings against this host, with which every start and `serve --check` begin.
//!
//! They change nothing, and pass while the node runs.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, ensure};
use quorun_client::error::usage;
use quorun_sandbox::Labels;
use rustix::fs::{Access, access};
use tokio::net::TcpSocket;

use super::base::consensus_options;
use crate::config::Config;
use crate::config::access::secret_to_create;
use crate::identity;

/// Directories that a node writes within its data directory.
const DIRECTORIES: [&str; 4] = ["log", "ledger", "files", "artefacts"];
/// Maximum length of a file's name on Linux, in bytes.
const MAX_NAME: usize = 255;

/// Returns an error about the first setting with which the node cannot start here.
pub fn check(config: &Config) -> anyhow::Result<()> {
    let settings = &config.settings;
    super::exposure::check(config).map_err(|error| usage(&error))?;
    data_directory(&settings.data)?;
    if let Some(file) = secret_to_create(settings) {
        may_write_directory(file)
            .with_context(|| format!("--cluster-secret-create: {}", file.display()))?;
    }
    if let Some(file) = &settings.audit_log {
        may_write_file(file, &settings.data)
            .with_context(|| format!("--audit-log {}", file.display()))?;
        ensure!(
            !is_reserved(file, &settings.data)?,
            "--audit-log {}: the node keeps its own data under this name",
            file.display()
        );
    }

    for (option, address) in [("--peer", config.peer), ("--http", settings.http)] {
        may_listen(address).with_context(|| format!("{option}: cannot listen on {address}"))?;
    }
    ensure!(
        !overlap(config.peer, settings.http),
        "--http {} and --peer {} need different ports",
        settings.http,
        config.peer
    );

    let driver = quorun_sandbox::driver(settings.executor);
    (driver.examine)(&config.sandbox_options(Labels::default()))
        .with_context(|| format!("--executor {}", settings.executor.name()))?;
    // A member that has its place no longer uses --join.
    if settings.executor_only || identity::of_directory(&settings.data)?.is_none() {
        for url in &config.join.urls {
            config.join.client(url).context("--join")?;
        }
    }
    Ok(consensus_options(config).check()?)
}

fn data_directory(data: &Path) -> anyhow::Result<()> {
    let refusal = |path: &Path| {
        format!(
            "the data directory (--data): cannot write {}",
            path.display()
        )
    };
    may_write_directory(data).with_context(|| refusal(data))?;
    for directory in DIRECTORIES.map(|name| data.join(name)) {
        may_write_directory(&directory).with_context(|| refusal(&directory))?;
    }
    let lock = data.join(identity::LOCK);
    may_write_file(&lock, data).with_context(|| refusal(&lock))
}

/// Returns whether a path is that of one of the node's own directories.
fn is_reserved(path: &Path, data: &Path) -> io::Result<bool> {
    let path = std::path::absolute(path)?;
    let data = std::path::absolute(data)?;
    Ok(DIRECTORIES.iter().any(|name| path == data.join(name)))
}

/// Checks a directory, or else the one in which it would be created.
fn may_write_directory(directory: &Path) -> io::Result<()> {
    let directory = std::path::absolute(directory)?;
    if directory.iter().any(|name| name.len() > MAX_NAME) {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    let existing = directory
        .ancestors()
        .find(|path| path.symlink_metadata().is_ok());
    let existing = existing.unwrap_or(&directory);
    if !existing.metadata()?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    Ok(access(existing, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Checks a file that the node opens or creates after it has created the directory `data`.
fn may_write_file(file: &Path, data: &Path) -> io::Result<()> {
    let file = std::path::absolute(file)?;
    let data = std::path::absolute(data)?;
    let names_directory = file.as_os_str().as_encoded_bytes().ends_with(b"/");
    if names_directory || file.is_dir() || data.starts_with(&file) {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    if file.try_exists()? {
        return Ok(access(&file, Access::WRITE_OK)?);
    }

    let directory = file.parent().unwrap_or(&file);
    // The node would create the link's target. A circle of links has failed above.
    if let Ok(target) = file.read_link() {
        return may_write_file(&directory.join(target), &data);
    }
    if !data.starts_with(directory) {
        directory.metadata()?;
    }
    may_write_directory(directory)
}

fn may_listen(address: SocketAddr) -> io::Result<()> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Such a socket is in nobody's way as long as it does not listen.
    socket.set_reuseaddr(true)?;
    match socket.bind(address) {
        // The node itself may have it.
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(()),
        bound => bound,
    }
}

/// Returns whether only one of two addresses can have a listener.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let covers = |wide: SocketAddr, other: SocketAddr| {
        wide.ip().is_unspecified() && (wide.is_ipv6() || other.is_ipv4())
    };
    a.port() != 0 && a.port() == b.port() && (a.ip() == b.ip() || covers(a, b) || covers(b, a))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_that_cannot_be_created_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let data = path("data");
        for (link, target) in [("good", "new"), ("bad", "none/new"), ("circle", "circle")] {
            std::os::unix::fs::symlink(target, path(link)).unwrap();
        }

        for name in ["new", "good", "data/audit"] {
            may_write_file(&path(name), &data).unwrap();
            assert!(!is_reserved(&path(name), &data).unwrap());
        }
        for name in ["new/", "bad", "circle"] {
            assert!(may_write_file(&path(name), &data).is_err(), "{name}");
        }
        assert!(is_reserved(&path("data/log"), &data).unwrap());
        assert!(may_write_directory(&data.join("n".repeat(MAX_NAME + 1))).is_err());
    }
}
