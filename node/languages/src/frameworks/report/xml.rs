//! JUnit's XML, as Ant, Surefire, pytest, GoogleTest, CTest and Node write it.

use std::collections::BTreeMap;

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

use super::{End, Report, ReportedTest, SKIPPED, line_at};

/// Values of `status` and `result` with which a case can pass.
const GOOD_STATES: [&str; 9] = [
    "",
    "completed",
    "ok",
    "pass",
    "passed",
    "run",
    "succeeded",
    "success",
    "successful",
];

/// An open element.
#[derive(Default)]
struct Element {
    /// Its attribute `name`.
    name: String,
    case: Option<Case>,
    /// Index in the report of each of its cases that has an identity.
    listed: BTreeMap<[String; 3], usize>,
}

struct Case {
    test: ReportedTest,
    /// Name, file and line, if another case with them is a further run of the same test.
    identity: Option<[String; 3]>,
    /// True if its own file turns it off or expects its failure, whatever else is reported.
    is_marked: bool,
}

/// Returns whether a report can begin with this line.
pub(super) fn begins(line: &str) -> bool {
    let line = line.trim_start_matches('\u{feff}').trim_start();
    line.starts_with("<?xml")
        || line.starts_with('<') && (line.contains("<testsuite") || line.contains("<testcase"))
}

/// Reads the documents from an offset on. A damaged one does not hide those after it.
pub(super) fn read(report: &mut Report, text: &str, mut offset: usize) -> Option<()> {
    while let Some(line) = text[offset..].split_inclusive('\n').next() {
        if !begins(line) {
            offset += line.len();
            continue;
        }

        // A line can have many documents. It is searched only once, since it is untrusted.
        let tags = ["<?xml", "<testsuite", "<testcase"];
        let last_tag = offset + tags.iter().filter_map(|tag| line.rfind(tag)).max()?;
        while offset <= last_tag {
            offset += text[offset..].find('<')?;
            let mut reader = Reader::from_str(&text[offset..]);
            reader.config_mut().expand_empty_elements = true;
            let read = read_document(report, &mut reader);
            let length = usize::try_from(reader.buffer_position()).ok()?;
            offset = text.ceil_char_boundary(offset + length.max(1));

            if let Err(reason) = read {
                report.error.get_or_insert_with(|| {
                    format!("line {} of the XML {reason}", line_at(text, offset - 1))
                });
            }
            if report.is_too_long {
                return None;
            }
        }
    }
    report.error.is_none().then_some(())
}

/// Reads up to the end of the root element.
fn read_document(report: &mut Report, reader: &mut Reader<&[u8]>) -> Result<(), &'static str> {
    let mut open = Vec::<Element>::new();
    let mut in_message = false;
    let mut result = Ok(());

    loop {
        let text = match reader.read_event().map_err(|_| "is not well-formed")? {
            Event::Start(tag) => {
                let mut element = Element {
                    name: attribute(&tag, "name"),
                    ..Element::default()
                };
                let case = open.last_mut().and_then(|parent| parent.case.as_mut());
                match (tag.name().as_ref(), case) {
                    ("testcase", _) => element.case = Some(Case::new(&tag, open.last())),
                    ("failure" | "error" | "skipped", Some(case)) => {
                        case.fail(&tag);
                        in_message = case.test.message.is_empty();
                    }
                    ("failure" | "error", None) => {
                        result = Err("ends a report with a failure outside its test cases");
                    }
                    _ => {}
                }
                open.push(element);
                continue;
            }
            Event::End(_) => {
                in_message = false;
                if let Some(case) = open.pop().and_then(|element| element.case) {
                    case.add_to(report, open.last_mut());
                }
                if open.is_empty() || report.is_too_long {
                    return result;
                }
                continue;
            }
            Event::Decl(_) if open.is_empty() => continue,
            Event::Eof | Event::Decl(_) => return Err("ends an incomplete document"),
            Event::Text(text) if in_message => unescaped(&text),
            Event::CData(text) if in_message => str::to_owned(&text),
            Event::GeneralRef(name) if in_message => unescaped(&["&", &*name, ";"].concat()),
            _ => continue,
        };
        if let [
            ..,
            Element {
                case: Some(case), ..
            },
            _,
        ] = &mut open[..]
        {
            case.test.message += &text;
        }
    }
}

impl Case {
    fn new(tag: &BytesStart<'_>, suite: Option<&Element>) -> Self {
        let mut name = attribute(tag, "name");
        let class = attribute(tag, "classname");

        // Two tests can have one title, but not one function. Node has only titles, and gives all
        // of them the class `test`.
        let function = name.split(['[', '(']).next().unwrap_or_default();
        let is_title = function.is_empty()
            || function.contains(' ')
            || class == "test" && !function.starts_with("test");
        let outer = match suite {
            Some(suite) if matches!(&*class, "" | "test") => &suite.name,
            _ => &class,
        };
        if !outer.is_empty() && *outer != name {
            name = format!("{outer:.200}.{name}");
        }
        let identity = [name.clone(), attribute(tag, "file"), attribute(tag, "line")];

        let states = ["status", "result"].map(|key| attribute(tag, key).to_lowercase());
        let state = states
            .iter()
            .map(String::as_str)
            .find(|state| !GOOD_STATES.contains(state));
        let (end, message) = match state {
            None => (End::Passed, String::new()),
            // GoogleTest's `notrun` is a disabled test. CTest's was not built, and has `<skipped>`.
            Some("disabled" | "notrun") => (End::LeftOut, String::new()),
            Some(state) => (End::Failed, format!("its status is {state}")),
        };
        Self {
            test: ReportedTest {
                name,
                end,
                message,
                ..ReportedTest::default()
            },
            identity: (!is_title).then_some(identity),
            is_marked: state == Some("disabled"),
        }
    }

    /// Applies the element of a failure, an error or a skip.
    fn fail(&mut self, tag: &BytesStart<'_>) {
        if tag.name().as_ref() == "skipped" {
            self.is_marked |= matches!(&*attribute(tag, "type"), "pytest.xfail" | "todo");
            SKIPPED.clone_into(&mut self.test.message);
        } else {
            self.test.message = attribute(tag, "message");
        }
        self.test.end = if self.is_marked {
            End::LeftOut
        } else {
            End::Failed
        };
    }

    /// Lists a test once. Any failure holds, because pytest writes a failed attempt like a pass.
    fn add_to(self, report: &mut Report, suite: Option<&mut Element>) {
        let mut index = report.tests.len();
        if let (Some(suite), Some(identity)) = (suite, self.identity) {
            index = *suite.listed.entry(identity).or_insert(index);
        }
        match report.tests.get_mut(index) {
            Some(earlier) if earlier.end.is_failure() || self.test.end == End::Passed => {}
            Some(earlier) => *earlier = self.test,
            None => report.add(self.test),
        }
    }
}

fn unescaped(text: &str) -> String {
    unescape(text).map_or_else(|_| text.to_owned(), Into::into)
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> String {
    tag.try_get_attribute(name)
        .ok()
        .flatten()
        .map(|found| unescaped(&found.value))
        .unwrap_or_default()
}
