//! A problem that has been read, its samples, and the jobs that judge them.

use std::collections::BTreeSet;

use quorun_languages::answers::{Prompt, Syntax, family, markdown, prepended, words};
use serde_json::{Value, json};

use super::recognition::Format;

/// Returns a program that the Python client sends too.
macro_rules! shared {
    ($name:literal) => {
        include_str!(concat!(
            "../../../../clients/python/quorun/programs/",
            $name
        ))
    };
}

pub const COMPARE_LINES: &str = shared!("compare_lines.py");
pub const COMPARE_AS_APPS: &str = shared!("compare_as_apps.py");
const START_ANSWER: &str = shared!("start_answer.py");
const STAND_IN: &str = shared!("stand_in.py");

/// These keep a job within the default limits of a cluster.
const MAX_CASES: u64 = 100;
const MAX_JOB_WALL_MS: u64 = 3_000_000;
/// Maximum number of functions of a program that solves nothing.
const MAX_NAMES: usize = 1000;

/// Code of a sample.
#[derive(Clone)]
pub enum Code {
    /// Continues the problem's prompt, if that is code.
    Completion(String),
    /// A whole program.
    Solution(String),
    /// The problem's own solution.
    Reference,
    /// Solves nothing. In Python, its functions return nothing, or an object that equals everything.
    StandIn { is_equal: bool },
}

/// Returns the samples in a record.
pub fn samples(record: &Value) -> Result<Vec<Code>, String> {
    let fields = ["solution", "completion", "code_list"];
    let found = fields
        .iter()
        .find_map(|name| Some((*name, record.get(name)?)));
    let (name, value) = found.ok_or_else(|| format!("{} is missing", fields.join(" or ")))?;
    let texts = match value {
        Value::Array(texts) if !texts.is_empty() => texts,
        one => std::slice::from_ref(one),
    };
    let code = |text: &Value| match (text.as_str(), name) {
        (Some(text), "completion") => Ok(Code::Completion(text.to_owned())),
        (Some(text), _) => Ok(Code::Solution(text.to_owned())),
        (None, _) => Err(format!(
            "{name} should be a string, or a list of one or more"
        )),
    };
    texts.iter().map(code).collect()
}

/// The tests of a row, and how a sample becomes their program.
#[derive(Clone, Default)]
pub struct Problem {
    pub format: Format,
    /// Columns of its row that the format does not read.
    pub ignored: Vec<String>,
    pub language: String,
    /// Fields of a job for each way to read the tests. Only the form of APPS can have two.
    pub readings: Vec<Value>,
    /// Code before and behind a completion.
    pub prompt: String,
    pub closing: String,
    /// Parts of the prompt that an answer in Markdown may rely on.
    pub context: Prompt,
    /// A completion ends before its first line without indentation.
    pub ends_with_function: bool,
    /// A sample can use NumPy without an import.
    pub has_numpy: bool,
    /// Code before any sample.
    pub preamble: String,
    /// Call in `start_answer.py` that starts the sample, if it is not run by itself.
    pub start: String,
    /// A sample is a value that a function is predicted to return.
    pub is_value: bool,
    /// The problem's own first solutions, as whole programs.
    pub solutions: Vec<String>,
    /// Lines of the prompt that import crates of Rust. They are removed, because there are no crates.
    pub crate_imports: Vec<String>,
    /// Name of the sample's file, if the job has further files.
    pub source_name: Option<String>,
}

impl Problem {
    pub fn completed(&self, completion: &str) -> String {
        format!("{}{completion}{}", self.prompt, self.closing)
    }

    /// Returns the programs that a sample can stand for, the likeliest first.
    pub fn sources(&self, code: &Code, may_be_markdown: bool) -> Vec<String> {
        let as_code = |text: &str| match code {
            Code::Completion(_) if self.ends_with_function => self.completed(body(text)),
            Code::Completion(_) => self.completed(text),
            _ => text.to_owned(),
        };
        let programs = match code {
            Code::Completion(text) | Code::Solution(text) if may_be_markdown => {
                let mut programs = self.programs_in_blocks(text);
                programs.extend(markdown::bare_code(text).map(as_code));
                programs
            }
            Code::Completion(text) | Code::Solution(text) => vec![as_code(text)],
            Code::Reference => Vec::from_iter(self.solutions.first().cloned()),
            Code::StandIn { is_equal } => {
                vec![self.stand_in(*is_equal).unwrap_or_else(|| ";".to_owned())]
            }
        };
        programs
            .into_iter()
            .filter_map(|program| self.source(program))
            .collect()
    }

    /// Returns whether a sample is the body of a function, although the row has no known prompt.
    pub fn lacks_prompt_of(&self, code: &Code) -> bool {
        let Code::Completion(text) = code else {
            return false;
        };
        let first = text.lines().find(|line| !line.trim().is_empty());
        let is_body = first.is_some_and(|line| line.starts_with("  ") || line.starts_with('\t'));
        self.format == Format::Assertions && is_body && !text.contains("```")
    }

    /// Returns the prompt as a program whose function does nothing, if it is in Python.
    pub fn bare_prompt(&self) -> Option<String> {
        if family(&self.language) != "python" || self.context.function.is_empty() {
            return None;
        }
        let prompt = self.prompt.trim_end();
        let body = if prompt.ends_with(':') { " pass" } else { "" };
        self.source(format!("{prompt}{body}\n"))
    }

    /// Returns whether the tests are assertions whose mode is left to a trial.
    pub fn can_become_plain(&self) -> bool {
        self.readings
            .iter()
            .all(|job| job["setup"].is_string() && job["plain_assertions"].is_null())
    }

    pub fn is_plain(&self) -> bool {
        self.readings
            .iter()
            .any(|job| job["plain_assertions"] == true)
    }

    pub fn with_plain_assertions(&self) -> Self {
        let mut problem = self.clone();
        for job in &mut problem.readings {
            job["plain_assertions"] = true.into();
        }
        problem
    }

    /// Returns a program as it is sent, or `None` if it is empty.
    fn source(&self, program: String) -> Option<String> {
        if program.trim_start_matches('\u{feff}').trim().is_empty() {
            return None;
        }
        if !self.is_value {
            let imports = self.crate_imports.iter();
            let program = imports.fold(program, |program, line| program.replace(line, ""));
            let mut preamble = self.preamble.clone();
            // Its import takes longer than most tests.
            if self.has_numpy && !words(&program).is_disjoint(&["np", "numpy"].into()) {
                preamble += "import numpy, numpy as np\n";
            }
            return Some(prepended(&preamble, &program));
        }
        let value = match program.trim_start().starts_with("assert ") {
            true => program.split_once("==").unwrap_or_default().1,
            false => &program,
        };
        Some(format!("answer = (\n{value}\n)"))
    }

    /// Returns the programs in the blocks of an answer, with what they need of the prompt.
    fn programs_in_blocks(&self, answer: &str) -> Vec<String> {
        let function = self.context.function.as_str();
        let block = markdown::best_block(answer, &self.language, || match function {
            "" => self.test_code(),
            name => name.to_owned(),
        });
        if block.trim().is_empty() {
            return Vec::new();
        }

        let syntax = Syntax::of(&self.language);
        let has_function = |code: &str| syntax.defined_names(code).contains(function);
        let is_indented = block
            .trim_start_matches(['\r', '\n'])
            .starts_with([' ', '\t']);
        if is_indented && !has_function(&block) && has_function(&self.prompt) {
            return vec![self.completed(&block)];
        }

        let mut programs = vec![markdown::dedented(&block)];
        programs.extend(markdown::with_helpers(&block, answer, &self.language));
        programs
            .iter()
            .map(|code| self.context.joined(code))
            .collect()
    }

    /// Returns the texts that name what the tests ask of a program.
    fn test_code(&self) -> String {
        let Some(job) = self.readings.first() else {
            return String::new();
        };
        let cases = job["tests"].as_array().filter(|_| job["setup"].is_string());
        let assertions = cases.into_iter().flatten().map(|case| &case["stdin"]);
        let texts = [&job["function"]].into_iter().chain(assertions);
        let texts = texts.chain([&job["setup"]]).filter_map(Value::as_str);
        Vec::from_iter(texts.chain([self.start.as_str()])).join("\n")
    }

    /// Returns why code cannot be compiled, if it uses a crate that the prompt imports.
    pub fn lacks_crate(&self, code: &str) -> Option<String> {
        self.crate_imports.iter().find_map(|line| {
            let path = line.trim_start_matches("use ").trim_end_matches(';');
            let name = path.split("::").next()?;
            let words = code.split(|sign: char| !sign.is_alphanumeric() && !"_:".contains(sign));
            let mut roots =
                words.filter_map(|word| Some(word.trim_start_matches(':').split_once("::")?.0));
            let is_used = roots.any(|root| path.split("::").any(|part| part == root));
            is_used.then(|| format!("it needs the crate {name}, and Rust has no crates here"))
        })
    }

    /// Returns a program with useless functions of all the names that the tests use, if the language
    /// allows that without their types.
    pub fn stand_in(&self, is_equal: bool) -> Option<String> {
        let code = self.test_code();
        let mut seen = BTreeSet::new();
        let names = code
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .filter(|word| word.starts_with(|c: char| !c.is_numeric()) && seen.insert(*word));
        let names = Vec::from_iter(names.take(MAX_NAMES)).join(" ");

        if family(&self.language) != "python" {
            let program = Syntax::of(&self.language).stand_in.as_ref()?;
            return Some(program.replace("NAMES", &names));
        }
        let is_equal = if is_equal { "True" } else { "False" };
        Some(format!("{STAND_IN}\ndefine('{names}', {is_equal})\n"))
    }

    /// Returns the jobs that a program must pass in one reading of the tests.
    pub fn jobs(&self, reading: &Value, source: &str) -> Vec<Value> {
        let mut job = reading.clone();
        let file = |name: &str, content: &str| json!({ "name": name, "content": content });
        let mut files = match &self.source_name {
            _ if !self.start.is_empty() => vec![
                file("main.py", &format!("{START_ANSWER}\n{}\n", self.start)),
                file("answer.py", source),
            ],
            Some(name) => vec![file(name, source)],
            None => Vec::new(),
        };
        let further = job.as_object_mut().and_then(|job| job.remove("files"));
        if let Some(first) = files.first() {
            job["entrypoint"] = first["name"].clone();
            files.extend(
                further
                    .iter()
                    .filter_map(Value::as_array)
                    .flatten()
                    .cloned(),
            );
            job["files"] = files.into();
        } else {
            job["source"] = source.into();
        }
        let Some(Value::Array(cases)) = job.get_mut("tests").map(Value::take) else {
            return vec![job];
        };
        job["stop_on_failure"] = true.into();
        let is_joined = job["setup"].is_string() && Syntax::of(&self.language).joins_assertion;
        let wall_ms = job["limits"]["wall_ms"].as_u64().unwrap_or(1).max(1);
        let most = match job.get("groups") {
            Some(_) => cases.len() as u64,
            None if is_joined => 1,
            None => MAX_CASES.min(MAX_JOB_WALL_MS / wall_ms),
        };
        let parts = cases.chunks(most.max(1) as usize).map(|cases| {
            let mut part = job.clone();
            part["tests"] = cases.into();
            part
        });
        parts.collect()
    }
}

/// Returns the indented lines with which a completion begins, or all of it if there are none.
fn body(completion: &str) -> &str {
    let lines = completion.split_inclusive('\n');
    let indented = lines.take_while(|line| line.starts_with(char::is_whitespace));
    let body = &completion[..indented.map(str::len).sum::<usize>()];
    if body.trim().is_empty() {
        completion
    } else {
        body
    }
}
