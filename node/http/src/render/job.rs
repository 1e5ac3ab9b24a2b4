//! Representation of a job.

use quorun_api::job::{Compilation, Job, Timings, Truncated};
use quorun_api::session::{Restored, RestoredState};
use quorun_api::words;
use quorun_engine::jobs::Details;
use quorun_engine::problems::results::has_score;
use quorun_model as model;
use quorun_model::{Compile, Output};
use uuid::{Uuid, uuid};

use super::delivery;
use super::notices::{missing_library, notice, waiting};
use super::results::{self, ViewOptions};
use super::values::{Encoding, cause, priority, state, time, us_to_ms, verdict, whole_ms};
use super::yardstick::yardstick;

/// Returns the id of a job as answers contain it.
pub fn id(id: model::JobId) -> Uuid {
    Uuid::from_bytes(*id.as_bytes())
}

/// Returns a job without its output, as in lists.
pub fn summary(job: &model::Job) -> Job {
    let outcome = job.outcome.as_ref();
    let judged = outcome.and_then(|outcome| outcome.judged);
    let scored = outcome.and_then(|outcome| results::scored(outcome.verdict, outcome.judged));
    let earned = scored.and_then(|judged| judged.earned);
    let notices = outcome.map(model::Outcome::notices).unwrap_or_default();
    // A job ends with its cancellation, before its node has reported any measurements.
    let cancelled_after_ms = outcome
        .filter(|outcome| outcome.verdict == model::Verdict::Cancelled && outcome.wall_us == 0)
        .and(job.started_ms.zip(job.finished_ms))
        .map(|(started_ms, finished_ms)| finished_ms.saturating_sub(started_ms));
    let measured = outcome.filter(|_| cancelled_after_ms.is_none());

    Job {
        attempts: job.attempt,
        cause: outcome.and_then(cause),
        checked: outcome.is_some_and(|outcome| outcome.judged.is_some() && !outcome.unchecked),
        cpu_ms: measured.map(|outcome| us_to_ms(outcome.cpu_us)),
        end_user: job.end_user.clone(),
        exit_code: outcome.and_then(|outcome| outcome.exit_code),
        finished_at: job.finished_ms.map(time),
        id: id(job.id),
        labels: job.labels.clone(),
        language: job.language.clone(),
        max_points: earned.map(|earned| earned.most.get()),
        memory_kb: measured.map(|outcome| outcome.memory_kb),
        message: outcome.and_then(|outcome| outcome.public_message().map(str::to_owned)),
        node: job.node,
        notices: notices.iter().map(notice).collect(),
        owner: job.owner.clone(),
        points: earned.map(|earned| earned.points.get()),
        priority: priority(job.priority),
        problem: job.problem.clone(),
        samples_only: job.samples_only,
        environment: job.environment.as_deref().map(|(name, _)| name.clone()),
        environment_build: job
            .environment
            .as_deref()
            .map(|(_, build)| build.to_string()),
        rejudge_of: job.rejudge.map(|rejudge| id(rejudge.job)),
        replaced_by: job.replaced_by.as_ref().map(|new| {
            let result = judgement(new.job, Some(&new.result));
            Box::new(result)
        }),
        score: scored.map(|judged| results::score(judged.score)),
        signal: outcome.and_then(|outcome| outcome.signal),
        started_at: job.started_ms.map(time),
        state: state(job.state),
        submitted_at: time(job.submitted_ms),
        tests_passed: judged.map(|judged| judged.passed),
        tests_total: judged.map(|judged| judged.total),
        verdict: outcome.map(|outcome| verdict(outcome.verdict)),
        wall_ms: cancelled_after_ms.or(measured.map(|outcome| us_to_ms(outcome.wall_us))),
        ..Job::default()
    }
}

/// Returns the whole job with the default parts and encoding.
pub fn details(details: &Details) -> Job {
    details_as(details, ViewOptions::default())
}

/// Returns the whole job with the requested parts and encoding.
pub fn details_as(details: &Details, mut options: ViewOptions) -> Job {
    let Details {
        job,
        output,
        waits,
        awaited: _,
        callback,
        submitted,
    } = details;
    options.has_outside_submitter = job.has_outside_submitter();
    let options = &options;

    let (stderr, stderr_base64) = options.encoding.output(&output.stderr);
    let (stdout, stdout_base64) = options.encoding.output(&output.stdout);
    let compile = output.compile.as_ref();

    // A run of a session has no other outputs than the session's state.
    let files = if job.run.is_some() {
        &[][..]
    } else {
        &output.files
    };
    let groups = match &job.outcome {
        Some(outcome) if !has_score(outcome.verdict) => Vec::new(),
        _ => results::groups(&output.groups),
    };
    let waiting = waiting(details);

    let mut rendered = Job {
        callback: callback.as_ref().map(delivery::show),
        compile: Some(compile.map(|compile| compile_step(compile, options.encoding))),
        compile_args: submitted.compile_args.clone(),
        connections: output.network.iter().map(results::connections).collect(),
        files: Some(results::files(files, options)),
        yardstick: output.yardstick.as_deref().map(yardstick),
        framework: output.framework.as_deref().map(str::to_owned),
        groups,
        notices: details
            .notices()
            .iter()
            .map(notice)
            .chain(missing_library(details))
            .collect(),
        queue_position: waits.as_ref().map(|waits| waits.position),
        runtime_ms: job
            .outcome
            .as_ref()
            .and_then(|outcome| output.runtime_us(outcome))
            .map(us_to_ms),
        stderr,
        stderr_base64,
        stdout,
        stdout_base64,
        tests: Some(results::tests(
            &output.tests,
            &output.groups,
            &submitted.not_run,
            options,
        )),
        timings: Some(timings(job, output)),
        truncated: Some(Truncated {
            stderr: output.stderr_truncated,
            stdout: output.stdout_truncated,
        }),
        wait_estimate_ms: waits.as_ref().map(|waits| waits.estimate.map(whole_ms)),
        waiting_for: waiting.as_ref().map(|waiting| waiting.text.clone()),
        waiting,
        ..summary(job)
    };
    results::add_program(&mut rendered, options);

    // These sums would give away the times of the hidden cases.
    if !job.outcome.as_ref().is_some_and(model::Outcome::is_solved)
        && output.tests.iter().any(|test| options.conceals(test))
    {
        rendered.runtime_ms = None;
        if let Some(timings) = &mut rendered.timings {
            timings.run_ms = None;
            timings.overhead_ms = None;
        }
    }
    rendered
}

/// Returns what a run has learned of its session's restore.
pub fn restored(restored: quorun_sessions::Restored) -> Restored {
    Restored {
        from_run: restored.from_run,
        state: match restored.state {
            quorun_sessions::Completeness::Full => RestoredState::Full,
            quorun_sessions::Completeness::Partial => RestoredState::Partial,
        },
        lost: restored.lost,
        changed: restored.changed,
        processes: restored.processes,
        entrypoint_repeated: restored.entrypoint_repeated,
    }
}

/// Returns the time spent in each phase of a job; null if unknown.
fn timings(job: &model::Job, output: &Output) -> Timings {
    // Time until the last attempt was assigned. A job that was never assigned queued until its end.
    let dequeued_ms = job.started_ms.or(job.finished_ms);

    let compile_us = output.compile.as_ref().map(|compile| compile.wall_us);
    let run_us = job.outcome.as_ref().map(|outcome| {
        let cases = output.times_of_cases().map(|(_, wall_us)| wall_us);
        cases.sum::<u64>().max(outcome.wall_us)
    });
    let attempt = output.attempt_us.map(us_to_ms);
    let overhead_us = output.attempt_us.map(|attempt| {
        let programs = compile_us.unwrap_or(0) + run_us.unwrap_or(0);
        attempt.saturating_sub(programs)
    });

    // Leaders stamp both times; the worker measures the duration of the attempt.
    let commit = match (job.started_ms, job.finished_ms, attempt) {
        (Some(started), Some(finished), Some(attempt)) => {
            Some(finished.saturating_sub(started).saturating_sub(attempt))
        }
        _ => None,
    };

    Timings {
        attempt_ms: attempt,
        commit_ms: commit,
        compile_ms: compile_us.map(us_to_ms),
        overhead_ms: overhead_us.map(us_to_ms),
        queued_ms: dequeued_ms.map(|dequeued| dequeued.saturating_sub(job.submitted_ms)),
        run_ms: run_us.filter(|_| attempt.is_some()).map(us_to_ms),
        // A run of a session may begin before its submission.
        total_ms: job.finished_ms.map(|end| {
            end.saturating_sub(job.submitted_ms)
                .max(attempt.unwrap_or(0))
        }),
    }
}

/// Returns the result of a compiler.
pub fn compile_step(compile: &Compile, encoding: Encoding) -> Compilation {
    let (stderr, stderr_base64) = encoding.output(&compile.stderr);
    let (stdout, stdout_base64) = encoding.output(&compile.stdout);
    Compilation {
        cached: compile.cached,
        cpu_ms: us_to_ms(compile.cpu_us),
        exit_code: compile.exit_code,
        memory_kb: compile.memory_kb,
        signal: compile.signal,
        stderr,
        stderr_base64,
        stdout,
        stdout_base64,
        truncated: compile.truncated,
        wall_ms: us_to_ms(compile.wall_us),
    }
}

/// Returns the compared part of a job's result.
pub fn judgement(
    job: quorun_model::JobId,
    result: Option<&quorun_ledger::rejudging::Judgement>,
) -> quorun_api::rejudging::Judgement {
    let judged = result.and_then(|result| result.judged);
    let scored = result.and_then(|result| results::scored(result.verdict, result.judged));
    let earned = scored.and_then(|judged| judged.earned);
    quorun_api::rejudging::Judgement {
        id: id(job),
        max_points: earned.map(|earned| earned.most.get()),
        points: earned.map(|earned| earned.points.get()),
        score: scored.map(|judged| results::score(judged.score)),
        tests_passed: judged.map(|judged| judged.passed),
        tests_total: judged.map(|judged| judged.total),
        verdict: result.map(|result| verdict(result.verdict)),
    }
}

/// Returns a finished job as an example for the OpenAPI document.
pub fn example() -> Job {
    Job {
        compile: Some(None),
        files: Some(Vec::new()),
        stderr: Some(String::new()),
        stdout: Some("hello\n".to_owned()),
        tests: Some(Vec::new()),
        timings: Some(Timings {
            attempt_ms: Some(21),
            commit_ms: Some(3),
            compile_ms: None,
            overhead_ms: Some(4),
            queued_ms: Some(1),
            run_ms: Some(17),
            total_ms: Some(25),
        }),
        truncated: Some(Truncated::default()),
        ..example_in_list()
    }
}

/// Returns the example job as it is while queued.
pub fn example_of_queued() -> Job {
    Job {
        attempts: 0,
        cpu_ms: None,
        exit_code: None,
        finished_at: None,
        memory_kb: None,
        node: None,
        queue_position: Some(3),
        started_at: None,
        state: words::JobState::Queued,
        stdout: Some(String::new()),
        timings: Some(Timings::default()),
        verdict: None,
        wait_estimate_ms: Some(Some(120)),
        wall_ms: None,
        ..example()
    }
}

/// Returns the example job as it is in a list.
pub fn example_in_list() -> Job {
    Job {
        attempts: 1,
        cpu_ms: Some(14),
        exit_code: Some(0),
        finished_at: Some("2026-01-01T00:00:00.025Z".to_owned()),
        id: uuid!("01900000-0000-7000-8000-000000000000"),
        labels: vec!["first".to_owned()],
        language: "python".to_owned(),
        memory_kb: Some(9216),
        node: Some(2),
        started_at: Some("2026-01-01T00:00:00.001Z".to_owned()),
        state: words::JobState::Finished,
        submitted_at: "2026-01-01T00:00:00.000Z".to_owned(),
        verdict: Some(words::Verdict::Accepted),
        wall_ms: Some(17),
        ..Job::default()
    }
}
