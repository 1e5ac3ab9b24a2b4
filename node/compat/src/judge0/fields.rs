//! Fields of a submission in the answers of Judge0.

use axum::extract::FromRef;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::StatusCode;
use quorun_engine::files::Files;
use quorun_engine::jobs::{Details, Jobs};
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_http::app::App;
use quorun_http::error::ApiError;
use quorun_http::render::values::time;
use quorun_model::{Content, JobSpec, Outcome, Verdict};
use serde_json::{Map, Value, json};

use super::limits::SETTINGS;
use super::statuses::{End, STATUSES, status};
use super::submission::{LANGUAGE_ID, SWITCHES, kept, language, zip};
use crate::Refusal;
use crate::ended::Ended;

/// Fields of an answer if the request names none.
pub const DEFAULT: [&str; 8] = [
    "stdout",
    "time",
    "memory",
    "stderr",
    "token",
    "compile_output",
    "message",
    "status",
];
/// Fields that only the submission has.
const OF_SUBMISSION: [&str; 7] = [
    "source_code",
    "stdin",
    "expected_output",
    "compiler_options",
    "command_line_arguments",
    "callback_url",
    "additional_files",
];
/// Further fields, besides the settings and switches.
const OTHERS: [&str; 9] = [
    LANGUAGE_ID,
    "language",
    "status_id",
    "created_at",
    "finished_at",
    "wall_time",
    "exit_code",
    "exit_signal",
    "enable_network",
];

/// Length of a line of base64, as Ruby breaks it.
const LINE: usize = 60;

/// Returns the names of all fields.
fn all() -> impl Iterator<Item = &'static str> {
    let settings = SETTINGS.iter().map(|setting| setting.name);
    let others = OTHERS.iter().chain(&OF_SUBMISSION).chain(&SWITCHES);
    DEFAULT.iter().chain(others).copied().chain(settings)
}

/// Parses the `fields` parameter.
pub fn wanted(asked: Option<String>) -> Result<Vec<&'static str>, Refusal> {
    let asked = asked.unwrap_or_default();
    let names: Vec<&str> = asked.split(',').map(str::trim).collect();
    let names = || names.iter().filter(|name| !name.is_empty());
    let unknown: Vec<&str> = names()
        .copied()
        .filter(|name| *name != "*" && !all().any(|known| known == *name))
        .collect();
    if !unknown.is_empty() {
        let error = format!("invalid fields: [{}]", unknown.join(", "));
        return Err(Refusal::own(
            StatusCode::BAD_REQUEST,
            json!({ "error": error }),
        ));
    }
    if names().any(|name| *name == "*") {
        return Ok(all().collect());
    }
    let found: Vec<_> = names()
        .filter_map(|name| all().find(|known| known == name))
        .collect();
    Ok(if found.is_empty() {
        DEFAULT.to_vec()
    } else {
        found
    })
}

/// Text that is not UTF-8, and can be shown only in base64.
#[derive(Debug)]
pub struct NotText;

fn text(bytes: &[u8], base64: bool) -> Result<Value, NotText> {
    if bytes.is_empty() {
        return Ok(Value::Null);
    }
    if base64 {
        return Ok(encode(bytes).into());
    }
    let text = std::str::from_utf8(bytes).map_err(|_| NotText)?;
    Ok(text.into())
}

/// Encodes bytes in base64 with the line breaks of Ruby.
pub fn encode(bytes: &[u8]) -> String {
    let mut lines = String::new();
    // Three bytes make four characters.
    for line in bytes.chunks(LINE / 4 * 3) {
        BASE64.encode_string(line, &mut lines);
        lines.push('\n');
    }
    lines
}

/// Returns seconds as Judge0 shows them, such as `0.021`.
fn seconds(microseconds: u64) -> String {
    let text = format!(
        "{}.{:03}",
        microseconds / 1_000_000,
        microseconds / 1000 % 1000
    );
    let short = text.trim_end_matches('0');
    if short.ends_with('.') {
        format!("{short}0")
    } else {
        short.to_owned()
    }
}

/// Fails a program that printed more than `max_file_size`, because its streams are files in Judge0.
fn with_file_limit<'a>(mut ended: Ended<'a>, labels: &[String]) -> Ended<'a> {
    let setting = SETTINGS
        .iter()
        .find(|setting| setting.name == "max_file_size");
    let limit_kb = setting.map(|setting| {
        let asked = kept(labels, setting.name).and_then(|value| value.parse().ok());
        asked.unwrap_or(setting.default)
    });
    // A stream can also be cut below this limit, which is not the program's fault.
    #[expect(clippy::cast_precision_loss)]
    let is_full = |stream: &[u8]| Some(stream.len().div_ceil(1024) as f64) >= limit_kb;
    if matches!(ended.verdict, Verdict::Accepted | Verdict::WrongAnswer)
        && (ended.stdout_truncated && is_full(ended.stdout)
            || ended.stderr_truncated && is_full(ended.stderr))
    {
        ended.verdict = Verdict::OutputLimit;
    }
    ended
}

/// Returns the fields of a submission that do not need its program.
fn field(name: &str, details: &Details, base64: bool) -> Result<Value, NotText> {
    let job = &details.job;
    let ended = Ended::of(details).map(|ended| with_file_limit(ended, &job.labels));
    let end = ended.as_ref().map(End::of);
    // A program that was not compiled has no results of a run.
    let compiled = ended
        .as_ref()
        .filter(|ended| ended.verdict != Verdict::CompileError);
    let status = end.as_ref().map_or_else(|| status(job), |end| end.status);
    let runs = || {
        let tests = details.output.tests.iter().filter(|test| !test.skipped);
        let tests: Vec<_> = tests.map(|test| &test.outcome).collect();
        if tests.is_empty() {
            job.outcome.iter().collect()
        } else {
            tests
        }
    };
    let mean = |figure: fn(&Outcome) -> u64| {
        let runs = runs();
        runs.iter().map(|run| figure(run)).sum::<u64>() / runs.len().max(1) as u64
    };
    let of_run = |value: Value| {
        if compiled.is_some() {
            value
        } else {
            Value::Null
        }
    };
    Ok(match name {
        "token" => job.id.to_string().into(),
        "status_id" => status.into(),
        "status" => {
            let description = STATUSES.iter().find(|(id, _)| *id == status);
            json!({ "id": status, "description": description.map(|(_, text)| text) })
        }
        "stdout" => text(compiled.map_or(&[], |ended| ended.stdout), base64)?,
        "stderr" => text(compiled.map_or(&[], |ended| ended.stderr), base64)?,
        "compile_output" => match &ended {
            Some(ended) => {
                let mut printed = ended.compiler_output();
                let reason = ended.outcome.message.as_deref().unwrap_or_default();
                if ended.is_compiler_late() {
                    printed = b"Compilation time limit exceeded.".to_vec();
                } else if compiled.is_none() && printed.is_empty() {
                    printed = reason.as_bytes().to_vec();
                }
                text(&printed, base64)?
            }
            None => Value::Null,
        },
        "message" => match ended
            .zip(end)
            .and_then(|(ended, end)| ended.explain(end.message))
            .or_else(|| Some(format!("waits for {}", details.awaited.as_ref()?)))
        {
            Some(message) => text(message.as_bytes(), base64)?,
            None => Value::Null,
        },
        "time" => of_run(seconds(mean(|run| run.cpu_us)).into()),
        "wall_time" => of_run(seconds(mean(|run| run.wall_us)).into()),
        "memory" => of_run(mean(|run| run.memory_kb).into()),
        "exit_code" => of_run(end.map(|end| end.exit_code).into()),
        "exit_signal" => of_run(end.and_then(|end| end.exit_signal).into()),
        "created_at" => time(job.submitted_ms).into(),
        "finished_at" => job.finished_ms.map(time).into(),
        "enable_network" => false.into(),
        LANGUAGE_ID => kept(&job.labels, name)
            .and_then(|id| id.parse::<u64>().ok())
            .into(),
        name if SWITCHES.contains(&name) => kept(&job.labels, name).is_some().into(),
        name => {
            let setting = SETTINGS.iter().find(|setting| setting.name == name);
            setting.map_or(Value::Null, |setting| {
                let value = kept(&job.labels, name).and_then(|value| value.parse().ok());
                let rendered = setting.number(value.unwrap_or(setting.default));
                // Decimal numbers are texts.
                if setting.decimal {
                    rendered.to_string().into()
                } else {
                    rendered
                }
            })
        }
    })
}

/// Returns the fields that only the submission has.
async fn submitted(
    store: &Files,
    name: &str,
    spec: &JobSpec,
    base64: bool,
) -> Result<Result<Value, NotText>, ApiError> {
    let content_text = async |content: Option<&Content>| {
        let content = match content {
            Some(content) => store.read(content).await?,
            None => return Ok(Ok(Value::Null)),
        };
        Ok::<_, ApiError>(text(&content, base64))
    };
    let words = |words: &[String]| {
        let joined = shlex::try_join(words.iter().map(String::as_str)).unwrap_or_default();
        Ok(Some(joined).filter(|joined| !joined.is_empty()).into())
    };
    let case = spec.tests.first();
    let has_source = spec.files.first().is_some_and(|_| !is_multi_file(spec));
    Ok(match name {
        "source_code" => {
            let source = spec.files.first().filter(|_| has_source);
            return content_text(source.map(|file| &file.content)).await;
        }
        "stdin" => return content_text(Some(case.map_or(&spec.stdin, |case| &case.stdin))).await,
        "expected_output" => {
            return content_text(case.and_then(|case| case.expected.as_ref())).await;
        }
        "compiler_options" => words(&spec.compile_args),
        "command_line_arguments" => words(&spec.args),
        "callback_url" => Ok(spec
            .callback
            .as_ref()
            .map(|callback| callback.url.clone())
            .into()),
        _ => {
            let mut files = Vec::new();
            for file in spec.files.iter().skip(usize::from(has_source)) {
                files.push((file.name.clone(), store.read(&file.content).await?));
            }
            let archive = (!files.is_empty()).then(|| zip(&files).unwrap_or_default());
            Ok(archive.map(|archive| encode(&archive)).into())
        }
    })
}

fn is_multi_file(spec: &JobSpec) -> bool {
    kept(&spec.labels, LANGUAGE_ID) == Some("89")
}

/// State of the handlers that return submissions.
#[derive(Clone)]
pub struct Renderer {
    jobs: Jobs,
    files: Files,
    languages: LanguageRegistry,
}

impl FromRef<App> for Renderer {
    fn from_ref(app: &App) -> Self {
        Self {
            jobs: Jobs::from_ref(app),
            files: Files::from_ref(app),
            languages: LanguageRegistry::from_ref(app),
        }
    }
}

impl Renderer {
    /// Returns a submission with these fields. The inner error means that some text can be shown
    /// only in base64.
    pub async fn render(
        &self,
        details: &Details,
        fields: &[&str],
        base64: bool,
    ) -> Result<Result<Value, NotText>, ApiError> {
        let mut rendered = Map::new();
        let mut spec = None;
        for name in fields {
            let value = if *name == "language" {
                let id = kept(&details.job.labels, LANGUAGE_ID).and_then(|id| id.parse().ok());
                let current = self.languages.current();
                let found = id.and_then(|id| language(id, &current));
                let name = found.map(|(names, known)| names.judge0_name(known));
                Ok(json!({ "id": id, "name": name }))
            } else if OF_SUBMISSION.contains(name) {
                if spec.is_none() {
                    spec = Some(self.jobs.submitted(details.job.id).await?);
                }
                match &spec {
                    Some(spec) => submitted(&self.files, name, spec, base64).await?,
                    None => Ok(Value::Null),
                }
            } else {
                field(name, details, base64)
            };
            match value {
                Ok(value) => rendered.insert((*name).to_owned(), value),
                Err(not_text) => return Ok(Err(not_text)),
            };
        }
        Ok(Ok(rendered.into()))
    }
}

/// Returns the body of a callback: the default fields in base64.
pub fn callback(details: &Details) -> Value {
    let fields = DEFAULT.iter().filter_map(|name| {
        let value = field(name, details, true).ok()?;
        Some(((*name).to_owned(), value))
    });
    Value::Object(fields.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_decimal_numbers() {
        for (us, expected) in [
            (0, "0.0"),
            (21_000, "0.021"),
            (1_500_999, "1.5"),
            (10_000_000, "10.0"),
        ] {
            assert_eq!(seconds(us), expected);
        }
    }

    #[test]
    fn base64_has_lines_of_60_characters() {
        assert_eq!(encode(b"hello\n"), "aGVsbG8K\n");
        let lines = encode(&[0; 100]);
        let lengths: Vec<usize> = lines.lines().map(str::len).collect();
        assert_eq!(lengths, [60, 60, 16]);
        assert!(lines.ends_with('\n') && encode(b"").is_empty());
    }

    #[test]
    fn fields_are_checked() {
        let names = |text: &str| wanted(Some(text.to_owned())).ok();
        assert_eq!(wanted(None).unwrap(), DEFAULT);
        assert_eq!(names("").unwrap(), DEFAULT);
        assert_eq!(names("status,stdin").unwrap(), ["status", "stdin"]);
        assert_eq!(names("status,*").unwrap().len(), 35);
        assert!(names("a,*").is_none());
        let Err(Refusal::Own(status, body)) = wanted(Some("x,token,y".to_owned())) else {
            panic!("x and y are no fields");
        };
        assert_eq!(
            (status.as_u16(), &body["error"]),
            (400, &json!("invalid fields: [x, y]"))
        );
    }
}
