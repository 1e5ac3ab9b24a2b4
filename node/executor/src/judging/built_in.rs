//! Built-in checkers. [`quorun_text::compare`] implements them.

use quorun_ledger::job::{Checker, Words};
use quorun_text::compare::{Comparison, Tolerance, WordOptions};

/// Returns the comparison that a checker makes, or `None` if the checker is a program.
pub(crate) fn comparison(checker: &Checker) -> Option<Comparison> {
    let words = match checker {
        Checker::Exact => return Some(Comparison::Exact),
        Checker::Lines => return Some(Comparison::Lines),
        Checker::Program(_) | Checker::Interactor(_) => return None,
        Checker::Tokens => Words::default(),
        Checker::Floats { absolute, relative } => Words {
            tolerance: Some((*absolute, *relative)),
            ..Words::default()
        },
        Checker::Words(words) => *words,
    };
    Some(Comparison::Words(WordOptions {
        tolerance: words.tolerance.map(|(absolute, relative)| Tolerance {
            absolute: absolute.get(),
            relative: relative.get(),
        }),
        ignore_case: words.ignore_case,
        same_space: words.same_space,
    }))
}
