//! The model solution of a problem, which supplies the expected values of custom tests.
//!
//! It runs before the job's program, as a task of its own. Only its answers, its verdicts and the texts
//! with which it [rejects an input](input_rejection) leave that task: anything else that it prints or
//! raises could quote its source.

use quorun_languages::exceptions::input_rejection;
use quorun_model::job::{Answers, JobResult, Party, Reason, Verdict};

use super::calls::quote_up_to;
use super::cases::{MAX_CASE_OUTPUT, is_unjudged};
use crate::running::task::Task;

/// Takes the solution out of a task, and returns it as a task of its own.
pub(crate) fn take_task(task: &mut Task) -> Option<Box<Task>> {
    let spec = task.spec.solution.take()?.answering(&task.spec);
    let language = task.solution.take()?;
    Some(Box::new(task.auxiliary(*language, spec)))
}

/// The solution's answers and failures for a task's cases, by their indices.
#[derive(Debug, Default)]
pub(crate) struct SolutionAnswers {
    /// Beginnings of its answers.
    answered: Vec<(usize, String)>,
    /// Reasons and messages where it has no answer.
    failed: Vec<(usize, Reason, String)>,
}

impl SolutionAnswers {
    /// Gives a task the expected values from the run of its solution.
    pub(crate) fn fill_expected(task: &mut Task, run: &JobResult) -> Self {
        let file = run.output.files.first();
        let answers = file.and_then(|file| Answers::from_file(&file.content));
        let Answers(mut answers) = answers.unwrap_or_default();

        let mut supplied = Self::default();
        for (n, index) in task.spec.unanswered().into_iter().enumerate() {
            if let Some(answer) = answers.remove(&n) {
                supplied
                    .answered
                    .push((index, quote_up_to(&answer, MAX_CASE_OUTPUT)));
                task.spec.tests[index].expected = Some(answer.into());
            } else {
                let (reason, message) = explain_failure(run, n);
                supplied.failed.push((index, reason, message));
            }
        }
        supplied
    }

    /// Returns whether [`add_to_result`](Self::add_to_result) will change verdicts.
    pub(crate) const fn will_change_verdicts(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Adds the answers to the result of the task. An input on which the solution has failed says
    /// nothing about the program, so that case keeps only its output.
    pub(crate) fn add_to_result(self, task: &Task, result: &mut JobResult) {
        for (index, answer) in self.answered {
            if let Some(case) = result.output.tests.get_mut(index) {
                case.expected.get_or_insert(answer);
            }
        }

        for (index, reason, message) in self.failed {
            let Some(case) = result.output.tests.get_mut(index) else {
                break;
            };
            let cause = Party::Checker.failed(reason);
            if !is_unjudged(result.outcome.verdict) {
                let total = task.spec.tests.len();
                result
                    .outcome
                    .fail(cause, format!("test {} of {total}: {message}", index + 1));
            }
            if !is_unjudged(case.outcome.verdict) {
                case.outcome.fail(cause, message);
                case.checker = None;
                case.exception = None;
            }
        }
    }
}

/// Returns why the run of a solution has no answer for its case `index`.
fn explain_failure(run: &JobResult, index: usize) -> (Reason, String) {
    let Some(case) = run.output.tests.get(index) else {
        let verdict = run.outcome.verdict.as_str();
        let message = format!("the problem's own solution cannot run ({verdict})");
        return (Reason::InvalidResult, message);
    };
    let message = input_rejection(&case.stderr).unwrap_or_else(|| {
        format!(
            "the problem's own solution fails on this input ({}), so there is no expected value; check that the input meets the problem's constraints",
            case.outcome.verdict.as_str()
        )
    });
    // A solution can also exceed a limit on valid input.
    match case.outcome.verdict {
        Verdict::RuntimeError => (Reason::InvalidInput, message),
        _ => (Reason::InvalidResult, message),
    }
}
