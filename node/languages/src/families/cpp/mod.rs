//! C++. Its assertions are those of [C](super::c), with exceptions and operators.

mod typed;

use quorun_model::{JobSpec, Language};
use quorun_text::values::Value;

use super::c::{self, C, UNKNOWN};
use crate::Family;
use crate::functions::{Declaration, Functions, NodeTypes, Target};
use crate::harness::{Harness, harness};
use crate::insertions::Insertions;
use crate::joined::operators::{Body, Guard, Head};
use crate::joined::{Evidence, Joined, TypeCheck, main_of};
use crate::plan::{Plan, TooLarge};
use crate::runtime::{End, Runtime};
use crate::support::{Assertions, Support, Typed};
use crate::tokens::{end_of, start_of, tokens};

/// No function has more parameters, and the generated code grows with them.
const MAX_ARGUMENTS: usize = 32;

/// Operators that compare, or from which tests compute a distance.
const OPERATORS: [&str; 11] = ["==", "!=", "<", "<=", ">", ">=", "<=>", "-", "+", "/", "^"];

const GUARD: Guard = Guard {
    in_operator: " if (!__builtin_is_constant_evaluated()) ::quorun_operator();",
    at_entry: " ::QuorunInside quorun_entry;",
    at_exit: "",
    classify,
};

const NODES: NodeTypes = NodeTypes {
    list: harness!("nodes/list.hpp"),
    tree: harness!("nodes/tree.hpp"),
    is_source: |name| {
        matches!(
            name.rsplit('.').next(),
            Some("cpp" | "cc" | "cxx" | "h" | "hpp")
        )
    },
};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Abort, "std::bad_alloc")],
    is_uncaught: |_| false,
    interpreter: None,
};

pub(crate) struct Cpp;

impl Support for Cpp {
    fn define_online_judge(&self, plan: &mut Plan) {
        C.define_online_judge(plan);
    }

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

impl Functions for Cpp {
    fn install(&self, plan: &mut Plan, target: &Target<'_>) -> Result<(), TooLarge> {
        let program = plan.program()?;
        let call = match target.find(&tokens(&program)) {
            Some(Declaration { class, name, .. }) => {
                format!(
                    "quorun::run(quorun::choose(&{}::{name}, 0));",
                    class.unwrap_or("")
                )
            }
            None => format!("quorun::missing({:?});", target.function),
        };

        let macros = parameter_macros(&plan.spec);
        let nodes = NODES.missing(&plan.spec.files)?;
        wrap(plan, &macros, harness!("call.hpp"), &nodes, &call)
    }
}

/// Compiles the program behind the library, a harness with its `macros`, and the definitions of
/// `nodes`, with `body` as its `main`.
fn wrap(
    plan: &mut Plan,
    macros: &str,
    harness: Harness,
    nodes: &str,
    body: &str,
) -> Result<(), TooLarge> {
    let head = [
        // It comes first, so that the precompiled one is used.
        "#include <bits/stdc++.h>",
        macros,
        &format!("#include {:?}", harness.path_from_program(plan)),
        "using namespace std;",
    ];
    let body = format!("quorun::record_uncaught();\n{body}");
    c::wrapper::wrap(plan, &head.join("\n"), nodes, &body)?;

    let files = [harness.file(), harness!("uncaught.hpp").file()];
    plan.spec.files.extend(files);
    Ok(())
}

/// Returns the macros by which the harness chooses among overloads. They have as many parameters as
/// the first case that is no stored file has arguments.
fn parameter_macros(spec: &JobSpec) -> String {
    let first = spec.tests.iter().find_map(|case| case.stdin.inline());
    let Some(Ok(Value::List(arguments))) = first.map(Value::parse) else {
        return String::new();
    };

    let types = Vec::from_iter((0..arguments.len().min(MAX_ARGUMENTS)).map(|n| format!("A{n}")));
    let classes = String::from_iter(types.iter().map(|name| format!(", class {name}")));
    format!(
        "#define QUORUN_CLASSES {classes}\n#define QUORUN_PARAMETERS {}",
        types.join(", ")
    )
}

impl Joined for Cpp {
    fn tests(&self, setup: &str, assertion: &str) -> String {
        C.tests(setup, assertion)
    }

    fn mark(&self, tests: &str, evidence: Evidence) -> Option<String> {
        let outline = c::outline(tests);
        let mut marks = c::marks(&outline);
        for (at, token) in outline.tokens.iter().enumerate() {
            match *token {
                "throw" if !outline.has(at + 1, &["(", ")", "{"]) => marks.failure(at),
                "terminate" if outline.follows(at, &["std", ":", ":"]) => marks.failure(at),
                "try" if outline.begins_statement(at) => marks.branch(at),
                _ => {}
            }
        }
        marks.finish(tests, evidence)
    }

    fn join(&self, plan: &mut Plan, tests: &str, marked: &str) -> Result<(), TooLarge> {
        if Evidence::of(plan) == Evidence::Checks
            && let Some(guarded) = guard_operators(&plan.program()?, tests)
        {
            plan.set_program(guarded);
        }
        c::join(plan, tests, marked, Family::Cpp)
    }

    fn type_check(&self, tests: &str, errors: &str) -> Option<TypeCheck> {
        let check = C.type_check(tests, errors)?;
        Some(TypeCheck {
            program: "#include <bits/stdc++.h>\nusing namespace std;".to_owned(),
            tests: main_as_template(&check.tests),
            ..check
        })
    }
}

/// Moves the body of `main` into a template. Elsewhere the compiler skips the rest of a statement
/// after an unknown name.
fn main_as_template(tests: &str) -> String {
    let outline = c::outline(tests);
    let opening = format!(" [&](auto {UNKNOWN}) {{");
    let mut insertions = Insertions::default();
    if let Some(brace) = main_of(&outline.tokens).and_then(|name| outline.function(name)?.body)
        && let Some(close) = outline.partner(brace)
    {
        insertions.add(outline.end(brace), &opening);
        insertions.add(outline.end(close), ";}");
    }
    insertions.apply(tests)
}

fn guard_operators(program: &str, tests: &str) -> Option<String> {
    let code = tokens_without_directives(program);
    let declarations = harness!("joined/operators.hpp").on_one_line();
    let mut insertions = GUARD.insertions(program, &code, tests)?;

    let first = start_of(code.first()?, program);
    if program[..first].contains("#if") {
        insertions.add(0, &declarations);
        insertions.add(0, "\n#line 1\n");
    } else {
        // Behind the headers, which can then be precompiled ones.
        insertions.add(first, &declarations);
    }
    Some(insertions.apply(program))
}

fn tokens_without_directives(program: &str) -> Vec<&str> {
    let mut skipped_to = 0;
    let mut code = tokens(program);
    code.retain(|token| {
        let end = end_of(token, program);
        if *token == "#" && end > skipped_to {
            skipped_to = c::end_of_directive(program, end);
        }
        end > skipped_to
    });
    code
}

fn classify<'a>(head: &Head<'a>) -> Body<'a> {
    let tokens = head.tokens;
    let mut body = Body {
        names: Vec::new(),
        is_operator: false,
        can_count: !tokens.contains(&"constexpr") && !tokens.contains(&"consteval"),
    };

    if let Some(at) = tokens.iter().position(|token| *token == "operator") {
        let sign: String = tokens[at + 1..]
            .iter()
            .copied()
            .take_while(|token| *token != "(")
            .collect();
        // A specialization has arguments behind its sign.
        body.is_operator = OPERATORS.contains(&sign.as_str()) || sign.starts_with("==");
    } else if matches!(
        tokens,
        [.., ")" | "const" | "noexcept" | "override" | "final"]
    ) || tokens.windows(3).any(|near| near == [")", "-", ">"])
    {
        body.names = head.function_names();
    }
    body
}
