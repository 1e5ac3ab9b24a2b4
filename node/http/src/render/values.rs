//! Values that the representations of jobs have in common: words, times, and bytes as text or
//! base64.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use quorun_api::job::Cause;
use quorun_api::words;
use quorun_model::{Content, DeliveryState, JobState, Outcome, Party, Priority, Reason, Verdict};
use quorun_sandbox::Stream;

/// Converts microseconds to milliseconds, rounded.
pub const fn us_to_ms(us: u64) -> u64 {
    (us + 500) / 1000
}

/// Returns a duration in whole milliseconds.
pub fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a Unix time in milliseconds as RFC 3339 in UTC.
pub fn time(ms: u64) -> String {
    /// End of the year 9999, the last that the format has. Programs choose the times of their files.
    const LATEST_MS: u64 = 253_402_300_799_999;
    let ms = ms.min(LATEST_MS);
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

/// Returns the word for a state of a job.
pub const fn state(state: JobState) -> words::JobState {
    match state {
        JobState::Queued => words::JobState::Queued,
        JobState::Running => words::JobState::Running,
        JobState::Finished => words::JobState::Finished,
    }
}

/// Returns the word for a verdict.
pub const fn verdict(verdict: Verdict) -> words::Verdict {
    match verdict {
        Verdict::Accepted => words::Verdict::Accepted,
        Verdict::WrongAnswer => words::Verdict::WrongAnswer,
        Verdict::CompileError => words::Verdict::CompileError,
        Verdict::RuntimeError => words::Verdict::RuntimeError,
        Verdict::TimeLimit => words::Verdict::TimeLimit,
        Verdict::MemoryLimit => words::Verdict::MemoryLimit,
        Verdict::OutputLimit => words::Verdict::OutputLimit,
        Verdict::Cancelled => words::Verdict::Cancelled,
        Verdict::InternalError => words::Verdict::InternalError,
    }
}

/// Returns the cause of an outcome's verdict, if it has one.
pub fn cause(outcome: &Outcome) -> Option<Cause> {
    let cause = outcome.cause()?;
    let party = match cause.party {
        Party::Program => words::Party::Program,
        Party::Compiler => words::Party::Compiler,
        Party::Checker => words::Party::Checker,
        Party::Interactor => words::Party::Interactor,
        Party::Grader => words::Party::Grader,
        Party::Cluster => words::Party::Cluster,
    };
    let reason = match cause.reason {
        Reason::CpuTime => words::Reason::CpuTime,
        Reason::WallTime => words::Reason::WallTime,
        Reason::Memory => words::Reason::Memory,
        Reason::Output => words::Reason::Output,
        Reason::FileSize => words::Reason::FileSize,
        Reason::Processes => words::Reason::Processes,
        Reason::Sockets => words::Reason::Sockets,
        Reason::Signal(_) => words::Reason::Signal,
        Reason::ExitCode => words::Reason::ExitCode,
        Reason::NotStarted => words::Reason::NotStarted,
        Reason::SyntaxError => words::Reason::SyntaxError,
        Reason::WrongAnswer => words::Reason::WrongAnswer,
        Reason::LongAnswer => words::Reason::LongAnswer,
        Reason::EndedEarly => words::Reason::EndedEarly,
        Reason::NotCompiled => words::Reason::NotCompiled,
        Reason::InvalidResult => words::Reason::InvalidResult,
        Reason::InvalidInput => words::Reason::InvalidInput,
        Reason::Interrupted => words::Reason::Interrupted,
        Reason::Internal => words::Reason::Internal,
    };
    let signal = match cause.reason {
        Reason::Signal(signal) => Some(signal),
        _ => None,
    };
    Some(Cause {
        party,
        reason,
        signal,
    })
}

/// Returns the word for a priority.
pub const fn priority(priority: Priority) -> words::Priority {
    match priority {
        Priority::High => words::Priority::High,
        Priority::Normal => words::Priority::Normal,
        Priority::Low => words::Priority::Low,
    }
}

/// Returns the word for the state of a callback.
pub const fn delivery_state(state: DeliveryState) -> words::DeliveryState {
    match state {
        DeliveryState::Waiting => words::DeliveryState::Waiting,
        DeliveryState::Pending => words::DeliveryState::Pending,
        DeliveryState::Delivered => words::DeliveryState::Delivered,
        DeliveryState::Failed => words::DeliveryState::Failed,
    }
}

/// Returns the word for an output stream.
pub const fn stream(stream: Stream) -> words::Stream {
    match stream {
        Stream::Stdout => words::Stream::Stdout,
        Stream::Stderr => words::Stream::Stderr,
    }
}

/// Encoding of program output and files in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// Text. Invalid UTF-8 is shown with replacement characters, and the bytes are added in base64.
    #[default]
    Text,
    /// Base64, in a field whose name ends with `_base64`.
    Base64,
}

impl Encoding {
    /// Represents output as text, base64 or both.
    pub fn output(self, bytes: &Bytes) -> (Option<String>, Option<String>) {
        match self.file(bytes) {
            (None, base64) if self == Self::Text => {
                (Some(String::from_utf8_lossy(bytes).into_owned()), base64)
            }
            either => either,
        }
    }

    /// Represents a file as text only if all of it is UTF-8, otherwise as base64.
    pub fn file(self, content: &Bytes) -> (Option<String>, Option<String>) {
        match (self, std::str::from_utf8(content)) {
            (Self::Text, Ok(text)) => (Some(text.to_owned()), None),
            _ => (None, Some(BASE64.encode(content))),
        }
    }
}

/// Content in a response: text, base64, and the hash of a stored file.
pub type ContentFields = (Option<String>, Option<String>, Option<String>);

/// Represents content that was printed or read by a program. See [`Encoding::output`].
pub fn text_fields(content: &Content, encoding: Encoding) -> ContentFields {
    fields(content, |bytes| encoding.output(bytes))
}

/// Represents the content of a file. See [`Encoding::file`].
pub fn file_fields(content: &Content, encoding: Encoding) -> ContentFields {
    fields(content, |bytes| encoding.file(bytes))
}

fn fields(
    content: &Content,
    inline: impl FnOnce(&Bytes) -> (Option<String>, Option<String>),
) -> ContentFields {
    match content {
        Content::Inline(bytes) => {
            let (text, base64) = inline(bytes);
            (text, base64, None)
        }
        Content::Stored(stored) => (None, None, Some(stored.hash.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_match_ledger() {
        for word in [JobState::Queued, JobState::Running, JobState::Finished] {
            assert_eq!(state(word).to_string(), word.as_str());
        }
        for word in Verdict::ALL {
            assert_eq!(verdict(word).to_string(), word.as_str());
        }
        for word in Priority::ALL {
            assert_eq!(priority(word).to_string(), word.as_str());
        }
        for word in [
            DeliveryState::Waiting,
            DeliveryState::Pending,
            DeliveryState::Delivered,
            DeliveryState::Failed,
        ] {
            assert_eq!(delivery_state(word).to_string(), word.as_str());
        }
    }

    #[test]
    fn binary_output_is_text_and_base64() {
        let some = |text: &str| Some(text.to_owned());
        let (text, binary) = (Bytes::from("é"), Bytes::from_static(b"a\xff"));
        assert_eq!(Encoding::Text.output(&text), (some("é"), None));
        assert_eq!(
            Encoding::Text.output(&binary),
            (some("a\u{fffd}"), some("Yf8="))
        );
        assert_eq!(Encoding::Text.file(&binary), (None, some("Yf8=")));
        assert_eq!(Encoding::Base64.output(&text), (None, some("w6k=")));
    }
}
