//! State that all handlers share.

pub(crate) mod clusters;
pub(crate) mod request_metrics;
mod shutdown;
mod state;

use std::ops::Deref;
use std::sync::Arc;

use clusters::Federation;
use quorun_consensus::Handle;
use quorun_engine::admission::AdmissionControl;
use quorun_engine::cluster::Cluster;
use quorun_engine::cluster::membership::Membership;
use quorun_engine::cluster::settings::ClusterSettings;
use quorun_engine::files::Files;
use quorun_engine::jobs::Jobs;
use quorun_engine::languages::Catalogue;
use quorun_engine::languages::registry::LanguageRegistry;
use quorun_engine::limits::Ceilings;
use quorun_engine::metrics::Metrics;
use quorun_engine::monitoring::Exporter;
use quorun_engine::monitoring::history::History;
use quorun_engine::problems::Problems;
use quorun_engine::rejudgings::Rejudgings;
use quorun_engine::submission::Submissions;
use quorun_engine::tokens::OpeningGuard;
use quorun_model::NodeId;
use quorun_opaque::OpaqueArc;
use quorun_sessions::Sessions;
use request_metrics::RequestMetrics;
pub use shutdown::Shutdown;
use tokio_util::sync::CancellationToken;

use crate::access::authenticator::Authenticator;
use crate::access::config::Access;

/// Shared state of all handlers. Every layer clones it for every request, so cloning is cheap.
#[derive(Clone)]
pub struct App(OpaqueArc<AppState>);

/// Settings of the HTTP API.
#[derive(Debug)]
pub struct Options {
    /// Id of this node.
    pub id: NodeId,
    /// Access rules.
    pub access: Access,
    /// Upper bounds of what a submission may request.
    pub ceilings: Ceilings,
    /// Maximum number of submissions in a batch of Judge0's API.
    pub judge0_max_batch: usize,
    /// File to which administrative calls are appended.
    pub audit_log: Option<std::path::PathBuf>,
    /// Share of the requests without a `traceparent` that are traced. `None` disables traces.
    pub trace_percent: Option<u8>,
    /// Clusters that share an address with this one.
    pub federation: Option<Arc<Federation>>,
}

/// State behind [`App`].
pub struct AppState {
    /// Settings of the HTTP API.
    pub options: Arc<Options>,
    /// API tokens.
    pub authenticator: Arc<Authenticator>,
    /// Guard of a node that has no tokens, and was not told to be open.
    pub opening_guard: Option<OpeningGuard>,
    /// Language registry.
    pub languages: LanguageRegistry,
    /// Languages with their state on the nodes.
    pub catalogue: Catalogue,
    /// Validation of jobs and problems.
    pub submissions: Submissions,
    /// Submission and lookup of jobs.
    pub jobs: Jobs,
    /// Scoring of answers against the rows of data sets.
    pub scores: quorun_engine::scores::Scores,
    /// Sessions.
    pub sessions: Sessions,
    /// Stored files.
    pub files: Files,
    /// Problems that submissions are judged by.
    pub problems: Problems,
    /// Jobs that are judged again.
    pub rejudgings: Rejudgings,
    /// Raft group.
    pub consensus: Handle,
    /// Membership of this node in the cluster.
    pub membership: Membership,
    /// Members and settings of the cluster.
    pub cluster: Cluster,
    /// Settings that apply to the whole cluster.
    pub settings: ClusterSettings,
    /// Recent history of the cluster.
    pub history: History,
    /// Admission control of this node.
    pub admission: AdmissionControl,
    /// Metrics of this node.
    pub metrics: Metrics,
    /// Export of the engine's metrics.
    pub exporter: Exporter,
    /// Metrics of the requests.
    pub requests: RequestMetrics,
    /// Cancelled when this node begins to shut down. Clients that wait for a job are then referred
    /// to another node.
    pub closing: CancellationToken,
}

impl Deref for App {
    type Target = AppState;

    fn deref(&self) -> &AppState {
        &self.0
    }
}

impl From<AppState> for App {
    fn from(state: AppState) -> Self {
        Self(OpaqueArc::new(state))
    }
}
