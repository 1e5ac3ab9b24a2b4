//! What Quorun knows about each language and each test framework: sources in, files and commands
//! out.
//!
//! To run a plain program, Quorun needs only the language's definition, which is data: an image and
//! two commands. This crate has the knowledge that does not fit into a definition, such as where
//! `javac` looks for a class, or how a function of the program is called.
//!
//! # Plans
//!
//! A [`Plan`] is a definition together with a job. The functions of this crate rewrite plans: they
//! add a harness to the files, join sources, and change the commands. The judge then runs the
//! plan like any other program. Where only a compiler can answer a question, the crate returns a
//! further plan that asks it, and reads the result of that run.
//!
//! # Families
//!
//! Definitions whose sources have the same extension form a [`Family`], so another version or image
//! of a language needs no code. Each family has a module that implements the trait `Support`. Shared
//! code asks that trait, and never compares extensions. A language without a family runs plain
//! programs, and is refused for all else.
//!
//! # Invariants
//!
//! - The crate is pure: no I/O, no clock, no randomness. Its tests need no cluster.
//! - Programs in other languages are files in `sandbox/harness`. Only the calls of them are
//!   generated here.
//! - The lines of a submitted source keep their numbers.
//! - A stored file is never taken for an empty one. If its text is needed, the plan is refused.

pub mod answers;
mod blame;
mod case_format;
pub mod exceptions;
mod families;
mod family;
pub mod features;
pub mod frameworks;
mod functions;
mod harness;
mod insertions;
mod interface;
mod joined;
mod plan;
mod prepare;
pub mod quotations;
mod refusal;
mod runtime;
pub mod runtime_errors;
mod shadows;
pub mod signature;
mod support;
mod tables;
#[cfg(test)]
mod tests;
mod tokens;

pub use blame::{AssertionCheck, assertion_checks};
pub use case_format::CaseFormat;
pub use families::java::server as java_server;
pub use families::python::bytecode as python_bytecode;
pub use family::Family;
pub use harness::HARNESSES;
pub use interface::Interface;
pub use plan::{Plan, TooLarge, file};
pub use prepare::{check_calls, joins_assertion};
pub use refusal::Refusal;
