//! The value that goes into this crate and comes out of it.

use std::borrow::Cow;

use bytes::Bytes;
use quorun_ledger::{Content, JobSpec, Language, SourceFile};

use crate::family::Family;

/// The files and commands of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Commands and environment.
    pub language: Language,
    /// Files, arguments and limits.
    pub spec: JobSpec,
}

/// A source whose text is needed is a stored file. The executor has read the small ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is too large to be joined with its tests")]
pub struct TooLarge {
    /// Name of the file.
    pub name: String,
}

impl Plan {
    /// Moves the sources to where the compiler looks for them, and chooses what is started.
    pub fn arrange(&mut self) {
        // A job with its own commands can be in another language than its definition.
        if let Some(family) = Family::of_file(&self.spec.entrypoint) {
            family.support().arrange(self);
        }
    }
}

/// Returns a file with this content.
pub fn file(name: &str, content: impl Into<Bytes>) -> SourceFile {
    SourceFile {
        name: name.to_owned(),
        content: Content::Inline(content.into()),
    }
}

/// Returns the text of a source.
pub(crate) fn text(source: &SourceFile) -> Result<Cow<'_, str>, TooLarge> {
    match source.content.inline() {
        Some(bytes) => Ok(String::from_utf8_lossy(bytes)),
        None => Err(TooLarge {
            name: source.name.clone(),
        }),
    }
}

/// Returns the words of a command.
pub(crate) fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

#[cfg(test)]
impl Plan {
    /// Returns a plan in a standard language. The first file is its entrypoint.
    pub(crate) fn example(language: &str, files: &[(&str, &str)]) -> Self {
        let standard = include_str!("../../../sandbox/image/languages.toml");
        let standard: toml::Table = standard.parse().unwrap();
        let mut definitions = standard["language"].as_array().unwrap().iter();
        let definition = definitions
            .find(|definition| definition["name"].as_str() == Some(language))
            .unwrap();

        let mut fields = serde_json::json!({
            "aliases": [], "image": "image", "env": {}, "zygote": {}, "extensions": [],
            "limits": quorun_ledger::Limits::default(),
            "compile_limits": standard["compile_limits"],
        });
        for (name, value) in definition.as_table().unwrap() {
            if name != "limits" {
                fields[name] = serde_json::to_value(value).unwrap();
            }
        }

        let sources = files
            .iter()
            .map(|(name, text)| file(name, (*text).to_owned()));
        Self {
            language: serde_json::from_value(fields).unwrap(),
            spec: JobSpec {
                language: language.to_owned(),
                files: sources.collect(),
                entrypoint: files[0].0.to_owned(),
                ..JobSpec::default()
            },
        }
    }
}
