//! Definitions of languages. They are data, not code.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::codec::{self, is_false};
use crate::program::{Limits, SourceFile, StepLimits};

/// Replaced by the path of the entrypoint in a language's commands.
pub const SOURCE_PLACEHOLDER: &str = "{source}";
/// Replaced by the entrypoint and all other files in its directory with the same extension. Only valid
/// as a whole argument.
pub const SOURCES_PLACEHOLDER: &str = "{sources}";
/// Replaced by the path of the entrypoint without its extension, which some compilers use as the
/// name of their output.
pub const STEM_PLACEHOLDER: &str = "{stem}";
/// Replaced by the job's compiler arguments in the compile command. Only valid as a whole argument.
pub const COMPILE_ARGS_PLACEHOLDER: &str = "{compile_args}";

/// Replaced by 1 in `env`. A variable that contains it is set only if a client can watch the
/// program's output while it runs.
const LIVE_PLACEHOLDER: &str = "{live}";
/// Replaced by the step's memory in MiB, in `run` and `env`.
const MEMORY_PLACEHOLDER: &str = "{memory_mb}";
/// Replaced in `run` and `env` by the stack that a runtime can use, in KiB. This is seven eighths
/// of the step's stack; the rest stays reserved.
const STACK_PLACEHOLDER: &str = "{stack_kb}";
/// Range of the value of `{stack_kb}`, in KiB. Java does not start with less than this, or with
/// more than 1 GiB.
const STACK_KB: std::ops::RangeInclusive<u64> = 256..=1_000_000;

/// Values for the placeholders in a step's command and environment.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    /// Memory of the step, in KiB.
    pub memory_kb: u64,
    /// Stack of the step, in KiB.
    pub stack_kb: u64,
    /// True if a client can watch the program's output while it runs.
    pub watched: bool,
}

impl Allowance {
    fn fill(self, word: &str) -> String {
        if !word.contains('{') {
            return word.to_owned();
        }
        let stack_kb = (self.stack_kb / 8 * 7).clamp(*STACK_KB.start(), *STACK_KB.end());
        word.replace(MEMORY_PLACEHOLDER, &(self.memory_kb / 1024).to_string())
            .replace(STACK_PLACEHOLDER, &stack_kb.to_string())
    }
}

/// Definition of a language: how its programs are compiled and run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Language {
    /// Name in the API. It is lower case and never changes.
    pub name: String,
    /// Other names that the API accepts.
    pub aliases: Vec<String>,
    /// Display name, with the version in the standard image.
    pub title: String,
    /// Container image of the sandboxes.
    pub image: String,
    /// File name for a submission that consists of a single source text.
    pub source: String,
    /// Command of the compile step. It is executed without a shell.
    pub compile: Option<Vec<String>>,
    /// Command of the run step, executed without a shell. The job's arguments are appended.
    pub run: Vec<String>,
    /// Environment of both steps.
    pub env: BTreeMap<String, String>,
    /// Variables that make the interpreter load the hook with which it waits as a template. Empty
    /// if it has none.
    pub zygote: BTreeMap<String, String>,
    /// Modules that a template, an interpreter from which programs are forked, imports ahead of
    /// them, see [`preloaded`]. Empty if every program gets an interpreter of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub preload: Vec<String>,
    /// File name extensions for `quorun run FILE`, without the dot.
    pub extensions: Vec<String>,
    /// Default limits for submissions that do not specify their own.
    pub limits: Limits,
    /// Time limits of the compile step.
    pub compile_limits: StepLimits,
    /// A program that prints `hello`.
    pub example: String,
    /// Command that prints the version of the language's tools in a sandbox. Only the first line of
    /// its output is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_command: Option<Vec<String>>,
    /// Requirements of all jobs in this language, see [`requirement`](crate::requirement).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requires: Vec<String>,
    /// Hosts that all programs in the language can reach, as in
    /// [`JobSpec::network`](crate::JobSpec::network).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<String>,
}

/// A language's entry in the ledger. It defines the language, or disables one from the nodes'
/// language files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LanguageEntry {
    /// Number of the change that created this state. All languages share one count, so no two
    /// states of a language have the same version.
    pub version: u64,
    /// Time of the last change, in Unix milliseconds.
    pub changed_ms: u64,
    /// True if submissions in this language are rejected.
    #[serde(default, skip_serializing_if = "is_false")]
    pub disabled: bool,
    /// Definition of the language. With `None`, the nodes' language files define it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<Definition>,
}

/// Definition of a language in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Version of the entry when this definition was set. Disabling or enabling the language does
    /// not change it.
    pub version: u64,
    /// The image reference as the administrator gave it. `language.image` refers to the same image
    /// by its digest, if the digest was known.
    pub image: String,
    /// The language.
    pub language: Language,
}

/// Language definition that a job carries. The job runs with the definition it was accepted with,
/// even if the language is changed or removed afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pinned {
    /// Version of the definition.
    pub version: u64,
    /// The language, without the fields that execution does not need.
    pub language: Language,
}

impl Pinned {
    /// Copies a definition for a job. Omits the fields that execution does not need.
    #[must_use]
    pub fn new(definition: &Definition) -> Self {
        let Definition {
            version, language, ..
        } = definition;
        Self {
            version: *version,
            language: Language {
                aliases: Vec::new(),
                title: String::new(),
                extensions: Vec::new(),
                example: String::new(),
                version_command: None,
                requires: Vec::new(),
                network: Vec::new(),
                ..language.clone()
            },
        }
    }

    /// Returns the encoded size in bytes.
    #[must_use]
    pub fn payload_size(&self) -> u64 {
        codec::encode(self).len() as u64
    }
}

/// Returns what a node must be able to run for a job. For a language from the nodes' language
/// files, this is its name; for a definition in the ledger, `name@version`. The two cannot be
/// confused because names of languages do not contain `@`.
#[must_use]
pub fn needed(language: &str, definition: Option<u64>) -> Cow<'_, str> {
    match definition {
        None => Cow::Borrowed(language),
        Some(version) => Cow::Owned(format!("{language}@{version}")),
    }
}

impl Language {
    /// Returns whether `name` is the language's name or one of its aliases, ignoring case.
    #[must_use]
    pub fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
            || self.aliases.iter().any(|a| a.eq_ignore_ascii_case(name))
    }

    /// Returns the command of the compile step for a job, or `None` if the language has no compile
    /// step.
    ///
    /// The job's compiler arguments replace [`COMPILE_ARGS_PLACEHOLDER`]. A command without this
    /// placeholder gets them before its first word that contains the source, or at its end if there
    /// is none. There they follow the options of the command, so they take precedence over
    /// conflicting ones. They also precede the source, because some compilers ignore options after
    /// a file name.
    #[must_use]
    pub fn compile_command(
        &self,
        entrypoint: &str,
        files: &[SourceFile],
        compile_args: &[String],
    ) -> Option<Vec<String>> {
        let template = self.compile.as_deref()?;
        let says_where = |word: &String| word == COMPILE_ARGS_PLACEHOLDER;
        let has_source = |word: &String| {
            word == SOURCES_PLACEHOLDER
                || word.contains(SOURCE_PLACEHOLDER)
                || word.contains(STEM_PLACEHOLDER)
        };
        let (place, behind) = template.iter().position(says_where).map_or_else(
            || {
                // The first word is the compiler itself.
                let source = template.iter().skip(1).position(has_source);
                let place = source.map_or(template.len(), |n| n + 1);
                (place, place)
            },
            |place| (place, place + 1),
        );
        let (before, rest) = template.split_at(place);
        let behind = &rest[behind - place..];
        let mut command = Self::command(before, entrypoint, files);
        command.extend_from_slice(compile_args);
        command.extend(Self::command(behind, entrypoint, files));
        Some(command)
    }

    /// Returns the command of the run step for a job, without the job's own arguments.
    #[must_use]
    pub fn run_command(
        &self,
        entrypoint: &str,
        files: &[SourceFile],
        allowance: Allowance,
    ) -> Vec<String> {
        let template: Vec<String> = self.run.iter().map(|word| allowance.fill(word)).collect();
        Self::command(&template, entrypoint, files)
    }

    /// Returns the environment of a step.
    #[must_use]
    pub fn environment(&self, allowance: Allowance) -> BTreeMap<String, String> {
        let wanted = |value: &str| allowance.watched || !value.contains(LIVE_PLACEHOLDER);
        let env = self.env.iter().filter(|(_, value)| wanted(value));
        env.map(|(name, value)| {
            let value = allowance.fill(value).replace(LIVE_PLACEHOLDER, "1");
            (name.clone(), value)
        })
        .collect()
    }

    /// Replaces the placeholders for source files in a command.
    #[must_use]
    pub fn command(template: &[String], entrypoint: &str, files: &[SourceFile]) -> Vec<String> {
        let (directory, name) =
            entrypoint.split_at(entrypoint.rfind('/').map_or(0, |slash| slash + 1));
        let (stem, extension) = match name.rfind('.') {
            Some(dot) if dot > 0 => name.split_at(dot),
            _ => (name, ""),
        };
        let belongs = |file: &&SourceFile| {
            file.name != entrypoint
                && file.name.strip_prefix(directory).is_some_and(|name| {
                    !extension.is_empty() && !name.contains('/') && name.ends_with(extension)
                })
        };
        let mut command = Vec::with_capacity(template.len());
        for word in template {
            if word == SOURCES_PLACEHOLDER {
                command.push(entrypoint.to_owned());
                command.extend(files.iter().filter(belongs).map(|file| file.name.clone()));
                continue;
            }
            // Replace in a single pass, because a file name can itself look like a placeholder.
            let parts: Vec<String> = word
                .split(SOURCE_PLACEHOLDER)
                .map(|part| part.replace(STEM_PLACEHOLDER, &format!("{directory}{stem}")))
                .collect();
            command.push(parts.join(entrypoint));
        }
        command
    }
}

/// Splits an entry of [`Language::preload`], `MODULE` or `MODULE for WORD…`, into the module and the
/// words. A module with words is imported only for programs whose source has one of them.
#[must_use]
pub fn preloaded(entry: &str) -> (&str, Option<&str>) {
    let parts = entry.split_once(" for ");
    parts.map_or((entry, None), |(module, words)| (module, Some(words)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(words: &[&str], entrypoint: &str, others: &[&str]) -> Vec<String> {
        let template: Vec<String> = words.iter().map(|w| (*w).to_owned()).collect();
        let files: Vec<SourceFile> = others
            .iter()
            .chain(&[entrypoint])
            .map(|name| SourceFile {
                name: (*name).to_owned(),
                content: crate::content::Content::default(),
                executable: false,
            })
            .collect();
        Language::command(&template, entrypoint, &files)
    }

    #[test]
    fn entrypoint_placeholder_is_replaced() {
        assert_eq!(
            command(&["cc", "{source}", "-o", "{stem}.o"], "src/a.b.c", &[]),
            ["cc", "src/a.b.c", "-o", "src/a.b.o"]
        );
        assert_eq!(command(&["{stem}"], "v1.2/program", &[]), ["v1.2/program"]);
        assert_eq!(command(&["{stem}"], ".hidden", &[]), [".hidden"]);
        assert_eq!(command(&["{source}"], "{stem}.py", &[]), ["{stem}.py"]);
    }

    fn language(compile: &[&str], run: &[&str]) -> Language {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        Language {
            name: "x".to_owned(),
            aliases: Vec::new(),
            title: String::new(),
            image: String::new(),
            source: "a.c".to_owned(),
            compile: Some(words(compile)),
            run: words(run),
            env: BTreeMap::new(),
            zygote: BTreeMap::new(),
            preload: Vec::new(),
            extensions: Vec::new(),
            limits: Limits::default(),
            compile_limits: StepLimits {
                cpu_ms: 1,
                wall_ms: 1,
            },
            example: String::new(),
            version_command: None,
            requires: Vec::new(),
            network: Vec::new(),
        }
    }

    fn compiled(template: &[&str], compile_args: &[&str]) -> Vec<String> {
        let language = language(template, &[]);
        let compile_args: Vec<String> = compile_args.iter().map(|&arg| arg.to_owned()).collect();
        let command = language.compile_command("a.c", &[], &compile_args);
        assert_eq!(
            Language {
                compile: None,
                ..language
            }
            .compile_command("a.c", &[], &compile_args),
            None
        );
        command.unwrap()
    }

    #[test]
    fn limit_placeholders_are_replaced() {
        let run = ["vm", "-m{memory_mb}m", "-s{stack_kb}", "{source}"];
        let mut language = language(&[], &run);
        let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        language.env = BTreeMap::from([
            variable("EMPTY", ""),
            variable("HEAP", "{memory_mb}:{other}"),
            variable("LIVE", "on={live}"),
        ]);
        let mut allowance = Allowance {
            memory_kb: 65_536,
            stack_kb: 8192,
            watched: true,
        };
        assert_eq!(
            language.run_command("{memory_mb}.c", &[], allowance),
            ["vm", "-m64m", "-s7168", "{memory_mb}.c"]
        );
        let mut expected = BTreeMap::from([
            variable("EMPTY", ""),
            variable("HEAP", "64:{other}"),
            variable("LIVE", "on=1"),
        ]);
        assert_eq!(language.environment(allowance), expected);
        allowance.watched = false;
        expected.remove("LIVE");
        assert_eq!(language.environment(allowance), expected);
    }

    #[test]
    fn compile_args_replace_placeholder() {
        let template = ["cc", "-O2", "{sources}", "{compile_args}", "-lm"];
        assert_eq!(
            compiled(&template, &["-O0", "{source}"]),
            ["cc", "-O2", "a.c", "-O0", "{source}", "-lm"]
        );
        assert_eq!(compiled(&template, &[]), ["cc", "-O2", "a.c", "-lm"]);
        // Only a whole word is a placeholder.
        assert_eq!(
            compiled(&["cc", "x{compile_args}", "{source}"], &["-g"]),
            ["cc", "x{compile_args}", "-g", "a.c"]
        );
    }

    #[test]
    fn compile_args_default_before_source() {
        for (template, expected) in [
            (
                &["cc", "-o", "main", "{sources}", "-lm"][..],
                &["cc", "-o", "main", "-g", "a.c", "-lm"][..],
            ),
            (
                &["go", "build", "-o={stem}", "{source}"],
                &["go", "build", "-g", "-o=a", "a.c"],
            ),
            (&["make"], &["make", "-g"]),
            (&["{source}", "x"], &["a.c", "x", "-g"]),
        ] {
            assert_eq!(compiled(template, &["-g"]), expected);
        }
    }

    #[test]
    fn sources_placeholder_matches_extension() {
        let others = ["b.c", "b.h", "sub/c.c", "c.cc", "data"];
        assert_eq!(
            command(&["cc", "{sources}", "-lm"], "a.c", &others),
            ["cc", "a.c", "b.c", "-lm"]
        );
        assert_eq!(
            command(&["{sources}"], "sub/a.c", &others),
            ["sub/a.c", "sub/c.c"]
        );
        assert_eq!(command(&["{sources}"], "data", &["other"]), ["data"]);
    }
}
