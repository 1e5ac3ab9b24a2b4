//! Wall time and CPU time of one system's turn.
//!
//! A system may keep working after its last result: the cluster cleans sandboxes and renews
//! templates, and the kernel removes isolate's namespaces. A turn therefore lasts until the
//! host is idle. That work counts as the system's CPU time, and does not slow the next one down.

use std::time::{Duration, Instant};

use anyhow::Context;
use serde::Serialize;

use crate::cpu_usage::host_cpu_seconds;

/// Time for which the host must be idle.
const IDLE_WINDOW: Duration = Duration::from_millis(200);
/// Average number of busy cores below which the host is idle.
const IDLE_CORES: f64 = 0.25;
/// Number of windows after which the load is assumed to have another cause.
const MAX_WINDOWS: usize = 15;

/// Cost of one batch of submissions.
#[derive(Clone, Copy, Serialize)]
pub struct Cost {
    /// Seconds until the last result.
    pub wall_s: f64,
    /// CPU seconds of the whole host until it was idle again.
    pub cpu_s: f64,
    /// False if the host did not become idle.
    pub settled: bool,
}

/// Runs a batch, and waits until the host is idle.
pub async fn measure<T>(batch: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<Cost> {
    let cpu_before = cpu_seconds()?;
    let began = Instant::now();
    batch.await?;
    let wall_s = began.elapsed().as_secs_f64();
    let settled = settle().await?;
    Ok(Cost {
        wall_s,
        cpu_s: cpu_seconds()? - cpu_before,
        settled,
    })
}

/// Waits until the host is idle. Returns false if it stays busy.
pub async fn settle() -> anyhow::Result<bool> {
    for _ in 0..MAX_WINDOWS {
        let before = cpu_seconds()?;
        tokio::time::sleep(IDLE_WINDOW).await;
        if cpu_seconds()? - before < IDLE_CORES * IDLE_WINDOW.as_secs_f64() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn cpu_seconds() -> anyhow::Result<f64> {
    host_cpu_seconds().context("read /proc/stat")
}
