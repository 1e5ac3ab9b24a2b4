//! JUnit's XML.

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

use super::{End, Report, ReportedTest, SKIPPED};

/// Returns whether a report can begin with this line.
pub(super) fn begins(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("<?xml")
        || line.starts_with('<') && (line.contains("<testsuite") || line.contains("<testcase"))
}

pub(super) fn read(report: &mut Report, text: &str) -> Option<()> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    // The attribute `name` of each open element.
    let mut open = Vec::<String>::new();
    let mut in_case = false;
    let mut in_message = false;

    loop {
        let text = match reader.read_event().ok()? {
            Event::Start(tag) => {
                match tag.name().as_ref() {
                    b"testcase" => {
                        add_case(report, &tag, open.last())?;
                        in_case = true;
                    }
                    b"failure" | b"error" if !in_case => return None,
                    b"failure" | b"error" | b"skipped" if in_case => {
                        let test = report.tests.last_mut()?;
                        fail(test, &tag);
                        in_message = test.message.is_empty();
                    }
                    _ => {}
                }
                open.push(attribute(&tag, "name"));
                continue;
            }
            Event::End(tag) => {
                open.pop();
                in_case &= tag.name().as_ref() != b"testcase";
                in_message = false;
                continue;
            }
            Event::Eof => return open.is_empty().then_some(()),
            Event::Text(text) if in_message => unescaped(&text),
            Event::CData(text) if in_message => String::from_utf8_lossy(&text).into_owned(),
            Event::GeneralRef(name) if in_message => unescaped(&[b"&", &*name, b";"].concat()),
            _ => continue,
        };
        report.tests.last_mut()?.message += &text;
    }
}

fn add_case(report: &mut Report, tag: &BytesStart<'_>, suite: Option<&String>) -> Option<()> {
    let mut name = attribute(tag, "name");
    let class = attribute(tag, "classname");
    // Node gives all tests the class `test`.
    let outer = if matches!(&*class, "" | "test") {
        suite
    } else {
        Some(&class)
    };
    if let Some(outer) = outer
        && !outer.is_empty()
        && *outer != name
    {
        name = format!("{outer:.200}.{name}");
    }

    // GoogleTest marks a disabled test like this.
    let is_disabled = attribute(tag, "status") == "notrun";
    report.add(
        name,
        if is_disabled {
            End::LeftOut
        } else {
            End::Passed
        },
        "",
    )
}

/// Applies the element of a failure, an error or a skip.
fn fail(test: &mut ReportedTest, tag: &BytesStart<'_>) {
    let is_skip = tag.name().as_ref() == b"skipped";
    if is_skip && matches!(&*attribute(tag, "type"), "pytest.xfail" | "todo") {
        test.end = End::LeftOut;
    } else if test.end != End::LeftOut {
        test.end = End::Failed;
    }
    test.message = if is_skip {
        SKIPPED.to_owned()
    } else {
        attribute(tag, "message")
    };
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
