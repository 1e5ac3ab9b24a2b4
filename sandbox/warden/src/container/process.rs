//! A process of the session, from its start to its end.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use quorun_warden::protocol::channels::{Channel, PIECE, Receiver, Sender};
use quorun_warden::protocol::container::{Exit, Input, Launch, Output, Program, Usage};
use quorun_warden::protocol::{Stream, encode, handover};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::descriptor::Descriptor;
use super::launch::Mode;
use super::state::Container;
use super::table;
use crate::supervision::{self, Count};
use crate::{scheduling, terminal};

/// Time for which the processes that a command leaves can add to its output.
const GRACE: Duration = Duration::from_secs(1);
/// Time in which a launcher must answer.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Shortest and longest interval between two measurements. It grows while a process uses nothing.
const MEASURE_EVERY: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];

struct Running<'a> {
    container: &'a Container,
    sender: Sender,
    pid: i32,
    /// Its stdout and its stderr, until they end.
    streams: [Option<Descriptor>; 2],
    used: Usage,
    /// Number of kills for lack of memory before its start.
    oom_kills: u64,
    /// [`Container::unreached`] before its start.
    unreached: u64,
    refused_sockets: u64,
    /// CPU time of the container at the last measurement, in microseconds.
    container_cpu_us: u64,
}

/// The warden's ends of a process that has started.
struct Ends {
    pid: i32,
    stdin: Descriptor,
    streams: [Option<Descriptor>; 2],
    socket: Descriptor,
    end: oneshot::Receiver<(Exit, Usage)>,
}

fn refused_sockets() -> u64 {
    supervision::count(Count::RefusedSockets).unwrap_or(0)
}

pub(super) async fn serve(
    container: &Container,
    launch: Launch,
    channel: Channel,
) -> io::Result<()> {
    let Channel { sender, receiver } = channel;
    let unreached = container.unreached();
    let refused_sockets = refused_sockets();
    let oom_kills = container.oom_kills();
    let Ends {
        pid,
        stdin,
        streams,
        socket,
        end,
    } = match start(container, &launch).await {
        Ok(ends) => ends,
        Err(error) => return sender.send(&Output::Started(Err(error.to_string()))).await,
    };
    let mut running = Running {
        container,
        sender,
        pid,
        streams,
        used: Usage::default(),
        oom_kills,
        unreached,
        refused_sockets,
        container_cpu_us: container.cgroup.cpu_us().unwrap_or(0),
    };
    let has_work = tokio::sync::Notify::new();
    let ended = tokio::select! {
        ended = running.follow(&launch.program, &socket, end, &has_work) => ended,
        closed = feed(receiver, stdin, &socket, launch.terminal.is_some(), [&has_work, &container.activity]) => closed,
    };
    if ended.is_err() {
        table::signal(pid, Signal::KILL, true);
    }
    let Running {
        sender,
        streams: [mut stdout, mut stderr],
        ..
    } = running;
    drop((sender, socket));
    // Processes in the background would be ended by SIGPIPE. Those of a terminal are hung up.
    while launch.terminal.is_none() && (stdout.is_some() || stderr.is_some()) {
        tokio::select! {
            _ = next(&mut stdout) => {}
            _ = next(&mut stderr) => {}
        }
    }
    ended
}

async fn start(container: &Container, launch: &Launch) -> io::Result<Ends> {
    let (socket, launchers) = UnixStream::pair()?;
    let (stdin, streams): (OwnedFd, _) = if let Some(size) = launch.terminal {
        let pty = terminal::open(size)?;
        (0..3).try_for_each(|_| handover::send(&socket, &pty.program))?;
        (
            pty.warden.try_clone()?,
            [Some(Descriptor::new(pty.warden)?), None],
        )
    } else {
        let pipe = || pipe_with(PipeFlags::CLOEXEC);
        let (stdin, stdout, stderr) = (pipe()?, pipe()?, pipe()?);
        [&stdin.0, &stdout.1, &stderr.1]
            .into_iter()
            .try_for_each(|end| handover::send(&socket, end))?;
        (
            stdin.1,
            [
                Some(Descriptor::new(stdout.0)?),
                Some(Descriptor::new(stderr.0)?),
            ],
        )
    };
    let (stdin, socket, mut request) = (
        Descriptor::new(stdin)?,
        Descriptor::new(socket)?,
        Vec::new(),
    );
    encode(launch, &mut request).map_err(io::Error::other)?;
    let mode = if container.may_be_root.get() {
        Mode::Root
    } else {
        Mode::User
    };
    let spawned = container.spawn(mode, launchers.into());
    let (pid, end) = spawned.map_err(|error| {
        io::Error::other(format!(
            "the session has no room for another process: {error}"
        ))
    })?;
    let answer = async {
        (&socket).write_all(&request).await?;
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') && line.len() < 4096 {
            line.push((&socket).read_u8().await?);
        }
        io::Result::Ok(String::from_utf8_lossy(&line).trim_end().to_owned())
    };
    match timeout(LAUNCH_TIMEOUT, answer).await {
        Ok(Ok(refusal)) if refusal.is_empty() => Ok(Ends {
            pid,
            stdin,
            streams,
            socket,
            end,
        }),
        Ok(Ok(refusal)) => Err(io::Error::other(refusal)),
        _ => {
            table::signal(pid, Signal::KILL, false);
            Err(io::Error::other(
                "the process was ended or held up before its start",
            ))
        }
    }
}

/// Returns the next bytes of a stream. At its end it returns none once, and then never again.
async fn next(stream: &mut Option<impl std::borrow::Borrow<Descriptor>>) -> Vec<u8> {
    let Some(open) = stream else {
        return std::future::pending().await;
    };
    let mut bytes = Vec::with_capacity(PIECE / 2);
    let mut open: &Descriptor = (*open).borrow();
    tokio::task::consume_budget().await;
    if !matches!(open.read_buf(&mut bytes).await, Ok(1..)) {
        *stream = None;
    }
    bytes
}

/// Passes on the node's messages. Returns an error when it closes the channel.
async fn feed(
    mut receiver: Receiver,
    stdin: Descriptor,
    mut socket: &Descriptor,
    is_terminal: bool,
    woken: [&tokio::sync::Notify; 2],
) -> io::Result<()> {
    let mut stdin = Some(stdin);
    loop {
        // A process need not read its input.
        let _ = match (receiver.receive().await?, stdin.as_ref()) {
            (Input::Control(bytes), _) => {
                woken.iter().for_each(|task| task.notify_one());
                socket.write_all(&bytes).await
            }
            (Input::Data(bytes), Some(mut stdin)) => stdin.write_all(&bytes).await,
            (Input::End, Some(mut stdin)) if is_terminal => {
                stdin.write_all(&[terminal::END_OF_INPUT]).await
            }
            (Input::Resize(size), Some(stdin)) => terminal::resize(stdin.fd(), size),
            (Input::End, _) | (_, None) => {
                stdin = None;
                continue;
            }
        };
    }
}

impl Running<'_> {
    async fn follow(
        &mut self,
        program: &Program,
        socket: &Descriptor,
        mut end: oneshot::Receiver<(Exit, Usage)>,
        has_work: &tokio::sync::Notify,
    ) -> io::Result<()> {
        self.sender.send(&Output::Started(Ok(self.pid))).await?;
        if !matches!(program, Program::File(_))
            && let Some(limit) = self.container.unreported.take()
        {
            self.print(Stream::Stderr, format!("{limit}\n").into())
                .await?;
        }
        let is_kernel = matches!(program, Program::Kernel);
        let mut control = is_kernel.then_some(socket);
        let (mut pause, mut measured) = (MEASURE_EVERY[0], Instant::now());
        let (exit, used) = loop {
            let [stdout, stderr] = &mut self.streams;
            tokio::select! {
                bytes = next(stdout) => self.print(Stream::Stdout, bytes).await?,
                bytes = next(stderr) => self.print(Stream::Stderr, bytes).await?,
                bytes = next(&mut control) => {
                    self.print_waiting().await?;
                    self.measure().await?;
                    self.sender.send(&Output::Control(bytes)).await?;
                }
                () = has_work.notified() => (pause, measured) = (MEASURE_EVERY[0], Instant::now()),
                () = sleep_until(measured + pause) => {
                    // Input that the process does not read can hide the end of the channel.
                    if self.sender.is_closed() {
                        return Err(io::ErrorKind::BrokenPipe.into());
                    }
                    let began = Instant::now();
                    pause = if self.measure().await? { MEASURE_EVERY[0] } else { pause * 3 / 2 };
                    (pause, measured) = (pause.max(50 * began.elapsed()).min(MEASURE_EVERY[1]), Instant::now());
                }
                ended = &mut end => break ended.map_err(io::Error::other)?,
            }
        };
        let until = Instant::now() + GRACE;
        while self.streams.iter().any(Option::is_some) {
            let [stdout, stderr] = &mut self.streams;
            tokio::select! {
                bytes = next(stdout) => self.print(Stream::Stdout, bytes).await?,
                bytes = next(stderr) => self.print(Stream::Stderr, bytes).await?,
                () = sleep_until(until) => break,
            }
        }
        self.print_waiting().await?;
        self.report(used).await?;
        if exit.limit.is_some() && !is_kernel {
            self.container.unreported.set(None);
        }
        self.sender.send(&Output::Ended(exit)).await
    }

    async fn print(&self, stream: Stream, bytes: Vec<u8>) -> io::Result<()> {
        if bytes.is_empty() {
            Ok(())
        } else {
            self.sender.send(&Output::Data(stream, bytes)).await
        }
    }

    /// Sends what is in the pipes now.
    async fn print_waiting(&self) -> io::Result<()> {
        for (pipe, stream) in self.streams.iter().zip([Stream::Stdout, Stream::Stderr]) {
            if let Some(pipe) = pipe
                && let Ok(waiting @ 1..) = rustix::io::ioctl_fionread(pipe.fd())
            {
                let mut bytes = vec![0; waiting as usize];
                let length = rustix::io::read(pipe.fd(), &mut bytes[..]).unwrap_or(0);
                bytes.truncate(length);
                self.print(stream, bytes).await?;
            }
        }
        Ok(())
    }

    /// Reports what the process has used. Returns whether that has changed.
    async fn measure(&mut self) -> io::Result<bool> {
        let mut used = Usage {
            is_asleep: true,
            ..Usage::default()
        };
        for (process, _) in table::all()
            .iter()
            .filter(|(process, _)| process.leader == self.pid)
        {
            used.cpu_us += process.cpu_us;
            used.is_asleep = used.is_asleep && !scheduling::has_runnable_thread(process.pid);
            used.memory_kb = used.memory_kb.max(process.memory_kb);
        }
        self.report(used).await
    }

    async fn report(&mut self, mut used: Usage) -> io::Result<bool> {
        used.oom_kills = self.container.oom_kills().saturating_sub(self.oom_kills);
        used.unreached = self.container.unreached().saturating_sub(self.unreached);
        used.refused_sockets = refused_sockets().saturating_sub(self.refused_sockets);
        let now_us = self.container.cgroup.cpu_us().unwrap_or(0);
        let more_us = now_us.saturating_sub(std::mem::replace(&mut self.container_cpu_us, now_us));
        used.container_cpu_us =
            self.used.container_cpu_us + u64::from(!self.used.is_asleep) * more_us;
        let has_changed = std::mem::replace(&mut self.used, used) != used;
        if has_changed {
            self.sender.send(&Output::Used(used)).await?;
        }
        Ok(has_changed)
    }
}
