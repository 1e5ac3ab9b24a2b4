//! Gradescope's `results.json`, which Otter and many courses' own graders write.

use serde_json::Value;

use super::{End, Report, ReportedTest, line_at};

/// Difference below which two numbers of points are equal. Graders round them.
const TOLERANCE: f64 = 1e-3;
/// Maximum nesting of objects, beyond which the parser refuses them too.
const MAX_DEPTH: usize = 128;

/// Content at the beginning of a text.
pub(super) enum Start {
    /// A report, and its length in bytes.
    Report(Value, usize),
    /// An object with the keys of a report, which is invalid in this line of the text.
    Damaged(usize),
    Other,
}

impl Start {
    pub(super) fn of(text: &str) -> Self {
        if !text.trim_start_matches(' ').starts_with('{') {
            return Self::Other;
        }
        let (json, length) = standard_object(text);
        match serde_json::from_str::<Value>(&json) {
            Ok(value) if value["tests"].is_array() || number(&value["score"]).is_some() => {
                Self::Report(value, length)
            }
            Err(error) if json.contains("\"tests\"") || json.contains("\"score\"") => {
                Self::Damaged(error.line())
            }
            _ => Self::Other,
        }
    }
}

/// Returns the first object of a text in standard JSON, and its length in the text. Python also
/// writes numbers that are not finite, which become strings, and halves of surrogate pairs.
fn standard_object(text: &str) -> (String, usize) {
    let code_unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    let mut json = String::new();
    let mut rest = text;
    let mut in_string = false;
    let mut depth = 0;

    while let Some(sign) = rest.chars().next() {
        let mut length = sign.len_utf8();
        let mut words = ["NaN", "Infinity", "-Infinity"].into_iter();
        if !in_string && let Some(word) = words.find(|word| rest.starts_with(word)) {
            json.extend(["\"", word, "\""]);
            rest = &rest[word.len()..];
            continue;
        }

        match (sign, code_unit(rest)) {
            (_, Some(0xD800..=0xDBFF))
                if matches!(code_unit(&rest[6..]), Some(0xDC00..=0xDFFF)) =>
            {
                length = 12;
            }
            (_, Some(0xD800..=0xDFFF)) => {
                json.push(char::REPLACEMENT_CHARACTER);
                rest = &rest[6..];
                continue;
            }
            ('\\', _) if rest[1..].starts_with(['\\', '"']) => length = 2,
            ('"', _) => in_string = !in_string,
            ('\n', _) if in_string => break,
            ('{', _) if !in_string => depth += 1,
            ('}', _) if !in_string => depth -= 1,
            _ => {}
        }
        json += &rest[..length];
        rest = &rest[length..];
        if sign == '}' && depth == 0 || depth > MAX_DEPTH {
            break;
        }
    }
    (json, text.len() - rest.len())
}

/// Reads one report from an offset on, or those of several files.
pub(super) fn read(report: &mut Report, text: &str, offset: usize) -> Option<()> {
    let mut stated = 0.0;
    let mut rest = &text[offset..];
    loop {
        match Start::of(rest) {
            Start::Report(results, length) => {
                stated += read_results(report, &results)?;
                rest = rest[length..].trim_start();
            }
            Start::Damaged(line) => {
                let line = line_at(text, text.len() - rest.len()) + line - 1;
                report.error = Some(format!("line {line} of the JSON is invalid or incomplete"));
                report.hides_output = true;
                return None;
            }
            Start::Other => break,
        }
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

    report.hides_output |= results["stdout_visibility"] != "visible";
    check_numbers(report, results, "the total")?;

    for (index, entry) in entries.iter().enumerate() {
        check_numbers(report, entry, &format!("test {}", index + 1))?;
        let visibility = entry["visibility"]
            .as_str()
            .or(results["visibility"].as_str());
        let is_hidden = visibility.is_some_and(|word| word != "visible");

        if let Some((mut test, points)) = read_entry(entry, has_points) {
            if test.name.is_empty() {
                let number = entry["number"].as_str();
                test.name = number.map_or_else(|| (index + 1).to_string(), str::to_owned);
            }
            report.add(ReportedTest { is_hidden, ..test });
            sum += points;
        } else if !is_hidden {
            add_remark(report, entry);
        }
    }

    // Graders answer like this if the submission does not compile.
    let total = number(&results["score"]);
    if report.tests.len() == count_before && total.is_some() {
        report.add(ReportedTest {
            end: End::Failed,
            message: string(&results["output"]).to_owned(),
            ..ReportedTest::default()
        });
    } else {
        add_remark(report, results);
    }
    Some(total.unwrap_or(sum))
}

/// Returns the test of an entry with its points, or nothing if the entry is only a text.
fn read_entry(entry: &Value, has_points: bool) -> Option<(ReportedTest, f64)> {
    let maximum = number(&entry["max_score"]).unwrap_or(0.0).max(0.0);
    let has_good_status = entry["status"]
        .as_str()
        .map(|status| status.eq_ignore_ascii_case("passed"));
    let points = match (number(&entry["score"]), has_good_status) {
        (Some(points), _) => points,
        (None, None) if maximum <= 0.0 => return None,
        (None, Some(true)) if maximum <= 0.0 && has_points => return None,
        (None, Some(true)) => maximum,
        (None, _) => 0.0,
    };

    let is_full = has_points && points + TOLERANCE > maximum;
    let has_passed = match has_good_status {
        Some(is_good) => is_good && (is_full || maximum <= 0.0),
        None => is_full,
    };
    let mut test = ReportedTest {
        name: string(&entry["name"]).to_owned(),
        end: if has_passed { End::Passed } else { End::Failed },
        message: string(&entry["output"]).to_owned(),
        weight: has_points.then_some(maximum),
        ..ReportedTest::default()
    };
    if maximum > 0.0 {
        test.score = Some(if is_full {
            1.0
        } else {
            points.max(0.0) / maximum
        });
    }
    Some((test, points))
}

/// Fails unless the points of an object are finite.
fn check_numbers(report: &mut Report, object: &Value, place: &str) -> Option<()> {
    for key in ["score", "max_score"] {
        if number(&object[key]).is_some_and(|number| !number.is_finite()) {
            report.error = Some(format!("{place} of the JSON has no finite `{key}`"));
            return None;
        }
    }
    Some(())
}

fn add_remark(report: &mut Report, object: &Value) {
    let output = string(&object["output"]).trim();
    match string(&object["name"]) {
        _ if output.is_empty() => {}
        "" => report.remarks.extend([output, "\n"]),
        name => report.remarks.extend([name, ": ", output, "\n"]),
    }
}

/// Returns a number, which some graders write as a string.
fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
