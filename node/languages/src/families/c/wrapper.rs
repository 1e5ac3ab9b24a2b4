//! The source that surrounds a program in C or C++ with a harness and a `main`.
//!
//! Directives `#line` give each part its own name in the compiler's errors.

use crate::families::native::compile_wrapper;
use crate::plan::{Plan, TooLarge};
use crate::tokens::{is_name, tokens};

/// Keywords and macros of both languages.
pub(crate) const RESERVED: &str = "alignas alignof asm assert auto bool break case char const \
    constexpr continue default do double else enum errno extern false float for goto if inline int \
    linux long main nullptr register restrict return short signed sizeof static static_assert \
    stderr stdin stdout struct switch thread_local true typedef typeof union unix unsigned void \
    volatile while EOF FILE INFINITY INT_MAX INT_MIN NAN NULL";

/// Compiles the program behind `head` and the definitions of `nodes`, with `body` as its `main`.
pub(crate) fn wrap(plan: &mut Plan, head: &str, nodes: &str, body: &str) -> Result<(), TooLarge> {
    let program = plan.program()?;
    let name = &plan.spec.entrypoint;
    // If the program lacks a closing brace, the errors are at the braces of `main`.
    let last_line = format!("#line {} {name:?}", program.lines().count().max(1));

    let lines: [&str; _] = [
        head,
        "#line 1 \"the definition of the nodes\"",
        nodes,
        "#define main(...) unused_main(__VA_ARGS__)",
        &format!("#line 1 {name:?}"),
        &program,
        "\n#undef main",
        &last_line,
        // A leading attribute would attach to a class that lacks its semicolon.
        "signed __attribute__((optimize(\"O0\"))) main(void) {",
        "#line 1 \"the call of the function\"",
        body,
        &last_line,
        "return 0; }\n",
    ];
    let wrapper = lines.join("\n");
    if !compile_wrapper(plan, &wrapper) {
        plan.set_program(wrapper);
    }
    Ok(())
}

/// Returns the loop that runs `case` for each case, free of the program's macros.
pub(crate) fn each_case(program: &str, case: &str) -> String {
    let mut code = String::new();
    for near in tokens(program).windows(3) {
        // The harness needs these, which programs define as the headers do.
        if near[..2] == ["#", "define"] && is_name(near[2]) && !matches!(near[2], "NULL" | "bool") {
            code += &format!("#undef {}\n", near[2]);
        }
    }
    format!("{code}while (quorun_next_case()) {{\n{case}}}")
}

/// Returns the loop over the calls of a class.
pub(crate) fn each_call(methods: &[String]) -> String {
    let cases = methods.iter().enumerate();
    let cases = cases.map(|(index, code)| format!("case {index}: {{\n{code}break;\n}}\n"));
    format!(
        "for (int _calls = quorun_read_length(); _calls; _calls--) {{\n\
         quorun_enter();\nswitch (quorun_read_long()) {{\n{}}}\n}}\n",
        String::from_iter(cases)
    )
}

/// Returns a statement whose errors begin with the declaration that it needs.
pub(crate) fn expecting(declaration: &str, statement: &str) -> String {
    format!("#line 1 \"the tests call `{declaration}`\"\n{statement}\n")
}
