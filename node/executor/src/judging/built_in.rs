//! Built-in checkers. [`quorun_text::compare`] implements them.

use quorun_ledger::job::{Checker, Words};
use quorun_text::compare::{Comparison, Tolerance, WordOptions};

/// Total length in bytes above which two texts are compared on a thread for blocking work.
const BLOCKING_BYTES: usize = 64 << 10;

/// Does work on texts of this length without blocking other tasks. Returns `None` if it failed to run.
pub(crate) async fn compute<T: Send + 'static>(
    length: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    if length <= BLOCKING_BYTES {
        return Some(work());
    }
    tokio::task::spawn_blocking(work).await.ok()
}

/// Returns the comparison that a checker makes of the output, if it makes one.
pub(crate) fn comparison(checker: &Checker) -> Option<Comparison> {
    let words = match checker {
        Checker::Exact => return Some(Comparison::Exact),
        Checker::Lines => return Some(Comparison::Lines),
        Checker::Program(_) | Checker::Interactor(_) | Checker::Calls(_) => return None,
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
