//! Test cases that accept any output.

use anyhow::{anyhow, ensure};
use quorun_client::error::usage;
use quorun_text::pattern::matches_anything;
use serde_json::Value;

use super::visibility::list;

/// Returns the indices of the cases that have no expected value, and that no program judges.
pub fn indices(judging: &Value) -> Vec<usize> {
    let checker = &judging["checker"];
    if checker["language"].is_string() || !judging["interactor"].is_null() {
        return Vec::new();
    }

    // Any output contains an empty text.
    let kind = checker.as_str().or(checker["type"].as_str());
    let searches = matches!(kind, Some("contains" | "substring"));
    let is_checked = |case: &Value| match case["expected"].as_str() {
        Some(text) if kind == Some("regex") => !matches_anything(text.as_bytes()),
        Some(text) => !searches || !text.trim().is_empty(),
        None => {
            let others = ["expected_base64", "expected_sha256", "assertion"];
            case.get("returns").is_some() || others.iter().any(|member| !case[member].is_null())
        }
    };
    let cases = list(&judging["tests"]).iter().enumerate();
    Vec::from_iter(
        cases
            .filter(|(_, case)| !is_checked(case))
            .map(|(index, _)| index),
    )
}

/// Rejects tests with such cases, which would give everybody their points.
pub fn refuse(judging: &Value) -> anyhow::Result<()> {
    let indices = indices(judging);
    ensure!(
        indices.is_empty(),
        usage(&anyhow!(
            "any output passes {} of {} cases, first test {}; give them expected values or a checker program, \
             or add --accept-any-output",
            indices.len(),
            list(&judging["tests"]).len(),
            indices[0] + 1
        ))
    );
    Ok(())
}
