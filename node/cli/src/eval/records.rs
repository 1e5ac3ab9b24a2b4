//! Files of JSON objects: one on each line, or all in one list. They may be compressed with gzip.

use std::fmt;
use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Read as _};
use std::path::Path;

use anyhow::Context as _;
use flate2::bufread::MultiGzDecoder;
use quorun_api::words::AnswerKind;
use quorun_text::{Encoding, decode, python_json};
use regex_lite::{Captures, Regex};
use serde_json::Value;

use crate::text_files::TextArgs;

/// An object of a file.
pub struct Record {
    /// Number of its line, or its place in the list, from 1.
    pub line: usize,
    /// The object, or the reason why it cannot be read.
    pub value: Result<Value, String>,
}

/// Reads a file record by record, because files of problems can take gigabytes.
pub fn read(
    path: &Path,
    text: TextArgs,
) -> anyhow::Result<Box<dyn Iterator<Item = anyhow::Result<Record>>>> {
    let context = format!("read {}", path.display());
    let mut reader = open(path).context(context.clone())?;

    // Lines of UTF-16 do not end at a byte, and a single line of a code page can be valid UTF-8.
    if Encoding::for_bom(reader.fill_buf()?).is_some() || text.encoding.is_some() {
        let mut content = Vec::new();
        reader.read_to_end(&mut content).context(context.clone())?;
        reader = Box::new(Cursor::new(text.decode(path, &content)?.into_owned()));
    }

    if reader.fill_buf()?.trim_ascii_start().starts_with(b"[") {
        let mut content = Vec::new();
        reader.read_to_end(&mut content).context(context.clone())?;
        let values =
            parse(&text.decode(path, &content)?).and_then(serde_json::from_value::<Vec<Value>>);
        let values = values.context(context)?;
        return Ok(Box::new((1..).zip(values).map(|(line, value)| {
            Ok(Record {
                line,
                value: Ok(value),
            })
        })));
    }
    Ok(Box::new((1..).zip(reader.split(b'\n')).filter_map(
        move |(line, text)| match text {
            Ok(text) if text.trim_ascii().is_empty() => None,
            Ok(text) => Some(Ok(Record {
                line,
                value: parse_line(&text),
            })),
            Err(error) => Some(Err(error).context(context.clone())),
        },
    )))
}

fn parse_line(line: &[u8]) -> Result<Value, String> {
    let text = decode(line, None).map_err(|error| format!("the line {}", error.with_option()))?;
    parse(&text)
        .map_err(|error| format!("not JSON: {error}").replace(" at line 1 column ", " at column "))
}

/// Parses JSON as Python writes it. Half of a surrogate pair is no character, and becomes U+FFFD.
fn parse(text: &str) -> serde_json::Result<Value> {
    python_json::parse(text.as_bytes()).or_else(|error| {
        let escapes = r"(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)|\\.";
        let Ok(escapes) = Regex::new(escapes) else {
            return Err(error);
        };
        let mended = escapes.replace_all(text, |found: &Captures<'_>| match found.get(1) {
            Some(_) => r"\ufffd".to_owned(),
            None => found[0].to_owned(),
        });
        python_json::parse(mended.as_bytes())
    })
}

/// Returns a reader of the file's content, without its compression.
fn open(path: &Path) -> anyhow::Result<Box<dyn BufRead>> {
    let mut reader: Box<dyn BufRead> = Box::new(BufReader::new(File::open(path)?));
    if reader.fill_buf()?.starts_with(b"\x1f\x8b") {
        reader = Box::new(BufReader::new(MultiGzDecoder::new(reader)));
    }
    Ok(reader)
}

/// Returns the id of the problem that a record belongs to. MBPP's `11` is `Mbpp/11` in EvalPlus.
pub fn task(record: &Value) -> Result<String, String> {
    let names = ["task_id", "question_id", "problem_id", "id", "name"];
    match names.into_iter().find_map(|name| record.get(name)) {
        Some(Value::String(id)) => Ok(id.strip_prefix("Mbpp/").unwrap_or(id).to_owned()),
        Some(Value::Number(id)) => Ok(id.to_string()),
        _ => Err("task_id (or question_id) is missing".to_owned()),
    }
}

/// Returns the kind and the code of the samples in a record.
pub fn samples(record: &Value) -> Result<(AnswerKind, Vec<String>), String> {
    let fields = ["solution", "completion", "code_list"];
    let found = fields
        .iter()
        .find_map(|name| Some((*name, record.get(name)?)));
    let (name, value) = found.ok_or_else(|| format!("{} is missing", fields.join(" or ")))?;
    let texts = match value {
        Value::Array(texts) if !texts.is_empty() => texts,
        one => std::slice::from_ref(one),
    };

    let texts = texts.iter().map(|text| text.as_str().map(str::to_owned));
    let Some(texts) = texts.collect() else {
        return Err(format!(
            "{name} should be a string, or a list of one or more"
        ));
    };
    match name {
        "completion" => Ok((AnswerKind::Completion, texts)),
        _ => Ok((AnswerKind::Solution, texts)),
    }
}

/// Returns a message about a line of a file.
pub fn at(path: &Path, line: usize, message: impl fmt::Display) -> String {
    crate::printable::line(&format!("{}:{line}: {message}", path.display()))
}
