//! JavaScript on Node.

use quorun_ledger::Language;

use crate::functions::{Functions, Target};
use crate::harness::harness;
use crate::plan::{Plan, TooLarge, program_word};
use crate::runtime::{End, Interpreter, Runtime};
use crate::support::{Assertions, Support};

const HEAP_IS_FULL: &str = "JavaScript heap out of memory";

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Abort, HEAP_IS_FULL), (End::Exit(134), HEAP_IS_FULL)],
    is_uncaught: |line| line.text.starts_with("Node.js v"),
    interpreter: Some(Interpreter {
        names: &["node"],
        messages: &["SyntaxError: "],
        check: &["--check"],
        checks_all: false,
    }),
};

pub(crate) struct JavaScript;

impl Support for JavaScript {
    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        program_word(language)?;
        Some(self)
    }

    fn assertions(&self, language: &Language) -> Option<Assertions<'_>> {
        program_word(language)?;
        Some(Assertions::Loaded(install_assertions))
    }
}

impl Functions for JavaScript {
    fn install(&self, plan: &mut Plan, _target: &Target<'_>) -> Result<(), TooLarge> {
        harness!("call.cjs").run_before_program(plan);
        plan.spec.files.push(harness!("nodes.cjs").file());
        Ok(())
    }
}

fn install_assertions(plan: &mut Plan) {
    harness!("call.cjs").run_before_program(plan);
    plan.spec.files.push(harness!("check.cjs").file());
}
