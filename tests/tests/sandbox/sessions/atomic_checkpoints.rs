//! A checkpoint is one instant of the disk, and programs notice nothing but the pause.

use quorun_tests::{Client, SharedCluster};
use serde_json::json;

use super::create;
use super::disk::printed;
use super::restores::fork;

/// Creates a session with the programs of these tests. It starts a command in the background, and
/// returns when that has created `NAME.ready`.
async fn start(client: &Client, name: &str, command: &str) -> String {
    let files = [
        ("writer.py", include_str!("programs/writer.py")),
        ("bystander.py", include_str!("programs/bystander.py")),
        ("debugger.py", include_str!("programs/debugger.py")),
    ]
    .map(|(name, content)| json!({ "name": name, "content": content }));
    let session = create(client, &json!({ "files": files })).await;
    add(client, &session, name, command).await;
    session
}

async fn add(client: &Client, session: &str, name: &str, command: &str) {
    let text =
        format!("{command} > {name}.log 2>&1 & until [ -e {name}.ready ]; do sleep 0.05; done");
    printed(client, session, &text).await;
}

/// Returns forks of a writer's session, each from another checkpoint.
async fn forks(client: &Client, session: &str, kind: &str) -> Vec<String> {
    let mut copies = Vec::new();
    for _ in 0..quorun_harness::by_profile(2, 3) {
        // The log is empty while the writer works.
        assert_eq!(
            printed(client, session, &format!("cat {kind}.log")).await,
            ""
        );
        copies.push(fork(client, session).await);
    }
    copies
}

/// Checks the invariant of a writer in forks of its session. Removes the session first, because the
/// writer keeps a core busy.
async fn check_forks(client: &Client, session: &str, kind: &str) {
    let copies = forks(client, session, kind).await;
    client.delete(session).await;
    check_copies(client, &copies, kind).await;
}

async fn check_copies(client: &Client, copies: &[String], kind: &str) {
    for (round, copy) in copies.iter().enumerate() {
        let checked = printed(client, copy, &format!("python3 writer.py {kind} check")).await;
        assert_eq!(checked, "True\n", "{kind}, round {round}");
        client.delete(copy).await;
    }
}

async fn check_writer(cluster: SharedCluster, kind: &str) {
    let session = start(cluster.any(), kind, &format!("python3 writer.py {kind}")).await;
    check_forks(cluster.any(), &session, kind).await;
}

#[test(long)]
async fn database_with_rollback_journal_is_whole() {
    check_writer(SharedCluster::with_containers().await, "delete").await;
}

#[test]
async fn database_with_write_ahead_log_is_whole() {
    check_writer(SharedCluster::with_containers().await, "wal").await;
}

#[test]
async fn mapped_file_is_one_instant() {
    check_writer(SharedCluster::with_containers().await, "mmap").await;
}

#[test]
async fn file_that_new_processes_move_exists_once() {
    check_writer(SharedCluster::with_containers().await, "forks").await;
}

#[test]
async fn database_is_whole_without_a_container() {
    check_writer(SharedCluster::with_processes().await, "delete").await;
}

#[test]
async fn writer_under_a_debugger_is_paused() {
    // Programs in gVisor cannot trace.
    let cluster = match quorun_harness::is_gvisor() {
        true => SharedCluster::with_processes().await,
        false => SharedCluster::with_containers().await,
    };
    let command = "ONE_THREAD=1 python3 debugger.py python3 writer.py mmap";
    let session = start(cluster.any(), "mmap", command).await;
    check_forks(cluster.any(), &session, "mmap").await;
}

#[test]
async fn traced_writer_that_blocks_signals_is_paused_and_goes_on() {
    // Programs in gVisor cannot trace.
    if quorun_harness::is_gvisor() {
        return;
    }
    let cluster = SharedCluster::with_containers().await;
    for command in [
        "ONE_THREAD=1 BLOCKS_SIGNALS=1 python3 debugger.py python3 writer.py mmap",
        "(ONE_THREAD=1 BLOCKS_SIGNALS=1 TRACEME=1 python3 writer.py mmap &)",
    ] {
        let session = start(cluster.any(), "mmap", command).await;
        let goes_on =
            "head -c8 mmap > before; while cmp -sn8 mmap before; do sleep 0.05; done; cat mmap.log";
        assert_eq!(printed(cluster.any(), &session, goes_on).await, "");
        let copy = fork(cluster.any(), &session).await;
        cluster.any().delete(&session).await;
        let checked = printed(cluster.any(), &copy, "python3 writer.py mmap check").await;
        assert_eq!(checked, "True\n", "{command}");
    }
}

/// The mapped file makes every checkpoint pause the programs.
#[test]
async fn programs_notice_no_pause() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = start(client, "mmap", "python3 writer.py mmap").await;
    // In gVisor, a pause cuts transfers short, and an orphaned group with a stopped process is hung up.
    let bystander = match quorun_harness::is_gvisor() {
        true => "bash -c 'set -m; python3 bystander.py read write & set +m; wait'",
        false => "python3 bystander.py",
    };
    add(client, &session, "bystander", bystander).await;
    // A shell with job control goes on if its job is stopped, and reports that.
    let shell = "bash -c 'set -m; touch shell.ready; (until [ -e end ]; do sleep 0.01 || echo woken; done); echo $?; jobs'";
    add(client, &session, "shell", shell).await;
    for _ in 0..5 {
        printed(client, &session, "true").await;
    }
    let copies = forks(client, &session, "mmap").await;
    let end = "touch end; until [ -s bystander.log -a -s shell.log ]; do sleep 0.05; done; cat bystander.log shell.log";
    assert_eq!(printed(client, &session, end).await, "[]\n0\n");
    client.delete(&session).await;
    check_copies(client, &copies, "mmap").await;
}
