//! The table of languages, and the lines of code that define or import something.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::Regex;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Number of characters of a line that are looked at.
const MAX_LINE: usize = 300;

const TABLE: &str = include_str!("syntax.json");

/// The parsed table. It is embedded, and the tests of this module load all of it.
static LANGUAGES: LazyLock<BTreeMap<String, Syntax>> =
    LazyLock::new(|| serde_json::from_str(TABLE).expect("syntax.json is valid"));

/// Returns the usual name of a language, without a version.
#[must_use]
pub fn family(language: &str) -> String {
    let name = language.to_lowercase();
    let name = name.trim_end_matches(|c: char| c.is_ascii_digit());
    let known = LANGUAGES
        .iter()
        .find(|(_, syntax)| syntax.aliases.contains(name));
    known.map_or(name, |(family, _)| family).to_owned()
}

/// Compiles a pattern that is a part of this program.
pub(super) fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

fn line_start<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Regex>, D::Error> {
    let text = String::deserialize(field)?;
    Ok(Some(pattern(&format!("^(?:{text})"))))
}

/// The facts about a language.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Syntax {
    aliases: BTreeSet<String>,
    #[serde(deserialize_with = "line_start")]
    definition: Option<Regex>,
    #[serde(deserialize_with = "line_start")]
    import: Option<Regex>,
    /// Roots of the paths that need no further crate.
    standard_crates: BTreeSet<String>,
    /// Name of the operator for equality, if assertions refuse even an honest one.
    equality: Option<String>,
    /// True if blocks have braces, and a helper cannot be defined twice.
    pub(super) has_braces: bool,
    /// True if a name cannot be imported twice.
    pub(super) binds_once: bool,
    /// True if a job has only one assertion.
    pub joins_assertion: bool,
    /// Assertion that any program passes. Without it, a prompt's imports are not tried.
    pub true_assertion: Option<String>,
    /// Program that defines an empty function for each word in the place of `NAMES`.
    pub stand_in: Option<String>,
    /// Program that defines nothing and compiles, if `;` does not.
    pub empty_program: Option<String>,
    /// Built-in names that tests do not take from the program, separated by spaces.
    pub(super) built_ins: String,
    /// Modules of the standard library, separated by spaces. Tests do not take these names from the
    /// program either.
    pub(super) standard_modules: String,
    /// Code with which the harnesses of HumanEval-X and HumanEvalPack begin each program.
    pub usual_imports: String,
    /// Number and name of the language in CodeContests.
    pub in_code_contests: Vec<Value>,
}

/// A line that defines a function, a class or a variable.
pub(super) struct Definition<'a> {
    pub(super) name: &'a str,
    /// Offset of the line.
    pub(super) start: usize,
    pub(super) indentation: usize,
}

impl Syntax {
    /// Returns the facts about a language by any of its names. An unknown one has none.
    #[must_use]
    pub fn of(language: &str) -> &'static Self {
        static UNKNOWN: LazyLock<Syntax> = LazyLock::new(Syntax::default);
        LANGUAGES.get(&family(language)).unwrap_or(&UNKNOWN)
    }

    /// Returns whether the table has this language.
    #[must_use]
    pub const fn is_known(&self) -> bool {
        self.definition.is_some()
    }

    /// Returns whether a prompt defines an operator that only plain assertions can apply.
    #[must_use]
    pub fn defines_equality(&self, prompt: &str) -> bool {
        self.equality
            .as_ref()
            .is_some_and(|name| prompt.contains(name))
    }

    /// Returns the lines that import a crate of Rust beyond the standard ones.
    #[must_use]
    pub fn crate_imports(&self, code: &str) -> Vec<String> {
        if self.standard_crates.is_empty() {
            return Vec::new();
        }
        let imports = code.lines().map(str::trim).filter(|line| {
            let root = line
                .strip_prefix("use ")
                .and_then(|path| path.split([':', ';']).next());
            root.is_some_and(|root| !self.standard_crates.contains(root)) && line.ends_with(';')
        });
        imports.map(str::to_owned).collect()
    }

    pub(super) fn is_import(&self, line: &str) -> bool {
        self.import
            .as_ref()
            .is_some_and(|import| import.is_match(beginning(line)))
    }

    pub(super) fn imports<'a>(&self, code: &'a str) -> Vec<&'a str> {
        code.lines()
            .filter(|line| self.is_import(line))
            .map(str::trim_end)
            .collect()
    }

    pub(super) fn definitions<'a>(&self, code: &'a str) -> Vec<Definition<'a>> {
        let mut definitions = Vec::new();
        let mut start = 0;
        for line in code.split('\n') {
            if let Some(definition) = &self.definition
                && let Some(groups) = definition.captures(beginning(line.trim()))
                && let Some(name) = groups.iter().skip(1).flatten().next()
                && !self.is_import(line)
            {
                let indentation = line.len() - line.trim_start().len();
                definitions.push(Definition {
                    name: name.as_str(),
                    start,
                    indentation,
                });
            }
            start += line.len() + 1;
        }
        definitions
    }

    /// Returns the names of the functions, classes and variables that code defines.
    #[must_use]
    pub fn defined_names<'a>(&self, code: &'a str) -> BTreeSet<&'a str> {
        self.definitions(code)
            .iter()
            .map(|definition| definition.name)
            .collect()
    }
}

fn beginning(line: &str) -> &str {
    line.char_indices()
        .nth(MAX_LINE)
        .map_or(line, |(end, _)| &line[..end])
}

/// Returns the names that an import of JavaScript or Rust binds.
pub(super) fn imported_names(line: &str) -> BTreeSet<&str> {
    static NAME: LazyLock<Regex> = LazyLock::new(|| pattern(r"\b(\w+) *(?:[,};=]| from\b)"));
    let names = NAME.captures_iter(line).filter_map(|groups| groups.get(1));
    names
        .map(|name| name.as_str())
        .filter(|name| *name != "self")
        .collect()
}

/// Returns the names and numbers in code.
#[must_use]
pub fn words(code: &str) -> BTreeSet<&str> {
    let words = code.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty()).collect()
}

/// Puts code before a program, but behind the lines with which that must begin.
#[must_use]
pub fn prepended(before: &str, code: &str) -> String {
    static FIRST: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            r"(?m)^(?:from __future__ import [^(\n]*|package [\w.]+;\s*|#define _\w+_SOURCE.*)\n|\A#!.*\n",
        )
    });
    if before.is_empty() {
        return code.to_owned();
    }
    let place = FIRST.find_iter(code).last().map_or(0, |line| line.end());
    [&code[..place], before, &code[place..]].concat()
}

#[cfg(test)]
mod tests {
    use quorun_model::Calls;

    use super::*;
    use crate::{Plan, joins_assertion};

    #[test]
    fn table_knows_which_families_join_assertions() {
        for (name, syntax) in &*LANGUAGES {
            let language = Plan::example(name, &[("", "")]).language;
            assert_eq!(
                syntax.joins_assertion,
                joins_assertion(&language, &Calls::default()),
                "{name}"
            );
        }
    }
}
