//! The trial of the template that a native node makes of the host's own Python.

use std::sync::atomic::Ordering;

use quorun_model::Language;
use quorun_model::job::{JobResult, Verdict};
use quorun_sandbox::health::Unavailable;

use super::Judge;
use super::tools::own_task;

/// A program that shows most of what a fork must imitate.
const PROGRAM: &str = include_str!("../../../../sandbox/native/try_template.py");

impl Judge {
    /// Runs a program plainly and in a fork. If the two differ, all programs of the language start
    /// plainly.
    pub(super) async fn try_own_template(&self, language: &Language) -> Result<(), Unavailable> {
        let starts = &self.runner.warm_starts;
        let has_template = starts.has_own_hook(language) && !language.preload.is_empty();
        let plain = own_task(language.clone(), PROGRAM.to_owned().into()).filter(|_| has_template);
        let (Some(forks), Some(plain)) = (&starts.forks, plain) else {
            return Ok(());
        };
        let mut forked = plain.clone();
        forked.language.zygote.clone_from(&language.zygote);
        forked.language.preload.clone_from(&language.preload);
        forked.spec.fresh_interpreter = false;

        let plain = self.run_trial(plain).await?;
        let before = forks.load(Ordering::Relaxed);
        let forked = self.run_trial(forked).await?;
        if forks.load(Ordering::Relaxed) == before || shown(&plain) != shown(&forked) {
            starts.withdraw_own_hook(language);
            tracing::info!(
                language = language.name,
                "its template has failed the trial, so each program starts an interpreter"
            );
        }
        Ok(())
    }

    /// Stops forking the host's Python after it has got a feature that it lacked. A template from
    /// before could still fail the programs that now pass a trial.
    pub(super) fn note_mended(&self, language: &Language) {
        let starts = &self.runner.warm_starts;
        if starts.has_own_hook(language) {
            starts.has_changed_python.store(true, Ordering::Relaxed);
            tracing::info!(
                "the host's Python has changed, so it has no template until the node restarts"
            );
        }
    }
}

fn shown(result: &JobResult) -> (Verdict, Option<i32>, &[u8], &[u8]) {
    let JobResult { outcome, output } = result;
    (
        outcome.verdict,
        outcome.exit_code,
        &output.stdout,
        &output.stderr,
    )
}
