//! Queries on sessions.

use std::cmp::Reverse;

use quorun_model::NodeId;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::job::JobId;
use uuid::Uuid;

use super::{View, decode, malformed};
use crate::keys;
use crate::session::{RunId, Session};
use crate::store::{Store, StoreError};

impl<S: Store> View<S> {
    /// Returns the record of a session.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn session(&self, id: Uuid) -> Result<Option<Session>, StoreError> {
        self.read(&keys::session(id))
    }

    /// Returns a session whose removal has not reached all of its runs.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn partly_removed_session(&self) -> Result<Option<Uuid>, StoreError> {
        let (from, to) = keys::removed_sessions();
        let first = self.store.first(&from, &to)?;
        first.map(|(key, id)| decode(&key, &id)).transpose()
    }

    /// Returns the current checkpoint of a session. One that an older version has run last has none.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn checkpoint(&self, session: Uuid) -> Result<Option<Checkpoint>, StoreError> {
        self.read(&keys::checkpoint(session))
    }

    /// Returns the node that has a session's container, unless it is parked.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn home(&self, session: &Session) -> Result<Option<NodeId>, StoreError> {
        let node = session
            .live
            .map(|live| self.node(live.node))
            .transpose()?
            .flatten();
        Ok(node
            .filter(|node| session.is_live_on(node))
            .map(|node| node.id))
    }

    /// Returns the number of an owner's sessions.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn sessions(&self, owner: Option<&str>) -> Result<u64, StoreError> {
        Ok(self.read(&keys::sessions(owner))?.unwrap_or_default())
    }

    /// Returns the job of a run. `owner` is that of the session.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn run(&self, owner: Option<&str>, run: RunId) -> Result<Option<JobId>, StoreError> {
        // A run moves from its chain to the index, possibly between the two reads.
        match self.key(owner, &run.chain_key())? {
            Some(record) => Ok(Some(record.job)),
            None => self.read(&keys::run(run)),
        }
    }

    /// Returns the newest `limit` sessions whose IDs precede `before`, newest first. `owners` restricts
    /// them to these owners, of which the empty name stands for none, and `end_user` to one end user.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn newest_sessions(
        &self,
        owners: Option<&[String]>,
        end_user: Option<&str>,
        before: Uuid,
        limit: usize,
    ) -> Result<Vec<Session>, StoreError> {
        let of_owner =
            |owner: &String| [Uuid::nil(), before].map(|id| keys::owned_session(owner, id));
        let ranges = match owners {
            Some(owners) => owners.iter().map(of_owner).collect(),
            None => vec![[Uuid::nil(), before].map(keys::session)],
        };
        let mut sessions = Vec::new();
        for [from, mut to] in ranges {
            let enough = sessions.len() + limit;
            while sessions.len() < enough
                && from < to
                && let Some((key, _)) = self.store.last(&from, &to)?
            {
                let id = keys::id_of_session(&key).ok_or_else(|| malformed(&key))?;
                sessions.extend(self.session(id)?.filter(|session| session.is_for(end_user)));
                to = key.to_vec();
            }
        }
        sessions.sort_by_key(|session| Reverse(session.id));
        sessions.truncate(limit);
        Ok(sessions)
    }
}
