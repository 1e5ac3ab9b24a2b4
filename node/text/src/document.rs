//! JSON and TOML files that people have written, in UTF-8 or with a byte-order mark.

use std::path::Path;

use anyhow::{Context, anyhow};
use serde_json::Value;

use crate::{decode, unix};

/// Returns `true` if the file name has this extension, in any letter case.
pub fn is(path: &Path, extension: &str) -> bool {
    path.extension()
        .is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

/// Reads a file as JSON. The names of its top-level members are converted to lower case. Nested
/// names are left as they are, because users may have chosen them.
pub fn read_json(path: &Path) -> anyhow::Result<Value> {
    let value = serde_json::from_str(&text_of(path)?);
    Ok(lower(value.with_context(|| {
        format!("{} is not JSON", path.display())
    })?))
}

/// Reads a file as TOML, with the same conversion as [`read_json`].
pub fn read_toml(path: &Path) -> anyhow::Result<Value> {
    parse_toml(path, &text_of(path)?)
}

/// Like [`read_toml`], for a file whose text is read already.
pub fn parse_toml(path: &Path, text: &str) -> anyhow::Result<Value> {
    let value = toml::from_str(text);
    Ok(lower(value.with_context(|| {
        format!("{} is not TOML", path.display())
    })?))
}

/// Reads a file as text with Unix line ends.
///
/// # Errors
/// Returns an error that names the file if it cannot be read or has another encoding.
pub fn text_of(path: &Path) -> anyhow::Result<String> {
    let label = path.display();
    let bytes = std::fs::read(path).with_context(|| label.to_string())?;
    let text = decode(&bytes, None).map_err(|error| anyhow!("{label} {error}"))?;
    Ok(unix(text.into_owned()))
}

/// Converts the names of an object's members to lower case.
pub fn lower(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let members = members.into_iter();
            members
                .map(|(name, value)| (name.to_lowercase(), value))
                .collect()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn documents_are_read_as_people_save_them() {
        let directory = tempfile::tempdir().unwrap();
        let read = |name: &str, bytes: &[u8]| {
            let path = directory.path().join(name);
            std::fs::write(&path, bytes).unwrap();
            let read = if is(&path, "toml") {
                read_toml(&path)
            } else {
                read_json(&path)
            };
            read.map_err(|error| format!("{error:#}"))
        };
        let expected = json!({ "tests": [{ "expected": "ä" }], "checker": "exact" });
        let json = "{\"Tests\": [{\"expected\": \"ä\"}],\r\n\"CHECKER\": \"exact\"}\r\n";
        let toml = "Checker = \"exact\"\r\n[[tests]]\r\nexpected = \"ä\"\r\n";
        for (name, text) in [("a.json", json), ("a", json), ("A.TOML", toml)] {
            let marked = format!("\u{feff}{text}");
            let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.as_bytes(), marked.as_bytes(), &wide] {
                assert_eq!(read(name, bytes).unwrap(), expected, "{name}");
            }
        }
        assert_eq!(
            read("a.toml", toml.replace("\r\n", "\r").as_bytes()).unwrap(),
            expected
        );
        for (name, bytes, words) in [
            ("a.json", &b"print(1)"[..], "a.json is not JSON: "),
            ("a.toml", b"{}", "a.toml is not TOML: "),
            (
                "a.json",
                b"{\"a\": \"gr\xfc\xdfe aus K\xf6ln\"}",
                "a.json is not UTF-8: ",
            ),
        ] {
            let error = read(name, bytes).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
