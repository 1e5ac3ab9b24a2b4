//! Rust.

mod assertions;
mod typed;

use quorun_model::Language;

use super::native::{caller_path, compile_wrapper};
use crate::functions::{Functions, NodeTypes, Target, without_main};
use crate::harness::harness;
use crate::plan::{Plan, TooLarge, file};
use crate::runtime::{End, Runtime};
use crate::support::{Assertions, Support, Typed};
use crate::tokens::tokens;

const NODES: NodeTypes = NodeTypes {
    list: harness!("nodes/list.rs"),
    tree: harness!("nodes/tree.rs"),
    is_source: |name| name.ends_with(".rs"),
};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Abort, "memory allocation of ")],
    is_uncaught: |_| false,
    interpreter: None,
};

pub(crate) struct Rust;

impl Support for Rust {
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

impl Functions for Rust {
    fn install(&self, plan: &mut Plan, target: &Target<'_>) -> Result<(), TooLarge> {
        let harness = harness!("call.rs");
        let program = without_main(&plan.program()?, "fn");

        let lines: [&str; _] = [
            &format!(
                "#[path = {:?}] mod quorun;",
                harness.path_from_program(plan)
            ),
            "quorun::import!(assumed);",
            &caller(&tokens(&program), target),
            &NODES.missing(&plan.spec.files)?,
        ];
        let files = [harness.file(), harness!("cases.rs").file()];
        plan.spec.files.extend(files);
        add_items(plan, &lines.join("\n"))
    }
}

/// Adds items to the root of the crate. They have a `main`, which replaces that of the program.
fn add_items(plan: &mut Plan, items: &str) -> Result<(), TooLarge> {
    let mut program = without_main(&plan.program()?, "fn");
    let include = |path: &str| format!("include!({:?});", path.rsplit('/').next().unwrap_or(path));

    // An unclosed bracket is reported at the end of its file, which must then be the program's end.
    let wrapper = format!("{}\n{items}", include(&plan.spec.entrypoint));
    if !has_open_bracket(&program) || !compile_wrapper(plan, &wrapper) {
        let path = caller_path(plan);
        // A program can end with a doc comment, which needs an item.
        program += &format!("\nconst _: () = (); {}", include(&path));
        plan.spec.files.push(file(&path, items.to_owned()));
    }
    plan.set_program(program);
    Ok(())
}

fn has_open_bracket(program: &str) -> bool {
    let steps = tokens(program).into_iter().map(|token| match token {
        "(" | "[" | "{" => 1,
        ")" | "]" | "}" => -1,
        _ => 0,
    });
    steps.sum::<i32>() > 0
}

/// Returns the `main` that hands the function to the harness, and the items that it needs.
fn caller(tokens: &[&str], target: &Target<'_>) -> String {
    let has = |first, second| tokens.windows(2).any(|pair| pair == [first, second]);
    let class = target.class;
    let mut items = String::new();

    let lacks_class = has("impl", class) && !has("struct", class) && !has("enum", class);
    if lacks_class {
        items += &format!("pub struct {class};\n");
    }
    let Some(function) = target.find(tokens) else {
        return format!(
            "{items}fn main() {{ quorun::missing({:?}) }}",
            target.function
        );
    };

    for node in ["ListNode", "TreeNode"] {
        if function.signature.contains(&node) {
            items += &format!("quorun::convert_{}!();\n", node.to_lowercase());
        }
    }

    let mut parameters = function.signature.iter().take_while(|token| **token != ")");
    if parameters.any(|token| *token == "self") {
        let has_constructor = has("fn", "new") && !has(class, ";") && !lacks_class;
        let object = if has_constructor {
            "Self::new()"
        } else {
            "Self {}"
        };
        items += &format!("quorun::receiver!({class}, {object});\n");
    }

    let path = match function.class {
        Some(class) => format!("{class}::{}", function.name),
        None => function.name.to_owned(),
    };
    format!("{items}fn main() {{ quorun::run({path}) }}")
}
