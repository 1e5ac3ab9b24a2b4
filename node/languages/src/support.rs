//! The trait that each family of languages implements.

use quorun_model::Language;

use crate::functions::Functions;
use crate::joined::Joined;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::Signature;

/// What a family needs beyond its definition. By default, it needs nothing and has no harness.
pub(crate) trait Support {
    /// See [`Plan::arrange`].
    fn arrange(&self, _plan: &mut Plan) {}

    /// Returns the options of the interpreter that switch `assert` on, if it is off by default.
    fn assert_options(&self) -> &'static [&'static str] {
        &[]
    }

    /// Defines `ONLINE_JUDGE`, by which a contestant's program knows that it is being judged.
    fn define_online_judge(&self, _plan: &mut Plan) {}

    /// Returns how a function is called, if that is possible with the commands of a definition.
    fn functions(&self, _language: &Language) -> Option<&dyn Functions> {
        None
    }

    /// Returns how a signature is called, if that is possible with the commands of a definition.
    fn typed(&self, _language: &Language) -> Option<&dyn Typed> {
        None
    }

    /// Returns how assertions are run, if that is possible with the commands of a definition.
    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        None
    }
}

/// A family whose programs can be called by a signature.
pub(crate) trait Typed {
    /// Returns the code with which a learner begins. It compiles, and solves nothing.
    fn starter(&self, signature: &Signature) -> String;

    /// Lets a plan start the harness, which makes the calls of the signature.
    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal>;

    /// Says what the family cannot express, such as a method whose name is one of its keywords.
    fn check(&self, _signature: &Signature) -> Result<(), String> {
        Ok(())
    }
}

/// The ways to run assertions.
#[derive(Clone, Copy)]
pub(crate) enum Assertions<'a> {
    /// A harness loads the program, and evaluates assertions beside it. The function installs it.
    Loaded(fn(&mut Plan)),
    /// The job's one assertion becomes a part of the program's source.
    Joined(&'a dyn Joined),
}
