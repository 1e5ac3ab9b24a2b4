//! Queries on problems.

use std::collections::BTreeSet;

use super::{View, malformed};
use crate::keys;
use crate::problem::{EVERYBODY, Problem};
use crate::store::{Store, StoreError};

/// A problem of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedProblem {
    /// Owner of the problem; empty if it was stored without an owner.
    pub owner: String,
    /// Name of the problem.
    pub name: String,
    /// The record.
    pub problem: Problem,
}

impl ListedProblem {
    /// Returns the position after which a list continues with the next problem.
    #[must_use]
    pub fn position(&self) -> Vec<u8> {
        keys::problem(&self.owner, &self.name).split_off(1)
    }
}

/// A part of a list of problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProblemPage {
    /// The problems, sorted by owner and name.
    pub problems: Vec<ListedProblem>,
    /// Position after which the list continues. `None` at its end.
    pub next: Option<Vec<u8>>,
}

impl<S: Store> View<S> {
    /// Returns a problem of an owner. The owner is empty for problems without an owner.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn problem(&self, owner: &str, name: &str) -> Result<Option<Problem>, StoreError> {
        // The key with an empty name has the number of problems.
        if name.is_empty() {
            return Ok(None);
        }
        self.read(&keys::problem(owner, name))
    }

    /// Returns the number of problems of an owner.
    pub(crate) fn problems_of(&self, owner: &str) -> Result<u32, StoreError> {
        Ok(self.read(&keys::problem_count(owner))?.unwrap_or_default())
    }

    /// Lists the problems of an owner with those that are shared with it, or those of all owners. Starts
    /// behind the position `behind` of an earlier page.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn problems(
        &self,
        owner: Option<&str>,
        behind: Option<Vec<u8>>,
        limit: usize,
    ) -> Result<ProblemPage, StoreError> {
        let (first, to) = keys::problems(owner);
        // The position comes from a client. It must not lead out of the list.
        let from = behind.map(|position| keys::behind_problem(&position));
        let from = from.unwrap_or_default();
        let shared = owner
            .into_iter()
            .flat_map(|owner| [owner, EVERYBODY])
            .map(keys::shared_problems);
        let shared = shared.map(|(start, end)| (start.len(), ([&start[..], &from].concat(), end)));
        let mut found = BTreeSet::new();
        for (prefix, range) in shared.chain([(0, (from.clone().max(first), to))]) {
            // Each problem can come after the number of its owner's problems.
            for pair in self
                .pairs(range)
                .take(limit.saturating_add(1).saturating_mul(2))
            {
                found.insert(pair?.0[prefix..].to_vec());
            }
        }
        let mut page = ProblemPage::default();
        for key in found {
            let (owner, name) = keys::parts_of_problem(&key).ok_or_else(|| malformed(&key))?;
            let Some(problem) = self.problem(owner, name)? else {
                continue;
            };
            if page.problems.len() == limit {
                page.next = page.problems.last().map(ListedProblem::position);
                return Ok(page);
            }
            page.problems.push(ListedProblem {
                owner: owner.to_owned(),
                name: name.to_owned(),
                problem,
            });
        }
        Ok(page)
    }
}
