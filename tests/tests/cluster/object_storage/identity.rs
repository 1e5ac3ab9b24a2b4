//! An object storage belongs to one cluster, which removes only what its ledger has recorded.

use std::fs;
use std::path::{Path, PathBuf};

use quorun_tests::{Cluster, Node, Plan, eventually, program};
use tempfile::TempDir;

use super::plan;
use crate::cluster::files::{content, has, path, put, sha256};

/// An object storage in a directory.
pub(crate) struct Directory(TempDir);

impl Directory {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    pub(crate) fn used_by(&self, plan: Plan) -> Plan {
        let store = format!("--file-store=file://{}", self.0.path().display());
        plan.arg(store).arg("--file-sweep-s=2")
    }

    fn claim(&self) -> PathBuf {
        self.0.path().join("quorun-cluster")
    }

    pub(crate) fn has(&self, file: &[u8]) -> bool {
        self.0.path().join(sha256(file)).exists()
    }

    pub(crate) async fn loses(&self, file: &[u8]) {
        eventually("the object is removed", async || {
            (!self.has(file)).then_some(()).ok_or("it is there")
        })
        .await;
    }

    /// Waits until the storage has the identity of a cluster, and returns it.
    pub(crate) async fn knows(&self, cluster: &Cluster) -> String {
        eventually("the storage has the identity", async || {
            let status = cluster.any().cluster().await;
            let claim = fs::read_to_string(self.claim()).unwrap_or_default();
            let identity = status["identity"].as_str();
            let known = identity.filter(|identity| claim.contains(identity));
            known.map(str::to_owned).ok_or(claim)
        })
        .await
    }
}

/// Starts a node, and expects that it ends with these words.
async fn is_refused(node: &mut Node, words: &str) {
    node.start();
    assert!(!node.ends().await.success());
    let log = node.log();
    let last = log.lines().last().unwrap_or_default();
    assert!(last.contains(words), "{log}");
}

async fn quorun(arguments: &[&str]) {
    let mut command = tokio::process::Command::from(program::command());
    let output = command.args(arguments).kill_on_drop(true).output().await;
    let output = output.expect("run quorun");
    assert!(output.status.success(), "{output:?}");
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

#[test]
async fn empty_twin_is_refused() {
    let storage = Directory::new();
    let mut cluster = Cluster::start(storage.used_by(plan().nodes(1))).await;
    let (id, file) = (cluster.id().await, content(1, 1_000));
    storage.knows(&cluster).await;
    put(cluster.any(), &file).await.expect(201);
    let node = cluster.node(1);
    node.stop().await;
    let own = node.data().to_owned();
    let words = "another cluster with the same --peers and --cluster";
    node.settings().data = own.with_extension("twin");
    is_refused(node, words).await;
    // A supervisor starts it again.
    is_refused(node, words).await;

    // The storage as a version without identities leaves it.
    fs::write(storage.claim(), format!("{id}\n")).expect("write");
    let claim = fs::File::open(storage.claim()).expect("open");
    claim.set_modified(std::time::UNIX_EPOCH).expect("date");
    is_refused(node, words).await;
    node.settings().data = own;
    node.restart().await;
    storage.knows(&cluster).await;
    has(cluster.any(), &file).await;
}

#[test]
async fn files_newer_than_a_backup_stay_until_they_are_pruned() {
    let (storage, directory) = (Directory::new(), tempfile::tempdir().expect("a directory"));
    let mut cluster = Cluster::start(storage.used_by(plan().nodes(1))).await;
    let first = storage.knows(&cluster).await;
    let [kept, older, newer] = [1, 2, 3].map(|seed| content(seed, 1_000));
    for file in [&kept, &older] {
        put(cluster.any(), file).await.expect(201);
    }
    let (backup, data) = (
        directory.path().join("backup"),
        directory.path().join("data"),
    );
    let url = cluster.any().url();
    quorun(&["cluster", "backup", text(&backup), "--url", url]).await;
    put(cluster.any(), &newer).await.expect(201);

    let node = cluster.node(1);
    node.stop().await;
    let settings = node.settings();
    let peers = format!("--peers={}", settings.peers);
    let name = format!("--cluster={}", settings.cluster);
    let (from, to) = (text(&backup), text(&data));
    quorun(&["restore", from, "--data", to, "--id=1", &peers, &name]).await;
    settings.data = data;
    is_refused(node, "remove the object quorun-cluster").await;
    fs::remove_file(storage.claim()).expect("hand the storage over");
    node.restart().await;
    assert_ne!(storage.knows(&cluster).await, first);
    // The newer file has been without a record for longer than this one.
    assert_eq!(cluster.any().delete(&path(&older)).await.status, 204);
    storage.loses(&older).await;
    let node = cluster.node(1);
    eventually("the leader names what it leaves", async || {
        let log = node.log();
        log.contains("--file-store-prune").then_some(()).ok_or(log)
    })
    .await;
    assert!(storage.has(&newer));

    node.settings().args.push("--file-store-prune".into());
    node.restart().await;
    storage.loses(&newer).await;
    assert!(storage.has(&kept));
}

#[test]
async fn nodes_join_a_cluster_with_an_identity() {
    let storage = Directory::new();
    let mut cluster = Cluster::start(storage.used_by(plan().nodes(1))).await;
    let identity = storage.knows(&cluster).await;
    let file = content(1, 1_000);
    put(cluster.any(), &file).await.expect(201);
    let (member, mut executor) = (cluster.joining(), cluster.joining());
    executor.args.push("--executor-only".into());
    for settings in [member, executor] {
        let id = cluster.start_joining(settings).await;
        has(cluster.client(id), &file).await;
        assert_eq!(cluster.client(id).cluster().await["identity"], identity);
    }
}
