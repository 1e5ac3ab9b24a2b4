//! All files of a session in one response.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path};
use std::{io, mem, vec};

use axum::body::Body;
use axum::extract;
use axum::extract::rejection::PathRejection;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use http::header;
use tar::{Builder, EntryType, Header};

use super::super::path_parameters::path;
use super::super::problem::Problem;
use super::archive::{Archive, Entry, PIECE};
use super::files;
use crate::guest::Guest;

/// Size of a block, in bytes. The parts of an archive are multiples of it.
const BLOCK: u64 = 512;
/// Maximum length of the target of a link, in bytes.
const TARGET: u64 = 4096;

/// Get all files of a session
#[utoipa::path(
    get, path = "/v1/sessions/{id}/archive", operation_id = "get_session_archive", tag = "sessions",
    description = "As a tar archive, with folders, links, permissions and times.",
    params(("id" = String, Path, format = Uuid, description = "The session")),
    responses((status = 200, description = "The archive", body = String, content_type = "application/x-tar")),
    extensions(("x-problems" = json!(["unknown-session", "session-busy", "no-quorum", "node-failing"]))),
)]
pub async fn archive(
    guest: Guest,
    id: Result<extract::Path<String>, PathRejection>,
) -> Result<Response, Problem> {
    let (archive, entries) = files::all(&guest, &path(id)?).await?;
    let tar = Tar {
        archive,
        entries: entries.into_iter(),
        current: None,
        padding: 0,
        is_over: false,
    };
    let about = [
        (header::CONTENT_TYPE, "application/x-tar"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    let pieces = stream::try_unfold(tar, Tar::next);
    Ok((about, Body::from_stream(pieces)).into_response())
}

/// An archive on its way to the client.
struct Tar {
    archive: Archive,
    entries: vec::IntoIter<Entry>,
    /// File whose content follows, and how much of it has been sent.
    current: Option<(Entry, u64)>,
    /// Number of zeros behind it.
    padding: usize,
    is_over: bool,
}

impl Tar {
    /// Returns the next piece.
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        if let Some((entry, sent)) = self.current.take() {
            let size = (entry.size - sent).min(PIECE);
            let piece = self.read(&entry, sent, size).await?;
            let sent = sent + size;
            self.current = (sent < entry.size).then_some((entry, sent));
            return Ok(Some((piece, self)));
        }
        let mut piece = vec![0; mem::take(&mut self.padding)];
        if let Some(entry) = self.entries.next() {
            let target = if entry.is_link() {
                Some(self.read(&entry, 0, entry.size.min(TARGET)).await?)
            } else {
                None
            };
            piece.extend(head(&entry, target.as_deref())?);
            if entry.is_file() {
                self.padding = ((BLOCK - entry.size % BLOCK) % BLOCK) as usize;
                self.current = (entry.size > 0).then_some((entry, 0));
            }
        } else if mem::replace(&mut self.is_over, true) {
            return Ok(None);
        } else {
            // Two empty blocks are the end.
            piece.resize(piece.len() + 2 * BLOCK as usize, 0);
        }
        Ok(Some((piece.into(), self)))
    }

    async fn read(&self, entry: &Entry, from: u64, size: u64) -> io::Result<Bytes> {
        let read = self.archive.content(entry, from, size).await;
        read.map_err(|problem| io::Error::other(problem.detail().to_owned()))
    }
}

/// Returns what is before the content of a file, folder or link.
fn head(entry: &Entry, target: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let is_folder = !entry.is_file() && !entry.is_link();
    let name = [&entry.name[..], if is_folder { b"/" } else { b"" }].concat();
    let path = Path::new(OsStr::from_bytes(&name));
    // A program can write any index.
    let is_below = |part| matches!(part, Component::Normal(_));
    if !path.components().all(is_below) {
        return Err(io::Error::other("a file of the session has no valid name"));
    }
    let mut header = Header::new_gnu();
    header.set_mode(entry.mode & 0o7777);
    header.set_mtime(entry.mtime / 1_000_000_000);
    header.set_size(0);
    let mut builder = Builder::new(Vec::new());
    if let Some(target) = target {
        header.set_entry_type(EntryType::Symlink);
        builder.append_link(&mut header, path, OsStr::from_bytes(target))?;
    } else {
        if is_folder {
            header.set_entry_type(EntryType::Directory);
        } else {
            header.set_size(entry.size);
        }
        builder.append_data(&mut header, path, io::empty())?;
    }
    Ok(mem::take(builder.get_mut()))
}
