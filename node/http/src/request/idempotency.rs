//! Idempotency keys: a retry with the same key and the same request does not run a job twice.

use http::HeaderMap;
use quorun_engine::languages::registry::Snapshot;
use quorun_model::IdempotencyKey;
use serde_json::Value;

use crate::error::ApiError;

/// Maximum length of a key, in bytes.
pub const MAX_KEY: usize = 255;

/// Returns the body of a valid submission for [`idempotency`]. The language's name replaces an
/// alias, so that both make the same request.
pub(crate) fn canonical(body: &[u8], languages: &Snapshot) -> Value {
    let mut asked: Value = serde_json::from_slice(body).unwrap_or_default();
    if let Some(called) = asked.get_mut("language")
        && let Some(known) = called.as_str().and_then(|name| languages.find(name))
    {
        *called = known.language.name.as_str().into();
    }
    asked
}

/// Returns the idempotency key of a request, with a fingerprint of the request.
///
/// The fingerprint covers the body as the client sent it, without the defaults that the node adds.
/// A retry therefore matches even if an admin has changed the defaults in the meantime.
pub fn idempotency(
    headers: &HeaderMap,
    asked: impl FnOnce() -> Value,
) -> Result<Option<IdempotencyKey>, ApiError> {
    let Some(value) = headers.get("idempotency-key") else {
        return Ok(None);
    };
    let single = headers.get_all("idempotency-key").iter().count() == 1;
    let key = value
        .to_str()
        .ok()
        .filter(|key| single && !key.is_empty() && key.len() <= MAX_KEY && !key.contains('\t'))
        .ok_or_else(|| {
            ApiError::invalid(
                "Idempotency-Key",
                format!(
                    "the Idempotency-Key header should be sent once, with 1 to {MAX_KEY} printable ASCII characters"
                ),
            )
            .with("value", String::from_utf8_lossy(value.as_bytes()))
            .with("limit", MAX_KEY)
        })?;
    // The JSON is serialized again, so white space and the order of fields do not matter.
    let digest = blake3::hash(asked().to_string().as_bytes());
    let mut fingerprint = [0; 16];
    fingerprint.copy_from_slice(&digest.as_bytes()[..16]);
    Ok(Some(IdempotencyKey {
        key: key.to_owned(),
        fingerprint,
    }))
}

/// Returns whether a request has an idempotency key, and so may be a retry.
pub(crate) fn has_key(headers: &HeaderMap) -> Result<bool, ApiError> {
    Ok(idempotency(headers, Value::default)?.is_some())
}

/// Returns a digest of an owner's idempotency key, for an ID that follows from it.
pub(crate) fn digest(owner: &str, key: &IdempotencyKey) -> [u8; 16] {
    // No name of an owner contains a colon.
    let digest = blake3::hash(format!("{owner}:{}", key.key).as_bytes());
    std::array::from_fn(|index| digest.as_bytes()[index])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz;

    #[test]
    fn fingerprint_ignores_formatting_and_aliases() {
        let mut headers = HeaderMap::new();
        headers.insert("idempotency-key", "k".parse().unwrap());
        let fingerprint = |body: &str| {
            let key = idempotency(&headers, || {
                canonical(body.as_bytes(), &fuzz::rules().languages)
            });
            key.unwrap().unwrap().fingerprint
        };
        let first = fingerprint(r#"{"language":"python","source":"1"}"#);
        assert_eq!(
            first,
            fingerprint(r#"{ "source": "\u0031", "language": "python" }"#)
        );
        assert_eq!(first, fingerprint(r#"{"language":"py","source":"1"}"#));
        for other in [
            r#"{"language":"python","source":"2"}"#,
            r#"{"language":"bash","source":"1"}"#,
            r#"{"language":"python","source":"1","retention_s":60}"#,
        ] {
            assert_ne!(first, fingerprint(other), "{other}");
        }
    }
}
