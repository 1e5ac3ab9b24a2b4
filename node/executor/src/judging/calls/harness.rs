//! Harnesses (`sandbox/harness`), and how each becomes the program that a task starts.

use quorun_ledger::job::{Calls, JobSpec, Outcome, Party, Reason};
use quorun_ledger::language::{SOURCE_PLACEHOLDER, STEM_PLACEHOLDER};
use quorun_ledger::{Language, SourceFile};
use quorun_text::values::Value;

use super::wrappers::{self, Target};
use super::{file, joined, nodes};
use crate::java;
use crate::task::Task;

/// Returns the name of a harness in the job's folder, and its source.
macro_rules! harness {
    ($name:literal) => {
        (
            concat!("__quorun__/", $name),
            include_str!(concat!("../../../../../sandbox/harness/", $name)),
        )
    };
}
pub(crate) use harness;

/// A family of languages that has a harness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Python,
    Node,
    Ruby,
    Java,
    Cpp,
    Go,
    Rust,
}

impl Family {
    /// Finds the family by the extension of the source, so that other versions and images have one too.
    fn of(language: &Language, calls: &Calls) -> Result<Self, String> {
        let extension = language.source.rsplit('.').next().unwrap_or_default();
        let is_named = program_word(language).is_some();
        let is_compiled = calls.function.is_some() && language.compile.is_some();
        let name = &language.name;
        match extension {
            "py" if is_named => Ok(Self::Python),
            "js" | "ts" if is_named => Ok(Self::Node),
            "rb" if is_named => Ok(Self::Ruby),
            "java" if is_compiled && is_named => Ok(Self::Java),
            "cpp" if is_compiled => Ok(Self::Cpp),
            "go" if is_compiled => Ok(Self::Go),
            "rs" if is_compiled => Ok(Self::Rust),
            _ if calls.function.is_some() => Err(format!(
                "functions can be tested in Python, JavaScript, TypeScript, Java, C++, Go, Rust and Ruby, not in {name}"
            )),
            _ => Err(format!(
                "assertions can be run in the standard languages, not in {name}"
            )),
        }
    }

    /// Returns the files that the harness loads on demand, for assertions or else for calls.
    const fn parts(self, has_assertions: bool) -> &'static [(&'static str, &'static str)] {
        match (self, has_assertions) {
            (Self::Python, true) => &[harness!("check_operators.py"), harness!("check_runners.py")],
            (Self::Node, true) => &[harness!("check.cjs")],
            (Self::Node, false) => &[harness!("nodes.cjs")],
            (Self::Ruby, true) => &[harness!("check.rb")],
            (Self::Ruby, false) => &[harness!("nodes.rb")],
            _ => &[],
        }
    }
}

/// Checks that programs of a language can be tested with these calls.
///
/// # Errors
/// Returns a message that names the languages that can.
pub fn check_language(language: &Language, calls: &Calls) -> Result<(), String> {
    if calls.function.is_none() && joined::joins_assertion(&language.source) {
        return Ok(());
    }
    Family::of(language, calls).map(drop)
}

/// Returns the place of the word that names the program in the run command.
fn program_word(language: &Language) -> Option<usize> {
    let mut words = language.run.iter();
    words.position(|word| word == SOURCE_PLACEHOLDER || word.starts_with(STEM_PLACEHOLDER))
}

/// Lets a task with calls start its harness. Returns the job's outcome if that is not possible. The error
/// says which stored file cannot be read.
pub(crate) async fn install(task: &mut Task) -> Result<Option<Outcome>, String> {
    let installed = match joined::source_of_tests(task).await? {
        Some(Ok(tests)) => joined::install(task, &tests),
        Some(Err(message)) => {
            let cause = Party::Checker.failed(Reason::InvalidResult);
            return Ok(Some(Outcome::failed(cause, message)));
        }
        None if tests_itself(&task.spec) => {
            joined::switch_on_assert(&mut task.language);
            Ok(())
        }
        None => install_apart(task),
    };
    let cause = Party::Program.failed(Reason::NotStarted);
    Ok(installed.err().map(|why| Outcome::failed(cause, why)))
}

/// Returns whether a job without test cases may use `assert`, which then decides its verdict. Own
/// commands stay as they are, and so do the flags of the systems that these labels name.
fn tests_itself(spec: &JobSpec) -> bool {
    let is_foreign = |label: &String| ["jobe", "judge0", "piston"].contains(&label.as_str());
    let may_assert = |file: &SourceFile| {
        let mut words = file
            .content
            .inline()
            .unwrap_or_default()
            .windows("assert".len());
        [".java", ".php"].iter().any(|end| file.name.ends_with(end))
            && (file.content.stored().is_some() || words.any(|word| word == b"assert"))
    };
    spec.tests.is_empty()
        && spec.commands.is_none()
        && !spec.labels.iter().any(is_foreign)
        && spec.files.iter().any(may_assert)
}

/// Installs a harness that is a file of its own.
fn install_apart(task: &mut Task) -> Result<(), String> {
    let Some(calls) = task.spec.checker.calls() else {
        return Ok(());
    };
    let family = Family::of(&task.language, calls)?;
    let place = program_word(&task.language).unwrap_or_default();
    let function = calls.function.clone();
    let target = Target::new(function.as_deref().unwrap_or_default());
    let names = function.as_ref().map(|_| target.paths().join(","));
    task.spec.args.insert(0, names.unwrap_or_default());
    let (name, source) = match family {
        Family::Python if function.is_some() => harness!("call.py"),
        Family::Python => harness!("check.py"),
        Family::Node => harness!("call.cjs"),
        Family::Ruby => harness!("call.rb"),
        Family::Java => harness!("Call.java"),
        Family::Cpp => harness!("call.hpp"),
        Family::Go => harness!("call.go"),
        Family::Rust => harness!("call.rs"),
    };
    let spec = &mut task.spec;
    let folder = spec
        .entrypoint
        .rfind('/')
        .map_or("", |end| &spec.entrypoint[..=end]);
    let (folder, path) = (
        folder.to_owned(),
        "../".repeat(folder.matches('/').count()) + name,
    );
    let declarations = match function {
        Some(_) => nodes::declarations(spec, &task.language.source),
        None => String::new(),
    };
    spec.files.push(file(name, source));
    let parts = family.parts(function.is_none()).iter();
    spec.files
        .extend(parts.map(|(name, source)| file(name, *source)));
    match family {
        // A template forks only for the entrypoint.
        Family::Python => {
            let program = std::mem::replace(&mut spec.entrypoint, name.to_owned());
            spec.args.insert(0, program);
        }
        // The entrypoint stays, because its syntax is checked after a failure.
        Family::Node | Family::Ruby => {
            task.language.run.insert(place, name.to_owned());
            task.language.zygote.clear();
            if !declarations.is_empty() {
                rewrite(spec, |text| format!("{text}\n{declarations}"))?;
            }
        }
        Family::Java => {
            rewrite(spec, |text| wrappers::java(text, "") + &declarations)?;
            name.clone_into(&mut spec.entrypoint);
            *task = java::arranged(task).into_owned();
            let names = task
                .spec
                .files
                .iter()
                .map(|file| format!("./{}", file.name));
            let sources = Vec::from_iter(names.filter(|name| name.ends_with(".java")));
            task.spec.compile_args.extend(sources);
        }
        Family::Cpp => {
            let (count, name) = (argument_count(spec), spec.entrypoint.clone());
            rewrite(spec, |text| {
                wrappers::cpp(text, &name, &path, &declarations, &target, count)
            })?;
        }
        Family::Go => {
            rewrite(spec, |text| wrappers::go(text, &target) + &declarations)?;
            // Go compiles one folder, and leaves out names that begin with an underscore.
            spec.files
                .push(file(&format!("{folder}quorun-call.go"), source));
        }
        Family::Rust => rewrite(spec, |text| {
            wrappers::rust(text, &path, &target) + &declarations
        })?,
    }
    Ok(())
}

/// Replaces the text of the entrypoint.
pub(super) fn rewrite(
    spec: &mut JobSpec,
    change: impl FnOnce(&str) -> String,
) -> Result<(), String> {
    let name = &spec.entrypoint;
    let source = spec
        .files
        .iter_mut()
        .find(|file| file.name == *name && file.content.stored().is_none());
    let source =
        source.ok_or_else(|| format!("{name} is too large to be joined with its tests"))?;
    let text = String::from_utf8_lossy(source.content.inline().unwrap_or_default());
    *source = file(name, change(text.trim_start_matches('\u{feff}')));
    Ok(())
}

/// Returns the number of arguments in the first case that is part of the job.
fn argument_count(spec: &JobSpec) -> usize {
    /// No function has more parameters, and the generated code grows with them.
    const MOST: usize = 32;
    let mut lists = spec
        .tests
        .iter()
        .map(|case| case.stdin.inline().unwrap_or_default());
    match lists.find(|json| !json.is_empty()).map(Value::parse) {
        Some(Ok(Value::List(arguments))) => arguments.len().min(MOST),
        _ => 0,
    }
}
