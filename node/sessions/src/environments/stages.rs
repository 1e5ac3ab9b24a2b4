//! The build of a Dockerfile's stages.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use quorun_engine::submission;
use quorun_model::action::{Action, Command, RunSpec};
use quorun_warden::protocol::build::{DESCRIBE_IMAGE, Destination, Operation, TOOL};
use quorun_warden::protocol::container::{HOME, USER};
use serde::Deserialize;

use super::builder::{Builder, failed};
use super::runner::CachedRun;
use super::starting_point::StartingPoint;
use crate::dockerfile::healthcheck::Healthcheck;
use crate::dockerfile::instructions::{CommandLine, Instruction, Mount, Source};
use crate::dockerfile::words::Variables;
use crate::dockerfile::{Dockerfile, MAX_PARTS};
use crate::error::Error;

/// Search path of an image that has none.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Variables that a session has and Docker's steps lack.
const NOT_IN_STEPS: [&str; 7] = [
    "LANG",
    "LOGNAME",
    "MPLBACKEND",
    "PYTHONUNBUFFERED",
    "QUORUN_PATH",
    "TMPDIR",
    "USER",
];
/// Variables whose values from the image a session would replace.
const REPLACED: [&str; 7] = [
    "DEBIAN_FRONTEND",
    "HOME",
    "LOGNAME",
    "MPLBACKEND",
    "PIP_BREAK_SYSTEM_PACKAGES",
    "PYTHONUNBUFFERED",
    "USER",
];

/// Configuration of an image, as the engine describes it.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Configuration {
    user: Option<String>,
    working_dir: Option<String>,
    env: Option<Vec<String>>,
    shell: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    healthcheck: Option<Healthcheck>,
    on_build: Option<Vec<String>>,
}

/// Result of a stage so far.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) point: StartingPoint,
    /// Those of the image, of `ENV` and of `ARG`.
    variables: Variables,
    shell: Vec<String>,
    entrypoint: Vec<String>,
    cmd: Vec<String>,
    /// True if the stage has a `CMD` of its own.
    has_cmd: bool,
    healthcheck: Healthcheck,
    volumes: BTreeSet<String>,
    has_triggers: bool,
}

pub(super) struct Stages<'a> {
    pub(super) builder: &'a mut Builder,
    file: Dockerfile,
    /// Results of the earlier stages, by their indexes.
    done: Vec<State>,
    pub(super) state: State,
}

/// Builds the stages of a Dockerfile, and returns the last one with the settings of `point`.
pub(super) async fn build(
    mut file: Dockerfile,
    builder: &mut Builder,
    mut point: StartingPoint,
) -> Result<StartingPoint, Error> {
    let all = std::mem::take(&mut file.stages);
    let mut stages = Stages {
        builder,
        file,
        done: Vec::new(),
        state: State::default(),
    };

    for stage in all {
        if let Some(stage) = stage {
            stages.builder.end_step();
            stages.state = stages.state_of(&stage.base).await?;
            if stages.state.has_triggers {
                let text = format!(
                    "line {}: ONBUILD is not supported, and the base has it",
                    stage.line
                );
                return Err(failed(text));
            }
            stages.state.has_cmd = false;
            for (title, instruction) in stage.steps {
                stages.builder.begin_step(title);
                Box::pin(stages.carry_out(instruction)).await?;
            }
        }
        stages.done.push(std::mem::take(&mut stages.state));
    }

    stages.builder.end_step();
    stages.state = stages.done.pop().unwrap_or_default();
    let mut directories = Vec::from_iter(std::mem::take(&mut stages.state.volumes));
    directories.extend(stages.state.point.settings.cwd.clone());
    if stages.builder.can_be_root() {
        let finish = Operation::FinishPlain(std::mem::take(&mut directories));
        stages.operate(&finish).await?;
        point.plain = Some(Box::new(stages.state.point.checkpoint.clone()));
    }
    stages.operate(&Operation::Finish(directories)).await?;

    let state = stages.state;
    let command = state.entrypoint.iter().chain(&state.cmd);
    let quoted =
        String::from_iter(command.map(|word| format!(" '{}'", word.replace('\'', r"'\''"))));
    point.entrypoint = (!quoted.is_empty()).then(|| format!("exec{quoted}"));
    point.healthcheck = state.healthcheck.complete(&state.shell);
    point.checkpoint = state.point.checkpoint;
    let stage_settings = state.point.settings;
    point.settings.image = stage_settings.image;
    point.settings.user = stage_settings.user;
    point.settings.cwd = stage_settings.cwd;
    point.settings.env = stage_settings.env;
    Ok(point)
}

impl Stages<'_> {
    /// Returns the result of an earlier stage, or an image without what a session adds to it.
    pub(super) async fn state_of(&mut self, source: &Source) -> Result<State, Error> {
        let image = match source {
            Source::Stage(index) => return Ok(self.done[*index].clone()),
            Source::Image(image) => image,
        };

        let mut state = State::default();
        state.point.settings.image = Some(image.clone());
        let describe = Command::argv(&[DESCRIBE_IMAGE.to_owned()]);
        let printed = self.builder.open(&mut state.point, describe).await?;
        let found: Configuration = serde_json::from_slice(&printed).map_err(|error| {
            failed(format!(
                "the configuration of {image} cannot be read: {error}"
            ))
        })?;

        let env = found.env.unwrap_or_default();
        let pairs = env.iter().filter_map(|pair| pair.split_once('='));
        let pairs = [("PATH", DEFAULT_PATH)].into_iter().chain(pairs);
        state.variables = pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        state.shell = found
            .shell
            .unwrap_or_else(|| ["/bin/sh", "-c"].map(str::to_owned).into());
        state.entrypoint = found.entrypoint.unwrap_or_default();
        state.cmd = found.cmd.unwrap_or_default();
        state.healthcheck = found.healthcheck.unwrap_or_default();
        state.has_triggers = found.on_build.is_some_and(|all| !all.is_empty());

        if !self.builder.can_be_root() {
            let text = "the steps begin as `user` in its home directory, because this token may not be root";
            self.builder.warn_once(text.to_owned());
            return Ok(state);
        }

        let or = |value: Option<String>, usual: &str| {
            value
                .filter(|value| !value.is_empty())
                .unwrap_or_else(|| usual.to_owned())
        };
        let directory = or(found.working_dir, "/");
        let settings = &mut state.point.settings;
        settings.user = Some(or(found.user, "root"));
        settings.cwd = Some(directory.clone());
        settings.env.clone_from(&state.variables);
        settings
            .env
            .retain(|name, _| REPLACED.contains(&name.as_str()));
        let begin = CachedRun::hidden(self.tool(&Operation::Begin(directory)));
        self.builder.apply(&mut state.point, begin).await?;
        Ok(state)
    }

    async fn carry_out(&mut self, instruction: Instruction) -> Result<(), Error> {
        match instruction {
            Instruction::Run(command, mounts) => return self.run(command, &mounts).await,
            Instruction::Copy(copy) => return self.copy(copy).await,
            Instruction::Workdir(directory) => {
                let path = self.absolute(&directory)?.display().to_string();
                let settings = &mut self.state.point.settings;
                settings.cwd = Some(path.clone());
                let directory = Destination {
                    path,
                    owner: settings.user.clone(),
                    mode: None,
                };
                let cached_run = CachedRun::from(self.tool(&Operation::Directory(directory)));
                return self.builder.apply(&mut self.state.point, cached_run).await;
            }
            Instruction::Arg(arguments) => self.set_arguments(arguments)?,
            Instruction::Env(pairs) => {
                let mut new = Variables::new();
                for (name, value) in pairs {
                    new.insert(self.expand(&name)?, self.expand(&value)?);
                }
                self.set(&new)?;
                self.state.point.settings.env.extend(new);
            }
            Instruction::User(user) => {
                let user = self.expand(&user)?;
                if user != USER && !self.builder.can_be_root() {
                    return Err(failed(
                        "any other user than `user` needs the permission to be root",
                    ));
                }
                self.state.point.settings.user = Some(user);
            }
            Instruction::Shell(shell) => self.state.shell = shell,
            Instruction::Cmd(command) => {
                self.state.cmd = self.state.argv(command);
                self.state.has_cmd = true;
            }
            Instruction::Entrypoint(command) => {
                self.state.entrypoint = self.state.argv(command);
                if !self.state.has_cmd {
                    self.state.cmd.clear();
                }
            }
            Instruction::Volume(directories) => {
                for directory in directories {
                    let directory = self.expand(&directory)?;
                    self.state.volumes.insert(directory);
                }
                if self.state.volumes.len() > MAX_PARTS {
                    return Err(failed(format!("there are more than {MAX_PARTS} volumes")));
                }
            }
            Instruction::Healthcheck(check) => self.state.healthcheck = check,
            Instruction::OnBuild => self.state.has_triggers = true,
            Instruction::Ignored => {}
        }
        self.builder.note_step();
        Ok(())
    }

    fn set_arguments(&mut self, arguments: Vec<(String, Option<String>)>) -> Result<(), Error> {
        for (name, default) in arguments {
            let inherited = self.file.global.get(&name).filter(|_| default.is_none());
            let value = match (self.file.given.get(&name).or(inherited).cloned(), default) {
                (Some(value), _) => self
                    .file
                    .expander
                    .spend(&value)
                    .map(|()| value)
                    .map_err(failed)?,
                (None, Some(default)) => self.expand(&default)?,
                (None, None) => continue,
            };
            self.set(&[(name, value)].into())?;
        }
        Ok(())
    }

    fn set(&mut self, new: &Variables) -> Result<(), Error> {
        self.state.variables.extend(new.clone());
        submission::check_variables(&self.state.variables)?;
        match self.state.variables.len() {
            ..=MAX_PARTS => Ok(()),
            _ => Err(failed(format!("there are more than {MAX_PARTS} variables"))),
        }
    }

    async fn run(&mut self, command: CommandLine, mounts: &[Mount]) -> Result<(), Error> {
        let mut mounted = Vec::new();
        for (number, mount) in mounts.iter().enumerate() {
            mounted.push(self.mount(number, mount).await?);
        }

        let State {
            point, variables, ..
        } = &self.state;
        let unset = NOT_IN_STEPS
            .iter()
            .filter(|name| !variables.contains_key(**name));
        let operation = Operation::Run {
            unset: unset.map(|name| (*name).to_owned()).collect(),
            script: match &command {
                CommandLine::Script(text) => Some(text.clone()),
                CommandLine::Argv(_) | CommandLine::Shell(_) => None,
            },
            argv: self.state.argv(command),
            directory: self.state.absolute("").display().to_string(),
        };
        let run = RunSpec {
            user: point.settings.user.clone(),
            env: variables.clone(),
            ..self.tool(&operation)
        };
        self.builder
            .apply(&mut self.state.point, run.into())
            .await?;

        for mount in mounted.into_iter().rev() {
            self.operate(&Operation::Unmount(mount)).await?;
        }
        Ok(())
    }

    /// Returns the run of an operation, as root if the build may be that.
    pub(super) fn tool(&self, operation: &Operation) -> RunSpec {
        let command = Command {
            stdin: operation.encode().into(),
            ..Command::argv(&[TOOL.to_owned()])
        };
        RunSpec {
            action: Action::Command(command),
            user: self.builder.can_be_root().then(|| "root".to_owned()),
            cwd: Some("/".to_owned()),
            ..RunSpec::default()
        }
    }

    /// Carries out an operation that the log does not show.
    pub(super) async fn operate(&mut self, operation: &Operation) -> Result<(), Error> {
        let cached_run = CachedRun::hidden(self.tool(operation));
        self.builder.apply(&mut self.state.point, cached_run).await
    }

    pub(super) fn expand(&mut self, word: &str) -> Result<String, Error> {
        let expanded = self.file.expander.word(word, &self.state.variables);
        expanded.map_err(failed)
    }

    pub(super) fn expand_document(&mut self, text: &str) -> Result<String, Error> {
        let expanded = self.file.expander.document(text, &self.state.variables);
        expanded.map_err(failed)
    }

    /// Expands a path, and returns it without `.` and `..`, from the root.
    pub(super) fn absolute(&mut self, word: &str) -> Result<PathBuf, Error> {
        let path = self.expand(word)?;
        Ok(self.state.absolute(&path))
    }
}

impl State {
    fn argv(&self, command: CommandLine) -> Vec<String> {
        match command {
            CommandLine::Argv(argv) => argv,
            CommandLine::Shell(text) => [&self.shell[..], &[text]].concat(),
            // The tool adds the path of the script.
            CommandLine::Script(_) => self.shell.clone(),
        }
    }

    pub(super) fn absolute(&self, path: &str) -> PathBuf {
        let directory = self.point.settings.cwd.as_deref().unwrap_or(HOME);
        let mut absolute = PathBuf::from("/");
        for part in Path::new(directory).join(path).components() {
            match part {
                Component::ParentDir => drop(absolute.pop()),
                Component::Normal(name) => absolute.push(name),
                _ => {}
            }
        }
        absolute
    }
}
