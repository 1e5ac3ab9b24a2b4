//! Hard limits that a node has inherited, as from `ulimit`. No program of it can get more.

use quorun_ledger::job::{JobResult, Limits, Outcome, Verdict};
use rustix::process::{Resource, Signal, getrlimit};

use crate::backends::folders::box_bytes;

/// A limit of the kernel that a job's limits must fit into.
struct Ceiling {
    resource: Resource,
    name: &'static str,
    /// The option of `ulimit`.
    option: char,
    /// Number of the kernel's units in one of `unit`.
    scale: u64,
    unit: &'static str,
    /// Returns what a job needs, in `unit`.
    wanted: fn(&Limits) -> u64,
}

#[rustfmt::skip]
const CEILINGS: [Ceiling; 7] = [
    Ceiling { resource: Resource::Stack, name: "stack", option: 's', scale: 1024, unit: " KiB", wanted: stack_kb },
    Ceiling { resource: Resource::Nofile, name: "open files", option: 'n', scale: 1, unit: "", wanted: |limits| limits.open_files.into() },
    Ceiling { resource: Resource::Fsize, name: "file size", option: 'f', scale: 1024, unit: " KiB", wanted: file_kb },
    Ceiling { resource: Resource::As, name: "address space", option: 'v', scale: 1024, unit: " KiB", wanted: |limits| limits.memory_kb + stack_kb(limits) },
    Ceiling { resource: Resource::Data, name: "data", option: 'd', scale: 1024, unit: " KiB", wanted: |limits| limits.memory_kb },
    Ceiling { resource: Resource::Nproc, name: "processes", option: 'u', scale: 1, unit: "", wanted: |limits| limits.processes.into() },
    Ceiling { resource: Resource::Cpu, name: "CPU time", option: 't', scale: 1, unit: " s", wanted: |limits| limits.cpu_ms.div_ceil(1000) },
];

fn stack_kb(limits: &Limits) -> u64 {
    limits.stack_kb.min(limits.memory_kb)
}

fn file_kb(limits: &Limits) -> u64 {
    let room_kb = box_bytes(limits.memory_kb) / 1024;
    limits
        .file_kb
        .map_or(room_kb, |file_kb| file_kb.min(room_kb))
}

impl Ceiling {
    /// Describes the inherited limit if it is lower than a job needs.
    fn shortfall(&self, limits: &Limits) -> Option<String> {
        let Self {
            name, option, unit, ..
        } = self;
        let hard = getrlimit(self.resource).maximum? / self.scale;
        let wanted = (self.wanted)(limits);
        if hard >= wanted {
            return None;
        }
        Some(format!(
            "the node has inherited a hard limit of {hard}{unit} for {name}, where a job has \
             {wanted}{unit}; start the node with a higher `ulimit -H{option}`"
        ))
    }

    /// Returns whether a program can end like this because of the limit.
    fn can_cause(&self, outcome: &Outcome) -> bool {
        if self.resource != Resource::Stack {
            return matches!(
                outcome.verdict,
                Verdict::RuntimeError | Verdict::CompileError
            );
        }
        // A unit test that has crashed has no exit code.
        let crashes = [Signal::SEGV, Signal::BUS, Signal::ABORT].map(Signal::as_raw);
        let is_crash = match outcome.signal {
            Some(signal) => crashes.contains(&signal),
            None => outcome
                .exit_code
                .is_none_or(|code| crashes.contains(&(code - 128))),
        };
        outcome.verdict == Verdict::RuntimeError && is_crash
    }
}

/// Describes each inherited limit that is too low for a job with these limits, with its remedy.
#[must_use]
pub fn low_limits(limits: &Limits) -> Vec<String> {
    Vec::from_iter(
        CEILINGS
            .iter()
            .filter_map(|ceiling| ceiling.shortfall(limits)),
    )
}

/// Describes an inherited limit that can have caused the failure of a job.
pub(crate) fn find_cause(limits: &Limits, result: &JobResult) -> Option<String> {
    // With test cases, the job's own outcome only sums them up.
    let mut outcomes = Vec::from_iter(result.output.tests.iter().map(|test| &test.outcome));
    if outcomes.is_empty() {
        outcomes.push(&result.outcome);
    }
    let mut suspects = CEILINGS
        .iter()
        .filter(|ceiling| outcomes.iter().any(|outcome| ceiling.can_cause(outcome)));
    suspects.find_map(|ceiling| ceiling.shortfall(limits))
}
