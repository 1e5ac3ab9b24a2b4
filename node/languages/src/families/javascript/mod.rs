//! JavaScript on Node.

pub(super) mod typed;

use quorun_model::Language;

use crate::functions::{Functions, Target};
use crate::harness::{Harness, harness};
use crate::plan::{Plan, TooLarge, program_word};
use crate::runtime::{End, Interpreter, Runtime};
use crate::support::{Assertions, Support, Typed};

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

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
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
        install_calls(plan, harness!("nodes.cjs"));
        Ok(())
    }
}

/// Lets a plan start the harness for functions, with the part that converts their values.
fn install_calls(plan: &mut Plan, conversions: Harness) {
    harness!("call.cjs").run_before_program(plan);
    let parts = [
        conversions,
        harness!("contexts.cjs"),
        harness!("errors.cjs"),
        harness!("libraries/globals.cjs"),
        harness!("libraries/priority_queues.cjs"),
    ];
    plan.spec.files.extend(parts.map(Harness::file));
}

fn install_assertions(plan: &mut Plan) {
    harness!("call.cjs").run_before_program(plan);
    plan.spec.files.push(harness!("errors.cjs").file());
    plan.spec.files.push(harness!("check.cjs").file());
    plan.spec.files.push(harness!("originals.cjs").file());
}
