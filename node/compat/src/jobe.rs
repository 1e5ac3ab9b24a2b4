//! The API of Jobe, the server behind CodeRunner, under `/jobe/index.php/restapi` and
//! `/jobe/restapi`.

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Extension, Router};
use http::{HeaderMap, StatusCode};
use quorun_api::submission::LimitsRequest;
use quorun_engine::files::Files;
use quorun_engine::jobs::Details;
use quorun_engine::languages::Catalogue;
use quorun_engine::languages::registry::RegisteredLanguage;
use quorun_engine::limits::LEAST;
use quorun_engine::submission::{Data, Draft, DraftFile, Submissions};
use quorun_http::access::Caller;
use quorun_http::app::App;
use quorun_http::error::Explanation;
use quorun_http::render::json::Json;
use quorun_http::render::language::render;
use quorun_http::request::Requester;
use quorun_http::v1::jobs::Waiter;
use quorun_model::{Commands, Language, Limits, Verdict};
use serde_json::{Map, Value, json};

use crate::ended::Ended;
use crate::languages::{LANGUAGES, or_blank, version};
use crate::{Answer, Api, Refusal, base64_text};

/// Maximum time to wait for a program.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum CPU time of a program, in seconds.
const MAX_CPU_S: f64 = 120.0;
/// Maximum size of a file that a program writes, in MB.
const DISK_MB: f64 = 20.0;
/// Maximum number of processes and threads of a program.
const PROCESSES: u64 = 30;
/// Languages whose programs are checked before they run.
const CHECKED: [&str; 2] = ["php", "python"];
/// Minimum length of the id of a file.
const MIN_ID: usize = 8;
/// Prefix of the names of Jobe's files in the file store.
const FILES: &str = "jobe/";

/// Results of a run.
const COMPILE_ERROR: u64 = 11;
const RUNTIME_ERROR: u64 = 12;
const TIME_LIMIT: u64 = 13;
const SUCCESS: u64 = 15;
const INTERNAL_ERROR: u64 = 20;
const OVERLOAD: u64 = 21;

pub fn routes() -> Router<App> {
    let all = || {
        Router::new()
            .route("/languages", get(languages).options(no_content))
            .route("/runs", post(run).options(no_content))
            .route("/files/{id}", put(store).head(has_file).options(no_content))
    };
    Router::new()
        .nest("/jobe/index.php/restapi", all())
        .nest("/jobe/restapi", all())
}

/// Returns an error in the form of Jobe, which is a text in JSON. For a run, an overload is a result.
pub fn refuse(status: StatusCode, why: &Explanation, path: &str) -> Response {
    match status {
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
            if path.ends_with("/runs") =>
        {
            Json(outcome(OVERLOAD, "", "", "")).into_response()
        }
        _ if crate::is_validation(status, why) => {
            (StatusCode::BAD_REQUEST, Json(&why.detail)).into_response()
        }
        status => (status, Json(&why.detail)).into_response(),
    }
}

async fn no_content() -> StatusCode {
    StatusCode::NO_CONTENT
}

fn bad(text: impl Into<Value>) -> Refusal {
    Refusal::own(StatusCode::BAD_REQUEST, text.into())
}

fn outcome(outcome: u64, compile: &str, stdout: &str, stderr: &str) -> Value {
    json!({
        "run_id": (outcome == OVERLOAD).then_some("0"),
        "outcome": outcome,
        "cmpinfo": compile,
        "stdout": stdout,
        "stderr": stderr,
    })
}

async fn languages(State(catalogue): State<Catalogue>) -> Response {
    let listing = catalogue.list().await;
    let current = &listing.languages;
    let known = LANGUAGES.iter().filter_map(|names| {
        let language = render(listing.status(names.offered(current)?));
        let installed = language.installed_version.unwrap_or(language.title);
        Some([names.jobe.clone()?, version(&installed)])
    });
    Json(known.collect::<Vec<_>>()).into_response()
}

/// Returns the name of a file in the file store.
fn file_name(id: &str) -> Option<String> {
    let valid =
        id.len() >= MIN_ID && id.len() <= 200 && id.bytes().all(|b| b.is_ascii_alphanumeric());
    valid.then(|| format!("{FILES}{id}"))
}

async fn store(
    State(files): State<Files>,
    requester: Requester,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let (_admission, bytes) = requester.admit_bytes(&headers, body, false).await?;
    let request: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    drop(bytes);
    let contents = request.get("file_contents").and_then(Value::as_str);
    let contents = contents.ok_or_else(|| bad("put: missing file_contents parameter"))?;
    let not_base64 = || bad(format!("put: contents of file {id} are not valid base-64"));
    let contents = base64_text::decode_strictly(contents).ok_or_else(not_base64)?;
    let name = file_name(&id).ok_or_else(|| bad(format!("put: {id} is not the id of a file")))?;
    let caller = requester.principal();
    files
        .write(caller.owner_name(), contents.into(), Some(name))
        .await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn has_file(
    State(files): State<Files>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
) -> Answer {
    let found = match file_name(&id) {
        Some(name) => files.named_by(&caller.principal(), &name).await?,
        None => None,
    };
    let there = if found.is_some() {
        StatusCode::NO_CONTENT
    } else {
        StatusCode::NOT_FOUND
    };
    Ok(there.into_response())
}

async fn run(
    State(submissions): State<Submissions>,
    State(waiter): State<Waiter>,
    State(files): State<Files>,
    requester: Requester,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let (admission, bytes) = requester.admit_bytes(&headers, body, true).await?;
    let request: Map<String, Value> =
        serde_json::from_slice(&bytes).map_err(|_| bad("Non-JSON post data received"))?;
    drop(bytes);
    let spec = request.get("run_spec").and_then(Value::as_object);
    let spec = spec.ok_or_else(|| bad("No run_spec attribute found in post data"))?;
    let caller = requester.principal();
    let current = submissions.rules().languages;
    let most = &submissions.ceilings().limits;
    let mut draft = draft(
        spec,
        |name| {
            let names = LANGUAGES
                .iter()
                .find(|names| names.jobe.as_deref() == Some(name))?;
            names.known(&current)
        },
        most,
    )?;
    for file in spec
        .get("file_list")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        let parts = file.as_array().filter(|parts| matches!(parts.len(), 2 | 3));
        let part = |n: usize| parts?.get(n)?.as_str();
        let is_name = |name: &str| {
            let rest = name.replace(['-', '_', '.'], "");
            !rest.is_empty() && rest.bytes().all(|b| b.is_ascii_alphanumeric())
        };
        let named = part(0)
            .and_then(file_name)
            .zip(part(1).filter(|name| is_name(name)));
        let (id, name) = named.ok_or_else(|| bad(format!("Invalid file specifier: {file}")))?;
        let found = files.named_by(&caller, &id).await?;
        let missing = "One or more of the specified files is missing/unavailable";
        let hash = found.ok_or_else(|| Refusal::own(StatusCode::NOT_FOUND, missing.into()))?;
        draft.files.push(DraftFile::new(name, Data::Stored(hash)));
    }
    // Its memory is reserved only until the job is accepted.
    drop(request);
    let language = draft.language.clone();
    let mut accepted = submissions
        .submit(&caller, admission.place, draft, None)
        .await?;
    let details = waiter
        .finish_here(&mut accepted, Instant::now() + TIMEOUT)
        .await?;
    let Some(details) = details else {
        return Err(waiter.unfinished(accepted.job).await.into());
    };
    let mut answer = result(&details, &language);
    // Jobe has no such field, but CodeRunner takes any text in stderr for a failure.
    if let Some(message) = Ended::of(&details).and_then(|ended| ended.with_cuts(ended.limit())) {
        answer["message"] = message.into();
    }
    Ok(Json(answer).into_response())
}

/// Parameters of a run. Values of another type than expected count as absent.
struct Parameters<'a>(Option<&'a Map<String, Value>>);

impl Parameters<'_> {
    fn number(&self, name: &str) -> Option<f64> {
        match self.0?.get(name)? {
            Value::Number(number) => number.as_f64(),
            Value::String(text) => text.trim().parse().ok(),
            _ => None,
        }
    }

    /// Returns the limit on the address space in KiB, or `None` if there is none.
    fn memory_kb(&self, language: &str) -> Option<u64> {
        let usual = match language {
            "python" => 1000.0,
            "octave" => 500.0,
            _ => 400.0,
        };
        // Java manages its memory itself.
        let asked = self
            .number("memorylimit")
            .filter(|mb| *mb > 0.0 || *mb == 0.0 && language != "java");
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let kb = (asked.unwrap_or(usual) * 1024.0) as u64;
        (kb > 0).then_some(kb)
    }

    /// Returns a list of arguments. Jobe joins them to a line for a shell, so one element may have
    /// several words.
    fn words(&self, name: &str) -> Option<Vec<String>> {
        let list = self.0?.get(name)?.as_array()?.iter();
        let line = list.filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
        let words = shlex::split(&line);
        Some(words.unwrap_or_else(|| line.split_whitespace().map(str::to_owned).collect()))
    }
}

/// Validates the description of a run and turns it into a draft.
fn draft<'a>(
    spec: &Map<String, Value>,
    find: impl Fn(&str) -> Option<&'a RegisteredLanguage>,
    most: &Limits,
) -> Result<Draft, Refusal> {
    let text = |name: &str| spec.get(name).and_then(Value::as_str);
    let required = |name: &str| {
        let missing = format!("run_spec is missing the required attribute '{name}'");
        text(name).ok_or_else(|| bad(missing))
    };
    let source = required("sourcecode")?;
    let name = required("language_id")?.to_lowercase();
    let unknown = || bad(format!("Language '{name}' is not known"));
    let language = &find(&name).ok_or_else(unknown)?.language;
    let parameters = Parameters(spec.get("parameters").and_then(Value::as_object));
    let cpu = parameters
        .number("cputime")
        .filter(|cpu| *cpu > 0.0)
        .unwrap_or(5.0);
    if cpu > MAX_CPU_S {
        let text =
            format!("cputime exceeds maximum allowed on this Jobe server ({MAX_CPU_S} secs)");
        return Err(bad(text));
    }
    let file = text("sourcefilename").filter(|file| !file.is_empty() && *file != "prog.java");
    if file.is_some_and(|file| {
        file.starts_with(['.', '-'])
            || file
                .contains(|c: char| c.is_control() || "/\\<>:\"|?*#[]@!$&'()+,;={}^~`".contains(c))
    }) {
        return Err(bad("The sourcefilename for the run_spec is illegal"));
    }
    let file = file.map_or_else(|| default_name(&name, &language.source), str::to_owned);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let number = |value: f64| value as u64;
    let limit = |name: &str, unit: f64| {
        let value = parameters.number(name).filter(|value| *value > 0.0);
        value.map(|value| number(value * unit))
    };
    // The limit of Jobe is on addresses, of which a program needs far more than memory.
    let memory_kb = parameters
        .memory_kb(&language.name)
        .unwrap_or(u64::MAX)
        .max(language.limits.memory_kb);
    // The runtimes of other languages start threads by the number of the host's cores.
    let least_processes = match name.as_str() {
        "c" | "cpp" => 1,
        "java" => 256,
        _ => language.limits.processes.into(),
    };
    let processes = limit("numprocs", 1.0)
        .unwrap_or(PROCESSES)
        .max(least_processes);
    let file_mb = parameters.number("disklimit").unwrap_or(DISK_MB);
    let file_kb = (file_mb >= 0.0).then(|| number(file_mb * 1024.0).max(1));
    let output_kb = limit("streamsize", 1024.0).unwrap_or(2048);
    let mut args = parameters.words("runargs").unwrap_or_default();
    if ["c", "cpp", "pascal"].contains(&name.as_str()) {
        // The program is what is run, and gets them all.
        let first = parameters.words("interpreterargs").unwrap_or_default();
        args.splice(..0, first);
    }
    let compile_args = match name.as_str() {
        "java" | "pascal" => parameters.words("compileargs").unwrap_or_default(),
        _ => Vec::new(),
    };
    Ok(Draft {
        language: language.name.clone(),
        files: vec![DraftFile::spill(file, or_blank(source.to_owned(), &name))],
        stdin: Some(Data::spill(text("input").unwrap_or_default().to_owned())),
        args,
        compile_args,
        commands: commands(language, &parameters),
        limits: LimitsRequest {
            cpu_ms: Some(number(cpu * 1000.0).clamp(LEAST.cpu_ms, most.cpu_ms)),
            wall_ms: Some(number(cpu * 2000.0).clamp(LEAST.wall_ms, most.wall_ms)),
            memory_kb: Some(memory_kb.min(most.memory_kb)),
            processes: Some(processes.min(most.processes.into())),
            output_kb: Some(output_kb.clamp(LEAST.output_kb, most.output_kb)),
            file_kb: file_kb.map(|kb| kb.min(most.file_kb.unwrap_or(kb))),
            ..LimitsRequest::default()
        },
        buffered: true,
        plain_flags: true,
        labels: vec![Api::Jobe.name().to_owned()],
        ..Draft::default()
    })
}

/// Returns the default name of a source file: `prog` with the extension that Quorun uses. Java files
/// are called like their class, which the language takes care of.
fn default_name(language: &str, source: &str) -> String {
    if language == "java" {
        return source.to_owned();
    }
    let extension = source
        .rsplit_once('.')
        .map_or("", |(_, extension)| extension);
    format!("prog.{extension}")
}

fn own(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Returns the commands of a run whose arguments differ from those of the language.
fn commands(language: &Language, parameters: &Parameters<'_>) -> Option<Commands> {
    let compile_args = parameters.words("compileargs");
    let link_args = parameters.words("linkargs").unwrap_or_default();
    let interpreter_args = parameters.words("interpreterargs");
    let run = |interpreter: &str, args: Vec<String>| Commands {
        compile: None,
        run: [own(&[interpreter]), args, own(&["{source}"])].concat(),
    };
    match language.name.as_str() {
        // A warning is an error, because the compiler writes it to stderr.
        "c" | "cpp" => {
            let is_c = language.name == "c";
            let (compiler, usual): (_, &[&str]) = if is_c {
                ("gcc", &["-Wall", "-Werror", "-std=c99", "-x", "c"])
            } else {
                ("g++", &["-Wall", "-Werror"])
            };
            let args = compile_args.unwrap_or_else(|| own(usual));
            let output = own(&["-o", "{source}.exe", "{source}"]);
            // Beyond this limit `malloc` fails, which a program can handle.
            let memory_kb = parameters.memory_kb(&language.name);
            let limit = memory_kb.map(|kb| {
                own(&[
                    "sh",
                    "-c",
                    r#"ulimit -v "$0" && exec "$@""#,
                    &kb.to_string(),
                ])
            });
            Some(Commands {
                compile: Some([own(&[compiler]), args, output, link_args].concat()),
                run: [limit.unwrap_or_default(), own(&["./{source}.exe"])].concat(),
            })
        }
        "java" => java_commands(language, interpreter_args, parameters),
        "python" => interpreter_args.map(|args| run("python3", args)),
        "javascript" => Some(run(
            "node",
            interpreter_args.unwrap_or_else(|| own(&["--use_strict"])),
        )),
        "php" => Some(run(
            "php",
            interpreter_args.unwrap_or_else(|| own(&["--no-php-ini"])),
        )),
        "octave" => interpreter_args.map(|args| run("octave", args)),
        _ => None,
    }
}

/// Returns the commands of a Java program that needs other arguments of the interpreter, or names the
/// class to start.
fn java_commands(
    language: &Language,
    args: Option<Vec<String>>,
    parameters: &Parameters<'_>,
) -> Option<Commands> {
    let class = parameters.0?.get("main_class").and_then(Value::as_str);
    if args.is_none() && class.is_none() {
        return None;
    }
    let usual = || {
        let of_language = language.run.iter().skip(1);
        of_language
            .filter(|word| *word != "{stem}")
            .cloned()
            .collect()
    };
    let start = match class {
        // {stem} has the files named after their classes.
        Some(_) => own(&["sh", "-c", "exec java \"$@\"", "{stem}"]),
        None => own(&["java"]),
    };
    let class = own(&[class.unwrap_or("{stem}")]);
    Some(Commands {
        compile: language.compile.clone(),
        run: [start, args.unwrap_or_else(usual), class].concat(),
    })
}

/// Returns the result of a run. Anything on stderr makes it fail, whatever the exit code is.
fn result(details: &Details, language: &str) -> Value {
    let Some(ended) = Ended::of(details) else {
        return outcome(INTERNAL_ERROR, "", "", "");
    };
    let message = ended.outcome.message.as_deref().unwrap_or_default();
    let (stdout, mut stderr) = (output_text(ended.stdout), output_text(ended.stderr));
    if language == "java" {
        stderr = stderr.replace("\n\t", "\n        ");
    }
    let compiler = ended.compile.map_or(&b""[..], |compile| &compile.stderr);
    if ended.verdict == Verdict::CompileError || !compiler.is_empty() {
        let printed = output_text(&ended.compiler_output());
        let printed = if printed.is_empty() {
            message.to_owned()
        } else {
            printed
        };
        return outcome(COMPILE_ERROR, &printed, "", "");
    }
    if ended.is_unparsed() && CHECKED.contains(&language) {
        return outcome(COMPILE_ERROR, &(stdout + &stderr), "", "");
    }
    match ended.verdict {
        Verdict::TimeLimit | Verdict::OutputLimit => outcome(TIME_LIMIT, "", &stdout, ""),
        Verdict::InternalError | Verdict::Cancelled => outcome(INTERNAL_ERROR, "", "", message),
        _ if ended.outcome.signal == Some(11) => outcome(RUNTIME_ERROR, "", &stdout, ""),
        // Jobe itself writes there that a signal has ended the program.
        Verdict::MemoryLimit if stderr.is_empty() => outcome(RUNTIME_ERROR, "", &stdout, message),
        _ if ended.outcome.signal.is_some() && stderr.is_empty() => {
            outcome(RUNTIME_ERROR, "", &stdout, message)
        }
        _ if stderr.is_empty() => outcome(SUCCESS, "", &stdout, ""),
        _ => outcome(RUNTIME_ERROR, "", &stdout, &stderr),
    }
}

/// Returns output as text. If it is not UTF-8, bytes that are not printable ASCII are escaped.
fn output_text(bytes: &[u8]) -> String {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return text.to_owned();
    }
    let escaped = bytes.iter().map(|byte| match byte {
        b'\n' | b'\r' | b'\t' | 0x20..=0x7e => char::from(*byte).to_string(),
        byte => format!("\\x{byte:02x}"),
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use quorun_engine::submission::sample;

    use super::*;

    fn read(spec: &Value) -> Result<Draft, Value> {
        let rules = sample::rules();
        let find = |name: &str| {
            let names = LANGUAGES
                .iter()
                .find(|names| names.jobe.as_deref() == Some(name))?;
            names.known(&rules.languages)
        };
        let limits = Limits {
            cpu_ms: 60_000,
            wall_ms: 60_000,
            ..Limits::default()
        };
        draft(spec.as_object().unwrap(), find, &limits).map_err(|refusal| match refusal {
            Refusal::Own(_, text) => text,
            Refusal::Error(problem) => problem.to_json(),
        })
    }

    #[test]
    fn errors_have_messages_of_jobe() {
        for (spec, expected) in [
            (
                json!({}),
                "run_spec is missing the required attribute 'sourcecode'",
            ),
            (
                json!({ "sourcecode": "" }),
                "run_spec is missing the required attribute 'language_id'",
            ),
            (
                json!({ "sourcecode": "", "language_id": "x" }),
                "Language 'x' is not known",
            ),
            (
                json!({ "sourcecode": "", "language_id": "PYTHON3", "parameters": { "cputime": 121 } }),
                "cputime exceeds maximum allowed on this Jobe server (120 secs)",
            ),
            (
                json!({ "sourcecode": "", "language_id": "python3", "sourcefilename": "../a" }),
                "The sourcefilename for the run_spec is illegal",
            ),
        ] {
            assert_eq!(read(&spec).err(), Some(expected.into()), "{spec}");
        }
    }

    #[test]
    fn arguments_are_split_like_in_a_shell() {
        let draft = read(&json!({
            "sourcecode": "1", "language_id": "python3",
            "parameters": { "interpreterargs": ["-c \"print(1)\""], "runargs": ["a b", "'c d'"], "cputime": "x" },
        }));
        let draft = draft.unwrap();
        assert_eq!(
            draft.commands.unwrap().run,
            ["python3", "-c", "print(1)", "{source}"]
        );
        assert_eq!(draft.args, ["a", "b", "c d"]);
        assert_eq!(draft.limits.cpu_ms, Some(5000));
        assert_eq!(draft.files[0].name, "prog.py");
    }

    #[test]
    fn binary_output_is_escaped() {
        assert_eq!(output_text("é".as_bytes()), "é");
        assert_eq!(output_text(b"a\xff\x01\n"), "a\\xff\\x01\n");
    }
}
