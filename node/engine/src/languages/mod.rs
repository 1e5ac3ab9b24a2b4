//! Languages: their definitions, their images, and changes to them while the cluster runs.
//!
//! This module reads a node's file of languages, and `definition` and `limits` validate each entry.
//! The `registry` combines the file with the entries of the ledger. `images` finds out which of them
//! this node can run. The [`Catalogue`] shows their state on all nodes, and lets admins `change` them.

mod catalogue;
mod change;
mod definition;
mod error;
mod image_name;
pub mod images;
mod limits;
pub mod offers;
pub mod registry;
mod titles;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, ensure};
pub use catalogue::{Catalogue, LanguageStatus, Listing, NoReport, Parts};
pub use change::{Changed, NewLanguage, Precondition, check};
pub use definition::{Definition, define};
pub use error::{DefinitionError, Error};
use limits::lower;
pub use limits::{PartialLimits, PartialStepLimits, check_maximum};
use quorun_model::{Language, Limits};
use quorun_text::document::text_of;
use serde::Deserialize;

/// Language file of the standard image.
const BUILT_IN: &str = include_str!("../../../../sandbox/image/languages.toml");
/// Language file of the extra images, which not every cluster has.
const EXTRA: &str = include_str!("../../../../sandbox/extra/languages.toml");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    image: String,
    #[serde(default)]
    limits: PartialLimits,
    #[serde(default)]
    compile_limits: PartialStepLimits,
    language: Vec<Definition>,
}

/// Reads the languages of a file, or the built-in ones. Limits above `most` are lowered to it with
/// a warning. One option can therefore limit all jobs, and lowering it does not require another
/// language file.
///
/// # Errors
/// Returns an error if the file cannot be read or is not a valid set of languages. The error names
/// the language.
pub fn load(file: Option<&Path>, most: &Limits) -> anyhow::Result<Vec<Language>> {
    let mut languages = match file {
        None => parse(BUILT_IN).context("the built-in languages"),
        Some(path) => {
            let text = text_of(path).context("the languages")?;
            parse(&text).with_context(|| format!("the languages in {}", path.display()))
        }
    }?;
    lower_all(&mut languages, most);
    Ok(languages)
}

/// Returns whether a language has the commands and the variables of a built-in one.
pub(crate) fn has_standard_commands(language: &Language) -> bool {
    static STANDARD: LazyLock<Vec<Language>> =
        LazyLock::new(|| parse(BUILT_IN).unwrap_or_default());
    STANDARD.iter().any(|standard| {
        standard.compile == language.compile
            && standard.run == language.run
            && standard.env == language.env
    })
}

/// Returns the languages of the extra images. Nodes offer them if they have the image. Limits above
/// `most` are lowered, as by [`load`].
///
/// # Errors
/// Returns an error if the built-in file is not a valid set of languages.
pub fn extra(most: &Limits) -> anyhow::Result<Vec<Language>> {
    let mut languages = parse(EXTRA).context("the languages of the extra images")?;
    // Its programs are for x86-64, and would not link elsewhere.
    languages.retain(|language| cfg!(target_arch = "x86_64") || language.name != "nasm");
    lower_all(&mut languages, most);
    Ok(languages)
}

fn lower_all(languages: &mut [Language], most: &Limits) {
    for language in languages {
        for (limit, wanted, most) in lower(&mut language.limits, most) {
            tracing::warn!(
                language = language.name,
                "limits.{limit} of the language is {wanted}, over this node's maximum; it has {most} instead"
            );
        }
    }
}

fn parse(text: &str) -> anyhow::Result<Vec<Language>> {
    let file: File = toml::from_str(text)?;
    ensure!(!file.language.is_empty(), "there is no [[language]]");
    let all = file.limits.over(&Limits::default());
    let mut seen = BTreeSet::new();
    let mut languages = Vec::with_capacity(file.language.len());
    for mut entry in file.language {
        let name = entry.name.clone();
        let words = std::iter::once(&entry.name).chain(&entry.aliases);
        for word in words {
            ensure!(
                seen.insert(word.clone()),
                "language \"{name}\": \"{word}\" is taken by another one"
            );
        }
        entry.image.get_or_insert_with(|| file.image.clone());
        let language = define(entry, &all, file.compile_limits)
            .with_context(|| format!("language \"{name}\""))?;
        languages.push(language);
    }
    Ok(languages)
}

/// Finds a language by name or alias.
#[must_use]
pub fn find<'a>(languages: &'a [Language], name: &str) -> Option<&'a Language> {
    languages.iter().find(|language| language.is_called(name))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::limits::tests::HIGH;
    use super::*;

    /// Returns a minimal language.
    pub(crate) fn plain(name: &str) -> Language {
        let text = format!("image='x'\n[[language]]\nname='{name}'\nsource='a'\nrun=['run']\n");
        parse(&text).unwrap().remove(0)
    }

    #[test]
    fn limits_fall_back_to_file_and_defaults() {
        let text = "image='x'\n[limits]\nopen_files=100\nstack_kb=128\n\
                    [[language]]\nname='a'\nsource='a'\nrun=['a']\nlimits={stack_kb=256,file_kb=9}\n";
        let limits = parse(text).unwrap().remove(0).limits;
        let expected = Limits {
            open_files: 100,
            stack_kb: 256,
            file_kb: Some(9),
            ..Limits::default()
        };
        assert_eq!(limits, expected);
    }

    #[test]
    fn limits_below_the_minimum_are_rejected() {
        for (limit, words) in [
            ("cpu_ms=0", "limits.cpu_ms is 0; at least 1"),
            ("memory_kb=1000", "limits.memory_kb is 1000; at least 16384"),
            ("open_files=3", "limits.open_files is 3; at least 32"),
            ("file_kb=0", "limits.file_kb is 0; at least 1"),
            ("stack_kb=8", "limits.stack_kb is 8; at least 128"),
        ] {
            let text = format!(
                "image='x'\n[[language]]\nname='a'\nsource='a'\nrun=['a']\nlimits={{{limit}}}\n"
            );
            let error = format!("{:#}", parse(&text).unwrap_err());
            assert!(error.contains(words) && error.contains("\"a\""), "{error}");
        }
    }

    #[test]
    fn built_in_languages_are_complete() {
        let languages = load(None, &HIGH).unwrap();
        for name in [
            "python",
            "javascript",
            "typescript",
            "java",
            "ruby",
            "perl",
            "php",
            "c",
            "cpp",
            "go",
            "rust",
            "bash",
        ] {
            let language = find(&languages, name).unwrap();
            assert_eq!(language.name, name);
            assert!(!language.example.is_empty(), "{name} has an example");
        }
        assert_eq!(
            find(&languages, "PY").map(|l| l.name.as_str()),
            Some("python")
        );
    }

    #[test]
    fn names_of_extra_languages_are_free() {
        let mut seen = BTreeSet::new();
        let standard = load(None, &HIGH).unwrap();
        for language in standard.into_iter().chain(extra(&HIGH).unwrap()) {
            let name = &language.name;
            assert!(!language.example.is_empty(), "{name} has no example");
            for name in std::iter::once(language.name).chain(language.aliases) {
                assert!(seen.insert(name.clone()), "{name} is taken");
            }
        }
        assert!(seen.contains("python") && seen.contains("lua"));
    }

    #[test]
    fn mistakes_name_the_language() {
        let head = "image = \"x\"\n";
        let twice = format!(
            "{head}[[language]]\nname='a'\nsource='a'\nrun=['a']\n[[language]]\nname='b'\naliases=['a']\nsource='a'\nrun=['a']\n"
        );
        assert!(
            parse(&twice)
                .unwrap_err()
                .to_string()
                .contains("taken by another")
        );
        let empty = format!("{head}[[language]]\nname='a'\nsource='a'\nrun=[]\n");
        assert!(
            parse(&empty)
                .unwrap_err()
                .root_cause()
                .to_string()
                .contains("run is empty")
        );
        let twice_set = format!(
            "{head}[[language]]\nname='a'\nsource='a'\nrun=['a']\nenv={{A='1'}}\nzygote={{A='2'}}\n"
        );
        assert!(
            parse(&twice_set)
                .unwrap_err()
                .root_cause()
                .to_string()
                .contains("A is in zygote and in env")
        );
        let unknown =
            format!("{head}[[language]]\nname='a'\nsource='a'\nrun=['a']\ncolour='red'\n");
        assert!(format!("{:#}", parse(&unknown).unwrap_err()).contains("colour"));
    }
}
