//! The meaning of each line. Variables are replaced later, when the image is known.

use std::collections::BTreeMap;

use super::healthcheck::Healthcheck;
use super::lines::{Document, Line, first_word};
use super::words;

/// Place of the files that a step begins with or copies.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// The stage with this index.
    Stage(usize),
    Image(String),
}

#[derive(Clone, Debug)]
pub(crate) enum Instruction {
    /// Names, each with its default.
    Arg(Vec<(String, Option<String>)>),
    Env(Vec<(String, String)>),
    Run(CommandLine, Vec<Mount>),
    Copy(Copying),
    Workdir(String),
    User(String),
    Shell(Vec<String>),
    Cmd(CommandLine),
    Entrypoint(CommandLine),
    Volume(Vec<String>),
    Healthcheck(Healthcheck),
    OnBuild,
    Ignored,
}

#[derive(Clone, Debug)]
pub(crate) enum CommandLine {
    Argv(Vec<String>),
    Shell(String),
    /// Text of a file that begins with `#!`.
    Script(String),
}

/// A value of `RUN --mount`.
#[derive(Clone, Debug)]
pub(crate) struct Mount {
    pub(crate) from: Option<Source>,
    pub(crate) fields: BTreeMap<String, String>,
}

/// A `COPY` or an `ADD`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copying {
    pub(crate) is_add: bool,
    /// `None` for the context.
    pub(crate) from: Option<Source>,
    pub(crate) sources: Vec<String>,
    pub(crate) documents: Vec<Document>,
    pub(crate) to: String,
    pub(crate) owner: Option<String>,
    pub(crate) mode: Option<String>,
    pub(crate) excluded: Vec<String>,
    pub(crate) keeps_parents: bool,
    pub(crate) checksum: Option<String>,
}

/// Context in which a line is read.
pub(super) struct Reading<'a> {
    pub(super) escape: char,
    /// Finds what the value of a `from` stands for.
    pub(super) source: &'a dyn Fn(&str) -> Result<Source, String>,
    pub(super) warnings: Vec<String>,
    /// True if the line asks to run without a network.
    pub(super) is_offline: bool,
}

impl Instruction {
    pub(crate) fn sources(&self) -> Vec<&Source> {
        match self {
            Self::Run(_, mounts) => mounts.iter().flat_map(|mount| &mount.from).collect(),
            Self::Copy(copy) => copy.from.iter().collect(),
            _ => Vec::new(),
        }
    }
}

pub(super) fn unsupported(line: &Line, option: &str) -> String {
    format!("{} --{option} is not supported", line.keyword)
}

impl Reading<'_> {
    pub(super) fn instruction(&mut self, line: &Line) -> Result<Instruction, String> {
        let Line { keyword, rest, .. } = line;
        let words = || words::split(rest, self.escape).map(str::to_owned);
        let command = || {
            line.list()
                .map_or_else(|| CommandLine::Shell(rest.clone()), CommandLine::Argv)
        };
        let instruction = match keyword.as_str() {
            "RUN" | "COPY" | "ADD" | "ARG" | "ENV" | "WORKDIR" | "USER" if rest.is_empty() => {
                return Err(format!("{keyword} needs an argument"));
            }
            "RUN" => return self.run(line),
            "COPY" | "ADD" => return self.copy(line).map(Instruction::Copy),
            "HEALTHCHECK" => return Healthcheck::parse(line).map(Instruction::Healthcheck),
            "ARG" => Instruction::Arg(words().map(argument).collect()),
            "ENV" => Instruction::Env(self.assignments(rest)?),
            "WORKDIR" => Instruction::Workdir(rest.clone()),
            "USER" => Instruction::User(rest.clone()),
            "SHELL" => {
                let list = line.list().filter(|list| !list.is_empty());
                Instruction::Shell(list.ok_or("SHELL needs a list in JSON")?)
            }
            "CMD" => Instruction::Cmd(command()),
            "ENTRYPOINT" => Instruction::Entrypoint(command()),
            "VOLUME" => {
                let directories = line.list().unwrap_or_else(|| words().collect());
                self.warnings
                    .push("VOLUME only creates its directory".to_owned());
                Instruction::Volume(directories)
            }
            "EXPOSE" | "LABEL" | "MAINTAINER" | "ONBUILD" | "STOPSIGNAL" => {
                self.warnings.push(format!("{keyword} has no effect"));
                return Ok(if keyword == "ONBUILD" {
                    Instruction::OnBuild
                } else {
                    Instruction::Ignored
                });
            }
            _ => return Err(format!("{keyword} is not an instruction")),
        };

        match line.options.first() {
            Some((name, _)) => Err(unsupported(line, name)),
            None => Ok(instruction),
        }
    }

    /// Reads `A=1 B=2`, or `A 1`.
    fn assignments(&self, text: &str) -> Result<Vec<(String, String)>, String> {
        let (name, value) = first_word(text);
        if !name.contains('=') && !value.is_empty() {
            return Ok(vec![(name.to_owned(), value.to_owned())]);
        }
        let pair = |word: &str| match argument(word.to_owned()) {
            (name, Some(value)) => Ok((name, value)),
            (word, None) => Err(format!("{word:?} should be NAME=VALUE")),
        };
        words::split(text, self.escape).map(pair).collect()
    }

    fn run(&mut self, line: &Line) -> Result<Instruction, String> {
        let mut mounts = Vec::new();
        for (name, value) in &line.options {
            match (name.as_str(), value.as_str()) {
                ("mount", _) => mounts.extend(self.mount(value)?),
                ("network", "default") | ("security", "sandbox") => {}
                ("network", "none") => self.is_offline = true,
                ("network", _) => self.warnings.push(format!(
                    "RUN --network={value:.20} has no effect; all steps have the build's `network`"
                )),
                ("security" | "device", _) => {
                    let option = unsupported(line, name);
                    return Err(format!("{option}: sessions have no privileges and no GPUs"));
                }
                _ => return Err(unsupported(line, name)),
            }
        }

        let command = match &line.documents[..] {
            [] => line
                .list()
                .map_or_else(|| CommandLine::Shell(line.rest.clone()), CommandLine::Argv),
            [only] if only.marker == line.rest.replace(' ', "") => match only.text() {
                text if text.starts_with("#!") => CommandLine::Script(text),
                text => CommandLine::Shell(text),
            },
            all => {
                let texts = all.iter().flat_map(|one| ["\n", &one.raw, &one.name]);
                CommandLine::Shell(line.rest.clone() + &String::from_iter(texts))
            }
        };
        Ok(Instruction::Run(command, mounts))
    }

    fn mount(&mut self, text: &str) -> Result<Option<Mount>, String> {
        let mut fields = BTreeMap::from([("type".to_owned(), "bind".to_owned())]);
        for field in text.split(',') {
            let (name, value) = field.split_once('=').unwrap_or((field, "true"));
            let name = match &*name.to_ascii_lowercase() {
                "dst" | "destination" | "target" => "target",
                "src" | "source" => "source",
                "type" | "from" | "id" | "mode" | "uid" | "gid" | "required" => name,
                "ro" | "readonly" | "rw" | "readwrite" | "sharing" | "size" | "env" => continue,
                _ => return Err(format!("RUN --mount has no field {name}")),
            };
            fields.insert(name.to_ascii_lowercase(), value.to_owned());
        }

        let from = fields
            .get("from")
            .map(|name| (self.source)(name))
            .transpose()?;
        let is_required = fields.get("required").is_some_and(|value| value == "true");
        match fields["type"].as_str() {
            kind @ ("secret" | "ssh") if !is_required => {
                self.warnings.push(format!(
                    "RUN --mount=type={kind} is empty: a build has no secrets"
                ));
                Ok(None)
            }
            "secret" | "ssh" => Err("the mount is required, and a build has no secrets".to_owned()),
            "cache" if from.is_some() => Err("a cache cannot begin `from` a stage".to_owned()),
            _ if !fields.contains_key("target") => Err("RUN --mount needs a target".to_owned()),
            "bind" | "cache" | "tmpfs" => Ok(Some(Mount { from, fields })),
            kind => Err(format!("RUN --mount has no type {kind}")),
        }
    }

    fn copy(&self, line: &Line) -> Result<Copying, String> {
        let mut copy = Copying {
            is_add: line.keyword == "ADD",
            documents: line.documents.clone(),
            ..Copying::default()
        };
        for (name, value) in &line.options {
            match name.as_str() {
                "from" if !copy.is_add => copy.from = Some((self.source)(value)?),
                "parents" if !copy.is_add => copy.keeps_parents = value != "false",
                "checksum" if copy.is_add => copy.checksum = Some(value.clone()),
                "chown" => copy.owner = Some(value.clone()),
                "chmod" => copy.mode = Some(value.clone()),
                "exclude" => copy.excluded.push(value.clone()),
                // It only changes how Docker keeps its layers.
                "link" => {}
                _ => return Err(unsupported(line, name)),
            }
        }

        copy.sources = line.list().unwrap_or_else(|| {
            let text = line.rest.replace("<< ", "<<").replace("<<- ", "<<-");
            let paths = words::split(&text, self.escape).filter(|word| !word.starts_with("<<"));
            paths.map(str::to_owned).collect()
        });
        let to = copy.sources.pop();
        copy.to = to
            .filter(|_| !copy.sources.is_empty() || !copy.documents.is_empty())
            .ok_or_else(|| format!("{} needs a source and a destination", line.keyword))?;
        Ok(copy)
    }
}

/// Reads `NAME` or `NAME=VALUE`.
pub(super) fn argument(word: String) -> (String, Option<String>) {
    match word.split_once('=') {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (word, None),
    }
}
