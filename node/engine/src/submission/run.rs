//! Validation of the runs of sessions.

use quorun_api::submission::LimitsRequest;
use quorun_ledger::session::SessionSettings;
use quorun_model::action::{Action, FileAction, FileCall, Input, Mode, Repeat, RunSpec};
use quorun_model::{JobSpec, Limits};

use super::draft::DraftFile;
use super::error::Invalid;
use super::job::{MAX_ATTEMPTS, check_labels, check_variables};
use super::limits::limit;
use super::rules::Rules;
use super::source_files::data_files;
use crate::languages::registry;
use crate::limits::{HIGHEST, LEAST};

/// Memory of a session that asks for none, in KiB, unless the node allows less.
const MEMORY_KB: u64 = 1 << 20;
/// Processes of a session that asks for none, for each of its processors, unless the node allows fewer.
const PROCESSES: u32 = 512;
/// Default size of a stack in Linux, and so in `docker run`, in KiB.
const LINUX_STACK_KB: u64 = 8 << 10;
/// Longest time that a run can ask for, in milliseconds. A command in the background has it.
pub const LONGEST_RUN_MS: u64 = 365 * 24 * 3_600_000;

/// A run as a client has asked for it, with the languages of its context and its provider.
pub struct RunDraft<'a> {
    /// What it does.
    pub run: RunSpec,
    /// Limits that replace those of the session.
    pub limits: &'a LimitsRequest,
    /// Labels of its job.
    pub labels: Vec<String>,
    /// Settings of its session.
    pub settings: &'a SessionSettings,
    /// Most memory that it can ask for, in KiB.
    pub max_memory_kb: u64,
    /// Most processes that it can ask for.
    pub max_processes: u32,
}

/// Returns the calls that add the `files` of a request to a session.
///
/// # Errors
/// Returns an error if a name is not a relative path, or two files cannot both be there.
pub fn adding(files: Vec<DraftFile>) -> Result<Vec<FileCall>, Invalid> {
    if let Some(n) = files.iter().position(|file| file.executable) {
        return Err(Invalid::new(
            &format!("files[{n}].executable"),
            "executable is for the files of jobs and problems; in a session, run chmod +x",
        ));
    }
    let calls = data_files("files", files)?
        .into_iter()
        .map(|file| FileCall {
            path: file.name,
            action: FileAction::Replace,
            content: file.content,
        });
    Ok(calls.collect())
}

impl Rules<'_> {
    /// Validates a run and turns it into a job, which has no place in its session yet.
    pub fn run(&self, draft: RunDraft<'_>) -> Result<JobSpec, Invalid> {
        let RunDraft { run, settings, .. } = &draft;
        let known = self.known(&run.provider.language)?;
        let provider = &known.language;
        check_variables(&run.env)?;
        check_variables(&settings.env)?;
        check_labels("labels", &draft.labels)?;
        // The input of a lost attempt cannot be repeated.
        let is_once = run.repeat == Repeat::Never || run.input() != Input::Closed;
        Ok(JobSpec {
            language: run.language(&settings.language).to_owned(),
            definition: registry::pinned(known),
            limits: self.run_limits(&draft, provider.limits)?,
            retention_ms: self.retention_ms(Some(settings.retention_ms / 1000), false)?,
            max_attempts: if is_once { 1 } else { MAX_ATTEMPTS },
            interactive: run.input() != Input::Closed,
            terminal: match run.input() {
                Input::Terminal(size) => Some(size),
                Input::Closed | Input::Pipe => None,
            },
            requires: self.requirements(&[], provider, [None, None])?,
            network: self.network(&settings.network, provider, false)?,
            end_user: settings.end_user.clone(),
            labels: draft.labels,
            run: Some(Box::new(draft.run)),
            ..JobSpec::default()
        })
    }

    /// Returns the limits that a run asks for, else those of its session, else the defaults.
    fn run_limits(&self, draft: &RunDraft<'_>, of_provider: Limits) -> Result<Limits, Invalid> {
        let asked = draft.limits;
        let session = &draft.settings.limits;
        let mut defaults = Limits {
            processes: draft.processes()?,
            memory_kb: draft.memory_kb(&of_provider)?,
            // The warden lowers it to that of the container.
            open_files: HIGHEST.open_files,
            ..of_provider
        };
        if draft.settings.image_permissions {
            defaults.stack_kb = LINUX_STACK_KB.min(self.ceilings.limits.stack_kb);
        }

        // Only these have the maxima of jobs.
        let as_of_job = LimitsRequest {
            cpu_ms: None,
            wall_ms: None,
            memory_kb: None,
            processes: None,
            output_kb: asked.output_kb.or(session.output_kb),
            open_files: asked.open_files.or(session.open_files),
            file_kb: asked.file_kb.or(session.file_kb),
            stack_kb: asked.stack_kb.or(session.stack_kb),
            disk_mb: asked.disk_mb,
            cpus: asked.cpus,
        };
        let mut limits = self.limits(&as_of_job, &defaults, 1)?;
        // The size of its disk bounds the files of a session.
        limits.file_kb = as_of_job.file_kb;

        self.set_run_times(&mut limits, draft)?;
        Ok(limits)
    }

    /// Replaces the times of the provider's language by those of a run. The maxima of jobs would guard
    /// nothing, because any run can start a process in the background.
    fn set_run_times(&self, limits: &mut Limits, draft: &RunDraft<'_>) -> Result<(), Invalid> {
        let is_awaited = draft.run.mode() == Mode::Foreground;
        let mut cpu_ms = draft.limits.cpu_ms;
        let mut wall_ms = draft.limits.wall_ms;
        if is_awaited {
            cpu_ms = cpu_ms.or(draft.settings.limits.cpu_ms);
            wall_ms = wall_ms.or(draft.settings.limits.wall_ms);
        }

        let mut default_cpu_ms = LONGEST_RUN_MS;
        let default_wall_ms = if matches!(draft.run.action, Action::Code(_)) {
            default_cpu_ms = limits.cpu_ms;
            cpu_ms.map_or(limits.wall_ms, |cpu_ms| self.wall_for(cpu_ms, limits, 1))
        } else if is_awaited {
            self.ceilings.limits.wall_ms
        } else {
            LONGEST_RUN_MS
        };
        // The default must not end a run before the CPU time that it has asked for.
        let default_wall_ms = default_wall_ms.max(cpu_ms.unwrap_or(0));

        limits.wall_ms = limit(
            "wall_ms",
            wall_ms,
            default_wall_ms,
            LEAST.wall_ms,
            LONGEST_RUN_MS,
        )?;
        limits.cpu_ms = limit(
            "cpu_ms",
            cpu_ms,
            default_cpu_ms,
            LEAST.cpu_ms,
            LONGEST_RUN_MS,
        )?;
        Ok(())
    }
}

/// A session keeps the size that another node has granted, whose maxima can be higher.
impl RunDraft<'_> {
    fn processes(&self) -> Result<u32, Invalid> {
        let session = &self.settings.limits;
        let asked = self.limits.processes.or(session.processes);
        let default = PROCESSES
            .saturating_mul(session.processors())
            .min(self.max_processes);
        let max = session
            .processes
            .unwrap_or(0)
            .max(self.max_processes.into());

        let count = limit(
            "processes",
            asked,
            default.into(),
            LEAST.processes.into(),
            max,
        )?;
        Ok(u32::try_from(count).unwrap_or(u32::MAX))
    }

    fn memory_kb(&self, of_provider: &Limits) -> Result<u64, Invalid> {
        let session = &self.settings.limits;
        let asked = self.limits.memory_kb.or(session.memory_kb);
        let default = MEMORY_KB.min(self.max_memory_kb).max(of_provider.memory_kb);
        let max = session.memory_kb.unwrap_or(0).max(self.max_memory_kb);
        limit("memory_kb", asked, default, LEAST.memory_kb, max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_has_the_defaults_of_sessions() {
        let page = include_str!("../../../../docs/reference/sessions.md");
        for cells in [
            format!("| all processes together | {} GiB |", MEMORY_KB >> 20),
            format!("| all processes and threads | {PROCESSES} for each processor |"),
        ] {
            assert!(page.contains(&cells), "{cells}");
        }
    }
}
