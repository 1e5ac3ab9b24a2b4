//! Probes of whether the engine creates containers.
//!
//! An engine can answer pings and still refuse every container, or never finish one. When a creation
//! fails or makes no progress, the executor creates an ordinary sandbox. If that fails too, the
//! engine is at fault and not an image, and the executor is suspended until a probe succeeds.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::backend_types::CreateError;
use crate::health::HealthState;
use crate::pool::Pool;

/// Interval at which the need for a probe is checked.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Longest pause between two probes. The pause doubles with each probe that fails.
const MAX_PAUSE: Duration = Duration::from_secs(16);
/// Bounds of the time without progress after which an engine counts as hanging.
const MIN_STALL: Duration = Duration::from_secs(6);
const MAX_STALL: Duration = Duration::from_secs(60);

/// Probes the engine whenever there is a reason. Never returns.
pub(super) async fn run(pool: &Pool, health: &HealthState) {
    let mut pause = CHECK_EVERY;
    loop {
        sleep(pause).await;
        let is_slow = pool.backend().creations().stalled >= stall_limit(pool) / 2;
        if !(health.take_doubt() || health.is_suspended() || is_slow) {
            continue;
        }

        match probe(pool, health).await {
            Ok(()) => {
                health.resume();
                pause = CHECK_EVERY;
            }
            Err(error) => {
                health.suspend(error.to_string());
                pause = (2 * pause).min(MAX_PAUSE);
            }
        }
    }
}

/// Returns the time without progress after which the engine hangs. A slow engine gets more.
fn stall_limit(pool: &Pool) -> Duration {
    (2 * pool.backend().creations().slowest).clamp(MIN_STALL, MAX_STALL)
}

/// Runs one probe to its end, and suspends the executor meanwhile if the engine hangs.
async fn probe(pool: &Pool, health: &HealthState) -> Result<(), CreateError> {
    let (sender, mut outcome) = oneshot::channel();
    let probed = pool.clone();
    // In a task of the pool, so that a shutdown leaves no container behind.
    pool.spawn(async move { drop(sender.send(create_sandbox(&probed).await)) });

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

/// Creates and removes a sandbox of the first kind whose image the engine has.
async fn create_sandbox(pool: &Pool) -> Result<(), CreateError> {
    for key in &pool.config().kinds {
        match pool.backend().create(key).await {
            Ok(handle) => {
                pool.remove(handle);
                break;
            }
            Err(CreateError::ImageMissing(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
