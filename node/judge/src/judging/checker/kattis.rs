//! Protocol of Kattis and `DOMjudge`: a program that judges is called with the names of the input, the
//! answer and a directory, exits with 42 or 43, and may leave further information in that directory.

use bytes::Bytes;
use quorun_model::job::{JobResult, OutputFile, Party, Points, Reason, Score};
use quorun_model::{Content, SourceFile};
use quorun_warden::protocol::Collect;

use super::CHECKER_FEEDBACK;
use super::check_result::{CheckResult, exit_code, printed_message, truncated};
use crate::running::request::compared_bytes;
use crate::running::task::Task;

/// Content of the feedback directory. It is kept between the passes of a test case.
#[derive(Debug, Default)]
pub(super) struct Feedback(Vec<SourceFile>);

impl Feedback {
    /// Returns the files to read after a run. Validators keep their state in hidden ones too, which
    /// need a pattern of their own.
    pub(super) fn collect(checker: &Task) -> Collect {
        Collect {
            names: [checker.outputs(), &[path("**/.*")]].concat(),
            bytes: compared_bytes(&checker.spec.limits, 0),
            ..Collect::default()
        }
    }

    /// Returns the files to write before the next run.
    pub(super) fn files(&self) -> Vec<SourceFile> {
        if self.0.is_empty() {
            // The directory must exist, and a file is the way to create one.
            return vec![SourceFile {
                name: path("judgemessage.txt"),
                content: Content::default(),
                executable: false,
            }];
        }
        self.0.clone()
    }

    /// Adds the files that a run has written. Returns an error if one of them is incomplete.
    fn update(&mut self, files: Vec<OutputFile>) -> Result<(), String> {
        for file in files.into_iter().filter(|file| file.missing.is_none()) {
            if file.truncated {
                return Err(format!("{} is too large ({} bytes)", file.name, file.size));
            }
            self.0.retain(|known| known.name != file.name);
            self.0.push(SourceFile {
                name: file.name,
                content: file.content.into(),
                executable: false,
            });
        }
        Ok(())
    }

    /// Removes a file and returns its content.
    fn take(&mut self, name: &str) -> Option<Bytes> {
        let name = path(name);
        let at = self.0.iter().position(|file| file.name == name)?;
        Some(Bytes::copy_from_slice(
            self.0.swap_remove(at).content.inline()?,
        ))
    }

    fn text(&self, name: &str) -> Option<String> {
        let name = path(name);
        let file = self.0.iter().find(|file| file.name == name)?;
        let text = String::from_utf8_lossy(file.content.inline()?.trim_ascii());
        (!text.is_empty()).then(|| truncated(&text))
    }
}

fn path(name: &str) -> String {
    format!("{CHECKER_FEEDBACK}/{name}")
}

/// Derives the result of a case, or of one of its passes, from the run of a checker or interactor.
/// `party` says which of them it is.
pub(super) fn interpret(party: Party, result: JobResult, feedback: &mut Feedback) -> CheckResult {
    let JobResult { outcome, output } = result;
    let left = feedback.update(output.files);
    // An interactor's stdout was for the program.
    let stdout = if party == Party::Checker {
        &output.stdout[..]
    } else {
        b""
    };
    let checker_message = feedback.text("judgemessage.txt");
    let checker_message =
        checker_message.or_else(|| printed_message(stdout, &output.stderr, false));
    let checker_message = checker_message.map(|text| truncated(&text));
    let code = match exit_code(
        party,
        &outcome,
        output.compile.as_ref(),
        checker_message.as_deref(),
    ) {
        Ok(code) => code,
        Err(result) => return *result,
    };
    let failed = |reason, why: String| {
        let message = format!("the {} {why}", party.as_str());
        CheckResult::fault(party.failed(reason), message, checker_message.clone())
    };
    let fault = |why| failed(Reason::InvalidResult, why);
    if let Err(why) = left {
        return fault(format!("left a file that cannot be read: {why}"));
    }
    let next_pass = feedback.take("nextpass.in");
    let is_right = match code {
        42 => true,
        43 if next_pass.is_some() => {
            return fault("asked for another pass, but exited with 43".to_owned());
        }
        43 => false,
        _ => {
            return failed(
                Reason::ExitCode,
                format!("ended with exit code {code}, which is neither 42 nor 43"),
            );
        }
    };
    let (mut points, mut score) = (None, None);
    if is_right {
        if let Some(text) = feedback.text("score.txt") {
            points = text.parse().ok().and_then(Points::new);
            if points.is_none() {
                return fault(format!(
                    "gave the score {text}; it should be a number from 0 on"
                ));
            }
        } else if let Some(text) = feedback.text("score_multiplier.txt") {
            score = text.parse().ok().and_then(Score::new);
            if score.is_none() {
                return fault(format!("gave the score {text}; it should be from 0 to 1"));
            }
        }
    }
    CheckResult {
        score,
        points,
        checker_message,
        team_message: feedback.text("teammessage.txt"),
        next_pass,
        ..CheckResult::judged(is_right)
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::job::{Outcome, Output, Verdict};

    use super::*;

    fn of(code: i32, files: &[(&str, &str)], feedback: &mut Feedback) -> CheckResult {
        let file = |(name, content): &(&str, &str)| OutputFile {
            name: path(name),
            size: content.len() as u64,
            content: Bytes::copy_from_slice(content.as_bytes()),
            ..OutputFile::default()
        };
        let result = JobResult {
            outcome: Outcome {
                exit_code: Some(code),
                message: None,
                ..Outcome::without_run(Verdict::RuntimeError, "")
            },
            output: Output {
                stderr: Bytes::from_static(b"debug"),
                files: files.iter().map(file).collect(),
                ..Output::default()
            },
        };
        let checked = interpret(Party::Checker, result, feedback);
        checked.assert_cause_fits();
        checked
    }

    #[test]
    fn only_42_and_43_are_verdicts() {
        use Verdict::{Accepted, InternalError, WrongAnswer};
        let none = &mut Feedback::default();
        for (code, verdict) in [
            (42, Accepted),
            (43, WrongAnswer),
            (0, InternalError),
            (1, InternalError),
        ] {
            let checked = of(code, &[], none);
            assert_eq!(checked.verdict, verdict, "{code}");
            assert_eq!(checked.checker_message.as_deref(), Some("debug"));
        }
    }

    #[test]
    fn feedback_has_messages_and_points() {
        let files = [
            ("judgemessage.txt", "for judges\n"),
            ("teammessage.txt", "for teams"),
            ("score.txt", " 12.5\n"),
        ];
        let checked = of(42, &files, &mut Feedback::default());
        assert_eq!(checked.checker_message.as_deref(), Some("for judges"));
        assert_eq!(checked.team_message.as_deref(), Some("for teams"));
        assert_eq!(checked.points, Points::new(12.5));
        let checked = of(43, &files, &mut Feedback::default());
        assert_eq!(
            (checked.verdict, checked.points),
            (Verdict::WrongAnswer, None)
        );
        let part = of(
            42,
            &[("score_multiplier.txt", "0.25")],
            &mut Feedback::default(),
        );
        assert_eq!(part.score, Some(Score::from_millionths(250_000)));
        for wrong in [
            ("score.txt", "-1"),
            ("score.txt", "many"),
            ("score_multiplier.txt", "2"),
        ] {
            let checked = of(42, &[wrong], &mut Feedback::default());
            assert_eq!(checked.verdict, Verdict::InternalError, "{wrong:?}");
        }
    }

    #[test]
    fn feedback_is_kept_between_passes() {
        let mut feedback = Feedback::default();
        assert_eq!(feedback.files().len(), 1);
        let checked = of(42, &[("nextpass.in", "2\n"), ("state", "a")], &mut feedback);
        assert_eq!(checked.next_pass.as_deref(), Some(&b"2\n"[..]));
        let names: Vec<String> = feedback.files().into_iter().map(|file| file.name).collect();
        assert_eq!(names, ["feedback/state"]);
        assert_eq!(of(42, &[], &mut feedback).next_pass, None);
        let checked = of(43, &[("nextpass.in", "3")], &mut feedback);
        assert_eq!(checked.verdict, Verdict::InternalError);
    }
}
