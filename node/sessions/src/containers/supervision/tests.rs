//! The event loop with scripted processes, on a clock that only timers move.

use std::cell::RefCell;
use std::collections::VecDeque;

use quorun_model::job::{Reason, Verdict};
use quorun_sandbox::attempt::output_log::OutputLog;
use quorun_warden::protocol::Stream;

use super::*;
use crate::containers::printed::Excess;

pub(in crate::containers) const LIMITS: Limits = Limits {
    cpu_ms: 1000,
    wall_ms: 2000,
    memory_kb: 1024,
    output_kb: 1,
    processes: 8,
    open_files: 64,
    file_kb: None,
    stack_kb: 1024,
};

/// A process that sends each message at its millisecond, and ends when it is killed.
struct Script {
    start: Instant,
    messages: VecDeque<(u64, Output)>,
    is_killable: bool,
    /// The signals that it has got, with their milliseconds.
    signals: RefCell<Vec<(i32, u128)>>,
}

impl ProcessLink for Script {
    async fn receive(&mut self) -> io::Result<Output> {
        let is_killed = self.signals.borrow().iter().any(|got| got.0 == SIGKILL);
        if is_killed && self.is_killable {
            return Ok(Output::Ended(Exit {
                signal: Some(SIGKILL),
                ..Exit::default()
            }));
        }

        let Some((due_ms, _)) = self.messages.front() else {
            return std::future::pending().await;
        };
        sleep_until(self.start + Duration::from_millis(*due_ms)).await;
        Ok(self.messages.pop_front().unwrap().1)
    }

    async fn signal(&self, signal: i32) -> io::Result<()> {
        let now_ms = self.start.elapsed().as_millis();
        self.signals.borrow_mut().push((signal, now_ms));
        Ok(())
    }
}

impl Script {
    fn new(messages: impl Into<VecDeque<(u64, Output)>>) -> Self {
        Self {
            start: Instant::now(),
            messages: messages.into(),
            is_killable: true,
            signals: RefCell::default(),
        }
    }

    async fn follow(
        &mut self,
        is_kernel: bool,
        cancel: &CancellationToken,
    ) -> io::Result<Followed> {
        let beginning = Beginning {
            time: self.start,
            usage: Usage::default(),
            is_kernel,
        };
        let mut run = Supervision {
            limits: LIMITS,
            millicpus: 1000,
            printed: Printed::new(OutputLog::default(), LIMITS.output_kb, Excess::Kill),
            signals: None,
            cancel,
        };
        follow(self, beginning, &mut run).await
    }

    async fn run_command(&mut self) -> Outcome {
        let followed = self.follow(false, &CancellationToken::new()).await;
        followed.unwrap().outcome
    }

    async fn run_code(&mut self) -> Followed {
        self.follow(true, &CancellationToken::new()).await.unwrap()
    }
}

fn asleep_after(cpu_ms: u64) -> Output {
    Output::Used(Usage {
        cpu_us: cpu_ms * 1000,
        is_asleep: true,
        ..Usage::default()
    })
}

fn line(text: &str) -> Output {
    Output::Control(text.into())
}

fn reason_of(outcome: &Outcome) -> Reason {
    outcome.cause().unwrap().reason
}

#[tokio::test(start_paused = true)]
async fn command_is_killed_at_either_limit() {
    let mut sleeper = Script::new([(0, asleep_after(0))]);
    assert_eq!(reason_of(&sleeper.run_command().await), Reason::WallTime);
    assert_eq!(sleeper.signals.take(), [(SIGKILL, 2010)]);

    let mut worker = Script::new([(1100, asleep_after(1100))]);
    assert_eq!(reason_of(&worker.run_command().await), Reason::CpuTime);
    assert_eq!(worker.signals.take(), [(SIGKILL, 1100)]);
}

#[tokio::test(start_paused = true)]
async fn wait_for_a_processor_costs_the_run_no_time() {
    let success = Output::Ended(Exit {
        code: Some(0),
        ..Exit::default()
    });
    let mut delayed = Script::new([(9000, asleep_after(500)), (9000, success)]);
    let outcome = delayed.run_command().await;
    assert_eq!(outcome.verdict, Verdict::Accepted);
    assert_eq!(outcome.wall_us, 500_000);

    let starved = Script::new([]).run_command().await;
    assert_eq!(starved.verdict, Verdict::InternalError);
}

#[tokio::test(start_paused = true)]
async fn code_is_interrupted_and_can_still_save() {
    let mut kernel = Script::new([
        (0, asleep_after(0)),
        (10_000, line("program\n")),
        (13_000, line("upkeep\n{\"code\"")),
        (30_000, line(": 1}\n")),
    ]);
    let followed = kernel.run_code().await;

    assert_eq!(kernel.signals.take(), [(SIGXCPU, 12_010)]);
    assert_eq!(reason_of(&followed.outcome), Reason::WallTime);
    assert_eq!(followed.outcome.wall_us, 30_000_000);
    assert!(followed.report.is_some() && followed.has_begun_code);
}

#[tokio::test(start_paused = true)]
async fn kernel_is_killed_after_its_grace_or_its_upkeep() {
    let mut deaf = Script::new([(0, asleep_after(0)), (0, line("program\n"))]);
    let followed = deaf.run_code().await;
    assert_eq!(deaf.signals.take(), [(SIGXCPU, 2010), (SIGKILL, 7020)]);
    let message = followed.outcome.message.unwrap();
    assert_eq!(message, "more than 2000 ms of wall-clock time");
    assert!(followed.report.is_none());

    let mut restoring = Script::new([(0, asleep_after(0))]);
    let message = restoring.run_code().await.outcome.message.unwrap();
    assert_eq!(restoring.signals.take(), [(SIGKILL, 120_010)]);
    assert!(message.starts_with("restoring and saving"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn flood_and_cancellation_kill_at_once() {
    let mut flood = Script::new([(0, Output::Data(Stream::Stdout, vec![b'y'; 1 << 20]))]);
    assert_eq!(reason_of(&flood.run_command().await), Reason::Output);

    let cancel = CancellationToken::new();
    cancel.cancel();
    let followed = Script::new([]).follow(true, &cancel).await.unwrap();
    assert_eq!(followed.outcome.verdict, Verdict::Cancelled);

    let mut immortal = Script::new([]);
    immortal.is_killable = false;
    assert!(immortal.follow(false, &cancel).await.is_err());
    assert_eq!(immortal.start.elapsed(), KILL_TIMEOUT);
}
