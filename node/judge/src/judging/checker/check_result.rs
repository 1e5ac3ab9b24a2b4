//! Derives the result of a test case from the way in which the checker ended.

use bytes::Bytes;
use quorun_languages::runtime_errors;
use quorun_model::job::{Cause, Compile, Outcome, Party, Points, Reason, Score, Verdict};

/// Maximum length of a checker's message, in bytes.
const MAX_MESSAGE_BYTES: usize = 1 << 10;

/// Result of a checker for one test case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CheckResult {
    /// Verdict for a program that itself ran without an error.
    pub(crate) verdict: Verdict,
    /// Cause of the verdict.
    pub(crate) cause: Option<Cause>,
    /// Share of the case's weight that the program receives, if it does not follow from the
    /// verdict.
    pub(crate) score: Option<Score>,
    /// Quorun's reason for the verdict.
    pub(crate) message: Option<String>,
    /// Message of the checker.
    pub(crate) checker_message: Option<String>,
    /// Message of the checker to the author of the program.
    pub(crate) team_message: Option<String>,
    /// Points that the checker gives.
    pub(crate) points: Option<Points>,
    /// Input of another pass, if the checker asks for one. The verdict is that of the last pass.
    pub(crate) next_pass: Option<Bytes>,
    /// Value that the function has returned.
    pub(crate) returned: Option<String>,
    /// The whole value or output, if the job collects answers.
    pub(crate) answer: Option<Bytes>,
    /// See [`TestResult::own_us`](quorun_model::TestResult::own_us).
    pub(crate) own_us: Option<u64>,
}

impl CheckResult {
    /// Creates the result of a check that has accepted or rejected the output.
    pub(crate) fn judged(is_right: bool) -> Self {
        let cause = (!is_right).then_some(Cause::WRONG_ANSWER);
        Self {
            verdict: cause.map_or(Verdict::Accepted, Verdict::of),
            cause,
            score: None,
            message: None,
            checker_message: None,
            team_message: None,
            points: None,
            next_pass: None,
            returned: None,
            answer: None,
            own_us: None,
        }
    }

    /// Creates a failure with its explanation.
    pub(crate) fn failed(cause: Cause, message: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::of(cause),
            cause: Some(cause),
            message: Some(message.into()),
            ..Self::judged(false)
        }
    }

    /// Creates the result for a case that could not be judged because the checker failed.
    pub(super) fn fault(
        cause: Cause,
        message: impl Into<String>,
        checker_message: Option<String>,
    ) -> Self {
        Self {
            checker_message,
            ..Self::failed(cause, message)
        }
    }
}

/// Returns the exit code of a checker or interactor, or the result if it did not end by itself.
/// `printed` is its message.
pub(super) fn exit_code(
    party: Party,
    outcome: &Outcome,
    compile: Option<&Compile>,
    printed: Option<&str>,
) -> Result<i32, Box<CheckResult>> {
    let role = party.as_str();
    let why = || outcome.message.clone().unwrap_or_default();
    let result = match (outcome.verdict, outcome.exit_code) {
        (Verdict::Accepted | Verdict::RuntimeError, Some(code)) => return Ok(code),
        (Verdict::Cancelled, _) => CheckResult {
            verdict: Verdict::Cancelled,
            message: Some("cancelled".to_owned()),
            ..CheckResult::judged(true)
        },
        (Verdict::CompileError, _) => {
            let checker_message =
                compile.and_then(|compile| printed_message(&compile.stdout, &compile.stderr, true));
            CheckResult::fault(
                party.failed(Reason::NotCompiled),
                format!("the {role} cannot be compiled: {}", why()),
                checker_message.map(|text| truncated(&text)),
            )
        }
        _ => {
            // The checker was the program of its own run.
            let own = outcome
                .cause()
                .filter(|cause| cause.party == Party::Program);
            let cause = own.map_or(Cause::CLUSTER, |own| party.failed(own.reason));
            CheckResult::fault(
                cause,
                format!("the {role}: {}", why()),
                printed.map(truncated),
            )
        }
    };
    Err(Box::new(result))
}

/// Derives the result of a case from the way in which a checker with the protocol of testlib ended.
pub(super) fn interpret(
    entrypoint: &str,
    outcome: &Outcome,
    compile: Option<&Compile>,
    stdout: &[u8],
    stderr: &[u8],
) -> CheckResult {
    let checker_message = printed_message(stdout, stderr, false);
    let code = match exit_code(Party::Checker, outcome, compile, checker_message.as_deref()) {
        Ok(code) => code,
        Err(result) => return *result,
    };
    let bad_exit = Party::Checker.failed(Reason::ExitCode);
    if matches!(code, 1 | 2) && runtime_errors::is_uncaught(entrypoint, code, stderr) {
        let fault = format!("the checker was ended by an error of its own (exit code {code})");
        let error = String::from_utf8_lossy(stderr.trim_ascii()).into_owned();
        return CheckResult::fault(bad_exit, fault, Some(truncated(&error)));
    }
    if let Some(text) = &checker_message
        && let Some(score) = partial_score(code, text)
    {
        return CheckResult {
            score: Some(score),
            checker_message: Some(truncated(text)),
            ..CheckResult::judged(score == Score::FULL)
        };
    }
    let (score, checker_message) = match checker_message.as_deref().map(score_line) {
        Some(Ok((score, rest))) => (score, Some(rest.to_owned())),
        Some(Err(number)) => {
            let fault = format!("the checker gave the score {number}; a score is from 0 to 1");
            let cause = Party::Checker.failed(Reason::InvalidResult);
            return CheckResult::fault(cause, fault, checker_message.map(|text| truncated(&text)));
        }
        None => (None, None),
    };
    let checker_message = checker_message
        .map(|text| truncated(&text))
        .filter(|text| !text.is_empty());
    let judged = |is_right| CheckResult {
        score,
        checker_message: checker_message.clone(),
        ..CheckResult::judged(is_right)
    };
    match (code, score) {
        (0 | 42, _) => judged(true),
        // testlib also uses 4 (too much output) and 8 (too little output).
        (1 | 2 | 4 | 8 | 43, _) => judged(false),
        // Programs that use testlib exit with 7. Within testlib, 5 is the number of this result.
        (5 | 7, Some(Score::FULL)) => judged(true),
        (5 | 7, Some(_)) => judged(false),
        (code @ (5 | 7), None) => CheckResult::fault(
            bad_exit,
            format!("the checker ended with exit code {code}, but its first line is not a score"),
            checker_message,
        ),
        (code, _) => CheckResult::fault(
            bad_exit,
            format!("the checker ended with exit code {code}"),
            checker_message,
        ),
    }
}

/// Returns a program's message. That is its stdout or, if stdout is blank, its stderr, to which
/// testlib writes. For a compiler, stderr comes first.
pub(super) fn printed_message(stdout: &[u8], stderr: &[u8], compiler: bool) -> Option<String> {
    let (first, second) = if compiler {
        (stderr, stdout)
    } else {
        (stdout, stderr)
    };
    let chosen = if first.trim_ascii().is_empty() {
        second
    } else {
        first
    };
    let chosen = chosen.trim_ascii();
    // Longer than the final message, so that a character cut here is not visible in it.
    let chosen = &chosen[..chosen.len().min(4 * MAX_MESSAGE_BYTES)];
    (!chosen.is_empty()).then(|| String::from_utf8_lossy(chosen).into_owned())
}

/// Parses the score in the first line, and returns it with the remaining text. A line that only
/// resembles a score is treated as text. Returns the number as an error if it is not between 0 and
/// 1.
fn score_line(message: &str) -> Result<(Option<Score>, &str), String> {
    let line = message.lines().next().unwrap_or_default();
    let mut parts = line.split_ascii_whitespace();
    let keyword = parts.next();
    let number = parts.next();
    let (Some("score" | "points"), Some(number)) = (keyword, number) else {
        return Ok((None, message));
    };
    let Ok(value) = number.parse::<f64>() else {
        return Ok((None, message));
    };
    let score = Score::new(value).ok_or_else(|| truncated(number))?;
    let after = line.find(number).map_or(line.len(), |at| at + number.len());
    Ok((Some(score), message[after..].trim()))
}

/// Parses the score that testlib's `_pc(n)` reports, which is n hundredths. The text is `partially
/// correct (n)`, and the exit code is n, or 50 + n in programs for Testsys.
fn partial_score(code: i32, message: &str) -> Option<Score> {
    let (number, _) = message
        .strip_prefix("partially correct (")?
        .split_once(')')?;
    let number: u32 = number.parse().ok()?;
    let is_code = |base: u32| i32::try_from((base + number) % 256) == Ok(code);
    let hundredth = Score::FULL.millionths() / 100;
    (number <= 200 && (is_code(0) || is_code(50)))
        .then(|| Score::from_millionths(number.min(100) * hundredth))
}

/// Truncates a text to [`MAX_MESSAGE_BYTES`] bytes.
pub(super) fn truncated(text: &str) -> String {
    if text.len() <= MAX_MESSAGE_BYTES {
        return text.to_owned();
    }
    let mut end = MAX_MESSAGE_BYTES;
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}…", &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    impl CheckResult {
        /// Like [`assert_cause_fits`](crate::running::verdict::tests::assert_cause_fits) for an outcome.
        pub(crate) fn assert_cause_fits(&self) {
            crate::running::verdict::tests::assert_cause_fits(&Outcome {
                recorded_cause: self.cause,
                message: self.message.clone(),
                ..Outcome::without_run(self.verdict, "")
            });
        }
    }

    fn ended(code: Option<i32>) -> Outcome {
        Outcome {
            exit_code: code,
            message: None,
            ..Outcome::without_run(
                if code == Some(0) {
                    Verdict::Accepted
                } else {
                    Verdict::RuntimeError
                },
                "",
            )
        }
    }

    fn of(code: i32, stdout: &str, stderr: &str) -> CheckResult {
        let (stdout, stderr) = (stdout.as_bytes(), stderr.as_bytes());
        let checked = interpret("a", &ended(Some(code)), None, stdout, stderr);
        checked.assert_cause_fits();
        checked
    }

    fn millionths(checked: &CheckResult) -> Option<u32> {
        checked.score.map(Score::millionths)
    }

    #[test]
    fn exit_code_decides_verdict() {
        use Verdict::{Accepted, InternalError, WrongAnswer};
        for (code, verdict) in [
            (0, Accepted),
            (42, Accepted),
            (1, WrongAnswer),
            (2, WrongAnswer),
            (43, WrongAnswer),
            (4, WrongAnswer),
            (8, WrongAnswer),
            (3, InternalError),
            (5, InternalError),
            (7, InternalError),
            (139, InternalError),
        ] {
            let checked = of(code, "said\n", "");
            assert_eq!(checked.verdict, verdict, "{code}");
            assert_eq!(checked.checker_message.as_deref(), Some("said"));
            assert_eq!(checked.message.is_some(), verdict == InternalError);
        }
    }

    #[test]
    fn failed_checker_is_reported() {
        for verdict in [
            Verdict::TimeLimit,
            Verdict::MemoryLimit,
            Verdict::OutputLimit,
            Verdict::RuntimeError,
            Verdict::InternalError,
        ] {
            let outcome = Outcome::without_run(verdict, "too much");
            let checked = interpret("a", &outcome, None, b"ok", b"");
            assert_eq!(checked.verdict, Verdict::InternalError);
            assert_eq!(checked.message.as_deref(), Some("the checker: too much"));
        }
        // A checker that exceeded a limit has failed, whatever its exit code.
        let outcome = Outcome {
            exit_code: Some(0),
            ..Outcome::without_run(Verdict::MemoryLimit, "too much")
        };
        let checked = interpret("a", &outcome, None, b"", b"");
        assert_eq!(checked.verdict, Verdict::InternalError);
        let compile = Compile {
            stderr: Bytes::from_static(b"line 1: no"),
            ..Compile::default()
        };
        let outcome = Outcome::without_run(Verdict::CompileError, "the compile step ended");
        let checked = interpret("a", &outcome, Some(&compile), b"", b"");
        assert_eq!(checked.verdict, Verdict::InternalError);
        assert!(checked.message.unwrap().contains("cannot be compiled"));
        assert_eq!(checked.checker_message.as_deref(), Some("line 1: no"));
    }

    #[test]
    fn checker_is_blamed_for_its_own_failure_only() {
        let late = Party::Program.failed(Reason::CpuTime);
        let broken = Party::Compiler.failed(Reason::ExitCode);
        for (own, message, cause) in [
            (
                late,
                "more than 1 ms of CPU time",
                Party::Checker.failed(Reason::CpuTime),
            ),
            (broken, "why", Party::Checker.failed(Reason::NotCompiled)),
            (Cause::CLUSTER, "why", Cause::CLUSTER),
        ] {
            let checked = interpret("a", &Outcome::failed(own, message), None, b"", b"");
            assert_eq!(checked.cause, Some(cause));
            checked.assert_cause_fits();
        }
    }

    #[test]
    fn uncaught_checker_error_is_internal_error() {
        let error = "Traceback (most recent call last):\n  File \"a\", line 1\nValueError: x\n";
        let checked = of(1, "", error);
        assert_eq!(checked.verdict, Verdict::InternalError);
        assert!(checked.checker_message.unwrap().ends_with("ValueError: x"));
        // A checker may quote anything in its message.
        assert_eq!(of(1, error, "").verdict, Verdict::WrongAnswer);
        assert_eq!(of(0, "", error).verdict, Verdict::Accepted);
    }

    #[test]
    fn testlib_partial_score_is_parsed() {
        for (code, number, verdict, score) in [
            (50, 50, Verdict::WrongAnswer, 500_000),
            (63, 13, Verdict::WrongAnswer, 130_000),
            (0, 0, Verdict::WrongAnswer, 0),
            (1, 1, Verdict::WrongAnswer, 10_000),
            (3, 3, Verdict::WrongAnswer, 30_000),
            (100, 100, Verdict::Accepted, 1_000_000),
            (200, 200, Verdict::Accepted, 1_000_000),
        ] {
            let text = format!("partially correct ({number}) some of it\n");
            let checked = of(code, "", &text);
            assert_eq!(
                (checked.verdict, millionths(&checked)),
                (verdict, Some(score))
            );
            assert_eq!(checked.checker_message.as_deref(), Some(text.trim_end()));
        }
        // Neither the exit code nor the text is sufficient on its own.
        assert_eq!(of(50, "", "half of it").verdict, Verdict::InternalError);
        let text = "partially correct (50)";
        assert_eq!(of(60, "", text).verdict, Verdict::InternalError);
        assert_eq!(millionths(&of(1, "", text)), None);
    }

    #[test]
    fn score_is_read_from_first_line() {
        let half = of(0, "score 0.5\nnot all of it\n", "");
        assert_eq!(
            (half.verdict, millionths(&half)),
            (Verdict::Accepted, Some(500_000))
        );
        assert_eq!(half.checker_message.as_deref(), Some("not all of it"));
        // testlib writes the score to stderr, followed by its message on the same line.
        let part = of(7, "", "points 0.3333333 two of six\n");
        assert_eq!(
            (part.verdict, millionths(&part)),
            (Verdict::WrongAnswer, Some(333_333))
        );
        assert_eq!(part.checker_message.as_deref(), Some("two of six"));
        assert_eq!(millionths(&of(5, "", "points 0.25")), Some(250_000));
        let whole = of(7, "score 1", "");
        assert_eq!(
            (whole.verdict, millionths(&whole)),
            (Verdict::Accepted, Some(1_000_000))
        );
        assert_eq!(whole.checker_message, None);
        assert_eq!(millionths(&of(1, "score 0.25", "")), Some(250_000));
        assert_eq!(millionths(&of(1, "score 1e-1", "")), Some(100_000));
        for (text, score) in [
            ("score board", None),
            ("scores 0.5", None),
            ("the score 0.5", None),
            ("hello\nscore 0.5", None),
            ("score", None),
            ("", None),
        ] {
            let checked = of(0, text, "");
            assert_eq!(checked.verdict, Verdict::Accepted);
            assert_eq!(millionths(&checked), score, "{text:?}");
        }
        for text in [
            "score 1.5",
            "score -1",
            "score nan",
            "score inf",
            "points 50",
        ] {
            let checked = of(0, text, "");
            assert_eq!(checked.verdict, Verdict::InternalError, "{text:?}");
            assert!(checked.message.unwrap().contains("0 to 1"));
        }
    }

    #[test]
    fn long_message_is_cut_between_characters() {
        let checked = of(1, &"\u{e9}".repeat(100_000), "");
        let checker_message = checked.checker_message.unwrap();
        assert!(
            checker_message.len() <= MAX_MESSAGE_BYTES + 3 && checker_message.ends_with("é…"),
            "{checker_message}"
        );
    }

    #[test]
    fn binary_message_is_accepted() {
        let checked = interpret("a", &ended(Some(1)), None, &[0xff; 5000], b"");
        assert!(checked.checker_message.unwrap().len() <= MAX_MESSAGE_BYTES + 3);
    }

    proptest::proptest! {
        /// Any output and exit code of a checker yields a valid result of limited size.
        #[test]
        fn any_checker_output_yields_bounded_result(
            code in proptest::option::of(-1..300_i32),
            keyword in proptest::sample::select(vec!["score ", "points ", "score\t", ""]),
            number in "[-+0-9.einfax]{0,6}",
            rest in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..3000),
            on_stderr: bool,
        ) {
            let text = [keyword.as_bytes(), number.as_bytes(), &rest].concat();
            let (stdout, stderr): (&[u8], &[u8]) = if on_stderr { (b" ", &text) } else { (&text, b"x") };
            let checked = interpret("a", &ended(code), None, stdout, stderr);
            let fault = checked.verdict == Verdict::InternalError;
            proptest::prop_assert_eq!(checked.message.is_some(), fault);
            proptest::prop_assert!(checked.checker_message.is_none_or(|checker_message| checker_message.len() <= MAX_MESSAGE_BYTES + 3));
            proptest::prop_assert!(checked.message.is_none_or(|message| message.len() <= 2 * MAX_MESSAGE_BYTES));
            let judged = matches!(code, Some(0 | 1 | 2 | 4 | 5 | 7 | 8 | 42 | 43));
            proptest::prop_assert!(fault || judged);
        }
    }
}
