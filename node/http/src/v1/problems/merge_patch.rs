//! JSON merge patches (RFC 7396) for problems.
//!
//! Values stay text, because a parsed number could lose digits of a test case.

use std::collections::BTreeMap;

use quorun_api::problems::ProblemRequest;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::PartialSchema as _;
use utoipa::openapi::{RefOr, Schema};

use crate::error::ApiError;
use crate::request::body;

/// Maximum depth of the objects in a patch. No field of a problem is nested as deeply.
const MAX_DEPTH: usize = 8;
/// Fields that do not change how a submission is judged.
const TEXTS: [&str; 8] = [
    "title",
    "labels",
    "shared_with",
    "statement",
    "statement_format",
    "pictures",
    "starter",
    "starter_may_pass",
];

type Members = BTreeMap<String, Box<RawValue>>;

/// Changes to a problem.
pub struct Patch(Members);

impl Patch {
    pub fn parse(bytes: &[u8]) -> Result<Self, ApiError> {
        let members: Members = body::json(bytes)?;
        // A merge would ignore the removal of a misspelt field.
        if let RefOr::T(Schema::Object(schema)) = ProblemRequest::schema()
            && let Some(unknown) = members
                .keys()
                .find(|field| !schema.properties.contains_key(*field))
        {
            let alone = serde_json::json!({ unknown: null }).to_string();
            body::json::<ProblemRequest>(alone.as_bytes())?;
        }
        Ok(Self(members))
    }

    /// Returns whether it changes nothing but what people read.
    pub fn has_only_texts(&self) -> bool {
        self.0.keys().all(|field| TEXTS.contains(&field.as_str()))
    }

    /// Returns whether it gives or changes a solution.
    pub fn has_solution(&self) -> bool {
        self.0.get("solution").is_some_and(|own| !is_null(own))
    }

    /// Returns the indices of its test cases that lack the field `hidden`, if it has test cases.
    pub fn unmarked_cases(&self) -> Option<Vec<usize>> {
        #[derive(Deserialize)]
        struct Case {
            hidden: Option<bool>,
        }

        let cases: Vec<Case> = serde_json::from_str(self.0.get("tests")?.get()).ok()?;
        let indices = 0..cases.len();
        Some(indices.filter(|n| cases[*n].hidden.is_none()).collect())
    }

    /// Returns the request that results from this patch.
    pub fn apply(&self, mut stored: ProblemRequest) -> Result<ProblemRequest, ApiError> {
        if self.0.get("solution").is_some_and(|own| is_null(own)) {
            stored.keep_solution = false;
        }
        // The permission was for the stored cases.
        if self.0.contains_key("tests") {
            stored.accept_any_output = false;
        }
        let stored = to_raw_value(&stored).map_err(|error| unreadable(&error))?;
        let merged = merge(members(&stored)?.unwrap_or_default(), self.0.clone(), 0)?;
        body::json(merged.get().as_bytes())
    }
}

fn merge(mut target: Members, patch: Members, depth: usize) -> Result<Box<RawValue>, ApiError> {
    if depth > MAX_DEPTH {
        let detail = format!("the body has objects that are nested more than {MAX_DEPTH} deep");
        return Err(ApiError::invalid("body", detail));
    }
    // A program is stored as files with an entrypoint, which can conflict with the new one.
    if patch.contains_key("source") || patch.contains_key("files") {
        target.remove("files");
        if !has_entrypoint(&patch, &target) {
            target.remove("entrypoint");
        }
    }

    for (name, value) in patch {
        let old = target.remove(&name);
        if let Some(inner) = members(&value)? {
            let old = old.map(|old| members(&old)).transpose()?.flatten();
            target.insert(name, merge(old.unwrap_or_default(), inner, depth + 1)?);
        } else if !is_null(&value) {
            target.insert(name, value);
        }
    }
    to_raw_value(&target).map_err(|error| unreadable(&error))
}

/// Returns whether the new files of a program include its stored entrypoint.
fn has_entrypoint(patch: &Members, program: &Members) -> bool {
    #[derive(Deserialize)]
    struct File {
        name: String,
    }

    let (Some(files), Some(entrypoint)) = (patch.get("files"), program.get("entrypoint")) else {
        return false;
    };
    let files: Vec<File> = serde_json::from_str(files.get()).unwrap_or_default();
    let entrypoint: String = serde_json::from_str(entrypoint.get()).unwrap_or_default();
    files.iter().any(|file| file.name == entrypoint)
}

/// Returns the members of a value, if it is an object.
fn members(value: &RawValue) -> Result<Option<Members>, ApiError> {
    if !value.get().starts_with('{') {
        return Ok(None);
    }
    body::json(value.get().as_bytes()).map(Some)
}

fn is_null(value: &RawValue) -> bool {
    value.get() == "null"
}

fn unreadable(error: &serde_json::Error) -> ApiError {
    ApiError::invalid("body", format!("the patch cannot be applied: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn patched(stored: &Value, patch: &str) -> Result<String, ApiError> {
        let stored = serde_json::from_value(stored.clone()).unwrap();
        let request = Patch::parse(patch.as_bytes())?.apply(stored)?;
        Ok(serde_json::to_string(&request).unwrap())
    }

    #[test]
    fn merges_objects_and_replaces_the_rest() {
        let stored = json!({
            "title": "a", "statement": "b", "labels": ["x", "y"], "limits": { "cpu_ms": 1, "wall_ms": 2 },
            "solution": { "language": "c", "files": [{ "name": "a.c", "content": "" }], "entrypoint": "a.c" },
        });
        let patch = r#"{"title": null, "labels": ["z"], "limits": {"cpu_ms": null, "memory_kb": 3},
            "solution": {"source": "new"}, "time_factors": {"c": 2, "go": null}}"#;
        let result: Value = serde_json::from_str(&patched(&stored, patch).unwrap()).unwrap();
        let expected = json!({
            "statement": "b", "labels": ["z"], "limits": { "wall_ms": 2, "memory_kb": 3 },
            "solution": { "language": "c", "source": "new" }, "time_factors": { "c": 2.0 },
        });
        let expected: ProblemRequest = serde_json::from_value(expected).unwrap();
        assert_eq!(result, json!(expected));
    }

    #[test]
    fn entrypoint_stays_while_the_files_have_it() {
        let files = |last: &str| {
            json!(["util.py", last].map(|name| json!({ "name": name, "content": "" })))
        };
        let stored = json!({ "grader": { "language": "python", "files": files("grade.py"), "entrypoint": "grade.py" } });
        for (last, stays) in [("grade.py", true), ("other.py", false)] {
            let patch = json!({ "grader": { "files": files(last) } });
            let result = patched(&stored, &patch.to_string()).unwrap();
            assert_eq!(
                result.contains(r#""entrypoint":"grade.py""#),
                stays,
                "{result}"
            );
        }
    }

    #[test]
    fn keeps_digits_and_nulls_of_test_cases() {
        let case = r#"{"arguments":[123456789012345678901234567890],"returns":null"#;
        let result = patched(&json!({}), &format!(r#"{{"tests": [{case}}}]}}"#)).unwrap();
        assert!(result.contains(case), "{result}");
    }

    #[test]
    fn rejects_what_a_merge_would_ignore_or_overflow_on() {
        let deep = format!("{}1{}", r#"{"limits":"#.repeat(10_000), "}".repeat(10_000));
        for patch in [r#"{"titel": null}"#, "[]", "null", &deep] {
            assert!(patched(&json!({}), patch).is_err());
        }
    }
}
