//! Interactive problems: the tested program and the interactor run at the same time, each in its own
//! sandbox, and the stdout of each is the stdin of the other.
//!
//! They have [pipes](super::pipes) of their own if the node can give descriptors to both wardens.
//! Otherwise it relays their output. The time in which the interactor is busy is excused to the
//! program, and the time in which the program waits for a processor is excused to the interactor.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use quorun_model::Content;
use quorun_model::job::{Outcome, Party, Reason, Verdict};
use quorun_sandbox::attempt::input::Input;
use quorun_sandbox::attempt::output_log::{LogChunk, OutputLog};
use quorun_sandbox::failure::reason_to_retry;
use quorun_sandbox::warden_client::{Interrupted, Link, Transcript};
use quorun_warden::protocol::End;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::cases::MAX_CASE_OUTPUT;
use super::checker::{CheckResult, JobChecker, Pass};
use super::pipes::{Kept, Tap, kept_pipe};
use crate::running::program::{JobProgram, RunParams};
use crate::running::tries::EarlyEnd;

/// Number of chunks on the way from one program to the other. What a program sends beyond that waits
/// in its output log, whose size its output limit bounds.
const CHUNKS: usize = 4;

/// Number of reports on the interactor's time that can be on their way.
const REPORTS: usize = 256;

/// Time in which the streams end after both programs, unless a sandbox hangs.
const STREAMS_END: Duration = Duration::from_secs(2);

/// Maximum output of an interactor that is relayed, in bytes.
const MAX_INTERACTOR_OUTPUT: u64 = 16 << 20;

/// Result of the interactor for one run of the program.
#[derive(Debug)]
pub(crate) struct Dialogue {
    judged: Result<CheckResult, EarlyEnd>,
    /// The interactor or its output ended before the program and its output.
    interactor_first: bool,
    /// The whole run was cancelled before the interactor ended.
    is_cancelled: bool,
    /// The interactor has reached a limit while the program's output had none. The run must be
    /// repeated, and is relayed then.
    pub(crate) may_be_flood: bool,
    /// The failure of the program's sandbox, if it has failed before the program ran.
    pub(crate) reason_to_retry: Option<String>,
}

impl Dialogue {
    /// Returns the interactor's result if it decides, and `None` if the outcome of the program does.
    ///
    /// As in Kattis and `DOMjudge`, an interactor that rejects the program before its end decides,
    /// whatever happens to the program after that. How the program has failed is then removed from
    /// `outcome`: it is chance whether it is stopped first, or fails at the end of its input.
    pub(crate) fn verdict(self, outcome: &mut Outcome) -> Result<Option<CheckResult>, EarlyEnd> {
        let judged = self.judged?;
        // A cancellation ends one side first, and the other may fail only because of that.
        let overrules = match judged.verdict {
            Verdict::Cancelled => self.is_cancelled,
            verdict => verdict != Verdict::Accepted,
        };
        let is_first = match outcome.verdict {
            Verdict::Cancelled => !self.is_cancelled,
            _ => self.interactor_first,
        };
        let decides = (overrules && is_first) || outcome.verdict == Verdict::Accepted;
        if decides && outcome.verdict != Verdict::Accepted {
            outcome.exit_code = None;
            outcome.signal = None;
        }
        Ok(decides.then_some(judged))
    }
}

/// Ends of the two runs.
#[derive(Default)]
struct Ends {
    program: CancellationToken,
    interactor: CancellationToken,
    /// The program has ended in a way that leaves the verdict to the interactor.
    verdict_awaited: CancellationToken,
    first: OnceLock<Party>,
}

impl Ends {
    /// Notes the end of a stream, and waits until its reader may see that.
    ///
    /// An interactor that has closed its stdout counts as first. If it saw the end of a program that
    /// is killed at a limit, its rejection would race with that verdict.
    async fn note_closed(&self, from: Party) {
        let first = *self.first.get_or_init(|| from);
        if (first, from) == (Party::Interactor, Party::Program) {
            let awaited = self.verdict_awaited.cancelled();
            self.interactor.run_until_cancelled(awaited).await;
        }
    }

    /// Passes the end of a stream on when its writer has closed it or has ended, and reads it when
    /// its reader has ended.
    async fn attend(&self, Kept { reader, writer }: Kept, from: Party) {
        let (written, read) = match from {
            Party::Program => (&self.program, &self.interactor),
            _ => (&self.interactor, &self.program),
        };
        let close = async move {
            written.run_until_cancelled(writer.closed()).await;
            self.note_closed(from).await;
        };
        let discard = async {
            read.cancelled().await;
            // After an error the writer finds the pipe broken.
            let _ = reader.discard().await;
        };
        tokio::join!(close, discard);
    }
}

/// Inputs of the program and of the interactor, and the node's work between them.
type Connection<'a> = (Input, Input, BoxFuture<'a, ()>);

/// Connects the two by pipes. Some bytes of the program's output may be `shown` in its log.
fn connect_by_pipes<'a>(
    ends: &'a Ends,
    output: &'a OutputLog,
    shown: Option<u64>,
) -> std::io::Result<Connection<'a>> {
    let (from_program, mut to_interactor, questions) = kept_pipe()?;
    let (from_interactor, to_program, replies) = kept_pipe()?;
    let tap = shown.map(|_| Tap::before(&mut to_interactor)).transpose()?;
    let work = async move {
        let tapped = async {
            if let Some((tap, kept)) = tap.zip(shown)
                && let Err(error) = tap.run(output, kept).await
            {
                tracing::warn!(%error, "a dialogue was interrupted");
            }
        };
        tokio::join!(
            tapped,
            ends.attend(questions, Party::Program),
            ends.attend(replies, Party::Interactor)
        );
    };
    Ok((
        Input::direct([from_interactor, to_interactor]),
        Input::direct([from_program, to_program]),
        work.boxed(),
    ))
}

/// Connects the two through their output logs.
fn connect_by_relay<'a>(
    ends: &'a Ends,
    output: &'a OutputLog,
    replies: &'a OutputLog,
) -> Connection<'a> {
    let (to_program, from_interactor) = mpsc::channel(CHUNKS);
    let (to_interactor, from_program) = mpsc::channel(CHUNKS);
    let relay =
        move |input: &mut Input, log: &'a OutputLog, ended: &CancellationToken, from, to| {
            let closed = input.stdout_closed.insert(ended.child_token()).clone();
            async move {
                let order = async {
                    closed.cancelled().await;
                    ends.note_closed(from).await;
                };
                tokio::join!(order, forward(log, &closed, &to));
                // This ends the reader's input.
                drop(to);
            }
        };

    let mut input = Input::piped(from_interactor);
    let mut interactor_input = Input::piped(from_program);
    let work = futures::future::join(
        relay(
            &mut input,
            output,
            &ends.program,
            Party::Program,
            to_interactor,
        ),
        relay(
            &mut interactor_input,
            replies,
            &ends.interactor,
            Party::Interactor,
            to_program,
        ),
    );
    (input, interactor_input, work.map(drop).boxed())
}

/// Runs a program with the interactor of its job.
pub(crate) async fn run_dialogue(
    program: &mut JobProgram<'_>,
    mut params: RunParams,
    link: &mut Link,
    output: &OutputLog,
    judge: &mut JobChecker<'_>,
    pass: &Pass<'_>,
    cancel: &CancellationToken,
) -> Result<(Transcript, Dialogue), Interrupted> {
    // Only the interactor gets the input of the test case.
    params.stdin = Content::default();
    let mut interactor_params = judge.build_params(pass);
    // The interactor also waits while the program is compiled and runs.
    let is_source = program.is_source();
    let compiling = match is_source {
        true => program.task().language.compile_limits.wall_ms,
        false => 0,
    };
    interactor_params.limits.wall_ms += params.limits.wall_ms + compiling;
    interactor_params.compared = Some(MAX_INTERACTOR_OUTPUT);

    let replies = OutputLog::default();
    let ends = Ends::default();
    let is_direct = link.takes_pipes() && judge.takes_pipes() && !judge.is_relayed;
    let kept = (params.limits.output_kb * 1024).max(MAX_CASE_OUTPUT as u64);
    let (mut input, mut interactor_input, between) = match is_direct {
        true => connect_by_pipes(&ends, output, (!pass.case.hidden).then_some(kept))
            .map_err(|error| Interrupted::before_start(error.into()))?,
        false => connect_by_relay(&ends, output, &replies),
    };

    // Each side reports the time that does not count against the other.
    let (busy, excused) = mpsc::channel(REPORTS);
    interactor_input.busy = Some(busy);
    input.excused = Some(excused);
    let (delayed, excused) = mpsc::channel(REPORTS);
    input.delayed = Some(delayed);
    interactor_input.excused = Some(excused);

    let stop_program = cancel.child_token();
    let stop_interactor = cancel.child_token();
    let run_program = async {
        let ran = program.run_in_sandbox(params, link, output, &mut input, &stop_program);
        let ran = ran.await;
        // The input outlives the run. Its channel must not, or `forward` would wait for a reader.
        #[cfg(not(feature = "bugs"))]
        input.close_stdin();
        #[cfg(feature = "bugs")]
        if !quorun_model::bugs::Bug::UnreadChannel.is_on() {
            input.close_stdin();
        }
        let is_first = *ends.first.get_or_init(|| Party::Program) == Party::Program;
        if ran.as_ref().is_ok_and(|ran| awaits_verdict(ran, is_first)) {
            ends.verdict_awaited.cancel();
        } else {
            // The program has its verdict.
            stop_interactor.cancel();
        }
        if !is_direct {
            output.finish();
        }
        ends.program.cancel();
        ran
    };

    let run_interactor = async {
        let judged = judge
            .run_checker(
                interactor_params,
                &replies,
                interactor_input,
                &stop_interactor,
            )
            .await;
        let interactor_first = *ends.first.get_or_init(|| Party::Interactor) == Party::Interactor;
        let is_accepted = matches!(&judged, Ok(judged) if judged.verdict == Verdict::Accepted);
        // A compiler is not stopped: the job would end as cancelled, whatever the interactor says.
        if !is_accepted && !is_source {
            stop_program.cancel();
        }
        replies.finish();
        ends.interactor.cancel();
        let cause = judged.as_ref().ok().and_then(|judged| judged.cause);
        let is_exhausted = [Reason::Memory, Reason::CpuTime]
            .map(|reason| Some(Party::Interactor.failed(reason)))
            .contains(&cause);
        judge.is_relayed |= is_exhausted;
        Dialogue {
            judged,
            may_be_flood: is_direct && is_exhausted,
            interactor_first,
            is_cancelled: cancel.is_cancelled(),
            reason_to_retry: None,
        }
    };

    let overdue = async {
        tokio::join!(ends.program.cancelled(), ends.interactor.cancelled());
        tokio::time::sleep(STREAMS_END).await;
    };
    let between = async {
        tokio::select! {
            () = between => {}
            () = overdue, if is_direct => {}
        }
    };

    let (ran, mut dialogue, ()) = tokio::join!(run_program, run_interactor, between);
    let mut transcript = ran?;
    if let End::Ran(report) = &mut transcript.end {
        report.stdout_truncated |= is_direct && pass.case.hidden;
    }
    if !dialogue.interactor_first && !cancel.is_cancelled() {
        transcript.disregard_late_kill();
    }
    dialogue.reason_to_retry = reason_to_retry(&transcript, &mut input);
    Ok((transcript, dialogue))
}

/// Returns whether the interactor still has a say: the program has ended well, or may have failed only
/// because its input had ended.
fn awaits_verdict(transcript: &Transcript, is_first: bool) -> bool {
    matches!(&transcript.end, End::Ran(report) if report.limit.is_none() && (report.exit_code == Some(0) || !is_first))
}

/// Passes the stdout of a program on until that stream has ended.
async fn forward(output: &OutputLog, ended: &CancellationToken, to: &mpsc::Sender<Bytes>) {
    let mut reader = output.read([0, u64::MAX], 0);
    loop {
        let chunk = tokio::select! {
            biased;
            chunk = reader.next() => chunk,
            () = ended.cancelled() => return,
        };
        let Some(LogChunk::Output(chunk)) = chunk else {
            return;
        };
        if to.send(chunk.data).await.is_err() {
            // The other program has ended, and reads nothing any more.
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reaction_to_a_cancelled_side_is_no_verdict() {
        use Verdict::{Cancelled, RuntimeError, WrongAnswer};
        for (program, interactor, otherwise) in [
            (Cancelled, WrongAnswer, WrongAnswer),
            (RuntimeError, Cancelled, RuntimeError),
        ] {
            for (is_cancelled, expected) in [(true, Cancelled), (false, otherwise)] {
                let dialogue = Dialogue {
                    judged: Ok(CheckResult {
                        verdict: interactor,
                        ..CheckResult::judged(false)
                    }),
                    interactor_first: interactor == Cancelled,
                    is_cancelled,
                    may_be_flood: false,
                    reason_to_retry: None,
                };
                let judged = dialogue
                    .verdict(&mut Outcome::without_run(program, ""))
                    .unwrap();
                assert_eq!(judged.map_or(program, |judged| judged.verdict), expected);
            }
        }
    }
}
