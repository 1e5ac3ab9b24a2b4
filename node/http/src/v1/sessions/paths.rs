//! Calls about one path of a session, which `files` and `root` share.

use std::io::ErrorKind;
use std::path::{Component, Path};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use quorun_api::session::{FILE_BYTES, PathEntries, PathEntry, PathType};
use quorun_engine::admission::{Permit, Resource};
use quorun_engine::jobs::session_use::OpenUse;
use quorun_ledger::session::Session;
use quorun_model::Content;
use quorun_model::action::{FileAction, FileCall};
use quorun_sessions::{Error, FileInfo, Place, RunPlan};

use super::client::STREAM_MEMORY;
use super::{SessionClient, content};
use crate::app::App;
use crate::error::ApiError;
use crate::render::json::Json;
use crate::render::values;
use crate::request::body;
use crate::request::idempotency::idempotency;
use crate::request::query::{Parameters, RawQuery};

/// Value of `type` for a directory as a tar archive.
const ARCHIVE: &str = "archive";

/// Directory below which the path of a route is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Base {
    Home,
    Root,
}

/// A call about a path.
pub(super) struct PathCall {
    client: SessionClient,
    session: Session,
    base: Base,
    path: String,
    account: Option<String>,
    parameters: Parameters,
    _waits: Permit,
    _session_use: OpenUse,
}

impl PathCall {
    pub(super) async fn new(
        client: SessionClient,
        base: Base,
        (id, path): (String, String),
        query: RawQuery,
    ) -> Result<Self, ApiError> {
        let parameters = Parameters::new(query)?;
        let waits = client.requester.waiting_slot()?;
        let session = client.session(&id).await?;
        Ok(Self {
            _waits: waits,
            _session_use: client.sessions.keep_in_use(&session),
            session,
            path: match base {
                Base::Home => path,
                Base::Root => format!("/{}", path.trim_start_matches('/')),
            },
            account: parameters.one("user")?.map(str::to_owned),
            client,
            base,
            parameters,
        })
    }

    fn place(&self) -> Place<'_> {
        Place {
            user: &self.client.user,
            session: &self.session,
            account: self.account.as_deref(),
            path: &self.path,
        }
    }

    /// Returns whether the call is one of `files` without a user. Its clients know only the errors
    /// `unknown-session-file` for reading and `invalid-request` for writing.
    fn is_plain(&self) -> bool {
        self.base == Base::Home && self.account.is_none()
    }

    fn leaves_base(&self) -> bool {
        self.base == Base::Home
            && Path::new(&self.path)
                .components()
                .any(|part| matches!(part, Component::ParentDir | Component::RootDir))
    }

    /// Answers with the content of the file, or with descriptions if there is a depth.
    pub(super) async fn get(self, default_depth: Option<u32>) -> Result<Response, ApiError> {
        if self.leaves_base() {
            return Err(Error::UnknownFile(self.path).into());
        }
        if self.parameters.one("type")? == Some(ARCHIVE) {
            return self.archive().await;
        }
        let depth = self.parameters.one("depth")?.map(|text| {
            text.parse()
                .map_err(|_| ApiError::no_such("depth", text, "a number of levels"))
        });
        let sessions = &self.client.sessions;
        let found = match depth.transpose()?.or(default_depth) {
            None => return Ok(self.content().await?),
            Some(0) => vec![sessions.stat(self.place()).await?],
            Some(depth) => sessions.list_directory(self.place(), depth).await?,
        };
        let entries = found.into_iter().map(render).collect();
        Ok(Json(PathEntries { entries }).into_response())
    }

    async fn archive(&self) -> Result<Response, ApiError> {
        if self.parameters.one("depth")?.is_some() {
            let text = "`depth` and `type=archive` cannot be combined";
            return Err(ApiError::invalid("depth", text));
        }
        let requester = &self.client.requester;
        let memory = requester.acquire(Resource::BodyBytes, STREAM_MEMORY)?;
        let (size, pieces) = self.client.sessions.open_directory(self.place()).await?;
        let size = [(FILE_BYTES, size)];
        Ok((size, content::of_archive(pieces, memory)).into_response())
    }

    async fn content(&self) -> Result<Response, Error> {
        let SessionClient { sessions, user, .. } = &self.client;
        match sessions.open_file(self.place()).await {
            Ok((file, content)) => content::of_file(&self.client, file.size, content).await,
            // Each file in the list of `files` can be read, whatever its permissions, and without a container.
            Err(
                refusal @ (Error::Parked
                | Error::Path {
                    kind: ErrorKind::PermissionDenied,
                    ..
                }),
            ) if self.is_plain() => {
                let id = self.session.id.to_string();
                let (archive, file) = match sessions.file(&user.principal, &id, &self.path).await {
                    // The image may have it.
                    Err(Error::UnknownFile(_)) if matches!(refusal, Error::Parked) => {
                        return Err(refusal);
                    }
                    found => found?,
                };
                Ok(content::response(
                    Some(file.size),
                    archive.stream(file),
                    Vec::new(),
                ))
            }
            Err(Error::Path { .. }) if self.is_plain() => {
                Err(Error::UnknownFile(self.path.clone()))
            }
            Err(error) => Err(error),
        }
    }

    /// Writes a file, makes a directory or a link, or unpacks an archive.
    pub(super) async fn put(
        self,
        app: &App,
        headers: &HeaderMap,
        mut body: Body,
    ) -> Result<StatusCode, ApiError> {
        let checked = creation(&self.parameters).and_then(|action| {
            self.check_changeable(&action)?;
            Ok(action)
        });
        let action = match checked {
            Ok(action) => action,
            Err(error) => return Err(body::reject(error, headers, body).await),
        };
        if matches!(action, FileAction::Write { .. } | FileAction::Unpack) {
            let retention = match action {
                FileAction::Unpack => Some(content::ARCHIVE_RETENTION),
                _ => None,
            };
            let content = content::receive(app, &self.client, headers, body, retention).await?;
            return self.change(headers, action, content).await;
        }
        if body::next_piece(&mut body)
            .await?
            .is_some_and(|piece| !piece.is_empty())
        {
            let error = ApiError::invalid("body", "body: a directory or a link has no content");
            return Err(body::reject(error, headers, body).await);
        }
        self.change(headers, action, Content::default()).await
    }

    pub(super) async fn remove(self, headers: &HeaderMap) -> Result<StatusCode, ApiError> {
        self.check_changeable(&FileAction::Remove)?;
        self.change(headers, FileAction::Remove, Content::default())
            .await
    }

    fn check_changeable(&self, action: &FileAction) -> Result<(), ApiError> {
        // An archive can go into any directory, such as the root.
        let lacks_name =
            Path::new(&self.path).file_name().is_none() && *action != FileAction::Unpack;
        let should = if self.leaves_base() {
            "a path inside the home directory; use /v1/sessions/{id}/root/{path} for other paths"
        } else if lacks_name || self.path.contains('\0') {
            "a path that ends with a name and has no null byte"
        } else {
            return Ok(());
        };
        Err(ApiError::no_such("path", &self.path, should))
    }

    async fn change(
        &self,
        headers: &HeaderMap,
        action: FileAction,
        content: Content,
    ) -> Result<StatusCode, ApiError> {
        let SessionClient { sessions, user, .. } = &self.client;
        let action = match action {
            FileAction::Write { mode: None, .. } if self.is_plain() => FileAction::Replace,
            action => action,
        };
        let makes_directory = action == FileAction::MakeDirectory;
        let path = self.path.clone();
        let call = FileCall {
            content,
            ..FileCall::new(&path, action)
        };
        let plan = RunPlan {
            key: idempotency(headers, || serde_json::json!([call, self.account]))?,
            ..RunPlan::of_calls(vec![call], self.account.clone())
        };
        let (kind, reason) = match sessions
            .apply(user, &self.session.id.to_string(), plan)
            .await
        {
            Ok(_) => return Ok(StatusCode::NO_CONTENT),
            Err(Error::Path { kind, reason, .. }) => (kind, reason),
            Err(error) => return Err(error.into()),
        };
        if makes_directory
            && kind == ErrorKind::AlreadyExists
            && type_of(&sessions.stat(self.place()).await?) == PathType::Folder
        {
            Ok(StatusCode::NO_CONTENT)
        } else if self.is_plain() {
            Err(ApiError::invalid("path", reason))
        } else {
            Err(Error::Path { path, kind, reason }.into())
        }
    }
}

/// Returns the action that the parameters of a `PUT` ask for.
fn creation(parameters: &Parameters) -> Result<FileAction, ApiError> {
    let mode = parameters.one("mode")?.map(|text| {
        let mode = u32::from_str_radix(text, 8)
            .ok()
            .filter(|mode| *mode <= 0o7777);
        mode.ok_or_else(|| ApiError::no_such("mode", text, "up to four octal digits, such as 755"))
    });
    match (
        parameters.one("type")?,
        parameters.one("target")?,
        mode.transpose()?,
    ) {
        (None | Some("file"), None, mode) => Ok(FileAction::Write {
            mode,
            attributes: None,
        }),
        (Some("folder"), None, None) => Ok(FileAction::MakeDirectory),
        (Some(ARCHIVE), None, None) => Ok(FileAction::Unpack),
        (None | Some("link"), Some(target), None) if !target.is_empty() => {
            Ok(FileAction::Link(target.to_owned()))
        }
        (Some(other), ..) if !["file", "folder", "link", ARCHIVE].contains(&other) => Err(
            ApiError::no_such("type", other, "file, folder, link or archive"),
        ),
        (.., Some(_)) => Err(ApiError::invalid("mode", "mode applies only to a file")),
        _ => Err(ApiError::invalid(
            "target",
            "target: a link needs one, and other types have none",
        )),
    }
}

fn render(found: FileInfo) -> PathEntry {
    PathEntry {
        kind: type_of(&found),
        group: found.group,
        mode: format!("{:03o}", found.mode & 0o7777),
        modified_at: values::time(found.modified_ms),
        owner: found.owner,
        path: found.path,
        size: found.size,
        target: found.target,
    }
}

const fn type_of(found: &FileInfo) -> PathType {
    match found.mode & 0o170_000 {
        0o100_000 => PathType::File,
        0o040_000 => PathType::Folder,
        0o120_000 => PathType::Link,
        0o010_000 => PathType::Fifo,
        _ => PathType::Other,
    }
}

pub(super) fn example() -> PathEntries {
    let file = FileInfo {
        path: "/home/user/data.csv".to_owned(),
        mode: 0o100_644,
        size: 8,
        modified_ms: 1_767_225_600_000,
        owner: "user".to_owned(),
        group: "user".to_owned(),
        ..FileInfo::default()
    };
    PathEntries {
        entries: vec![render(file)],
    }
}
