//! Lookup of the token that a client presents: in the file, in the cluster, or by its signature.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_engine::tokens::{ClusterTokens, TRUSTED_FOR};
use quorun_ledger::token::{TokenHash, id_of};
use quorun_model::JobId;

use super::file::TokenFile;
use super::rate::Rates;
use super::retry::RequestKey;
use super::secret::{self, Source};
use super::temporary::{Claims, Unverified};
use super::tokens::Token;

/// Interval at which the token of a request in progress is checked again.
const RECHECK_EVERY: Duration = Duration::from_secs(1);
/// Time for which a token that has rotated itself can repeat that request, in milliseconds.
const ROTATION_RETRY_MS: u64 = 600_000;
/// Minimum length of that request's idempotency key. The old secret may have leaked, so the key alone
/// protects the new one.
const MIN_ROTATION_KEY: usize = 32;

/// The job of a terminal, with the hash and the expiry of a token.
type TokenTerminal = (JobId, TokenHash, Option<u64>);

/// Reasons why a token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// There is no such token.
    Unknown,
    /// The token or its parent has expired.
    Expired,
    /// This node cannot tell whether the cluster has the token.
    Unconfirmed,
}

impl std::fmt::Display for Denial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unknown => f.write_str("invalid token; it may have been revoked or truncated"),
            Self::Expired => f.write_str("the token has expired"),
            Self::Unconfirmed => write!(
                f,
                "this node reaches no leader, and has not confirmed the token in the last {} s; try another node",
                TRUSTED_FOR.as_secs()
            ),
        }
    }
}

/// All tokens that a node accepts.
pub struct Authenticator {
    /// Tokens of this node's file. Without one, the node asks for no token.
    pub(crate) file: Option<TokenFile>,
    pub(crate) cluster: ClusterTokens,
    pub(crate) rates: Rates,
    /// Terminals that this node ends with their tokens.
    pub(crate) terminals: Mutex<HashSet<TokenTerminal>>,
}

impl Authenticator {
    /// Creates the authenticator of a node.
    #[must_use]
    pub fn new(file: Option<TokenFile>, consensus: Handle) -> Arc<Self> {
        Arc::new(Self {
            file,
            cluster: ClusterTokens::new(consensus),
            rates: Rates::default(),
            terminals: Mutex::default(),
        })
    }

    /// Follows the changes of the file and of the cluster's tokens.
    pub fn follow(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Some(file) = self.file.clone() {
                tokio::join!(file.follow(), self.cluster.follow());
            }
        })
    }

    /// Returns the token that a client has presented. One of the file never needs the cluster.
    pub(crate) async fn authenticate(&self, presented: &[u8]) -> Result<Arc<Token>, Denial> {
        if let Some(file) = &self.file
            && let Some(token) = file.now().find(presented)
        {
            return Ok(Arc::clone(token));
        }
        if secret::is_of_cluster(presented) {
            return self.confirmed(secret::hash_of(presented), None).await;
        }

        let temporary = Unverified::parse(presented).ok_or(Denial::Unknown)?;
        let mut known = self.cluster.local().snapshot;
        if !known.keys.contains_key(temporary.parent()) {
            known = self.cluster.refresh().await.or(Err(Denial::Unconfirmed))?;
        }
        let key = known.keys.get(temporary.parent()).ok_or(Denial::Unknown)?;
        let claims = temporary.verify(key).ok_or(Denial::Unknown)?;
        self.confirmed(key.hash, Some(&claims)).await
    }

    /// Returns the token that the presented one has just created with this idempotency key, if `path` is
    /// that of its own rotation. Without it, a lost response would lock the client out.
    pub(crate) async fn successor(
        &self,
        presented: &[u8],
        path: &str,
        idempotency_key: &[u8],
    ) -> Option<Arc<Token>> {
        let own_rotation = format!("/v1/tokens/{}/rotate", id_of(secret::hash_of(presented)));
        if path != own_rotation || idempotency_key.len() < MIN_ROTATION_KEY {
            return None;
        }
        let key = RequestKey::new(presented, idempotency_key);
        let known = self.cluster.local().snapshot;
        let created = known.created_by(key.hash())?;
        if self.cluster.now_ms() > created.created_ms + ROTATION_RETRY_MS {
            return None;
        }
        self.confirmed(created.key.hash, None).await.ok()
    }

    /// Waits until a token that was accepted is no longer valid, or has lost rights.
    pub(crate) async fn ended(&self, token: &Token) -> Denial {
        loop {
            tokio::time::sleep(RECHECK_EVERY).await;
            match self.local(token.hash, token.temporary.as_ref()) {
                Ok(now) if now.has_rights_of(token) => {}
                Ok(_) => return Denial::Unknown,
                Err(denial) => return denial,
            }
        }
    }

    /// Like [`local`](Self::local), but asks the cluster if this node's copy may be out of date.
    async fn confirmed(
        &self,
        hash: TokenHash,
        claims: Option<&Claims>,
    ) -> Result<Arc<Token>, Denial> {
        let mut found = self.local(hash, claims);
        if let Err(Denial::Unknown | Denial::Unconfirmed) = found {
            self.cluster.refresh().await.or(Err(Denial::Unconfirmed))?;
            found = self.local(hash, claims);
        }
        found.map(Arc::new)
    }

    /// Returns a token, or its temporary token with these claims, by what this node knows now.
    fn local(&self, hash: TokenHash, claims: Option<&Claims>) -> Result<Token, Denial> {
        let mut token = self.permanent(hash)?;
        if let Some(claims) = claims {
            token.grant = claims.narrow(token.grant);
            token.expires_ms = Some(claims.expires_ms.min(token.expires_ms.unwrap_or(u64::MAX)));
            token.temporary = Some(claims.clone());
        }
        if token
            .expires_ms
            .is_some_and(|expires_ms| expires_ms <= self.cluster.now_ms())
        {
            return Err(Denial::Expired);
        }
        Ok(token)
    }

    fn permanent(&self, hash: TokenHash) -> Result<Token, Denial> {
        if let Some(file) = &self.file
            && let Some(token) = file.now().get(hash)
        {
            return Ok(Token::clone(token));
        }

        let copy = self.cluster.local();
        let stored = copy.snapshot.tokens.get(&hash).ok_or(Denial::Unknown)?;
        if !copy.is_trusted() {
            return Err(Denial::Unconfirmed);
        }
        Ok(Token {
            hash,
            source: Source::Cluster,
            grant: stored.grant.clone(),
            expires_ms: stored.expires_ms,
            temporary: None,
        })
    }
}
