//! Native sandboxes: wardens that run as child processes under a supervisor, which confines their
//! programs. `sandbox/warden/src/supervisor` explains the guards.

mod folder;
mod inherited;
mod supplies;

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorun_languages::Family;
use quorun_warden::protocol::native::{FOR_JOBS, PROVE, check_folder};
use rustix::event::{PollFd, PollFlags, Timespec};

use self::folder::OwnFolder;
pub use self::inherited::low_limits;
pub(crate) use self::inherited::{Crash, find_cause};
use self::supplies::Supplies;
use crate::backends::toolchains::Toolchains;
use crate::backends::warden;
use crate::options::Options;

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
    /// Path of the node's folder.
    path: PathBuf,
    program: PathBuf,
    /// `None` in the standard image, which has these things itself.
    supplies: Option<Supplies>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    folder: OwnFolder,
    /// Number of times that the folder was found damaged.
    repairs: u64,
    is_closed: bool,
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
        let toolchains = Toolchains::find(options)?;
        let mut supplies = None;
        if !has_hooks() {
            let own = supplies.insert(Supplies::new(folder.path.join("warden/own"), &toolchains));
            own.install().map_err(unusable)?;
        }
        let native = Self {
            toolchains,
            path: folder.path.clone(),
            program,
            supplies,
            state: Mutex::new(State {
                folder,
                repairs: 0,
                is_closed: false,
            }),
        };

        let mut command = native.command(PROVE, &native.path.join("proof"));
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
        self.path.join("s")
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
        if let Some(supplies) = &self.supplies {
            command.envs(supplies.variables(role == FOR_JOBS));
        }
        command
    }

    /// Prepares what the tools of a family would otherwise prepare in each job.
    pub(crate) async fn fill_caches(&self, family: Family) {
        if let Some(supplies) = &self.supplies {
            supplies.fill_caches(family).await;
        }
    }

    /// Checks that the node's folder has room, and makes it again if it was removed.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut state = self.state();
        if state.is_closed {
            return Err("the node is shutting down".to_owned());
        }
        let has_folder = state.folder.is_intact();
        let is_complete = has_folder
            && warden::is_installed(&self.program)
            && self.supplies.as_ref().is_none_or(Supplies::is_installed);
        if is_complete {
            return check_folder(&self.path);
        }

        state.repairs += 1;
        let failed = |error: io::Error| {
            let path = self.path.display();
            format!(
                "the node's folder in TMPDIR is gone, and cannot be made again: {path}: {error}"
            )
        };
        if !has_folder {
            state.folder.restore().map_err(failed)?;
        }
        check_folder(&self.path)?;
        warden::install(&self.path.join("warden")).map_err(failed)?;
        if let Some(supplies) = &self.supplies {
            supplies.install().map_err(failed)?;
            supplies.refill_caches();
        }
        tracing::warn!(folder = %self.path.display(), "the node's folder in TMPDIR was removed, and is made again");
        Ok(())
    }

    /// Returns a number that grows whenever the folder was removed, with the sandboxes in it.
    pub(crate) fn repairs(&self) -> u64 {
        self.state().repairs
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the node's folder. No sandbox can be made afterwards.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        state.folder.remove();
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
