//! The steps by which a problem is stored: the check of its fields, its validation, and its record.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorun_ledger::{KNOWN_TO_ALL, Manifest, Problem, ProblemContent};
use quorun_model::job::Yardstick;

use super::draft::{EditedCases, ProblemDraft};
use super::error::{Error, Invalid};
use super::evidence::{
    check_keeps_yardstick, check_measured, check_solution_is_secret, keep_hidden,
};
use super::job::check_labels;
use super::service::Submissions;
use super::starter_validation::Starter;
use super::validation::{Validation, ValidationPlan};
use super::yardstick;
use crate::caller::Principal;
use crate::jobs::SubmissionPermit;
use crate::jobs::rules::wait_for_rules;
use crate::problems::Base;

/// The relation of a draft to the stored problem, which decides whether it is tried.
pub enum Change {
    /// It replaces the problem or has a new solution, and is always tried.
    Whole,
    /// It edits this problem, and is tried if what judges or the starter has changed.
    Settings(Arc<Manifest>),
    /// It edits only what people read of this problem. The rest stays as it is stored, because
    /// today's validation can give other defaults, which would outdate all results.
    Texts(Arc<Manifest>),
}

/// A valid problem that is not stored yet.
pub struct CheckedProblem {
    base: Base,
    content: ProblemContent,
    manifest: Arc<Manifest>,
    validation: ValidationPlan,
    /// True if the solution must first fill in expected values. That takes another job.
    is_unfilled: bool,
    /// False if an edit leaves the unit tests as they are stored, which can be without a yardstick.
    has_new_unit_tests: bool,
    warnings: Vec<String>,
}

impl CheckedProblem {
    /// Returns the number of jobs that its validation takes.
    #[must_use]
    pub const fn validations(&self) -> usize {
        self.validation.specs.len()
            + self.validation.starters.len()
            + self.validation.of_checker.is_some() as usize
            + self.validation.in_shared_process.is_some() as usize
            + self.is_unfilled as usize
    }
}

/// A problem that was just stored.
pub struct StoredProblem {
    /// Its record.
    pub problem: Problem,
    /// False if the owner had a problem with this name.
    pub is_new: bool,
    /// How its submissions are judged.
    pub manifest: Arc<Manifest>,
    /// Its validation, if it has had one.
    pub validation: Option<Validation>,
    /// Its fields that have no effect, and what its validation could not show.
    pub warnings: Vec<String>,
}

impl Submissions {
    /// Validates a problem, and stores its manifest as a file.
    ///
    /// # Errors
    /// Returns an error if the draft is invalid, or the manifest cannot be stored.
    pub fn check_problem<'a>(
        &'a self,
        caller: &'a Principal,
        name: &'a str,
        mut draft: ProblemDraft,
        change: Change,
        base: Base,
    ) -> BoxFuture<'a, Result<CheckedProblem, Error>> {
        Box::pin(async move {
            let shared_with = draft.shared_with.clone();
            if !shared_with.is_empty() && caller.owner().is_none() {
                return Err(Invalid::new("shared_with", "shared_with needs a cluster with tokens; without authentication, every client can already use all problems").into());
            }
            check_labels("labels", &draft.labels)?;
            let labels = draft.labels.iter().cloned().collect();
            // Clients send an empty title for none.
            draft.title.take_if(|title| title.is_empty());
            let title = draft.title.clone();
            let solution = draft.solution.clone();
            let fills = draft.fill_expected;
            let edited = draft.edited_cases.take();
            let starter_may_pass = draft.starter_may_pass;
            self.store_large_cases(caller, &mut draft.judging).await?;
            // Its checker also runs in the jobs of others.
            draft.requires.extend_from_slice(caller.requires());
            let warnings = self.rules().warn_of_languages(&draft);
            let mut manifest = self.rules().problem(draft)?;
            // An older node could not read the manifest, or would ignore a part of it.
            wait_for_rules(
                &self.inner.consensus,
                manifest.needed_rules().max(KNOWN_TO_ALL),
            )
            .await?;
            self.find_files(caller, manifest.stored_files_mut()).await?;
            self.check_stored_cases(&manifest.judging).await?;
            if let Some(EditedCases { stored, unmarked }) = edited {
                keep_hidden(
                    &mut manifest.judging.tests,
                    &stored.judging.tests,
                    &unmarked,
                );
            }
            self.pin_environment(caller, &mut manifest.judging).await?;
            if let Some(environment) = &mut manifest.judging.environment {
                // Each submission gets the build that is current then.
                environment.build = None;
            }

            if solution.is_none() {
                self.keep_yardstick(caller, name, &mut manifest).await?;
                if let Change::Settings(stored) = &change {
                    check_keeps_yardstick(&stored.judging.checker, &manifest.judging.checker)?;
                }
            }

            if let Change::Texts(stored) = &change {
                manifest = Manifest {
                    statement: manifest.statement,
                    statement_format: manifest.statement_format,
                    pictures: manifest.pictures,
                    starter: manifest.starter,
                    ..Manifest::clone(stored)
                };
            }
            let is_unfilled = fills && !manifest.judging.unanswered().is_empty();
            let needs_validation = match &change {
                Change::Whole => true,
                Change::Settings(stored) => {
                    is_unfilled
                        || stored.judging_hash() != manifest.judging_hash()
                        || stored.starter != manifest.starter
                }
                Change::Texts(stored) => stored.starter != manifest.starter,
            };

            let manifest = Arc::new(manifest);
            let problems = &self.inner.problems;
            let content = problems
                .upload(caller.owner_name(), title, labels, shared_with, &manifest)
                .await?;
            let mut validation = ValidationPlan::default();
            if needs_validation {
                validation = self
                    .validation_jobs(caller, &content, Arc::clone(&manifest), solution)
                    .await?;
            }
            if let Some(solution) = validation.specs.get(1) {
                check_solution_is_secret(&solution.files, &manifest, starter_may_pass)?;
            }
            if starter_may_pass {
                validation
                    .starters
                    .retain(|(origin, _)| *origin != Starter::Own);
            }
            let has_new_unit_tests = match &change {
                Change::Whole => true,
                Change::Settings(stored) | Change::Texts(stored) => {
                    stored.judging.checker != manifest.judging.checker
                }
            };
            Ok(CheckedProblem {
                has_new_unit_tests,
                base,
                content,
                manifest,
                validation,
                is_unfilled,
                warnings,
            })
        })
    }

    /// Gives a problem the yardstick from the validation of its stored version, if its tests are unchanged.
    async fn keep_yardstick(
        &self,
        caller: &Principal,
        name: &str,
        manifest: &mut Manifest,
    ) -> Result<(), Error> {
        let Some(tests) = manifest.judging.checker.unit_tests() else {
            return Ok(());
        };
        let problems = &self.inner.problems;
        let stored = match problems.get(caller.owner_name(), name).await {
            Err(crate::files::Error::NoProblem(_)) => return Ok(()),
            found => found?,
        };
        // A problem whose manifest is lost must remain replaceable.
        let Ok(stored) = problems.manifest(stored.content.manifest).await else {
            return Ok(());
        };

        let mut stored_tests = stored
            .judging
            .checker
            .unit_tests()
            .cloned()
            .unwrap_or_default();
        if let Some(proven) = stored_tests.yardstick.take().filter(Yardstick::is_proven)
            && stored_tests == *tests
            && stored.included == manifest.included
            && stored.compile_args == manifest.compile_args
            && stored.judging.compile_args == manifest.judging.compile_args
            && stored.judging.environment == manifest.judging.environment
        {
            yardstick::install(&mut manifest.judging, &proven);
        }
        Ok(())
    }

    /// Tries a problem and stores it, or replaces the caller's problem with this name. Each job of
    /// its [validation](CheckedProblem::validations) needs a permit.
    ///
    /// # Errors
    /// Returns an error if the validation fails, and the errors of [`Problems::store`](crate::problems::Problems::store).
    pub fn store_problem<'a>(
        &'a self,
        caller: &'a Principal,
        name: &'a str,
        mut checked: CheckedProblem,
        mut permits: Vec<SubmissionPermit>,
    ) -> BoxFuture<'a, Result<StoredProblem, Error>> {
        Box::pin(async move {
            let mut manifest = checked.manifest;
            if checked.is_unfilled
                && let Some(solution) = checked.validation.specs.last()
            {
                let Some(permit) = permits.pop() else {
                    return Err(Error::NotTried(
                        "the queue has no room for its jobs".to_owned(),
                    ));
                };
                let manifest = Arc::make_mut(&mut manifest);
                Box::pin(self.fill_expected(
                    caller,
                    &mut manifest.judging,
                    solution.clone(),
                    permit,
                ))
                .await?;
                // The validation then also shows whether the solution agrees with itself.
                for spec in &mut checked.validation.specs {
                    spec.tests = manifest.tests_in(&spec.language).into_owned();
                }
            }

            let mut warnings = checked.warnings;
            warnings.extend(self.rules().warn_of_settings(&manifest));
            let starters = std::mem::take(&mut checked.validation.starters);
            let starter_permits = permits.split_off(permits.len().saturating_sub(starters.len()));
            let may_mark_cases = checked.validation.in_shared_process.is_some();
            let judging = &mut Arc::make_mut(&mut manifest).judging;
            let (validation, measured) = self
                .try_problem(checked.validation, permits, judging, &mut warnings)
                .await?;
            if let Some(measured) = &measured {
                yardstick::install(&mut Arc::make_mut(&mut manifest).judging, measured);
            }
            if checked.has_new_unit_tests
                && let Some(tests) = manifest.judging.checker.unit_tests()
            {
                check_measured(tests, validation.is_some_and(|own| own.solution.is_some()))?;
            }
            Box::pin(self.try_starters(starters, starter_permits, &manifest)).await?;

            if checked.is_unfilled || measured.is_some() || may_mark_cases {
                let rules = manifest.needed_rules().max(KNOWN_TO_ALL);
                wait_for_rules(&self.inner.consensus, rules).await?;
                let ProblemContent {
                    title,
                    labels,
                    shared_with,
                    ..
                } = checked.content;
                let problems = &self.inner.problems;
                checked.content = problems
                    .upload(caller.owner_name(), title, labels, shared_with, &manifest)
                    .await?;
            }

            let stored =
                self.inner
                    .problems
                    .store(caller.owner_name(), name, checked.content, checked.base);
            let (problem, is_new) = stored.await?;
            Ok(StoredProblem {
                problem,
                is_new,
                manifest,
                validation,
                warnings,
            })
        })
    }
}
