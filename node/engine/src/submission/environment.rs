//! The `environment` of a job or a problem.

use std::sync::Arc;

use quorun_ledger::Manifest;
use quorun_model::job::JobEnvironment;
use quorun_model::{JobProblem, JobSpec};
use quorun_sandbox::own_images;

use super::error::{Error, Invalid, InvalidKind};
use super::rules::not_printable;
use super::service::Submissions;
use crate::caller::Principal;
use crate::environments::Lookup;
use crate::files;

const FIELD: &str = "environment";
/// Maximum length of a name with its owner and its tag, in bytes.
const MAX_REFERENCE: usize = 384;
/// Language that has the image of environments which name none.
const STANDARD_LANGUAGE: &str = "python";

/// Validates the name of an environment.
pub(super) fn named(name: String) -> Result<Box<JobEnvironment>, Invalid> {
    if name.is_empty() || name.len() > MAX_REFERENCE || name.contains(char::is_control) {
        let detail = format!(
            "{FIELD} should be NAME or NAME:TAG, with 1 to {MAX_REFERENCE} bytes and no control characters"
        );
        return Err(not_printable(FIELD, detail, &name, MAX_REFERENCE));
    }
    Ok(JobEnvironment::named(name))
}

/// Returns the environment of a job. A submission to a problem has that of the problem.
pub(super) fn of_job(
    asked: Option<String>,
    problem: Option<&(JobProblem, Arc<Manifest>)>,
) -> Result<Option<Box<JobEnvironment>>, Invalid> {
    match (asked, problem) {
        (Some(_), Some(_)) => Err(Invalid::new(
            FIELD,
            "environment cannot be combined with problem; set the environment of the problem instead",
        )),
        (Some(name), None) => named(name).map(Some),
        (None, Some((_, manifest))) => Ok(manifest.judging.environment.clone()),
        (None, None) => Ok(None),
    }
}

impl Submissions {
    /// Gives a job the current build of its environment, unless it has a build or no environment.
    pub(super) async fn pin_environment(
        &self,
        caller: &Principal,
        spec: &mut JobSpec,
    ) -> Result<(), Error> {
        let Some(reference) = spec
            .environment
            .as_deref_mut()
            .filter(|own| own.build.is_none())
        else {
            return Ok(());
        };
        // The lookup of a problem has brought this node up to date already.
        if spec.problem.is_none() {
            self.inner.jobs.linearize().await?;
        }

        match self.find_build(caller, reference).await? {
            Lookup::Found(found) => {
                *reference = found;
                Ok(())
            }
            Lookup::Missing(why) => {
                let name = reference.name.clone();
                let whose = if reference.owner.is_some() {
                    "the problem's"
                } else {
                    "the"
                };
                let detail = format!("{whose} environment {name:?} does not exist{why}");
                let kind = InvalidKind::UnknownEnvironment { name };
                Err(Invalid::of_kind(kind, FIELD, detail).into())
            }
        }
    }

    /// Returns a reference with its current build, for a rejudging. If the environment has been
    /// removed, the result has no build, and its job fails with that cause.
    pub(crate) async fn renew_environment(
        &self,
        reference: JobEnvironment,
    ) -> Result<Box<JobEnvironment>, files::Error> {
        Ok(Box::new(
            match self.find_build(&Principal::ANYBODY, &reference).await? {
                Lookup::Found(found) => found,
                Lookup::Missing(_) => JobEnvironment {
                    build: None,
                    ..reference
                },
            },
        ))
    }

    async fn find_build(
        &self,
        caller: &Principal,
        reference: &JobEnvironment,
    ) -> Result<Lookup, files::Error> {
        let image = match self.inner.languages.current().find(STANDARD_LANGUAGE) {
            Some(known) => known.language.image.clone(),
            None => own_images::standard(),
        };
        Box::pin(self.builds.find(caller, reference, &image)).await
    }
}
