//! The number of values in a body, which bounds the memory that it takes once it is parsed.
//!
//! The size alone does not: `{"":0}` has six bytes, and takes several hundred as a tree. So the values
//! are counted before any parser sees them, each with a weight for the memory of its kind.

use std::borrow::Cow;

use quorun_text::json_weight::{LIST, OBJECT, STRING, count_json};

use crate::error::{ApiError, ErrorType};

/// Maximum for jobs, batches and problems, whose test cases can have long lists of arguments.
pub const MOST_WITH_TESTS: u64 = 8_000_000;
/// Maximum for all other bodies and messages.
pub const MOST: u64 = 500_000;

/// `field` of the error for too many values.
pub const FIELD: &str = "values";

/// Memory of one parsed value, in bytes.
const VALUE_BYTES: u64 = 32;
/// Memory that values may take without a reservation, in bytes. The connection's buffers are larger.
const FREE_BYTES: u64 = 16 << 10;

/// Returns the weighted number of values in JSON or in a form.
fn count_text(text: &[u8]) -> u64 {
    let as_json = count_json(text);
    if matches!(text.trim_ascii_start(), [b'{' | b'[', ..]) {
        return as_json;
    }
    let pairs = text.split(|byte| *byte == b'&').count() as u64;
    as_json.max(pairs * 2 * STRING)
}

/// Returns the weighted number of values in a body, in whichever encoding a parser reads it.
fn count(body: &[u8]) -> u64 {
    match quorun_text::decode(body, None) {
        Ok(Cow::Borrowed(text)) => count_text(text.as_bytes()),
        Ok(Cow::Owned(text)) => count_text(text.as_bytes()).max(count_text(body)),
        Err(_) => count_text(body),
    }
}

/// Returns the memory that the values of a body take beyond its size, in bytes. Returns an error if
/// there are more than `most`.
pub fn check(body: &[u8], most: u64) -> Result<u64, ApiError> {
    let count = count(body);
    if count > most {
        let detail = format!(
            "the body has {count} values, but the limit is {most}; a string counts as {STRING}, a list as {LIST} and an object as {OBJECT}"
        );
        let error = ApiError::new(ErrorType::TooLarge, detail).with("field", FIELD);
        return Err(error.with("value", count).with("limit", most));
    }
    Ok((count * VALUE_BYTES).saturating_sub(FREE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_by_their_kind() {
        assert_eq!(count(b"[1,2,3]"), LIST + 3);
        assert_eq!(count(b"[[1],[2]]"), 3 * LIST + 2);
        assert_eq!(count(br#"{"a":0,"b":"c"}"#), OBJECT + 3 * STRING + 1);
        assert_eq!(count(b"a=1&b=2&c"), 3 * 2 * STRING);
    }

    #[test]
    fn text_in_strings_does_not_count() {
        let plain = count(br#"{"source":"x"}"#);
        assert_eq!(count(br#"{"source":"[{,:&\"[{,\\"}"#), plain);
        assert_eq!(count(br#"["\\",[]]"#), count(br#"["x",[]]"#));
    }

    #[test]
    fn no_encoding_hides_values() {
        let text = format!(r#"["\"",{}0]"#, "{},".repeat(100));
        let marked = format!("\u{feff}{text}");
        let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let broken = [text.as_bytes(), b"\xff"].concat();
        for body in [wide, marked.into_bytes(), broken] {
            assert!(count(&body) > 100 * OBJECT, "{body:?}");
        }
    }

    #[test]
    fn json_in_a_string_counts_where_it_is_parsed() {
        let inner = serde_json::json!(format!("[{}0]", "{},".repeat(100)));
        for first in ["$", r"\u0024"] {
            let body = format!(r#"{{"{first}serde_json::private::RawValue":{inner}}}"#);
            let parsed: serde_json::Value = serde_json::from_str(&body).unwrap();
            assert_eq!(parsed.as_array().map(Vec::len), Some(101));
            assert!(count(body.as_bytes()) > 100 * OBJECT, "{body}");
        }
    }

    #[test]
    fn too_many_values_are_named() {
        assert_eq!(check(b"[1,2,3]", 8).unwrap(), 0);
        let error = check(b"[1,2,3,4]", 8).unwrap_err();
        assert_eq!(error.status(), 413);
        let error = error.to_json();
        assert_eq!((&error["value"], &error["limit"]), (&9.into(), &8.into()));
    }
}
