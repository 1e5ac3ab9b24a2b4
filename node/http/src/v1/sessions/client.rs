//! The sender of a request about a session.

use std::sync::{Arc, OnceLock};

use axum::body::Body;
use axum::extract::FromRequestParts;
use bytes::Bytes;
use http::HeaderMap;
use http::request::Parts;
use quorun_engine::admission::Permit;
use quorun_ledger::session::Session;
use quorun_sessions::{Sessions, User};
use serde::de::DeserializeOwned;

use crate::app::App;
use crate::error::ApiError;
use crate::request::{Requester, body, values};

/// Memory for the bytes that a container may send before the client has taken them.
pub(super) const STREAM_MEMORY: u64 = 512 << 10;

/// Extractor for the sender of a request, with the service that has its sessions.
#[derive(Clone)]
pub struct SessionClient {
    /// The cluster's sessions.
    pub sessions: Sessions,
    /// The sender, as the engine knows it.
    pub user: User,
    /// The sender, for the resources of its request.
    pub requester: Requester,
    /// Memory of the body. What was parsed from it lives as long as the handler.
    memory: Arc<OnceLock<Permit>>,
}

impl FromRequestParts<App> for SessionClient {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        let requester = Requester::from_request_parts(parts, app).await?;
        Ok(Self {
            sessions: app.sessions.clone(),
            user: User {
                principal: requester.principal(),
                client: requester.client,
            },
            requester,
            memory: Arc::default(),
        })
    }
}

impl SessionClient {
    /// Returns a session that the sender reaches. The read is linearizable.
    pub(super) async fn session(&self, id: &str) -> Result<Session, ApiError> {
        Ok(self.sessions.get(&self.user.principal, id).await?)
    }

    /// Reads a JSON body, which may be empty.
    pub async fn read<T: DeserializeOwned>(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<T, ApiError> {
        let (memory, bytes) = self
            .requester
            .read_json(headers, body, values::MOST)
            .await?;
        self.memory.get_or_init(|| memory);
        body::json(if bytes.is_empty() { b"{}" } else { &bytes })
    }

    /// Reads a body that has JSON behind `head` bytes, and returns it as it is.
    pub async fn read_bytes(
        &self,
        headers: &HeaderMap,
        body: Body,
        head: usize,
    ) -> Result<Bytes, ApiError> {
        let (memory, bytes) = self.requester.read_bytes(headers, body, head).await?;
        self.memory.get_or_init(|| memory);
        Ok(bytes)
    }
}
