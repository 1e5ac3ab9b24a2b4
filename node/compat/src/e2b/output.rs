//! What a run prints, while it goes on.

use std::pin::{Pin, pin};
use std::time::Duration;

use axum::extract::FromRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, StreamExt as _};
use quorun_engine::admission::Permit;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent, StreamEvent};
use quorun_engine::jobs::{Details, Error, Jobs};
use quorun_engine::sessions::Sessions;
use quorun_engine::streams::cursor::StreamCursor;
use quorun_engine::streams::input_connection::InputConnection;
use quorun_executor::Stream as Std;
use quorun_ledger::{JobId, JobState, NodeId};

use quorun_http::app::{App, Shutdown};

/// Time without output after which the client gets a sign of life. Writing it also shows whether the
/// client is still there.
pub const QUIET: Duration = Duration::from_secs(5);

/// Services with which a client follows a run.
#[derive(Clone)]
pub struct Runs {
    pub jobs: Jobs,
    pub sessions: Sessions,
    pub shutdown: Shutdown,
}

impl FromRef<App> for Runs {
    fn from_ref(app: &App) -> Self {
        Self {
            jobs: Jobs::from_ref(app),
            sessions: app.sessions.clone(),
            shutdown: Shutdown::from_ref(app),
        }
    }
}

/// Event of a run.
pub enum Event {
    Output(Std, Bytes),
    /// Nothing was printed for a while.
    Quiet,
    Ended(Box<Details>),
    /// The run goes on, but cannot be followed here.
    Lost(String),
}

/// A run that a client follows.
///
/// If its node dies, another one repeats the run. Clients cannot take output back, so of the output of
/// the new attempt they get what is behind the output that they have, after a note on stderr.
pub struct Followed {
    runs: Runs,
    job: JobId,
    events: Pin<Box<dyn Stream<Item = Result<StreamEvent, Error>> + Send>>,
    /// Number of bytes that the client has of each stream.
    sent: [u64; 2],
    /// Whether the run ends with the client.
    ends_with_client: bool,
    /// Keeps the input of the run open.
    input: Option<InputConnection>,
    is_interactive: bool,
    closing: BoxFuture<'static, ()>,
    over: bool,
    _waits: Permit,
}

impl Followed {
    pub fn new(runs: &Runs, job: JobId, ends_with_client: bool, waits: Permit) -> Self {
        let runs = runs.clone();
        let cursor = StreamCursor::from_id(None);
        let events = runs.jobs.follow(job, cursor, FollowUntil::End);
        let closing = runs.clone();
        Self {
            events: Box::pin(events),
            runs,
            job,
            sent: [0; 2],
            ends_with_client,
            input: None,
            is_interactive: false,
            closing: async move { closing.shutdown.grace_over().await }.boxed(),
            over: false,
            _waits: waits,
        }
    }

    /// Keeps the input open until the run ends or the client leaves.
    pub fn interactive(mut self) -> Self {
        self.is_interactive = true;
        self
    }

    /// Returns the next event. [`Event::Ended`] and [`Event::Lost`] are the last ones.
    pub async fn next(&mut self) -> Event {
        loop {
            let event = tokio::select! {
                event = tokio::time::timeout(QUIET, self.events.next()) => event,
                () = &mut self.closing => {
                    self.over = true;
                    return Event::Lost(format!("this node ends; job {} goes on", self.job));
                }
            };
            let event = match event {
                Err(_) => return Event::Quiet,
                Ok(Some(Ok((event, _)))) => event,
                Ok(Some(Err(error))) => {
                    self.over = true;
                    return Event::Lost(error.to_string());
                }
                Ok(None) => {
                    self.over = true;
                    return Event::Lost(format!("job {} was lost sight of", self.job));
                }
            };
            match event {
                JobEvent::Output {
                    stream,
                    offset,
                    data,
                    ..
                } => {
                    if let Some(data) = unseen(&mut self.sent[stream as usize], offset, data) {
                        return Event::Output(stream, data);
                    }
                }
                JobEvent::State {
                    state: JobState::Running,
                    attempt,
                    node: Some(node),
                } if self.is_interactive && self.input.is_none() => {
                    self.input = open_input(&self.runs, self.job, node, attempt).await;
                }
                JobEvent::Replaced(_) if self.sent != [0; 2] => {
                    let text = format!(
                        "the run is repeated from its start, and what it did so far is undone; \
                         the output above is from the failed attempt, and job {} has that of the new one",
                        self.job
                    );
                    return Event::Output(Std::Stderr, note(&text).into());
                }
                JobEvent::Finished(details) => {
                    self.over = true;
                    return Event::Ended(details);
                }
                _ => {}
            }
        }
    }
}

/// Returns a line for stderr. E2B's protocol has no other place for what Quorun has to say about a run.
pub fn note(text: &str) -> String {
    format!("quorun: {text}\n")
}

/// Opens the input of an attempt, unless it is over before.
async fn open_input(
    runs: &Runs,
    job: JobId,
    node: NodeId,
    attempt: u32,
) -> Option<InputConnection> {
    let opened = runs.jobs.open_input(node, (job, attempt));
    tokio::time::timeout(QUIET, opened).await.ok()?.ok()
}

/// Opens the input of a run once it has begun. Returns `None` if it has ended.
pub async fn input(runs: &Runs, job: JobId) -> Option<InputConnection> {
    let cursor = StreamCursor::from_id(None);
    let mut events = pin!(runs.jobs.follow(job, cursor, FollowUntil::End));
    while let Some(Ok((event, _))) = events.next().await {
        match event {
            JobEvent::State {
                state: JobState::Running,
                attempt,
                node: Some(node),
            } => return open_input(runs, job, node, attempt).await,
            JobEvent::Finished(_) => return None,
            _ => {}
        }
    }
    None
}

/// Returns the part of some output that the client does not have.
fn unseen(sent: &mut u64, offset: u64, mut data: Bytes) -> Option<Bytes> {
    let end = offset + data.len() as u64;
    let known = usize::try_from(sent.saturating_sub(offset)).unwrap_or(usize::MAX);
    if known >= data.len() {
        return None;
    }
    *sent = end;
    Some(data.split_off(known))
}

impl Drop for Followed {
    fn drop(&mut self) {
        if self.over || !self.ends_with_client {
            return;
        }
        let (runs, job) = (self.runs.clone(), self.job);
        tokio::spawn(async move { runs.jobs.cancel(job).await.map(drop) });
    }
}

/// Takes the whole characters at the beginning of `bytes`.
pub fn take_text(bytes: &mut Vec<u8>) -> String {
    let end = match std::str::from_utf8(bytes) {
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        _ => bytes.len(),
    };
    let rest = bytes.split_off(end);
    let text = std::mem::replace(bytes, rest);
    String::from_utf8_lossy(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_sent_once() {
        let mut sent = 0;
        let mut take = |offset, data: &'static str| unseen(&mut sent, offset, data.into());
        assert_eq!(take(0, "abc").as_deref(), Some(&b"abc"[..]));
        // Another attempt begins anew.
        assert_eq!(take(0, "ab"), None);
        assert_eq!(take(2, "cde").as_deref(), Some(&b"de"[..]));
        assert_eq!(take(5, ""), None);
        assert_eq!(take(5, "f").as_deref(), Some(&b"f"[..]));
    }

    #[test]
    fn characters_stay_whole() {
        let mut bytes = "aé".as_bytes()[..2].to_vec();
        assert_eq!(take_text(&mut bytes), "a");
        bytes.extend(&"é".as_bytes()[1..]);
        assert_eq!(take_text(&mut bytes), "é");
        bytes.extend(b"\xff!");
        assert_eq!(take_text(&mut bytes), "\u{fffd}!");
        assert!(bytes.is_empty());
    }
}
