//! Parts of a program: its source files, and the resources that it may use.

use serde::{Deserialize, Serialize};

use crate::content::Content;

/// A file of a submission.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceFile {
    /// Path relative to the job's directory, with `/` as the separator. The node that accepts the job
    /// validates it.
    pub name: String,
    /// Content of the file.
    pub content: Content,
    /// True if the file has the mode 755 in the sandbox, and not 644.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub executable: bool,
}

/// Commands of a job that replace those of its language. They have the placeholders of
/// [`Language`](crate::Language), and are executed without a shell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commands {
    /// Command of the compile step. With `None`, nothing is compiled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compile: Option<Vec<String>>,
    /// Command of the run step. The job's arguments are appended.
    pub run: Vec<String>,
}

/// Resource limits of a job's steps.
///
/// Fields that were added later are omitted while they have their default, so that all versions
/// encode an old record alike (see `docs/internals/decisions/0003-encoding.md`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// CPU time of the run step over all its processes, in milliseconds.
    pub cpu_ms: u64,
    /// Wall-clock time of the run step, in milliseconds.
    pub wall_ms: u64,
    /// Memory of the sandbox, in KiB. Also applies to the compile step.
    pub memory_kb: u64,
    /// Number of processes and threads at the same time.
    pub processes: u32,
    /// Amount of output that is kept, in KiB. Applies to stdout and stderr separately.
    pub output_kb: u64,
    /// Number of open files in each process of the run step.
    #[serde(
        default = "Limits::usual_open_files",
        skip_serializing_if = "Limits::is_usual_open_files"
    )]
    pub open_files: u32,
    /// Size of the largest file that the run step can write, in KiB. `None` leaves only the size of
    /// the sandbox's directories as a limit, which depends on its memory and always applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_kb: Option<u64>,
    /// Stack size of the main thread in each process of the run step, in KiB. Never more than the
    /// memory.
    #[serde(
        default = "Limits::usual_stack_kb",
        skip_serializing_if = "Limits::is_usual_stack_kb"
    )]
    pub stack_kb: u64,
}

impl Limits {
    const fn usual_open_files() -> u32 {
        1024
    }

    const fn is_usual_open_files(value: &u32) -> bool {
        *value == Self::usual_open_files()
    }

    const fn usual_stack_kb() -> u64 {
        64 << 10
    }

    const fn is_usual_stack_kb(value: &u64) -> bool {
        *value == Self::usual_stack_kb()
    }
}

/// Limits of a language that does not specify its own.
impl Default for Limits {
    fn default() -> Self {
        Self {
            cpu_ms: 2_000,
            wall_ms: 5_000,
            memory_kb: 256 << 10,
            processes: 64,
            output_kb: 400,
            open_files: Self::usual_open_files(),
            file_kb: None,
            stack_kb: Self::usual_stack_kb(),
        }
    }
}

/// Time limits of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepLimits {
    /// CPU time over all processes of the step, in milliseconds.
    pub cpu_ms: u64,
    /// Wall-clock time, in milliseconds.
    pub wall_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    /// The limits without the fields that were added later: open files, file size and stack.
    #[derive(Serialize)]
    struct FormerLimits {
        cpu_ms: u64,
        wall_ms: u64,
        memory_kb: u64,
        processes: u32,
        output_kb: u64,
    }

    const FORMER: FormerLimits = FormerLimits {
        cpu_ms: 1,
        wall_ms: 2,
        memory_kb: 3,
        processes: 4,
        output_kb: 5,
    };

    #[test]
    fn limits_keep_old_encoding() {
        let bytes = codec::encode(&FORMER);
        let read: Limits = codec::decode(&bytes).unwrap();
        let expected = Limits {
            cpu_ms: 1,
            wall_ms: 2,
            memory_kb: 3,
            processes: 4,
            output_kb: 5,
            open_files: 1024,
            file_kb: None,
            stack_kb: 65_536,
        };
        assert_eq!(read, expected);
        assert_eq!(codec::encode(&read), bytes);
    }

    #[test]
    fn custom_limits_round_trip() {
        let limits = Limits {
            open_files: 20,
            file_kb: Some(7),
            stack_kb: 100,
            ..Limits::default()
        };
        let read: Limits = codec::decode(&codec::encode(&limits)).unwrap();
        assert_eq!(read, limits);
    }
}
