//! What a run prints, while it goes on.

use std::pin::Pin;
use std::time::Duration;

use axum::extract::FromRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, Stream, StreamExt as _};
use quorun_engine::admission::Permit;
use quorun_engine::jobs::follow::{FollowUntil, JobEvent, StreamEvent};
use quorun_engine::jobs::{Details, Error, Jobs};
use quorun_engine::streams::cursor::StreamCursor;
use quorun_http::app::{App, Shutdown};
use quorun_http::v1::sessions::SessionClient;
use quorun_model::{JobState, Verdict};
use quorun_sandbox::Stream as Std;
use quorun_sessions::{Run, Sessions};

use super::state;
use crate::losses;

/// Meaning of [`Event::Gone`], in the words that clients know.
pub const GONE: &str = "the sandbox was killed or reached its end of life, or it was paused";
/// Maximum size of an event with the output of a run that has ended, in bytes.
const PIECE: usize = 256 << 10;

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

/// Kind of a run. Code ends with its client, and a command goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Code,
    Command,
}

/// Event of a run.
pub enum Event {
    Output(Std, Bytes),
    /// Nothing was printed for a while.
    Quiet,
    Ended(Box<Details>),
    /// The run goes on, but cannot be followed here.
    Lost(String),
    /// The run has ended with its sandbox.
    Gone,
}

/// A run that a client follows.
///
/// If its node dies, another one may repeat the run. Clients cannot take output back, so of the output of
/// the new attempt they get what is behind the output that they have, after a note on stderr.
pub struct Followed {
    runs: Runs,
    client: SessionClient,
    run: Run,
    events: Pin<Box<dyn Stream<Item = Result<StreamEvent, Error>> + Send>>,
    /// Number of bytes that the client has of each stream.
    sent: [u64; 2],
    kind: Kind,
    /// Last attempt that was seen to run.
    attempt: Option<u32>,
    /// The result, until the client has all of its output.
    ended: Option<Box<Details>>,
    /// Lines for stderr that precede the output.
    warnings: String,
    closing: BoxFuture<'static, ()>,
    over: bool,
    _waits: Permit,
}

impl Followed {
    pub fn new(runs: &Runs, client: SessionClient, run: Run, kind: Kind, waits: Permit) -> Self {
        let runs = runs.clone();
        let cursor = StreamCursor::from_id(None);
        let events = runs.jobs.follow(run.job, cursor, FollowUntil::End);
        let closing = runs.clone();
        Self {
            events: Box::pin(events),
            runs,
            client,
            run,
            sent: [0; 2],
            kind,
            attempt: None,
            ended: None,
            warnings: String::new(),
            closing: async move { closing.shutdown.grace_over().await }.boxed(),
            over: false,
            _waits: waits,
        }
    }

    /// Lets the output begin with the warnings of a sandbox.
    pub async fn with_warnings(mut self, found: &state::Found) -> Self {
        let warnings = found.take_warnings(&self.client).await;
        self.warnings.extend(warnings.iter().map(|text| note(text)));
        self
    }

    /// Returns the next event, or [`Event::Quiet`] after `quiet`. Only that and output are followed by others.
    pub async fn next(&mut self, quiet: Duration) -> Event {
        if !self.warnings.is_empty() {
            return Event::Output(Std::Stderr, std::mem::take(&mut self.warnings).into());
        }

        let event = self.next_of_job(quiet).await;
        let was_stopped = match &event {
            Event::Ended(details) => details
                .job
                .outcome
                .iter()
                .any(|outcome| outcome.verdict == Verdict::Cancelled),
            event => matches!(event, Event::Lost(_)),
        };
        if was_stopped
            && let Ok(found) = state::find(&self.client, &self.run.id.session.to_string()).await
            && !found
                .as_ref()
                .is_some_and(|found| found.is_running(&self.client))
        {
            return Event::Gone;
        }
        event
    }

    /// Returns output that exceeds that of the job and that the client lacks, or else the end.
    fn rest(&mut self, details: Box<Details>) -> Event {
        for (stream, whole) in [
            (Std::Stdout, details.output.stdout.clone()),
            (Std::Stderr, details.output.stderr.clone()),
        ] {
            let sent = &mut self.sent[stream as usize];
            let end = usize::try_from(*sent).map_or(0, |sent| whole.len().min(sent + PIECE));
            if let Some(data) = unseen(sent, 0, whole.slice(..end)) {
                self.ended = Some(details);
                return Event::Output(stream, data);
            }
        }
        Event::Ended(details)
    }

    /// Returns a note if an attempt replaces one that has left traces.
    fn repeated(&mut self, attempt: u32) -> Option<Event> {
        self.attempt
            .replace(attempt)
            .filter(|before| *before != attempt)?;
        let text = format!(
            "the run is repeated from its start, with the files that were saved last; \
             the output above is from the failed attempt, and job {} has that of the new one",
            self.run.job
        );
        (self.kind == Kind::Command || self.sent != [0; 2])
            .then(|| Event::Output(Std::Stderr, note(&text).into()))
    }

    async fn next_of_job(&mut self, quiet: Duration) -> Event {
        if let Some(details) = self.ended.take() {
            return self.rest(details);
        }
        loop {
            let event = tokio::select! {
                event = tokio::time::timeout(quiet, self.events.next()) => event,
                () = &mut self.closing => {
                    self.over = true;
                    return Event::Lost(format!("this node ends; job {} goes on", self.run.job));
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
                    return Event::Lost(format!("job {} was lost sight of", self.run.job));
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
                    awaited: Some(resource),
                    ..
                } => {
                    let text = note(&format!("the run waits for {resource}"));
                    return Event::Output(Std::Stderr, text.into());
                }
                JobEvent::State { state, attempt, .. } if state != JobState::Queued => {
                    if let Some(note) = self.repeated(attempt) {
                        return note;
                    }
                }
                JobEvent::Finished(mut details) => {
                    self.over = true;
                    return match losses::restore_output(&self.runs.sessions, &mut details).await {
                        Ok(()) => self.rest(details),
                        Err(error) => Event::Lost(error.to_string()),
                    };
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
        if self.over || self.kind == Kind::Command {
            return;
        }
        let (runs, job) = (self.runs.clone(), self.run.job);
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
