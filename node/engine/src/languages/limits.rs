//! Limits in language definitions.

use quorun_model::{Language, Limits, StepLimits};
use serde::Deserialize;

use super::DefinitionError;
use crate::limits::LEAST;

/// Maximum limit that an admin can set for a compile step, in milliseconds.
const MAX_COMPILE_MS: u64 = 600_000;

/// Limits of which any may be omitted.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PartialLimits {
    cpu_ms: Option<u64>,
    wall_ms: Option<u64>,
    memory_kb: Option<u64>,
    processes: Option<u32>,
    output_kb: Option<u64>,
    open_files: Option<u32>,
    file_kb: Option<u64>,
    stack_kb: Option<u64>,
}

impl PartialLimits {
    /// Fills in omitted limits from `under`.
    pub(super) fn over(self, under: &Limits) -> Limits {
        Limits {
            cpu_ms: self.cpu_ms.unwrap_or(under.cpu_ms),
            wall_ms: self.wall_ms.unwrap_or(under.wall_ms),
            memory_kb: self.memory_kb.unwrap_or(under.memory_kb),
            processes: self.processes.unwrap_or(under.processes),
            output_kb: self.output_kb.unwrap_or(under.output_kb),
            open_files: self.open_files.unwrap_or(under.open_files),
            file_kb: self.file_kb.or(under.file_kb),
            stack_kb: self.stack_kb.unwrap_or(under.stack_kb),
        }
    }
}

/// Time limits of a compile step, of which any may be omitted.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PartialStepLimits {
    pub(super) cpu_ms: Option<u64>,
    pub(super) wall_ms: Option<u64>,
}

/// Lowers limits to `most`. Returns the name, the old value and the new value of each lowered
/// limit.
pub(super) fn lower(limits: &mut Limits, most: &Limits) -> Vec<(&'static str, u64, u64)> {
    let mut lowered = Vec::new();
    let mut note = |name, wanted: u64, most: u64| {
        let over = wanted > most;
        if over {
            lowered.push((name, wanted, most));
        }
        over
    };
    if note("cpu_ms", limits.cpu_ms, most.cpu_ms) {
        limits.cpu_ms = most.cpu_ms;
    }
    if note("wall_ms", limits.wall_ms, most.wall_ms) {
        limits.wall_ms = most.wall_ms;
    }
    if note("memory_kb", limits.memory_kb, most.memory_kb) {
        limits.memory_kb = most.memory_kb;
    }
    if note("processes", limits.processes.into(), most.processes.into()) {
        limits.processes = most.processes;
    }
    if note("output_kb", limits.output_kb, most.output_kb) {
        limits.output_kb = most.output_kb;
    }
    if note(
        "open_files",
        limits.open_files.into(),
        most.open_files.into(),
    ) {
        limits.open_files = most.open_files;
    }
    if let (Some(wanted), Some(most)) = (limits.file_kb, most.file_kb)
        && note("file_kb", wanted, most)
    {
        limits.file_kb = Some(most);
    }
    if note("stack_kb", limits.stack_kb, most.stack_kb) {
        limits.stack_kb = most.stack_kb;
    }
    lowered
}

/// Checks that the limits are high enough for a program to start.
pub(super) fn check_minimum(limits: &Limits) -> Result<(), DefinitionError> {
    let file_kb = limits.file_kb.or(LEAST.file_kb);
    for (limit, value, least) in [
        ("cpu_ms", limits.cpu_ms, LEAST.cpu_ms),
        ("wall_ms", limits.wall_ms, LEAST.wall_ms),
        ("memory_kb", limits.memory_kb, LEAST.memory_kb),
        ("processes", limits.processes.into(), LEAST.processes.into()),
        ("output_kb", limits.output_kb, LEAST.output_kb),
        (
            "open_files",
            limits.open_files.into(),
            LEAST.open_files.into(),
        ),
        (
            "file_kb",
            file_kb.unwrap_or_default(),
            LEAST.file_kb.unwrap_or_default(),
        ),
        ("stack_kb", limits.stack_kb, LEAST.stack_kb),
    ] {
        if value < least {
            return Err(DefinitionError {
                value: Some(value.into()),
                limit: Some(least),
                ..DefinitionError::new(
                    format!("limits.{limit}"),
                    format!("limits.{limit} is {value}; at least {least} is needed"),
                )
            });
        }
    }
    Ok(())
}

/// Checks that no limit of a language exceeds the maximum that is allowed for a job or a compile
/// step.
///
/// # Errors
/// Returns an error for the first limit that is too high.
pub fn check_maximum(language: &Language, most: &Limits) -> Result<(), DefinitionError> {
    let mut limits = language.limits;
    if let Some((limit, wanted, most)) = lower(&mut limits, most).first() {
        return Err(DefinitionError {
            value: Some((*wanted).into()),
            limit: Some(*most),
            ..DefinitionError::new(
                format!("limits.{limit}"),
                format!("limits.{limit} is {wanted}; at most {most} is allowed"),
            )
        });
    }
    let StepLimits { cpu_ms, wall_ms } = language.compile_limits;
    for (limit, value) in [("cpu_ms", cpu_ms), ("wall_ms", wall_ms)] {
        if value > MAX_COMPILE_MS {
            return Err(DefinitionError {
                value: Some(value.into()),
                limit: Some(MAX_COMPILE_MS),
                ..DefinitionError::new(
                    format!("compile_limits.{limit}"),
                    format!(
                        "compile_limits.{limit} is {value}; at most {MAX_COMPILE_MS} is allowed"
                    ),
                )
            });
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::tests::plain;
    use super::super::{find, load};
    use super::*;

    /// Limits that no language reaches.
    pub(crate) const HIGH: Limits = Limits {
        cpu_ms: u64::MAX,
        wall_ms: u64::MAX,
        memory_kb: u64::MAX,
        processes: u32::MAX,
        output_kb: u64::MAX,
        open_files: u32::MAX,
        file_kb: Some(u64::MAX),
        stack_kb: u64::MAX,
    };

    #[test]
    fn limits_above_the_maximum_are_rejected() {
        let mut language = plain("a");
        assert!(check_maximum(&language, &HIGH).is_ok());
        let most = Limits { cpu_ms: 1, ..HIGH };
        let mistake = check_maximum(&language, &most).unwrap_err();
        assert_eq!(
            (mistake.field.as_str(), mistake.value, mistake.limit),
            ("limits.cpu_ms", Some(2000.into()), Some(1))
        );
        language.compile_limits.wall_ms = 600_001;
        let mistake = check_maximum(&language, &HIGH).unwrap_err();
        assert_eq!(mistake.field, "compile_limits.wall_ms");
    }

    #[test]
    fn limits_of_the_file_are_lowered_to_the_maximum() {
        let most = Limits {
            cpu_ms: 1000,
            memory_kb: 64 << 10,
            processes: 10,
            stack_kb: 512,
            file_kb: Some(5),
            ..HIGH
        };
        let limits = |languages: &[Language], name| find(languages, name).map(|l| l.limits);
        let languages = load(None, &most).unwrap();
        let java = limits(&languages, "java").unwrap();
        assert_eq!((java.cpu_ms, java.wall_ms), (1000, 5000));
        assert_eq!((java.memory_kb, java.processes), (64 << 10, 10));
        // A language without this limit is limited by the accepting node, once it knows the job's
        // memory limit.
        assert_eq!((java.stack_kb, java.file_kb), (512, None));
        let mut own = Limits {
            file_kb: Some(6),
            ..Limits::default()
        };
        assert!(lower(&mut own, &most).contains(&("file_kb", 6, 5)));
        assert_eq!(own.file_kb, Some(5));
        assert_eq!(lower(&mut own, &most), []);
    }
}
