//! Checks of language definitions.

use std::collections::BTreeMap;

use quorun_model::language::COMPILE_ARGS_PLACEHOLDER;
use quorun_model::{Language, Limits, Requirement, StepLimits};
use serde::Deserialize;

use super::DefinitionError;
use super::limits::{PartialLimits, PartialStepLimits, check_minimum};
use crate::hosts::HostPattern;

/// Maximum lengths, in bytes, and maximum numbers of items in a language definition.
const MAX_NAME: usize = 40;
const MAX_ALIASES: usize = 16;
const MAX_TITLE: usize = 200;
const MAX_WORDS: usize = 64;
const MAX_WORD: usize = 4096;
const MAX_VARIABLES: usize = 64;
const MAX_MODULES: usize = 64;
const MAX_REQUIREMENTS: usize = 8;
const MAX_HOSTS: usize = 32;
const MAX_SOURCE: usize = 100;
const MAX_EXAMPLE: usize = 16 << 10;

/// Definition of a language, as written in a language file or sent by an admin.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs)] // the fields of `quorun_model::Language`
pub struct Definition {
    pub name: String,
    #[serde(default)]
    pub aliases: Vec<String>,
    #[serde(default)]
    pub title: Option<String>,
    #[serde(default)]
    pub image: Option<String>,
    pub source: String,
    #[serde(default)]
    pub compile: Option<Vec<String>>,
    pub run: Vec<String>,
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    #[serde(default)]
    pub zygote: BTreeMap<String, String>,
    #[serde(default)]
    pub preload: Vec<String>,
    #[serde(default)]
    pub extensions: Vec<String>,
    #[serde(default)]
    pub limits: PartialLimits,
    #[serde(default)]
    pub compile_limits: PartialStepLimits,
    #[serde(default)]
    pub example: String,
    #[serde(default)]
    pub version_command: Option<Vec<String>>,
    #[serde(default)]
    pub requires: Vec<String>,
    #[serde(default)]
    pub network: Vec<String>,
}

/// Checks a definition and converts it to a language. `limits` and `compile_limits` replace the
/// limits that it omits.
///
/// # Errors
/// Returns an error that names the first invalid field.
pub fn define(
    entry: Definition,
    limits: &Limits,
    compile_limits: PartialStepLimits,
) -> Result<Language, DefinitionError> {
    check_names_and_sizes(&entry)?;
    let name = entry.name;
    let title = entry.title.unwrap_or_else(|| name.clone());
    if title.contains(char::is_control) {
        let text = "title has control characters".to_owned();
        return Err(DefinitionError::of("title", &title, None, text));
    }
    let Some(image) = entry.image else {
        return Err(DefinitionError::new("image", "image is missing"));
    };
    if !is_image(&image) {
        return Err(DefinitionError::of(
            "image",
            &image,
            None,
            format!(
                "\"{}\" is not the name of an image, such as python:3.13, or host:5000/name@sha256:…",
                beginning(&image)
            ),
        ));
    }
    for (field, command) in [
        ("run", Some(&entry.run)),
        ("compile", entry.compile.as_ref()),
        ("version_command", entry.version_command.as_ref()),
    ] {
        command.map_or(Ok(()), |command| is_command(field, command))?;
        command.map_or(Ok(()), |command| takes_compile_args(field, command))?;
    }
    check_file_names(&entry.source, &entry.extensions)?;
    for (field, variables) in [("env", &entry.env), ("zygote", &entry.zygote)] {
        for (variable, value) in variables {
            let sound = !variable.is_empty()
                && variable.len() <= MAX_WORD
                && value.len() <= MAX_WORD
                && !variable.contains(['=', '\0'])
                && !value.contains('\0');
            if !sound {
                // The error omits the value, which may be secret.
                return Err(DefinitionError {
                    limit: Some(MAX_WORD as u64),
                    ..DefinitionError::new(
                        format!("{field}.{}", beginning(variable)),
                        format!(
                            "{field}: a variable has a name that is not empty and has no =, and neither name nor value has NUL or more than {MAX_WORD} bytes"
                        ),
                    )
                });
            }
        }
    }
    if let Some(variable) = entry
        .zygote
        .keys()
        .find(|name| entry.env.contains_key(*name))
    {
        return Err(DefinitionError::new(
            "zygote",
            format!("{variable} is in zygote and in env; what it has in env would be lost"),
        ));
    }
    check_preload(&entry.preload, &entry.zygote)?;
    let requires = check_requirements(&entry.requires)?;
    let network = check_network(&entry.network)?;
    let limits = entry.limits.over(limits);
    check_minimum(&limits)?;
    let (own_step, all_step) = (entry.compile_limits, compile_limits);
    let compile_limits = StepLimits {
        cpu_ms: own_step.cpu_ms.or(all_step.cpu_ms).unwrap_or(10_000),
        wall_ms: own_step.wall_ms.or(all_step.wall_ms).unwrap_or(20_000),
    };
    if compile_limits.cpu_ms == 0 || compile_limits.wall_ms == 0 {
        return Err(DefinitionError {
            value: Some(0.into()),
            limit: Some(1),
            ..DefinitionError::new("compile_limits", "compile_limits has a 0")
        });
    }
    Ok(Language {
        title,
        name,
        aliases: entry.aliases,
        image,
        source: entry.source,
        compile: entry.compile,
        run: entry.run,
        env: entry.env,
        zygote: entry.zygote,
        preload: entry.preload,
        extensions: entry.extensions,
        limits,
        compile_limits,
        example: entry.example,
        version_command: entry.version_command,
        requires,
        network,
    })
}

fn check_names_and_sizes(entry: &Definition) -> Result<(), DefinitionError> {
    for (field, word) in std::iter::once(("name", &entry.name))
        .chain(entry.aliases.iter().map(|alias| ("aliases", alias)))
    {
        if !is_name(word) {
            return Err(DefinitionError::of(
                field,
                word,
                Some(MAX_NAME),
                format!(
                    "\"{}\" is no name: it should have 1 to {MAX_NAME} of a-z, 0-9, and + # . _ -",
                    beginning(word)
                ),
            ));
        }
    }
    for (field, count, most) in [
        ("aliases", entry.aliases.len(), MAX_ALIASES),
        ("extensions", entry.extensions.len(), MAX_ALIASES),
        ("env", entry.env.len(), MAX_VARIABLES),
        ("zygote", entry.zygote.len(), MAX_VARIABLES),
        ("preload", entry.preload.len(), MAX_MODULES),
        ("requires", entry.requires.len(), MAX_REQUIREMENTS),
        ("network", entry.network.len(), MAX_HOSTS),
        ("example", entry.example.len(), MAX_EXAMPLE),
        (
            "title",
            entry.title.as_ref().map_or(0, String::len),
            MAX_TITLE,
        ),
    ] {
        if count > most {
            return Err(DefinitionError::many(field, count, most));
        }
    }
    Ok(())
}

fn check_file_names(source: &str, extensions: &[String]) -> Result<(), DefinitionError> {
    let is_file = !source.is_empty()
        && source.len() <= MAX_SOURCE
        && !source.starts_with('-')
        && !source.contains(['/', '\0'])
        && !matches!(source, "." | "..");
    if !is_file {
        return Err(DefinitionError::of(
            "source",
            source,
            Some(MAX_SOURCE),
            format!(
                "source should be a file name of at most {MAX_SOURCE} bytes that does not begin with -"
            ),
        ));
    }
    for extension in extensions {
        if !is_name(extension) || extension.starts_with('.') {
            return Err(DefinitionError::of(
                "extensions",
                extension,
                Some(MAX_NAME),
                format!(
                    "\"{}\" is no extension; it should be like py, without the dot",
                    beginning(extension)
                ),
            ));
        }
    }
    Ok(())
}

/// Checks the modules of a template. The variables in `zygote` make its interpreter wait.
fn check_preload(
    modules: &[String],
    zygote: &BTreeMap<String, String>,
) -> Result<(), DefinitionError> {
    if !modules.is_empty() && zygote.is_empty() {
        return Err(DefinitionError::new(
            "preload",
            "preload needs zygote, which makes the interpreter wait",
        ));
    }
    let is_module = |name: &str| {
        name.split('.')
            .all(|part| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || c == '_'))
    };
    let is_entry = |entry: &str| {
        let (module, words) = quorun_model::language::preloaded(entry);
        let mut words = words.into_iter().flat_map(|words| words.split(' '));
        entry.len() <= MAX_SOURCE && is_module(module) && words.all(is_module)
    };
    match modules.iter().find(|entry| !is_entry(entry)) {
        None => Ok(()),
        Some(module) => Err(DefinitionError::of(
            "preload",
            module,
            Some(MAX_SOURCE),
            format!(
                "\"{}\" is no name of a module, such as json, numpy.random or \"numpy for numpy pandas\"",
                beginning(module)
            ),
        )),
    }
}

/// Checks the requirements on nodes, and returns them in the form that jobs have.
fn check_requirements(requires: &[String]) -> Result<Vec<String>, DefinitionError> {
    let check = |text: &String| {
        let requirement: Result<Requirement, _> = text.parse();
        requirement
            .map(|requirement| requirement.to_string())
            .map_err(|error| {
                let detail = format!("\"{}\" is no requirement: {error}", beginning(text));
                DefinitionError::of("requires", text, None, detail)
            })
    };
    requires.iter().map(check).collect()
}

/// Checks the hosts in the network of programs, and returns them in the form that jobs have.
fn check_network(hosts: &[String]) -> Result<Vec<String>, DefinitionError> {
    let check = |text: &String| {
        let host: Result<HostPattern, _> = text.parse();
        host.map(|host| host.to_string()).map_err(|error| {
            let detail = format!("\"{}\" {error}", beginning(text));
            DefinitionError::of("network", text, None, detail)
        })
    };
    hosts.iter().map(check).collect()
}

/// Returns the beginning of a text, for use in error messages.
fn beginning(text: &str) -> String {
    text.chars().take(60).filter(|c| !c.is_control()).collect()
}

/// Checks a command. It runs without a shell.
fn is_command(field: &str, command: &[String]) -> Result<(), DefinitionError> {
    if command.first().is_none_or(String::is_empty) {
        return Err(DefinitionError {
            value: Some(command.len().into()),
            limit: Some(1),
            ..DefinitionError::new(
                field,
                if field == "run" {
                    "run is empty".to_owned()
                } else {
                    format!("{field} is empty; leave it out")
                },
            )
        });
    }
    if command.len() > MAX_WORDS {
        return Err(DefinitionError::many(field, command.len(), MAX_WORDS));
    }
    match command
        .iter()
        .find(|word| word.len() > MAX_WORD || word.contains('\0'))
    {
        Some(word) if word.len() > MAX_WORD => {
            Err(DefinitionError::many(field, word.len(), MAX_WORD))
        }
        Some(_) => Err(DefinitionError::new(
            field,
            format!("{field} has a NUL byte"),
        )),
        None => Ok(()),
    }
}

/// Checks the placeholder for a job's compiler arguments. It may occur once, as a separate argument
/// after the name of the compiler, and only in the compile command.
fn takes_compile_args(field: &str, command: &[String]) -> Result<(), DefinitionError> {
    let places = command
        .iter()
        .enumerate()
        .filter(|(_, word)| word.contains(COMPILE_ARGS_PLACEHOLDER));
    let places: Vec<(usize, &String)> = places.collect();
    match places[..] {
        [] => Ok(()),
        [(n, word)] if n > 0 && field == "compile" && word == COMPILE_ARGS_PLACEHOLDER => Ok(()),
        _ => Err(DefinitionError::new(
            field,
            format!(
                "{field}: {COMPILE_ARGS_PLACEHOLDER} may be there once, as a word of its own of compile, behind the compiler"
            ),
        )),
    }
}

/// Returns whether container engines accept the name of an image. Nothing else may pass, because
/// the name becomes part of a path in the engine's API.
fn is_image(name: &str) -> bool {
    let (name, digest) = match name.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (name, None),
    };
    let digest_is_one = digest.is_none_or(|digest| {
        digest.split_once(':').is_some_and(|(kind, hex)| {
            matches!((kind, hex.len()), ("sha256", 64) | ("sha512", 128))
                && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
        })
    });
    let last = name.rfind('/').map_or(0, |slash| slash + 1);
    let (repository, tag) = match name[last..].find(':') {
        Some(colon) => (&name[..last + colon], Some(&name[last + colon + 1..])),
        None => (name, None),
    };
    let is_word = |word: &str, more: &[u8]| {
        word.starts_with(|c: char| c.is_ascii_alphanumeric())
            && !word.contains("..")
            && word
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b) || more.contains(&b))
    };
    let tag_is_one = tag.is_none_or(|tag| {
        let bytes = tag.as_bytes();
        let sound = |b: &u8| b.is_ascii_alphanumeric() || b"._-".contains(b);
        !bytes.is_empty() && bytes.len() <= 128 && bytes.iter().all(sound) && !tag.contains("..")
    });
    name.len() <= 255
        && digest_is_one
        && tag_is_one
        && repository.split('/').enumerate().all(|(n, part)| {
            // Only a registry can have a port.
            let more: &[u8] = if n == 0 && repository.contains('/') {
                b":"
            } else {
                b""
            };
            is_word(part, more)
        })
}

/// Returns whether a language name is valid. Names are part of URLs and of keys in the ledger.
fn is_name(word: &str) -> bool {
    !word.is_empty()
        && word.len() <= MAX_NAME
        && word
            .bytes()
            .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"+#._-".contains(&b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_names_of_images() {
        let digest = "a".repeat(64);
        for name in [
            "python",
            "python:3.13",
            "quorun/sandbox:0.3.0",
            "registry.example:5000/a/b:v1",
            "localhost:5000/x",
            &format!("python@sha256:{digest}"),
            &format!("python:3@sha256:{digest}"),
        ] {
            assert!(is_image(name), "{name}");
        }
        for name in [
            "",
            "-rm",
            "a b",
            "../containers/x",
            "a/../b",
            "a//b",
            "/a",
            "a/",
            "a:",
            "a:b:c",
            "a:..",
            "a?x=1",
            "a#b",
            "a%2e",
            "a\0",
            "é",
            "a@sha256:00",
            "a@",
            &format!("a@sha256:{}", "A".repeat(64)),
            &"a".repeat(256),
        ] {
            assert!(!is_image(name), "{name}");
        }
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let words = |words: &[&str]| {
            words
                .iter()
                .map(|word| (*word).to_owned())
                .collect::<Vec<_>>()
        };
        let good = || Definition {
            name: "a".to_owned(),
            image: Some("a".to_owned()),
            source: "a".to_owned(),
            run: words(&["a"]),
            ..Definition::default()
        };
        let define =
            |definition| define(definition, &Limits::default(), PartialStepLimits::default());
        assert!(define(good()).is_ok());
        type Spoil = fn(&mut Definition);
        let spoiled: [(&str, Spoil); 28] = [
            ("name", |d| d.name = "A".to_owned()),
            ("name", |d| d.name = "a@1".to_owned()),
            ("name", |d| d.name = "a".repeat(41)),
            ("aliases", |d| d.aliases = vec![String::new()]),
            ("aliases", |d| d.aliases = vec!["a".to_owned(); 17]),
            ("title", |d| d.title = Some("t".repeat(201))),
            ("title", |d| d.title = Some("a\nb".to_owned())),
            ("image", |d| d.image = None),
            ("image", |d| d.image = Some("a b".to_owned())),
            ("run", |d| d.run.clear()),
            ("run", |d| d.run = vec![String::new()]),
            ("run", |d| d.run = vec!["a".to_owned(); 65]),
            ("compile", |d| d.compile = Some(Vec::new())),
            ("compile", |d| d.compile = Some(vec!["a\0".to_owned()])),
            ("version_command", |d| {
                d.version_command = Some(vec!["a".repeat(4097)]);
            }),
            ("source", |d| d.source = "a/b".to_owned()),
            ("source", |d| d.source = "..".to_owned()),
            ("source", |d| d.source = "-a".to_owned()),
            ("extensions", |d| d.extensions = vec![".py".to_owned()]),
            ("env.A=B", |d| {
                drop(d.env.insert("A=B".to_owned(), String::new()));
            }),
            ("zygote.", |d| {
                drop(d.zygote.insert(String::new(), String::new()));
            }),
            ("preload", |d| d.preload = vec!["json".to_owned()]),
            ("requires", |d| d.requires = vec!["gpu>1".to_owned()]),
            ("requires", |d| d.requires = vec!["gpu".to_owned(); 9]),
            ("network", |d| d.network = vec!["http://host".to_owned()]),
            ("network", |d| d.network = vec!["host".to_owned(); 33]),
            ("preload", |d| {
                d.zygote.insert("A".to_owned(), "1".to_owned());
                d.preload = vec!["a..b".to_owned()];
            }),
            ("example", |d| d.example = "a".repeat(20_000)),
        ];
        for (field, spoil) in spoiled {
            let mut definition = good();
            spoil(&mut definition);
            let mistake = define(definition).unwrap_err();
            assert_eq!(mistake.field, field, "{mistake}");
        }
    }
}
