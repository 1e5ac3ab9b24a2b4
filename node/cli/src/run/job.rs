//! Builds the submission of `quorun run` from the command line.

use std::borrow::Cow;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::Method;
use quorun_api::language::{Language, LanguageList};
use quorun_client::Client;
use quorun_client::error::usage;
use quorun_problems::handins;
use quorun_text::document;
use quorun_text::encoding::searchable;
use serde_json::{Map, Value, json};
use tokio::sync::OnceCell;

use super::{RunArgs, file_name, input, outputs};
use crate::text_files::family_of;
use crate::uploads::{LARGE, Uploads};

/// API path that lists the languages of a cluster.
pub const LANGUAGES: &str = "/v1/languages";

/// Cached response of [`LANGUAGES`].
pub type Languages = OnceCell<LanguageList>;

/// Content of a file that the command line names.
pub enum FileContent {
    Read(Vec<u8>),
    /// SHA-256 of a stored file.
    Stored(String),
}

/// Files of a program, the one that is run first.
pub type ProgramFiles = Vec<(PathBuf, FileContent)>;

/// Returns whether a file is a source of the program `first`, and not data.
fn is_program(path: &Path, first: &Path) -> bool {
    let has_same_extension = path
        .extension()
        .is_some_and(|own| Some(own) == first.extension());
    let has_same_family = family_of(path).is_some_and(|own| Some(own) == family_of(first));
    path == first || has_same_extension || has_same_family
}

/// Reads the files that the command line names.
pub async fn named_files(uploads: &Uploads<'_>, args: &RunArgs) -> anyhow::Result<ProgramFiles> {
    let mut files = Vec::new();
    for path in &args.files {
        let content = if input::is_stdin(path) {
            FileContent::Read(input::read_all().await?)
        } else if !is_program(path, &args.files[0])
            && let Some(sha256) = uploads.large_file(path).await?
        {
            FileContent::Stored(sha256)
        } else {
            FileContent::Read(read(path)?)
        };
        files.push((path.clone(), content));
    }
    Ok(files)
}

/// Builds the submission. `judging` holds the test cases and the checker, or null.
pub async fn request(
    client: &Client,
    uploads: &Uploads<'_>,
    args: &RunArgs,
    mut files: ProgramFiles,
    judging: &Value,
    languages: &Languages,
    notes: &mut Vec<String>,
) -> anyhow::Result<Value> {
    for (name, content) in beside(&args.with)? {
        let content = FileContent::Read(content);
        match files
            .iter_mut()
            .find(|(path, _)| name_of(path).is_ok_and(|own| own == name))
        {
            Some(own) => {
                own.1 = content;
                notes.push(format!("{name} is replaced by that of --with"));
            }
            None => files.push((name.into(), content)),
        }
    }
    files.sort_by_key(|(path, _)| !args.starts_with(path));
    let first = &files[0].0;
    let from_stdin = input::is_stdin(first);
    let alone = files.len() == 1 && !from_stdin;
    let language = match &args.lang {
        Some(_) if !alone => None,
        asked => {
            let listed = client.ask(Method::GET, LANGUAGES, None);
            let languages = languages.get_or_try_init(|| listed).await?;
            find(&languages.languages, asked.as_deref(), first).map_err(|error| usage(&error))?
        }
    };
    if judging.is_null() {
        check_go_program(&files)?;
    }
    let mut request = options(args)?;
    let name = language.map(|language| language.name.as_str());
    request["language"] = args.lang.as_deref().or(name).into();
    if let [(path, FileContent::Read(content))] = &files[..] {
        let text = args.text.source(path, content, notes)?;
        let mut own_name = language.and_then(|own| file_name::of(path, text.as_deref()?, own));
        if args.is_library && !from_stdin {
            // Unit tests find the program by its path.
            let path = own_name.map_or_else(|| path.clone(), |name| path.with_file_name(name));
            own_name = Some(name_of(&path)?);
        }
        match (own_name, text) {
            (None, Some(text)) => match language {
                // The source of a program that is too large for a submission can be stored as a file.
                Some(own) if text.len() > LARGE => {
                    request["files"] = json!([file(&own.source, content, Some(&text))]);
                }
                _ => request["source"] = text.into(),
            },
            (name, text) => {
                let name = name.map_or_else(|| name_of(path), Ok)?;
                request["files"] = json!([file(&name, content, text.as_deref())]);
            }
        }
    } else {
        let files = files.iter().map(|(path, content)| {
            let content = match content {
                FileContent::Read(content) => content,
                FileContent::Stored(sha256) => {
                    return Ok(json!({ "name": name_of(path)?, "sha256": sha256 }));
                }
            };
            let text = if is_program(path, first) {
                args.text.source(path, content, notes)?
            } else {
                std::str::from_utf8(content).ok().map(Cow::Borrowed)
            };
            Ok(file(&name_of(path)?, content, text.as_deref()))
        });
        request["files"] = files.collect::<anyhow::Result<Vec<_>>>()?.into();
    }
    if let Some(path) = args.stdin.as_ref().filter(|path| !input::is_stdin(path)) {
        match uploads.large_file(path).await? {
            Some(sha256) => request["stdin_sha256"] = sha256.into(),
            None => request["stdin_base64"] = BASE64.encode(read(path)?).into(),
        }
    }
    if args.output.is_some() {
        request["outputs"] = match &args.outputs[..] {
            [] => json!([outputs::ALL]),
            asked => json!(asked),
        };
    }
    for (name, value) in judging.as_object().into_iter().flatten() {
        request[name] = value.clone();
    }
    Ok(request)
}

/// Rejects sources in Go that are a library or its tests. The compiler would make no program of them.
fn check_go_program(files: &ProgramFiles) -> anyhow::Result<()> {
    let Some((path, FileContent::Read(content))) =
        files.first().filter(|(path, _)| document::is(path, "go"))
    else {
        return Ok(());
    };
    let source = searchable(content);
    let is_test = path.to_string_lossy().ends_with("_test.go");
    if is_test && source.contains("\"testing\"")
        || source.contains("package ") && !source.contains("main")
    {
        return Err(usage(&anyhow!(
            "{} is not a program in package main; to run tests, name their file with --unit-tests",
            path.display()
        )));
    }
    Ok(())
}

/// Returns the members of a submission that the options define.
pub fn options(args: &RunArgs) -> anyhow::Result<Value> {
    let limits = limits(&args.limit)?;
    let env = variables(&args.env)?;
    let mut options =
        json!({ "args": args.args, "env": env, "limits": limits, "labels": args.label });
    if let Some(name) = &args.end_user {
        options["end_user"] = json!(name);
    }
    if !args.compile_arg.is_empty() {
        options["compile_args"] = json!(args.compile_arg);
    }
    if let Some(name) = &args.environment {
        options["environment"] = json!(name);
    }
    if !args.require.is_empty() {
        options["requires"] = json!(args.require);
    }
    if !args.network.is_empty() {
        options["network"] = json!(args.network);
    }
    Ok(options)
}

/// Returns the limits that the options define.
pub fn limits(options: &[String]) -> anyhow::Result<Map<String, Value>> {
    let mut limits = Map::new();
    for limit in options {
        let (name, number) = pair("--limit", limit)?;
        let number: serde_json::Number = number.parse().map_err(|_| {
            usage(&anyhow!(
                "--limit {limit}: {number} is not a number; for example wall_ms=10000"
            ))
        })?;
        limits.insert(name.to_owned(), number.into());
    }
    Ok(limits)
}

/// Returns the variables of `--env` options.
pub fn variables(options: &[String]) -> anyhow::Result<Map<String, Value>> {
    let pairs = options.iter().map(|variable| pair("--env", variable));
    pairs
        .map(|pair| pair.map(|(name, value)| (name.to_owned(), value.into())))
        .collect()
}

/// Returns a file of a submission.
pub fn file(name: &str, content: &[u8], text: Option<&str>) -> Value {
    match text {
        Some(text) => json!({ "name": name, "content": text }),
        None => json!({ "name": name, "content_base64": BASE64.encode(content) }),
    }
}

/// Returns files that go beside a program: a file under its name, and of a directory what is in it.
pub fn beside(paths: &[PathBuf]) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push((
                path.file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned(),
                read(path)?,
            ));
            continue;
        }
        for (name, content) in handins::directory(path)?
            .into_iter()
            .filter(|(name, _)| !name.ends_with('/'))
        {
            let content =
                content.map_err(|reason| anyhow!("{}: {reason}", path.join(&name).display()))?;
            files.push((name, content));
        }
    }
    Ok(files)
}

/// Reads a file that the command line names.
pub fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(path)
        .with_context(|| path.display().to_string())
        .map_err(|error| usage(&error))
}

/// Reads the value `NAME=VALUE` of an option.
pub fn pair<'a>(option: &str, text: &'a str) -> anyhow::Result<(&'a str, &'a str)> {
    text.split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or_else(|| usage(&anyhow!("{option} {text}: it should be NAME=VALUE")))
}

/// Returns the name of a file in the job's directory: its relative path if that stays below the
/// current directory, otherwise its file name.
pub fn name_of(path: &Path) -> anyhow::Result<String> {
    let below = path
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
    let name: Option<Vec<&str>> = if below {
        let parts = path.components().filter_map(|part| match part {
            Component::Normal(part) => Some(part.to_str()),
            _ => None,
        });
        parts.collect()
    } else {
        path.file_name()
            .and_then(|name| name.to_str())
            .map(|name| vec![name])
    };
    name.filter(|parts| !parts.is_empty())
        .map(|parts| parts.join("/"))
        .ok_or_else(|| {
            usage(&anyhow!(
                "{} is not the name of a file in UTF-8",
                path.display()
            ))
        })
}

/// Finds the language with the name or alias `asked`. Without `asked`, finds the language of the
/// file's extension.
pub fn find<'a>(
    languages: &'a [Language],
    asked: Option<&str>,
    file: &Path,
) -> anyhow::Result<Option<&'a Language>> {
    let has = |words: &[String], word: &str| words.iter().any(|w| w.eq_ignore_ascii_case(word));
    if let Some(asked) = asked {
        // For an unknown name, the node rejects the job and suggests a similar name.
        let is_it = |language: &&Language| {
            language.name.eq_ignore_ascii_case(asked) || has(&language.aliases, asked)
        };
        return Ok(languages.iter().find(is_it));
    }
    let label = file.display();
    let extension = file
        .extension()
        .map(|extension| extension.to_string_lossy());
    let extension = extension
        .with_context(|| format!("{label} has no extension; specify its language with --lang"))?;
    let found = languages
        .iter()
        .find(|language| has(&language.extensions, &extension));
    found.map(Some).with_context(|| {
        format!("{label}: no language has the extension .{extension}; specify it with --lang")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_relative_to_directory() {
        let name = |path: &str| name_of(Path::new(path)).ok();
        assert_eq!(name("main.py").as_deref(), Some("main.py"));
        assert_eq!(name("./lib/a.py").as_deref(), Some("lib/a.py"));
        assert_eq!(name("../lib/a.py").as_deref(), Some("a.py"));
        assert_eq!(name("/tmp/a.py").as_deref(), Some("a.py"));
        assert_eq!(name(".."), None);
        assert_eq!(name("."), None);
    }

    #[test]
    fn pairs_have_a_name() {
        assert_eq!(pair("--env", "A=b=c").unwrap(), ("A", "b=c"));
        assert_eq!(pair("--env", "A=").unwrap(), ("A", ""));
        assert!(pair("--env", "=b").is_err());
        assert!(pair("--env", "A").is_err());
    }
}
