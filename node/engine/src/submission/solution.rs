//! A model solution as the source of expected values: for the problem's own cases when it is stored,
//! and later for custom tests.

use std::time::Instant;

use quorun_ledger::Manifest;
use quorun_model::job::Answers;
use quorun_model::{Content, JobSpec, Party, StoredContent, Verdict};

use super::custom_tests::without_plain_answers;
use super::draft::Draft;
use super::error::{Error, Invalid};
use super::judging::inline_size;
use super::rules::Rules;
use super::service::Submissions;
use super::validation::{TIMEOUT, of_solution};
use crate::caller::Principal;
use crate::jobs::SubmissionPermit;

/// Returns the solution that `field` needs, if its answers can be this problem's expected values.
pub(super) fn usable_solution<'a>(
    field: &str,
    solution: Option<&'a Draft>,
    manifest: &Manifest,
) -> Result<&'a Draft, Invalid> {
    let obstacle = if manifest.judging.checker.is_search() {
        Some("a checker that looks for a pattern")
    } else {
        without_plain_answers(manifest)
    };
    if let Some(feature) = obstacle {
        return Err(Invalid::new(
            field,
            format!("{field} cannot be combined with {feature}"),
        ));
    }
    solution.ok_or_else(|| Invalid::new(field, format!("{field} needs a solution")))
}

impl Rules<'_> {
    /// Returns a solution as the manifest of its problem keeps it.
    pub(super) fn kept_solution(
        &self,
        mut draft: Draft,
        manifest: &Manifest,
    ) -> Result<Box<JobSpec>, Invalid> {
        let language = self.language(&draft.language).map_err(of_solution)?;
        let files = draft.take_files();
        let program = self.program(draft.source, files, draft.entrypoint, language);
        let (files, entrypoint) = program.map_err(of_solution)?;
        let Some(limits) = self.limits_by_problem(&language.name, manifest) else {
            return Err(Invalid::new(
                "limits",
                "limits are not possible in the language of the solution",
            ));
        };
        Ok(Box::new(JobSpec {
            language: language.name.clone(),
            files,
            entrypoint,
            limits,
            requires: language.requires.clone(),
            ..JobSpec::default()
        }))
    }
}

impl Submissions {
    /// Runs the job of a solution on the cases that have no expected value, and gives them its answers.
    pub(super) async fn fill_expected(
        &self,
        caller: &Principal,
        judging: &mut JobSpec,
        solution: JobSpec,
        permit: SubmissionPermit,
    ) -> Result<(), Error> {
        let unanswered = judging.unanswered();
        let spec = JobSpec {
            stop_on_failure: true,
            // Its own cases have the time limits of its language.
            ..solution.clone().answering(&solution)
        };
        let Answers(answers) = self.answers(spec, &unanswered, permit).await?;

        let held: usize = judging.tests.iter().map(inline_size).sum();
        let mut room = self.ceilings().tests_bytes.saturating_sub(held);
        for (index, answer) in unanswered.into_iter().zip(answers.into_values()) {
            let expected = if answer.len() <= room {
                room -= answer.len();
                Content::Inline(answer)
            } else {
                let size = answer.len() as u64;
                let hash = self.store(caller, answer).await?;
                Content::Stored(StoredContent { hash, size })
            };
            judging.tests[index].expected = Some(expected);
        }
        Ok(())
    }

    /// Returns an answer for each case of a job. `indices` are those of its cases in the problem.
    async fn answers(
        &self,
        spec: JobSpec,
        indices: &[usize],
        permit: SubmissionPermit,
    ) -> Result<Answers, Error> {
        let mut accepted = self.enqueue(permit, spec, None).await?;
        let job = accepted.job;
        let not_tried =
            |reason: &str| Error::NotTried(format!("job {job} has no answers: {reason}"));
        let details = self
            .inner
            .jobs
            .finish(&mut accepted, Instant::now() + TIMEOUT)
            .await?;
        let Some((Some(outcome), output)) = details.map(|own| (own.job.outcome, own.output)) else {
            return Err(not_tried(&format!(
                "it has not finished within {} s",
                TIMEOUT.as_secs()
            )));
        };

        let party = outcome.cause().map(|cause| cause.party);
        if party == Some(Party::Cluster) || outcome.verdict == Verdict::Cancelled {
            return Err(not_tried(outcome.public_message().unwrap_or_default()));
        }
        if outcome.verdict != Verdict::Accepted {
            // The job has stopped at the first failure.
            let (place, reasons) = match output.tests.iter().zip(indices).next_back() {
                Some((case, index)) => (
                    format!("tests[{index}]"),
                    [&case.outcome.message, &case.checker],
                ),
                None => ("the tests".to_owned(), [&outcome.message, &None]),
            };
            let mut detail = format!(
                "the solution has no answer for {place}: {} (job {job})",
                outcome.verdict.as_str()
            );
            for reason in reasons.into_iter().flatten() {
                detail.extend([": ", reason.as_str()]);
            }
            return Err(Invalid::new("solution", detail).into());
        }

        let Some(file) = output.whole_file(Answers::FILE) else {
            let reason = output
                .files
                .first()
                .and_then(|file| file.not_stored.as_deref());
            return Err(not_tried(reason.unwrap_or("its node has reported none")));
        };
        match Answers::from_file(&self.inner.files.read(&file).await?) {
            Some(answers) if answers.0.len() == indices.len() => Ok(answers),
            _ => Err(not_tried("their file is incomplete")),
        }
    }
}
