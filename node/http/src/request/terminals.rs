//! The end of a session's terminal with its token.
//!
//! A shell waits for input for ever, and keeps its session live. A client whose token has ended cannot
//! close it any more, so the node does.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use quorun_engine::jobs::{Error, session_use};
use quorun_model::JobId;

use super::Requester;
use crate::access::authenticator::Denial;

/// Time limit of one wait for the end of a terminal.
const WAIT: Duration = Duration::from_hours(1);

impl Requester {
    /// Cancels the job of a session's terminal as soon as the client's token is no longer valid. That
    /// outlasts the request, but not this node's process.
    pub(crate) fn end_terminal_with_token(&self, job: JobId) {
        let Some(token) = self.caller.token() else {
            return;
        };
        let terminal = (job, token.hash, token.expires_ms);
        let requester = self.clone();
        // Watching a terminal is no use of its session.
        tokio::spawn(session_use::observe(true, async move {
            let app = &requester.app;
            let terminals = || {
                let terminals = app.authenticator.terminals.lock();
                terminals.unwrap_or_else(PoisonError::into_inner)
            };
            if !terminals().insert(terminal) {
                return;
            }

            let finished =
                async { while let Ok(None) = app.jobs.wait(job, Instant::now() + WAIT).await {} };
            tokio::select! {
                () = requester.cancel_after_token(job) => {}
                () = finished => {}
                () = app.closing.cancelled() => {}
            }
            terminals().remove(&terminal);
        }));
    }

    /// Waits for the end of the client's token, and then cancels a job until that succeeds.
    async fn cancel_after_token(&self, job: JobId) {
        loop {
            // A node without a leader does not know whether the token has ended.
            if self.token_ended().await != Denial::Unconfirmed
                && let Ok(_) | Err(Error::AlreadyFinished(_) | Error::NotFound(_)) =
                    self.app.jobs.cancel(job).await
            {
                return;
            }
        }
    }
}
