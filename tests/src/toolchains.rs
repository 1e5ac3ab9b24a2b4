//! Toolchains for native nodes that are poorer than the standard image.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_harness::required;

use crate::packages::{directory, done};
use crate::program;

/// Returns the `bin` of these packages of conda-forge, and installs them if necessary. They are
/// [`required`] for the test.
#[must_use]
pub fn of_conda(packages: &[&str]) -> PathBuf {
    let name = format!("toolchain-{}", packages.join("-").replace('=', ""));
    let installed = directory(&name).and_then(|(directory, _lock)| {
        let complete = directory.join("complete");
        if !complete.exists() {
            // An interrupted installation may have left a part.
            let _ = std::fs::remove_dir_all(&directory);
            let mut create = Command::new("micromamba");
            create
                .args(["create", "-y", "-c", "conda-forge", "-p"])
                .arg(&directory)
                .args(packages);
            done(create.output(), "micromamba")?;
            std::fs::write(complete, "").map_err(|error| error.to_string())?;
        }
        Ok(directory.join("bin"))
    });
    required(installed.map_err(|reason| format!("{packages:?} cannot be installed: {reason}")))
}

/// Makes a virtual environment without packages in a directory, and returns its `bin`.
///
/// # Panics
/// Panics if this Python cannot make one.
#[must_use]
pub fn empty_venv(python: &Path, directory: &Path) -> PathBuf {
    let mut create = Command::new(python);
    create
        .args(["-m", "venv", "--without-pip"])
        .arg(directory.join("venv"));
    done(create.output(), "venv").expect("a virtual environment");
    directory.join("venv/bin")
}

/// Writes a program into a directory that starts Quorun with its own arguments behind `prefix`, a piece
/// of a shell's command line that ends with `exec`.
///
/// # Panics
/// Panics if the directory cannot be written.
#[must_use]
pub fn program_behind(prefix: &str, directory: &Path) -> PathBuf {
    let script = directory.join("quorun");
    let quorun = program::quorun();
    let text = format!("#!/bin/bash\n{prefix} '{}' \"$@\"\n", quorun.display());
    std::fs::write(&script, text).expect("write the script");
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755))
        .expect("make it executable");
    script
}
