//! R. It has no harness.

use crate::runtime::{Interpreter, Runtime};

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[],
    is_uncaught: |_| false,
    interpreter: Some(Interpreter {
        names: &["Rscript"],
        messages: &["Error: unexpected "],
        check: &["-e", "invisible(parse(commandArgs(TRUE)))"],
        checks_all: false,
    }),
};
