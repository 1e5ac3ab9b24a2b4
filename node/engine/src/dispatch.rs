//! Delivery of the ledger's events to the services of a node.

use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;
use quorun_consensus::{Handle, LedgerChange};
use quorun_ledger::Event;
use tokio::sync::{Notify, mpsc};
use tracing::{debug, info, warn};

use crate::clock::now_ms;
use crate::cluster::membership::Membership;
use crate::cluster::settings::ClusterSettings;
use crate::files::Files;
use crate::jobs::throughput::{Counted, Throughput};
use crate::jobs::watchers::Watchers;
use crate::languages::registry::LanguageRegistry;
use crate::ledger::ReadFailed;
use crate::metrics::Metrics;
use crate::monitoring::history::History;
use crate::rejudgings::Rejudgings;
use crate::worker::Worker;

/// Passes events of the ledger to the services that need them.
#[expect(
    missing_docs,
    reason = "each field is the node's one service of its type"
)]
pub struct Dispatcher {
    pub consensus: Handle,
    pub watchers: Watchers,
    pub worker: Worker,
    pub membership: Membership,
    pub registry: LanguageRegistry,
    pub settings: ClusterSettings,
    pub files: Files,
    pub rejudgings: Rejudgings,
    pub history: History,
    pub metrics: Metrics,
    pub throughput: Throughput,
    /// Wakes the sender of callbacks.
    pub callback_due: Arc<Notify>,
}

impl Dispatcher {
    /// Runs until the consensus ends.
    pub fn run(self, mut notices: mpsc::UnboundedReceiver<LedgerChange>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while let Some(notice) = notices.recv().await {
                if let Err(error) = self.notice(notice).await {
                    warn!(%error, "the ledger could not be read after a change");
                }
            }
        })
    }

    /// Passes one notice on.
    pub async fn notice(&self, notice: LedgerChange) -> Result<(), ReadFailed> {
        match notice {
            LedgerChange::Events(events, at) => {
                let mut result = Ok(());
                for event in events {
                    self.count(&event, at);
                    result = result.and(self.event(event, at).await);
                }
                result
            }
            LedgerChange::Nodes => {
                let known = self.membership.all_changed().await;
                known.and(self.registry.changed(&self.consensus).await)
            }
            LedgerChange::Watching(jobs) => {
                jobs.into_iter().for_each(|job| self.watchers.missed(job));
                Ok(())
            }
            LedgerChange::Omitted(omitted) => {
                let (throughput, now) = (&self.throughput, Instant::now());
                throughput.count(Counted::Started, omitted.assigned, now);
                throughput.count(Counted::Finished, omitted.finished, now);
                self.history.count(omitted.finished, now_ms());
                self.metrics.retried(omitted.retried);
                self.metrics.finished(omitted.finished);
                Ok(())
            }
            LedgerChange::Reset => {
                info!("the ledger was replaced by a snapshot");
                self.all_changed().await
            }
            LedgerChange::Resumed => self.all_changed().await,
        }
    }

    /// Counts an event in the metrics and the history.
    fn count(&self, event: &Event, at: Instant) {
        match event {
            Event::Assigned { attempt: 2.., .. } => self.metrics.retried(1),
            Event::Finished { .. } => self.metrics.finished(1),
            _ => {}
        }
        // Events that are replayed after a start do not count in rates and in the history.
        if !self.membership.announced() {
            return;
        }
        match *event {
            Event::Assigned { .. } => self.throughput.count(Counted::Started, 1, at),
            Event::Finished { job } => {
                self.throughput.count(Counted::Finished, 1, at);
                self.history.finished(job, now_ms());
            }
            Event::Revoked { job, attempt, node } => {
                self.history.revoked(job, attempt, node, now_ms());
            }
            _ => {}
        }
    }

    async fn event(&self, event: Event, at: Instant) -> Result<(), ReadFailed> {
        match event {
            Event::Queued { job } => {
                debug!(%job, "job queued");
                self.watchers.changed(job);
            }
            Event::Assigned {
                job,
                attempt,
                node,
                incarnation,
            } => {
                debug!(%job, attempt, node, "job assigned");
                // Notify the worker first, so that a watcher finds the attempt.
                self.worker.assigned(job, attempt, node, incarnation, at);
                self.watchers.changed(job);
            }
            Event::Revoked { job, attempt, node } => {
                debug!(%job, attempt, node, "attempt revoked");
                self.worker.revoked(job, attempt, node);
            }
            Event::Finished { job } => {
                debug!(%job, "job finished");
                self.watchers.finished(job, at);
            }
            Event::LanguagesChanged => self.registry.changed(&self.consensus).await?,
            Event::NodeChanged { node } => {
                let known = self.membership.node_changed(node).await;
                known.and(self.registry.changed(&self.consensus).await)?;
            }
            Event::SettingsChanged => self.settings.changed(&self.consensus).await?,
            Event::CallbackDue { .. } => self.callback_due.notify_one(),
            Event::RejudgingChanged => self.rejudgings.changed(),
            Event::FileChanged { hash } => self.files.changed(hash),
        }
        Ok(())
    }

    /// Lets all services read the ledger again, because events were missed.
    async fn all_changed(&self) -> Result<(), ReadFailed> {
        let known = self.membership.all_changed().await;
        let reconciled = self.worker.reconcile().await;
        self.files.all_changed();
        self.rejudgings.changed();
        // Notify the watchers after the worker, so that they find its attempts.
        self.watchers.all_changed();
        known
            .and(reconciled)
            .and(self.settings.changed(&self.consensus).await)
            .and(self.registry.changed(&self.consensus).await)
    }
}
