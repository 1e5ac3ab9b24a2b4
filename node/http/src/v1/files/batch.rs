//! Calls about many files at once.

use axum::body::Body;
use axum::extract::State;
use bytes::Bytes;
use http::HeaderMap;
use quorun_api::bounded::BoundedVec;
use quorun_api::file::{
    BatchFile, FileBatch, MAX_ASKED_FILES, MAX_BATCH_BYTES, MAX_BATCH_FILES, MissingFiles,
};
use quorun_engine::admission::{Permit, Resource};
use quorun_engine::files::Files;
use serde::Deserialize;
use tar::EntryType;
use utoipa::ToSchema;

use super::{FileContent, parse_hash};
use crate::error::{ApiError, quoted};
use crate::render::json::Json;
use crate::request::{Requester, body, values};

/// Files to look for.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AskedFiles {
    /// SHA-256 of each.
    #[schema(value_type = Vec<String>, max_items = 10_000)]
    sha256: BoundedVec<String, MAX_ASKED_FILES>,
}

/// Find the files that are not stored
#[utoipa::path(
    post, path = "/v1/files/missing", operation_id = "find_missing_files", tag = "files",
    description = "Returns those of up to 10,000 files that the owner must still upload, and extends the retention of the others.",
    request_body(content = AskedFiles, example = json!({ "sha256": ["ab".repeat(32)] })),
    responses((status = 200, description = "The missing files", body = MissingFiles, example = json!({ "missing": ["ab".repeat(32)] }))),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn missing(
    State(files): State<Files>,
    requester: Requester,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<MissingFiles>, ApiError> {
    let (_memory, bytes) = requester.read_json(&headers, body, values::MOST).await?;
    let asked: AskedFiles = body::json(&bytes)?;
    let hashes = asked.sha256.0.iter().map(|text| parse_hash(text));
    let hashes = hashes.collect::<Result<_, _>>()?;

    let principal = requester.principal();
    let missing = files.missing(principal.owner_name(), hashes).await?;
    let missing = missing.iter().map(ToString::to_string).collect();
    Ok(Json(MissingFiles { missing }))
}

/// Store many files
#[utoipa::path(
    post, path = "/v1/files/batch", operation_id = "add_files", tag = "files",
    description = "Stores each file of an uncompressed tar archive with up to 4 MiB and 1000 files. After a successful response, all survive the loss of any single node. After an error, some can be stored, and the request can be repeated.",
    request_body(content = Option<FileContent>, content_type = "application/octet-stream", description = "The archive, with only files and directories", example = json!("")),
    responses((status = 200, description = "Stored", body = FileBatch,
        example = json!({ "files": [{ "name": "1.in", "sha256": "ab".repeat(32), "size": 20_000 }] }))),
    extensions(("x-problems" = json!([
        "invalid-request", "file-quota", "file-not-stored", "form-body", "older-nodes", "disk-full", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn add_batch(
    State(files): State<Files>,
    requester: Requester,
    headers: HeaderMap,
    mut body: Body,
) -> Result<Json<FileBatch>, ApiError> {
    let (_memory, archive) = match receive(&requester, &headers, &mut body).await {
        Ok(received) => received,
        Err(error) => return Err(body::reject(error, &headers, body).await),
    };
    let entries = files_in(&archive, files.limits().file_bytes)?;

    let contents = entries.iter().map(|(_, content)| content.clone()).collect();
    let principal = requester.principal();
    let hashes = files.write_batch(principal.owner_name(), contents).await?;
    let stored = entries.into_iter().zip(hashes);
    let stored = stored.map(|((name, content), hash)| BatchFile {
        name,
        sha256: hash.to_string(),
        size: content.len() as u64,
    });
    Ok(Json(FileBatch {
        files: stored.collect(),
    }))
}

/// Reads an archive, which may arrive as slowly as a single file. Returns it with its memory.
async fn receive(
    requester: &Requester,
    headers: &HeaderMap,
    body: &mut Body,
) -> Result<(Permit, Bytes), ApiError> {
    let limit = MAX_BATCH_BYTES as u64;
    let length = body::length(headers).unwrap_or(limit);
    if length > limit {
        return Err(ApiError::too_large("body", limit).with("value", length));
    }
    body::check_encoding(headers)?;
    // A node with low limits has room only for its largest body.
    let counted = length.min(requester.largest_body() as u64);
    let memory = requester.acquire(Resource::BodyBytes, counted)?;

    let mut archive = Vec::with_capacity(length as usize);
    while let Some(piece) = body::next_piece(body).await? {
        if archive.len() + piece.len() > MAX_BATCH_BYTES {
            return Err(ApiError::too_large("body", limit));
        }
        archive.extend_from_slice(&piece);
    }
    Ok((memory, archive.into()))
}

/// Returns the names and the contents of the files in an archive. Each may have `file_bytes`.
fn files_in(archive: &Bytes, file_bytes: u64) -> Result<Vec<(String, Bytes)>, ApiError> {
    let invalid = |reason: &str| ApiError::invalid("body", format!("body: {reason}"));
    let malformed = |_| invalid("this is not a complete, uncompressed tar archive");

    let mut files = Vec::new();
    let mut reader = tar::Archive::new(std::io::Cursor::new(&archive[..]));
    for entry in reader.entries_with_seek().map_err(malformed)? {
        let entry = entry.map_err(malformed)?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        match entry.header().entry_type() {
            EntryType::Regular => {}
            EntryType::Directory | EntryType::XGlobalHeader => continue,
            _ => {
                let reason = format!("{} is not a file or a directory", quoted(&name));
                return Err(invalid(&reason));
            }
        }

        let start = entry.raw_file_position();
        let end = start.saturating_add(entry.size());
        if end > archive.len() as u64 {
            return Err(invalid(&format!("{} is cut short", quoted(&name))));
        }
        if entry.size() > file_bytes {
            let error = ApiError::too_large("body", file_bytes).set_by("--max-stored-file-mb");
            return Err(error.with("value", entry.size()));
        }
        if files.len() == MAX_BATCH_FILES {
            let reason = format!("an archive may have {MAX_BATCH_FILES} files");
            return Err(invalid(&reason).with("limit", MAX_BATCH_FILES));
        }
        files.push((name, archive.slice(start as usize..end as usize)));
    }

    // The library takes any end of the input for the archive's, and stops at its first empty block.
    let position = reader.into_inner().position() as usize;
    let rest = archive.get(position..).unwrap_or_default();
    if rest.is_empty() && !archive.is_empty() {
        return Err(invalid("the archive lacks its end, so it may be cut short"));
    }
    if rest.iter().any(|byte| *byte != 0) {
        return Err(invalid("further data follows the end of the archive"));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz;

    fn archive(kind: EntryType, count: usize) -> Bytes {
        let mut archive = tar::Builder::new(Vec::new());
        for _ in 0..count {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_size(3);
            let name = "long/".repeat(30) + "name";
            archive.append_data(&mut header, name, &b"abc"[..]).unwrap();
        }
        archive.into_inner().unwrap().into()
    }

    #[test]
    fn invalid_batch_is_named() {
        let one = archive(EntryType::Regular, 1);
        assert_eq!(files_in(&one, 3).unwrap()[0].1, "abc");
        assert!(files_in(&one, 2).is_err());
        for (what, archive) in [
            ("link", archive(EntryType::Symlink, 1)),
            ("many", archive(EntryType::Regular, MAX_BATCH_FILES + 1)),
            ("cut", one.slice(..3 * 512 + 2)),
            ("cut between files", one.slice(..4 * 512)),
            ("joined", one.repeat(2).into()),
            ("text", "hello".into()),
        ] {
            fuzz::assert_names(files_in(&archive, 3).map(drop), "body", &what);
        }
    }

    #[test]
    fn batch_survives_any_input() {
        let inputs = quorun_fuzz::Inputs {
            examples: vec![archive(EntryType::Regular, 2).into()],
            words: &["77777777777", "\0"],
            cases: 2000,
        };
        inputs.check(|bytes| files_in(&Bytes::copy_from_slice(bytes), 1 << 20).is_ok());
    }
}
