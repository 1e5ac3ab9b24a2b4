//! Nodes serve again, without a restart, when their container engine returns.

use quorun_tests::engine_proxy::{EngineProxy, EngineState};
use quorun_tests::{Cluster, Engine, Executor};

use crate::cluster::resource_faults::{Resource, fault_ends_with_its_cause, plan, start_with};

/// Each node's socket of the engine.
struct Engines(Vec<EngineProxy>);

impl Resource for Engines {
    async fn take(&mut self, _: &mut Cluster, node: u64) {
        self.0[node as usize - 1].set(EngineState::Refuses);
    }

    fn give_back(&mut self, _: &mut Cluster, node: u64) {
        self.0[node as usize - 1].set(EngineState::Works);
    }
}

#[test(long)]
async fn engine_returns() {
    Engine::find().await;
    let directory = tempfile::tempdir().unwrap();
    let mut sockets = Vec::new();
    let cluster = start_with(plan(Executor::Docker), async |settings| {
        let socket = EngineProxy::new(&directory.path().join(format!("{}.sock", settings.id)));
        settings.env.push(socket.env());
        sockets.push(socket);
    });
    let cluster = cluster.await;
    fault_ends_with_its_cause(cluster, Engines(sockets)).await;
}
