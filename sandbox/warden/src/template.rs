//! An interpreter from which the programs of many runs are forked.
//!
//! A forked program needs a tenth of the time that an interpreter needs to start, and finds modules
//! that were imported before. The template has the following properties:
//!
//! - It is started in an empty box, and never receives anything of a job but the command and the
//!   environment of a program that it forks. It deletes them at once.
//! - It runs as a user that no job has. It is not dumpable, so no job can read its memory or its
//!   descriptors. Its only capabilities let a program's process change to the job's user. In a native
//!   sandbox all have one user, and Landlock and the supervisor keep programs away from it.
//! - It has one thread. A runtime with more has stopped them, and resumes them in each fork.
//! - A program's process is a child of the warden, not of the template. Before it runs the program,
//!   it takes the same steps as one that the warden starts itself (`sandbox/image/zygote`).
//! - The process for the next program may be forked ahead. Such a spare knows nothing of any job, and
//!   never exists beside the processes of one.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

use quorun_warden::protocol::{self, Limits, Step, TEMPLATE_SOCKET, TEMPLATE_VARIABLE};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketFlags, SocketType,
};
use rustix::process::Pid;

use crate::processes;
use crate::spawn::{
    self, ExtraDescriptor, Launch, SpawnContext, SpawnError, Started, UNLIMITED_CPU_US, rlimits,
};
use crate::stdin_file::StdinFile;
use crate::user::User;

/// Number of programs after which a template is replaced when the sandbox is idle, and after which
/// it is replaced in any case. All programs of a template have the same hash seed and the same
/// addresses in memory.
const WORN_WHEN_IDLE: u32 = 100;
const WORN: u32 = 1000;

/// Time without a run after which a sandbox is idle.
const IDLE: Duration = Duration::from_secs(1);

/// Maximum size in bytes of the command and the environment of a forked program.
const MAX_TEXT: usize = 64 << 10;

/// Name of the program in the template's own command. There is no such file.
const PROGRAM: &str = "program";

/// Actions of a template.
#[derive(Clone, Copy)]
#[repr(u64)]
enum Action {
    Import = 0,
    Run = 1,
    Spare = 2,
}

/// First answer of a template that knows [`Action::Spare`]. That of an older image answers 0. A
/// template that has warmed itself adds the memory that this took, in KiB.
const HAS_SPARES: i64 = 1;

/// A fork of the template that waits for a program.
#[derive(Debug)]
struct Spare {
    pid: Pid,
    socket: OwnedFd,
}

/// A template interpreter.
#[derive(Debug)]
pub(crate) struct Template {
    description: protocol::Template,
    pid: Pid,
    socket: OwnedFd,
    /// Number of modules of [`protocol::Template::preload`] that it has been told to import.
    imported: usize,
    /// Modules that it has imported because a run needed them.
    needed: BTreeSet<String>,
    /// `true` until it has answered.
    is_busy: bool,
    has_spares: bool,
    spare: Option<Spare>,
    /// `true` if another kind of program has run since its last one. A spare would probably be in
    /// vain then.
    is_taking_turns: bool,
    /// `true` from a program until the spare for the next one is forked, or a run has no use for one.
    wants_spare: bool,
    programs: u32,
    last_used: Instant,
    /// Memory of the sandbox's jobs, in KiB.
    limit_kb: u64,
    /// Memory in KiB that it had before any import or warm-up, without file pages.
    initial_kb: u64,
    /// Memory in KiB that it has now, without file pages.
    memory_kb: u64,
}

impl Template {
    /// Number of sockets between it and the warden.
    pub(crate) const SOCKETS: usize = 2;

    /// Starts a template and returns when it waits.
    pub(crate) fn start(
        context: &SpawnContext<'_>,
        description: protocol::Template,
        limit_kb: u64,
    ) -> Result<Self, SpawnError> {
        let failed = |error: Errno| SpawnError::Sandbox(format!("the socket: {error}"));
        let (socket, near) = socket_pair().map_err(failed)?;
        let other = spawn::high(&near).map_err(failed)?;
        drop(near);
        let mut step = Step {
            argv: description.command.clone(),
            env: description.env.clone(),
            limits: unlimited(limit_kb),
        };
        step.argv.push(PROGRAM.into());
        step.env.push((TEMPLATE_VARIABLE.into(), "1".into()));
        let extra = ExtraDescriptor {
            source: other.as_raw_fd(),
            target: TEMPLATE_SOCKET,
        };
        // Most programs read a file, and can use the template's own objects for their streams then.
        let file = |error| SpawnError::Sandbox(format!("the stdin: {error}"));
        let input = StdinFile::new(false).map_err(file)?;
        let input = input.reader().map_err(file)?;
        let context = SpawnContext {
            input: Some(input.as_fd()),
            ..*context
        };
        let program = spawn::spawn(&context, &step, &[extra])?;
        let mut template = Self {
            description,
            pid: program.pid,
            socket,
            imported: 0,
            needed: BTreeSet::new(),
            is_busy: false,
            has_spares: false,
            spare: None,
            is_taking_turns: false,
            wants_spare: false,
            programs: 0,
            last_used: Instant::now(),
            limit_kb,
            initial_kb: 0,
            memory_kb: 0,
        };
        // The end of the template closes the socket only if the warden has no copy of that end.
        drop(other);
        let Some(greeting) = answer(&template.socket) else {
            return Err(SpawnError::Sandbox("it does not wait".into()));
        };
        template.has_spares = greeting >= HAS_SPARES;
        let warm_up_kb = u64::try_from(greeting.saturating_sub(HAS_SPARES)).unwrap_or(0);
        template.measure();
        template.initial_kb = template.memory_kb.saturating_sub(warm_up_kb);
        Ok(template)
    }

    pub(crate) fn pid(&self) -> Pid {
        self.pid
    }

    /// Returns its memory in bytes, without file pages.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_kb * 1024
    }

    /// Returns `true` if a run with this description can use it.
    pub(crate) fn serves(&self, description: &protocol::Template) -> bool {
        self.description.is_same(description) && !self.is_used_up()
    }

    /// Returns `true` if it must not fork further programs.
    pub(crate) fn is_used_up(&self) -> bool {
        self.programs >= WORN
    }

    /// Returns `true` if it is to be replaced when the sandbox is idle.
    pub(crate) fn is_worn(&self) -> bool {
        self.programs >= WORN_WHEN_IDLE
    }

    /// Returns the time from which its sandbox is idle if no run arrives before, or `None` while it
    /// imports a module.
    pub(crate) fn idle_from(&self) -> Option<Instant> {
        (!self.is_busy).then(|| self.last_used + IDLE)
    }

    /// Returns the arguments of [`Self::start`] for an equal template.
    pub(crate) fn into_successor(self) -> (protocol::Template, u64) {
        (self.description, self.limit_kb)
    }

    /// Returns the socket if it imports a module. An answer arrives there at the end.
    pub(crate) fn importing(&self) -> Option<&OwnedFd> {
        self.is_busy.then_some(&self.socket)
    }

    /// Returns `true` if it waits and has modules to import.
    pub(crate) fn can_import(&self) -> bool {
        !self.is_busy && self.imported < self.description.preload.len()
    }

    /// Lets it import the next module of its list. Returns `false` if it has ended.
    pub(crate) fn import_next(&mut self) -> bool {
        let Some(module) = self.description.preload.get(self.imported) else {
            return true;
        };
        self.imported += 1;
        self.import(&module.clone())
    }

    /// Lets it import a module that a run needs, unless it has done so before. Returns `false` if it
    /// has ended.
    pub(crate) fn import_needed(&mut self, module: &str) -> bool {
        !self.needed.insert(module.to_owned()) || self.import(module)
    }

    fn import(&mut self, module: &str) -> bool {
        self.end_spare();
        self.is_busy = true;
        let module = [module.as_bytes(), b"\0"].concat();
        let sizes = [module.len(), 0, 0];
        send(&self.socket, Action::Import, &[], sizes, &module, &[])
    }

    /// Waits until it has answered. Returns `false` if it has ended or takes too long.
    pub(crate) fn wait(&mut self) -> bool {
        if self.is_busy && answer(&self.socket).is_none() {
            return false;
        }
        self.is_busy = false;
        self.measure();
        true
    }

    fn measure(&mut self) {
        self.memory_kb = processes::memory_bytes(Some(self.pid)) / 1024;
    }

    /// Returns `true` if it waits, and should fork the process of the next program now.
    pub(crate) fn wants_spare(&self) -> bool {
        self.wants_spare && !self.is_busy
    }

    /// Forks the process of the next program. Returns `false` if the template has ended.
    pub(crate) fn fork_spare(&mut self) -> bool {
        self.wants_spare = false;
        let Ok((socket, other)) = socket_pair() else {
            return true;
        };
        let other = [other.as_fd()];
        let is_sent = send(&self.socket, Action::Spare, &[], [0; 3], &[], &other);
        let Some(answer) = is_sent.then(|| answer(&self.socket)).flatten() else {
            return false;
        };
        self.spare = forked(answer).map(|pid| Spare { pid, socket });
        true
    }

    /// Kills the spare, if there is one, and waits for its end.
    pub(crate) fn end_spare(&mut self) {
        if let Some(spare) = self.spare.take() {
            // It is a child that has not been reaped, so neither step can fail.
            let _ = processes::end(spare.pid);
        }
    }

    /// Ends the spare, and forks no other one until two programs in a row have been forked.
    pub(crate) fn stand_by(&mut self) {
        self.is_taking_turns = true;
        self.wants_spare = false;
        self.end_spare();
    }

    /// Notes that a process has been reaped. It may be the spare.
    pub(crate) fn reaped(&mut self, pid: i32) {
        self.spare
            .take_if(|spare| spare.pid.as_raw_nonzero().get() == pid);
    }

    /// Forks a program. Returns `None` if that fails. Processes may be left then.
    pub(crate) fn fork(&mut self, context: &SpawnContext<'_>, step: &Step) -> Option<Started> {
        let launch = Launch::new(context, step).ok()?;
        let directory = [context.work.as_os_str().as_encoded_bytes(), b"\0"].concat();
        let [arguments, environment] = launch.strings().map(|strings| {
            let strings = strings.iter().map(|string| string.as_bytes_with_nul());
            strings.collect::<Vec<_>>().concat()
        });
        let sizes = [directory.len(), arguments.len(), environment.len()];
        let text = [directory, arguments, environment].concat();
        let user = context.user.map_or(0, |User(uid)| uid.into());
        let mut numbers = vec![user, launch.has_terminal().into()];
        for limit in rlimits(&step.limits, context.user.is_some()) {
            let value = |value: Option<u64>| value.unwrap_or(u64::MAX);
            numbers.extend(limit.map_or([u64::MAX; 3], |(resource, limit)| {
                [resource as u64, value(limit.current), value(limit.maximum)]
            }));
        }
        self.programs += 1;
        self.last_used = Instant::now();
        self.wants_spare = !std::mem::take(&mut self.is_taking_turns) && self.has_spares;
        let spare = self.spare.take();
        let socket = spare.as_ref().map_or(&self.socket, |spare| &spare.socket);
        let descriptors = launch.descriptors();
        let is_sent = send(socket, Action::Run, &numbers, sizes, &text, &descriptors);
        let pid = match &spare {
            Some(spare) => spare.pid,
            None => is_sent.then(|| forked(answer(socket)?))??,
        };
        let started = launch.complete(pid).ok()?;
        // A spare that is being killed still takes a request, but does not confirm it.
        if spare.is_some() && !(is_sent && answer(socket).is_some()) {
            processes::end(pid).ok()?;
            return self.fork(context, step);
        }
        Some(Started {
            inherited_kb: self.memory_kb.saturating_sub(self.initial_kb),
            ..started
        })
    }

    /// Returns `true` if the command and the environment of a program are not too long for a
    /// request.
    pub(crate) fn fits(step: &Step) -> bool {
        let variables = step.env.iter().flat_map(|(name, value)| [name, value]);
        let strings = step.argv.iter().chain(variables);
        // The image may set variables, too.
        strings.map(|string| string.len() + 1).sum::<usize>() < MAX_TEXT / 2
    }
}

/// Sends a request: `struct request` in `sandbox/image/zygote/native/hook.c`.
fn send(
    socket: &OwnedFd,
    action: Action,
    numbers: &[u64],
    sizes: [usize; 3],
    text: &[u8],
    descriptors: &[BorrowedFd<'_>],
) -> bool {
    /// Numbers between the action and the sizes: the user, whether there is a terminal, and
    /// three for each limit.
    const NUMBERS: usize = 2 + 3 * 6;
    let mut header = [0; 1 + NUMBERS + 3];
    header[0] = action as u64;
    header[1..=numbers.len()].copy_from_slice(numbers);
    header[1 + NUMBERS..].copy_from_slice(&sizes.map(|size| size as u64));
    let header = header.map(u64::to_ne_bytes);
    let parts = [IoSlice::new(header.as_flattened()), IoSlice::new(text)];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(4))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() {
        ancillary.push(SendAncillaryMessage::ScmRights(descriptors));
    }
    rustix::net::sendmsg(socket, &parts, &mut ancillary, SendFlags::NOSIGNAL).is_ok()
}

/// Returns the next answer, or `None` if there is none in time.
fn answer(socket: &OwnedFd) -> Option<i64> {
    let timeout = Timespec::try_from(Duration::from_secs(protocol::TEMPLATE_TIMEOUT_S)).ok();
    let mut fds = [PollFd::from_borrowed_fd(socket.as_fd(), PollFlags::IN)];
    loop {
        match rustix::event::poll(&mut fds, timeout.as_ref()) {
            Ok(0) => return None,
            Ok(_) => break,
            Err(Errno::INTR) => {}
            Err(_) => return None,
        }
    }
    let mut answer = [0; 8];
    let length = rustix::io::read(socket, &mut answer).ok()?;
    (length == answer.len()).then(|| i64::from_ne_bytes(answer))
}

fn socket_pair() -> Result<(OwnedFd, OwnedFd), Errno> {
    let (kind, flags) = (SocketType::SEQPACKET, SocketFlags::CLOEXEC);
    rustix::net::socketpair(AddressFamily::UNIX, kind, flags, None)
}

/// Returns the process that an answer names. A negative answer is an error.
fn forked(answer: i64) -> Option<Pid> {
    Pid::from_raw(i32::try_from(answer).ok().filter(|pid| *pid > 0)?)
}

/// Returns limits that no program exceeds. The template's own limits are the maximum for its
/// programs, and its stack's limit decides where the kernel puts everything else.
fn unlimited(memory_kb: u64) -> Limits {
    Limits {
        cpu_us: UNLIMITED_CPU_US,
        wall_us: u64::MAX,
        memory_kb,
        processes: u32::MAX,
        stdout_bytes: 0,
        stderr_bytes: 0,
        printed_bytes: 0,
        file_bytes: u64::MAX,
        open_files: u64::MAX,
        stack_bytes: memory_kb * 1024,
    }
}
