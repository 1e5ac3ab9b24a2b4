//! Poll loop of the warden: requests from the node, output of the program, ended processes and
//! timers.

mod archives;
mod arriving;
mod cleanup;
mod collect;
mod network;
mod out_queue;
mod pauses;
mod run;
mod templates;

use std::io;
use std::os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorun_warden::protocol::{
    self, Collect, Decoder, Event, LimitHit, MAX_OUTPUT, Ready, Request, Step, StepKind, Stream,
    WindowSize,
};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::stdio;

use crate::archive::Archive;
use crate::cgroup::Cgroup;
use crate::confinement::Confinement;
use crate::environment::{self, Variable};
use crate::files;
use crate::filter::Filter;
use crate::filter::native::Restriction;
use crate::gvisor;
use crate::options::Options;
use crate::pattern;
use crate::processes::{self, Reap};
use crate::remains::InitialResources;
use crate::series::Series;
use crate::stdin_buffer::StdinBuffer;
use crate::stdin_file::StdinFile;
use crate::step::{Meters, RunningStep};
use crate::supervision;
use crate::template::Template;
use crate::terminal;
use crate::user::User;

use arriving::Arriving;
use network::Network;
use out_queue::{OUT_HIGH, OutQueue};
use templates::Absent;

/// Number of reads from one stream before the other sources get their turn.
const READS_PER_TURN: usize = 8;

/// Time that the warden waits for the last processes before it exits.
const END_PATIENCE: Duration = Duration::from_secs(5);

/// The warden: its side of the protocol, and the current job if there is one.
#[derive(Debug)]
pub(crate) struct Warden {
    options: Options,
    meters: Meters,
    /// Directories that are wiped after a job.
    directories: Vec<PathBuf>,
    initial: InitialResources,
    /// Variables that the image sets in every program's environment.
    image: Vec<Variable>,
    next_uid: Option<u32>,
    confinement: Option<Confinement>,
    restriction: Option<Restriction>,
    signals: OwnedFd,
    decoder: Decoder,
    /// Descriptors that have come with [`Request::Pipes`].
    pipes: Vec<OwnedFd>,
    out: OutQueue,
    job: Option<Job>,
    held: Option<Archive>,
    /// Number of bytes of the archive that have been sent, while it is being sent.
    sending: Option<u64>,
    /// `true` while the archive is being loaded, so that the next part continues it.
    loading: bool,
    /// Interpreters from which programs are forked, in the order of their last use. Only the last
    /// one can be importing a module, or have a spare.
    templates: Vec<Template>,
    /// Set when a template has failed. From then on no program is forked.
    no_templates: bool,
    /// Templates that have not started, or have had to make room.
    absent_templates: Vec<Absent>,
    /// Connections of programs to the network, if they may have any.
    network: Option<Network>,
    /// Set when the node has closed the connection or a signal told the warden to end.
    ending: bool,
    buffer: Box<[u8; MAX_OUTPUT]>,
}

/// A run, from [`Request::Run`] to [`Event::Done`].
#[derive(Debug)]
struct Job {
    user: Option<User>,
    run: Option<Step>,
    /// `true` if a user interacts with the program, so that output must not be delayed.
    interactive: bool,
    /// `true` if the program is run many times, so that the node mostly waits for the cleanup too.
    is_repeated: bool,
    /// Size of the program's terminal, if it has one.
    terminal: Option<WindowSize>,
    /// Maximum size in bytes of the archive to make of the box before the run step.
    hold: Option<u64>,
    /// Files to write after the archive has been made.
    data: Vec<protocol::File>,
    /// Files to send when the run step has ended.
    collect: Collect,
    /// File that the program reads as stdin, if it reads one.
    input: Option<StdinFile>,
    /// Stdin and stdout of the program until it has started, if the node has sent them.
    pipes: Option<[OwnedFd; 2]>,
    reports_busy: bool,
    reports_stdout_closed: bool,
    /// Files that existed before the program started, except hidden ones. Patterns of [`Collect`]
    /// match them only if they have changed.
    before: pattern::Found,
    /// Input for the run step.
    stdin: StdinBuffer,
    active: Option<RunningStep>,
    /// `true` if the run step is forked from the template.
    forked: bool,
    /// Files that the node is sending. Nothing runs meanwhile.
    arriving: Option<Arriving>,
    /// Input of the first case of a series, until that has its files.
    first_input: Option<Vec<u8>>,
    series: Option<Series>,
    /// `true` between two cases of the series. The node then gets no event.
    is_paused: bool,
    cancelled: bool,
}

/// Event source that the loop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Node,
    NodeOut,
    Signals,
    Stdin,
    Output(Stream),
    CaseEnded,
    Template,
    Network(network::Ready),
}

impl Warden {
    pub(crate) fn new(mut options: Options) -> io::Result<Self> {
        if options.uids.is_some() {
            rustix::thread::set_thread_groups(&[])?;
        }
        if !options.contained {
            // Make orphaned processes children of the warden instead of the host's init.
            rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
        }
        // A supervisor has done both in its own way.
        if !supervision::is_on() {
            protect_and_filter(options.contained)?;
        }
        if options.contained {
            terminal::forbid_new_terminals();
            gvisor::remove_devices();
        }
        let signals = signal_descriptor()?;
        rustix::io::ioctl_fionbio(stdio::stdin(), true)?;
        rustix::io::ioctl_fionbio(stdio::stdout(), true)?;
        let mut directories = vec![options.work.clone(), options.tmp.clone()];
        let mut cgroup = Cgroup::default();
        let mut initial = InitialResources::default();
        let mut image = Vec::new();
        let network = options.network.then(Network::open).transpose()?;
        if options.contained {
            image = environment::image_variables();
            cgroup = Cgroup::open();
            for mount in files::writable_mounts() {
                if !directories.contains(&mount) {
                    directories.push(mount);
                }
            }
            initial = InitialResources::now(&directories, &cgroup)?;
        }
        let restriction = Restriction::of_sandbox()?;
        if restriction.is_some() {
            image = environment::native_variables();
        }
        if supervision::has_namespaces() {
            directories.push("/dev/shm".into());
            initial = InitialResources::now(&directories, &cgroup)?;
        } else if restriction.is_some() {
            directories.push(options.tmp.with_file_name(protocol::native::SHARED_MEMORY));
        }
        if let Some(network) = &network {
            image.extend(network.variables()?);
        }
        let mut confinement = None;
        if let (Some(uids), true) = (&mut options.uids, options.confined) {
            let random = random_uid(uids)?;
            confinement = Some(Confinement::new(uids, random)?);
        }
        let next_uid = options.uids.as_ref().map(random_uid).transpose()?;
        // Allocate the buffer without placing it on the stack first, because every program would
        // inherit the larger stack.
        let buffer = vec![0; MAX_OUTPUT].into_boxed_slice();
        let buffer = buffer
            .try_into()
            .map_err(|_| io::Error::other("a buffer of another size"))?;
        let mut warden = Self {
            meters: Meters {
                cgroup,
                contained: options.contained,
                processors: processes::processors(),
                charges_templates: options.confined,
                templates: Vec::new(),
            },
            options,
            directories,
            initial,
            image,
            next_uid,
            confinement,
            restriction,
            signals,
            decoder: Decoder::default(),
            pipes: Vec::new(),
            out: OutQueue::default(),
            job: None,
            held: None,
            sending: None,
            loading: false,
            templates: Vec::new(),
            no_templates: false,
            absent_templates: Vec::new(),
            network,
            ending: false,
            buffer,
        };
        warden.send(&Event::Ready(Ready {
            version: protocol::VERSION,
            pid: std::process::id(),
            contained: warden.options.uids.is_some() || warden.restriction.is_some(),
            cgroup_cpu: warden.meters.cgroup.cpu_us().is_some(),
            cgroup_memory: warden.meters.cgroup.oom_kills().is_some(),
            cpu_weight: warden.meters.cgroup.cpu_weight,
            gvisor: gvisor::is_kernel(),
        }))?;
        Ok(warden)
    }

    /// Serves the node until it closes the connection.
    pub(crate) fn serve(&mut self) -> io::Result<()> {
        while !self.ending {
            for source in self.wait()? {
                match source {
                    Source::Node => self.receive()?,
                    Source::NodeOut => {}
                    Source::Signals => self.read_signals()?,
                    Source::Stdin => {
                        if let Some(job) = &mut self.job {
                            job.stdin_buffer().write();
                        }
                    }
                    Source::Output(stream) => {
                        // What has collected in stdout was printed before.
                        self.forward_output(Stream::Stdout, READS_PER_TURN)?;
                        if stream == Stream::Stderr {
                            self.forward_output(stream, READS_PER_TURN)?;
                        }
                    }
                    Source::CaseEnded => self.end_case()?,
                    Source::Template => self.finish_import()?,
                    Source::Network(ready) => self.serve_network(ready)?,
                }
            }
            self.advance()?;
            self.report_busy()?;
            self.report_delay()?;
            self.report_stdout_closed()?;
            self.report_input_taken()?;
            self.send_archive()?;
            self.out.flush()?;
            self.maintain_template()?;
            if let (Some(confinement), None) = (&mut self.confinement, &self.job) {
                confinement.check_idle(&self.meters.cgroup)?;
            }
        }
        Ok(())
    }

    /// Kills all remaining processes and cleans up after the job.
    pub(crate) fn end(&mut self) {
        let deadline = Instant::now() + END_PATIENCE;
        while Instant::now() < deadline {
            match processes::reap() {
                Ok(Reap::One(_)) => {}
                Ok(Reap::Later) => {
                    processes::kill_all(self.options.contained);
                    std::thread::sleep(Duration::from_millis(1));
                }
                Ok(Reap::Nobody) | Err(_) => break,
            }
        }
        if let Some(job) = self.job.take() {
            self.clean(job.user);
        }
    }

    /// Kills all other processes, and waits for their end.
    fn end_all(&mut self) -> io::Result<()> {
        processes::end_all(self.options.contained)?;
        self.templates.clear();
        self.meters.templates.clear();
        Ok(())
    }

    /// Waits until there is something to do, and returns the sources that are ready.
    fn wait(&mut self) -> io::Result<Vec<Source>> {
        let active = self.job.as_ref().and_then(|job| job.active.as_ref());
        let mut sources: Vec<(Source, BorrowedFd<'_>, PollFlags)> = vec![
            (Source::Signals, self.signals.as_fd(), PollFlags::IN),
            (Source::Node, stdio::stdin(), PollFlags::IN),
        ];
        let now = Instant::now();
        // The rest of the archive follows as soon as there is room, even if everything in the queue
        // has been written.
        if self.out.is_due(now) || self.sending.is_some() {
            sources.push((Source::NodeOut, stdio::stdout(), PollFlags::OUT));
        }
        if let (Some(job), Some(active)) = (&self.job, active)
            && !job.is_paused
        {
            if self.out.len() <= OUT_HIGH {
                for (stream, reader) in [
                    (Stream::Stdout, &active.stdout),
                    (Stream::Stderr, &active.stderr),
                ] {
                    if let Some(fd) = reader.fd()
                        && reader.paused_until(now).is_none()
                    {
                        sources.push((Source::Output(stream), fd.as_fd(), PollFlags::IN));
                    }
                }
            }
            if let Some(fd) = active.stdin.wants() {
                sources.push((Source::Stdin, fd.as_fd(), PollFlags::OUT));
            }
            if let Some(series) = &job.series {
                sources.push((Source::CaseEnded, series.ended(), PollFlags::IN));
            }
        }
        if let (Some(network), true) = (&self.network, self.job.is_some()) {
            sources.extend(network.sources(self.out.len() <= OUT_HIGH, now));
        }
        let template = self.templates.last();
        if let Some(socket) = template.and_then(Template::importing) {
            sources.push((Source::Template, socket.as_fd(), PollFlags::IN));
        }
        let next = match active {
            // Its end is reported after the pause.
            Some(active) if active.is_over() => None,
            Some(active) => Some(active.next_check()),
            None => self.renewal_time(),
        };
        let idle_check = match (&self.confinement, &self.job) {
            (Some(confinement), None) => Some(confinement.next_check),
            _ => None,
        };
        let next_read = active.and_then(|active| active.stdout.paused_until(now));
        let next_place = self
            .network
            .as_ref()
            .and_then(|network| network.next_change(now));
        let next = [
            next,
            next_read,
            next_place,
            idle_check,
            self.out.due_later(now),
        ]
        .into_iter()
        .flatten()
        .min();
        let timeout = next.map(|next| {
            let rest = next.saturating_duration_since(now);
            // Cap a wait that is too long for the type. The loop then waits again.
            Timespec::try_from(rest).unwrap_or(Timespec {
                tv_sec: 3600,
                tv_nsec: 0,
            })
        });
        let mut fds: Vec<PollFd<'_>> = sources
            .iter()
            .map(|(_, fd, flags)| PollFd::from_borrowed_fd(*fd, *flags))
            .collect();
        match rustix::event::poll(&mut fds, timeout.as_ref()) {
            Ok(_) => {}
            Err(Errno::INTR) => return Ok(Vec::new()),
            Err(error) => return Err(error.into()),
        }
        Ok(sources
            .iter()
            .zip(&fds)
            .filter(|(_, fd)| !fd.revents().is_empty())
            .map(|((source, _, _), _)| *source)
            .collect())
    }

    /// Reads the signals that arrived. SIGCHLD needs no action here, because every turn of the loop
    /// reaps. Any other signal tells the warden to end.
    fn read_signals(&mut self) -> io::Result<()> {
        const SIZE: usize = size_of::<libc::signalfd_siginfo>();
        let mut buffer = [0; 8 * SIZE];
        loop {
            match rustix::io::read(&self.signals, &mut buffer) {
                Ok(length) => {
                    for info in buffer[..length].as_chunks::<SIZE>().0 {
                        // The signal number is the first field.
                        let number = info.first_chunk().map(|bytes| u32::from_ne_bytes(*bytes));
                        if number != Some(libc::SIGCHLD.cast_unsigned()) {
                            self.ending = true;
                        }
                    }
                }
                Err(Errno::AGAIN) => return Ok(()),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads and handles requests from the node.
    fn receive(&mut self) -> io::Result<()> {
        loop {
            match protocol::handover::read(stdio::stdin(), &mut self.buffer[..], &mut self.pipes) {
                Ok(0) => {
                    self.ending = true;
                    return Ok(());
                }
                Ok(length) => {
                    self.decoder.extend(&self.buffer[..length]);
                    while let Some(request) = self.decoder.frame().map_err(io::Error::other)? {
                        self.handle(request)?;
                    }
                }
                Err(Errno::AGAIN) => return Ok(()),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn handle(&mut self, request: Request) -> io::Result<()> {
        match (request, &mut self.job) {
            (Request::Run(run), None) => self.start(*run),
            (Request::Load { data }, None) => self.load_archive(&data),
            (Request::Fetch, None) => {
                self.sending = Some(0);
                Ok(())
            }
            (Request::Forget, None) => {
                self.drop_archive();
                Ok(())
            }
            (
                Request::Run(_)
                | Request::Load { .. }
                | Request::Fetch
                | Request::Forget
                | Request::Pipes,
                Some(_),
            ) => Err(io::Error::other(
                "told during a run what belongs between two",
            )),
            (Request::Pipes, None) if self.pipes.len() != 2 => {
                Err(io::Error::other("the pipes have not arrived"))
            }
            // The request was meant for a run that has ended in the meantime.
            (_, None) => Ok(()),
            (Request::Part { data }, Some(_)) => self.receive_part(&data),
            (Request::Network(traffic), Some(_)) => match &mut self.network {
                Some(network) => network.receive(traffic, &mut self.out),
                None => Err(io::Error::other("this sandbox has no network")),
            },
            (Request::Stdin { data }, Some(job)) => {
                job.stdin_buffer().push(&data);
                Ok(())
            }
            (Request::CloseStdin, Some(job)) => {
                job.stdin_buffer().close();
                Ok(())
            }
            (Request::Signal { signal }, Some(job)) => {
                // Signals are meant for the program. They would only make its compiler fail.
                if let Some(active) = &job.active
                    && active.kind == StepKind::Run
                {
                    active.signal(signal);
                }
                Ok(())
            }
            (Request::Resize { size }, Some(job)) => {
                if let Some(terminal) = &mut job.terminal {
                    *terminal = size;
                    if let Some(active) = &job.active {
                        active.resize(size);
                    }
                }
                Ok(())
            }
            (Request::ReportBusy, Some(job)) => {
                job.reports_busy = true;
                Ok(())
            }
            (Request::ReportStdoutClosed, Some(job)) => {
                job.reports_stdout_closed = true;
                Ok(())
            }
            (Request::Excuse { us }, Some(job)) => {
                if let Some(active) = &mut job.active
                    && active.kind == StepKind::Run
                {
                    active.excuse(Duration::from_micros(us));
                }
                Ok(())
            }
            (Request::Resume { stdin, collect }, Some(_)) => self.resume(stdin, collect),
            (Request::Kill, Some(job)) if job.is_paused => self.end_series(),
            (Request::Kill, Some(job)) => {
                job.cancelled = true;
                if let Some(active) = &mut job.active {
                    active.stop(LimitHit::Cancelled, &self.meters);
                }
                self.stop_receiving()
            }
        }
    }

    fn report_busy(&mut self) -> io::Result<()> {
        let Some(Job {
            reports_busy: true,
            active: Some(active),
            user,
            ..
        }) = &mut self.job
        else {
            return Ok(());
        };
        match active.busy_us(&self.meters, *user)? {
            0 => Ok(()),
            us => self.send(&Event::Busy { us }),
        }
    }

    fn report_delay(&mut self) -> io::Result<()> {
        if let Some(job) = &mut self.job
            && let Some(active) = &mut job.active
            && let Some(us) = active.announce_delay()
        {
            return self.send(&Event::Delayed { us });
        }
        Ok(())
    }

    fn report_stdout_closed(&mut self) -> io::Result<()> {
        if let Some(job) = &mut self.job
            && let Some(active) = &job.active
            && active.kind == StepKind::Run
            && active.stdout.fd().is_none()
            && std::mem::take(&mut job.reports_stdout_closed)
        {
            self.send(&Event::StdoutClosed)?;
        }
        Ok(())
    }

    /// Reports to the node how much stdin the program has taken. The node limits the input in
    /// flight by these reports, so that a program that does not read blocks only its own input.
    fn report_input_taken(&mut self) -> io::Result<()> {
        let fed = self
            .job
            .as_mut()
            .map_or(0, |job| job.stdin_buffer().take_fed());
        if fed == 0 {
            return Ok(());
        }
        self.send(&Event::Fed { bytes: fed })
    }

    /// Reads a program's output and queues it for the node.
    fn forward_output(&mut self, stream: Stream, reads: usize) -> io::Result<()> {
        let Some(job) = &mut self.job else {
            return Ok(());
        };
        let lingers = !job.interactive;
        let Some(active) = &mut job.active else {
            return Ok(());
        };
        let step = active.kind;
        let reader = match stream {
            Stream::Stdout => &mut active.stdout,
            Stream::Stderr => &mut active.stderr,
        };
        for _ in 0..reads {
            let Some(chunk) = reader.read(&mut self.buffer) else {
                break;
            };
            if chunk.length > 0 {
                self.out.push(&Event::Output {
                    step,
                    stream,
                    offset: chunk.offset,
                    data: self.buffer[..chunk.length].to_vec(),
                })?;
                self.out.linger(lingers);
            }
        }
        Ok(())
    }

    fn send(&mut self, event: &Event) -> io::Result<()> {
        self.out.push(event)?;
        self.out.linger(matches!(event, Event::Started { .. }));
        Ok(())
    }
}

impl Job {
    /// Returns the stdin and the stdout of the run step, each unless it leads to the warden.
    fn streams(&self) -> io::Result<[Option<OwnedFd>; 2]> {
        if let Some(series) = &self.series {
            return Ok([Some(series.stdin()?), None]);
        }
        Ok(match &self.pipes {
            Some([input, output]) => [Some(input.try_clone()?), Some(output.try_clone()?)],
            None => [
                self.input.as_ref().map(StdinFile::reader).transpose()?,
                None,
            ],
        })
    }

    /// Returns the stdin buffer of the run step, whether the step has been started or not.
    fn stdin_buffer(&mut self) -> &mut StdinBuffer {
        match &mut self.active {
            Some(active) if active.kind == StepKind::Run => &mut active.stdin,
            _ => &mut self.stdin,
        }
    }
}

/// Protects the warden's memory and descriptors, even from processes of the same user, and installs
/// the filter that its programs inherit.
fn protect_and_filter(is_contained: bool) -> io::Result<()> {
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    let filtered = Filter::new()
        .map_err(io::Error::other)
        .and_then(|filter| Ok(filter.install()?));
    match filtered {
        // Without a container nothing is isolated in any case, and emulators do not support filters.
        Err(error) if !is_contained => {
            eprintln!("quorun-warden: no filter of system calls: {error}");
            Ok(())
        }
        filtered => filtered,
    }
}

/// Blocks the signals that the loop handles, and returns a descriptor to read them from.
fn signal_descriptor() -> io::Result<OwnedFd> {
    // SAFETY: sigemptyset initializes the set before it is used. The process has one thread. The
    // descriptor returned by signalfd is open and has no other owner.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        for signal in [libc::SIGCHLD, libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
            libc::sigaddset(&raw mut set, signal);
        }
        if libc::sigprocmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) != 0 {
            return Err(io::Error::last_os_error());
        }
        match libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK) {
            -1 => Err(io::Error::last_os_error()),
            fd => Ok(OwnedFd::from_raw_fd(fd)),
        }
    }
}

/// Returns a random number from the range, so that sandboxes that start at the same time do not all
/// begin with the same user.
fn random_uid(range: &std::ops::Range<u32>) -> io::Result<u32> {
    let mut bytes = [0; 4];
    io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut bytes)?;
    Ok(range.start + u32::from_ne_bytes(bytes) % (range.end - range.start))
}
