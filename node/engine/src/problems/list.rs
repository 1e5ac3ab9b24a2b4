//! Lists of problems, and their filters.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use quorun_ledger::{ListedProblem, ProblemPage};

use super::Problems;
use crate::caller::Principal;
use crate::files::Error;
use crate::ledger;

/// Number of records in each further read of a list whose first read has not filled its page.
const BATCH: usize = 500;

/// Conditions that all problems of a list meet.
#[derive(Clone, Debug)]
pub struct ProblemFilter {
    labels: BTreeSet<String>,
    /// In lower case.
    words: Vec<String>,
}

impl ProblemFilter {
    /// Selects the problems that have all `labels`, and each word of `search` in title or name.
    #[must_use]
    pub fn new(labels: BTreeSet<String>, search: &str) -> Self {
        let words = search.split_whitespace().map(str::to_lowercase).collect();
        Self { labels, words }
    }

    fn matches(&self, listed: &ListedProblem) -> bool {
        let content = &listed.problem.content;
        let title = content.title.as_deref().unwrap_or_default();
        let text = format!("{title} {}", listed.name).to_lowercase();
        self.labels.is_subset(&content.labels) && self.words.iter().all(|word| text.contains(word))
    }
}

impl Problems {
    /// Lists the problems that the caller sees, behind the position `behind` of an earlier page. The
    /// read is linearizable unless `stale` is set.
    ///
    /// Only the last page is short. A position contains a name, so it must never be that of a problem
    /// that the caller cannot see.
    ///
    /// # Errors
    /// Returns an error if the cluster cannot be reached.
    pub fn list<'a>(
        &'a self,
        caller: &'a Principal,
        filter: &'a ProblemFilter,
        mut behind: Option<Vec<u8>>,
        limit: usize,
        stale: bool,
    ) -> BoxFuture<'a, Result<ProblemPage, Error>> {
        Box::pin(async move {
            let inner = &self.files.inner;
            if !stale {
                inner.linearize().await?;
            }

            let mut page = ProblemPage::default();
            let mut batch_size = limit.saturating_add(1);
            loop {
                let owner = caller.only().map(ToOwned::to_owned);
                let batch = ledger::read(&inner.consensus, move |view| {
                    view.problems(owner.as_deref(), behind, batch_size)
                })
                .await?;

                for listed in batch.problems {
                    let labels = &listed.problem.content.labels;
                    if !caller.may_use_problem(&listed.owner, &listed.name, labels)
                        || !filter.matches(&listed)
                    {
                        continue;
                    }
                    if page.problems.len() == limit {
                        page.next = page.problems.last().map(ListedProblem::position);
                        return Ok(page);
                    }
                    page.problems.push(listed);
                }

                if batch.next.is_none() {
                    return Ok(page);
                }
                behind = batch.next;
                batch_size = BATCH;
            }
        })
    }
}
