//! Files of a session, between its runs.

use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorun_ledger::session::Session;

use super::{Archive, Entry, Error, Sessions, Step, User};
use crate::caller::Principal;
use crate::submission::{Data, DraftFile};

impl Sessions {
    /// Waits for the run that is under way, and returns the files, folders and links of a session with
    /// the archive that has them.
    ///
    /// # Errors
    /// Returns an error if there is no such session, it stays busy, or its checkpoint cannot be read.
    pub fn files<'a>(
        &'a self,
        principal: &'a Principal,
        id: &'a str,
    ) -> BoxFuture<'a, Result<(Archive, Vec<Entry>), Error>> {
        Box::pin(async move {
            let session = self.get(principal, id).await?;
            let checkpoint = self.checkpoint_of(session.last_job).await?;
            let archive = Archive::new(self.node.files.clone(), checkpoint);
            let entries = archive.entries().await?;
            Ok((archive, entries))
        })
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
            let step = self.writing(user, path, content).await?;
            self.apply(user, id, step).await.map(drop)
        })
    }

    /// Writes a file as the successor of the last run of `session`. Returns `false` and changes
    /// nothing if another run has followed that one.
    ///
    /// # Errors
    /// Like [`apply`](Self::apply).
    pub fn write_file_after<'a>(
        &'a self,
        user: &'a User,
        session: &'a Session,
        path: &'a str,
        content: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            if Instant::now() >= deadline {
                return Err(Error::Busy(session.last_job));
            }
            let step = self.writing(user, path, content).await?;
            match self.next_run(user, session, &step, deadline).await? {
                Some(run) => self.applied(run).await.map(|_| true),
                None => Ok(false),
            }
        })
    }

    /// Stores a file, and returns the step that puts it into a session.
    async fn writing(&self, user: &User, path: &str, content: Bytes) -> Result<Step, Error> {
        let stored = self
            .node
            .submissions
            .store(&user.principal, content)
            .await?;
        Ok(Step {
            files: vec![DraftFile::new(path, Data::Stored(stored))],
            ..Step::default()
        })
    }

    /// Removes a file of a session, or a folder with all that is in it.
    ///
    /// # Errors
    /// Like [`apply`](Self::apply).
    pub async fn remove_file(&self, user: &User, id: &str, path: String) -> Result<(), Error> {
        let step = Step {
            removed: vec![path],
            ..Step::default()
        };
        self.apply(user, id, step).await.map(drop)
    }
}
