//! Unit tests: the test files run as a plain program that prints a report, which becomes the job's
//! cases. [`quorun_languages::frameworks`] makes these programs.
//!
//! A program can read the files beside it. So hidden files get a second [`Round`], from which only
//! verdicts reach the submitter. Names and messages come from the sandbox, and so go where only the
//! problem's owner sees them.

mod grading;
mod round;
mod run;

pub(crate) use self::grading::Grading;
pub(crate) use self::round::{Round, refusal};
