//! C, and what C++ shares with it.

mod typed;
pub(super) mod wrapper;

use quorun_model::Language;

use crate::harness::harness;
use crate::insertions::Insertions;
use crate::joined::marks::{Marks, is_success};
use crate::joined::outline::{Definition, Outline};
use crate::joined::{
    Evidence, Joined, RENAMED, TypeCheck, behind_main, main_of, split_preamble, within_main,
};
use crate::plan::{Plan, TooLarge};
use crate::support::{Assertions, Support, Typed};
use crate::tokens::{end_of, is_letter, is_name, start_of, tokens};
use crate::{Family, shadows};

/// Name without a type. The compiler does not check the types of an expression with it.
pub(super) const UNKNOWN: &str = "quorun_unknown";

const CHECKED: &str = " QUORUN_CHECKED; ";

const OWN_ERRORS: &[&str] = &[
    "error: expected",
    "missing terminating",
    "unterminated ",
    "stray ",
    "No such file",
    "invalid operands",
    "incompatible types",
    "invalid conversion",
    "cannot convert",
    "conversion from",
    "initialization of",
    "redefinition of",
    "redeclaration of",
    "conflicting ",
    "has no member named",
    "function-definition is not allowed",
    "invalid storage class",
    "cannot appear at block scope",
];

pub(crate) struct C;

impl Support for C {
    fn define_online_judge(&self, plan: &mut Plan) {
        let Some([compiler, ..]) = plan.language.compile.as_deref() else {
            return;
        };
        // Another command, such as `make`, may not know the option.
        let mut parts = compiler.split(['/', '-']);
        if parts.any(|part| matches!(part, "gcc" | "g++" | "cc" | "c++" | "clang" | "clang++")) {
            // A precompiled header stays valid, because it does not use the macro.
            plan.spec
                .compile_args
                .insert(0, "-DONLINE_JUDGE".to_owned());
        }
    }

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        language.compile.as_ref()?;
        Some(self)
    }

    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Joined for C {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        if main_of(&tokens(assertion)).is_some() {
            return format!("{setup}\n{assertion}");
        }
        let (includes, statements) = split_preamble(assertion, &["#include"]);
        // A directive must begin its line.
        let gap = if statements.trim_start().starts_with('#') {
            '\n'
        } else {
            ' '
        };
        format!("{setup}\n{includes}int main(void) {{{gap}{statements}\n}}")
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let outline = outline(tests);
        marks(&outline).finish(tests, evidence)
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        join(plan, tests, marked, Family::C)
    }

    fn type_check(&self, tests: &str, errors: &str) -> Option<TypeCheck> {
        if !errors.contains("assertion:") {
            return None;
        }
        let headers = [
            "ctype", "limits", "math", "stdbool", "stdint", "stdlib", "string",
        ];
        Some(TypeCheck {
            program: headers
                .map(|name| format!("#include <{name}.h>\n"))
                .concat(),
            tests: without_calls(tests),
            option: "-fsyntax-only",
            own_errors: OWN_ERRORS,
            reliable_lines: first_error,
        })
    }
}

pub(super) fn join(
    plan: &mut Plan,
    tests: &str,
    marked: &str,
    family: Family,
) -> Result<(), TooLarge> {
    let harness = harness!("joined/record.h").source;
    let repair = match Evidence::of(plan) {
        Evidence::Checks => {
            shadows::c::remove_for_joined(&mut plan.spec.files, tests, harness, family)
        }
        Evidence::End => shadows::c::Repair::default(),
    };
    let directives = &repair.directives;
    plan.spec.compile_args.extend_from_slice(&repair.options);

    let program = behind_main(&plan.program()?, RENAMED);
    let tests = within_main(&repair.qualify(marked.trim_start()), " QUORUN_MAIN;");
    // The empty line ends one that the program continues with a backslash.
    plan.set_program(format!(
        "{program}\n\n{directives}{harness}#line 1 \"assertion\"\n{tests}\n"
    ));
    Ok(())
}

pub(super) fn outline(tests: &str) -> Outline<'_> {
    Outline::new(tests, tokens(tests), |outline, name| {
        if !outline.follows(name, &["#", "define"]) || !outline.begins_line(name - 2) {
            return outline.typed_function(name);
        }
        let end = end_of_directive(outline.text, outline.end(name));
        Some(Definition {
            name,
            body: None,
            last: outline.index_at(end) - 1,
        })
    })
}

/// Returns the offset at which the directive of the preprocessor around an offset ends.
pub(super) fn end_of_directive(source: &str, offset: usize) -> usize {
    let mut lines = source[offset..].split('\n');
    let last = lines.find(|line| !line.trim_end().ends_with('\\'));
    last.map_or(source.len(), |line| end_of(line, source))
}

pub(super) fn marks<'a>(outline: &'a Outline<'a>) -> Marks<'a> {
    let mut marks = Marks::new(outline, CHECKED);
    let main = outline
        .definitions
        .iter()
        .find(|function| outline.token(function.name) == "main");

    for (at, token) in outline.tokens.iter().enumerate() {
        match *token {
            // The mark is an `assert` too, so it is off if `NDEBUG` has turned that off.
            "assert" if calls_library(outline, at) => {
                marks.assertion(at, outline.start(at), "QUORUN_ASSERTED, ");
            }
            // The compiler has checked these before `main` runs.
            "static_assert" | "_Static_assert" => {
                if let Some(brace) = main.and_then(|main| main.body) {
                    marks.assertion(at, outline.end(brace), CHECKED);
                }
            }
            "exit" | "_exit" | "_Exit" | "quick_exit" if calls_library(outline, at) => {
                marks.exit(at, "quorun_exit_status(");
            }
            "abort" | "__builtin_trap" | "errx" if calls_library(outline, at) => marks.failure(at),
            "raise" if outline.token(at + 2).starts_with("SIG") => marks.failure(at),
            // This form is one statement, so it can follow the head of a loop.
            "if" | "switch" if !matches!(outline.before(at, 1), "#" | "else") => {
                marks.branch_with(at, outline.start(at), "QUORUN_BRANCH ");
            }
            // A macro may return from `main`.
            "return"
                if outline
                    .enclosing(at)
                    .is_some_and(|around| around.body.is_none()) =>
            {
                mark_return(outline, at, &mut marks);
            }
            _ if outline.calls_foreign_assertion(at) => marks.failure(at),
            _ => {}
        }
    }

    if let Some(main) = main {
        for at in own_returns(outline, main) {
            mark_return(outline, at, &mut marks);
        }
    }
    marks
}

/// Returns whether a name is called, and is neither a member nor the tests' own.
fn calls_library(outline: &Outline<'_>, at: usize) -> bool {
    let is_member = outline.follows(at, &["."])
        || outline.follows(at, &["-", ">"])
        || (outline.follows(at, &[":", ":"])
            && outline.before(at, 3).starts_with(char::is_uppercase));
    let is_prototype = outline.before(at, 1) == "void";
    outline.token(at + 1) == "("
        && !is_member
        && !is_prototype
        && !outline.defines(outline.token(at))
}

fn mark_return(outline: &Outline<'_>, at: usize, marks: &mut Marks<'_>) {
    let mut statements = outline.tokens[at + 1..].split(|token| matches!(*token, ";" | "return"));
    if statements
        .next()
        .is_some_and(|status| !status.is_empty() && !is_success(status))
    {
        marks.failure(at);
    }
}

/// Returns the `return` statements of a function, without those of lambdas and functions in it.
fn own_returns(outline: &Outline<'_>, function: &Definition) -> Vec<usize> {
    let is_statement_block = |brace: usize| match outline.before(brace, 1) {
        ")" => outline.partner(brace - 1).is_some_and(|open| {
            matches!(
                outline.before(open, 1),
                "if" | "for" | "while" | "switch" | "catch" | "constexpr"
            )
        }),
        other => matches!(other, "else" | "do" | "try" | ";" | "{" | "}" | ":"),
    };

    let mut returns = Vec::new();
    let mut at = function.body.unwrap_or(function.last) + 1;
    while at < function.last {
        match outline.token(at) {
            "return" => returns.push(at),
            "{" if !is_statement_block(at) => at = outline.partner(at).unwrap_or(at),
            _ => {}
        }
        at += 1;
    }
    returns
}

/// Returns tests in which the functions that they use are [`UNKNOWN`]. Otherwise C would assume their
/// types, and C++ would find functions of its library.
fn without_calls(tests: &str) -> String {
    const KEYWORDS: [&str; 9] = [
        "if", "for", "while", "switch", "catch", "return", "sizeof", "decltype", "assert",
    ];

    let opening = format!("({UNKNOWN}/*");
    let mut insertions = Insertions::default();
    let mut depth = 0;
    for near in tokens(tests).windows(3) {
        let &[before, name, behind] = near else {
            continue;
        };
        depth += i32::from(before == "{") - i32::from(before == "}");

        let is_alone = matches!(before, "return" | "else")
            || !before.starts_with(|c| is_letter(c) || ".>:".contains(c));
        let is_used = behind == "(" || (before == "=" && behind == ";");
        if depth > 0 && is_name(name) && is_alone && is_used && !KEYWORDS.contains(&name) {
            insertions.add(start_of(name, tests), &opening);
            insertions.add(end_of(name, tests), "*/)");
        }
    }
    insertions.apply(tests)
}

/// Returns the first error, because any error after an unknown type can be its consequence.
fn first_error(output: &str) -> Vec<&str> {
    let errors = output
        .lines()
        .filter(|line| line.contains("error: ") && !line.contains(UNKNOWN));
    errors
        .take(1)
        .filter(|line| !line.contains("type-specifier"))
        .collect()
}
