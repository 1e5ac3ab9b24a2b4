//! The runtimes that open-r1 adds to Piston, for problems of Codeforces and the IOI.
//!
//! A request has a solution, one test case and the problem's settings, all as files. The answer has
//! the score in stdout and the reason in stderr. Here the request becomes a job with a test case, so
//! the expected output stays outside the solution's sandbox, and further cases find the solution in
//! the cache of compiled programs.

mod codeforces;
mod ioi;

use bytes::Bytes;
use http::StatusCode;
use quorun_api::submission::LimitsRequest;
use quorun_engine::jobs::Details;
use quorun_engine::limits::LEAST;
use quorun_engine::submission::{Data, Draft, DraftChecker, DraftFile, DraftJudge, DraftTest};
use quorun_model::{Limits, Outcome, Output, Party, Score, Verdict};
use serde_json::Value;

use super::{Runtime, refuse, stage};
use crate::Refusal;
use crate::ended::Ended;

/// Kind of problem that a runtime judges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contest {
    Codeforces,
    Ioi,
}

/// Name, alias, language in Quorun and contest of each runtime.
const RUNTIMES: [(&str, &str, &str, Contest); 6] = [
    ("c++11", "cf_c++11", "cpp", Contest::Codeforces),
    ("c++14", "cf_c++14", "cpp", Contest::Codeforces),
    ("c++17", "cf_c++17", "cpp", Contest::Codeforces),
    ("c++20", "cf_c++20", "cpp", Contest::Codeforces),
    ("cf_python3", "Python 3", "python", Contest::Codeforces),
    ("cms", "cms_ioi", "cpp", Contest::Ioi),
];
/// Output that is kept, in KiB. A checker sees ten times as much.
const OUTPUT_KB: u64 = 1024;
/// CPU time of a checker in milliseconds, and its memory in KiB.
const CHECKER_MS: u64 = 10_000;
const CHECKER_KB: u64 = 1 << 20;

/// Returns the runtimes that a cluster with these languages has.
pub fn runtimes(plain: &[Runtime]) -> Vec<Runtime> {
    let runtimes = RUNTIMES.into_iter();
    let runtimes = runtimes.filter_map(|(name, alias, language, contest)| {
        Some(Runtime {
            name: name.to_owned(),
            version: "1.0.0".to_owned(),
            aliases: vec![alias.to_owned()],
            contest: Some(contest),
            ..plain.iter().find(|own| own.language == language)?.clone()
        })
    });
    runtimes.collect()
}

/// Settings that a contest reads from the files of a request.
struct Problem {
    seconds: Option<f64>,
    memory_kb: Option<f64>,
    test: DraftTest,
    /// It is used only if the test case has an expected output.
    checker: Option<DraftJudge>,
}

/// Removes a file other than the solution from a draft, and returns its content.
fn take(draft: &mut Draft, name: &str) -> Option<Bytes> {
    let mut others = draft.files.iter().skip(1);
    let index = others.position(|file| file.name == name)? + 1;
    match draft.files.remove(index).data {
        Data::Spill(content) => Some(content),
        _ => None,
    }
}

/// Removes the files of the test case from a draft, and returns the case.
fn take_test(draft: &mut Draft, convert: fn(Bytes) -> Data) -> DraftTest {
    let stdin = draft.stdin.take();
    DraftTest {
        stdin: take(draft, "input.txt").map(convert).or(stdin),
        expected: take(draft, "correct_output.txt").map(convert),
        ..DraftTest::default()
    }
}

/// Returns `compare.py` as a checker, with one of its methods and the file that this needs.
fn comparison(method: &str, file: Option<DraftFile>) -> DraftJudge {
    let script = DraftFile::spill("compare.py", include_str!("compare.py"));
    DraftJudge {
        language: Some("python".to_owned()),
        files: Some([script].into_iter().chain(file).collect()),
        args: vec![method.to_owned()],
        ..DraftJudge::default()
    }
}

impl Contest {
    /// Turns the draft of a plain run into one that judges the solution.
    pub fn judge(self, runtime: &str, draft: &mut Draft, most: &Limits) -> Result<(), Refusal> {
        let problem = match self {
            Self::Codeforces => codeforces::problem(runtime, draft),
            Self::Ioi => ioi::problem(draft),
        };
        let mut problem = problem.map_err(|why| refuse(StatusCode::BAD_REQUEST, why))?;
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let whole = |number: f64| number.ceil() as u64;
        let limits = &mut draft.limits;
        // CPU time counts, so that the load of a node does not change a score.
        if let Some(ms) = problem.seconds.map(|seconds| whole(seconds * 1000.0)) {
            limits.cpu_ms = Some(ms.clamp(LEAST.cpu_ms, most.cpu_ms));
            limits.wall_ms = limits.wall_ms.max(Some(ms.min(most.wall_ms)));
        }
        if let Some(kb) = problem.memory_kb {
            limits.memory_kb = Some(whole(kb).clamp(LEAST.memory_kb, most.memory_kb));
        }
        limits.stack_kb = Some(most.stack_kb);
        limits.output_kb = Some(OUTPUT_KB.min(most.output_kb));
        match problem.checker.filter(|_| problem.test.expected.is_some()) {
            Some(mut program) => {
                program.limits = Some(LimitsRequest {
                    cpu_ms: Some(CHECKER_MS.min(most.cpu_ms)),
                    memory_kb: Some(CHECKER_KB.min(most.memory_kb)),
                    ..LimitsRequest::default()
                });
                draft.judging.checker = Some(Box::new(DraftChecker {
                    kind: "program".to_owned(),
                    program,
                    ..DraftChecker::default()
                }));
            }
            None => problem.test.expected = None,
        }
        draft.judging.tests = Some(vec![problem.test]);
        Ok(())
    }

    /// Puts the score into the answer for a plain run. Without a checker, a run that ended well keeps
    /// its output. A failure of the cluster is an error, after which the client tries again.
    pub fn score(
        self,
        answer: &mut Value,
        details: &Details,
        has_checker: bool,
    ) -> Result<(), Refusal> {
        let Some(ended) = Ended::of(details) else {
            return Ok(());
        };
        let test = details.output.tests.first();
        let remark = test.and_then(|test| test.checker.as_deref());
        let why = ended.outcome.message.as_deref().unwrap_or_default();
        let party = ended.outcome.cause().map(|cause| cause.party);
        // The client reads the exit code of the compiler in every language.
        if answer.get("compile").is_none() {
            answer["compile"] = match ended.verdict {
                Verdict::CompileError => answer["run"].clone(),
                _ => empty_stage(0),
            };
        }
        let (score, code, reason) = match ended.verdict {
            Verdict::CompileError => return Ok(()),
            Verdict::Accepted if !has_checker => return Ok(()),
            Verdict::Accepted => (
                Some(1.0),
                0,
                remark.unwrap_or("Output is correct").to_owned(),
            ),
            Verdict::WrongAnswer => {
                let part = test
                    .and_then(|test| test.score)
                    .map_or(0, Score::millionths);
                let reason = remark.unwrap_or("Output isn't correct");
                (Some(f64::from(part) / 1e6), 0, format!("{reason}\n{why}"))
            }
            Verdict::TimeLimit => (Some(0.0), 124, format!("Time limit exceeded: {why}")),
            Verdict::MemoryLimit => (Some(0.0), 134, format!("Memory limit exceeded: {why}")),
            Verdict::RuntimeError | Verdict::OutputLimit => {
                let signal = ended.outcome.signal.map(|signal| 128 + signal);
                let code = ended.exit_code().or(signal).unwrap_or(1).max(1);
                let reason = format!("Runtime error with exit code {code}\n{why}");
                (Some(0.0), code, reason)
            }
            Verdict::InternalError if party == Some(Party::Checker) => {
                (None, 1, format!("{why}\n{}", remark.unwrap_or_default()))
            }
            Verdict::InternalError | Verdict::Cancelled => {
                return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, why));
            }
        };
        // The runtime for the IOI ends well whenever it has a score.
        let code = if self == Self::Ioi && score.is_some() {
            0
        } else {
            code
        };
        let stdout = score.map_or_else(String::new, |score| format!("{score}\n"));
        let stderr = String::from_utf8_lossy(ended.stderr);
        let stderr = format!("{stderr}{}\n", reason.trim_end());
        let (run, end) = (&mut answer["run"], empty_stage(code));
        for name in ["code", "signal", "status"] {
            run[name] = end[name].clone();
        }
        run["output"] = format!("{stdout}{stderr}").into();
        run["stdout"] = stdout.into();
        run["stderr"] = stderr.into();
        Ok(())
    }
}

/// Returns a stage that has printed nothing and exited with this code.
fn empty_stage(code: i32) -> Value {
    let verdict = match code {
        0 => Verdict::Accepted,
        _ => Verdict::RuntimeError,
    };
    let outcome = Outcome {
        exit_code: Some(code),
        ..Outcome::without_run(verdict, "")
    };
    stage(&Ended::new(&outcome, &Output::default()))
}
