//! Native sandboxes: wardens that run as child processes under a supervisor, which confines their
//! programs. `sandbox/warden/src/supervisor` explains the guards.

mod directory;
mod interface;
mod supplies;
mod toolchains;

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorun_warden::protocol::native::{
    FOR_JOBS, FOR_SESSION, Isolation, PROVE, WARDEN_DIRECTORY, check_directory,
};
use rustix::event::{PollFd, PollFlags, Timespec};

use self::directory::OwnDirectory;
pub(super) use self::interface::DRIVER;
use self::supplies::Supplies;
use self::toolchains::Toolchains;
use super::host::children::Children;
use super::host::trees;
use crate::backend::FullTemporary;
use crate::options::Options;
use crate::warden;

/// Directory in which the standard image has the hooks of its interpreters.
const HOOKS: &str = "/usr/local/lib/quorun/zygote";
/// Variable with which tests use an older version of Landlock than the kernel's, or with 0 none.
const LANDLOCK_VARIABLE: &str = "QUORUN_TEST_LANDLOCK";
/// Name of the directory of the [`Supplies`], beside the warden.
const SUPPLIES: &str = "own";
const PROOF_TIMEOUT: Duration = Duration::from_secs(60);

/// Result of a proof in which all guards have held.
#[derive(Clone, Debug)]
struct Proof {
    /// Version of Landlock in use.
    landlock: u32,
    /// The isolation whose guards have held.
    isolation: Isolation,
    /// Why namespaces are not used, if they were tried.
    obstacle: Option<String>,
}

/// Returns whether the node runs in the standard image, whose interpreters have hooks for templates.
fn has_hooks() -> bool {
    Path::new(HOOKS).is_dir()
}

/// The toolchains and the directory of a node whose guards are proven.
#[derive(Debug)]
struct Native {
    toolchains: Toolchains,
    isolation: Isolation,
    /// Path of the node's directory.
    path: PathBuf,
    program: PathBuf,
    /// `None` in the standard image, which has these things itself.
    supplies: Option<Supplies>,
    children: Children,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    directory: OwnDirectory,
    /// Number of times that the directory was found damaged.
    repairs: u64,
    is_closed: bool,
}

impl Native {
    fn new(options: &Options) -> io::Result<(Self, Proof)> {
        let parent = std::env::temp_dir();
        let directory = OwnDirectory::create(&parent).map_err(unusable)?;
        let program = warden::install(&directory.path.join("warden")).map_err(unusable)?;
        let toolchains = Toolchains::find(options).map_err(io::Error::other)?;
        let mut supplies = None;
        if !has_hooks() {
            let own = supplies.insert(Supplies::new(
                directory.path.join("warden").join(SUPPLIES),
                &toolchains,
            ));
            own.install().map_err(unusable)?;
        }
        // The programs of a node that is root have another user.
        trees::open_to_all(&directory.path.join("warden")).map_err(unusable)?;
        let mut native = Self {
            toolchains,
            isolation: options.native_isolation.unwrap_or(Isolation::Namespaces),
            path: directory.path.clone(),
            program,
            supplies,
            // Not in the data directory: build tools look for their settings in all directories above their own.
            children: Children::new(directory.path.join("s"), true),
            state: Mutex::new(State {
                directory,
                repairs: 0,
                is_closed: false,
            }),
        };

        let room_before = check_directory(&parent);
        let mut proved = native.prove();
        let mut obstacle = None;
        if let (Err(error), None) = (&proved, options.native_isolation) {
            obstacle = Some(error.to_string());
            native.isolation = Isolation::Landlock;
            proved = native.prove();
        }
        // On a full disk, a failed proof says nothing about the host. Room can come or go meanwhile.
        if proved.is_err() || obstacle.is_some() {
            room_before
                .and_then(|()| check_directory(&parent))
                .map_err(FullTemporary::error)?;
        }
        let proof = Proof {
            landlock: proved?,
            isolation: native.isolation,
            obstacle,
        };
        Ok((native, proof))
    }

    /// Tries the guards of its isolation. Returns the version of Landlock.
    fn prove(&self) -> io::Result<u32> {
        let printed = self.try_role(PROVE)?;
        if self.isolation == Isolation::Namespaces {
            // A session has other mounts. Its warden ends at once, because it gets no input.
            self.try_role(FOR_SESSION)?;
        }
        let version = String::from_utf8_lossy(&printed).trim().parse();
        version.map_err(io::Error::other)
    }

    /// Runs a supervisor to its end, and returns what it has printed.
    fn try_role(&self, role: &str) -> io::Result<Vec<u8>> {
        let directory = self.path.join(format!("{}{role}", self.isolation.name()));
        let mut command = self.command(role, &directory);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let proof = warden::spawn(|| command.spawn());
        finish_proof(proof.map_err(unusable)?)
    }

    /// Returns the command of a supervisor.
    fn command(&self, role: &str, directory: &Path) -> Command {
        let newest = std::env::var(LANDLOCK_VARIABLE).unwrap_or_else(|_| i32::MAX.to_string());
        let mut command = Command::new(&self.program);
        command
            .arg(role)
            .arg(directory)
            .arg(self.isolation.name())
            .arg(newest)
            .args(&self.toolchains.readable)
            .env_clear()
            .env("PATH", &self.toolchains.path)
            .envs(self.toolchains.variables.iter().cloned());
        if let Some(supplies) = &self.supplies {
            let seen_at = match self.isolation {
                Isolation::Namespaces => PathBuf::from(WARDEN_DIRECTORY),
                Isolation::Landlock => self.path.join("warden"),
            };
            command.envs(supplies.variables(&seen_at.join(SUPPLIES), role == FOR_JOBS));
        }
        command
    }

    /// Checks that the node's directory has room, and makes it again if it was removed.
    fn repair_directory(&self) -> Result<(), String> {
        let mut state = self.state();
        if state.is_closed {
            return Err("the node is shutting down".to_owned());
        }
        let has_directory = state.directory.is_intact();
        let is_complete = has_directory
            && warden::is_installed(&self.program)
            && self.supplies.as_ref().is_none_or(Supplies::is_installed);
        if is_complete {
            return check_directory(&self.path);
        }

        state.repairs += 1;
        let failed = |error: io::Error| {
            let path = self.path.display();
            format!(
                "the node's directory in TMPDIR is gone, and cannot be made again: {path}: {error}"
            )
        };
        if !has_directory {
            state.directory.restore().map_err(failed)?;
        }
        check_directory(&self.path)?;
        warden::install(&self.path.join("warden")).map_err(failed)?;
        if let Some(supplies) = &self.supplies {
            supplies.install().map_err(failed)?;
            supplies.refill_caches();
        }
        trees::open_to_all(&self.path.join("warden")).map_err(failed)?;
        tracing::warn!(directory = %self.path.display(), "the node's directory in TMPDIR was removed, and is made again");
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the node's directory. No sandbox can be made afterwards.
    fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        state.directory.remove();
    }
}

fn unusable(error: io::Error) -> io::Error {
    if let io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded = error.kind() {
        return FullTemporary::error(error);
    }
    io::Error::other(format!(
        "sandboxes cannot be made in {}: {error}. Set TMPDIR to a writable directory that is not mounted with noexec",
        std::env::temp_dir().display()
    ))
}

/// Waits for the end of the proof, which prints only a few lines. Returns its stdout.
fn finish_proof(mut proof: Child) -> io::Result<Vec<u8>> {
    drop(proof.stdin.take());
    let mut stderr = proof.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let timeout = Timespec::try_from(PROOF_TIMEOUT).map_err(io::Error::other)?;
    let mut closed = [PollFd::new(&stderr, PollFlags::HUP)];
    if rustix::io::retry_on_intr(|| rustix::event::poll(&mut closed, Some(&timeout)))? == 0 {
        proof.kill()?;
        return Err(io::Error::other(format!(
            "the proof of the guards has not ended within {PROOF_TIMEOUT:?}"
        )));
    }

    let mut cause = String::new();
    stderr.read_to_string(&mut cause)?;
    let output = proof.wait_with_output()?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    if cause.is_empty() {
        cause = format!("the proof of the guards has ended with {}", output.status);
    }
    Err(io::Error::other(cause.trim()))
}
