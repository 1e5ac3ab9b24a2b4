//! Test cases of a job: which of them runs next, and their results.
//!
//! With `parallel`, several sandboxes run cases of a job at once. Their results are recorded in the
//! order of the cases, so they are the same as if one case had run after the other: what a failed case
//! would have skipped counts as skipped, even if it has run.
//!
//! A case that has run more than once says so in its message.
//!
//! The subtasks of a problem often include the cases of easier ones. Such a case runs once, as in
//! problemtools, so that a program near a limit cannot pass it in one group and fail it in another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorun_model::job::{
    Answers, GroupTree, JobResult, Limits, OutputFile, Party, Points, Reason, TestCase, TestResult,
    Verdict,
};
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_sandbox::attempt::text;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::calls::{Function, Shown};
use super::checker::CheckResult;
use super::feedback;
use crate::running::task::Task;

/// Maximum length of a test case's stdout in the result, and likewise of its stderr, in bytes. The
/// comparison with the expected output is not restricted by it.
pub(crate) const MAX_CASE_OUTPUT: usize = 16 << 10;

/// Maximum total output of all test cases in a job's result, in bytes. If there are many cases,
/// less is kept of each.
const MAX_TOTAL_OUTPUT: usize = 4 << 20;

/// Maximum total size of the answers that a job collects, in bytes.
const MAX_ANSWERS: usize = 64 << 20;

/// The test cases of a task and their progress.
#[derive(Debug)]
pub(crate) struct Cases<'a> {
    task: &'a Task,
    groups: GroupTree<'a>,
    function: Option<Function<'a>>,
    /// Receives the result of each case when it is recorded.
    output: &'a OutputLog,
    progress: Mutex<Progress>,
    /// Signals that a case has ended or was given back.
    changed: Notify,
    /// Ends all runs of the job. It is cancelled with the job, and when the job has its result.
    over: CancellationToken,
}

#[derive(Debug, Default)]
struct Progress {
    /// Results of the first cases.
    recorded: Vec<TestResult>,
    /// Those of them that other groups can reuse, by their indices, with the checker's own points.
    reusable: Vec<(usize, TestResult)>,
    /// Cases that ended before one that comes earlier.
    waiting: BTreeMap<usize, Ended>,
    /// Index of the first case that has not begun.
    next: usize,
    /// Earlier cases whose run was given up.
    given_back: BTreeSet<usize>,
    /// All cases that count are recorded.
    over: bool,
    /// Outcome of the first run of each repeated case, by the case's index.
    first_runs: BTreeMap<usize, String>,
    /// Whole answers, if the job collects them.
    answers: Answers,
}

/// A case that has ended.
#[derive(Debug)]
struct Ended {
    result: TestResult,
    /// The following cases do not run, unless this one is skipped itself.
    last: bool,
}

/// The right to run a test case. The case is given back if this is dropped before the case has ended.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    cases: &'a Cases<'a>,
    index: usize,
    ended: bool,
    shown: Shown,
    /// Whether its assertion has run apart from the program.
    pub(crate) isolated: Option<bool>,
}

impl<'a> Cases<'a> {
    /// Creates the cases of a task. Their runs end when `cancel` is cancelled.
    pub(crate) fn new(task: &'a Task, output: &'a OutputLog, cancel: &CancellationToken) -> Self {
        Self {
            task,
            groups: GroupTree::of(&task.spec),
            function: Function::of(task),
            output,
            progress: Mutex::default(),
            changed: Notify::new(),
            over: cancel.child_token(),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn task(&self) -> &'a Task {
        self.task
    }

    pub(crate) fn output(&self) -> &'a OutputLog {
        self.output
    }

    /// Returns the token that ends all runs of the job.
    pub(crate) fn over(&self) -> &CancellationToken {
        &self.over
    }

    /// Notes that a case will run again. `first_run` completes the sentence "The first run …".
    pub(crate) fn note_repetition(&self, index: usize, first_run: impl Into<String>) {
        let mut progress = self.progress();
        progress
            .first_runs
            .entry(index)
            .or_insert_with(|| first_run.into());
    }

    /// Returns the groups of the cases.
    pub(crate) fn groups(&self) -> &GroupTree<'a> {
        &self.groups
    }

    /// Returns the function that the cases call, if they call one.
    pub(crate) fn function(&self) -> Option<&Function<'a>> {
        self.function.as_ref()
    }

    /// Returns the file with the program's answers, if the job collects them.
    pub(crate) fn answers(&self) -> Option<OutputFile> {
        if !self.task.spec.collects_answers {
            return None;
        }
        let content = self.progress().answers.to_file();
        Some(OutputFile {
            name: Answers::FILE.to_owned(),
            size: content.len() as u64,
            content,
            ..OutputFile::default()
        })
    }

    /// Keeps the answer of a case, or fails the case if there is no room.
    fn collect_answer(&self, index: usize, checked: &mut CheckResult) {
        let Some(answer) = checked.answer.take() else {
            return;
        };
        let mut progress = self.progress();
        let held: usize = progress.answers.0.values().map(Bytes::len).sum();
        if held + answer.len() <= MAX_ANSWERS {
            progress.answers.0.insert(index, answer);
        } else {
            let message = format!(
                "all answers together have more than {} MiB",
                MAX_ANSWERS >> 20
            );
            *checked = CheckResult::failed(Party::Program.failed(Reason::LongAnswer), message);
        }
    }

    /// Returns whether a case can begin.
    pub(crate) fn has_next(&self) -> bool {
        self.progress().next(self.task.spec.tests.len()).is_some()
    }

    /// Begins the next case. Returns `None` if none can begin now.
    pub(crate) fn begin(&'a self) -> Option<Turn<'a>> {
        let mut progress = self.progress();
        let index = progress.next(self.task.spec.tests.len())?;
        if !progress.given_back.remove(&index) {
            progress.next = index + 1;
        }
        Some(Turn {
            cases: self,
            index,
            ended: false,
            shown: Shown::default(),
            isolated: None,
        })
    }

    /// Begins the next case, if necessary after waiting for one. Returns `None` when the job has all
    /// its results.
    pub(crate) async fn next(&'a self) -> Option<Turn<'a>> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // From here on, no change is missed.
            changed.as_mut().enable();
            if let Some(turn) = self.begin() {
                return Some(turn);
            }
            if self.progress().over {
                return None;
            }
            changed.await;
        }
    }

    /// Returns the recorded results.
    pub(crate) fn results(&self) -> Vec<TestResult> {
        self.progress().recorded.clone()
    }

    /// Records a case that has ended, and those after it that have waited for it.
    fn ended(&self, index: usize, ended: Ended) {
        let mut progress = self.progress();
        if progress.over || index < progress.recorded.len() {
            return;
        }
        progress.waiting.insert(index, ended);
        while let Some(ended) = progress.take_next() {
            if self.task.spec.problem.is_some() && self.task.spec.groups.len() > 1 {
                let own = (progress.recorded.len(), ended.result.clone());
                progress.reusable.push(own);
            }
            self.record(&mut progress, ended.result);
            if ended.last || self.skip(&mut progress) {
                progress.over = true;
                self.over.cancel();
                break;
            }
        }
        drop(progress);
        self.changed.notify_waiters();
    }

    fn record(&self, progress: &mut Progress, mut result: TestResult) {
        if let Some(points) = result.points.take()
            && let Some(case) = self.task.spec.tests.get(progress.recorded.len())
            && let Some(worth) = self.groups.worth(case)
            && worth > Points::default()
        {
            result.score = Some(points.score(worth));
            result.points = Some(points);
        }
        // The output may be secret.
        self.output.push_case(TestResult {
            stdout: Bytes::new(),
            stderr: Bytes::new(),
            ..result.clone()
        });
        progress.recorded.push(result);
    }

    /// Records the next cases that are skipped or have a result already. Returns whether none is left.
    fn skip(&self, progress: &mut Progress) -> bool {
        while let Some(case) = self.task.spec.tests.get(progress.recorded.len()) {
            if self.groups.skips_next(&progress.recorded) {
                self.record(progress, TestResult::skipped(case));
            } else if let Some(result) = self.reused(progress, case) {
                self.record(progress, result);
            } else {
                return false;
            }
        }
        true
    }

    /// Returns the result that the next case had in another group. A case that its own group repeats
    /// runs again, because that is how juries test random programs.
    fn reused(&self, progress: &Progress, case: &'a TestCase) -> Option<TestResult> {
        let earlier = &self.task.spec.tests[..progress.recorded.len()];
        let mut reusable = progress.reusable.iter();
        let (_, result) = reusable.find(|(index, _)| self.is_same(case, &earlier[*index]))?;
        let is_repeated = earlier
            .iter()
            .any(|other| other.group == case.group && self.is_same(case, other));
        (!is_repeated).then(|| TestResult {
            name: case.name.clone(),
            group: case.group,
            ..result.clone()
        })
    }

    /// Returns whether two cases are run and checked alike.
    fn is_same(&self, case: &'a TestCase, other: &'a TestCase) -> bool {
        let key = |case: &'a TestCase| {
            let TestCase {
                stdin,
                expected,
                hidden,
                cpu_ms,
                wall_ms,
                args,
                files,
                checker_args: _,
                name: _,
                weight: _,
                group: _,
                is_shared,
                input_file,
                output_file,
            } = case;
            let start = (cpu_ms, wall_ms, args, files, is_shared);
            (stdin, expected, hidden, start, input_file, output_file)
        };
        key(case) == key(other) && self.groups.checker_args(case) == self.groups.checker_args(other)
    }

    fn give_back(&self, index: usize) {
        self.progress().given_back.insert(index);
        self.changed.notify_waiters();
    }

    /// Returns whether a case with this verdict is shown to the submitter, and ends the job.
    fn reveals(&self, verdict: Verdict) -> bool {
        self.task.spec.reveals_failure && verdict != Verdict::Accepted && !is_unjudged(verdict)
    }

    /// Returns the result of a case with that of its check, if there was one.
    fn judged(
        &self,
        case: &TestCase,
        result: JobResult,
        checked: Option<CheckResult>,
    ) -> TestResult {
        let JobResult {
            mut outcome,
            output,
        } = result;
        if let Some(checked) = &checked {
            outcome.verdict = checked.verdict;
            outcome.recorded_cause = checked.cause;
            outcome.message.clone_from(&checked.message);
        }
        let revealed = self.reveals(outcome.verdict);
        let limit = match self.task.spec.tests.len() {
            // As much as without test cases.
            1 => kept_output(&self.task.spec.limits),
            _ if revealed => MAX_CASE_OUTPUT,
            cases => case_output_limit(cases),
        };
        let mut ended = TestResult {
            stdout_truncated: output.stdout_truncated || output.stdout.len() > limit,
            stderr_truncated: output.stderr_truncated || output.stderr.len() > limit,
            stdout: beginning(&output.stdout, limit),
            stderr: beginning(&output.stderr, limit),
            revealed,
            ..TestResult::new(case, outcome)
        };
        let is_explained = checked.is_some();
        if let Some(checked) = checked {
            ended.score = checked.score;
            ended.returned = checked.returned;
            ended.checker = checked.checker_message;
            ended.team_message = checked.team_message;
            ended.points = checked.points;
            ended.own_us = checked.own_us;
        }
        feedback::name_exception(&mut ended, &output.stderr, is_explained);

        // A custom test can make another owner's checker crash, and the error can quote its source.
        let problem = self.task.spec.problem.as_ref();
        if ended.outcome.verdict == Verdict::InternalError
            && problem.is_some_and(|problem| problem.samples_only && problem.sharer().is_some())
        {
            ended.checker = None;
        }
        ended
    }
}

impl Progress {
    /// Returns the index of the next case to run. Cases after one that ends the job do not run.
    fn next(&self, cases: usize) -> Option<usize> {
        if self.over {
            return None;
        }
        let mut waiting = self.waiting.iter();
        let last = waiting.find_map(|(index, ended)| ended.last.then_some(*index));
        let given_back = self.given_back.range(self.recorded.len()..).next();
        let next = given_back.copied();
        let next = next.unwrap_or_else(|| self.next.max(self.recorded.len()));
        (next < last.unwrap_or(cases)).then_some(next)
    }

    /// Returns the case that follows those recorded, if it has ended. Drops those that were skipped.
    fn take_next(&mut self) -> Option<Ended> {
        self.waiting = self.waiting.split_off(&self.recorded.len());
        self.waiting.remove(&self.recorded.len())
    }
}

impl<'a> Turn<'a> {
    /// Returns the index of the case.
    pub(crate) fn index(&self) -> usize {
        self.index
    }

    /// Returns the case.
    pub(crate) fn case(&self) -> Option<&'a TestCase> {
        self.cases.task.spec.tests.get(self.index)
    }

    /// Lets the result show those data of the case that the submitter may see after this run.
    pub(crate) async fn show_case(&mut self, run: &JobResult, check: Option<&CheckResult>) {
        let Some(case) = self.case() else {
            return;
        };
        let verdict = check.map_or(run.outcome.verdict, |check| check.verdict);
        let is_revealed = self.cases.reveals(verdict);
        if let Some(function) = self.cases.function() {
            self.shown = Box::pin(function.show(case, is_revealed)).await;
            return;
        }

        // The submitter of a job has its cases, unless they are those of a problem.
        let task = self.cases.task;
        let is_of_interest = task.spec.problem.as_ref().is_some_and(|problem| {
            !case.hidden && (problem.samples_only || verdict != Verdict::Accepted)
        });
        let limit = if is_revealed {
            MAX_CASE_OUTPUT
        } else if is_of_interest {
            case_output_limit(task.spec.tests.len())
        } else {
            return;
        };
        self.shown = Box::pin(feedback::show_texts(task, case, limit)).await;
    }

    /// Ends the case with the result of its run and check. No further cases run if `last` is set, if
    /// Quorun itself ended the case, or if it failed and the job stops then.
    pub(crate) fn end(mut self, result: JobResult, mut checked: Option<CheckResult>, last: bool) {
        self.ended = true;
        let Some(case) = self.case() else {
            return;
        };

        if let Some(checked) = &mut checked {
            self.cases.collect_answer(self.index, checked);
        }
        let Shown {
            arguments,
            expected,
            stdin,
        } = std::mem::take(&mut self.shown);
        let mut result = TestResult {
            arguments,
            expected,
            stdin,
            isolated: self.isolated,
            ..self.cases.judged(case, result, checked)
        };
        if let Some(first_run) = self.cases.progress().first_runs.remove(&self.index) {
            let remark = format!("second run; the first {first_run}");
            result.outcome.message = Some(match &result.outcome.message {
                Some(message) => format!("{message} ({remark})"),
                None => remark,
            });
        }

        let verdict = result.outcome.verdict;
        let failed = verdict != Verdict::Accepted;
        let stops = result.revealed || (failed && self.cases.task.spec.stop_on_failure);
        let last = last || is_unjudged(verdict) || stops;
        self.cases.ended(self.index, Ended { result, last });
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if !self.ended {
            self.cases.give_back(self.index);
        }
    }
}

/// Returns whether Quorun itself ended the case, which is not a failure of the program.
pub(crate) const fn is_unjudged(verdict: Verdict) -> bool {
    matches!(verdict, Verdict::Cancelled | Verdict::InternalError)
}

/// Returns the maximum length in bytes of each of the two streams of a case, for a job with this
/// many cases.
fn case_output_limit(cases: usize) -> usize {
    MAX_CASE_OUTPUT.min(MAX_TOTAL_OUTPUT / 2 / cases.max(1))
}

/// Returns how many bytes of each stream are kept of a single run.
fn kept_output(limits: &Limits) -> usize {
    let kept = usize::try_from(limits.output_kb.saturating_mul(1024)).unwrap_or(usize::MAX);
    kept.clamp(MAX_CASE_OUTPUT, MAX_TOTAL_OUTPUT / 2)
}

/// Returns the beginning of an output, without an incomplete character at its end.
pub(crate) fn beginning(output: &Bytes, limit: usize) -> Bytes {
    let limit = match output.get(..limit) {
        Some(beginning) => text::complete_len(beginning),
        None => output.len(),
    };
    // Copied, because a slice would keep the whole output in memory.
    Bytes::copy_from_slice(&output[..limit])
}

#[cfg(test)]
mod tests {
    use quorun_model::job::{Limits, Outcome, Output, TestGroup};

    use super::*;

    #[test]
    fn kept_output_of_cases_is_bounded() {
        assert_eq!(case_output_limit(1), MAX_CASE_OUTPUT);
        assert_eq!(case_output_limit(128), MAX_CASE_OUTPUT);
        for cases in [129, 500, 1000] {
            assert!(
                case_output_limit(cases) < MAX_CASE_OUTPUT
                    && 2 * cases * case_output_limit(cases) <= MAX_TOTAL_OUTPUT
            );
        }
        assert!(
            case_output_limit(1000) >= 2 << 10,
            "{}",
            case_output_limit(1000)
        );
    }

    fn result(verdict: Verdict) -> JobResult {
        JobResult {
            outcome: Outcome::without_run(verdict, "why"),
            output: Output::default(),
        }
    }

    /// Runs cases with these verdicts in the order `ends`, and returns those that are recorded.
    /// `None` stands for a skipped one.
    fn recorded(task: &Task, verdicts: &[Verdict], ends: &[usize]) -> Vec<Option<Verdict>> {
        let output = OutputLog::default();
        let cases = Cases::new(task, &output, &CancellationToken::new());
        let mut turns: Vec<_> = verdicts.iter().map(|_| cases.begin()).collect();
        for index in ends {
            let turn = turns[*index].take().unwrap();
            assert_eq!(turn.index(), *index);
            turn.end(result(verdicts[*index]), None, false);
        }
        assert!(cases.over().is_cancelled() && !cases.has_next());
        cases.results().iter().map(TestResult::verdict).collect()
    }

    #[test]
    fn order_in_which_cases_end_does_not_matter() {
        use Verdict::{Accepted, InternalError, TimeLimit, WrongAnswer};
        let orders = [[0, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1], [1, 3, 0, 2]];
        let mut task = crate::running::task::tests::task(Limits::default());
        task.spec.tests = vec![TestCase::default(); 4];
        for order in orders {
            let verdicts = [Accepted, WrongAnswer, InternalError, TimeLimit];
            let expected = verdicts[..3].iter().copied().map(Some);
            assert!(recorded(&task, &verdicts, &order).into_iter().eq(expected));
        }
        task.spec.stop_on_failure = true;
        for order in orders {
            let found = recorded(&task, &[Accepted, WrongAnswer, TimeLimit, Accepted], &order);
            assert_eq!(found, [Some(Accepted), Some(WrongAnswer)], "{order:?}");
        }
        // The failure in the group skips a case that would have ended the job.
        for (case, group) in task
            .spec
            .tests
            .iter_mut()
            .zip([Some(0), Some(0), Some(0), None])
        {
            case.group = group;
        }
        task.spec.stop_on_failure = false;
        task.spec.groups = vec![TestGroup {
            name: "group".into(),
            stop_on_failure: true,
            ..TestGroup::default()
        }];
        for order in orders {
            let verdicts = [Accepted, WrongAnswer, InternalError, TimeLimit];
            let expected = [Some(Accepted), Some(WrongAnswer), None, Some(TimeLimit)];
            assert_eq!(recorded(&task, &verdicts, &order), expected, "{order:?}");
        }
    }

    #[test]
    fn only_repeated_case_names_its_first_run() {
        let mut task = crate::running::task::tests::task(Limits::default());
        task.spec.tests = vec![TestCase::default(); 2];
        let output = OutputLog::default();
        let cases = Cases::new(&task, &output, &CancellationToken::new());
        cases.note_repetition(0, "was slow");
        while let Some(turn) = cases.begin() {
            turn.end(result(Verdict::WrongAnswer), None, false);
        }

        let results = cases.results().into_iter();
        let messages = Vec::from_iter(results.filter_map(|case| case.outcome.message));
        assert_eq!(messages, ["why (second run; the first was slow)", "why"]);
    }

    #[test]
    fn dropped_turn_is_given_back() {
        let mut task = crate::running::task::tests::task(Limits::default());
        task.spec.tests = vec![TestCase::default(); 3];
        task.spec.stop_on_failure = true;
        let output = OutputLog::default();
        let cases = Cases::new(&task, &output, &CancellationToken::new());
        let [first, second] = [0, 1].map(|_| cases.begin().unwrap());
        drop(first);
        second.end(result(Verdict::TimeLimit), None, false);
        let again = cases.begin().unwrap();
        assert_eq!(again.index(), 0);
        // The third case would be skipped unless the first one is.
        assert!(cases.begin().is_none() && !cases.over().is_cancelled());
        again.end(result(Verdict::Accepted), None, false);
        assert_eq!(cases.results().len(), 2);
    }
}
