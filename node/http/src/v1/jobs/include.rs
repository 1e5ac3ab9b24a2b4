//! `?include=`: optional parts of a job in a response.

use axum::extract::FromRef;
use quorun_api::job::Job;
use quorun_engine::jobs::{Details, Jobs};
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::problems::Problems;
use quorun_model as model;
use serde_json::json;

use crate::app::App;
use crate::error::{ApiError, ErrorType};
use crate::render;
use crate::render::resubmission;
use crate::render::results::ViewOptions;
use crate::render::values::Encoding;
use crate::request::Requester;
use crate::request::query::Parameters;

/// Maximum stored size of the jobs that one response shows whole, in bytes. The first job may
/// exceed it.
const WHOLE_BYTES: u64 = 16 << 20;

/// Requested parts of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Include {
    /// Program.
    source: bool,
    /// All test cases, as submitted.
    tests: bool,
    /// Output of the program. A response about a single job always has it.
    output: bool,
    /// Request that submitted the job.
    submission: bool,
}

impl Include {
    /// Parses the `include` parameter.
    pub fn read(parameters: &Parameters) -> Result<Self, ApiError> {
        let should = "source, tests, output or submission, or a comma-separated list of them";
        let parts = parameters.set("include", should, |word| {
            ["source", "tests", "output", "submission"]
                .into_iter()
                .find(|part| *part == word)
        })?;
        Ok(Self {
            source: parts.contains("source"),
            tests: parts.contains("tests"),
            output: parts.contains("output"),
            submission: parts.contains("submission"),
        })
    }

    /// Rejects the submission for an end user. The owner may have sent it, with hidden tests or
    /// secret variables.
    pub fn allowed_for(self, requester: &Requester) -> Result<Self, ApiError> {
        if self.submission && requester.caller.is_end_user() {
            let detail =
                "include=submission is not allowed with a temporary token; use include=source";
            return Err(ApiError::new(ErrorType::NotAllowed, detail).with("field", "include"));
        }
        Ok(self)
    }

    fn is_anything(self) -> bool {
        self != Self::default()
    }
}

/// State of the handlers that return jobs with optional parts.
#[derive(Clone)]
pub struct JobRenderer {
    jobs: Jobs,
    languages: LanguageRegistry,
    problems: Problems,
}

impl FromRef<App> for JobRenderer {
    fn from_ref(app: &App) -> Self {
        Self {
            jobs: app.jobs.clone(),
            languages: app.languages.clone(),
            problems: app.problems.clone(),
        }
    }
}

impl JobRenderer {
    /// Returns a single job with the requested parts.
    pub async fn one(
        &self,
        requester: &Requester,
        details: &Details,
        encoding: Encoding,
        include: Include,
    ) -> Result<Job, ApiError> {
        let mut options = ViewOptions {
            encoding,
            ..ViewOptions::default()
        };
        let mut submission = None;
        if include.source || include.tests || include.submission {
            let mut spec = self.jobs.submitted(details.job.id).await?;
            submission = include
                .submission
                .then(|| json!(resubmission::request(&spec)));
            if let Some(source) = spec.run.as_ref().and_then(|run| run.source()) {
                let name = "run".to_owned();
                let file = model::SourceFile {
                    name: name.clone(),
                    content: source.clone(),
                    executable: false,
                };
                options.program = include
                    .source
                    .then(|| (vec![file], name.clone(), Some(name)));
            } else if include.source {
                let language = self.languages.of_job(&spec);
                let language = language.map(|language| language.source);
                options.program = Some((spec.files.clone(), spec.entrypoint.clone(), language));
            }
            if include.tests {
                self.problems.complete(&mut spec).await?;
                options.cases = Some(spec.tests);
                options.reveals = requester
                    .principal()
                    .sees_hidden(details.job.owner_of_tests());
            }
        }
        let mut job = render::job::details_as(details, options);
        job.submission = submission;
        // The owner's URL may contain a secret.
        if requester.caller.is_end_user() {
            job.callback = None;
        }
        Ok(job)
    }

    /// Returns jobs as in lists, or whole jobs if any parts were requested.
    ///
    /// A job comes as a summary marked `left_out` if it does not fit into the response, or if it has
    /// expired since it was found.
    pub async fn many(
        &self,
        requester: &Requester,
        include: Include,
        jobs: &[model::Job],
    ) -> Result<Vec<Job>, ApiError> {
        if !include.is_anything() {
            return Ok(jobs.iter().map(render::job::summary).collect());
        }
        let mut held = 0;
        let whole = jobs.iter().enumerate().take_while(|(n, job)| {
            held += job.weight;
            *n == 0 || held <= WHOLE_BYTES
        });
        let whole = whole.count();
        let bytes = jobs[..whole].iter().map(|job| job.weight).sum();
        let _held = requester.acquire_response(bytes)?;
        let mut rendered = Vec::with_capacity(jobs.len());
        for job in &jobs[..whole] {
            let one = match self.jobs.local(job.id).await? {
                Some(details) => self
                    .one(requester, &details, Encoding::Text, include)
                    .await
                    .ok(),
                None => None,
            };
            rendered.push(one.unwrap_or_else(|| left_out(job)));
        }
        rendered.extend(jobs[whole..].iter().map(left_out));
        Ok(rendered)
    }
}

/// Returns the summary of a job whose requested parts are left out.
pub fn left_out(job: &model::Job) -> Job {
    Job {
        left_out: true,
        ..render::job::summary(job)
    }
}
