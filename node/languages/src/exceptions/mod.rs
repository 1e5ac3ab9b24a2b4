//! Reads the exception that has ended a program from what its runtime has printed.
//!
//! A program can print such a report itself, so all of an [`Exception`] is text of its choice. Only
//! [`Exception::standard_name`] is safe to show of a hidden test case.

mod reports;
mod standard;
#[cfg(test)]
mod tests;

use std::fmt;

/// Length of the end of stderr that is searched, in bytes. The trace of a stack overflow fits.
const TAIL_BYTES: usize = 128 << 10;
/// Maximum length of a type's name, in bytes.
const MAX_NAME: usize = 128;
/// Maximum length of an exception's text, in bytes.
const MAX_TEXT: usize = 512;
/// Beginning of the text with which a problem's solution rejects an input.
const INVALID_INPUT: &str = "invalid input:";

/// An uncaught exception, a panic, or the finding of a sanitizer.
#[derive(Debug, PartialEq, Eq)]
pub struct Exception {
    /// Its type, or a word such as `panic` if its runtime has no types.
    kind: String,
    /// First line of its message.
    text: String,
}

impl Exception {
    fn new(kind: &str, text: &str) -> Self {
        Self {
            kind: beginning(kind, MAX_NAME).to_owned(),
            text: beginning(text, MAX_TEXT).to_owned(),
        }
    }

    /// Returns the exception that a runtime has reported.
    #[must_use]
    pub fn from_stderr(stderr: &[u8]) -> Option<Self> {
        let tail = &stderr[stderr.len().saturating_sub(TAIL_BYTES)..];
        reports::find(&String::from_utf8_lossy(tail))
    }

    /// Reads a line such as `KeyError: 3`, as the harnesses record it.
    #[must_use]
    pub fn from_summary(line: &str) -> Option<Self> {
        reports::read_summary(line)
    }

    /// Returns its type. Where a runtime has none, well-known messages tell its errors apart.
    #[must_use]
    pub fn name(&self) -> String {
        match standard::phrase(&self.kind, &self.text) {
            Some(phrase) => format!("{}: {phrase}", self.kind),
            None => self.kind.clone(),
        }
    }

    /// Returns a name that consists only of words from fixed lists.
    #[must_use]
    pub fn standard_name(&self) -> String {
        if standard::is_kind(&self.kind) {
            self.name()
        } else {
            "other exception".to_owned()
        }
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.text.as_str() {
            "" => f.write_str(&self.kind),
            text => write!(f, "{}: {text}", self.kind),
        }
    }
}

/// Returns the name of a signal by which programs crash.
#[must_use]
pub const fn crash_name(signal: i32) -> Option<&'static str> {
    Some(match signal {
        4 => "SIGILL",
        5 => "SIGTRAP",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        11 => "SIGSEGV",
        _ => return None,
    })
}

/// Returns the text with which a solution has rejected its input: that of its exception, or a line of
/// its own. It must begin with the mark, because traces quote source lines that contain it.
#[must_use]
pub fn input_rejection(stderr: &[u8]) -> Option<String> {
    let raised = Exception::from_stderr(stderr).map(|exception| exception.text);
    let printed = String::from_utf8_lossy(stderr);
    let mut texts = raised.as_deref().into_iter().chain(printed.lines());
    let text = texts.find(|text| {
        text.get(..INVALID_INPUT.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(INVALID_INPUT))
    })?;
    Some(beginning(text, MAX_TEXT).to_owned())
}

fn beginning(text: &str, bytes: usize) -> &str {
    text[..text.floor_char_boundary(bytes)].trim()
}
