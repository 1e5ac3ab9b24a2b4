//! Checkers that are programs of the submitter. A checker is compiled once and runs once for each
//! test case, in a sandbox of its own.
//!
//! By default it finds three files in its directory, whose names are also its arguments: `input` (the
//! tested program's stdin), `output` (that program's stdout) and `expected` (the expected output).
//! It reports its result in the way of testlib. It can also use the exit codes of Kattis, which suit
//! languages whose interpreter exits with 1 after an uncaught error. With the whole protocol of
//! [Kattis](kattis), it reads the output from its stdin and may leave files. An interactor has that
//! protocol too, and talks to the tested program while both run.
//!
//! The tested program runs in another sandbox and has access neither to the checker nor to any of
//! these files.

mod check_result;
mod kattis;

use bytes::Bytes;
use quorun_model::job::{Checker, JobResult, JobSpec, Party, Protocol, TestCase};
use quorun_model::{Content, SourceFile};
use quorun_sandbox::attempt::input::Input;
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::failure::reason_to_retry;
use quorun_sandbox::pool::{DiscardReason, Lease};
use tokio_util::sync::CancellationToken;

pub(crate) use self::check_result::CheckResult;
use self::check_result::interpret;
use self::kattis::Feedback;
use crate::running::program::{JobProgram, RunParams};
use crate::running::runner::ProgramRunner;
use crate::running::task::Task;
use crate::running::tries::{EarlyEnd, Try};

/// Names of the files that a checker reads. They are also its arguments.
const CHECKER_INPUT: &str = "input";
const CHECKER_OUTPUT: &str = "output";
const CHECKER_EXPECTED: &str = "expected";
/// Directory in which a checker with the protocol of Kattis leaves files.
const CHECKER_FEEDBACK: &str = "feedback";

/// Returns the names that the judge adds to a checker's directory, in the order of its arguments.
/// The checker's own files cannot use them.
#[must_use]
pub const fn checker_files(protocol: Protocol) -> [&'static str; 3] {
    match protocol {
        Protocol::Testlib => [CHECKER_INPUT, CHECKER_OUTPUT, CHECKER_EXPECTED],
        Protocol::Kattis => [CHECKER_INPUT, CHECKER_EXPECTED, CHECKER_FEEDBACK],
    }
}

/// Returns the checker or interactor of a task as a task of its own, if it is a program.
pub(crate) fn checker_task(task: &Task) -> Result<Option<Task>, EarlyEnd> {
    let Some(program) = task.spec.checker.program() else {
        return Ok(None);
    };
    let Some(language) = task.checker.clone() else {
        return Err(EarlyEnd::finished(JobResult::internal_error(format!(
            "the checker's language {} is not known to this node",
            program.language
        ))));
    };

    let mut checker = task.of_judge(program, language);
    checker.spec.args = checker_files(program.protocol).map(str::to_owned).to_vec();
    if program.protocol == Protocol::Kattis {
        // Programs append the name of a file to that of the directory.
        checker.spec.args[2].push('/');
        checker.spec.outputs.push(format!("{CHECKER_FEEDBACK}/**"));
    }
    Ok(Some(checker.arranged()))
}

/// A pass of a test case that is to be judged.
#[derive(Debug)]
pub(crate) struct Pass<'a> {
    pub(crate) case: &'a TestCase,
    /// Input of the pass, if it is not the first one.
    pub(crate) input: Option<Bytes>,
    /// Arguments that replace those of the checker.
    pub(crate) args: Option<&'a [String]>,
}

impl Pass<'_> {
    /// Returns the input of the program.
    pub(crate) fn stdin(&self) -> Content {
        match &self.input {
            Some(input) => input.clone().into(),
            None => self.case.stdin.clone(),
        }
    }
}

/// A run of the tested program, with the check of its answer.
#[derive(Debug)]
pub(crate) struct CheckedRun {
    pub(crate) result: JobResult,
    /// `None` if the run's own outcome decides: it has failed, or there is nothing to check.
    pub(crate) check: Option<CheckResult>,
    /// Whether an assertion has run apart from the program.
    pub(crate) isolated: Option<bool>,
}

/// The checker program or interactor of a task, and its current sandbox.
#[derive(Debug)]
pub(crate) struct JobChecker<'a> {
    runner: &'a ProgramRunner,
    /// The checker as a task of its own.
    task: &'a Task,
    protocol: Protocol,
    /// Arguments of the checker that follow those of the protocol.
    args: &'a [String],
    /// Checker or interactor.
    party: Party,
    /// Files that the last run has left.
    feedback: Feedback,
    /// Further runs may follow the first one.
    has_further_runs: bool,
    current_try: Try,
    program: Option<JobProgram<'a>>,
    /// The sandbox of the next run, or else that of the last one, which is being cleaned.
    lease: Option<Lease>,
    /// The sandbox is clean and has the next run.
    ready: bool,
    /// Its dialogues go through the node, which limits what the program sends.
    pub(super) is_relayed: bool,
}

impl<'a> JobChecker<'a> {
    /// Creates the judge of a job. `task` is its checker as a task of its own.
    pub(crate) fn new(
        runner: &'a ProgramRunner,
        spec: &'a JobSpec,
        task: &'a Task,
        current_try: Try,
    ) -> Self {
        let program = spec.checker.program();
        Self {
            runner,
            task,
            protocol: program.map(|program| program.protocol).unwrap_or_default(),
            args: program.map(|program| &program.args[..]).unwrap_or_default(),
            party: party(spec),
            feedback: Feedback::default(),
            has_further_runs: spec.tests.len() > 1 || spec.passes.is_some(),
            current_try,
            program: None,
            lease: None,
            ready: false,
            is_relayed: false,
        }
    }

    /// Uses a compiled checker that another judge of the job has [copied](Self::copy_program).
    pub(crate) fn with_program(mut self, program: Option<JobProgram<'a>>) -> Self {
        self.program = program;
        self
    }

    /// Returns a copy of the compiled checker. Returns `None` if there is none yet, or if it cannot be
    /// had; the next check then finds the reason.
    pub(crate) async fn copy_program(
        &mut self,
        cancel: &CancellationToken,
    ) -> Option<JobProgram<'a>> {
        if self.program.as_ref().is_none_or(JobProgram::is_source) {
            return None;
        }
        self.prepare_sandbox(cancel).await.ok()?;
        let link = self.lease.as_mut()?.link()?;
        let program = self.program.as_mut()?;
        let copy = program.copy_out(link).await.ok()??;
        self.runner.cache(program.take_artefact());
        Some(copy)
    }

    /// Returns whether the sandbox of the next run can be given pipes.
    pub(crate) fn takes_pipes(&mut self) -> bool {
        self.lease
            .as_mut()
            .and_then(Lease::link)
            .is_some_and(|link| link.takes_pipes())
    }

    fn is_interactor(&self) -> bool {
        self.party == Party::Interactor
    }

    /// Runs the checker on a pass with the program's output. Returns an error if the checker cannot
    /// be run on this node now.
    pub(crate) async fn check(
        &mut self,
        pass: &Pass<'_>,
        printed: &Bytes,
        cancel: &CancellationToken,
    ) -> Result<CheckResult, EarlyEnd> {
        let mut reason = String::new();
        for _ in [Try::First, Try::Second] {
            let mut params = self.build_params(pass);
            match self.protocol {
                Protocol::Testlib => {
                    let printed = printed.clone().into();
                    params.data.push(file(CHECKER_OUTPUT, printed));
                }
                Protocol::Kattis => params.stdin = printed.clone().into(),
            }

            let output = OutputLog::default();
            let judged = match self.prepare_sandbox(cancel).await {
                Ok(()) => {
                    self.run_checker(params, &output, Input::none(), cancel)
                        .await
                }
                Err(early_end) => Err(early_end),
            };
            match judged {
                Err(EarlyEnd::Retry(cause)) => {
                    reason = cause;
                    // The artefact may be the cause, so the checker is compiled again.
                    self.program = None;
                    self.current_try = Try::Second;
                }
                Err(early_end) => return self.interpret_early_end(early_end),
                Ok(check) => return Ok(check),
            }
        }

        // The engine may have stopped and ended all warm sandboxes. The judge then checks it
        // before another try, as it does after a failure of the program's own sandbox.
        Err(EarlyEnd::Retry(format!(
            "the checker could not be run: {reason}"
        )))
    }

    /// Returns the result of a pass if the job was cancelled, the image is missing, or the
    /// checker did not compile.
    pub(crate) fn interpret_early_end(
        &mut self,
        early_end: EarlyEnd,
    ) -> Result<CheckResult, EarlyEnd> {
        match early_end {
            EarlyEnd::Finished(result) => Ok(self.interpret(*result)),
            early_end => Err(early_end),
        }
    }

    /// Returns the parameters of the run that judges a pass, without the output of the program.
    pub(crate) fn build_params(&mut self, pass: &Pass<'_>) -> RunParams {
        let args = pass.args.unwrap_or(self.args);
        if pass.input.is_none() {
            self.feedback = Feedback::default();
        }
        let expected = pass.case.expected.clone().unwrap_or_default();
        let mut data = vec![
            file(CHECKER_INPUT, pass.stdin()),
            file(CHECKER_EXPECTED, expected),
        ];
        if self.protocol == Protocol::Kattis {
            data.extend(self.feedback.files());
        }
        RunParams {
            collect: (self.protocol == Protocol::Kattis).then(|| Feedback::collect(self.task)),
            stdin: Content::default(),
            limits: self.task.spec.limits,
            args: args.to_vec(),
            compared: None,
            data,
            has_further_runs: self.has_further_runs,
            is_series: false,
        }
    }

    /// Runs the checker in the sandbox that [`Self::prepare_sandbox`] has provided. Its output is not
    /// streamed to clients, because it may contain secrets.
    pub(crate) async fn run_checker(
        &mut self,
        params: RunParams,
        output: &OutputLog,
        mut input: Input,
        cancel: &CancellationToken,
    ) -> Result<CheckResult, EarlyEnd> {
        let gone = || EarlyEnd::Retry("the checker's sandbox has gone".into());
        self.ready = false;
        let mut lease = self.lease.take().ok_or_else(gone)?;
        let (Some(link), Some(program)) = (lease.link(), &mut self.program) else {
            return Err(gone());
        };

        let limits = params.limits;
        let ran = program
            .run_in_sandbox(params, link, output, &mut input, cancel)
            .await;
        let mut transcript = match ran {
            Ok(transcript) => transcript,
            Err(interrupted) => {
                let ended = self
                    .runner
                    .discard_interrupted(self.task, lease, interrupted, output);
                let result = ended.await?;
                return Ok(self.interpret(result));
            }
        };
        if let Some(reason) = reason_to_retry(&transcript, &mut input) {
            self.runner.release_without_archive(lease);
            return Err(EarlyEnd::Retry(reason));
        }
        if self.party == Party::Interactor {
            transcript.disregard_late_kill();
        }

        let (stdout, stderr) = output.finish();
        let result = program.read_result(&limits, transcript, stdout, stderr);
        self.lease = Some(lease);
        Ok(self.interpret(result))
    }

    fn interpret(&mut self, result: JobResult) -> CheckResult {
        if self.protocol == Protocol::Kattis {
            return kattis::interpret(self.party, result, &mut self.feedback);
        }
        let JobResult { outcome, output } = result;
        let entrypoint = &self.task.spec.entrypoint;
        let compile = output.compile.as_ref();
        interpret(
            entrypoint,
            &outcome,
            compile,
            &output.stdout,
            &output.stderr,
        )
    }

    /// Provides a sandbox for the next run: the previous one if it is clean, otherwise another one. An
    /// interactor is compiled already, because the program would have to wait for it.
    pub(crate) async fn prepare_sandbox(
        &mut self,
        cancel: &CancellationToken,
    ) -> Result<(), EarlyEnd> {
        if !self.ready {
            let mut lease = self.reuse_or_acquire_sandbox(cancel).await?;
            lease.count_job();
            self.lease = Some(lease);
            self.ready = true;
        }
        Ok(())
    }

    async fn reuse_or_acquire_sandbox(
        &mut self,
        cancel: &CancellationToken,
    ) -> Result<Lease, EarlyEnd> {
        if let (Some(mut lease), Some(program)) = (self.lease.take(), &mut self.program) {
            let settled = match lease.link() {
                Some(link) => program.wait_until_clean(link).await,
                None => Ok(false),
            };
            match settled {
                Ok(true) if program.is_lost() => {
                    lease.return_to_pool();
                    self.runner.compile_and_fetch(program, None, cancel).await?;
                }
                Ok(true) => return Ok(lease),
                Ok(false) => lease.discard(program.discard_reason()),
                Err(broken) => lease.discard(DiscardReason::from(&broken)),
            }
        }

        if let Some(program) = &mut self.program {
            program.enter_sandbox();
            return self.runner.acquire(self.task, cancel).await;
        }

        let prepared = self
            .runner
            .prepare_program(self.task, self.current_try, cancel);
        let (mut lease, mut program) = prepared.await?;
        if self.is_interactor() && program.is_source() {
            lease.return_to_pool();
            self.runner
                .compile_and_fetch(&mut program, None, cancel)
                .await?;
            lease = self.runner.acquire(self.task, cancel).await?;
        }
        self.program.insert(program).enter_sandbox();
        Ok(lease)
    }

    /// Returns the sandbox to the pool.
    pub(crate) fn release_sandbox(self) {
        match (self.lease, &self.program) {
            (Some(lease), _) if self.ready => lease.return_to_pool(),
            (Some(lease), Some(program)) => self.runner.release(lease, program),
            _ => {}
        }
    }
}

/// Returns whether a job's checker program can judge a case.
pub(crate) const fn can_judge(spec: &JobSpec, case: &TestCase) -> bool {
    case.expected.is_some() || !spec.checker_needs_expected
}

/// Returns who judges the test cases of a job.
pub(crate) fn party(spec: &JobSpec) -> Party {
    match spec.checker {
        Checker::Interactor(_) => Party::Interactor,
        _ => Party::Checker,
    }
}

fn file(name: &str, content: Content) -> SourceFile {
    SourceFile {
        name: name.to_owned(),
        content,
        executable: false,
    }
}
