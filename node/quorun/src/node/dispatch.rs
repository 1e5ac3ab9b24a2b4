//! Delivery of the ledger's events to the services of a node.

use std::time::Instant;

use quorun_consensus::{Handle, Notice};
use quorun_engine::clock::now_ms;
use quorun_engine::jobs::throughput::Counted;
use quorun_engine::jobs::watchers::Watchers;
use quorun_engine::ledger::ReadFailed;
use quorun_ledger::Event;
use tracing::{debug, info, warn};

use super::base::{Base, Notices};
use super::services::Services;

/// Passes events of the ledger to the services that need them.
pub struct Dispatcher {
    consensus: Handle,
    watchers: Watchers,
    services: Services,
}

impl Dispatcher {
    pub fn new(base: &Base, services: Services) -> Self {
        Self {
            consensus: base.consensus.clone(),
            watchers: base.peers.watchers.clone(),
            services,
        }
    }

    /// Runs until the consensus ends.
    pub async fn run(self, mut notices: Notices) {
        while let Some(notice) = notices.recv().await {
            if let Err(error) = self.notice(notice).await {
                warn!(%error, "the ledger could not be read after a change");
            }
        }
    }

    async fn notice(&self, notice: Notice) -> Result<(), ReadFailed> {
        let services = &self.services;
        match notice {
            Notice::Events(events, at) => {
                let mut result = Ok(());
                for event in events {
                    self.count(&event, at);
                    result = result.and(self.event(event, at).await);
                }
                result
            }
            Notice::Nodes => {
                let known = services.membership.all_changed().await;
                known.and(services.registry.changed(&self.consensus).await)
            }
            Notice::Watching(jobs) => {
                jobs.into_iter().for_each(|job| self.watchers.missed(job));
                Ok(())
            }
            Notice::Omitted(omitted) => {
                let (throughput, now) = (&services.throughput, Instant::now());
                throughput.count(Counted::Started, omitted.assigned, now);
                throughput.count(Counted::Finished, omitted.finished, now);
                services.history.count(omitted.finished, now_ms());
                services.metrics.retried(omitted.retried);
                services.metrics.finished(omitted.finished);
                Ok(())
            }
            Notice::Reset => {
                info!("the ledger was replaced by a snapshot");
                self.all_changed().await
            }
            Notice::Resumed => self.all_changed().await,
        }
    }

    /// Counts an event in the metrics and the history.
    fn count(&self, event: &Event, at: Instant) {
        let services = &self.services;
        match event {
            Event::Assigned { attempt: 2.., .. } => services.metrics.retried(1),
            Event::Finished { .. } => services.metrics.finished(1),
            _ => {}
        }
        // Events that are replayed after a start do not count in rates and in the history.
        if !services.membership.announced() {
            return;
        }
        match *event {
            Event::Assigned { .. } => services.throughput.count(Counted::Started, 1, at),
            Event::Finished { job } => {
                services.throughput.count(Counted::Finished, 1, at);
                services.history.finished(job, now_ms());
            }
            Event::Revoked { job, attempt, node } => {
                services.history.revoked(job, attempt, node, now_ms());
            }
            _ => {}
        }
    }

    async fn event(&self, event: Event, at: Instant) -> Result<(), ReadFailed> {
        let (services, watchers) = (&self.services, &self.watchers);
        match event {
            Event::Queued { job } => {
                debug!(%job, "job queued");
                watchers.changed(job);
            }
            Event::Assigned {
                job,
                attempt,
                node,
                incarnation,
            } => {
                debug!(%job, attempt, node, "job assigned");
                // Notify the worker first, so that a watcher finds the attempt.
                let worker = &services.worker;
                worker.assigned(job, attempt, node, incarnation, at);
                watchers.changed(job);
            }
            Event::Revoked { job, attempt, node } => {
                debug!(%job, attempt, node, "attempt revoked");
                services.worker.revoked(job, attempt, node);
            }
            Event::Finished { job } => {
                debug!(%job, "job finished");
                watchers.finished(job, at);
            }
            Event::LanguagesChanged => services.registry.changed(&self.consensus).await?,
            Event::NodeChanged { node } => {
                let known = services.membership.node_changed(node).await;
                known.and(services.registry.changed(&self.consensus).await)?;
            }
            Event::SettingsChanged => services.settings.changed(&self.consensus).await?,
            Event::CallbackDue { .. } => services.callback_due.notify_one(),
            Event::RejudgingChanged => services.rejudgings.changed(),
            Event::FileChanged { hash } => services.files.changed(hash),
        }
        Ok(())
    }

    /// Lets all services read the ledger again, because events were missed.
    async fn all_changed(&self) -> Result<(), ReadFailed> {
        let services = &self.services;
        let known = services.membership.all_changed().await;
        let reconciled = services.worker.reconcile().await;
        services.files.all_changed();
        services.rejudgings.changed();
        // Notify the watchers after the worker, so that they find its attempts.
        self.watchers.all_changed();
        known
            .and(reconciled)
            .and(services.settings.changed(&self.consensus).await)
            .and(services.registry.changed(&self.consensus).await)
    }
}
