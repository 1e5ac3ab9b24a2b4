//! Go.

mod assertions;
mod embed;
mod imports;
mod typed;

use quorun_model::Language;

pub(crate) use self::imports::GODS;
use crate::functions::{Declaration, Functions, NodeTypes, Target, without_main};
use crate::harness::{Harness, harness};
use crate::plan::{Plan, TooLarge, file};
use crate::runtime::{End, Runtime};
use crate::support::{Assertions, Support, Typed};
use crate::tokens::tokens;

const NODES: NodeTypes = NodeTypes {
    list: harness!("nodes/list.go"),
    tree: harness!("nodes/tree.go"),
    is_source: |name| name.ends_with(".go"),
};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[
        (End::Exit(2), "fatal error: runtime: out of memory"),
        (End::Exit(2), "runtime: cannot allocate memory"),
    ],
    is_uncaught: |line| line.text.starts_with("goroutine ") && line.text.ends_with("]:"),
    interpreter: None,
};

pub(crate) struct Go;

impl Support for Go {
    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        language.compile.as_ref()?;
        Some(self)
    }

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        language.compile.as_ref()?;
        Some(self)
    }

    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Functions for Go {
    fn install(&self, plan: &mut Plan, target: &Target<'_>) -> Result<(), TooLarge> {
        let program = without_main(&plan.program()?, "func");
        let function = match target.find(&tokens(&program)) {
            Some(Declaration {
                class: Some(class),
                name,
                ..
            }) => format!("new({class}).{name}"),
            Some(Declaration { name, .. }) => name.to_owned(),
            None => "nil".to_owned(),
        };

        let nodes = NODES
            .missing(&plan.spec.files)?
            .replace("package main\n", "");
        let call = format!(
            "quorunRun({:?}, func() any {{ return {function} }})",
            target.function
        );
        embed::harness(plan, harness!("call.go"), &nodes, &call)
    }
}

/// Puts a harness beside the program, because Go compiles one directory.
fn add_to_package(plan: &mut Plan, name: &str, harness: Harness) {
    let directory = plan.spec.entrypoint.trim_end_matches(|c| c != '/');
    plan.spec
        .files
        .push(file(&format!("{directory}{name}"), harness.source));
}
