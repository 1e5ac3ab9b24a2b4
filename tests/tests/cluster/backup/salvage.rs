//! `quorun restore --salvage`.

use std::fs;
use std::path::Path;

use quorun_ledger::{Command, Record as _};
use quorun_proto::v1::ProposeRequest;
use quorun_proto::v1::consensus_client::ConsensusClient;
use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use serde_json::{Value, json};

use super::{contents, directory, fails, restore_with, restoring, save};
use crate::cluster::files::{content, has, put, sha256};

fn plan() -> Plan {
    Plan::new(Executor::Noop).arg("--snapshot-after=20")
}

async fn run_jobs(client: &Client, count: usize) -> Vec<Value> {
    let mut jobs = Vec::new();
    for _ in 0..count {
        let stdin: String = std::iter::repeat_with(fastrand::alphanumeric)
            .take(6_000)
            .collect();
        jobs.push(
            client
                .run(&json!({ "language": "bash", "source": "true", "stdin": stdin }))
                .await,
        );
    }
    jobs
}

fn flip(path: &Path, at: impl Fn(usize) -> usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = at(bytes.len());
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Salvages a source that a plain restore refuses. Checks that the new cluster works, and that each
/// job is either unchanged or named. Returns the number of lost jobs, and the output.
async fn salvage(cluster: &mut Cluster, source: &Path, jobs: Vec<Value>) -> (usize, String) {
    let old = directory();
    let refusal = fails(&restoring(source, &old.path().join("refused"))).await;
    assert!(refusal.contains("--salvage"), "{refusal}");

    let printed = restore_with(cluster, source, old.path(), &["--salvage"]).await;
    let is_named = |job: &Value| printed.contains(job["id"].as_str().unwrap());
    let (lost, mut kept): (Vec<_>, Vec<_>) = jobs.into_iter().partition(is_named);
    kept.extend(run_jobs(cluster.any(), 1).await);
    cluster.settle().await;
    cluster.all_show(&kept).await;
    (lost.len(), printed)
}

#[test]
async fn flipped_bit_costs_a_directory_only_the_jobs_of_its_block() {
    let mut cluster = Cluster::start(plan().nodes(1)).await;
    let jobs = run_jobs(cluster.any(), 40).await;
    // Each job takes two entries, and a snapshot is due after 20.
    eventually("a snapshot has most jobs", async || {
        let log = cluster.node(1).log();
        let applied = log
            .rsplit_once("snapshot built applied=")
            .and_then(|(_, rest)| rest.split_once(' ')?.0.parse::<u64>().ok());
        (applied >= Some(60)).then_some(()).ok_or(log)
    })
    .await;
    cluster.kill_all();
    let source = cluster.node(1).data().with_extension("old");
    fs::rename(cluster.node(1).data(), &source).unwrap();
    // A compaction may have left its result beside the files that it has merged.
    let mut damaged = 0;
    for (path, bytes) in contents(&source.join("ledger")) {
        if bytes.len() > 50_000 {
            flip(&path, |length| length / 2);
            damaged += 1;
        }
    }

    let before = contents(&source);
    let (lost, printed) = salvage(&mut cluster, &source, jobs).await;
    assert!((1..=4 * damaged).contains(&lost), "{printed}");
    assert!(contents(&source) == before);
}

#[test]
async fn damaged_backup_keeps_its_other_jobs_and_files() {
    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let jobs = run_jobs(cluster.any(), 20).await;
    let mut files = [content(1, 100_000), content(2, 100_000)];
    files.sort_by_key(|file| sha256(file));
    for file in &files {
        put(cluster.any(), file).await.expect(201);
    }
    let backup = cluster.node(1).data().with_extension("backup");
    save(cluster.any(), &backup).await;
    flip(&backup, |_| 60_000);
    flip(&backup, |length| length - 150_000);

    let (lost, printed) = salvage(&mut cluster, &backup, jobs).await;
    assert!((1..=3).contains(&lost), "{printed}");
    assert!(printed.contains(&sha256(&files[0])), "{printed}");
    has(cluster.any(), &files[1]).await;
}

/// Sends every node a command that the rules cannot apply. No request of a client leads to one.
async fn propose_fatal_command(peers: &str, cluster: &str) {
    let command = Command::Admit {
        peer: "127.0.0.1:9".to_owned(),
        http: String::new(),
        floor: u64::MAX,
        worker_node: true,
    };
    for (id, address) in peers.split(',').filter_map(|peer| peer.split_once('=')) {
        let mut request = tonic::Request::new(ProposeRequest {
            commands: vec![command.to_record().into()],
            deadline_ms: 5_000,
        });
        for (key, value) in [
            ("quorun-cluster", cluster),
            ("quorun-from", id),
            ("quorun-target", id),
        ] {
            request.metadata_mut().insert(key, value.parse().unwrap());
        }
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}"));
        let _ = ConsensusClient::new(endpoint.unwrap().connect_lazy())
            .propose(request)
            .await;
    }
}

#[test]
async fn entry_that_stops_every_node_is_passed() {
    let mut cluster = Cluster::start(plan()).await;
    let jobs = run_jobs(cluster.any(), 15).await;
    let id = cluster.id().await;
    let peers = cluster.node(1).settings().peers.clone();
    let ended = eventually("a node ends", async || {
        propose_fatal_command(&peers, &id).await;
        cluster
            .nodes()
            .find_map(|node| node.ended().map(|_| node.id()))
            .ok_or("all run")
    })
    .await;
    cluster.kill_all();
    assert!(cluster.node(ended).log().contains("cannot be applied"));

    let source = cluster.node(ended).data().with_extension("old");
    fs::rename(cluster.node(ended).data(), &source).unwrap();
    let (lost, printed) = salvage(&mut cluster, &source, jobs).await;
    assert_eq!(lost, 0);
    assert!(
        printed.contains("lost: a command of log entry"),
        "{printed}"
    );
}
