//! Audit log: who has made which administrative call, and how it ended.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::Method;
use quorun_engine::admission::Client;
use quorun_engine::clock::now_ms;
use quorun_engine::tokens::MARK;
use quorun_ledger::token::{StoredToken, id_of};
use serde::Serialize;
use tracing::error;

use super::authorization::{self, Identified, NeededRole};
use crate::access::Caller;
use crate::access::tokens::Role;
use crate::app::Options;
use crate::render::values;

/// Maximum number of characters of a path in the log.
const MAX_PATH: usize = 512;

/// A line of the log. It is written when it is dropped, which also happens if the client leaves before
/// the answer.
#[derive(Serialize)]
struct Call<'a> {
    #[serde(skip)]
    file: &'a Path,
    #[serde(skip)]
    caller: Identified,
    #[serde(skip)]
    needs_admin: bool,
    time: String,
    node: u64,
    client: Option<String>,
    owner: Option<String>,
    token: Option<String>,
    method: String,
    path: String,
    status: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Subject>,
}

/// Extension of a response with the token that the call has created or revoked.
#[derive(Clone, Serialize)]
pub(crate) struct Subject {
    id: String,
    name: String,
    role: Role,
}

impl Subject {
    pub(crate) fn of(token: &StoredToken) -> Self {
        Self {
            id: id_of(token.key.hash),
            name: token.grant.name.clone(),
            role: token.grant.role,
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        match self.caller.0.get() {
            None => return,
            Some(Caller::Anybody) => {}
            Some(Caller::Bearer(token)) => {
                if token.temporary.is_some() || !self.needs_admin && token.grant.role != Role::Admin
                {
                    return;
                }
                self.owner = Some(token.grant.name.clone());
                self.token = Some(token.id());
            }
        }

        let line = serde_json::to_string(self).unwrap_or_default();
        // Opening it each time lets the file be rotated.
        if let Err(error) =
            open(self.file).and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
        {
            error!(%error, line, "the audit log cannot be written");
        }
    }
}

/// Opens the audit log, and creates it if necessary.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn open(file: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(file)
}

/// Middleware that records calls that need an admin, and those by which an admin can change what belongs to
/// others. Calls without a valid permanent token are left out, so that strangers cannot fill the disk.
pub async fn record(
    State(options): State<Arc<Options>>,
    mut request: Request,
    next: Next,
) -> Response {
    let mut call = describe(&options, &request);
    if let Some(call) = &call {
        request.extensions_mut().insert(call.caller.clone());
    }
    let response = next.run(request).await;
    if let Some(call) = &mut call {
        call.status = Some(response.status().as_u16());
        call.subject = response.extensions().get().cloned();
    }
    response
}

fn describe<'a>(options: &'a Options, request: &Request) -> Option<Call<'a>> {
    let (method, route) = (
        request.method(),
        request.extensions().get::<MatchedPath>()?.as_str(),
    );
    let needed = request.extensions().get().map(|NeededRole(role)| *role);
    let is_admins = needed.or_else(|| authorization::role(method, route)) == Some(Role::Admin);
    let reaches_others = method == Method::DELETE
        || method == Method::POST
            && (route == "/v1/jobs/cancel" || route.starts_with("/v1/rejudgings"));
    if !is_admins && !reaches_others {
        return None;
    }
    let client = request.extensions().get::<ConnectInfo<Client>>();
    // Clients of other APIs may have their token in the query.
    let path = request
        .uri()
        .path_and_query()
        .filter(|_| route.starts_with("/v1/"));
    let mut path = path.map_or(request.uri().path(), |path| path.as_str());
    // A client may have sent a secret in place of an id.
    if route.starts_with("/v1/tokens") && path.contains(MARK) {
        path = route;
    }
    Some(Call {
        file: options.audit_log.as_deref()?,
        time: values::time(now_ms()),
        node: options.id,
        client: client.map(|client| client.0.to_string()),
        owner: None,
        token: None,
        caller: Identified::default(),
        needs_admin: is_admins,
        subject: None,
        method: method.to_string(),
        path: path.chars().take(MAX_PATH).collect(),
        status: None,
    })
}
