//! Shadows in Rust, where an item or a macro hides one of the prelude.

use quorun_model::SourceFile;

use super::{Names, Program, Tests, top_level};
use crate::tokens::{is_listed, is_name, tokens};

/// `Result` is missing, because tests use a program's alias of it.
const ITEMS: &str = "Box Err None Ok Option Some String Vec core drop f32 f64 std";
const MACROS: &str = "assert assert_eq assert_ne debug_assert debug_assert_eq debug_assert_ne format \
    matches panic todo unimplemented unreachable vec";

/// Renames the shadows in the submitted files.
pub(crate) fn rename(files: &mut [SourceFile], tests: &str) {
    let tests = Tests::new(tests, tokens(tests));
    let mut program = Program::new(files, |name| name.ends_with(".rs"));

    let macros = program.find(macros);
    let mut defined = program.find(items);
    defined.extend(macros.iter().cloned());
    let shadows = tests.shadows(&defined, |name| {
        is_listed(ITEMS, name) || is_listed(MACROS, name) && macros.contains(name)
    });

    let (macros, items): (Names, Names) = shadows
        .into_iter()
        .partition(|name| is_listed(MACROS, name));
    program.rename(&items, |tokens, at| !is_of_library(tokens, at));
    program.rename(&macros, |tokens, at| {
        let before = &tokens[..at];
        let is_macro = tokens.get(at + 1) == Some(&"!")
            || before.ends_with(&["macro_rules", "!"])
            || before.ends_with(&["as"]);
        is_macro && !is_of_library(tokens, at)
    });
}

/// Returns whether a name ends a path that begins in the standard library.
fn is_of_library(tokens: &[&str], at: usize) -> bool {
    /// Maximum number of tokens in such a path.
    const MAX_PATH: usize = 24;

    let mut path = &tokens[at.saturating_sub(MAX_PATH)..at];
    let mut root = "";
    while let [rest @ .., part, ":", ":"] = path {
        root = part;
        path = rest;
    }
    matches!(root, "alloc" | "core" | "std") || !root.is_empty() && !is_name(root)
}

fn items<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    const KINDS: &str = "const enum fn mod static struct trait type union";

    let mut names = Vec::new();
    let mut is_import = false;
    for at in top_level(tokens) {
        is_import = tokens[at] == "use" || is_import && tokens[at] != ";";
        let declares = is_listed(KINDS, tokens[at]) || is_import && tokens[at] == "as";
        // A lifetime and a pointer have these words too.
        if declares && !matches!(tokens[..at], [.., "'" | "*"]) {
            let name = tokens
                .get(at + 1)
                .filter(|name| is_name(name) && !matches!(**name, "fn" | "mut"));
            names.extend(name);
        }
    }
    names
}

fn macros<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let names = tokens.windows(3).filter_map(|near| match *near {
        ["macro_rules", "!", name] => Some(name),
        ["as", name, ";" | "," | "}"] if is_listed(MACROS, name) => Some(name),
        _ => None,
    });
    names.collect()
}
