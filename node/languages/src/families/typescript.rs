//! TypeScript. The compiled program runs with the harness of JavaScript.

use quorun_ledger::Language;

use super::javascript::JavaScript;
use crate::functions::{Functions, NodeTypes, Target};
use crate::harness::harness;
use crate::plan::{Plan, TooLarge};
use crate::support::{Assertions, Support};

const NODES: NodeTypes = NodeTypes {
    list: harness!("nodes/list.d.ts"),
    tree: harness!("nodes/tree.d.ts"),
    is_source: |name| name.ends_with(".ts"),
};

pub(crate) struct TypeScript;

impl Support for TypeScript {
    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        JavaScript.functions(language)?;
        Some(self)
    }

    fn assertions(&self, language: &Language) -> Option<Assertions<'_>> {
        JavaScript.assertions(language)
    }
}

impl Functions for TypeScript {
    fn install(&self, plan: &mut Plan, target: &Target<'_>) -> Result<(), TooLarge> {
        let nodes = NODES.missing(&plan.spec.files)?;
        if !nodes.is_empty() {
            plan.set_program(plan.program()? + &nodes);
        }
        JavaScript.install(plan, target)
    }
}
