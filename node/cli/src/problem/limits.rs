//! Limits of a problem: those of the command line, of the package, or the usual ones of juries.

use anyhow::{anyhow, ensure};
use quorun_client::error::{to_json, usage};
use quorun_problems::Package;
use serde_json::{Value, json};

/// Default memory of a submission and of a validator, as in the format and in DOMjudge.
const MEMORY_MB: u64 = 2048;
/// Default output of a submission, likewise.
const OUTPUT_MB: u64 = 8;
/// Largest stack that a cluster with the default settings permits. Juries do not limit it.
const STACK_MB: u64 = 1024;
/// Longest CPU time that such a cluster permits. Juries give a validator 30 or 60 s.
const VALIDATION_S: f64 = 20.0;
/// Wall-clock time that such a cluster permits for all runs of a job and its validator.
pub const ALL_RUNS_MS: u64 = 3_600_000;
/// Output that a checker sees, unless the answer is longer.
const CHECKED_MB: u64 = 16;

/// Limits that replace those of the package.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct LimitOptions {
    /// CPU time limit per test case [default: the package's, or derived from the reference
    /// solutions]
    #[arg(long, value_name = "SECONDS")]
    pub time_limit: Option<f64>,
    /// Wall-clock time limit per test case [default: derived from the CPU time limit]
    #[arg(long, value_name = "SECONDS")]
    wall: Option<f64>,
    /// Memory limit of a submission [default: the package's, or 2048]
    #[arg(long, value_name = "MIB")]
    memory: Option<u64>,
    /// Stack limit of a submission [default: its memory limit, at most 1024]
    #[arg(long, value_name = "MIB")]
    stack: Option<u64>,
    /// Output limit of a submission [default: the package's, or 8]
    #[arg(long, value_name = "MIB")]
    output: Option<u64>,
    /// Maximum number of processes and threads of a submission [default: the language's]
    #[arg(long, value_name = "NUMBER")]
    processes: Option<u64>,
    /// Maximum number of open files of a submission [default: the language's]
    #[arg(long, value_name = "NUMBER")]
    open_files: Option<u64>,
    /// Maximum size of a file that a submission writes [default: half its memory]
    #[arg(long, value_name = "MIB")]
    file_size: Option<u64>,
    /// Maximum size of a submission [default: the package's, or the cluster's maximum]
    #[arg(long, value_name = "KIB", value_parser = clap::value_parser!(u64).range(1..))]
    code: Option<u64>,
    /// CPU time limit of the output validator [default: the package's, or 20]
    #[arg(long, value_name = "SECONDS")]
    validator_time: Option<f64>,
    /// Memory limit of the output validator [default: the package's, or 2048]
    #[arg(long, value_name = "MIB")]
    validator_memory: Option<u64>,
}

impl LimitOptions {
    /// Sets the limits of a problem, except its [time](set_time). Those of the `stored` problem go
    /// before the defaults.
    pub fn apply(
        &self,
        package: &Package,
        problem: &mut Value,
        stored: &Value,
    ) -> anyhow::Result<()> {
        let own = &package.settings.limits;
        let kept = |name: &str| stored["limits"][name].as_u64();
        let memory_mb = self.memory.or(own.memory_mb);
        let output_mb = self.output.or(own.output_mb);
        let output = output_mb.unwrap_or(OUTPUT_MB);
        if output > CHECKED_MB {
            eprintln!(
                "warning: the output limit is {output} MiB, but output beyond {CHECKED_MB} MiB is a wrong answer unless the case's answer is as long"
            );
        }

        let kept_mb = kept("memory_kb").map(|size| size.div_ceil(1024));
        let usual = memory(memory_mb.or(kept_mb), self.stack);
        // A program may print ten times what is kept of its output.
        let output_kb = json!(output.saturating_mul(1024).div_ceil(10));
        let has_new_memory = memory_mb.is_some() && memory_mb != kept_mb;
        let mut limits = json!({});
        for (name, value, is_given) in [
            ("memory_kb", &usual["memory_kb"], memory_mb.is_some()),
            (
                "stack_kb",
                &usual["stack_kb"],
                self.stack.is_some() || has_new_memory,
            ),
            ("output_kb", &output_kb, output_mb.is_some()),
        ] {
            if is_given || kept(name).is_none() {
                limits[name] = value.clone();
            }
        }
        for (name, value) in [
            ("wall_ms", self.wall.map(milliseconds).transpose()?),
            ("processes", self.processes),
            ("open_files", self.open_files),
            (
                "file_kb",
                self.file_size.map(|size| size.saturating_mul(1024)),
            ),
        ] {
            if let Some(value) = value {
                limits[name] = value.into();
            }
        }
        problem["limits"] = limits;
        if let Some(code_kb) = self.code.or(own.code_kb) {
            problem["source_kb"] = code_kb.into();
        }

        let mut has_validator = false;
        for role in ["checker", "interactor", "grader"] {
            if !problem[role]["language"].is_string() {
                continue;
            }
            has_validator = true;
            let mut limits = self.of_validator(package)?;
            let has_memory = self.validator_memory.or(own.validation_mb).is_some();
            for (name, is_given) in [
                ("cpu_ms", self.validator_time.or(own.validation_s).is_some()),
                ("memory_kb", has_memory),
                ("stack_kb", has_memory),
            ] {
                if let (false, Some(kept)) = (is_given, stored[role]["limits"][name].as_u64()) {
                    limits[name] = kept.into();
                }
            }
            problem[role]["limits"] = limits;
        }
        if !has_validator && (self.validator_time.is_some() || self.validator_memory.is_some()) {
            eprintln!("warning: the validator's limits are not used: the package has none");
        }
        Ok(())
    }

    /// Returns the limits of a validator.
    pub fn of_validator(&self, package: &Package) -> anyhow::Result<Value> {
        let own = &package.settings.limits;
        let mut limits = memory(self.validator_memory.or(own.validation_mb), None);
        let seconds = self
            .validator_time
            .or(own.validation_s)
            .unwrap_or(VALIDATION_S);
        limits["cpu_ms"] = milliseconds(seconds)?.into();
        Ok(limits)
    }

    /// Returns whether a limit of a problem must not be lowered: it is the user's, or the package
    /// sets it for submissions.
    pub fn is_fixed(&self, package: &Package, field: &str) -> bool {
        let own = &package.settings.limits;
        match field.split_once("limits.") {
            Some(("", "memory_kb")) => self.memory.or(own.memory_mb).is_some(),
            Some(("", "stack_kb")) => self.stack.is_some(),
            Some(("", "output_kb")) => self.output.or(own.output_mb).is_some(),
            Some(("", _)) | None => true,
            Some((_, "cpu_ms")) => self.validator_time.is_some(),
            Some((_, "memory_kb")) => self.validator_memory.is_some(),
            Some(_) => false,
        }
    }
}

fn memory(memory_mb: Option<u64>, stack_mb: Option<u64>) -> Value {
    let memory_mb = memory_mb.unwrap_or(MEMORY_MB);
    let stack_mb = stack_mb.unwrap_or(memory_mb.min(STACK_MB));
    json!({ "memory_kb": memory_mb.saturating_mul(1024), "stack_kb": stack_mb.saturating_mul(1024) })
}

/// Returns the checker or interactor of a problem, if it is a program.
fn validator(problem: &mut Value) -> Option<&mut Value> {
    let mut names = ["checker", "interactor"].into_iter();
    let name = names.find(|name| problem[name]["language"].is_string())?;
    problem.get_mut(name)
}

/// Returns the most runs of a submission.
pub fn runs(package: &Package) -> u64 {
    (package.tests().count() as u64 * u64::from(package.settings.passes.unwrap_or(1))).max(1)
}

/// Sets the time limit of a problem.
pub fn set_time(package: &Package, problem: &mut Value, cpu_ms: u64) {
    problem["limits"]["cpu_ms"] = cpu_ms.into();
    // The cluster would keep half of the time for the validator, which long programs need.
    let share = ALL_RUNS_MS / runs(package);
    let wall_ms = problem["limits"]["wall_ms"].as_u64();
    let left = share
        .saturating_sub(wall_ms.unwrap_or(cpu_ms.saturating_mul(5) / 2))
        .max(5000);
    if let Some(validator) = validator(problem) {
        validator["limits"]["wall_ms"] = json!((left < share / 2).then_some(left));
    }
}

/// Sends a request. Lowers each limit in it that exceeds the cluster's maximum, unless it is fixed.
pub async fn within_maxima<T>(
    request: &mut Value,
    is_fixed: impl Fn(&str) -> bool,
    send: impl AsyncFn(&Value) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    loop {
        let error = match send(request).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let refusal = to_json(&error);
        let field = refusal["field"].as_str().unwrap_or_default();
        let asked = request.pointer_mut(&format!("/{}", field.replace('.', "/")));
        match (asked, refusal["limit"].as_u64()) {
            (Some(asked), Some(most)) if asked.as_u64() > Some(most) && !is_fixed(field) => {
                eprintln!(
                    "warning: {field} is lowered from {asked} to {most}, the cluster's maximum"
                );
                *asked = most.into();
            }
            _ => return Err(error),
        }
    }
}

/// Adds the option that lowers it to the refusal of a limit above the cluster's maximum.
pub fn explain_maximum(error: anyhow::Error) -> anyhow::Error {
    let refusal = to_json(&error);
    let option = match refusal["field"].as_str() {
        _ if refusal["limit"].is_null() => return error,
        Some("limits.memory_kb") => "--memory",
        Some("limits.output_kb") => "--output",
        Some("limits.cpu_ms") => "--time-limit",
        _ => return error,
    };
    usage(&anyhow!(
        "{error:#}; raise the cluster's maximum, or choose a lower limit with {option}"
    ))
}

/// Converts a time limit.
pub fn milliseconds(seconds: f64) -> anyhow::Result<u64> {
    let valid = seconds.is_finite() && seconds >= 0.001;
    ensure!(
        valid,
        usage(&anyhow!("a time limit of {seconds} s is too short"))
    );
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "saturates"
    )]
    Ok((seconds * 1000.0).round() as u64)
}
