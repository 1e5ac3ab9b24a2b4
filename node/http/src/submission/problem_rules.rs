//! Validation of problems, and of submissions that name one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorun_api::bounded::{BoundedMap, BoundedVec};
use quorun_api::problems::ProblemRequest;
use quorun_api::submission::{FileRequest, JobRequest, LimitsRequest};
use quorun_engine::files;
use quorun_engine::limits::LEAST;
use quorun_ledger::{JobProblem, JobSpec, Limits, Manifest, ProblemLimits};

use super::judging::{Judging, JudgingRequest};
use super::rules::{NamedProblems, Rules, not_printable};
use super::source_files::data_files;
use super::{inherited, requirements};
use crate::access::Caller;
use crate::app::App;
use crate::error::{ApiError, ErrorType, quoted};
use crate::v1::problems::content::DEFAULT;

/// Language of submissions that are answers.
const ANSWERS: &str = "text";
/// Maximum factor of the time for a language.
const MAX_FACTOR: f64 = 100.0;
/// Maximum length of a title, in bytes.
const MAX_TITLE: usize = 256;

/// Looks up problems of the caller's owner. Unknown names are missing in the result.
pub async fn find(
    app: &App,
    caller: &Caller,
    names: BTreeSet<String>,
) -> Result<NamedProblems, ApiError> {
    let mut found = BTreeMap::new();
    for name in names {
        match inherited::own_problem(app, caller, &name).await {
            Ok(problem) => {
                let manifest = app.problems.manifest(problem.content.manifest).await?;
                found.insert(name, (problem, manifest));
            }
            Err(files::Error::NoProblem(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(found)
}

impl Rules<'_> {
    /// Validates a problem. The sizes of stored files are not known yet.
    pub fn problem(&self, request: ProblemRequest) -> Result<Manifest, ApiError> {
        if let Some(title) = &request.title
            && (title.is_empty() || title.len() > MAX_TITLE || title.contains(char::is_control))
        {
            let detail =
                format!("title should have 1 to {MAX_TITLE} bytes and no control characters");
            return Err(not_printable("title", detail, title, MAX_TITLE));
        }
        let ceilings = &self.ceilings.limits;
        let runs = request.tests.0.len();
        // The limits follow from the language of each submission. These only bound those of tests.
        let limits = self.limits(&request.limits, ceilings, runs)?;
        let judging = JudgingRequest {
            tests: Some(request.tests),
            checker: request.checker,
            interactor: request.interactor,
            groups: request.groups,
            passes: request.passes,
            parallel: request.parallel,
            stop_on_failure: request.stop_on_failure,
        };
        let Judging {
            tests,
            checker,
            groups,
            passes,
            parallel,
        } = self.judging(judging, &[], &limits)?;
        // Each submission is checked with its own limits. This rejects what none of them could meet.
        let least = request.limits.wall_ms.or(request.limits.cpu_ms);
        let least = Limits {
            wall_ms: least.unwrap_or(LEAST.wall_ms),
            ..limits
        };
        self.check_wall(&tests, &checker, &least, passes)?;
        let name = |name: &str| match self.languages.find(name) {
            Some(known) => known.language.name.clone(),
            // The cluster may get it later.
            None => name.to_owned(),
        };
        let BoundedMap(factors) = request.time_factors;
        let mut time_factors = BTreeMap::new();
        for (language, factor) in factors {
            let field = format!("time_factors.{language}");
            time_factors.insert(name(&language), thousandths(&field, factor)?);
        }
        let BoundedMap(included) = request.included;
        let mut added = BTreeMap::new();
        for (language, files) in included {
            let files = data_files(&format!("included.{language}"), files)?;
            let key = if language == DEFAULT {
                String::new()
            } else {
                name(&language)
            };
            added.insert(key, files);
        }
        let asked = request.limits;
        Ok(Manifest {
            judging: JobSpec {
                tests,
                checker,
                groups,
                passes,
                parallel,
                stop_on_failure: request.stop_on_failure,
                requires: requirements::parse(&request.requires)?
                    .into_iter()
                    .collect(),
                ..JobSpec::default()
            },
            limits: ProblemLimits {
                cpu_ms: asked.cpu_ms,
                wall_ms: asked.wall_ms,
                memory_kb: asked.memory_kb,
                output_kb: asked.output_kb,
                source_kb: request.source_kb,
                time_factors,
            },
            included: added,
            languages: request
                .languages
                .0
                .iter()
                .map(|language| name(language))
                .collect(),
            answers: request.answers,
        })
    }

    /// Applies the problem that a submission names, if it names one. Returns the reference of the job.
    pub fn apply_problem(
        &self,
        request: &mut JobRequest,
    ) -> Result<Option<(JobProblem, Arc<Manifest>)>, ApiError> {
        let (field, name) = match (request.problem.take(), request.test_set.take()) {
            (None, None) => return Ok(None),
            (Some(name), None) => ("problem", name),
            (None, Some(name)) => ("test_set", name),
            (Some(_), Some(_)) => {
                let detail = "a problem has test cases: send problem or test_set, not both";
                return Err(ApiError::invalid("test_set", detail));
            }
        };
        for (other, there) in [
            ("tests", request.tests.is_some()),
            ("checker", request.checker.is_some()),
            ("interactor", request.interactor.is_some()),
            ("groups", request.groups.is_some()),
            ("passes", request.passes.is_some()),
            ("parallel", request.parallel.is_some()),
            ("stdin", request.stdin.is_some()),
            ("stdin_base64", request.stdin_base64.is_some()),
            ("stdin_sha256", request.stdin_sha256.is_some()),
            ("outputs", !request.outputs.0.is_empty()),
            ("interactive", request.interactive),
        ] {
            if there {
                let detail =
                    format!("{other} cannot be combined with {field}, which has the tests");
                return Err(ApiError::invalid(other, detail));
            }
        }
        let Some((problem, manifest)) = self.problems.get(&name) else {
            let detail = format!("there is no problem {}", quoted(&name));
            let unknown = ApiError::new(ErrorType::UnknownProblem, detail);
            return Err(unknown.with("field", field).with("problem", name));
        };
        let own_limits = request.limits != LimitsRequest::default();
        if field == "problem" {
            self.apply(request, manifest)?;
        }
        let problem = JobProblem {
            name,
            manifest: problem.content.manifest,
            tests_only: field == "test_set",
            own_limits,
        };
        Ok(Some((problem, Arc::clone(manifest))))
    }

    /// Returns the limits of a submission in this language that sets none, by a version of its problem.
    /// Returns `None` if the cluster has no such language, or does not permit the limits.
    pub fn limits_by_problem(&self, language: &str, manifest: &Manifest) -> Option<Limits> {
        let language = self.language(language).ok()?;
        let mut limits = LimitsRequest::default();
        self.add_limits(&mut limits, &manifest.limits, &language.name);
        let mut own = self.limits(&limits, &language.limits, 1).ok()?;
        if limits.wall_ms.is_none() {
            let judging = &manifest.judging;
            self.fit_wall(&judging.tests, &judging.checker, &mut own, judging.passes);
        }
        Some(own)
    }

    /// Adds the limits of a problem to those that a submission sets.
    fn add_limits(&self, limits: &mut LimitsRequest, own: &ProblemLimits, language: &str) {
        let factor = own.time_factors.get(language).copied().unwrap_or(1000);
        let most = &self.ceilings.limits;
        let time = |limit: Option<u64>, most: u64| {
            limit.map(|limit| (limit.saturating_mul(factor.into()) / 1000).clamp(1, most))
        };
        limits.cpu_ms = limits.cpu_ms.or(time(own.cpu_ms, most.cpu_ms));
        limits.wall_ms = limits.wall_ms.or(time(own.wall_ms, most.wall_ms));
        limits.memory_kb = limits.memory_kb.or(own.memory_kb);
        limits.output_kb = limits.output_kb.or(own.output_kb);
    }

    /// Applies the limits of a problem to a submission, unless it has its own.
    fn apply(&self, request: &mut JobRequest, manifest: &Manifest) -> Result<(), ApiError> {
        if manifest.answers && request.language == ANSWERS {
            print_answers(request)?;
        }
        let language = &self.language(&request.language)?.name;
        if !manifest.languages.is_empty() && !manifest.languages.contains(language) {
            let known = manifest.languages.join(", ");
            let detail = format!(
                "the problem may be solved in {known}, not in {}",
                quoted(language)
            );
            return Err(ApiError::invalid("language", detail).with("value", language.as_str()));
        }
        let requires = manifest.judging.requires.iter().cloned();
        request.requires.0.extend(requires);
        let own = &manifest.limits;
        self.add_limits(&mut request.limits, own, language);
        if let Some(source_kb) = own.source_kb {
            let files = request.files.iter().flat_map(|files| &files.0);
            let files = files.flat_map(|file| [&file.content, &file.content_base64]);
            let sources = files.chain([&request.source]).flatten();
            let size: usize = sources.map(String::len).sum();
            let limit = source_kb.saturating_mul(1024);
            if size as u64 > limit {
                let field = if request.files.is_some() {
                    "files"
                } else {
                    "source"
                };
                return Err(ApiError::too_large(field, limit).with("value", size));
            }
        }
        Ok(())
    }
}

/// Turns answers into a program that prints the one for the test case, whose name is its last
/// argument.
fn print_answers(request: &mut JobRequest) -> Result<(), ApiError> {
    const PROGRAM: &str = "print-answer.sh";
    let mut files = match (request.source.take(), request.files.take()) {
        (Some(answer), None) => {
            let name = "answer".to_owned();
            let content = Some(answer);
            vec![FileRequest {
                name,
                content,
                content_base64: None,
                sha256: None,
            }]
        }
        (None, Some(BoundedVec(files))) => files,
        (None, None) => return Err(ApiError::invalid("source", "source (or files) is missing")),
        (Some(_), Some(_)) => {
            return Err(ApiError::invalid(
                "source",
                "send source or files, not both",
            ));
        }
    };
    let script = match files.as_mut_slice() {
        [one] => {
            // Any name will do for a single answer.
            "answer".clone_into(&mut one.name);
            "cat answer\n"
        }
        _ => "cat -- \"${!#}\".*\n",
    };
    files.push(FileRequest {
        name: PROGRAM.to_owned(),
        content: Some(script.to_owned()),
        content_base64: None,
        sha256: None,
    });
    request.language = "bash".to_owned();
    request.files = Some(BoundedVec(files));
    request.entrypoint = Some(PROGRAM.to_owned());
    Ok(())
}

/// Converts a factor to thousandths.
fn thousandths(field: &str, factor: f64) -> Result<u32, ApiError> {
    if !(0.001..=MAX_FACTOR).contains(&factor) {
        let detail = format!("{field} is {factor}; it should be from 0.001 to {MAX_FACTOR}");
        let limit = if factor > MAX_FACTOR {
            MAX_FACTOR
        } else {
            0.001
        };
        return Err(ApiError::invalid(field, detail)
            .with("value", factor)
            .with("limit", limit));
    }
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "checked above"
    )]
    Ok((factor * 1000.0).round() as u32)
}

#[cfg(test)]
mod tests {
    use quorun_ledger::{FileHash, ProblemContent, StoredContent};
    use serde_json::{Value, json};

    use super::*;
    use crate::fuzz;

    /// Stores a problem and submits to it. Returns the wall-clock limits of program and checker.
    fn walls(cases: usize, mut problem: Value) -> Result<(u64, u64), ApiError> {
        let mut rules = fuzz::rules();
        problem["tests"] = vec![json!({}); cases].into();
        let manifest = rules.problem(serde_json::from_value(problem).unwrap())?;
        let checker = manifest.judging.checker.program();
        let checker_ms = checker.map_or(0, |program| program.limits.wall_ms);
        let hash: FileHash = "0".repeat(64).parse().unwrap();
        let content = ProblemContent {
            title: None,
            tests: 1,
            manifest: StoredContent { hash, size: 1 },
            files: Vec::new(),
        };
        let stored = quorun_ledger::Problem {
            version: 1,
            created_ms: 0,
            changed_ms: 0,
            content,
        };
        let rejudged = rules.limits_by_problem("python", &manifest);
        rules
            .problems
            .insert("p".to_owned(), (stored, Arc::new(manifest)));
        let job = json!({ "problem": "p", "language": "python", "source": "1" });
        let job = rules.check(serde_json::from_value(job).unwrap()).unwrap();
        assert_eq!(rejudged, Some(job.limits));
        Ok((job.limits.wall_ms, checker_ms))
    }

    #[test]
    fn many_cases_share_wall_clock_time() {
        let limits = json!({ "cpu_ms": 1000 });
        let plain = json!({ "limits": limits });
        assert_eq!(walls(61, plain.clone()).unwrap(), (5000, 0));
        assert_eq!(walls(1000, plain).unwrap(), (3600, 0));
        assert_eq!(walls(1000, json!({})).unwrap(), (3600, 0));
        let judge = json!({ "language": "python", "source": "1", "limits": { "cpu_ms": 20_000 } });
        let interactive = json!({ "limits": limits, "interactor": judge });
        assert_eq!(walls(10, interactive.clone()).unwrap(), (5000, 50_000));
        assert_eq!(walls(100, interactive.clone()).unwrap(), (5000, 18_000));
        assert_eq!(walls(1000, interactive).unwrap(), (1800, 1800));
    }

    #[test]
    fn problem_that_takes_too_long_is_rejected() {
        for limits in [json!({ "cpu_ms": 4000 }), json!({ "wall_ms": 4000 })] {
            let error = walls(1000, json!({ "limits": limits })).unwrap_err();
            assert!(error.detail().contains("may take 4000000 ms"), "{error:?}");
        }
    }
}
