//! An object storage stays with its cluster during an upgrade.

use quorun_tests::{Cluster, program};

use crate::cluster::files::{content, has, path, put};
use crate::cluster::object_storage::identity::Directory;
use crate::cluster::object_storage::plan;

#[test(needs = program::last_release())]
async fn rolling_upgrade_keeps_the_storage() {
    let old = program::last_release().expect("the last release");
    let storage = Directory::new();
    let mut cluster = Cluster::start(storage.used_by(plan().program(old))).await;
    let files = [1, 2, 3].map(|seed| content(seed, 1_000));
    for (id, file) in (1..).zip(&files) {
        put(cluster.client(id), file).await.expect(201);
        // The older program still accepts the storage. Once its last node is lost, newer rules begin.
        if id != 3 {
            cluster.node(3).stop().await;
            cluster.node(3).restart().await;
        }
        cluster.node(id).stop().await;
        cluster.node(id).settings().program = None;
        cluster.node(id).restart().await;
        cluster.settle().await;
    }
    storage.knows(&cluster).await;
    assert_eq!(cluster.any().delete(&path(&files[0])).await.status, 204);
    storage.loses(&files[0]).await;
    for file in &files[1..] {
        assert!(storage.has(file));
        has(cluster.any(), file).await;
    }
}
