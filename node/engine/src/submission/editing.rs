//! Edits of stored problems: read the problem, apply the edit, and store the result.
//!
//! A validation can take minutes, so nothing is locked meanwhile. The ledger stores the result only if the
//! problem is still the one that was read. Otherwise the edit is applied again, to the newer problem.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorun_ledger::{Manifest, Problem, ProblemContent};

use super::draft::ProblemDraft;
use super::error::Error;
use super::service::Submissions;
use super::storing::{Change, CheckedProblem, StoredProblem};
use crate::admission::Permit;
use crate::caller::Principal;
use crate::files;
use crate::jobs::SubmissionPermit;
use crate::problems::{Base, Current};

/// Number of times that an edit is applied, if others get in first.
const MAX_ROUNDS: usize = 5;

/// An edit in the terms of an API, and the resources of its client. Each round calls the methods in
/// this order.
pub trait ProblemEdit: Sync {
    /// Error of the API.
    type Error: From<Error> + Send;

    /// Checks the client's precondition against the problem, if there is one. Returns the state to which
    /// the edit applies.
    ///
    /// # Errors
    /// Returns an error if the client expects another version.
    fn check_precondition(&self, current: &Current) -> Result<Base, Self::Error>;

    /// Reserves the memory for a manifest of this size, in bytes.
    ///
    /// # Errors
    /// Returns an error if the client or the node has too little left.
    fn reserve_memory(&self, bytes: u64) -> Result<Permit, Self::Error>;

    /// Returns the edited problem, and its relation to the stored one.
    ///
    /// # Errors
    /// Returns an error if the result is no problem.
    fn apply(
        &self,
        content: &ProblemContent,
        manifest: &Arc<Manifest>,
    ) -> Result<(ProblemDraft, Change), Self::Error>;

    /// Returns a permit for each job of the problem's [validation](CheckedProblem::validations).
    fn admit<'a>(
        &'a self,
        checked: &'a CheckedProblem,
    ) -> BoxFuture<'a, Result<Vec<SubmissionPermit>, Self::Error>>;
}

/// Result of an edit.
pub struct EditedProblem {
    /// The problem after it.
    pub stored: StoredProblem,
    /// Manifest to which it was applied.
    pub previous: Arc<Manifest>,
}

impl Submissions {
    /// Edits the problem that a caller sees under a name. An inherited problem becomes the caller's own.
    ///
    /// # Errors
    /// Returns an error if there is no such problem, or other changes keep getting in first. Also returns
    /// those of `edit`, [`check_problem`](Self::check_problem) and [`store_problem`](Self::store_problem).
    pub fn edit_problem<'a, Edit: ProblemEdit>(
        &'a self,
        caller: &'a Principal,
        name: &'a str,
        edit: &'a Edit,
    ) -> BoxFuture<'a, Result<EditedProblem, Edit::Error>> {
        Box::pin(async move {
            let problems = &self.inner.problems;
            let mut round = 1;
            loop {
                let current = problems.current(caller, name).await.map_err(Error::from)?;
                let base = edit.check_precondition(&current)?;
                let Some(Problem { content, .. }) = current.problem else {
                    return Err(Error::from(files::Error::NoProblem(name.to_owned())).into());
                };

                let _memory = edit.reserve_memory(content.manifest.size)?;
                let manifest = problems.manifest(content.manifest).await;
                let previous = manifest.map_err(Error::from)?;
                let (draft, change) = edit.apply(&content, &previous)?;

                let checked = self
                    .check_problem(caller, name, draft, change, base)
                    .await?;
                let permits = edit.admit(&checked).await?;
                match self.store_problem(caller, name, checked, permits).await {
                    Ok(mut stored) => {
                        // The copy of an inherited problem is new only to the ledger.
                        stored.is_new = false;
                        return Ok(EditedProblem { stored, previous });
                    }
                    // The next round fails by itself if the precondition names the version.
                    Err(Error::Files(files::Error::ProblemChanged { .. }))
                        if round < MAX_ROUNDS && base != Base::ALREADY_CHANGED =>
                    {
                        round += 1;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        })
    }
}
