//! The service of environments, and the stored files in which it keeps results and logs.

use quorun_model::{Content, StoredContent, codec};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::service::Sessions;

/// The cluster's environments, accessed through this node. Cheap to clone.
#[derive(Clone)]
pub struct Environments {
    pub(super) sessions: Sessions,
}

impl Sessions {
    /// Returns the environments with which sessions can begin.
    #[must_use]
    pub fn environments(&self) -> Environments {
        Environments {
            sessions: self.clone(),
        }
    }
}

impl Environments {
    pub(super) async fn store(
        &self,
        owner: &str,
        value: &(impl Serialize + Sync),
        name: Option<String>,
    ) -> Result<StoredContent, Error> {
        let bytes = codec::encode(value);
        let size = bytes.len() as u64;
        let hash = self
            .sessions
            .node
            .files
            .write(owner, bytes.into(), name)
            .await?;
        Ok(StoredContent { hash, size })
    }

    pub(super) async fn load<T: DeserializeOwned>(
        &self,
        stored: StoredContent,
    ) -> Result<T, Error> {
        let bytes = self
            .sessions
            .node
            .files
            .read(&Content::Stored(stored))
            .await?;
        codec::decode(&bytes).map_err(|error| {
            Error::Damaged(format!("a file of the environment is damaged: {error}"))
        })
    }
}
