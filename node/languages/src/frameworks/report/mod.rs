//! Reports of unit tests: TAP, JUnit's XML, and Gradescope's JSON.

mod gradescope;
mod tap;
mod xml;

use std::collections::BTreeMap;

use quorun_text::report::is_named;

/// Maximum number of tests in a report.
pub const MAX_TESTS: usize = 2000;
const SKIPPED: &str = "skipped";

/// A test of a report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReportedTest {
    /// Its name, which no other test of the report has. A repeated name gets ` (2)` and so on, and
    /// a test without one has its number. It is empty only if the report does not show which test
    /// this is: a planned one that was not reached, or a total without tests.
    pub name: String,
    /// How it has ended.
    pub end: End,
    /// Reason of a failure.
    pub message: String,
    /// Weight that its own file gives it. A failed entry without points has 0.
    pub weight: Option<f64>,
    /// Share of its weight that it has earned, if the test says so itself.
    pub score: Option<f64>,
    /// True if its own file hides it.
    pub is_hidden: bool,
    /// All of its subtests, or none if it has failed by itself: their number is then unknown.
    pub subtests: Vec<Self>,
}

impl ReportedTest {
    /// Returns the weight of a test or a subtest with this full name. Keys that name its parent do
    /// not count.
    #[must_use]
    pub fn weight_by(&self, weights: &BTreeMap<String, u32>, name: &str, parent: &str) -> f64 {
        if self.end == End::LeftOut {
            return 0.0;
        }
        let fitting = weights
            .iter()
            .filter(|(key, _)| is_named(name, key) && !is_named(parent, key));
        // The last part of a name is the most specific.
        let given =
            fitting.max_by_key(|(key, _)| (name.rfind(*key).map(|at| at + key.len()), key.len()));
        let weight = given.map(|(_, weight)| f64::from(*weight));
        weight.or(self.weight).unwrap_or(1.0)
    }

    /// Keeps the subtests only if they explain the result. A skipped one fails its test.
    fn reconcile(&mut self) {
        let has_failure = self.subtests.iter().any(|subtest| subtest.end.is_failure());
        match self.end {
            End::Passed | End::Failed if has_failure => self.end = End::Failed,
            End::Passed => {}
            _ => self.subtests.clear(),
        }
    }
}

/// End of a test.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum End {
    /// It has passed.
    Passed,
    /// It has failed or was skipped. A submission can make a test skip itself, so that earns nothing either.
    Failed,
    /// It has used its time.
    TimedOut,
    /// It has ended the process.
    Crashed,
    /// Its own file skips it, or expects its failure. It does not count.
    LeftOut,
    /// The run has ended first.
    #[default]
    NotReached,
}

impl End {
    /// Returns whether the test has run and failed.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut | Self::Crashed)
    }
}

/// The tests of a run.
#[derive(Debug, Default, PartialEq)]
pub struct Report {
    /// The tests, in the order of their ends. There is one more than [`MAX_TESTS`] at most.
    pub tests: Vec<ReportedTest>,
    /// True if the report shows that there are no other tests.
    pub is_whole: bool,
    /// True if it has more than [`MAX_TESTS`] tests and subtests. The subtests are then left out.
    pub is_too_long: bool,
    /// True if it has come to its end without any test.
    pub is_empty: bool,
    /// True if it gives points, but not how many there are.
    pub lacks_maximum: bool,
    /// Share of all points, if the report states another one than that of its tests.
    pub score: Option<f64>,
    /// Place and reason, if the text breaks the rules of its format. The report is then not whole.
    /// It quotes nothing of the text.
    pub error: Option<String>,
    /// Text for the student that belongs to no test.
    pub remarks: String,
    /// True if what the run has printed is only for the owner of the tests.
    pub hides_output: bool,
}

/// Reader of a format. It adds the tests, and returns `None` unless the text shows that these are all.
type Format = fn(&mut Report, &str) -> Option<()>;

impl Report {
    /// Reads as much of a report as is there.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let text = text.trim_start_matches('\u{feff}');

        // Other output can come first, so the first line of any format decides.
        let mut rest = text;
        for line in text.split_inclusive('\n') {
            if tap::begins(line) {
                break;
            }
            if xml::begins(line) {
                return Self::read(xml::read, rest);
            }
            if gradescope::begins(rest) {
                return Self::read(gradescope::read, rest);
            }
            rest = &rest[line.len()..];
        }
        Self::read(tap::read, rest)
    }

    /// Returns whether a test has passed, or has earned a part of its points.
    #[must_use]
    pub fn has_success(&self) -> bool {
        self.tests
            .iter()
            .any(|test| test.end == End::Passed || test.score > Some(0.0))
    }

    fn read(format: Format, text: &str) -> Self {
        let mut report = Self::default();
        let has_ended = format(&mut report, text).is_some();

        let tests = &mut report.tests;
        tests.iter_mut().for_each(ReportedTest::reconcile);
        let count: usize = tests.iter().map(|test| test.subtests.len().max(1)).sum();
        report.is_too_long = count > MAX_TESTS;
        if report.is_too_long {
            for test in &mut *tests {
                test.subtests.clear();
            }
        }

        report.is_empty = has_ended && tests.is_empty();
        report.is_whole = has_ended && !tests.is_empty() && !report.is_too_long;
        report
    }

    /// Adds a test. Returns nothing if there are too many.
    fn add(&mut self, name: String, end: End, message: &str) -> Option<()> {
        self.tests.push(ReportedTest {
            name,
            end,
            message: message.to_owned(),
            ..ReportedTest::default()
        });
        (self.tests.len() <= MAX_TESTS).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        let report = Report::parse(text);
        let tests = report
            .tests
            .iter()
            .map(|test| format!("{} {:?} {}; ", test.name, test.end, test.message.trim()));
        format!("{}{}", String::from_iter(tests), report.is_whole)
    }

    #[test]
    fn tap_is_whole_only_with_its_plan() {
        for (text, expected) in [
            (
                "ok 1 - a \\# skip\r\nnot ok 2 b\n  ---\n  got: 1\n  ...\nokay\n1..2",
                "a # skip Passed ; b Failed got: 1; true",
            ),
            (
                "1..2\n    ok 1 - inner\nok 1 # Skipped\n",
                " Failed skipped;  NotReached ; true",
            ),
            (
                "# test: a\n# test: b\nok - b",
                "b Passed ; a NotReached ; true",
            ),
            ("ok - a", "a Passed ; false"),
            ("1..1\nok - a\nok - b", "a Passed ; b Passed ; false"),
            ("1..0", "false"),
            ("1..2\nok 1\nok 1", " Passed ;  NotReached ; true"),
            ("ok 1\n1..1\n1..1\nok 1", " Passed ;  Passed ; true"),
            (
                "1..2\nnot ok 1 # TODO x\nnot ok 2\n# timeout",
                " LeftOut ;  TimedOut ; true",
            ),
        ] {
            assert_eq!(read(text), expected);
        }
        assert!(!Report::parse("1..99999999999").is_whole);
    }

    #[test]
    fn subtests_must_explain_their_test() {
        let parts = |text: &str| {
            let test = Report::parse(text).tests.remove(0);
            let ends = Vec::from_iter(test.subtests.iter().map(|own| own.end));
            (test.end, ends)
        };
        let mixed = (End::Failed, vec![End::Passed, End::Failed]);
        let first = "# subtest: ok - x\n";
        assert_eq!(
            parts(&format!("not ok\n{first}# subtest: not ok - y")),
            mixed
        );
        assert_eq!(
            parts(&format!("ok\n{first}# subtest: ok - y # SKIP")),
            mixed
        );
        assert_eq!(parts(&format!("not ok\n{first}")), (End::Failed, vec![]));
        let report = Report::parse(&format!("1..1\nok\n{}", first.repeat(MAX_TESTS + 1)));
        assert!(report.is_too_long && !report.is_whole);
    }

    #[test]
    fn xml_is_whole_only_with_its_end() {
        let text = r#"<?xml version="1.0"?><testsuite name="s"><testcase name="a"><system-out>x</system-out></testcase>
            <testcase classname="C" name="b"><error>1 &lt; <![CDATA[2]]></error></testcase><testcase name="c"><skipped/></testcase></testsuite>"#;
        assert_eq!(
            read(text),
            "s.a Passed ; C.b Failed 1 < 2; s.c Failed skipped; true"
        );
        assert_eq!(
            read("<testcase name='a' status='notrun'/>"),
            "a LeftOut ; true"
        );
        assert!((0..text.len()).all(|end| !Report::parse(&text[..end]).is_whole));
    }

    #[test]
    fn other_output_can_precede_a_report() {
        for report in [
            "1..1\nok - a",
            "<testsuite><testcase name='a'/></testsuite>",
            r#"{"tests": [{"name": "a", "status": "passed"}]}"#,
        ] {
            assert_eq!(
                read(&format!("<Node 1>\n{{\"a\": 1}}\n{report}\ndone")),
                "a Passed ; true"
            );
        }
        assert!(Report::parse("1..0").is_empty && !Report::parse("hello").is_empty);
    }

    #[test]
    fn gradescope_gives_the_points() {
        let tests = r#""tests": [{"name": "note"}, {"name": "a", "score": 3, "max_score": 3},
            {"name": "b", "score": "0.5", "max_score": 1, "output": "half", "visibility": "hidden"}]"#;
        let text = format!("{{{tests}}}");
        assert_eq!(read(&text), "a Passed ; b Failed half; true");
        assert!((0..text.len()).all(|end| !Report::parse(&text[..end]).is_whole));

        let report = Report::parse(&text);
        let half = &report.tests[1];
        assert_eq!(
            (half.weight, half.score, half.is_hidden),
            (Some(1.0), Some(0.5), true)
        );
        assert_eq!(report.score, None);
        assert_eq!(
            Report::parse(&format!("{{\"score\": 1, {tests}}}")).score,
            Some(0.25)
        );
    }

    #[test]
    fn gradescope_needs_a_maximum_unless_nothing_is_earned() {
        assert_eq!(
            read(r#"{"score": 0, "output": "no file"}"#),
            " Failed no file; true"
        );
        let report = Report::parse(r#"{"score": 7}"#);
        assert!(report.lacks_maximum && !report.is_whole);
    }
}
