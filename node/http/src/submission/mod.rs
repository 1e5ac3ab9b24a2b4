//! Validation of submissions: fills in defaults and turns a request into a job.

pub(crate) mod checker;
pub(crate) mod content;
pub(crate) mod groups;
pub mod guest;
pub mod inherited;
pub(crate) mod interactive;
#[cfg(test)]
pub(crate) mod invalid_submissions;
pub(crate) mod judging;
pub(crate) mod limits;
pub(crate) mod network;
pub(crate) mod problem_rules;
pub(crate) mod requirements;
pub mod rules;
pub mod sample;
pub(crate) mod source_files;

use std::collections::BTreeMap;

use quorun_api::bounded::{BoundedMap, BoundedVec};
use quorun_api::submission::{CommandsRequest, JobRequest, MAX_ARGS};
use quorun_engine::limits::MIN_RETENTION;
use quorun_engine::{callbacks, language_registry};
use quorun_ledger::{Commands, JobSpec, Priority};

use crate::error::ApiError;
use crate::v1::jobs::callback;
use judging::{Judging, JudgingRequest};
use rules::{Rules, STDIN_SETTING, not_printable, word};

/// Number of attempts before a job ends with `internal_error`.
const MAX_ATTEMPTS: u32 = 3;
/// Maximum lengths of parts of a submission, in bytes.
pub const MAX_LABEL: usize = 128;
pub const MAX_ISOLATION_KEY: usize = 128;
/// Maximum retention time that a submission may request for its finished job, in seconds: 30 days.
const MAX_RETENTION_S: u64 = 30 * 24 * 60 * 60;

impl Rules<'_> {
    /// Validates a request and turns it into a job.
    pub fn check(&self, mut request: JobRequest) -> Result<JobSpec, ApiError> {
        let named = self.apply_problem(&mut request)?;
        let known = self.known(&request.language)?;
        let language = &known.language;
        let (files, entrypoint) =
            self.program(request.source, request.files, request.entrypoint, language)?;
        let stdin = content::content(
            "stdin",
            request.stdin,
            request.stdin_base64,
            ("stdin_sha256", request.stdin_sha256),
        )?;
        if request.tests.is_some() && stdin.is_some() {
            return Err(ApiError::invalid(
                "stdin",
                "stdin: a job with tests has none of its own; each of the tests has one",
            ));
        }
        let stdin = stdin.unwrap_or_default();
        if request.interactive && stdin.stored().is_some() {
            return Err(ApiError::invalid(
                "stdin_sha256",
                "stdin_sha256: an interactive job begins with stdin; a stored file is only for others",
            ));
        }
        let size = stdin.inline().len();
        if size > self.ceilings.stdin_bytes {
            return Err(
                ApiError::too_large("stdin", self.ceilings.stdin_bytes as u64)
                    .with("value", size)
                    .set_by(STDIN_SETTING),
            );
        }
        let (BoundedVec(args), BoundedMap(env), BoundedVec(labels)) =
            (request.args, request.env, request.labels);
        for (n, arg) in args.iter().enumerate() {
            word(&format!("args[{n}]"), arg)?;
        }
        let BoundedVec(compile_args) = request.compile_args;
        let is_problem = named.as_ref().is_some_and(|(named, _)| !named.tests_only);
        let commands = self.commands(request.commands, is_problem)?;
        let compiles = commands
            .as_ref()
            .map_or(&language.compile, |own| &own.compile);
        if !compile_args.is_empty() && compiles.is_none() {
            return Err(ApiError::invalid(
                "compile_args",
                format!(
                    "compile_args: {} is not compiled; its programs take args",
                    language.name
                ),
            )
            .with("value", compile_args.len())
            .with("limit", 0));
        }
        for (n, arg) in compile_args.iter().enumerate() {
            word(&format!("compile_args[{n}]"), arg)?;
        }
        variables(&env)?;
        for (n, label) in labels.iter().enumerate() {
            if label.is_empty() || label.len() > MAX_LABEL || label.contains(char::is_control) {
                let field = format!("labels[{n}]");
                let detail =
                    format!("a label has 1 to {MAX_LABEL} bytes and no control characters");
                return Err(not_printable(&field, detail, label, MAX_LABEL));
            }
        }
        if let Some(key) = &request.isolation_key {
            isolation_key(key)?;
        }
        let retention_s = request.retention_s.unwrap_or(self.retention.as_secs());
        let longest = self.longest_retention_s();
        if retention_s > longest {
            return Err(ApiError::over_limit("retention_s", retention_s, longest));
        }
        let runs = request
            .tests
            .as_ref()
            .map_or(1, |BoundedVec(tests)| tests.len());
        let mut limits = self.limits(&request.limits, &language.limits, runs)?;
        let BoundedVec(outputs) = request.outputs;
        let judging = JudgingRequest {
            tests: request.tests,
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
        } = self.judging(judging, &outputs, &limits)?;
        let callback = request
            .callback
            .map(|callback| callback::check(callback, self.private_callbacks))
            .transpose()?;
        let mut retention_ms = retention_s.max(MIN_RETENTION.as_secs()) * 1000;
        if callback.is_some() {
            // The receiver of the callback may fetch the job, and the callback itself needs the job
            // until it is delivered.
            retention_ms = retention_ms.max(callbacks::KEPT.as_secs() * 1000);
        }
        let terminal = interactive::terminal(request.interactive, request.terminal.as_ref())?;
        interactive::check(request.interactive, &tests)?;
        let (cases, judged_by, repeats) =
            match named.as_ref().map(|(_, manifest)| &manifest.judging) {
                Some(judging) => (&judging.tests, &judging.checker, judging.passes),
                None => (&tests, &checker, passes),
            };
        if request.limits.wall_ms.is_none() {
            self.fit_wall(cases, judged_by, &mut limits, repeats);
        }
        self.check_wall(cases, judged_by, &limits, repeats)?;
        let requires = self.requirements(&request.requires, language, judged_by)?;
        let network = self.network(&request.network, language, is_problem)?;
        Ok(JobSpec {
            language: language.name.clone(),
            definition: language_registry::pinned(known),
            files,
            entrypoint,
            stdin,
            tests,
            stop_on_failure: request.stop_on_failure,
            checker,
            groups,
            passes,
            parallel,
            outputs,
            args,
            compile_args,
            env,
            limits,
            labels,
            isolation_key: request.isolation_key,
            owner: None, // whoever takes the submission in says whose it is
            retention_ms,
            max_attempts: if request.interactive {
                1 // what was said cannot be said again
            } else {
                MAX_ATTEMPTS
            },
            priority: priority(request.priority.as_deref())?,
            callback,
            interactive: request.interactive,
            terminal,
            problem: named.map(|(problem, _)| Box::new(problem)),
            fresh_interpreter: request.fresh_interpreter,
            requires,
            commands,
            rejudge: None,
            session: None,
            output_order: false,
            trace: None,
            network,
        })
    }

    /// Returns the maximum retention time of a finished job, in seconds.
    pub fn longest_retention_s(&self) -> u64 {
        MAX_RETENTION_S.max(self.retention.as_secs())
    }

    /// Validates the commands of a submission. A problem may permit only some languages, which other
    /// commands could get around.
    fn commands(
        &self,
        asked: Option<CommandsRequest>,
        has_problem: bool,
    ) -> Result<Option<Box<Commands>>, ApiError> {
        let Some(asked) = asked else { return Ok(None) };
        if has_problem {
            let detail = "commands: programs for a problem run with the commands of their language";
            return Err(ApiError::invalid("commands", detail));
        }
        let command = |field: &str, BoundedVec(words): BoundedVec<String, MAX_ARGS>| {
            if words.first().is_none_or(String::is_empty) {
                let detail = format!("{field} should begin with the name of a program");
                return Err(ApiError::invalid(field, detail));
            }
            for (n, text) in words.iter().enumerate() {
                word(&format!("{field}[{n}]"), text)?;
            }
            Ok(words)
        };
        let compile = asked
            .compile
            .map(|words| command("commands.compile", words));
        Ok(Some(Box::new(Commands {
            compile: compile.transpose()?,
            run: command("commands.run", asked.run)?,
        })))
    }
}

/// Validates an isolation key. Keys are compared byte by byte, so only ASCII is allowed: keys that
/// look the same are then the same.
fn isolation_key(key: &str) -> Result<(), ApiError> {
    let printable = key.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if printable && (1..=MAX_ISOLATION_KEY).contains(&key.len()) {
        return Ok(());
    }
    Err(ApiError::invalid(
        "isolation_key",
        format!(
            "isolation_key should be 1 to {MAX_ISOLATION_KEY} printable ASCII characters; leave it out for a job that may share its sandbox with other jobs without a key"
        ),
    )
    .with("value", key)
    .with("limit", MAX_ISOLATION_KEY))
}

/// Parses a priority, which is `normal` by default.
fn priority(word: Option<&str>) -> Result<Priority, ApiError> {
    let Some(word) = word else {
        return Ok(Priority::Normal);
    };
    Priority::named(&word.to_ascii_lowercase())
        .ok_or_else(|| ApiError::no_such("priority", word, "high, normal or low"))
}

/// Validates environment variables.
pub fn variables(env: &BTreeMap<String, String>) -> Result<(), ApiError> {
    for (name, value) in env {
        let field = format!("env.{name}");
        if name.is_empty() || name.contains('=') {
            let text = "the name of an environment variable is not empty and has no =";
            return Err(ApiError::invalid(&field, text).with("value", name.as_str()));
        }
        word(&field, name)?;
        word(&field, value)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;
    use proptest::prelude::*;
    use quorun_api::submission::{MAX_ENV, MAX_FILES, MAX_LABELS};

    use super::*;
    use crate::fuzz;
    use crate::request::body;
    use crate::request::idempotency::idempotency;

    fn read(bytes: &[u8], headers: &HeaderMap) -> Result<JobSpec, ApiError> {
        let request: JobRequest = body::json(bytes)?;
        let spec = fuzz::rules().check(request)?;
        idempotency(headers, || fuzz::rules().asked(bytes))?;
        Ok(spec)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1500))]

        #[test]
        fn any_submission_is_valid_or_explained(
            bytes in prop_oneof![
                fuzz::bodies(&fuzz::submission(), fuzz::NAMES),
                fuzz::bodies(&fuzz::interactive_submission(), fuzz::NAMES),
                fuzz::bodies(&fuzz::talking_submission(), fuzz::NAMES),
            ],
            headers in fuzz::headers(&["idempotency-key"]),
        ) {
            match read(&bytes, &headers) {
                Ok(spec) => {
                    let bytes = quorun_ledger::codec::encode(&spec);
                    let again: JobSpec = quorun_ledger::codec::decode(&bytes).unwrap();
                    prop_assert_eq!(&again, &spec);
                    prop_assert!(spec.files.iter().any(|file| file.name == spec.entrypoint));
                    prop_assert!(spec.files.len() <= MAX_FILES && spec.args.len() <= MAX_ARGS);
                    prop_assert!(spec.compile_args.len() <= MAX_ARGS);
                    prop_assert!(spec.labels.len() <= MAX_LABELS && spec.env.len() <= MAX_ENV);
                }
                Err(problem) => fuzz::assert_actionable(&problem),
            }
        }
    }

    /// Checks `field`, `value` and `limit` of one error for each kind of mistake.
    #[test]
    fn errors_have_field_value_and_limit() {
        let long = "x".repeat(3000);
        for (job, field, value, limit) in [
            (r#"{"source":"1"}"#, "language", None, None),
            (r#"{"language":7}"#, "language", Some("7"), None),
            (r#"{"language":"a","language":"b"}"#, "language", None, None),
            (r#"{"language":"a","sauce":"b"}"#, "sauce", None, None),
            (
                r#"{"language":"a","args":["x",-5]}"#,
                "args[1]",
                Some("-5"),
                None,
            ),
            (r#"{"language":"a","args":{}}"#, "args", None, None),
            (
                r#"{"language":"a","limits":{"cpu_ms":"1"}}"#,
                "limits.cpu_ms",
                Some("\"1\""),
                None,
            ),
            (
                r#"{"language":"a","files":[{"content":""}]}"#,
                "files[0].name",
                None,
                None,
            ),
            (
                r#"{"language":"a","files":[{"name":"a"},{"name":true}]}"#,
                "files[1].name",
                Some("true"),
                None,
            ),
            (
                r#"{"language":"a","outputs":["","","","","","","","","","","","","","","","",""]}"#,
                "outputs",
                Some("17"),
                Some(16),
            ),
            // Possible secrets are not echoed.
            (
                r#"{"language":"a","callback":"hunter2"}"#,
                "callback",
                None,
                None,
            ),
            (
                r#"{"language":"a","callback":{"url":"x","secret":77777}}"#,
                "callback.secret",
                None,
                None,
            ),
            (
                r#"{"language":"a","callback":{"url":"x","headers":"hunter2"}}"#,
                "callback.headers",
                None,
                None,
            ),
            (r#"{"language":"a","env":"hunter2"}"#, "env", None, None),
            // Errors that only validation finds, not parsing.
            (
                r#"{"language":"bash","source":"1","compile_args":["-g"]}"#,
                "compile_args",
                Some("1"),
                Some(0),
            ),
            (
                r#"{"language":"c","source":"1","compile_args":["-g","\u0000"]}"#,
                "compile_args[1]",
                None,
                None,
            ),
            (
                r#"{"language":"bash","source":"1","priority":"urgent"}"#,
                "priority",
                Some("\"urgent\""),
                None,
            ),
            (
                r#"{"language":"bash","source":"1","labels":[""]}"#,
                "labels[0]",
                Some("\"\""),
                Some(1),
            ),
            (
                r#"{"language":"bash","source":"1","requires":["gpu","memory>32g"]}"#,
                "requires[1]",
                Some("\"memory>32g\""),
                None,
            ),
            (
                r#"{"language":"bash","source":"1","terminal":{"rows":2000,"columns":1},"interactive":true}"#,
                "terminal.rows",
                Some("2000"),
                Some(1000),
            ),
        ] {
            let problem = read(job.as_bytes(), &HeaderMap::new()).unwrap_err();
            fuzz::assert_actionable(&problem);
            let body = problem.to_json();
            assert_eq!(body["field"], field, "{job}: {body}");
            let said = body.get("value").map(ToString::to_string);
            assert_eq!(said.as_deref(), value, "{job}: {body}");
            assert_eq!(
                body.get("limit").and_then(serde_json::Value::as_u64),
                limit,
                "{job}: {body}"
            );
            for secret in ["hunter2", "77777"] {
                assert!(!body.to_string().contains(secret), "{job}: {body}");
            }
        }
        let named = format!(r#"{{"language":"{long}","source":"1"}}"#);
        let problem = read(named.as_bytes(), &HeaderMap::new()).unwrap_err();
        fuzz::assert_actionable(&problem);
        let typed = format!(r#"{{"language":"a","interactive":"{long}"}}"#);
        let problem = read(typed.as_bytes(), &HeaderMap::new()).unwrap_err();
        fuzz::assert_actionable(&problem);
    }
}
