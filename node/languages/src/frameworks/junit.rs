//! JUnit 5 and 4, for Java.

use std::collections::BTreeSet;

use quorun_model::{Language, SourceFile};
use quorun_text::pattern::fixed;
use quorun_text::report::is_test_file;

use super::control::Control;
use super::declared::Syntax;
use super::sources::argument;
use super::{FailedBuild, Framework, Sources, base_name};
use crate::families::java::junit::{CLASSPATH, RESOURCES, RUNNER};
use crate::families::java::layout::declared_types;
use crate::plan::{text, words};
use crate::tokens::tokens;
use crate::{Family, Plan};

const SYNTAX: Syntax = Syntax {
    declaration: concat!(
        r"(?m)^@(?:Disabled|Ignore)\b[^{]*\bclass\b(?s:.*?)^\}",
        r"|^[\w \t]*\bclass (?P<suite>\w+)|^(?:\s*@\w+(?:\(.*\))?\s*\n)*\s*@(?:Parameterized|Repeated)?Test(?:Factory)?\b",
        r"(?s:.*?)\b(?:void|\w+<[^(\n]*>) (\w+)\s*\(",
    ),
    mark: r"@(?:Disabled|Ignore)\b",
    generator: r"\babstract class\b|Parameterized\.class",
};

pub(super) struct Junit;

impl Framework for Junit {
    fn name(&self) -> &'static str {
        "junit"
    }

    fn families(&self) -> &'static [Family] {
        &[Family::Java]
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&["org.junit", "junit.framework"]) && self.may_have_tests(sources)
    }

    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        sources.mention(&[
            "@Test",
            ".Test",
            "ParameterizedTest",
            "RepeatedTest",
            "RunWith",
            "TestCase",
            "@Property",
        ])
    }

    fn syntax(&self) -> Option<&'static Syntax> {
        Some(&SYNTAX)
    }

    /// A submitted type can shadow one of JUnit's.
    fn lists_tests_first(&self, submitted: &[SourceFile]) -> bool {
        let shadow = fixed(r"@\s*interface|\bTestCase\b|junit|\\u");
        submitted.iter().all(|file| {
            if self.is_source(&file.name) {
                text(file).is_ok_and(|text| !shadow.is_match(&text))
            } else {
                !file.name.ends_with(".jar")
            }
        })
    }

    fn would_use(&self, submitted: &str, sources: &Sources<'_>) -> bool {
        let name = base_name(submitted);
        let configures = name == "junit-platform.properties"
            || submitted.contains("META-INF/services/org.junit.");
        configures
            || sources.has_file(name)
            || name == "module-info.java"
            || name.ends_with(".class")
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        plan.spec.files.push(RUNNER.file());
        RUNNER.path.clone_into(&mut plan.spec.entrypoint);

        set_classpath(plan);
        add_resources(plan, sources);
        let run = &mut plan.language.run;
        run.insert(run.len().min(1), "-ea".to_owned());

        // This can rename the files, but keeps their order.
        let before = plan.spec.files.clone();
        plan.arrange();

        let spec = &mut plan.spec;
        spec.compile_args.extend(words(&["-d", "."]));
        for (file, original) in spec.files.iter().zip(&before) {
            if !self.is_source(&file.name) {
                continue;
            }
            let is_test = sources.code.iter().any(|test| test.name == original.name);
            if is_test {
                spec.args.push(argument(file));
            }
            // Nothing refers to the tests, so the compiler would not find them by itself.
            if is_test || file.name == RUNNER.path || !is_unused_test(file, sources) {
                spec.compile_args.push(argument(file));
            }
        }
    }

    /// A type of another test file can hide or repeat one that the part means.
    fn fails_again(&self, build: &FailedBuild<'_>) -> bool {
        let others: Result<Vec<_>, _> = build.others.iter().map(|file| text(file)).collect();
        let Ok(others) = others else {
            return false;
        };
        let types = BTreeSet::from_iter(others.iter().flat_map(|text| declared_types(text)));
        let is_independent = |file: &SourceFile| {
            text(file).is_ok_and(|text| tokens(&text).iter().all(|word| !types.contains(word)))
        };

        let files = build.part.files.iter();
        let mut sources =
            files.filter(|file| self.is_source(&file.name) && file.name != RUNNER.path);
        build.has_error_in_argument() && sources.all(is_independent)
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_java", sources.paths())
    }
}

/// Returns whether a submitted source is a student's own test, which need not compile. The compiler
/// still finds it if another source uses it.
fn is_unused_test(file: &SourceFile, sources: &Sources<'_>) -> bool {
    let class = base_name(&file.name).trim_end_matches(".java");
    is_test_file(class)
        && text(file).is_ok_and(|text| text.contains("org.junit"))
        && !sources.mention(&[class])
}

/// Adds the directories of resources to the class path, as Maven and Gradle do. Those of the tests come
/// first, and those of the student's own tests stay out.
fn add_resources(plan: &mut Plan, sources: &Sources<'_>) {
    let directories = |files: &[SourceFile], name: &str| {
        BTreeSet::from_iter(files.iter().filter_map(|file| {
            let path = argument(file);
            Some(path[..path.find(name)? + name.len()].to_owned())
        }))
    };
    let classpath = plan.language.env.entry("CLASSPATH".to_owned()).or_default();

    // In this order, `test` ends up before `main`.
    for directory in directories(sources.files, RESOURCES) {
        *classpath = format!("{directory}:{classpath}");
    }
    for directory in directories(&plan.spec.files, "/main/resources/") {
        classpath.extend([":", &directory]);
    }
}

/// Lets Java find JUnit and the jars of the job, unless the language has its own class path. That of
/// an environment only adds libraries.
pub(super) fn set_classpath(plan: &mut Plan) {
    let mut classpath = plan.language.env.entry("CLASSPATH".to_owned());
    if plan.spec.environment.is_some() {
        classpath = classpath.and_modify(|own| *own = format!("{CLASSPATH}:{own}"));
    }
    classpath.or_insert_with(|| CLASSPATH.to_owned());
}
