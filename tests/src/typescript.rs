//! TypeScript with the packages that the client example needs: the compiler and the client
//! generator.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_harness::required;

use crate::packages::npm;

/// All packages with pinned versions and hashes, so that test results depend only on the source
/// tree.
const PACKAGE: &str = include_str!("../typescript/package.json");
const LOCK: &str = include_str!("../typescript/package-lock.json");

/// The packages, installed once for all tests.
#[derive(Clone, Debug)]
pub struct TypeScript {
    directory: PathBuf,
}

impl TypeScript {
    /// Returns the packages, and installs them if necessary. They are [`required`] for the test.
    #[must_use]
    pub fn find() -> Self {
        let made = npm("typescript", PACKAGE, LOCK)
            .map(|directory| Self { directory })
            .map_err(|reason| format!("Node.js with its packages cannot be set up: {reason}"));
        required(made)
    }

    /// Sets up a directory for a program that uses these packages.
    ///
    /// # Panics
    /// Panics if the directory is not writable.
    pub fn lay_out(&self, directory: &Path) {
        let packages = self.directory.join("node_modules");
        std::os::unix::fs::symlink(packages, directory.join("node_modules")).expect("a link");
        std::fs::write(directory.join("package.json"), "{\"type\": \"module\"}").expect("write");
    }

    /// Returns a command for one of the packages' programs.
    #[must_use]
    pub fn command(&self, program: &str, args: &[&str]) -> Command {
        let mut command = Command::new(self.directory.join("node_modules/.bin").join(program));
        command.args(args);
        command
    }
}
