//! Tests of the pool on a real engine: the number, owners, settings and removal of sandboxes.

use std::collections::BTreeMap;

use quorun_model::Executor;
use quorun_model::job::Verdict;
use quorun_sandbox::Health;

use crate::common;
use crate::common::docker::{containers, docker, require_docker, with_labels, with_options};

/// Command whose output differs between any two sandboxes.
const WHICH: &str = "cksum < /proc/self/mountinfo";

#[test]
fn jobs_of_different_keys_share_no_sandbox() {
    with_options(
        |options| options.slots = 2,
        |judge| async move {
            let jobs = (0..24).map(|number| {
                let judge = judge.clone();
                async move {
                    let owner = ["", "one", "two"][number % 3];
                    let mut task = common::task(common::bash(), WHICH);
                    task.spec.isolation_key = Some(owner.to_owned()).filter(|o| !o.is_empty());
                    let result = common::run(&judge, task).await;
                    assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
                    (result.output.stdout, owner)
                }
            });
            // There are never more concurrent jobs than slots, as on a node.
            let ran: Vec<_> = {
                use futures::StreamExt;
                futures::stream::iter(jobs).buffered(2).collect().await
            };
            let mut owners = BTreeMap::new();
            for (sandbox, owner) in &ran {
                let known = owners.entry(sandbox).or_insert(owner);
                assert_eq!(*known, owner, "two owners in one sandbox");
            }
            let mut jobs: BTreeMap<_, u32> = BTreeMap::new();
            for (sandbox, _) in &ran {
                *jobs.entry(sandbox).or_default() += 1;
            }
            assert!(owners.len() >= 3, "{owners:?}");
            assert!(jobs.values().any(|n| *n > 1), "none served twice: {jobs:?}");
        },
    );
}

#[test]
fn sandbox_has_no_network() {
    with_labels(
        |options| {
            options.slots = 24;
            options.images = vec![(common::IMAGE.to_owned(), 64 << 10)];
        },
        |judge, labels| async move {
            let result = common::run(&judge, {
                let mut task = common::task(common::bash(), "ls /sys/class/net");
                task.spec.limits.memory_kb = 64 << 10;
                task
            });
            common::assert_prints(&result.await, b"lo\n");
            common::sandboxes(&judge, |counts| counts["warm"] == 24).await;
            let ids = containers(&labels);
            assert_eq!(ids.len(), 24);
            let networks = "{{.HostConfig.NetworkMode}} {{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}";
            let mut arguments = vec!["inspect", "--format", networks];
            arguments.extend(ids.iter().map(String::as_str));
            for line in docker(&arguments).lines() {
                // Engines list either the network "none" or no network.
                assert!(["none none", "none"].contains(&line.trim()), "{line}");
            }
            let bridge = "{{range $id, $_ := .Containers}}{{$id}} {{end}}";
            let endpoints = docker(&["network", "inspect", "bridge", "--format", bridge]);
            for id in &ids {
                assert!(!endpoints.contains(id.as_str()), "{id} is on the bridge");
            }
        },
    );
}

#[test]
fn unknown_runtime_is_rejected_with_known_ones() {
    require_docker();
    let directory = tempfile::tempdir().unwrap();
    let mut options = common::options(Executor::Docker, directory.path().to_path_buf());
    options.runtime = Some("no-such-runtime".to_owned());
    let known = docker(&[
        "info",
        "--format",
        "{{range $name, $_ := .Runtimes}}{{$name}} {{end}}",
    ]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let (judge, upkeep) = quorun_judge::start(options).unwrap();
        let upkeep = tokio::spawn(upkeep);
        let mut health = judge.health();
        let refused = |health: &Health| matches!(health, Health::NotReady { reason } if reason.contains("no-such-runtime"));
        let wait = health.wait_for(refused);
        let health = tokio::time::timeout(common::TIMEOUT, wait)
            .await
            .unwrap()
            .unwrap()
            .clone();
        let Health::NotReady { reason } = health else {
            unreachable!("it was waited for")
        };
        assert!(known.split_whitespace().count() >= 1);
        for name in known.split_whitespace() {
            assert!(reason.contains(name), "{reason} does not name {name}");
        }
        judge.shutdown().await;
        upkeep.await.unwrap();
    });
}

#[test]
fn runtime_is_configurable() {
    require_docker();
    let known = docker(&[
        "info",
        "--format",
        "{{range $name, $_ := .Runtimes}}{{$name}} {{end}}",
    ]);
    for name in ["runc", "io.containerd.runc.v2"] {
        if !known.split_whitespace().any(|k| k == name) {
            continue;
        }
        with_labels(
            |options| options.runtime = Some(name.to_owned()),
            move |judge, labels| async move {
                let result = common::run(&judge, common::task(common::bash(), "echo on")).await;
                common::assert_prints(&result, b"on\n");
                let id = containers(&labels).pop().unwrap();
                let used = docker(&["inspect", "--format", "{{.HostConfig.Runtime}}", &id]);
                assert_eq!(used, name);
            },
        );
    }
}

#[test]
fn empty_files_do_not_exhaust_memory() {
    with_options(
        |options| options.images = vec![(common::IMAGE.to_owned(), 64 << 10)],
        |judge| async move {
            for directory in ["/box", "/tmp"] {
                let source = format!(
                    "cd {directory}; n=0; while : 2>/dev/null > $n; do n=$((n+1)); done; echo $n"
                );
                let mut task = common::task(common::bash(), source);
                task.spec.limits.memory_kb = 64 << 10;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
                let made = String::from_utf8_lossy(&result.output.stdout)
                    .trim()
                    .to_owned();
                let made: u64 = made.parse().unwrap();
                assert!((1000..=4096).contains(&made), "{made}");
            }
        },
    );
}

#[test]
fn files_and_processes_do_not_get_the_memory_of_templates() {
    with_options(
        |_| {},
        |judge| async move {
            let files = "head -c 60M /dev/zero > /box/a; head -c 30M /dev/zero > /tmp/b";
            for (mebibytes, verdict) in [(50, Verdict::Accepted), (75, Verdict::MemoryLimit)] {
                let holder =
                    format!("import time; x = b'x' * ({mebibytes} << 20); time.sleep(0.5)");
                let mut task =
                    common::task(common::bash(), format!("{files}; python3 -c \"{holder}\""));
                task.spec.limits.memory_kb = 128 << 10;
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, verdict, "{result:?}");
            }
        },
    );
}

/// The engine completes a creation that a killed node has asked for, however late.
#[test]
fn orphan_that_appears_after_the_start_is_removed() {
    with_labels(
        |_| {},
        |_judge, own| async move {
            let late = || {
                let labels = [
                    format!("--label=quorun.cluster={}", own.cluster),
                    format!("--label=quorun.node={}", own.node),
                    format!("--label=quorun.incarnation={}", own.incarnation - 1),
                ];
                let labels = labels.each_ref().map(String::as_str);
                docker(&[&["create"][..], &labels, &[common::IMAGE, "true"]].concat())
            };
            let orphan = late();
            let removed = async {
                while containers(&own).contains(&orphan) {
                    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
                }
            };
            let removed = tokio::time::timeout(common::TIMEOUT, removed).await;
            removed.expect("the orphan is removed");
            // The shutdown removes this one.
            late();
        },
    );
}

#[test]
fn orphans_of_lost_peer_are_removed() {
    with_labels(
        |_| {},
        |judge, own| async move {
            common::sandboxes(&judge, |counts| counts["warm"] == 1).await;
            let peer = own.node + 1_000_000;
            let left = |node: u64, incarnation: u64| {
                let labels = [
                    format!("quorun.cluster={}", own.cluster),
                    format!("quorun.node={node}"),
                    format!("quorun.incarnation={incarnation}"),
                ];
                let mut arguments = vec!["create", "--network=none"];
                for label in &labels {
                    arguments.extend(["--label", label]);
                }
                arguments.extend([common::IMAGE, "true"]);
                docker(&arguments)
            };
            let (old, last, newer) = (left(peer, 3), left(peer, 4), left(peer, 5));
            let other = left(peer + 1, 4);
            let mut labels = own.clone();
            labels.node = peer;
            judge.remove_orphans_of(peer, 4).await;
            assert_eq!(containers(&labels), [newer.as_str()], "not {old}, {last}");
            // Repeating the removal is harmless, and a node's own sandboxes are not removed as
            // those of a peer.
            judge.remove_orphans_of(peer, 4).await;
            let before = containers(&own);
            judge.remove_orphans_of(own.node, own.incarnation).await;
            assert_eq!(containers(&own), before);
            docker(&["rm", &newer, &other]);
        },
    );
}

#[test]
fn only_program_can_open_its_stdin() {
    with_options(
        |_| {},
        |judge| async move {
            // PHP does the same: it resolves the name of a file before it opens the file.
            let source = "file=$(readlink /proc/self/fd/0); cat \"$file\"; echo x > \"$file\"; echo \"$file\"";
            let mut task = common::task(common::bash(), source);
            task.spec.stdin = "secret\n".into();
            let result = common::run(&judge, task).await;
            let stdout = String::from_utf8_lossy(&result.output.stdout).into_owned();
            let (input, name) = stdout.split_once('\n').unwrap();
            assert_eq!(input, "secret", "{result:?}");
            // Neither the program's compiler nor the next job can read the stdin.
            let probe = format!("cat {} > seen; :", name.trim());
            let compile = ["bash", "-c", &probe];
            let language = common::language("looking", Some(&compile), &["bash", "{source}"]);
            let mut task = common::task(language, "cat seen");
            task.spec.stdin = "secret\n".into();
            common::assert_prints(&common::run(&judge, task).await, b"");
            let source = format!("ls {}; cat", name.trim());
            let result = common::run(&judge, common::task(common::bash(), source)).await;
            common::assert_prints(&result, format!("{}\n", name.trim()).as_bytes());
        },
    );
}
