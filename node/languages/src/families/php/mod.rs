//! PHP.

mod typed;

use quorun_ledger::Language;

use crate::harness::harness;
use crate::joined::marks::Marks;
use crate::joined::outline::Outline;
use crate::joined::script::{mask_literals, missing_calls, quoted, without_last_exit};
use crate::joined::{Evidence, Joined, SyntaxCheck};
use crate::plan::{Plan, TooLarge, file, program_word};
use crate::runtime::{End, Interpreter, Runtime};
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

    fn join(&self, plan: &mut Plan, _tests: &str, marked: &str) -> Result<(), TooLarge> {
        let program = plan.program()?;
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
