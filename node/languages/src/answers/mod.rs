//! Turns a model's answer to a benchmark into a program.
//!
//! Data sets and Markdown name a language by a word, so this module takes names and not definitions.
//! `syntax.json` has the facts about each language. The Python client ships a copy of that table, and
//! the examples in `tests/tests/calls/forms.json` hold its code to the same results.

pub mod markdown;
mod prompt;
mod syntax;

pub use prompt::Prompt;
pub use syntax::{Syntax, family, prepended, words};
