//! Sandboxes whose warden is a child process: [native](crate::backends::native) ones, and those without isolation.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorun_warden::protocol::machine::MACHINE_OPTION;
use quorun_warden::protocol::native::{FOR_JOBS, FOR_SESSION, check_folder};
use quorun_warden::protocol::network::NETWORK_OPTION;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::backends::native::Native;
use crate::backends::trees;
use crate::types::{CreateError, SandboxHandle};
use crate::warden;
use crate::warden_client::Link;

/// Timeout for the start and for the end of a warden.
const WARDEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of retries to remove a folder that is still in use.
const BUSY_TRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// Creates wardens as child processes of this node.
#[derive(Debug)]
pub struct Processes {
    isolation: Isolation,
    folder: PathBuf,
    next: AtomicU64,
    /// Random number chosen at startup; see [`image_id`](Self::image_id).
    tag: u64,
}

#[derive(Debug)]
enum Isolation {
    /// The warden at this path starts by itself.
    None(PathBuf),
    Native(Box<Native>),
}

impl Processes {
    /// Writes the warden's program to the data folder and removes sandboxes of earlier runs.
    pub fn new(data_dir: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(data_dir)?;
        // The warden and its jobs run in other folders, so the paths must be absolute.
        let data_dir = data_dir.canonicalize()?;
        let program = warden::install(&data_dir)?;
        // Only one node at a time uses a data folder, and its wardens end with it. Any sandbox
        // found here is therefore left over.
        let folder = data_dir.join("sandboxes");
        remove_tree(&folder)?;
        Ok(Self::with(Isolation::None(program), folder))
    }

    pub fn native(native: Native) -> Self {
        let folder = native.sandboxes();
        Self::with(Isolation::Native(Box::new(native)), folder)
    }

    fn with(isolation: Isolation, folder: PathBuf) -> Self {
        Self {
            isolation,
            folder,
            next: AtomicU64::new(1),
            tag: RandomState::new().build_hasher().finish(),
        }
    }

    /// Returns what the sandboxes are made of, if they are native.
    pub fn as_native(&self) -> Option<&Native> {
        match &self.isolation {
            Isolation::None(_) => None,
            Isolation::Native(native) => Some(native),
        }
    }

    /// Checks that the folder of the sandboxes has room.
    pub fn check_folder(&self) -> Result<(), String> {
        if let Some(native) = self.as_native() {
            return native.check();
        }
        let data_dir = self.folder.parent().unwrap_or(&self.folder);
        check_folder(data_dir)
            .map_err(|_| "the data folder, which has the sandboxes, is full or gone".to_owned())
    }

    /// Returns an image id that is valid until the node restarts. The machine's own tools have no
    /// id, and may have changed by the next start.
    pub fn image_id(&self) -> String {
        format!("process-{:016x}", self.tag)
    }

    pub async fn create(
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
        self.check_folder().map_err(io::Error::other)?;
        tokio::fs::create_dir_all(folder.join("box")).await?;
        tokio::fs::create_dir_all(folder.join("tmp")).await?;
        let mut command = match &self.isolation {
            Isolation::None(program) => plain_command(program, folder, network, is_machine),
            Isolation::Native(native) if is_machine => native.command(FOR_SESSION, folder).into(),
            Isolation::Native(_) if network => {
                return Err(io::Error::other("the native executor has no network"));
            }
            Isolation::Native(native) => native.command(FOR_JOBS, folder).into(),
        };
        command
            .current_dir(folder)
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
        if matches!(self.isolation, Isolation::Native(_)) && !ready.contained {
            return Err(io::Error::other("the warden has no supervisor"));
        }
        Ok(SandboxHandle {
            id: number.to_string(),
            image_id: Some(self.image_id()),
            link,
            child: Some(child),
        })
    }

    pub async fn remove(&self, handle: SandboxHandle) {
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
        if let Isolation::Native(native) = &self.isolation {
            native.close();
        }
    }

    async fn remove_folder(&self, folder: &Path) {
        let path = folder.to_owned();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || remove_tree(&path)).await {
            tracing::warn!("removing {}: {error}", folder.display());
        }
    }
}

/// Returns the command of a warden without isolation.
fn plain_command(program: &Path, folder: &Path, network: bool, is_machine: bool) -> Command {
    let mut command = Command::new(program);
    if is_machine {
        command.arg(MACHINE_OPTION).arg(folder.join("box"));
    } else {
        command.arg("--box").arg(folder.join("box"));
        command.arg("--tmp").arg(folder.join("tmp"));
        command.args(network.then_some(NETWORK_OPTION));
    }
    command.env_clear();
    if let Some(path) = std::env::var_os("PATH") {
        command.env("PATH", path);
    }
    command
}

/// Removes a folder, in which programs can create files until their warden has killed them.
fn remove_tree(folder: &Path) -> io::Result<()> {
    let mut tries = 0;
    loop {
        match trees::remove(folder) {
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
