//! Problems and samples as benchmarks publish them, and the jobs that follow from them.

use std::io::Read as _;

use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use flate2::read::ZlibDecoder;
use serde::Deserialize;
use serde_json::{Value, json};

/// Assertion that runs the tests of BigCodeBench.
const UNIT_TESTS: &str = "import unittest\nunittest.main(defaultTest='TestCases')";

/// Modules that LiveCodeBench imports for a program, with all their names.
const ASSUMED: &str = "string, re, datetime, collections, heapq, bisect, copy, math, random, statistics, itertools, functools, operator, io, sys, json, builtins, typing";

/// Maximum size of the unpacked tests of a problem, in bytes.
const MAX_UNPACKED: u64 = 1 << 30;

/// Code of a sample.
pub enum Code {
    /// Continues the problem's prompt, if that is code.
    Completion(String),
    /// A whole program.
    Solution(String),
}

/// Returns the samples in a record, or with `reference` the benchmark's own solution.
pub fn samples(record: &Value, reference: bool) -> Result<Vec<Code>, String> {
    let fields: &[&str] = match reference {
        true => &["canonical_solution", "code"],
        false => &["solution", "completion", "code_list"],
    };
    let found = fields
        .iter()
        .find_map(|name| Some((*name, record.get(name)?)));
    let (name, value) = found.ok_or_else(|| format!("{} is missing", fields.join(" or ")))?;
    let texts = match value {
        Value::Array(texts) if !texts.is_empty() => texts,
        one => std::slice::from_ref(one),
    };
    let code = |text: &Value| match (text.as_str(), name) {
        (Some(text), "completion" | "canonical_solution") => Ok(Code::Completion(text.to_owned())),
        (Some(text), _) => Ok(Code::Solution(text.to_owned())),
        (None, _) => Err(format!(
            "{name} should be a string, or a list of one or more"
        )),
    };
    texts.iter().map(code).collect()
}

/// A problem.
#[derive(Default)]
pub struct Problem {
    /// Fields of a job that describe its tests.
    pub job: Value,
    /// Code before a completion.
    prompt: String,
    /// Code before any sample.
    imports: String,
}

impl Problem {
    /// Reads a problem of HumanEval, MBPP, EvalPlus, BigCodeBench or LiveCodeBench.
    pub fn read(record: &Value) -> anyhow::Result<Self> {
        let text = |name: &str| record[name].as_str();
        let language = text("language").unwrap_or("python");
        ensure!(
            language.eq_ignore_ascii_case("python"),
            "only problems in Python can be read, not in {language}"
        );
        ensure!(
            record.get("plus_input").is_none(),
            "plus_input has no expected values; take the file that EvalPlus publishes as OriginFmt"
        );
        if record.get("public_test_cases").is_some() {
            return live_code_bench(record);
        }
        let mut setup: Vec<String> = embedded(record, "test_imports")?;
        setup.extend(text("test_setup_code").map(str::to_owned));
        let is_mbpp = record.get("test_list").is_some();
        let assertions = match (text("test"), text("entry_point")) {
            (Some(test), _) if test.contains("class TestCases(") => {
                vec![format!("{test}\n{UNIT_TESTS}")]
            }
            (Some(test), Some(name)) if !is_mbpp || test.contains("def check(candidate") => {
                vec![format!("{test}\ncheck({name})")]
            }
            (Some(test), _) if is_mbpp => vec![test.to_owned()],
            (None, _) if is_mbpp => embedded(record, "test_list")?,
            _ => bail!("a problem needs test with entry_point, or test_list, or public_test_cases"),
        };
        ensure!(!assertions.is_empty(), "test_list is empty");
        // As `stdin`, a large assertion can become a stored file.
        let tests = Vec::from_iter(assertions.iter().map(|code| json!({ "stdin": code })));
        let prompt = match is_mbpp {
            true => "",
            false => text("complete_prompt")
                .or(text("prompt"))
                .context("prompt is missing")?,
        };
        Ok(Self {
            job: json!({ "setup": setup.join("\n"), "tests": tests, "share_process": true }),
            prompt: prompt.to_owned(),
            imports: String::new(),
        })
    }

    /// Returns the program of a sample. It is never empty, so that an empty sample is a wrong one.
    pub fn source(&self, code: &Code) -> String {
        let Self {
            imports, prompt, ..
        } = self;
        match code {
            Code::Completion(text) => format!("{imports}{prompt}{text}\n#"),
            Code::Solution(text) => format!("{imports}{text}\n#"),
        }
    }
}

#[derive(Deserialize)]
struct Case {
    input: String,
    output: String,
}

fn live_code_bench(record: &Value) -> anyhow::Result<Problem> {
    let mut cases: Vec<Case> = embedded(record, "public_test_cases")?;
    cases.extend(embedded::<Vec<Case>>(record, "private_test_cases")?);
    let metadata: Value = embedded(record, "metadata")?;
    let function = metadata["func_name"].as_str();
    let tests = Vec::from_iter(cases.into_iter().map(|Case { input, output }| {
        // Each argument has a line. They stay text, so that no digit is lost.
        let arguments = function.map(|_| format!("[{}]", input.trim().replace('\n', ",")));
        json!({ "stdin": arguments.unwrap_or(input), "expected": output })
    }));
    Ok(match function {
        Some(name) => Problem {
            job: json!({ "function": format!("Solution.{name}"), "tolerance": 0, "share_process": true, "tests": tests }),
            ..Problem::default()
        },
        None => {
            let names = String::from_iter(
                ASSUMED
                    .split(", ")
                    .map(|name| format!("from {name} import *; ")),
            );
            Problem {
                job: json!({ "checker": "tokens", "tests": tests }),
                imports: format!("{names}import {ASSUMED}; sys.setrecursionlimit(50000)\n"),
                prompt: String::new(),
            }
        }
    })
}

/// Reads an optional field, which may be JSON within a string.
fn embedded<T: Default + for<'a> Deserialize<'a>>(record: &Value, name: &str) -> anyhow::Result<T> {
    let read = || match &record[name] {
        Value::Null => anyhow::Ok(T::default()),
        Value::String(text) if text.is_empty() => Ok(T::default()),
        Value::String(text) if text.trim_start().starts_with(['[', '{']) => {
            Ok(serde_json::from_str(text)?)
        }
        Value::String(text) => Ok(serde_json::from_slice(&unpacked(text)?)?),
        value => Ok(T::deserialize(value)?),
    };
    read().with_context(|| name.to_owned())
}

/// Unpacks private tests of LiveCodeBench: a pickled string, compressed, in base64. Nothing but a string
/// is accepted, so the pickle cannot run code.
fn unpacked(text: &str) -> anyhow::Result<Vec<u8>> {
    let mut pickle = Vec::new();
    ZlibDecoder::new(&BASE64.decode(text)?[..])
        .take(MAX_UNPACKED)
        .read_to_end(&mut pickle)?;
    let mut rest = &pickle[..];
    let string = loop {
        match rest {
            // The opcodes PROTO and FRAME, and SHORT_BINUNICODE and BINUNICODE.
            [0x80, _, behind @ ..] | [0x95, _, _, _, _, _, _, _, _, behind @ ..] => rest = behind,
            [0x8c, length, behind @ ..] => break behind.get(..usize::from(*length)),
            [b'X', a, b, c, d, behind @ ..] => {
                break behind.get(..u32::from_le_bytes([*a, *b, *c, *d]) as usize);
            }
            _ => break None,
        }
    };
    Ok(string
        .context("it is no pickled string of at most 1 GiB")?
        .to_vec())
}
