//! The yardstick of unit tests: as a request declares it, and as the runs of a solution show it.

use std::collections::BTreeMap;

use quorun_api::yardstick as api;
use quorun_languages::frameworks::pairing::varying_names;
use quorun_languages::frameworks::report::ReportedTest;
use quorun_model::job::{ExpectedTest, TestRun, Yardstick};
use quorun_model::{Checker, JobSpec, Points};

use super::error::Invalid;
use super::judging::MAX_WEIGHT;
use super::rules::word;

const FIELD: &str = "unit_tests.yardstick";
const TOTAL: &str = "unit_tests.total_points";

/// Validates a yardstick. Its tests without points get those of `weights`.
pub(super) fn declared_yardstick(
    list: api::Yardstick,
    weights: &BTreeMap<String, u32>,
) -> Result<Yardstick, Invalid> {
    let mut yardstick = Yardstick {
        tests: Vec::new(),
        solution_files: list.solution_files.0,
        private_files: list.private_files.0,
    };
    let paths = yardstick.solution_files.iter();
    for path in paths.chain(&yardstick.private_files) {
        word(FIELD, path)?;
    }
    for test in list.tests.0 {
        word(FIELD, &test.name)?;
        word(FIELD, test.prefix.as_deref().unwrap_or_default())?;
        let number = match test.points {
            _ if test.skipped => 0.0,
            Some(number) => number,
            None => ReportedTest::default().weight_by(weights, &test.name, ""),
        };
        let Some(points) = Points::new(number).filter(|_| number <= MAX_WEIGHT.into()) else {
            let detail = format!("{FIELD}: the points of a test should be from 0 to {MAX_WEIGHT}");
            return Err(Invalid::new(FIELD, detail).with_value(number));
        };
        let only_in = test.only_in.map(|run| match run {
            api::TestRun::Visible => TestRun::Visible,
            api::TestRun::Hidden => TestRun::Hidden,
        });
        yardstick.tests.push(ExpectedTest {
            name: test.name,
            prefix: test.prefix,
            points,
            skipped: test.skipped,
            hidden: test.hidden || only_in == Some(TestRun::Hidden),
            only_in,
            is_shared: test.shared,
        });
    }

    if yardstick.total() <= 0.0 {
        return Err(Invalid::new(
            FIELD,
            format!("{FIELD} has no test that counts"),
        ));
    }
    Ok(yardstick)
}

/// Validates a total, which must be that of the yardstick if there is one.
pub(super) fn declared_total(total: f64, yardstick: Option<&Yardstick>) -> Result<Points, Invalid> {
    let detail = match (Points::new(total), yardstick.map(Yardstick::total)) {
        (_, Some(listed)) if (listed - total).abs() > Yardstick::TOLERANCE => {
            format!("{TOTAL} is {total}, but the tests have {listed} points")
        }
        (Some(points), _) if points.get() > 0.0 => return Ok(points),
        _ => format!(
            "{TOTAL} should be above 0, and at most {}",
            Points::MAX.get()
        ),
    };
    Err(Invalid::new(TOTAL, detail).with_value(total))
}

/// Returns the tests of two runs of a solution, or nothing if even their number varies.
pub(super) fn of_runs(
    first: &Yardstick,
    second: &Yardstick,
    solution_files: Vec<String>,
) -> Option<Yardstick> {
    let [names, others] =
        [first, second].map(|run| Vec::from_iter(run.tests.iter().map(|test| test.name.as_str())));
    let mut tests = first.tests.clone();
    for (test, prefix) in tests.iter_mut().zip(varying_names(&names, &others)?) {
        test.prefix = prefix;
    }

    let mut private_files = first.private_files.clone();
    private_files.retain(|path| second.private_files.contains(path));
    Some(Yardstick {
        tests,
        solution_files,
        private_files,
    })
}

/// Lets the unit tests of a job or a problem measure by this yardstick.
pub(super) fn install(spec: &mut JobSpec, yardstick: &Yardstick) {
    if let Checker::UnitTests(tests) = &mut spec.checker {
        tests.yardstick = Some(yardstick.clone());
    }
}
