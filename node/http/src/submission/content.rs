//! Content of a submission: text, base64, or the SHA-256 of a stored file.

use quorun_engine::files;
use quorun_ledger::{Content, IdempotencyKey, JobSpec, StoredContent};

use super::inherited;
use super::rules::text_or_base64;
use crate::access::Caller;
use crate::app::App;
use crate::error::{ApiError, ErrorType};
use crate::render::values::Encoding;

/// Maximum size of an expected output, in bytes. It is compared in memory.
const MAX_EXPECTED: u64 = 64 << 20;

/// Returns the content of a field that is sent as text, as base64 in `{field}_base64`, or as the hash
/// of a stored file in `hash_field`. The size of a stored file is not known yet.
pub fn content(
    field: &str,
    text: Option<String>,
    base64: Option<String>,
    (hash_field, sha256): (&str, Option<String>),
) -> Result<Option<Content>, ApiError> {
    let Some(sha256) = sha256 else {
        return Ok(text_or_base64(field, text, base64)?.map(Content::from));
    };
    if text.is_some() || base64.is_some() {
        let detail = format!("send {field} or {hash_field}, not both");
        return Err(ApiError::invalid(hash_field, detail));
    }
    let hash = sha256.parse().map_err(|error| {
        let detail = format!("{hash_field}: {error}");
        ApiError::invalid(hash_field, detail).with("value", sha256)
    })?;
    Ok(Some(Content::Stored(StoredContent { hash, size: 0 })))
}

/// Looks up the stored files that a job refers to, which must belong to its owner. Every use extends
/// their retention.
pub async fn find_stored(
    app: &App,
    caller: &Caller,
    (spec, key): (&mut JobSpec, Option<&IdempotencyKey>),
) -> Result<(), ApiError> {
    let found = find_files(app, caller, spec.stored_files_mut()).await;
    let is_unknown = |problem: &ApiError| problem.is(ErrorType::UnknownFile);
    if found.as_ref().is_err_and(is_unknown) {
        let owner = caller.owner().map(|owner| owner.name);
        if app.jobs.has_key(owner.as_deref(), key).await? {
            // The request is repeated, and its job was accepted when the file was there.
            return Ok(());
        }
    }
    found
}

/// Completes references to stored files, which must belong to the caller's owner. Each comes with the
/// field that contains it.
pub async fn find_files(
    app: &App,
    caller: &Caller,
    stored: Vec<(String, &mut StoredContent)>,
) -> Result<(), ApiError> {
    for (field, stored) in stored {
        let found = inherited::own_file(app, caller, stored.hash).await;
        let found = found.map_err(|error| match error {
            files::Error::NotFound(_) => ApiError::from(error).with("field", field.as_str()),
            error => error.into(),
        })?;
        stored.size = found.file.size;
        if field.ends_with("expected_sha256") && stored.size > MAX_EXPECTED {
            return Err(ApiError::too_large(&field, MAX_EXPECTED).with("value", stored.size));
        }
    }
    Ok(())
}

/// Content as an answer shows it: text, base64 and the hash of a stored file.
pub type ShownContent = (Option<String>, Option<String>, Option<String>);

/// Represents content that was printed or read by a program. See [`Encoding::output`].
pub fn shown_text(content: &Content, encoding: Encoding) -> ShownContent {
    shown(content, |bytes| encoding.output(bytes))
}

/// Represents the content of a file. See [`Encoding::file`].
pub fn shown_file(content: &Content, encoding: Encoding) -> ShownContent {
    shown(content, |bytes| encoding.file(bytes))
}

fn shown(
    content: &Content,
    inline: impl FnOnce(&bytes::Bytes) -> (Option<String>, Option<String>),
) -> ShownContent {
    match content {
        Content::Inline(bytes) => {
            let (text, base64) = inline(bytes);
            (text, base64, None)
        }
        Content::Stored(stored) => (None, None, Some(stored.hash.to_string())),
    }
}
