//! Translation of a Dockerfile with one stage into steps.

use std::collections::BTreeMap;

use quorun_api::environment::MAX_STEPS;

use super::recipe::{Base, CopyFiles, Instruction, Recipe};
use super::variables::expand;
use crate::submission::Invalid;

/// Endings of the files that `ADD` would unpack.
const ARCHIVES: [&str; 7] = [".tar", ".gz", ".tgz", ".bz2", ".xz", ".txz", ".zst"];

#[derive(Default)]
struct Translation {
    recipe: Recipe,
    has_base: bool,
    may_be_root: bool,
    /// Values that the client gives to `ARG`, and whether one has asked for them.
    given: BTreeMap<String, (String, bool)>,
    /// Values of `ARG` before `FROM`.
    global: BTreeMap<String, String>,
    /// Program and options of `SHELL`.
    shell: Vec<String>,
}

impl Recipe {
    /// Translates a Dockerfile. Its steps begin as root in `/` if the client may be root.
    ///
    /// # Errors
    /// Returns an error that names the line with something malformed or unsupported.
    pub fn of_dockerfile(
        text: &str,
        args: BTreeMap<String, String>,
        may_be_root: bool,
    ) -> Result<Self, Invalid> {
        let given = args
            .into_iter()
            .map(|(name, value)| (name, (value, false)))
            .collect();
        let mut translation = Translation {
            may_be_root,
            given,
            ..Translation::default()
        };
        let lines = instructions(text);
        if lines.len() > MAX_STEPS {
            return Err(Invalid::too_long(
                "dockerfile",
                lines.len(),
                MAX_STEPS,
                "instructions",
            ));
        }
        for (number, line) in lines {
            translation.add(line.trim()).map_err(|why| {
                Invalid::new(
                    "dockerfile",
                    format!("dockerfile: line {number}: {why:.300}"),
                )
            })?;
        }
        if !translation.has_base {
            return Err(Invalid::new("dockerfile", "dockerfile: FROM is missing"));
        }
        let unused = translation
            .given
            .iter()
            .filter(|(_, (_, is_used))| !is_used);
        translation
            .recipe
            .warnings
            .extend(unused.map(|(name, _)| format!("the Dockerfile has no ARG {name}")));
        Ok(translation.recipe)
    }
}

/// Joins continued lines and drops comments. Each instruction has the number of its first line.
fn instructions(text: &str) -> Vec<(usize, String)> {
    let (mut all, mut continues) = (Vec::<(usize, String)>::new(), false);
    for (line, number) in text
        .trim_start_matches('\u{feff}')
        .lines()
        .map(str::trim_end)
        .zip(1..)
    {
        let is_comment = line.trim_start().starts_with('#') && line.replace(' ', "") != "#escape=`";
        if line.is_empty() || is_comment {
            continue;
        }
        let part = line.strip_suffix('\\').unwrap_or(line);
        match all.last_mut().filter(|_| continues) {
            Some((_, begun)) => begun.push_str(part),
            None => all.push((number, part.to_owned())),
        }
        continues = part != line;
    }
    all
}

fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

impl Translation {
    fn add(&mut self, line: &str) -> Result<(), String> {
        let (keyword, mut rest) = first_word(line);
        let (keyword, mut copy) = (keyword.to_ascii_uppercase(), CopyFiles::default());
        while rest.starts_with("--") {
            let option;
            (option, rest) = first_word(rest);
            match (
                keyword.as_str(),
                option.split_once('=').unwrap_or((option, "")),
            ) {
                ("COPY" | "ADD", ("--chown", owner)) => copy.owner = Some(unquoted(owner)?),
                ("COPY" | "ADD", ("--chmod", mode)) => copy.mode = Some(unquoted(mode)?),
                ("COPY" | "ADD", ("--link", _))
                | ("FROM", ("--platform", _))
                | ("HEALTHCHECK", _) => self.warn(format!("{keyword} {option} has no effect")),
                (_, (name, _)) => return Err(format!("{keyword} {name} is not supported")),
            }
        }
        let list = serde_json::from_str::<Vec<String>>(rest).ok();
        match keyword.as_str() {
            _ if line.starts_with('#') => {
                return Err("the directive `escape` is not supported".to_owned());
            }
            _ if rest.is_empty() => return Err(format!("{keyword} needs an argument")),
            "FROM" => self.base(first_word(rest).0)?,
            "ARG" => self.arguments(rest)?,
            _ if !self.has_base => return Err(format!("FROM must come before {keyword}")),
            "RUN" | "COPY" | "ADD" if has_here_document(rest) => {
                return Err("here-documents are not supported; copy a file instead".to_owned());
            }
            "RUN" => {
                let argv = list.or_else(|| {
                    (!self.shell.is_empty()).then(|| [&self.shell[..], &[rest.to_owned()]].concat())
                });
                let quote = |word: &String| format!(" '{}'", word.replace('\'', r"'\''"));
                let command = argv.map_or_else(
                    || rest.to_owned(),
                    |argv| format!("exec{}", String::from_iter(argv.iter().map(quote))),
                );
                self.recipe.steps.push(Instruction::Run {
                    command,
                    user: None,
                });
            }
            "COPY" | "ADD" => {
                copy.sources = list.map_or_else(|| words(rest, true), Ok)?;
                copy.to = copy
                    .sources
                    .pop()
                    .filter(|_| !copy.sources.is_empty())
                    .ok_or(format!("{keyword} needs a source and a destination"))?;
                let is_special = |source: &String| {
                    source.contains(':') || ARCHIVES.iter().any(|ending| source.ends_with(ending))
                };
                if keyword == "ADD" && copy.sources.iter().any(is_special) {
                    return Err(
                        "ADD of a URL or an archive is not supported; use RUN with curl or tar"
                            .to_owned(),
                    );
                }
                if keyword == "ADD"
                    && copy
                        .sources
                        .iter()
                        .any(|source| source.contains(['$', '*', '?']))
                {
                    self.warn("ADD copies archives without unpacking them".to_owned());
                }
                copy.owner = copy
                    .owner
                    .or_else(|| self.may_be_root.then(|| "root".to_owned()));
                self.recipe.steps.push(Instruction::Copy(copy));
            }
            "ENV" => self.recipe.steps.push(Instruction::Env(assignments(rest)?)),
            "WORKDIR" => self
                .recipe
                .steps
                .push(Instruction::Workdir(unquoted(rest)?)),
            "USER" => self.recipe.steps.push(Instruction::User(unquoted(rest)?)),
            "SHELL" => self.shell = list.ok_or("SHELL needs a list in JSON")?,
            "CMD" | "ENTRYPOINT" => self.warn(format!(
                "{keyword} has no effect; `start` has the commands that begin with a session"
            )),
            "EXPOSE" | "HEALTHCHECK" | "LABEL" | "MAINTAINER" | "STOPSIGNAL" | "VOLUME" => {
                self.warn(format!("{keyword} has no effect"));
            }
            _ => return Err(format!("{keyword} is not supported")),
        }
        Ok(())
    }

    fn warn(&mut self, text: String) {
        self.recipe.warnings.push(text);
    }

    fn base(&mut self, image: &str) -> Result<(), String> {
        if std::mem::replace(&mut self.has_base, true) {
            return Err("several stages are not supported".to_owned());
        }
        self.recipe.base = Base::Image(expand(&unquoted(image)?, &self.global)?);
        match self.may_be_root {
            true => self.recipe.steps.extend([
                Instruction::User("root".to_owned()),
                Instruction::Workdir("/".to_owned()),
            ]),
            false => self.warn(
                "the steps begin as `user` in its home folder, because this token may not be root"
                    .to_owned(),
            ),
        }
        Ok(())
    }

    fn arguments(&mut self, text: &str) -> Result<(), String> {
        let literal = |value: &String| value.replace('$', "$$");
        for word in words(text, true)? {
            let (name, mut value) = match word.split_once('=') {
                Some((name, default)) => (name, Some(default.to_owned())),
                None => (&*word, self.global.get(&word).map(literal)),
            };
            if let Some((given, is_used)) = self.given.get_mut(name) {
                (value, *is_used) = (Some(literal(given)), true);
            }
            let Some(value) = value else { continue };
            if self.global.len() + self.recipe.steps.len() >= MAX_STEPS {
                return Err(format!(
                    "there are more than {MAX_STEPS} steps and arguments"
                ));
            } else if self.has_base {
                self.recipe
                    .steps
                    .push(Instruction::Arg([(name.to_owned(), value)].into()));
            } else {
                self.global
                    .insert(name.to_owned(), expand(&value, &self.global)?);
            }
        }
        Ok(())
    }
}

fn has_here_document(text: &str) -> bool {
    let is_marker = |word: &String| {
        word.strip_prefix("<<")
            .is_some_and(|name| name.starts_with(|c: char| c == '-' || c.is_alphabetic()))
    };
    words(text, true).is_ok_and(|words| words.iter().any(is_marker))
}

/// Reads `A=1 B=2`, or `A 1`.
fn assignments(text: &str) -> Result<BTreeMap<String, String>, String> {
    let (name, value) = first_word(text);
    if !name.contains('=') && !value.is_empty() {
        return Ok([(name.to_owned(), unquoted(value)?)].into());
    }
    let pair = |word: &String| {
        word.split_once('=')
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .ok_or(format!("{word:?} should be NAME=VALUE"))
    };
    words(text, true)?.iter().map(pair).collect()
}

fn unquoted(text: &str) -> Result<String, String> {
    Ok(words(text, false)?.concat())
}

/// Removes quotes and backslashes, and doubles the dollar signs that they protect from [`expand`].
fn words(text: &str, splits: bool) -> Result<Vec<String>, String> {
    let (mut all, mut word, mut quote, mut chars) =
        (Vec::new(), None::<String>, None, text.chars().peekable());
    while let Some(c) = chars.next() {
        if splits && quote.is_none() && c.is_whitespace() {
            all.extend(word.take());
            continue;
        }
        let (word, is_literal) = (word.get_or_insert_default(), quote == Some('\''));
        let escaped = chars.next_if(|next| {
            c == '\\' && !is_literal && (quote.is_none() || "\"$\\".contains(*next))
        });
        match (c, escaped) {
            (_, Some('$')) => word.push_str("$$"),
            (_, Some(escaped)) => word.push(escaped),
            ('$', _) if is_literal => word.push_str("$$"),
            ('"' | '\'', _) if quote.is_none() => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            _ => word.push(c),
        }
    }
    all.extend(word);
    quote.map_or(Ok(all), |quote| Err(format!("a {quote} is not closed")))
}
