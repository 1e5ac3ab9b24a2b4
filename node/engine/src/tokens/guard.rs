//! The guard that keeps a node without tokens from opening a cluster that has had them.
//!
//! The ledger decides, so the guard also holds for a node with an empty or restored data directory:
//!
//! - A node does not start if the cluster [has had tokens](View::has_had_tokens).
//! - A node that runs already serves its clients until the cluster [has owners](View::has_owners). So
//!   tokens can be introduced node by node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorun_consensus::{Handle, ProposeError};
use quorun_ledger::{Command, View};
use quorun_model::RULES_SAFE_DEFAULTS;
use tokio::time::{Instant, sleep};
use tracing::error;

use crate::ledger::{self, ReadFailed};

/// Pause before the cluster is asked again.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Time for which [`OpeningGuard::had_no_tokens_lately`] relies on a read of the ledger.
const LATELY: Duration = Duration::from_millis(250);

/// Guard of a node that has neither `--tokens` nor `--open`. Cheap to clone.
#[derive(Clone)]
pub struct OpeningGuard {
    consensus: Handle,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    /// Set once an up-to-date ledger has shown no trace of tokens.
    may_start: AtomicBool,
    /// Set for good once the node refuses its clients.
    is_closed: AtomicBool,
    /// Start of the last read that has shown that no node has tokens.
    without_tokens: Mutex<Option<Instant>>,
}

impl OpeningGuard {
    /// Creates the guard of a node that is starting.
    #[must_use]
    pub fn new(consensus: Handle) -> Self {
        Self {
            consensus,
            state: Arc::default(),
        }
    }

    /// Returns whether the node has passed the check of its start.
    #[must_use]
    pub fn may_start(&self) -> bool {
        self.state.may_start.load(Ordering::Relaxed)
    }

    /// Returns whether the node must refuse its clients, by its own copy of the ledger.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub async fn is_closed(&self) -> Result<bool, ReadFailed> {
        if self.state.is_closed.load(Ordering::Relaxed) {
            return Ok(true);
        }
        if !self.may_start() {
            return ledger::read_few(&self.consensus, View::has_had_tokens).await;
        }

        // Every request asks. Under these rules, one record tells whether any node has tokens.
        let are_files_noted = self.consensus.rules() >= RULES_SAFE_DEFAULTS;
        let began = Instant::now();
        let has_owners = ledger::read_few(&self.consensus, move |view| {
            if are_files_noted && view.token_totals()?.changes == 0 {
                return Ok(None);
            }
            view.has_owners().map(Some)
        });
        let has_owners = has_owners.await?;
        *self.without_tokens() = has_owners.is_none().then_some(began);
        let has_owners = has_owners.unwrap_or(false);
        if has_owners && !self.state.is_closed.swap(true, Ordering::Relaxed) {
            error!(
                "the cluster now has owners, so this node refuses its clients; restart it with --tokens FILE"
            );
        }
        Ok(has_owners)
    }

    /// Returns whether no node had tokens a moment ago. It reads nothing.
    #[must_use]
    pub fn had_no_tokens_lately(&self) -> bool {
        let is_recent = |began: Instant| began.elapsed() < LATELY;
        !self.state.is_closed.load(Ordering::Relaxed)
            && self.without_tokens().is_some_and(is_recent)
    }

    fn without_tokens(&self) -> MutexGuard<'_, Option<Instant>> {
        let began = self.state.without_tokens.lock();
        began.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns if the node must not start. Otherwise it never returns.
    pub async fn refusal(&self) {
        // The local copy comes first, because the cluster may have no leader.
        let mut is_current = false;
        loop {
            match self.is_closed().await {
                Ok(true) => return,
                Ok(false) if is_current => break,
                Ok(false) => {}
                Err(_) => sleep(RETRY_AFTER).await,
            }
            is_current = ledger::catch_up(&self.consensus).await.is_ok();
            if !is_current {
                sleep(RETRY_AFTER).await;
            }
        }

        self.state.may_start.store(true, Ordering::Relaxed);
        std::future::pending::<()>().await;
    }
}

/// Returns when the ledger shows that the cluster has tokens. Beside older nodes, that takes until they
/// are upgraded.
pub async fn note_token_file(consensus: Handle) {
    loop {
        let totals = ledger::read_few(&consensus, View::token_totals).await;
        if totals.is_ok_and(|totals| totals.changes > 0) {
            return;
        }
        match ledger::propose(&consensus, Command::NoteTokenFile).await {
            Ok(_) | Err(ProposeError::Stopped) => return,
            Err(_) => sleep(RETRY_AFTER).await,
        }
    }
}
