//! Assertions in Go.

use std::collections::BTreeSet;

use super::{Go, add_to_package, imports};
use crate::harness::harness;
use crate::insertions::Insertions;
use crate::joined::marks::Marks;
use crate::joined::outline::{Definition, Outline};
use crate::joined::{
    Evidence, Joined, RENAMED, SyntaxCheck, TypeCheck, behind_main, main_of, within_main,
};
use crate::plan::{Plan, TooLarge, file};
use crate::shadows;
use crate::tokens::{end_of, first_word, tokens};

const CHECKED: &str = " quorunChecked(); ";

impl Joined for Go {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        if main_of(&tokens(assertion)).is_some() || !test_functions(assertion).is_empty() {
            return format!("{setup}\n{assertion}");
        }
        // Imports are moved to the top if they begin their line.
        let gap = if matches!(first_word(assertion), "import" | "package") {
            '\n'
        } else {
            ' '
        };
        format!("{setup}\nfunc main() {{{gap}{assertion}\n}}")
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let outline = Outline::new(tests, tokens(tests), definition);
        let receivers = Receivers::of(&outline);
        let mut marks = Marks::new(&outline, CHECKED);

        for (at, token) in outline.tokens.iter().enumerate() {
            match (outline.before(at, 1), *token) {
                (".", _) => receivers.mark_call(&outline, at, &mut marks),
                (_, "panic") if outline.token(at + 1) == "(" => marks.failure(at),
                // A label must stay directly before its statement.
                ("else", "if") | (":", "switch" | "select") => {}
                (_, "if" | "switch" | "select") => marks.branch(at),
                _ if outline.calls_foreign_assertion(at) => marks.failure(at),
                _ => {}
            }
        }
        marks.finish(tests, evidence)
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        if Evidence::of(plan) == Evidence::Checks {
            shadows::go::rename(&mut plan.spec.files, tests, |_| true);
        }
        let program = without_entry_points(&plan.program()?);
        let (code, paths) = imports::take_from(marked);
        let mut code = within_main(&code, " defer quorunPassed();");
        add_to_package(plan, "quorun-record.go", harness!("joined/record.go"));

        let functions = test_functions(tests);
        if !functions.is_empty() {
            let list = String::from_iter(
                functions
                    .iter()
                    .map(|name| format!("{{{name:?}, {name}}}, ")),
            );
            code += &format!("func main() {{ quorunRunTests([]quorunTest{{{list}}}) }}\n");
            add_to_package(plan, "quorun-runner.go", harness!("joined/runner.go"));
        }

        let mut packages = [&imports::OF_PROBLEMS[..], &imports::OF_TESTS[..]].concat();
        for path in paths {
            if packages.iter().all(|(known, _)| *known != path) {
                packages.push((path, ""));
            }
        }
        let source = imports::main_package(&format!("{program}\n{code}"), &packages);

        if source.contains("\"github.com/stretchr/testify/") {
            // Debian's testify is in a directory for GOPATH.
            for (name, value) in [("GO111MODULE", "off"), ("GOPATH", "/usr/share/gocode")] {
                plan.language.env.insert(name.to_owned(), value.to_owned());
            }
        }
        plan.set_program(source);
        Ok(())
    }

    fn syntax_check(&self, tests: &str) -> Option<SyntaxCheck> {
        let (code, _) = imports::take_from(tests);
        Some(SyntaxCheck {
            command: &["gofmt", "-l"],
            source: file("assertion.go", format!("package main; {code}")),
        })
    }

    fn type_check(&self, tests: &str, _errors: &str) -> Option<TypeCheck> {
        Some(TypeCheck {
            program: String::new(),
            tests: tests.to_owned(),
            option: "-gcflags=-e",
            own_errors: &[
                "cannot use",
                "mismatched types",
                "declared and not used",
                "redeclared",
                "non-boolean",
            ],
            reliable_lines: |output| output.lines().collect(),
        })
    }
}

/// Names in the tests whose methods can fail them.
struct Receivers<'a> {
    /// Variables with a type of the package `testing`.
    testing: BTreeSet<&'a str>,
    /// The packages of testify, and the objects that their `New` has returned.
    testify: BTreeSet<&'a str>,
}

impl<'a> Receivers<'a> {
    fn of(outline: &Outline<'a>) -> Self {
        let mut testing = BTreeSet::new();
        let mut testify = BTreeSet::from(["assert", "require"]);
        for at in 0..outline.tokens.len() {
            match outline.tokens[at..] {
                [name, "*", "testing", ".", ..] | [name, "testing", ".", "TB", ..] => {
                    testing.insert(name);
                }
                [name, ":", "=", "assert" | "require", ".", "New", ..] => {
                    testify.insert(name);
                }
                _ => {}
            }
        }
        Self { testing, testify }
    }

    /// Marks the call of a name that follows a dot.
    fn mark_call(&self, outline: &Outline<'_>, at: usize, marks: &mut Marks<'_>) {
        let Some(close) = outline.end_of_call(at) else {
            return;
        };
        match (outline.before(at, 2), outline.token(at)) {
            ("os", "Exit") => marks.exit(at, "quorunExitStatus("),
            ("log", "Fatal" | "Fatalf" | "Fatalln" | "Panic" | "Panicf" | "Panicln") => {
                marks.failure(at);
            }
            (receiver, "Error" | "Errorf" | "Fatal" | "Fatalf" | "Fail" | "FailNow")
                if self.testing.contains(receiver) =>
            {
                marks.failure(at);
            }
            (receiver, method) if method != "New" && self.testify.contains(receiver) => {
                if is_statement(outline, at - 2, close) {
                    marks.assertion(at, outline.start(at - 2), CHECKED);
                } else {
                    marks.failure(at);
                }
            }
            _ => {}
        }
    }
}

/// Returns whether the tokens from `first` to `last` are a whole statement.
fn is_statement(outline: &Outline<'_>, first: usize, last: usize) -> bool {
    let is_continued = matches!(outline.before(first, 1), "(" | "," | "&" | "|" | "!" | ".");
    let begins = outline.begins_statement(first) || (outline.begins_line(first) && !is_continued);
    begins && (outline.begins_line(last + 1) || matches!(outline.token(last + 1), ";" | "}"))
}

fn definition(outline: &Outline<'_>, name: usize) -> Option<Definition> {
    let keyword = match outline.before(name, 1) {
        // The receiver of a method.
        ")" if outline.token(name + 1) == "(" && !outline.begins_line(name) => {
            outline.before(outline.partner(name - 1)?, 1)
        }
        other => other,
    };
    if keyword == "func" && outline.token(name) != "func" {
        outline.function(name)
    } else {
        None
    }
}

/// Returns the names of the functions that `go test` would run.
fn test_functions(source: &str) -> Vec<&str> {
    let tokens = tokens(source);
    let names = tokens.windows(8).filter_map(|near| match *near {
        ["func", name, "(", _, "*", "testing", ".", "T"] if name.starts_with("Test") => Some(name),
        _ => None,
    });
    names.collect()
}

/// Renames the program's `main` and its own tests, whose names the assertion may use.
fn without_entry_points(program: &str) -> String {
    let mut insertions = Insertions::default();
    for name in test_functions(program) {
        insertions.add(end_of(name, program), RENAMED);
    }
    behind_main(&insertions.apply(program), RENAMED)
}
