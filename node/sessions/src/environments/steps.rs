//! The `steps` of a request.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorun_engine::submission::{self, Invalid};
use quorun_model::action::{Action, Command, RunSpec};
use quorun_warden::protocol::container::{HOME, STATE, USER};

use super::builder::{Builder, failed};
use super::recipe::{CopyFiles, Instruction};
use super::runner::CachedRun;
use super::starting_point::StartingPoint;
use super::variables;
use crate::error::Error;

/// Maximum number of variables that the steps can set.
const MAX_VARIABLES: usize = 256;

struct Steps<'a> {
    builder: &'a mut Builder,
    point: &'a mut StartingPoint,
    image_env: BTreeMap<String, String>,
}

/// Carries out the steps of a recipe.
pub(super) async fn build(builder: &mut Builder, point: &mut StartingPoint) -> Result<(), Error> {
    let printed = builder
        .open(point, Command::shell("cat /proc/$$/environ"))
        .await?;
    let printed = String::from_utf8_lossy(&printed);
    let pairs = printed.split('\0').filter_map(|pair| pair.split_once('='));
    let mut steps = Steps {
        builder,
        point,
        image_env: pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    };

    for instruction in steps.builder.recipe.steps.clone() {
        match instruction {
            Instruction::AsRoot { .. } => {
                steps.builder.begin_unnumbered_step(instruction.to_string());
            }
            _ => steps.builder.begin_step(instruction.to_string()),
        }
        if let Some(run) = steps.translate(&instruction)? {
            steps.point.plain = None;
            steps
                .builder
                .apply(steps.point, CachedRun::from(run))
                .await?;
        }
    }
    steps.builder.end_step();
    Ok(())
}

impl Steps<'_> {
    /// Applies an instruction to the settings, and returns the run that it needs, if any.
    fn translate(&mut self, instruction: &Instruction) -> Result<Option<RunSpec>, Error> {
        let settings = &self.point.settings;
        Ok(Some(match instruction {
            Instruction::Run { command, user } => RunSpec {
                action: Action::Command(Command::shell(command.clone())),
                user: user.clone().or(settings.user.clone()),
                cwd: settings.cwd.clone(),
                env: settings.env.clone(),
                ..RunSpec::default()
            },
            Instruction::AsRoot { title, .. } if !self.builder.can_be_root() => {
                self.builder.warn(format!(
                    "this is left out, because the build may not be root: {title}"
                ));
                return Ok(None);
            }
            Instruction::AsRoot {
                script, argument, ..
            } => self.script(script, [argument.clone()])?,
            Instruction::Copy(copy) => self.copying(copy)?,
            Instruction::Env(new) => {
                let count = BTreeSet::from_iter(settings.env.keys().chain(new.keys())).len();
                if count > MAX_VARIABLES {
                    return Err(Invalid::too_long("env", count, MAX_VARIABLES, "variables").into());
                }
                let new = new
                    .iter()
                    .map(|(name, value)| Ok((name.clone(), self.expand(value)?)));
                let new = new.collect::<Result<Vec<_>, Error>>()?;
                self.point.settings.env.extend(new);
                submission::check_variables(&self.point.settings.env)?;
                self.builder.note_step();
                return Ok(None);
            }
            Instruction::Workdir(directory) => {
                let nothing = CopyFiles {
                    to: directory.clone(),
                    ..CopyFiles::default()
                };
                let run = self.placing(&nothing, None)?;
                self.point.settings.cwd = Some(self.absolute(directory)?);
                run
            }
            Instruction::User(user) => {
                self.point.settings.user = Some(self.expand(user)?);
                // It shows that the user exists and is allowed.
                RunSpec {
                    action: Action::Command(Command::shell(":")),
                    user: self.point.settings.user.clone(),
                    cwd: Some("/".to_owned()),
                    ..RunSpec::default()
                }
            }
        }))
    }

    fn copying(&self, copy: &CopyFiles) -> Result<RunSpec, Error> {
        let source = self.expand(&copy.source)?;
        let parts = Vec::from_iter(source.split('/').filter(|part| !matches!(*part, "" | ".")));
        if parts.contains(&"..") || source.len() > submission::MAX_WORD {
            return Err(failed(format!(
                "{source:.300} is not a path within the files of the build"
            )));
        }
        let source = parts.join("/");
        let run = self.placing(copy, Some(&source))?;
        let recipe = &self.builder.recipe;
        Ok(RunSpec {
            calls: recipe.context_calls(&format!("{STATE}/copy"), copy.context, &[source]),
            ..run
        })
    }

    fn expand(&self, text: &str) -> Result<String, Error> {
        let settings = &self.point.settings;
        let mut known = self.image_env.clone();
        // The variables of the image were read as `user`.
        if let Some(user) = settings.user.as_deref().filter(|user| *user != USER) {
            known.retain(|name, _| !["HOME", "USER", "LOGNAME"].contains(&name.as_str()));
            if user == "root" {
                known.insert("HOME".to_owned(), "/root".to_owned());
            }
        }
        known.extend(settings.env.clone());
        variables::expand(text, &known).map_err(failed)
    }

    fn absolute(&self, path: &str) -> Result<String, Error> {
        let cwd = self.point.settings.cwd.as_deref().unwrap_or_default();
        let path = Path::new(HOME).join(cwd).join(self.expand(path)?);
        Ok(path.display().to_string())
    }

    /// Returns a run of the script that creates directories and copies files.
    fn placing(&self, copy: &CopyFiles, source: Option<&str>) -> Result<RunSpec, Error> {
        let current = self.point.settings.user.as_deref().unwrap_or(USER);
        let owner = match &copy.owner {
            Some(owner) => self.expand(owner)?,
            None if self.builder.can_be_root() => current.to_owned(),
            None => String::new(),
        };
        let options = [
            format!("{STATE}/copy"),
            self.absolute(&copy.to)?,
            owner,
            self.expand(copy.mode.as_deref().unwrap_or_default())?,
        ];
        let source = source.map(|source| format!("./{source}"));
        self.script(include_str!("place.sh"), options.into_iter().chain(source))
    }

    /// Returns a run of a script, as root if the build may be that.
    fn script(
        &self,
        text: &str,
        arguments: impl IntoIterator<Item = String>,
    ) -> Result<RunSpec, Error> {
        let script = ["/bin/bash", "-c", text, "step"].map(str::to_owned);
        let words = Vec::from_iter(script.into_iter().chain(arguments));
        if words.iter().any(|word| word.contains('\0')) {
            return Err(failed("a path, a user or a mode has a null byte"));
        }
        Ok(RunSpec {
            action: Action::Command(Command::argv(&words)),
            user: self.builder.can_be_root().then(|| "root".to_owned()),
            cwd: Some("/".to_owned()),
            ..RunSpec::default()
        })
    }
}
