//! Answers of a model solution, which become the expected values of test cases.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::judging::{Calls, Checker, TestCase};
use super::spec::JobSpec;
use crate::codec;

/// What a program has returned or printed, by the indices of its test cases. A case in which it has
/// failed has no answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Answers(pub BTreeMap<usize, Bytes>);

impl Answers {
    /// Name of the output file of a job that [collects answers](JobSpec::collects_answers).
    pub const FILE: &str = "answers";

    /// Returns the content of that file.
    #[must_use]
    pub fn to_file(&self) -> Bytes {
        codec::encode(self).into()
    }

    /// Reads the content of that file.
    #[must_use]
    pub fn from_file(content: &[u8]) -> Option<Self> {
        codec::decode(content).ok()
    }
}

impl JobSpec {
    /// Returns the indices of the test cases that have no expected value.
    #[must_use]
    pub fn unanswered(&self) -> Vec<usize> {
        (0..self.tests.len())
            .filter(|index| self.tests[*index].expected.is_none())
            .collect()
    }

    /// Returns the indices of the test cases that accept any answer.
    #[must_use]
    pub fn unchecked(&self) -> Vec<usize> {
        (0..self.tests.len())
            .filter(|index| self.checker.accepts_anything(&self.tests[*index]))
            .collect()
    }

    /// Returns the job in which this program answers the [`unanswered`](Self::unanswered) cases of
    /// another. Nothing judges its answers, so each gets a process of its own.
    #[must_use]
    pub fn answering(self, other: &Self) -> Self {
        let cases = other.unanswered().into_iter().map(|index| TestCase {
            group: None,
            checker_args: None,
            ..other.tests[index].clone()
        });
        let checker = match other.checker.calls() {
            Some(calls) => Checker::Calls(Box::new(Calls {
                checker: None,
                share_process: false,
                reuse_runtime: false,
                ..calls.clone()
            })),
            None => Checker::default(),
        };
        Self {
            tests: cases.collect(),
            checker,
            groups: Vec::new(),
            grader: None,
            collects_answers: true,
            reveals_failure: false,
            ..self
        }
    }
}
