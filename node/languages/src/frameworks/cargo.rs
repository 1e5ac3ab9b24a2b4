//! `cargo test`, for Rust. Tests are in the directory `tests`, or inside a source. Those inside the
//! teacher's source take the place of the submission's own. They can also be in modules of their own.

use std::collections::BTreeMap;

use quorun_model::language::{COMPILE_ARGS_PLACEHOLDER, SOURCE_PLACEHOLDER};
use quorun_model::{JobSpec, Language, SourceFile};
use quorun_text::pattern::fixed;

use super::control::Control;
use super::declared::Syntax;
use super::sources::argument;
use super::{Builds, FailedBuild, Fault, Framework, Sources, base_name, script, shadows};
use crate::plan::{TooLarge, file, text};
use crate::{Family, Plan};

/// Attribute that leaves an item out.
const NEVER: &str = "#[cfg(any())]";

const SYNTAX: Syntax = Syntax {
    declaration: r"(?m)^(?:\s*#\[.*\])*\s*#\[test\](?:\s*#\[.*\])*\s*(?:pub )?fn (\w+)",
    mark: r"#\[ignore",
    generator: r"fn \$",
};

pub(super) struct Cargo;

impl Framework for Cargo {
    fn name(&self) -> &'static str {
        "cargo"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Rust]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["test]"])
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        let is_target = |file: &SourceFile| {
            file.name.split('/').any(|part| part == "tests")
                || tests_inside(file).is_some()
                || file.name == "Cargo.toml"
                    && text(file).is_ok_and(|text| text.contains("[[test]]"))
        };
        self.is_evident(sources)
            && (sources.files.iter().any(is_target) || has_test_modules(sources))
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&SYNTAX)
    }

    fn would_use(&self, submitted: &str, _sources: &Sources<'_>) -> bool {
        matches!(
            submitted.split('/').next(),
            Some("Cargo.toml" | "build.rs" | ".cargo" | "tests" | "target" | "quorun.test")
        )
    }

    fn join(&self, plan: &mut Plan, sources: &Sources<'_>) -> Result<Vec<SourceFile>, TooLarge> {
        shadows::remove(plan, sources);

        let mut remaining = Vec::new();
        let mut joined = BTreeMap::<usize, String>::new();
        for source in sources.files {
            match tests_inside(source).zip(counterpart(&source.name, &plan.spec, sources)) {
                Some((tests, index)) => joined.entry(index).or_default().push_str(&tests),
                None => remaining.push(source.clone()),
            }
        }
        if joined.is_empty() && !has_test_modules(sources) {
            return Ok(remaining);
        }

        for (index, source) in plan.spec.files.iter_mut().enumerate() {
            if self.is_source(&source.name) {
                let code = text(source)?
                    .replace("#[cfg(test)]", NEVER)
                    .replace("#[test]", NEVER);
                let tests = joined.remove(&index).unwrap_or_default();
                *source = file(&source.name, format!("{code}\n{tests}"));
            }
        }
        Ok(remaining)
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        // Unless `join` has removed them, the sources have the submission's own tests.
        let is_joined = sources.files.iter().any(|file| !spec.files.contains(file));
        let targets = if is_joined || has_test_modules(sources) {
            "--tests"
        } else {
            "--test=*"
        };

        let build = [
            "build_cargo",
            SOURCE_PLACEHOLDER,
            edition(language),
            targets,
            COMPILE_ARGS_PLACEHOLDER,
        ];
        language.compile = Some(script(&build));
        language.run = script(&["run_cargo"]);
    }

    /// The crate is built before the directory `tests`, and without it.
    fn fails_again(&self, build: &FailedBuild<'_>) -> bool {
        let broken_crate =
            fixed(r#"(?m)^error: could not compile `[^`]+` \((?:lib|bin "[^"]+")\)"#);
        let is_outside = |file: &&SourceFile| file.name.starts_with("tests/");
        broken_crate.is_match(build.printed) && build.others.iter().all(is_outside)
    }

    fn reusable(&self, builds: &Builds<'_>) -> Option<&'static str> {
        // Build scripts, macros and the tools that a configuration names run during the build.
        let runs = fixed(r"\bbuild\b|proc.macro");
        let can_run_code = |file: &SourceFile| match base_name(&file.name) {
            "Cargo.toml" => text(file).map_or(true, |text| runs.is_match(&text)),
            name => name == "build.rs" || file.name.contains(".cargo/"),
        };
        // A source with tests inside is built anew.
        let changes_crate = builds
            .changed()
            .iter()
            .any(|file| can_have_inline_tests(&file.name));
        let files = &builds.first.spec.files;
        // Cargo does not know what the assembler reads.
        let mut data = builds.changed();
        data.retain(|file| !self.is_source(&file.name));
        (!changes_crate && !builds.refer_to(&data) && !files.iter().any(can_run_code))
            .then_some("target")
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        // Other sources can be data, such as examples that must not compile.
        let is_built = |file: &&SourceFile| {
            matches!(file.name.rsplit_once('/'), Some(("tests", _))) || tests_inside(file).is_some()
        };
        let built = sources.code.iter().copied().filter(is_built);
        Control::Compile("check_rust", built.map(argument).collect())
    }
}

/// Returns whether the tests are modules of the crate. Test files must declare them, because a
/// submission could omit those that it fails. Beside a directory `tests`, such modules are helpers.
fn has_test_modules(sources: &Sources<'_>) -> bool {
    let is_declared = |part: &str| {
        let module = part.trim_end_matches(".rs");
        module == "mod" || sources.mention(&[&format!("mod {module};")])
    };
    let is_module = |file: &&SourceFile| {
        let path = file.name.strip_prefix("src/");
        text(file).is_ok_and(|text| text.contains("#[test]"))
            && path.is_some_and(|path| path.split('/').all(is_declared))
    };

    let has_directory = sources
        .code
        .iter()
        .any(|file| file.name.starts_with("tests/"));
    !has_directory && sources.code.iter().any(is_module)
}

/// Returns the edition that the compile command of a language names.
fn edition(language: &Language) -> &str {
    let compile = language.compile.iter().flatten();
    let mut rest = compile.skip_while(|word| *word != "--edition");
    rest.nth(1).map_or("2021", String::as_str)
}

/// Returns the index of the submitted file that stands for a source of the tests.
fn counterpart(name: &str, spec: &JobSpec, sources: &Sources<'_>) -> Option<usize> {
    let submitted = || spec.files.iter().map(|file| &file.name);
    // Any other source is a helper of the tests.
    let is_root = sources.code.len() == 1 || matches!(base_name(name), "lib.rs" | "main.rs");
    submitted()
        .position(|path| path == name)
        .or_else(|| submitted().position(|path| base_name(path) == base_name(name)))
        .or_else(|| submitted().position(|path| is_root && *path == spec.entrypoint))
}

pub(super) fn can_have_inline_tests(path: &str) -> bool {
    Cargo.is_source(path) && !path.starts_with("tests/")
}

/// Rejects a stored source that can have tests inside. It would replace the submitted one.
pub(super) fn check_readable(sources: &Sources<'_>) -> Result<(), Fault> {
    for source in &sources.code {
        if source.content.stored().is_some() && can_have_inline_tests(&source.name) {
            return Err(Fault::TooLarge(source.name.clone()));
        }
    }
    Ok(())
}

/// Returns the modules with which a source in Rust tests its own items, if it has some. Each ends
/// with the first brace at the beginning of a line.
#[must_use]
pub fn inline_tests(path: &str, content: &[u8]) -> Option<String> {
    if !can_have_inline_tests(path) {
        return None;
    }
    let module = fixed(r"(?ms)^#\[cfg\(test\)\]\s*mod \w+\s*\{.*?(?:^\}|\z)");
    let text = String::from_utf8_lossy(content);
    let modules = Vec::from_iter(module.find_iter(&text).map(|found| found.as_str())).join("\n");

    let uses_items = modules.contains("super::") || modules.contains("crate::");
    (uses_items && modules.contains("#[test]")).then_some(modules)
}

/// Like [`inline_tests`], for a file that [`check_readable`] has accepted.
fn tests_inside(source: &SourceFile) -> Option<String> {
    inline_tests(&source.name, source.content.inline()?)
}

/// Returns a test file without the code around its inline tests, which is the student's to mend.
/// The lines keep their numbers.
pub(super) fn only_tests(source: &SourceFile) -> SourceFile {
    let (Some(tests), Ok(text)) = (tests_inside(source), text(source)) else {
        return source.clone();
    };
    let before = text
        .lines()
        .take_while(|line| !line.starts_with("#[cfg(test)]"));
    file(&source.name, "\n".repeat(before.count()) + &tests)
}
