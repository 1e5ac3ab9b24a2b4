//! TypeScript. The compiled program runs with the harness of JavaScript.

mod globals;
mod typed;

use quorun_model::Language;

use super::javascript::JavaScript;
use crate::functions::{Functions, Target};
use crate::plan::{Plan, TooLarge};
use crate::support::{Assertions, Support, Typed};

pub(crate) struct TypeScript;

impl Support for TypeScript {
    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        JavaScript.functions(language)?;
        Some(self)
    }

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        JavaScript.typed(language)?;
        Some(self)
    }

    fn assertions(&self, language: &Language) -> Option<Assertions<'_>> {
        JavaScript.assertions(language)
    }
}

impl Functions for TypeScript {
    fn install(&self, plan: &mut Plan, target: &Target<'_>) -> Result<(), TooLarge> {
        globals::declare(plan, &[])?;
        Functions::install(&JavaScript, plan, target)
    }
}
