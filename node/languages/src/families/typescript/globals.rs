//! Declares to the compiler what the harness defines: classes of nodes, and libraries.

use std::collections::BTreeSet;

use quorun_model::language::SOURCE_PLACEHOLDER;

use crate::families::javascript::typed::node_class;
use crate::plan::{Plan, TooLarge, file, text};
use crate::signature::interpreted::{assumed_nodes, prefixed};
use crate::signature::{Link, NodeKind};
use crate::tokens::{is_letter, tokens};

const PATH: &str = "__quorun__/globals.d.ts";

/// The classes of `libraries/globals.cjs`. Their members are not checked, because solutions are
/// written for several versions.
const CLASSES: &str = "Deque DoublyLinkedList DoublyLinkedListNode EnhancedSet Heap LinkedList \
    LinkedListNode MaxHeap MaxPriorityQueue MinHeap MinPriorityQueue PriorityQueue Queue Stack";

/// Declares the global names that the program may use. `kinds` are the nodes of its signature.
pub(super) fn declare(plan: &mut Plan, kinds: &[NodeKind]) -> Result<(), TooLarge> {
    let mut words = BTreeSet::new();
    let mut has_unread_source = false;
    let files = plan.spec.files.iter();
    let sources = files.filter(|file| file.name.ends_with(".ts"));
    let sources = Vec::from_iter(sources.map(text));
    for source in &sources {
        match source {
            Ok(source) => words.extend(source.split(|c| !is_letter(c))),
            Err(_) => has_unread_source = true,
        }
    }
    let program = plan.program();
    let own = program.as_deref().map(declared_names).unwrap_or_default();

    let mut code = String::new();
    for (name, declaration) in declarations(kinds) {
        if (has_unread_source || words.contains(name)) && !own.contains(&name) {
            code.extend([&declaration, "\n"]);
        }
    }
    if code.is_empty() {
        return Ok(());
    }

    // In a file of their own, they cannot become a part of an unfinished function.
    match &mut plan.language.compile {
        Some(command) if is_tsc(command) => {
            command.push(PATH.to_owned());
            plan.spec.files.push(file(PATH, code));
        }
        _ => plan.set_program(format!("{}\n{code}", program?)),
    }
    Ok(())
}

fn is_tsc(command: &[String]) -> bool {
    command.first().is_some_and(|word| word == "tsc")
        && command.iter().any(|word| word == SOURCE_PLACEHOLDER)
}

fn declarations(kinds: &[NodeKind]) -> Vec<(&'static str, String)> {
    let mut declarations = vec![("_", "declare const _: any;".to_owned())];
    for name in CLASSES.split(' ') {
        let class = "{ new <T = any>(...values: any[]): any; [member: string]: any }";
        let code = format!("type {name}<T = any> = any; declare const {name}: {class};");
        declarations.push((name, code));
    }
    for kind in assumed_nodes(kinds) {
        for name in [node_class(kind), kind.class()] {
            declarations.push((name, format!("declare {}", class_declaration(name, kind))));
        }
    }
    declarations.dedup();
    declarations
}

/// Returns the names that a source visibly declares at its top level. If one is missed, the
/// image's `tsc` notices the collision, and compiles the source again as a module.
fn declared_names(source: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut depth = 0_usize;
    for pair in tokens(source).windows(2) {
        match pair[0] {
            "{" | "(" => depth += 1,
            "}" | ")" => depth = depth.saturating_sub(1),
            "class" | "const" | "enum" | "function" | "import" | "interface" | "let" | "type"
            | "var"
                if depth == 0 =>
            {
                names.push(pair[1]);
            }
            _ => {}
        }
    }
    names
}

/// Returns the members of a class of nodes, as a starter shows them.
pub(super) fn node_declaration(kind: NodeKind) -> String {
    class_declaration(node_class(kind), kind)
}

fn class_declaration(class: &str, kind: NodeKind) -> String {
    let mut members = vec!["val: number".to_owned()];
    let mut parameters = vec!["val?: number".to_owned()];
    for Link { name, is_list } in kind.links() {
        let suffix = if *is_list { "[]" } else { " | null" };
        members.push(format!("{name}: {class}{suffix}"));
        parameters.push(format!("{name}?: {class}{suffix}"));
    }
    members.push(format!("constructor({})", parameters.join(", ")));
    format!(
        "class {class} {{\n{}}}\n",
        prefixed("    ", &members.join("\n"))
    )
}
