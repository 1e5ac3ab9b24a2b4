//! Client of the warden's protocol, over any pair of byte streams.

mod network;
mod output_files;
mod progress;

use std::os::fd::{AsFd, OwnedFd};
use std::pin::Pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use quorun_warden::protocol::{
    self, Collect, Decoder, End, Event, FrameError, LimitHit, MAX_OUTPUT, Ready, Request, Run,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::network::Connections;
pub use self::network::Network;
use self::output_files::OutputFiles;
use self::progress::RunProgress;
pub use self::progress::{Compiled, Transcript};
use crate::attempt::deadline::{self, STOP_TIMEOUT, Step};
use crate::attempt::files::JobFiles;
use crate::attempt::input::Input;
use crate::attempt::output_log::OutputLog;
use crate::attempt::{cpu_meter, sockets};

/// Size of the read buffer, in bytes.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// Timeout for the warden to end a run that is no longer needed, to clean up, and to answer other requests.
const END_TIMEOUT: Duration = Duration::from_secs(15);

/// Reason why a sandbox can no longer be used.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// The sandbox has ended.
    #[error("the sandbox has ended")]
    Ended,
    /// The stream failed.
    #[error("the stream to the sandbox: {0}")]
    Stream(#[from] std::io::Error),
    /// The warden sent an invalid frame.
    #[error("the sandbox sent {0}")]
    Frame(#[from] FrameError),
    /// The warden sent a valid event that is not allowed in this state.
    #[error("the sandbox sent {0}")]
    Unexpected(String),
    /// The warden did not answer in time.
    #[error("the sandbox did not answer within {0:?}")]
    Timeout(Duration),
}

/// Connection to a warden.
pub struct Link {
    reader: Pin<Box<dyn AsyncRead + Send>>,
    writer: Pin<Box<dyn AsyncWrite + Send>>,
    decoder: Decoder,
    buffer: Vec<u8>,
    /// Rest of a frame that was only partly written when its run ended. It must be sent first, or
    /// the warden would take the next request for the rest of that frame.
    unsent: Vec<u8>,
    /// The connection, if it is a socket, which can carry descriptors.
    socket: Option<OwnedFd>,
    /// Network of the programs, if they have one.
    pub network: Option<Network>,
    pause: Option<Pause>,
}

/// State of a [series](protocol::series) that waits after a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pause {
    Resumable,
    /// It can only be ended.
    Spent,
}

/// The ways to let a program run.
#[derive(Debug)]
pub enum Start {
    /// A new run.
    Run(Box<Run>),
    /// The next case of a series that [can resume](Link::can_resume).
    NextCase {
        /// Its standard input.
        stdin: Vec<u8>,
        /// The output that is collected of it.
        collect: Collect,
    },
}

impl From<Run> for Start {
    fn from(run: Run) -> Self {
        Self::Run(Box::new(run))
    }
}

/// Failure of the connection during a run.
#[derive(Debug)]
pub struct Interrupted {
    /// The error that has ended the run.
    pub cause: SandboxError,
    /// The warden had started the compiler or the program.
    pub started: bool,
}

impl Interrupted {
    /// Describes a sandbox that broke while no program was running.
    pub const fn before_start(cause: SandboxError) -> Self {
        Self {
            cause,
            started: false,
        }
    }
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link").finish_non_exhaustive()
    }
}

impl Link {
    /// Creates a link over the streams of a warden.
    pub fn new(
        reader: impl AsyncRead + Send + 'static,
        writer: impl AsyncWrite + Send + 'static,
    ) -> Self {
        Self {
            reader: Box::pin(reader),
            writer: Box::pin(writer),
            decoder: Decoder::default(),
            buffer: vec![0; READ_BUFFER_BYTES],
            unsent: Vec::new(),
            socket: None,
            network: None,
            pause: None,
        }
    }

    pub(crate) fn of_socket(stream: tokio::net::UnixStream) -> Self {
        let socket = stream.as_fd().try_clone_to_owned().ok();
        let (reader, writer) = stream.into_split();
        Self {
            socket,
            ..Self::new(reader, writer)
        }
    }

    /// Returns whether [`send_pipes`](Self::send_pipes) is possible.
    pub fn takes_pipes(&self) -> bool {
        self.socket.is_some() && self.unsent.is_empty()
    }

    /// Gives the program of the next run its stdin and stdout.
    pub fn send_pipes(&self, pipes: &[OwnedFd; 2]) -> Result<(), SandboxError> {
        let socket = self.socket.as_ref().ok_or(SandboxError::Ended)?;
        let mut frame = Vec::new();
        protocol::encode(&Request::Pipes, &mut frame)?;
        Ok(protocol::handover::write(
            socket,
            &frame,
            &pipes.each_ref().map(AsFd::as_fd),
        )?)
    }

    /// Takes the streams of a container's warden, which speaks another protocol once it is ready.
    pub(crate) fn take_streams(
        &mut self,
    ) -> (
        impl AsyncRead + Send + Unpin + use<>,
        impl AsyncWrite + Send + Unpin + use<>,
    ) {
        self.buffer = Vec::new();
        self.socket = None;
        (
            std::mem::replace(&mut self.reader, Box::pin(tokio::io::empty())),
            std::mem::replace(&mut self.writer, Box::pin(tokio::io::sink())),
        )
    }

    /// Reads and drops everything that the warden still sends over a connection that it has replaced.
    pub fn drain(self) -> impl Future<Output = ()> + Send + 'static {
        // The buffers are released at once.
        let mut reader = self.reader;
        async move {
            // An error ends the connection as well.
            let _ = tokio::io::copy(&mut reader, &mut tokio::io::sink()).await;
        }
    }

    /// Returns the warden's next event. This method is cancel safe.
    async fn event(&mut self) -> Result<Event, SandboxError> {
        read_event(&mut self.reader, &mut self.decoder, &mut self.buffer).await
    }

    async fn event_within(&mut self, timeout: Duration) -> Result<Event, SandboxError> {
        tokio::time::timeout(timeout, self.event())
            .await
            .unwrap_or(Err(SandboxError::Timeout(timeout)))
    }

    /// Waits until the warden is ready and checks the version of its protocol.
    pub async fn ready(&mut self, timeout: Duration) -> Result<Ready, SandboxError> {
        match self.event_within(timeout).await? {
            Event::Ready(ready) if ready.version == protocol::VERSION => Ok(ready),
            Event::Ready(ready) => Err(SandboxError::Unexpected(format!(
                "version {} of the protocol instead of {}",
                ready.version,
                protocol::VERSION
            ))),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns whether an idle sandbox still works, which means that it sends nothing and its
    /// stream is open.
    pub(crate) fn is_alive(&mut self) -> bool {
        self.event().now_or_never().is_none()
    }

    /// Returns whether a series waits for its next case.
    pub fn can_resume(&self) -> bool {
        self.pause == Some(Pause::Resumable)
    }

    /// Runs a program to its end or its next pause, for at most `timeout`. Large output files are added
    /// to `files`.
    pub async fn run(
        &mut self,
        start: impl Into<Start>,
        files: &JobFiles,
        output: &OutputLog,
        input: &mut Input,
        cancel: &CancellationToken,
        timeout: Duration,
    ) -> Result<Transcript, Interrupted> {
        let (collect, request) = match start.into() {
            Start::Run(run) => (run.collect.clone(), Request::Run(run)),
            Start::NextCase { stdin, collect } => {
                (collect.clone(), Request::Resume { stdin, collect })
            }
        };
        let mut progress = RunProgress {
            started: self.pause.is_some(),
            files: OutputFiles::new(collect, files.clone()),
            ..RunProgress::default()
        };
        deadline::note_begun();
        let ended = self
            .exchange_frames(request, output, input, cancel, timeout, &mut progress)
            .await;
        self.pause = progress.pause;
        // Only the warden can tell that nothing has run.
        if !progress.started && ended.is_ok() {
            deadline::note_not_started();
        }

        match ended {
            Ok(end) => Ok(Transcript {
                files: progress.files.finish().await,
                compile: progress.compiled.then_some(progress.compile),
                held: progress.held,
                forked: progress.forked,
                end,
            }),
            Err(cause) => Err(Interrupted {
                cause,
                started: progress.started,
            }),
        }
    }

    /// Sends a run and its input, and handles the events of the warden until the run has ended.
    async fn exchange_frames(
        &mut self,
        start: Request,
        output: &OutputLog,
        input: &mut Input,
        cancel: &CancellationToken,
        timeout: Duration,
        progress: &mut RunProgress,
    ) -> Result<End, SandboxError> {
        let mut outgoing = std::mem::take(&mut self.unsent);
        protocol::encode(&start, &mut outgoing)?;
        drop(start);
        if input.busy.is_some() {
            protocol::encode(&Request::ReportBusy, &mut outgoing)?;
        }
        if input.stdout_closed.is_some() {
            protocol::encode(&Request::ReportStdoutClosed, &mut outgoing)?;
        }

        let mut written = 0;
        let interactive = input.is_open();
        let mut network = self.network.clone().map(Connections::new);
        let mut cancelled = false;
        let mut step = Step::begin(timeout);
        let mut timeout = timeout;
        let mut deadline = Instant::now() + timeout;

        loop {
            // Reading, writing and streaming must not wait for each other: the warden may send
            // output before it has read the whole request.
            tokio::select! {
                biased;
                () = cancel.cancelled(), if !cancelled => {
                    cancelled = true;
                    protocol::encode(&Request::Kill, &mut outgoing)?;
                    let grace = if deadline::is_cancelled() { STOP_TIMEOUT } else { END_TIMEOUT };
                    let earlier = Instant::now() + grace;
                    if earlier < deadline {
                        deadline = earlier;
                        timeout = grace;
                    }
                }
                () = output.release_incomplete(), if interactive => {}
                request = input.next(), if outgoing.is_empty() => {
                    if matches!(request, Request::Part { .. } | Request::Excuse { .. }) {
                        // The steps begin when the warden has all files, and excused time lengthens them.
                        deadline = Instant::now() + timeout;
                        step.renew();
                    }
                    protocol::encode(&request, &mut outgoing)?;
                }
                traffic = network::next(&mut network), if outgoing.is_empty() => {
                    protocol::encode(&Request::Network(traffic), &mut outgoing)?;
                }
                result = self.writer.write(&outgoing[written..]), if written < outgoing.len() => {
                    match result? {
                        0 => return Err(SandboxError::Ended),
                        length => written += length,
                    }
                    if written == outgoing.len() {
                        self.writer.flush().await?;
                        outgoing = Vec::new();
                        written = 0;
                    }
                }
                event = read_event(&mut self.reader, &mut self.decoder, &mut self.buffer) => {
                    match event? {
                        Event::Fed { bytes } => input.fed(bytes),
                        Event::Busy { us } => input.was_busy(us),
                        Event::Delayed { .. } if cancelled => {}
                        Event::Delayed { us } => {
                            input.was_delayed(us);
                            deadline = Instant::now() + timeout;
                            step.renew();
                        }
                        Event::StdoutClosed => {
                            output.finish();
                            input.stdout_closed.iter().for_each(CancellationToken::cancel);
                        }
                        event @ Event::Network(_) => match (event, &mut network) {
                            (Event::Network(traffic), Some(network)) => network.receive(traffic)?,
                            (event, _) => return Err(unexpected(&event)),
                        },
                        event @ Event::Wanted => {
                            if !input.send_files() {
                                return Err(unexpected(&event));
                            }
                        }
                        event => {
                            if matches!(event, Event::File { .. }) {
                                // The steps have ended. A large file takes its time.
                                deadline = Instant::now() + timeout;
                                step.renew();
                            }
                            if let Some(end) = progress.handle_event(event, output).await? {
                                // A frame that has begun must be finished before the next request.
                                if written > 0 {
                                    self.unsent = outgoing.split_off(written);
                                }
                                return Ok(end);
                            }
                        }
                    }
                }
                () = tokio::time::sleep_until(deadline) => return Err(SandboxError::Timeout(timeout)),
            }
        }
    }

    /// Sends the warden an archive, from which the next run takes its files.
    pub async fn load(&mut self, archive: &[u8]) -> Result<(), SandboxError> {
        // The archive of an empty box has no parts, and the warden must learn of it too.
        if archive.is_empty() {
            return self.send(&Request::Load { data: Vec::new() }).await;
        }
        for part in archive.chunks(MAX_OUTPUT) {
            let data = part.to_vec();
            self.send(&Request::Load { data }).await?;
        }
        Ok(())
    }

    /// Fetches the archive that the warden holds, which must not exceed `limit` bytes.
    pub async fn fetch(&mut self, limit: u64) -> Result<Bytes, SandboxError> {
        self.send(&Request::Fetch).await?;
        let mut archive = BytesMut::new();
        loop {
            match self.event_within(END_TIMEOUT).await? {
                Event::Archive { data, last } => {
                    archive.extend_from_slice(&data);
                    if archive.len() as u64 > limit {
                        return Err(SandboxError::Unexpected(format!(
                            "an archive of more than {limit} bytes"
                        )));
                    }
                    if last {
                        return Ok(archive.freeze());
                    }
                }
                other => return Err(unexpected(&other)),
            }
        }
    }

    /// Makes the warden delete the archive that it holds.
    pub async fn forget(&mut self) -> Result<(), SandboxError> {
        self.send(&Request::Forget).await
    }

    async fn send(&mut self, request: &Request) -> Result<(), SandboxError> {
        let mut frame = std::mem::take(&mut self.unsent);
        protocol::encode(request, &mut frame)?;
        let write = async {
            self.writer.write_all(&frame).await?;
            self.writer.flush().await
        };
        match tokio::time::timeout(END_TIMEOUT, write).await {
            Ok(written) => Ok(written?),
            Err(_) => Err(SandboxError::Timeout(END_TIMEOUT)),
        }
    }

    /// Waits until the warden has cleaned the sandbox after a run. Ends a paused series first.
    pub async fn wait_for_cleanup(&mut self) -> Result<Cleanup, SandboxError> {
        let mut is_out_of_memory = false;
        if self.pause.take().is_some() {
            self.send(&Request::Kill).await?;
            match self.event_within(END_TIMEOUT).await? {
                Event::Done(End::Ran(report)) => {
                    cpu_meter::add(report.cpu_us);
                    if report.was_refused_socket {
                        sockets::note_refusal();
                    }
                    is_out_of_memory = report.limit == Some(LimitHit::Memory);
                }
                other => return Err(unexpected(&other)),
            }
        }

        match self.event_within(END_TIMEOUT).await? {
            Event::Clean {
                ok: false, left, ..
            } => Ok(Cleanup::Incomplete(left)),
            Event::Clean { worn, .. } if worn || is_out_of_memory => Ok(Cleanup::Worn),
            Event::Clean { .. } => Ok(Cleanup::Clean),
            other => Err(unexpected(&other)),
        }
    }
}

/// State of a sandbox after a run. Only a clean one can take another.
#[derive(Debug)]
pub enum Cleanup {
    /// The sandbox can serve another job.
    Clean,
    /// Descriptions of what the warden could not remove.
    Incomplete(Vec<String>),
    /// The kernel's caches take too much of the sandbox's memory.
    Worn,
}

/// Returns the next event. This function is cancel safe, because the decoder keeps what was read.
async fn read_event(
    reader: &mut (impl AsyncRead + Unpin),
    decoder: &mut Decoder,
    buffer: &mut [u8],
) -> Result<Event, SandboxError> {
    loop {
        if let Some(event) = decoder.frame()? {
            return Ok(event);
        }
        match reader.read(buffer).await? {
            0 => return Err(SandboxError::Ended),
            length => decoder.extend(&buffer[..length]),
        }
    }
}

fn unexpected(event: &Event) -> SandboxError {
    let kind = match event {
        Event::Ready(_) => "Ready",
        Event::Started { .. } => "Started",
        Event::Output { .. } => "Output",
        Event::CompileDone(_) => "CompileDone",
        Event::Held { .. } => "Held",
        Event::Wanted => "Wanted",
        Event::Fed { .. } => "Fed",
        Event::File { .. } => "File",
        Event::Archive { .. } => "Archive",
        Event::Done(_) => "Done",
        Event::Clean { .. } => "Clean",
        Event::Network(_) => "Network",
        Event::Busy { .. } => "Busy",
        Event::StdoutClosed => "StdoutClosed",
        Event::Delayed { .. } => "Delayed",
        Event::Paused { .. } => "Paused",
    };
    SandboxError::Unexpected(format!("{kind} at the wrong time"))
}

#[cfg(test)]
mod tests;
