//! Warden of a simulated sandbox.

use std::io;

use quorun_warden::protocol::{
    Decoder, End, Event, LimitHit, Report, Request, StepKind, Stream, encode,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{EngineFault, Script, unsupported};

struct Warden {
    stream: DuplexStream,
    decoder: Decoder,
}

/// Runs jobs until the connection ends.
pub(super) async fn serve(
    stream: DuplexStream,
    fault: watch::Receiver<Option<EngineFault>>,
) -> io::Result<()> {
    let mut warden = Warden {
        stream,
        decoder: Decoder::default(),
    };
    loop {
        match warden.receive().await? {
            Request::Run(_) if *fault.borrow() == Some(EngineFault::CannotFork) => {
                let end = End::Failed {
                    message: "fork: Resource temporarily unavailable".to_owned(),
                    submission: false,
                };
                warden.finish(end).await?;
            }
            // The executor's probe has no script.
            Request::Run(run) if run.stdin.is_empty() => warden.run(Script::default()).await?,
            Request::Run(run) => warden.run(serde_json::from_slice(&run.stdin)?).await?,
            // It has crossed the end of its job.
            Request::Kill => {}
            other => return Err(unsupported(&other)),
        }
    }
}

impl Warden {
    async fn run(&mut self, script: Script) -> io::Result<()> {
        let step = StepKind::Run;
        self.send(&Event::Started {
            step,
            forked: false,
        })
        .await?;

        let mut report = Report::default();
        match timeout(script.duration, self.receive()).await {
            Ok(request) => match request? {
                Request::Kill => report.limit = Some(LimitHit::Cancelled),
                other => return Err(unsupported(&other)),
            },
            Err(_) => {
                report.exit_code = Some(0);
                report.stdout_bytes = script.line.len() as u64;
                let output = Event::Output {
                    step,
                    stream: Stream::Stdout,
                    offset: 0,
                    data: script.line.into_bytes(),
                };
                self.send(&output).await?;
            }
        }

        self.finish(End::Ran(report)).await
    }

    async fn finish(&mut self, end: End) -> io::Result<()> {
        self.send(&Event::Done(end)).await?;
        self.send(&Event::Clean {
            ok: true,
            left: Vec::new(),
            worn: false,
        })
        .await
    }

    /// Returns the next request. This method is cancel safe.
    async fn receive(&mut self) -> io::Result<Request> {
        let mut buffer = vec![0; 4096];
        loop {
            if let Some(request) = self.decoder.frame().map_err(io::Error::other)? {
                return Ok(request);
            }
            match self.stream.read(&mut buffer).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => self.decoder.extend(&buffer[..length]),
            }
        }
    }

    async fn send(&mut self, event: &Event) -> io::Result<()> {
        let mut frame = Vec::new();
        encode(event, &mut frame).map_err(io::Error::other)?;
        self.stream.write_all(&frame).await
    }
}
