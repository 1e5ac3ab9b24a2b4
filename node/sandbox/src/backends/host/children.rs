//! Wardens that run as child processes of the node, each in a directory of its own.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::trees;
use crate::types::{CreateError, Image, Presence, SandboxHandle};
use crate::warden;
use crate::warden_client::Link;

/// Timeout for the start and for the end of a warden.
const WARDEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of retries to remove a directory that is still in use.
const BUSY_TRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The wardens of a node.
#[derive(Debug)]
pub(crate) struct Children {
    directory: PathBuf,
    /// True if each warden must report that a supervisor confines it.
    are_confined: bool,
    /// Stands for the ID of an image until the node restarts. The host's own tools have no ID, and may
    /// have changed by the next start.
    image_id: String,
    next: AtomicU64,
}

impl Children {
    pub(crate) fn new(directory: PathBuf, are_confined: bool) -> Self {
        let tag = RandomState::new().build_hasher().finish();
        Self {
            directory,
            are_confined,
            image_id: format!("process-{tag:016x}"),
            next: AtomicU64::new(1),
        }
    }

    /// Returns the presence of a language whose tools the host has.
    pub(crate) fn present(&self) -> Presence {
        Presence::Present(Image {
            id: self.image_id.clone(),
            ..Image::default()
        })
    }

    /// Starts a warden with the command that `prepare` returns for its directory.
    pub(crate) async fn create(
        &self,
        prepare: impl FnOnce(&Path) -> Result<Command, String>,
    ) -> Result<SandboxHandle, CreateError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let directory = self.directory.join(number.to_string());
        let failed =
            |reason: String| CreateError::Other(format!("{}: {reason}", directory.display()));

        let command = prepare(&directory).map_err(failed)?;
        let started = self.start(command, &directory, number).await;
        started.map_err(|error| failed(error.to_string()))
    }

    async fn start(
        &self,
        mut command: Command,
        directory: &Path,
        number: u64,
    ) -> io::Result<SandboxHandle> {
        tokio::fs::create_dir_all(directory.join("box")).await?;
        tokio::fs::create_dir_all(directory.join("tmp")).await?;
        command
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let mut child = warden::spawn(|| command.spawn())?;

        let missing = || io::Error::other("a pipe of the warden is missing");
        let stdin = child.stdin.take().ok_or_else(missing)?;
        let stdout = child.stdout.take().ok_or_else(missing)?;
        let stderr = child.stderr.take().ok_or_else(missing)?;
        tokio::spawn(async move {
            let mut lines = BufReader::new(stderr).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                tracing::debug!(sandbox = number, "{line}");
            }
        });

        let mut link = Link::new(stdout, stdin);
        let ready = link.ready(WARDEN_TIMEOUT).await.map_err(io::Error::other)?;
        if self.are_confined && !ready.contained {
            return Err(io::Error::other("the warden has no supervisor"));
        }
        Ok(SandboxHandle {
            id: number.to_string(),
            image_id: Some(self.image_id.clone()),
            link,
            child: Some(child),
        })
    }

    pub(crate) async fn remove(&self, handle: SandboxHandle) {
        let SandboxHandle {
            id, link, child, ..
        } = handle;
        // Closing stdin tells the warden to kill its job and exit. Killing the warden itself would
        // leave the job's processes running.
        drop(link);
        if let Some(mut child) = child
            && tokio::time::timeout(WARDEN_TIMEOUT, child.wait())
                .await
                .is_err()
        {
            tracing::warn!(sandbox = id, "the warden does not end by itself");
            let _ = child.kill().await;
        }
        self.remove_directory(&self.directory.join(&id)).await;
    }

    pub(crate) async fn remove_all(&self) {
        self.remove_directory(&self.directory).await;
    }

    async fn remove_directory(&self, directory: &Path) {
        let path = directory.to_owned();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || remove_tree(&path)).await {
            tracing::warn!("removing {}: {error}", directory.display());
        }
    }
}

/// Removes a directory, in which programs can create files until their warden has killed them.
pub(crate) fn remove_tree(directory: &Path) -> io::Result<()> {
    let mut tries = 0;
    loop {
        match trees::remove(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error)
                if error.kind() == io::ErrorKind::DirectoryNotEmpty && tries < BUSY_TRIES =>
            {
                tries += 1;
                std::thread::sleep(BUSY_PAUSE);
            }
            result => return result,
        }
    }
}
