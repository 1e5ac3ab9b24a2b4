//! The error of a job that this crate cannot turn into a plan.

use quorun_model::job::{Cause, Party, Reason};

use crate::plan::TooLarge;
use crate::signature::Mismatch;

/// Reason why a job cannot be run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The language of this name has no harness for functions.
    #[error(
        "functions can be tested in Python, JavaScript, TypeScript, Java, C++, Go, Rust and Ruby, not in {0}; a signature in place of function also serves C, PHP, C# and Kotlin"
    )]
    NoFunctions(String),
    /// The language of this name has no harness for signatures.
    #[error(
        "a signature can be called in Python, JavaScript, TypeScript, Java, C++, C, Go, Rust, Ruby, PHP, C# and Kotlin, not in {0}"
    )]
    NoSignatures(String),
    /// The language of this name cannot express the signature, for this reason.
    #[error("this signature cannot be called in {0}: {1}")]
    Inexpressible(String, String),
    /// The language of this name can show a changed argument only with a signature.
    #[error("result_argument needs a signature in place of function in {0}")]
    NeedsSignature(String),
    /// The signature has a mistake.
    #[error(transparent)]
    InvalidSignature(#[from] Mismatch),
    /// The language of this name has no harness for assertions.
    #[error("assertions can be run in the standard languages, not in {0}")]
    NoAssertions(String),
    /// The assertion would accept any result.
    #[error(
        "the assertion decides nothing: it has no way to fail; let it assert, throw, or exit with another code than 0"
    )]
    CannotFail,
    /// A source cannot be rewritten.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
}

impl Refusal {
    /// Returns the cause with which the job ends.
    #[must_use]
    pub fn cause(&self) -> Cause {
        match self {
            Self::CannotFail | Self::InvalidSignature(_) => {
                Party::Checker.failed(Reason::InvalidResult)
            }
            Self::NoFunctions(_)
            | Self::NoSignatures(_)
            | Self::Inexpressible(..)
            | Self::NeedsSignature(_)
            | Self::NoAssertions(_)
            | Self::TooLarge(_) => Party::Program.failed(Reason::NotStarted),
        }
    }
}
