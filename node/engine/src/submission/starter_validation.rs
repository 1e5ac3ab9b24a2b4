//! The validation of a problem's starters, in the language of its solution: untouched, they should fail.
//!
//! An empty submission fails for lack of the function. Only a starter shows that the cases accept a
//! function that does nothing.

use std::time::Instant;

use quorun_languages::Interface;
use quorun_ledger::Manifest;
use quorun_model::{JobSpec, Language, Verdict};

use super::draft::{Data, Draft, DraftFile};
use super::error::{Error, Invalid};
use super::rules::Rules;
use super::service::Submissions;
use super::validation::TIMEOUT;
use crate::jobs::SubmissionPermit;

/// Origin of a starter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Starter {
    /// It follows from the signature.
    Generated,
    /// The author has written it. It may be meant to pass, as for a refactoring.
    Own,
}

/// Returns the submissions of the starters that a problem has for a language.
pub(super) fn drafts(
    rules: &Rules<'_>,
    manifest: &Manifest,
    language: &Language,
) -> Vec<(Starter, Draft)> {
    let draft = Draft {
        language: language.name.clone(),
        ..Draft::default()
    };
    let mut drafts = Vec::new();
    if let Some(calls) = manifest.judging.checker.calls()
        && let Some(signature) = &calls.signature
        && let Ok(interface) = Interface::parse(signature, calls.result_argument)
        && let Ok(source) = interface.starter(language)
    {
        let generated = Draft {
            source: Some(source),
            ..draft.clone()
        };
        drafts.push((Starter::Generated, generated));
    }

    let is_source_of = |language: &Language, name: &str| {
        let end = name.rsplit_once('.').map(|(_, end)| end);
        language.extensions.iter().any(|own| Some(&**own) == end)
    };
    let mut sources = Vec::new();
    let mut others = Vec::new();
    for file in &manifest.starter {
        let content = Data::Bytes(file.content.inline().unwrap_or_default().to_vec().into());
        let own = DraftFile::new(&file.name, content);
        let mut languages = rules.languages.all();
        if is_source_of(language, &file.name) {
            sources.push(own);
        } else if !languages.any(|known| is_source_of(&known.language, &file.name)) {
            others.push(own);
        }
    }
    if !sources.is_empty() {
        // The first file is the one that is run.
        sources.append(&mut others);
        let own = Draft {
            files: sources,
            ..draft
        };
        drafts.push((Starter::Own, own));
    }
    drafts
}

impl Submissions {
    /// Judges the starters by the finished manifest. Returns an error if one passes.
    pub(super) async fn try_starters(
        &self,
        starters: Vec<(Starter, JobSpec)>,
        permits: Vec<SubmissionPermit>,
        manifest: &Manifest,
    ) -> Result<(), Error> {
        let (origins, mut specs): (Vec<_>, Vec<_>) = starters.into_iter().unzip();
        for spec in &mut specs {
            // The validation may have added expected values and a yardstick.
            spec.tests = manifest.tests_in(&spec.language).into_owned();
            spec.checker.clone_from(&manifest.judging.checker);
            spec.stop_on_failure |= spec.grader.is_none() && !spec.tests.is_empty();
        }
        let jobs = specs.into_iter().zip(permits).collect();
        let results = self.run_all(jobs, Instant::now() + TIMEOUT).await?;

        for (origin, tried) in origins.into_iter().zip(results) {
            if tried.is_lost() {
                return Err(Error::NotTried(tried.describe()));
            }
            if tried.outcome.verdict != Verdict::Accepted {
                continue;
            }
            let job = tried.job;
            let (field, detail) = match origin {
                Starter::Generated => (
                    "tests",
                    format!(
                        "the generated starter passes unchanged (job {job}): no test case needs a solution; add one that does, or correct result_argument, which counts from 0"
                    ),
                ),
                Starter::Own => (
                    "starter",
                    format!(
                        "the starter passes unchanged (job {job}); remove the solution from it, add a test that it fails, or set starter_may_pass (--starter-may-pass) if the task is a refactoring"
                    ),
                ),
            };
            return Err(Invalid::new(field, detail).into());
        }
        Ok(())
    }
}
