//! Dockerfiles, with the meaning that BuildKit gives them.
//!
//! `lines` and `instructions` read the file, and this module finds its stages. `words` expands variables,
//! mostly during the build, because their values depend on the image.

pub(crate) mod healthcheck;
pub(crate) mod instructions;
mod lines;
pub(crate) mod words;

use std::collections::{BTreeMap, BTreeSet};

use quorun_engine::submission::Invalid;

use self::instructions::{CommandLine, Instruction, Reading, Source, unsupported};
use self::lines::{Line, Mistake};
use self::words::{Expander, Variables};

/// Maximum size of a Dockerfile in bytes, and number of its instructions and of its stages.
const MAX_SIZE: usize = 1 << 20;
const MAX_INSTRUCTIONS: usize = 512;
const MAX_STAGES: usize = 64;
/// Maximum number of the variables, and of the options and sources of one instruction.
pub(crate) const MAX_PARTS: usize = 256;

/// A Dockerfile that is well-formed.
#[derive(Clone, Debug)]
pub struct Dockerfile {
    /// Stages up to the target. Those that it does not need are `None`.
    pub(crate) stages: Vec<Option<Stage>>,
    /// Values of `ARG` that the client has given, and those before the first `FROM`.
    pub(crate) given: Variables,
    pub(crate) global: Variables,
    pub(crate) expander: Expander,
    /// Parts of the file that have no effect.
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Stage {
    /// Its name in small letters, or else its index.
    name: String,
    /// Number of the line with its `FROM`.
    pub(crate) line: usize,
    pub(crate) base: Source,
    /// Instructions, each with its text for the log.
    pub(crate) steps: Vec<(String, Instruction)>,
    warnings: Vec<String>,
    /// Number of its first line with `RUN --network=none`.
    offline_line: Option<usize>,
}

impl Stage {
    fn sources(&self) -> impl Iterator<Item = &Source> {
        let copied = self.steps.iter().flat_map(|(_, step)| step.sources());
        copied.chain([&self.base])
    }
}

impl Dockerfile {
    /// Returns the number of the first line that is built, and asks to run without a network.
    pub(crate) fn offline_line(&self) -> Option<usize> {
        let mut stages = self.stages.iter().flatten();
        stages.find_map(|stage| stage.offline_line)
    }

    /// Returns the images that the build needs.
    pub(crate) fn images(&self) -> BTreeSet<&str> {
        let sources = self.stages.iter().flatten().flat_map(Stage::sources);
        let images = sources.filter_map(|source| match source {
            Source::Image(image) => Some(image.as_str()),
            Source::Stage(_) => None,
        });
        images.collect()
    }

    /// Reads a Dockerfile, up to the stage `target` or else the last one.
    pub(crate) fn parse(
        text: &str,
        args: BTreeMap<String, String>,
        target: Option<&str>,
    ) -> Result<Self, Invalid> {
        if text.len() > MAX_SIZE {
            return Err(Invalid::too_long(
                "dockerfile",
                text.len(),
                MAX_SIZE,
                "bytes",
            ));
        }

        let at_line = |(number, why): Mistake| {
            Invalid::new(
                "dockerfile",
                format!("dockerfile: line {number}: {why:.300}"),
            )
        };
        let mut parser =
            Parser::read(text.trim_start_matches('\u{feff}'), args).map_err(at_line)?;
        if parser.stages.is_empty() {
            return Err(Invalid::new("dockerfile", "dockerfile: FROM is missing"));
        }

        if let Some(target) = target {
            let names = Vec::from_iter(parser.stages.iter().map(|stage| stage.name.as_str()));
            let no_such = || Invalid::no_such("target", target, &names.join(", "));
            let index = parser.stage(target).ok_or_else(no_such)?;
            parser.stages.truncate(index + 1);
        }
        parser.finish().map_err(at_line)
    }
}

/// Returns the beginning of a step's text, for the log.
pub(crate) fn shortened(text: &str) -> String {
    let more = text.chars().nth(200).map_or("", |_| "…");
    format!("{text:.200}{more}")
}

struct Parser {
    escape: char,
    expander: Expander,
    given: Variables,
    global: Variables,
    /// Names of all `ARG`.
    declared: BTreeSet<String>,
    stages: Vec<Stage>,
}

/// Returns this node's architecture as Docker names it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Returns the arguments that Docker defines by itself.
fn predefined() -> Variables {
    let platform = format!("linux/{}", architecture());
    let mut all = Variables::new();
    for side in ["TARGET", "BUILD"] {
        let values = [
            ("PLATFORM", &*platform),
            ("OS", "linux"),
            ("ARCH", architecture()),
            ("VARIANT", ""),
        ];
        all.extend(values.map(|(name, value)| (format!("{side}{name}"), value.to_owned())));
    }
    all
}

impl Parser {
    fn read(text: &str, given: Variables) -> Result<Self, Mistake> {
        let escape = lines::escape(text)?;
        let mut parser = Self {
            escape,
            expander: Expander::new(escape),
            given,
            global: predefined(),
            declared: BTreeSet::new(),
            stages: Vec::new(),
        };
        for (line, count) in lines::read(text, escape).zip(1..) {
            let line = line?;
            let added = if count > MAX_INSTRUCTIONS {
                Err(format!(
                    "there are more than {MAX_INSTRUCTIONS} instructions"
                ))
            } else {
                parser.add(&line)
            };
            added.map_err(|why| (line.number, why))?;
        }
        Ok(parser)
    }

    fn stage(&self, name: &str) -> Option<usize> {
        let mut stages = self.stages.iter();
        stages.position(|stage| stage.name.eq_ignore_ascii_case(name))
    }

    /// Finds what the value of a `from` in the last stage stands for.
    fn source(&self, name: &str) -> Result<Source, String> {
        match name.parse().ok().or_else(|| self.stage(name)) {
            Some(index) if index < self.stages.len().saturating_sub(1) => Ok(Source::Stage(index)),
            Some(_) => Err(format!("from={name} is not an earlier stage")),
            None => Ok(Source::Image(name.to_owned())),
        }
    }

    fn add(&mut self, line: &Line) -> Result<(), String> {
        if line.keyword == "FROM" {
            return self.begin_stage(line);
        }
        let mut reading = Reading {
            escape: self.escape,
            source: &|name| self.source(name),
            warnings: Vec::new(),
            is_offline: false,
        };
        let instruction = reading.instruction(line)?;
        let warnings = reading.warnings;
        let is_offline = reading.is_offline;

        let parts = match &instruction {
            Instruction::Arg(all) => all.len(),
            Instruction::Env(all) => all.len(),
            Instruction::Copy(copy) => copy.sources.len() + copy.documents.len(),
            Instruction::Shell(all)
            | Instruction::Volume(all)
            | Instruction::Cmd(CommandLine::Argv(all))
            | Instruction::Entrypoint(CommandLine::Argv(all)) => all.len(),
            _ => 0,
        };
        if parts + line.options.len() > MAX_PARTS {
            return Err(format!(
                "{} has more than {MAX_PARTS} arguments",
                line.keyword
            ));
        }

        if let Instruction::Arg(arguments) = &instruction {
            self.declared
                .extend(arguments.iter().map(|(name, _)| name.clone()));
        }
        match (self.stages.last_mut(), instruction) {
            (Some(stage), instruction) => {
                let at_line = |text: String| format!("line {}: {text}", line.number);
                stage.warnings.extend(warnings.into_iter().map(at_line));
                if is_offline {
                    stage.offline_line.get_or_insert(line.number);
                }
                let title = shortened(&format!("{} {}", line.keyword, line.rest));
                stage.steps.push((title, instruction));
            }
            (None, Instruction::Arg(arguments)) => {
                for (name, default) in arguments {
                    let value = match (self.given.get(&name), default) {
                        (Some(given), _) => self.expander.spend(given).map(|()| given.clone())?,
                        (None, Some(default)) => self.expander.word(&default, &self.global)?,
                        (None, None) => continue,
                    };
                    self.global.insert(name, value);
                }
            }
            (None, _) => return Err(format!("FROM must come before {}", line.keyword)),
        }
        Ok(())
    }

    fn begin_stage(&mut self, line: &Line) -> Result<(), String> {
        let words = Vec::from_iter(words::split(&line.rest, self.escape).take(4));
        let name = match words[..] {
            [_] => self.stages.len().to_string(),
            [_, word, name] if word.eq_ignore_ascii_case("as") => name.to_ascii_lowercase(),
            _ => return Err("FROM should be followed by IMAGE or IMAGE AS NAME".to_owned()),
        };
        if self.stage(&name).is_some() {
            return Err(format!("there are two stages {name}"));
        }
        if self.stages.len() == MAX_STAGES {
            return Err(format!("there are more than {MAX_STAGES} stages"));
        }

        let mut warnings = Vec::new();
        for (option, value) in &line.options {
            if option != "platform" {
                return Err(unsupported(line, option));
            }
            let platform = self.expander.word(value, &self.global)?;
            if platform
                .split('/')
                .nth(1)
                .is_none_or(|asked| asked != architecture() && asked != std::env::consts::ARCH)
            {
                warnings.push(format!(
                    "line {}: --platform={platform:.50} has no effect; this node is {}",
                    line.number,
                    architecture()
                ));
            }
        }

        let image = self.expander.word(words[0], &self.global)?;
        self.stages.push(Stage {
            name,
            line: line.number,
            base: self
                .stage(&image)
                .map_or(Source::Image(image), Source::Stage),
            steps: Vec::new(),
            warnings,
            offline_line: None,
        });
        Ok(())
    }

    /// Leaves out the stages that the last one does not need.
    fn finish(self) -> Result<Dockerfile, Mistake> {
        let mut needed = BTreeSet::from([self.stages.len() - 1]);
        for (index, stage) in self.stages.iter().enumerate().rev() {
            if !needed.contains(&index) {
                continue;
            }
            for source in stage.sources() {
                match source {
                    Source::Stage(earlier) => drop(needed.insert(*earlier)),
                    Source::Image(image) if image == "scratch" => {
                        let why = "FROM scratch is not supported, because steps run in an image";
                        return Err((stage.line, why.to_owned()));
                    }
                    Source::Image(_) => {}
                }
            }
        }

        let mut warnings = Vec::new();
        let mut stages = Vec::new();
        for (index, mut stage) in self.stages.into_iter().enumerate() {
            if needed.contains(&index) {
                warnings.append(&mut stage.warnings);
            } else {
                warnings.push(format!(
                    "line {}: the result does not need the stage {:.100}, so it is not built",
                    stage.line, stage.name
                ));
            }
            stages.push(needed.contains(&index).then_some(stage));
        }

        let unused = self
            .given
            .keys()
            .filter(|name| !self.declared.contains(*name));
        warnings.extend(unused.map(|name| format!("the Dockerfile has no ARG {name}")));
        Ok(Dockerfile {
            stages,
            given: self.given,
            global: self.global,
            expander: self.expander,
            warnings,
        })
    }
}
