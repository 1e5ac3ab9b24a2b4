//! The kernel, the program that carries out the runs of a session (`sandbox/kernel`), and the files
//! through which it talks to the node.

use quorun_ledger::JobSpec;
use quorun_warden::protocol::Upkeep;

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

/// Name of the environment variable that tells the kernel that it can ask to be kept.
pub(crate) const KEEP_VARIABLE: &str = "QUORUN_KEEP";

/// Name of the environment variable that tells it its memory limit, in KiB.
pub(crate) const MEMORY_VARIABLE: &str = "QUORUN_MEMORY_KB";

/// Name of the file with which it asks, and with which it begins and ends its upkeep.
pub(crate) const KEEP_FILE: &str = "__session__/keep";

/// CPU time and wall-clock time that a run has for restoring and saving, beyond its limits.
pub(crate) const UPKEEP_CPU_S: u64 = 30;
pub(crate) const UPKEEP_WALL_S: u64 = 120;

/// Returns the time that a job has for its upkeep, if it is a run of a session.
pub(crate) fn upkeep(spec: &JobSpec) -> Option<Upkeep> {
    spec.session.as_ref().map(|_| Upkeep {
        file: KEEP_FILE.to_owned(),
        cpu_us: UPKEEP_CPU_S * 1_000_000,
        wall_us: UPKEEP_WALL_S * 1_000_000,
    })
}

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
