//! The service that the APIs call, on any node. Each module adds one group of methods to [`Sessions`].

mod chains;
pub(crate) mod changes;
mod checkpoint;
mod directories;
mod files;
pub(crate) mod links;
pub(crate) mod live;
mod native;
mod packing;
pub(crate) mod reading;
mod records;
mod renewal;
pub(crate) mod run;
mod validation;

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorun_consensus::{Handle, Records};
use quorun_engine::admission::{AdmissionControl, Client};
use quorun_engine::caller::Principal;
use quorun_engine::cluster::settings::ClusterSettings;
use quorun_engine::files::Files;
use quorun_engine::jobs::Jobs;
use quorun_engine::keyed_semaphore::KeyedSemaphore;
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::ledger;
use quorun_engine::submission::Submissions;
use quorun_ledger::session::SessionSettings;
use quorun_ledger::{StoreError, View};
use quorun_model::Limits;
use quorun_opaque::OpaqueArc;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::error::Error;
use crate::host::Host;
use crate::policy::Policy;
use crate::run_plan::LANGUAGES;

/// Label of all jobs of sessions.
const LABEL: &str = "session";
/// Time for which a request waits for a session whose run is under way.
pub const BUSY_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which a container without processes stays by default, in seconds.
const IDLE_S: u32 = 600;
/// Number of changes to a session's files that a node has under way at once. Each is a process, and
/// must stand still for the checkpoints of the others.
const MAX_WRITERS: u32 = 8;

/// Returns when a request gives up waiting for a session.
#[must_use]
pub fn deadline() -> Instant {
    Instant::now() + BUSY_TIMEOUT
}

/// Client on whose behalf runs are submitted.
#[derive(Clone)]
pub struct User {
    /// Rights of the client.
    pub principal: Principal,
    /// Address by which admission control counts it.
    pub client: Client,
}

/// Parts of a node that sessions use.
pub struct Parts {
    /// Raft group.
    pub consensus: Handle,
    /// Jobs, which the runs are.
    pub jobs: Jobs,
    /// Validation of these jobs.
    pub submissions: Submissions,
    /// Stored files, which hold large checkpoints.
    pub files: Files,
    /// Languages, which provide the images.
    pub languages: LanguageRegistry,
    /// Settings of the cluster, which have the default retention.
    pub settings: ClusterSettings,
    /// Admission control.
    pub admission: AdmissionControl,
    /// The containers on this node.
    pub host: Host,
    /// Bounds on sessions.
    pub policy: Policy,
    /// Cancelled when this node begins to shut down.
    pub closing: CancellationToken,
}

/// The cluster's sessions, accessed through this node. Cheap to clone.
#[derive(Clone)]
pub struct Sessions {
    pub(crate) node: OpaqueArc<Parts>,
    /// Queues of the plans that have found no place, by their session and whether they are ordered.
    turns: Arc<KeyedSemaphore<(Uuid, bool)>>,
    /// Places of the plans that change files, by their session.
    writers: Arc<KeyedSemaphore<Uuid>>,
}

impl Sessions {
    /// Creates the service.
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        Self {
            node: OpaqueArc::new(parts),
            turns: Arc::new(KeyedSemaphore::new(1)),
            writers: Arc::new(KeyedSemaphore::new(MAX_WRITERS)),
        }
    }

    /// Returns the settings of a session that asks for nothing.
    #[must_use]
    pub fn default_settings(&self) -> SessionSettings {
        SessionSettings {
            language: LANGUAGES[0].to_owned(),
            idle_s: IDLE_S,
            retention_ms: self.node.settings.current().retention.as_secs() * 1000,
            ..SessionSettings::default()
        }
    }

    /// Returns the maximum time for which a session can be kept, in seconds.
    #[must_use]
    pub fn longest_retention_s(&self) -> u64 {
        self.node.submissions.longest_retention_s()
    }

    /// Returns the highest limits that a run can have.
    #[must_use]
    pub fn most_limits(&self) -> &Limits {
        &self.node.submissions.ceilings().limits
    }

    /// Returns the time of the cluster, in Unix milliseconds.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.node.consensus.time_ms()
    }

    /// Returns the [steady time](quorun_model::time), for ages and deadlines, in milliseconds.
    #[must_use]
    pub fn steady_ms(&self) -> u64 {
        self.node.consensus.steady_ms()
    }

    /// Returns the date at which a steady time is reached, in Unix milliseconds.
    #[must_use]
    pub fn date_of(&self, steady_ms: u64) -> u64 {
        self.node.consensus.date_of(steady_ms)
    }

    /// Reads a few records of this node's ledger.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&View<Records>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Error> {
        Ok(ledger::read_few(&self.node.consensus, question).await?)
    }
}

/// Returns the owners whose sessions the caller reaches, or `None` for all. The empty name stands for
/// no owner.
pub(crate) fn owners(principal: &Principal) -> Option<Vec<String>> {
    let mut owners = vec![principal.only()?.to_owned()];
    if principal.inherits() {
        owners.push(String::new());
    }
    Some(owners)
}
