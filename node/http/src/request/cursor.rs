//! Cursors of lists. A cursor is opaque to clients and valid only for the list that it came from.
//!
//! It is base64url of a version (1 byte), a digest of the filter and order (8 bytes), and the
//! position of the last item that was examined: for a job its id (16 bytes).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64URL;
use quorun_ledger::JobFilter;
use quorun_model::{JobId, codec};
use serde::Serialize;

use crate::error::ApiError;

const VERSION: u8 = 1;
const DIGEST: usize = 8;

fn digest(filter: &impl Serialize) -> [u8; DIGEST] {
    let whole = blake3::hash(&codec::encode(filter));
    let mut digest = [0; DIGEST];
    digest.copy_from_slice(&whole.as_bytes()[..DIGEST]);
    digest
}

/// Returns the cursor that continues a list after a job.
pub fn after(job: JobId, filter: &JobFilter) -> String {
    after_position(job.as_bytes(), filter)
}

/// Returns the cursor that continues a list after a position.
pub fn after_position(position: &[u8], filter: &impl Serialize) -> String {
    let mut bytes = vec![VERSION];
    bytes.extend_from_slice(&digest(filter));
    bytes.extend_from_slice(position);
    BASE64URL.encode(bytes)
}

/// Returns the job after which a list continues.
pub fn read(text: &str, filter: &JobFilter) -> Result<JobId, ApiError> {
    let position = read_position(text, filter)?;
    JobId::from_slice(&position).ok_or_else(|| malformed(text))
}

/// Returns the error for a text that is no cursor.
pub(crate) fn malformed(text: &str) -> ApiError {
    ApiError::invalid(
        "cursor",
        "cursor is invalid or from another version; pass the next_cursor of the previous response unchanged",
    )
    .with("value", text)
}

/// Returns the position after which a list continues.
pub fn read_position(text: &str, filter: &impl Serialize) -> Result<Vec<u8>, ApiError> {
    let bytes = BASE64URL.decode(text).map_err(|_| malformed(text))?;
    let Some((&VERSION, rest)) = bytes.split_first() else {
        return Err(malformed(text));
    };
    let (digest_of, position) = rest
        .split_at_checked(DIGEST)
        .ok_or_else(|| malformed(text))?;
    if digest_of != digest(filter) {
        return Err(ApiError::invalid(
            "cursor",
            "cursor belongs to another list; send it with the same filter and order as the request that it came from (limit may change)",
        )
        .with("value", text));
    }
    Ok(position.to_vec())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn job(number: u128) -> JobId {
        JobId::from_slice(&number.to_be_bytes()).unwrap()
    }

    #[test]
    fn cursor_is_bound_to_its_list() {
        let mut filter = JobFilter::default();
        filter.labels.insert("a".to_owned());
        let cursor = after(job(7), &filter);
        assert_eq!(read(&cursor, &filter).unwrap(), job(7));
        filter.oldest_first = true;
        read(&cursor, &filter).unwrap_err();
        read(&cursor, &JobFilter::default()).unwrap_err();
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_rejected(text in ".{0,80}", bytes in prop::collection::vec(any::<u8>(), 0..40), id: u128) {
            let filter = JobFilter::default();
            let _ = read(&text, &filter);
            let _ = read(&BASE64URL.encode(&bytes), &filter);
            let cursor = after(job(id), &filter);
            prop_assert_eq!(read(&cursor, &filter).unwrap(), job(id));
            for cut in 0..cursor.len() {
                prop_assert!(read(&cursor[..cut], &filter).is_err());
            }
        }
    }
}
