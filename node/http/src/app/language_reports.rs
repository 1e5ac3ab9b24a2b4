//! Reports of the nodes about their languages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use quorun_ledger::NodeId;
use quorun_proto::v1::LanguageReport;

/// Report of a node about its languages.
#[derive(Clone, Debug)]
pub enum NodeReport {
    /// State of each language.
    Reports(Vec<LanguageReport>),
    /// The node runs a version of Quorun without languages in the ledger.
    Older,
    /// The node did not answer.
    Silent,
}

/// Reports of all nodes that are not lost.
pub type NodeReports = Arc<BTreeMap<NodeId, NodeReport>>;
/// Cached reports, with the start and the end of their query.
pub type ReportCache = tokio::sync::Mutex<Option<(Instant, Instant, NodeReports)>>;
