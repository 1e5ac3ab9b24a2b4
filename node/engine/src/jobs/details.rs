//! A job as it is shown to clients.

use std::time::Duration;

use bytes::Bytes;
use quorun_languages::runtime_errors::missing_library;
use quorun_model::job::Party;
use quorun_model::{Delivery, Job, JobSpec, Notice, Outcome, Output, Resource, Verdict};
use quorun_sandbox::Stream as Std;

/// A job with its output.
#[derive(Clone, Debug)]
pub struct Details {
    /// The job's record.
    pub job: Job,
    /// Output of the job. Empty until the job has finished.
    pub output: Output,
    /// Queue position and expected wait. Only [`Jobs::get`](super::Jobs::get) sets it, for a queued
    /// job.
    pub waits: Option<QueueWait>,
    /// Resource for which the job waits, in the queue or on its node.
    pub awaited: Option<Resource>,
    /// State of the job's callback, if it has one.
    pub callback: Option<Delivery>,
    /// Parts of the submission that are always shown with the job.
    pub submitted: Submitted,
}

impl Details {
    /// Returns the notice of a run about the history that has given way to newer files.
    #[must_use]
    pub fn history_notice(&self) -> Option<Notice> {
        match self.output.saved.as_ref()?.dropped_checkpoints {
            0 => None,
            count => Some(Notice::CheckpointsDropped { count }),
        }
    }

    /// Returns the library for whose lack the program has failed. The output of hidden test cases is
    /// not searched, because a program can put their data into that name.
    #[must_use]
    pub fn missing_library(&self) -> Option<String> {
        let has_crashed = |outcome: &Outcome| outcome.verdict == Verdict::RuntimeError;
        if self.output.tests.is_empty() && self.job.outcome.as_ref().is_some_and(has_crashed) {
            return missing_library(&self.output.stderr);
        }
        let mut cases = self.output.tests.iter();
        if self.output.framework.is_some() {
            // A framework reports the error as the failure of a test, or ends with it.
            let mut failed = cases
                .filter(|case| !case.hidden)
                .flat_map(|case| &case.checker);
            let of_test = failed.find_map(|message| missing_library(message.as_bytes()));
            let outcome = self.job.outcome.as_ref().filter(|own| has_crashed(own));
            return of_test.or_else(|| outcome.and_then(|_| missing_library(&self.output.stderr)));
        }
        let crashed = cases.find(|case| !case.hidden && has_crashed(&case.outcome))?;
        missing_library(&crashed.stderr)
    }

    /// Returns the notices that the job's records have.
    #[must_use]
    pub fn notices(&self) -> Vec<Notice> {
        let of_outcome = self.job.outcome.iter().flat_map(Outcome::notices);
        let mut notices = Vec::from_iter(of_outcome.chain(self.history_notice()));
        if self.has_lost_output() {
            notices.push(Notice::OutputLost);
        }
        notices
    }

    /// Returns whether the cluster has ended a run that was on a node, without that node's report.
    /// Until then, its output was only in that node's memory.
    fn has_lost_output(&self) -> bool {
        let cause = self.job.outcome.as_ref().and_then(Outcome::cause);
        cause.is_some_and(|cause| cause.party == Party::Cluster)
            && self.job.attempt > 0
            && self.output.saved.is_some()
            && self.output.files.is_empty()
    }
}

/// Parts of a submission that are shown with the job.
#[derive(Clone, Debug, Default)]
pub struct Submitted {
    /// Arguments of the compiler.
    pub compile_args: Vec<String>,
    /// Name of each test case that was not run because compilation failed, and whether the test
    /// case is hidden.
    pub not_run: Vec<(Option<String>, bool)>,
}

impl Submitted {
    /// Extracts these parts from the submission of a job that has this output.
    #[must_use]
    pub fn of(spec: JobSpec, job: &Job, output: &Output) -> Self {
        let ran = if failed_to_compile(job) {
            output.tests.len()
        } else {
            spec.tests.len()
        };
        let not_run = spec.tests.into_iter().skip(ran);
        Self {
            compile_args: spec.compile_args,
            not_run: not_run.map(|test| (test.name, test.hidden)).collect(),
        }
    }
}

/// Returns whether the job has test cases that were not run because compilation failed.
pub(super) fn failed_to_compile(job: &Job) -> bool {
    let outcome = job.outcome.as_ref();
    outcome.is_some_and(|o| o.verdict == Verdict::CompileError && o.judged.is_some())
}

/// Queue position of a job and the time it is expected to wait.
#[derive(Clone, Debug)]
pub struct QueueWait {
    /// Position in the queue, starting at 1.
    pub position: u64,
    /// Expected wait at the rate of the last minute. `None` if no job was started in that minute, or
    /// if the job waits for something else.
    pub estimate: Option<Duration>,
    /// Reason why the job waits, if it is not only its turn.
    pub waiting_for: Option<String>,
}

/// Returns one of the two streams of an output.
#[must_use]
pub fn stream_of(output: &Output, stream: Std) -> &Bytes {
    match stream {
        Std::Stdout => &output.stdout,
        Std::Stderr => &output.stderr,
    }
}
