//! The control run, which has the tests and no submission, and what follows from its result.

use quorun_model::SourceFile;
use quorun_model::job::{JobResult, Yardstick};
use quorun_model::language::COMPILE_ARGS_PLACEHOLDER;
use quorun_text::pattern::fixed;

use super::report::{End, FileUse, Report, ReportedTest};
use super::runner::make_plain;
use super::{Fault, Runner, Sources, cargo, command, has_counting_test, junit, libraries};
use crate::Plan;
use crate::harness::{Harness, harness};
use crate::plan::words;

const SCRIPT: Harness = harness!("unit_control.sh");
/// Stem of the entrypoint, which a command can name. There is no such file.
pub(super) const ABSENT: &str = "_absent";
/// Maximum length of a tool's message in a fault, in bytes.
const MAX_QUOTE: usize = 500;

/// Python's error in a sandbox, where programs cannot open a pseudoterminal.
const NO_TERMINAL: &str = "out of pty devices";
/// Words of a failed test that can mean a missing library. They only lead to a control run.
const SYMPTOMS: [&str; 9] = [
    NO_TERMINAL,
    "No module named",
    "not found",
    "Cannot find ",
    "cannot load such file",
    "No such file",
    "does not exist",
    "SyntaxError",
    "skipped",
];

/// The way in which a control run examines test files.
pub(super) enum Control {
    /// The tests cannot be built without a submission. This function of `unit_control.sh` gives
    /// the sources at these paths to their compiler.
    Compile(&'static str, Vec<String>),
    /// The tests run, after a check of some sources and programs.
    Run {
        python: String,
        checked: Vec<String>,
    },
}

impl Runner<'_> {
    /// Reads the report of a run. The harnesses leave out only what the test files mark, but a
    /// command's tool also obeys the submission. So its word counts only if something else verifies
    /// the total, or its files can have such marks.
    #[must_use]
    pub fn read_report(self, stdout: &[u8]) -> Report {
        let mut report = Report::parse(&String::from_utf8_lossy(stdout));
        let sources = Sources::new(self.framework, self.tests, &self.tests.files);
        let tests = self.tests;
        let is_verified =
            tests.yardstick.is_some() || tests.total_points.is_some() || tests.list_tests;
        if !tests.command.is_empty() && !is_verified && !command::can_leave_out(&sources) {
            for test in report
                .tests
                .iter_mut()
                .filter(|test| test.end == End::LeftOut)
            {
                test.end = End::Failed;
            }
        }
        if !self.is_python() {
            // Only the runner of these keeps the submission from its report.
            report.files = FileUse::default();
            for test in &mut report.tests {
                test.is_isolated = false;
            }
        }
        if self.tests.command.is_empty() {
            // Nobody sees the lines of a harness. Its report lacks a plan only if the run ended early.
            report.error = None;
        }
        report
    }

    /// Returns whether a report may show a mistake of the tests, and not one of the submission.
    #[must_use]
    pub fn is_doubtful(self, report: &Report) -> bool {
        if self
            .tests
            .yardstick
            .as_ref()
            .is_some_and(Yardstick::is_proven)
        {
            return false;
        }

        let has_symptom = report
            .tests
            .iter()
            .any(|test| SYMPTOMS.iter().any(|words| test.message.contains(words)));

        // Such a harness also lists tests that it could not load.
        let may_be_unloaded = self.framework.syntax().is_none() && !report.has_success();

        !report.is_whole || !has_counting_test(report, self.tests) || has_symptom || may_be_unloaded
    }

    /// Turns the plan of a submission into that of the control run of these test files.
    #[must_use]
    pub fn control(self, mut plan: Plan, files: &[SourceFile]) -> Plan {
        let sources = Sources::new(self.framework, self.tests, files);
        let extension = plan.language.source.rsplit('.').next().unwrap_or_default();
        plan.spec.entrypoint = format!("{ABSENT}.{extension}");

        match self.framework.control(&plan.language, &sources) {
            Control::Compile(function, paths) => {
                make_plain(&mut plan);
                junit::set_classpath(&mut plan);
                plan.spec.files = files.iter().map(cargo::only_tests).collect();

                let compiler = plan.language.compile.take().into_iter().flatten();
                let compiler = compiler.filter(|word| !word.contains('{'));
                let arguments = paths.into_iter().chain(words(&["--"])).chain(compiler);
                plan.spec.compile_args.splice(..0, arguments);

                let command = [
                    "bash",
                    SCRIPT.path,
                    "as_compiler",
                    function,
                    COMPILE_ARGS_PLACEHOLDER,
                ];
                plan.language.compile = Some(words(&command));
                plan.language.run = words(&["true"]);
            }
            Control::Run { python, checked } => {
                plan.spec.files = files.to_vec();
                self.install(&mut plan, &sources);
                make_plain(&mut plan);
                plan.spec.files.push(harness!("unit_imports.py").file());

                let command = words(&["bash", SCRIPT.path, "before_tests", &python]);
                plan.language
                    .run
                    .splice(..0, [command, checked, words(&["--"])].concat());
            }
        }

        plan.spec.files.push(SCRIPT.file());
        plan
    }

    /// Returns the mistake or the missing library that a control run has found. A library can also
    /// be among the `submitted` files, since they have those that a problem includes.
    #[must_use]
    pub fn obstacle(self, submitted: &[SourceFile], control: &JobResult) -> Option<Fault> {
        let output = &control.output;
        let compiler = output.compile.iter().map(|compile| &compile.stderr);
        let streams = compiler.chain([&output.stdout, &output.stderr]);
        let printed =
            Vec::from_iter(streams.map(|bytes| String::from_utf8_lossy(bytes))).join("\n");

        // A missing library comes first, because further errors follow from it.
        let missing = libraries::missing(&printed);
        if let Some(import) = missing
            .iter()
            .find(|import| import.is_library(self.tests, submitted))
        {
            return Some(import.fault());
        }
        if let Some(program) = command::missing_program(self.tests, control) {
            return Some(Fault::Program(program));
        }
        if printed.contains(NO_TERMINAL) {
            return Some(Fault::Terminal);
        }

        let mut lines = printed.lines();
        let reason = lines.find_map(|line| line.strip_prefix("# quorun: broken "))?;
        Some(Fault::Broken(
            reason[..reason.floor_char_boundary(MAX_QUOTE)].to_owned(),
        ))
    }

    /// Returns a fault if no test of a report counts, and the test files or their control run
    /// confirm that. The report alone is no evidence, because the submission can have written it.
    #[must_use]
    pub fn emptiness(
        self,
        submitted: &[SourceFile],
        files: &[SourceFile],
        report: &Report,
        control: &JobResult,
    ) -> Option<Fault> {
        let sources = Sources::new(self.framework, self.tests, files);
        if report.lacks_maximum && command::writes_only_scores(&sources) {
            return Some(Fault::NoMaximum);
        }

        if self.tests.command.is_empty() && inherits_from_outside(&sources) {
            return None;
        }

        let alone = Report::parse(&String::from_utf8_lossy(&control.output.stdout));
        if alone.is_whole && has_counting_test(&alone, self.tests) {
            return None;
        }
        if report.is_whole {
            let is_confirmed = alone.is_whole || self.declares_none_that_counts(&sources);
            if is_confirmed && !has_counting_test(report, self.tests) {
                return Some(Fault::NoneCounts);
            }
            return None;
        }

        let has_no_test = alone.is_empty
            || report.is_empty && self.framework.lists_tests_first(submitted)
            || sources.stored().is_none() && !self.framework.may_have_tests(&sources);
        if self.tests.command.is_empty() {
            has_no_test.then(|| Fault::NoTest(self.name()))
        } else {
            let is_silent = report.tests.is_empty() && command::is_silent(control);
            (has_no_test || is_silent).then_some(Fault::NoReport)
        }
    }

    /// Returns whether the sources declare tests, of which each is skipped or has the weight 0.
    fn declares_none_that_counts(self, sources: &Sources<'_>) -> bool {
        let (Some(syntax), None) = (self.framework.syntax(), sources.stored()) else {
            return false;
        };
        let counts =
            |name: &String| ReportedTest::default().weight_by(&self.tests.weights, name, "") > 0.0;

        let declared = Vec::from_iter(sources.texts().filter_map(|text| syntax.read(&text)));
        !declared.is_empty()
            && declared
                .iter()
                .all(|tests| tests.is_whole && !tests.names.iter().any(counts))
    }
}

/// Returns whether a test class in Python, Java or Ruby has a base that is neither among the test
/// files nor in the framework. The base decides which tests there are, and a control run lacks it.
fn inherits_from_outside(sources: &Sources<'_>) -> bool {
    let heading = fixed(
        r"(?m)^(?:\w+ )*class \w+\s*(?:\(|< |extends |implements )\s*([\w.:]+(?:,\s*[\w.:]+)*).*(?:\n(?:[ \t\r{#].*)?)*",
    );
    let standard =
        fixed(r"^(?:(?:IsolatedAsyncio)?TestCase|Test|Spec|object|\w*(?:Error|Exception))$");
    let test_class = fixed(r"\A.*Test|(?:def|void) test|@Test");
    let definition = fixed(r"\b(?:class|interface) (\w+)");

    let text = Vec::from_iter(sources.texts()).join("\n");
    let defined = Vec::from_iter(
        definition
            .captures_iter(&text)
            .map(|found| found[1].to_owned()),
    );
    heading.captures_iter(&text).any(|found| {
        let mut bases = found[1]
            .split(',')
            .filter_map(|path| path.trim().rsplit(['.', ':']).next());
        test_class.is_match(&found[0])
            && bases.any(|base| !standard.is_match(base) && defined.iter().all(|name| name != base))
    })
}
