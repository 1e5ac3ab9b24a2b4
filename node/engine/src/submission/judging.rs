//! Validation of the judging part of a submission: test cases, checker and requested output files.

use quorun_api::judging::{MAX_PARALLEL, MAX_PASSES};
use quorun_model::{Checker, CheckerProgram, Limits, Protocol, TestCase, TestGroup};

use super::checker::Runs;
use super::draft::{Data, DraftJudging, DraftTest};
use super::error::{Invalid, InvalidKind};
use super::limits::limit;
use super::rules::{MAX_NAME, Rules, not_printable, words};
use super::source_files::{data_files, file_name};
use super::{groups, isolation};
use crate::limits::LEAST;
use crate::wording::quoted;

/// Maximum weight of a test case.
pub const MAX_WEIGHT: u32 = 1_000_000;

/// The judging part of a job.
#[derive(Default)]
pub struct Judging {
    pub tests: Vec<TestCase>,
    pub checker: Checker,
    pub groups: Vec<TestGroup>,
    pub passes: Option<u32>,
    pub parallel: Option<u32>,
    pub stop_on_failure: bool,
}

impl Rules<'_> {
    /// Validates the judging part of a submission with these output files and limits.
    pub(super) fn judging(
        &self,
        mut asked: DraftJudging,
        outputs: &[String],
        limits: &Limits,
    ) -> Result<Judging, Invalid> {
        if asked.unit_tests.is_some() && (asked.tests.is_some() || !outputs.is_empty()) {
            return Err(Invalid::new(
                "unit_tests",
                "unit_tests cannot be combined with tests or outputs",
            ));
        }
        let Some(mut tests) = asked.tests else {
            let fields = [
                ("checker", asked.checker.is_some()),
                ("interactor", asked.interactor.is_some()),
                ("groups", asked.groups.is_some()),
                ("passes", asked.passes.is_some()),
                ("parallel", asked.parallel.is_some()),
                ("stop_on_failure", asked.stop_on_failure),
            ];
            let field = fields
                .into_iter()
                .find_map(|(field, there)| there.then_some(field));
            if let Some(field) = field.or(asked.calls.any_field()) {
                return Err(Invalid::new(
                    field,
                    format!("{field} applies only to a job with tests"),
                ));
            }
            check_outputs(outputs)?;
            let unit_tests = asked
                .unit_tests
                .map(|own| self.unit_tests(*own))
                .transpose()?;
            let mut checker = unit_tests
                .map(|own| Checker::UnitTests(Box::new(own)))
                .unwrap_or_default();
            isolation::choose(asked.isolate_tests, &mut checker, &[])?;
            return Ok(Judging {
                checker,
                ..Judging::default()
            });
        };
        if !outputs.is_empty() {
            return Err(Invalid::new(
                "outputs",
                "outputs cannot be combined with tests, because the files of test cases are not kept",
            )
            .with_value(outputs.len())
            .with_limit(0));
        }
        // A checker may take half the time of a run, or what the program leaves if that is more.
        let count = tests.len().max(1) as u64 * u64::from(asked.passes.unwrap_or(1).max(1));
        let share = self.total_wall_ms() / count;
        let runs = Runs {
            cases: tests.len(),
            checker_wall_ms: (share / 2).max(share.saturating_sub(limits.wall_ms)),
        };
        if asked.calls.share_process && asked.parallel.is_some_and(|parallel| parallel > 1) {
            return Err(Invalid::new(
                "parallel",
                "parallel cannot be combined with share_process",
            ));
        }
        let calls = self.calls(asked.calls, &mut tests, &mut asked.checker, runs)?;
        let calls = calls.map(Box::new);
        let mut checker = match (asked.checker, asked.interactor) {
            (None, None) => calls.map(Checker::Calls).unwrap_or_default(),
            (checker, _) if calls.is_some() => {
                let (field, others) = match checker {
                    Some(_) => ("checker", "assertions"),
                    None => ("interactor", "function, signature or assertions"),
                };
                let detail = format!("{field} cannot be combined with {others}");
                return Err(Invalid::new(field, detail));
            }
            (Some(checker), None) => self.checker(*checker, runs)?,
            (None, Some(interactor)) => self.interactor(*interactor, runs)?,
            (Some(_), Some(_)) => {
                return Err(Invalid::new(
                    "interactor",
                    "an interactor judges the program itself: send interactor or checker, not both",
                ));
            }
        };
        let passes = passes(asked.passes, &checker)?;
        let parallel = asked.parallel;
        if let Some(parallel) = parallel {
            in_range("parallel", parallel, MAX_PARALLEL)?;
        }
        let named: Vec<_> = tests.iter_mut().map(|test| test.group.take()).collect();
        let mut tests = self.tests(tests, &checker, limits)?;
        let groups = groups::groups(asked.groups, &named, &mut tests)?;
        check_args(&tests, &groups, &checker)?;
        isolation::choose(asked.isolate_tests, &mut checker, &tests)?;
        Ok(Judging {
            tests,
            checker,
            groups,
            passes,
            parallel,
            stop_on_failure: asked.stop_on_failure,
        })
    }

    pub(super) fn tests(
        &self,
        tests: Vec<DraftTest>,
        checker: &Checker,
        limits: &Limits,
    ) -> Result<Vec<TestCase>, Invalid> {
        let runs = tests.len();
        if tests.is_empty() {
            let detail = "tests is empty; leave it out to run the program without tests";
            return Err(Invalid::new("tests", detail).with_value(0).with_limit(1));
        }
        let mut held = 0;
        let mut cases = Vec::with_capacity(tests.len());
        for (n, mut test) in tests.into_iter().enumerate() {
            // The `exact` checker compares bytes, so its line endings stay unchanged.
            if *checker != Checker::Exact {
                test.stdin = test.stdin.map(Data::with_unix_lines);
                test.expected = test.expected.map(Data::with_unix_lines);
            }
            let mut case = self.test(&format!("tests[{n}]"), test)?;
            check_named_files(&format!("tests[{n}]"), &case, checker)?;
            if let (Some(cpu_ms), None) = (case.cpu_ms, case.wall_ms) {
                let wall_ms = self.wall_for(cpu_ms, limits, runs);
                case.wall_ms = Some(wall_ms).filter(|wall_ms| *wall_ms > limits.wall_ms);
            }
            if let (Checker::Regex, Some(expected)) = (checker, &case.expected)
                && let Some(pattern) = expected.inline()
                && let Err(reason) = quorun_text::pattern::matches(b"", pattern)
            {
                let field = format!("tests[{n}].expected");
                return Err(Invalid::new(
                    &field,
                    format!("{field} is not a valid regular expression: {reason}"),
                ));
            }
            held += inline_size(&case);
            if held > self.ceilings.tests_bytes {
                let limit = self.ceilings.tests_bytes;
                let detail = format!(
                    "stdin and expected of all tests together are larger than {limit} bytes, the limit of this cluster"
                );
                let error = Invalid::of_kind(InvalidKind::TooLarge, "tests", detail);
                return Err(error.with_limit(limit).set_by("--max-tests-kb"));
            }
            cases.push(case);
        }
        if cases.iter().all(|case| case.weight == 0) {
            return Err(Invalid::new(
                "tests",
                "every test has the weight 0; at least one must count for the score",
            )
            .with_value(0)
            .with_limit(1));
        }
        Ok(cases)
    }

    fn test(&self, field: &str, test: DraftTest) -> Result<TestCase, Invalid> {
        if let Some(name) = &test.name
            && (name.is_empty() || name.len() > MAX_NAME || name.contains(char::is_control))
        {
            let field = format!("{field}.name");
            let detail =
                format!("{field} should have 1 to {MAX_NAME} bytes and no control characters");
            return Err(not_printable(&field, detail, name, MAX_NAME));
        }
        let stdin = test.stdin.map(Data::into_content).unwrap_or_default();
        self.check_stdin_size(&format!("{field}.stdin"), &stdin)?;
        let weight = test.weight.unwrap_or(1);
        if weight > MAX_WEIGHT {
            return Err(Invalid::over_limit(
                &format!("{field}.weight"),
                weight.into(),
                MAX_WEIGHT.into(),
            ));
        }
        let most = &self.ceilings.limits;
        let time = |name: &str, asked: Option<u64>, least, most| {
            asked
                .map(|_| limit(name, asked, 0, least, most))
                .transpose()
                .map_err(|error: Invalid| error.within(&format!("{field}.")))
        };
        let cpu_ms = time("cpu_ms", test.cpu_ms, LEAST.cpu_ms, most.cpu_ms)?;
        let wall_ms = time("wall_ms", test.wall_ms, LEAST.wall_ms, most.wall_ms)?;
        words(&format!("{field}.args"), &test.args)?;
        let files = data_files(&format!("{field}.files"), test.files)?;
        groups::check_checker_args(field, test.checker_args.as_deref())?;
        Ok(TestCase {
            stdin,
            expected: test.expected.map(Data::into_content),
            name: test.name,
            weight,
            hidden: test.hidden,
            cpu_ms,
            wall_ms,
            group: None, // `groups` sets it
            args: test.args,
            files,
            checker_args: test.checker_args,
            is_shared: test.is_shared,
            input_file: test.input_file,
            output_file: test.output_file,
        })
    }

    /// Lowers a wall-clock limit that nobody has requested, so that all runs together fit into their
    /// time. The limit stays if that would take it below the CPU limit.
    pub(super) fn fit_wall(
        &self,
        tests: &[TestCase],
        checker: &Checker,
        limits: &mut Limits,
        passes: Option<u32>,
    ) {
        let own = checker
            .program()
            .map_or(0, |program| program.limits.wall_ms);
        let taken: u64 = tests
            .iter()
            .map(|test| own + test.wall_ms.unwrap_or(0))
            .sum();
        let left =
            (self.total_wall_ms() / u64::from(passes.unwrap_or(1).max(1))).saturating_sub(taken);
        let others = tests.iter().filter(|test| test.wall_ms.is_none());
        let longest = others.clone().map(|test| test.limits(limits).cpu_ms).max();
        if let Some(longest) = longest {
            let share = left / others.count() as u64;
            if share >= longest {
                limits.wall_ms = limits.wall_ms.min(share);
            }
        }
    }

    /// Returns an error if all runs together may take too long: a job occupies its slot until its
    /// last test case has ended.
    pub(super) fn check_wall(
        &self,
        tests: &[TestCase],
        checker: &Checker,
        limits: &Limits,
        passes: Option<u32>,
    ) -> Result<(), Invalid> {
        let own = checker
            .program()
            .map_or(0, |program| program.limits.wall_ms);
        let asked = tests.iter().fold(0_u64, |sum, test| {
            sum.saturating_add(test.limits(limits).wall_ms)
                .saturating_add(own)
        });
        let asked = asked.saturating_mul(passes.unwrap_or(1).into());
        let most = self.total_wall_ms();
        if asked <= most {
            return Ok(());
        }
        Err(Invalid::new(
            "tests",
            format!(
                "all tests together may take {asked} ms of wall-clock time, with their checker; at most {most} is allowed: send fewer, or lower their limits.wall_ms"
            ),
        )
        .with_value(asked)
        .with_limit(most))
    }
}

/// Validates the number of passes of each test case.
fn passes(asked: Option<u32>, checker: &Checker) -> Result<Option<u32>, Invalid> {
    let Some(passes) = asked else { return Ok(None) };
    in_range("passes", passes, MAX_PASSES)?;
    if checker.calls().is_some() {
        return Err(Invalid::new(
            "passes",
            "passes cannot be combined with function, signature or assertions",
        )
        .with_value(passes));
    }
    let asks = |program: &CheckerProgram| program.protocol == Protocol::Kattis;
    if checker.program().is_some_and(asks) {
        return Ok(asked);
    }
    let detail =
        "passes needs an interactor, or a checker with the protocol kattis, that asks for them";
    Err(Invalid::new("passes", detail).with_value(passes))
}

/// Returns an error unless a number is from 1 to `most`.
fn in_range(field: &str, number: u32, most: u32) -> Result<(), Invalid> {
    if (1..=most).contains(&number) {
        return Ok(());
    }
    let detail = format!("{field} is {number}; it should be 1 to {most}");
    let error = Invalid::new(field, detail).with_value(number);
    Err(error.with_limit(if number == 0 { 1 } else { most }))
}

/// Returns an error if there are arguments for a checker that is no program.
fn check_args(tests: &[TestCase], groups: &[TestGroup], checker: &Checker) -> Result<(), Invalid> {
    if checker.program().is_some() {
        return Ok(());
    }
    let test = tests.iter().position(|test| test.checker_args.is_some());
    let group = groups.iter().position(|group| group.checker_args.is_some());
    let field = match (test, group) {
        (Some(n), _) => format!("tests[{n}].checker_args"),
        (None, Some(n)) => format!("groups[{n}].checker_args"),
        (None, None) => return Ok(()),
    };
    let detail = format!("{field} needs a checker that is a program, or an interactor");
    Err(Invalid::new(&field, detail))
}

/// Validates the files that take the place of a case's standard streams.
fn check_named_files(field: &str, case: &TestCase, checker: &Checker) -> Result<(), Invalid> {
    let named = [
        ("input_file", &case.input_file),
        ("output_file", &case.output_file),
    ];
    for (member, name) in named {
        let Some(name) = name else { continue };
        let field = format!("{field}.{member}");
        file_name(&field, name)?;

        let fault = if matches!(checker, Checker::Interactor(_) | Checker::Calls(_)) {
            "cannot be combined with an interactor, function, signature or assertions"
        } else if name.contains(['*', '?', '[']) {
            "should be the name of one file, and no pattern"
        } else if member == "input_file" && case.files.iter().any(|file| file.name == *name) {
            "is among the files of the test case already"
        } else {
            continue;
        };
        return Err(Invalid::new(&field, format!("{field} {fault}")).with_value(name.as_str()));
    }
    Ok(())
}

fn check_outputs(names: &[String]) -> Result<(), Invalid> {
    for (n, name) in names.iter().enumerate() {
        let field = format!("outputs[{n}]");
        file_name(&field, name)?;
        if names[..n].contains(name) {
            return Err(
                Invalid::new(&field, format!("{} is in outputs twice", quoted(name)))
                    .with_value(name.as_str()),
            );
        }
    }
    Ok(())
}

/// Returns the size of the texts that a test case contains, in bytes.
pub(super) fn inline_size(case: &TestCase) -> usize {
    let expected = case.expected.as_ref();
    case.stdin.inline_size() + expected.map_or(0, |text| text.inline_size())
}
