//! API tokens of the cluster: their changes, and this node's copy of them.
//!
//! Every request needs its token, and a worker node has no ledger. So each node keeps all tokens
//! in memory, as a [`Snapshot`], and confirms with the leader that this copy is current:
//!
//! - every [`REFRESH_EVERY`] while it has tokens, so that a revocation arrives;
//! - when a client presents a token that the copy lacks, so that a new token is valid everywhere.
//!
//! A copy counts for [`TRUSTED_FOR`] from the *start* of its last confirmation. It shows every change
//! that was committed before that start, so no node honours a token for longer after its revocation.

mod guard;
mod validation;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, ProposeError};
use quorun_ledger::token::{
    MAX_TOKENS, Rotation, StoredToken, TokenHash, TokenKey, TokenTotals, id_of,
};
use quorun_ledger::{Command, Rejection, Reply};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::jobs;
use crate::ledger::{self, Unavailable};

pub use guard::{OpeningGuard, note_token_file};
pub use validation::{MARK, check_description, check_end_user_limits, check_grant, check_name};

/// Interval at which a node looks for changes of the tokens.
const REFRESH_EVERY: Duration = Duration::from_secs(1);
/// Time for which a node that reaches no leader still honours the tokens that it knows.
pub const TRUSTED_FOR: Duration = Duration::from_secs(30);

/// Reasons why tokens cannot be changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster has no such token.
    #[error("no token has this id")]
    NotFound,
    /// The token has a successor already, which has this id.
    #[error("this token was already rotated; its successor is {0}")]
    Rotated(String),
    /// The cluster has the maximum number of tokens.
    #[error("the cluster has {MAX_TOKENS} valid tokens, which is the maximum")]
    TooMany,
    /// The change may or may not take effect.
    #[error(
        "the cluster has not confirmed the change; the list of tokens shows whether it was made"
    )]
    Unconfirmed,
    /// The cluster cannot be reached, or has older nodes.
    #[error(transparent)]
    Cluster(#[from] jobs::Error),
}

impl From<Unavailable> for Error {
    fn from(error: Unavailable) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::OlderNodes => jobs::Error::OlderNodes.into(),
            ProposeError::Unavailable => jobs::Error::NoLeader.into(),
            ProposeError::Stopped => jobs::Error::Stopped.into(),
            ProposeError::Unknown => Self::Unconfirmed,
        }
    }
}

/// The tokens of the cluster at one time.
#[derive(Default)]
pub struct Snapshot {
    totals: TokenTotals,
    /// Tokens by their hash, including those that have expired.
    pub tokens: HashMap<TokenHash, StoredToken>,
    /// Keys by the id of their token, which may be in the nodes' files.
    pub keys: HashMap<String, TokenKey>,
}

impl Snapshot {
    fn new(totals: TokenTotals, tokens: Vec<StoredToken>, mut keys: Vec<TokenKey>) -> Self {
        keys.extend(tokens.iter().map(|token| token.key.clone()));
        Self {
            totals,
            tokens: tokens
                .into_iter()
                .map(|token| (token.key.hash, token))
                .collect(),
            keys: keys.into_iter().map(|key| (id_of(key.hash), key)).collect(),
        }
    }

    /// Returns the token that a request with an idempotency key has created.
    #[must_use]
    pub fn created_by(&self, request: TokenHash) -> Option<&StoredToken> {
        self.tokens.values().find(|token| {
            token
                .origin
                .as_ref()
                .is_some_and(|origin| origin.request == request)
        })
    }

    /// Returns the token with this id.
    #[must_use]
    pub fn with_id(&self, id: &str) -> Option<&StoredToken> {
        self.tokens.get(&self.keys.get(id)?.hash)
    }
}

/// This node's copy of the tokens.
#[derive(Clone, Default)]
pub struct LocalCopy {
    /// The tokens.
    pub snapshot: Arc<Snapshot>,
    /// Start of the last confirmation.
    confirmed: Option<Instant>,
}

impl LocalCopy {
    /// Returns whether the copy is recent enough to admit a client.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.confirmed.is_some_and(|at| at.elapsed() < TRUSTED_FOR)
    }
}

/// The tokens in the ledger.
pub struct ClusterTokens {
    consensus: Handle,
    copy: watch::Sender<LocalCopy>,
    /// Lets one task at a time read all tokens.
    loading: Mutex<()>,
}

impl ClusterTokens {
    /// Creates the service of a node. It reads nothing until a client needs a token of the cluster.
    #[must_use]
    pub fn new(consensus: Handle) -> Self {
        Self {
            consensus,
            copy: watch::Sender::default(),
            loading: Mutex::default(),
        }
    }

    /// Returns the cluster's date, by which tokens expire, in Unix milliseconds.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.consensus.time_ms()
    }

    /// Returns this node's copy as it is.
    #[must_use]
    pub fn local(&self) -> LocalCopy {
        self.copy.borrow().clone()
    }

    /// Brings this node's copy up to date, and returns it.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn refresh(&self) -> BoxFuture<'_, Result<Arc<Snapshot>, Unavailable>> {
        Box::pin(async move {
            let began = Instant::now();
            ledger::catch_up(&self.consensus).await?;
            let totals = ledger::read_few(&self.consensus, |view| view.token_totals()).await?;

            // The totals are older than the records, so the next call notices a change in between.
            let _loading = self.loading.lock().await;
            let mut copy = self.local();
            if copy.snapshot.totals.changes < totals.changes {
                let read = ledger::read(&self.consensus, move |view| {
                    Ok(Snapshot::new(
                        totals,
                        view.tokens()?,
                        view.file_token_keys()?,
                    ))
                });
                copy.snapshot = Arc::new(read.await?);
            }

            copy.confirmed = copy.confirmed.max(Some(began));
            self.copy.send_replace(copy.clone());
            Ok(copy.snapshot)
        })
    }

    /// Keeps this node's copy up to date. Never returns.
    pub async fn follow(&self) {
        loop {
            sleep(REFRESH_EVERY).await;
            if !self.local().snapshot.tokens.is_empty()
                && let Err(error) = self.refresh().await
            {
                debug!(%error, "the tokens of the cluster were not confirmed");
            }
        }
    }

    /// Stores a token. If the cluster has too many, those that have expired make room. Returns it, or
    /// else the token that the same request has created before.
    ///
    /// # Errors
    /// Returns an error if there is no room, the old token of a rotation is gone or has a successor,
    /// or the cluster does not confirm.
    pub async fn create(
        &self,
        token: StoredToken,
        rotation: Option<Rotation>,
    ) -> Result<StoredToken, Error> {
        let deadline = Instant::now() + ledger::DEADLINE;
        let mut known = self.local().snapshot;
        while Instant::now() < deadline {
            let command = Command::CreateToken {
                token: Box::new(token.clone()),
                rotation,
                revoked: known.totals.revoked,
            };
            let Reply::Rejected(rejection) = self.consensus.propose(command, deadline).await?
            else {
                if rotation.is_some() {
                    self.show_change().await;
                }
                return Ok(token);
            };

            known = self.refresh().await?;
            if let Some(origin) = &token.origin
                && let Some(earlier) = known.created_by(origin.request)
            {
                return Ok(earlier.clone());
            }
            if let Some(rotation) = rotation {
                let old = known.tokens.get(&rotation.old).ok_or(Error::NotFound)?;
                if let Some(successor) = old.replaced_by {
                    return Err(Error::Rotated(id_of(successor)));
                }
            }
            if rejection == Rejection::TooManyTokens {
                self.remove_expired(&known).await?;
            }
        }
        Err(Error::Unconfirmed)
    }

    async fn remove_expired(&self, known: &Snapshot) -> Result<(), Error> {
        let now_ms = self.now_ms();
        let expired = known
            .tokens
            .values()
            .filter(|token| token.has_expired(now_ms));
        let expired = Vec::from_iter(expired.map(|token| token.key.hash));
        if expired.is_empty() && known.totals.tokens >= MAX_TOKENS {
            return Err(Error::TooMany);
        }
        self.revoke(expired).await
    }

    /// Removes tokens.
    ///
    /// # Errors
    /// Returns an error if the cluster does not confirm.
    pub async fn revoke(&self, tokens: Vec<TokenHash>) -> Result<(), Error> {
        ledger::propose(&self.consensus, Command::RevokeTokens { tokens }).await?;
        self.show_change().await;
        Ok(())
    }

    /// Returns whether the cluster has a key. If this node knows it, no other is asked.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub async fn has_key(&self, key: &TokenKey) -> Result<bool, Error> {
        let id = id_of(key.hash);
        let known = self.local().snapshot;
        // Below the limit, no key has made room for another.
        if known.totals.file_keys < MAX_TOKENS && known.keys.contains_key(&id) {
            return Ok(true);
        }
        Ok(self.refresh().await?.keys.contains_key(&id))
    }

    /// Stores the key of a token that is in the nodes' files.
    ///
    /// # Errors
    /// Returns an error if the cluster does not confirm.
    pub async fn register_key(&self, key: TokenKey) -> Result<(), Error> {
        ledger::propose(&self.consensus, Command::RegisterTokenKey { key }).await?;
        Ok(())
    }

    /// Lets a committed change take effect on this node before its client gets the response.
    async fn show_change(&self) {
        if let Err(error) = self.refresh().await {
            debug!(%error, "a change of the tokens reaches this node later");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn copy_is_trusted_for_the_documented_time() {
        let mut copy = LocalCopy::default();
        assert!(!copy.is_trusted());
        copy.confirmed = Some(Instant::now());
        sleep(TRUSTED_FOR - REFRESH_EVERY).await;
        assert!(copy.is_trusted());
        sleep(REFRESH_EVERY).await;
        assert!(!copy.is_trusted());

        let page = include_str!("../../../../docs/reference/authentication.md");
        assert!(page.contains(&format!("at most {} seconds", TRUSTED_FOR.as_secs())));
    }
}
