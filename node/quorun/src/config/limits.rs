//! Limits on what jobs may request, and on how much a node accepts at one time.

use std::time::Duration;

use anyhow::ensure;
use quorun_engine::admission::Bounds;
use quorun_engine::files::{FileLimits, Objects};
use quorun_engine::limits::Ceilings;
use quorun_ledger::QueueBound;
use quorun_model::Limits;
use quorun_objects::ObjectStorage;

use crate::settings::Settings;

/// Defaults of `--max-memory-mb` and `--max-processes`.
pub const MAX_MEMORY_MB: u64 = 2048;
const MAX_PROCESSES: u32 = 512;

/// Returns the maximum values for submissions.
pub fn ceilings(settings: &Settings) -> Ceilings {
    let with_source = |source_kb| Ceilings {
        source_bytes: kib(source_kb),
        stdin_bytes: kib(settings.max_stdin_kb),
        tests_bytes: kib(settings.max_tests_kb),
        limits: Limits {
            cpu_ms: settings.max_cpu_ms,
            wall_ms: settings.max_wall_ms,
            memory_kb: settings.max_memory_mb.unwrap_or(MAX_MEMORY_MB) << 10,
            processes: settings.max_processes.unwrap_or(MAX_PROCESSES),
            output_kb: settings.max_output_kb,
            open_files: settings.max_open_files,
            file_kb: Some(settings.max_file_kb),
            stack_kb: settings.max_stack_kb,
        },
        queue: QueueBound {
            jobs: settings.max_queue,
            bytes: mib(settings.max_queue_mb),
        },
    };
    if let Some(source_kb) = settings.max_source_kb {
        return with_source(source_kb);
    }
    // The default is reduced if `--max-body-mb` is small.
    [512, 256, 128]
        .map(with_source)
        .into_iter()
        .find(|ceilings| {
            let least = least_body_mb(ceilings.largest_json());
            settings.max_body_mb.is_none_or(|mb| mb >= least)
        })
        .unwrap_or_else(|| with_source(64))
}

/// Returns the bounds on stored files.
pub const fn file_limits(settings: &Settings) -> FileLimits {
    FileLimits {
        cache_bytes: mib(settings.file_cache_mb),
        file_bytes: mib(settings.max_stored_file_mb),
        owner_bytes: mib(settings.files_per_owner_mb),
        retention: Duration::from_secs(settings.file_retention_s),
        sweep: Duration::from_secs(settings.file_sweep_s),
    }
}

/// Returns the object storage of `--file-store`, if there is one.
pub fn objects(settings: &Settings) -> anyhow::Result<Option<Objects>> {
    let Some(url) = settings.file_store.as_deref().filter(|url| !url.is_empty()) else {
        return Ok(None);
    };
    Ok(Some(Objects {
        storage: ObjectStorage::new(url)?,
        sweep: Duration::from_secs(settings.file_sweep_s),
        prune: settings.file_store_prune,
    }))
}

/// Returns the minimum of `--max-body-mb`. One address may use half of it, and that half must
/// suffice for the largest submission in any notation.
const fn least_body_mb(largest: usize) -> u64 {
    (2 * largest as u64).div_ceil(1 << 20)
}

/// Returns the bounds of admission control. `largest` is the maximum size of a submission, in
/// bytes.
pub fn bounds(settings: &Settings, largest: usize) -> anyhow::Result<Bounds> {
    let least = least_body_mb(largest);
    let body_mb = settings.max_body_mb.unwrap_or(256.max(least));
    ensure!(
        body_mb >= least,
        "--max-body-mb {body_mb} is too small; at least {least}"
    );
    Ok(Bounds {
        connections: settings.max_connections,
        client_connections: settings.max_client_connections,
        waiting: settings.max_waiting,
        client_waiting: settings.max_client_waiting,
        body_bytes: mib(body_mb),
    })
}

fn kib(kb: u64) -> usize {
    usize::try_from(kb << 10).unwrap_or(usize::MAX)
}

const fn mib(mb: u64) -> u64 {
    mb.saturating_mul(1 << 20)
}
