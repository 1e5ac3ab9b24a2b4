//! The sender of a request about a session.

use std::ops::Deref;

use axum::extract::FromRequestParts;
use http::request::Parts;

use crate::app::App;
use crate::error::ApiError;
use crate::request::Requester;

/// The sender of a request, with the node whose services its sessions use.
#[derive(Clone)]
pub struct Guest {
    /// The node.
    pub app: App,
    /// The sender.
    pub requester: Requester,
}

impl FromRequestParts<App> for Guest {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        Ok(Self {
            requester: Requester::from_request_parts(parts, app).await?,
            app: app.clone(),
        })
    }
}

impl Deref for Guest {
    type Target = Requester;

    fn deref(&self) -> &Requester {
        &self.requester
    }
}
