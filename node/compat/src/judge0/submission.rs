//! Submissions of Judge0: their validation, with its messages, and their translation into drafts.

use std::io::{Cursor, Read as _};

use quorun_api::submission::MAX_FILES;
use quorun_engine::languages::registry::{RegisteredLanguage, Snapshot};
use quorun_engine::submission::{Data, Draft, DraftFile, DraftJudging, DraftTest};
use quorun_model::{Callback, CallbackFormat, Commands, Limits};
use serde_json::{Map, Value};
use zip::ZipArchive;

use super::limits::{self, RUNS, SETTINGS};
use super::parameters::Parameters;
use crate::Api;
use crate::languages::{ForeignNames, LANGUAGES};

/// Languages that Judge0 no longer runs, with the number of their versions. Their ids begin with 1.
const ARCHIVED: [(&str, usize); 20] = [
    ("Bash", 2),
    ("Basic", 1),
    ("C", 6),
    ("C++", 6),
    ("C#", 2),
    ("Clojure", 1),
    ("Crystal", 1),
    ("Elixir", 1),
    ("Erlang", 1),
    ("Go", 1),
    ("Haskell", 2),
    ("Insect", 1),
    ("Java", 3),
    ("JavaScript", 2),
    ("OCaml", 1),
    ("Octave", 1),
    ("Pascal", 1),
    ("Python", 4),
    ("Ruby", 4),
    ("Rust", 1),
];
/// Maximum length of arguments, in characters.
const MAX_ARGUMENTS: usize = 512;
/// Characters that Judge0 removes from arguments.
const REMOVED: [char; 7] = ['$', '&', ';', '<', '>', '|', '`'];
/// Maximum total size of additional files, in bytes.
const MAX_EXTRACTED: u64 = 10_240 << 10;

/// Parameters without a counterpart in a job. They are labels of the job, for later answers.
pub const SWITCHES: [&str; 3] = [
    "enable_per_process_and_thread_time_limit",
    "enable_per_process_and_thread_memory_limit",
    REDIRECT,
];
const REDIRECT: &str = "redirect_stderr_to_stdout";
pub const LANGUAGE_ID: &str = "language_id";

/// Error messages by field.
pub type Errors = Map<String, Value>;

/// Returns the label that keeps the value of a parameter.
fn label(name: &str, value: &impl std::fmt::Display) -> String {
    format!("{}:{name}={value}", Api::Judge0.name())
}

/// Returns the value that a label keeps.
pub fn kept<'a>(labels: &'a [String], name: &str) -> Option<&'a str> {
    labels.iter().find_map(|label| {
        let parameter = label.strip_prefix(Api::Judge0.name())?.strip_prefix(':')?;
        parameter.strip_prefix(name)?.strip_prefix('=')
    })
}

/// Finds a language by its id in Judge0.
pub fn language(id: u64, known: &Snapshot) -> Option<(&'static ForeignNames, &RegisteredLanguage)> {
    let names = names_of(id)?;
    Some((names, names.known(known)?))
}

fn names_of(id: u64) -> Option<&'static ForeignNames> {
    LANGUAGES.iter().find(|names| names.judge0.contains(&id))
}

/// Returns the ids and names of the languages that Judge0 no longer runs.
pub fn archived() -> impl Iterator<Item = (u64, &'static str)> {
    let versions = |(name, count)| std::iter::repeat_n(name, count);
    (1..).zip(ARCHIVED.into_iter().flat_map(versions))
}

/// Validates a submission and turns it into a draft.
pub fn read(
    parameters: &Parameters,
    base64: bool,
    known: &Snapshot,
    most: &Limits,
) -> Result<Draft, Errors> {
    let mut errors = Errors::new();
    let mut wrong = |name: &str, message: String| {
        let messages = errors
            .entry(name)
            .or_insert_with(|| Value::Array(Vec::new()));
        if let Some(messages) = messages.as_array_mut() {
            messages.push(message.into());
        }
    };
    // Rails reads a text without a number as 0.
    let asked = parameters.number(LANGUAGE_ID).unwrap_or(Some(0.0));
    #[expect(clippy::cast_possible_truncation)]
    let asked = asked.map(|id| id as i64);
    let id = asked.and_then(|id| u64::try_from(id).ok());
    let found = id.and_then(|id| language(id, known));
    if found.is_none() {
        let sent = asked.map_or_else(String::new, |id| id.to_string());
        if sent.is_empty() {
            wrong(LANGUAGE_ID, "can't be blank".to_owned());
        }
        wrong(
            LANGUAGE_ID,
            if archived().any(|(old, _)| Some(old) == id) {
                format!("language with id {sent} is archived and cannot be used anymore")
            } else {
                format!("language with id {sent} doesn't exist")
            },
        );
        if let Some(missing) = id.and_then(|id| known.missing_image(&names_of(id)?.language)) {
            wrong(LANGUAGE_ID, missing);
        }
    }
    let takes_files = found.is_some_and(|(names, _)| names.source.is_empty());
    let source = parameters
        .content("source_code", base64)
        .unwrap_or_default();
    let is_blank = source.iter().all(u8::is_ascii_whitespace);
    if is_blank != takes_files {
        let message = if takes_files {
            "must be blank"
        } else {
            "can't be blank"
        };
        wrong("source_code", message.to_owned());
    }
    let mut labels = vec![Api::Judge0.name().to_owned()];
    if let Some(id) = id {
        labels.push(label(LANGUAGE_ID, &id));
    }
    let mut values = Map::new();
    for setting in &SETTINGS {
        match setting.read(parameters) {
            Err(message) => wrong(setting.name, message),
            Ok(Some(value)) => {
                if value.to_bits() != setting.default.to_bits() {
                    labels.push(label(setting.name, &value));
                }
                values.insert(setting.name.to_owned(), value.into());
            }
            Ok(None) => {}
        }
    }
    for name in SWITCHES {
        if parameters.flag(name) {
            labels.push(label(name, &true));
        }
    }
    if parameters.flag("enable_network") {
        wrong(
            "enable_network",
            "enabling network is not allowed".to_owned(),
        );
    }
    let arguments = |name: &str| -> Result<Vec<String>, String> {
        let Some(text) = parameters.text(name) else {
            return Ok(Vec::new());
        };
        if text.chars().count() > MAX_ARGUMENTS {
            return Err(format!(
                "is too long (maximum is {MAX_ARGUMENTS} characters)"
            ));
        }
        let text = text.replace(REMOVED, "");
        let words = shlex::split(&text);
        Ok(words.unwrap_or_else(|| text.split_whitespace().map(str::to_owned).collect()))
    };
    let mut list = |name: &str| {
        let words = arguments(name);
        words.unwrap_or_else(|message| {
            wrong(name, message);
            Vec::new()
        })
    };
    let args = list("command_line_arguments");
    let compile_args = list("compiler_options");
    let commands = found.and_then(|(names, known)| commands(id?, names, known, parameters));
    let compiles = match (&commands, found) {
        (Some(commands), _) => commands.compile.is_some(),
        (None, Some((_, known))) => known.language.compile.is_some(),
        (None, None) => true,
    };
    if !compile_args.is_empty() && !compiles {
        let message = "setting compiler options is only allowed for compiled languages";
        wrong("compiler_options", message.to_owned());
    }
    let mut files = Vec::new();
    if !takes_files && let Some((names, _)) = found {
        files.push((names.source.clone(), source));
    }
    match parameters.content("additional_files", true) {
        Some(archive) if !archive.is_empty() => {
            if let Err(message) = unzip(archive, &mut files) {
                wrong("additional_files", message);
            }
        }
        _ if takes_files => wrong("additional_files", "can't be blank".to_owned()),
        _ => {}
    }
    if takes_files {
        // The script that is run comes first.
        let rank = |name: &str| ["run.sh", "run"].iter().position(|script| *script == name);
        files.sort_by_key(|(name, _)| rank(name).unwrap_or(usize::MAX));
    }
    let (None, Some((names, _))) = (errors.values().next(), found) else {
        return Err(errors);
    };
    let value = |name: &str| values.get(name).and_then(Value::as_f64);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let runs = value(RUNS).unwrap_or(1.0) as usize;
    let stdin = Data::spill(parameters.content("stdin", base64).unwrap_or_default());
    let expected = parameters
        .content("expected_output", base64)
        .map(Data::spill);
    let (stdin, judging) = if expected.is_some() || runs > 1 {
        (None, as_tests(stdin, expected, runs))
    } else {
        (Some(stdin), DraftJudging::default())
    };
    let url = parameters
        .text("callback_url")
        .filter(|url| !url.is_empty());
    let files = files.into_iter();
    Ok(Draft {
        language: names.language.clone(),
        files: files
            .map(|(name, content)| DraftFile::spill(name, content))
            .collect(),
        lists_files: true,
        buffered: true,
        plain_flags: true,
        stdin,
        judging,
        args,
        compile_args,
        commands,
        limits: limits::limits(value, most),
        labels,
        callback: url.map(|url| Callback {
            url,
            format: CallbackFormat::Judge0,
            ..Callback::default()
        }),
        ..Draft::default()
    })
}

/// Returns a test case for each run of a submission. They stop at the first failure.
fn as_tests(stdin: Data, expected: Option<Data>, runs: usize) -> DraftJudging {
    let test = DraftTest {
        stdin: Some(stdin),
        expected,
        ..DraftTest::default()
    };
    DraftJudging {
        tests: Some(vec![test; runs.max(1)]),
        stop_on_failure: runs > 1,
        ..DraftJudging::default()
    }
}

/// Returns the commands that replace those of the language, if any do.
fn commands(
    id: u64,
    names: &ForeignNames,
    known: &RegisteredLanguage,
    parameters: &Parameters,
) -> Option<Commands> {
    let own = names.commands(id, &known.language);
    if !parameters.flag(REDIRECT) {
        return own;
    }
    let Commands { compile, run } = own.unwrap_or_else(|| Commands {
        compile: known.language.compile.clone(),
        run: known.language.run.clone(),
    });
    let shell = ["sh", "-c", "exec \"$@\" 2>&1", "sh"].map(str::to_owned);
    Some(Commands {
        compile,
        run: shell.into_iter().chain(run).collect(),
    })
}

/// Adds the files of an archive to those that are there, without replacing any.
fn unzip(archive: Vec<u8>, files: &mut Vec<(String, Vec<u8>)>) -> Result<(), String> {
    let not_zip = |error: &dyn std::fmt::Display| format!("is not a ZIP archive: {error}");
    let mut archive = ZipArchive::new(Cursor::new(archive)).map_err(|error| not_zip(&error))?;
    let mut room = MAX_EXTRACTED;
    for index in 0..archive.len() {
        let member = archive.by_index(index).map_err(|error| not_zip(&error))?;
        // Names that leave the directory are skipped.
        let Some(path) = member.enclosed_name().filter(|_| member.is_file()) else {
            continue;
        };
        let Some(name) = path.to_str().map(str::to_owned) else {
            continue;
        };
        if files.iter().any(|(known, _)| *known == name) {
            continue;
        }
        if files.len() >= MAX_FILES {
            return Err(format!(
                "has too many files; a program can have {MAX_FILES}"
            ));
        }
        // The size that the archive claims may be wrong.
        let mut content = Vec::new();
        let read = member.take(room + 1).read_to_end(&mut content);
        read.map_err(|error| not_zip(&error))?;
        let size = content.len() as u64;
        let left = room.checked_sub(size);
        room = left.ok_or_else(|| format!("is larger than {} KB", MAX_EXTRACTED >> 10))?;
        files.push((name, content));
    }
    Ok(())
}

/// Returns an archive with these files.
pub fn zip(files: &[(String, bytes::Bytes)]) -> zip::result::ZipResult<Vec<u8>> {
    use std::io::Write as _;
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let options = zip::write::SimpleFileOptions::default();
    for (name, content) in files {
        archive.start_file(name.as_str(), options)?;
        archive.write_all(content)?;
    }
    Ok(archive.finish()?.into_inner())
}

#[cfg(test)]
mod tests {
    use quorun_engine::submission::sample;
    use serde_json::json;

    use super::*;

    fn submit(body: &Value) -> Result<Draft, Errors> {
        let parameters = Parameters::of(body);
        let rules = sample::rules();
        read(&parameters, false, &rules.languages, &Limits::default())
    }

    #[test]
    fn errors_have_messages_of_judge0() {
        let source = "1";
        for (body, field, messages) in [
            (
                json!({ "source_code": source }),
                "language_id",
                json!(["can't be blank", "language with id  doesn't exist"]),
            ),
            (
                json!({ "source_code": source, "language_id": 999 }),
                "language_id",
                json!(["language with id 999 doesn't exist"]),
            ),
            (
                json!({ "source_code": source, "language_id": "7" }),
                "language_id",
                json!(["language with id 7 is archived and cannot be used anymore"]),
            ),
            (
                json!({ "source_code": " \n", "language_id": 71 }),
                "source_code",
                json!(["can't be blank"]),
            ),
            (
                json!({ "source_code": source, "language_id": 89, "additional_files": "UEsFBgAAAAAAAAAAAAAAAAAAAAAAAA==" }),
                "source_code",
                json!(["must be blank"]),
            ),
            (
                json!({ "language_id": 89 }),
                "additional_files",
                json!(["can't be blank"]),
            ),
            (
                json!({ "source_code": source, "language_id": 71, "enable_network": true }),
                "enable_network",
                json!(["enabling network is not allowed"]),
            ),
            (
                json!({ "source_code": source, "language_id": 71, "command_line_arguments": "x".repeat(513) }),
                "command_line_arguments",
                json!(["is too long (maximum is 512 characters)"]),
            ),
            (
                json!({ "source_code": source, "language_id": 71, "compiler_options": "-O3" }),
                "compiler_options",
                json!(["setting compiler options is only allowed for compiled languages"]),
            ),
            (
                json!({ "source_code": source, "language_id": 71, "cpu_time_limit": 16 }),
                "cpu_time_limit",
                json!(["must be less than or equal to 15.0"]),
            ),
        ] {
            let errors = submit(&body).err().unwrap_or_default();
            assert_eq!(
                errors,
                json!({ field: messages }).as_object().unwrap().clone(),
                "{body}"
            );
        }
    }

    #[test]
    fn archived_languages_have_ids_up_to_42() {
        let all: Vec<_> = archived().collect();
        assert_eq!(
            (all.len(), all[0], all[41]),
            (42, (1, "Bash"), (42, "Rust"))
        );
        assert_eq!((all[33], all[37]), ((34, "Python"), (38, "Ruby")));
    }

    #[test]
    fn labels_keep_parameters() {
        let draft = submit(&json!({
            "source_code": "1", "language_id": 71, "memory_limit": 64_000, "cpu_time_limit": 5,
            "redirect_stderr_to_stdout": true, "command_line_arguments": "a 'b c' $(d)",
        }));
        let draft = draft.unwrap();
        assert_eq!(draft.args, ["a", "b c", "(d)"]);
        let labels = &draft.labels;
        assert_eq!(labels[0], "judge0");
        assert_eq!(kept(labels, LANGUAGE_ID), Some("71"));
        assert_eq!(kept(labels, "memory_limit"), Some("64000"));
        assert_eq!(kept(labels, REDIRECT), Some("true"));
        assert_eq!(kept(labels, "cpu_time_limit"), None, "it is the default");
        assert_eq!(
            draft.commands.unwrap().run[..4],
            ["sh", "-c", "exec \"$@\" 2>&1", "sh"]
        );
    }

    #[test]
    fn archives_do_not_replace_files_or_leave_directory() {
        let content = |text: &'static str| bytes::Bytes::from_static(text.as_bytes());
        let archive = zip(&[
            ("script.py".to_owned(), content("other")),
            ("data/a.txt".to_owned(), content("a")),
            ("../b".to_owned(), content("b")),
        ]);
        let mut files = vec![("script.py".to_owned(), b"own".to_vec())];
        unzip(archive.unwrap(), &mut files).unwrap();
        assert_eq!(files[0].1, b"own");
        assert_eq!(files.len(), 2);
        assert_eq!(files[1], ("data/a.txt".to_owned(), b"a".to_vec()));
        assert!(unzip(b"no archive".to_vec(), &mut files).is_err());
        let large = bytes::Bytes::from(vec![0; 11 << 20]);
        let bomb = zip(&[("large".to_owned(), large)]).unwrap();
        assert!(bomb.len() < 1 << 20 && unzip(bomb, &mut files).is_err());
    }

    #[test]
    fn judge0_zip_survives_any_input() {
        let files = [
            ("run", "echo 1"),
            ("a/b.py", "print(1)\nprint(1)\n"),
            ("../c", ""),
        ];
        let files = files.map(|(name, content)| (name.to_owned(), content.into()));
        let inputs = quorun_fuzz::Inputs {
            examples: vec![zip(&files).unwrap()],
            words: &[
                "PK\x01\x02",
                "PK\x03\x04",
                "PK\x05\x06",
                "PK\x06\x06",
                "PK\x06\x07",
                "../",
            ],
            cases: 1000,
        };
        inputs.check(|input| {
            let mut files = Vec::new();
            let is_read = unzip(input.to_vec(), &mut files).is_ok();
            let size: usize = files.iter().map(|(_, content)| content.len()).sum();
            assert!(files.len() <= MAX_FILES && size as u64 <= MAX_EXTRACTED);
            assert!(
                files
                    .iter()
                    .all(|(name, _)| !name.starts_with('/') && !name.starts_with("../"))
            );
            is_read
        });
    }
}
