//! The value that goes into this crate and comes out of it.

use std::borrow::Cow;

use bytes::Bytes;
use quorun_model::language::{SOURCE_PLACEHOLDER, STEM_PLACEHOLDER};
use quorun_model::{Content, JobSpec, Language, SourceFile};

use crate::Family;

/// The files and commands of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Commands and environment.
    pub language: Language,
    /// Files, arguments and limits.
    pub spec: JobSpec,
}

/// A source whose text is needed is a stored file. The judge has read the small ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is too large to be joined with its tests")]
pub struct TooLarge {
    /// Name of the file.
    pub name: String,
}

impl Plan {
    /// Returns the text of the entrypoint, without a byte order mark.
    pub(crate) fn program(&self) -> Result<String, TooLarge> {
        let name = &self.spec.entrypoint;
        // A submission is refused unless it has its entrypoint.
        let source = self.spec.files.iter().find(|file| file.name == *name);
        let source = source.ok_or_else(|| TooLarge { name: name.clone() })?;
        Ok(text(source)?.trim_start_matches('\u{feff}').to_owned())
    }

    /// Replaces the text of the entrypoint.
    pub(crate) fn set_program(&mut self, text: String) {
        let name = &self.spec.entrypoint;
        if let Some(source) = self.spec.files.iter_mut().find(|file| file.name == *name) {
            source.content = text.into();
        }
    }

    /// Inserts options behind the first word of the run command.
    pub(crate) fn add_interpreter_options(&mut self, options: &[&str]) {
        if !options.is_empty() && !self.language.run.is_empty() {
            self.language.run.splice(1..1, words(options));
            // Only the hook of the JVM checks whether its options suit a template.
            if Family::of(&self.language) != Some(Family::Java) {
                self.language.zygote.clear();
            }
        }
    }
}

/// Returns the index of the word that names the program in the run command.
pub(crate) fn program_word(language: &Language) -> Option<usize> {
    let mut words = language.run.iter();
    words.position(|word| word == SOURCE_PLACEHOLDER || word.starts_with(STEM_PLACEHOLDER))
}

/// Returns a file with this content.
pub fn file(name: &str, content: impl Into<Bytes>) -> SourceFile {
    SourceFile {
        name: name.to_owned(),
        content: Content::Inline(content.into()),
        executable: false,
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
            "limits": quorun_model::Limits::default(),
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
