//! Python with the packages that some tests need: schemathesis and the client generator.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_harness::required;

use crate::packages::{directory, done};

/// All packages with pinned versions, so that test results depend only on the source tree.
const REQUIREMENTS: &str = include_str!("../python/requirements.txt");

/// A virtual environment that all tests share.
#[derive(Clone, Debug)]
pub struct Python {
    directory: PathBuf,
}

impl Python {
    /// Returns the environment, and creates it if necessary. It is [`required`] for the test.
    #[must_use]
    pub fn find() -> Self {
        let made = Self::make()
            .map_err(|reason| format!("Python with its packages cannot be set up: {reason}"));
        required(made)
    }

    fn make() -> Result<Self, String> {
        let said = |error: std::io::Error| error.to_string();
        let (directory, _lock) = directory("python")?;
        let python = Self { directory };
        let made_of = python.directory.join("requirements.txt");
        if std::fs::read_to_string(&made_of).is_ok_and(|text| text == REQUIREMENTS) {
            return Ok(python);
        }
        let mut venv = Command::new("python3");
        venv.args(["-m", "venv", "--clear"]).arg(&python.directory);
        done(venv.output(), "python3 -m venv")?;
        let wanted = python.directory.join("wanted.txt");
        std::fs::write(&wanted, REQUIREMENTS).map_err(said)?;
        let mut pip = python.command(&["-m", "pip", "install", "--quiet", "--requirement"]);
        pip.arg(&wanted);
        done(pip.output(), "pip install")?;
        std::fs::rename(wanted, made_of).map_err(said)?;
        Ok(python)
    }

    /// Returns a command for the interpreter of this environment.
    #[must_use]
    pub fn command(&self, args: &[&str]) -> Command {
        let programs = self.directory.join("bin");
        let mut command = Command::new(programs.join("python"));
        let mut path = programs.into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        command
            .args(args)
            .env("PATH", path)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            // The nodes of the test are on this host.
            .env("NO_PROXY", "127.0.0.1");
        command
    }

    /// Returns the directory of the scripts that tests run.
    #[must_use]
    pub fn scripts() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("python")
    }
}
