//! The forms in which runtimes report an exception. They are recognized by the output and not by the
//! job's language, because many languages share a runtime.

use std::sync::LazyLock;

use quorun_text::pattern::fixed;
use regex_lite::Regex;

use super::{Exception, beginning};

/// Length of the part of a report that a pattern reads, in bytes.
const WINDOW: usize = 2 << 10;

/// Each form has a mark in its first line, the exception's kind unless the report names one, and a
/// pattern from the beginning of that line. Distinctive forms come first.
#[rustfmt::skip] // a table
const FORMS: &[(&str, &str, &str)] = &[
    // C and C++
    ("SUMMARY: AddressSanitizer: ", "AddressSanitizer", r"^SUMMARY: \w+: (?<text>.*)"),
    ("terminate called after", "", r"^.* instance of '(?<kind>.+)'(?:\n +what\(\): (?<text>.*))?"),
    (": Assertion ", "assertion failed", r"^.*: Assertion [`'](?<text>.*)' failed"),
    // The JVM, and .NET or Mono
    ("Exception in thread \"", "", r#"^.*?Exception in thread ".*?" (?<kind>[\w.$]+)(?:: (?<text>.*))?"#),
    ("Unhandled exception. ", "", r"^Unhandled exception\. (?<kind>[\w.+]+)(?:: (?<text>.*))?"),
    ("Unhandled Exception:", "", r"^Unhandled Exception:\s+(?<kind>[\w.+]+)(?:: (?<text>.*))?"),
    // Rust
    ("fatal runtime error: ", "fatal error", r"^fatal runtime error: (?<text>.*)"),
    (" panicked at ", "panic", r"^thread .*:\n(?<text>.*)"),
    // Go and Zig
    ("panic: ", "panic", r"^.*?panic: (?<text>.*)"),
    ("fatal error: ", "fatal error", r"^fatal error: (?<text>.*)"),
    (": runtime error: ", "undefined behavior", r"^.*:\d+: runtime error: (?<text>.*)"),
    // PHP
    ("Uncaught ", "", r"^.*?Uncaught (?<kind>[^\s:]+)(?:: (?<text>.*?))?(?: in \S+:\d+)?(?:\n|$)"),
    // Elixir, Erlang, Julia, Nim, OCaml and D
    ("** (", "", r"^\*\* \((?<kind>[\w.]+)\)(?<text>.*)"),
    ("exception error: ", "error", r"^.*?exception error: (?<text>.*)"),
    ("ERROR: LoadError: ", "", r"^ERROR: LoadError: (?<kind>\w+Error):?(?<text>.*)"),
    ("Error: unhandled exception: ", "", r"^.*?exception: (?<text>.*)\[(?<kind>\w+)\]"),
    ("Fatal error: exception ", "", r"^Fatal error: exception (?<kind>[\w.]+)(?<text>.*)"),
    (".d(", "", r"^(?<kind>[\w.]+)@\S+: (?<text>.*)"),
    // Swift, Fortran, Lua and R
    ("Fatal error: ", "fatal error", r"^.*?Fatal error: (?<text>.*)"),
    ("Fortran runtime error: ", "error", r"^Fortran runtime error: (?<text>.*)"),
    ("lua: ", "error", r"^\S*lua: (?:\S+:\d+: )?(?<text>.*)"),
    ("Error in ", "error", r"^Error in .*? :\s+(?<text>.*)"),
    // SQLite, Bash and Perl
    (" error near line ", "SQL error", r"^\w+ error near line \d+: (?<text>.*)"),
    (": line ", "error", r"^\S+: line \d+: (?<text>.*)"),
    (" line ", "die", r"^(?<text>.*) at \S+ line \d+[.,]"),
];

static PATTERNS: LazyLock<Vec<Regex>> =
    LazyLock::new(|| FORMS.iter().map(|(_, _, pattern)| fixed(pattern)).collect());

pub(super) fn find(stderr: &str) -> Option<Exception> {
    let readers = [of_python, of_node, of_ruby, by_form];
    readers.iter().find_map(|read| read(stderr))
}

pub(super) fn read_summary(line: &str) -> Option<Exception> {
    static SUMMARY: LazyLock<Regex> = LazyLock::new(|| {
        fixed(r"^(SQL error|[A-Za-z_]\S*?)(?: \[\w+\]| in line \d+)?(?:: (.*)|:?$)")
    });
    if let Some(value) = line.strip_prefix("Uncaught ") {
        return Some(Exception::new("thrown value", value));
    }
    let parts = SUMMARY.captures(beginning(line, WINDOW))?;
    Some(Exception::new(
        &parts[1],
        parts.get(2).map_or("", |text| text.as_str()),
    ))
}

fn by_form(stderr: &str) -> Option<Exception> {
    FORMS
        .iter()
        .zip(&*PATTERNS)
        .find_map(|((mark, kind, _), pattern)| {
            let before = &stderr[..stderr.rfind(mark)?];
            let line_start = before.rfind('\n').map_or(0, |end| end + 1);
            let parts = pattern.captures(beginning(&stderr[line_start..], WINDOW))?;
            let part = |name| parts.name(name).map(|part| part.as_str());
            Some(Exception::new(
                part("kind").unwrap_or(kind),
                part("text").unwrap_or_default(),
            ))
        })
}

/// Reads the line behind the indented frames of the last trace.
fn of_python(stderr: &str) -> Option<Exception> {
    let (_, trace) = stderr.rsplit_once("Traceback (most recent call last):\n")?;
    read_summary(trace.lines().find(|line| !line.starts_with(' '))?)
}

/// Reads the line behind the quoted source. Only an `Error` has an empty line before it.
fn of_node(stderr: &str) -> Option<Exception> {
    let (report, _) = stderr.rsplit_once("\nNode.js v")?;
    let lines = Vec::from_iter(report.lines());
    // The mark under a very long line is only white space.
    let is_mark = |line: &&str| !line.is_empty() && line.trim().bytes().all(|byte| byte == b'^');
    let raised = match lines
        .iter()
        .position(is_mark)
        .map(|mark| &lines[mark + 1..])
    {
        Some(["", summary, ..]) => read_summary(summary),
        Some([value, ..]) => Some(Exception::new("thrown value", value)),
        _ => None,
    };
    raised.or_else(|| {
        let frame = lines.iter().position(|line| line.starts_with("    at "))?;
        read_summary(lines[..frame].last()?)
    })
}

/// Reads the first report, because those of its causes follow it.
fn of_ruby(stderr: &str) -> Option<Exception> {
    stderr.lines().find_map(|line| {
        let (_, method) = line.split_once(":in ")?;
        let (_, raised) = method.split_once("': ")?;
        let (text, kind) = raised.strip_suffix(')')?.rsplit_once(" (")?;
        Some(Exception::new(kind, text))
    })
}
