//! API tokens for a cluster, created as an operator would.

use std::path::PathBuf;

use tempfile::TempDir;

use crate::Executor;
use crate::cluster::Plan;
use crate::program;

/// A token file that is removed when this value is dropped.
#[derive(Debug)]
pub struct Tokens {
    directory: TempDir,
}

impl Default for Tokens {
    fn default() -> Self {
        Self::new()
    }
}

impl Tokens {
    /// Creates an empty token file.
    ///
    /// # Panics
    /// Panics if the directory cannot be created.
    #[must_use]
    pub fn new() -> Self {
        Self {
            directory: tempfile::tempdir().expect("a directory"),
        }
    }

    /// Returns the path of the file.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.directory.path().join("tokens.toml")
    }

    /// Creates a token with `quorun token new`.
    ///
    /// # Panics
    /// Panics if the command fails.
    #[must_use]
    pub fn draw(&self, name: &str, role: &str, more: &[&str]) -> String {
        let output = program::command()
            .args(["token", "new", "--name", name, "--role", role])
            .args(more)
            .arg("--file")
            .arg(self.file())
            .output()
            .expect("run quorun");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{said}");
        let token = String::from_utf8(output.stdout).expect("a token");
        assert!(token.starts_with("quorun_"));
        token.trim().to_owned()
    }

    /// Returns a cluster of process nodes that use these tokens.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let file = self.file().display().to_string();
        Plan::new(Executor::Process).arg(format!("--tokens={file}"))
    }
}
