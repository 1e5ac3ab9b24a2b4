//! The base and the steps of a build.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use quorun_api::environment::MAX_STEPS;
use quorun_engine::submission::{self, DraftFile, Invalid};
use quorun_ledger::session::SessionLimits;
use quorun_model::action::{FileAction, FileCall};
use quorun_model::{Content, FileHash, StoredContent};

use crate::dockerfile::{Dockerfile, shortened};
use crate::policy::MAX_TEXTS;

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
    /// Time for that in seconds, if it is not that of the base.
    pub ready_timeout_s: Option<u32>,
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
    /// The last stage of a Dockerfile.
    Dockerfile(Box<Dockerfile>),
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
    /// Runs a script that another API adds to the steps of its clients, if the build may be root.
    AsRoot {
        /// Its effect, for the log.
        title: String,
        /// Its text.
        script: &'static str,
        /// Its argument.
        argument: String,
    },
    /// Creates a directory, and makes it the current one.
    Workdir(String),
    /// Sets the current user.
    User(String),
}

/// Files to copy. As in a Dockerfile, a directory stands for what is in it.
#[derive(Clone, Debug, Default)]
pub struct CopyFiles {
    /// Their path, which can have the wildcards of a shell.
    pub source: String,
    /// Path of the copy, or of its directory if it ends with a slash.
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
        let text = match self {
            Self::Run { command, .. } => format!("RUN {command}"),
            Self::Copy(copy) => format!("COPY {} {}", copy.source, copy.to),
            Self::Env(variables) => format!(
                "ENV {}",
                Vec::from_iter(variables.keys().cloned()).join(" ")
            ),
            Self::AsRoot { title, .. } => title.clone(),
            Self::Workdir(directory) => format!("WORKDIR {directory}"),
            Self::User(user) => format!("USER {user}"),
        };
        f.write_str(&shortened(&text))
    }
}

pub(super) fn writing(path: String, content: Content) -> FileCall {
    let action = FileAction::Write {
        mode: None,
        attributes: None,
    };
    FileCall {
        path,
        action,
        content,
    }
}

impl Recipe {
    /// Reads a Dockerfile, up to the stage `target` or else the last one. It can take some milliseconds.
    ///
    /// # Errors
    /// Returns an error that names the line with something malformed or unsupported.
    pub fn of_dockerfile(
        text: &str,
        args: BTreeMap<String, String>,
        target: Option<&str>,
    ) -> Result<Self, Invalid> {
        let mut dockerfile = Dockerfile::parse(text, args, target)?;
        Ok(Self {
            warnings: std::mem::take(&mut dockerfile.warnings),
            base: Base::Dockerfile(Box::new(dockerfile)),
            ..Self::default()
        })
    }

    /// Returns the calls that write the `archive` and the `files` of a copy into a directory. They bring only
    /// the files that a source can match, so that a change of the others leaves the step cached.
    pub(super) fn context_calls(
        &self,
        directory: &str,
        archive: Option<FileHash>,
        sources: &[String],
    ) -> Vec<FileCall> {
        let can_match = |name: &str| {
            sources.iter().any(|source| {
                let parts = source.split('/').filter(|part| !matches!(*part, "" | "."));
                let source = Vec::from_iter(parts).join("/");
                match source.split_once(['*', '?', '[']) {
                    _ if source.contains("..") => true,
                    Some((fixed, _)) => name.starts_with(fixed),
                    None => Path::new(name).starts_with(source),
                }
            })
        };
        let files = self.files.iter().filter(|file| can_match(&file.name));
        let files = files.map(|file| {
            let content = file.data.clone().into_content();
            writing(format!("{directory}/files/{}", file.name), content)
        });
        let archive = archive.or(self.context).map(|hash| {
            let content = Content::Stored(StoredContent { hash, size: 0 });
            writing(format!("{directory}/archive"), content)
        });
        files.chain(archive).collect()
    }

    pub(super) fn check(&self) -> Result<(), Invalid> {
        let is_asked = |step: &&Instruction| !matches!(step, Instruction::AsRoot { .. });
        let count = self.steps.iter().filter(is_asked).count();
        if count > MAX_STEPS {
            return Err(Invalid::too_long("steps", count, MAX_STEPS, "steps"));
        }
        let ready = self.ready.as_ref().map_or(0, String::len);
        if ready > MAX_TEXTS {
            return Err(Invalid::too_long("ready", ready, MAX_TEXTS, "bytes"));
        }
        for (n, file) in self.files.iter().enumerate() {
            submission::file_name(&format!("files[{n}].name"), &file.name)?;
        }
        submission::limit("wall_ms", self.limits.wall_ms, STEP_MS, 1, STEP_MS).map(drop)
    }
}
