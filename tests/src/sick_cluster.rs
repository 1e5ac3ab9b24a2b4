//! Three nodes, of which a test makes one sick.

use std::sync::Arc;
use std::time::Duration;

use crate::chaos::caller::Caller;
use crate::chaos::cluster::{ChaosCluster, Shape};
use crate::chaos::plan::Sickness;
use crate::chaos::sick::{Role, SickNode, Work};
use crate::cluster::ELECTION_MS;
use crate::{LONG, within};

/// The node that gets the fault.
pub const SICK: u64 = 3;
/// The other nodes.
pub const HEALTHY: [u64; 2] = [1, 2];
/// Time limit for a fault to be noticed, on a busy host.
pub const NOTICED: Duration = Duration::from_secs(90);

/// Returns the shape of a cluster with the process executor.
#[must_use]
pub fn processes() -> Shape {
    Shape {
        // Only the fault may change the leader, however busy the host is.
        env: vec![(ELECTION_MS.0.to_owned(), "1000".to_owned())],
        ..Shape::default()
    }
}

/// Runs a test with a client of the healthy nodes. The test returns `None` after a violation.
pub async fn run(shape: Shape, test: impl AsyncFnOnce(&ChaosCluster, Caller<'_>) -> Option<()>) {
    let cluster = ChaosCluster::start(&shape, Arc::default()).await;
    let caller = Caller::of_fault(&cluster).avoiding(SICK);
    let ended = Box::pin(test(&cluster, caller)).await;

    let violations = cluster.history.violations();
    assert!(ended.is_some() && violations.is_empty(), "{violations:#?}");
}

/// Waits until the sick node says that it takes no work.
pub async fn until_unready(cluster: &ChaosCluster) {
    within(NOTICED, "the sick node is not ready", async || {
        let answer = cluster.client(SICK, LONG).get("/readyz").await;
        match answer.status.as_u16() {
            503 => Ok(()),
            _ => Err(answer.text()),
        }
    })
    .await;
}

/// Asserts that the work of a node finishes while it is sick, and that the node returns afterwards.
pub async fn is_worked_around(role: Role, sickness: Sickness) {
    run(processes(), async |cluster, _| {
        let work = Work::on(cluster, SICK, role).await?;
        let sick = SickNode::new(cluster, SICK, sickness);
        work.finish(&sick).await?;

        assert!(sick.has_met_fault());
        cluster
            .leader_among(&HEALTHY, NOTICED)
            .await
            .expect("a healthy leader");
        until_unready(cluster).await;
        sick.cure().await
    })
    .await;
}
