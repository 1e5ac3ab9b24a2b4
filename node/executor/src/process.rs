//! Sandboxes without isolation: the warden runs as a child process.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorun_warden::protocol::machine::{KERNEL_MARK, MACHINE_OPTION};
use quorun_warden::protocol::network::NETWORK_OPTION;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::backend_types::{CreateError, SandboxHandle};
use crate::warden_client::Link;
use crate::{kernel, warden};

/// Timeout for the start and for the end of a warden.
const WARDEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of retries to start the warden while its file is busy. The file has just been
/// written, and when another thread forks, the child briefly holds a copy of the descriptor that
/// wrote it. Until that copy is closed, the kernel reports "text file busy". The same
/// bound applies to removing a folder that is still in use.
const BUSY_TRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// Creates wardens as child processes of this node.
#[derive(Debug)]
pub(crate) struct Processes {
    program: PathBuf,
    folder: PathBuf,
    next: AtomicU64,
    /// Random number chosen at startup; see [`image_id`](Self::image_id).
    tag: u64,
}

impl Processes {
    /// Writes the warden's program to the data folder and removes sandboxes of earlier runs.
    pub(crate) fn new(data_dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(data_dir)?;
        // The warden and its jobs run in other folders, so the paths must be absolute.
        let data_dir = data_dir.canonicalize()?;
        let program = data_dir.join(format!("quorun-warden-{}", *warden::HASH));
        if std::fs::read(&program).ok().as_deref() != Some(*warden::PROGRAM) {
            let unfinished = program.with_extension(format!("new-{}", std::process::id()));
            let mut file = std::fs::File::create(&unfinished)?;
            file.write_all(*warden::PROGRAM)?;
            file.set_permissions(std::fs::Permissions::from_mode(0o755))?;
            // Synced before the rename, so that a file with the final name is complete even after a
            // power failure.
            file.sync_all()?;
            drop(file);
            std::fs::rename(&unfinished, &program)?;
        }
        std::fs::create_dir_all(data_dir.join(KERNEL_MARK))?;
        kernel::beside_warden()
            .try_for_each(|(name, source)| std::fs::write(data_dir.join(name), source))?;
        // Only one node at a time uses a data folder, and its wardens end with it. Any sandbox
        // found here is therefore left over.
        let folder = data_dir.join("sandboxes");
        remove_tree(&folder)?;
        Ok(Self {
            program,
            folder,
            next: AtomicU64::new(1),
            tag: RandomState::new().build_hasher().finish(),
        })
    }

    /// Returns an image id that is valid until the node restarts. The machine's own tools have no
    /// id, and may have changed by the next start.
    pub(crate) fn image_id(&self) -> String {
        format!("process-{:016x}", self.tag)
    }

    pub(crate) async fn create(
        &self,
        network: bool,
        is_machine: bool,
    ) -> Result<SandboxHandle, CreateError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let folder = self.folder.join(number.to_string());
        self.create_in(&folder, number, network, is_machine)
            .await
            .map_err(|error| CreateError::Other(format!("{}: {error}", folder.display())))
    }

    async fn create_in(
        &self,
        folder: &Path,
        number: u64,
        network: bool,
        is_machine: bool,
    ) -> io::Result<SandboxHandle> {
        let (work, tmp) = (folder.join("box"), folder.join("tmp"));
        tokio::fs::create_dir_all(&work).await?;
        tokio::fs::create_dir_all(&tmp).await?;
        let mut command = Command::new(&self.program);
        match is_machine {
            true => command.arg(MACHINE_OPTION).arg(&work),
            false => command
                .arg("--box")
                .arg(&work)
                .arg("--tmp")
                .arg(&tmp)
                .args(network.then_some(NETWORK_OPTION)),
        };
        command
            .current_dir(folder)
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        if let Some(path) = std::env::var_os("PATH") {
            command.env("PATH", path);
        }
        let mut tries = 0;
        let mut child = loop {
            match command.spawn() {
                Err(error)
                    if error.kind() == io::ErrorKind::ExecutableFileBusy && tries < BUSY_TRIES =>
                {
                    tries += 1;
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                result => break result?,
            }
        };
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
        link.ready(WARDEN_TIMEOUT).await.map_err(io::Error::other)?;
        Ok(SandboxHandle {
            id: number.to_string(),
            image_id: Some(self.image_id()),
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
        self.remove_folder(&self.folder.join(&id)).await;
    }

    pub(crate) async fn remove_all(&self) {
        self.remove_folder(&self.folder).await;
    }

    async fn remove_folder(&self, folder: &Path) {
        let path = folder.to_owned();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || remove_tree(&path)).await {
            tracing::warn!("removing {}: {error}", folder.display());
        }
    }
}

/// Removes a folder, in which programs can create files until their warden has killed them.
fn remove_tree(folder: &Path) -> io::Result<()> {
    let mut tries = 0;
    loop {
        match std::fs::remove_dir_all(folder) {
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
