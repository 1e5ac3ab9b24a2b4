//! Judges a program against the tests of a row.

use futures::future::BoxFuture;
use quorun_api::words::ScoreReason;
use sha2::{Digest as _, Sha256};

use super::outcome::{Error, Judged, Stop};
use super::problem::{MAX_SOURCE, Problem};
use super::rows::{Part, Plan, Tests};
use super::runner::{Runner, Sharing};
use crate::submission::{self, Data, Draft, DraftFile, DraftTest, Invalid, InvalidKind};

/// Ways of judging, from the strongest to the weakest. Only the row's validation chooses a weaker one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// As the row and the options say.
    AsGiven,
    /// The tests run in the process of the program.
    SharedProcess,
    /// They are also plain assertions.
    PlainAssertions,
}

/// Judge of the programs for one row.
#[derive(Clone, Copy)]
pub struct Judge<'a> {
    runner: &'a Runner<'a>,
    pub tests: &'a Tests,
    /// Digest of what the names in the row stand for now: its language, environment and stored problem.
    context: [u8; 32],
    pub mode: Mode,
    /// A program gets 1 or 0, and stops at its first failure.
    pub binary: bool,
    pub sharing: Sharing,
}

impl<'a> Judge<'a> {
    /// Validates the jobs of a row with an empty program. If the job of an answer is invalid after
    /// that, the answer is the cause.
    pub async fn new(runner: &'a Runner<'a>, tests: &'a Tests, binary: bool) -> Result<Self, Stop> {
        let mut judge = Self {
            runner,
            tests,
            context: [0; 32],
            mode: Mode::AsGiven,
            binary,
            sharing: Sharing::Request,
        };

        let mut context = Sha256::new_with_prefix(tests.digest);
        for plan in &tests.plans {
            for part in &plan.parts {
                let draft = judge.draft(plan, part, tests.problem.empty_program());
                let spec = match runner.submissions.prepare(runner.caller, draft).await {
                    Ok(spec) => spec,
                    Err(submission::Error::Invalid(invalid)) => {
                        return Err(Stop::refused(&tests.problem, invalid));
                    }
                    Err(error) => return Err(Error::from(error).into()),
                };
                let language = spec.definition.map(|pinned| pinned.version);
                let build = spec
                    .environment
                    .and_then(|own| own.build)
                    .map(|build| build.id);
                let problem = spec.problem.map(|problem| problem.manifest.hash);
                context.update(format!("{language:?} {build:?} {problem:?}"));
            }
        }
        context.update(runner.caller.requires().join("\0"));
        judge.context = context.finalize().into();
        Ok(judge)
    }

    pub const fn problem(&self) -> &'a Problem {
        &self.tests.problem
    }

    /// Returns the same judge with another way of judging.
    pub const fn with_mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }

    /// Returns the same judge, which gives only 1 or 0.
    pub const fn all_or_nothing(mut self) -> Self {
        self.binary = true;
        self
    }

    /// Returns the same judge, whose jobs other requests can join.
    pub const fn with_sharing(mut self, sharing: Sharing) -> Self {
        self.sharing = sharing;
        self
    }

    /// Judges a whole program of the row itself.
    pub async fn whole_program(&self, program: &str) -> Result<Judged, Stop> {
        let sources = Vec::from_iter(self.problem().source(program.to_owned()));
        self.best_of(&sources).await
    }

    /// Returns the best result of some programs in any reading. Among equals, that is the first.
    pub fn best_of<'b>(&'b self, sources: &'b [String]) -> BoxFuture<'b, Result<Judged, Stop>> {
        Box::pin(async move {
            let mut best: Option<Judged> = None;
            'search: for source in sources {
                for place in 0..self.tests.plans.len() {
                    let judged = self.in_reading(place, source).await?;
                    if best.as_ref().is_none_or(|best| judged.score > best.score) {
                        best = Some(judged);
                    }
                    if best.as_ref().is_some_and(Judged::has_passed) {
                        break 'search;
                    }
                }
            }

            let mut best = best.unwrap_or(Judged::zero(ScoreReason::NoProgram, None));
            let first = self.tests.plans.first().and_then(|plan| plan.parts.first());
            best.plain_assertions = self.mode == Mode::PlainAssertions
                || first.is_some_and(|part| part.draft.judging.calls.plain_assertions);
            Ok(best)
        })
    }

    async fn in_reading(&self, place: usize, source: &str) -> Result<Judged, Stop> {
        if source.len() > MAX_SOURCE {
            let message = format!("the program has more than {MAX_SOURCE} bytes");
            return Ok(Judged::zero(ScoreReason::TooLong, Some(message)));
        }
        if let Some(reason) = self.problem().lacks_crate(source) {
            return Ok(Judged::zero(ScoreReason::CompileError, Some(reason)));
        }

        let plan = &self.tests.plans[place];
        let mut deciding = Judged::zero(ScoreReason::Accepted, None);
        let mut isolated = None;
        let mut earned = 0.0;
        for (n, part) in plan.parts.iter().enumerate() {
            let draft = || self.draft(plan, part, source);
            let judged = self.run(&format!("{place} {n}"), source, &draft).await?;
            if judged.is_undecided || (self.binary && !judged.has_passed()) {
                return Ok(Judged {
                    score: Some(0.0),
                    ..judged
                });
            }

            earned += f64::from(part.weight) * judged.score.unwrap_or_default();
            isolated = isolated.into_iter().chain(judged.isolated).min();
            if deciding.reason == ScoreReason::Accepted {
                deciding = judged;
            }
        }

        let total: u32 = plan.parts.iter().map(|part| part.weight).sum();
        Ok(Judged {
            score: Some(earned / f64::from(total)),
            isolated,
            ..deciding
        })
    }

    /// Runs a source with this assertion in place of the tests, so that it gets the libraries of an
    /// answer.
    pub async fn with_assertion(&self, source: &str, assertion: &str) -> Result<Judged, Stop> {
        let plan = &self.tests.plans[0];
        let draft = || {
            let mut draft = self.draft(plan, &plan.parts[0], source);
            draft.judging.calls.setup = Some(String::new());
            draft.judging.tests = Some(vec![DraftTest {
                assertion: Some(assertion.to_owned()),
                ..DraftTest::default()
            }]);
            draft
        };
        self.run(assertion, source, &draft).await
    }

    /// Runs one job. `part` tells it from the other jobs with the same source.
    async fn run(
        &self,
        part: &str,
        source: &str,
        draft: &(dyn Fn() -> Draft + Sync),
    ) -> Result<Judged, Stop> {
        let digest = Sha256::new_with_prefix(self.context)
            .chain_update(format!("{:?} {} {part}\0", self.mode, self.binary))
            .chain_update(source);
        match self
            .runner
            .run(digest.finalize().into(), self.sharing, draft)
            .await
        {
            Err(Stop::Failed(error)) => match *error {
                Error::Submission(submission::Error::Invalid(invalid)) => {
                    self.invalid_program(invalid)
                }
                error => Err(error.into()),
            },
            result => result,
        }
    }

    fn invalid_program(&self, invalid: Invalid) -> Result<Judged, Stop> {
        let reason = match invalid.kind {
            InvalidKind::TooLarge => ScoreReason::TooLong,
            InvalidKind::Field | InvalidKind::EmptySource => ScoreReason::NoProgram,
            // Something that the row names was removed since its validation.
            _ => return Err(Stop::refused(self.problem(), invalid)),
        };
        Ok(Judged::zero(reason, Some(invalid.detail)))
    }

    fn draft(&self, plan: &Plan, part: &Part, source: &str) -> Draft {
        let mut draft = part.draft.clone();
        let judging = &mut draft.judging;
        judging.stop_on_failure |= self.binary && judging.tests.is_some();
        match self.mode {
            Mode::AsGiven => {}
            Mode::SharedProcess => judging.isolate_tests = Some(false),
            Mode::PlainAssertions => judging.calls.plain_assertions = true,
        }

        let file = |name: &str, text: &str| DraftFile::new(name, Data::Text(text.to_owned()));
        let mut files = Vec::new();
        if let Some(starter) = &plan.starter {
            files = vec![file("main.py", starter), file("answer.py", source)];
        } else if !draft.files.is_empty()
            && let Some(known) = self
                .runner
                .submissions
                .rules()
                .languages
                .find(&draft.language)
        {
            files = vec![file(&known.language.source, source)];
        }

        match files.first() {
            Some(first) => draft.entrypoint = Some(first.name.clone()),
            None => draft.source = Some(source.to_owned()),
        }
        draft.lists_files = false;
        draft.files.splice(..0, files);
        draft
    }
}
