//! Validation of the judging part of a submission: test cases, checker and requested output files.

use quorun_api::bounded::BoundedVec;
use quorun_api::judging::{GroupsRequest, InteractorRequest, MAX_PARALLEL, MAX_PASSES};
use quorun_api::submission::{CheckerRequest, TestRequest, TestsRequest};
use quorun_engine::limits::LEAST;
use quorun_ledger::{Checker, CheckerProgram, Limits, Protocol, TestCase, TestGroup};
use quorun_text as text;

use super::checker::Runs;
use super::content::content;
use super::groups;
use super::limits::limit;
use super::rules::{MAX_NAME, Rules, STDIN_SETTING, not_printable};
use super::source_files::{data_files, file_name};
use crate::error::{ApiError, ErrorType, quoted};

/// Maximum weight of a test case.
pub const MAX_WEIGHT: u32 = 1_000_000;

/// The judging part of a submission, as it was sent.
pub struct JudgingRequest {
    pub tests: Option<TestsRequest>,
    pub checker: Option<CheckerRequest>,
    pub interactor: Option<Box<InteractorRequest>>,
    pub groups: Option<GroupsRequest>,
    pub passes: Option<u32>,
    pub parallel: Option<u32>,
    pub stop_on_failure: bool,
}

/// The judging part of a job.
#[derive(Default)]
pub struct Judging {
    pub tests: Vec<TestCase>,
    pub checker: Checker,
    pub groups: Vec<TestGroup>,
    pub passes: Option<u32>,
    pub parallel: Option<u32>,
}

impl Rules<'_> {
    /// Validates the judging part of a submission with these output files and limits.
    pub fn judging(
        &self,
        asked: JudgingRequest,
        outputs: &[String],
        limits: &Limits,
    ) -> Result<Judging, ApiError> {
        let Some(BoundedVec(mut tests)) = asked.tests else {
            let fields = [
                ("checker", asked.checker.is_some()),
                ("interactor", asked.interactor.is_some()),
                ("groups", asked.groups.is_some()),
                ("passes", asked.passes.is_some()),
                ("parallel", asked.parallel.is_some()),
                ("stop_on_failure", asked.stop_on_failure),
            ];
            if let Some((field, _)) = fields.iter().find(|(_, there)| *there) {
                return Err(ApiError::invalid(
                    field,
                    format!("{field} is about test cases, and there are no tests"),
                ));
            }
            check_outputs(outputs)?;
            return Ok(Judging::default());
        };
        if !outputs.is_empty() {
            return Err(ApiError::invalid(
                "outputs",
                "outputs are of a job without tests: each test case has a folder of its own, and none is kept",
            )
            .with("value", outputs.len())
            .with("limit", 0));
        }
        // A checker may take half the time of a run, or what the program leaves if that is more.
        let count = tests.len().max(1) as u64 * u64::from(asked.passes.unwrap_or(1).max(1));
        let share = self.total_wall_ms() / count;
        let runs = Runs {
            cases: tests.len(),
            checker_wall_ms: (share / 2).max(share.saturating_sub(limits.wall_ms)),
        };
        let checker = match (asked.checker, asked.interactor) {
            (None, None) => Checker::default(),
            (Some(checker), None) => self.checker(checker, runs)?,
            (None, Some(interactor)) => self.interactor(*interactor, runs)?,
            (Some(_), Some(_)) => {
                return Err(ApiError::invalid(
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
        Ok(Judging {
            tests,
            checker,
            groups,
            passes,
            parallel,
        })
    }

    fn tests(
        &self,
        tests: Vec<TestRequest>,
        checker: &Checker,
        limits: &Limits,
    ) -> Result<Vec<TestCase>, ApiError> {
        let runs = tests.len();
        if tests.is_empty() {
            let detail = "tests is empty; leave it out for a job that is only run";
            return Err(ApiError::invalid("tests", detail)
                .with("value", 0)
                .with("limit", 1));
        }
        let mut held = 0;
        let mut cases = Vec::with_capacity(tests.len());
        for (n, mut test) in tests.into_iter().enumerate() {
            // The `exact` checker compares bytes, so its line endings stay unchanged.
            if *checker != Checker::Exact {
                test.stdin = test.stdin.map(text::unix);
                test.expected = test.expected.map(text::unix);
            }
            let mut case = self.test(&format!("tests[{n}]"), test)?;
            if let (Some(cpu_ms), None) = (case.cpu_ms, case.wall_ms) {
                let wall_ms = self.wall_for(cpu_ms, limits, runs);
                case.wall_ms = Some(wall_ms).filter(|wall_ms| *wall_ms > limits.wall_ms);
            }
            held += inline_size(&case);
            if held > self.ceilings.tests_bytes {
                let limit = self.ceilings.tests_bytes;
                return Err(ApiError::new(ErrorType::TooLarge,
                    format!(
                        "stdin and expected of all tests together are larger than {limit} bytes, which is the most that this cluster accepts"
                    ),
                )
                .with("field", "tests")
                .with("limit", limit)
                .set_by("--max-tests-kb"));
            }
            cases.push(case);
        }
        if cases.iter().all(|case| case.weight == 0) {
            return Err(ApiError::invalid(
                "tests",
                "every test has the weight 0; at least one must count for the score",
            )
            .with("value", 0)
            .with("limit", 1));
        }
        Ok(cases)
    }

    fn test(&self, field: &str, test: TestRequest) -> Result<TestCase, ApiError> {
        if let Some(name) = &test.name
            && (name.is_empty() || name.len() > MAX_NAME || name.contains(char::is_control))
        {
            let field = format!("{field}.name");
            let detail =
                format!("{field} should have 1 to {MAX_NAME} bytes and no control characters");
            return Err(not_printable(&field, detail, name, MAX_NAME));
        }
        let stdin_field = format!("{field}.stdin");
        let hash_of = |name: &str| format!("{field}.{name}_sha256");
        let stdin = content(
            &stdin_field,
            test.stdin,
            test.stdin_base64,
            (&hash_of("stdin"), test.stdin_sha256),
        )?;
        let stdin = stdin.unwrap_or_default();
        let size = stdin.inline().len();
        if size > self.ceilings.stdin_bytes {
            let limit = self.ceilings.stdin_bytes as u64;
            return Err(ApiError::too_large(&stdin_field, limit)
                .with("value", size)
                .set_by(STDIN_SETTING));
        }
        let expected = content(
            &format!("{field}.expected"),
            test.expected,
            test.expected_base64,
            (&hash_of("expected"), test.expected_sha256),
        )?;
        let weight = test.weight.unwrap_or(1);
        if weight > MAX_WEIGHT {
            return Err(ApiError::over_limit(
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
                .map_err(|problem: ApiError| problem.within(&format!("{field}.")))
        };
        Ok(TestCase {
            stdin,
            expected,
            name: test.name,
            weight,
            hidden: test.hidden,
            cpu_ms: time("cpu_ms", test.limits.cpu_ms, LEAST.cpu_ms, most.cpu_ms)?,
            wall_ms: time("wall_ms", test.limits.wall_ms, LEAST.wall_ms, most.wall_ms)?,
            group: None, // `groups` sets it
            args: groups::args(&format!("{field}.args"), test.args)?,
            files: match test.files {
                Some(files) => data_files(&format!("{field}.files"), files)?,
                None => Vec::new(),
            },
            checker_args: groups::checker_args(field, test.checker_args)?,
        })
    }

    /// Lowers a wall-clock limit that nobody has requested, so that all runs together fit into their
    /// time. The limit stays if that would take it below the CPU limit.
    pub fn fit_wall(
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
    pub fn check_wall(
        &self,
        tests: &[TestCase],
        checker: &Checker,
        limits: &Limits,
        passes: Option<u32>,
    ) -> Result<(), ApiError> {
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
        Err(ApiError::invalid(
            "tests",
            format!(
                "all tests together may take {asked} ms of wall-clock time, with their checker; at most {most} is allowed: send fewer, or lower their limits.wall_ms"
            ),
        )
        .with("value", asked)
        .with("limit", most))
    }
}

/// Validates the number of passes of each test case.
fn passes(asked: Option<u32>, checker: &Checker) -> Result<Option<u32>, ApiError> {
    let Some(passes) = asked else { return Ok(None) };
    in_range("passes", passes, MAX_PASSES)?;
    let asks = |program: &CheckerProgram| program.protocol == Protocol::Kattis;
    if checker.program().is_some_and(asks) {
        return Ok(asked);
    }
    let detail =
        "passes needs an interactor, or a checker with the protocol kattis, that asks for them";
    Err(ApiError::invalid("passes", detail).with("value", passes))
}

/// Returns an error unless a number is from 1 to `most`.
fn in_range(field: &str, number: u32, most: u32) -> Result<(), ApiError> {
    if (1..=most).contains(&number) {
        return Ok(());
    }
    let detail = format!("{field} is {number}; it should be 1 to {most}");
    let problem = ApiError::invalid(field, detail).with("value", number);
    Err(problem.with("limit", if number == 0 { 1 } else { most }))
}

/// Returns an error if there are arguments for a checker that is no program.
fn check_args(tests: &[TestCase], groups: &[TestGroup], checker: &Checker) -> Result<(), ApiError> {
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
    Err(ApiError::invalid(&field, detail))
}

fn check_outputs(names: &[String]) -> Result<(), ApiError> {
    for (n, name) in names.iter().enumerate() {
        let field = format!("outputs[{n}]");
        file_name(&field, name)?;
        if names[..n].contains(name) {
            return Err(
                ApiError::invalid(&field, format!("{} is in outputs twice", quoted(name)))
                    .with("value", name.as_str()),
            );
        }
    }
    Ok(())
}

/// Returns the size of the texts that a test case contains, in bytes.
fn inline_size(case: &TestCase) -> usize {
    let expected = case.expected.as_ref();
    case.stdin.inline().len() + expected.map_or(0, |text| text.inline().len())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;
    use quorun_api::submission::{JobRequest, MAX_OUTPUTS, MAX_TESTS};
    use quorun_engine::limits::Ceilings;
    use quorun_executor::checker_files;
    use serde_json::{Value, json};

    use super::*;
    use crate::fuzz;
    use crate::request::body;

    const CEILINGS: Ceilings = Ceilings {
        source_bytes: 100,
        stdin_bytes: 20,
        tests_bytes: 30,
        ..fuzz::CEILINGS
    };

    /// Any JSON value, valid or not.
    fn value() -> impl Strategy<Value = Value> {
        prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            prop::sample::select(vec![
                "", "a", "main.py", "../a", "input", "bash", "python", "YQ==", "lines", "floats",
                "program", "\0"
            ])
            .prop_map(Value::from),
            ".{0,40}".prop_map(Value::from),
            Just(json!([])),
            Just(json!({})),
        ]
    }

    /// An object with some of these fields, most of them valid.
    fn object(fields: &'static [(&'static str, &'static str)]) -> impl Strategy<Value = Value> {
        let field = prop::sample::select(fields).prop_flat_map(|(name, sound)| {
            let sound: Value = serde_json::from_str(sound).unwrap();
            (Just(name), prop_oneof![4 => Just(sound), 1 => value()])
        });
        prop::collection::vec(field, 0..6).prop_map(|fields| {
            let fields = fields.into_iter().map(|(name, v)| (name.to_owned(), v));
            Value::Object(fields.collect())
        })
    }

    fn test_case() -> impl Strategy<Value = Value> {
        object(&[
            ("name", "\"n\""),
            ("stdin", "\"1\\n\""),
            ("stdin_base64", "\"YQ==\""),
            ("expected", "\"2\""),
            ("expected_base64", "\"YQ==\""),
            ("weight", "2"),
            ("hidden", "true"),
            ("limits", "{\"cpu_ms\": 5, \"wall_ms\": 9}"),
            ("group", "\"a/b\""),
            ("args", "[\"x\"]"),
            ("checker_args", "[]"),
            ("other", "1"),
        ])
    }

    fn checker() -> impl Strategy<Value = Value> {
        let any = object(&[
            ("type", "\"program\""),
            ("type", "\"floats\""),
            ("language", "\"python\""),
            ("source", "\"1\""),
            ("files", "[{\"name\": \"a\", \"content\": \"1\"}]"),
            ("entrypoint", "\"a\""),
            ("limits", "{\"cpu_ms\": 5}"),
            ("absolute", "0.5"),
            ("relative", "1e-9"),
            ("case_sensitive", "false"),
            ("protocol", "\"kattis\""),
            ("args", "[\"x\"]"),
        ]);
        let sound = prop::sample::select(vec![
            json!("tokens"),
            json!({ "type": "floats", "relative": 0.5 }),
            json!({ "type": "program", "language": "bash", "source": "exit 0" }),
        ]);
        prop_oneof![2 => sound, 3 => any, 1 => value()]
    }

    fn checked(job: &Value) -> Result<quorun_ledger::JobSpec, ApiError> {
        let languages = quorun_engine::languages::load(None, &CEILINGS.limits).unwrap();
        let rules = Rules {
            languages: quorun_engine::language_registry::LanguageRegistry::new(languages).current(),
            ceilings: &CEILINGS,
            retention: Duration::from_secs(60),
            private_callbacks: false,
            hosts: &fuzz::HOSTS,
            problems: Default::default(),
        };
        let request: JobRequest = body::json(job.to_string().as_bytes())?;
        rules.check(request)
    }

    proptest! {
        /// Any judging part is either rejected or results in a job within all bounds.
        #[test]
        fn any_judging_is_valid_or_rejected(
            tests in prop::option::of(prop_oneof![
                4 => prop::collection::vec(test_case(), 0..5).prop_map(Value::from),
                1 => value(),
            ]),
            checker in prop::option::of(checker()),
            outputs in prop::option::of(value()),
            stop in prop::option::of(any::<bool>()),
        ) {
            let mut job = json!({ "language": "python", "source": "1" });
            let fields = [
                ("tests", tests),
                ("checker", checker),
                ("outputs", outputs),
                ("stop_on_failure", stop.map(Value::from)),
            ];
            for (name, value) in fields {
                if let Some(value) = value {
                    job[name] = value;
                }
            }
            if let Ok(spec) = checked(&job) {
                prop_assert!(spec.tests.len() <= MAX_TESTS && spec.outputs.len() <= MAX_OUTPUTS);
                let held: usize = spec
                    .tests
                    .iter()
                    .map(inline_size)
                    .sum();
                prop_assert!(held <= CEILINGS.tests_bytes);
                prop_assert!(spec.tests.is_empty() || spec.tests.iter().any(|case| case.weight > 0));
                prop_assert!(!spec.tests.is_empty() || spec.checker == Checker::default());
                prop_assert!(spec.tests.is_empty() || spec.outputs.is_empty());
                if let Checker::Program(program) = &spec.checker {
                    prop_assert!(program.files.iter().any(|file| file.name == program.entrypoint));
                    let given = checker_files(program.protocol);
                    prop_assert!(program.files.iter().all(|file| !given.contains(&&file.name[..])));
                }
                let bytes = quorun_ledger::codec::encode(&spec);
                let read: quorun_ledger::JobSpec = quorun_ledger::codec::decode(&bytes).unwrap();
                prop_assert_eq!(read, spec);
            }
        }
    }

    #[test]
    fn unchanged_request_is_valid() {
        let job = json!({
            "language": "python", "source": "1", "stop_on_failure": true,
            "tests": [
                { "name": "n", "stdin": "1\n", "expected": "2", "weight": 2, "hidden": true, "limits": { "cpu_ms": 5, "wall_ms": 9 } },
                { "stdin_base64": "YQ==", "expected_base64": "YQ==" },
            ],
            "checker": { "type": "program", "language": "python", "files": [{ "name": "a", "content": "1" }], "entrypoint": "a", "limits": { "cpu_ms": 5 } },
        });
        let spec = checked(&job).unwrap();
        assert_eq!(spec.tests.len(), 2);
        assert_eq!(spec.tests[1].stdin.inline(), b"a");
        assert_eq!((spec.tests[0].weight, spec.tests[0].cpu_ms), (2, Some(5)));
        assert!(matches!(spec.checker, Checker::Program(_)));
    }
}
