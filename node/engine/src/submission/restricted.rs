//! Validation of the jobs that end users submit with temporary tokens.
//!
//! Such a job belongs to the token's owner, who also owns the problems, the stored files and the
//! secrets. So it can use only what its request contains. It names a problem as `OWNER/NAME`, by which
//! all rules for the submitters to a shared problem apply to it.

use quorun_api::submission::LimitsRequest;
use quorun_model::{JobSpec, Limits};

use super::draft::{Draft, DraftJudging, DraftTest};
use super::error::Invalid;
use super::interactive;
use super::problem::ANSWERS;
use super::rules::Rules;
use crate::caller::{Principal, Restrictions};

/// Maximum number of a job's own test cases. Each has the job's limits anew.
const MAX_OWN_TESTS: usize = 100;

impl Rules<'_> {
    /// Like [`check`](Self::check), but also applies the restrictions of the caller's token.
    ///
    /// # Errors
    /// Returns the first mistake in the draft, or the first field that the token does not allow.
    pub fn check_for(&self, caller: &Principal, mut draft: Draft) -> Result<JobSpec, Invalid> {
        let Some(restrictions) = caller.restrictions() else {
            return self.check(draft);
        };
        check_fields(&draft)?;

        let language = self.canonical_language(&draft.language)?;
        if restrictions
            .languages
            .as_ref()
            .is_some_and(|own| !own.contains(&language))
        {
            return Err(Invalid::not_listed("language", &language));
        }
        if let Some(name) = &draft.environment
            && !restrictions.environments.contains(name)
        {
            return Err(Invalid::not_listed("environment", name));
        }
        match &mut draft.problem {
            Some(name) => *name = caller.problem_reference(name),
            None => check_maxima(&draft.limits, &self.maxima(restrictions, &draft)?)?,
        }

        let mut spec = self.check(draft)?;
        if let Some((field, _)) = spec.stored_files_mut().first() {
            return Err(Invalid::not_allowed(field));
        }
        // The language's network could carry hidden inputs away, and has the owner's secrets.
        if !spec.network.is_empty() && restrictions.languages.is_none() {
            return Err(Invalid::not_listed("language", &language));
        }
        // All submissions to a problem are judged with the same limits.
        if spec.problem.is_none()
            && let Some(maxima) = &restrictions.limits
        {
            lower(&mut spec.limits, maxima);
        }
        Ok(spec)
    }

    /// Returns the name of the language that has this name or alias.
    ///
    /// # Errors
    /// Returns an error if the cluster has no such language.
    pub fn canonical_language(&self, name: &str) -> Result<String, Invalid> {
        if name == ANSWERS {
            return Ok(name.to_owned());
        }
        Ok(self.language(name)?.name.clone())
    }

    /// Validates the `limits` of a temporary token.
    ///
    /// # Errors
    /// Returns an error if no job could have them.
    pub fn check_token_limits(&self, maxima: &LimitsRequest) -> Result<(), Invalid> {
        if let Some(cpus) = maxima.cpus.filter(|cpus| *cpus <= 0.0) {
            let detail = "limits.cpus should be more than 0";
            return Err(Invalid::new("limits.cpus", detail).with_value(cpus));
        }
        let of_jobs = LimitsRequest {
            disk_mb: None,
            cpus: None,
            ..maxima.clone()
        };
        self.limits(&of_jobs, &self.ceilings.limits, 1).map(drop)
    }

    /// Returns the highest limits that a draft can ask for: the token's, or else the defaults.
    fn maxima(&self, restrictions: &Restrictions, draft: &Draft) -> Result<LimitsRequest, Invalid> {
        let mut usual = self.language(&draft.language)?.limits;
        if draft.interactive {
            usual.wall_ms = usual.wall_ms.max(interactive::WALL_MS);
        }
        let own = restrictions.limits.clone().unwrap_or_default();
        Ok(LimitsRequest {
            cpu_ms: own.cpu_ms.or(Some(usual.cpu_ms)),
            wall_ms: own.wall_ms.or(Some(usual.wall_ms)),
            memory_kb: own.memory_kb.or(Some(usual.memory_kb)),
            processes: own.processes.or(Some(usual.processes.into())),
            output_kb: own.output_kb.or(Some(usual.output_kb)),
            open_files: own.open_files.or(Some(usual.open_files.into())),
            file_kb: own.file_kb.or(usual.file_kb).or(Some(u64::MAX)),
            stack_kb: own.stack_kb.or(Some(usual.stack_kb)),
            ..own
        })
    }
}

/// Rejects the fields that only an owner can set. The patterns have no `..`, so a new field does not
/// compile until it is allowed or rejected here.
fn check_fields(draft: &Draft) -> Result<(), Invalid> {
    #[rustfmt::skip] // list of fields
    let Draft {
        custom_tests, judging, commands, isolation_key, retention_s, callback, requires, network,
        language: _, source: _, files: _, lists_files: _, entrypoint: _, stdin: _, problem: _,
        samples_only: _, outputs: _, args: _, compile_args: _, env: _, limits: _, labels: _, end_user: _,
        priority: _, interactive: _, terminal: _, fresh_interpreter: _, output_order: _, buffered: _,
        plain_flags: _, environment: _,
    } = draft;
    #[rustfmt::skip] // list of fields
    let DraftJudging {
        tests, checker, interactor, passes, parallel, unit_tests, groups: _, stop_on_failure: _, calls: _,
        accept_any_output: _, isolate_tests: _,
    } = judging;

    let has_checker_program = checker
        .as_ref()
        .is_some_and(|own| own.program.source.is_some() || own.program.files.is_some());
    for (field, is_set) in [
        ("commands", commands.is_some()),
        ("isolation_key", isolation_key.is_some()),
        ("retention_s", retention_s.is_some()),
        ("callback", callback.is_some()),
        ("requires", !requires.is_empty()),
        ("network", !network.is_empty()),
        // These have languages, limits or slots of their own.
        ("checker", has_checker_program),
        ("interactor", interactor.is_some()),
        ("passes", passes.is_some()),
        ("parallel", parallel.is_some()),
        ("unit_tests", unit_tests.is_some()),
    ] {
        if is_set {
            return Err(Invalid::not_allowed(field));
        }
    }

    check_tests("tests", tests.as_deref().unwrap_or_default())?;
    check_tests("custom_tests", custom_tests.as_deref().unwrap_or_default())
}

fn check_tests(field: &str, tests: &[DraftTest]) -> Result<(), Invalid> {
    if tests.len() > MAX_OWN_TESTS {
        return Err(Invalid::above_token(field, tests.len(), MAX_OWN_TESTS));
    }
    match tests
        .iter()
        .position(|test| test.cpu_ms.is_some() || test.wall_ms.is_some())
    {
        Some(n) => Err(Invalid::not_allowed(&format!("{field}[{n}].limits"))),
        None => Ok(()),
    }
}

/// Checks limits against the maxima of a temporary token.
///
/// # Errors
/// Returns an error for a limit that exceeds its maximum, or has none.
pub fn check_maxima(asked: &LimitsRequest, maxima: &LimitsRequest) -> Result<(), Invalid> {
    fn check<T>(field: &str, asked: Option<T>, most: Option<T>) -> Result<(), Invalid>
    where
        T: PartialOrd + Into<serde_json::Value>,
    {
        match (asked, most) {
            (Some(_), None) => Err(Invalid::not_allowed(field)),
            (Some(asked), Some(most)) if asked > most => {
                Err(Invalid::above_token(field, asked, most))
            }
            _ => Ok(()),
        }
    }

    #[rustfmt::skip] // list of fields
    let LimitsRequest {
        cpu_ms, wall_ms, memory_kb, processes, output_kb, open_files, file_kb, stack_kb, disk_mb, cpus,
    } = *asked;
    check("limits.cpu_ms", cpu_ms, maxima.cpu_ms)?;
    check("limits.wall_ms", wall_ms, maxima.wall_ms)?;
    check("limits.memory_kb", memory_kb, maxima.memory_kb)?;
    check("limits.processes", processes, maxima.processes)?;
    check("limits.output_kb", output_kb, maxima.output_kb)?;
    check("limits.open_files", open_files, maxima.open_files)?;
    check("limits.file_kb", file_kb, maxima.file_kb)?;
    check("limits.stack_kb", stack_kb, maxima.stack_kb)?;
    check("limits.disk_mb", disk_mb, maxima.disk_mb)?;
    check("limits.cpus", cpus, maxima.cpus)
}

/// Lowers the defaults that exceed the maxima of a token.
fn lower(limits: &mut Limits, maxima: &LimitsRequest) {
    for (limit, most) in [
        (&mut limits.cpu_ms, maxima.cpu_ms),
        (&mut limits.wall_ms, maxima.wall_ms),
        (&mut limits.memory_kb, maxima.memory_kb),
        (&mut limits.output_kb, maxima.output_kb),
        (&mut limits.stack_kb, maxima.stack_kb),
    ] {
        *limit = most.unwrap_or(u64::MAX).min(*limit);
    }
    for (limit, most) in [
        (&mut limits.processes, maxima.processes),
        (&mut limits.open_files, maxima.open_files),
    ] {
        let most = most.and_then(|most| u32::try_from(most).ok());
        *limit = most.unwrap_or(u32::MAX).min(*limit);
    }
    limits.file_kb = limits.file_kb.into_iter().chain(maxima.file_kb).min();
}
