//! Files of a sandbox.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::IntoResponse;
use http::{HeaderMap, StatusCode, header};
use quorun_engine::files::Files;
use quorun_engine::sessions::{Entry, Step};
use quorun_engine::submission::{Data, DraftFile};
use quorun_http::v1::sessions::files::send;
use quorun_ledger::FileHash;
use serde::Deserialize;
use serde_json::{Value, json};

use super::output::Runs;
use super::{Answer, Failure, connect, gzip, inside, watch};
use crate::home::{HOME, local};
use quorun_http::error::quoted;
use quorun_http::render::json::Json;
use quorun_http::render::values;
use quorun_http::request::body;
use quorun_http::v1::files::{Uploads, receive};
use quorun_http::v1::sessions::SessionClient;

/// Returns the folder in which a run begins. Those of the image are found there, too.
pub fn cwd(path: Option<&str>) -> Option<String> {
    let path = path?;
    let own = local(path).unwrap_or_else(|| path.to_owned());
    Some(own).filter(|own| !own.is_empty())
}

/// Returns the path of a file that is to be changed.
fn own(path: &str) -> Result<String, Failure> {
    let own = local(path).filter(|own| !own.is_empty());
    own.ok_or_else(|| {
        let text = format!(
            "{} cannot be changed: only files below {HOME} are kept",
            quoted(path)
        );
        Failure::new(StatusCode::BAD_REQUEST, text)
    })
}

fn missing(path: &str) -> Failure {
    let text = format!(
        "there is no file {} among those that are saved, below {HOME}",
        quoted(path)
    );
    Failure::new(StatusCode::NOT_FOUND, text)
}

#[derive(Deserialize)]
pub struct Named {
    path: Option<String>,
}

pub async fn read(
    client: SessionClient,
    Query(Named { path }): Query<Named>,
    headers: HeaderMap,
) -> Answer {
    let found = inside(&client, &headers).await?;
    let path = path.unwrap_or_default();
    let own = local(&path).ok_or_else(|| missing(&path))?;
    Ok(send(&client, &found.id(), &own).await?)
}

pub async fn write(
    State(uploads): State<Uploads>,
    State(stored): State<Files>,
    client: SessionClient,
    Query(Named { path }): Query<Named>,
    mut headers: HeaderMap,
    body: Body,
) -> Answer {
    let found = inside(&client, &headers).await?;
    if headers
        .keys()
        .any(|name| name.as_str().starts_with("x-metadata-"))
    {
        let text = "files cannot have metadata; write the file without it";
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    let mut files = BTreeMap::new();
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if let Ok(boundary) = multer::parse_boundary(kind) {
        let wrong = |error: multer::Error| {
            let text = format!("the form cannot be read: {error}");
            Failure::new(StatusCode::BAD_REQUEST, text)
        };
        let mut form = multer::Multipart::new(body.into_data_stream(), boundary);
        while let Some(part) = form.next_field().await.map_err(wrong)? {
            if part.name() != Some("file") {
                continue;
            }
            let name = path.as_deref().or(part.file_name()).unwrap_or_default();
            let name = own(name)?;
            let content = Body::from_stream(part);
            files.insert(
                name,
                store(&uploads, &stored, &client, &HeaderMap::new(), content).await?,
            );
        }
    } else {
        let name = own(&path.unwrap_or_default())?;
        // The reader of forms would keep in memory whatever a decoder yields.
        let body = gzip::decoded(&mut headers, body);
        files.insert(
            name,
            store(&uploads, &stored, &client, &headers, body).await?,
        );
    }
    let stored = files
        .iter()
        .map(|(name, hash)| DraftFile::new(name, Data::Stored(*hash)));
    let step = Step {
        files: stored.collect(),
        ..Step::default()
    };
    client
        .sessions
        .apply(&client.user, &found.id(), step)
        .await?;
    let written = files.keys().map(
        |name| json!({ "name": last(name), "path": format!("{HOME}/{name}"), "type": "file" }),
    );
    Ok(Json(written.collect::<Vec<_>>()).into_response())
}

/// Stores a file, which may be too large for the memory.
async fn store(
    uploads: &Uploads,
    stored: &Files,
    client: &SessionClient,
    headers: &HeaderMap,
    mut body: Body,
) -> Result<FileHash, Failure> {
    let owner = client.user.principal.owner_name();
    let (hash, size) =
        receive(uploads, client.user.client, owner, None, headers, &mut body).await?;
    stored.add(owner, hash, size).await?;
    Ok(hash)
}

/// Returns the last part of a path.
fn last(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Request of any call of the service.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Request {
    pub path: String,
    depth: usize,
    source: String,
    destination: String,
    pub recursive: bool,
    pub include_entry: bool,
    pub watcher_id: String,
}

/// Answers a call of the service `filesystem.Filesystem`.
pub async fn call(
    State(runs): State<Runs>,
    client: SessionClient,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    if call == "WatchDir" {
        let limit = client.requester.largest_body();
        let request = connect::read(&body::whole(&headers, body, limit).await?)?;
        let found = inside(&client, &headers).await?;
        return watch::stream(
            runs,
            client,
            &found,
            &request,
            connect::timeout_ms(&headers),
        )
        .await;
    }
    let request: Request = client.read(&headers, body).await?;
    let found = inside(&client, &headers).await?;
    let id = found.id();
    let path = &request.path;
    let answer = match call.as_str() {
        "ListDir" => {
            let mut files = list(&client, &id).await?;
            let folder = folder(&files, path)?;
            files.sort_by(Entry::walk_order);
            let depth = request.depth.max(1);
            let inside = files
                .iter()
                .filter(|file| is_below(&file.path, &folder, depth));
            json!({ "entries": inside.map(render).collect::<Vec<_>>() })
        }
        "Stat" => {
            let files = list(&client, &id).await?;
            let own = local(path).ok_or_else(|| missing(path))?;
            json!({ "entry": render(find(&files, &own, path)?) })
        }
        "MakeDir" => {
            let own = own(path)?;
            if find(&list(&client, &id).await?, &own, path).is_ok() {
                let text = format!("{} exists already", quoted(path));
                return Err(Failure::new(StatusCode::CONFLICT, text));
            }
            run(&client, &id, &["mkdir", "-p", "--", &own]).await?;
            json!({ "entry": render(find(&list(&client, &id).await?, &own, path)?) })
        }
        "Move" => {
            let (from, to) = (own(&request.source)?, own(&request.destination)?);
            find(&list(&client, &id).await?, &from, &request.source)?;
            if let Some((parent, _)) = to.rsplit_once('/') {
                run(&client, &id, &["mkdir", "-p", "--", parent]).await?;
            }
            run(&client, &id, &["mv", "-T", "--", &from, &to]).await?;
            let files = list(&client, &id).await?;
            json!({ "entry": render(find(&files, &to, &request.destination)?) })
        }
        "Remove" => {
            client
                .sessions
                .remove_file(&client.user, &id, own(path)?)
                .await?;
            json!({})
        }
        "CreateWatcher" => watch::create(&client, &found, &request).await?,
        "GetWatcherEvents" => watch::events(&client, &found, &request).await?,
        "RemoveWatcher" => watch::remove(&client, &found, &request).await?,
        call => {
            let text = format!("Quorun does not have the call {}", quoted(call));
            return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
        }
    };
    Ok(Json(answer).into_response())
}

/// Returns all files, beginning with the home folder.
async fn list(client: &SessionClient, id: &str) -> Result<Vec<Entry>, Failure> {
    let (_, files) = client.sessions.files(&client.user.principal, id).await?;
    Ok(with_home(files))
}

pub fn with_home(files: Vec<Entry>) -> Vec<Entry> {
    [Entry::home()].into_iter().chain(files).collect()
}

/// Returns the path of a folder below the home folder.
pub fn folder(files: &[Entry], path: &str) -> Result<String, Failure> {
    let folder = local(path).ok_or_else(|| missing(path))?;
    if !find(files, &folder, path)?.is_folder() {
        let text = format!("{} is not a folder", quoted(path));
        return Err(Failure::new(StatusCode::BAD_REQUEST, text));
    }
    Ok(folder)
}

fn find<'a>(files: &'a [Entry], own: &str, path: &str) -> Result<&'a Entry, Failure> {
    let found = files.iter().find(|file| file.path == own);
    found.ok_or_else(|| missing(path))
}

/// Returns whether a path leads to something in a folder, at most `depth` levels below it.
pub fn is_below(path: &str, folder: &str, depth: usize) -> bool {
    let rest = if folder.is_empty() {
        Some(path)
    } else {
        path.strip_prefix(folder)
            .and_then(|rest| rest.strip_prefix('/'))
    };
    rest.is_some_and(|rest| !rest.is_empty() && rest.split('/').count() <= depth)
}

/// Returns a file as clients see it.
pub fn render(file: &Entry) -> Value {
    let (kind, letter) = match (file.is_link(), file.is_folder()) {
        (true, _) => ("FILE_TYPE_SYMLINK", 'L'),
        (_, true) => ("FILE_TYPE_DIRECTORY", 'd'),
        _ => ("FILE_TYPE_FILE", if file.is_fifo() { 'p' } else { '-' }),
    };
    let mode = file.mode & 0o777;
    let rights = "rwxrwxrwx".chars().enumerate();
    let rights = rights.map(|(bit, letter)| {
        if mode >> (8 - bit) & 1 == 1 {
            letter
        } else {
            '-'
        }
    });
    let permissions: String = [letter].into_iter().chain(rights).collect();
    let path = format!("{HOME}/{}", file.path);
    let path = path.trim_end_matches('/');
    json!({
        "name": last(path), "path": path, "type": kind, "size": file.size.to_string(),
        "mode": mode, "permissions": permissions,
        "owner": "user", "group": "user", "modifiedTime": values::time(file.mtime / 1_000_000),
    })
}

/// Runs a command that changes files.
async fn run(client: &SessionClient, id: &str, words: &[&str]) -> Result<(), Failure> {
    let command = shlex::try_join(words.iter().copied());
    let command =
        command.map_err(|_| Failure::new(StatusCode::BAD_REQUEST, "a path has a null byte"))?;
    let step = Step {
        command: Some(command),
        ..Step::default()
    };
    client.sessions.apply(&client.user, id, step).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_can_begin_outside_of_home() {
        assert_eq!(cwd(Some("/tmp")).as_deref(), Some("/tmp"));
        assert_eq!(cwd(Some(HOME)), None);
    }

    #[test]
    fn folders_are_listed_to_a_depth() {
        for (path, folder, depth, expected) in [
            ("a", "", 1, true),
            ("a/b", "", 1, false),
            ("a/b", "", 2, true),
            ("a/b", "a", 1, true),
            ("ab", "a", 1, false),
            ("a", "a", 1, false),
        ] {
            assert_eq!(
                is_below(path, folder, depth),
                expected,
                "{path} in {folder}"
            );
        }
    }
}
