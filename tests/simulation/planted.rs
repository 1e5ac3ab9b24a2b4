//! Proof that the simulation can fail: it must find each deliberate bug in the code that it runs.
//!
//! Two bugs are out of its reach, and left to the chaos test. `SkipWatermark` needs a disk that loses
//! synced data, and `UnreadChannel` an interactor.

use quorun_model::bugs::Bug;

use super::{Scenario, alone, run_all};

/// Number of seeds within which a bug must be found.
const SEEDS: u64 = 40;

/// Runs seeds until one fails with a symptom of the bug. Another failure proves nothing.
fn finds(bug: Bug, symptoms: &[&str]) {
    let _alone = alone();
    bug.switch_on();
    let found = (0..SEEDS).step_by(2).any(|first| {
        let (_, failures) = run_all(&[Scenario::Storm], first..first + 2);
        let failures = failures.concat();
        symptoms.iter().any(|symptom| failures.contains(symptom))
    });
    Bug::switch_off();
    assert!(found, "{bug:?} is not found in {SEEDS} seeds");
}

#[test]
fn acknowledgement_before_the_sync() {
    finds(
        Bug::AckBeforeSync,
        &["was applied as", "was acknowledged, but is not there"],
    );
}

#[test]
fn result_of_a_stale_attempt() {
    finds(Bug::StaleAttempt, &["has not printed"]);
}

#[test]
fn decision_outside_of_its_term() {
    finds(Bug::AssignWithoutFence, &["was stamped in term"]);
}

#[test]
fn repetition_of_a_saved_run() {
    finds(Bug::RepeatSavedRun, &["has acted twice"]);
}
