//! Files of a session, between its runs.

use bytes::Bytes;
use futures::future::BoxFuture;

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
            let stored = self
                .node
                .submissions
                .store(&user.principal, content)
                .await?;
            let files = vec![DraftFile {
                name: path.to_owned(),
                data: Data::Stored(stored),
            }];
            self.apply(
                user,
                id,
                Step {
                    files,
                    ..Step::default()
                },
            )
            .await
            .map(drop)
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
