//! Languages of SandboxFusion, and their commands. They are data, in `languages.toml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorun_engine::languages::registry::{RegisteredLanguage, Snapshot};
use quorun_model::{Commands, Language};
use serde::Deserialize;

use crate::dialects::{self, System};

/// Stands for all but the first word of the language's own command.
const ARGUMENTS: &str = "{arguments}";

/// A language as SandboxFusion runs it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Runner {
    /// Name in Quorun.
    pub language: String,
    /// Name of a language with more libraries, which takes its place while a node can run it.
    preferred: Option<String>,
    /// True if answers have the result of the compiler apart from that of the program.
    #[serde(default)]
    pub compiled: bool,
    /// Name of the source file, if it is not that of the language.
    pub source: Option<String>,
    /// Commands that replace those of the language.
    compile: Option<Vec<String>>,
    run: Option<Vec<String>>,
}

impl Runner {
    /// Returns the language if the cluster has it.
    pub fn known<'a>(&self, languages: &'a Snapshot) -> Option<&'a RegisteredLanguage> {
        let find = |name: &String| {
            let mut all = languages.all();
            all.find(|known| known.language.name == *name && !known.disabled)
        };
        let preferred = self.preferred.as_ref().and_then(find);
        preferred
            .filter(|known| languages.runners(&known.needs()).next().is_some())
            .or_else(|| find(&self.language))
    }

    /// Returns the commands that replace those of the language, if any do.
    pub fn commands(&self, language: &Language) -> Option<Commands> {
        let dialect = dialects::commands(System::SandboxFusion, language);
        if self.compile.is_none() && self.run.is_none() {
            return dialect;
        }
        let (compile, run) = match &dialect {
            Some(own) => (&own.compile, &own.run),
            None => (&language.compile, &language.run),
        };
        let command = |own: &Option<Vec<String>>, of_language: &[String]| match own {
            Some(own) => own
                .iter()
                .flat_map(|word| match word.as_str() {
                    ARGUMENTS => of_language.get(1..).unwrap_or_default(),
                    _ => std::slice::from_ref(word),
                })
                .cloned()
                .collect(),
            None => of_language.to_vec(),
        };
        let compile = command(&self.compile, compile.as_deref().unwrap_or_default());
        Some(Commands {
            compile: Some(compile).filter(|words| !words.is_empty()),
            run: command(&self.run, run),
        })
    }
}

/// All languages by their names in SandboxFusion, including those that the cluster does not have.
pub static RUNNERS: LazyLock<BTreeMap<String, Runner>> = LazyLock::new(|| {
    // A test reads the same text.
    toml::from_str(include_str!("languages.toml")).unwrap_or_default()
});

#[cfg(test)]
mod tests {
    use quorun_engine::submission::sample;

    use super::*;

    #[test]
    fn commands_contain_arguments_of_language() {
        let table: Result<BTreeMap<String, Runner>, _> =
            toml::from_str(include_str!("languages.toml"));
        assert_eq!(table.unwrap().len(), 29);
        let rules = sample::rules();
        let commands = |name: &str| {
            let runner = &RUNNERS[name];
            let known = runner.known(&rules.languages).unwrap();
            runner.commands(&known.language)
        };
        assert!(commands("python").is_none());
        let java = commands("java").unwrap();
        assert_eq!(java.run[..2], ["java", "-ea"]);
        assert_eq!(java.run.last().unwrap(), "Main");
        assert_eq!(java.compile.unwrap().last().unwrap(), "{source}");
        let rust = commands("rust").unwrap();
        assert_eq!(rust.run, ["./main"]);
        assert!(commands("go_test").unwrap().compile.is_none());
    }
}
