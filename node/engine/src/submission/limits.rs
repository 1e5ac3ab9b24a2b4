//! Validation of the limits that a submission requests.

use quorun_api::submission::LimitsRequest;
use quorun_model::Limits;

use super::error::Invalid;
use super::rules::Rules;
use crate::limits::LEAST;

/// Wall-clock time that all runs of a job may take together, as a multiple of the maximum for one
/// run.
const MAX_RUNS_WALL: u64 = 60;

impl Rules<'_> {
    /// Returns the limits of a job with this number of runs: the requested ones, otherwise the
    /// language's.
    pub(super) fn limits(
        &self,
        asked: &LimitsRequest,
        own: &Limits,
        runs: usize,
    ) -> Result<Limits, Invalid> {
        for (field, is_asked) in [
            ("limits.disk_mb", asked.disk_mb.is_some()),
            ("limits.cpus", asked.cpus.is_some()),
        ] {
            if is_asked {
                let text = format!("{field} can only be set when a session is created");
                return Err(Invalid::new(field, text));
            }
        }
        let own_wall_ms = match asked.cpu_ms {
            Some(cpu_ms) => self.wall_for(cpu_ms, own, runs),
            None => own.wall_ms,
        };
        let most = &self.ceilings.limits;
        let number = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
        let mut limits = Limits {
            cpu_ms: limit(
                "cpu_ms",
                asked.cpu_ms,
                own.cpu_ms,
                LEAST.cpu_ms,
                most.cpu_ms,
            )?,
            wall_ms: limit(
                "wall_ms",
                asked.wall_ms,
                own_wall_ms,
                LEAST.wall_ms,
                most.wall_ms,
            )?,
            memory_kb: limit(
                "memory_kb",
                asked.memory_kb,
                own.memory_kb,
                LEAST.memory_kb,
                most.memory_kb,
            )?,
            processes: number(limit(
                "processes",
                asked.processes,
                own.processes.into(),
                LEAST.processes.into(),
                most.processes.into(),
            )?),
            output_kb: limit(
                "output_kb",
                asked.output_kb,
                own.output_kb,
                LEAST.output_kb,
                most.output_kb,
            )?,
            open_files: number(limit(
                "open_files",
                asked.open_files,
                own.open_files.into(),
                LEAST.open_files.into(),
                most.open_files.into(),
            )?),
            file_kb: None,
            stack_kb: limit(
                "stack_kb",
                asked.stack_kb,
                own.stack_kb,
                LEAST.stack_kb,
                most.stack_kb,
            )?,
        };
        let room = quorun_sandbox::largest_file_kb(limits.memory_kb);
        let most = most.file_kb.unwrap_or(room);
        limits.file_kb = match asked.file_kb {
            Some(_) => {
                let least = LEAST.file_kb.unwrap_or_default();
                Some(limit("file_kb", asked.file_kb, most, least, most)?)
            }
            // Without a limit, a file can fill the job's directory, whose size follows from the memory
            // limit.
            None => own.file_kb.or_else(|| (room > most).then_some(most)),
        };
        Ok(limits)
    }

    /// Returns the wall-clock time that all runs of a job may take together, in milliseconds.
    pub(super) const fn total_wall_ms(&self) -> u64 {
        self.ceilings.limits.wall_ms.saturating_mul(MAX_RUNS_WALL)
    }

    /// Returns the wall-clock limit, in milliseconds, of a run that requests only a CPU limit.
    ///
    /// It keeps the ratio between the two limits in `usual`, so that the wall-clock limit does not
    /// end the run first. Its maximum is the limit for a single run and an equal share of the time
    /// that all runs may take together, but it is never below the usual limit.
    pub(super) fn wall_for(&self, cpu_ms: u64, usual: &Limits, runs: usize) -> u64 {
        let most = self.ceilings.limits.wall_ms;
        let share = self.total_wall_ms() / (runs as u64).max(1);
        let wall_ms = cpu_ms.saturating_mul(usual.wall_ms) / usual.cpu_ms.max(1);
        wall_ms.min(most).min(share).max(usual.wall_ms)
    }
}

/// Returns the requested limit if it is within its bounds, or the language's own if none is
/// requested.
pub fn limit(
    name: &str,
    asked: Option<u64>,
    own: u64,
    least: u64,
    most: u64,
) -> Result<u64, Invalid> {
    let field = || format!("limits.{name}");
    match asked {
        None => Ok(own),
        Some(value) if value < least => Err(Invalid::new(
            &field(),
            format!("{} is {value}; at least {least} is needed", field()),
        )
        .with_value(value)
        .with_limit(least)),
        Some(value) if value > most => Err(Invalid::over_limit(&field(), value, most)),
        Some(value) => Ok(value),
    }
}
