//! A disk lacks blocks or inodes at any write of a node. The node stays up, names the cause and the
//! room that it needs, serves once it has that room, and loses no job that it has accepted.
//!
//! The shim refuses chosen calls without warning. The small disks run out for real.

use std::time::Duration;

use quorun_harness::by_profile;
use quorun_tests::node::Node;
use quorun_tests::shim::Lack;
use quorun_tests::{Client, Cluster, Executor, LONG, Plan, Shim, eventually, say, within};
use reqwest::Method;
use serde_json::json;

use super::small_disks::{SmallDisks, can_mount};
use super::{PATIENCE, Resource, fault_ends_with_its_cause, plan};

/// Returns when the node is not ready, and gives both texts as the reason.
pub async fn names_its_need(node: &mut Node, cause: &str, need: &str) {
    let what = format!("node {} says {cause:?} and {need:?}", node.id());
    eventually(&what, async || match node.ready().await {
        Err(reason) if reason.contains(cause) && reason.contains(need) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

/// Submits a job of about this size, which does not compress. Returns its id if it was accepted.
async fn submit(client: &Client, bytes: usize) -> Result<String, String> {
    let text: String = std::iter::repeat_with(fastrand::alphanumeric)
        .take(bytes)
        .collect();
    let job = json!({ "language": "bash", "source": "true", "stdin": text });
    let request = client.request(Method::POST, "/v1/jobs").json(&job);
    let answer = Client::try_send(request.timeout(PATIENCE)).await;
    let answer = answer.map_err(|error| error.to_string())?;
    if !answer.status.is_success() {
        return Err(answer.text());
    }
    Ok(answer.json()["id"].as_str().unwrap().to_owned())
}

/// Returns the id of a new job, once the node is ready and has accepted it.
async fn serves(node: &mut Node, after: &str) -> String {
    let deadline = by_profile(LONG, Duration::from_secs(30));
    within(
        deadline,
        &format!("the node serves after {after}"),
        async || {
            node.ready().await?;
            submit(node.client(), 10).await
        },
    )
    .await
}

async fn has_all(node: &Node, accepted: &[String]) {
    for id in accepted {
        node.client().finished(id).await;
    }
}

/// Returns a cluster of one stopped node with a shim.
async fn alone(plan: Plan) -> (Cluster, Shim) {
    let mut cluster = Cluster::start(plan.nodes(1)).await;
    let node = cluster.node(1);
    node.kill();
    let shim = Shim::new(&node.data().with_extension("shim"), node.data());
    node.settings().env.extend(shim.env());
    (cluster, shim)
}

#[test]
async fn start_waits_for_room_at_each_write() {
    let (mut cluster, shim) = alone(Plan::new(Executor::Process)).await;
    let node = cluster.node(1);
    let mut accepted = Vec::new();
    for lack in by_profile(&[Lack::Blocks][..], &Lack::ALL) {
        // Each call gets its turn, until a start needs fewer.
        for after in by_profile(0..1, 0..100) {
            shim.lack(*lack, after, 1 + after % 4);
            node.start();
            accepted.push(serves(node, &format!("a lack of {lack:?} at call {after}")).await);
            node.kill();
            if !shim.has_lacked() {
                break;
            }
        }
    }

    shim.clear();
    node.restart().await;
    has_all(node, &accepted).await;
    assert!(node.log().contains("the start needs"));
    say(&format!("{} starts", accepted.len()));
}

#[test(long)]
async fn first_start_waits_for_room_at_each_write() {
    let (mut cluster, shim) = alone(Plan::new(Executor::Process)).await;
    let node = cluster.node(1);
    let mut starts = 0;
    for lack in Lack::ALL {
        // The writes between these fill the write-ahead files with zeros.
        for after in (0..80).chain([1_000]).chain(2_055..2_100) {
            std::fs::remove_dir_all(node.data()).unwrap();
            shim.lack(lack, after, 1 + after % 4);
            node.start();
            serves(node, &format!("a lack of {lack:?} at call {after}")).await;
            node.kill();
            if !shim.has_lacked() {
                break;
            }
            starts += 1;
        }
    }
    say(&format!("{starts} first starts"));
}

/// Reclaiming makes the node write all its files each second, and replace the log's database.
#[test(long)]
async fn running_node_waits_for_room_at_each_write() {
    // A round has at least this many calls of a kind on the files whose paths have the text.
    const CALLS: [(Lack, &str, u32); 14] = [
        (Lack::Blocks, "/log/db", 8),
        (Lack::Blocks, "/log/draft", 6),
        (Lack::Blocks, "/log/snap", 3),
        (Lack::Blocks, "/log/write-ahead", 4),
        (Lack::Blocks, "/log.watermark", 2),
        (Lack::Blocks, "/ledger", 8),
        (Lack::Blocks, "", 8),
        (Lack::Inodes, "/log", 12),
        (Lack::Inodes, "/ledger", 8),
        (Lack::LateBlocks, "/log/db", 8),
        (Lack::LateBlocks, "/log/draft", 10),
        (Lack::LateBlocks, "/log/write-ahead", 4),
        (Lack::LateBlocks, "/ledger", 8),
        (Lack::LateBlocks, "", 8),
    ];
    let (mut cluster, shim) = alone(plan(Executor::Noop).arg("--reclaim-interval-s=1")).await;
    let node = cluster.node(1);
    shim.track(true);
    node.restart().await;

    let mut accepted = Vec::new();
    let mut trials = 0;
    for (lack, part, calls) in CALLS {
        for after in 0..calls {
            let what = format!("a lack of {lack:?} after {after} calls on {part:?}");
            shim.only(part);
            shim.lack(lack, after, 1 + after % 3);
            eventually(&what, async || {
                node.assert_not_exited();
                accepted.extend(submit(node.client(), 5_000).await);
                shim.is_lack_over().then_some(()).ok_or("it has not ended")
            })
            .await;
            accepted.push(serves(node, &what).await);
            trials += 1;
        }

        shim.power_loss_now(trials % 3);
        assert_eq!(node.ends().await.code(), Some(137));
        shim.clear();
        node.restart().await;
    }
    has_all(node, &accepted).await;
    say(&format!("{trials} lacks of room, {} jobs", accepted.len()));
}

#[test(long)]
async fn node_that_waits_for_room_can_be_stopped() {
    let (mut cluster, shim) = alone(Plan::new(Executor::Noop)).await;
    let node = cluster.node(1);
    node.restart().await;
    let mut accepted = Vec::new();
    shim.only("/log/db");
    shim.disk_full(true);
    eventually("the log waits", async || {
        node.assert_not_exited();
        accepted.extend(submit(node.client(), 100_000).await);
        let waits = node.log().contains("the log waits until its disk has room");
        waits.then_some(()).ok_or("it does not")
    })
    .await;
    names_its_need(node, "No space left", "the log needs").await;
    node.stop().await;

    shim.clear();
    node.restart().await;
    has_all(node, &accepted).await;
}

struct Inodes<'a>(&'a SmallDisks);

impl Resource for Inodes<'_> {
    async fn take(&mut self, cluster: &mut Cluster, node: u64) {
        self.0.take_inodes(node);
        names_its_need(cluster.node(node), "inodes left", "needs").await;
    }

    fn give_back(&mut self, _: &mut Cluster, node: u64) {
        self.0.return_inodes(node);
    }
}

#[test(long, needs = can_mount())]
async fn inodes_return() {
    let plan = plan(Executor::Process).arg("--min-free-mb=32");
    let (disks, cluster) = SmallDisks::start(plan.arg("--reclaim-interval-s=1"), 128).await;
    fault_ends_with_its_cause(cluster, Inodes(&disks)).await;
}

#[test(long, needs = can_mount())]
async fn snapshot_needs_room_for_one_copy() {
    const MIB: u64 = 60;
    let plan = Plan::new(Executor::Noop).arg("--min-free-mb=8");
    let (disks, mut cluster) = SmallDisks::start(plan.arg("--reclaim-interval-s=3"), 400).await;
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    cluster.node(follower).stop().await;
    let client = cluster.client(leader).clone();
    for _ in 0..4 * MIB {
        eventually("a job is accepted", async || submit(&client, 1 << 18).await).await;
    }
    let rounds = |node: &Node| node.log().matches("removed data was erased").count();
    for node in cluster.nodes().filter(|node| node.runs()) {
        let before = rounds(node);
        eventually("the log is purged", async || {
            submit(&client, 10).await?;
            (rounds(node) >= before + 2)
                .then_some(())
                .ok_or("not yet".to_owned())
        })
        .await;
    }

    disks.leave(follower, MIB / 2);
    let node = cluster.node(follower);
    node.start();
    names_its_need(node, "MiB left", "a snapshot needs").await;
    assert!(!node.log().contains("receiving a snapshot"));

    disks.leave(follower, MIB * 3 / 2);
    serves(node, "it has got room for one copy").await;
    assert!(node.log().contains("snapshot installed"));
    cluster.settle().await;
}

#[test(long, needs = can_mount())]
async fn sudden_fillings_end_no_node() {
    const FILLINGS: usize = 100;
    let plan = Plan::new(Executor::Noop).nodes(1);
    let (disks, mut cluster) = SmallDisks::start(plan, 900).await;
    let client = cluster.any().clone();
    let node = cluster.node(1);

    let mut loaded = Vec::new();
    let load = async {
        loop {
            loaded.extend(submit(&client, 40_000).await);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let mut accepted = Vec::new();
    let fillings = async {
        for filling in 1..=FILLINGS {
            // Each filling meets the node at another point of its work.
            tokio::time::sleep(Duration::from_millis(fastrand::u64(..500))).await;
            disks.leave(1, 0);
            names_its_need(node, "MiB left", "needs").await;
            disks.remove_filler(1);
            accepted.push(serves(node, &format!("filling {filling}")).await);
        }
    };
    tokio::select! {
        _ = load => {}
        () = fillings => {}
    }

    accepted.append(&mut loaded);
    let reopened = node.log().matches("the log was opened again").count();
    node.restart().await;
    has_all(node, &accepted).await;
    say(&format!(
        "{FILLINGS} fillings, {reopened} of them met by sled, {} jobs",
        accepted.len()
    ));
}
