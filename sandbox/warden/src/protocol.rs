//! Protocol between a node and a warden: the messages and their wire format.
//!
//! The warden's stdin carries [`Request`]s and its stdout carries [`Event`]s, or one socket carries
//! both ([`SOCKET_VARIABLE`]). Each message is one frame: a length (u32, big endian, at most
//! [`MAX_FRAME`]), followed by a postcard encoding of that length. A node installs the warden that
//! it was built with, so both normally have the same [`VERSION`]. The first frame contains the
//! version, so that the node notices a mix-up.
//!
//! A run from the node's point of view:
//!
//! ```text
//! ← Ready                       once, when the warden has started
//! → Load …                      only if the run starts from an archive that the node has
//! → Run
//! ← Wanted, → Part …            only if files of the run follow it, here or before the program
//! ← Started(compile)            for languages with a compile step
//! ← Output(compile) …
//! ← CompileDone
//! ← Held                        only if the run asked for an archive of the box
//! ← Started(run)                not after a failed compile step
//! → Stdin … CloseStdin, Signal, Resize  at any time during the run, or Kill
//! ← Fed …                       number of bytes from Stdin that the program has been given
//! ← Output(run) …
//! ← File …                      only if the run asked for files that the program leaves
//! ← Done                        no process of the job is left, and its output is complete
//! ← Clean                       every writable directory is empty: the next Run may come
//! ```
//!
//! A job with several test cases consists of several runs. The first run brings the source,
//! compiles it and makes the warden keep an archive of the box. Each further run starts from that
//! archive, in a wiped box and as another user. The expected output of the test cases is never sent
//! to the warden. The node may [`Request::Fetch`] the archive and keep it for a later job with the
//! same source, which then begins with [`Request::Load`].
//!
//! In a [`series`], one run serves several test cases.
//!
//! A run may name a [`Template`], from which its program is forked. [`Event::Started`] says whether
//! it was.
//!
//! If the sandbox has a [`network`], both sides also send [`Traffic`] at any time during a run.

pub mod archive;
pub mod build;
pub mod channels;
pub mod container;
mod frame;
pub mod handover;
pub mod native;
pub mod network;
pub mod relay;
pub mod series;
pub mod tar_links;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use frame::{Decoder, FrameError, HEADER, MAX_FRAME, encode};
use network::Traffic;

/// Version of the protocol. It changes whenever one of its types changes.
pub const VERSION: u32 = 22;

/// Environment variable with a token and the path of a socket, separated by a blank. The warden sends
/// the token there, and receives a connection ([`handover`]) that it uses in place of its stdin and
/// stdout. If this fails, it keeps using those.
pub const SOCKET_VARIABLE: &str = "QUORUN_SOCKET";

/// Environment variable with the container's share of processors, which gVisor does not reveal.
pub const CPUS_VARIABLE: &str = "QUORUN_CPUS";

/// Maximum length of the output in one [`Event::Output`], in bytes.
pub const MAX_OUTPUT: usize = 64 << 10;

/// A message from the node to the warden.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Run a program. Allowed only when no run is in progress: after [`Event::Ready`] or
    /// [`Event::Clean`].
    Run(Box<Run>),
    /// Send a part of an archive for the next run to start from ([`Program::Held`]). Allowed only
    /// between two runs. The first part replaces the archive of an earlier run.
    Load {
        /// The bytes that follow those of the previous part.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// Return the archive that the warden keeps, and drop it. Allowed only between two runs. The
    /// answer is [`Event::Archive`].
    Fetch,
    /// Drop the archive that the warden keeps. Allowed only between two runs.
    Forget,
    /// Send a part of the files that the warden has asked for ([`Event::Wanted`]). Parts do not cross
    /// the end of a file.
    Part {
        /// The bytes that follow those of the previous part.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// Append bytes to the program's stdin.
    Stdin {
        /// The bytes to append.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// Close the program's stdin.
    CloseStdin,
    /// Send a signal to the program's process group.
    Signal {
        /// Number of the signal.
        signal: i32,
    },
    /// Change the size of the program's terminal, if it has one.
    Resize {
        /// The new size.
        size: WindowSize,
    },
    /// End the job, because the node no longer needs it. The answer is [`Event::Done`], as for any
    /// other end.
    Kill,
    /// Continue a connection of the program to the network.
    Network(Traffic),
    /// Give the program of the next run the two descriptors that come with this frame ([`handover`])
    /// as its stdin and stdout. Allowed only between two runs.
    Pipes,
    /// Send [`Event::Busy`] during this run.
    ReportBusy,
    /// Do not count some time that has passed against the program's wall-clock limit.
    Excuse {
        /// The time, in microseconds.
        us: u64,
    },
    /// Send [`Event::StdoutClosed`] during this run.
    ReportStdoutClosed,
    /// Begin the next case of a [`series`]. Allowed only after [`Event::Paused`].
    Resume {
        /// Input of the case.
        #[serde(with = "serde_bytes")]
        stdin: Vec<u8>,
        /// Files to send after the case. They have the names of [`Run::collect`].
        collect: Collect,
    },
}

/// Initial content of the box.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Program {
    /// These files.
    Files(Vec<File>),
    /// The archive that the warden keeps, from an earlier run or from [`Request::Load`].
    Held,
    /// Like [`Self::Held`], but the warden drops the archive once the box is filled, so that it
    /// does not count into the program's memory.
    Loaded,
}

/// A run: one execution of one program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Files written into the box before anything starts.
    pub program: Program,
    /// Compile step, which runs first. If it fails, the run ends.
    pub compile: Option<Step>,
    /// Maximum size in bytes of the archive to make of the box just before the program starts.
    /// `None` makes no archive.
    pub hold: Option<u64>,
    /// Files written into the box just before the program starts. The compile step does not see
    /// them, and they are not part of the archive.
    pub data: Vec<File>,
    /// The program. Without one, the run ends after the compile step.
    pub run: Option<Step>,
    /// Files to send to the node when the program has ended.
    pub collect: Collect,
    /// Input of the program.
    #[serde(with = "serde_bytes")]
    pub stdin: Vec<u8>,
    /// Number of bytes that follow [`Self::stdin`] as the first of the files that the warden asks
    /// for. The whole input must not be larger than [`largest_stdin_file`].
    pub stdin_rest: u64,
    /// Closes the program's stdin after [`Self::stdin`]. The stdin is then a file that the program
    /// can rewind and map, unless it is too large. Otherwise stdin stays open for
    /// [`Request::Stdin`].
    pub close_stdin: bool,
    /// Size of the terminal that replaces the pipes of the program's stdin, stdout and stderr. All
    /// output then arrives as stdout, and the end of stdin is a control-D.
    pub terminal: Option<WindowSize>,
    /// Interpreter to fork the program from. With `None`, or if that fails, [`Self::run`] is
    /// executed.
    pub template: Option<Template>,
    /// Makes the run a [`series`]. [`Self::stdin`] is the whole input of its first case.
    pub is_series: bool,
}

/// Files in the box that the node wants after the program has ended, however it ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collect {
    /// Names as in [`File::name`], or patterns for names.
    pub names: Vec<String>,
    /// Maximum total size of the file contents sent, in bytes. Earlier names are served first.
    pub bytes: u64,
    /// Maximum total size of the files that are sent as a whole, although [`Self::bytes`] has no
    /// room for them.
    pub whole_bytes: u64,
}

impl Collect {
    /// Returns whether a file of `size` bytes is sent as a whole, although there is no room for it
    /// in [`Self::bytes`].
    #[must_use]
    pub const fn sends_whole(&self, size: u64) -> bool {
        size > self.bytes && size <= self.whole_bytes
    }
}

/// Maximum number of files sent for all patterns of a run together.
pub const MAX_FOUND: usize = 100;

/// Returns `true` if a requested name may be a pattern. A file that has exactly this name takes
/// precedence.
#[must_use]
pub fn is_pattern(name: &str) -> bool {
    name.contains(['*', '?', '['])
}

/// Size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowSize {
    /// Number of lines.
    pub rows: u16,
    /// Number of characters in a line.
    pub columns: u16,
}

/// An interpreter from which the warden forks programs. It is started before the files of the first
/// such run are written, and serves all further runs whose template differs at most in `needed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Template {
    /// Command of the interpreter, up to the name of the program. The commands of its runs begin
    /// with the same words.
    pub command: Vec<String>,
    /// Variables of the interpreter's environment in addition to those that every step has. Some of
    /// them make it load its hook (`sandbox/image/zygote`). A forked program gets the environment
    /// of its own step instead.
    pub env: Vec<(String, String)>,
    /// Modules that the interpreter imports while no program runs. Modules that the image does not
    /// have are skipped.
    pub preload: Vec<String>,
    /// Further modules that the interpreter imports before this run, unless it has them.
    pub needed: Vec<String>,
}

impl Template {
    /// Returns `true` if one interpreter serves both.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.command == other.command && self.env == other.env && self.preload == other.preload
    }
}

/// Option of a warden whose image has files of a client, so that its interpreters are not trusted.
pub const CONFINED_OPTION: &str = "--confined";

/// Environment variable that enables a template's hook. Without it the hook does nothing.
pub const TEMPLATE_VARIABLE: &str = "QUORUN_TEMPLATE";

/// Memory that a sandbox has for its templates in addition to that of its jobs, in KiB. Those of
/// Python, Node and the JVM fit together.
pub const TEMPLATE_MEMORY_KB: u64 = 48 << 10;

/// Part of [`TEMPLATE_MEMORY_KB`] that a job cannot take where the templates leave it free, in KiB.
pub const TEMPLATE_RESERVE_KB: u64 = 24 << 10;

/// Time that a template may take for its start or an answer, in seconds. Most need less than a
/// twentieth of it, but the host may be busy.
pub const TEMPLATE_TIMEOUT_S: u64 = 15;

/// Memory of a sandbox's jobs below which it has no template, in KiB.
pub const TEMPLATE_LEAST_KB: u64 = 128 << 10;

/// Descriptor of the socket between a template and the warden.
pub const TEMPLATE_SOCKET: i32 = 3;

/// A file of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Path relative to the box, with `/` between its parts. No part is empty, `.` or `..`.
    pub name: String,
    /// Content of the file.
    #[serde(with = "serde_bytes")]
    pub content: Vec<u8>,
    /// Number of bytes that follow [`Self::content`] when the warden asks for them.
    pub rest: u64,
    /// True for the mode 755 in place of 644.
    pub executable: bool,
}

/// Returns the maximum size in bytes of an input that a program reads from a file, which takes memory
/// of the sandbox. It reads a larger one from a pipe.
#[must_use]
pub fn largest_stdin_file(memory_kb: u64) -> u64 {
    (memory_kb * 1024 / 4).clamp(32 << 20, 256 << 20)
}

/// Returns the time for which a step with this wall-clock limit may wait for a processor, in
/// microseconds. That time does not count against the limit.
#[must_use]
pub const fn most_delay_us(wall_us: u64) -> u64 {
    wall_us.saturating_mul(2).saturating_add(60_000_000)
}

/// A command with its limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Program and arguments. A program without `/` is looked up in the step's `PATH`.
    pub argv: Vec<String>,
    /// Variables added to the environment that every step has (`PATH`, `HOME`, `TMPDIR`, `LANG`).
    pub env: Vec<(String, String)>,
    /// Resource limits of the step.
    pub limits: Limits,
}

/// Resource limits of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// CPU time of all processes together, in microseconds.
    pub cpu_us: u64,
    /// Wall-clock time, in microseconds, without the time in which the step waits for a processor.
    pub wall_us: u64,
    /// Memory, in KiB. In a container the cgroup limits the sum of all processes, with some room for
    /// the warden, which checks the largest one exactly. Otherwise the warden samples the sum.
    pub memory_kb: u64,
    /// Number of processes and threads at one time.
    pub processes: u32,
    /// Maximum stdout that is sent to the node, in bytes. The rest is dropped.
    pub stdout_bytes: u64,
    /// Maximum stderr that is sent to the node, in bytes. The rest is dropped.
    pub stderr_bytes: u64,
    /// Output to either stream beyond which the warden ends the step, in bytes.
    pub printed_bytes: u64,
    /// Maximum size of a file that the step writes, in bytes.
    pub file_bytes: u64,
    /// Maximum number of open files of one process.
    pub open_files: u64,
    /// Stack size of the main thread, in bytes.
    pub stack_bytes: u64,
}

/// A message from the warden to the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The warden has started.
    Ready(Ready),
    /// The program of a step has been started.
    Started {
        /// The step.
        step: StepKind,
        /// `true` if the program was forked from a [`Template`].
        forked: bool,
    },
    /// Output of a step, sent while the step runs, up to the limit of the stream.
    Output {
        /// The step.
        step: StepKind,
        /// The stream.
        stream: Stream,
        /// Number of bytes that the step wrote to this stream before.
        offset: u64,
        /// The output, at most [`MAX_OUTPUT`] bytes.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// The compile step has ended.
    CompileDone(Report),
    /// The warden has made the archive that [`Run::hold`] asked for, or has failed to.
    Held {
        /// Reason for a failure, for people.
        refused: Option<String>,
    },
    /// The warden needs the rest of the files that the run has announced for the current point:
    /// first that of the stdin and of the [`Program`], later that of [`Run::data`].
    Wanted,
    /// Bytes from [`Request::Stdin`] that have been given to the program since the last such event,
    /// or that it will never read.
    Fed {
        /// Number of bytes.
        bytes: u64,
    },
    /// A part of the archive, in answer to [`Request::Fetch`].
    Archive {
        /// The content, at most [`MAX_OUTPUT`] bytes.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
        /// `true` for the last part.
        last: bool,
    },
    /// A part of a file that [`Run::collect`] asked for, or the reason why there is none. Names are
    /// answered in their order, each with at least one event.
    File {
        /// Index of the name in [`Collect::names`].
        index: u32,
        /// Name of the file, if it was found by a pattern.
        found: Option<String>,
        /// Size of the file in bytes, or the reason why it cannot be read, for people.
        size: Result<u64, String>,
        /// The bytes that follow those of the previous part, at most [`MAX_OUTPUT`].
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// The run has ended and none of its processes is left.
    Done(End),
    /// Everything that the job wrote has been removed.
    Clean {
        /// `true` if nothing is left. Otherwise the sandbox must not be used again.
        ok: bool,
        /// Descriptions of what is left, for people.
        left: Vec<String>,
        /// `true` if the kernel's caches take too much of the sandbox's memory for another job.
        worn: bool,
    },
    /// A connection of the program to the network.
    Network(Traffic),
    /// The program has worked or slept, and not waited for input.
    Busy {
        /// The time since the last such event that it has spent so, in microseconds.
        us: u64,
    },
    /// The program has closed its stdout, and all of it has been sent.
    StdoutClosed,
    /// The step has waited further for a processor, and may last that much longer.
    Delayed {
        /// Time of waiting since the last such event, in microseconds.
        us: u64,
    },
    /// A case of a [`series`] has ended. The run waits for [`Request::Resume`] or [`Request::Kill`].
    Paused {
        /// Outcome and measurements of this case alone.
        report: Report,
        /// `false` if the case has left something that would affect the next one.
        can_resume: bool,
    },
}

/// First message of the warden.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ready {
    /// [`VERSION`] of the warden.
    pub version: u32,
    /// Process id of the warden in its own PID namespace.
    pub pid: u32,
    /// `true` if the warden is PID 1 of a container and gives every job a user of its own, or has a
    /// supervisor.
    pub contained: bool,
    /// `true` if CPU time is measured by the cgroup.
    pub cgroup_cpu: bool,
    /// `true` if kills for lack of memory are reported by the cgroup.
    pub cgroup_memory: bool,
    /// `true` if gVisor is the kernel.
    pub gvisor: bool,
    /// CPU weight of the container, if it has cgroup version 2.
    pub cpu_weight: Option<u64>,
}

/// A step of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepKind {
    /// The compile step.
    Compile,
    /// The program itself.
    Run,
}

/// An output stream of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// Outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The program was started and has ended.
    Ran(Report),
    /// The compile step succeeded, and there was no program to run.
    Compiled,
    /// The compile step failed. [`Event::CompileDone`] has the details.
    NotCompiled,
    /// The run could not be carried out.
    Failed {
        /// Reason, for people.
        message: String,
        /// `true` if the submission is the cause, such as an invalid file name, and not the
        /// sandbox.
        submission: bool,
    },
}

/// Outcome and measurements of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Exit code of the step's first process.
    pub exit_code: Option<i32>,
    /// Signal that ended the step's first process.
    pub signal: Option<i32>,
    /// CPU time (user and system) of all processes together, in microseconds.
    pub cpu_us: u64,
    /// Time from the start to the end of the first process, in microseconds.
    pub wall_us: u64,
    /// Part of [`Self::wall_us`] in which the step has waited for a processor, in microseconds. It is
    /// an estimate.
    pub delayed_us: u64,
    /// Peak memory, in KiB: the largest resident set of any single process of the step. If the
    /// warden itself ended the step for its memory, it is the memory of all processes together. What
    /// a program has in common with its [`Template`] is not counted.
    pub memory_kb: u64,
    /// Number of bytes written to stdout, including those that were dropped.
    pub stdout_bytes: u64,
    /// Number of bytes written to stderr, including those that were dropped.
    pub stderr_bytes: u64,
    /// `true` if part of stdout was dropped.
    pub stdout_truncated: bool,
    /// `true` if part of stderr was dropped.
    pub stderr_truncated: bool,
    /// Reason for which the warden or the kernel ended the step early.
    pub limit: Option<LimitHit>,
    /// Reason why the program could not be started.
    pub start_error: Option<StartError>,
    /// `true` if a native sandbox has refused it an internet socket.
    pub was_refused_socket: bool,
}

/// Reason for which a step was ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitHit {
    /// CPU time.
    Cpu,
    /// Wall-clock time.
    Wall,
    /// Memory.
    Memory,
    /// More output than [`Limits::printed_bytes`].
    Output,
    /// Number of processes. Reported only by the process executor, where nothing refuses a fork.
    Processes,
    /// More than [`network::most_sockets`].
    Sockets,
    /// Not a limit: the node sent [`Request::Kill`].
    Cancelled,
    /// Not a limit of the job: the step has waited for a processor for more than [`most_delay_us`].
    Delay,
    /// Size or number of files. Reported only in a [`native`] sandbox, whose directories cannot be full.
    Disk,
}

/// Reason why a program could not be started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartError {
    /// The program.
    pub program: String,
    /// Operation that failed.
    pub stage: String,
    /// Error number (`errno`).
    pub errno: i32,
    /// `true` if the program was looked up in `PATH` and not found.
    pub not_found: bool,
}

impl StartError {
    /// Returns `true` if the submission is the cause: an argument or a variable with a NUL byte, or
    /// too many of them.
    #[must_use]
    pub const fn is_submission(&self) -> bool {
        matches!(self.errno, EINVAL | E2BIG)
    }
}

/// Error numbers that the kernel returns for bad arguments. The warden uses them for arguments that
/// it rejects itself.
const EINVAL: i32 = 22;
const E2BIG: i32 = 7;

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = std::io::Error::from_raw_os_error(self.errno);
        write!(f, "{}: {}: {reason}", self.program, self.stage)
    }
}
