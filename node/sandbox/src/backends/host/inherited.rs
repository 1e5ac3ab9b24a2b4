//! Hard limits that a node has inherited, as from `ulimit`. No program of it can get more.

use quorun_model::job::Limits;
use rustix::process::{Resource, Signal, getrlimit};

use crate::backend::Crash;
use crate::directories::box_bytes;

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
    /// Signals that end a program at this limit, and what runtimes print instead. Some words lack
    /// their first letter, whose case varies.
    signals: &'static [Signal],
    signs: &'static [&'static str],
}

const CEILINGS: [Ceiling; 7] = [
    Ceiling {
        resource: Resource::Stack,
        name: "stack",
        option: 's',
        scale: 1024,
        unit: " KiB",
        wanted: stack_kb,
        signals: &[Signal::SEGV],
        signs: &[
            "ended by signal 11",
            "Segmentation fault",
            "overflowed its stack",
            "stack level too deep",
        ],
    },
    Ceiling {
        resource: Resource::Nofile,
        name: "open files",
        option: 'n',
        scale: 1,
        unit: "",
        wanted: |limits| limits.open_files.into(),
        signals: &[],
        signs: &["oo many open files"],
    },
    Ceiling {
        resource: Resource::Fsize,
        name: "file size",
        option: 'f',
        scale: 1024,
        unit: " KiB",
        wanted: file_kb,
        signals: &[Signal::XFSZ],
        signs: &["ile too large", "File size limit exceeded"],
    },
    Ceiling {
        resource: Resource::As,
        name: "address space",
        option: 'v',
        scale: 1024,
        unit: " KiB",
        wanted: |limits| limits.memory_kb + stack_kb(limits),
        signals: &[Signal::SEGV],
        signs: NO_MEMORY,
    },
    Ceiling {
        resource: Resource::Data,
        name: "data",
        option: 'd',
        scale: 1024,
        unit: " KiB",
        wanted: |limits| limits.memory_kb,
        signals: &[Signal::SEGV],
        signs: NO_MEMORY,
    },
    Ceiling {
        resource: Resource::Nproc,
        name: "processes",
        option: 'u',
        scale: 1,
        unit: "",
        wanted: |limits| limits.processes.into(),
        signals: &[],
        signs: &[
            "esource temporarily unavailable",
            "can't start new thread",
            "unable to create native thread",
        ],
    },
    Ceiling {
        resource: Resource::Cpu,
        name: "CPU time",
        option: 't',
        scale: 1,
        unit: " s",
        wanted: |limits| limits.cpu_ms.div_ceil(1000),
        signals: &[Signal::XCPU, Signal::KILL],
        signs: &[],
    },
];

const NO_MEMORY: &[&str] = &[
    "annot allocate memory",
    "MemoryError",
    "bad_alloc",
    "out of memory",
    "memory allocation of",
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

    fn can_cause(&self, crash: &Crash<'_>) -> bool {
        let mut texts = crash
            .printed
            .iter()
            .map(|text| String::from_utf8_lossy(text));
        self.signals
            .iter()
            .any(|signal| crash.signal == Some(signal.as_raw()))
            || texts.any(|text| self.signs.iter().any(|sign| text.contains(sign)))
    }
}

/// Describes each inherited limit that is too low for a job with these limits, with its remedy.
#[must_use]
pub(crate) fn low_limits(limits: &Limits) -> Vec<String> {
    Vec::from_iter(
        CEILINGS
            .iter()
            .filter_map(|ceiling| ceiling.shortfall(limits)),
    )
}

/// Describes an inherited limit that can have caused one of these crashes of a job.
pub(crate) fn find_cause(limits: &Limits, crashes: &[Crash<'_>]) -> Option<String> {
    CEILINGS.iter().find_map(|ceiling| {
        let shortfall = ceiling.shortfall(limits)?;
        crashes
            .iter()
            .any(|crash| ceiling.can_cause(crash))
            .then_some(shortfall)
    })
}
