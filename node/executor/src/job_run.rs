//! Runs of a job: a single one, or one for each test case. All of them use the same sandbox for as
//! long as it remains usable.
//!
//! A program is compiled once. Before it runs for the first time, the warden takes an archive of
//! its box. Each further case starts from that archive, in a wiped box and as another user. If a
//! case makes the sandbox unusable, for example by exhausting its memory, the sandbox is replaced
//! and the archive is moved to the new one. The expected output of a case never enters the sandbox.
//!
//! With `parallel`, [further sandboxes](crate::spare) help after the first case. Each has a run of
//! its own, and all take their cases from the same [`Cases`].

use bytes::Bytes;
use quorun_ledger::Content;
use quorun_ledger::job::{
    Cause, Compile, JobResult, Judged, Limits, Outcome, Output, Party, Reason, TestCase,
    TestResult, Verdict,
};
use quorun_warden::protocol::End;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::artefacts::{Artefact, ArtefactKey};
use crate::input::Input;
use crate::judging::built_in;
use crate::judging::calls::{Batch, SHARED_PROCESS_ENDED};
use crate::judging::cases::{Cases, MAX_CASE_OUTPUT, Turn, beginning, is_over};
use crate::judging::interaction;
use crate::judging::judge::{CheckResult, Judge, Pass, can_judge};
use crate::judging::passes::Passes;
use crate::judging::timing::{self, SecondRuns};
use crate::output_log::OutputLog;
use crate::program::{JobProgram, RunParams};
use crate::quiet::Quiet;
use crate::sandboxes::RunResult;
use crate::slots::SpareSlot;
use crate::task;
use crate::task::Task;
use crate::verdict::failure;
use crate::warden_client::{Interrupted, Link, SandboxError};

/// Message of a program that its interpreter cannot parse.
const SYNTAX_ERROR: &str = "the program has a syntax error";

/// Maximum length of the quote from a program's stderr in a job's message, in characters.
const MAX_QUOTE: usize = 200;

/// The runs of a task, one after the other.
#[derive(Debug)]
pub(crate) struct JobRun<'a> {
    task: &'a Task,
    program: JobProgram<'a>,
    cases: &'a Cases<'a>,
    /// The current test case. `None` if the job has none, or if no further one is left.
    turn: Option<Turn<'a>>,
    /// Passes of the current test case.
    passes: Passes,
    second_runs: SecondRuns,
    helpers: Helpers<'a>,
    /// Test cases that call a function may share a run.
    may_share: bool,
}

/// Compiled programs of a job, for its further runs.
#[derive(Debug)]
pub(crate) struct Shared<'a> {
    pub(crate) program: JobProgram<'a>,
    /// The program's artefact, if it is to be cached.
    pub(crate) artefact: Option<(ArtefactKey, Artefact)>,
    /// The checker or interactor, if it was compiled.
    pub(crate) checker: Option<JobProgram<'a>>,
}

/// Relation of a run to others of the same job.
#[derive(Debug)]
pub(crate) enum Helpers<'a> {
    /// No other run helps with the test cases.
    None,
    /// Others start when they have the program, after the first case.
    Start(oneshot::Sender<Shared<'a>>),
    /// This run is a helper. It ends when no case can begin, or a job needs its slot.
    Helper(&'a SpareSlot),
}

/// Next step after the runs in one sandbox.
#[derive(Debug)]
pub(crate) enum NextStep {
    /// The job has its result.
    Finished(Box<JobResult>),
    /// The remaining cases need a fresh sandbox.
    FreshSandbox,
    /// The program is too large for the warden to hold it while it runs. It must be compiled in
    /// another sandbox and transferred from there for each of the remaining cases.
    CompileApart,
    /// The sandbox failed before the program ran. Another one may work.
    SandboxFailed(String),
    /// The output cannot be checked in this try.
    NotJudged(RunResult),
}

impl<'a> JobRun<'a> {
    /// Creates the runs of a task, all of them with the same program.
    pub(crate) fn new(
        task: &'a Task,
        program: JobProgram<'a>,
        cases: &'a Cases<'a>,
        helpers: Helpers<'a>,
    ) -> Self {
        Self {
            task,
            program,
            cases,
            turn: cases.begin(),
            passes: Passes::default(),
            second_runs: SecondRuns::default(),
            helpers,
            may_share: true,
        }
    }

    pub(crate) fn task(&self) -> &'a Task {
        self.task
    }

    /// Returns the log that receives the output of a single run.
    pub(crate) fn output(&self) -> &'a OutputLog {
        self.cases.output()
    }

    fn has_tests(&self) -> bool {
        !self.task.spec.tests.is_empty()
    }

    /// Performs the remaining runs in a clean sandbox, until the job has its result or the sandbox
    /// cannot be used any further.
    pub(crate) async fn run_remaining(
        &mut self,
        link: &mut Link,
        judge: &mut Option<Judge<'a>>,
        quiet: &Quiet,
        input: &mut Input,
        cancel: &CancellationToken,
    ) -> Result<NextStep, Interrupted> {
        let broken = |cause| Interrupted {
            cause,
            started: false,
        };
        self.program.enter_sandbox();
        if !self.has_tests() {
            // A program that waits for a person would hold up all second runs.
            let _running = match self.task.spec.interactive {
                true => None,
                false => quiet.enter(false, cancel).await,
            };
            return self.run_once(link, input, cancel).await;
        }
        while let Some((index, case)) = self.case() {
            if index > 0 {
                self.share(link, judge, cancel).await.map_err(broken)?;
            }
            let limits = case.limits(&self.task.spec.limits);
            let compared = self.compared(case, &limits, judge.is_some());
            let pass = Pass {
                case,
                input: self.passes.input().cloned(),
                args: self.cases.groups().checker_args(case),
            };
            let mut params = RunParams {
                collect: None,
                stdin: pass.stdin(),
                limits,
                args: case.args.clone(),
                compared,
                data: case.files.clone(),
                further: self.task.spec.tests.len() > index + 1 || self.task.spec.passes.is_some(),
            };
            let batch = Batch::new(self.cases, index, self.may_share);
            if let Some(batch) = &batch
                && let Err(run_result) = Box::pin(batch.adapt(&mut params)).await
            {
                return Ok(NextStep::NotJudged(run_result));
            }
            let is_timed = self.task.spec.problem.is_some() && batch.is_none();
            if is_timed {
                (params.limits, params.further) = (timing::with_margin(limits), true);
            }
            // The output of a test case has a log without readers because it may be secret.
            let output = OutputLog::default();
            let interactor = judge.as_mut().filter(|judge| judge.is_interactor());
            let mut input = Input::none();
            let (transcript, dialogue) = if let Some(judge) = interactor {
                if let Err(run_result) = judge.prepare(cancel).await {
                    return Ok(NextStep::NotJudged(run_result));
                }
                let _running = self.second_runs.enter(quiet, cancel).await;
                let program = &mut self.program;
                let run = interaction::run(program, params, link, &output, judge, &pass, cancel);
                // Boxed, like the check below.
                let (transcript, dialogue, used) = Box::pin(run).await?;
                input = used;
                (transcript, Some(dialogue))
            } else {
                let _running = self.second_runs.enter(quiet, cancel).await;
                let run = self.program.run(params, link, &output, &mut input, cancel);
                (run.await?, None)
            };
            if let Some(reason) = failure(&transcript, &mut input) {
                return Ok(NextStep::SandboxFailed(reason));
            }
            let ran = matches!(transcript.end, End::Ran(_));

            // An interactor has changed what it keeps from earlier passes.
            let is_repeatable = is_timed && (dialogue.is_none() || pass.input.is_none());
            let repetition = match &dialogue {
                Some(dialogue) if dialogue.may_be_flood => {
                    Some("exceeded a limit of the interactor".to_owned())
                }
                _ if is_repeatable => self.second_runs.reason(&transcript.end, &limits),
                _ => None,
            };
            if let Some(first_run) = &repetition {
                self.cases.note_repetition(index, first_run);
            }

            let (stdout, stderr) = output.finish();
            let mut result = self.program.result(&limits, transcript, stdout, stderr);
            if is_timed {
                timing::enforce(&mut result.outcome, &limits);
            }
            if !ran {
                return Ok(NextStep::Finished(Box::new(result)));
            }
            let hidden = case.hidden;
            if index == 0 && self.program.has_syntax_error(&result, link, cancel).await {
                return Ok(NextStep::Finished(Box::new(not_run(result, hidden))));
            }
            let decided = match (batch, dialogue) {
                _ if repetition.is_some() => Ok(Vec::new()),
                (Some(batch), _) => match Box::pin(batch.results(result, judge, cancel)).await {
                    Ok(decided) => {
                        if decided.interrupts_next {
                            let next = index + decided.results.len();
                            self.cases.note_repetition(next, SHARED_PROCESS_ENDED);
                        }
                        Ok(decided.results)
                    }
                    Err(run_result) => Err(run_result),
                },
                // Nothing that the program has said in its margin counts.
                _ if is_timed && result.outcome.cpu_us > limits.cpu_ms * 1000 => {
                    Ok(vec![(result, None)])
                }
                (None, Some(dialogue)) => dialogue
                    .verdict(&result.outcome)
                    .map(|checked| vec![(result, checked)]),
                (None, None) => {
                    let checked = self.check(&pass, &result, judge, cancel).await;
                    checked.map(|checked| vec![(result, checked)])
                }
            };
            let ended = match decided {
                Ok(decided) => self.run_ended(index, decided).await,
                Err(run_result) => return Ok(NextStep::NotJudged(run_result)),
            };
            if let Some(result) = ended {
                return Ok(NextStep::Finished(Box::new(result)));
            }
            if self.program.is_lost() {
                return Ok(NextStep::CompileApart);
            }
            if !self.program.wait_until_clean(link).await.map_err(broken)? {
                return Ok(NextStep::FreshSandbox);
            }
        }
        Ok(NextStep::Finished(Box::new(self.summary())))
    }

    /// Performs the run of a job without test cases.
    async fn run_once(
        &mut self,
        link: &mut Link,
        input: &mut Input,
        cancel: &CancellationToken,
    ) -> Result<NextStep, Interrupted> {
        let limits = self.task.spec.limits;
        let params = RunParams {
            stdin: self.task.spec.stdin.clone(),
            limits,
            args: Vec::new(),
            compared: None,
            data: Vec::new(),
            further: false,
            collect: None,
        };
        let transcript = self
            .program
            .run(params, link, self.output(), input, cancel)
            .await?;
        if let Some(reason) = failure(&transcript, input) {
            return Ok(NextStep::SandboxFailed(reason));
        }
        let (stdout, stderr) = self.output().finish();
        let mut result = self.program.result(&limits, transcript, stdout, stderr);
        if self.task.spec.output_order {
            result.output.order = self.output().order();
        }
        if self.program.has_syntax_error(&result, link, cancel).await {
            // The output stays in stdout and stderr, where clients that followed the job saw
            // it.
            result.outcome.fail(Cause::SYNTAX_ERROR, SYNTAX_ERROR);
        }
        Ok(NextStep::Finished(Box::new(result)))
    }

    /// Records what a run has decided, from the case `first` on. Returns the job's result if no case is
    /// left.
    async fn run_ended(
        &mut self,
        first: usize,
        decided: Vec<(JobResult, Option<CheckResult>)>,
    ) -> Option<JobResult> {
        for (index, (result, mut checked)) in (first..).zip(decided) {
            let is_skipped = self.case().is_none_or(|(current, _)| current != index);
            if !is_skipped
                && !self
                    .passes
                    .ended(&result, checked.as_mut(), &self.task.spec)
                && let Some(result) = self.case_ended(result, checked).await
            {
                return Some(result);
            }
        }
        None
    }

    /// Gives each further case a run of its own. Returns whether the last run had several, so that none
    /// of them can be blamed for the loss of its sandbox.
    pub(crate) fn stop_sharing(&mut self) -> bool {
        let may_share = std::mem::take(&mut self.may_share);
        let Some((first, _)) = self.case() else {
            return false;
        };
        let Some(batch) = Batch::new(self.cases, first, may_share).filter(Batch::is_shared) else {
            return false;
        };

        for index in first..first + batch.size() {
            self.cases.note_repetition(index, SHARED_PROCESS_ENDED);
        }
        true
    }

    /// Returns whether no test case is left for this run.
    pub(crate) fn has_ended(&self) -> bool {
        self.turn.is_none()
    }

    /// Returns the current test case with its index.
    fn case(&self) -> Option<(usize, &'a TestCase)> {
        let turn = self.turn.as_ref()?;
        Some((turn.index(), turn.case()?))
    }

    /// Gives the program to the helpers if they wait for it and the sandbox has it.
    async fn share(
        &mut self,
        link: &mut Link,
        judge: &mut Option<Judge<'a>>,
        cancel: &CancellationToken,
    ) -> Result<(), SandboxError> {
        if !matches!(self.helpers, Helpers::Start(_)) {
            return Ok(());
        }
        let Some((program, artefact)) = self.program.share(link).await? else {
            return Ok(());
        };
        let checker = match judge {
            Some(judge) => judge.share(cancel).await,
            None => None,
        };
        if let Helpers::Start(helpers) = std::mem::replace(&mut self.helpers, Helpers::None) {
            // Nobody waits if the job is ending.
            let _ = helpers.send(Shared {
                program,
                artefact,
                checker,
            });
        }
        Ok(())
    }

    /// Returns how many bytes of stdout are compared, or `None` if it is not compared.
    fn compared(&self, case: &TestCase, limits: &Limits, has_judge: bool) -> Option<u64> {
        let expected = case.expected.as_ref().map(Content::size);
        (has_judge || expected.is_some() || self.task.spec.collects_answers)
            .then(|| task::compared_bytes(limits, expected.unwrap_or_default()))
    }

    /// Checks the output of a case. Returns `None` if the program has already failed or if there is
    /// nothing to check.
    async fn check(
        &self,
        pass: &Pass<'_>,
        result: &JobResult,
        judge: &mut Option<Judge<'a>>,
        cancel: &CancellationToken,
    ) -> Result<Option<CheckResult>, RunResult> {
        let case = pass.case;
        let JobResult { outcome, output } = result;
        let spec = &self.task.spec;
        let judge = judge.as_mut().filter(|_| can_judge(spec, case));
        let judged = judge.is_some() || case.expected.is_some() || spec.collects_answers;
        if outcome.verdict != Verdict::Accepted || !judged {
            return Ok(None);
        }
        if output.stdout_truncated {
            let compared = self.compared(case, &self.task.spec.limits, judge.is_some());
            let message = format!(
                "printed more than the {} KiB that are compared",
                compared.unwrap_or_default() / 1024
            );
            let cause = Party::Program.failed(Reason::LongAnswer);
            return Ok(Some(CheckResult::failed(cause, message)));
        }
        if spec.collects_answers {
            return Ok(Some(CheckResult {
                answer: Some(output.stdout.clone()),
                ..CheckResult::judged(true)
            }));
        }
        if let Some(judge) = judge {
            // Boxed, so that jobs without such a checker need not reserve memory for its state.
            let check = Box::pin(judge.check(pass, &output.stdout, cancel));
            return check.await.map(Some);
        }
        let expected = match &case.expected {
            Some(expected) => self.task.files.read(expected).await,
            None => Ok(Bytes::new()),
        };
        let expected = expected.map_err(RunResult::Retry)?;
        let checked =
            built_in::check(&self.task.spec.checker, output.stdout.clone(), expected).await;
        let message = "what was printed could not be compared with what was expected";
        Ok(Some(checked.unwrap_or_else(|| {
            CheckResult::failed(Cause::CLUSTER, message)
        })))
    }

    /// Ends the current case with the result of its run and check, and begins the next one. Returns the
    /// job's result if none is left.
    pub(crate) async fn case_ended(
        &mut self,
        result: JobResult,
        checked: Option<CheckResult>,
    ) -> Option<JobResult> {
        self.end_case(result, checked, false).await
    }

    /// Like [`case_ended`](Self::case_ended), but no case after the current one runs.
    pub(crate) async fn ended_early(
        &mut self,
        result: JobResult,
        checked: Option<CheckResult>,
    ) -> Option<JobResult> {
        self.end_case(result, checked, true).await
    }

    async fn end_case(
        &mut self,
        mut result: JobResult,
        checked: Option<CheckResult>,
        last: bool,
    ) -> Option<JobResult> {
        let Some(mut turn) = self.turn.take() else {
            return Some(result);
        };
        turn.show_case().await;
        self.passes.finish(&mut result.outcome);
        self.second_runs.finish();
        self.turn = match self.helpers {
            // The case may have been interrupted, and is given back.
            Helpers::Helper(slot) if slot.is_needed() => {
                self.cases
                    .note_repetition(turn.index(), "gave its slot to another job");
                return Some(result);
            }
            Helpers::Helper(_) => {
                turn.end(result, checked, last);
                self.cases.begin()
            }
            _ => {
                turn.end(result, checked, last);
                self.cases.next().await
            }
        };
        self.turn.is_none().then(|| self.summary())
    }

    /// Returns the result of a job with test cases: the outcome of the first case that was not
    /// accepted, with the highest resource usage of any case.
    fn summary(&self) -> JobResult {
        let tests = self.cases.results();
        // A case that Quorun itself ended takes precedence over earlier failures, because the job
        // was not judged completely.
        let find = |wanted: fn(Verdict) -> bool| {
            let mut verdicts = tests.iter().map(TestResult::verdict);
            verdicts.position(|verdict| verdict.is_some_and(wanted))
        };
        let first = find(is_over).or_else(|| find(|verdict| verdict != Verdict::Accepted));
        let most =
            |of: fn(&Outcome) -> u64| tests.iter().map(|t| of(&t.outcome)).max().unwrap_or(0);
        let Some(case) = tests.get(first.unwrap_or(tests.len().saturating_sub(1))) else {
            return JobResult::internal_error("no test case was run");
        };
        let deciding = &case.outcome;
        let outcome = Outcome {
            cpu_us: most(|outcome| outcome.cpu_us),
            wall_us: most(|outcome| outcome.wall_us),
            memory_kb: most(|outcome| outcome.memory_kb),
            message: first.map(|index| {
                let which = format!("test {} of {}", index + 1, self.task.spec.tests.len());
                match &deciding.message {
                    Some(message) => format!("{which}: {message}"),
                    None => which + &how_it_failed(case),
                }
            }),
            ..deciding.clone()
        };
        JobResult {
            outcome,
            output: Output {
                compile: self.program.compile().cloned(),
                files: Vec::from_iter(self.cases.answers()),
                tests,
                ..Output::default()
            },
        }
    }

    /// Adds the results of the cases that have ended to the result of a job whose remaining cases
    /// cannot run.
    pub(crate) fn with_tests(&self, mut result: JobResult) -> JobResult {
        result.output.tests = self.cases.results();
        result
    }

    /// Returns the program, which determines what happens to its sandbox.
    pub(crate) fn program(&self) -> &JobProgram<'a> {
        &self.program
    }

    pub(crate) fn program_mut(&mut self) -> &mut JobProgram<'a> {
        &mut self.program
    }
}

/// Returns the exit code of a failed case and the last line of its stderr. They go into the job's
/// message, for readers who do not look at the case itself.
fn how_it_failed(case: &TestResult) -> String {
    let Some(code) = case.outcome.exit_code.filter(|code| *code != 0) else {
        return String::new();
    };
    let stderr = String::from_utf8_lossy(&case.stderr);
    let last = stderr.trim_end().lines().next_back().unwrap_or_default();
    let last: String = last.trim().chars().take(MAX_QUOTE).collect();
    if last.is_empty() || case.hidden {
        return format!(": exit code {code}");
    }
    format!(": exit code {code}: {last}")
}

/// Returns the result of a job with test cases whose program cannot run at all. The interpreter's
/// message is reported as the compiler's output would be. It is omitted for a hidden case, because
/// the program may have printed the input.
fn not_run(result: JobResult, hidden: bool) -> JobResult {
    let JobResult { outcome, output } = result;
    let visible = |text: &Bytes| {
        if hidden {
            Bytes::new()
        } else {
            beginning(text, MAX_CASE_OUTPUT)
        }
    };
    let longest = output.stdout.len().max(output.stderr.len());
    let compile = Compile {
        exit_code: outcome.exit_code,
        signal: outcome.signal,
        stdout: visible(&output.stdout),
        stderr: visible(&output.stderr),
        truncated: output.stdout_truncated || output.stderr_truncated || longest > MAX_CASE_OUTPUT,
        cpu_us: outcome.cpu_us,
        wall_us: outcome.wall_us,
        memory_kb: outcome.memory_kb,
        cached: false,
    };
    JobResult {
        outcome: Outcome::failed(Cause::SYNTAX_ERROR, SYNTAX_ERROR),
        output: Output {
            compile: Some(compile),
            ..Output::default()
        },
    }
}

/// Adds the summary of all test cases to a task's result, if the task has any.
pub(crate) fn with_summary(task: &Task, mut result: JobResult) -> JobResult {
    let cases = &task.spec.tests;
    if !cases.is_empty() {
        let (judged, groups) = Judged::of(cases, &task.spec.groups, &result.output.tests);
        result.outcome.judged = Some(judged);
        result.output.groups = groups;
    }
    result
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn ended(verdict: Verdict) -> JobResult {
        JobResult {
            outcome: Outcome::without_run(verdict, "why"),
            output: Output::default(),
        }
    }

    /// Returns the verdict, the message and the number of reported cases of a job whose three cases
    /// end with these verdicts.
    fn of(verdicts: &[Verdict]) -> (Verdict, Option<String>, usize) {
        let mut task = task::tests::task(Limits::default());
        task.spec.tests = vec![TestCase::default(); 3];
        let results = verdicts.iter().map(|verdict| (ended(*verdict), None));
        let JobResult { outcome, output } = run(&task, results);
        (outcome.verdict, outcome.message, output.tests.len())
    }

    /// Returns the result of a job whose cases end like this. Only the last one ends the job.
    fn run(
        task: &Task,
        results: impl IntoIterator<Item = (JobResult, Option<CheckResult>)>,
    ) -> JobResult {
        let output = OutputLog::default();
        let cases = Cases::new(task, &output, &CancellationToken::new());
        let program = JobProgram::new(task, None, None);
        let mut job_run = JobRun::new(task, program, &cases, Helpers::None);
        let mut results = results.into_iter().filter_map(|(result, checked)| {
            let ended = job_run.case_ended(result, checked);
            ended.now_or_never().expect("nothing to wait for")
        });
        let result = results.next().unwrap();
        assert!(results.next().is_none());
        result
    }

    #[test]
    fn first_failed_case_decides_verdict() {
        use Verdict::{Accepted, Cancelled, InternalError, TimeLimit, WrongAnswer};
        let why = |number| Some(format!("test {number} of 3: why"));
        assert_eq!(
            of(&[Accepted, WrongAnswer, TimeLimit]),
            (WrongAnswer, why(2), 3)
        );
        assert_eq!(of(&[WrongAnswer, Cancelled]), (Cancelled, why(2), 2));
        assert_eq!(of(&[TimeLimit, InternalError]), (InternalError, why(2), 2));
    }

    #[test]
    fn checker_result_replaces_verdict_and_scores_add_up() {
        let mut task = task::tests::task(Limits::default());
        task.spec.tests = [3, 1, 0]
            .map(|weight| TestCase {
                weight,
                ..TestCase::default()
            })
            .to_vec();
        let half = CheckResult {
            score: Some(quorun_ledger::Score::from_millionths(500_000)),
            checker_message: Some("half".into()),
            ..CheckResult::judged(false)
        };
        let accepted = || JobResult {
            outcome: Outcome {
                message: None,
                ..ended(Verdict::Accepted).outcome
            },
            output: Output::default(),
        };
        let right = CheckResult::judged(true);
        let checked = [half, right.clone(), right];
        let results = checked.map(|checked| (accepted(), Some(checked)));
        let result = with_summary(&task, run(&task, results));
        let judged = result.outcome.judged.unwrap();
        assert_eq!((judged.passed, judged.total), (2, 3));
        assert_eq!(judged.score.millionths(), 625_000);
        assert_eq!(result.outcome.verdict, Verdict::WrongAnswer);
        assert_eq!(result.outcome.recorded_cause, Some(Cause::WRONG_ANSWER));
        // The checker's message stays with the case and does not appear in the job's message.
        assert_eq!(result.outcome.message.as_deref(), Some("test 1 of 3"));
        assert_eq!(result.output.tests[0].checker.as_deref(), Some("half"));
    }
}
