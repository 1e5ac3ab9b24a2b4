//! The report of how many test cases of a stored problem its learners can read.

use quorun_problems::naming::seems_visible;
use serde_json::Value;

use crate::printable;

/// Prints how many of the cases in a request are visible, and warns if their names disagree.
pub fn report(request: &Value) {
    let Some(cases) = request["tests"].as_array() else {
        return;
    };
    let cases = Vec::from_iter(cases.iter().map(|case| Case {
        name: case["name"].as_str().unwrap_or_default(),
        is_visible: case["hidden"] != true,
    }));
    let visible = cases.iter().filter(|case| case.is_visible).count();
    let noun = if cases.len() == 1 { "test" } else { "tests" };
    eprintln!("quorun: {} {noun}, {visible} visible", cases.len());
    if let Some(warning) = disagreement(&cases) {
        eprintln!("warning: {}", printable::line(&warning));
    }
}

struct Case<'a> {
    name: &'a str,
    is_visible: bool,
}

/// Describes the first case whose visibility is probably not meant. Leaks come first.
fn disagreement(cases: &[Case<'_>]) -> Option<String> {
    let find = |is_visible: bool, seems: Option<bool>| {
        let mut found = cases.iter().filter(|case| case.is_visible == is_visible);
        Some(found.find(|case| seems_visible(case.name) == seems)?.name)
    };
    if let Some(name) = find(true, Some(false)) {
        return Some(format!("the test {name} is visible, despite its name"));
    }
    if let Some(sample) = find(true, Some(true))
        && let Some(name) = find(true, None)
    {
        return Some(format!(
            "not only {sample} is visible, but also {name:?}; to hide a test, move it into a folder \
             named hidden, or set its field hidden"
        ));
    }
    let name = find(false, Some(true))?;
    Some(format!(
        "the test {name} is hidden, despite its name; push shows those that are named sample"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_disagree_give_a_warning() {
        for (cases, expected) in [
            (&[("1", true), ("2", true)][..], None),
            (&[("sample1", true), ("2", false)], None),
            (&[("1", true), ("hidden/2", false)], None),
            (&[("sample1", true), ("2", true)], Some("also \"2\"")),
            (&[("private/1", true)], Some("private/1 is visible")),
            (&[("example1", false)], Some("example1 is hidden")),
        ] {
            let cases = cases
                .iter()
                .map(|&(name, is_visible)| Case { name, is_visible });
            let warning = disagreement(&Vec::from_iter(cases));
            assert_eq!(warning.is_some(), expected.is_some(), "{warning:?}");
            let warning = warning.unwrap_or_default();
            assert!(warning.contains(expected.unwrap_or_default()), "{warning}");
        }
    }
}
