//! Built-in checkers. [`quorun_text::compare`] implements them.

use bytes::Bytes;
use quorun_model::job::{Checker, Party, Reason, Words};
use quorun_text::compare::{Comparison, Tolerance, WordOptions};
use quorun_text::pattern::{self, MAX_SEARCHED};

use super::checker::CheckResult;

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

/// Checks an output. Returns `None` if that failed to run.
pub(crate) async fn check(
    checker: &Checker,
    printed: Bytes,
    expected: Bytes,
) -> Option<CheckResult> {
    let length = printed.len() + expected.len();
    let is_right = match checker {
        Checker::ContainsWords => {
            compute(length, move || pattern::contains_words(&printed, &expected)).await?
        }
        Checker::Substring => {
            compute(length, move || pattern::contains(&printed, &expected)).await?
        }
        Checker::Regex if printed.len() > MAX_SEARCHED => {
            let message = format!(
                "printed more than the {} KiB that are searched",
                MAX_SEARCHED >> 10
            );
            return Some(CheckResult::failed(
                Party::Program.failed(Reason::LongAnswer),
                message,
            ));
        }
        Checker::Regex => {
            match compute(usize::MAX, move || pattern::matches(&printed, &expected)).await? {
                Ok(is_right) => is_right,
                Err(reason) => {
                    return Some(CheckResult::failed(
                        Party::Checker.failed(Reason::NotCompiled),
                        format!("the regular expression is invalid: {reason}"),
                    ));
                }
            }
        }
        other => {
            let comparison = comparison(other)?;
            compute(length, move || {
                comparison.first_mismatch(&printed, &expected).is_none()
            })
            .await?
        }
    };
    Some(CheckResult::judged(is_right))
}

/// Returns the comparison that a checker makes of the output, if it makes one.
pub(crate) fn comparison(checker: &Checker) -> Option<Comparison> {
    let words = match checker {
        Checker::Exact => return Some(Comparison::Exact),
        Checker::Lines => return Some(Comparison::Lines),
        Checker::Program(_)
        | Checker::Interactor(_)
        | Checker::Calls(_)
        | Checker::UnitTests(_)
        | Checker::ContainsWords
        | Checker::Substring
        | Checker::Regex => return None,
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
        exact_integers: words.exact_integers,
    }))
}
