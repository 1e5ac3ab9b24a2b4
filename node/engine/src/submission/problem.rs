//! Validation of problems, and of submissions that name one.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorun_api::problems::{DEFAULT_INCLUDED, MAX_PICTURES, MAX_STATEMENT};
use quorun_api::submission::LimitsRequest;
use quorun_ledger::{Manifest, ProblemLimits};
use quorun_model::{Checker, JobProblem, JobSpec, Language, Limits, SourceFile, TestCase};
use quorun_text::statement::{FORMATS, PICTURES, is_picture};

use super::draft::{Data, Draft, DraftFile, DraftTest, ProblemDraft};
use super::error::{Invalid, InvalidKind};
use super::evidence::check_judged;
use super::job::check_compile_args;
use super::judging::Judging;
use super::rules::{Rules, not_printable, words};
use super::solution::usable_solution;
use super::source_files::data_files;
use super::{environment, requirements};
use crate::limits::LEAST;
use crate::wording::quoted;

/// Language of submissions that are answers.
pub(super) const ANSWERS: &str = "text";
/// Maximum factor of the time for a language.
const MAX_FACTOR: f64 = 100.0;
/// Maximum length of a title, in bytes.
const MAX_TITLE: usize = 256;
/// Maximum length of the name of an owner, in bytes.
const MAX_OWNER: usize = 64;

impl Rules<'_> {
    /// Validates a problem. The sizes of stored files are not known yet.
    ///
    /// # Errors
    /// Returns the first mistake in the draft.
    pub fn problem(&self, draft: ProblemDraft) -> Result<Manifest, Invalid> {
        if let Some(title) = &draft.title
            && (title.is_empty() || title.len() > MAX_TITLE || title.contains(char::is_control))
        {
            let detail =
                format!("title should have 1 to {MAX_TITLE} bytes and no control characters");
            return Err(not_printable("title", detail, title, MAX_TITLE));
        }
        if draft
            .statement
            .as_ref()
            .is_some_and(|text| text.len() > MAX_STATEMENT)
        {
            return Err(Invalid::too_large("statement", MAX_STATEMENT as u64));
        }
        let is_name = |name: &str| {
            (1..=MAX_OWNER).contains(&name.len())
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        };
        if let Some(wrong) = draft
            .shared_with
            .iter()
            .find(|name| *name != "*" && !is_name(name))
        {
            return Err(Invalid::no_such(
                "shared_with",
                wrong,
                "the owner of a token, or *",
            ));
        }
        let ceilings = &self.ceilings.limits;
        let runs = draft.judging.tests.as_ref().map_or(0, Vec::len);
        let accepts_any_output = draft.judging.accept_any_output;
        // The limits follow from the language of each submission. These only bound those of tests.
        let limits = self.limits(&draft.limits, ceilings, runs)?;
        let Judging {
            tests,
            checker,
            groups,
            passes,
            parallel,
            stop_on_failure,
        } = self.judging(draft.judging, &[], &limits)?;
        if checker.unit_tests().is_some_and(|tests| tests.list_tests) {
            let detail = "unit_tests.list_tests is only for jobs; it would show hidden tests";
            return Err(Invalid::new("unit_tests.list_tests", detail));
        }
        if draft.reveals_failure && checker.unit_tests().is_some() {
            let detail = "feedback cannot be combined with unit_tests; their visible files show each failure";
            return Err(Invalid::new("feedback", detail));
        }
        // Each submission is checked with its own limits. This rejects what none of them could meet.
        let least = draft.limits.wall_ms.or(draft.limits.cpu_ms);
        let least = Limits {
            wall_ms: least.unwrap_or(LEAST.wall_ms),
            ..limits
        };
        self.check_wall(&tests, &checker, &least, passes)?;
        self.check_aliases("time_factors", &draft.time_factors)?;
        self.check_aliases("compile_args", &draft.compile_args_by_language)?;
        self.check_aliases("included", &draft.included)?;
        let name = |name: &str| self.language_name(name);
        let mut time_factors = BTreeMap::new();
        for (language, factor) in draft.time_factors {
            let field = format!("time_factors.{language}");
            time_factors.insert(name(&language), thousandths(&field, factor)?);
        }
        let mut added = BTreeMap::new();
        for (language, files) in draft.included {
            let files = data_files(&format!("included.{language}"), files)?;
            let key = if language == DEFAULT_INCLUDED {
                String::new()
            } else {
                name(&language)
            };
            added.insert(key, files);
        }
        if !draft.compile_args.is_empty() && draft.languages.is_empty() {
            return Err(Invalid::new(
                "compile_args",
                "compile_args needs the languages whose compilers take them, or a list for each language",
            ));
        }
        words("compile_args", &draft.compile_args)?;
        for known in draft
            .languages
            .iter()
            .filter_map(|name| self.languages.find(name))
        {
            check_compile_args(&draft.compile_args, None, &known.language)?;
            if let Some(calls) = checker.calls()
                && (calls.signature.is_some() || calls.result_argument.is_some())
            {
                quorun_languages::check_calls(&known.language, calls)
                    .map_err(|refusal| Invalid::new("languages", refusal.to_string()))?;
            }
        }
        let asked = draft.limits;
        let mut manifest = Manifest {
            judging: JobSpec {
                grader: draft
                    .grader
                    .map(|own| self.grader(*own, runs))
                    .transpose()?,
                tests,
                checker,
                groups,
                passes,
                parallel,
                stop_on_failure,
                reveals_failure: draft.reveals_failure,
                compile_args: draft.compile_args,
                environment: draft.environment.map(environment::named).transpose()?,
                requires: requirements::parse(&draft.requires)?.into_iter().collect(),
                ..JobSpec::default()
            },
            limits: ProblemLimits {
                cpu_ms: asked.cpu_ms,
                wall_ms: asked.wall_ms,
                memory_kb: asked.memory_kb,
                output_kb: asked.output_kb,
                stack_kb: asked.stack_kb,
                processes: asked.processes,
                open_files: asked.open_files,
                file_kb: asked.file_kb,
                source_kb: draft.source_kb,
                time_factors,
                case_ceilings_ms: None,
            },
            drivers: !added.is_empty(),
            included: added,
            compile_args: self.compile_args_by_language(draft.compile_args_by_language)?,
            languages: draft
                .languages
                .iter()
                .map(|language| name(language))
                .collect(),
            answers: draft.answers,
            discards_programs: draft.discards_programs,
            statement: draft.statement.map(quorun_text::unix),
            statement_format: statement_format(draft.statement_format)?,
            starter: public_files("starter", draft.starter, MAX_STATEMENT)?,
            pictures: pictures(draft.pictures)?,
        };

        if has_further_time_limits(&manifest) {
            manifest.limits.case_ceilings_ms = Some((ceilings.cpu_ms, ceilings.wall_ms));
            let fits = manifest.limits.time_factors.keys().all(|language| {
                let tests = manifest.tests_in(language);
                self.check_wall(&tests, &manifest.judging.checker, &least, passes)
                    .is_ok()
            });
            if !fits {
                manifest.limits.case_ceilings_ms = None;
            }
        }

        if !accepts_any_output {
            let counts = |case: &TestCase| !draft.fill_expected || case.expected.is_some();
            let remedy = "let a solution supply it with fill_expected (--fill-expected)";
            check_judged(
                &manifest.judging.tests,
                &manifest.judging.checker,
                counts,
                remedy,
            )?;
        }

        let solution = draft.solution.as_deref();
        if draft.fill_expected {
            usable_solution("fill_expected", solution, &manifest)?;
        }
        if draft.keep_solution {
            let solution = usable_solution("keep_solution", solution, &manifest)?;
            manifest.judging.solution = Some(self.kept_solution(solution.clone(), &manifest)?);
        }
        Ok(manifest)
    }

    /// Resolves an alias. An unknown name stays, because the cluster may get that language later.
    pub(super) fn language_name(&self, name: &str) -> String {
        match self.languages.find(name) {
            Some(known) => known.language.name.clone(),
            None => name.to_owned(),
        }
    }

    /// Rejects two entries for the same language, of which only one could count.
    fn check_aliases<T>(&self, field: &str, entries: &BTreeMap<String, T>) -> Result<(), Invalid> {
        let mut seen = BTreeMap::new();
        for name in entries.keys() {
            if let Some(alias) = seen.insert(self.language_name(name), name) {
                let detail = format!(
                    "{field} has {} and {}, which are the same language; keep one",
                    quoted(alias),
                    quoted(name)
                );
                return Err(Invalid::new(field, detail).with_value(name.as_str()));
            }
        }
        Ok(())
    }

    /// Validates the arguments that a problem has for the compilers of single languages.
    fn compile_args_by_language(
        &self,
        asked: BTreeMap<String, Vec<String>>,
    ) -> Result<BTreeMap<String, Vec<String>>, Invalid> {
        let mut lists = BTreeMap::new();
        for (name, args) in asked {
            let field = format!("compile_args.{name}");
            words(&field, &args)?;
            if let Some(known) = self.languages.find(&name) {
                check_compile_args(&args, None, &known.language)
                    .map_err(|error| Invalid { field, ..error })?;
            }
            lists.insert(self.language_name(&name), args);
        }
        Ok(lists)
    }

    /// Applies the problem that a submission names, if it names one. Returns the reference of the job.
    pub(super) fn apply_problem(
        &self,
        draft: &mut Draft,
    ) -> Result<Option<(JobProblem, Arc<Manifest>)>, Invalid> {
        if draft.samples_only && draft.problem.is_none() {
            return Err(Invalid::new("samples_only", "samples_only needs a problem"));
        }
        let is_custom = draft.custom_tests.is_some();
        if is_custom && draft.problem.is_none() {
            return Err(Invalid::new(
                "custom_tests",
                "custom_tests needs a problem; without one, send tests",
            ));
        }
        if is_custom && draft.samples_only {
            return Err(Invalid::new(
                "custom_tests",
                "send custom_tests or samples_only, not both",
            ));
        }
        let Some(name) = draft.problem.take() else {
            return Ok(None);
        };
        let stdin_field = match draft.stdin {
            Some(Data::Bytes(_)) => "stdin_base64",
            Some(Data::Stored(_)) => "stdin_sha256",
            Some(Data::Text(_) | Data::Spill(_)) | None => "stdin",
        };
        let of_calls = draft.judging.calls.any_field();
        for (other, there) in [
            ("tests", draft.judging.tests.is_some()),
            ("unit_tests", draft.judging.unit_tests.is_some()),
            ("checker", draft.judging.checker.is_some()),
            ("interactor", draft.judging.interactor.is_some()),
            ("groups", draft.judging.groups.is_some()),
            ("passes", draft.judging.passes.is_some()),
            ("parallel", draft.judging.parallel.is_some()),
            (of_calls.unwrap_or_default(), of_calls.is_some()),
            ("isolate_tests", draft.judging.isolate_tests.is_some()),
            (stdin_field, draft.stdin.is_some()),
            ("outputs", !draft.outputs.is_empty()),
            ("interactive", draft.interactive),
        ] {
            if there {
                let detail =
                    format!("{other} cannot be combined with problem, which has the tests");
                return Err(Invalid::new(other, detail));
            }
        }
        let Some((problem, manifest)) = self.problems.get(&name) else {
            let detail = format!("there is no problem {}", quoted(&name));
            let kind = InvalidKind::UnknownProblem { name };
            return Err(Invalid::of_kind(kind, "problem", detail));
        };
        if draft.samples_only && !has_samples(&manifest.judging) {
            let detail = "samples_only: all tests of the problem are hidden";
            return Err(Invalid::new("samples_only", detail));
        }
        if is_custom && name.contains('/') && relies_on_hidden_output(manifest) {
            return Err(Invalid::new(
                "custom_tests",
                "custom_tests: all tests of the problem are hidden; its owner can add a visible one, or set keep_solution",
            ));
        }
        if let Some(tests) = &draft.custom_tests
            && name.contains('/')
            && feeds_trusting_checker(tests, &manifest.judging)
        {
            return Err(Invalid::new(
                "custom_tests",
                "custom_tests: the problem's checker judges custom inputs only if its owner has set keep_solution",
            ));
        }
        if draft.judging.stop_on_failure && manifest.judging.grader.is_some() {
            let detail = "stop_on_failure cannot be set in a submission to a problem with a grader, which would miss the later failures";
            return Err(Invalid::new("stop_on_failure", detail));
        }
        let own_limits = draft.limits != LimitsRequest::default();
        for (other, there) in [
            ("limits", own_limits),
            ("args", !draft.args.is_empty()),
            ("compile_args", !draft.compile_args.is_empty()),
            ("env", !draft.env.is_empty()),
            (
                "retention_s",
                draft
                    .retention_s
                    .is_some_and(|own| own < self.retention.as_secs()),
            ),
        ] {
            if there && name.contains('/') {
                return Err(Invalid::new(
                    other,
                    format!(
                        "{other} cannot be set in a submission to a shared problem; its owner's settings apply"
                    ),
                ));
            }
        }
        // Their owner could remove them before a rejudging.
        if name.contains('/')
            && draft
                .files
                .iter()
                .any(|file| matches!(file.data, Data::Stored(_)))
        {
            return Err(Invalid::new(
                "files",
                "files: a submission to a shared problem cannot have stored files, and so must fit --max-source-kb",
            ));
        }
        draft.requires.extend_from_slice(&manifest.judging.requires);
        if is_custom && let Some(solution) = &manifest.judging.solution {
            draft.requires.extend_from_slice(&solution.requires);
        }
        self.apply(draft, manifest, name.contains('/'))?;
        let problem = JobProblem {
            name,
            manifest: problem.content.manifest,
            tests_only: false,
            own_limits,
            samples_only: draft.samples_only || is_custom,
        };
        Ok(Some((problem, Arc::clone(manifest))))
    }

    /// Returns the limits of a submission in this language that sets none, by a version of its problem.
    /// Returns `None` if the cluster has no such language, or does not permit the limits.
    pub(crate) fn limits_by_problem(&self, language: &str, manifest: &Manifest) -> Option<Limits> {
        let language = self.language(language).ok()?;
        let mut limits = LimitsRequest::default();
        self.add_limits(&mut limits, manifest, language);
        let defaults =
            self.default_limits(language, manifest.judging.checker.unit_tests().is_some());
        let mut own = self.limits(&limits, &defaults, 1).ok()?;
        if limits.wall_ms.is_none() {
            let judging = &manifest.judging;
            self.fit_wall(
                &manifest.tests_in(&language.name),
                &judging.checker,
                &mut own,
                judging.passes,
            );
        }
        Some(own)
    }

    /// Returns the CPU limit to which the factor of a language applies, in milliseconds.
    pub(super) fn unscaled_cpu_ms(&self, manifest: &Manifest, language: &Language) -> u64 {
        let has_unit_tests = manifest.judging.checker.unit_tests().is_some();
        let defaults = self.default_limits(language, has_unit_tests);
        manifest.limits.cpu_ms.unwrap_or(defaults.cpu_ms)
    }

    /// Returns the highest wall-clock limit with which all cases fit into a job, in milliseconds.
    fn longest_case_ms(&self, manifest: &Manifest, language: &Language) -> u64 {
        let judging = &manifest.judging;
        let mut limits = Limits {
            cpu_ms: LEAST.cpu_ms,
            ..self.ceilings.limits
        };
        self.fit_wall(
            &manifest.tests_in(&language.name),
            &judging.checker,
            &mut limits,
            judging.passes,
        );
        limits.wall_ms
    }

    /// Adds the limits of a problem to those that a submission sets.
    fn add_limits(&self, limits: &mut LimitsRequest, manifest: &Manifest, language: &Language) {
        let own = &manifest.limits;
        let mut cpu_ms = own.cpu_ms;
        let mut most = self.ceilings.limits;
        if own.time_factors.contains_key(&language.name) {
            let unscaled = self.unscaled_cpu_ms(manifest, language);
            if own.case_ceilings_ms.is_some() {
                cpu_ms = Some(unscaled);
            }
            // A factor must not make the job too long to be accepted.
            let share = self.longest_case_ms(manifest, language);
            most.cpu_ms = most.cpu_ms.min(share.max(unscaled));
            most.wall_ms = share;
        }

        let time = |limit: Option<u64>, most: u64| {
            limit.map(|limit| own.scale(limit, &language.name).min(most))
        };
        limits.cpu_ms = limits.cpu_ms.or(time(cpu_ms, most.cpu_ms));
        limits.wall_ms = limits.wall_ms.or(time(own.wall_ms, most.wall_ms));
        limits.memory_kb = limits.memory_kb.or(own.memory_kb);
        limits.output_kb = limits.output_kb.or(own.output_kb);
        limits.stack_kb = limits.stack_kb.or(own.stack_kb);
        limits.processes = limits.processes.or(own.processes);
        limits.open_files = limits.open_files.or(own.open_files);
        limits.file_kb = limits.file_kb.or(own.file_kb);
    }

    /// Applies the limits of a problem to a submission, unless it has its own.
    fn apply(
        &self,
        draft: &mut Draft,
        manifest: &Manifest,
        is_shared: bool,
    ) -> Result<(), Invalid> {
        if manifest.answers && draft.language == ANSWERS {
            print_answers(draft)?;
        }
        let definition = self.language(&draft.language)?;
        let language = &definition.name;
        if !manifest.languages.is_empty() && !manifest.languages.contains(language) {
            let known = manifest.languages.join(", ");
            let detail = format!(
                "the problem may be solved in {known}, not in {}",
                quoted(language)
            );
            return Err(Invalid::new("language", detail).with_value(language.as_str()));
        }
        if is_shared && manifest.languages.is_empty() && !definition.network.is_empty() {
            let detail = format!(
                "programs in {} have a network, through which they could send the problem's hidden data; choose another language, or ask the problem's owner to name this one in its languages",
                quoted(language)
            );
            return Err(Invalid::new("language", detail).with_value(language.as_str()));
        }
        let own = &manifest.limits;
        self.add_limits(&mut draft.limits, manifest, definition);
        if let Some(source_kb) = own.source_kb {
            let files = draft.files.iter().map(|file| sent_size(&file.data));
            let size = files.sum::<usize>() + draft.source.as_ref().map_or(0, String::len);
            let limit = source_kb.saturating_mul(1024);
            if size as u64 > limit {
                let field = if draft.has_files() { "files" } else { "source" };
                return Err(Invalid::too_large(field, limit).with_value(size));
            }
        }
        Ok(())
    }
}

/// Returns whether a problem's time factors concern the default limit, or those of single cases.
pub(super) fn has_further_time_limits(manifest: &Manifest) -> bool {
    let mut cases = manifest.judging.tests.iter();
    !manifest.limits.time_factors.is_empty()
        && (manifest.limits.cpu_ms.is_none()
            || cases.any(|case| case.cpu_ms.or(case.wall_ms).is_some()))
}

/// Returns whether a custom test would be the only way to read a problem's included files, or the
/// messages of its checker. An owner who keeps a solution has asked for such tests.
fn relies_on_hidden_output(manifest: &Manifest) -> bool {
    let judging = &manifest.judging;
    let has_secrets = judging.checker.program().is_some() || !manifest.included.is_empty();
    has_secrets && !has_samples(judging) && judging.solution.is_none()
}

/// Returns whether custom tests would reach a checker of outputs unasked. Those of contests take
/// the input and the answer for the jury's, and may evaluate them.
fn feeds_trusting_checker(tests: &[DraftTest], judging: &JobSpec) -> bool {
    let is_run =
        tests.iter().any(|test| test.expected.is_some()) || !judging.unanswered().is_empty();
    is_run && matches!(judging.checker, Checker::Program(_)) && judging.solution.is_none()
}

fn has_samples(judging: &JobSpec) -> bool {
    let unit_tests = judging.checker.unit_tests();
    judging.tests.iter().any(|case| !case.hidden)
        || unit_tests.is_some_and(|own| own.files.len() > own.hidden)
}

/// Validates the format of a statement. Returns nothing for the default.
fn statement_format(asked: Option<String>) -> Result<Option<String>, Invalid> {
    let names = FORMATS.map(|(name, _)| name);
    match asked {
        Some(name) if !names.contains(&&*name) => {
            let should = format!("one of {}", names.join(", "));
            Err(Invalid::no_such("statement_format", &name, &should))
        }
        asked => Ok(asked.filter(|name| name != names[0])),
    }
}

fn pictures(files: Vec<DraftFile>) -> Result<Vec<SourceFile>, Invalid> {
    if let Some(n) = files.iter().position(|file| !is_picture(&file.name)) {
        let field = format!("pictures[{n}].name");
        let detail = format!("{field} should end with one of {}", PICTURES.join(", "));
        return Err(Invalid::new(&field, detail).with_value(files[n].name.as_str()));
    }
    public_files("pictures", files, MAX_PICTURES)
}

/// Validates files that others read. They must be in the manifest, because stored files are private.
fn public_files(
    field: &str,
    files: Vec<DraftFile>,
    most: usize,
) -> Result<Vec<SourceFile>, Invalid> {
    let files = data_files(field, files)?;
    if files.iter().any(|file| file.content.stored().is_some()) {
        let detail = format!(
            "{field} cannot have stored files, and so has up to {} KiB",
            most >> 10
        );
        return Err(Invalid::new(field, detail));
    }
    let size: usize = files.iter().map(|file| file.content.inline_size()).sum();
    if size > most {
        return Err(Invalid::too_large(field, most as u64).with_value(size));
    }
    Ok(files)
}

/// Returns the size with which a file counts for the `source_kb` of a problem: that in a JSON request.
fn sent_size(data: &Data) -> usize {
    match data {
        Data::Text(text) => text.len(),
        Data::Spill(bytes) => bytes.len(),
        Data::Bytes(bytes) => bytes.len().div_ceil(3) * 4,
        // `Submissions::resolve` counts it, once its size is known.
        Data::Stored(_) => 0,
    }
}

/// Turns answers into a program that prints the one for the test case, whose name is its last
/// argument.
fn print_answers(draft: &mut Draft) -> Result<(), Invalid> {
    const PROGRAM: &str = "print-answer.sh";
    let mut files = match (draft.source.take(), draft.take_files()) {
        (Some(answer), None) => vec![DraftFile::new("answer", Data::Text(answer))],
        (None, Some(files)) => files,
        (None, None) => return Err(Invalid::new("source", "source (or files) is missing")),
        (Some(_), Some(_)) => {
            return Err(Invalid::new("source", "send source or files, not both"));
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
    files.push(DraftFile::new(PROGRAM, Data::Text(script.to_owned())));
    draft.language = "bash".to_owned();
    draft.files = files;
    draft.entrypoint = Some(PROGRAM.to_owned());
    Ok(())
}

/// Converts a factor to thousandths.
fn thousandths(field: &str, factor: f64) -> Result<u32, Invalid> {
    if !(0.001..=MAX_FACTOR).contains(&factor) {
        let detail = format!("{field} is {factor}; it should be from 0.001 to {MAX_FACTOR}");
        let limit = if factor > MAX_FACTOR {
            MAX_FACTOR
        } else {
            0.001
        };
        return Err(Invalid::new(field, detail)
            .with_value(factor)
            .with_limit(limit));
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
    use bytes::Bytes;
    use quorun_ledger::{Problem, ProblemContent};
    use quorun_model::{FileHash, StoredContent};

    use super::*;
    use crate::languages::registry::LanguageRegistry;
    use crate::submission::{DraftJudge, DraftTest, sample};

    /// Returns rules that know the problem as `p`.
    fn store(cases: usize, mut problem: ProblemDraft) -> Result<Rules<'static>, Invalid> {
        let mut rules = sample::rules();
        problem.judging.tests = Some(vec![DraftTest::default(); cases]);
        problem.judging.accept_any_output = true;
        let manifest = rules.problem(problem)?;
        let hash: FileHash = "0".repeat(64).parse().unwrap();
        let content = ProblemContent {
            has_signature: false,
            shared_with: [].into(),
            labels: [].into(),
            title: None,
            tests: 1,
            manifest: StoredContent { hash, size: 1 },
            files: Vec::new(),
            judging: None,
            discards_programs: false,
        };
        let stored = Problem {
            version: 1,
            created_ms: 0,
            changed_ms: 0,
            content,
        };
        rules
            .problems
            .insert("p".to_owned(), (stored, Arc::new(manifest)));
        Ok(rules)
    }

    fn solution(data: Data) -> Draft {
        Draft {
            problem: Some("p".to_owned()),
            language: "python".to_owned(),
            files: vec![DraftFile::new("a.py", data)],
            ..Draft::default()
        }
    }

    /// Stores a problem and submits to it. Returns the wall-clock limits of program and checker.
    fn walls(cases: usize, problem: ProblemDraft) -> Result<(u64, u64), Invalid> {
        let rules = store(cases, problem)?;
        let (_, manifest) = &rules.problems["p"];
        let checker = manifest.judging.checker.program();
        let checker_ms = checker.map_or(0, |program| program.limits.wall_ms);
        let job = rules.check(solution(Data::Text("1".to_owned()))).unwrap();
        assert_eq!(
            rules.limits_by_problem("python", manifest),
            Some(job.limits)
        );
        Ok((job.limits.wall_ms, checker_ms))
    }

    fn limited(cpu_ms: Option<u64>, wall_ms: Option<u64>) -> ProblemDraft {
        ProblemDraft {
            limits: LimitsRequest {
                cpu_ms,
                wall_ms,
                ..LimitsRequest::default()
            },
            ..ProblemDraft::default()
        }
    }

    #[test]
    fn custom_test_shows_no_more_than_a_sample() {
        for (name, hidden, refused) in [
            ("author/p", true, Some("custom_tests")),
            ("author/p", false, None),
            ("p", true, None),
        ] {
            let file = DraftFile::new("secret.py", Data::Text("1".to_owned()));
            let problem = ProblemDraft {
                included: [("python".to_owned(), vec![file])].into(),
                ..ProblemDraft::default()
            };
            let mut rules = store(1, problem).unwrap();
            let (stored, mut manifest) = rules.problems.remove("p").unwrap();
            Arc::make_mut(&mut manifest).judging.tests[0].hidden = hidden;
            rules.problems.insert(name.to_owned(), (stored, manifest));

            let draft = Draft {
                problem: Some(name.to_owned()),
                custom_tests: Some(vec![DraftTest::default()]),
                ..solution(Data::Text("1".to_owned()))
            };
            let field = rules.check(draft).err().map(|error| error.field);
            assert_eq!(field.as_deref(), refused, "{name} {hidden}");
        }
    }

    #[test]
    fn shared_problem_must_name_a_language_with_a_network() {
        for (name, languages, refused) in [
            ("author/p", vec![], Some("language")),
            ("author/p", vec!["python".to_owned()], None),
            ("p", vec![], None),
        ] {
            let problem = ProblemDraft {
                languages,
                ..ProblemDraft::default()
            };
            let mut rules = store(1, problem).unwrap();
            let stored = rules.problems.remove("p").unwrap();
            rules.problems.insert(name.to_owned(), stored);
            let mut python = rules.language("python").unwrap().clone();
            python.network = vec!["a.host.example".to_owned()];
            let mut file = crate::languages::load(None, &sample::CEILINGS.limits).unwrap();
            file.retain(|language| language.name != python.name);
            file.push(python);
            rules.languages = LanguageRegistry::new(file).current();

            let draft = Draft {
                problem: Some(name.to_owned()),
                ..solution(Data::Text("1".to_owned()))
            };
            let field = rules.check(draft).err().map(|error| error.field);
            assert_eq!(field.as_deref(), refused, "{name}");
        }
    }

    #[test]
    fn many_cases_share_wall_clock_time() {
        let plain = limited(Some(1000), None);
        assert_eq!(walls(61, plain.clone()).unwrap(), (5000, 0));
        assert_eq!(walls(1000, plain.clone()).unwrap(), (3600, 0));
        assert_eq!(walls(1000, ProblemDraft::default()).unwrap(), (3600, 0));
        let mut interactive = plain;
        interactive.judging.interactor = Some(Box::new(DraftJudge {
            language: Some("python".to_owned()),
            source: Some("1".to_owned()),
            limits: Some(limited(Some(20_000), None).limits),
            ..DraftJudge::default()
        }));
        assert_eq!(walls(10, interactive.clone()).unwrap(), (5000, 50_000));
        assert_eq!(walls(100, interactive.clone()).unwrap(), (5000, 18_000));
        assert_eq!(walls(1000, interactive).unwrap(), (1800, 1800));
    }

    #[test]
    fn problem_that_takes_too_long_is_rejected() {
        for problem in [limited(Some(4000), None), limited(None, Some(4000))] {
            let error = walls(1000, problem).unwrap_err();
            assert!(error.detail.contains("may take 4000000 ms"), "{error:?}");
        }
    }

    #[test]
    fn binary_files_count_in_base64() {
        let problem = ProblemDraft {
            source_kb: Some(1),
            ..ProblemDraft::default()
        };
        let rules = store(1, problem).unwrap();
        let binary = |size| solution(Data::Bytes(vec![b'#'; size].into()));
        rules.check(solution(Data::Text("#".repeat(1000)))).unwrap();
        rules.check(binary(768)).unwrap();
        let error = rules.check(binary(769)).unwrap_err();
        assert_eq!(
            (error.kind, &*error.field),
            (InvalidKind::TooLarge, "files")
        );
        assert_eq!(error.value.as_deref(), Some(&1028.into()));
    }

    #[test]
    fn stdin_beside_problem_is_named_as_sent() {
        let rules = store(1, ProblemDraft::default()).unwrap();
        for (stdin, field) in [
            (Data::Text(String::new()), "stdin"),
            (Data::Bytes(Bytes::new()), "stdin_base64"),
            (
                Data::Stored("0".repeat(64).parse().unwrap()),
                "stdin_sha256",
            ),
        ] {
            let draft = Draft {
                stdin: Some(stdin),
                ..solution(Data::Text("1".to_owned()))
            };
            assert_eq!(rules.check(draft).unwrap_err().field, field);
        }
    }
}
