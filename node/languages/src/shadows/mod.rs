//! Shadows: definitions of a program that would take the place of what its tests use.
//!
//! Where a program and its tests share one scope, its `fabs` or its class `Arrays` is theirs too.
//! Such a name is *standard*: tests check with it, or they define it themselves. A shadow is renamed
//! throughout the program, which so keeps its own helper, while the tests get the original.
//!
//! A task can ask for a standard name, and no field says so. The tests show it in one of two ways:
//!
//! - They use no other definition of the program, so there would be nothing left to test.
//! - One of their checks has only this name and constants, which would say nothing about the program.
//!
//! Each module has the standard names of one language, and finds the definitions in its sources.
//! PHP, Perl and Bash choose by the same rule, and let their interpreter do the rest.

pub(crate) mod c;
pub(crate) mod go;
pub(crate) mod java;
pub(crate) mod rust;

use std::collections::{BTreeMap, BTreeSet};

use quorun_model::SourceFile;

use crate::insertions::Insertions;
use crate::joined::RENAMED;
use crate::plan::text;
use crate::tokens::{end_of, is_listed, is_name, start_of, tokens};

/// A set of names that outlives the sources in which they were found.
pub(crate) type Names = BTreeSet<String>;

/// The code of tests.
pub(crate) struct Tests<'a> {
    text: &'a str,
    pub(crate) tokens: Vec<&'a str>,
    /// The names that follow no dot.
    names: BTreeSet<&'a str>,
}

impl<'a> Tests<'a> {
    pub(crate) fn new(text: &'a str, tokens: Vec<&'a str>) -> Self {
        let places =
            (0..tokens.len()).filter(|at| is_name(tokens[*at]) && !is_member(&tokens, *at));
        let names = places.map(|at| tokens[at]).collect();
        Self {
            text,
            tokens,
            names,
        }
    }

    pub(crate) fn uses(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Returns the standard names among the program's definitions that the task asks for.
    pub(crate) fn task_names(&self, defined: &Names, is_standard: impl Fn(&str) -> bool) -> Names {
        let used = defined
            .iter()
            .filter(|name| self.uses(name) && *name != "main");
        let (mut standard, others): (Names, Names) =
            used.cloned().partition(|name| is_standard(name));
        if !others.is_empty() && !standard.is_empty() {
            let subjects = self.subjects_of_constant_checks();
            standard.retain(|name| subjects.contains(name.as_str()));
        }
        standard
    }

    /// Returns the standard names among the program's definitions that the tests only check with.
    pub(crate) fn shadows(&self, defined: &Names, is_standard: impl Fn(&str) -> bool) -> Names {
        let task = self.task_names(defined, &is_standard);
        let is_shadow =
            |name: &&String| self.uses(name) && is_standard(name) && !task.contains(*name);
        defined.iter().filter(is_shadow).cloned().collect()
    }

    /// Returns the names that a check has as its only one, as `abs` in `assert(abs(-1) == 1)`. A variable
    /// that starts as a literal is a constant, if only the checks of that name use it.
    pub(crate) fn subjects_of_constant_checks(&self) -> BTreeSet<&'a str> {
        let statements = self.statements();
        let declared = statements
            .iter()
            .filter_map(|statement| literal_variable(statement));
        let mut mentions = BTreeMap::from_iter(declared.map(|name| (name, 0)));
        for token in &self.tokens {
            mentions.entry(token).and_modify(|count| *count += 1);
        }

        let mut checks = Vec::new();
        let mut uses = BTreeMap::new();
        for statement in statements {
            let mut names = BTreeSet::new();
            let mut variables = Vec::new();
            let mut is_check = false;
            for (at, token) in statement.iter().enumerate() {
                let word = token.to_ascii_lowercase();
                if ["assert", "expect_", "test_assert"]
                    .iter()
                    .any(|start| word.starts_with(start))
                    || matches!(word.as_str(), "if" | "check" | "require" | "unless")
                    || at == 0 && word == "["
                {
                    is_check = true;
                } else if mentions.contains_key(token) {
                    variables.push(*token);
                } else if is_name(token)
                    && !is_member(statement, at)
                    && !matches!(
                        *token,
                        "$" | "t" | "true" | "false" | "die" | "exit" | "panic"
                    )
                {
                    names.insert(*token);
                }
            }
            if is_check
                && names.len() == 1
                && let Some(subject) = names.pop_first()
            {
                for variable in &variables {
                    *uses.entry((subject, *variable)).or_insert(0) += 1;
                }
                checks.push((subject, variables));
            }
        }

        // The declaration is the one other mention.
        checks.retain(|(subject, variables)| {
            variables
                .iter()
                .all(|name| uses[&(*subject, *name)] + 1 == mentions[name])
        });
        checks.into_iter().map(|(subject, _)| subject).collect()
    }

    /// Divides the tokens at semicolons and at the ends of lines, outside parentheses.
    fn statements(&self) -> Vec<&[&'a str]> {
        let mut depth = 0_usize;
        let statements = self.tokens.chunk_by(|last, next| {
            depth = (depth + usize::from(*last == "(")).saturating_sub(usize::from(*last == ")"));
            let gap = &self.text[end_of(last, self.text)..start_of(next, self.text)];
            depth > 0 || *last != ";" && !gap.contains('\n')
        });
        statements.collect()
    }
}

/// Returns the variable that a statement declares with a plain type and literals, as `int n = 1;`.
fn literal_variable<'a>(statement: &[&'a str]) -> Option<&'a str> {
    const TYPES: &str = "char const double float int long short size_t static unsigned";

    let (before, value) = statement.split_at(statement.iter().position(|token| *token == "=")?);
    let declaration = before.rsplit(|token| *token == "{").next()?;
    let mut names = declaration
        .iter()
        .filter(|token| is_name(token) && !is_listed(TYPES, token));
    let name = names.next()?;
    let is_literal = value.ends_with(&[";"]) && !value.iter().any(|token| is_name(token));
    (is_listed(TYPES, declaration[0]) && names.next().is_none() && is_literal).then_some(*name)
}

/// Returns whether a token follows a dot or an arrow. The two dots of a range are neither.
fn is_member(tokens: &[&str], at: usize) -> bool {
    let before = &tokens[..at];
    before.ends_with(&["."]) && !before.ends_with(&[".", "."]) || before.ends_with(&["-", ">"])
}

/// Returns the indexes of the tokens outside all braces.
fn top_level(tokens: &[&str]) -> Vec<usize> {
    let mut places = Vec::new();
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "{" => depth += 1,
            "}" => depth = depth.saturating_sub(1),
            _ if depth == 0 => places.push(at),
            _ => {}
        }
    }
    places
}

/// The submitted sources in one language. Stored files are not among them.
struct Program<'a>(Vec<&'a mut SourceFile>);

impl<'a> Program<'a> {
    fn new(files: &'a mut [SourceFile], is_source: impl Fn(&str) -> bool) -> Self {
        let sources = files.iter_mut().filter(|file| is_source(&file.name));
        Self(
            sources
                .filter(|file| file.content.inline().is_some())
                .collect(),
        )
    }

    /// Returns the names that a function finds in the tokens of each source.
    fn find(&self, find: impl for<'t> Fn(&[&'t str]) -> Vec<&'t str>) -> Names {
        let mut names = Names::new();
        for source in self.0.iter().filter_map(|file| text(file).ok()) {
            names.extend(find(&tokens(&source)).into_iter().map(str::to_owned));
        }
        names
    }

    /// Renames these names wherever `is_own` accepts the tokens and the index of one.
    fn rename(&mut self, names: &Names, is_own: impl Fn(&[&str], usize) -> bool) {
        if names.is_empty() {
            return;
        }
        self.rewrite(|source| {
            let tokens = tokens(source);
            let mut insertions = Insertions::default();
            for (at, token) in tokens.iter().enumerate() {
                if names.contains(*token) && is_own(&tokens, at) {
                    insertions.add(end_of(token, source), RENAMED);
                }
            }
            insertions.apply(source)
        });
    }

    /// Changes the text of each source. One that stays the same keeps its bytes.
    fn rewrite(&mut self, mut change: impl FnMut(&str) -> String) {
        for file in &mut self.0 {
            let Ok(source) = text(file) else { continue };
            let changed = change(&source);
            if changed != source {
                file.content = changed.into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn source(name: &str, code: &str) -> [SourceFile; 1] {
        [SourceFile {
            name: name.to_owned(),
            content: code.to_owned().into(),
            executable: false,
        }]
    }

    pub(super) fn is_renamed(files: &[SourceFile]) -> bool {
        text(&files[0]).is_ok_and(|code| code.contains(RENAMED))
    }
}
