//! The yardstick of unit tests.

use quorun_api::bounded::BoundedVec;
use quorun_api::yardstick::{ExpectedTest, TestRun, Yardstick};
use quorun_model::job as ledger;

/// Returns a yardstick in the form that a request takes.
pub fn yardstick(yardstick: &ledger::Yardstick) -> Yardstick {
    let tests = yardstick.tests.iter().map(|test| ExpectedTest {
        hidden: test.hidden,
        name: test.name.clone(),
        only_in: test.only_in.map(|run| match run {
            ledger::TestRun::Visible => TestRun::Visible,
            ledger::TestRun::Hidden => TestRun::Hidden,
        }),
        points: Some(test.points.get()),
        prefix: test.prefix.clone(),
        shared: test.is_shared,
        skipped: test.skipped,
    });
    Yardstick {
        private_files: BoundedVec(yardstick.private_files.clone()),
        solution_files: BoundedVec(yardstick.solution_files.clone()),
        tests: BoundedVec(tests.collect()),
    }
}
