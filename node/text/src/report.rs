//! Reports of unit tests, in JUnit's XML or in TAP.
//!
//! Quorun's own harnesses write TAP with two additions. `# test: NAME` announces a test before any has run,
//! and `# | ` begins a line of a message.

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

/// Maximum number of tests in a report.
pub const MAX_TESTS: usize = 2000;
const SKIPPED: &str = "skipped";

/// A test of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedTest {
    /// Its name, which can be empty.
    pub name: String,
    /// How it has ended.
    pub end: End,
    /// Reason of a failure.
    pub message: String,
}

/// End of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It has passed.
    Passed,
    /// It has failed or was skipped. A submission can make a test skip itself, so that earns nothing either.
    Failed,
    /// The run has ended first.
    NotReached,
}

/// The tests of a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The tests, in the order of their ends. There is one more than [`MAX_TESTS`] at most.
    pub tests: Vec<ReportedTest>,
    /// True if the report shows that there are no other tests.
    pub is_whole: bool,
}

impl Report {
    /// Reads as much of a report as is there.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let (mut report, text) = (Self::default(), text.trim_start_matches('\u{feff}'));
        let is_whole = match text.trim_start().starts_with('<') {
            true => report.read_xml(text),
            false => report.read_tap(text),
        };
        report.is_whole = is_whole == Some(true) && !report.tests.is_empty();
        report
    }

    /// Adds a test. Returns nothing if there are too many.
    fn add(&mut self, name: String, end: End, message: &str) -> Option<()> {
        self.tests.push(ReportedTest {
            name,
            end,
            message: message.to_owned(),
        });
        (self.tests.len() <= MAX_TESTS).then_some(())
    }

    fn read_tap(&mut self, text: &str) -> Option<bool> {
        let (mut planned, mut announced) = (None, Vec::new());
        for line in text.lines() {
            let (end, result) = line
                .strip_prefix("not ")
                .map_or((End::Passed, line), |rest| (End::Failed, rest));
            if let Some(rest) = result
                .strip_prefix("ok")
                .filter(|rest| rest.is_empty() || rest.starts_with(' '))
            {
                let rest = rest
                    .trim_start()
                    .trim_start_matches(|sign: char| sign.is_ascii_digit())
                    .trim_start();
                match description(rest.strip_prefix("- ").unwrap_or(rest)) {
                    (name, true) => self.add(name, End::Failed, SKIPPED)?,
                    (name, false) => self.add(name, end, "")?,
                }
            } else if let Some(rest) = line.strip_prefix("1..") {
                // A command can run several programs, each with its plan.
                let more: usize = rest.split([' ', '#']).next()?.parse().ok()?;
                planned = Some(more.saturating_add(planned.unwrap_or(0)));
            } else if let Some(name) = line.strip_prefix("# test: ") {
                announced.extend((announced.len() <= MAX_TESTS).then(|| description(name).0));
            } else if line.starts_with("Bail out!") {
                announced.clear();
                break;
            } else if let Some(test) = self
                .tests
                .last_mut()
                .filter(|test| test.end == End::Failed && test.message != SKIPPED)
                && let Some(text) = ["# | ", "#", "  "]
                    .iter()
                    .find_map(|mark| line.strip_prefix(mark))
                && !matches!(text, "---" | "...")
            {
                test.message.extend([text, "\n"]);
            }
        }
        let missing = planned
            .unwrap_or(announced.len())
            .checked_sub(self.tests.len())?;
        for test in &self.tests {
            if let Some(at) = announced.iter().position(|name| *name == test.name) {
                announced.remove(at);
            }
        }
        let mut names = announced.into_iter();
        (0..missing)
            .try_for_each(|_| self.add(names.next().unwrap_or_default(), End::NotReached, ""))?;
        Some(true)
    }

    fn read_xml(&mut self, text: &str) -> Option<bool> {
        let mut reader = Reader::from_str(text);
        reader.config_mut().expand_empty_elements = true;
        // The names of the open elements, and whether text belongs to a message.
        let (mut open, mut in_case, mut in_message) = (Vec::<String>::new(), false, false);
        loop {
            let text = match reader.read_event().ok()? {
                Event::Start(tag) => {
                    let name = attribute(&tag, "name");
                    match tag.name().as_ref() {
                        b"testcase" => {
                            // Node gives all tests the class `test`.
                            let class = Some(attribute(&tag, "classname"))
                                .filter(|class| !matches!(&**class, "" | "test"));
                            let outer = class
                                .as_ref()
                                .or(open.last())
                                .filter(|outer| !outer.is_empty() && **outer != name);
                            self.add(
                                outer.map_or_else(
                                    || name.clone(),
                                    |outer| format!("{outer:.200}.{name}"),
                                ),
                                End::Passed,
                                "",
                            )?;
                            in_case = true;
                        }
                        b"failure" | b"error" if !in_case => return None,
                        kind @ (b"failure" | b"error" | b"skipped") if in_case => {
                            let test = self.tests.last_mut()?;
                            test.end = End::Failed;
                            test.message = if kind == b"skipped" {
                                SKIPPED.to_owned()
                            } else {
                                attribute(&tag, "message")
                            };
                            in_message = test.message.is_empty();
                        }
                        _ => {}
                    }
                    open.push(name);
                    continue;
                }
                Event::End(tag) => {
                    open.pop();
                    (in_case, in_message) = (in_case && tag.name().as_ref() != b"testcase", false);
                    continue;
                }
                Event::Eof => return Some(open.is_empty()),
                Event::Text(text) if in_message => unescaped(&text),
                Event::CData(text) if in_message => String::from_utf8_lossy(&text).into_owned(),
                Event::GeneralRef(name) if in_message => unescaped(&[b"&", &*name, b";"].concat()),
                _ => continue,
            };
            self.tests.last_mut()?.message += &text;
        }
    }
}

/// Returns the name in a line of TAP, and whether its directive skips the test.
fn description(text: &str) -> (String, bool) {
    let (mut name, mut signs) = (String::new(), text.chars());
    while let Some(sign) = signs.next() {
        let rest = signs.as_str();
        match sign {
            '\\' if rest.starts_with(['\\', '#']) => name.extend(signs.next()),
            '#' if rest
                .trim_start()
                .get(..4)
                .is_some_and(|word| word.eq_ignore_ascii_case("skip")) =>
            {
                return (name.trim().to_owned(), true);
            }
            sign => name.push(sign),
        }
    }
    (name.trim().to_owned(), false)
}

fn unescaped(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    unescape(&text).map_or_else(|_| text.to_string(), Into::into)
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> String {
    tag.try_get_attribute(name)
        .ok()
        .flatten()
        .map(|found| unescaped(&found.value))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        let report = Report::parse(text);
        let tests = report
            .tests
            .iter()
            .map(|test| format!("{} {:?} {}; ", test.name, test.end, test.message.trim()));
        format!("{}{}", String::from_iter(tests), report.is_whole)
    }

    #[test]
    fn tap_is_whole_only_with_its_plan() {
        for (text, expected) in [
            (
                "ok 1 - a \\# skip\r\nnot ok 2 b\n  ---\n  got: 1\n  ...\nokay\n1..2",
                "a # skip Passed ; b Failed got: 1; true",
            ),
            (
                "1..2\n    ok 1 - inner\nok 1 # Skipped\n",
                " Failed skipped;  NotReached ; true",
            ),
            (
                "# test: a\n# test: b\nok - b",
                "b Passed ; a NotReached ; true",
            ),
            ("ok - a", "a Passed ; false"),
            ("1..1\nok - a\nok - b", "a Passed ; b Passed ; false"),
            ("1..0", "false"),
        ] {
            assert_eq!(read(text), expected);
        }
        assert!(!Report::parse("1..99999999999").is_whole);
    }

    #[test]
    fn xml_is_whole_only_with_its_end() {
        let text = r#"<?xml version="1.0"?><testsuite name="s"><testcase name="a"><system-out>x</system-out></testcase>
            <testcase classname="C" name="b"><error>1 &lt; <![CDATA[2]]></error></testcase><testcase name="c"><skipped/></testcase></testsuite>"#;
        assert_eq!(
            read(text),
            "s.a Passed ; C.b Failed 1 < 2; s.c Failed skipped; true"
        );
        assert!((0..text.len()).all(|end| !Report::parse(&text[..end]).is_whole));
    }
}
