//! One run of a test case, with a path for each [`CaseKind`].

use bytes::Bytes;
use quorun_model::Content;
use quorun_model::job::{Cause, JobResult, Limits, Party, Reason, TestCase, Verdict};
use quorun_sandbox::attempt::input::Input;
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::failure::reason_to_retry;
use quorun_sandbox::warden_client::{Link, Transcript};
use quorun_warden::protocol::End;

use super::{CaseRunner, Obstacle, named_files};
use crate::judging::calls::{Batch, SHARED_PROCESS_ENDED, reuse};
use crate::judging::checker::{CheckResult, CheckedRun, Pass, can_judge};
use crate::judging::summary::as_syntax_error;
use crate::judging::{built_in, interaction};
use crate::running::program::RunParams;
use crate::running::request;
use crate::running::tries::EarlyEnd;
use crate::running::work::CaseKind;

/// One run of the program for a test case.
struct CaseRun<'a> {
    index: usize,
    pass: Pass<'a>,
    /// The limits of the case, without a margin.
    limits: Limits,
    /// The program's output. This log has no readers, because the case may be hidden.
    output: OutputLog,
}

/// The cases that a run has decided, from the current one on: usually one, several if they have shared
/// a process, and none if the run is to be repeated.
type Decided = Vec<CheckedRun>;

impl<'a> CaseRunner<'a> {
    /// Runs the program once for the current case, and checks the result.
    pub(super) async fn run_case(
        &mut self,
        index: usize,
        case: &'a TestCase,
        link: &mut Link,
    ) -> Result<Decided, Obstacle> {
        let run = CaseRun {
            index,
            pass: Pass {
                case,
                input: self.passes.input().cloned(),
                args: self.cases.groups().checker_args(case),
            },
            limits: case.limits(&self.task.spec.limits),
            output: OutputLog::default(),
        };

        // Boxed, so that a task reserves memory only for the state of its own kind.
        match self.kind {
            CaseKind::Output => Box::pin(self.judge_by_output(&run, link)).await,
            CaseKind::Dialogue => Box::pin(self.judge_by_dialogue(&run, link)).await,
            CaseKind::Calls => Box::pin(self.judge_by_calls(&run, link)).await,
        }
    }

    async fn judge_by_output(
        &mut self,
        run: &CaseRun<'_>,
        link: &mut Link,
    ) -> Result<Decided, Obstacle> {
        let mut params = self.build_params(run);
        named_files::add_to_run(run.pass.case, &mut params);
        let transcript = self.run_program(run, params, link).await?;
        let repetition = self.timing.reason_to_repeat(&transcript.end, &run.limits);
        let mut result = self.read_result(run, transcript, link).await?;
        if let Some(reason) = repetition {
            self.cases.note_repetition(run.index, reason);
            return Ok(Vec::new());
        }

        // A program that has failed or exceeded a limit has its verdict, whatever it has printed.
        let lacking = named_files::take_output(run.pass.case, &mut result.output);
        let check = match result.outcome.verdict {
            Verdict::Accepted if lacking.is_some() => lacking,
            Verdict::Accepted => self.check_output(&run.pass, &result).await?,
            _ => None,
        };
        Ok(vec![CheckedRun {
            result,
            check,
            isolated: None,
        }])
    }

    async fn judge_by_dialogue(
        &mut self,
        run: &CaseRun<'_>,
        link: &mut Link,
    ) -> Result<Decided, Obstacle> {
        let params = self.build_params(run);
        let interactor = self.judge.as_mut().ok_or_else(|| lacks("an interactor"))?;
        interactor.prepare_sandbox(self.cancel).await?;

        let permit = self
            .timing
            .wait_for_run_permit(&self.runner.run_lock, self.cancel)
            .await;
        let (transcript, mut dialogue) = interaction::run_dialogue(
            &mut self.program,
            params,
            link,
            &run.output,
            interactor,
            &run.pass,
            self.cancel,
        )
        .await?;
        drop(permit);
        if let Some(reason) = dialogue.reason_to_retry.take() {
            return Err(Obstacle::SandboxFailed(reason));
        }

        let repetition = if dialogue.may_be_flood {
            Some("exceeded a limit of the interactor".to_owned())
        } else if run.pass.input.is_none() {
            self.timing.reason_to_repeat(&transcript.end, &run.limits)
        } else {
            // A later pass cannot be repeated: the interactor has changed the files that it keeps.
            None
        };
        let mut result = self.read_result(run, transcript, link).await?;
        if let Some(reason) = repetition {
            self.cases.note_repetition(run.index, reason);
            return Ok(Vec::new());
        }

        // Past its CPU limit the program should have been stopped, so its answers there do not count.
        let check = match self
            .timing
            .has_used_cpu_margin(&result.outcome, &run.limits)
        {
            true => None,
            false => dialogue.verdict(&mut result.outcome)?,
        };
        Ok(vec![CheckedRun {
            result,
            check,
            isolated: None,
        }])
    }

    async fn judge_by_calls(
        &mut self,
        run: &CaseRun<'_>,
        link: &mut Link,
    ) -> Result<Decided, Obstacle> {
        let batch = Batch::new(self.cases, run.index, self.may_share_process);
        let batch = batch.ok_or_else(|| lacks("calls"))?;
        let mut params = self.build_params(run);
        batch.add_calls(&mut params, self.may_reuse).await?;
        let is_series = params.is_series;

        let transcript = self.run_program(run, params, link).await?;
        let result = self.read_result(run, transcript, link).await?;
        if self.is_resumed && result.outcome.verdict == Verdict::MemoryLimit {
            self.cases.note_repetition(run.index, reuse::LACKED_MEMORY);
            return Ok(Vec::new());
        }
        if is_series && reuse::needs_process(&result) {
            self.may_reuse = false;
            self.cases.note_repetition(run.index, reuse::NEEDED_PROCESS);
            return Ok(Vec::new());
        }

        let checked = batch
            .check_records(result, &mut self.judge, self.cancel)
            .await?;
        if checked.interrupts_next {
            let next = run.index + checked.results.len();
            self.cases.note_repetition(next, SHARED_PROCESS_ENDED);
        }
        Ok(checked.results)
    }

    fn build_params(&self, run: &CaseRun<'_>) -> RunParams {
        let spec = &self.task.spec;
        let case = run.pass.case;
        let mut params = RunParams {
            args: case.args.clone(),
            compared: self.compared_bytes(case),
            data: case.files.clone(),
            has_further_runs: spec.tests.len() > run.index + 1 || spec.passes.is_some(),
            ..RunParams::new(run.pass.stdin(), run.limits)
        };
        self.timing.add_margin(&mut params);
        params
    }

    /// Returns how many bytes of stdout are compared, or `None` if it is not compared.
    fn compared_bytes(&self, case: &TestCase) -> Option<u64> {
        let spec = &self.task.spec;
        if self.judge.is_none() && case.expected.is_none() && !spec.collects_answers {
            return None;
        }
        let expected = case.expected.as_ref().map_or(0, Content::size);
        Some(request::compared_bytes(&spec.limits, expected))
    }

    /// Runs the program with no other input than that of the parameters.
    async fn run_program(
        &mut self,
        run: &CaseRun<'_>,
        params: RunParams,
        link: &mut Link,
    ) -> Result<Transcript, Obstacle> {
        let _permit = self
            .timing
            .wait_for_run_permit(&self.runner.run_lock, self.cancel)
            .await;
        let mut input = Input::none();
        let transcript = self
            .program
            .run_in_sandbox(params, link, &run.output, &mut input, self.cancel)
            .await?;

        match reason_to_retry(&transcript, &mut input) {
            Some(reason) => Err(Obstacle::SandboxFailed(reason)),
            None => Ok(transcript),
        }
    }

    /// Returns the result of a run before any check, unless it shows that no case can run.
    async fn read_result(
        &mut self,
        run: &CaseRun<'_>,
        transcript: Transcript,
        link: &mut Link,
    ) -> Result<JobResult, Obstacle> {
        let has_run = matches!(transcript.end, End::Ran(_));
        let (stdout, stderr) = run.output.finish();
        let mut result = self
            .program
            .read_result(&run.limits, transcript, stdout, stderr);
        self.timing.enforce_limits(&mut result.outcome, &run.limits);

        if !has_run {
            return Err(Obstacle::Unrunnable(Box::new(result)));
        }
        if run.index == 0
            && self
                .program
                .has_syntax_error(&result, link, self.cancel)
                .await
        {
            let is_secret = run.pass.case.hidden && !self.task.spec.reveals_failure;
            let result = as_syntax_error(result, is_secret);
            return Err(Obstacle::Unrunnable(Box::new(result)));
        }
        Ok(result)
    }

    /// Checks the output of a program that has ended well. Returns `None` if there is nothing to check.
    async fn check_output(
        &mut self,
        pass: &Pass<'_>,
        JobResult { output, .. }: &JobResult,
    ) -> Result<Option<CheckResult>, EarlyEnd> {
        let spec = &self.task.spec;
        let has_judge = self.judge.is_some() && can_judge(spec, pass.case);
        if !has_judge && pass.case.expected.is_none() && !spec.collects_answers {
            return Ok(None);
        }
        if output.stdout_truncated {
            let compared_kb = self.compared_bytes(pass.case).unwrap_or_default() / 1024;
            let message = format!("printed more than the {compared_kb} KiB that are compared");
            let cause = Party::Program.failed(Reason::LongAnswer);
            return Ok(Some(CheckResult::failed(cause, message)));
        }

        // The output of a model solution becomes the expected one.
        if spec.collects_answers {
            return Ok(Some(CheckResult {
                answer: Some(output.stdout.clone()),
                ..CheckResult::judged(true)
            }));
        }

        if has_judge && let Some(judge) = &mut self.judge {
            // Boxed, so that tasks without such a checker reserve no memory for its state.
            let check = Box::pin(judge.check(pass, &output.stdout, self.cancel));
            return check.await.map(Some);
        }

        let expected = match &pass.case.expected {
            Some(expected) => self.task.files.read(expected).await,
            None => Ok(Bytes::new()),
        };
        let expected = expected.map_err(EarlyEnd::Retry)?;
        let check = built_in::check(&spec.checker, output.stdout.clone(), expected).await;
        let message = "what was printed could not be compared with what was expected";
        Ok(Some(check.unwrap_or_else(|| {
            CheckResult::failed(Cause::CLUSTER, message)
        })))
    }
}

/// Ends a task that is not of the kind that it names.
fn lacks(what: &str) -> EarlyEnd {
    EarlyEnd::finished(JobResult::internal_error(format!("the task lacks {what}")))
}
