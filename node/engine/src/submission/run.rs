//! Validation of the runs of sessions.

use quorun_api::submission::LimitsRequest;
use quorun_ledger::action::{Action, FileAction, FileCall, Input, Mode, Repeat, RunSpec};
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{JobSpec, Limits};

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
/// Longest time that a command can ask for, in milliseconds. It is that of one in the background.
const LONGEST_MS: u64 = 365 * 24 * 3_600_000;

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
        let most = &self.ceilings.limits;
        let asked = draft.limits;
        let own = &draft.settings.limits;
        // The session keeps the size that another node has granted, whose maxima can be higher.
        let size = |name: &str,
                    asked: Option<u64>,
                    own: Option<u64>,
                    usual: u64,
                    least: u64,
                    most: u64| {
            limit(
                name,
                asked.or(own),
                usual,
                least,
                most.max(own.unwrap_or(0)),
            )
        };
        let processes = size(
            "processes",
            asked.processes,
            own.processes,
            PROCESSES
                .saturating_mul(own.processors())
                .min(draft.max_processes)
                .into(),
            LEAST.processes.into(),
            draft.max_processes.into(),
        )?;
        let defaults = Limits {
            memory_kb: size(
                "memory_kb",
                asked.memory_kb,
                own.memory_kb,
                MEMORY_KB
                    .min(draft.max_memory_kb)
                    .max(of_provider.memory_kb),
                LEAST.memory_kb,
                draft.max_memory_kb,
            )?,
            processes: u32::try_from(processes).unwrap_or(u32::MAX),
            // The warden lowers it to that of the container.
            open_files: HIGHEST.open_files,
            stack_kb: if draft.settings.image_permissions {
                LINUX_STACK_KB.min(most.stack_kb)
            } else {
                of_provider.stack_kb
            },
            ..of_provider
        };
        let mut combined = LimitsRequest {
            cpu_ms: None,
            wall_ms: None,
            memory_kb: None,
            processes: None,
            output_kb: asked.output_kb.or(own.output_kb),
            open_files: asked.open_files.or(own.open_files),
            file_kb: asked.file_kb.or(own.file_kb),
            stack_kb: asked.stack_kb.or(own.stack_kb),
            disk_mb: asked.disk_mb,
            cpus: asked.cpus,
        };
        let is_code = matches!(draft.run.action, Action::Code(_));
        if is_code {
            // The session's times are also for commands, which may take longer than code.
            combined.cpu_ms = asked.cpu_ms.or(own.cpu_ms.map(|ms| ms.min(most.cpu_ms)));
            combined.wall_ms = asked.wall_ms.or(own.wall_ms.map(|ms| ms.min(most.wall_ms)));
        }
        let mut limits = self.limits(&combined, &defaults, 1)?;
        // The size of its disk bounds the files of a session.
        limits.file_kb = combined.file_kb;
        if !is_code {
            // The session's times are for runs that a client waits for.
            let is_awaited = draft.run.mode() == Mode::Foreground;
            let cpu_ms = asked.cpu_ms.or(own.cpu_ms.filter(|_| is_awaited));
            let wall_ms = asked.wall_ms.or(own.wall_ms.filter(|_| is_awaited));
            let usual = if is_awaited { most.wall_ms } else { LONGEST_MS };
            let usual = usual.max(cpu_ms.unwrap_or(0));
            limits.wall_ms = limit("wall_ms", wall_ms, usual, LEAST.wall_ms, LONGEST_MS)?;
            limits.cpu_ms = limit("cpu_ms", cpu_ms, LONGEST_MS, LEAST.cpu_ms, LONGEST_MS)?;
        }
        Ok(limits)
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
