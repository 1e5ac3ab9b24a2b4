//! The gate for new rules: which rules each command and each field needs.
//!
//! An older node stops at a command that it does not know. Worse, it silently drops a field that it
//! does not know, and its ledger then differs. So neither may take effect before its rules have begun:
//!
//! - A node proposes a command only if the ledger has its [`Command::needed_rules`].
//! - A result cannot wait, so worker and ledger [drop](restrict_result) what is too new.
//!
//! Every pattern here is exhaustive and has no `..`. A new command, field or variant therefore does
//! not compile until it is named here: with `_` if all released versions know it, otherwise with its
//! rules. A field that contains an enum is never `_`.

mod runs;
mod tokens;

use quorun_model::callback::{Callback, CallbackFormat, DeliveryAttempt};
use quorun_model::checkpoint::Saved;
use quorun_model::content::Content;
use quorun_model::job::network::{ConnectionOutcome, Connections};
use quorun_model::job::{
    Aggregation, Calls, Cause, Checker, CheckerProgram, Compile, ExpectedTest, GroupResult,
    JobEnvironment, JobId, JobProblem, JobResult, JobSpec, Judged, Notice, Outcome, Output,
    OutputFile, Party, PinnedBuild, Protocol, Reason, Resource, Terminal, TestCase, TestGroup,
    TestResult, TestRun, UnitTests, Verdict, Words, Yardstick,
};
use quorun_model::language::{Language, Pinned};
use quorun_model::priority::Priority;
use quorun_model::program::{Commands, Limits, SourceFile, StepLimits};
use quorun_model::{
    NodeId, Owner, RULES_ATTEMPTS, RULES_EDITS, RULES_FAIR_QUEUE, RULES_FILES, RULES_HEALTH,
    RULES_KEEPING, RULES_RECORDS, RULES_SAFE_DEFAULTS, RULES_TEMPLATES,
};

use crate::command::{Command, Submission};
use crate::environment::{Build, BuildState, Environment};
use crate::grades::Quota;
use crate::problem::{Manifest, ProblemContent};
use crate::rejudging::{NewJob, Selection};
use crate::session::{InSession, Recorded, SessionLimits, SessionSettings};
use crate::settings::Settings;

/// The rules of what every released version knows.
const ALWAYS: u32 = 0;

/// A value that a command can contain.
trait Gated {
    /// Returns the rules that must have begun before the value enters the log.
    fn rules(&self) -> u32;
}

/// Returns the rules of a field that needs them only if it is used.
const fn if_used(is_used: bool, rules: u32) -> u32 {
    if is_used { rules } else { ALWAYS }
}

fn newest(rules: impl IntoIterator<Item = u32>) -> u32 {
    rules.into_iter().max().unwrap_or(ALWAYS)
}

impl<T: Gated> Gated for Option<T> {
    fn rules(&self) -> u32 {
        self.as_ref().map_or(ALWAYS, T::rules)
    }
}

impl<T: Gated> Gated for Box<T> {
    fn rules(&self) -> u32 {
        T::rules(self)
    }
}

impl<T: Gated> Gated for Vec<T> {
    fn rules(&self) -> u32 {
        newest(self.iter().map(T::rules))
    }
}

/// Implements [`Gated`] for structs whose fields all came with the same rules.
macro_rules! unchanged_since {
    ($rules:ident: $($name:ident { $($field:ident),+ })+) => {$(
        impl Gated for $name {
            fn rules(&self) -> u32 {
                let Self { $($field: _),+ } = self;
                $rules
            }
        }
    )+};
}

unchanged_since! { ALWAYS:
    Limits { cpu_ms, wall_ms, memory_kb, processes, output_kb, open_files, file_kb, stack_kb }
    DeliveryAttempt { at_ms, status, error }
    Owner { name, max_jobs, queue_percent }
    Settings { retention_ms, retention_bytes, replace_voter_ms }
    StepLimits { cpu_ms, wall_ms }
    Terminal { rows, columns }
}

unchanged_since! { RULES_FILES:
    Commands { compile, run }
}

unchanged_since! { RULES_KEEPING:
    Recorded { id, max_bytes }
}

/// Implements [`Gated`] for enums whose variants have no data, and all came with the same rules.
macro_rules! variants_since {
    ($rules:ident: $($name:ident { $($variant:ident),+ })+) => {$(
        impl Gated for $name {
            fn rules(&self) -> u32 {
                let ($(Self::$variant)|+) = self;
                $rules
            }
        }
    )+};
}

variants_since! { ALWAYS:
    Priority { High, Normal, Low }
    Verdict {
        Accepted, WrongAnswer, CompileError, RuntimeError, TimeLimit, MemoryLimit, OutputLimit,
        Cancelled, InternalError
    }
}

variants_since! { RULES_FILES:
    Aggregation { Sum, Min, PassFail }
}

impl Gated for Selection {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self {
            owner: _, jobs: _, problems: _, languages: _, labels: _, verdicts, from_ms: _,
            until_ms: _,
        } = self;
        newest(verdicts.iter().map(Verdict::rules)).max(RULES_FILES)
    }
}

impl Gated for TestGroup {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self {
            name: _, points: _, aggregation, require_pass: _, stop_on_failure: _, checker_args: _,
        } = self;
        aggregation.rules().max(RULES_FILES)
    }
}

impl Gated for SessionLimits {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self {
            disk_mb: _, cpu_ms: _, wall_ms: _, memory_kb: _, processes: _, output_kb: _,
            open_files: _, file_kb: _, stack_kb: _, millicpus,
        } = self;
        if_used(millicpus.is_some(), RULES_RECORDS).max(RULES_KEEPING)
    }
}

impl Gated for Saved {
    #[rustfmt::skip] // list of fields
    fn rules(&self) -> u32 {
        let Self { checkpoint, failure: _, parks: _, follows: _, partly, dropped_checkpoints } = self;
        if_used(*partly, RULES_RECORDS)
            .max(if_used(*dropped_checkpoints > 0, quorun_model::RULES_HEALTH))
            .max(checkpoint.rules())
    }
}

impl Command {
    /// Returns the command that vacates the slot of an attempt and records the resource for which it
    /// waits, or that it waits no longer.
    #[must_use]
    pub const fn await_resource(
        job: JobId,
        attempt: u32,
        node: NodeId,
        awaited: Option<Resource>,
    ) -> Self {
        Self::Vacate {
            job,
            attempt,
            node,
            reason: None,
            awaited,
        }
    }

    /// Returns the rules that must have begun before the command is proposed.
    #[must_use]
    #[rustfmt::skip] // one line for each command
    pub fn needed_rules(&self) -> u32 {
        match self {
            // These begin rules. The leader proposes them as `next_rules` says.
            Self::OrderByAge { limit: _ }
            | Self::Reweigh { limit: _ }
            | Self::Begin { rules: _ }
            // Every released version knows these.
            | Self::Assign { job: _, node: _ }
            | Self::CallbackAgain { job: _ }
            | Self::Cancel { job: _ }
            | Self::Complete { job: _, attempt: _, node: _, result: _ }
            | Self::DisableLanguage { name: _, disabled: _, expected: _ }
            | Self::Drain { node: _, draining: _ }
            | Self::Expire { limit: _, keep_bytes: _ }
            | Self::ExpireOldest { limit: _, finished_ms: _, keep_bytes: _ }
            | Self::NodeLost { node: _, incarnation: _ }
            | Self::Release { job: _, attempt: _, node: _, reason: _ }
            | Self::Remove { node: _ }
            | Self::RemoveLanguage { name: _, expected: _ } => ALWAYS,

            Self::Submit { id: _, spec, key: _ } => spec.rules(),
            Self::SubmitAll { jobs } | Self::SubmitCompiled { jobs } => jobs.rules(),
            Self::CallbackTried { job: _, attempt: _, outcome, retry_ms: _ } => outcome.rules(),
            Self::Configure { settings } => settings.rules(),
            Self::SetLanguage { image: _, language, disabled: _, expected: _ } => language.rules(),
            Self::Admit { peer: _, http: _, floor: _, worker_node } => if_used(*worker_node, RULES_FILES),
            Self::NodeUp {
                node: _, incarnation: _, http: _, slots: _, languages: _, version: _, labels,
            } => if_used(!labels.is_empty(), RULES_FILES),

            Self::Purge { job: _ } => RULES_FAIR_QUEUE,
            Self::RemoveEndUser { owner: _, name: _, limit: _ }
            | Self::SettleUsage { limit: _ } => RULES_HEALTH,

            Self::CompleteWithFiles { job: _, attempt: _, node: _, result: _, max_bytes: _ }
            | Self::ContinueRejudging { id: _, limit: _ }
            | Self::ExpireFiles { limit: _ }
            | Self::KeepFile { owner: _, hash: _, retention_ms: _ }
            | Self::RemoveFile { only: _, hash: _ }
            | Self::RemoveProblem { owner: _, name: _ }
            | Self::SettleRejudging { id: _, apply: _ }
            | Self::StoreFile { owner: _, hash: _, size: _, retention_ms: _, max_bytes: _, name: _ }
            => RULES_FILES,
            Self::Rejudge { id: _, selection } => selection.rules(),
            Self::RejudgeJobs { id: _, behind: _, jobs, next: _ } => jobs.rules().max(RULES_FILES),
            Self::StoreProblem { owner: _, name: _, content } => content.rules(),
            Self::ChangeProblem { owner: _, name: _, base: _, content } => content.rules().max(RULES_EDITS),
            Self::TidyGrades { limit: _, owner: _, quota: Quota { grades: _, bytes: _ } } => RULES_ATTEMPTS,

            Self::Defer { job: _, attempt: _, node: _, reason: _ }
            | Self::ForgetFiles { files: _, until_ms: _ }
            | Self::Identify { identity: _ }
            | Self::RemoveSession { id: _, limit: _ }
            | Self::Resume { limit: _ } => RULES_KEEPING,
            Self::Vacate { job: _, attempt: _, node: _, reason: _, awaited } => {
                awaited.rules().max(RULES_KEEPING)
            }
            Self::Decline { job: _, attempt: _, node: _, reason: _ }
            | Self::NodeSilent { node: _, incarnation: _ } => RULES_HEALTH,
            Self::OfferContainers { node: _, memory_mb: _, millicpus, cached: _ } => {
                if_used(*millicpus > 0, RULES_RECORDS).max(RULES_KEEPING)
            }
            Self::SetEnvironment { environment, expected: _, limit: _ } => environment.rules(),
            Self::CreateToken { token, rotation, revoked: _ } => token.rules().max(rotation.rules()),
            Self::Preempt { job: _, attempt: _, successor: _ }
            | Self::StoreEndUserFile { owner: _, end_user: _, content: _, retention_ms: _, max_bytes: _ }
            => RULES_ATTEMPTS,
            Self::RevokeTokens { tokens: _ } => RULES_HEALTH,
            Self::RegisterTokenKey { key } => key.rules(),
            Self::CancelAttempt { job: _, attempt: _, output: _ }
            | Self::NoteTokenFile => RULES_SAFE_DEFAULTS,
            Self::SaveSession { id: _, epoch: _, saved, new: _, max_bytes: _ } => saved.rules(),
            Self::AdoptSession { id: _, owner: _, settings, max_bytes: _, limit: _ }
            | Self::ChangeSession { id: _, expected: _, settings, max_bytes: _ } => settings.rules(),
            Self::CreateSession { first, settings, max_sessions: _ } => {
                first.rules().max(settings.rules())
            }
        }
    }
}

impl Gated for Submission {
    fn rules(&self) -> u32 {
        let Self {
            id: _,
            spec,
            key: _,
        } = self;
        spec.rules()
    }
}

/// Returns the rules that must have begun before a job is submitted.
#[must_use]
pub fn needed_rules_of_job(spec: &JobSpec) -> u32 {
    spec.rules()
}

impl Gated for JobSpec {
    fn rules(&self) -> u32 {
        let Self {
            language: _,
            definition,
            files,
            entrypoint: _,
            stdin,
            tests,
            stop_on_failure: _,
            checker,
            groups,
            grader,
            passes,
            parallel,
            outputs: _,
            args: _,
            compile_args: _,
            env: _,
            limits,
            labels: _,
            isolation_key: _,
            owner,
            end_user,
            end_user_max_jobs,
            retention_ms: _,
            max_attempts: _,
            priority,
            callback,
            interactive: _,
            terminal,
            problem,
            fresh_interpreter,
            environment,
            requires,
            commands,
            rejudge,
            session,
            run,
            output_order,
            buffered,
            plain_flags,
            network,
            trace,
            solution,
            checker_needs_expected,
            collects_answers,
            reveals_failure,
        } = self;
        // An older node would take a missing value for a broken test.
        let lacks_returns = checker.calls().is_some_and(Calls::is_function)
            && tests.iter().any(|case| case.expected.is_none());
        newest([
            definition.rules(),
            files.rules(),
            stdin.rules(),
            tests.rules(),
            checker.rules(),
            groups.rules(),
            limits.rules(),
            owner.rules(),
            if_used(end_user.is_some(), RULES_HEALTH),
            if_used(end_user_max_jobs.is_some(), RULES_HEALTH),
            priority.rules(),
            callback.rules(),
            terminal.rules(),
            problem.rules(),
            commands.rules(),
            environment.rules(),
            session.rules(),
            run.rules(),
            if_used(*fresh_interpreter, RULES_TEMPLATES),
            if_used(passes.is_some(), RULES_FILES),
            if_used(parallel.is_some(), RULES_FILES),
            if_used(!requires.is_empty(), RULES_FILES),
            if_used(rejudge.is_some(), RULES_FILES),
            if_used(*output_order, RULES_FILES),
            if_used(!network.is_empty(), RULES_FILES),
            if_used(trace.is_some(), RULES_FILES),
            if_used(*buffered, RULES_KEEPING),
            if_used(*plain_flags, RULES_HEALTH),
            if_used(grader.is_some(), RULES_KEEPING),
            grader.rules(),
            if_used(lacks_returns, RULES_HEALTH),
            if_used(self.has_custom_tests(), RULES_HEALTH),
            if_used(*checker_needs_expected, RULES_HEALTH),
            if_used(*collects_answers, RULES_HEALTH),
            if_used(*reveals_failure, RULES_ATTEMPTS),
            solution
                .as_ref()
                .map_or(ALWAYS, |spec| spec.rules().max(RULES_HEALTH)),
        ])
    }
}

impl Gated for JobEnvironment {
    #[rustfmt::skip] // lists of fields
    fn rules(&self) -> u32 {
        let Self { name: _, owner: _, build } = self;
        let (None | Some(PinnedBuild { id: _, image: _, result: _, segments: _ })) = build;
        RULES_HEALTH
    }
}

impl Gated for JobProblem {
    fn rules(&self) -> u32 {
        let Self {
            name,
            manifest: _,
            tests_only: _,
            own_limits: _,
            samples_only,
        } = self;
        if_used(name.contains('/'), RULES_KEEPING)
            .max(if_used(*samples_only, RULES_RECORDS))
            .max(RULES_FILES)
    }
}

impl Manifest {
    /// Returns the rules that must have begun before a problem with this manifest is stored.
    #[must_use]
    pub fn needed_rules(&self) -> u32 {
        let files = self
            .included
            .values()
            .chain([&self.starter, &self.pictures]);
        newest(files.map(Gated::rules))
            .max(self.judging.rules())
            .max(if_used(self.discards_programs, RULES_ATTEMPTS))
            .max(if_used(!self.compile_args.is_empty(), RULES_ATTEMPTS))
    }
}

impl Gated for ProblemContent {
    fn rules(&self) -> u32 {
        let Self {
            title: _,
            labels,
            tests: _,
            manifest: _,
            files: _,
            judging,
            discards_programs,
            shared_with,
            has_signature,
        } = self;
        if_used(!shared_with.is_empty(), RULES_KEEPING)
            .max(if_used(
                judging.is_some() || *discards_programs,
                RULES_ATTEMPTS,
            ))
            .max(if_used(!labels.is_empty(), RULES_ATTEMPTS))
            .max(if_used(*has_signature, RULES_HEALTH))
            .max(RULES_FILES)
    }
}

impl Gated for Content {
    fn rules(&self) -> u32 {
        match self {
            Self::Inline(_) => ALWAYS,
            Self::Stored(_) => RULES_FILES,
        }
    }
}

impl Gated for SourceFile {
    fn rules(&self) -> u32 {
        let Self {
            name: _,
            content,
            executable,
        } = self;
        content.rules().max(if_used(*executable, RULES_ATTEMPTS))
    }
}

impl Gated for TestCase {
    fn rules(&self) -> u32 {
        let Self {
            stdin,
            expected,
            name: _,
            weight: _,
            hidden: _,
            cpu_ms: _,
            wall_ms: _,
            group,
            args,
            files,
            checker_args,
            is_shared,
            input_file,
            output_file,
        } = self;
        newest([
            if_used(input_file.is_some(), RULES_SAFE_DEFAULTS),
            if_used(output_file.is_some(), RULES_SAFE_DEFAULTS),
            if_used(*is_shared, RULES_SAFE_DEFAULTS),
            stdin.rules(),
            expected.rules(),
            files.rules(),
            if_used(group.is_some(), RULES_FILES),
            if_used(!args.is_empty(), RULES_FILES),
            if_used(!files.is_empty(), RULES_FILES),
            if_used(checker_args.is_some(), RULES_FILES),
        ])
    }
}

impl Gated for Checker {
    fn rules(&self) -> u32 {
        match self {
            Self::Lines
            | Self::Exact
            | Self::Tokens
            | Self::Floats {
                absolute: _,
                relative: _,
            } => ALWAYS,
            Self::Program(program) => program.rules(),
            Self::Words(words) => words.rules(),
            Self::Interactor(program) => program.rules().max(RULES_FILES),
            Self::Calls(calls) => calls.rules(),
            Self::Substring | Self::Regex => RULES_KEEPING,
            Self::ContainsWords => RULES_SAFE_DEFAULTS,
            Self::UnitTests(tests) => tests.rules(),
        }
    }
}

impl Gated for Words {
    fn rules(&self) -> u32 {
        let Self {
            tolerance: _,
            ignore_case: _,
            same_space: _,
            exact_integers,
        } = self;
        RULES_FILES.max(if_used(*exact_integers, RULES_SAFE_DEFAULTS))
    }
}

impl Gated for Calls {
    fn rules(&self) -> u32 {
        let Self {
            function: _,
            setup: _,
            tolerance: _,
            any_order: _,
            share_process: _,
            reuse_runtime,
            plain_assertions,
            isolate_tests,
            signature,
            result_argument,
            any_order_depths,
            checker,
        } = self;
        newest([
            RULES_KEEPING,
            if_used(signature.is_some(), RULES_HEALTH),
            if_used(result_argument.is_some(), RULES_HEALTH),
            if_used(!any_order_depths.is_empty(), RULES_HEALTH),
            if_used(*reuse_runtime, RULES_ATTEMPTS),
            if_used(*plain_assertions, RULES_ATTEMPTS),
            if_used(isolate_tests.is_some(), RULES_SAFE_DEFAULTS),
            if_used(checker.is_some(), RULES_HEALTH),
            checker.rules(),
        ])
    }
}

impl Gated for UnitTests {
    fn rules(&self) -> u32 {
        let Self {
            files,
            hidden: _,
            framework: _,
            command,
            report,
            weights: _,
            test_ms,
            subtests,
            success,
            submitted_files,
            yardstick,
            total_points,
            list_tests,
            start_in,
            isolate_tests,
        } = self;
        if isolate_tests.is_some() {
            return RULES_SAFE_DEFAULTS;
        }
        if !start_in.is_empty() {
            return yardstick.rules().max(RULES_EDITS);
        }
        if yardstick.is_some() || total_points.is_some() || *list_tests {
            return yardstick.rules().max(RULES_ATTEMPTS);
        }
        if files.iter().any(|file| file.executable) {
            return RULES_ATTEMPTS;
        }
        // An older node would decode these two, and then give every submission 0.
        let needs_new_harness = report.as_deref() == Some(Self::STDOUT)
            || command.iter().any(|word| word.contains(Self::TESTER));
        if needs_new_harness || success.is_some() || !submitted_files.is_empty() {
            return RULES_HEALTH;
        }
        if_used(test_ms.is_some() || *subtests, RULES_RECORDS).max(RULES_KEEPING)
    }
}

impl Gated for Yardstick {
    #[rustfmt::skip] // lists of fields
    fn rules(&self) -> u32 {
        let Self { tests, solution_files: _, private_files } = self;
        let mut rules = if_used(!private_files.is_empty(), RULES_SAFE_DEFAULTS);
        for test in tests {
            let ExpectedTest {
                name: _, prefix: _, points: _, skipped: _, hidden: _, only_in, is_shared,
            } = test;
            let (None | Some(TestRun::Visible | TestRun::Hidden)) = only_in;
            rules = rules.max(if_used(*is_shared, RULES_SAFE_DEFAULTS));
        }
        rules.max(RULES_ATTEMPTS)
    }
}

impl Gated for CheckerProgram {
    fn rules(&self) -> u32 {
        let Self {
            language: _,
            files,
            entrypoint: _,
            limits,
            protocol,
            args,
        } = self;
        let protocol = match protocol {
            Protocol::Testlib => ALWAYS,
            Protocol::Kattis => RULES_FILES,
        };
        let args = if_used(!args.is_empty(), RULES_FILES);
        newest([files.rules(), limits.rules(), protocol, args])
    }
}

impl Gated for Callback {
    fn rules(&self) -> u32 {
        let Self {
            url: _,
            headers: _,
            secret: _,
            format,
        } = self;
        match format {
            CallbackFormat::Quorun => ALWAYS,
            CallbackFormat::Judge0 => RULES_FILES,
        }
    }
}

impl Gated for InSession {
    fn rules(&self) -> u32 {
        let Self {
            id: _,
            after: _,
            interpreter: _,
            key: _,
            recorded,
            container,
        } = self;
        newest([recorded.rules(), container.rules(), RULES_FILES])
    }
}

impl Gated for NewJob {
    fn rules(&self) -> u32 {
        let Self {
            id: _,
            of: _,
            manifest: _,
            limits: _,
            requires,
            environment,
        } = self;
        if_used(!requires.is_empty(), RULES_KEEPING)
            .max(environment.rules())
            .max(RULES_FILES)
    }
}

impl Gated for SessionSettings {
    fn rules(&self) -> u32 {
        let Self {
            language: _,
            image: _,
            limits,
            env,
            network: _,
            links,
            labels: _,
            end_user,
            retention_ms: _,
            idle_s: _,
            paused: _,
            environment: _,
            user: _,
            cwd: _,
            start: _,
            ready,
            ready_timeout_s,
            requires: _,
            root: _,
            no_sudo,
            image_permissions,
            is_build,
            until_ms: _,
            data: _,
        } = self;
        newest([
            limits.rules(),
            if_used(end_user.is_some(), RULES_HEALTH),
            if_used(*no_sudo, RULES_RECORDS),
            if_used(*image_permissions, RULES_HEALTH),
            if_used(*is_build, RULES_HEALTH),
            if_used(!links.is_empty(), RULES_SAFE_DEFAULTS),
            // Older nodes would refuse each run of the session.
            if_used(
                env.values().any(|value| value.len() > 4096),
                RULES_SAFE_DEFAULTS,
            ),
            if_used(ready.is_some() || ready_timeout_s.is_some(), RULES_HEALTH),
        ])
    }
}

impl Gated for Environment {
    #[rustfmt::skip] // lists of fields
    fn rules(&self) -> u32 {
        let Self { owner: _, name: _, revision: _, tags: _, builds } = self;
        if builds.values().any(|build| build.steady_ms.is_some()) {
            return quorun_model::RULES_HEALTH;
        }
        for Build { state, changed_ms: _, steady_ms: _, tags: _, taken_of: _, log: _, files: _ } in builds.values() {
            if matches!(state, BuildState::Waiting { memory_kb: _, millicpus: Some(_) }) {
                return RULES_RECORDS;
            }
            let (BuildState::Waiting { memory_kb: _, millicpus: _ }
                | BuildState::Building { node: _, session: _, job: _ }
                | BuildState::Ready(_)
                | BuildState::Failed { step: _, reason: _ }) = state;
        }
        RULES_KEEPING
    }
}

impl Gated for Pinned {
    fn rules(&self) -> u32 {
        let Self {
            version: _,
            language,
        } = self;
        language.rules()
    }
}

impl Gated for Language {
    fn rules(&self) -> u32 {
        let Self {
            name: _,
            aliases: _,
            title: _,
            image: _,
            source: _,
            compile: _,
            run: _,
            env: _,
            zygote: _,
            preload,
            extensions: _,
            limits,
            compile_limits,
            example: _,
            version_command: _,
            requires,
            network,
        } = self;
        newest([
            limits.rules(),
            compile_limits.rules(),
            if_used(!preload.is_empty(), RULES_TEMPLATES),
            if_used(!network.is_empty(), RULES_FILES),
            if_used(!requires.is_empty(), RULES_FILES),
        ])
    }
}

/// Drops what a node with these rules would drop, so that all nodes store the same bytes. Fields
/// that only answer a field of the submission need no rules of their own.
#[rustfmt::skip] // lists of fields
pub fn restrict_result(result: &mut JobResult, rules: u32) {
    let JobResult { outcome, output } = result;
    let Output {
        stdout: _, stderr: _, stdout_truncated: _, stderr_truncated: _, compile, tests,
        groups, files, attempt_us: _, order: _, network, saved: _, framework, total_cpu_us,
        yardstick,
    } = output;
    if let Some(yardstick) = yardstick && rules < RULES_SAFE_DEFAULTS {
        yardstick.private_files.clear();
        for test in &mut yardstick.tests {
            test.is_shared = false;
        }
    }
    if rules < RULES_HEALTH {
        *total_cpu_us = None;
        *framework = None;
    }
    restrict(outcome, rules);
    if let Some(compile) = compile {
        let Compile {
            exit_code: _, signal: _, stdout: _, stderr: _, truncated: _, cpu_us: _, wall_us: _,
            memory_kb: _, cached: _,
        } = compile;
    }
    for test in tests {
        let TestResult {
            outcome, stdout: _, stderr: _, stdout_truncated: _, stderr_truncated: _, name: _,
            hidden: _, score: _, checker: _, group: _, team_message: _, points: _, skipped: _,
            returned: _, arguments, expected, exception, revealed: _, stdin: _, own_us,
            isolated,
        } = test;
        if rules < RULES_SAFE_DEFAULTS {
            *isolated = None;
        }
        if rules < RULES_EDITS {
            *own_us = None;
        }
        if rules < RULES_ATTEMPTS {
            *exception = None;
        }
        if rules < RULES_HEALTH {
            arguments.clear();
            *expected = None;
        }
        restrict(outcome, rules);
    }
    for group in groups {
        let GroupResult { name: _, verdict, earned: _ } = group;
        debug_assert!(verdict.rules() <= rules);
    }
    for Connections { host: _, port: _, outcome, count: _, sent: _, received: _ } in network {
        let (ConnectionOutcome::Connected | ConnectionOutcome::Refused
            | ConnectionOutcome::Failed | ConnectionOutcome::OverLimit) = outcome;
    }
    for file in files {
        let OutputFile {
            name: _, size: _, content: _, truncated: _, missing: _, stored: _, not_stored: _,
        } = file;
    }
}

#[rustfmt::skip] // lists of fields
fn restrict(outcome: &mut Outcome, rules: u32) {
    let Outcome {
        verdict, recorded_cause, exit_code: _, signal: _, cpu_us: _, wall_us: _, memory_kb: _,
        message: _, judged, unchecked, recorded_notices,
    } = outcome;
    if rules < RULES_SAFE_DEFAULTS {
        *unchecked = false;
    }
    // An older node cannot decode a new verdict, so the worker must not report one.
    debug_assert!(verdict.rules() <= rules);
    if let Some(Cause { party: _, reason: reason @ Reason::InvalidInput }) = recorded_cause
        && rules < RULES_ATTEMPTS
    {
        *reason = Reason::InvalidResult;
    }
    recorded_cause.take_if(|cause| cause.rules() > rules);
    if rules < RULES_ATTEMPTS {
        *recorded_notices = None;
    }
    if let Some(notices) = recorded_notices {
        notices.retain(|notice| notice.rules() <= rules);
    }
    if let Some(judged) = judged {
        let Judged { passed: _, total: _, score: _, earned: _ } = judged;
    }
}

impl Gated for Notice {
    fn rules(&self) -> u32 {
        match self {
            Self::ImageReplaced { wanted: _, used: _ }
            | Self::EnvironmentOutdated { image: _ }
            | Self::CheckpointsDropped { count: _ }
            | Self::OutputLost
            | Self::TotalUnverified
            | Self::TestsMissing { count: _ }
            | Self::TestsUnknown { count: _ } => RULES_ATTEMPTS,
            Self::CasesUnchecked { count: _ } => RULES_EDITS,
            Self::ClientLeft => RULES_SAFE_DEFAULTS,
        }
    }
}

impl Gated for Resource {
    fn rules(&self) -> u32 {
        match self {
            Self::Image(_) | Self::SessionMemory(_) => RULES_ATTEMPTS,
        }
    }
}

impl Gated for Cause {
    fn rules(&self) -> u32 {
        let Self {
            party:
                Party::Program
                | Party::Compiler
                | Party::Checker
                | Party::Interactor
                | Party::Grader
                | Party::Cluster,
            reason,
        } = self;
        match reason {
            Reason::CpuTime
            | Reason::WallTime
            | Reason::Memory
            | Reason::Output
            | Reason::FileSize
            | Reason::Processes
            | Reason::Sockets
            | Reason::Signal(_)
            | Reason::ExitCode
            | Reason::NotStarted
            | Reason::SyntaxError
            | Reason::WrongAnswer
            | Reason::LongAnswer
            | Reason::EndedEarly
            | Reason::NotCompiled
            | Reason::InvalidResult
            | Reason::Internal => RULES_KEEPING,
            Reason::Interrupted => RULES_RECORDS,
            Reason::InvalidInput => RULES_ATTEMPTS,
        }
    }
}
