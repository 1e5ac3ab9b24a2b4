//! Results: the best grade of each submitter for each problem.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorun_model::job::{JobId, Judgement};

use super::grades::{CurrentProblems, without_owner};
use super::{JobFilter, View, decode, malformed};
use crate::grades::{Grade, rank};
use crate::keys::grades as keys;
use crate::store::{Store, StoreError};

/// An owner and one of its end users, whose name is empty for the owner itself.
pub type Submitter = (String, String);

/// The last submission with the highest score, of those of one submitter to one problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Best {
    /// Its ID.
    pub id: JobId,
    /// Its time, in Unix milliseconds.
    pub submitted_ms: u64,
    /// The result that counts.
    pub result: Option<Judgement>,
    /// True if what judges the problem has changed since.
    pub is_outdated: bool,
    /// Number of all these submissions.
    pub submissions: u32,
}

/// Page of the results.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResultPage {
    /// Whole rows, each by problem.
    pub rows: BTreeMap<Submitter, BTreeMap<String, Best>>,
    /// The row after which the next page continues. With `None`, no further rows follow.
    pub next: Option<Submitter>,
}

impl<S: Store> View<S> {
    /// Returns up to `limit` rows of the results of the filter's owner, starting after `behind`.
    /// Begins no further row once it has examined `scan` records.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn results(
        &self,
        filter: &JobFilter,
        behind: Option<&Submitter>,
        limit: usize,
        scan: usize,
    ) -> Result<ResultPage, StoreError> {
        let viewer = filter.owner.as_deref().unwrap_or_default();
        let names = BTreeSet::from_iter(filter.problems.iter().map(|name| without_owner(name)));
        let only = names.first().copied().filter(|_| names.len() == 1);
        let (mut from, to) = match &filter.end_user {
            Some(end_user) => keys::results(viewer, only, &[viewer, end_user]),
            None => keys::results(viewer, only, &[]),
        };
        if let Some((owner, end_user)) = behind {
            from = from.max(keys::results(viewer, only, &[owner, end_user]).1);
        }

        let mut page = ResultPage::default();
        let mut current = CurrentProblems::default();
        let mut examined = 0;
        for pair in self.pairs((from, to)) {
            let (key, value) = pair?;
            let cell: Bytes = decode(&key, &value)?;
            let [owner, end_user, problem] =
                keys::parts_of_cell(&cell).ok_or_else(|| malformed(&cell))?;
            let submitter = (owner.to_owned(), end_user.to_owned());
            if page.next.as_ref() != Some(&submitter) {
                if page.rows.len() >= limit || examined >= scan {
                    return Ok(page);
                }
                page.next = Some(submitter.clone());
            }
            examined += 1;
            if !names.is_empty() && !names.contains(problem) {
                continue;
            }

            let mut best: Option<Grade> = None;
            let mut submissions = 0_u32;
            for pair in self.pairs(keys::starting_with(cell.to_vec())) {
                let (key, value) = pair?;
                let grade: Grade = decode(&key, &value)?;
                examined += 1;
                if !filter.matches_grade(&grade) {
                    continue;
                }
                submissions = submissions.saturating_add(grade.dropped).saturating_add(1);
                if best
                    .as_ref()
                    .is_none_or(|best| rank(grade.result) >= rank(best.result))
                {
                    best = Some(grade);
                }
            }

            if let Some(grade) = best
                && self.is_current(&grade)?
            {
                let best = Best {
                    id: grade.id,
                    submitted_ms: grade.submitted_ms,
                    result: grade.result,
                    is_outdated: self.is_outdated(&grade, &mut current)?,
                    submissions,
                };
                page.rows
                    .entry(submitter)
                    .or_default()
                    .insert(grade.problem_for(viewer), best);
            }
        }
        page.next = None;
        Ok(page)
    }
}
