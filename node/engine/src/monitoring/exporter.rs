//! Export of the engine's metrics in the Prometheus text format.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;
use quorun_consensus::Handle;
use quorun_judge::Judge;
use quorun_ledger::{Node, Store, StoreError, View};
use tokio::time::timeout;

use super::scrape::{LedgerFigures, Scrape};
use super::{Certificates, Scrub};
use crate::admission::AdmissionControl;
use crate::cluster::membership::Membership;
use crate::files::Files;
use crate::jobs::Error;
use crate::ledger::{self, ReadFailed};
use crate::metrics::Metrics;

/// Maximum number of pending callbacks that are counted. Each scrape counts them again.
const MAX_COUNTED: usize = 20_000;
/// Number of attempts among which the oldest is sought. Those of the earliest jobs come first, so one
/// that is stuck is soon among them.
const MAX_ATTEMPTS: usize = 16;
/// Time after which a worker node answers without the values that it reads from a member.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Parts of a node that have metrics. Cheap to clone.
#[derive(Clone)]
pub struct Exporter {
    /// Counted events.
    pub metrics: Metrics,
    /// Admission control.
    pub admission: AdmissionControl,
    /// Handle of the consensus.
    pub consensus: Handle,
    /// Judge of this node's jobs.
    pub judge: Judge,
    /// Stored files.
    pub files: Files,
    /// Membership of this node.
    pub membership: Membership,
    /// Scrub of this node's disk.
    pub scrub: Arc<Scrub>,
    /// Certificates in use.
    pub certificates: Certificates,
}

impl Exporter {
    /// Returns the current values of all metrics of the engine.
    ///
    /// # Errors
    /// Returns an error if this node's own ledger cannot be read, or the node shuts down.
    pub fn text(&self) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move {
            let ledger = if self.consensus.is_worker_node() {
                let read = timeout(MEMBER_TIMEOUT, self.read_ledger()).await;
                read.ok().and_then(Result::ok)
            } else {
                match self.read_ledger().await {
                    // The other metrics report the damage.
                    Err(_) if self.consensus.damage().is_some() => None,
                    // A repair may have ended during the read.
                    Err(_) => Some(self.read_ledger().await?),
                    Ok(figures) => Some(figures),
                }
            };
            let scrape = Scrape {
                metrics: self.metrics.clone(),
                admission: self.admission.clone(),
                consensus: self.consensus.clone(),
                judge: self.judge.clone(),
                id: self.membership.id(),
                status: self.consensus.status().borrow().clone(),
                health: self.membership.health(),
                files: self.files.figures(),
                scrub: self.scrub.clone(),
                expiries: self.certificates.expiries(),
                ledger,
            };
            // This reads files of the kernel, which can block.
            let text = tokio::task::spawn_blocking(|| encode(scrape)).await;
            text.ok().and_then(Result::ok).ok_or(Error::Stopped)
        })
    }

    async fn read_ledger(&self) -> Result<LedgerFigures, ReadFailed> {
        let id = self.membership.id();
        // Deliveries are due by the ledger's time, which is not that of this node's own clock.
        let now = self.consensus.time_ms();
        let read = ledger::read(&self.consensus, move |view| {
            let counters = view.counters()?;
            let now = now.max(counters.time_ms);
            let overdue_ms = view.next_due()?.map_or(0, |at| {
                now.saturating_sub(at.saturating_add_signed(counters.date_offset_ms()))
            });
            let mut storing = 0;
            for job in view.nodes()?.into_iter().flat_map(|node| node.storing) {
                // It may be at a prompt, or wait for its image.
                let has_other_reason = view.job(job)?.is_some_and(|job| {
                    job.outcome.is_none() && (job.storage_wait.is_none() || job.awaited().is_some())
                });
                storing += u64::from(!has_other_reason);
            }
            let node = view.node(id)?;
            let oldest = node
                .as_ref()
                .map_or(Ok(None), |node| oldest_attempt(view, node))?;
            Ok(LedgerFigures {
                node,
                oldest_attempt_s: oldest.map_or(0, |at| now.saturating_sub(at) / 1000),
                waiting_for_storage: counters.deferred + storing,
                rules: counters.rules,
                files: view.all_files()?,
                callbacks_pending: view.due(None, u64::MAX, MAX_COUNTED)?.len() as u64,
                callbacks_overdue_s: overdue_ms / 1000,
            })
        });
        read.await
    }
}

/// Returns the start of the oldest attempt in a slot of a node, in Unix milliseconds.
fn oldest_attempt<S: Store>(view: &View<S>, node: &Node) -> Result<Option<u64>, StoreError> {
    let mut attempts = view.attempts(node.id)?;
    attempts.retain(|(job, _)| !node.storing.contains(job) && !node.hosting.runs.contains(job));
    let mut starts = Vec::new();
    for (job, _) in attempts.into_iter().take(MAX_ATTEMPTS) {
        starts.extend(view.job(job)?.and_then(|job| job.started_ms));
    }
    Ok(starts.into_iter().min())
}

fn encode(scrape: Scrape) -> Result<String, fmt::Error> {
    let mut text = String::new();
    prometheus_text::encode(&mut text, &scrape.metrics.registry)?;
    let mut registry = Registry::default();
    registry.register_collector(Box::new(scrape));
    prometheus_text::encode(&mut text, &registry)?;
    Ok(text)
}
