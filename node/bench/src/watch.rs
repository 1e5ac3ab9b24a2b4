//! Observes the cluster during a load: queue length, leader, and nodes that do not answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use quorun_api::cluster::Cluster;

use super::client::Nodes;
use super::record::Record;

/// Interval of the requests.
const EVERY: Duration = Duration::from_secs(1);
/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Records what it observes until it is dropped.
pub async fn watch(nodes: Arc<Nodes>, record: Record) -> ! {
    let mut tick = tokio::time::interval(EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut leader = None;
    let mut silent = BTreeSet::new();
    let mut turn = 0;
    loop {
        tick.tick().await;
        // Start with another node each time, so that a node that is down is noticed. Continue with
        // the next ones until one answers.
        turn += 1;
        for place in (turn..turn + nodes.len()).map(|place| place % nodes.len()) {
            let sent = nodes.send(
                place,
                Method::GET,
                "/v1/cluster",
                None,
                Bytes::new(),
                REQUEST_TIMEOUT,
            );
            let Ok(answer) = sent.await else {
                if silent.insert(place) {
                    record.event(format!("{} does not answer", nodes.url(place)));
                }
                continue;
            };
            if silent.remove(&place) {
                record.event(format!("{} answers again", nodes.url(place)));
            }
            let Ok(cluster) = serde_json::from_slice::<Cluster>(&answer.body) else {
                continue;
            };
            record.queued(cluster.queue.jobs);
            if cluster.leader.is_some() && cluster.leader != leader {
                if let (Some(before), Some(now)) = (leader, cluster.leader) {
                    record.event(format!("node {now} leads in the place of node {before}"));
                }
                leader = cluster.leader;
            }
            break;
        }
    }
}
