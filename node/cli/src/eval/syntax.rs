//! Finds the lines of code that define or import something, by patterns that the Python client
//! uses too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::Regex;

/// Number of characters of a line that are looked at.
const MAX_LINE: usize = 300;

static LANGUAGES: LazyLock<BTreeMap<String, Syntax>> = LazyLock::new(|| {
    let text = include_str!("../../../../clients/python/quorun/programs/syntax.json");
    let table: BTreeMap<String, BTreeMap<String, String>> =
        serde_json::from_str(text).expect("syntax.json is valid");

    let languages = table.into_iter().map(|(family, fields)| {
        let anchored = |name: &str| {
            fields
                .get(name)
                .map(|text| pattern(&format!("^(?:{text})")))
        };
        let syntax = Syntax {
            definition: anchored("definition"),
            import: anchored("import"),
            main: fields.get("main").cloned(),
        };
        (family, syntax)
    });
    languages.collect()
});

/// Compiles a pattern that is a part of this program.
pub fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// The patterns of a language.
pub struct Syntax {
    definition: Option<Regex>,
    import: Option<Regex>,
    /// Code that makes a program of imports alone. Without it, imports are not tried.
    pub main: Option<String>,
}

/// A line that defines a function, a class or a variable.
pub struct Definition<'a> {
    pub name: &'a str,
    /// Offset of the line.
    pub start: usize,
    pub indentation: usize,
}

impl Syntax {
    pub fn of(family: &str) -> &'static Self {
        static UNKNOWN: Syntax = Syntax {
            definition: None,
            import: None,
            main: None,
        };
        LANGUAGES.get(family).unwrap_or(&UNKNOWN)
    }

    pub fn is_import(&self, line: &str) -> bool {
        self.import
            .as_ref()
            .is_some_and(|import| import.is_match(beginning(line)))
    }

    pub fn imports<'a>(&self, code: &'a str) -> Vec<&'a str> {
        code.lines()
            .filter(|line| self.is_import(line))
            .map(str::trim_end)
            .collect()
    }

    pub fn definitions<'a>(&self, code: &'a str) -> Vec<Definition<'a>> {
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
pub fn imported_names(line: &str) -> BTreeSet<&str> {
    static NAME: LazyLock<Regex> = LazyLock::new(|| pattern(r"\b(\w+) *(?:[,};=]| from\b)"));
    let names = NAME.captures_iter(line).filter_map(|groups| groups.get(1));
    names
        .map(|name| name.as_str())
        .filter(|name| *name != "self")
        .collect()
}

pub fn words(code: &str) -> BTreeSet<&str> {
    let words = code.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty()).collect()
}

/// Puts code before a program, but behind the lines with which that must begin.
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
