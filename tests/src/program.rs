//! The program under test.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The program that cargo has built together with the running test.
static BUILT: OnceLock<PathBuf> = OnceLock::new();

/// Names the program that cargo has built for this test, which then starts no build.
pub fn use_built(path: &str) {
    BUILT.get_or_init(|| path.into());
}

/// Returns the path of the `quorun` program: the value of `QUORUN_BIN`, or else a build in the
/// profile of the running test.
///
/// # Panics
/// Panics if the program does not exist or cannot be built.
pub fn quorun() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| match std::env::var_os("QUORUN_BIN") {
        Some(path) => {
            let path = PathBuf::from(path);
            assert!(
                path.is_file(),
                "QUORUN_BIN names {}, which is not there",
                path.display()
            );
            path
        }
        None => BUILT.get_or_init(build_once).clone(),
    })
}

/// Returns the program of the last release, for the tests of the rolling upgrade.
///
/// # Errors
/// Returns the reason why these tests are skipped.
pub fn last_release() -> Result<PathBuf, String> {
    std::env::var_os("QUORUN_OLD_BIN")
        .map(PathBuf::from)
        .ok_or_else(|| "needs the last release: ./deploy.sh test --upgrade".to_owned())
}

/// Returns a command for the program under test, without the settings of the host's owner.
#[must_use]
pub fn command() -> Command {
    command_of(quorun())
}

/// Returns a command for another build of Quorun, such as an older version.
#[must_use]
pub fn command_of(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORUN_") {
            command.env_remove(name);
        }
    }
    command
}

/// Returns the directory of the running program's profile, such as `target/debug`.
///
/// # Panics
/// Panics if the path of the running program is unknown.
#[must_use]
pub fn profile_dir() -> PathBuf {
    let own = std::env::current_exe().expect("the path of the running test");
    let directory = own.parent().unwrap_or(&own);
    // A test is in PROFILE/build/PACKAGE/HASH/out, and a binary in PROFILE.
    let levels = if directory.ends_with("out") { 4 } else { 0 };
    let profile = directory.ancestors().nth(levels);
    profile.unwrap_or(directory).to_path_buf()
}

/// Builds the program, unless another process of the same run of nextest has done so.
fn build_once() -> PathBuf {
    let directory = profile_dir();
    let mut built_for = File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(directory.join("quorun.run"))
        .expect("open the lock of the build");
    built_for.lock().expect("lock the build");
    let last = io::read_to_string(&built_for).expect("read the lock of the build");
    let run = std::env::var("NEXTEST_RUN_ID").unwrap_or_default();
    if run.is_empty() || run != last {
        build(&directory);
        let noted = built_for
            .set_len(0)
            .and_then(|()| write!(built_for, "{run}"));
        noted.expect("write the lock of the build");
    }
    let program = directory.join("quorun");
    assert!(program.is_file(), "cargo made no {}", program.display());
    program
}

fn build(directory: &Path) {
    let name = directory
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    let profile = if name == "debug" { "dev" } else { &name };
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .args(["build", "--quiet", "--package=quorun", "--profile", profile]);
    if profile == "dev" {
        // The dependencies then have the features of the tests' build, and are not compiled again.
        command.arg("--package=quorun-features");
    }
    // Build scripts run again if they see other values of these, which cargo sets for a test.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    // Cargo marks the directory that holds all targets. The name of a target may be between it and the
    // profile.
    let target_dir = directory
        .ancestors()
        .find(|dir| dir.join("CACHEDIR.TAG").is_file());
    if let Some(target_dir) = target_dir {
        command.arg("--target-dir").arg(target_dir);
        if let Some(between) = directory.parent().filter(|between| *between != target_dir) {
            let triple = between.file_name().unwrap_or_default();
            command.arg("--target").arg(triple);
        }
    }
    let status = command.status().expect("start cargo");
    assert!(status.success(), "building quorun: {status}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_is_the_directory_in_which_cargo_builds() {
        let profile = profile_dir();
        assert!(profile.join("build/quorun-tests").is_dir(), "{profile:?}");
    }
}
