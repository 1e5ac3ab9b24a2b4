//! Assertions in languages that cannot load a program and then run code beside it.
//!
//! The program, the setup and the job's one assertion are joined into one source, as the harnesses of
//! benchmarks do. That takes three steps, which are the first methods of [`Joined`]:
//!
//! 1. An assertion without an entry point becomes the body of `main`. The compiler says whether it
//!    consists of statements.
//! 2. Its checks get [`marks`], by which the running harness learns that one has been reached.
//! 3. The harness is added. It writes the assertion's record when the tests reach their end. A failed
//!    check ends the process in the language's own way, and the program's [`operators`] cannot answer
//!    a check. Neither can its [`shadows`](crate::shadows).
//!
//! If the result does not compile, [`blame`](crate::blame) asks the compiler whose fault that is.

pub(crate) mod marks;
pub(crate) mod operators;
pub(crate) mod outline;
pub(crate) mod script;

use quorun_model::SourceFile;
use quorun_model::job::Verdict;

use crate::plan::{Plan, TooLarge};
use crate::tokens::{end_of, tokens};

/// Suffix of the program's functions that make room for those of the tests.
pub(crate) const RENAMED: &str = "_of_the_program";

/// The evidence that an assertion needs to pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// It has reached a check and its end. It has caught no failed check, and no operator of the
    /// program has answered one.
    Checks,
    /// It has reached its end. It shares all names with the program.
    End,
}

impl Evidence {
    pub(crate) fn of(plan: &Plan) -> Self {
        match plan.spec.checker.calls() {
            Some(calls) if calls.plain_assertions => Self::End,
            _ => Self::Checks,
        }
    }
}

/// A family whose assertions are joined with the program.
pub(crate) trait Joined {
    /// Returns the setup and the assertion as code that runs by itself.
    fn tests(&self, setup: &str, assertion: &str) -> String;

    /// Returns the tests with their marks, or `None` if they need a way to fail and have none.
    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String>;

    /// Adds the marked tests and the harness to the program.
    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge>;

    /// Returns the verdict of a source that cannot be parsed.
    fn verdict_of_syntax_error(&self) -> Verdict {
        Verdict::CompileError
    }

    /// Returns how to parse the tests alone, if a tool can do that.
    fn syntax_check(&self, _tests: &str) -> Option<SyntaxCheck> {
        None
    }

    /// Returns how to compile the tests alone, if they may have caused these errors.
    fn type_check(&self, _tests: &str, _errors: &str) -> Option<TypeCheck> {
        None
    }
}

/// A command that fails only for a syntax error. The source is its last argument.
pub(crate) struct SyntaxCheck {
    pub(crate) command: &'static [&'static str],
    pub(crate) source: SourceFile,
}

/// A compilation of the tests without the program.
pub(crate) struct TypeCheck {
    /// Source that takes the place of the program.
    pub(crate) program: String,
    pub(crate) tests: String,
    /// Further option of the compiler.
    pub(crate) option: &'static str,
    /// Beginnings of the errors that a missing declaration does not cause.
    pub(crate) own_errors: &'static [&'static str],
    /// Returns the lines of the compiler's output that do not follow from an earlier error.
    pub(crate) reliable_lines: fn(&str) -> Vec<&str>,
}

/// Returns the index of the name `main` where it is declared.
pub(crate) fn main_of(tokens: &[&str]) -> Option<usize> {
    let declares =
        |near: &[&str]| near[1..] == ["main", "("] && near[0].starts_with(char::is_alphabetic);
    Some(tokens.windows(3).position(declares)? + 1)
}

/// Inserts code behind the name `main`.
pub(crate) fn behind_main(source: &str, code: &str) -> String {
    insert_from_main(source, "main", code)
}

/// Inserts code at the start of the body of `main`.
pub(crate) fn within_main(source: &str, code: &str) -> String {
    insert_from_main(source, "{", code)
}

fn insert_from_main(source: &str, behind: &str, code: &str) -> String {
    let tokens = tokens(source);
    let mut changed = source.to_owned();
    if let Some(main) = main_of(&tokens)
        && let Some(token) = tokens[main..].iter().find(|token| **token == behind)
    {
        changed.insert_str(end_of(token, source), code);
    }
    changed
}

/// Splits an assertion behind its leading lines that have one of these prefixes, such as imports.
pub(crate) fn split_preamble<'a>(assertion: &'a str, prefixes: &[&str]) -> (&'a str, &'a str) {
    let belongs = |line: &&str| {
        line.trim().is_empty() || prefixes.iter().any(|prefix| line.starts_with(prefix))
    };
    let lines = assertion.split_inclusive('\n').take_while(belongs);
    assertion.split_at(lines.map(str::len).sum())
}
