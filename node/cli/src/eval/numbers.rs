//! Numbers that Python writes into JSON, and that a [`Value`] cannot hold: long integers, NaN and the
//! infinities. They are kept as marked strings, and written as they were read.

use serde_json::Value;

/// Beginning of a marked string, as it is written in JSON.
const MARK: &str = r#""\u0000#"#;
/// Number of digits from which on an integer may not fit into 64 bits.
const LONG: usize = 19;

pub fn parse(text: &[u8]) -> serde_json::Result<Value> {
    match serde_json::from_slice(text) {
        Ok(value) if !may_be_rounded(&value) => Ok(value),
        first => serde_json::from_slice(&marked(text)).or(first),
    }
}

/// Returns a value as JSON text.
pub fn text(value: &Value) -> String {
    let json = value.to_string();
    let mut parts = json.split(MARK);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + &part.replacen('"', "", 1))
}

/// Returns whether a value is the null of Arrow or of pandas.
pub fn is_missing(value: &Value) -> bool {
    value.is_null() || value == "\0#NaN"
}

fn may_be_rounded(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.is_f64() && number.as_f64().is_some_and(|n| n.abs() > 9e18),
        Value::Array(items) => items.iter().any(may_be_rounded),
        Value::Object(members) => members.values().any(may_be_rounded),
        _ => false,
    }
}

fn marked(mut rest: &[u8]) -> Vec<u8> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
    let mut json = Vec::new();
    let mut is_text = false;
    while let Some(first) = rest.first() {
        let length = match is_text {
            true => 1 + usize::from(*first == b'\\'),
            false => rest.iter().take_while(|byte| is_word(byte)).count(),
        };
        let (token, behind) = rest.split_at(length.clamp(1, rest.len()));
        let digits = token.strip_prefix(b"-").unwrap_or(token);
        let is_long = digits.len() >= LONG && digits.iter().all(u8::is_ascii_digit);
        if is_long || matches!(digits, b"NaN" | b"Infinity") {
            json.extend([MARK.as_bytes(), token, b"\""].concat());
        } else {
            json.extend(token);
        }
        is_text ^= *first == b'"';
        rest = behind;
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_keep_their_last_digit() {
        let json = Value::from_iter((1..1000).map(|n| f64::from(n) / 997.0)).to_string();
        assert_eq!(text(&parse(json.as_bytes()).unwrap()), json);
    }

    #[test]
    fn numbers_are_written_as_they_were_read() {
        let json =
            r#"[-123456789012345678901234567890,NaN,-Infinity,1.5,"NaN \" 12345678901234567890"]"#;
        assert_eq!(text(&parse(json.as_bytes()).unwrap()), json);
    }
}
