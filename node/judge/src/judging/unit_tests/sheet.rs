//! The tests that count for a job, after their comparison with a yardstick or a declared total.

use quorun_languages::frameworks::pairing::{Found, Wanted, pair, unpaired};
use quorun_model::job::{
    ExpectedTest, Judged, Outcome, Party, Points, Reason, Score, TestCase, TestResult, TestRun,
    Verdict, Yardstick,
};

/// Maximum length of the message of a test, in bytes.
pub(super) const MAX_MESSAGE: usize = 1000;

/// A test or a listed subtest with its result.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) message: String,
    pub(super) outcome: Outcome,
    /// Share of its points that it has earned, if the report says so.
    pub(super) score: Option<Score>,
    pub(super) points: f64,
    pub(super) is_skipped: bool,
    pub(super) is_hidden: bool,
    /// True if its author has given it the weight 0, so that its failure is not that of the job.
    pub(super) is_optional: bool,
    pub(super) only_in: Option<TestRun>,
    /// Whether all its runs have been apart from the program, if it has had any.
    pub(super) isolated: Option<bool>,
}

impl Entry {
    pub(super) fn has_failed(&self) -> bool {
        !self.is_skipped && self.outcome.verdict != Verdict::Accepted
    }

    pub(super) fn fails_job(&self) -> bool {
        self.has_failed() && !self.is_optional
    }

    pub(super) fn earned(&self) -> f64 {
        match self.score {
            Some(score) => self.points * share(score),
            None if self.outcome.verdict == Verdict::Accepted => self.points,
            None => 0.0,
        }
    }

    /// Takes all points from the test.
    pub(super) fn fail(&mut self, reason: &str) {
        self.is_skipped = false;
        self.score = None;
        self.outcome = Outcome::failed(Party::Program.failed(Reason::WrongAnswer), reason);
    }

    /// Returns its name as the submitter may see it.
    pub(super) fn public_name(&self) -> &str {
        if self.is_hidden {
            "a hidden one"
        } else {
            &self.name
        }
    }

    /// Gives the test what the yardstick says about it.
    fn conform(&mut self, expected: &ExpectedTest) {
        let needs_hidden_run = expected.only_in != Some(TestRun::Visible);
        if expected.skipped {
            self.is_skipped = true;
            self.outcome = TestResult::skipped(&TestCase::default()).outcome;
        } else if self.is_skipped {
            self.fail("the submission has made it skip");
        } else if needs_hidden_run && self.only_in == Some(TestRun::Visible) && self.earned() > 0.0
        {
            self.fail("it has not run with the hidden files");
        }
        self.points = expected.points.get();
        self.is_hidden |= expected.hidden;
        self.is_optional &= self.points == 0.0;
    }

    fn to_result(&self, has_points: bool) -> TestResult {
        let case = TestCase {
            name: Some(self.name.clone()),
            hidden: self.is_hidden,
            ..TestCase::default()
        };
        let mut result = TestResult::new(&case, self.outcome.clone());
        result.skipped = self.is_skipped;
        result.score = self.score;
        result.isolated = self.isolated;
        if has_points && !self.is_skipped {
            result.points = Points::new(self.earned());
        }

        // Only the owner of the tests sees the message of a hidden one.
        let secret = result
            .name
            .take_if(|name| self.is_hidden || name.is_empty());
        let texts = secret.into_iter().chain([cut(&self.message, MAX_MESSAGE)]);
        result.checker = texts
            .filter(|text| !text.is_empty())
            .reduce(|name, message| format!("{name}: {message}"));
        result
    }
}

/// The tests of a job.
#[derive(Default)]
pub(super) struct Sheet {
    /// Those that count.
    pub(super) entries: Vec<Entry>,
    /// Indices of the entries that no run has reported.
    pub(super) missing: Vec<usize>,
    /// Reported tests that the yardstick lacks.
    pub(super) unknown: Vec<Entry>,
}

impl Sheet {
    /// Returns exactly the tests of the yardstick. A missing one gets the outcome `absent`, and the
    /// public `cause` unless a reported failure explains it.
    pub(super) fn measured(
        reported: &[Entry],
        yardstick: &Yardstick,
        absent: &Outcome,
        cause: &str,
    ) -> Self {
        let wanted = Vec::from_iter(yardstick.tests.iter().map(|test| Wanted {
            name: &test.name,
            prefix: test.prefix.as_deref(),
        }));
        let found = Vec::from_iter(reported.iter().map(|entry| Found {
            name: &entry.name,
            has_failed: entry.has_failed(),
        }));
        let pairs = pair(&wanted, &found);
        let unknown = unpaired(&pairs, reported.len()).into_iter();
        let mut sheet = Self {
            unknown: unknown.map(|index| reported[index].clone()).collect(),
            ..Self::default()
        };

        for (expected, index) in yardstick.tests.iter().zip(pairs) {
            let mut entry = match index {
                Some(index) => reported[index].clone(),
                None => sheet.stand_in(expected, absent, cause),
            };
            if index.is_none() && !expected.skipped {
                sheet.missing.push(sheet.entries.len());
            }
            entry.conform(expected);
            sheet.entries.push(entry);
        }
        sheet
    }

    /// Returns the failure of a test that no run has reported. Tools report a file that they cannot
    /// load, or a test that has not reached its subtests, as one failure with another name.
    fn stand_in(&self, expected: &ExpectedTest, absent: &Outcome, cause: &str) -> Entry {
        let failures = || {
            let failed = self.unknown.iter().filter(|entry| entry.has_failed());
            failed.filter(|entry| expected.hidden || !entry.is_hidden)
        };
        let parent = failures().find(|entry| {
            let rest = expected.name.strip_prefix(&entry.name);
            rest.is_some_and(|rest| rest.starts_with('/'))
        });
        let message = match (parent, failures().find(|entry| !entry.message.is_empty())) {
            (Some(parent), _) => parent.message.clone(),
            (None, Some(other)) => format!("it has not run; {}: {}", other.name, other.message),
            (None, None) if cause.is_empty() => String::new(),
            (None, None) => format!("it has not run{cause}"),
        };
        let mut outcome = parent.map_or(absent, |parent| &parent.outcome).clone();
        outcome
            .message
            .take_if(|own| !expected.hidden && message.starts_with(&*own));
        Entry {
            name: expected.name.clone(),
            message,
            outcome,
            score: None,
            points: 0.0,
            is_skipped: false,
            is_hidden: expected.hidden,
            is_optional: true,
            only_in: expected.only_in,
            isolated: None,
        }
    }

    /// Keeps one of the unknown hidden tests, a failed one if there is any, because the program can
    /// choose their number.
    pub(super) fn merge_unknown_hidden(&mut self) {
        let hidden = self.unknown.extract_if(.., |entry| entry.is_hidden);
        let kept = hidden.max_by_key(|entry| (entry.fails_job(), !entry.name.is_empty()));
        self.unknown.extend(kept);
    }

    /// Returns the public names of the unknown tests. A planned one that was not reached has none.
    pub(super) fn unknown_names(&self) -> Vec<&str> {
        let named = self.unknown.iter().filter(|entry| !entry.name.is_empty());
        named.map(Entry::public_name).collect()
    }

    pub(super) fn total(&self) -> f64 {
        self.entries.iter().map(|entry| entry.points).sum()
    }

    pub(super) fn earned(&self) -> f64 {
        self.entries.iter().map(Entry::earned).sum()
    }

    /// Returns the results of the tests, and their summary with `earned` of `total` points.
    pub(super) fn results(&self, earned: f64, total: f64) -> (Vec<TestResult>, Judged) {
        let points = |number: f64| Points::new(number.max(0.0)).unwrap_or(Points::MAX);
        let counted = || self.entries.iter().filter(|entry| !entry.is_skipped);
        let has_points = counted().any(|entry| points(entry.points) != points(1.0));

        let judged = Judged {
            passed: count(counted().filter(|entry| !entry.has_failed()).count()),
            total: count(self.entries.len()),
            score: points(earned.min(total)).score(points(total)),
            earned: None,
        };
        let results = self.entries.iter().map(|entry| entry.to_result(has_points));
        (results.collect(), judged)
    }

    /// Returns the tests as a yardstick for other submissions.
    pub(super) fn to_yardstick(&self, private_files: Vec<String>) -> Yardstick {
        let tests = self.entries.iter().map(|entry| ExpectedTest {
            name: entry.name.clone(),
            prefix: None,
            points: Points::new(entry.points).unwrap_or_default(),
            skipped: entry.is_skipped,
            hidden: entry.is_hidden,
            only_in: entry.only_in,
            is_shared: false,
        });
        Yardstick {
            tests: tests.collect(),
            private_files,
            solution_files: Vec::new(),
        }
    }
}

pub(super) fn share(score: Score) -> f64 {
    f64::from(score.millionths()) / 1e6
}

pub(super) fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

pub(super) fn cut(text: &str, most: usize) -> String {
    let end = text.floor_char_boundary(most);
    let mark = if end < text.len() { "…" } else { "" };
    format!("{}{mark}", &text[..end])
}
