//! The service `filesystem.Filesystem`.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use http::{HeaderMap, StatusCode};
use quorun_http::app::Shutdown;
use quorun_http::error::quoted;
use quorun_http::render::json::Json;
use quorun_http::v1::sessions::SessionClient;
use quorun_model::action::{FileAction, FileCall};
use serde::Deserialize;
use serde_json::json;

use super::account::Account;
use super::disk::Disk;
use super::state::Watcher;
use super::{Answer, Failure, connect, entry, inside, watch};
use crate::home::{HOME, absolute};

/// Request of any call of the service.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Request {
    path: String,
    depth: u32,
    source: String,
    destination: String,
    recursive: bool,
    include_entry: bool,
    watcher_id: String,
}

/// Returns a path that is to be moved or removed. A missing one would mean the home directory.
fn removable(path: &str) -> Result<String, Failure> {
    let path = absolute(path);
    if std::path::Path::new(HOME).starts_with(&path) {
        let text = format!(
            "{} cannot be moved or removed, because the home directory would go with it",
            quoted(&path)
        );
        return Err(Failure::new(StatusCode::BAD_REQUEST, text));
    }
    Ok(path)
}

pub async fn call(
    State(shutdown): State<Shutdown>,
    Extension(account): Extension<Account>,
    client: SessionClient,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request: Request = if call == "WatchDir" {
        connect::read(&client.read_bytes(&headers, body, connect::HEAD).await?)?
    } else {
        client.read(&headers, body).await?
    };
    let found = inside(&client, &headers).await?;
    let (disk, path) = (
        Disk::new(&client, &found.session, account),
        absolute(&request.path),
    );
    let change = |path: String, action| disk.change(vec![FileCall::new(path, action)]);
    let described = |file| json!({ "entry": entry::render(&file) });
    let answer = match call.as_str() {
        "ListDir" => {
            let files = disk.list(&path, request.depth.max(1)).await?;
            json!({ "entries": Vec::from_iter(files.iter().map(entry::render)) })
        }
        "Stat" => described(disk.describe(&path).await?),
        "MakeDir" => {
            change(path.clone(), FileAction::MakeDirectory).await?;
            described(disk.describe(&path).await?)
        }
        "Move" => {
            let (from, to) = (
                removable(&request.source)?,
                removable(&request.destination)?,
            );
            change(from, FileAction::Move(to.clone())).await?;
            described(disk.describe(&to).await?)
        }
        "Remove" => {
            change(removable(&path)?, FileAction::Remove).await?;
            json!({})
        }
        "WatchDir" | "CreateWatcher" => {
            let watcher = Watcher::new(
                disk.describe(&path).await?,
                request.recursive,
                request.include_entry,
            )?;
            if call == "WatchDir" {
                return watch::stream(
                    shutdown,
                    client,
                    &found,
                    watcher,
                    connect::timeout_ms(&headers),
                )
                .await;
            }
            watch::create(&client, &found, watcher).await?
        }
        "GetWatcherEvents" => watch::events(&client, &found, &request.watcher_id).await?,
        "RemoveWatcher" => watch::remove(&client, &found, &request.watcher_id).await?,
        call => {
            let text = format!("Quorun does not have the call {}", quoted(call));
            return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
        }
    };
    Ok(Json(answer).into_response())
}
