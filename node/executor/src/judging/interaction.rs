//! Interactive problems: the tested program and the interactor run at the same time, each in its own
//! sandbox, and the stdout of each is the stdin of the other.

use bytes::Bytes;
use quorun_ledger::Content;
use quorun_ledger::job::{Outcome, Verdict};
use quorun_warden::protocol::End;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::judge::{CheckResult, Judge, Pass};
use crate::input::Input;
use crate::output_log::{LogChunk, OutputLog};
use crate::program::{JobProgram, RunParams};
use crate::sandboxes::RunResult;
use crate::warden_client::{Interrupted, Link, Transcript};

/// Number of chunks on the way from one program to the other. What a program sends beyond that waits
/// in its output log, whose size its output limit bounds.
const CHUNKS: usize = 4;

/// Maximum output of an interactor, in bytes.
const MAX_INTERACTOR_OUTPUT: u64 = 16 << 20;

/// Result of the interactor for one run of the program.
#[derive(Debug)]
pub(crate) struct Dialogue {
    judged: Result<CheckResult, RunResult>,
    /// The interactor ended before the program.
    interactor_first: bool,
}

impl Dialogue {
    /// Returns the interactor's result if it decides, and `None` if the outcome of the program does.
    ///
    /// As in Kattis and `DOMjudge`, an interactor that rejects the program before its end decides,
    /// whatever happens to the program after that.
    pub(crate) fn verdict(self, outcome: &Outcome) -> Result<Option<CheckResult>, RunResult> {
        let judged = self.judged?;
        let ended = self.interactor_first && judged.verdict != Verdict::Accepted;
        let decides = ended || outcome.verdict == Verdict::Accepted;
        Ok(decides.then_some(judged))
    }
}

/// Runs a program with the interactor of its job. Returns the program's input as well.
pub(crate) async fn run(
    program: &mut JobProgram<'_>,
    mut params: RunParams,
    link: &mut Link,
    output: &OutputLog,
    judge: &mut Judge<'_>,
    pass: &Pass<'_>,
    cancel: &CancellationToken,
) -> Result<(Transcript, Dialogue, Input), Interrupted> {
    // Only the interactor gets the input of the test case.
    params.stdin = Content::default();
    let mut judging = judge.params(pass);
    // The interactor also waits while the program is compiled and runs.
    let is_source = program.is_source();
    let compiling = match is_source {
        true => program.task().language.compile_limits.wall_ms,
        false => 0,
    };
    judging.limits.wall_ms += params.limits.wall_ms + compiling;
    judging.compared = Some(MAX_INTERACTOR_OUTPUT);
    let replies = OutputLog::default();
    let (to_program, from_interactor) = mpsc::channel(CHUNKS);
    let (to_interactor, from_program) = mpsc::channel(CHUNKS);
    let (program_ended, interactor_ended) = (CancellationToken::new(), CancellationToken::new());
    let (stop_program, stop_interactor) = (cancel.child_token(), cancel.child_token());
    let run_program = async {
        let mut input = Input::piped(from_interactor);
        let ran = program.run(params, link, output, &mut input, &stop_program);
        let ran = ran.await;
        // The input outlives the run. Its channel must not, or `forward` would wait for a reader.
        #[cfg(not(feature = "bugs"))]
        input.close_stdin();
        #[cfg(feature = "bugs")]
        if !quorun_ledger::bugs::Bug::UnreadChannel.is_on() {
            input.close_stdin();
        }
        if !ran.as_ref().is_ok_and(has_succeeded) {
            // The program has its verdict.
            stop_interactor.cancel();
        }
        output.finish();
        program_ended.cancel();
        (ran, input)
    };
    let run_interactor = async {
        let input = Input::piped(from_program);
        let judged = judge.run(judging, &replies, input, &stop_interactor).await;
        let interactor_first = !program_ended.is_cancelled();
        let is_accepted = matches!(&judged, Ok(judged) if judged.verdict == Verdict::Accepted);
        // A compiler is not stopped: the job would end as cancelled, whatever the interactor says.
        if !is_accepted && !is_source {
            stop_program.cancel();
        }
        replies.finish();
        interactor_ended.cancel();
        Dialogue {
            judged,
            interactor_first,
        }
    };
    let ((ran, input), dialogue, (), ()) = tokio::join!(
        run_program,
        run_interactor,
        forward(output, &program_ended, to_interactor),
        forward(&replies, &interactor_ended, to_program),
    );
    Ok((ran?, dialogue, input))
}

fn has_succeeded(transcript: &Transcript) -> bool {
    matches!(&transcript.end, End::Ran(report) if report.exit_code == Some(0) && report.limit.is_none())
}

/// Passes the stdout of a program on until it has ended. Closes the channel then.
async fn forward(output: &OutputLog, ended: &CancellationToken, to: mpsc::Sender<Bytes>) {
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
