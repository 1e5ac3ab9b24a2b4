//! Gradescope's `results.json`, which Otter and many courses' own graders write.

use serde_json::{Deserializer, Value};

use super::{End, Report};

/// Difference below which two numbers of points are equal. Graders round them.
const TOLERANCE: f64 = 1e-3;

/// Returns whether a text begins with a report.
pub(super) fn begins(text: &str) -> bool {
    text.trim_start_matches(' ').starts_with('{')
        && matches!(Deserializer::from_str(text).into_iter::<Value>().next(), Some(Ok(value)) if is_report(&value))
}

fn is_report(value: &Value) -> bool {
    value["tests"].is_array() || number(&value["score"]).is_some()
}

/// Reads one report, or those of several files.
pub(super) fn read(report: &mut Report, mut text: &str) -> Option<()> {
    let mut stated = 0.0;
    while text.trim_start().starts_with('{') {
        let mut values = Deserializer::from_str(text).into_iter::<Value>();
        stated += read_results(report, &values.next()?.ok()?)?;
        text = &text[values.byte_offset()..];
    }

    let maximum: f64 = report.tests.iter().filter_map(|test| test.weight).sum();
    if maximum <= 0.0 {
        report.lacks_maximum = stated > 0.0;
        return (!report.lacks_maximum).then_some(());
    }

    // A penalty or extra credit belongs to no test's share.
    let earned: f64 = report
        .tests
        .iter()
        .filter_map(|test| Some(test.weight? * test.score?))
        .sum();
    if (stated - earned).abs() > TOLERANCE {
        report.score = Some((stated / maximum).clamp(0.0, 1.0));
    }
    Some(())
}

/// Adds the tests of one file. Returns the points that it gives.
fn read_results(report: &mut Report, results: &Value) -> Option<f64> {
    let entries = results["tests"].as_array().map_or(&[][..], Vec::as_slice);
    let has_points = entries
        .iter()
        .any(|entry| number(&entry["max_score"]) > Some(0.0));
    let count_before = report.tests.len();
    let mut sum = 0.0;

    for entry in entries {
        let maximum = number(&entry["max_score"]).unwrap_or(0.0).max(0.0);
        let status = entry["status"].as_str();
        let points = match number(&entry["score"]) {
            Some(points) => points,
            // Such an entry is only a text for the student.
            None if maximum <= 0.0 && (has_points || status.is_none()) => continue,
            None if status == Some("passed") => maximum,
            None => 0.0,
        };
        sum += points;

        let has_passed = match status {
            Some(status) if maximum <= 0.0 => status == "passed",
            _ => has_points && points + TOLERANCE > maximum,
        };
        let name = string(&entry["name"]).to_owned();
        if has_passed {
            report.add(name, End::Passed, "")?;
        } else {
            report.add(name, End::Failed, string(&entry["output"]))?;
        }

        let test = report.tests.last_mut()?;
        let visibility = entry["visibility"]
            .as_str()
            .or(results["visibility"].as_str());
        test.is_hidden = visibility.is_some_and(|word| word != "visible");
        if has_points {
            test.weight = Some(maximum);
        }
        if maximum > 0.0 {
            test.score = Some(if has_passed {
                1.0
            } else {
                points.max(0.0) / maximum
            });
        }
    }

    // Graders answer like this if the submission does not compile.
    let total = number(&results["score"]);
    if report.tests.len() == count_before && total.is_some() {
        report.add(String::new(), End::Failed, string(&results["output"]))?;
    }
    Some(total.unwrap_or(sum))
}

/// Returns a number, which some graders write as a string.
fn number(value: &Value) -> Option<f64> {
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
    number.filter(|number| number.is_finite())
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
