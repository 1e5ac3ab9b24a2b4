//! Scores: the one place that decides what a row of a data set means, and what an answer earns.
//!
//! # The way of a request
//!
//! 1. `rows` reads the row. `forms` knows the formats, and `python_values` the arguments that JSON
//!    lacks. The result is a `problem` and the drafts of its jobs, whose large contents are stored files.
//! 2. `judge` validates these drafts once, and adds each program that an answer can stand for.
//! 3. `runner` submits the jobs of all answers at once, so that they share their commits.
//! 4. If an answer fails, `validation` runs the row's own programs. They can show that the row needs a
//!    weaker way of judging, or that it is bad.
//!
//! # No state but jobs
//!
//! Each job has an idempotency key that is derived from its content. A repeated request takes the same
//! steps on any node, and joins the jobs that exist. So a request can end at any time, with its node or
//! its client. The keys of a validation do not depend on the request: all nodes and requests of an owner share
//! one validation of a row, and the retention of jobs bounds its memory.
//!
//! # Invariants
//!
//! - An answer can show that a row is sound, by passing. It cannot show that a row is bad.
//! - Nothing that an answer does takes its score away, or chooses how it is judged.

mod format;
mod forms;
mod judge;
mod outcome;
mod problem;
mod python_values;
mod rows;
mod runner;
mod validation;

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use quorun_api::score::MAX_ANSWER;
use quorun_api::words::{AnswerKind, ScoreReason};
use quorun_opaque::OpaqueArc;
use tokio::sync::Semaphore;

use self::judge::{Judge, Mode};
use self::outcome::Stop;
use self::problem::{Code, Programs};
use self::rows::{Rows, Tests};
use self::runner::{Runner, Sharing};
use crate::admission::Permit;
use crate::caller::Principal;
use crate::clock::{new_id, now_ms};
use crate::files::Files;
use crate::jobs::{self, Jobs};
use crate::submission::{Invalid, InvalidKind, Submissions};

pub use self::outcome::{Error, Fault, Judged};
pub use self::problem::Options;
pub use self::rows::{ReadJob, Row};

/// Number of a request's answers that are judged at a time.
const AT_ONCE: usize = 64;
/// Length of the periods in which a row has one validation, in milliseconds. After that, a library that was
/// installed on a native node takes effect.
const VALIDATION_PERIOD_MS: u64 = 60 * 60 * 1000;

/// Services that scoring needs.
pub struct Parts {
    /// Validation of jobs.
    pub submissions: Submissions,
    /// Queue of jobs.
    pub jobs: Jobs,
    /// Stored files.
    pub files: Files,
    /// Parser of the fields of a job, which rows and options can have.
    pub read_job: ReadJob,
}

/// A row, and the answers to score against it.
pub struct Request {
    /// Text of the row.
    pub row: Row,
    /// Settings by which it is read.
    pub options: Options,
    /// Texts that a model has generated.
    pub answers: Vec<Arc<str>>,
    /// Meaning of the answers.
    pub kind: AnswerKind,
    /// Take the programs from Markdown.
    pub markdown: bool,
    /// Give 1 if all tests pass, and otherwise 0.
    pub binary: bool,
    /// Score the answers even if the row seems impossible to pass.
    pub trust_tests: bool,
    /// An earlier answer has passed the row.
    pub passed_before: bool,
    /// Idempotency key. Requests with the same one share their equal jobs.
    pub key: Option<String>,
}

/// The result of a request.
#[derive(Default)]
pub struct Scored {
    /// Description of the row's format, if it could be read.
    pub format: Option<&'static str>,
    /// Columns that this format does not read.
    pub ignored_columns: Vec<String>,
    /// Result of each answer.
    pub results: Vec<Judged>,
    /// True if an answer or a solution has passed.
    pub passed: bool,
    /// Reason why the answers have no scores.
    pub fault: Option<Fault>,
    /// Reason why a row that was checked cannot be trusted.
    pub doubt: Option<String>,
}

/// Scores answers against the rows of data sets. Cheap to clone.
#[derive(Clone)]
pub struct Scores {
    inner: OpaqueArc<Inner>,
}

struct Inner {
    submissions: Submissions,
    jobs: Jobs,
    rows: Arc<Rows>,
}

impl Scores {
    /// Creates the service of a node.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        let rows = Rows::new(parts.submissions.clone(), parts.files, parts.read_job);
        Self {
            inner: OpaqueArc::new(Inner {
                submissions: parts.submissions,
                jobs: parts.jobs,
                rows: Arc::new(rows),
            }),
        }
    }

    /// Scores the answers of a request. `memory` is its reservation on this node. If the future is
    /// dropped, the jobs go on, and a request with the same key joins them.
    ///
    /// # Errors
    /// Returns an error if the options are invalid, or the cluster takes no jobs. A bad row is a result.
    pub fn score<'a>(
        &'a self,
        caller: &'a Principal,
        memory: &'a Permit,
        request: &'a Request,
    ) -> BoxFuture<'a, Result<Scored, Error>> {
        Box::pin(async move {
            let count = request.check()?;
            let inner = &self.inner;
            let key = request.key.clone();
            let key = key.unwrap_or_else(|| new_id(inner.jobs.consensus()).to_string());
            let runner = Runner::new(&inner.submissions, &inner.jobs, caller, memory, &key);

            let mut scored = Scored::default();
            let failure = match inner.score(&runner, request, &mut scored).await {
                Ok(()) => return Ok(scored),
                Err(Stop::Failed(error)) => return Err(*error),
                Err(Stop::Lost(lost)) => *lost,
                Err(Stop::BadRow(fault)) => scored.fault.insert(*fault).result(),
            };

            // Without its validation, only a pass says something about an answer.
            if request.kind == AnswerKind::Check {
                scored.results.clear();
            }
            scored.results.resize(count, failure.clone());
            for result in scored.results.iter_mut().filter(|own| !own.has_passed()) {
                result.clone_from(&failure);
            }
            Ok(scored)
        })
    }
}

impl Request {
    /// Validates the number of answers, and returns that of the results if the row is bad.
    fn check(&self) -> Result<usize, Invalid> {
        let count = self.answers.len();
        let invalid = |detail: &str| Err(Invalid::new("answers", detail).with_value(count));
        match (self.kind, count) {
            (AnswerKind::Unknown, _) => Err(Invalid::new(
                "kind",
                "kind should be solution, completion, reference or check",
            )),
            (AnswerKind::Reference, 0) | (AnswerKind::Check, 0 | 1) => Ok(1),
            (AnswerKind::Reference, _) => {
                invalid("answers cannot be combined with the kind reference")
            }
            (AnswerKind::Check, _) => invalid("answers can have one solution with the kind check"),
            (_, 0) => invalid("answers is empty; send at least one"),
            _ => Ok(count),
        }
    }
}

impl Inner {
    async fn score(
        &self,
        runner: &Runner<'_>,
        request: &Request,
        scored: &mut Scored,
    ) -> Result<(), Stop> {
        let mut may_reload = true;
        loop {
            let tests = self
                .rows
                .load(runner.caller, &request.row, &request.options)
                .await?;
            scored.format = Some(tests.problem.format.name());
            scored.ignored_columns.clone_from(&tests.problem.ignored);

            let judge = match Judge::new(runner, &tests, request.binary).await {
                // The stored contents of a row that was kept can have expired.
                Err(Stop::BadRow(fault))
                    if may_reload && lacks_file(&fault) && self.rows.forget(&tests) =>
                {
                    may_reload = false;
                    continue;
                }
                judge => judge?,
            };
            return match request.kind {
                AnswerKind::Check => Box::pin(check(judge, request, scored)).await,
                _ => Box::pin(score_answers(judge, &tests, request, scored)).await,
            };
        }
    }
}

fn lacks_file(fault: &Fault) -> bool {
    let kind = fault.refusal.as_ref().map(|invalid| &invalid.kind);
    matches!(kind, Some(InvalidKind::UnknownFile { .. }))
}

async fn score_answers(
    judge: Judge<'_>,
    tests: &Arc<Tests>,
    request: &Request,
    scored: &mut Scored,
) -> Result<(), Stop> {
    let problem = &tests.problem;
    let is_reference = request.kind == AnswerKind::Reference;
    let answers = match (is_reference, problem.solutions.first()) {
        (false, _) => request.answers.clone(),
        (true, Some(solution)) => vec![solution.as_str().into()],
        (true, None) => return Err(Fault::no_solution().into()),
    };

    scored.results = judge_all(judge, tests, request, answers.clone()).await?;
    scored.passed = scored.results.iter().any(Judged::has_passed);
    let has_failed = |place: &usize| {
        let result = &scored.results[*place];
        result.score.is_some() && !result.has_passed()
    };
    let failed = Vec::from_iter((0..answers.len()).filter(has_failed));
    let has_earned = scored.results.iter().any(Judged::has_earned);
    let is_sound =
        request.passed_before || scored.passed || (has_earned && problem.doubt.is_none());
    if failed.is_empty() || (is_sound && !tests.can_become_plain && !tests.can_share_process) {
        return Ok(());
    }

    let of_validation = judge.with_sharing(Sharing::Period(now_ms() / VALIDATION_PERIOD_MS));
    let solved = validation::try_solutions(of_validation, &problem.solutions).await?;
    if let Some(solved) = solved.as_ref().filter(|solved| solved.best.has_earned()) {
        scored.passed |= solved.best.has_passed();
        if solved.mode != Mode::AsGiven {
            let again = failed
                .iter()
                .map(|place| Arc::clone(&answers[*place]))
                .collect();
            let results = judge_all(judge.with_mode(solved.mode), tests, request, again).await?;
            for (place, result) in failed.into_iter().zip(results) {
                scored.results[place] = result;
            }
        }
        return Ok(());
    }
    if is_sound {
        return Ok(());
    }

    validation::require_decision(&validation::try_stand_in(of_validation, false).await?)?;
    if request.trust_tests {
        return Ok(());
    }
    let solution = solved
        .as_ref()
        .filter(|_| !is_reference)
        .map(|solved| &solved.best);
    validation::require_passable(of_validation, solution).await
}

/// Judges answers side by side. One whose job is lost does not affect the others.
async fn judge_all(
    judge: Judge<'_>,
    tests: &Arc<Tests>,
    request: &Request,
    answers: Vec<Arc<str>>,
) -> Result<Vec<Judged>, Stop> {
    let turns = &Semaphore::new(AT_ONCE);
    let mut results = Vec::new();
    for answer in answers {
        results.push(async move {
            let _turn = turns.acquire().await;
            match judge_answer(judge, Arc::clone(tests), request, answer).await {
                Err(Stop::Lost(lost)) => Ok(*lost),
                result => result,
            }
        });
    }
    try_join_all(results).await
}

async fn judge_answer(
    judge: Judge<'_>,
    tests: Arc<Tests>,
    request: &Request,
    answer: Arc<str>,
) -> Result<Judged, Stop> {
    if answer.len() > MAX_ANSWER {
        let message = format!("the answer has more than {MAX_ANSWER} bytes");
        return Ok(Judged::zero(ScoreReason::TooLong, Some(message)));
    }

    let kind = request.kind;
    let may_be_markdown = request.markdown && kind != AnswerKind::Reference;
    let programs = tokio::task::spawn_blocking(move || {
        let code = match kind {
            AnswerKind::Completion => Code::Completion(&answer),
            _ => Code::Solution(&answer),
        };
        tests.problem.programs(code, may_be_markdown)
    });
    let Programs {
        sources,
        is_prose,
        lacks_prompt,
    } = programs
        .await
        .map_err(|_| Error::from(jobs::Error::Stopped))?;

    let mut judged = judge.best_of(&sources).await?;
    // A whole program can be indented too, so only a failure counts against it.
    if lacks_prompt && !judged.has_earned() {
        let hint =
            "the answer continues a function, but its row has no `prompt`; give the whole program";
        judged.message = Some(hint.to_owned());
    } else if is_prose && judged.reason == ScoreReason::CompileError {
        judged.reason = ScoreReason::NoProgram;
    }
    Ok(judged)
}

/// Finds out whether a row can be trusted: its solution passes, and programs that solve nothing fail.
async fn check(judge: Judge<'_>, request: &Request, scored: &mut Scored) -> Result<(), Stop> {
    let judge = judge.all_or_nothing();
    let given = request.answers.first().map(|answer| answer.to_string());
    let solution = given.or_else(|| judge.problem().solutions.first().cloned());

    let solved = validation::try_solutions(judge, solution.as_slice()).await?;
    if let Some(validation::Solved { mode, best }) = solved {
        scored.passed = best.has_passed();
        scored.doubt = match mode {
            _ if !scored.passed => Some(format!("its solution fails: {}", best.detail())),
            _ if best.plain_assertions => {
                Some("it has plain assertions, which an always equal program can pass".to_owned())
            }
            Mode::SharedProcess => Some(
                "its solution passes only in the process of the tests, which a program can cheat"
                    .to_owned(),
            ),
            _ => None,
        };
        scored.results.push(best);
        if scored.doubt.is_some() {
            return Ok(());
        }
    }

    for (is_equal, name) in [(false, "an empty"), (true, "an always equal")] {
        let judged = validation::try_stand_in(judge, is_equal).await?;
        if judged.has_passed() {
            scored.doubt = Some(format!("{name} program passes"));
            return Ok(());
        }
        if !is_equal && !scored.passed {
            validation::require_decision(&judged)?;
        }
    }
    if !scored.passed {
        validation::try_prompt(judge).await?;
        validation::require_no_doubt(judge)?;
    }
    Ok(())
}
