//! Rules that the results of a reference solution must meet.

use std::collections::BTreeMap;

use crate::glob::Glob;

/// Result of a test case, as the format tells them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The output is right.
    Accepted,
    /// The output is wrong.
    WrongAnswer,
    /// The program was too slow.
    TimeLimit,
    /// The program failed.
    RuntimeError,
    /// The program cannot be compiled, so no case has a result.
    CompileError,
}

use Outcome::{Accepted, CompileError, RuntimeError, TimeLimit, WrongAnswer};

/// Results that a case can have.
pub const ALL: [Outcome; 4] = [Accepted, WrongAnswer, TimeLimit, RuntimeError];

impl Outcome {
    /// Returns the abbreviation of the format.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Accepted => "AC",
            WrongAnswer => "WA",
            TimeLimit => "TLE",
            RuntimeError => "RTE",
            CompileError => "CE",
        }
    }
}

/// Rule about the results of a solution.
#[derive(Clone, Debug, PartialEq)]
pub struct Rule {
    /// Pattern of the cases and groups that the rule is about; all of them if it is empty.
    pub tests: String,
    /// Each case has one of these results.
    pub permitted: Vec<Outcome>,
    /// At least one case has one of these results.
    pub required: Vec<Outcome>,
    /// Least and greatest score.
    pub score: Option<(f64, f64)>,
    /// Text in the message of the validator about at least one case.
    pub message: Option<String>,
    /// Whether the times of its cases count for the time limit.
    pub bounds_time: bool,
}

/// Result of a solution in a test case.
#[derive(Clone, Copy, Debug)]
pub struct TestOutcome<'a> {
    /// Name of the case, such as `secret/1`.
    pub name: &'a str,
    /// Result of the case.
    pub outcome: Outcome,
    /// Message of the validator.
    pub message: &'a str,
}

impl Rule {
    pub(crate) fn new(permitted: &[Outcome], required: &[Outcome]) -> Self {
        Self {
            tests: String::new(),
            permitted: permitted.to_vec(),
            required: required.to_vec(),
            score: None,
            message: None,
            bounds_time: true,
        }
    }

    /// Returns whether the rule is about a case.
    #[must_use]
    pub fn applies(&self, test: &str) -> bool {
        self.tests.is_empty() || Glob::new(&self.tests).is_ok_and(|glob| glob.covers(test))
    }

    /// Returns whether the times of its cases are lower bounds of the time limit.
    #[must_use]
    pub fn excludes_slow(&self) -> bool {
        self.bounds_time && !self.permitted.contains(&TimeLimit)
    }

    /// Returns whether the time of its slowest case is an upper bound of the time limit.
    #[must_use]
    pub fn requires_slow(&self) -> bool {
        self.bounds_time && self.required == [TimeLimit]
    }

    /// Returns whether the rule names a compile error as a result.
    #[must_use]
    pub fn permits_compile_error(&self) -> bool {
        self.permitted.contains(&CompileError) || self.required.contains(&CompileError)
    }

    /// Returns whether the rule may be met only by cases after the first failed one.
    #[must_use]
    pub fn needs_all_cases(&self) -> bool {
        let hides = |outcome: &Outcome| *outcome != Accepted && !self.required.contains(outcome);
        !self.tests.is_empty() || self.message.is_some() || self.permitted.iter().any(hides)
    }

    /// Describes what the rule asks for.
    #[must_use]
    pub fn describe(&self) -> String {
        // A result other than AC that the rule requires says more than what it permits.
        let failures = self.required.len() < ALL.len() && !self.required.contains(&Accepted);
        let outcomes = if failures {
            &self.required
        } else {
            &self.permitted
        };
        let mut parts = Vec::new();
        if outcomes.len() < ALL.len() {
            let codes: Vec<&str> = outcomes.iter().map(|outcome| outcome.code()).collect();
            parts.push(codes.join(" or "));
        }
        if self.required == [Accepted] {
            parts.push("some AC".to_owned());
        }
        match self.score {
            Some((least, most)) if least == most => parts.push(format!("score {least}")),
            Some((least, most)) => parts.push(format!("score {least} to {most}")),
            None => {}
        }
        parts.extend(self.message.iter().map(|text| format!("\"{text}\"")));
        let mut text = parts.join(", ");
        if !self.tests.is_empty() {
            text += &format!(" in {}", self.tests);
        }
        text
    }

    /// Returns what breaks the rule. `scores` has those of the groups, and of the submission under
    /// the empty name.
    #[must_use]
    pub fn broken(
        &self,
        tests: &[TestOutcome<'_>],
        scores: &BTreeMap<String, f64>,
    ) -> Option<String> {
        let own = || tests.iter().filter(|test| self.applies(test.name));
        if let Some(test) = own().find(|test| !self.permitted.contains(&test.outcome)) {
            return Some(format!("{} in {}", test.outcome.code(), test.name));
        }
        if own().next().is_some() && !own().any(|test| self.required.contains(&test.outcome)) {
            let codes: Vec<&str> = self.required.iter().map(|outcome| outcome.code()).collect();
            return Some(format!("no case ends with {}", codes.join(" or ")));
        }
        if let Some(message) = &self.message
            && !own().any(|test| test.message.contains(message))
        {
            return Some(format!("no message has \"{message}\""));
        }
        let (least, most) = self.score?;
        let wrong = scores.iter().find(|(group, score)| {
            let named = if self.tests.is_empty() {
                group.is_empty()
            } else {
                Glob::new(&self.tests).is_ok_and(|glob| glob.matches(group))
            };
            named && !(least - 1e-6..=most + 1e-6).contains(*score)
        });
        wrong.map(|(_, score)| format!("score {score}"))
    }
}
