//! Native sandboxes: wardens that run as child processes under a supervisor, which confines their
//! programs. `sandbox/warden/src/supervisor` explains the guards.

use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quorun_warden::protocol::native::PROVE;
use rustix::event::{PollFd, PollFlags, Timespec};

use crate::backends::toolchains::Toolchains;
use crate::backends::warden;
use crate::options::Options;

/// Beginning of the name of each node's folder in the directory for temporary files.
const PREFIX: &str = "quorun-native-";
/// Folder in which the standard image has the hooks of its interpreters.
const HOOKS: &str = "/usr/local/lib/quorun/zygote";
/// Variable with which tests use an older version of Landlock than the kernel's, or with 0 none.
const LANDLOCK_VARIABLE: &str = "QUORUN_TEST_LANDLOCK";
const PROOF_TIMEOUT: Duration = Duration::from_secs(60);

/// Result of a trial in which all guards have held.
#[derive(Clone, Copy, Debug)]
pub struct Proof {
    /// Version of Landlock in use.
    pub landlock: u32,
}

/// Tries each guard, as a node does when it starts.
///
/// # Errors
/// Returns the guard that this machine lacks, with the remedy.
pub fn prove_guards(options: &Options) -> Result<Proof, String> {
    Native::new(options).map(|(_, proof)| proof)
}

/// Returns whether the node runs in the standard image, whose interpreters can start ahead.
pub(crate) fn has_hooks() -> bool {
    Path::new(HOOKS).is_dir()
}

/// The toolchains and the folder of a node whose guards are proven.
#[derive(Debug)]
pub(crate) struct Native {
    pub(crate) toolchains: Toolchains,
    folder: OwnFolder,
    program: PathBuf,
}

impl Native {
    pub(crate) fn new(options: &Options) -> Result<(Self, Proof), String> {
        let parent = std::env::temp_dir();
        let unusable = |error: io::Error| {
            format!(
                "sandboxes cannot be made in {}: {error}. Set TMPDIR to a writable directory that is not mounted with noexec",
                parent.display()
            )
        };
        let folder = OwnFolder::create(&parent).map_err(unusable)?;
        let program = warden::install(&folder.path.join("warden")).map_err(unusable)?;
        let native = Self {
            toolchains: Toolchains::find(options)?,
            folder,
            program,
        };

        let mut command = native.command(PROVE, &native.folder.path.join("proof"));
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let trial = warden::spawn(|| command.spawn()).map_err(unusable)?;
        let proof = read_proof(trial).map_err(|error| error.to_string())?;
        Ok((native, proof))
    }

    /// Returns the folder for the sandboxes. It is not in the data folder, because build tools look for
    /// their settings in all folders above their own, and that can be a project's.
    pub(crate) fn sandboxes(&self) -> PathBuf {
        self.folder.path.join("s")
    }

    /// Returns the command of a supervisor.
    pub(crate) fn command(&self, role: &str, folder: &Path) -> Command {
        let newest = std::env::var(LANDLOCK_VARIABLE).unwrap_or_else(|_| i32::MAX.to_string());
        let mut command = Command::new(&self.program);
        command
            .arg(role)
            .arg(folder)
            .arg(newest)
            .args(self.program.parent())
            .args(&self.toolchains.readable)
            .env_clear()
            .env("PATH", &self.toolchains.path)
            .envs(self.toolchains.variables.iter().cloned());
        if !has_hooks() {
            // The search for leaks needs `ptrace`, and fails a correct program. The image turns it off itself.
            command.env("LSAN_OPTIONS", "detect_leaks=0");
        }
        command
    }

    /// Removes the node's folder. No sandbox can be made afterwards.
    pub(crate) fn close(&self) {
        self.folder.remove();
    }
}

/// Waits for the end of the trial, which prints only a few lines.
fn read_proof(mut trial: Child) -> io::Result<Proof> {
    let mut stderr = trial.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let timeout = Timespec::try_from(PROOF_TIMEOUT).map_err(io::Error::other)?;
    let mut closed = [PollFd::new(&stderr, PollFlags::HUP)];
    if rustix::io::retry_on_intr(|| rustix::event::poll(&mut closed, Some(&timeout)))? == 0 {
        trial.kill()?;
        return Err(io::Error::other(format!(
            "the trial of the guards has not ended within {PROOF_TIMEOUT:?}"
        )));
    }

    let mut cause = String::new();
    stderr.read_to_string(&mut cause)?;
    let output = trial.wait_with_output()?;
    match String::from_utf8_lossy(&output.stdout).trim().parse() {
        Ok(landlock) if output.status.success() => Ok(Proof { landlock }),
        _ if cause.is_empty() => Err(io::Error::other(format!(
            "the trial of the guards has ended with {}",
            output.status
        ))),
        _ => Err(io::Error::other(cause.trim())),
    }
}

/// A private folder. Its lock tells other nodes and `systemd-tmpfiles` that it is in use.
#[derive(Debug)]
struct OwnFolder {
    path: PathBuf,
    _lock: File,
}

impl OwnFolder {
    fn create(parent: &Path) -> io::Result<Self> {
        let parent = parent.canonicalize()?;
        remove_abandoned(&parent);

        // It gets its name only once it is locked. The name is short, as paths of sockets must be.
        let name = format!("{PREFIX}{:08x}", RandomState::new().hash_one(()) as u32);
        let unlocked = parent.join(format!(".{name}"));
        DirBuilder::new().mode(0o700).create(&unlocked)?;
        let lock = File::open(&unlocked)?;
        lock.try_lock()?;
        let path = parent.join(name);
        fs::rename(&unlocked, &path)?;
        Ok(Self { path, _lock: lock })
    }

    fn remove(&self) {
        // The next node tries again.
        let _ = fs::remove_dir_all(&self.path);
    }
}

impl Drop for OwnFolder {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Removes the folders of this user's nodes that were killed.
fn remove_abandoned(parent: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if number.is_some_and(|number| number.len() == 8 && u32::from_str_radix(number, 16).is_ok())
            && entry
                .metadata()
                .is_ok_and(|found| found.is_dir() && found.uid() == user)
            && File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_ok())
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::debug!("removing {}: {error}", entry.path().display());
        }
    }
}
