//! Runs jobs as child processes without isolation.

use quorun_executor::machines::{AssignedRun, MachineSpec};
use quorun_executor::{Executor, Kind, OutputLog};
use quorun_ledger::action::{Action, Command, RunSpec};
use quorun_ledger::checkpoint::Checkpoint;
use quorun_ledger::session::SessionSettings;
use tokio_util::sync::CancellationToken;

use crate::common;

fn with<F>(test: impl FnOnce(Executor) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let folder = tempfile::tempdir().expect("a folder");
    common::with_executor(
        common::options(Kind::Process, folder.path().to_path_buf()),
        test,
    );
}

/// The tests that all executors share. Only the long run repeats them here.
mod suite {
    use super::with;
    use crate::common;

    suite!(with);
    judging!(with);
    mod contest {
        contest!(super::with);
    }
    files!(with);
    mod network {
        use quorun_ledger::job::Verdict;

        use super::common;

        network!(super::with);
    }
}

#[test]
fn run_of_a_session_names_the_shutdown_that_ends_it() {
    with(|executor| async move {
        let task = common::task(common::bash(), "");
        let machine_spec = MachineSpec {
            environment_files: std::collections::BTreeSet::new(),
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
        let machine = executor
            .machines()
            .start(machine_spec)
            .await
            .expect("a machine");
        let assigned = AssignedRun {
            task: &task,
            spec: &RunSpec::from(Action::Command(Command::shell("sleep 600".to_owned()))),
            settings: &SessionSettings::default(),
            version: 1,
            number: 1,
            is_partly_saved: false,
        };
        let cancel = CancellationToken::new();
        let running = machine.run(assigned, (OutputLog::default(), None), &cancel);
        let stopping = async {
            let mut pids = machine.pids();
            let started = pids.wait_for(|pids| !pids.is_empty());
            drop(
                tokio::time::timeout(common::TIMEOUT, started)
                    .await
                    .expect("the command starts"),
            );
            executor.shutdown().await;
        };
        let (ran, ()) = tokio::join!(running, stopping);
        assert_eq!(ran.unwrap_err().to_string(), "the node is shutting down");
    });
}
