//! Generators of valid and invalid requests for property tests, and a check that every error must
//! pass.

use std::fmt::Display;

use http::{HeaderMap, HeaderValue, Uri};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use quorun_engine::submission::Rules;
pub use quorun_engine::submission::sample::{CEILINGS, rules};
use quorun_model::JobSpec;
use serde_json::{Map, Value, json};

use crate::error::ApiError;
use crate::error::types::{self, ErrorType};
use crate::request::{body, draft};

/// Size that no error response to an invalid request may reach, in bytes.
const LARGE: usize = 8192;

/// Terms of the parser that must not appear in errors, because clients do not know them.
const FOREIGN: [&str; 10] = [
    "invalid type",
    "invalid value",
    "struct ",
    " variant",
    " tuple",
    " sequence",
    " u32",
    " u64",
    " f64",
    ", expected a ",
];

/// Turns the body of a submission into a job, as `POST /v1/jobs` does.
pub fn job(rules: &Rules<'_>, bytes: &[u8]) -> Result<JobSpec, ApiError> {
    Ok(rules.check(draft::job(body::json(bytes)?)?)?)
}

/// Checks that a client can act on an error: it is a client error, names the field, and is short
/// even if the request was long.
pub fn assert_actionable(problem: &ApiError) {
    let body = problem.to_json();
    assert!(problem.status().is_client_error(), "{body}");
    let text = |name: &str| body[name].as_str().unwrap_or_default();
    assert!(!text("detail").is_empty(), "{body}");
    assert!(!text("field").is_empty(), "no place: {body}");
    let slug = text("type").trim_start_matches(types::PREFIX);
    let kind = ErrorType::of_slug(slug).expect("a known type");
    for member in body.as_object().expect("an object").keys() {
        let usual = ["type", "title", "status", "detail"].contains(&member.as_str());
        assert!(usual || kind.has(member), "undocumented {member}: {body}");
    }
    if text("type").ends_with(":not-json") {
        assert!(text("detail").contains("at line "), "{body}");
    } else {
        for word in FOREIGN {
            assert!(!text("detail").contains(word), "{word}: {body}");
        }
    }
    assert!(body.to_string().len() < LARGE, "{body}");
}

/// Asserts that a client can act on an error, and that it names this field.
#[track_caller]
pub fn assert_names<T>(result: Result<T, ApiError>, field: &str, request: &impl Display) {
    let Err(problem) = result else {
        panic!("accepted: {request}");
    };
    assert_actionable(&problem);
    assert_eq!(problem.to_json()["field"], field, "{request}");
}

/// Text that often causes errors.
fn text() -> impl Strategy<Value = String> {
    const USUAL: &[&str] = &[
        "",
        "a",
        "main.py",
        "../a",
        "/etc/passwd",
        "a/../b",
        "-",
        "input",
        "python",
        "bash",
        "cobol",
        "YQ==",
        "====",
        "lines",
        "floats",
        "program",
        "high",
        "all",
        "any",
        "1",
        "-1",
        "1e9",
        "NaN",
        "127.0.0.1:7000",
        "[::1]:0",
        "host:99999",
        "http://a.example/",
        "http://127.0.0.1/",
        "\0",
        "a\0b",
        "\u{feff}",
        "\u{202e}",
        "\u{1f4a9}",
        "e\u{301}",
        "\r\n",
        "`",
        "\"",
        "\\",
        "01900000-0000-7000-8000-000000000000",
        "2026-01-01T00:00:00Z",
        "…",
        "source",
        "limits.cpu_ms",
    ];
    prop_oneof![
        4 => select(USUAL).prop_map(str::to_owned),
        2 => ".{0,20}",
        1 => (select(vec!["a", "é", "\u{1f4a9}", "\0", "`"]), 100..3000_usize).prop_map(|(text, n)| text.repeat(n)),
    ]
}

fn number() -> impl Strategy<Value = Value> {
    prop_oneof![
        select(vec![0, 1, -1, 3, 1000, 1001, i64::MAX, i64::MIN]).prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
    ]
}

/// Any value. Its objects contain the given names of fields.
fn value(names: &'static [&'static str]) -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        number(),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 24, 4, move |inner| {
        let name = prop_oneof![3 => select(names).prop_map(str::to_owned), 1 => text()];
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((name, inner), 0..4)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

/// Text that no tree of JSON values serializes to.
fn strange() -> impl Strategy<Value = String> {
    prop_oneof![
        (
            select(vec![
                "[",
                "{\"a\":",
                "[[1],",
                "{\"tests\":[",
                "{\"files\":{\"a\":"
            ]),
            1..3000_usize
        )
            .prop_map(|(text, n)| text.repeat(n)),
        (1..1500_usize).prop_map(|n| "[".repeat(n) + &"]".repeat(n)),
        (1..400_usize).prop_map(|n| "9".repeat(n)),
        (1..400_usize).prop_map(|n| format!("0.{}1", "0".repeat(n))),
        select(vec![
            "1e400",
            "-1e400",
            "1e-400",
            "-0",
            "-0.0",
            "01",
            "+1",
            "0x10",
            "1.",
            ".5",
            "NaN",
            "Infinity",
            "18446744073709551615",
            "18446744073709551616",
            "-9223372036854775809",
            "\"\\ud800\"",
            "\"\\udc00\\ud800\"",
            "\"\\u0000\"",
            "\"\\uD83D\\uDE00\"",
            "\"\\x\"",
            "\"\t\"",
            "\"",
            "\u{feff}{}",
            "{}{}",
            "{},",
            "nul",
            "truefalse",
            "'a'",
            "/* */1",
            "",
            " ",
            "{\"a\":1,}",
            "[1 2]",
        ])
        .prop_map(str::to_owned),
    ]
}

/// Replaces the value at one place of a JSON value.
fn change(value: &mut Value, place: &[Index], with: Value) {
    let here = match (&mut *value, place.split_first()) {
        (Value::Object(members), Some((index, rest))) if !members.is_empty() => {
            let names: Vec<String> = members.keys().cloned().collect();
            members
                .get_mut(index.get(&names))
                .map(|inner| (inner, rest))
        }
        (Value::Array(items), Some((index, rest))) if !items.is_empty() => {
            let at = index.index(items.len());
            items.get_mut(at).map(|inner| (inner, rest))
        }
        _ => None,
    };
    match here {
        Some((inner, rest)) => change(inner, rest, with),
        None => *value = with,
    }
}

/// Returns the text of an object in which one member occurs twice.
fn twice(object: &Map<String, Value>, index: Index) -> String {
    let mut members: Vec<String> = object
        .iter()
        .map(|(name, value)| format!("{}:{value}", Value::from(name.as_str())))
        .collect();
    if !members.is_empty() {
        members.push(index.get(&members).clone());
    }
    format!("{{{}}}", members.join(","))
}

/// Bodies: valid ones with a change, others with the same names of fields, and bodies that are not
/// JSON.
pub fn bodies(
    sound: &Value,
    names: &'static [&'static str],
) -> impl Strategy<Value = Vec<u8>> + use<> {
    let whole = sound.to_string();
    let length = whole.len();
    let places = || prop::collection::vec(any::<Index>(), 0..4);
    let changed = {
        let sound = sound.clone();
        (places(), value(names)).prop_map(move |(place, with)| {
            let mut changed = sound.clone();
            change(&mut changed, &place, with);
            changed.to_string().into_bytes()
        })
    };
    let with_more = {
        let sound = sound.clone();
        (text(), value(names)).prop_map(move |(name, more)| {
            let mut changed = sound.clone();
            if let Some(members) = changed.as_object_mut() {
                members.insert(name, more);
            }
            changed.to_string().into_bytes()
        })
    };
    let with_strange = {
        let sound = sound.clone();
        (places(), strange()).prop_map(move |(place, strange)| {
            let mut changed = sound.clone();
            change(&mut changed, &place, Value::from("\u{1}here\u{1}"));
            let marked = Value::from("\u{1}here\u{1}").to_string();
            changed.to_string().replace(&marked, &strange).into_bytes()
        })
    };
    let doubled = {
        let sound = sound.as_object().cloned().unwrap_or_default();
        any::<Index>().prop_map(move |index| twice(&sound, index).into_bytes())
    };
    let bent = (
        prop::collection::vec((0..length, any::<u8>()), 1..4),
        0..=length,
    )
        .prop_map(move |(bytes, end)| {
            let mut bent = whole.clone().into_bytes();
            for (at, byte) in bytes {
                bent[at] = byte;
            }
            // Half of them are truncated as well.
            if end % 2 == 0 {
                bent.truncate(end);
            }
            bent
        });
    prop_oneof![
        4 => changed,
        1 => with_more,
        2 => with_strange,
        1 => doubled,
        2 => bent,
        2 => value(names).prop_map(|value| value.to_string().into_bytes()),
        1 => strange().prop_map(String::into_bytes),
        1 => prop::collection::vec(any::<u8>(), 0..60),
    ]
}

/// Queries with some of these parameters, and with others.
pub fn queries(names: &'static [&'static str]) -> impl Strategy<Value = Uri> {
    let name = prop_oneof![6 => select(names).prop_map(str::to_owned), 1 => text()];
    let words = select(vec![
        "queued",
        "finished,running",
        "oldest",
        "stale",
        "base64",
        "tests",
        "true",
        "0",
        "500",
        "501",
        "9e99",
        "-0",
        "inf",
    ]);
    let value = prop_oneof![2 => words.prop_map(str::to_owned), 3 => text()];
    let pairs = prop::collection::vec((name, value), 0..5).prop_map(|pairs| {
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(pairs);
        query.finish()
    });
    let raw = "[a-z_]{0,12}=?(%[0-9a-fA-F]{0,2}|[a-z0-9&=+;,%-]){0,30}";
    prop_oneof![4 => pairs, 1 => raw]
        .prop_map(|query| format!("/?{query}").parse().unwrap_or_default())
}

/// Headers with these names.
pub fn headers(names: &'static [&'static str]) -> impl Strategy<Value = HeaderMap> {
    let bytes = prop_oneof![
        text().prop_map(String::into_bytes),
        select(vec![
            "\"3\"",
            "*",
            "W/\"3\"",
            "1-0-0",
            "1-2-3-4-end",
            "\"18446744073709551616\""
        ])
        .prop_map(|text| text.as_bytes().to_vec()),
        prop::collection::vec(32..=255_u8, 0..300),
    ];
    prop::collection::vec((select(names), bytes), 0..3).prop_map(|fields| {
        let mut headers = HeaderMap::new();
        for (name, value) in fields {
            if let Ok(value) = HeaderValue::from_bytes(&value) {
                headers.append(name, value);
            }
        }
        headers
    })
}

/// SHA-256 of an empty file.
const HASH: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// A submission with all fields that can be combined.
pub fn submission() -> Value {
    json!({
        "language": "python", "source": "print(1)", "entrypoint": "main.py", "args": ["a"], "env": { "A": "1" },
        "limits": { "cpu_ms": 100, "wall_ms": 200, "memory_kb": 65536, "processes": 9, "output_kb": 4, "open_files": 64, "file_kb": 64, "stack_kb": 1024 },
        "tests": [{ "name": "n", "stdin": "1", "expected": "2", "weight": 2, "hidden": true, "limits": { "cpu_ms": 50 }, "group": "a" },
                  { "stdin_base64": "YQ==", "expected_base64": "YQ==", "group": "b/c", "args": ["x"], "checker_args": ["y"] },
                  { "stdin_sha256": HASH, "expected_sha256": HASH }],
        "groups": [{ "name": "a", "points": 10.5, "aggregation": "min", "stop_on_failure": true },
                   { "name": "b/c", "require_pass": ["a"], "checker_args": ["z"] }],
        "stop_on_failure": true, "passes": 2, "parallel": 2,
        "checker": { "type": "program", "protocol": "kattis", "args": ["w"], "language": "bash", "files": [{ "name": "a", "content": "exit 42" }], "entrypoint": "a", "limits": { "cpu_ms": 50 } },
        "requires": ["gpu", "memory>=32g"], "labels": ["l"], "isolation_key": "k", "retention_s": 60, "priority": "low",
        "callback": { "url": "https://hook.example/x", "headers": { "X-Own": "v" }, "secret": "12345678" },
    })
}

/// An interactive submission, with the fields that [`submission`] cannot have.
pub fn interactive_submission() -> Value {
    json!({
        "language": "bash", "files": [{ "name": "a", "content": "1" }, { "name": "b/c", "content_base64": "YQ==" }, { "name": "d", "sha256": HASH }],
        "stdin_base64": "YQ==", "interactive": true, "terminal": { "rows": 24, "columns": 80 }, "outputs": ["x"],
        "commands": { "compile": ["true"], "run": ["bash", "{source}"] }, "network": ["a.host.example", "b.host.example:443"],
    })
}

/// A submission with an interactor.
pub fn talking_submission() -> Value {
    json!({
        "language": "python", "source": "print(1)", "tests": [{ "stdin": "1" }], "passes": 3,
        "interactor": { "language": "bash", "source": "exit 42", "args": ["a"], "limits": { "cpu_ms": 50 } },
    })
}

/// Names of fields.
pub const NAMES: &[&str] = &[
    "language",
    "source",
    "files",
    "name",
    "content",
    "content_base64",
    "entrypoint",
    "stdin",
    "stdin_base64",
    "tests",
    "expected",
    "expected_base64",
    "weight",
    "hidden",
    "limits",
    "cpu_ms",
    "wall_ms",
    "memory_kb",
    "processes",
    "output_kb",
    "open_files",
    "file_kb",
    "stack_kb",
    "stop_on_failure",
    "checker",
    "type",
    "absolute",
    "relative",
    "case_sensitive",
    "space_change_sensitive",
    "exact_integers",
    "protocol",
    "interactor",
    "passes",
    "parallel",
    "groups",
    "group",
    "points",
    "aggregation",
    "require_pass",
    "checker_args",
    "outputs",
    "args",
    "env",
    "labels",
    "isolation_key",
    "retention_s",
    "priority",
    "callback",
    "url",
    "headers",
    "secret",
    "interactive",
    "terminal",
    "rows",
    "columns",
    "jobs",
    "atomic",
    "ids",
    "until",
    "timeout_s",
    "image",
    "pin",
    "run",
    "compile",
    "compile_limits",
    "aliases",
    "title",
    "extensions",
    "example",
    "zygote",
    "preload",
    "fresh_interpreter",
    "environment",
    "requires",
    "commands",
    "network",
    "version_command",
    "disabled",
    "peer",
    "http",
    "draining",
    "node",
    "retention_mb",
    "replace_voter_s",
    "signal",
];

#[test]
fn unchanged_submissions_are_valid() {
    for valid in [submission(), interactive_submission(), talking_submission()] {
        job(&rules(), valid.to_string().as_bytes()).expect("a job");
    }
}
