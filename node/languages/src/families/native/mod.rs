//! Code that C, C++, Go and Rust share to call a program's functions.

pub(super) mod calls;
#[cfg(test)]
mod tests;

use quorun_model::Language;
use quorun_model::language::{COMPILE_ARGS_PLACEHOLDER, SOURCE_PLACEHOLDER, SOURCES_PLACEHOLDER};

use crate::functions::Target;
use crate::plan::{Plan, TooLarge, file, text};
use crate::signature::{Method, NodeKind, Signature};
use crate::tokens::tokens;

/// Returns a free path for the source that calls the program. It is in the same directory, so the paths
/// of the program's includes and modules hold.
pub(super) fn caller_path(plan: &Plan) -> String {
    let entrypoint = &plan.spec.entrypoint;
    let directory = entrypoint.trim_end_matches(|c| c != '/');
    let extension = entrypoint.rsplit(['.', '/']).next().unwrap_or_default();

    let mut path = format!("{directory}call-by-tests.{extension}");
    while plan.spec.files.iter().any(|file| file.name == path) {
        path.insert(directory.len(), '_');
    }
    path
}

/// Lets the compiler read a wrapper in the place of the entrypoint, which stays as it is for the
/// quotations in errors. Returns false if the command does not name the entrypoint.
pub(super) fn compile_wrapper(plan: &mut Plan, wrapper: &str) -> bool {
    let name = caller_path(plan);
    let entrypoint = &plan.spec.entrypoint;
    let Some(command) = &mut plan.language.compile else {
        return false;
    };
    let is_source = |word: &String| word == SOURCE_PLACEHOLDER || word == SOURCES_PLACEHOLDER;
    let Some(at) = command.iter().position(is_source) else {
        return false;
    };
    // Without this option, a compiler may name its output after its source.
    if !command.iter().any(|word| word == "-o") {
        return false;
    }

    let mut sources = Language::command(&command[at..=at], entrypoint, &plan.spec.files);
    sources[0].clone_from(&name);
    if !command.iter().any(|word| word == COMPILE_ARGS_PLACEHOLDER) {
        sources.insert(0, COMPILE_ARGS_PLACEHOLDER.to_owned());
    }
    command.splice(at..=at, sources);
    plan.spec.files.push(file(&name, wrapper.to_owned()));
    true
}

/// Returns a name, with an underscore if it is among the reserved words or like the harness's.
pub(super) fn identifier(name: &str, reserved: &[&str]) -> String {
    let mut words = reserved.iter().flat_map(|words| words.split_whitespace());
    if words.any(|word| word == name) || name.to_lowercase().starts_with("quorun") {
        format!("{name}_")
    } else {
        name.to_owned()
    }
}

/// Returns a name of a signature with a capital first letter.
pub(super) fn capitalized(name: &str) -> String {
    name[..1].to_uppercase() + &name[1..]
}

/// How a program has spelt the function of a signature.
pub(super) struct Spelling {
    pub(super) name: String,
    pub(super) is_in_class: bool,
}

impl Spelling {
    /// Looks for the function within and outside its class, and also in snake case.
    pub(super) fn find(program: &str, signature: &Signature, function: &Method) -> Option<Self> {
        let path = format!("{}.{}", signature.class, function.name);
        let target = Target::new(&path);
        let tokens = tokens(program);
        let declaration = target.find(&tokens)?;
        Some(Self {
            name: declaration.name.to_owned(),
            is_in_class: declaration.class.is_some(),
        })
    }
}

/// Returns the comments with which a starter shows the nodes of its signature.
pub(super) fn node_comments(signature: &Signature, define: impl Fn(NodeKind) -> String) -> String {
    let mut comments = String::new();
    for kind in signature.node_kinds() {
        comments += &format!("// Definition for a {}.\n", kind.class());
        for line in define(kind).lines() {
            comments.extend([format!("// {line}").trim_end(), "\n"]);
        }
        comments.push('\n');
    }
    comments
}

/// Returns the nodes that the sources with these extensions need and do not define: those of the
/// signature, and a `ListNode` or `TreeNode` that they use for themselves.
pub(super) fn missing_nodes(
    plan: &Plan,
    signature: &Signature,
    extensions: &[&str],
) -> Result<Vec<NodeKind>, TooLarge> {
    let mut sources = Vec::new();
    for file in &plan.spec.files {
        if extensions.iter().any(|end| file.name.ends_with(end)) {
            sources.push(text(file)?);
        }
    }
    let tokens = Vec::from_iter(sources.iter().flat_map(|source| tokens(source)));

    let mut kinds = signature.node_kinds();
    for kind in [NodeKind::List, NodeKind::Tree] {
        if !kinds.contains(&kind) && tokens.contains(&kind.class()) {
            kinds.push(kind);
        }
    }
    kinds.retain(|kind| !defines(&tokens, kind.class()));
    Ok(kinds)
}

/// Returns whether a type is defined outside all functions and classes.
fn defines(tokens: &[&str], name: &str) -> bool {
    let mut depth = 0;
    tokens.windows(3).any(|near| {
        depth += i32::from(near[0] == "{") - i32::from(near[0] == "}");
        let is_definition = matches!(
            near,
            ["struct" | "class", _, "{" | ":" | "final"]
                | ["type" | "using", _, _]
                | ["}", _, ";"]
                | [_, _, "struct"]
        );
        depth == 0 && near[1] == name && is_definition
    })
}
