//! Result of a program, as other APIs report it: the run and the compile step apart, whether the
//! program was judged or not.

use quorun_engine::jobs::Details;
use quorun_model::{Cause, Compile, Outcome, Output, Party, Reason, Verdict};

/// A program that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Ended<'a> {
    pub verdict: Verdict,
    pub outcome: &'a Outcome,
    pub stdout: &'a [u8],
    pub stderr: &'a [u8],
    /// Order of both streams, as in [`Output::order`].
    pub order: &'a [u32],
    /// True if the stream is longer than what is kept.
    pub stdout_truncated: bool,
    pub stderr_truncated: bool,
    /// Compile step, if there was one.
    pub compile: Option<&'a Compile>,
    /// Outcome of the whole job, if this result carries its notices.
    pub job_outcome: Option<&'a Outcome>,
}

impl<'a> Ended<'a> {
    /// Returns the result of a job, or `None` if it has not finished.
    pub fn of(details: &'a Details) -> Option<Self> {
        let outcome = details.job.outcome.as_ref()?;
        Some(Self::new(outcome, &details.output))
    }

    /// Returns the result that a job with this outcome and output has.
    ///
    /// An interpreter that cannot parse a program is a failed run here, because the other systems have
    /// no step before it.
    pub fn new(whole: &'a Outcome, output: &'a Output) -> Self {
        let compile = output.compile.as_ref();
        if whole.cause() == Some(Cause::SYNTAX_ERROR) {
            let shown = compile.filter(|_| output.stderr.is_empty());
            return Self {
                verdict: Verdict::RuntimeError,
                outcome: whole,
                stdout: shown.map_or(&output.stdout[..], |shown| &shown.stdout),
                stderr: shown.map_or(&output.stderr[..], |shown| &shown.stderr),
                order: &output.order,
                stdout_truncated: output.stdout_truncated,
                stderr_truncated: shown.map_or(output.stderr_truncated, |shown| shown.truncated),
                compile: None,
                job_outcome: Some(whole),
            };
        }
        let ran = output.tests.iter().rfind(|test| !test.skipped);
        match ran {
            Some(test) => Self {
                verdict: test.outcome.verdict,
                outcome: &test.outcome,
                stdout: &test.stdout,
                stderr: &test.stderr,
                order: &[],
                stdout_truncated: test.stdout_truncated,
                stderr_truncated: test.stderr_truncated,
                compile,
                job_outcome: Some(whole),
            },
            None => Self {
                verdict: whole.verdict,
                outcome: whole,
                stdout: &output.stdout,
                stderr: &output.stderr,
                order: &output.order,
                stdout_truncated: output.stdout_truncated,
                stderr_truncated: output.stderr_truncated,
                compile,
                job_outcome: Some(whole),
            },
        }
    }

    /// Returns the exit code, which is 1 if only the interpreter has seen the program.
    pub fn exit_code(&self) -> Option<i32> {
        let unparsed = self.is_unparsed();
        self.outcome.exit_code.or_else(|| unparsed.then_some(1))
    }

    /// Returns whether the interpreter could not parse the program.
    pub fn is_unparsed(&self) -> bool {
        self.outcome.cause() == Some(Cause::SYNTAX_ERROR)
    }

    /// Returns whether the limit on wall-clock time ended the program, not that on CPU time.
    pub fn is_over_wall(&self) -> bool {
        let reason = self.outcome.cause().map(|cause| cause.reason);
        self.verdict == Verdict::TimeLimit && reason == Some(Reason::WallTime)
    }

    /// Returns whether a time limit ended the compiler.
    pub fn is_compiler_late(&self) -> bool {
        self.outcome.cause().is_some_and(|cause| {
            cause.party == Party::Compiler
                && matches!(cause.reason, Reason::CpuTime | Reason::WallTime)
        })
    }

    /// Returns a sentence about the limit that ended the program or its compiler, if one did.
    pub fn limit(&self) -> Option<String> {
        let name = match self.outcome.cause()?.reason {
            Reason::CpuTime | Reason::WallTime => "time",
            Reason::Memory => "memory",
            Reason::Output | Reason::LongAnswer => "output",
            Reason::FileSize => "file size",
            Reason::Processes => "process",
            Reason::Sockets => "socket",
            _ => return None,
        };
        let detail = self.outcome.message.as_deref().unwrap_or_default();
        Some(format!("{name} limit exceeded: {detail}"))
    }

    /// Returns a message that consists of `first`, a sentence for each output that was cut, and the
    /// job's notices.
    pub fn with_cuts(&self, first: impl IntoIterator<Item = String>) -> Option<String> {
        let mut parts: Vec<String> = first.into_iter().collect();
        for (name, is_cut, kept) in [
            ("stdout", self.stdout_truncated, self.stdout.len()),
            ("stderr", self.stderr_truncated, self.stderr.len()),
        ] {
            parts.extend(is_cut.then(|| format!("{name} was truncated after {kept} bytes")));
        }
        if self.compile.is_some_and(|compile| compile.truncated) {
            parts.push("the output of the compiler was truncated".to_owned());
        }
        self.with_notices(parts)
    }

    /// Returns a message that consists of `first` and the job's notices.
    pub fn with_notices(&self, first: impl IntoIterator<Item = String>) -> Option<String> {
        let mut parts: Vec<String> = first.into_iter().collect();
        for notice in self.job_outcome.into_iter().flat_map(Outcome::notices) {
            let text = notice.to_string();
            // The message of a result that 1.1.0 or earlier has stored can contain it.
            if !parts.iter().any(|part| part.contains(&text)) {
                parts.push(text);
            }
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Returns the message of another system, which names only time limits, followed by any other
    /// limit and by what was cut.
    pub fn explain(&self, message: Option<String>) -> Option<String> {
        let limit = self.limit().filter(|_| self.verdict != Verdict::TimeLimit);
        self.with_cuts(message.into_iter().chain(limit))
    }

    /// Returns stdout and stderr in the order in which they were printed.
    pub fn both_streams(&self) -> Vec<u8> {
        let mut streams = [self.stdout, self.stderr];
        let mut both = Vec::with_capacity(self.stdout.len() + self.stderr.len());
        for (n, length) in self.order.iter().enumerate() {
            let stream = &mut streams[n % 2];
            let length = usize::try_from(*length).unwrap_or(usize::MAX);
            let (section, rest) = stream.split_at(length.min(stream.len()));
            both.extend_from_slice(section);
            *stream = rest;
        }
        both.extend(streams.concat());
        both
    }

    /// Returns what the compiler printed, stdout first.
    pub fn compiler_output(&self) -> Vec<u8> {
        let compile = self.compile.iter();
        compile
            .flat_map(|c| [&c.stdout[..], &c.stderr[..]])
            .collect::<Vec<_>>()
            .concat()
    }
}

/// Returns the name of a signal, such as `SIGKILL`.
pub fn signal_name(signal: i32) -> String {
    let name = SIGNALS.iter().find(|(number, _)| *number == signal);
    name.map_or_else(|| format!("SIG{signal}"), |(_, name)| format!("SIG{name}"))
}

/// Returns the number of a signal with this name, such as `SIGKILL`.
pub fn signal_number(name: &str) -> Option<i32> {
    let short = name.strip_prefix("SIG")?;
    let found = SIGNALS.iter().find(|(_, name)| *name == short);
    found.map(|(number, _)| *number)
}

/// Signals of Linux on x86-64 and ARM64.
const SIGNALS: [(i32, &str); 31] = [
    (1, "HUP"),
    (2, "INT"),
    (3, "QUIT"),
    (4, "ILL"),
    (5, "TRAP"),
    (6, "ABRT"),
    (7, "BUS"),
    (8, "FPE"),
    (9, "KILL"),
    (10, "USR1"),
    (11, "SEGV"),
    (12, "USR2"),
    (13, "PIPE"),
    (14, "ALRM"),
    (15, "TERM"),
    (16, "STKFLT"),
    (17, "CHLD"),
    (18, "CONT"),
    (19, "STOP"),
    (20, "TSTP"),
    (21, "TTIN"),
    (22, "TTOU"),
    (23, "URG"),
    (24, "XCPU"),
    (25, "XFSZ"),
    (26, "VTALRM"),
    (27, "PROF"),
    (28, "WINCH"),
    (29, "IO"),
    (30, "PWR"),
    (31, "SYS"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_joined_in_their_order() {
        let outcome = Outcome::without_run(Verdict::Accepted, "");
        for (order, expected) in [
            (&[][..], "abcd12"),
            (&[1, 1, 2], "a1bcd2"),
            (&[0, 2], "12abcd"),
            (&[9, 1, 1], "abcd12"),
        ] {
            let output = Output {
                stdout: "abcd".into(),
                stderr: "12".into(),
                order: order.to_vec(),
                ..Output::default()
            };
            let both = Ended::new(&outcome, &output).both_streams();
            assert_eq!(String::from_utf8(both).unwrap(), expected, "{order:?}");
        }
    }
}
