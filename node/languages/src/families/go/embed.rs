//! Puts a harness into the program's file, because the image builds a single file much faster.
//!
//! The harness stands between the imports and the declarations, so that an unclosed brace of the
//! program cannot reach it. Line directives keep the program's positions.

use std::collections::BTreeSet;

use super::imports;
use crate::functions::without_main;
use crate::harness::{Harness, harness};
use crate::plan::{Plan, TooLarge};
use crate::tokens::{end_of, start_of, tokens};

/// Adds a harness, the definitions of `nodes`, and a `main` with the statement `call`.
pub(super) fn harness(
    plan: &mut Plan,
    harness: Harness,
    nodes: &str,
    call: &str,
) -> Result<(), TooLarge> {
    let program = without_main(&plan.program()?, "func");
    let tokens = tokens(&program);
    let (assumed, uses) = imports::missing(&program, &imports::OF_PROBLEMS);

    let cases = harness!("cases.go");
    let mut imports = BTreeSet::new();
    let mut code = String::new();
    for source in [cases.source, harness.source] {
        let (head, declarations) = source.split_once("\n)\n").unwrap_or_default();
        imports.extend(head.lines().filter(|line| line.starts_with('\t')));
        code += declarations;
    }

    let (package_start, package_end) = match tokens[..] {
        [keyword @ "package", name, ..] => (start_of(keyword, &program), end_of(name, &program)),
        _ => (0, 0),
    };
    let declarations = package_end + end_of_imports(&program[package_end..]);
    let name = plan.spec.entrypoint.rsplit('/').next().unwrap_or_default();
    let resume_at = |offset: usize| {
        let before = &program[..offset];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.rsplit('\n').next().map_or(0, str::len);
        format!("//line {name}:{line}:{column}")
    };

    // The program's own semicolon may end its package clause.
    let own_imports = program[package_end..declarations].trim_start_matches([' ', ';']);
    let lines: [&str; _] = [
        &format!("{}package main{assumed}", &program[..package_start]),
        &format!("import ({})", Vec::from_iter(imports).join(";")),
        &resume_at(start_of(own_imports, &program)),
        own_imports,
        "//line the call of the function:1",
        &format!("{code}{uses}{nodes}\nfunc main() {{ {call} }}"),
        &resume_at(declarations),
        &program[declarations..],
    ];
    plan.set_program(lines.join("\n"));
    // This copy creates the directory in which the harness writes its records.
    plan.spec.files.push(cases.file());
    Ok(())
}

/// Returns the offset of the first declaration that is no import, with its directives.
fn end_of_imports(source: &str) -> usize {
    let mut tokens = tokens(source).into_iter();
    let first = tokens.find(|token| matches!(*token, "func" | "type" | "var" | "const"));
    let head = &source[..first.map_or(source.len(), |token| start_of(token, source))];

    let above = head.lines().rev();
    let directives = above.take_while(|line| line.starts_with("//go:"));
    directives
        .last()
        .map_or(head.len(), |line| start_of(line, source))
}
