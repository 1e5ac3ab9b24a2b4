//! Names of the languages in Judge0, Piston and Jobe. They are data, in `languages.toml`.

use std::sync::LazyLock;

use quorun_engine::languages::registry::{RegisteredLanguage, Snapshot};
use quorun_model::{Commands, Language};
use serde::Deserialize;

use crate::dialects::{self, System};

/// Names of a language in other APIs. SandboxFusion has a table of its own.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForeignNames {
    /// Name in Quorun.
    pub language: String,
    /// Ids of Judge0.
    pub judge0: Vec<u64>,
    /// Name in Judge0, if it is not the title of the language.
    title: Option<String>,
    /// Name of the source file in Judge0. Empty if the files of the submission are the program.
    #[serde(default)]
    pub source: String,
    /// Commands in Judge0 that replace those of the language.
    compile: Option<Vec<String>>,
    run: Option<Vec<String>>,
    /// Name in Piston.
    pub piston: Option<String>,
    /// Further names in Piston.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// Name in Jobe.
    pub jobe: Option<String>,
}

impl ForeignNames {
    /// Returns the commands that replace those of the language in Judge0.
    pub fn commands(&self, id: u64, language: &Language) -> Option<Commands> {
        let Some(run) = self.run.clone() else {
            return dialects::commands(System::Judge0(id), language);
        };
        Some(Commands {
            compile: self.compile.clone(),
            run,
        })
    }

    /// Returns the language if the cluster has it.
    pub fn known<'a>(&self, languages: &'a Snapshot) -> Option<&'a RegisteredLanguage> {
        let mut all = languages.all();
        all.find(|known| known.language.name == self.language && !known.disabled)
    }

    /// Returns the language if a node can run it now.
    pub fn offered<'a>(&self, languages: &'a Snapshot) -> Option<&'a RegisteredLanguage> {
        let known = self.known(languages)?;
        languages.is_offered(known).then_some(known)
    }

    /// Returns the name that Judge0 shows, with the version in parentheses.
    pub fn judge0_name(&self, known: &RegisteredLanguage) -> String {
        if let Some(title) = &self.title {
            return title.clone();
        }
        let title = &known.language.title;
        match title.split_once(' ') {
            Some((name, version)) if !title.contains('(') => format!("{name} ({version})"),
            _ => title.clone(),
        }
    }
}

#[derive(Deserialize)]
struct Table {
    language: Vec<ForeignNames>,
}

/// All languages, including those that the cluster does not have.
pub static LANGUAGES: LazyLock<Vec<ForeignNames>> = LazyLock::new(|| {
    let table: Result<Table, _> = toml::from_str(include_str!("languages.toml"));
    // A test reads the same text.
    table.map_or_else(|_| Vec::new(), |table| table.language)
});

/// Adds the remedy to the error for an unknown language, if an extra image has that language.
pub fn with_remedy(error: String, language: &str, known: &Snapshot) -> String {
    match known.missing_image(language) {
        Some(missing) => format!("{error}; {missing}"),
        None => error,
    }
}

/// Returns the name in Quorun for a name in Piston. One that the table does not have stays as it is.
pub fn of_piston(name: &str) -> &str {
    let found = LANGUAGES.iter().find(|names| {
        let mut all = names.piston.iter().chain(&names.aliases);
        all.any(|known| known.eq_ignore_ascii_case(name))
    });
    found.map_or(name, |names| &names.language)
}

/// Returns the code, or a blank program in place of an empty one, which the engine would reject.
pub fn or_blank(code: String, language: &str) -> String {
    match (code.as_str(), language) {
        // PHP would print the blank line.
        ("" | "\u{feff}", "php") => "<?php\n".to_owned(),
        ("" | "\u{feff}", _) => "\n".to_owned(),
        _ => code,
    }
}

/// Returns the first number in the version of a language's tools, with three parts.
pub fn version(text: &str) -> String {
    let start = text
        .find(|c: char| c.is_ascii_digit())
        .unwrap_or(text.len());
    let number = text[start..].split(|c: char| !c.is_ascii_digit() && c != '.');
    let number = number.into_iter().next().unwrap_or_default();
    let mut parts: Vec<&str> = number.split('.').filter(|part| !part.is_empty()).collect();
    parts.resize(3, "0");
    parts.join(".")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        let table: Table = toml::from_str(include_str!("languages.toml")).unwrap();
        let mut seen = BTreeSet::new();
        for names in &table.language {
            let ids = names.judge0.iter().map(|id| format!("judge0 {id}"));
            let piston = names.piston.iter().chain(&names.aliases);
            let piston = piston.map(|name| format!("piston {name}"));
            let jobe = names.jobe.iter().map(|name| format!("jobe {name}"));
            for name in ids.chain(piston).chain(jobe) {
                assert!(seen.insert(name.clone()), "{name} is there twice");
            }
        }
        assert!(seen.len() > 100);
    }

    #[test]
    fn versions_have_three_parts() {
        for (text, expected) in [
            ("Python 3.13.5", "3.13.5"),
            ("gcc (Debian 14.2.0-19) 14.2.0", "14.2.0"),
            ("go version go1.24 linux/amd64", "1.24.0"),
            ("GNU bash, version 5.2.37(1)-release", "5.2.37"),
            ("openjdk version \"21.0.8\" 2026", "21.0.8"),
            ("Java 21", "21.0.0"),
            ("no number", "0.0.0"),
            ("", "0.0.0"),
        ] {
            assert_eq!(version(text), expected, "{text}");
        }
    }
}
