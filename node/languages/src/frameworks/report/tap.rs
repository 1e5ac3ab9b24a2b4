//! The Test Anything Protocol.
//!
//! Quorun's own harnesses write TAP with further lines:
//!
//! - `# test: NAME` announces a test before any has run. `# weight: NUMBER` and `# hidden` can follow it.
//! - `# timeout`, `# crash`, `# score: SHARE` and `# | LINE OF A MESSAGE` follow a result.
//! - `# subtest: RESULT` follows a result that is only the sum of its subtests, and has its own message.

use std::collections::BTreeSet;

use super::{End, MAX_TESTS, Report, ReportedTest, SKIPPED};

/// Returns whether a report can begin with this line.
pub(super) fn begins(line: &str) -> bool {
    let starts = ["1..", "# test: ", "Bail out!"];
    result(line.trim_end()).is_some() || starts.iter().any(|start| line.starts_with(start))
}

pub(super) fn read(report: &mut Report, text: &str) -> Option<()> {
    let mut planned = None;
    let mut announced = Vec::<ReportedTest>::new();
    let mut numbers = BTreeSet::new();

    for line in text.lines() {
        if let Some((mut end, number, rest)) = result(line) {
            if planned == Some(report.tests.len()) {
                // The next program begins.
                numbers.clear();
            }
            // A repeated number stands for a test that has never run.
            if !number.is_empty() && !numbers.insert(number) {
                end = End::NotReached;
            }
            match description(rest) {
                (name, Some(End::Failed)) => report.add(name, End::Failed, SKIPPED)?,
                (name, directive) => report.add(name, directive.unwrap_or(end), "")?,
            }
        } else if let Some(rest) = line.strip_prefix("1..") {
            // A command can run several programs, each with its plan.
            let more: usize = rest.split([' ', '#']).next()?.parse().ok()?;
            planned = Some(more.saturating_add(planned.unwrap_or(0)));
            numbers.clear();
        } else if let Some(name) = line.strip_prefix("# test: ") {
            if announced.len() <= MAX_TESTS {
                announced.push(ReportedTest {
                    name: description(name).0,
                    ..ReportedTest::default()
                });
            }
        } else if line.starts_with("Bail out!") {
            announced.clear();
            break;
        } else if let Some(test) = report.tests.last_mut() {
            test.read_detail(line);
        } else if let Some(test) = announced.last_mut() {
            test.is_hidden |= line == "# hidden";
            if let Some(weight) = line.strip_prefix("# weight: ") {
                test.weight = weight.parse().ok();
            }
        }
    }

    if planned.is_none() && announced.is_empty() {
        return None;
    }
    complete(report, planned.unwrap_or(announced.len()), announced)
}

/// Gives the tests what was announced about them, and adds those that the run has not reached.
fn complete(report: &mut Report, total: usize, mut announced: Vec<ReportedTest>) -> Option<()> {
    for test in &mut report.tests {
        if let Some(at) = announced.iter().position(|other| other.name == test.name) {
            let announcement = announced.remove(at);
            test.weight = announcement.weight;
            test.is_hidden = announcement.is_hidden;
        }
    }

    let missing = total.min(MAX_TESTS + 1).checked_sub(report.tests.len())?;
    announced.resize_with(missing, ReportedTest::default);
    report.tests.append(&mut announced);
    Some(())
}

/// Splits the line of a result into the end, the number and the description.
fn result(line: &str) -> Option<(End, &str, &str)> {
    let (end, rest) = match line.strip_prefix("not ok") {
        Some(rest) => (End::Failed, rest),
        None => (End::Passed, line.strip_prefix("ok")?),
    };
    if !rest.is_empty() && !rest.starts_with(' ') {
        return None;
    }

    let rest = rest.trim_start();
    let (number, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    let rest = rest.trim_start();
    Some((end, number, rest.strip_prefix("- ").unwrap_or(rest)))
}

/// Returns the name in a line of TAP, and the end that its directive stands for.
fn description(text: &str) -> (String, Option<End>) {
    let mut name = String::new();
    let mut signs = text.chars();
    while let Some(sign) = signs.next() {
        let rest = signs.as_str();
        let is = |directive: &str| {
            rest.trim_start()
                .get(..4)
                .is_some_and(|word| word.eq_ignore_ascii_case(directive))
        };
        match sign {
            '\\' if rest.starts_with(['\\', '#']) => name.extend(signs.next()),
            '#' if is("skip") => return (name.trim().to_owned(), Some(End::Failed)),
            '#' if is("todo") => return (name.trim().to_owned(), Some(End::LeftOut)),
            sign => name.push(sign),
        }
    }
    (name.trim().to_owned(), None)
}

impl ReportedTest {
    /// Reads a line of TAP that follows the result.
    fn read_detail(&mut self, line: &str) {
        if let Some(result) = line.strip_prefix("# subtest: ") {
            let (end, rest) = result
                .strip_prefix("ok -")
                .map_or((End::Failed, result), |rest| (End::Passed, rest));
            let (name, directive) = description(rest.strip_prefix("not ok -").unwrap_or(rest));
            let message = if directive.is_some() { SKIPPED } else { "" };
            self.subtests.push(Self {
                name,
                end: directive.unwrap_or(end),
                message: message.to_owned(),
                ..Self::default()
            });
        } else if let Some(subtest) = self.subtests.last_mut() {
            subtest.read_detail(line);
        } else if let Some(share) = line.strip_prefix("# score: ") {
            self.score = share.parse().ok();
        } else if self.end.is_failure() && self.message != SKIPPED {
            let text = ["# | ", "#", "  "]
                .iter()
                .find_map(|mark| line.strip_prefix(mark));
            match (line, text) {
                ("# timeout", _) => self.end = End::TimedOut,
                ("# crash", _) => self.end = End::Crashed,
                (_, None | Some("---" | "...")) => {}
                (_, Some(text)) => self.message.extend([text, "\n"]),
            }
        }
    }
}
