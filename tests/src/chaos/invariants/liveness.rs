//! Liveness: no node has to abort an attempt, and all slots are free in the end. The clients of the
//! mix check that their jobs end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::chaos::cluster::ChaosCluster;
use crate::chaos::history::Invariant;
use crate::chaos::tail::Tail;
use crate::slots;

/// Text with which a node logs that it has dropped an attempt which did not end.
pub(super) const ABORTED: &str = "attempt aborted";
/// Time after a pause in which a node may find that deadlines have passed.
const AFTER_PAUSE: Duration = Duration::from_secs(5);
/// Time limit for the last attempts to give their slots back, on a busy host.
const FREE_TIMEOUT: Duration = Duration::from_secs(60);
/// Polling interval.
const PAUSE: Duration = Duration::from_millis(200);

/// Reports each aborted attempt that no pause of its node explains, until `end` is dropped. It
/// follows the logs, because restarts reset the metrics and faults change the times in the logs.
///
/// # Panics
/// Panics if a log cannot be read.
pub async fn watch_aborts(cluster: Arc<ChaosCluster>, mut end: oneshot::Receiver<()>) {
    let open = |id| (id, Tail::of(&cluster.log_path(id)).expect("a node's log"));
    let mut logs: Vec<_> = cluster.ids().into_iter().map(open).collect();
    let mut has_ended = false;
    while !has_ended {
        let since = Instant::now();
        has_ended = tokio::time::timeout(PAUSE, &mut end).await.is_ok();
        for (id, log) in &mut logs {
            let text = log.read().expect("a node's log");
            let resumed = cluster.resumed_at(*id);
            if resumed.is_some_and(|at| since < at + AFTER_PAUSE) {
                continue;
            }
            for line in text.lines().filter(|line| line.contains(ABORTED)) {
                let what = format!("an attempt has stalled on node {id}: {line}");
                cluster.history.violated(Invariant::I14, what);
            }
        }
    }
}

/// Checks that every node has all its slots free. No job may be submitted meanwhile.
pub async fn check_slots(cluster: &ChaosCluster) {
    let deadline = Instant::now() + FREE_TIMEOUT;
    for id in cluster.ids() {
        let client = cluster.client(id, FREE_TIMEOUT);
        while let Err(why) = slots::are_free(&client).await {
            if Instant::now() >= deadline {
                let what = format!("node {id} is not idle in the end: {why}");
                cluster.history.violated(Invariant::I14, what);
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
