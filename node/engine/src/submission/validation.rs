//! The validation of a problem: its model solution must pass, and an empty submission must fail.
//!
//! Both are ordinary jobs of the problem's owner. They have the tests in themselves, so they are no
//! submissions to any problem, and the owner can read them also if the problem is refused.
//!
//! With unit tests, the solution runs first and twice, which shows the names that vary. Its tests become
//! the problem's yardstick, by which already the empty submission is measured.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorun_languages::Family;
use quorun_languages::frameworks::{Runner, check_language, replaces};
use quorun_ledger::{Manifest, Problem, ProblemContent};
use quorun_model::job::Yardstick;
use quorun_model::{Checker, JobId, JobSpec, Language, Outcome, Output, Party, UnitTests, Verdict};
use quorun_text::report::{is_named, is_test_file};

use super::checker_validation::{Finding, falsified_cases, finding};
use super::draft::{Data, Draft, DraftFile};
use super::error::{Error, Invalid};
use super::rules::Rules;
use super::service::Submissions;
use super::starter_validation::{self, Starter};
use super::{shared_validation, yardstick};
use crate::caller::Principal;
use crate::jobs::SubmissionPermit;

/// Time for which a validation is awaited.
pub(super) const TIMEOUT: Duration = Duration::from_secs(600);
/// Label of its jobs, and the name of the problem while they are validated.
const LABEL: &str = "trial";
/// Maximum length of a line that an error quotes, in bytes.
const MAX_QUOTE: usize = 300;

/// The jobs of a validation.
#[derive(Clone, Copy, Debug)]
pub struct Validation {
    /// Job of the empty submission.
    pub empty: JobId,
    /// Job of the model solution.
    pub solution: Option<JobId>,
}

/// The jobs of a validation that has not begun.
#[derive(Default)]
pub(super) struct ValidationPlan {
    /// None, or the empty submission and then each run of the solution.
    pub(super) specs: Vec<JobSpec>,
    /// Paths of the solution's files, if its runs list their unit tests.
    solution_files: Option<Vec<String>>,
    /// The [job that tries a function's checker](super::checker_validation).
    pub(super) of_checker: Option<Box<JobSpec>>,
    /// The [jobs that try the starters](starter_validation).
    pub(super) starters: Vec<(Starter, JobSpec)>,
    /// The solution again, for [tests that need its process](shared_validation).
    pub(super) in_shared_process: Option<Box<JobSpec>>,
}

/// One of these jobs after its end.
pub(super) struct Tried {
    pub(super) job: JobId,
    pub(super) outcome: Outcome,
    pub(super) output: Output,
}

impl Submissions {
    /// Returns the jobs of a validation. Without a solution, only unit tests have one.
    pub(super) async fn validation_jobs(
        &self,
        caller: &Principal,
        content: &ProblemContent,
        manifest: Arc<Manifest>,
        solution: Option<Box<Draft>>,
    ) -> Result<ValidationPlan, Error> {
        let mut rules = self.rules();
        let language = match &solution {
            Some(own) => Some(rules.language(&own.language).map_err(of_solution)?),
            None => language_of_tests(&rules, &manifest)?,
        };
        let Some(language) = language else {
            return Ok(ValidationPlan::default());
        };
        let empty = empty_submission(language);
        let starter_drafts = starter_validation::drafts(&rules, &manifest, language);

        let language = language.clone();
        let has_solution = solution.is_some();
        let problem = Problem {
            version: 0,
            created_ms: 0,
            changed_ms: 0,
            content: content.clone(),
        };
        rules
            .problems
            .insert(LABEL.to_owned(), (problem, Arc::clone(&manifest)));

        let mut specs = Vec::new();
        let mut paths = Vec::new();
        for draft in std::iter::once(empty).chain(solution.map(|own| *own)) {
            let checked = rules.check(for_validation(draft));
            let spec = if has_solution {
                checked.map_err(of_solution)?
            } else {
                checked?
            };
            if let Some(tests) = manifest.judging.checker.unit_tests() {
                check_nothing_is_replaced(&spec, tests)?;
            }
            paths = Vec::from_iter(spec.files.iter().map(|file| file.name.clone()));
            specs.push(self.with_own_tests(caller, spec).await?);
        }

        let mut starters = Vec::new();
        for (starter, draft) in starter_drafts {
            // A starter that cannot be submitted does not pass.
            if let Ok(spec) = rules.check(for_validation(draft)) {
                starters.push((starter, self.with_own_tests(caller, spec).await?));
            }
        }

        let mut sharing = specs.get_mut(1);
        sharing.take_if(|solution| !shared_validation::may_share(solution, &language));
        let in_shared_process = sharing.map(shared_validation::prepare);

        let mut solution_files = None;
        if let Some(solution) = specs.get_mut(1)
            && let Checker::UnitTests(tests) = &mut solution.checker
        {
            tests.list_tests = true;
            if !tests.command.is_empty() {
                // Until there is a yardstick, only this keeps the solution's own configuration.
                tests.submitted_files.extend_from_slice(&paths);
            }
            specs.extend_from_within(1..);
            solution_files = Some(paths);
        }
        Ok(ValidationPlan {
            of_checker: specs
                .get(1)
                .and_then(|solution| rules.checker_validation(solution))
                .map(Box::new),
            in_shared_process,
            specs,
            solution_files,
            starters,
        })
    }

    /// Replaces a job's reference to the problem by what the problem has.
    async fn with_own_tests(
        &self,
        caller: &Principal,
        mut spec: JobSpec,
    ) -> Result<JobSpec, Error> {
        self.resolve(caller, &mut spec, None).await?;
        self.inner.problems.complete(&mut spec).await?;
        spec.problem = None;
        Ok(spec)
    }

    /// Runs jobs at the same time, and waits for their ends.
    pub(super) async fn run_all(
        &self,
        jobs: Vec<(JobSpec, SubmissionPermit)>,
        deadline: Instant,
    ) -> Result<Vec<Tried>, Error> {
        let mut accepted = Vec::new();
        for (spec, permit) in jobs {
            accepted.push(self.enqueue(permit, spec, None).await?);
        }
        let mut tried = Vec::new();
        for own in &mut accepted {
            let job = own.job;
            let details = self.inner.jobs.finish(own, deadline).await?;
            let ended = details.and_then(|own| {
                Some(Tried {
                    job,
                    outcome: own.job.outcome?,
                    output: own.output,
                })
            });
            tried.push(ended.ok_or_else(|| {
                let seconds = TIMEOUT.as_secs();
                Error::NotTried(format!("job {job} has not finished within {seconds} s"))
            })?);
        }
        Ok(tried)
    }

    /// Runs the jobs of a validation, and returns the yardstick that they show. Returns an error with
    /// their results if they show a mistake.
    pub(super) async fn try_problem(
        &self,
        ValidationPlan {
            specs,
            solution_files,
            of_checker,
            starters: _,
            in_shared_process,
        }: ValidationPlan,
        mut permits: Vec<SubmissionPermit>,
        problem: &mut JobSpec,
        warnings: &mut Vec<String>,
    ) -> Result<(Option<Validation>, Option<Yardstick>), Error> {
        let field = if specs.len() > 1 {
            "solution"
        } else {
            "unit_tests"
        };
        let tests = specs.first().and_then(|spec| spec.checker.unit_tests());
        let has_unit_tests = tests.is_some();
        let total = tests.and_then(|tests| tests.total_points);
        // An empty submission may fail before the subtests that a weight names.
        let tests = tests.filter(|own| specs.len() > 1 || !own.subtests);
        let keys = Vec::from_iter(
            tests
                .into_iter()
                .flat_map(|own| own.weights.keys().cloned()),
        );

        let deadline = Instant::now() + TIMEOUT;
        let of_checker = of_checker.and_then(|spec| Some((spec, permits.pop()?)));
        let may_share = in_shared_process.is_some();
        let mut in_shared_process =
            in_shared_process.and_then(|spec| Some((*spec, permits.pop()?)));
        let mut jobs = Vec::from_iter(specs.into_iter().zip(permits));
        let mut runs = Vec::new();
        let mut measured = None;
        if let Some(paths) = solution_files {
            runs = self.run_all(jobs.split_off(1), deadline).await?;
            // A run that has failed speaks for the solution.
            runs.sort_by_key(|run| run.outcome.verdict == Verdict::Accepted);
            if let Some(job) = in_shared_process.take() {
                Box::pin(self.try_shared_unit_tests(job, &mut runs, deadline)).await?;
            }
            measured = yardstick_of(&runs, paths);
        }
        if let Some(measured) = &measured {
            if let Some(total) = total {
                yardstick::declared_total(total.get(), Some(measured))?;
            }
            yardstick::install(&mut jobs[0].0, measured);
        }
        let mut tried = self.run_all(jobs, deadline).await?;
        tried.append(&mut runs);
        if let Some((job, solution)) = in_shared_process.zip(tried.get_mut(1)) {
            Box::pin(self.try_shared_assertions(job, solution, problem, deadline)).await?;
        }

        let Some(empty) = tried.first() else {
            return Ok((None, None));
        };
        let solution = tried.get(1);
        if let Some(refusal) = tried.iter().rev().find_map(Tried::refusal)
            && has_unit_tests
        {
            return Err(Invalid::new("unit_tests", refusal).into());
        }
        if let Some(lost) = tried.iter().find(|tried| tried.is_lost()) {
            return Err(Error::NotTried(lost.describe()));
        }
        if let Some(mistake) = mistake(empty, solution, &keys) {
            let of_solution = solution
                .map(|own| format!(" Solution: {}.", own.describe()))
                .unwrap_or_default();
            let detail = format!(
                "{mistake}.{of_solution} Empty submission: {}",
                empty.describe()
            );
            return Err(Invalid::new(field, detail).into());
        }
        if let Some(solution) = solution
            && problem
                .checker
                .calls()
                .is_some_and(|calls| calls.checker.is_some())
        {
            warnings
                .extend(Box::pin(self.try_checker(of_checker, problem, solution, deadline)).await?);
        }

        warnings.extend(
            solution
                .filter(|_| may_share)
                .and_then(shared_validation::warning),
        );

        let validation = Validation {
            empty: empty.job,
            solution: solution.map(|own| own.job),
        };
        Ok((Some(validation), measured))
    }

    /// Gives wrong results to the checker of a function. Returns a warning if that proves nothing.
    async fn try_checker(
        &self,
        job: Option<(Box<JobSpec>, SubmissionPermit)>,
        problem: &JobSpec,
        solution: &Tried,
        deadline: Instant,
    ) -> Result<Option<String>, Error> {
        let Some((mut spec, permit)) = job else {
            return Ok(Some(
                "checker: it was not tried with wrong results, which needs bash or python"
                    .to_owned(),
            ));
        };
        let cases = falsified_cases(problem, &solution.output.tests);
        spec.tests.clone_from(&cases);
        let tried = self
            .run_all(vec![(*spec, permit)], deadline)
            .await?
            .remove(0);
        if tried.is_lost() {
            return Err(Error::NotTried(tried.describe()));
        }

        match finding(&cases, &tried.output.tests, &solution.output.tests) {
            Finding::Rejects => Ok(None),
            Finding::Unproven => Ok(Some(format!(
                "checker: a wrong result gets {}",
                tried.describe()
            ))),
            Finding::AcceptsAll => {
                let detail = format!(
                    "the checker accepts wrong results, and rejects none (job {}); it must reject by its exit code",
                    tried.job
                );
                Err(Invalid::new("checker", detail).into())
            }
        }
    }
}

/// Returns the tests that all runs of a solution have passed.
fn yardstick_of(runs: &[Tried], solution_files: Vec<String>) -> Option<Yardstick> {
    if runs
        .iter()
        .any(|run| run.outcome.verdict != Verdict::Accepted)
    {
        return None;
    }
    let [first, last] = [runs.first()?, runs.last()?].map(|run| run.output.yardstick.as_deref());
    yardstick::of_runs(first?, last?, solution_files)
}

/// Returns what the results of a validation show to be wrong. `keys` are those of the weights.
fn mistake(empty: &Tried, solution: Option<&Tried>, keys: &[String]) -> Option<String> {
    let tests = &solution.unwrap_or(empty).output.tests;
    // The message of a hidden test begins with its name.
    let names = Vec::from_iter(
        tests
            .iter()
            .filter_map(|test| test.name.as_ref().or(test.checker.as_ref())),
    );
    // Without a solution, a run can end before it has named its tests.
    let has_listed = empty.outcome.verdict == Verdict::WrongAnswer
        && empty.output.framework.as_deref() != Some("command");
    let are_known = !tests.is_empty() && (solution.is_some() || has_listed);
    let unused = keys
        .iter()
        .find(|key| are_known && !names.iter().any(|name| is_named(name, key)));
    Some(match empty.outcome.verdict {
        _ if solution.is_some_and(|own| own.outcome.verdict != Verdict::Accepted) => "the solution does not pass".to_owned(),
        Verdict::Accepted => "an empty submission passes: the tests check nothing, or a solution is among their files".to_owned(),
        Verdict::InternalError => "the tests cannot judge a submission".to_owned(),
        _ => format!("the weight of {} names no test", unused?),
    })
}

impl Tried {
    /// Returns whether the job has ended for a reason that says nothing about the problem.
    pub(super) fn is_lost(&self) -> bool {
        let party = self.outcome.cause().map(|cause| cause.party);
        party == Some(Party::Cluster) || self.outcome.verdict == Verdict::Cancelled
    }

    /// Returns the cause and the remedy, if the job has refused its unit tests.
    fn refusal(&self) -> Option<String> {
        if self.outcome.cause()?.party != Party::Checker {
            return None;
        }
        // A hidden case has the reason that would quote a hidden file.
        let hidden = self
            .output
            .tests
            .last()
            .filter(|test| test.outcome.verdict == Verdict::InternalError);
        let reason = hidden.and_then(|test| test.checker.as_ref());
        Some(format!(
            "{} (job {})",
            reason.or(self.outcome.message.as_ref())?,
            self.job
        ))
    }

    /// Returns the verdict, with the first thing that has gone wrong.
    pub(super) fn describe(&self) -> String {
        let Self {
            job,
            outcome,
            output,
        } = self;
        let failed = output
            .tests
            .iter()
            .find(|test| !test.skipped && test.outcome.verdict != Verdict::Accepted);
        let compiler = output.compile.iter().map(|compile| &compile.stderr);
        let printed = compiler
            .chain([&output.stderr])
            .chain(failed.map(|test| &test.stderr));
        let printed =
            Vec::from_iter(printed.map(|bytes| String::from_utf8_lossy(bytes))).join("\n");
        let error = quorun_text::report::error_line(&printed)
            .filter(|_| outcome.verdict != Verdict::Accepted);
        let message = failed.and_then(|test| test.checker.as_deref());
        // The report of a command can have no more than an exit code.
        let has_command = output.framework.as_deref() == Some("command");
        let parts = [
            outcome.message.as_deref(),
            failed.and_then(|test| test.name.as_deref()),
            message,
            error.filter(|_| message.is_none() || has_command),
        ];
        let mut text = format!("{} (job {job})", outcome.verdict.as_str());
        for line in parts
            .into_iter()
            .flatten()
            .filter_map(|part| part.lines().next())
        {
            text.extend([": ", line[..line.floor_char_boundary(MAX_QUOTE)].trim()]);
        }
        text
    }
}

/// Returns the language in which the unit tests of a problem are tried, if the cluster offers it.
/// Returns an error if they fit no language, so that each submission would be rejected.
fn language_of_tests<'a>(
    rules: &'a Rules<'_>,
    manifest: &Manifest,
) -> Result<Option<&'a Language>, Invalid> {
    let Some(tests) = manifest.judging.checker.unit_tests() else {
        return Ok(None);
    };
    let has_source = |language: &Language| {
        let mut names = tests
            .files
            .iter()
            .filter_map(|file| file.name.rsplit_once('.'));
        names.any(|(_, end)| language.extensions.iter().any(|extension| extension == end))
    };

    let permitted = rules.languages.all().filter(|known| {
        manifest.languages.is_empty() || manifest.languages.contains(&known.language.name)
    });
    let best = permitted.min_by_key(|known| {
        let language = &known.language;
        // A command's scripts say less about the image that it needs than its other sources.
        let is_script = matches!(Family::of(language), Some(Family::Bash | Family::Python));
        // Drawbacks, the worst first.
        (
            check_language(language, tests).is_err(),
            !has_source(language),
            Runner::choose(language, tests).is_err(),
            !rules.languages.is_offered(known),
            is_script == has_source(language),
        )
    });
    let Some(best) = best else {
        return Ok(None);
    };

    check_language(&best.language, tests)
        .map_err(|fault| Invalid::new("unit_tests", fault.to_string()))?;
    Ok(rules.languages.is_offered(best).then_some(&best.language))
}

/// Makes a draft a submission to the problem that is tried.
fn for_validation(draft: Draft) -> Draft {
    Draft {
        problem: Some(LABEL.to_owned()),
        labels: vec![LABEL.to_owned()],
        ..draft
    }
}

fn empty_submission(language: &Language) -> Draft {
    let extension = language.source.rsplit('.').next().unwrap_or_default();
    let has_hash_comments = matches!(
        Family::of(language),
        Some(Family::Bash | Family::Perl | Family::Python | Family::Ruby)
    );
    let comment = if has_hash_comments { "#\n" } else { "//\n" };
    // No test has this name, and Go leaves the file out.
    let file = DraftFile::new(
        format!("_empty.{extension}"),
        Data::Text(comment.to_owned()),
    );
    Draft {
        language: language.name.clone(),
        files: vec![file],
        ..Draft::default()
    }
}

/// Rejects unit tests that bring their own version of a source of the solution.
fn check_nothing_is_replaced(solution: &JobSpec, tests: &UnitTests) -> Result<(), Invalid> {
    let extension = solution.entrypoint.rsplit('.').next();
    let is_replaced = |name: &&String| {
        name.rsplit('.').next() == extension
            && !is_test_file(name)
            && tests.files.iter().any(|file| replaces(file, name))
    };
    solution.files.iter().map(|file| &file.name).find(is_replaced).map_or(Ok(()), |name| {
        let detail = format!("the unit tests have their own {name}, which would replace that of each student; remove it there, or from the solution");
        Err(Invalid::new("unit_tests", detail).with_value(name.as_str()))
    })
}

/// Turns a mistake in a job into one in the field `solution`.
pub(super) fn of_solution(invalid: Invalid) -> Invalid {
    Invalid {
        field: format!("solution.{}", invalid.field),
        detail: format!("solution: {}", invalid.detail),
        ..invalid
    }
}
