//! The tests' own command, which is judged by its report or by its exit code.

use quorun_model::job::JobResult;
use quorun_model::{Language, UnitTests};
use quorun_text::pattern::fixed;

use super::control::Control;
use super::intruders::Submitted;
use super::libraries::Kind;
use super::{Framework, Sources};
use crate::harness::{Harness, harness};
use crate::plan::words;
use crate::{Family, Plan};

const SCRIPT: Harness = harness!("unit_command.sh");
/// The program `quorun-tester` and its guards.
const TESTER: [Harness; 5] = [
    harness!("unit_tester.sh"),
    harness!("unit_tester.c"),
    harness!("unit_tester.cjs"),
    harness!("unit_tester.py"),
    harness!("UnitTester.java"),
];
/// Words of which a command or its files have one if it prints a report, in lower case.
const SIGNS_OF_REPORT: [&str; 11] = [
    UnitTests::TESTER,
    "1..",
    "not ok",
    "tap",
    "test::",
    "test2::",
    "bats",
    "xml",
    "junit",
    "testcase ",
    "max_score",
];
/// Exit code of a shell that has not found a program.
const NOT_FOUND: i32 = 127;

pub(super) struct Command;

impl Framework for Command {
    fn name(&self) -> &'static str {
        "command"
    }

    fn families(&self) -> &'static [Family] {
        &[]
    }

    fn is_source(&self, _name: &str) -> bool {
        true
    }

    fn is_evident(&self, sources: &Sources<'_>) -> bool {
        !sources.tests.command.is_empty()
    }

    /// A tester that never reports looks like one that the submission has ended with 0. So `report`
    /// should say which it is, but stored problems and older clients leave that field out.
    fn may_have_tests(&self, sources: &Sources<'_>) -> bool {
        let tests = sources.tests;
        tests.report.is_some() || tests.success.is_some() || mentions(sources, &SIGNS_OF_REPORT)
    }

    fn would_use(&self, submitted: &str, sources: &Sources<'_>) -> bool {
        Submitted::new(submitted, sources).is_intruder()
    }

    fn prepare(&self, Plan { language, spec }: &mut Plan, sources: &Sources<'_>) {
        spec.files.push(SCRIPT.file());
        // A command such as `javac $(find . -name '*.java')` must not find the guards.
        let tests = sources.tests;
        if command_words(tests).any(|word| word == UnitTests::TESTER)
            || sources.mention(&[UnitTests::TESTER])
        {
            spec.files.extend(TESTER.map(Harness::file));
        }

        let judging = match (tests.success.as_deref(), tests.report.as_deref()) {
            (Some(text), _) => words(&["with_exit_code", text]),
            (None, None | Some(UnitTests::STDOUT)) => words(&["with_printed_report"]),
            (None, Some(pattern)) => words(&["with_report_files", pattern]),
        };
        language.compile = None;
        language.run = [
            words(&["bash", SCRIPT.path]),
            judging,
            tests.command.clone(),
        ]
        .concat();
    }

    /// The command ends at the first thing that it lacks, which can be the submission. So the
    /// sources and the tools that it names are checked beforehand.
    fn control(&self, _language: &Language, sources: &Sources<'_>) -> Control {
        let command = &sources.tests.command;
        let mut checked = Vec::new();

        for word in command_words(sources.tests) {
            let name = word.trim_start_matches("./");
            let is_checkable = matches!(Family::of_file(name), Some(Family::Python | Family::Java));
            if is_checkable && sources.files.iter().any(|file| file.name == name) {
                checked.push(word.to_owned());
            }
        }

        let later_steps = command
            .iter()
            .flat_map(|line| line.split([';', '&', '|']).skip(1));
        for program in later_steps.filter_map(|step| step.split_whitespace().next()) {
            if Kind::Program.well_known().any(|tool| tool == program) {
                checked.push(program.to_owned());
            }
        }

        // Such a command finds more than a check before it would.
        if command_words(sources.tests).any(|word| {
            ["PATH=", "install", "/python", "/activate"]
                .iter()
                .any(|sign| word.contains(sign))
        }) {
            checked.clear();
        }
        Control::Run {
            python: "python3".to_owned(),
            checked,
        }
    }
}

/// Returns whether the command or its files have one of these texts, in any case.
fn mentions(sources: &Sources<'_>, texts: &[&str]) -> bool {
    let has_text = |line: &str| {
        let line = line.to_lowercase();
        texts.iter().any(|text| line.contains(text))
    };
    sources.tests.command.iter().any(|word| has_text(word)) || sources.has_line(has_text)
}

/// Returns whether the tests can mark one of them as not counting.
pub(super) fn can_leave_out(sources: &Sources<'_>) -> bool {
    sources.stored().is_some()
        || mentions(sources, &["xfail", "expectedfailure", "todo", "disabled_"])
}

/// Returns whether a command's files write Gradescope's JSON without any maximum.
pub(super) fn writes_only_scores(sources: &Sources<'_>) -> bool {
    !sources.tests.command.is_empty()
        && mentions(sources, &["\"score", "'score'"])
        && !mentions(sources, &["max_score"])
}

/// Returns the words of the command, and those of a line that it gives to a shell.
pub(super) fn command_words(tests: &UnitTests) -> impl Iterator<Item = &str> {
    let is_separator = |sign: char| sign.is_whitespace() || ";&|()".contains(sign);
    tests
        .command
        .iter()
        .flat_map(move |word| word.split(is_separator))
}

/// Returns the program that a shell or `make` has not found in the control run of a command.
pub(super) fn missing_program(tests: &UnitTests, control: &JobResult) -> Option<String> {
    if tests.command.is_empty() {
        return None;
    }
    let printed = String::from_utf8_lossy(&control.output.stderr);
    let pattern =
        fixed(r"(?m)(?:: ([\w+.-]+): (?:command )?not found|^make: ([\w+-]+): No such file.*)$");

    for (index, line) in printed.lines().enumerate() {
        let Some(found) = pattern.captures(line) else {
            continue;
        };
        let (_, [name]) = found.extract();

        // After another error, the name can be a function or a program of the submission. A script
        // may also do without it.
        let is_needed = control.outcome.exit_code == Some(NOT_FOUND)
            || command_words(tests).any(|word| word == name);
        if index == 0 && is_needed || Kind::Program.well_known().any(|tool| tool == name) {
            return Some(name.to_owned());
        }
    }
    None
}

/// Returns whether a command has neither reported nor missed anything in its control run.
pub(super) fn is_silent(JobResult { outcome, output }: &JobResult) -> bool {
    outcome.exit_code == Some(0) && output.stdout.is_empty() && output.stderr.is_empty()
}
