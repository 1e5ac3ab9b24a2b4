//! The system calls of a session's programs, the capabilities of its warden, and its CPU weight.

use quorun_harness::is_gvisor;
use quorun_tests::{Client, SharedCluster};
use serde_json::{Value, json};

use super::create;
use super::disk::printed;
use super::docker_run::in_docker;

/// Number of `removexattrat`. A newer engine can allow later calls, which a session lacks.
const LAST_LISTED_CALL: u32 = 466;

const DAC_OVERRIDE: u64 = 1 << 1;
const FSETID: u64 = 1 << 4;
const NET_ADMIN: u64 = 1 << 12;
const SYS_CHROOT: u64 = 1 << 18;
const SYS_PTRACE: u64 = 1 << 19;
const SETFCAP: u64 = 1 << 31;
/// `CHOWN`, `DAC_OVERRIDE`, `FOWNER` and `FSETID`.
const FOR_FILES: u64 = 0x1b;
/// Capabilities of root in a session without set-ID programs.
const OF_ROOT: u64 = 0x4_04fb;

#[test]
async fn system_calls_are_those_of_docker_run() {
    // Programs cannot trace there.
    if is_gvisor() {
        return;
    }
    let page = include_str!("../../../../docs/reference/docker-run.md");
    let source = include_str!("programs/calls.c");
    let script = format!("gcc -x c -o /tmp/calls - <<'END' && /tmp/calls\n{source}END");
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let of_docker = in_docker("root", &script).await;
    assert!(of_docker.contains("\n440 EPERM\n"), "{of_docker}");

    // The container of the second session starts with `SYS_ADMIN`.
    for new in [json!({}), json!({ "permissions": "image", "user": "root" })] {
        let of_session = printed(client, &create(client, &new).await, &script).await;
        assert_eq!(of_session.lines().count(), of_docker.lines().count());
        let mut differences = Vec::new();
        for (line, expected) in of_session.lines().zip(of_docker.lines()) {
            let (call, result) = line.split_once(' ').unwrap();
            let is_right = match call.parse::<u32>() {
                // Docker 20.10 refuses what later versions allow to debuggers.
                Err(_) if call == "process_vm" => result == "allowed",
                Err(_) => result != "allowed" && page.contains(&format!("`{call}`")),
                Ok(number) if number > LAST_LISTED_CALL => result == "ENOSYS",
                // The error of a recent call depends on the engine's age.
                Ok(450..) if result == "ENOSYS" => !expected.ends_with("allowed"),
                Ok(_) => line == expected,
            };
            if !is_right {
                differences.push(format!("{line}, in Docker {expected}"));
            }
        }
        assert!(differences.is_empty(), "{new}: {differences:#?}");
    }
}

/// Checks the permitted capabilities of the threads of a new session's warden.
async fn check_warden(client: &Client, new: Value, of_first: u64, of_disk: u64) {
    let script = "cd /proc/1/task; for id in $(ls -v); do grep CapPrm $id/status; done | cut -f 2";
    let shown = printed(client, &create(client, &new).await, script).await;
    let for_routes = if is_gvisor() { 0 } else { NET_ADMIN };
    let expected = [of_first | for_routes, of_disk, DAC_OVERRIDE]
        .map(|set| format!("{:016x}", set | SYS_PTRACE));
    // In gVisor, no thread receives intercepted calls.
    let threads = if is_gvisor() { 2 } else { 3 };
    assert_eq!(Vec::from_iter(shown.lines()), expected[..threads], "{new}");
}

#[test]
async fn warden_keeps_only_the_needed_capabilities() {
    let without_root = SharedCluster::with_containers().await;
    let of_first = OF_ROOT & !(FSETID | SYS_CHROOT);
    check_warden(without_root.any(), json!({}), of_first, FOR_FILES).await;

    let cluster = SharedCluster::with_root().await;
    check_warden(cluster.any(), json!({}), OF_ROOT, FOR_FILES).await;
    let set_id = if is_gvisor() { 0 } else { SETFCAP };
    let new = json!({ "user": "root" });
    check_warden(cluster.any(), new, OF_ROOT | set_id, FOR_FILES | set_id).await;
}

#[test]
async fn weight_is_that_of_docker_run_for_each_processor() {
    // It has control groups of its own.
    if is_gvisor() {
        return;
    }
    let script = "cd /sys/fs/cgroup; cat cpu.weight 2> /dev/null || cat cpu/cpu.shares";
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let usual: f64 = in_docker("root", script).await.trim().parse().unwrap();
    let two = std::thread::available_parallelism().unwrap().get().min(2);
    for cpus in [0.5, two as f64] {
        let session = create(client, &json!({ "limits": { "cpus": cpus } })).await;
        assert_eq!(
            printed(client, &session, script).await,
            format!("{}\n", usual * cpus)
        );
    }
}
