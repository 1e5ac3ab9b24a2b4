//! Recognizes why a runtime ended a program: out of memory, a syntax error, or an uncaught
//! exception.
//!
//! Runtimes that manage their own heap notice that it is full before the kernel does. They end the
//! program like after any other error and only report the reason on stderr. A program can print the
//! same text, but gains nothing by it.

use quorun_ledger::job::Outcome;
use quorun_ledger::language::{Language, SOURCE_PLACEHOLDER};

use crate::task::Task;

/// Length of the end of stderr that is searched, in bytes.
const TAIL_BYTES: usize = 8 << 10;

const SIGABRT: i32 = 6;

/// Signs by which a runtime reports that it ended a program for lack of memory.
struct OutOfMemorySign {
    exit_code: Option<i32>,
    signal: Option<i32>,
    message: &'static str,
}

const fn exits(exit_code: i32, message: &'static str) -> OutOfMemorySign {
    OutOfMemorySign {
        exit_code: Some(exit_code),
        signal: None,
        message,
    }
}

const fn aborts(message: &'static str) -> OutOfMemorySign {
    OutOfMemorySign {
        exit_code: None,
        signal: Some(SIGABRT),
        message,
    }
}

const OUT_OF_MEMORY_SIGNS: &[OutOfMemorySign] = &[
    exits(1, "java.lang.OutOfMemoryError"),
    aborts("JavaScript heap out of memory"),
    exits(134, "JavaScript heap out of memory"),
    // C++ and Rust.
    aborts("std::bad_alloc"),
    aborts("memory allocation of "),
    // Python and Ruby.
    exits(1, "\nMemoryError"),
    exits(1, "(NoMemoryError)"),
    // Go.
    exits(2, "fatal error: runtime: out of memory"),
    exits(2, "runtime: cannot allocate memory"),
    // PHP.
    exits(255, "Allowed memory size of "),
];

/// Returns whether a runtime ended the program because it was out of memory.
pub(crate) fn is_out_of_memory(outcome: &Outcome, stderr: &[u8]) -> bool {
    let end = end(stderr);
    OUT_OF_MEMORY_SIGNS.iter().any(|sign| {
        (sign.exit_code, sign.signal) == (outcome.exit_code, outcome.signal)
            && end.contains(sign.message)
    })
}

/// Returns whether the runtime ended a program because of an uncaught exception, or because it
/// could not parse the program.
pub(crate) fn is_uncaught(entrypoint: &str, exit_code: i32, stderr: &[u8]) -> bool {
    let end = end(stderr);
    end.lines().any(|line| {
        // Python.
        line == "Traceback (most recent call last):"
            || ["SyntaxError: ", "IndentationError: ", "TabError: "]
                .iter()
                .any(|error| line.starts_with(error))
            // Java and other languages of the JVM.
            || line.starts_with("Exception in thread \"")
            || line.starts_with("Error: Could not find or load main class")
            // JavaScript.
            || line.starts_with("Node.js v")
            // Ruby.
            || line.ends_with(')') && (line.contains(":in `") || line.contains(":in '"))
            || line.ends_with("(SyntaxError)")
            // Go.
            || line.starts_with("goroutine ") && line.ends_with("]:")
            // Lua.
            || line == "stack traceback:"
            // Perl and Bash. Their warnings look the same, so only the exit code distinguishes an
            // error.
            || exit_code == 2
                && (line.contains(&format!(" at {entrypoint} line "))
                    || line.contains("syntax error") && line.starts_with(entrypoint))
    })
}

/// Modules of `sandbox/extra/data/packages.in` that the standard image lacks.
const DATA_MODULES: &str = "Crypto Levenshtein PyPDF2 astor blake3 cryptography cv2 django dns \
    docx docxtpl faker fiona flask flask_login flask_mail flask_restful flask_sqlalchemy flask_wtf \
    folium gensim geopandas geopy gmpy2 holidays jsonlines jwt keras librosa mechanize natsort nltk \
    openpyxl prettytable psutil pydantic pyfakefs pyquery pytesseract pytest_mock requests_mock rsa \
    seaborn selenium sendgrid shapely skimage sklearn soundfile statsmodels tabulate tensorflow \
    textblob texttable toml werkzeug wikipedia wordcloud wordninja wtforms xlrd xlwt xmltodict";

/// Returns a message that names the image with the library that a program failed to import.
pub(crate) fn missing_library(stderr: &[u8]) -> Option<String> {
    let end = end(stderr);
    let (_, rest) = end.rsplit_once("ModuleNotFoundError: No module named '")?;
    let (module, _) = rest.split_once('\'')?;
    let is_known = DATA_MODULES.split(' ').any(|known| known == module);
    is_known.then(|| format!("{module} is in the language python-data, of the extra image `data`"))
}

fn end(text: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(&text[text.len().saturating_sub(TAIL_BYTES)..])
}

/// An interpreter that can check a program's syntax without running it.
struct Interpreter {
    /// Prefix of the interpreter's name.
    name: &'static str,
    /// Texts that occur in its message about a syntax error.
    messages: &'static [&'static str],
    /// Arguments before the name of the source.
    check: &'static [&'static str],
    /// The interpreter can check several files at once. Others check the one that the error names.
    checks_all: bool,
}

const PYTHON: Interpreter = Interpreter {
    name: "python",
    messages: &["SyntaxError: ", "IndentationError: ", "TabError: "],
    check: &[
        "-c",
        "import sys\nfor name in sys.argv[1:]: compile(open(name, 'rb').read(), name, 'exec')",
    ],
    checks_all: true,
};

const INTERPRETERS: &[Interpreter] = &[
    PYTHON,
    Interpreter {
        name: "pypy",
        ..PYTHON
    },
    Interpreter {
        name: "node",
        messages: &["SyntaxError: "],
        check: &["--check"],
        checks_all: false,
    },
    Interpreter {
        name: "ruby",
        messages: &["SyntaxError", "syntax error"],
        check: &["-c"],
        checks_all: false,
    },
    Interpreter {
        name: "perl",
        messages: &["compilation errors"],
        check: &["-c"],
        checks_all: false,
    },
    Interpreter {
        name: "php",
        messages: &["Parse error: "],
        check: &["-l"],
        checks_all: false,
    },
    Interpreter {
        name: "Rscript",
        messages: &["Error: unexpected "],
        check: &["-e", "invisible(parse(commandArgs(TRUE)))"],
        checks_all: false,
    },
    Interpreter {
        name: "lua",
        messages: &[" near "],
        // Before 5.3, `arg` is not set this early.
        check: &["-e", "os.exit((not arg or loadfile(arg[0])) and 0 or 1)"],
        checks_all: false,
    },
];

/// Returns a command that determines whether a program that ended like this has a syntax error, or
/// `None` if it certainly has none. The output alone is no proof: the program may have printed the
/// text itself, or may have failed to parse other code.
pub(crate) fn syntax_check(
    task: &Task,
    outcome: &Outcome,
    stdout: &[u8],
    stderr: &[u8],
) -> Option<Vec<String>> {
    let Language { run, compile, .. } = &task.language;
    let program = run.first()?;
    let name = program.rsplit('/').next()?;
    let interpreter = INTERPRETERS
        .iter()
        .find(|interpreter| name.starts_with(interpreter.name))?;
    let runs_source = compile.is_none() && run.iter().any(|word| word == SOURCE_PLACEHOLDER);
    let failed = outcome.exit_code.is_some_and(|code| code != 0);
    let reports_error = |text: &[u8]| {
        let end = end(text);
        interpreter
            .messages
            .iter()
            .any(|message| end.contains(message))
    };
    (runs_source && failed && (reports_error(stderr) || reports_error(stdout))).then(|| {
        let entrypoint = &task.spec.entrypoint;
        let extension = |name: &str| name.rsplit_once('.').map(|(_, end)| end.to_owned());
        let names = task.spec.files.iter().map(|file| &file.name);
        let others =
            names.filter(|name| *name != entrypoint && extension(name) == extension(entrypoint));
        let mut command = vec![program.clone()];
        command.extend(interpreter.check.iter().map(|word| (*word).to_owned()));
        if interpreter.checks_all {
            command.push(entrypoint.clone());
            command.extend(others.cloned());
        } else {
            let message = end(stderr) + end(stdout);
            let named = others.filter_map(|name| Some((place_of_error(&message, name)?, name)));
            command.push(named.min().map_or(entrypoint, |(_, name)| name).clone());
        }
        command
    })
}

/// Returns where a message first names a line of a file.
fn place_of_error(message: &str, file: &str) -> Option<usize> {
    let places = [":", " line ", " on line "].map(|next| message.find(&format!("/{file}{next}")));
    places.into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use quorun_ledger::job::{Limits, Verdict};

    use super::*;

    fn ended(exit_code: Option<i32>, signal: Option<i32>) -> Outcome {
        Outcome {
            exit_code,
            signal,
            ..Outcome::without_run(Verdict::RuntimeError, "")
        }
    }

    #[test]
    fn missing_library_names_its_image() {
        let message = missing_library(b"ModuleNotFoundError: No module named 'sklearn'\n");
        assert!(message.unwrap().contains("python-data"));
        let own = b"ModuleNotFoundError: No module named 'calc'\n";
        assert_eq!(missing_library(own), None);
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
        let mut task = crate::task::tests::task(Limits::default());
        let error = b"  File \"main.py\", line 1\n    x =\nSyntaxError: invalid syntax\n";
        let check = |task: &Task, code, stderr: &[u8]| {
            syntax_check(task, &ended(Some(code), None), b"", stderr)
        };
        assert_eq!(check(&task, 1, error), None, "compiled programs");
        task.language.compile = None;
        task.language.run = vec!["/usr/bin/python3.13".into(), SOURCE_PLACEHOLDER.into()];
        let command = check(&task, 1, error).unwrap();
        assert_eq!(command[0], "/usr/bin/python3.13");
        assert_eq!(command.last(), Some(&task.spec.entrypoint));
        task.spec.entrypoint = "main.py".into();
        task.spec.files = ["main.py", "other.py", "data"]
            .map(|name| quorun_ledger::job::SourceFile {
                name: name.into(),
                content: quorun_ledger::Content::default(),
            })
            .to_vec();
        let command = check(&task, 1, error).unwrap();
        assert_eq!(command[3..], ["main.py", "other.py"]);
        assert_eq!(check(&task, 0, error), None);
        assert_eq!(check(&task, 1, b"ValueError: x"), None);

        task.language.run[0] = "node".into();
        for name in ["main.py", "other.py"] {
            let error = format!("file:///box/{name}:4\nimport './other.py' x\nSyntaxError: x");
            let command = check(&task, 1, error.as_bytes()).unwrap();
            assert_eq!(command, ["node", "--check", name]);
        }
    }
}
