//! JUnit 5 and 4, for Java.

use quorun_ledger::{Language, SourceFile};
use quorun_text::pattern::fixed;

use super::control::Control;
use super::declared::Syntax;
use super::{Framework, Sources, base_name};
use crate::harness::harness;
use crate::plan::{text, words};
use crate::{Family, Plan};

const CLASSPATH: &str = "/usr/share/java/junit-platform-console-standalone.jar:\
    /usr/share/java/assertj-core.jar:.:*:lib/*:libs/*";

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
            || submitted.starts_with("META-INF/services/org.junit.");
        configures
            || sources.has_file(name)
            || name == "module-info.java"
            || name.ends_with(".class")
    }

    fn prepare(&self, plan: &mut Plan, sources: &Sources<'_>) {
        let runner = harness!("Unit.java");
        plan.spec.files.push(runner.file());
        plan.spec.args.extend(sources.paths());
        runner.path.clone_into(&mut plan.spec.entrypoint);

        set_classpath(plan);
        let run = &mut plan.language.run;
        run.insert(run.len().min(1), "-ea".to_owned());

        // Nothing refers to the tests, so the compiler would not find them by itself.
        plan.arrange();
        let all = Sources::new(self, sources.tests, &plan.spec.files).paths();
        plan.spec.compile_args.extend(words(&["-d", "."]));
        plan.spec.compile_args.extend(all);
    }

    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        Control::Compile("check_java", sources.paths())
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
