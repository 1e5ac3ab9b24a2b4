//! Renewal of the sessions that are in use.
//!
//! Requests only leave a note on their node. That node turns the notes about a session into one change
//! without new settings for each [`interval_ms`], and into one more after the last request. The ledger
//! then has a time of use that is no earlier than that request. Expiry and the keeper of the container
//! both go by it, whichever nodes lead and host the session.
//!
//! A use passes along links with its own time, so it ends in a cycle of them.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use quorun_engine::jobs::session_use::OpenUse;
use quorun_ledger::session::Session;
use quorun_model::Job;
use tracing::debug;
use uuid::Uuid;

use super::Sessions;
use crate::error::Error;

/// Interval at which the notes are examined, while there are any.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// Longest time between two renewals of a session in use, in milliseconds.
const MAX_INTERVAL_MS: u64 = 600_000;
/// Longest time for which a note is not compared with the session's settings, in milliseconds. It is
/// shorter than any retention.
const RECHECK_MS: u64 = 10_000;
/// Number of renewals that are proposed at once.
const AT_ONCE: usize = 64;

/// Returns the time between two renewals of a session in use, in milliseconds.
fn interval_ms(session: &Session) -> u64 {
    let settings = &session.settings;
    let mut interval_ms = MAX_INTERVAL_MS.min(settings.retention_ms / 10);
    if session.live.is_some() && settings.idle_s > 0 {
        interval_ms = interval_ms.min(u64::from(settings.idle_s) * 1000 / 4);
    }
    interval_ms
}

/// Returns the steady time of the last use of a session that the ledger has, in milliseconds.
fn recorded_use_ms(session: &Session, last_run: &Job) -> u64 {
    match last_run.expires_ms() {
        // Without a container, only the expiry of its last run matters.
        Some(expires_ms) if session.live.is_none() => {
            expires_ms.saturating_sub(session.settings.retention_ms)
        }
        _ => session.used_ms,
    }
}

impl Sessions {
    /// Counts a session as used until the returned value is dropped.
    #[must_use]
    pub fn keep_in_use(&self, session: &Session) -> OpenUse {
        self.node.jobs.session_uses().open(session.id)
    }

    /// Renews the sessions that are used through this node. Never returns.
    pub fn renew_used(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let uses = self.node.jobs.session_uses();
            loop {
                if uses.is_empty() {
                    uses.added().await;
                }
                let service = &self;
                let renew = |(id, last_ms)| async move {
                    if let Err(error) = service.renew(id, last_ms).await {
                        debug!(session = %id, %error, "a session was not renewed yet");
                    }
                };
                let due = futures::stream::iter(uses.due());
                due.for_each_concurrent(AT_ONCE, renew).await;
                tokio::time::sleep(CHECK_EVERY).await;
            }
        })
    }

    async fn with_last_run(&self, id: Uuid) -> Result<Option<(Session, Job)>, Error> {
        self.read(move |view| match view.session(id)? {
            Some(session) => Ok(view.job(session.last_job)?.map(|last| (session, last))),
            None => Ok(None),
        })
        .await
    }

    /// Notes a session's use at the steady time `last_ms` for the sessions to which it links.
    async fn pass_on_use(&self, session: &Session, last_ms: u64) -> Result<(), Error> {
        for id in session.settings.links.values() {
            if let Some((linked, last)) = self.with_last_run(*id).await?
                && recorded_use_ms(&linked, &last) < last_ms
            {
                self.node.jobs.session_uses().note_at(*id, last_ms);
            }
        }
        Ok(())
    }

    /// Records that a session was used at the steady time `last_ms`, unless that can wait.
    async fn renew(&self, id: Uuid, last_ms: u64) -> Result<(), Error> {
        let uses = self.node.jobs.session_uses();
        let now_ms = self.steady_ms();
        let found = self.with_last_run(id);
        // A session with an end of its own follows only that once it has stopped.
        let found = found.await?.filter(|(Session { settings, .. }, _)| {
            settings
                .until_ms
                .is_none_or(|end_ms| now_ms < end_ms && !settings.paused)
        });
        let Some((session, last)) = found else {
            uses.settle(id, last_ms, now_ms + RECHECK_MS);
            return Ok(());
        };

        self.pass_on_use(&session, last_ms).await?;
        let recorded_ms = recorded_use_ms(&session, &last);
        let interval_ms = interval_ms(&session);
        let due_ms = recorded_ms + interval_ms;
        if last_ms <= recorded_ms || now_ms < due_ms {
            uses.settle(id, recorded_ms, due_ms.min(now_ms + RECHECK_MS));
        } else if self.change_record(&session).await? {
            uses.settle(id, last_ms, now_ms + interval_ms.min(RECHECK_MS));
        }
        Ok(())
    }
}
