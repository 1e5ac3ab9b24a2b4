//! Committed files of a session, and calls that change files. Each of these is a run.

use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_engine::caller::Principal;
use quorun_ledger::session::Session;
use quorun_model::action::{FileAction, FileCall};
use quorun_model::{Content, StoredContent};

use super::{Sessions, User, deadline};
use crate::archive::{Archive, Entry};
use crate::error::Error;
use crate::run_plan::RunPlan;

impl Sessions {
    /// Returns what a session has written into its home directory up to its last checkpoint, with the
    /// archive that has it.
    ///
    /// # Errors
    /// Returns an error if there is no such session, it stays busy, or its checkpoint cannot be read.
    pub fn files<'a>(
        &'a self,
        principal: &'a Principal,
        id: &'a str,
    ) -> BoxFuture<'a, Result<(Archive, Vec<Entry>), Error>> {
        Box::pin(async move { self.home_files(&self.get(principal, id).await?).await })
    }

    pub(super) async fn home_files(
        &self,
        session: &Session,
    ) -> Result<(Archive, Vec<Entry>), Error> {
        let archive = self.archive(self.committed_state(session).await?);
        let entries = archive
            .entries()
            .await?
            .into_iter()
            .filter(Entry::is_at_home)
            .collect();
        Ok((archive, entries))
    }

    /// Returns a regular file of a session, with the archive that has it.
    ///
    /// # Errors
    /// Like [`files`](Self::files). Also returns an error if there is no such file.
    pub async fn file(
        &self,
        principal: &Principal,
        id: &str,
        path: &str,
    ) -> Result<(Archive, Entry), Error> {
        let (archive, entries) = self.files(principal, id).await?;
        let file = entries
            .into_iter()
            .find(|file| file.is_file() && file.path == path);
        Ok((
            archive,
            file.ok_or_else(|| Error::UnknownFile(path.to_owned()))?,
        ))
    }

    /// Writes a file of a session.
    ///
    /// # Errors
    /// Like [`apply`](Self::apply).
    pub fn write_file<'a>(
        &'a self,
        user: &'a User,
        id: &'a str,
        path: &'a str,
        content: Bytes,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let plan = self.writing(user, path, content).await?;
            self.apply(user, id, plan).await.map(drop)
        })
    }

    /// Writes the content that `edit` derives from a session, and returns its other result. If code or
    /// another edit comes between reading and writing, it begins again.
    ///
    /// # Errors
    /// Like [`apply`](Self::apply). Also returns the error of `edit`.
    pub async fn edit_file<T, E: From<Error>, F: Future<Output = Result<(Bytes, T), E>>>(
        &self,
        user: &User,
        id: &str,
        path: &str,
        edit: impl Fn(Session) -> F,
    ) -> Result<T, E> {
        let deadline = deadline();
        loop {
            let before = self.get(&user.principal, id).await?;
            if Instant::now() >= deadline {
                return Err(Error::Busy(before.last_job).into());
            }
            if let Some(job) = before
                .last_ordered
                .filter(|job| before.active.contains_key(job))
            {
                self.finished(job, deadline).await?;
            }

            let edited = edit(before.clone()).await;
            // It may have read a file that was half written.
            if edited.is_err()
                && self.get(&user.principal, id).await?.last_ordered != before.last_ordered
            {
                continue;
            }
            let (content, result) = edited?;

            let plan = RunPlan {
                ordered: true,
                ..self.writing(user, path, content).await?
            };
            if let Some(run) = Box::pin(self.next_run(user, &before, &plan, deadline)).await? {
                self.applied(run).await?;
                return Ok(result);
            }
        }
    }

    /// Stores a file, and returns the plan that puts it into a session.
    async fn writing(&self, user: &User, path: &str, content: Bytes) -> Result<RunPlan, Error> {
        let size = content.len() as u64;
        let hash = self
            .node
            .submissions
            .store(&user.principal, content)
            .await?;
        let call = FileCall {
            content: Content::Stored(StoredContent { hash, size }),
            ..FileCall::new(path, FileAction::Replace)
        };
        Ok(RunPlan::of_calls(vec![call], None))
    }
}
