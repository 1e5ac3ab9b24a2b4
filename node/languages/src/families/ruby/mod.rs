//! Ruby.

mod typed;

use quorun_model::Language;

use crate::functions::{Functions, Target};
use crate::harness::{Harness, harness};
use crate::plan::{Plan, TooLarge, program_word};
use crate::runtime::{End, Interpreter, Runtime};
use crate::support::{Assertions, Support, Typed};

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

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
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
        install_calls(plan, harness!("nodes.rb"));
        Ok(())
    }
}

/// Lets a plan start the harness for functions, with the part that converts their values.
fn install_calls(plan: &mut Plan, conversions: Harness) {
    harness!("call.rb").run_before_program(plan);
    let parts = [conversions, harness!("libraries/algorithms.rb")];
    plan.spec.files.extend(parts.map(Harness::file));
}

fn install_assertions(plan: &mut Plan) {
    harness!("call.rb").run_before_program(plan);
    plan.spec.files.push(harness!("check.rb").file());
    plan.spec.files.push(harness!("originals.rb").file());
}
