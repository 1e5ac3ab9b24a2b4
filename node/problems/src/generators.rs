//! The test cases that BAPCtools generates, which a repository usually lacks.

use serde_json::Value;

use crate::files::Files;
use crate::layout::GENERATORS;
use crate::yaml;

/// Returns the least number of secret cases that the package has after its generators have run.
pub fn secret_cases(files: &Files) -> anyhow::Result<usize> {
    if files.get(GENERATORS).is_none() {
        return Ok(0);
    }
    let all = yaml::as_json(&files.text(GENERATORS)?)?;
    let secret = entries(&all["data"]).find(|(name, _)| *name == "secret");
    Ok(secret.map_or(0, |(_, group)| cases_in(group)))
}

/// Returns the entries of a group's `data`, which is a mapping or a list of mappings.
fn entries(data: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let mappings = data.as_array().into_iter().flatten().chain([data]);
    mappings.filter_map(Value::as_object).flatten()
}

fn cases_in(group: &Value) -> usize {
    let counts = entries(&group["data"]).map(|(_, entry)| {
        let is_case = entry.is_string()
            || ["generate", "copy", "in"]
                .iter()
                .any(|key| entry.get(key).is_some());
        if !is_case {
            return cases_in(entry);
        }
        let count = entry["count"].as_str().and_then(|text| text.parse().ok());
        count.unwrap_or(1)
    });
    counts.fold(0, usize::saturating_add)
}
