//! Validation of a job as a whole: fills in the defaults and turns a draft into a [`JobSpec`].

use std::borrow::Cow;
use std::collections::BTreeMap;

use quorun_api::submission::{MAX_ENV_BYTES, MAX_VARIABLE};
use quorun_languages::features::Feature;
use quorun_languages::frameworks::{self, replaces};
use quorun_model::{
    Calls, Capability, Commands, Content, JobSpec, Language, Priority, SourceFile, TestCase,
    UnitTests,
};

use super::capabilities::Need;
use super::draft::{Data, Draft};
use super::end_user::check_end_user;
use super::error::Invalid;
use super::evidence::check_judged;
use super::judging::Judging;
use super::rules::{Rules, not_printable, string_of_exec, word, words};
use super::{callback, environment, interactive};
use crate::callbacks;
use crate::languages::has_standard_commands;
use crate::languages::registry::{self, RegisteredLanguage};
use crate::limits::MIN_RETENTION;

/// Number of attempts before a job ends with `internal_error`.
pub(super) const MAX_ATTEMPTS: u32 = 3;
/// Maximum length of a label, in bytes.
pub const MAX_LABEL: usize = 128;
/// Maximum length of an isolation key, in bytes.
pub const MAX_ISOLATION_KEY: usize = 128;
/// Maximum retention time that a submission may request for its finished job, in seconds: 30 days.
const MAX_RETENTION_S: u64 = 30 * 24 * 60 * 60;

impl Rules<'_> {
    /// Validates a draft and turns it into a job. The sizes of stored files are not known yet.
    ///
    /// # Errors
    /// Returns the first mistake in the draft.
    pub fn check(&self, mut draft: Draft) -> Result<JobSpec, Invalid> {
        let problem = self.apply_problem(&mut draft)?;
        let manifest = problem.as_ref().map(|(_, manifest)| manifest);
        let known = self.known(&draft.language)?;
        let language = &known.language;

        // The program, and how it is started.
        let files = draft.take_files();
        let (files, entrypoint) = self.program(draft.source, files, draft.entrypoint, language)?;
        let has_tests = draft.judging.tests.is_some();
        let stdin = self.check_stdin(draft.stdin, has_tests, draft.interactive)?;
        words("args", &draft.args)?;
        let has_problem = problem.is_some();
        let commands = check_commands(draft.commands, has_problem)?;
        check_compile_args(&draft.compile_args, commands.as_deref(), language)?;
        check_variables(&draft.env)?;

        // The job's record.
        check_labels("labels", &draft.labels)?;
        if let Some(end_user) = &draft.end_user {
            check_end_user(end_user)?;
        }
        if let Some(key) = &draft.isolation_key {
            check_isolation_key(key)?;
        }
        let retention_ms = self.retention_ms(draft.retention_s, draft.callback.is_some())?;

        // The limits come before the test cases, which are checked against them.
        let runs = draft.judging.tests.as_ref().map_or(1, Vec::len);
        let has_unit_tests = draft.judging.unit_tests.is_some()
            || manifest.is_some_and(|manifest| manifest.judging.checker.unit_tests().is_some());
        if has_unit_tests && (commands.is_some() || draft.interactive) {
            return Err(Invalid::new(
                "unit_tests",
                "unit_tests cannot be combined with commands or interactive",
            ));
        }
        let mut limits = self.limits(
            &draft.limits,
            &self.default_limits(language, has_unit_tests),
            runs,
        )?;
        // The test cases at which the job stops can be those of its problem.
        let stops_in_problem = manifest.is_some()
            && !has_unit_tests
            && std::mem::take(&mut draft.judging.stop_on_failure);
        let accepts_any_output = draft.judging.accept_any_output;
        let Judging {
            mut tests,
            checker,
            groups,
            passes,
            parallel,
            stop_on_failure,
        } = self.judging(draft.judging, &draft.outputs, &limits)?;

        let callback = draft
            .callback
            .map(|callback| callback::check(callback, self.private_callbacks))
            .transpose()?;
        let terminal = interactive::terminal(draft.interactive, draft.terminal.as_ref())?;
        interactive::check(draft.interactive, &tests)?;
        if draft.interactive && draft.limits.wall_ms.is_none() {
            let wall_ms = interactive::WALL_MS.min(self.ceilings.limits.wall_ms);
            limits.wall_ms = limits.wall_ms.max(wall_ms);
        }

        // A job only refers to its problem, so the problem's cases and checker are in the manifest.
        let stored = manifest.map(|manifest| &manifest.judging);
        let effective_tests = match manifest {
            Some(manifest) => manifest.tests_in(&language.name),
            None => Cow::from(&tests),
        };
        let effective_checker = stored.map_or(&checker, |judging| &judging.checker);
        let effective_passes = stored.map_or(passes, |judging| judging.passes);
        if draft.limits.wall_ms.is_none() {
            self.fit_wall(
                &effective_tests,
                effective_checker,
                &mut limits,
                effective_passes,
            );
        }
        self.check_wall(
            &effective_tests,
            effective_checker,
            &limits,
            effective_passes,
        )?;

        super::isolation::check_language(effective_checker, language)?;
        if let Some(calls) = effective_checker.calls() {
            check_calls(calls, language, commands.is_some())?;
            if quorun_languages::joins_assertion(language, calls) {
                check_joined(language, tests.len())?;
            }
        }
        if let Some(tests) = effective_checker.unit_tests() {
            let has_environments = self.languages.has(Capability::Images);
            check_unit_tests(tests, language, &files, &entrypoint, has_environments)?;
        }

        let feature = Feature::of_job(language, effective_checker, &files);

        // The node that runs the job must be able to run its judges too.
        let grader = manifest.and_then(|manifest| manifest.judging.grader.as_deref());
        let judges = [effective_checker.program(), grader];
        let requires = self.requirements(&draft.requires, language, judges)?;
        let need_of_judges = self.need_of_judges(judges)?;

        // A visible case without an expected value serves to show the result.
        let counts = |case: &TestCase| case.hidden && !accepts_any_output;
        check_judged(&tests, &checker, counts, "make the case visible")?;
        if let Some(custom) = draft.custom_tests
            && let Some(manifest) = manifest
        {
            tests = self.custom_tests(custom, manifest, &limits)?;
        }
        let network = self.network(&draft.network, language, has_problem)?;

        let mut spec = JobSpec {
            language: language.name.clone(),
            definition: registry::pinned(known),
            files,
            entrypoint,
            stdin,
            tests,
            stop_on_failure: stop_on_failure || stops_in_problem,
            checker,
            groups,
            passes,
            parallel,
            grader: None,
            outputs: draft.outputs,
            args: draft.args,
            compile_args: draft.compile_args,
            env: draft.env,
            limits,
            labels: draft.labels,
            isolation_key: draft.isolation_key,
            owner: None, // the `SubmissionPermit` has it
            end_user: draft.end_user,
            end_user_max_jobs: None,
            retention_ms,
            max_attempts: if draft.interactive {
                1 // the input of a lost attempt cannot be repeated
            } else {
                MAX_ATTEMPTS
            },
            priority: parse_priority(draft.priority.as_deref())?,
            callback,
            interactive: draft.interactive,
            terminal,
            environment: environment::of_job(draft.environment, problem.as_ref())?,
            problem: problem.map(|(problem, _)| Box::new(problem)),
            fresh_interpreter: draft.fresh_interpreter,
            requires,
            commands,
            rejudge: None,
            session: None,
            run: None,
            output_order: draft.output_order,
            buffered: draft.buffered,
            plain_flags: draft.plain_flags,
            trace: None,
            solution: None,
            checker_needs_expected: false,
            collects_answers: false,
            reveals_failure: false,
            network,
        };

        if let Some(need) = Need::of_job(&spec).or(need_of_judges) {
            self.require_capability(&mut spec, need)?;
        }
        // An environment can add what the language's image lacks, and so can a search path.
        let has_path = spec.env.keys().any(|name| name.ends_with("PATH"));
        if let Some(feature) = feature.filter(|_| spec.environment.is_none() && !has_path) {
            self.check_feature(known, feature)?;
        }
        Ok(spec)
    }

    /// Rejects a job whose feature all nodes with its language have withdrawn.
    fn check_feature(&self, known: &RegisteredLanguage, feature: Feature) -> Result<(), Invalid> {
        // With other commands, a validation can fail where a job would pass.
        if !self.languages.lack(&known.needs(), feature) || !has_standard_commands(&known.language)
        {
            return Ok(());
        }
        let name = known.language.name.as_str();
        let needs = feature.needs(&known.language);
        let place = self.languages.offers().capabilities().place_of_tools();
        let detail = format!(
            "{name} lacks the feature {feature} on every node: it needs {needs}; install that {place}. GET /v1/languages/{name} has the cause"
        );
        Err(Invalid::new("language", detail).with_value(name))
    }

    /// Returns the maximum retention time of a finished job, in seconds.
    pub(super) fn longest_retention_s(&self) -> u64 {
        MAX_RETENTION_S.max(self.retention.as_secs())
    }

    /// Returns the time for which the finished job is kept, in milliseconds.
    pub(super) fn retention_ms(
        &self,
        requested_s: Option<u64>,
        has_callback: bool,
    ) -> Result<u64, Invalid> {
        let retention_s = requested_s.unwrap_or(self.retention.as_secs());
        let longest = self.longest_retention_s();
        if retention_s > longest {
            return Err(Invalid::over_limit("retention_s", retention_s, longest));
        }

        let mut retention_s = retention_s.max(MIN_RETENTION.as_secs());
        if has_callback {
            // The receiver of the callback may fetch the job, and the callback itself needs the job
            // until it is delivered.
            retention_s = retention_s.max(callbacks::KEPT.as_secs());
        }
        Ok(retention_s * 1000)
    }

    /// Validates the standard input of a job.
    fn check_stdin(
        &self,
        stdin: Option<Data>,
        has_tests: bool,
        interactive: bool,
    ) -> Result<Content, Invalid> {
        if has_tests && stdin.is_some() {
            return Err(Invalid::new(
                "stdin",
                "stdin cannot be combined with tests; set stdin in each test case instead",
            ));
        }
        let stdin = stdin.map(Data::into_content).unwrap_or_default();
        if interactive && stdin.stored().is_some() {
            return Err(Invalid::new(
                "stdin_sha256",
                "stdin_sha256 cannot be combined with interactive; send the initial input as stdin",
            ));
        }
        self.check_stdin_size("stdin", &stdin)?;
        Ok(stdin)
    }
}

/// Validates the commands of a submission. A problem may permit only some languages, which other
/// commands could get around.
fn check_commands(
    requested: Option<Commands>,
    has_problem: bool,
) -> Result<Option<Box<Commands>>, Invalid> {
    let Some(requested) = requested else {
        return Ok(None);
    };
    if has_problem {
        let detail = "commands cannot be combined with problem; submissions use the commands of their language";
        return Err(Invalid::new("commands", detail));
    }

    let check_command = |field: &str, command: &[String]| {
        if command.first().is_none_or(String::is_empty) {
            let detail = format!("{field} should begin with the name of a program");
            return Err(Invalid::new(field, detail));
        }
        words(field, command)
    };
    if let Some(compile) = &requested.compile {
        check_command("commands.compile", compile)?;
    }
    check_command("commands.run", &requested.run)?;
    Ok(Some(Box::new(requested)))
}

/// Checks that a harness can make the calls of a job.
fn check_calls(calls: &Calls, language: &Language, has_commands: bool) -> Result<(), Invalid> {
    if has_commands {
        return Err(Invalid::new(
            "commands",
            "commands cannot be combined with function, signature or assertions",
        ));
    }
    quorun_languages::check_calls(language, calls).map_err(|refusal| {
        Invalid::new("language", refusal.to_string()).with_value(language.name.as_str())
    })
}

/// Checks that unit tests fit the language, and do not replace every submitted file.
fn check_unit_tests(
    tests: &UnitTests,
    language: &Language,
    files: &[SourceFile],
    entrypoint: &str,
    has_environments: bool,
) -> Result<(), Invalid> {
    frameworks::check_language(language, tests).map_err(|fault| {
        Invalid::new("language", fault.explain(has_environments)).with_value(language.name.as_str())
    })?;

    let is_replaced = |name: &str| tests.files.iter().any(|file| replaces(file, name));
    if files.iter().all(|file| is_replaced(&file.name)) {
        let detail = format!(
            "the unit tests have their own {entrypoint}, so that nothing of the submission would be tested"
        );
        return Err(Invalid::new("files", detail));
    }
    Ok(())
}

/// Checks that a job has exactly one test case of its own, for a language that compiles the
/// assertion into the source.
fn check_joined(language: &Language, submitted_cases: usize) -> Result<(), Invalid> {
    if submitted_cases == 1 {
        return Ok(());
    }
    let name = &language.name;
    let detail =
        format!("tests: a job in {name} can have only one assertion, and not from a problem");
    Err(Invalid::new("tests", detail))
}

/// Validates the arguments of the compiler, which only a job with a compile step can have.
pub(super) fn check_compile_args(
    args: &[String],
    commands: Option<&Commands>,
    language: &Language,
) -> Result<(), Invalid> {
    let compile = commands.map_or(&language.compile, |commands| &commands.compile);
    if !args.is_empty() && compile.is_none() {
        let name = &language.name;
        let detail = format!(
            "compile_args: {name} is not compiled; use args to pass arguments to the program"
        );
        let error = Invalid::new("compile_args", detail);
        return Err(error.with_value(args.len()).with_limit(0));
    }
    words("compile_args", args)
}

/// Validates the labels in a field of a request.
///
/// # Errors
/// Returns an error if one is empty, too long or not printable.
pub fn check_labels(field: &str, labels: &[String]) -> Result<(), Invalid> {
    for (n, label) in labels.iter().enumerate() {
        if label.is_empty() || label.len() > MAX_LABEL || label.contains(char::is_control) {
            let field = format!("{field}[{n}]");
            let detail =
                format!("a label should have 1 to {MAX_LABEL} bytes and no control characters");
            return Err(not_printable(&field, detail, label, MAX_LABEL));
        }
    }
    Ok(())
}

/// Validates an isolation key. Keys are compared byte by byte, so only ASCII is allowed: keys that
/// look the same are then the same.
fn check_isolation_key(key: &str) -> Result<(), Invalid> {
    let printable = key.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if printable && (1..=MAX_ISOLATION_KEY).contains(&key.len()) {
        return Ok(());
    }
    Err(Invalid::new(
        "isolation_key",
        format!(
            "isolation_key should be 1 to {MAX_ISOLATION_KEY} printable ASCII characters; leave it out for a job that may share its sandbox with other jobs without a key"
        ),
    )
    .with_value(key)
    .with_limit(MAX_ISOLATION_KEY))
}

/// Parses a priority, which is `normal` by default.
fn parse_priority(word: Option<&str>) -> Result<Priority, Invalid> {
    let Some(word) = word else {
        return Ok(Priority::Normal);
    };
    Priority::named(&word.to_ascii_lowercase())
        .ok_or_else(|| Invalid::no_such("priority", word, "high, normal or low"))
}

/// Validates environment variables.
///
/// # Errors
/// Returns an error if no process can have one of them.
pub fn check_variables(env: &BTreeMap<String, String>) -> Result<(), Invalid> {
    let mut total = 0;
    for (name, value) in env {
        let field = format!("env.{name:.200}");
        if name.is_empty() || name.contains('=') {
            let text = "the name of an environment variable cannot be empty or contain =";
            return Err(Invalid::new(&field, text).with_value(format!("{name:.200}")));
        }
        word(&field, name)?;
        string_of_exec(&field, value, MAX_VARIABLE - name.len() - 1)?;
        total += name.len() + 1 + value.len();
    }
    if total > MAX_ENV_BYTES {
        return Err(Invalid::too_long("env", total, MAX_ENV_BYTES, "bytes"));
    }
    Ok(())
}
