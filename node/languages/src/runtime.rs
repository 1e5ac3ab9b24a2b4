//! Description of how a runtime reports that it has ended a program.

/// The messages of a runtime. [`runtime_errors`](crate::runtime_errors) reads them.
pub(crate) struct Runtime {
    /// Ways to end for lack of memory, each with a part of its message.
    pub(crate) out_of_memory: &'static [(End, &'static str)],
    /// Returns whether a line reports an uncaught exception or a syntax error.
    pub(crate) is_uncaught: fn(&ErrorLine<'_>) -> bool,
    pub(crate) interpreter: Option<Interpreter>,
}

/// End of a process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Exit(i32),
    Abort,
}

/// A line on the stderr of a program that has failed.
pub(crate) struct ErrorLine<'a> {
    pub(crate) text: &'a str,
    pub(crate) entrypoint: &'a str,
    pub(crate) exit_code: i32,
}

/// An interpreter that can check a program's syntax without running it.
pub(crate) struct Interpreter {
    /// Prefixes of the interpreter's name.
    pub(crate) names: &'static [&'static str],
    /// Texts that occur in its message about a syntax error.
    pub(crate) messages: &'static [&'static str],
    /// Arguments before the name of the source.
    pub(crate) check: &'static [&'static str],
    /// The interpreter can check several files at once. Others check the one that the error names.
    pub(crate) checks_all: bool,
}
