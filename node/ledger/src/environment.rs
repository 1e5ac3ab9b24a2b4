//! Environments: named starting points for sessions and jobs.
//!
//! The ledger knows their builds and holds their files. The checkpoint, the settings and the log of a
//! build are in these files, and so count towards the owner's quota.

use std::collections::{BTreeMap, BTreeSet};

use quorun_model::NodeId;
use quorun_model::content::StoredContent;
use quorun_model::file::FileHash;
use quorun_model::job::JobId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Tag of a name that has none.
pub const DEFAULT_TAG: &str = "default";

/// Splits `NAME` or `NAME:TAG`.
#[must_use]
pub fn split_tag(reference: &str) -> (&str, &str) {
    reference
        .split_once(':')
        .unwrap_or((reference, DEFAULT_TAG))
}

/// Record of an environment. It does not expire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Environment {
    /// Its owner. The name is empty without tokens.
    pub owner: String,
    /// Its name among those of the owner.
    pub name: String,
    /// Random number that each change replaces. It is nil before the first one.
    pub revision: Uuid,
    /// Builds that are ready, by tag.
    pub tags: BTreeMap<String, Uuid>,
    /// Its builds, by IDs that begin with their time.
    pub builds: BTreeMap<Uuid, Build>,
}

impl Environment {
    /// Returns the ID and the result of the build that has a tag or an ID.
    ///
    /// # Errors
    /// If none is ready, returns the end of the sentence "the environment does not exist".
    pub fn ready_build(&self, tag: &str) -> Result<(Uuid, StoredContent), String> {
        let wanted = self.tags.get(tag).copied().or_else(|| tag.parse().ok());
        let found = self
            .builds
            .iter()
            .rfind(|(id, build)| wanted.map_or(build.tags.contains(tag), |wanted| wanted == **id));
        match found.map(|(id, build)| (id, &build.state)) {
            Some((id, BuildState::Ready(result))) => Ok((*id, *result)),
            Some((_, BuildState::Failed { reason, .. })) => {
                Err(format!(", because its build has failed: {reason}"))
            }
            Some(_) => Err(" yet; its build is under way".to_owned()),
            None => Err(format!("; its tags are {:?}", self.tags.keys())),
        }
    }

    /// Returns the stored files that it needs.
    #[must_use]
    pub fn files(&self) -> BTreeSet<FileHash> {
        let mut files = BTreeSet::new();
        for build in self.builds.values() {
            files.extend(&build.files);
            files.extend(build.log.iter().map(|piece| piece.hash));
            if let BuildState::Ready(result) = &build.state {
                files.insert(result.hash);
            }
        }
        files
    }
}

/// An attempt to make a version of an environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// How far it is.
    pub state: BuildState,
    /// Time of its last change, in Unix milliseconds.
    pub changed_ms: u64,
    /// [Steady time](quorun_model::time) of that change, unless that equals the date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steady_ms: Option<u64>,
    /// Tags that it gets when it is ready.
    pub tags: BTreeSet<String>,
    /// Session whose state it has taken, if it has no steps.
    pub taken_of: Option<Uuid>,
    /// Pieces of its log.
    pub log: Vec<StoredContent>,
    /// Files with the states after its steps.
    pub files: BTreeSet<FileHash>,
}

/// Progress of a [`Build`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildState {
    /// A client has announced it, and has yet to send its steps.
    Waiting {
        /// Memory of its sessions, in KiB.
        memory_kb: Option<u64>,
        /// Their processors, in thousandths.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        millicpus: Option<u32>,
    },
    /// A node submits its steps.
    Building {
        /// The node and its incarnation.
        node: (NodeId, u64),
        /// Session in which they run.
        session: Option<Uuid>,
        /// Job of the current one.
        job: Option<JobId>,
    },
    /// Sessions can begin with what this file describes.
    Ready(StoredContent),
    /// It has ended without a result.
    Failed {
        /// Number of the step from 1, if one is the cause.
        step: Option<u32>,
        /// The cause, for people.
        reason: String,
    },
}

impl BuildState {
    /// Returns whether the state is final.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        matches!(self, Self::Ready(_) | Self::Failed { .. })
    }
}
