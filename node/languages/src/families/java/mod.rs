//! Java.

mod assertions;
mod layout;
pub mod server;

use quorun_ledger::Language;

use crate::functions::{Functions, NodeTypes, Target};
use crate::harness::harness;
use crate::plan::{Plan, TooLarge, program_word};
use crate::runtime::{End, Runtime};
use crate::support::{Assertions, Support};
use crate::tokens::{end_of, tokens};

/// Packages below `java` that problems assume.
const PACKAGES: [&str; 4] = ["math", "util", "util.function", "util.stream"];

const NODES: NodeTypes = NodeTypes {
    list: harness!("nodes/ListNode.java"),
    tree: harness!("nodes/TreeNode.java"),
    is_source,
};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Exit(1), "java.lang.OutOfMemoryError")],
    is_uncaught: |line| {
        line.text.starts_with("Exception in thread \"")
            || line
                .text
                .starts_with("Error: Could not find or load main class")
    },
    interpreter: None,
};

pub(crate) struct Java;

impl Support for Java {
    fn arrange(&self, plan: &mut Plan) {
        layout::arrange(plan);
    }

    fn assert_options(&self) -> &'static [&'static str] {
        &["-ea"]
    }

    fn define_online_judge(&self, plan: &mut Plan) {
        if let Some(command) = plan.language.run.first()
            && command.rsplit('/').next() == Some("java")
        {
            plan.add_interpreter_options(&["-DONLINE_JUDGE=true"]);
        }
    }

    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        language.compile.as_ref()?;
        program_word(language)?;
        Some(self)
    }

    fn assertions(&self, _language: &Language) -> Option<Assertions<'_>> {
        Some(Assertions::Joined(self))
    }
}

impl Functions for Java {
    fn install(&self, plan: &mut Plan, _target: &Target<'_>) -> Result<(), TooLarge> {
        let nodes = NODES.missing(&plan.spec.files)?;
        plan.set_program(with_imports(&plan.program()?, "") + &nodes);

        let harness = harness!("Call.java");
        plan.spec.files.push(harness.file());
        plan.spec.entrypoint = harness.path.to_owned();
        layout::arrange(plan);

        // The harness finds the program by reflection, so nothing leads the compiler to it.
        for file in &plan.spec.files {
            if is_source(&file.name) {
                plan.spec.compile_args.push(format!("./{}", file.name));
            }
        }
        Ok(())
    }
}

fn is_source(name: &str) -> bool {
    name.ends_with(".java")
}

/// Adds the assumed imports, and `further` ones.
fn with_imports(source: &str, further: &str) -> String {
    let tokens = tokens(source);
    let end_of_package = match tokens.iter().find(|token| **token == ";") {
        Some(semicolon) if tokens[0] == "package" => end_of(semicolon, source),
        _ => 0,
    };

    let (package, rest) = source.split_at(end_of_package);
    let imports = PACKAGES
        .map(|name| format!("import java.{name}.*; "))
        .concat();
    format!("{package}{imports}{further}{rest}")
}
