//! Following a job: a stream of its output while it runs on any node, and of its result.
//!
//! A follower reads the ledger to learn which attempt runs on which node, and reads the output log
//! of that attempt. Once the job has finished, the committed result supplies the output that the
//! follower has not delivered yet.
//!
//! Delivered output belongs to one attempt. If another attempt replaces it, the follower says so
//! and delivers the output of the new attempt from its beginning. Every event comes with a stream
//! position (see [`cursor`]), so that the client can continue from there on any node.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use quorun_model::{JobId, JobState, NodeId, Resource, TestResult, codec};
use quorun_proto::v1::watch_reply::Event;
use quorun_proto::v1::{Stream as WireStream, WatchRequest};
use quorun_sandbox::{CaseEnded, Chunk, LogChunk, Stream as Std};
use tokio::time::Instant;
use tracing::debug;

use super::{Details, Error, Jobs, stream_of};
use crate::jobs::session_use::OpenUse;
use crate::jobs::watchers::Watch;
use crate::streams::cursor::{self, Position, Replaced, StreamCursor};

/// Time limit for the first answer of the node that runs the attempt.
const LOG_DEADLINE: Duration = Duration::from_secs(12);
/// Delay before the output log is read again, if its node has closed the stream without news of the
/// job.
const LOG_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Interval at which a job is read that has shown no output. The ledger has no event for the start
/// of its wait for an image.
const SILENT_RECHECK: Duration = Duration::from_secs(2);

/// Event of a followed job.
#[derive(Clone, Debug)]
pub enum JobEvent {
    /// The job's state has changed.
    State {
        /// The new state.
        state: JobState,
        /// Number of the current attempt. 0 before the first one.
        attempt: u32,
        /// Node that runs the attempt.
        node: Option<NodeId>,
        /// Resource for which the job waits.
        awaited: Option<Resource>,
    },
    /// The program has printed something.
    Output {
        /// Number of the attempt.
        attempt: u32,
        /// Stream on which it was printed.
        stream: Std,
        /// Offset of the data in the stream, in bytes.
        offset: u64,
        /// The data.
        data: Bytes,
    },
    /// A test case has ended.
    Case {
        /// Number of the attempt.
        attempt: u32,
        /// Index of the test case, starting at 0.
        index: u32,
        /// Result of the test case, without the output of the program.
        result: Box<TestResult>,
    },
    /// The events so far are void. Another attempt replaces the previous one and starts from the
    /// beginning.
    Replaced(Replaced),
    /// The job has finished and all of its output was delivered. This is the last event.
    Finished(Box<Details>),
    /// The job has not finished, and everything up to now was delivered. This is the last event
    /// with [`FollowUntil::Now`].
    Shown {
        /// Number of the current attempt. 0 before the first one.
        attempt: u32,
    },
}

/// An event, with the stream position behind it.
pub type StreamEvent = (JobEvent, Position);

/// End of a followed stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowUntil {
    /// The end of the job.
    End,
    /// The last event that exists at the time of the request.
    Now,
}

/// Event from the node that runs the attempt.
enum LogEvent {
    Chunk(Box<LogChunk>),
    /// Everything up to now was sent, and the attempt is still running.
    Shown,
}

type LogStream = Pin<Box<dyn Stream<Item = LogEvent> + Send>>;

struct Follower {
    jobs: Jobs,
    job: JobId,
    watch: Watch,
    /// Keeps the session of a run.
    session_use: Option<OpenUse>,
    /// Events to deliver before anything else is read.
    ready: VecDeque<StreamEvent>,
    cursor: StreamCursor,
    until: FollowUntil,
    last: Option<(JobState, u32, Option<Resource>)>,
    /// Output of the current attempt.
    log: Option<LogStream>,
    /// Number of the attempt whose output log was opened last.
    opened_attempt: u32,
    /// Time at which to open the output log again.
    reopen_at: Option<Instant>,
    over: bool,
}

pub(crate) fn follow(
    jobs: Jobs,
    job: JobId,
    cursor: StreamCursor,
    until: FollowUntil,
) -> impl Stream<Item = Result<StreamEvent, Error>> + Send {
    let follower = Follower {
        watch: jobs.watch(job),
        session_use: None,
        jobs,
        job,
        ready: VecDeque::new(),
        cursor,
        until,
        last: None,
        log: None,
        opened_attempt: 0,
        reopen_at: None,
        over: false,
    };
    stream::unfold(follower, |mut follower| async move {
        let item = follower.next().await?;
        if item.is_err() {
            follower.over = true;
        }
        Some((item, follower))
    })
}

/// Waits for the next item. Never returns if there is no stream.
async fn next(log: &mut Option<LogStream>) -> Option<LogEvent> {
    match log {
        Some(log) => log.next().await,
        None => std::future::pending().await,
    }
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Follower {
    async fn next(&mut self) -> Option<Result<StreamEvent, Error>> {
        let mut refresh = self.last.is_none();
        loop {
            if let Some(item) = self.ready.pop_front() {
                return Some(Ok(item));
            }
            if self.over {
                return None;
            }
            if refresh {
                if let Err(error) = self.refresh().await {
                    return Some(Err(error));
                }
                refresh = false;
                continue;
            }
            let may_await_image = self.cursor.position().received == [0; 2]
                && matches!(self.last, Some((JobState::Running, ..) | (_, _, Some(_))));
            tokio::select! {
                biased;
                chunk = next(&mut self.log) => match chunk {
                    Some(LogEvent::Chunk(chunk)) => match *chunk {
                        LogChunk::Output(chunk) => {
                            self.emit_output(chunk.stream, chunk.offset, &chunk.data);
                        }
                        LogChunk::Case(case) => self.emit_case(case.index, case.result),
                    },
                    Some(LogEvent::Shown) => self.emit_shown(),
                    None => {
                        self.log = None;
                        // Either the attempt is over, or only the connection to its node was lost.
                        self.reopen_at = Some(Instant::now() + LOG_RETRY_DELAY);
                    }
                },
                () = self.watch.changed() => refresh = true,
                () = tokio::time::sleep(SILENT_RECHECK), if may_await_image => refresh = true,
                () = until(self.reopen_at) => {
                    self.reopen_at = None;
                    self.opened_attempt = 0;
                    refresh = true;
                }
            }
        }
    }

    fn emit(&mut self, what: JobEvent) {
        self.ready.push_back((what, self.cursor.position()));
    }

    /// Delivers the part of a chunk that was not delivered yet.
    fn emit_output(&mut self, stream: Std, offset: u64, data: &Bytes) {
        if let Some((offset, data)) = self.cursor.take_output(stream, offset, data) {
            let attempt = self.cursor.position().attempt;
            self.emit(JobEvent::Output {
                attempt,
                stream,
                offset,
                data,
            });
        }
    }

    fn emit_case(&mut self, index: u32, result: TestResult) {
        if self.cursor.take_case(index) && !result.skipped {
            let attempt = self.cursor.position().attempt;
            self.emit(JobEvent::Case {
                attempt,
                index,
                result: Box::new(result),
            });
        }
    }

    /// Ends the stream for a client that only wants what exists now.
    fn emit_shown(&mut self) {
        let attempt = self.cursor.position().attempt;
        self.emit(JobEvent::Shown { attempt });
        self.over = true;
    }

    /// Reads the job's state from the ledger.
    async fn refresh(&mut self) -> Result<(), Error> {
        let details = match self.jobs.local(self.job).await? {
            None if self.last.is_none() => {
                // The job is not applied on this node yet, or was purged before the first read.
                self.jobs.linearize().await?;
                self.jobs.local(self.job).await?
            }
            details => details, // none if it has expired
        };
        let Some(details) = details else {
            return Err(Error::NotFound(self.job));
        };
        let job = &details.job;
        if self.session_use.is_none() {
            self.session_use = self.jobs.session_uses().open_run(job);
        }
        let attempt = cursor::current_attempt(job.state, job.attempt);
        if attempt != self.cursor.position().attempt {
            self.log = None;
        }
        if let Some(replaced) = self.cursor.switch_to(attempt) {
            self.emit(JobEvent::Replaced(replaced));
        }
        let state = Some((job.state, job.attempt, details.awaited.clone()));
        if self.last != state {
            self.last = state;
            self.emit(JobEvent::State {
                state: job.state,
                attempt: job.attempt,
                node: job.node,
                awaited: details.awaited.clone(),
            });
        }
        match (job.state, job.node) {
            (JobState::Queued, _) if self.until == FollowUntil::Now => self.emit_shown(),
            (JobState::Running, Some(node)) if job.attempt != self.opened_attempt => {
                self.log = self.open_log(node);
                if self.log.is_some() {
                    self.opened_attempt = job.attempt;
                    self.reopen_at = None;
                }
            }
            (JobState::Finished, _) => {
                for stream in Std::ALL {
                    let text = stream_of(&details.output, stream).clone();
                    self.emit_output(stream, 0, &text);
                }
                for (index, test) in (0..).zip(&details.output.tests) {
                    let printed = Bytes::new();
                    let result = TestResult {
                        stdout: printed.clone(),
                        stderr: printed,
                        ..test.clone()
                    };
                    self.emit_case(index, result);
                }
                self.cursor.end();
                self.emit(JobEvent::Finished(Box::new(details)));
                self.over = true;
            }
            _ => {}
        }
        Ok(())
    }

    /// Opens the output log of the current attempt on its node. The stream may end early, because
    /// the result contains everything.
    ///
    /// Returns `None` if the attempt is on this node, but its worker has not started it yet or has
    /// already ended it. In both cases there will be news of the job.
    fn open_log(&self, node: NodeId) -> Option<LogStream> {
        let from = self.cursor.position();
        if node == self.jobs.node() {
            let attempt = (self.job, from.attempt);
            let mut reader = self.jobs.outputs().read(attempt, from)?;
            if self.until == FollowUntil::Now {
                reader = reader.until_now();
            }
            let log = stream::unfold(Some(reader), |reader| async move {
                let mut reader = reader?;
                match reader.next().await {
                    Some(chunk) => Some((LogEvent::Chunk(Box::new(chunk)), Some(reader))),
                    None if reader.is_up_to_date() => Some((LogEvent::Shown, None)),
                    None => None,
                }
            });
            return Some(Box::pin(log));
        }
        let Some(mut client) = self.jobs.consensus().peer(node) else {
            return Some(Box::pin(stream::empty()));
        };
        let request = WatchRequest {
            job: self.job.to_string(),
            attempt: from.attempt,
            stdout_from: from.received[0],
            stderr_from: from.received[1],
            tests_from: from.cases,
            until_now: self.until == FollowUntil::Now,
        };
        let replies = async move {
            let answer = tokio::time::timeout(LOG_DEADLINE, client.watch(request)).await;
            match answer {
                Ok(Ok(reply)) => reply.into_inner().boxed(),
                Ok(Err(status)) => {
                    debug!(
                        node,
                        message = status.message(),
                        "no live output from the node"
                    );
                    stream::empty().boxed()
                }
                Err(_) => stream::empty().boxed(),
            }
        };
        let log = stream::once(replies)
            .flatten()
            .take_while(|reply| std::future::ready(reply.is_ok()))
            .filter_map(|reply| {
                let event = reply.ok().and_then(|reply| reply.event);
                std::future::ready(event.and_then(log_event))
            });
        Some(Box::pin(log))
    }
}

/// Converts an event from a peer. Returns `None` for the end and for unknown events.
fn log_event(event: Event) -> Option<LogEvent> {
    let chunk = match event {
        Event::Output(chunk) => {
            let stream = match chunk.stream() {
                WireStream::Stderr => Std::Stderr,
                WireStream::Stdout | WireStream::Unspecified => Std::Stdout,
            };
            LogChunk::Output(Chunk {
                stream,
                offset: chunk.offset,
                data: chunk.data,
            })
        }
        Event::Test(test) => LogChunk::Case(Box::new(CaseEnded {
            index: test.index,
            result: codec::decode(&test.result).ok()?,
        })),
        Event::Shown(_) => return Some(LogEvent::Shown),
        Event::End(_) => return None,
    };
    Some(LogEvent::Chunk(Box::new(chunk)))
}
