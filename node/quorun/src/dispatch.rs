//! Delivery of the ledger's events to the parts of a node.

use std::sync::Arc;
use std::time::Instant;

use quorun_consensus::{Handle, Notice};
use quorun_engine::clock::now_ms;
use quorun_engine::files::Files;
use quorun_engine::history::History;
use quorun_engine::language_registry::LanguageRegistry;
use quorun_engine::membership::Membership;
use quorun_engine::metrics::Metrics;
use quorun_engine::rejudgings::Rejudgings;
use quorun_engine::settings::ClusterSettings;
use quorun_engine::throughput::{Counted, Throughput};
use quorun_engine::watchers::Watchers;
use quorun_engine::worker::Worker;
use quorun_ledger::Event;
use tokio::sync::{Notify, mpsc};
use tracing::{debug, info, warn};

/// Passes events of the ledger to the parts of the node that need them.
pub async fn dispatch(
    mut notices: mpsc::UnboundedReceiver<Notice>,
    worker: Worker,
    watchers: Watchers,
    membership: Membership,
    (settings, consensus): (ClusterSettings, Handle),
    (metrics, throughput, history, due): (Metrics, Throughput, History, Arc<Notify>),
    (catalogue, files, rejudgings): (LanguageRegistry, Files, Rejudgings),
) {
    while let Some(notice) = notices.recv().await {
        let result = match notice {
            Notice::Events(events, at) => {
                let mut result = Ok(());
                for event in events {
                    if matches!(event, Event::Assigned { attempt: 2.., .. }) {
                        metrics.retried();
                    }
                    if matches!(event, Event::Finished { .. }) {
                        metrics.finished();
                    }
                    // Events that are replayed after a start do not count.
                    if membership.announced() {
                        match event {
                            Event::Assigned { .. } => throughput.count(Counted::Started, at),
                            Event::Finished { job } => {
                                throughput.count(Counted::Finished, at);
                                history.finished(job, now_ms());
                            }
                            Event::Revoked { job, attempt, node } => {
                                history.revoked(job, attempt, node, now_ms());
                            }
                            _ => {}
                        }
                    }
                    let done = match event {
                        Event::LanguagesChanged => catalogue.changed(&consensus).await,
                        Event::NodeChanged { node } => {
                            let known = membership.node_changed(node).await;
                            known.and(catalogue.changed(&consensus).await)
                        }
                        Event::SettingsChanged => settings.changed(&consensus).await,
                        Event::CallbackDue { .. } => {
                            due.notify_one();
                            Ok(())
                        }
                        Event::RejudgingChanged => {
                            rejudgings.changed();
                            Ok(())
                        }
                        Event::FileChanged { hash } => {
                            files.changed(hash);
                            Ok(())
                        }
                        event => {
                            event_of(&event, at, &worker, &watchers);
                            Ok(())
                        }
                    };
                    result = result.and(done);
                }
                result
            }
            Notice::Nodes => {
                let known = membership.all_changed().await;
                known.and(catalogue.changed(&consensus).await)
            }
            Notice::Watching(jobs) => {
                jobs.into_iter().for_each(|job| watchers.missed(job));
                Ok(())
            }
            Notice::Reset | Notice::Resumed => {
                if notice == Notice::Reset {
                    info!("the ledger was replaced by a snapshot");
                }
                let known = membership.all_changed().await;
                let reconciled = worker.reconcile().await;
                files.all_changed();
                rejudgings.changed();
                // Notify the watchers after the worker, so that they find its attempts.
                watchers.all_changed();
                known
                    .and(reconciled)
                    .and(settings.changed(&consensus).await)
                    .and(catalogue.changed(&consensus).await)
            }
        };
        if let Err(error) = result {
            warn!(%error, "the ledger could not be read after a change");
        }
    }
}

fn event_of(event: &Event, at: Instant, worker: &Worker, watchers: &Watchers) {
    match *event {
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
            worker.assigned(job, attempt, node, incarnation, at);
            watchers.changed(job);
        }
        Event::Revoked { job, attempt, node } => {
            debug!(%job, attempt, node, "attempt revoked");
            worker.revoked(job, attempt, node);
        }
        Event::Finished { job } => {
            debug!(%job, "job finished");
            watchers.finished(job, at);
        }
        // `dispatch` handles these events itself.
        Event::NodeChanged { .. }
        | Event::LanguagesChanged
        | Event::SettingsChanged
        | Event::FileChanged { .. }
        | Event::RejudgingChanged
        | Event::CallbackDue { .. } => {}
    }
}
