//! Decides once for all samples of a problem whether their failures count.
//!
//! A sample can show that a problem is sound, by passing. It cannot show that one is broken: that
//! takes the problem's own solutions, a stand-in, the prompt, or tests that do not compile.
//! The Python client does the same in `_trial.py`.

use std::cell::Cell;

use quorun_api::words::Verdict;
use quorun_client::Client;
use quorun_languages::answers::Syntax;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::judge::{self, Fault, Judged, NotJudged};
use super::problem::{Code, Problem};
use super::results::Scored;

const EMPTY: Code = Code::StandIn { is_equal: false };

/// The trial of a problem that has a failed sample.
pub struct Trial<'a> {
    pub client: &'a Client,
    pub problem: &'a Problem,
    /// Beginning of the idempotency keys of the evaluation.
    pub jobs: String,
    /// Key of one of the problem's samples.
    pub key: &'a str,
    /// Failures count even if the problem's solutions fail, or its prompt lacks a library.
    pub trusts_tests: bool,
    /// The samples are the problem's solutions, so their failure is the result that is asked for.
    pub scores_solutions: bool,
    /// The samples are a solution and stand-ins, so their faults need no further witness.
    pub is_check: bool,
    /// Is set if a solution passes.
    pub has_passed: &'a Cell<bool>,
}

/// The fate of the failures of a problem that is not broken.
#[derive(PartialEq, Eq)]
pub enum Failures {
    Count,
    NeedPlainAssertions,
}

/// The result of a problem's own solutions.
enum Solutions {
    NotTried,
    Pass,
    PassPlainAssertions,
    Fail(Judged),
}

impl Trial<'_> {
    /// Fails with [`NotJudged`] if the problem is broken.
    pub async fn decide(&self, results: &[Scored]) -> anyhow::Result<Failures> {
        let faulty = results
            .iter()
            .filter(|scored| scored.fault.is_some())
            .max_by_key(|scored| scored.fault);
        let is_sound =
            results.iter().any(|scored| scored.passed) || (self.trusts_tests && faulty.is_none());

        let mut solutions = Solutions::NotTried;
        if !is_sound || self.problem.can_become_plain() {
            solutions = self.try_solutions().await?;
        }
        if matches!(solutions, Solutions::Pass | Solutions::PassPlainAssertions) {
            self.has_passed.set(true);
        }
        let failed_solution = match solutions {
            Solutions::PassPlainAssertions => return Ok(Failures::NeedPlainAssertions),
            Solutions::Fail(judged) if !is_sound => Some(judged),
            Solutions::NotTried if !is_sound => None,
            _ => return Ok(Failures::Count),
        };

        if let Some(scored) = faulty
            && (self.is_check
                || scored.fault == Some(Fault::NotCompiled)
                || self.judge(self.problem, &EMPTY).await?.fault.is_some())
        {
            let detail = scored.message.as_deref().unwrap_or_default();
            return Err(NotJudged(format!("its tests are broken: {detail}")).into());
        }
        if self.trusts_tests {
            return Ok(Failures::Count);
        }

        self.try_imports().await?;
        self.try_prompt().await?;
        if let Some(judged) = failed_solution
            && !self.scores_solutions
        {
            let reason = format!(
                "its own solution fails too (job {}): {}; --trust-tests counts the sample as failed",
                judged.job,
                judged.message.unwrap_or(judged.verdict)
            );
            return Err(NotJudged(reason).into());
        }
        Ok(Failures::Count)
    }

    async fn try_solutions(&self) -> anyhow::Result<Solutions> {
        let mut failures = Vec::new();
        for solution in &self.problem.solutions {
            let code = Code::Solution(solution.clone());
            let judged = self.judge(self.problem, &code).await?;
            if judged.has_passed() {
                return Ok(Solutions::Pass);
            }
            failures.push((code, judged));
        }

        let mut solutions = Solutions::NotTried;
        for (code, judged) in failures {
            if self.needs_plain_assertions(&code, &judged).await? {
                return Ok(Solutions::PassPlainAssertions);
            }
            solutions = Solutions::Fail(judged);
        }
        Ok(solutions)
    }

    /// Returns whether plain assertions tell a solution that has failed from a stand-in.
    async fn needs_plain_assertions(
        &self,
        solution: &Code,
        failure: &Judged,
    ) -> anyhow::Result<bool> {
        // Only a stand-in with functions shows that tests without a known check do more than print.
        let may_check_nothing = failure.fault.is_some() && self.problem.stand_in(false).is_none();
        if may_check_nothing
            || !self.problem.can_become_plain()
            || !failure.is_among(&[Verdict::WrongAnswer, Verdict::RuntimeError])
        {
            return Ok(false);
        }

        let plain = self.problem.with_plain_assertions();
        if !self.judge(&plain, solution).await?.has_passed() {
            return Ok(false);
        }
        let control = self.judge(&plain, &EMPTY).await?;
        Ok(match failure.fault {
            // A stand-in can also crash a test that only prints.
            Some(_) => control.is_among(&[Verdict::WrongAnswer]),
            None => !control.has_passed(),
        })
    }

    /// Fails if the prompt imports a library that the language lacks.
    async fn try_imports(&self) -> anyhow::Result<()> {
        let imports = self.problem.context.imports();
        if !imports.is_empty()
            && let Some(judged) = self.try_to_load(&imports.join("\n")).await?
            && judged.is_among(&[Verdict::CompileError, Verdict::RuntimeError])
        {
            let reason = format!(
                "its prompt needs a library that {} lacks here (job {}): {}",
                self.problem.language,
                judged.job,
                imports.join(", ")
            );
            return Err(NotJudged(reason).into());
        }
        Ok(())
    }

    /// Fails if a problem has no solution, and its prompt raises an error by itself. A prompt that does
    /// not compile can be prose, or end within a statement.
    pub async fn try_prompt(&self) -> anyhow::Result<()> {
        if self.problem.solutions.is_empty()
            && let Some(source) = self.problem.bare_prompt()
            && let Some(judged) = self.try_to_load(&source).await?
            && judged.is_among(&[Verdict::RuntimeError])
        {
            let reason = format!(
                "its prompt fails by itself (job {}): {}; add what it assumes to the prompt",
                judged.job,
                judged.message.unwrap_or(judged.verdict)
            );
            return Err(NotJudged(reason).into());
        }
        Ok(())
    }

    /// Runs a source with an assertion that always holds, so that it gets the libraries of a sample.
    /// Problems with the same source share the job.
    async fn try_to_load(&self, source: &str) -> anyhow::Result<Option<Judged>> {
        let problem = self.problem;
        let Some(assertion) = &Syntax::of(&problem.language).true_assertion else {
            return Ok(None);
        };
        let mut reading = problem.readings[0].clone();
        reading["setup"] = "".into();
        reading["tests"] = json!([{ "assertion": assertion }]);

        let Some(request) = problem.jobs(&reading, source).pop() else {
            return Ok(None);
        };
        let key = format!("{}-{:.32x}", self.jobs, Sha256::digest(request.to_string()));
        Ok(Some(judge::run(self.client, &request, &key).await?))
    }

    async fn judge(&self, problem: &Problem, code: &Code) -> anyhow::Result<Judged> {
        let sources = problem.sources(code, false);
        let digest = Sha256::digest(format!("{}{sources:?}", problem.is_plain()));
        let key = format!("{}-{}-{digest:.16x}", self.jobs, self.key);
        judge::judge(self.client, problem, &sources, &key).await
    }
}
