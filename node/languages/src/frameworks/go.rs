//! `go test`.

use quorun_model::Language;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources, base_name, script};
use crate::harness::harness;
use crate::{Family, Plan};

const SYNTAX: Syntax = Syntax {
    declaration: r"(?m)^func (Test\w*)\(\w+ \*testing\.T\)(?:\s*\{(?:\s*//.*\n)*\s*\w+\.Skip)?",
    mark: r"\.Skip",
    generator: r"(?m)^func (?:Example|Fuzz)",
};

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

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        spec.files.push(harness!("unit_go.py").file());
        language.compile = Some(script(&["build_go"]));
        language.run = script(&["run_go"]);
        spec.compile_args.push("--".to_owned());
        spec.compile_args.extend(sources.scripts().paths());
        spec.args.extend(test_paths(sources));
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
