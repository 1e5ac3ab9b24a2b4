//! The tasks that run one set of test files: all at once, without the submission, and file by file.

use quorun_languages::frameworks::{Fault, Runner};
use quorun_languages::{Family, TooLarge};
use quorun_model::job::{JobResult, Outcome, Output, TestCase, TestResult, UnitTests};
use quorun_model::{Capabilities, Capability, SourceFile};

use super::run::{Part, Run};
use crate::judging::cases::is_unjudged;
use crate::running::task::Task;

/// The visible test files, or all of them.
pub(crate) struct Round<'a> {
    task: &'a Task,
    runner: Runner<'a>,
    files: Vec<SourceFile>,
    pub(crate) is_hidden: bool,
    is_last: bool,
}

impl<'a> Round<'a> {
    /// Returns the rounds of a job, of which there are one or two.
    pub(crate) fn all(task: &'a Task, tests: &UnitTests, runner: Runner<'a>) -> Vec<Self> {
        let (visible, hidden) = tests.by_visibility();
        let round = |files, is_hidden| Self {
            task,
            runner,
            files,
            is_hidden,
            is_last: is_hidden || hidden.is_empty(),
        };

        let mut rounds = Vec::new();
        if !visible.is_empty() {
            rounds.push(round(visible.to_vec(), false));
        }
        if !hidden.is_empty() {
            let mut files = visible.to_vec();
            files.retain(|file| hidden.iter().all(|other| other.name != file.name));
            files.extend_from_slice(hidden);
            rounds.push(round(files, true));
        }
        rounds
    }

    /// Returns the task that runs all files, and the submitted files that it lacks.
    pub(crate) fn whole(&self) -> Result<(Task, Vec<String>), TooLarge> {
        let prepared = self.runner.prepare(self.task.plan(), &self.files)?;
        Ok((self.task.with_plan(prepared.plan), prepared.left_out))
    }

    /// Returns the sets of submitted sources without which it may compile.
    pub(crate) fn strays(&self) -> Vec<Vec<String>> {
        self.runner.strays(&self.task.spec.files)
    }

    pub(crate) fn task_without(&self, names: &[String]) -> Task {
        let mut task = self.task.clone();
        let spec = &mut task.spec;
        spec.files.retain(|file| !names.contains(&file.name));
        if names.contains(&spec.entrypoint) {
            let mut sources = spec.files.iter().map(|file| &file.name);
            let source = sources.find(|name| Family::of_file(name).is_some());
            spec.entrypoint = source.cloned().unwrap_or_default();
        }
        task
    }

    /// Returns the same round for other submitted files.
    pub(crate) fn with_task<'b>(&self, task: &'b Task) -> Round<'b>
    where
        'a: 'b,
    {
        Round {
            task,
            files: self.files.clone(),
            ..*self
        }
    }

    /// Returns the task of the control run, if the tests may be to blame for this run.
    pub(crate) fn control(&self, run: &Run) -> Option<Task> {
        // The visible files may be only helpers, so the next round decides.
        let is_early = !self.is_last && !run.report.has_success();
        if is_early || is_unjudged(run.outcome.verdict) || !self.runner.is_doubtful(&run.report) {
            return None;
        }
        Some(self.without_submission())
    }

    pub(crate) fn without_submission(&self) -> Task {
        let plan = self.runner.control(self.task.plan(), &self.files);
        self.task.with_plan(plan)
    }

    /// Returns a directory that `start_in` names, and in which this run has found no test. A stored
    /// problem has none, because it goes on judging as its trial has allowed.
    pub(crate) fn idle_directory(&self, run: &Run) -> Option<&'a String> {
        let spec = &self.task.spec;
        if !self.is_last || spec.problem.is_some() || is_unjudged(run.outcome.verdict) {
            return None;
        }
        let mut named = spec.checker.unit_tests()?.start_in.iter();
        named.find(|directory| !run.tested_directories.contains(directory))
    }

    /// Returns the job's result, if the control run shows that the submission cannot get a score.
    pub(crate) fn refusal(
        &self,
        run: &Run,
        control: JobResult,
        capabilities: Capabilities,
    ) -> Option<JobResult> {
        if is_unjudged(control.outcome.verdict) {
            return Some(JobResult {
                outcome: control.outcome,
                output: Output::default(),
            });
        }

        let fault = match self.runner.obstacle(&self.task.spec.files, &control) {
            Some(fault) => fault,
            None if self.is_last => {
                self.runner
                    .emptiness(&self.task.spec.files, &self.files, &run.report, &control)?
            }
            None => return None,
        };
        if !self.is_hidden || !matches!(fault, Fault::Broken(_)) {
            return Some(refusal(&fault, capabilities));
        }

        // The reason can quote a hidden file, so only their owner gets it.
        let mut result = refusal(
            &Fault::Broken("a mistake in the hidden files".to_owned()),
            capabilities,
        );
        let case = TestCase {
            hidden: true,
            ..TestCase::default()
        };
        result.output.tests.push(TestResult {
            checker: Some(fault.to_string()),
            ..TestResult::new(&case, result.outcome.clone())
        });
        Some(result)
    }

    /// Returns the parts that are to be run after this run of the task `whole`.
    pub(crate) fn parts(&self, whole: &Task, run: &Run, left_out: &[String]) -> Vec<Part> {
        if !run.is_unloaded() {
            return Vec::new();
        }

        let mut helpers = Vec::new();
        let mut sources = Vec::new();
        for file in &self.files {
            match self.runner.declared(file) {
                Some(tests) => sources.push((file, tests)),
                None => helpers.push(file.clone()),
            }
        }
        if sources.len() < 2 {
            return Vec::new();
        }

        // Submitted copies of the other test files must stay out.
        let mut plan = self.task.plan();
        plan.spec
            .files
            .retain(|file| !left_out.contains(&file.name));

        let mut parts = Vec::new();
        for (source, tests) in sources {
            let files = [&helpers[..], std::slice::from_ref(source)].concat();
            let Ok(prepared) = self.runner.prepare(plan.clone(), &files) else {
                return Vec::new();
            };
            parts.push(Part {
                task: self.task.with_plan(prepared.plan),
                file: source.name.clone(),
                tests,
            });
        }

        if let Some(errors) = run.compiler_errors()
            && parts.iter().all(|part| {
                self.runner
                    .fails_again(&whole.spec, &errors, &part.task.spec)
            })
        {
            return Vec::new();
        }
        parts
    }
}

/// Returns the result of a job whose tests are refused. It has no score.
pub(crate) fn refusal(fault: &Fault, capabilities: Capabilities) -> JobResult {
    JobResult {
        outcome: Outcome::failed(
            fault.cause(),
            fault.explain(capabilities.has(Capability::Images)),
        ),
        output: Output::default(),
    }
}
