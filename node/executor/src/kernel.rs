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

macro_rules! source {
    ($name:literal) => {
        include_str!(concat!("../../../sandbox/kernel/", $name))
    };
}

/// Names and sources of the kernel's programs. The executing node adds them to a run, so that the log
/// does not carry them each time.
pub const PROGRAMS: [(&str, &str); 13] = [
    (MAIN, source!("kernel.py")),
    ("__session__/__contexts__.py", source!("contexts.py")),
    ("__session__/__interpreter__.py", source!("interpreter.py")),
    ("__session__/__magics__.py", source!("magics.py")),
    ("__session__/__modules__.py", source!("modules.py")),
    ("__session__/__notebook__.py", source!("notebook.py")),
    ("__session__/__processes__.py", source!("processes.py")),
    ("__session__/__saved__.py", source!("saved.py")),
    ("__session__/__variables__.py", source!("variables.py")),
    ("__session__/__warden__.py", source!("warden.py")),
    ("__session__/session.js", source!("session.js")),
    ("__session__/session.sh", source!("session.sh")),
    ("__session__/variables.js", source!("variables.js")),
];

/// Returns whether a file belongs to the saved state.
#[must_use]
pub fn is_state(name: &str) -> bool {
    name == STATE || name.starts_with(PARTS)
}
