//! Recognizes why a runtime ended a program: out of memory, a syntax error, or an uncaught
//! exception.
//!
//! Runtimes that manage their own heap notice that it is full before the kernel does. They end the
//! program like after any other error and only report the reason on stderr. A program can print the
//! same text, but gains nothing by it.

use std::borrow::Cow;
use std::path::Path;

use quorun_model::job::{JobSpec, Outcome};
use quorun_model::language::{Language, SOURCE_PLACEHOLDER};
use quorun_text::pattern::fixed;

pub use crate::families::csharp::stack_overflow;
use crate::families::{RUNTIMES, python};
use crate::plan::words;
use crate::runtime::{End, ErrorLine};

/// Length of the end of stderr that is searched, in bytes.
const TAIL_BYTES: usize = 8 << 10;

const SIGABRT: i32 = 6;

fn tail(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&text[text.len().saturating_sub(TAIL_BYTES)..])
}

/// Returns whether a runtime ended the program because it was out of memory.
#[must_use]
pub fn is_out_of_memory(outcome: &Outcome, stderr: &[u8]) -> bool {
    let actual = match (outcome.exit_code, outcome.signal) {
        (Some(code), None) => End::Exit(code),
        (None, Some(SIGABRT)) => End::Abort,
        _ => return false,
    };
    let stderr = tail(stderr);
    let mut signs = RUNTIMES.iter().flat_map(|runtime| runtime.out_of_memory);
    signs.any(|(end, message)| *end == actual && stderr.contains(message))
}

/// Returns whether the runtime ended a program because of an uncaught exception, or because it
/// could not parse the program.
#[must_use]
pub fn is_uncaught(entrypoint: &str, exit_code: i32, stderr: &[u8]) -> bool {
    tail(stderr).lines().any(|text| {
        let line = ErrorLine {
            text,
            entrypoint,
            exit_code,
        };
        RUNTIMES.iter().any(|runtime| (runtime.is_uncaught)(&line))
    })
}

/// Returns the library that a program has failed to import. It can also be a file of the program.
#[must_use]
pub fn missing_library(stderr: &[u8]) -> Option<String> {
    const MESSAGES: &str = concat!(
        r"ModuleNotFoundError: No module named '(\w{1,100})['.]",
        r"|Cannot find (?:module|package) '([\w@][\w@/.-]{0,99})'",
        r"|cannot load such file -- (\w[\w/.-]{0,99})",
        r"|Can't locate (\w[\w/]{0,99})\.pm in @INC",
    );
    let stderr = tail(stderr);
    let found = fixed(MESSAGES).captures_iter(&stderr).last()?;
    let name = found.iter().skip(1).flatten().next()?;
    Some(name.as_str().to_owned())
}

/// Returns a message that names the extra image with such a library.
#[must_use]
pub fn image_with_library(stderr: &[u8]) -> Option<String> {
    python::image_with_library(&tail(stderr))
}

/// Returns a command that determines whether a program that ended like this has a syntax error, or
/// `None` if it certainly has none. The output alone is no proof: the program may have printed the
/// text itself, or may have failed to parse other code.
#[must_use]
pub fn syntax_check(
    language: &Language,
    spec: &JobSpec,
    outcome: &Outcome,
    stdout: &[u8],
    stderr: &[u8],
) -> Option<Vec<String>> {
    let runs_source = language.run.iter().any(|word| word == SOURCE_PLACEHOLDER);
    if !runs_source || language.compile.is_some() || outcome.exit_code? == 0 {
        return None;
    }

    let program = language.run.first()?;
    let name = program.rsplit('/').next()?;
    let mut interpreters = RUNTIMES.iter().flat_map(|runtime| &runtime.interpreter);
    let interpreter =
        interpreters.find(|known| known.names.iter().any(|prefix| name.starts_with(prefix)))?;
    let output = tail(stderr) + tail(stdout);
    if !interpreter
        .messages
        .iter()
        .any(|message| output.contains(message))
    {
        return None;
    }

    let entrypoint = &spec.entrypoint;
    let extension = Path::new(entrypoint).extension();
    let names = spec.files.iter().map(|file| &file.name);
    let others =
        names.filter(|name| *name != entrypoint && Path::new(name).extension() == extension);

    let mut command = vec![program.clone()];
    command.extend(words(interpreter.check));
    if interpreter.checks_all {
        command.push(entrypoint.clone());
        command.extend(others.cloned());
    } else {
        let named = others.filter_map(|name| Some((place_of_error(&output, name)?, name)));
        command.push(named.min().map_or(entrypoint, |(_, name)| name).clone());
    }
    Some(command)
}

/// Returns where a message first names a line of a file.
fn place_of_error(message: &str, file: &str) -> Option<usize> {
    let places = [":", " line ", " on line "].map(|next| message.find(&format!("/{file}{next}")));
    places.into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use quorun_model::job::Verdict;

    use super::*;
    use crate::Plan;

    fn ended(exit_code: Option<i32>, signal: Option<i32>) -> Outcome {
        Outcome {
            exit_code,
            signal,
            ..Outcome::without_run(Verdict::RuntimeError, "")
        }
    }

    #[test]
    fn missing_library_names_its_image() {
        let message = image_with_library(b"ModuleNotFoundError: No module named 'sklearn'\n");
        assert!(message.unwrap().contains("python-data"));
        let own = b"ModuleNotFoundError: No module named 'calc'\n";
        assert_eq!(image_with_library(own), None);
    }

    #[test]
    fn missing_library_is_named() {
        for (stderr, name) in [
            (
                "ModuleNotFoundError: No module named 'numpy'",
                Some("numpy"),
            ),
            (
                "Error: Cannot find module '@scope/name'",
                Some("@scope/name"),
            ),
            ("Error: Cannot find module './own'", None),
            (
                "cannot load such file -- nokogiri (LoadError)",
                Some("nokogiri"),
            ),
            ("Can't locate JSON/XS.pm in @INC", Some("JSON/XS")),
            ("ModuleNotFoundError: No module named '<b>'", None),
        ] {
            assert_eq!(
                missing_library(stderr.as_bytes()).as_deref(),
                name,
                "{stderr}"
            );
        }
    }

    #[test]
    fn full_heap_is_recognized() {
        let java = b"Exception in thread \"main\" java.lang.OutOfMemoryError: Java heap space\n";
        assert!(is_out_of_memory(&ended(Some(1), None), java));
        assert!(!is_out_of_memory(&ended(Some(2), None), java));
        let cpp = b"terminate called after throwing an instance of 'std::bad_alloc'\n";
        assert!(is_out_of_memory(&ended(None, Some(6)), cpp));
        assert!(!is_out_of_memory(&ended(None, Some(11)), cpp));
        let python = b"Traceback (most recent call last):\n  ...\nMemoryError\n";
        assert!(is_out_of_memory(&ended(Some(1), None), python));
        assert!(!is_out_of_memory(&ended(Some(1), None), b"ValueError: x\n"));
        assert!(!is_out_of_memory(&ended(None, None), b""));
    }

    #[test]
    fn uncaught_exception_is_recognized() {
        for (code, stderr) in [
            (
                1,
                "Traceback (most recent call last):\n  File \"a\", line 1\nValueError: x\n",
            ),
            (
                1,
                "  File \"a\", line 1\n    x =\nSyntaxError: invalid syntax\n",
            ),
            (
                1,
                "Exception in thread \"main\" java.lang.NullPointerException\n\tat Main.main(Main.java:3)\n",
            ),
            (
                1,
                "/box/a:1\nthrow new Error()\n^\n\nError\n    at a:1:7\n\nNode.js v20.19.2\n",
            ),
            (
                1,
                "a:1:in `/': divided by 0 (ZeroDivisionError)\n\tfrom a:1:in `<main>'\n",
            ),
            (1, "a:1:in 'Integer#/': divided by 0 (ZeroDivisionError)\n"),
            (2, "panic: x\n\ngoroutine 1 [running]:\nmain.main()\n"),
            (2, "no input: No such file or directory at a line 3.\n"),
            (2, "a: line 5: syntax error: unexpected end of file\n"),
        ] {
            assert!(is_uncaught("a", code, stderr.as_bytes()), "{stderr}");
        }
        for (code, stderr) in [
            (1, ""),
            (
                1,
                "wrong answer 1st numbers differ - expected: '3', found: '4'\n",
            ),
            (1, "differs at line 3 (of 5)\n"),
            (1, "line 3 differs at a line 7.\n"),
            (2, "wrong output format Expected EOF\n"),
        ] {
            assert!(!is_uncaught("a", code, stderr.as_bytes()), "{stderr}");
        }
    }

    #[test]
    fn only_likely_syntax_errors_are_checked() {
        let mut plan = Plan::example("c", &[("main.c", "")]);
        let error = b"  File \"main.py\", line 1\n    x =\nSyntaxError: invalid syntax\n";
        let check = |plan: &Plan, code, stderr: &[u8]| {
            syntax_check(
                &plan.language,
                &plan.spec,
                &ended(Some(code), None),
                b"",
                stderr,
            )
        };
        assert_eq!(check(&plan, 1, error), None, "compiled programs");
        plan.language.compile = None;
        plan.language.run = vec!["/usr/bin/python3.13".into(), SOURCE_PLACEHOLDER.into()];
        let command = check(&plan, 1, error).unwrap();
        assert_eq!(command[0], "/usr/bin/python3.13");
        assert_eq!(command.last(), Some(&plan.spec.entrypoint));
        plan.spec.entrypoint = "main.py".into();
        plan.spec.files = ["main.py", "other.py", "data"]
            .map(|name| quorun_model::job::SourceFile {
                name: name.into(),
                content: quorun_model::Content::default(),
                executable: false,
            })
            .to_vec();
        let command = check(&plan, 1, error).unwrap();
        assert_eq!(command[3..], ["main.py", "other.py"]);
        assert_eq!(check(&plan, 0, error), None);
        assert_eq!(check(&plan, 1, b"ValueError: x"), None);

        plan.language.run[0] = "node".into();
        for name in ["main.py", "other.py"] {
            let error = format!("file:///box/{name}:4\nimport './other.py' x\nSyntaxError: x");
            let command = check(&plan, 1, error.as_bytes()).unwrap();
            assert_eq!(command, ["node", "--check", name]);
        }
    }
}
