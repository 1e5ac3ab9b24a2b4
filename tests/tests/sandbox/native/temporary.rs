//! `TMPDIR` belongs to the node: no program is blamed if it is full or gone.

use std::path::{Path, PathBuf};

use quorun_harness::landlock;
use quorun_tests::node::Node;
use quorun_tests::shim::{Lack, Shim};
use quorun_tests::toolchains::program_behind;
use quorun_tests::{Client, Cluster, eventually};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::json;

use super::{new_session, plan_with, run_in};
use crate::cluster::resource_faults::small_disks::can_mount;

/// Waits until `/readyz` has this status, and returns its text.
async fn readiness(client: &Client, status: u16) -> String {
    eventually(&format!("/readyz has {status}"), async || {
        let answer = client.get("/readyz").await;
        if answer.status == status {
            Ok(answer.text())
        } else {
            Err(answer.text())
        }
    })
    .await
}

#[test(needs = landlock().and(can_mount()))]
async fn full_directory_makes_the_node_sick_until_it_has_room() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(plan_with(&["bash"], &[], directory.path())).await;
    let small = directory.path().join("small");
    std::fs::create_dir(&small).unwrap();
    let mount =
        r#"exec unshare -Urm sh -c 'mount -t tmpfs -o size=48m none "$TMPDIR" && exec "$@"' sh"#;
    let mut settings = cluster.joining();
    settings.program = Some(program_behind(mount, directory.path()));
    settings
        .env
        .push(("TMPDIR".to_owned(), small.display().to_string()));
    settings.args.push("--label=small".to_owned());
    // With namespaces, the files of jobs are in memory.
    settings.args.push("--native-isolation=landlock".to_owned());
    let id = cluster.start_joining(settings).await;
    let filler = format!(
        "/proc/{}/root{}/filler",
        cluster.node(id).pid().unwrap(),
        small.display()
    );
    cluster.run_job_on_each_node().await;

    // This job fills the directory by itself, within its limits.
    let large = json!({ "language": "bash", "source": "head -c 60M /dev/zero > large" });
    let mut repeated = 0;
    for _ in 0..3 {
        let done = cluster.client(1).run(&large).await;
        assert_eq!(
            (&done["verdict"], &done["node"]),
            (&json!("accepted"), &json!(1)),
            "{done}"
        );
        repeated += u32::from(done["attempts"] != 1);
    }
    assert!(repeated > 0, "none was given to the small node first");

    std::fs::write(&filler, vec![0; 48 << 20]).unwrap_err();
    assert!(
        readiness(cluster.client(id), 503)
            .await
            .contains("TMPDIR is full")
    );
    std::fs::remove_file(&filler).unwrap();
    let job = json!({ "language": "bash", "source": ":", "requires": ["small"] });
    assert_eq!(cluster.client(1).run(&job).await["verdict"], "accepted");
}

/// Waits until a node that starts names the room that it needs. Returns it in MiB and inodes.
async fn named_room(node: &Node, log_offset: usize) -> (u64, u64) {
    let line = eventually("the node waits, and names its need", async || {
        node.assert_not_exited();
        let log = node.log().split_off(log_offset);
        let line = log.lines().find(|line| line.contains("the start waits"));
        line.map(str::to_owned).ok_or_else(|| log.clone())
    })
    .await;
    assert!(line.contains("TMPDIR"), "{line}");
    let (_, need) = line.split_once(" needs ").unwrap();
    let mut numbers = need.split(' ').filter_map(|word| word.parse().ok());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

async fn assert_serves(node: &mut Node) {
    eventually("the node is ready", async || node.ready().await).await;
    let job = json!({ "language": "bash", "source": "echo served" });
    assert_eq!(node.client().run(&job).await["stdout"], "served\n");
}

/// Returns a stopped node whose `TMPDIR` is the returned directory.
async fn stopped_node(directory: &Path) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start(plan_with(&["bash"], &[], directory)).await;
    let small = directory.join("small");
    std::fs::create_dir(&small).unwrap();
    let node = cluster.node(1);
    node.kill();
    let variable = ("TMPDIR".to_owned(), small.display().to_string());
    node.settings().env.push(variable);
    (cluster, small)
}

#[test(needs = landlock().and(can_mount()))]
async fn start_waits_for_just_the_room_that_it_names() {
    let directory = tempfile::tempdir().unwrap();
    let (mut cluster, small) = stopped_node(directory.path()).await;
    let node = cluster.node(1);

    for (lacks_blocks, fill) in [
        (
            true,
            "for n in $(seq 48); do head -c 1M /dev/zero > $n; done",
        ),
        (false, "seq 2000 | xargs touch"),
    ] {
        let mount = format!(
            r#"exec unshare -Urm sh -c 'mount -t tmpfs -o size=48m,nr_inodes=2000 none "$TMPDIR" &&
                (cd "$TMPDIR" && {fill}) 2> /dev/null; exec "$@"' sh"#
        );
        node.settings().program = Some(program_behind(&mount, directory.path()));
        let log_offset = node.log().len();
        node.start();
        let (mib, inodes) = named_room(node, log_offset).await;

        let pid = node.pid().unwrap();
        let small = small.display();
        for number in 1..=if lacks_blocks { mib } else { inodes } {
            std::fs::remove_file(format!("/proc/{pid}/root{small}/{number}")).unwrap();
        }
        assert_serves(node).await;
        node.kill();
    }
}

#[test(needs = landlock())]
async fn start_waits_for_a_quota_that_the_free_space_does_not_show() {
    let directory = tempfile::tempdir().unwrap();
    let (mut cluster, small) = stopped_node(directory.path()).await;
    let node = cluster.node(1);
    let shim = Shim::new(&small.with_extension("shim"), &small);
    node.settings().env.extend(shim.env());

    for lack in Lack::ALL {
        shim.lack(lack, 0, u32::MAX);
        let log_offset = node.log().len();
        node.start();
        named_room(node, log_offset).await;
        shim.lack(lack, 0, 0);
        assert_serves(node).await;
        node.kill();
    }
}

#[test(needs = landlock().and(can_mount()))]
async fn start_does_not_wait_for_a_small_directory_that_is_read_only() {
    let directory = tempfile::tempdir().unwrap();
    let (mut cluster, _) = stopped_node(directory.path()).await;
    let node = cluster.node(1);
    let mount =
        r#"exec unshare -Urm sh -c 'mount -t tmpfs -o size=8m,ro none "$TMPDIR" && exec "$@"' sh"#;
    node.settings().program = Some(program_behind(mount, directory.path()));
    node.start();
    assert!(!node.ends().await.success());
    let log = node.log();
    assert!(log.contains("Read-only file system"), "{log}");
}

#[test(needs = landlock())]
async fn removed_directory_loses_no_session_and_the_node_returns() {
    let directory = tempfile::tempdir().unwrap();
    let temporary = directory.path().join("tmp");
    std::fs::create_dir(&temporary).unwrap();
    let plan = plan_with(&["python", "bash"], &[], directory.path());
    let cluster = Cluster::start(plan.env("TMPDIR", temporary.to_str().unwrap())).await;
    let client = cluster.any();
    let runs = new_session(client).await;
    let first = run_in(client, &runs, json!({ "command": "echo kept > work.txt" })).await;
    assert_eq!(first["verdict"], "accepted", "{first}");

    // With a file in its place, nothing that the node has started can make the directory again.
    let removed = directory.path().join("removed");
    std::fs::write(&removed, "").unwrap();
    renameat_with(CWD, &temporary, CWD, &removed, RenameFlags::EXCHANGE).unwrap();
    eventually("the directory is removed", async || {
        std::fs::remove_dir_all(&removed)
    })
    .await;
    assert!(readiness(client, 503).await.contains("TMPDIR"));
    std::fs::remove_file(&temporary).unwrap();
    std::fs::create_dir_all(&temporary).unwrap();
    readiness(client, 200).await;

    let second = run_in(client, &runs, json!({ "command": "cat work.txt" })).await;
    assert_eq!(second["stdout"], "kept\n", "{second}");
    let done = client
        .run(&json!({ "language": "python", "source": "print(1)" }))
        .await;
    assert_eq!(done["stdout"], "1\n", "{done}");
}

#[test(needs = landlock())]
async fn file_that_a_cleaner_removes_returns_from_the_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    let temporary = directory.path().join("tmp");
    std::fs::create_dir(&temporary).unwrap();
    let plan = plan_with(&["python", "bash"], &[], directory.path());
    let cluster = Cluster::start(plan.env("TMPDIR", temporary.to_str().unwrap())).await;
    let client = cluster.any();
    let runs = new_session(client).await;
    run_in(
        client,
        &runs,
        json!({ "command": "echo kept > work.txt; touch own" }),
    )
    .await;
    let removal = run_in(client, &runs, json!({ "command": "rm own" })).await;
    assert_eq!(removal["restored"], json!(null), "{removal}");

    let mut cleaner = std::process::Command::new("find");
    cleaner.arg(&temporary);
    cleaner.args(["-name", "work.txt", "-print", "-delete"]);
    assert!(!cleaner.output().unwrap().stdout.is_empty());
    let after = run_in(client, &runs, json!({ "command": "ls; cat work.txt" })).await;
    assert_eq!(after["stdout"], "work.txt\nkept\n", "{after}");
    assert!(after["restored"].is_object(), "{after}");
}
