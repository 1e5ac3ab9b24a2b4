//! Tables of requests with the answers that the reference of an API describes.
//!
//! A request has a line with method, path, headers such as `@Accept:text/plain`, and body. The next
//! line has the expected status and answer. A group ends with an empty line, and several groups
//! run at the same time. `#` begins a comment.
//!
//! - `200 {…}` expects these members of the answer, and `200= {…}` no others.
//! - `*` in a text stands for any text, and `"<number>"` for any number.
//! - `["...", a, b]` expects a list that contains `a` and `b`, in any places.
//! - `$name` stands for any value where it occurs first, and for the same value in the rest of its
//!   group. The test can define some for all groups.
//! - An answer that is not JSON is `{"text": …}`.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use quorun_tests::{Answer, Client};
use reqwest::Method;
use serde_json::{Map, Value, json};

/// Number of groups that run at the same time. Programs with short time limits need a processor.
const AT_ONCE: usize = 4;

/// Values by name.
type Values = BTreeMap<String, String>;

/// Sends all requests of a table.
///
/// # Panics
/// Panics with the lines whose answers differ.
pub async fn check(client: &Client, table: &str, values: &[(&str, &str)]) {
    let mut groups = vec![Vec::new()];
    for (n, line) in table.lines().enumerate() {
        match line.trim() {
            "" => groups.push(Vec::new()),
            line if line.starts_with('#') => {}
            line => groups.last_mut().unwrap().push((n + 1, line)),
        }
    }
    let values: Values = values
        .iter()
        .map(|(name, value)| (format!("${name}"), (*value).to_owned()))
        .collect();
    let groups = groups
        .iter()
        .map(|group| run(client, group, values.clone()));
    let wrong = stream::iter(groups).buffer_unordered(AT_ONCE);
    let wrong: Vec<String> = wrong.filter_map(std::future::ready).collect().await;
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

/// Asserts that a value is as expected, with the patterns of a table.
///
/// # Panics
/// Panics if it is not.
pub fn assert_matches(expected: &Value, found: &Value) {
    let difference = differs(expected, found, false, &mut Values::new());
    assert!(difference.is_none(), "{}: {found}", difference.unwrap());
}

/// Sends the requests of a group one after the other. Returns what was wrong.
async fn run(client: &Client, lines: &[(usize, &str)], mut values: Values) -> Option<String> {
    for pair in lines.chunks(2) {
        let [(n, request), (_, expected)] = pair else {
            return Some(format!("{pair:?} has no answer"));
        };
        let filled = fill(request, &values);
        let answer = send(client, &filled).await;
        let (status, expected) = expected.split_once(' ').unwrap_or((expected, "{}"));
        let expected = serde_json::from_str(expected)
            .unwrap_or_else(|error| panic!("line {}: {error}", n + 1));
        let exactly = status.ends_with('=');
        let found = shown(&answer);
        let difference = if status.trim_end_matches('=') != answer.status.as_str() {
            Some(format!("the status is {}", answer.status))
        } else {
            differs(&expected, &found, exactly, &mut values)
        };
        if let Some(difference) = difference {
            return Some(format!("line {n}: {filled}\n{difference}\n{found}"));
        }
    }
    None
}

fn fill(text: &str, values: &Values) -> String {
    let mut text = text.to_owned();
    for (name, value) in values {
        text = text.replace(name, value);
    }
    text
}

async fn send(client: &Client, request: &str) -> Answer {
    let (method, rest) = request.split_once(' ').expect("a path");
    let (path, mut rest) = rest.split_once(' ').unwrap_or((rest, ""));
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    let mut sent = client.request(method, path);
    let mut is_typed = rest.is_empty();
    while let Some(header) = rest.strip_prefix('@') {
        let (header, after) = header.split_once(' ').unwrap_or((header, ""));
        let (name, value) = header.split_once(':').expect("a value");
        is_typed |= name.eq_ignore_ascii_case("content-type");
        sent = sent.header(name, value);
        rest = after;
    }
    if !is_typed {
        sent = sent.header("Content-Type", "application/json");
    }
    client.send(sent.body(rest.to_owned())).await
}

fn shown(answer: &Answer) -> Value {
    let text = || json!({ "text": answer.text() });
    serde_json::from_slice(&answer.body).unwrap_or_else(|_| text())
}

/// Returns where an answer differs from the expected one.
fn differs(expected: &Value, found: &Value, exactly: bool, values: &mut Values) -> Option<String> {
    let not = || Some(format!("expected {expected}, not {found}"));
    match (expected, found) {
        (Value::Object(expected), Value::Object(members)) => {
            let further = members.keys().find(|name| !expected.contains_key(*name));
            if let Some(name) = further.filter(|_| exactly) {
                return Some(format!("{name} is not expected"));
            }
            members_differ(expected, members, exactly, values)
        }
        (Value::Array(expected), Value::Array(items))
            if expected.first() == Some(&"...".into()) =>
        {
            let mut wanted = expected[1..].iter();
            let missing = wanted.find(|expected| {
                let mut items = items.iter();
                !items.any(|item| differs(expected, item, exactly, values).is_none())
            });
            missing.map(|expected| format!("{expected} is missing"))
        }
        (Value::Array(expected), Value::Array(items)) if expected.len() == items.len() => {
            let mut pairs = expected.iter().zip(items);
            pairs.find_map(|(expected, item)| differs(expected, item, exactly, values))
        }
        (Value::String(name), _) if name.starts_with('$') && !name.contains(' ') => {
            let found = found
                .as_str()
                .map_or_else(|| found.to_string(), str::to_owned);
            let known = values.entry(name.clone()).or_insert_with(|| found.clone());
            (*known != found).then(|| format!("{name} is {known}, not {found}"))
        }
        (Value::String(kind), Value::Number(_)) if kind == "<number>" => None,
        (Value::String(pattern), Value::String(text)) if matches(pattern, text) => None,
        (expected, found) if expected == found => None,
        _ => not(),
    }
}

fn members_differ(
    expected: &Map<String, Value>,
    members: &Map<String, Value>,
    exactly: bool,
    values: &mut Values,
) -> Option<String> {
    expected.iter().find_map(|(name, value)| {
        let Some(found) = members.get(name) else {
            return Some(format!("{name} is missing"));
        };
        let difference = differs(value, found, exactly, values)?;
        Some(format!("{name}: {difference}"))
    })
}

/// Returns whether a text matches a pattern, in which `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, "")) => text.starts_with(start),
        Some((start, rest)) => text.strip_prefix(start).is_some_and(|text| {
            let mut ends = text.char_indices().map(|(n, _)| n).chain([text.len()]);
            ends.any(|n| matches(rest, &text[n..]))
        }),
    }
}

#[test]
fn differences_are_found() {
    let differs = |expected: &str, found: &str, exactly| {
        let [expected, found] = [expected, found].map(|text| serde_json::from_str(text).unwrap());
        differs(&expected, &found, exactly, &mut Values::new()).is_some()
    };
    for (expected, found) in [
        (r#"{"a":1}"#, r#"{"a":1,"b":2}"#),
        (r#"["a*c*","<number>"]"#, r#"["abcd",1.5]"#),
        (r#"["$a","$a"]"#, r#"["x","x"]"#),
        (r#"["...",3,1]"#, "[1,2,3]"),
    ] {
        assert!(!differs(expected, found, false), "{expected} {found}");
    }
    for (expected, found) in [
        (r#"{"a":1}"#, r#"{"a":2}"#),
        (r#"{"a":null}"#, "{}"),
        (r#"["a*c"]"#, r#"["abcd"]"#),
        (r#"["<number>"]"#, r#"["1"]"#),
        (r#"["$a","$a"]"#, r#"["x","y"]"#),
        ("[1]", "[1,1]"),
        (r#"["...",4]"#, "[1,2,3]"),
    ] {
        assert!(differs(expected, found, false), "{expected} {found}");
    }
    assert!(differs(r#"{"a":1}"#, r#"{"a":1,"b":2}"#, true));
}
