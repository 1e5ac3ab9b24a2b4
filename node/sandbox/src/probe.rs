//! Probes of whether this node can run jobs.
//!
//! An engine can answer pings and still refuse every container, never finish one, or make some in
//! which no process starts. After any such failure, the executor runs a small job of its own in a
//! new sandbox. If that fails too, the node is at fault and not a job or its image, and the executor
//! is suspended until a probe succeeds.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_warden::protocol::{Collect, File, Limits, Program, Run, Step};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::attempt::files::JobFiles;
use crate::attempt::input::Input;
use crate::attempt::output_log::OutputLog;
use crate::failure::sandbox_failed;
use crate::health::HealthState;
use crate::pool::Pool;
use crate::types::CreateError;
use crate::warden_client::Link;

/// Interval at which the need for a probe is checked.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Longest pause between two probes. The pause doubles with each probe that fails.
const MAX_PAUSE: Duration = Duration::from_secs(16);
/// Bounds of the time without progress after which an engine counts as hanging.
const MIN_STALL: Duration = Duration::from_secs(6);
const MAX_STALL: Duration = Duration::from_secs(60);
/// Time limit of the small job.
const JOB_TIMEOUT: Duration = Duration::from_secs(20);

/// Probes the engine whenever there is a reason. Never returns.
pub async fn probe_when_in_doubt(pool: &Pool, health: &HealthState) {
    let mut pause = CHECK_EVERY;
    loop {
        sleep(pause).await;
        let is_slow = pool.backend().creations().stalled >= stall_limit(pool) / 2;
        if !(health.is_doubted() || health.is_suspended() || is_slow) {
            continue;
        }

        health.settle_doubts(update_health(pool, health)).await;
        pause = if health.is_suspended() {
            (2 * pause).min(MAX_PAUSE)
        } else {
            CHECK_EVERY
        };
    }
}

async fn update_health(pool: &Pool, health: &HealthState) {
    // An engine that is down needs no suspension, which would delay its return.
    if let Err(reason) = pool.backend().check().await {
        health.set_unavailable(reason);
        return;
    }
    match probe(pool, health).await {
        Ok(()) => health.resume(),
        Err(reason) => health.suspend(reason),
    }
}

/// Returns the time without progress after which the engine hangs. A slow engine gets more.
fn stall_limit(pool: &Pool) -> Duration {
    (2 * pool.backend().creations().slowest).clamp(MIN_STALL, MAX_STALL)
}

/// Runs one probe to its end, and suspends the executor meanwhile if the engine hangs.
async fn probe(pool: &Pool, health: &HealthState) -> Result<(), String> {
    let (sender, mut outcome) = oneshot::channel();
    let probed = pool.clone();
    // In a task of the pool, so that a shutdown leaves no container behind.
    pool.spawn(async move { drop(sender.send(try_images(&probed).await)) });

    // Counted in steps, so that a pause of this process is not held against the engine.
    let mut waited = Duration::ZERO;
    loop {
        if let Ok(outcome) = timeout(CHECK_EVERY, &mut outcome).await {
            return outcome.unwrap_or(Ok(()));
        }
        waited += CHECK_EVERY;
        let limit = stall_limit(pool);
        if waited >= limit / 2
            && pool.backend().creations().stalled >= limit
            && !health.is_suspended()
        {
            let seconds = limit.as_secs();
            health.suspend(format!(
                "the container engine has created no container for {seconds} s"
            ));
        }
    }
}

/// Runs the small job in the node's own images, until it works in one. Missing images do not count.
async fn try_images(pool: &Pool) -> Result<(), String> {
    let mut outcome = Ok(());
    let mut tried = BTreeSet::new();
    for key in pool
        .config()
        .kinds
        .iter()
        .filter(|key| tried.insert(&key.image))
    {
        match pool.backend().create(key, None).await {
            Ok(mut handle) => {
                outcome = run_small_job(&mut handle.link).await;
                pool.remove(handle);
                if outcome.is_ok() {
                    break;
                }
            }
            Err(CreateError::ImageMissing(_)) => {}
            Err(error) => outcome = Err(error.to_string()),
        }
    }
    outcome
}

async fn run_small_job(link: &mut Link) -> Result<(), String> {
    let ran = link
        .run(
            small_job(),
            &JobFiles::default(),
            &OutputLog::default(),
            &mut Input::none(),
            &CancellationToken::new(),
            JOB_TIMEOUT,
        )
        .await;
    // The job's own end proves nothing, because an image need not have a shell.
    let failure = match ran {
        Ok(transcript) => sandbox_failed(&transcript),
        Err(interrupted) => Some(interrupted.cause.to_string()),
    };
    match failure {
        Some(reason) => Err(format!("its sandboxes run no program: {reason}")),
        None => Ok(()),
    }
}

/// Returns a job that needs what all jobs need: a file is written, and a process starts.
fn small_job() -> Run {
    let limits = Limits {
        cpu_us: 1_000_000,
        wall_us: 5_000_000,
        memory_kb: 64 << 10,
        processes: 16,
        stdout_bytes: 1 << 10,
        stderr_bytes: 1 << 10,
        printed_bytes: 1 << 20,
        file_bytes: 1 << 20,
        open_files: 64,
        stack_bytes: 8 << 20,
    };
    let script = File {
        name: "probe".to_owned(),
        content: b"exit 0\n".to_vec(),
        rest: 0,
        executable: false,
    };
    Run {
        run: Some(Step {
            argv: vec!["sh".to_owned(), script.name.clone()],
            env: Vec::new(),
            limits,
        }),
        program: Program::Files(vec![script]),
        compile: None,
        hold: None,
        data: Vec::new(),
        collect: Collect::default(),
        stdin: Vec::new(),
        stdin_rest: 0,
        close_stdin: true,
        terminal: None,
        template: None,
        is_series: false,
    }
}
