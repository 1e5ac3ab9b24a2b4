//! `go test`.

use std::path::Path;

use quorun_model::{Language, SourceFile};
use quorun_text::pattern::fixed;

use super::control::Control;
use super::declared::Syntax;
use super::{FailedBuild, Framework, Sources, base_name, script, shadows};
use crate::harness::harness;
use crate::plan::{file, text};
use crate::{Family, Plan, TooLarge};

const SYNTAX: Syntax = Syntax {
    declaration: r"(?m)^func (Test\w*)\(\w+ \*testing\.T\)(?:\s*\{(?:\s*//.*\n)*\s*\w+\.Skip)?",
    mark: r"\.Skip",
    generator: r"(?m)^func (?:Example|Fuzz)",
};

/// Beginnings of the errors that no other file of a package causes.
const OWN_ERRORS: [&str; 4] = [
    "syntax error",
    "undefined: ",
    "declared and not used",
    "missing return",
];

pub(super) struct Go;

impl Framework for Go {
    fn name(&self) -> &'static str {
        "go"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Go]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        !test_paths(sources).is_empty()
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        self.is_evident(sources) && sources.mention(&["func Test", "func Example", "func Fuzz"])
    }

    fn resumes_by_name(&self) -> bool {
        true
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&SYNTAX)
    }

    fn would_use(&self, submitted: &str, _sources: &Sources<'_>) -> bool {
        submitted.ends_with("_test.go") || base_name(submitted) == "quorun.test"
    }

    fn join(&self, plan: &mut Plan, sources: &Sources<'_>) -> Result<Vec<SourceFile>, TooLarge> {
        if let (Some(own), Some(of_tests)) = (module(&plan.spec.files), module(sources.files))
            && own != of_tests
        {
            rename_module(&mut plan.spec.files, &own, &of_tests);
        }
        shadows::remove(plan, sources);
        Ok(sources.files.to_vec())
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        spec.files.push(harness!("unit_go.py").file());
        language.compile = Some(script(&["build_go"]));
        language.run = script(&["run_go"]);
        spec.compile_args.push("--".to_owned());
        spec.compile_args.extend(sources.scripts().paths());
        spec.args.extend(test_paths(sources));
    }

    fn fails_again(&self, build: &FailedBuild<'_>) -> bool {
        let part = build.part;
        let is_built = |name: &str| {
            let path = Path::new(".").join(name);
            let mut tests = part.args.iter().map(Path::new);
            part.files.iter().any(|file| file.name == name)
                && tests.any(|test| test.parent() == path.parent())
        };
        build.files_with(&OWN_ERRORS).into_iter().any(is_built)
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_go", test_paths(sources))
    }
}

fn test_paths(sources: &Sources<'_>) -> Vec<String> {
    let mut paths = sources.paths();
    paths.retain(|path| path.ends_with("_test.go"));
    paths
}

/// Returns the path of the module that the `go.mod` among these files declares.
fn module(files: &[SourceFile]) -> Option<String> {
    let text = text(files.iter().find(|file| file.name == "go.mod")?).ok()?;
    let found = fixed(r#"(?m)^\s*module\s+"?([^"\s]+)"#).captures(&text)?;
    Some(found[1].to_owned())
}

/// Lets the sources import their own packages from the module of the tests, whose `go.mod` replaces
/// theirs.
fn rename_module(files: &mut [SourceFile], own: &str, of_tests: &str) {
    let imports = fixed(r#"(?m)^import\s*(?:\([^)]*\)|[\w.]*\s*"[^"\n]*")"#);
    for source in files.iter_mut().filter(|file| Go.is_source(&file.name)) {
        let Ok(text) = text(source) else { continue };
        let renamed = imports.replace_all(&text, |found: &regex_lite::Captures<'_>| {
            // A package of the library, such as `time`, can have the module's name.
            let whole = found[0].replace(&format!("\"{own}/"), &format!("\"{of_tests}/"));
            match own.contains('.') {
                true => whole.replace(&format!("\"{own}\""), &format!("\"{of_tests}\"")),
                false => whole,
            }
        });
        if renamed != text {
            *source = file(&source.name, renamed.into_owned());
        }
    }
}
