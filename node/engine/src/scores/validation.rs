//! The validation of a row: how its answers are judged, and whether their failures count.
//!
//! It runs only programs of the row: its solutions, a stand-in that solves nothing, and its prompt. So
//! no answer can make a row look broken, or choose a weaker way of judging.

use quorun_api::words::{RowFault, ScoreReason};
use quorun_languages::answers::Syntax;

use super::judge::{Judge, Mode};
use super::outcome::{Fault, Judged, Stop};

/// The result of a row's own solutions.
pub struct Solved {
    /// The strongest way of judging in which one of them passes.
    pub mode: Mode,
    /// Their best result.
    pub best: Judged,
}

/// Judges the solutions of a row. Returns `None` if there are none.
pub async fn try_solutions(judge: Judge<'_>, solutions: &[String]) -> Result<Option<Solved>, Stop> {
    let mut failures = Vec::new();
    for solution in solutions {
        let best = judge.whole_program(solution).await?;
        if best.has_passed() {
            let mode = Mode::AsGiven;
            return Ok(Some(Solved { mode, best }));
        }
        failures.push((solution, best));
    }

    for mode in [Mode::SharedProcess, Mode::PlainAssertions] {
        for (solution, failure) in &failures {
            if let Some(best) = try_weaker(judge.with_mode(mode), solution, failure).await? {
                return Ok(Some(Solved { mode, best }));
            }
        }
    }

    let failures = failures.into_iter().map(|(_, failure)| failure);
    let best = failures.reduce(|best, next| if next.score > best.score { next } else { best });
    Ok(best.map(|best| Solved {
        mode: Mode::AsGiven,
        best,
    }))
}

/// Returns the result of a solution that has failed, if the judge's weaker mode tells it from a stand-in.
async fn try_weaker(
    judge: Judge<'_>,
    solution: &str,
    failure: &Judged,
) -> Result<Option<Judged>, Stop> {
    let problem = judge.problem();
    let is_plain = judge.mode == Mode::PlainAssertions;
    let may_help = if is_plain {
        // Only a stand-in with functions shows that tests without a known check do more than print.
        judge.tests.can_become_plain
            && matches!(
                failure.reason,
                ScoreReason::WrongAnswer | ScoreReason::RuntimeError
            )
            && (!failure.is_undecided || problem.has_stand_in())
    } else {
        judge.tests.can_share_process && failure.reason != ScoreReason::CompileError
    };
    if !may_help {
        return Ok(None);
    }

    let judge = judge.all_or_nothing();
    let judged = match judge.whole_program(solution).await {
        // Until all nodes know this mode, the cluster refuses it.
        Err(Stop::Failed(error)) if error.needs_newer_nodes() => return Ok(None),
        judged => judged?,
    };
    if !judged.has_passed() {
        return Ok(None);
    }
    let control = judge.whole_program(&problem.stand_in(false)).await?;
    let is_rejected = match is_plain && failure.is_undecided {
        // A stand-in can also crash a test that only prints.
        true => control.reason == ScoreReason::WrongAnswer,
        false => !control.has_passed(),
    };
    Ok(is_rejected.then_some(judged))
}

/// Judges a program that solves nothing.
pub async fn try_stand_in(judge: Judge<'_>, is_equal: bool) -> Result<Judged, Stop> {
    let program = judge.problem().stand_in(is_equal);
    judge.all_or_nothing().whole_program(&program).await
}

/// Fails if the tests have decided nothing about a stand-in.
pub fn require_decision(stand_in: &Judged) -> Result<(), Stop> {
    if !stand_in.is_undecided {
        return Ok(());
    }
    let finding = "its tests are broken, and end with internal_error";
    Err(Fault::shown_by(stand_in, RowFault::Broken, finding, &stand_in.detail()).into())
}

/// Fails if the tests of a row that no program has passed are known to reject right answers.
/// `solution` is the result of its solutions, unless that is what the request asks for.
pub async fn require_passable(judge: Judge<'_>, solution: Option<&Judged>) -> Result<(), Stop> {
    require_no_doubt(judge)?;
    try_imports(judge).await?;
    try_prompt(judge).await?;
    match solution {
        Some(judged) => Err(unpassable(
            judged,
            "its own solution fails too",
            &judged.detail(),
        )),
        None => Ok(()),
    }
}

/// Fails if the reading of a row has shown that right answers can fail.
pub fn require_no_doubt(judge: Judge<'_>) -> Result<(), Stop> {
    let Some(doubt) = judge.problem().doubt else {
        return Ok(());
    };
    Err(Stop::from(Fault {
        kind: RowFault::Unpassable,
        message: doubt.to_owned(),
        job: None,
        refusal: None,
    }))
}

fn unpassable(judged: &Judged, finding: &str, detail: &str) -> Stop {
    Fault::shown_by(judged, RowFault::Unpassable, finding, detail).into()
}

/// Fails if the prompt imports a library that the language lacks.
async fn try_imports(judge: Judge<'_>) -> Result<(), Stop> {
    let problem = judge.problem();
    let finding = format!(
        "its prompt needs a library that {} lacks here",
        problem.language
    );
    if !problem.crate_imports.is_empty() {
        let judged = Judged::zero(ScoreReason::CompileError, None);
        return Err(unpassable(
            &judged,
            &finding,
            &problem.crate_imports.join(" "),
        ));
    }

    let imports = problem.context.imports();
    if !imports.is_empty()
        && let Some(judged) = try_to_load(judge, &imports.join("\n")).await?
        && matches!(
            judged.reason,
            ScoreReason::CompileError | ScoreReason::RuntimeError
        )
    {
        return Err(unpassable(&judged, &finding, &imports.join(", ")));
    }
    Ok(())
}

/// Fails if a row has no solution, and its prompt raises an error by itself. A prompt that does not
/// compile can be prose, or end within a statement.
pub async fn try_prompt(judge: Judge<'_>) -> Result<(), Stop> {
    let problem = judge.problem();
    if problem.solutions.is_empty()
        && let Some(source) = problem.bare_prompt()
        && let Some(judged) = try_to_load(judge, &source).await?
        && judged.reason == ScoreReason::RuntimeError
    {
        let detail = format!("{}; add what it assumes to the prompt", judged.detail());
        return Err(unpassable(&judged, "its prompt fails by itself", &detail));
    }
    Ok(())
}

/// Runs a source with an assertion that always holds. Returns `None` if the language has none.
async fn try_to_load(judge: Judge<'_>, source: &str) -> Result<Option<Judged>, Stop> {
    match &Syntax::of(&judge.problem().language).true_assertion {
        Some(assertion) => judge.with_assertion(source, assertion).await.map(Some),
        None => Ok(None),
    }
}
