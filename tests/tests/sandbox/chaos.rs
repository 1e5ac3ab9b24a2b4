//! A chaos run with jobs and sessions in containers.

use quorun_tests::chaos::Settings;
use quorun_tests::chaos::plan::FaultPlan;
use quorun_tests::{Engine, Executor};

use crate::cluster::chaos::{long_run, passes, usual};

#[test(needs = long_run())]
async fn invariants_hold_in_containers() {
    Engine::find().await;
    let settings = Settings {
        executor: Executor::Docker,
        kinds: FaultPlan::usual(Executor::Docker),
        rate: 2.0,
        mix_rate: 0.5,
        ..usual()
    };
    passes(&settings, &["git after a fork", "mmap after a backup"]).await;
}
