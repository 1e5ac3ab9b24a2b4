//! Requests of Piston: their validation, with its messages, and their translation into drafts.

use http::StatusCode;
use quorun_api::submission::LimitsRequest;
use quorun_engine::languages::registry::Snapshot;
use quorun_engine::limits::LEAST;
use quorun_engine::submission::{Data, Draft, DraftFile};
use quorun_model::Limits;
use serde_json::{Map, Value, json};

use super::{Runtime, refuse};
use crate::languages::{of_piston, or_blank, with_remedy};
use crate::{Api, Refusal, base64_text};

/// Time limits of a run that names none, in milliseconds.
const RUN_MS: u64 = 3_000;
/// Memory of a program without a limit, in KiB.
const MEMORY_KB: u64 = 1 << 20;

/// A request to execute a program.
#[derive(Debug)]
pub struct Request(Map<String, Value>);

fn bad(message: impl Into<Value>) -> Refusal {
    refuse(StatusCode::BAD_REQUEST, message)
}

impl Request {
    /// Parses a request.
    pub fn read(body: &[u8]) -> Result<Self, Refusal> {
        let text = quorun_text::decode(body, None).unwrap_or_default();
        match serde_json::from_str(&text) {
            Ok(Value::Object(fields)) => Ok(Self(fields)),
            Ok(_) => Ok(Self(Map::new())),
            Err(error) => {
                let stack = json!({ "stack": format!("SyntaxError: {error}") });
                Err(Refusal::own(StatusCode::BAD_REQUEST, stack))
            }
        }
    }

    /// Wraps a request that has arrived as a message.
    pub fn of(fields: Map<String, Value>) -> Self {
        Self(fields)
    }

    fn text(&self, name: &str) -> Result<&str, Refusal> {
        let text = self.0.get(name).and_then(Value::as_str);
        let text = text.filter(|text| !text.is_empty());
        text.ok_or_else(|| bad(format!("{name} is required as a string")))
    }

    /// Returns the runtime that the request names.
    pub fn runtime<'a>(
        &self,
        runtimes: &'a [Runtime],
        known: &Snapshot,
    ) -> Result<&'a Runtime, Refusal> {
        let (name, version) = (self.text("language")?, self.text("version")?);
        self.contents()?;
        let mut called = runtimes.iter().filter(|runtime| runtime.is_called(name));
        let found = called.find(|runtime| accepts(runtime, version));
        found.ok_or_else(|| {
            let error = format!("{name}-{version} runtime is unknown");
            bad(with_remedy(error, of_piston(name), known))
        })
    }

    /// Returns whether the request sets the wall-clock limit.
    pub fn has_timeout(&self) -> bool {
        matches!(self.number("run_timeout", u64::MAX), Ok(Some(_)))
    }

    /// Validates the request and turns it into a draft.
    pub fn draft(&self, runtime: &Runtime, most: &Limits) -> Result<Draft, Refusal> {
        let (mut files, data) = self.files(&runtime.language)?;
        if files.is_empty() {
            return Err(bad("files must include at least one utf8 encoded file"));
        }
        for (n, file) in files.iter_mut().enumerate() {
            name_source(&mut file.name, n == 0, runtime);
        }
        files.extend(data);
        // The compile step has the limits of the language. Piston has no maximum for the memory.
        self.number("compile_memory_limit", u64::MAX)?;
        let memory = self.number("run_memory_limit", u64::MAX)?;
        self.number("compile_timeout", u64::MAX)?;
        let run_ms = self.number("run_timeout", most.wall_ms)?;
        self.number("compile_cpu_time", u64::MAX)?;
        let cpu_ms = self.number("run_cpu_time", most.cpu_ms)?;
        let memory_kb = memory.map_or(MEMORY_KB, |bytes| bytes >> 10);
        let mut stdin = self
            .0
            .get("stdin")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();
        // A program that reads a line gets one, even without input.
        if !stdin.ends_with('\n') {
            stdin.push('\n');
        }
        let args = self
            .0
            .get("args")
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        Ok(Draft {
            language: runtime.language.clone(),
            files,
            commands: runtime.commands.clone(),
            stdin: Some(Data::spill(stdin)),
            args: args
                .map(|arg| arg.as_str().map_or_else(|| arg.to_string(), str::to_owned))
                .collect(),
            limits: LimitsRequest {
                cpu_ms: Some(
                    cpu_ms
                        .unwrap_or(RUN_MS.max(runtime.limits.cpu_ms))
                        .clamp(LEAST.cpu_ms, most.cpu_ms),
                ),
                wall_ms: Some(
                    run_ms
                        .unwrap_or(RUN_MS.max(runtime.limits.wall_ms))
                        .clamp(LEAST.wall_ms, most.wall_ms),
                ),
                memory_kb: Some(memory_kb.clamp(LEAST.memory_kb, most.memory_kb)),
                ..LimitsRequest::default()
            },
            plain_flags: true,
            labels: vec![Api::Piston.name().to_owned()],
            ..Draft::default()
        })
    }

    /// Returns the files with their contents, as they are encoded.
    fn contents(&self) -> Result<Vec<(&Value, &str)>, Refusal> {
        let files = self.0.get("files").and_then(Value::as_array);
        let files = files.ok_or_else(|| bad("files is required as an array"))?;
        let contents = files.iter().enumerate().map(|(n, file)| {
            let content = file.get("content").and_then(Value::as_str);
            let missing = || bad(format!("files[{n}].content is required as a string"));
            Ok((file, content.ok_or_else(missing)?))
        });
        contents.collect()
    }

    /// Returns the text files, of which the first one is the program, and the others.
    fn files(&self, language: &str) -> Result<(Vec<DraftFile>, Vec<DraftFile>), Refusal> {
        let (mut texts, mut data) = (Vec::new(), Vec::new());
        for (n, (file, content)) in self.contents()?.into_iter().enumerate() {
            let name = file.get("name").and_then(Value::as_str).unwrap_or_default();
            let name = if name.is_empty() {
                format!("file{n}.code")
            } else {
                name.to_owned()
            };
            match file.get("encoding").and_then(Value::as_str) {
                Some("base64") => {
                    // Node.js accepts the alphabet for URLs as well.
                    let content = content.replace('-', "+").replace('_', "/");
                    data.push(DraftFile::spill(name, base64_text::decode(&content)));
                }
                Some("hex") => data.push(DraftFile::spill(name, hex(content))),
                _ if texts.is_empty() => texts.push(DraftFile::spill(
                    name,
                    or_blank(content.to_owned(), language),
                )),
                _ => texts.push(DraftFile::spill(name, content.to_owned())),
            }
        }
        Ok((texts, data))
    }

    /// Returns a limit, or `None` if the request leaves it to the server. That is also what 0 and
    /// negative numbers mean.
    fn number(&self, name: &str, most: u64) -> Result<Option<u64>, Refusal> {
        let Some(value) = self.0.get(name).filter(|value| !value.is_null()) else {
            return Ok(None);
        };
        let Some(value) = value.as_f64() else {
            return Err(bad(format!("If specified, {name} must be a number")));
        };
        if value < 0.0 && !name.ends_with("memory_limit") {
            return Err(bad(format!("{name} must be non-negative")));
        }
        if value <= 0.0 {
            return Ok(None);
        }
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let value = value.ceil() as u64;
        if value > most {
            let text = format!("{name} cannot exceed the configured limit of {most}");
            return Err(bad(text));
        }
        Ok(Some(value))
    }
}

/// Gives a source file an extension that its compiler or interpreter knows, unless it has one. An
/// interpreter is given only the main file.
fn name_source(name: &mut String, is_main: bool, runtime: &Runtime) {
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    if runtime.extensions.iter().any(|known| known == extension) {
        return;
    }
    if is_main {
        name.clone_from(&runtime.source);
    } else if runtime.compiled
        && let Some(stem) = name.strip_suffix(".code")
        && let Some(extension) = runtime.extensions.first()
    {
        *name = format!("{stem}.{extension}");
    }
}

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text
        .chars()
        .map_while(|c| c.to_digit(16))
        .map(|digit| digit as u8)
        .collect();
    digits
        .as_chunks()
        .0
        .iter()
        .map(|[high, low]| (high << 4) | low)
        .collect()
}

/// Returns whether a runtime serves a range of versions.
///
/// Clients often have the versions of another server in their code. An older version is therefore
/// served by the installed one, except where programs do not survive the difference.
pub fn accepts(runtime: &Runtime, range: &str) -> bool {
    let parts = |text: &str| -> Vec<Option<u64>> {
        let text = text.trim().trim_start_matches(['^', '~', '=', 'v', '>']);
        text.split('.')
            .map(|part| part.trim().parse().ok())
            .collect()
    };
    let installed = parts(&runtime.version);
    range.split("||").any(|range| {
        let asked = parts(range);
        let major = asked.first().copied().flatten();
        let keeps_major = runtime.language == "python";
        if keeps_major && major.is_some() && major != installed[0] {
            return false;
        }
        for (asked, installed) in asked.iter().zip(&installed) {
            match asked {
                None => return true,
                Some(asked) if Some(*asked) == *installed => {}
                Some(asked) => return Some(*asked) < *installed,
            }
        }
        true
    })
}

#[cfg(test)]
mod tests {
    use quorun_model::StepLimits;

    use super::*;

    fn runtime(language: &str, version: &str) -> Runtime {
        Runtime {
            name: language.to_owned(),
            version: version.to_owned(),
            aliases: vec!["py".to_owned()],
            language: language.to_owned(),
            source: "main.py".to_owned(),
            extensions: vec!["py".to_owned()],
            limits: StepLimits {
                cpu_ms: 2000,
                wall_ms: 5000,
            },
            compiled: false,
            commands: None,
            contest: None,
            offered: true,
        }
    }

    #[test]
    fn older_versions_are_served() {
        let python = runtime("python", "3.13.5");
        for range in [
            "*", "3.x", "3", "3.13.5", "3.10.0", "^3.12", ">=3.9", "2.7 || 3",
        ] {
            assert!(accepts(&python, range), "{range}");
        }
        for range in ["2.7.18", "3.14.0", "4", "3.13.6"] {
            assert!(!accepts(&python, range), "{range}");
        }
        assert!(accepts(&runtime("cpp", "14.2.0"), "10.2.0"));
    }

    #[test]
    fn errors_have_messages_of_piston() {
        let runtimes = [runtime("python", "3.13.5")];
        let file = json!([{ "content": "1" }]);
        for (body, message) in [
            (json!({}), "language is required as a string"),
            (
                json!({ "language": "py" }),
                "version is required as a string",
            ),
            (
                json!({ "language": "py", "version": "*" }),
                "files is required as an array",
            ),
            (
                json!({ "language": "x", "version": "1", "files": file }),
                "x-1 runtime is unknown",
            ),
            (
                json!({ "language": "x", "version": "*", "files": [{}] }),
                "files[0].content is required as a string",
            ),
            (
                json!({ "language": "py", "version": "*", "files": [{ "content": "", "encoding": "hex" }] }),
                "files must include at least one utf8 encoded file",
            ),
            (
                json!({ "language": "py", "version": "*", "files": file, "run_timeout": "1" }),
                "If specified, run_timeout must be a number",
            ),
            (
                json!({ "language": "py", "version": "*", "files": file, "run_timeout": 5001 }),
                "run_timeout cannot exceed the configured limit of 5000",
            ),
            (
                json!({ "language": "py", "version": "*", "files": file, "run_cpu_time": -1 }),
                "run_cpu_time must be non-negative",
            ),
        ] {
            let request = Request::read(body.to_string().as_bytes()).unwrap();
            let runtime = request.runtime(&runtimes, &Snapshot::default());
            let draft = runtime.and_then(|runtime| request.draft(runtime, &Limits::default()));
            let Err(Refusal::Own(status, answer)) = draft else {
                panic!("{body} is valid");
            };
            assert_eq!(
                (status.as_u16(), &answer["message"]),
                (400, &json!(message)),
                "{body}"
            );
        }
        assert!(Request::read(b"{").is_err());
    }

    #[test]
    fn defaults_are_filled_in() {
        let body = json!({
            "language": "py", "version": "*", "stdin": "a", "run_timeout": 0, "run_memory_limit": -1,
            "files": [{ "name": null, "content": "6869", "encoding": "hex" }, { "content": "main" }],
        });
        let request = Request::read(body.to_string().as_bytes()).unwrap();
        let draft = request
            .draft(&runtime("python", "3.13.5"), &Limits::default())
            .unwrap();
        let file = |name: &str, content: &str| DraftFile::spill(name, content.to_owned());
        assert_eq!(
            draft.files,
            [file("main.py", "main"), file("file0.code", "hi")]
        );
        assert_eq!(draft.stdin, Some(Data::spill("a\n")));
        assert_eq!(draft.limits.wall_ms, Some(5000));
    }
}
