//! The kernel, the program that carries out the runs of a session (`sandbox/kernel`), and the files
//! through which it talks to the node.

/// Program with which the kernel starts.
pub const MAIN: &str = "__session__/kernel.py";
/// Request of a run.
pub const REQUEST: &str = "__session__/request.json";
/// Standard input of a run.
pub const STDIN: &str = "__session__/stdin";
/// Report of a run.
pub const RESULT: &str = "__session__/result.json";
/// Saved state: the index, the small files and the variables.
pub const STATE: &str = "__session__/state";
/// Folder of the large parts of the saved state.
pub const PARTS: &str = "__session__/parts/";

/// Names and sources of the kernel's programs. The executing node adds them to a run, so that the log
/// does not carry them each time.
pub const PROGRAMS: [(&str, &str); 6] = [
    (MAIN, include_str!("../../../sandbox/kernel/kernel.py")),
    (
        "__session__/__interpreter__.py",
        include_str!("../../../sandbox/kernel/interpreter.py"),
    ),
    (
        "__session__/__notebook__.py",
        include_str!("../../../sandbox/kernel/notebook.py"),
    ),
    (
        "__session__/__saved__.py",
        include_str!("../../../sandbox/kernel/saved.py"),
    ),
    (
        "__session__/__variables__.py",
        include_str!("../../../sandbox/kernel/variables.py"),
    ),
    (
        "__session__/session.js",
        include_str!("../../../sandbox/kernel/session.js"),
    ),
];

/// Returns whether a file belongs to the saved state.
#[must_use]
pub fn is_state(name: &str) -> bool {
    name == STATE || name.starts_with(PARTS)
}
