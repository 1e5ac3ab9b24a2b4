//! The kernel, the program that carries out the runs of a session (`sandbox/kernel`), and the files
//! through which it talks to the node.

use quorun_warden::protocol::container::KERNEL_MARK;

/// Program with which the kernel starts.
pub const MAIN: &str = "__session__/kernel.py";
/// Cells of a notebook that runs as a job. Released versions also keep the request of a run there.
pub const REQUEST: &str = "__session__/request.json";
/// Report of a run, or the results of such a notebook.
pub const RESULT: &str = "__session__/result.json";
/// Saved state in the form of the second release: the index, the small files and the variables.
pub const STATE: &str = "__session__/state";
/// Directory of the large parts of the saved state.
pub const PARTS: &str = "__session__/parts/";

macro_rules! source {
    ($name:literal) => {
        include_str!(concat!("../../../sandbox/kernel/", $name))
    };
}

/// Names and sources of the kernel's programs, as the files of a job.
pub const PROGRAMS: [(&str, &str); 12] = [
    (MAIN, source!("kernel.py")),
    ("__session__/__contexts__.py", source!("contexts.py")),
    ("__session__/__interpreter__.py", source!("interpreter.py")),
    ("__session__/__magics__.py", source!("magics.py")),
    ("__session__/__modules__.py", source!("modules.py")),
    ("__session__/__notebook__.py", source!("notebook.py")),
    ("__session__/__saved__.py", source!("saved.py")),
    ("__session__/__variables__.py", source!("variables.py")),
    ("__session__/__warden__.py", source!("warden.py")),
    ("__session__/session.js", source!("session.js")),
    ("__session__/session.sh", source!("session.sh")),
    ("__session__/variables.js", source!("variables.js")),
];

/// Returns the same programs with their paths from the warden's directory, where a container has them.
pub(crate) fn beside_warden() -> impl Iterator<Item = (String, &'static [u8])> {
    PROGRAMS.into_iter().map(|(name, text)| {
        (
            name.replacen("__session__", KERNEL_MARK, 1),
            text.as_bytes(),
        )
    })
}

/// Returns whether a file belongs to the saved state.
#[must_use]
pub fn is_state(name: &str) -> bool {
    name == STATE || name.starts_with(PARTS)
}
