//! The rule for which tests are hidden.
//!
//! A case whose field `hidden` is set has been decided. One without that field is visible, unless the
//! stored problem hides it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::bail;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_problems::naming::{is_sample, is_secret};
use quorun_text::report::is_test_file;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// The tests that submitters can read, unless the field `hidden` decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Visible {
    /// Cases with the word sample or example in their path or name
    Samples,
    /// Tests without the word hidden, secret or private in their path or name
    Unmarked,
    /// All tests, whatever their names
    All,
}

impl Visible {
    /// Returns whether a case with these marks is hidden.
    pub const fn hides(self, is_sample: bool, is_secret: bool) -> bool {
        match self {
            Self::Samples => !is_sample,
            Self::Unmarked => is_secret && !is_sample,
            Self::All => false,
        }
    }
}

/// Hides the cases of a file by their names and groups, unless they have the field `hidden`.
pub fn hide_cases(cases: &mut [Value], mut visible: Visible) {
    // An author who marks only the hidden cases means the others to be visible.
    let has = |mark: bool| cases.iter().any(|case| case["hidden"] == mark);
    if visible == Visible::Samples && has(true) && !has(false) {
        visible = Visible::Unmarked;
    }

    for case in cases.iter_mut().filter(|case| case["hidden"].is_null()) {
        let path = format!(
            "{}/{}",
            case["group"].as_str().unwrap_or_default(),
            name(case)
        );
        if visible.hides(is_sample(&path), is_secret(&path)) {
            case["hidden"] = true.into();
        }
    }
}

/// Rejects a visible unit test that needs a hidden file. It would fail for everybody.
pub fn check_needs(visible: &[Value], hidden_name: &str) -> anyhow::Result<()> {
    let stem = hidden_name
        .rsplit_once('.')
        .map_or(hidden_name, |(stem, _)| stem);
    let module = stem.replace('/', ".");
    let mentions = [
        format!("{hidden_name}\""),
        format!("{hidden_name}'"),
        format!("/{stem}\""),
        format!("/{stem}'"),
        format!("import {module}\n"),
        format!("from {module} "),
    ];
    for file in visible.iter().filter(|file| is_test_file(name(file))) {
        let text = file["content"].as_str().unwrap_or_default();
        if !name(file).contains("conftest") && mentions.iter().any(|words| text.contains(words)) {
            bail!(
                "{} needs {hidden_name}, which its name hides; rename one of them, or add --visible all",
                name(file)
            );
        }
    }
    Ok(())
}

/// Hides the tests of a request that the `stored` problem hides, by their names or their contents.
/// Returns their names.
pub fn keep_hidden(request: &mut Value, stored: &Value) -> Vec<String> {
    let mut names = Vec::new();
    let (hidden, visible): (Vec<_>, Vec<_>) = list(&stored["tests"])
        .iter()
        .partition(|case| case["hidden"] == true);
    let secrets = Secrets::new(hidden, visible, inputs);
    let cases = request.get_mut("tests").and_then(Value::as_array_mut);
    for (case, number) in cases.into_iter().flatten().zip(1_u32..) {
        if case.is_object() && case["hidden"].is_null() && secrets.include(case, inputs) {
            case["hidden"] = true.into();
            names.push(
                case["name"]
                    .as_str()
                    .map_or_else(|| format!("test {number}"), str::to_owned),
            );
        }
    }

    let (old, new) = (&stored["unit_tests"], &request["unit_tests"]);
    let secrets = Secrets::new(list(&old["hidden_files"]), list(&old["files"]), contents);
    let mut hidden = list(&new["hidden_files"]).to_vec();
    let (moved, visible): (Vec<_>, Vec<_>) =
        list(&new["files"]).iter().cloned().partition(|file| {
            // A hidden file with the same name takes its place in the second run.
            secrets.include(file, contents) && hidden.iter().all(|other| name(other) != name(file))
        });
    if !moved.is_empty() {
        names.extend(moved.iter().map(|file| name(file).to_owned()));
        hidden.extend(moved);
        request["unit_tests"]["hidden_files"] = hidden.into();
        if !visible.is_empty() {
            request["unit_tests"]["files"] = visible.into();
        } else if let Some(members) = request["unit_tests"].as_object_mut() {
            members.remove("files");
        }
    }
    names
}

/// The names and contents that a problem hides, and shows nowhere else.
struct Secrets<'a> {
    names: BTreeSet<&'a str>,
    digests: BTreeSet<String>,
}

/// Returns the digests by which a test is recognised.
type Digests = fn(&Value) -> Vec<String>;

impl<'a> Secrets<'a> {
    fn new<T: IntoIterator<Item = &'a Value>>(hidden: T, visible: T, digests: Digests) -> Self {
        let mut secrets = Self {
            names: BTreeSet::new(),
            digests: BTreeSet::new(),
        };
        for test in hidden {
            secrets.names.extend(test["name"].as_str());
            secrets.digests.extend(digests(test));
        }
        for test in visible {
            secrets.names.remove(name(test));
            for digest in digests(test) {
                secrets.digests.remove(&digest);
            }
        }
        secrets
    }

    fn include(&self, test: &Value, digests: Digests) -> bool {
        // A package puts the name of its group first.
        let is_namesake = |known: &&str| {
            *known == name(test)
                || Path::new(known).strip_prefix("secret") == Ok(Path::new(name(test)))
        };
        self.names.iter().any(is_namesake)
            || !self.digests.is_empty()
                && digests(test).iter().any(|own| self.digests.contains(own))
    }
}

/// Returns the digests of what a case gives to the program.
fn inputs(case: &Value) -> Vec<String> {
    let mut digests = match case.get("arguments") {
        Some(arguments) if !arguments.is_null() => vec![digest(arguments.to_string().as_bytes())],
        _ => digests(case, "stdin", "stdin_sha256"),
    };
    if digests.is_empty() {
        digests = self::digests(case, "expected", "expected_sha256");
    }
    digests.extend(
        case["assertion"]
            .as_str()
            .map(|text| digest(text.as_bytes())),
    );

    let args = json!(list(&case["args"]));
    Vec::from_iter(digests.into_iter().map(|own| format!("{own} {args}")))
}

/// Returns the digests of a file.
pub fn contents(file: &Value) -> Vec<String> {
    digests(file, "content", "sha256")
}

/// Returns the digests of a content as it is, and without its layout. A blank one has none.
fn digests(object: &Value, member: &str, reference: &str) -> Vec<String> {
    let bytes = match (&object[member], &object[format!("{member}_base64")]) {
        (Value::String(text), _) => text.as_bytes().to_vec(),
        (_, Value::String(encoded)) => BASE64.decode(encoded).unwrap_or_default(),
        _ => return Vec::from_iter(object[reference].as_str().map(str::to_lowercase)),
    };
    let plain = match serde_json::from_slice(&bytes) {
        Ok(arguments @ Value::Array(_)) => arguments.to_string(),
        _ => String::from_utf8_lossy(bytes.trim_ascii()).replace('\r', ""),
    };
    if plain.is_empty() {
        return Vec::new();
    }
    vec![digest(&bytes), digest(plain.as_bytes())]
}

fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Returns the items of a list that may be absent.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the name of a case or a file.
pub fn name(test: &Value) -> &str {
    test["name"].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(cases: &Value) -> Vec<bool> {
        Vec::from_iter(list(cases).iter().map(|case| case["hidden"] == true))
    }

    #[test]
    fn marks_go_before_names() {
        for (last, visible, expected) in [
            (Value::Null, Visible::Samples, [false, true, true, true]),
            (json!(true), Visible::Samples, [false, false, true, true]),
            (json!(false), Visible::Samples, [false, true, true, false]),
            (Value::Null, Visible::Unmarked, [false, false, true, false]),
            (json!(true), Visible::All, [false, false, false, true]),
        ] {
            let mut cases = json!([{ "name": "Example 1" }, {}, { "name": "secret sample" }, { "hidden": last }]);
            hide_cases(cases.as_array_mut().unwrap(), visible);
            assert_eq!(hidden(&cases), expected, "{last} {visible:?}");
        }
    }

    #[test]
    fn group_counts_like_a_directory() {
        let mut cases = json!([{ "group": "secret" }, { "group": "sample" }, { "hidden": true }]);
        hide_cases(cases.as_array_mut().unwrap(), Visible::Samples);
        assert_eq!(hidden(&cases), [true, false, true]);
    }

    #[test]
    fn hidden_cases_are_recognised() {
        let stored = json!({ "tests": [
            { "name": "secret/a", "stdin": "1\n", "hidden": true },
            { "stdin_sha256": digest(b"large\n"), "hidden": true },
            { "arguments": [1, [2]], "hidden": true },
            { "stdin": "both", "hidden": true },
            { "stdin": "both", "hidden": false },
        ] });
        let mut request = json!({ "tests": [
            { "name": "a", "stdin": "new" }, { "stdin": "1\r\n" }, { "stdin": "large\n" }, { "stdin": "[1, [2]]" },
            { "stdin": "both" }, { "stdin": "1", "hidden": false }, { "stdin": "other" },
        ] });
        assert_eq!(
            keep_hidden(&mut request, &stored),
            ["a", "test 2", "test 3", "test 4"]
        );
        assert_eq!(
            hidden(&request["tests"]),
            [true, true, true, true, false, false, false]
        );
    }

    #[test]
    fn hidden_files_are_recognised() {
        let file = |name: &str, content: &str| json!({ "name": name, "content": content });
        let stored = json!({ "unit_tests": {
            "files": [file("a", "few")], "hidden_files": [file("a", "all"), file("b", "x"), file("c", "y")],
        } });
        let mut request = json!({ "unit_tests": { "files": [file("a", "some"), file("b", "new"), file("d", "y")] } });
        assert_eq!(keep_hidden(&mut request, &stored), ["b", "d"]);
        assert_eq!(request["unit_tests"]["files"], json!([file("a", "some")]));
    }
}
