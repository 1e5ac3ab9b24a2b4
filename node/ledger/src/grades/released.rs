//! Grades as version 0.3.0 stores them: the results of expired submissions to shared problems, and
//! of those of end users. They are written until the [migration](super::Migration) has copied them.

use quorun_model::file::FileHash;
use quorun_model::job::{JobId, Judgement, Score, Verdict};
use serde::{Deserialize, Serialize};

/// Maximum number of grades of one owner for one problem.
pub const MAX_GRADES: usize = 100;
/// Maximum number of pairs of an end user and a problem that have grades, for each submitting owner.
pub const MAX_END_USER_RECORDS: u64 = 1_000_000;

/// The result of a submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedGrade {
    /// Its job.
    pub job: JobId,
    /// Time of the submission, in Unix milliseconds.
    pub submitted_ms: u64,
    /// The result that counts, if the job has finished.
    pub result: Option<Judgement>,
    /// Manifest of the problem's version that has given the result, if it is known.
    pub manifest: Option<FileHash>,
}

impl ReleasedGrade {
    /// Returns a key by which a better result is greater.
    fn rank(&self) -> Option<(Option<Score>, bool)> {
        let result = self.result?;
        Some((
            result.judged.map(|judged| judged.score),
            result.verdict == Verdict::Accepted,
        ))
    }
}

/// The expired submissions of one owner to one problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedGrades {
    /// Name of the problem, without its owner.
    pub problem: String,
    /// The owner who has submitted.
    pub owner: String,
    /// The end user of that owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_user: Option<String>,
    /// Their grades, the oldest first.
    pub grades: Vec<ReleasedGrade>,
    /// Number of further submissions, for which there was no room.
    pub dropped: u32,
}

impl ReleasedGrades {
    /// Adds a grade. Room is made by the oldest one that is no better than one before it, because
    /// that is the best one for no deadline.
    pub(crate) fn add(&mut self, grade: ReleasedGrade) {
        let at = self
            .grades
            .partition_point(|other| other.submitted_ms <= grade.submitted_ms);
        self.grades.insert(at, grade);
        if self.grades.len() > MAX_GRADES {
            let mut pairs = self.grades.windows(2);
            let needless = pairs.position(|pair| pair[1].rank() <= pair[0].rank());
            self.grades.remove(needless.map_or(0, |at| at + 1));
            self.dropped = self.dropped.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_success_outlasts_any_number_of_attempts() {
        let mut own = ReleasedGrades::default();
        for n in 0..300_u16 {
            let verdict = if n == 7 {
                Verdict::Accepted
            } else {
                Verdict::WrongAnswer
            };
            own.add(ReleasedGrade {
                job: JobId::from_slice(&[1; 16]).unwrap(),
                submitted_ms: n.into(),
                result: Some(Judgement {
                    verdict,
                    judged: None,
                }),
                manifest: None,
            });
        }
        assert_eq!((own.grades.len(), own.dropped), (MAX_GRADES, 200));
        assert_eq!(
            own.grades
                .iter()
                .max_by_key(|grade| grade.rank())
                .unwrap()
                .submitted_ms,
            7
        );
    }
}
