//! The warden's socket on a real engine: wardens use it, and jobs cannot reach it.
//!
//! The tests must run on the engine's host, as root.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use quorun_model::job::Verdict;

use crate::common;
use crate::common::docker::{containers, docker, rerun, with_labels, with_options};
use crate::parallel::checked;

/// Checks that this process can reach the volumes of the engine.
fn local_engine() -> Result<(), String> {
    let info = Command::new("docker")
        .args(["info", "--format", "{{.DockerRootDir}}/volumes"])
        .output();
    // Without an engine, the test fails like all others that require one.
    let Some(info) = info.ok().filter(|info| info.status.success()) else {
        return Ok(());
    };
    let directory = String::from_utf8_lossy(&info.stdout);
    let directory = directory.trim();
    std::fs::read_dir(directory)
        .map(drop)
        .map_err(|error| format!("the engine's volumes in {directory}: {error}"))
}

/// Returns the directory with the sockets of these containers.
fn shared_directory(container: &str) -> PathBuf {
    let volume = "{{range .Mounts}}{{.Source}}{{end}}";
    let directory = PathBuf::from(docker(&["inspect", "--format", volume, container])).join("node");
    assert!(directory.is_dir(), "{} is missing", directory.display());
    directory
}

#[test(needs = local_engine())]
fn warden_uses_socket() {
    with_labels(
        |_| {},
        |judge, labels| async move {
            common::sandboxes(&judge, |counts| counts["warm"] == 1).await;
            let id = &containers(&labels)[0];
            let directory = shared_directory(id);
            let name = docker(&["inspect", "--format", "{{.Name}}", id]);
            let socket = directory.join(name.strip_prefix("/quorun-sandbox-").unwrap());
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

/// Variable of the test's process that is not root.
const WITHOUT_ROOT: &str = "QUORUN_TEST_WITHOUT_ROOT";

/// Returns the group that may use the engine, if this process can start one of another user.
fn engine_group() -> Result<u32, String> {
    let socket = std::fs::metadata("/var/run/docker.sock").map_err(|error| error.to_string())?;
    let is_root = std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0);
    let can_change = is_root || std::env::var_os(WITHOUT_ROOT).is_some();
    (can_change && socket.mode() & 0o060 == 0o060)
        .then_some(socket.gid())
        .ok_or_else(|| "root, and a group that may use the engine".to_owned())
}

#[test(needs = engine_group())]
fn node_without_root_has_sockets_that_jobs_cannot_reach() {
    if std::env::var_os(WITHOUT_ROOT).is_none() {
        let nobody = 65534;
        // The user may not enter the directories of the build.
        let mut test = Command::new("/proc/self/exe");
        test.uid(nobody).gid(engine_group().unwrap());
        test.env(WITHOUT_ROOT, "1").env("HOME", "/nonexistent");
        // It may not write to the files of the test run either.
        test.env_remove("QUORUN_TEST_CLUSTERS");
        return rerun(test.env_remove("TMPDIR").current_dir("/"));
    }
    with_options(
        |_| {},
        |judge| async move {
            let source =
                "grep -c private/node /proc/mounts; cd /.quorun/private/node || echo kept out";
            let result = common::run(&judge, common::task(common::bash(), source)).await;
            assert_eq!(result.output.stdout, "1\nkept out\n", "{result:?}");

            // Pipes between the sandboxes need the sockets, and the node sees nothing of a hidden case.
            let mut task = common::task(common::bash(), "echo said");
            task.spec.tests = common::cases(&[("", None)]);
            task.spec.tests[0].hidden = true;
            let task = checked(task, "read word; [ $word = said ] && exit 42", true);
            let result = common::run(&judge, task).await;
            assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            assert_eq!(result.output.tests[0].stdout, "");
        },
    );
}

/// Tries to read the secrets of the wardens, and to take the place of those that start meanwhile.
const IMPOSTOR: &str = r#"
import errno, os, socket, sys
directory, prefix, first = sys.argv[1], sys.argv[2], int(sys.argv[3])

def refused(action, *arguments):
    try:
        action(*arguments)
    except OSError as error:
        assert error.errno in (errno.EACCES, errno.EPERM), (action, arguments, error)
    else:
        sys.exit(f"{action} {arguments} was possible")

assert not [name for name in os.environ if "SOCKET" in name], os.environ
for _ in range(300):
    refused(os.listdir, directory)
    refused(open, "/proc/1/environ")
    refused(os.listdir, "/proc/1/fd")
    for number in range(first, first + 20):
        caller = socket.socket(socket.AF_UNIX)
        refused(caller.connect, f"{directory}/{prefix}{number}")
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
        |judge, labels| async move {
            common::sandboxes(&judge, |counts| counts["warm"] == 2).await;
            let id = &containers(&labels)[0];
            shared_directory(id);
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
                    let job = common::run(&judge, common::task(common::bash(), "echo on"));
                    common::assert_prints(&job.await, b"on\n");
                }
            };
            let (result, ()) = tokio::join!(common::run(&judge, impostor), others);
            assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            common::assert_prints(&result, b"nothing\n");
        },
    );
}
