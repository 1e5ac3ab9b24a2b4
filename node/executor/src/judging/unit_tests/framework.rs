//! Test frameworks, and the plain task that prints the report of each.

use std::path::Path;

use quorun_ledger::job::{Checker, UnitTests};
use quorun_ledger::language::{COMPILE_ARGS_PLACEHOLDER, SOURCE_PLACEHOLDER, SOURCES_PLACEHOLDER};
use quorun_ledger::{Language, SourceFile};
use quorun_text::report::is_test_file;

use super::inline;
use crate::task::Task;
use quorun_languages::file;

/// Returns the name of a harness in the job's folder, and its source.
macro_rules! harness {
    ($name:literal) => {
        (
            concat!("__quorun__/", $name),
            include_str!(concat!("../../../../../sandbox/harness/", $name)),
        )
    };
}

pub(super) const SCRIPT: (&str, &str) = harness!("unit.sh");
const CLASSPATH: &str = "/usr/share/java/junit-platform-console-standalone.jar:/usr/share/java/assertj-core.jar:.:*:lib/*:libs/*";
/// Least time of a test without `test_ms`, in milliseconds.
const TEST_MS: u64 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Framework {
    Pytest,
    Junit,
    Go,
    Cargo,
    Node,
    Mocha,
    Jest,
    Minitest,
    Catch2,
    Doctest,
    GoogleTest,
    Unity,
    Command,
}

/// Names of the frameworks, with the extensions of their sources. The first one for an extension is the default.
const FRAMEWORKS: [(&str, Framework, &[&str]); 13] = [
    ("pytest", Framework::Pytest, &["py"]),
    ("unittest", Framework::Pytest, &["py"]),
    ("junit", Framework::Junit, &["java"]),
    ("go", Framework::Go, &["go"]),
    ("cargo", Framework::Cargo, &["rs"]),
    ("node", Framework::Node, &["js", "mjs", "cjs", "ts"]),
    ("mocha", Framework::Mocha, &["js", "mjs", "cjs"]),
    ("jest", Framework::Jest, &["js", "jsx", "ts", "tsx"]),
    ("minitest", Framework::Minitest, &["rb"]),
    ("catch2", Framework::Catch2, &["cpp", "cc", "cxx"]),
    ("doctest", Framework::Doctest, &["cpp", "cc", "cxx"]),
    ("googletest", Framework::GoogleTest, &["cpp", "cc", "cxx"]),
    ("unity", Framework::Unity, &["c"]),
];

pub(super) fn has_extension(name: &str, extensions: &[&str]) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, own)| extensions.contains(&own))
}

pub(super) fn base(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

fn mentions(files: &[SourceFile], text: &str) -> bool {
    files.iter().any(|file| {
        file.name.contains(text)
            || String::from_utf8_lossy(file.content.inline().unwrap_or_default()).contains(text)
    })
}

pub(super) fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// Returns the edition that the compile command of a language names.
fn rust_edition(language: &Language) -> &str {
    let compile = language.compile.iter().flatten();
    let mut rest = compile.skip_while(|word| *word != "--edition");
    rest.nth(1).map_or("2021", String::as_str)
}

/// Returns the framework that the sources of tests ask for, unless that is the default of the language
/// with this source.
fn recognised(source: &str, files: &[SourceFile]) -> Option<&'static str> {
    if source.ends_with(".cpp") {
        let known = [
            ("doctest.h", "doctest"),
            ("gtest/gtest.h", "googletest"),
            ("gmock/gmock.h", "googletest"),
        ];
        return Some(
            known
                .into_iter()
                .find(|(header, _)| mentions(files, header))?
                .1,
        );
    }
    let is_script = |file: &&SourceFile| {
        is_test_file(&file.name) && has_extension(&file.name, &["js", "mjs", "cjs"])
    };
    let scripts = Vec::from_iter(files.iter().filter(is_script).cloned());
    let has = |texts: &[&str]| texts.iter().any(|text| mentions(&scripts, text));
    if !source.ends_with(".js") || has(&["node:test"]) {
        None
    } else if has(&["'chai", "\"chai", "'mocha'", "\"mocha\""]) {
        Some("mocha")
    } else if has(&["@jest/globals", "expect("]) {
        Some("jest")
    } else {
        has(&["describe(", " it(", "\nit("]).then_some("mocha")
    }
}

impl Framework {
    /// Returns the framework of unit tests, and the extensions of its sources.
    pub(super) fn of(
        language: &Language,
        tests: &UnitTests,
    ) -> Result<(Self, &'static [&'static str]), String> {
        if !tests.command.is_empty() {
            return Ok((Self::Command, &[]));
        }
        let (name, has_jest) = (
            &language.name,
            language.run.first().is_some_and(|word| word == "jest"),
        );
        let asked = tests
            .framework
            .as_deref()
            .or(has_jest.then_some("jest"))
            .or_else(|| recognised(&language.source, &tests.files));
        // Tests in Python can build and start a program in any language.
        let is_python = |own: &Self| *own == Self::Pytest && asked.is_some();
        let mut fitting = FRAMEWORKS.iter().filter(|(_, own, extensions)| {
            has_extension(&language.source, extensions) || is_python(own)
        });
        match fitting.find(|(own, ..)| asked.is_none_or(|asked| asked == *own)) {
            Some((_, Self::Jest, _)) if !has_jest => Err(format!(
                "tests for Jest need the language jest, not {name}; if they are for another framework, name it"
            )),
            Some((_, framework, extensions))
                if tests
                    .files
                    .iter()
                    .any(|file| has_extension(&file.name, extensions)) =>
            {
                Ok((*framework, extensions))
            }
            None if asked.is_none() => Err(format!(
                "no test framework is known for {name}; send unit_tests.command"
            )),
            _ => Err(format!("the unit tests are not for {name}")),
        }
    }

    /// Returns whether a submitted file would add tests, or change how they run.
    fn would_use(self, name: &str, tests: &[SourceFile]) -> bool {
        let (own, stem) = (base(name), base(name).split('.').next().unwrap_or_default());
        let is_copy = || tests.iter().any(|file| base(&file.name) == own);
        own == "quorun.test"
            || match self {
                Self::Pytest => own == "conftest.py",
                Self::Junit => {
                    is_copy() || own == "module-info.java" || has_extension(name, &["class"])
                }
                Self::Go => own.ends_with("_test.go"),
                Self::Cargo => matches!(
                    name.split('/').next(),
                    Some("Cargo.toml" | "build.rs" | ".cargo" | "tests" | "target")
                ),
                Self::Catch2 | Self::Doctest | Self::GoogleTest | Self::Unity => {
                    is_copy() || stem.starts_with("test_") || stem.ends_with("_test")
                }
                Self::Node | Self::Mocha | Self::Jest | Self::Minitest | Self::Command => false,
            }
    }
}

/// Returns the names of the frameworks.
#[must_use]
pub fn framework_names() -> Vec<&'static str> {
    FRAMEWORKS.iter().map(|(name, ..)| *name).collect()
}

/// Checks that programs of a language can be tested with these unit tests.
///
/// # Errors
/// Returns the reason if they cannot.
pub fn check_framework(language: &Language, tests: &UnitTests) -> Result<(), String> {
    Framework::of(language, tests).map(drop)
}

/// Returns a task that runs these test files and prints their report, and the submitted files that it lacks.
pub(super) fn reporting(
    task: &Task,
    tests: &UnitTests,
    files: &[SourceFile],
) -> Result<(Task, Vec<SourceFile>), String> {
    let (framework, extensions) = Framework::of(&task.language, tests)?;
    let sources = |files: &[SourceFile]| {
        Vec::from_iter(
            files
                .iter()
                .filter(|file| has_extension(&file.name, extensions))
                .map(|file| format!("./{}", file.name)),
        )
    };
    let mut task = task.clone();
    let (spec, language) = (&mut task.spec, &mut task.language);
    (spec.checker, spec.fresh_interpreter) = (Checker::default(), true);
    language.zygote.clear();
    language.preload.clear();
    let apart = (framework == Framework::Cargo)
        .then(|| inline::join(spec, files))
        .flatten();
    let files = apart.as_deref().unwrap_or(files);
    let left_out = Vec::from_iter(spec.files.extract_if(.., |own| {
        let collides = |name: &str| {
            Path::new(name).starts_with(&own.name) || Path::new(&own.name).starts_with(name)
        };
        collides("__quorun__")
            || files.iter().any(|file| collides(&file.name))
            || framework.would_use(&own.name, files)
    }));
    if matches!(
        framework,
        Framework::Catch2 | Framework::Doctest | Framework::GoogleTest | Framework::Unity
    ) {
        spec.files
            .iter_mut()
            .filter(|own| has_extension(&own.name, extensions))
            .for_each(rename_main);
    }
    spec.files.extend_from_slice(files);
    // Scripts without one of these words are helpers, which the tests load themselves.
    let mut named = sources(files);
    let is_test = |name: &String| is_test_file(name);
    if framework != Framework::Junit && named.iter().any(is_test) {
        named.retain(is_test);
    }
    let script = |rest: &[&str]| words(&[&["bash", SCRIPT.0], rest].concat());
    let interpreter = language.run.first().cloned().unwrap_or_default();
    let harness = match framework {
        Framework::Pytest => harness!("unit.py"),
        Framework::Minitest => harness!("unit.rb"),
        Framework::Junit => harness!("Unit.java"),
        Framework::Node => harness!("unit.cjs"),
        Framework::Mocha => harness!("unit_mocha.cjs"),
        Framework::Jest => harness!("unit_jest.cjs"),
        Framework::Unity => harness!("unit.c"),
        _ => SCRIPT,
    };
    spec.files.push(file(SCRIPT.0, SCRIPT.1));
    spec.files
        .extend((harness != SCRIPT).then(|| file(harness.0, harness.1)));
    if tests.subtests {
        let (name, source) = harness!("unit_subtests.py");
        spec.files.push(file(name, source));
        language
            .env
            .insert("QUORUN_SUBTESTS".to_owned(), "1".to_owned());
    }
    spec.args.extend_from_slice(&named);
    match framework {
        Framework::Pytest => {
            let (name, source) = harness!("unit_gradescope.py");
            spec.files.push(file(name, source));
            language.run = words(&[&interpreter, harness.0]);
            if !has_extension(&language.source, extensions) {
                language.compile = None;
                language.run = words(&["python3", harness.0]);
            }
        }
        Framework::Minitest => language.run = words(&[&interpreter, harness.0]),
        Framework::Node => {
            language.compile = None;
            let reporter = format!("--test-reporter=./{}", harness.0);
            language.run = script(&["apart", "node", &reporter, harness.0]);
        }
        Framework::Mocha => {
            language.compile = None;
            language.run = script(&["apart", "node", harness.0]);
        }
        Framework::Jest => {
            let (name, source) = harness!("unit_jest_environment.cjs");
            spec.files.push(file(name, source));
            let reporter = format!("--reporters=./{}", harness.0);
            language.run.splice(..0, script(&["apart"]));
            language.run.extend(words(&[
                &format!("--env=./{name}"),
                "--reporters=default",
                &reporter,
                "--testRegex=.",
                "--runTestsByPath",
            ]));
        }
        Framework::Go => {
            (language.compile, language.run) = (Some(script(&["build_go"])), script(&["run_go"]));
            spec.compile_args = named;
        }
        Framework::Cargo => {
            let edition = rust_edition(language).to_owned();
            (language.compile, language.run) = (
                Some(script(&[
                    "build_cargo",
                    SOURCE_PLACEHOLDER,
                    &edition,
                    if apart.is_some() {
                        "--tests"
                    } else {
                        "--test=*"
                    },
                    COMPILE_ARGS_PLACEHOLDER,
                ])),
                script(&["run_cargo"]),
            );
        }
        Framework::Catch2 | Framework::Doctest | Framework::GoogleTest | Framework::Unity => {
            language
                .compile
                .iter_mut()
                .for_each(|compile| compile.retain(|word| word != SOURCES_PLACEHOLDER));
            let folders = spec.files.iter().map(|file| {
                format!(
                    "-iquote./{}",
                    file.name.rsplit_once('/').unwrap_or_default().0
                )
            });
            let folders = std::collections::BTreeSet::from_iter(folders);
            // Optimizing the macros of these frameworks takes far longer than running them.
            let before = sources(&spec.files)
                .into_iter()
                .chain(folders)
                .chain(words(&["-O0"]));
            spec.compile_args.splice(..0, before);
            // Version 2 is compiled with every submission.
            if mentions(files, "catch.hpp") {
                language.compile_limits.cpu_ms *= 3;
                language.compile_limits.wall_ms *= 3;
            }
            if mentions(files, "<catch2/catch_") {
                spec.compile_args
                    .extend(words(&["-lCatch2Main", "-lCatch2"]));
            }
            if framework == Framework::GoogleTest {
                spec.compile_args
                    .extend(words(&["-lgtest_main", "-lgmock", "-lgtest"]));
            }
            if framework == Framework::Unity {
                spec.compile_args
                    .push("-Wl,--wrap=UnityDefaultTestRun".to_owned());
            }
            language.run = script(&[match framework {
                Framework::Catch2 => "run_catch2",
                Framework::Doctest => "run_doctest",
                Framework::GoogleTest => "run_googletest",
                _ => "run_unity",
            }]);
        }
        Framework::Junit => {
            language
                .env
                .entry("CLASSPATH".to_owned())
                .or_insert_with(|| CLASSPATH.to_owned());
            language
                .run
                .insert(language.run.len().min(1), "-ea".to_owned());
            harness.0.clone_into(&mut spec.entrypoint);
            task = task.arranged();
            let all = sources(&task.spec.files);
            task.spec
                .compile_args
                .extend(words(&["-d", "."]).into_iter().chain(all));
        }
        Framework::Command => {
            language.compile = None;
            language.run = tests
                .report
                .as_ref()
                .map(|report| script(&["with_report", report]))
                .unwrap_or_default();
            language.run.extend_from_slice(&tests.command);
        }
    }
    if framework != Framework::Command {
        // Without a limit of their own, tests get less after the first timeout, so that the run's time lasts.
        let first_ms = tests
            .test_ms
            .unwrap_or(TEST_MS.max(task.spec.limits.cpu_ms / 2));
        let later_ms = tests.test_ms.unwrap_or(first_ms / 10);
        let supervisor = script(&["supervise", &first_ms.to_string(), &later_ms.to_string()]);
        task.language.run.splice(..0, supervisor);
    }
    Ok((task, left_out))
}

/// Gives the `main` of a submitted source in C or C++ another name, because the tests have their own.
fn rename_main(source: &mut SourceFile) {
    if mentions(std::slice::from_ref(source), "main") && source.content.stored().is_none() {
        let parts: [&[u8]; 3] = [
            b"#define main submitted_main\n#line 1\n",
            source.content.inline().unwrap_or_default(),
            b"\n#undef main\n",
        ];
        *source = file(&source.name, parts.concat());
    }
}
