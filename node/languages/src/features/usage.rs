//! Evidence in the sources of a job that it relies on an optional feature.
//!
//! A job that lacks a feature gets no score. So nothing that a program does while it runs may count as
//! such evidence, and neither may a library that it imports itself.

use quorun_model::job::{Calls, Checker};
use quorun_model::{JobSpec, SourceFile};
use quorun_text::pattern::fixed;

use crate::Family;
use crate::joined::script::{mask_literals, quoted};
use crate::plan::text;
use crate::tokens::{comment, masked_tokens};

/// The way in which sources use a feature.
#[derive(Clone, Copy)]
pub(super) enum Usage {
    /// A function uses a name that Quorun provides without an import.
    Names {
        /// The names, or paths that end with them, between blanks.
        names: &'static str,
        /// Pattern of the program's own import of them.
        imports: &'static str,
    },
    /// Node itself loads an ES module from a file that is named like a script.
    Modules,
}

impl Usage {
    pub(super) fn is_in(self, spec: &JobSpec) -> bool {
        match (self, &spec.checker) {
            (Self::Names { names, imports }, checker) => {
                let mut sources = spec.files.iter();
                checker.calls().is_some_and(Calls::is_function)
                    && sources.any(|source| assumes(source, names, imports))
            }
            (Self::Modules, Checker::UnitTests(tests)) => {
                // Chai is an ES module from version 5 on.
                let mut texts = tests.files.iter().filter_map(|file| text(file).ok());
                texts.any(|text| text.contains("chai"))
                    || tests.files.iter().chain(&spec.files).any(is_module)
            }
            // The harness loads the entrypoint in a way that every version has.
            (Self::Modules, Checker::Calls(_)) => {
                let mut others = spec
                    .files
                    .iter()
                    .filter(|file| file.name != spec.entrypoint);
                others.any(is_module)
            }
            (Self::Modules, _) => false,
        }
    }
}

/// Returns whether a source uses one of these names, and neither imports nor defines it.
fn assumes(source: &SourceFile, names: &str, imports: &'static str) -> bool {
    const DEFINING: [&str; 6] = ["class", "const", "def", "function", "let", "var"];

    let (Some(family), Ok(text)) = (Family::of_file(&source.name), text(source)) else {
        return false;
    };
    let paths = names.split(' ');
    let mut names = Vec::from_iter(paths.filter_map(|path| path.rsplit('/').next()));
    names.retain(|name| text.contains(name));
    if names.is_empty() {
        return false;
    }

    let code = match family {
        Family::Python => mask_literals(&text, |_, rest| quoted(rest)),
        _ => mask_literals(&text, |_, rest| comment(rest).or_else(|| quoted(rest))),
    };
    let tokens = masked_tokens(&code);
    let is_assumed = |name: &&str| {
        let uses = Vec::from_iter(tokens.windows(3).filter(|near| near[1] == *name));
        // Variables that nobody reads are called `_` too.
        let is_read =
            |near: &&[&str]| near[0] != "." && (*name != "_" || matches!(near[2], "." | "("));
        let defines = |near: &&[&str]| DEFINING.contains(&near[0]) && *name != "_";
        uses.iter().any(is_read) && !uses.iter().any(defines)
    };
    names.iter().any(is_assumed) && !fixed(imports).is_match(&text)
}

fn is_module(file: &SourceFile) -> bool {
    let statement = r#"(?m)(?:^|;)\s*(?:import[\s{*'"]|export[\s{*])"#;
    file.name.ends_with(".js") && text(file).is_ok_and(|text| fixed(statement).is_match(&text))
}
