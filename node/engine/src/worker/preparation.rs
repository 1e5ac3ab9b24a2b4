//! Steps from a submission to a task: its problem, its languages, and whether this node can run them.
//!
//! A cancellation only cuts a step short. The judge still gets the task, and reports it as
//! cancelled.

use quorun_judge::{Task, Work};
use quorun_languages::features::Feature;
use quorun_model::language::needed;
use quorun_model::{JobSpec, Language};
use quorun_sandbox::JobFiles;
use tokio_util::sync::CancellationToken;

use super::image::ImageSearch;
use super::{Assignment, Inner, NotRun, Report};
use crate::files;
use crate::submission::Need;

/// A submission that has the tests of its problem, so that its kind is known.
pub(super) struct ResolvedJob {
    pub work: Work,
    pub spec: JobSpec,
    pub language: Language,
}

/// Returns the name under which nodes offer the job's version of its language.
pub(super) fn language_needs(spec: &JobSpec) -> String {
    let version = spec.definition.as_ref().map(|pinned| pinned.version);
    needed(spec.provider(), version).into_owned()
}

impl Inner {
    /// Adds to a submission what is stored outside the ledger.
    pub(super) async fn resolve_spec(
        &self,
        spec: &mut JobSpec,
        cancel: &CancellationToken,
    ) -> Result<(), Report> {
        let failure = match spec.session {
            Some(_) => "the request cannot be read",
            None => "the problem cannot be read",
        };

        let completion = self.judge.load_stored_parts(spec);
        match cancel.run_until_cancelled(completion).await {
            None | Some(Ok(())) => Ok(()),
            Some(Err(error @ files::Error::NotFound(_))) => {
                Err(Report::internal_error(format!("{failure}: {error}")))
            }
            Some(Err(error)) => Err(NotRun::reading(failure, &error).into()),
        }
    }

    /// Returns the language of a job.
    pub(super) fn find_language(&self, spec: &JobSpec) -> Result<Language, Report> {
        self.registry.of_job(spec).ok_or_else(|| {
            let node = self.node;
            let name = spec.provider();
            Report::internal_error(format!("node {node} does not know the language {name}"))
        })
    }

    /// Makes the task of a job whose own image is chosen, and ends the wait for images. Gives the job
    /// back if this node cannot run one of its programs.
    pub(super) async fn prepare_task(
        &self,
        assignment: &Assignment,
        job: ResolvedJob,
        search: &mut ImageSearch<'_>,
    ) -> Result<Task, Report> {
        let ResolvedJob {
            work,
            spec,
            language,
        } = job;

        // The node was chosen for the language of the judged program. Another one may know all.
        let checker = spec.checker.program().map(|program| &program.language);
        let checker = self.find_judge_language(search, "checker", checker).await;
        let grader = spec.grader.as_ref().map(|program| &program.language);
        let grader = self.find_judge_language(search, "grader", grader).await;
        let solution = spec.solution.as_ref().map(|program| &program.language);
        let solution = self.find_judge_language(search, "solution", solution).await;
        let checker = checker.map_err(Report::Release)?;
        let grader = grader.map_err(Report::Release)?;
        let solution = solution.map_err(Report::Release)?;

        let obstacle = Box::pin(self.find_obstacle(&spec, &language));
        if let Some(Some(reason)) = assignment.cancel.run_until_cancelled(obstacle).await {
            return Err(Report::Release(reason));
        }
        search.end_wait().await;

        let (job, attempt) = assignment.attempt;
        Ok(Task {
            job,
            attempt,
            work,
            language,
            spec,
            checker,
            grader: grader.map(Box::new),
            solution: solution.map(Box::new),
            files: JobFiles::default(),
            network: None,
        })
    }

    /// Returns why this node cannot run the program of a job.
    async fn find_obstacle(&self, spec: &JobSpec, language: &Language) -> Option<String> {
        let node = self.node;
        let name = spec.provider();
        let needs = language_needs(spec);

        if let Some(need) = Need::of_job(spec).filter(|need| !self.images.gives(need.capability)) {
            return Some(need.explain(&format!("node {node} is native")));
        }
        if let Some(reason) = self.images.toolchain_failure(&needs).await {
            return Some(format!("{name} cannot run on node {node}: {reason}"));
        }

        // Where no node has the feature, the job runs, and ends with the cause and the remedy.
        if let Some(feature) = self.withdrawn_feature(spec, language) {
            return Some(format!("{name} lacks the feature {feature} on node {node}"));
        }

        // The language may have been changed or removed since, and its image with it.
        if spec.definition.is_some() && !self.images.has(&needs) {
            let reason = self.images.is_missing(language).await?;
            return Some(format!(
                "what the language {name} was when the job was accepted cannot run on node {node}: {reason}"
            ));
        }
        None
    }

    /// Returns the feature of a job if this node has withdrawn it, and another one for the job has not.
    fn withdrawn_feature(&self, spec: &JobSpec, language: &Language) -> Option<Feature> {
        // An environment can add the feature, and requirements can exclude the other node.
        if spec.environment.is_some() || !spec.requires.is_empty() {
            return None;
        }
        let feature = Feature::of_job(language, &spec.checker, &spec.files)?;
        let needs = language_needs(spec);
        let now = self.registry.current();
        let is_withdrawn = now.lacking(&needs, feature).any(|node| node == self.node);
        (is_withdrawn && now.runners_with(&needs, feature).next().is_some()).then_some(feature)
    }

    /// Returns the language of a checker, grader or solution, or why it cannot run on this node.
    async fn find_judge_language(
        &self,
        search: &mut ImageSearch<'_>,
        role: &str,
        name: Option<&String>,
    ) -> Result<Option<Language>, String> {
        let Some(name) = name else {
            return Ok(None);
        };

        let node = self.node;
        let known = self.registry.current();
        let known = known
            .find(name)
            .ok_or_else(|| format!("node {node} does not know the {role}'s language {name}"))?;
        let mut language = known.language.clone();
        Box::pin(search.locate_image(&mut language, |_, _| false)).await;

        let needs = known.needs();
        let obstacle = Box::pin(async {
            match self.images.toolchain_failure(&needs).await {
                None if !self.images.has(&needs) => self.images.is_missing(&language).await,
                failure => failure,
            }
        });
        if let Some(Some(reason)) = search.cancel.run_until_cancelled(obstacle).await {
            return Err(format!(
                "the {role}'s language {name} cannot run on node {node}: {reason}"
            ));
        }
        Ok(Some(language))
    }
}
