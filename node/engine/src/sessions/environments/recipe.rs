//! The base and the steps of a build.

use std::collections::BTreeMap;
use std::fmt;

use quorun_api::environment::MAX_STEPS;
use quorun_ledger::FileHash;
use quorun_ledger::session::SessionLimits;

use crate::submission::{self, DraftFile, Invalid};

/// Time for which a step can run, in milliseconds.
pub(super) const STEP_MS: u64 = 3_600_000;

/// Description of a build.
#[derive(Clone, Default)]
pub struct Recipe {
    /// Base of the build.
    pub base: Base,
    /// Its steps.
    pub steps: Vec<Instruction>,
    /// Files that steps can copy.
    pub files: Vec<DraftFile>,
    /// Stored tar archive with more of them.
    pub context: Option<FileHash>,
    /// Index of the first step that runs although it is cached.
    pub fresh_from: Option<usize>,
    /// Hosts that the steps can reach, if they are not the operator's default.
    pub network: Option<Vec<String>>,
    /// Limits of each step.
    pub limits: SessionLimits,
    /// Commands that start with each session, if they are not those of the base.
    pub start: Option<Vec<String>>,
    /// Command that a new session repeats until it succeeds.
    pub ready: Option<String>,
    /// Parts of the request that have no effect, for the log.
    pub warnings: Vec<String>,
}

/// Beginning of a build.
#[derive(Clone, Debug, Default)]
pub enum Base {
    /// The image of sessions that name none.
    #[default]
    Standard,
    /// Another image.
    Image(String),
    /// A version of an environment.
    Environment(String),
}

/// A step of a build. Variables are replaced in all values but commands, whose shell does that.
#[derive(Clone, Debug)]
pub enum Instruction {
    /// Runs a command.
    Run {
        /// The command.
        command: String,
        /// Its user, if it is not the current one.
        user: Option<String>,
    },
    /// Copies files.
    Copy(CopyFiles),
    /// Sets variables for later steps and for sessions.
    Env(BTreeMap<String, String>),
    /// Sets variables for later steps alone.
    Arg(BTreeMap<String, String>),
    /// Creates a folder, and makes it the current one.
    Workdir(String),
    /// Sets the current user.
    User(String),
}

/// Files to copy. As in a Dockerfile, a folder stands for what is in it.
#[derive(Clone, Debug, Default)]
pub struct CopyFiles {
    /// Their paths, which can have the wildcards of a shell.
    pub sources: Vec<String>,
    /// Path of the copy, or of its folder if it ends with a slash.
    pub to: String,
    /// Owner of the copies, if it is not the current user.
    pub owner: Option<String>,
    /// Mode of the copies, as for `chmod`.
    pub mode: Option<String>,
    /// Stored tar archive that has the files, in place of the recipe's.
    pub context: Option<FileHash>,
}

impl fmt::Display for Instruction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |variables: &BTreeMap<String, String>| {
            Vec::from_iter(variables.keys().cloned()).join(" ")
        };
        let text = match self {
            Self::Run { command, .. } => format!("RUN {command}"),
            Self::Copy(copy) => format!("COPY {} {}", copy.sources.join(" "), copy.to),
            Self::Env(variables) => format!("ENV {}", names(variables)),
            Self::Arg(variables) => format!("ARG {}", names(variables)),
            Self::Workdir(folder) => format!("WORKDIR {folder}"),
            Self::User(user) => format!("USER {user}"),
        };
        write!(
            f,
            "{text:.200}{}",
            if text.chars().count() > 200 {
                "…"
            } else {
                ""
            }
        )
    }
}

impl Recipe {
    pub(super) fn check(&self) -> Result<(), Invalid> {
        if self.steps.len() > MAX_STEPS {
            return Err(Invalid::too_long(
                "steps",
                self.steps.len(),
                MAX_STEPS,
                "steps",
            ));
        }
        for (n, file) in self.files.iter().enumerate() {
            submission::file_name(&format!("files[{n}].name"), &file.name)?;
        }
        submission::limit("wall_ms", self.limits.wall_ms, STEP_MS, 1, STEP_MS).map(drop)
    }
}
