//! PHP.

mod typed;

use quorun_model::Language;

use crate::harness::harness;
use crate::insertions::Insertions;
use crate::joined::marks::Marks;
use crate::joined::outline::Outline;
use crate::joined::script::{mask_literals, missing_calls, quoted, without_last_exit};
use crate::joined::{Evidence, Joined, SyntaxCheck};
use crate::plan::{Plan, TooLarge, file, program_word};
use crate::runtime::{End, Interpreter, Runtime};
use crate::shadows::{Names, Tests};
use crate::support::{Assertions, Support, Typed};
use crate::tokens::{comment, masked_tokens};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Exit(255), "Allowed memory size of ")],
    is_uncaught: |_| false,
    interpreter: Some(Interpreter {
        names: &["php"],
        messages: &["Parse error: "],
        check: &["-l"],
        checks_all: false,
    }),
};

pub(crate) struct Php;

impl Support for Php {
    fn assert_options(&self) -> &'static [&'static str] {
        &["-d", "zend.assertions=1"]
    }

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        program_word(language)?;
        Some(self)
    }

    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Joined for Php {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        let assertion = without_tags(assertion);
        let assertion = without_last_exit(assertion).unwrap_or(assertion);
        let calls = missing_calls(assertion, &outline(&mask(assertion)), "();");
        format!("{}\n{assertion}\n{calls}", without_tags(setup))
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let masked = mask(tests);
        let outline = outline(&masked);
        let mut marks = Marks::for_script(&outline, " quorun_checked(); ");

        for (at, token) in outline.tokens.iter().enumerate() {
            let before = outline.before(at, 1);
            let is_member = before == "function"
                || outline.follows(at, &["-", ">"])
                || outline.follows(at, &[":", ":"]);
            let is_call = outline.token(at + 1) == "(";
            let keyword = if is_member {
                String::new()
            } else {
                token.to_ascii_lowercase()
            };

            match keyword.as_str() {
                "assert" if is_call && matches!(before, "\\" | "@" | "!") => marks.failure(at),
                "assert" if is_call => {
                    marks.assertion(at, outline.start(at), "quorun_checked() && ");
                }
                "exit" | "die" if is_call => marks.exit(at, "quorun_exit_status("),
                "exit" | "die" | "throw" | "e_user_error" => marks.failure(at),
                // This form is one statement, so it can follow the head of a loop.
                "if" | "switch" | "try" if before == ")" => {
                    marks.branch_with(at, outline.start(at), "if (!quorun_checked()); else ");
                }
                "if" | "switch" | "try" if before == ":" || outline.begins_statement(at) => {
                    marks.branch(at);
                }
                "catch" if evidence == Evidence::Checks => marks.handler(at, " quorun_caught("),
                _ if outline.calls_foreign_assertion(at) => marks.failure(at),
                _ => {}
            }
        }
        marks.finish(tests, evidence)
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        let program = plan.program()?;
        let marked = match Evidence::of(plan) {
            Evidence::Checks => prefer_built_ins(marked, &shadows(&program, tests)),
            Evidence::End => marked.to_owned(),
        };
        let harness = without_tags(harness!("joined/record.php").source);
        plan.set_program(format!(
            "<?php {}\n{marked}\n{harness}\n",
            without_tags(&program)
        ));
        Ok(())
    }

    fn syntax_check(&self, tests: &str) -> Option<SyntaxCheck> {
        Some(SyntaxCheck {
            command: &["php", "-l"],
            source: file("assertion.php", format!("<?php {tests}")),
        })
    }
}

/// Returns the functions of a program that can hide a built-in one, and that the task does not ask
/// for by that name. Only a namespace or an import lets it do so. The names are in lower case.
fn shadows(program: &str, tests: &str) -> Names {
    let program = mask(program).to_ascii_lowercase();
    let tokens = masked_tokens(&program);
    if !tokens.contains(&"namespace") && !tokens.windows(2).any(|pair| pair == ["use", "function"])
    {
        return Names::new();
    }
    let declared = |keywords: &[&str]| {
        let pairs = tokens.windows(2).filter(|pair| keywords.contains(&pair[0]));
        Names::from_iter(pairs.map(|pair| pair[1].to_owned()))
    };
    let functions = declared(&["as", "function"]);
    let mut defined = declared(&["as", "class", "function"]);
    defined.retain(|name| !name.starts_with('$'));

    // PHP says later which of them are built in. A single one must be the task.
    let tests = mask(tests).to_ascii_lowercase();
    let tests = Tests::new(&tests, masked_tokens(&tests));
    defined.retain(|name| tests.uses(name));
    if defined.len() < 2 {
        return Names::new();
    }
    let subjects = tests.subjects_of_constant_checks();
    defined.retain(|name| functions.contains(name) && !subjects.contains(name.as_str()));
    defined
}

/// Lets the calls of these functions go to PHP's own, if it has them.
fn prefer_built_ins(tests: &str, names: &Names) -> String {
    let masked = mask(tests);
    let outline = outline(&masked);
    let mut openings = Vec::new();
    for (at, token) in outline.tokens.iter().enumerate() {
        let is_other = matches!(outline.before(at, 1), "function" | "new" | "\\")
            || outline.follows(at, &["-", ">"])
            || outline.follows(at, &[":", ":"]);
        if names.contains(&token.to_ascii_lowercase()) && outline.token(at + 1) == "(" && !is_other
        {
            openings.push((at, format!("(\\function_exists('{token}') ? '{token}' : ")));
        }
    }

    let mut insertions = Insertions::default();
    for (at, opening) in &openings {
        insertions.add(outline.start(*at), opening);
        insertions.add(outline.end(*at), "(...))");
    }
    insertions.apply(tests)
}

fn without_tags(code: &str) -> &str {
    let code = code
        .trim_start()
        .strip_prefix("<?php")
        .unwrap_or(code)
        .trim_end();
    code.strip_suffix("?>").unwrap_or(code)
}

fn mask(code: &str) -> String {
    mask_literals(code, |_, rest| comment(rest).or_else(|| quoted(rest)))
}

fn outline(masked: &str) -> Outline<'_> {
    Outline::new(masked, masked_tokens(masked), |outline, name| {
        if outline.follows(name, &["function"]) {
            outline.function(name)
        } else {
            None
        }
    })
}
