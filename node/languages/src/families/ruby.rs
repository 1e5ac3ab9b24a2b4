//! Ruby.

use quorun_ledger::Language;

use crate::functions::{Functions, Target};
use crate::harness::harness;
use crate::plan::{Plan, TooLarge, program_word};
use crate::runtime::{End, Interpreter, Runtime};
use crate::support::{Assertions, Support};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Exit(1), "(NoMemoryError)")],
    is_uncaught: |line| {
        let names_method = line.text.contains(":in `") || line.text.contains(":in '");
        (names_method && line.text.ends_with(')')) || line.text.ends_with("(SyntaxError)")
    },
    interpreter: Some(Interpreter {
        names: &["ruby"],
        messages: &["SyntaxError", "syntax error"],
        check: &["-c"],
        checks_all: false,
    }),
};

pub(crate) struct Ruby;

impl Support for Ruby {
    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        program_word(language)?;
        Some(self)
    }

    fn assertions(&self, language: &Language) -> Option<Assertions<'_>> {
        program_word(language)?;
        Some(Assertions::Loaded(install_assertions))
    }
}

impl Functions for Ruby {
    fn install(&self, plan: &mut Plan, _target: &Target<'_>) -> Result<(), TooLarge> {
        harness!("call.rb").run_before_program(plan);
        plan.spec.files.push(harness!("nodes.rb").file());
        Ok(())
    }
}

fn install_assertions(plan: &mut Plan) {
    harness!("call.rb").run_before_program(plan);
    plan.spec.files.push(harness!("check.rb").file());
}
