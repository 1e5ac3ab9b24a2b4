//! OpenTelemetry traces of jobs. The submission carries the context from the node that accepts a job
//! to those that execute it. Each node sends its spans to the collector, as OTLP in JSON.

mod collector;
mod exporter;

use std::fmt;
use std::time::SystemTime;

use serde_json::{Value, json};

pub use self::collector::Collector;
pub use self::exporter::export;

tokio::task_local! {
    /// Span of the request that this task handles. Its jobs continue the trace.
    pub static REQUEST: Context;
}

/// Place in a trace. It is displayed as a W3C `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    trace: u128,
    /// 0 before the first span.
    span: u64,
    /// True if the trace is recorded.
    pub sampled: bool,
}

impl Context {
    /// Begins a trace, which is recorded in so many cases of a hundred.
    #[must_use]
    pub fn root(percent: u8) -> Self {
        let trace = uuid::Uuid::now_v7().as_u128();
        Self {
            trace,
            span: 0,
            sampled: fastrand::u8(..100) < percent,
        }
    }

    /// Parses a `traceparent`. Later versions may have further fields.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let mut fields = text.split('-');
        let [version, trace, span, flags] = [2, 32, 16, 2].map(|digits| {
            let field = fields
                .next()
                .filter(|field| field.len() == digits && field.bytes().all(is_digit))?;
            u128::from_str_radix(field, 16).ok()
        });
        let context = Self {
            trace: trace?,
            span: span?.try_into().ok()?,
            sampled: flags? & 1 == 1,
        };
        let is_known = version? != 0xff && (version? > 0 || fields.next().is_none());
        (is_known && context.trace != 0 && context.span != 0).then_some(context)
    }

    /// Begins a span below this place.
    #[must_use]
    pub fn span(self, name: impl Into<String>) -> Span {
        Span {
            context: Self {
                span: fastrand::u64(1..),
                ..self
            },
            parent: self.span,
            name: name.into(),
            began: SystemTime::now(),
            is_server: false,
            has_failed: false,
            attributes: Vec::new(),
        }
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "00-{:032x}-{:016x}-0{}",
            self.trace,
            self.span,
            u8::from(self.sampled)
        )
    }
}

/// An operation in a trace. It ends when it is dropped.
#[derive(Debug)]
pub struct Span {
    /// Place of the spans below it.
    pub context: Context,
    /// Time at which the operation began.
    pub began: SystemTime,
    /// True if it handles a request.
    pub is_server: bool,
    /// True if Quorun has failed, as opposed to a program or a client.
    pub has_failed: bool,
    parent: u64,
    name: String,
    attributes: Vec<Value>,
}

impl Span {
    /// Adds an attribute: a text or a whole number.
    pub fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.attributes.push(attribute(key, &value.into()));
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let Some(place) = exporter::place() else {
            return;
        };
        let nanoseconds = |time: SystemTime| {
            time.duration_since(SystemTime::UNIX_EPOCH)
                .unwrap_or_default()
                .as_nanos()
                .to_string()
        };
        let parent = (self.parent != 0).then(|| format!("{:016x}", self.parent));
        place.send(json!({
            "traceId": format!("{:032x}", self.context.trace),
            "spanId": format!("{:016x}", self.context.span),
            "parentSpanId": parent.unwrap_or_default(),
            "name": self.name,
            "kind": if self.is_server { 2 } else { 1 },
            "startTimeUnixNano": nanoseconds(self.began),
            "endTimeUnixNano": nanoseconds(SystemTime::now()),
            "attributes": self.attributes,
            "status": { "code": if self.has_failed { 2 } else { 0 } },
        }));
    }
}

fn attribute(key: &str, value: &Value) -> Value {
    match value {
        Value::Number(number) => json!({ "key": key, "value": { "intValue": number.to_string() } }),
        text => json!({ "key": key, "value": { "stringValue": text } }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_traceparents_are_continued() {
        let (trace, span) = ("ab".repeat(16), "0c".repeat(8));
        let valid = format!("00-{trace}-{span}-01");
        assert_eq!(Context::parse(&valid).unwrap().to_string(), valid);
        assert!(
            !Context::parse(&format!("01-{trace}-{span}-02-more"))
                .unwrap()
                .sampled
        );
        for invalid in [
            format!("{valid}-more"),
            valid.to_uppercase(),
            format!("ff-{trace}-{span}-01"),
            format!("00-{:032}-{span}-01", 0),
            format!("00-{trace}-{:016}-01", 0),
            format!("00-{trace}-{span}-+1"),
            format!("00-{trace}-{span}"),
        ] {
            assert_eq!(Context::parse(&invalid), None, "{invalid}");
        }
    }
}
