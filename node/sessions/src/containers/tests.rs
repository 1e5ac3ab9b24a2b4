//! A run in a container of the process executor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorun_judge::{Task, Work};
use quorun_ledger::session::SessionSettings;
use quorun_model::action::{Action, Command, RunSpec};
use quorun_model::checkpoint::Checkpoint;
use quorun_model::{Executor, JobId, JobSpec, Language, Limits, StepLimits};
use quorun_sandbox::containers::ContainerSpec;
use quorun_sandbox::{JobFiles, Labels, Options, OutputLog, Sandboxes};
use tokio_util::sync::CancellationToken;

use super::{AssignedRun, Container};

/// Time that only a hang takes.
const TIMEOUT: Duration = Duration::from_secs(120);

fn task() -> Task {
    let limits = Limits {
        cpu_ms: 20_000,
        wall_ms: 60_000,
        memory_kb: 256 << 10,
        processes: 64,
        ..Limits::default()
    };
    let language = Language {
        name: "bash".to_owned(),
        aliases: Vec::new(),
        title: String::new(),
        image: String::new(),
        source: "main".to_owned(),
        compile: None,
        run: vec!["bash".to_owned()],
        env: BTreeMap::new(),
        zygote: BTreeMap::new(),
        preload: Vec::new(),
        extensions: Vec::new(),
        limits,
        compile_limits: StepLimits {
            cpu_ms: 1,
            wall_ms: 1,
        },
        example: String::new(),
        version_command: None,
        requires: Vec::new(),
        network: Vec::new(),
    };
    Task {
        work: Work::SessionRun,
        job: JobId::from_slice(&[0; 16]).unwrap(),
        attempt: 1,
        spec: JobSpec {
            limits,
            ..JobSpec::default()
        },
        language,
        checker: None,
        grader: None,
        solution: None,
        files: JobFiles::default(),
        network: None,
    }
}

#[tokio::test]
async fn run_names_the_shutdown_that_ends_it() {
    quorun_sandbox::provide_warden(&quorun_embedded::WARDEN);
    let directory = tempfile::tempdir().unwrap();
    let options = Options::new(
        Executor::Process,
        1,
        Labels::default(),
        directory.path().to_owned(),
    );
    let sandboxes = Sandboxes::new(quorun_sandbox::open(&options).unwrap(), &options);

    let task = task();
    let spec = ContainerSpec {
        environment_files: BTreeSet::new(),
        image: task.language.image.clone(),
        may_pull: false,
        limits: task.spec.limits,
        millicpus: 1000,
        disk_bytes: 1 << 20,
        may_be_root: false,
        allows_set_id: false,
        has_image_permissions: false,
        begins_plain: false,
        is_starting_point: false,
        owner: None,
        checkpoint: Checkpoint::default(),
        files: task.files.clone(),
        file_bytes: 1 << 20,
    };
    let peers = super::Peers {
        own_id: uuid::Uuid::nil(),
        connections: tokio::sync::mpsc::unbounded_channel().0,
    };
    let container = Container::start(&sandboxes.containers, spec, peers)
        .await
        .unwrap();

    let assigned = AssignedRun {
        task: &task,
        spec: &RunSpec::from(Action::Command(Command::shell("sleep 600".to_owned()))),
        settings: &SessionSettings::default(),
        version: 1,
        number: 1,
        is_partly_saved: false,
        may_share_uploads: true,
    };
    let cancel = CancellationToken::new();
    let running = container.run(assigned, (OutputLog::default(), None), &cancel);
    let stopping = async {
        let mut pids = container.pids();
        let started = tokio::time::timeout(TIMEOUT, pids.wait_for(|pids| !pids.is_empty()));
        drop(started.await.expect("the command starts"));
        sandboxes.close().await;
    };
    let (ran, ()) = tokio::join!(running, stopping);
    assert_eq!(ran.unwrap_err().to_string(), "the node is shutting down");
}
