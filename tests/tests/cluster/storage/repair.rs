//! Whole nodes find damage on their disks, and repair it from the others.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::files::{content, copies, put, sha256};

const SCRUB_OFTEN: &str = "--scrub-pause-s=1";

fn plan() -> Plan {
    Plan::new(Executor::Noop).arg("--snapshot-after=10")
}

async fn run_job(client: &Client, bytes: usize) -> Value {
    let stdin: String = std::iter::repeat_with(fastrand::alphanumeric)
        .take(bytes)
        .collect();
    client
        .run(&json!({ "language": "bash", "source": "true", "stdin": stdin }))
        .await
}

/// Starts a cluster whose ledgers are on the disks, and whose logs no longer reach back.
async fn with_jobs(plan: Plan) -> (Cluster, Vec<Value>) {
    let mut cluster = Cluster::start(plan).await;
    let mut jobs = Vec::new();
    for _ in 0..15 {
        jobs.push(run_job(cluster.any(), 6_000).await);
    }
    cluster.settle().await;
    for node in cluster.nodes() {
        eventually("the node has a snapshot", async || {
            let log = node.log();
            let has_one = log.contains("snapshot built") || log.contains("snapshot installed");
            has_one.then_some(()).ok_or(log)
        })
        .await;
    }
    (cluster, jobs)
}

/// Returns the SSTables of a data directory with their contents.
pub(super) fn tables(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut tables = BTreeMap::new();
    for entry in fs::read_dir(data.join("ledger")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "run")
            && let Ok(bytes) = fs::read(&path)
        {
            tables.insert(path, bytes);
        }
    }
    tables
}

/// Overwrites some bytes in the first half of a file, unless a compaction has removed it.
fn corrupt(path: &Path) {
    if let Ok(file) = fs::OpenOptions::new().write(true).open(path) {
        let at = file.metadata().unwrap().len() / 3;
        file.write_all_at(b"damage", at).unwrap();
    }
}

fn corrupt_tables(data: &Path) {
    tables(data).keys().for_each(|path| corrupt(path));
}

/// Damages the ledger of a running node until it notices. A compaction that has read the files
/// already can undo an attempt.
async fn damage_until_noticed(cluster: &mut Cluster, id: u64) {
    let node = cluster.node(id);
    let mut damaged = Vec::new();
    eventually("the node notices the damage", async || {
        // The files of a repair appear only after the node has logged the damage.
        let found = tables(node.data());
        if node.log().contains("repairing it from another member") {
            return Ok(());
        }
        for path in found.into_keys() {
            if !damaged.contains(&path) {
                corrupt(&path);
                damaged.push(path);
            }
        }
        Err("not yet")
    })
    .await;
}

async fn reaches(client: &Client, metric: &str, labels: &[(&str, &str)], least: f64) {
    eventually(metric, async || {
        let value = client.figures().await.sum(metric, labels);
        if value >= least { Ok(()) } else { Err(value) }
    })
    .await;
}

async fn is_repaired(client: &Client) {
    reaches(client, "quorun_repairs_total", &[], 1.0).await;
}

async fn can_back_up(client: &Client) -> bool {
    let answer = Client::try_send(client.request(Method::GET, "/v1/cluster/backup")).await;
    answer.is_ok_and(|answer| answer.status == 200)
}

#[test]
async fn leader_and_follower_repair_themselves_under_load() {
    let (mut cluster, mut jobs) = with_jobs(plan().arg(SCRUB_OFTEN)).await;
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    let healthy = cluster.client(follower % 3 + 1).clone();

    for id in [follower, leader] {
        let load = async {
            loop {
                jobs.push(run_job(&healthy, 10).await);
            }
        };
        let repair = async {
            damage_until_noticed(&mut cluster, id).await;
            is_repaired(cluster.client(id)).await;
        };
        tokio::select! {
            () = load => {}
            () = repair => {}
        }

        cluster.settle().await;
        assert!(can_back_up(cluster.client(id)).await);
    }
    cluster.settle().await;
    cluster.all_show(&jobs).await;
}

#[test]
async fn repair_waits_for_a_member_and_needs_only_one() {
    let (mut cluster, mut jobs) = with_jobs(plan().arg(SCRUB_OFTEN)).await;
    cluster.node(2).kill();
    cluster.node(3).kill();
    damage_until_noticed(&mut cluster, 1).await;
    reaches(cluster.client(1), "quorun_damaged", &[], 1.0).await;

    cluster.node(2).start();
    is_repaired(cluster.client(1)).await;
    cluster.settle().await;
    jobs.push(run_job(cluster.client(1), 10).await);
    cluster.settle().await;
    cluster.all_show(&jobs).await;
}

/// Sets the first byte of all SSTables. `Q` is the right one.
fn set_first_bytes(data: &Path, byte: u8) {
    for path in tables(data).keys() {
        if let Ok(file) = fs::OpenOptions::new().write(true).open(path) {
            file.write_all_at(&[byte], 0).unwrap();
        }
    }
}

/// Damages the SSTables of all nodes for a while, during which clients go on submitting.
async fn returns_when_damage_has_passed(nodes: u16) {
    let (mut cluster, mut jobs) = with_jobs(plan().nodes(nodes).arg(SCRUB_OFTEN)).await;
    let client = cluster.any().clone();
    let load = async {
        let job = json!({ "language": "bash", "source": "true" });
        loop {
            let _ = Client::try_send(client.request(Method::POST, "/v1/jobs").json(&job)).await;
        }
    };
    let damage = eventually("all nodes are damaged", async || {
        let mut damaged = 0.0;
        for node in cluster.nodes() {
            set_first_bytes(node.data(), b'!');
            damaged += node.client().figures().await.sum("quorun_damaged", &[]);
        }
        if damaged < f64::from(nodes) {
            Err(damaged)
        } else {
            Ok(())
        }
    });
    tokio::select! {
        () = load => {}
        () = damage => {}
    }

    for node in cluster.nodes() {
        set_first_bytes(node.data(), b'Q');
    }
    for client in cluster.clients() {
        is_repaired(client).await;
    }
    cluster.settle().await;
    jobs.push(run_job(&client, 10).await);
    cluster.settle().await;
    cluster.all_show(&jobs).await;
    assert!(can_back_up(&client).await);
}

#[test]
async fn single_node_returns_when_damage_has_passed() {
    returns_when_damage_has_passed(1).await;
}

#[test]
async fn all_nodes_return_when_damage_has_passed() {
    returns_when_damage_has_passed(3).await;
}

#[test]
async fn damage_at_start_is_repaired() {
    let damages: [fn(&Path); 4] = [
        corrupt_tables,
        |data| {
            tables(data)
                .keys()
                .for_each(|path| fs::remove_file(path).unwrap());
        },
        |data| corrupt(&data.join("ledger/manifest")),
        |data| fs::remove_dir_all(data.join("ledger")).unwrap(),
    ];
    let (mut cluster, mut jobs) = with_jobs(plan()).await;
    for damage in damages {
        cluster.node(3).kill();
        damage(cluster.node(3).data());
        jobs.push(run_job(cluster.client(1), 10).await);

        cluster.node(3).restart().await;
        is_repaired(cluster.client(3)).await;
        cluster.settle().await;
        cluster.all_show(&jobs).await;
    }

    // The node still knows the membership, which only its ledger had.
    eventually("node 3 leads", async || {
        let answer = cluster
            .any()
            .post_json("/v1/cluster/leader", &json!({ "node": 3 }))
            .await;
        if answer.status == 200 {
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;
    run_job(cluster.client(3), 10).await;
}

#[test]
async fn single_node_names_remedy_and_keeps_its_files() {
    let (mut cluster, jobs) = with_jobs(plan().nodes(1).arg(SCRUB_OFTEN)).await;
    reaches(
        cluster.any(),
        "quorun_scrub_passes_total",
        &[("store", "ledger")],
        1.0,
    )
    .await;
    cluster.stop().await;
    let node = cluster.node(1);
    let intact = tables(node.data());
    for (path, bytes) in &intact {
        fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    }
    let damaged = tables(node.data());

    node.start();
    assert!(!node.ends().await.success());
    let log = node.log();
    let last = log.lines().last().unwrap();
    assert!(
        last.contains("is damaged") && last.contains("quorun restore"),
        "{last}"
    );
    assert!(tables(node.data()) == damaged);

    for (path, bytes) in intact {
        fs::write(path, bytes).unwrap();
    }
    node.restart().await;
    cluster.all_show(&jobs).await;

    // A running node stays, so that it can be asked.
    eventually("the metrics show the damage", async || {
        corrupt_tables(cluster.node(1).data());
        let damaged = cluster.any().figures().await.sum("quorun_damaged", &[]);
        if damaged > 0.0 {
            Ok(())
        } else {
            Err("not yet")
        }
    })
    .await;
    assert!(!can_back_up(cluster.any()).await);
    let probe = cluster.any().get("/readyz?for=requests").await;
    assert!(probe.expect(503).to_string().contains("damaged"));
}

#[test]
async fn files_are_scrubbed_at_bounded_rate() {
    const MIB: f64 = (1 << 20) as f64;
    let mut cluster =
        Cluster::start(plan().nodes(2).arg(SCRUB_OFTEN).arg("--scrub-mb-per-s=1")).await;
    let file = content(1, 4 << 20);
    let began = Instant::now();
    put(cluster.client(1), &file).await.expect(201);
    copies(&cluster, &[1, 2], 1).await;

    let path = cluster.node(2).data().join("files").join(sha256(&file));
    let intact = fs::read(&path).unwrap();
    corrupt(&path);
    eventually("the copy is replaced", async || {
        if fs::read(&path).unwrap() == intact {
            Ok(())
        } else {
            Err("not yet")
        }
    })
    .await;

    // Two passes. The last piece is counted before its delay.
    reaches(
        cluster.client(1),
        "quorun_scrub_bytes_total",
        &[("store", "files")],
        8.0 * MIB,
    )
    .await;
    assert!(began.elapsed().as_secs_f64() >= 7.75);
}
