//! The kinds of work that a job can ask for.

use quorun_model::job::{Checker, JobSpec};

/// The kind of work of a job, which selects its path through the worker and the judge.
///
/// A [`JobSpec`] is the stored form, and has the options of all kinds side by side. Validation has
/// rejected the combinations that mean nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// One run with a fixed input.
    Plain,
    /// One run to which a client sends input.
    Interactive,
    /// Test cases, each with a verdict of its own.
    Cases(CaseKind),
    /// Test files, which a framework runs.
    UnitTests,
    /// A run in the container of a session.
    SessionRun,
}

/// The way in which test cases exercise a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaseKind {
    /// The program reads the input of the case, and its output is checked afterwards.
    Output,
    /// The program talks to an interactor, which decides the case.
    Dialogue,
    /// A harness calls a function of the program, or runs assertions.
    Calls,
}

impl Work {
    /// Returns the kind of a job. A submission to a problem must have that problem's tests already.
    #[must_use]
    pub fn of(spec: &JobSpec) -> Self {
        match spec.checker {
            _ if spec.session.is_some() => Self::SessionRun,
            Checker::UnitTests(_) => Self::UnitTests,
            _ if spec.interactive => Self::Interactive,
            _ if spec.tests.is_empty() => Self::Plain,
            Checker::Interactor(_) => Self::Cases(CaseKind::Dialogue),
            Checker::Calls(_) => Self::Cases(CaseKind::Calls),
            _ => Self::Cases(CaseKind::Output),
        }
    }
}
