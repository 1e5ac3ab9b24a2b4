//! The warden's socket on a real engine: wardens use it, and jobs cannot reach it.
//!
//! The node and the sandboxes share a folder only if the tests run on the engine's machine, as root.

use std::path::PathBuf;
use std::process::Command;

use quorun_ledger::job::Verdict;

use crate::common;
use crate::common::docker::{containers, docker, with_labels};

/// Checks that this process can reach the volumes of the engine.
fn local_engine() -> Result<(), String> {
    let info = Command::new("docker")
        .args(["info", "--format", "{{.DockerRootDir}}/volumes"])
        .output();
    // Without an engine, the test fails like all others that require one.
    let Some(info) = info.ok().filter(|info| info.status.success()) else {
        return Ok(());
    };
    let folder = String::from_utf8_lossy(&info.stdout);
    let folder = folder.trim();
    std::fs::read_dir(folder)
        .map(drop)
        .map_err(|error| format!("the engine's volumes in {folder}: {error}"))
}

/// Returns the folder with the sockets of these containers.
fn shared_folder(container: &str) -> PathBuf {
    let volume = "{{range .Mounts}}{{.Source}}{{end}}";
    let folder = PathBuf::from(docker(&["inspect", "--format", volume, container])).join("node");
    assert!(folder.is_dir(), "{} is missing", folder.display());
    folder
}

#[test(needs = local_engine())]
fn warden_uses_socket() {
    with_labels(
        |_| {},
        |executor, labels| async move {
            common::sandboxes(&executor, |counts| counts["warm"] == 1).await;
            let id = &containers(&labels)[0];
            let folder = shared_folder(id);
            let name = docker(&["inspect", "--format", "{{.Name}}", id]);
            let socket = folder.join(name.strip_prefix("/quorun-sandbox-").unwrap());
            assert!(!socket.exists(), "removed after the connect");
            let pid = docker(&["inspect", "--format", "{{.State.Pid}}", id]);
            for descriptor in 0..2 {
                let target = std::fs::read_link(format!("/proc/{pid}/fd/{descriptor}")).unwrap();
                assert!(
                    target.to_str().unwrap().starts_with("socket:"),
                    "{target:?}"
                );
            }
        },
    );
}

/// Tries to read the secrets of the wardens, and to take the place of those that start meanwhile.
const IMPOSTOR: &str = r#"
import errno, os, socket, sys
folder, prefix, first = sys.argv[1], sys.argv[2], int(sys.argv[3])

def refused(action, *arguments):
    try:
        action(*arguments)
    except OSError as error:
        assert error.errno in (errno.EACCES, errno.EPERM), (action, arguments, error)
    else:
        sys.exit(f"{action} {arguments} was possible")

assert not [name for name in os.environ if "SOCKET" in name], os.environ
for _ in range(300):
    refused(os.listdir, folder)
    refused(open, "/proc/1/environ")
    refused(os.listdir, "/proc/1/fd")
    for number in range(first, first + 20):
        caller = socket.socket(socket.AF_UNIX)
        refused(caller.connect, f"{folder}/{prefix}{number}")
        caller.close()
print("nothing")
"#;

#[test(needs = local_engine())]
fn job_cannot_take_the_place_of_a_warden() {
    with_labels(
        |options| {
            options.slots = 2;
            options.max_jobs_per_sandbox = Some(1);
        },
        |executor, labels| async move {
            common::sandboxes(&executor, |counts| counts["warm"] == 2).await;
            let id = &containers(&labels)[0];
            shared_folder(id);
            let name = docker(&["inspect", "--format", "{{.Name}}", id]);
            let socket = name.strip_prefix("/quorun-sandbox-").unwrap();
            let (prefix, number) = socket.rsplit_once('-').unwrap();
            let mut impostor = common::task(common::python(), IMPOSTOR);
            let prefix = format!("{prefix}-");
            impostor.spec.args = ["/.quorun/node", prefix.as_str(), number]
                .map(str::to_owned)
                .to_vec();
            // Each of these jobs makes a sandbox start while the impostor runs.
            let others = async {
                for _ in 0..5 {
                    let job = common::run(&executor, common::task(common::bash(), "echo on"));
                    common::assert_prints(&job.await, b"on\n");
                }
            };
            let (result, ()) = tokio::join!(common::run(&executor, impostor), others);
            assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            common::assert_prints(&result, b"nothing\n");
        },
    );
}
