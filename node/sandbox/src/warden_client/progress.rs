//! State of a run, as far as the warden has reported it.

use quorun_model::job::OutputFile;
use quorun_warden::protocol::{self, End, Event, LimitHit, Report, StepKind};
use rustix::process::Signal;

use super::output_files::OutputFiles;
use super::{Pause, SandboxError, unexpected};
use crate::attempt::output_log::{OutputLog, Stream};
use crate::attempt::{cpu_meter, sockets};

/// Events that a warden reported for a run.
#[derive(Debug)]
pub struct Transcript {
    /// Report and output of the compile step.
    pub compile: Option<Compiled>,
    /// Result of the request to hold an archive of the box, with the reason if the warden refused.
    /// `None` if there was no such request.
    pub held: Option<Result<(), String>>,
    /// The program was forked from a template.
    pub forked: bool,
    /// The requested output files.
    pub files: Vec<OutputFile>,
    /// End of the run.
    pub end: End,
}

impl Transcript {
    /// Takes back a cancellation whose kill has changed nothing. A process that exits closes its stdout
    /// before it can be reaped, and the other side of a dialogue may answer that in between.
    pub fn disregard_late_kill(&mut self) {
        let is_own = |signal| signal != Signal::KILL.as_raw();
        if let End::Ran(report) = &mut self.end
            && report.limit == Some(LimitHit::Cancelled)
            && (report.exit_code.is_some() || report.signal.is_some_and(is_own))
        {
            report.limit = None;
        }
    }
}

/// Report and output of a compile step.
#[derive(Debug, Default)]
pub struct Compiled {
    /// The warden's report of the step.
    pub report: Report,
    /// The compiler's standard output.
    pub stdout: Vec<u8>,
    /// The compiler's standard error.
    pub stderr: Vec<u8>,
}

/// State of a run, according to the events received so far.
#[derive(Default)]
pub(super) struct RunProgress {
    pub(super) started: bool,
    pub(super) compiled: bool,
    pub(super) compile: Compiled,
    pub(super) held: Option<Result<(), String>>,
    pub(super) forked: bool,
    pub(super) files: OutputFiles,
    pub(super) pause: Option<Pause>,
}

impl RunProgress {
    pub(super) async fn handle_event(
        &mut self,
        event: Event,
        output: &OutputLog,
    ) -> Result<Option<End>, SandboxError> {
        match event {
            Event::Started { forked, .. } => {
                self.started = true;
                self.forked |= forked;
            }
            Event::Output {
                step: StepKind::Compile,
                stream,
                data,
                ..
            } => match stream {
                protocol::Stream::Stdout => self.compile.stdout.extend(data),
                protocol::Stream::Stderr => self.compile.stderr.extend(data),
            },
            Event::Output {
                step: StepKind::Run,
                stream,
                offset,
                data,
            } => {
                let stream = Stream::from(stream);
                if offset != output.len(stream) {
                    return Err(SandboxError::Unexpected(format!(
                        "{stream:?} from byte {offset} after byte {}",
                        output.len(stream)
                    )));
                }
                output.push(stream, &data);
            }
            Event::CompileDone(report) => {
                cpu_meter::add(report.cpu_us);
                self.compile.report = report;
                self.compiled = true;
            }
            Event::File {
                index,
                found,
                size,
                data,
            } => self.files.receive(index, found, size, data).await?,
            Event::Held { refused } => self.held = Some(refused.map_or(Ok(()), Err)),
            Event::Done(end) => {
                if let End::Ran(report) = &end {
                    note_report(report, output);
                }
                return Ok(Some(end));
            }
            Event::Paused { report, can_resume } => {
                note_report(&report, output);
                self.pause = Some(if can_resume {
                    Pause::Resumable
                } else {
                    Pause::Spent
                });
                return Ok(Some(End::Ran(report)));
            }
            event @ (Event::Ready(_)
            | Event::Clean { .. }
            | Event::Fed { .. }
            | Event::Wanted
            | Event::Busy { .. }
            | Event::StdoutClosed
            | Event::Delayed { .. }
            | Event::Network(_)
            | Event::Archive { .. }) => return Err(unexpected(&event)),
        }
        Ok(None)
    }
}

/// Counts the CPU time of a program and its refused sockets, and marks its streams that were cut.
fn note_report(report: &Report, output: &OutputLog) {
    cpu_meter::add(report.cpu_us);
    if report.was_refused_socket {
        sockets::note_refusal();
    }
    if report.stdout_truncated {
        output.cut(Stream::Stdout);
    }
    if report.stderr_truncated {
        output.cut(Stream::Stderr);
    }
}
