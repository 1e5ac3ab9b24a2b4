//! Function tests in files and packages.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use quorun_problems::{FUNCTION_FILE, Package};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// Members of a submission that say what is called, and how its results are compared.
pub const MEMBERS: [&str; 8] = [
    "signature",
    "function",
    "result_argument",
    "tolerance",
    "any_order",
    "any_order_depths",
    "share_process",
    "reuse_runtime",
];

/// A JSON object whose values stay as they are written.
type RawObject<'a> = BTreeMap<String, &'a RawValue>;

/// Returns whether the cases of a submission or a problem call a function.
pub fn are_in(judging: &Value) -> bool {
    !judging["signature"].is_null() || !judging["function"].is_null()
}

/// Returns the members that a package defines for function tests, if it has such tests.
pub fn of_package(package: &Package) -> anyhow::Result<Option<Map<String, Value>>> {
    let Some(path) = package.files.top(FUNCTION_FILE) else {
        return Ok(None);
    };
    let members: Map<String, Value> = serde_json::from_str(&package.files.text(&path)?)
        .with_context(|| format!("{path} is not a JSON object"))?;

    ensure!(
        are_in(&members.clone().into()),
        "{path} should have the field signature or function"
    );
    for name in members.keys() {
        ensure!(
            MEMBERS.contains(&name.as_str()),
            "{path}: {name} is not one of {}",
            MEMBERS.join(", ")
        );
    }
    Ok(Some(members))
}

/// Takes the signature and the values of the cases from `json`, the text of the file that `judging`
/// was read from.
///
/// Reading has rounded long numbers, and taken strings such as `"no"` for what they mean in settings.
/// So the values are sent as text, in `stdin` and `expected`. Large ones then become stored files.
pub fn take_verbatim(judging: &mut Value, json: &str) -> anyhow::Result<()> {
    for (name, value) in serde_json::from_str::<RawObject<'_>>(json)? {
        let name = name.to_lowercase();
        match name.as_str() {
            "signature" | "function" => judging[name] = serde_json::from_str(value.get())?,
            "tests" => {
                let written: Vec<RawObject<'_>> = serde_json::from_str(value.get())?;
                let tests = judging["tests"].as_array_mut().into_iter().flatten();
                let tests = tests.filter_map(Value::as_object_mut);
                for (number, (test, written)) in (1_u64..).zip(tests.zip(&written)) {
                    take_values(test, written).with_context(|| format!("test {number}"))?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn take_values(test: &mut Map<String, Value>, written: &RawObject<'_>) -> anyhow::Result<()> {
    for (name, value) in written {
        let name = name.trim().to_lowercase();
        let content = match name.as_str() {
            "arguments" => "stdin",
            "returns" => "expected",
            _ => continue,
        };
        test.remove(&name);
        let earlier = test.insert(content.to_owned(), value.get().into());
        ensure!(
            earlier.is_none(),
            "{name} cannot be combined with {content}"
        );
    }
    Ok(())
}
