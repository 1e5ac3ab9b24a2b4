//! Lua. It has no harness.

use crate::runtime::{Interpreter, Runtime};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[],
    is_uncaught: |line| line.text == "stack traceback:",
    interpreter: Some(Interpreter {
        names: &["lua"],
        messages: &[" near "],
        // Before 5.3, `arg` is not set this early.
        check: &["-e", "os.exit((not arg or loadfile(arg[0])) and 0 or 1)"],
        checks_all: false,
    }),
};
