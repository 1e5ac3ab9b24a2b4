//! Calls between a node and the warden of a session's container.
//!
//! After its [`Ready`](super::Ready), such a warden speaks in [`channels`](super::channels). The node
//! opens one for each [`Call`], and the warden one for each [`Upcall`]. A *reply* is a `Result` whose
//! error is a text for people.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Stream, WindowSize};
use crate::checkpoint::{ChunkHash, MAX_PATHS, SegmentInfo};

/// Option of a warden that serves a session. The root directory follows it.
pub const CONTAINER_OPTION: &str = "--machine";
/// User that programs run as unless they ask for another one.
pub const USER: &str = "user";
/// Home directory of that user.
pub const HOME: &str = "/home/user";
/// Directory in which the kernel saves variables.
pub const STATE: &str = "/.session";
/// Word in the command lines of the kernel and of its interpreters.
pub const KERNEL_MARK: &str = "quorun-kernel";
/// Maximum number of terminals. All containers of a host share a few thousand.
pub const MAX_TERMINALS: usize = 64;

/// First message of a channel that the node opens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Call {
    /// Lists the directories of an unused container. Each reply has several [`ImageDirectory`]s, the last none.
    ListImage,
    /// Makes the container that of a session. The reply is empty.
    Restore(Setup),
    /// Makes a checkpoint, whose segments have about this size at most. Replies with [`Saving`]s.
    Save(u64),
    /// Starts a process. The node then sends [`Input`], and the warden [`Output`]. If the node closes
    /// the channel first, the process is killed with all that it has started.
    Start(Box<Launch>),
    /// Sends a signal. The reply says whether there was such a process.
    Signal {
        /// The process.
        pid: i32,
        /// Number of the signal.
        signal: i32,
        /// Also sends it to the processes that this one has started.
        with_children: bool,
    },
    /// Connects to a port on loopback. After an empty reply, the channel carries the bytes.
    Connect(u16),
    /// Replies with the [`Status`].
    Status,
    /// Sets the limits that the container cannot enforce in gVisor. They include the warden.
    Limit {
        /// Memory, in KiB.
        memory_kb: u64,
        /// Number of processes and threads.
        tasks: u32,
    },
    /// Applies the settings of the session. It precedes the first run. The reply has the names and values
    /// of the proxy variables, if programs need them.
    Configure(Configuration),
    /// Offers a stored file as a segment of the next checkpoint. The reply is the ID of that segment.
    Offer(Offer),
    /// Like `Connect`, but to the container's own address, as another host would.
    Enter(u16),
    /// Replies with the [`LimitCounts`].
    CountLimits,
}

/// How often the programs of a container have reached its limits since its start.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LimitCounts {
    /// Processes that were killed for lack of memory.
    pub oom_kills: u64,
    /// Processes and threads that could not start.
    pub refused_tasks: u64,
    /// Time for which they have waited for the limit on processors, in microseconds.
    pub throttled_us: u64,
    /// See [`Usage::unreached`].
    pub unreached: u64,
    /// Number of times that all processes were killed, and the last reason.
    pub stops: Option<(u64, ContainerLimit)>,
}

/// A stored file that has chunks of the session's files, so that a checkpoint need not write them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Offer {
    /// Size in bytes.
    pub size: u64,
    /// Hash, offset and length of each chunk.
    pub chunks: Vec<(ChunkHash, u64, u32)>,
}

/// Settings of a session that its warden applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// Number of processors that programs see.
    pub processors: u32,
    /// True if users other than root may call `sudo`, provided that [`Setup::may_be_root`].
    pub has_sudo: bool,
    /// Hosts that it can reach, as patterns in their canonical form.
    pub hosts: Vec<String>,
    /// Hosts on the node's loopback that it reaches by a wildcard. Of two for one address, the last counts.
    pub implied_hosts: Vec<String>,
    /// Names that lead to other sessions.
    pub links: BTreeSet<String>,
    /// Names that lead to its own address.
    pub own_names: BTreeSet<String>,
}

impl Configuration {
    /// Returns whether programs can look any name up.
    #[must_use]
    pub fn has_names(&self) -> bool {
        !self.hosts.is_empty() || self.has_links()
    }

    /// Returns whether the session has a link, also one to itself.
    #[must_use]
    pub fn has_links(&self) -> bool {
        !self.links.is_empty() || !self.own_names.is_empty()
    }
}

/// Working directory of a container in gVisor, which would cover an empty `/tmp` with a file system in
/// memory. The engine creates it, and the warden removes it.
pub const TMP_PLACEHOLDER: &str = "/tmp/.quorun";

/// First message of a channel that the warden opens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Upcall {
    /// A program has connected to the proxy. The channel carries the bytes.
    Proxy,
    /// Asks for the [`ImageDirectory::names`] of a path, which come as one message.
    ImageDirectory(#[serde(with = "serde_bytes")] Vec<u8>),
    /// Asks for the bytes of a segment, from an offset to its end.
    Segment(u32, u64),
    /// A program connects to a port of a linked name. After an empty reply, the channel carries the bytes.
    Link(String, u16),
}

/// A directory as the image has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ImageDirectory {
    /// Its path. That of the root is empty.
    #[serde(with = "serde_bytes")]
    pub path: Vec<u8>,
    /// Names in it. Those of directories end with a slash, the others with a null byte.
    #[serde(with = "serde_bytes")]
    pub names: Vec<u8>,
    /// Its type and permissions, as in `stat`.
    pub mode: u32,
    /// Numbers of its user and its group.
    pub owner: (u32, u32),
    /// Time of its last change: Unix seconds, and nanoseconds.
    pub modified: (i64, u32),
}

/// What a container needs to know of its session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setup {
    /// Segments of the checkpoint to begin with, oldest first.
    pub segments: Vec<SegmentInfo>,
    /// Space that changes to the image may take, in bytes.
    pub disk_bytes: u64,
    /// True if programs may be root, and so may use `sudo`.
    pub may_be_root: bool,
    /// True if it lacks the warden's `sudo` all the same.
    pub has_image_permissions: bool,
    /// True if the session is new, and begins without the account [`USER`] and its directories.
    pub begins_plain: bool,
}

/// Progress of [`Call::Save`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Saving {
    /// The next bytes of a new segment.
    Data(#[serde(with = "serde_bytes")] Vec<u8>),
    /// End of that segment.
    Segment(SegmentInfo),
    /// End of the checkpoint.
    Done {
        /// IDs of all its segments.
        segments: Vec<u32>,
        /// Processes that run.
        processes: Vec<Process>,
        /// Beginning of one of the paths that it lacks for their length, if there are any.
        long_path: Option<String>,
    },
    /// End without a checkpoint, with the reason why the disk could not be read as of one instant. The
    /// new segments are void, and the next checkpoint builds on the last one.
    Postponed(String),
}

/// A process to start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Launch {
    /// What it runs.
    pub program: Program,
    /// Name or number of its user, optionally followed by a colon and a group.
    pub user: String,
    /// Its working directory. A relative one is below [`HOME`].
    pub cwd: String,
    /// Environment variables of the session. Cells can change them.
    pub env: Vec<(String, String)>,
    /// Variables of this process alone.
    pub own_env: Vec<(String, String)>,
    /// True if it gets the changes that cells have made to the variables.
    pub follows_cells: bool,
    /// True if it gets variables that `docker run` does not set, such as `LANG`.
    pub adds_variables: bool,
    /// User who alone may use [`STATE`]. Otherwise all may.
    pub state_owner: Option<String>,
    /// False if its stdin is `/dev/null`.
    pub has_input: bool,
    /// Size of its terminal, if it has one instead of pipes.
    pub terminal: Option<WindowSize>,
    /// Limits that it has from its start.
    pub limits: ProcessLimits,
    /// Permissions that its new files lack.
    pub umask: u32,
}

impl Launch {
    /// Describes a process in the home directory, without variables and limits of its own.
    #[must_use]
    pub fn new(program: Program, user: &str) -> Self {
        Self {
            program,
            user: user.to_owned(),
            cwd: String::new(),
            env: Vec::new(),
            own_env: Vec::new(),
            follows_cells: false,
            adds_variables: true,
            state_owner: None,
            has_input: true,
            terminal: None,
            limits: ProcessLimits::default(),
            umask: 0o022,
        }
    }
}

/// Resource limits of a process. `None` leaves that of the container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessLimits {
    /// Number of open files.
    pub open_files: Option<u64>,
    /// Size of a file, in bytes.
    pub file_bytes: Option<u64>,
    /// Size of the stack, in bytes.
    pub stack_bytes: Option<u64>,
}

/// What a process runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Program {
    /// A command, in Bash or else in `sh`.
    Shell(String),
    /// A program with its arguments.
    Argv(Vec<String>),
    /// The kernel. Its descriptor 3 is a socket for [`Input::Control`] and [`Output::Control`].
    Kernel,
    /// A call about files. If it fails, the exit code is the errno, and stderr has the reason.
    File(FileCall),
}

/// A call about a path, which follows the permissions of its user. A relative path is below [`HOME`].
/// Runs store such calls, so their JSON must stay readable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileCall {
    /// The path.
    pub path: String,
    /// What to do with it.
    pub action: FileAction,
}

/// Action of a [`FileCall`]. Those that create something also create its parent directories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileAction {
    /// Prints a [`FileInfo`] as a frame, without following a link.
    Stat,
    /// Prints one for each path in a directory, down to this depth, in the order of a walk.
    List(u32),
    /// Prints the `FileInfo` of a regular file, and then its content.
    Read,
    /// Makes stdin the content. It follows links, and an existing file keeps its owner.
    Write {
        /// Permissions, unless an existing file is to keep its own.
        mode: Option<u32>,
        /// Extended attributes in the namespace `user` that replace all others there.
        attributes: Option<Vec<(String, String)>>,
    },
    /// Like `Write`, but also writes a file that its owner has made read-only.
    Replace,
    /// Creates a directory. It is an error if the path exists.
    #[serde(rename = "make_folder")]
    MakeDirectory,
    /// Creates or replaces a symbolic link with this target.
    Link(String),
    /// Gives it this path.
    Move(String),
    /// Removes it with all that is in it, if it exists.
    Remove,
    /// Writes many files with this action. Stdin has the path and the content of each, and before each
    /// of these its size in four bytes, big-endian. The path of the call is not used.
    Each(Box<FileAction>),
    /// Unpacks stdin, a tar archive, into a directory. Each entry is a `Write` with its mode, a `Link`,
    /// or a directory, which gets its mode unless it exists.
    Unpack,
    /// Prints the `FileInfo` of a directory with the size of all files below it, and then its content
    /// as a tar archive.
    Pack,
}

/// Description of a path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInfo {
    /// The absolute path.
    pub path: String,
    /// Type and permissions, as in `stat`.
    pub mode: u32,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last change, in Unix milliseconds.
    pub modified_ms: u64,
    /// Name or number of its user.
    pub owner: String,
    /// Name or number of its group.
    pub group: String,
    /// Target, if it is a symbolic link.
    pub target: Option<String>,
    /// Extended attributes in the namespace `user`, without that prefix.
    pub attributes: Vec<(String, String)>,
}

/// Message to a process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Input {
    /// Bytes for its standard input or its terminal.
    Data(#[serde(with = "serde_bytes")] Vec<u8>),
    /// End of that input.
    End,
    /// New size of its terminal.
    Resize(WindowSize),
    /// Bytes for the kernel's socket.
    Control(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// Message about a process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Output {
    /// The first message: its ID, or the reason why it has not started.
    Started(Result<i32, String>),
    /// Bytes that it has printed.
    Data(Stream, #[serde(with = "serde_bytes")] Vec<u8>),
    /// Bytes from the kernel's socket. They follow all that was printed before them.
    Control(#[serde(with = "serde_bytes")] Vec<u8>),
    /// What it has used so far.
    Used(Usage),
    /// The last message.
    Ended(Exit),
}

/// Resources that a process has used, with those that it has started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// CPU time, in microseconds.
    pub cpu_us: u64,
    /// Resident memory of the largest process, in KiB.
    pub memory_kb: u64,
    /// Number of the container's processes that were killed for lack of memory since its start.
    pub oom_kills: u64,
    /// True if none of its threads runs or waits for a processor now.
    pub is_asleep: bool,
    /// CPU time that the whole container has got while it was not asleep, in microseconds.
    pub container_cpu_us: u64,
    /// Number of the container's lookups and connections that have found no way out since its start.
    pub unreached: u64,
    /// Number of internet sockets that a native sandbox has refused since its start.
    pub refused_sockets: u64,
}

/// End of a process.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Exit {
    /// Exit code, unless a signal has ended it.
    pub code: Option<i32>,
    /// That signal.
    pub signal: Option<i32>,
    /// Limit of the container for which all its processes were killed.
    pub limit: Option<ContainerLimit>,
}

/// Limit of a container that its warden enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContainerLimit {
    /// [`Setup::disk_bytes`].
    Disk,
    /// Memory in the buffers of internet sockets. In gVisor, their number.
    Sockets,
    /// [`MAX_TERMINALS`].
    Terminals,
    /// Memory for the list of the changed paths.
    Memory,
    /// [`MAX_PATHS`].
    Paths,
    /// Time for which a part of the disk cannot be measured.
    Unmeasured,
    /// Number of processes and threads, in gVisor.
    Tasks,
}

impl std::fmt::Display for ContainerLimit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("all processes of the session were ended, because ")?;
        match self {
            Self::Disk => f.write_str("its disk was full"),
            Self::Sockets => {
                f.write_str("the buffers of its internet sockets took too much memory")
            }
            Self::Terminals => write!(f, "it had more than {MAX_TERMINALS} terminals"),
            Self::Memory => f.write_str("the list of its files did not fit into its memory"),
            Self::Paths => write!(
                f,
                "it had changed more than {MAX_PATHS} files and directories"
            ),
            Self::Unmeasured => f.write_str("the size of its files could not be measured"),
            Self::Tasks => f.write_str("it had more processes and threads than limits.processes"),
        }
    }
}

/// State of a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// Its processes, without the warden and the interpreters of cells.
    pub processes: Vec<Process>,
    /// CPU time since its start, in microseconds.
    pub cpu_us: u64,
    /// Memory that cannot be reclaimed, in bytes.
    pub memory_bytes: u64,
    /// Space that its changes to the image take, in bytes.
    pub disk_bytes: u64,
}

/// A process of a container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Process {
    /// Its ID within the container.
    pub pid: i32,
    /// ID of the leader of its session. That is the process of a run, unless it has detached itself.
    pub leader: i32,
    /// Number of its user.
    pub uid: u32,
    /// Beginning of its command line.
    pub command: String,
    /// Its CPU time, with that of the children that it has waited for, in microseconds.
    pub cpu_us: u64,
    /// Its resident memory, in KiB.
    pub memory_kb: u64,
}
