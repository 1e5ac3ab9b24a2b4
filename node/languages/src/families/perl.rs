//! Perl. The checks of its tests are conditions, and the functions of Test::More, which count
//! themselves.

use std::collections::BTreeSet;

use quorun_model::Language;
use quorun_text::pattern::fixed;

use crate::harness::harness;
use crate::joined::marks::Marks;
use crate::joined::operators::WRAPPERS;
use crate::joined::outline::Outline;
use crate::joined::script::{delimited, mask_literals, missing_calls, quoted, without_last_exit};
use crate::joined::{Evidence, Joined, SyntaxCheck};
use crate::plan::{Plan, TooLarge, file};
use crate::runtime::{Interpreter, Runtime};
use crate::shadows::{Names, Tests};
use crate::support::{Assertions, Support};
use crate::tokens::{first_word, is_letter, is_name, masked_tokens};

const CHECKED: &str = " main::quorun_checked(); ";
const IN_CONDITION: &str = " main::quorun_checked(), ";
/// Pattern of the ways to replace a function: an import, a glob, another package, or code in a string.
const MAY_REPLACE: &str =
    r"\bsubs\b|\bpackage\s+\w+::|\beval\s*[^\s{]|\*[{:A-Za-z_][^;\n]*=|\bsub\s+\w*::|::\{";

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[],
    // A warning looks the same, so only the exit code distinguishes an error.
    is_uncaught: |line| {
        line.exit_code == 2
            && line
                .text
                .contains(&format!(" at {} line ", line.entrypoint))
    },
    interpreter: Some(Interpreter {
        names: &["perl"],
        messages: &["compilation errors"],
        check: &["-c"],
        checks_all: false,
    }),
};

pub(crate) struct Perl;

impl Support for Perl {
    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Joined for Perl {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        let assertion = without_last_exit(assertion).unwrap_or(assertion);
        let calls = missing_calls(
            assertion,
            &outline(&mask_literals(assertion, literal)),
            "();",
        );
        format!("{setup}\n{assertion}\n{calls}")
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let masked = mask_literals(tests, literal);
        let outline = outline(&masked);
        let statements = statement_starts(&outline);
        let has_framework = outline
            .tokens
            .windows(3)
            .any(|near| matches!(near, ["use" | "require", "Test" | "Test2", ":"]));
        let mut marks = Marks::for_script(&outline, CHECKED);

        for (at, token) in outline.tokens.iter().enumerate() {
            if !is_function(&outline, tests, at) {
                continue;
            }
            let fails = match *token {
                "die" | "croak" | "confess" => true,
                "fail" | "BAIL_OUT" => has_framework,
                "exit" => !exits_with_success(&outline, at),
                _ => outline.calls_foreign_assertion(at),
            };

            // As in `$is_right or die`.
            let statement = statements[at];
            let is_alternative = matches!(outline.before(at, 1), "or" | "and" | "|" | "&")
                && (fails || matches!(*token, "do" | "exit" | "return") || outline.defines(token));
            if is_alternative && outline.token(statement) != "elsif" {
                let offset = if statement == 0 {
                    0
                } else {
                    outline.end(statement - 1)
                };
                marks.branch_with(statement, offset, CHECKED);
            }

            if matches!(*token, "if" | "unless") {
                // Only a condition behind its statement can lack parentheses.
                let has_block = outline
                    .end_of_call(at)
                    .is_some_and(|close| outline.token(close + 1) == "{");
                marks.branch_with(
                    statement,
                    outline.end(at + usize::from(has_block)),
                    IN_CONDITION,
                );
            }
            if *token == "exit" && !outline.follows(at, &[":", ":"]) {
                marks.insert(outline.start(at), "main::quorun_");
            }
            if fails {
                marks.failure(at);
            }
        }

        if has_framework {
            Some(marks.apply(tests))
        } else {
            marks.finish(tests, evidence)
        }
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        let program = plan.program()?;
        let harness = harness!("joined/record.pl").source;

        let mut guard = String::new();
        if Evidence::of(plan) == Evidence::Checks && program.contains("overload") {
            let packages = task_packages(&program, tests).join(" ");
            guard = format!("BEGIN {{ @main::quorun_task_packages = qw({packages}) }} ");
            guard += &harness!("joined/operators.pl").on_one_line();
        }

        // A plain `sub` replaces nothing: it overrides no built-in, and those of the tests come later.
        let mut before = String::new();
        let mut behind = "";
        if Evidence::of(plan) == Evidence::Checks && fixed(MAY_REPLACE).is_match(&program) {
            let names = task_names(&program, tests);
            before = format!("BEGIN {{ @main::quorun_task_names = qw({names}) }}\n");
            before += harness!("joined/shadows.pl").source;
            behind = "BEGIN { main::quorun_save() }\n";
        }

        // Both guards tell the tests from the program by the name of their file.
        let name = if guard.is_empty() && before.is_empty() {
            ""
        } else {
            "#line 1 assertion"
        };
        plan.set_program(format!(
            "{guard}{program}\n;{harness}{before}{name}\n{marked}\n;main::quorun_exit(0);\n{behind}"
        ));
        Ok(())
    }

    fn syntax_check(&self, tests: &str) -> Option<SyntaxCheck> {
        Some(SyntaxCheck {
            command: &["perl", "-c"],
            source: file("assertion.pl", tests.to_owned()),
        })
    }
}

/// Returns the program's functions that the task asks for even if Perl has their names.
fn task_names(program: &str, tests: &str) -> String {
    let program = mask_literals(program, literal);
    let tokens = masked_tokens(&program);
    let pairs = tokens.windows(2).filter(|pair| pair[0] == "sub");
    let mut defined = Names::from_iter(pairs.map(|pair| pair[1].to_owned()));

    let tests = mask_literals(tests, literal);
    let tests = Tests::new(&tests, masked_tokens(&tests));
    defined.retain(|name| tests.uses(name));
    if defined.len() > 1 {
        let subjects = tests.subjects_of_constant_checks();
        defined.retain(|name| subjects.contains(name.as_str()));
    }
    Vec::from_iter(defined).join(" ")
}

fn outline(masked: &str) -> Outline<'_> {
    Outline::new(masked, masked_tokens(masked), |outline, name| {
        if outline.follows(name, &["sub"]) {
            outline.function(name)
        } else {
            None
        }
    })
}

/// Returns the length of the string or pattern with which `rest` begins, also one such as `qw(…)`.
fn literal(before: &str, rest: &str) -> Option<usize> {
    if rest.starts_with('/') {
        let operators = ["~", "(", ",", "split", "if", "unless"];
        let is_pattern = operators.iter().any(|end| before.trim_end().ends_with(end));
        return if is_pattern {
            Some(delimited(rest))
        } else {
            None
        };
    }

    if !before.ends_with(|c| is_letter(c) || "$@%&>#-".contains(c))
        && let name @ ("q" | "qq" | "qw" | "qr" | "m" | "s") = first_word(rest)
        && rest[name.len()..].starts_with(['(', '[', '{', '/'])
    {
        return Some(name.len() + delimited(&rest[name.len()..]));
    }
    quoted(rest)
}

/// Returns whether a token is a keyword or a function, and not a variable, a method or a key.
fn is_function(outline: &Outline<'_>, tests: &str, at: usize) -> bool {
    let token = outline.token(at);
    let before = &tests[..outline.start(at)];
    let behind = tests[outline.end(at)..].trim_start();

    let owner = outline.before(at, 2);
    let is_subscript = outline.before(at, 1) == "{"
        && behind.starts_with('}')
        && (owner.starts_with('$') || matches!(owner, ">" | "}" | "]"));
    is_name(token)
        && !token.starts_with('$')
        && !before.ends_with(['@', '%', '>', '-', '#'])
        && outline.before(at, 1) != "sub"
        && !behind.starts_with("=>")
        && !is_subscript
}

fn exits_with_success(outline: &Outline<'_>, at: usize) -> bool {
    matches!(
        outline.tokens[at + 1..],
        [] | ["0" | ";" | "}" | "if" | "unless", ..] | ["(", ")", ..] | ["(", "0", ")", ..]
    )
}

/// Returns for each token the index of the first token of its statement.
fn statement_starts(outline: &Outline<'_>) -> Vec<usize> {
    let mut starts = Vec::new();
    let mut start = 0;
    // For each open bracket, the statement that goes on behind it, unless the bracket ends that.
    let mut continued: Vec<Option<usize>> = Vec::new();

    for (at, token) in outline.tokens.iter().enumerate() {
        starts.push(start);
        match *token {
            ";" => start = at + 1,
            "{" if outline.before(at, 1) == ")"
                || matches!(outline.token(start), "sub" | "else") =>
            {
                continued.push(None);
                start = at + 1;
            }
            "(" | "[" | "{" => continued.push(Some(start)),
            ")" | "]" | "}" => start = continued.pop().flatten().unwrap_or(at + 1),
            _ => {}
        }
    }
    starts
}

/// Returns the program's packages that the tests name. Their operators are a part of the task.
fn task_packages<'a>(program: &'a str, tests: &str) -> Vec<&'a str> {
    let is_separator = |c| !is_letter(c) && c != ':';
    let words = BTreeSet::from_iter(tests.split(is_separator));

    let declarations = program.split("package ").skip(1);
    let mut names = Vec::from_iter(declarations.filter_map(|rest| rest.split(is_separator).next()));
    // A program could call its package like a variable of the tests.
    names.retain(|name| {
        words.contains(name) && !WRAPPERS.contains(name) && name.starts_with(char::is_uppercase)
    });
    names
}
