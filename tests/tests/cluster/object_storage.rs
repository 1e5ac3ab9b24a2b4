//! Stored files in an object storage: an S3 server, with its failures.

pub(crate) mod identity;
mod outage;
mod requests;
pub mod server;

use quorun_tests::{Answer, Client, Cluster, Executor, Node, Plan, eventually};
use reqwest::Method;
use serde_json::json;

use self::server::{Fault, S3};
use crate::cluster::files::{content, copies, has, path, put, sha256};

const PREFIX: &str = "of/quorun";

pub(crate) fn plan() -> Plan {
    Plan::new(Executor::Process)
}

/// Returns the contents of a file's objects.
fn objects(s3: &S3, file: &[u8]) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let directory = s3.path(PREFIX).join(sha256(file));
    let entries = std::fs::read_dir(directory).into_iter().flatten();
    let paths = entries.map(|entry| entry.expect("an object").path());
    paths
        .filter_map(|path| Some((path.clone(), std::fs::read(path).ok()?)))
        .collect()
}

/// Empties the cache of a node, and starts the node again.
async fn forget(node: &mut Node) {
    node.kill();
    std::fs::remove_dir_all(node.data().join("files")).expect("remove the cache");
    node.restart().await;
}

async fn get(client: &Client, file: &[u8]) -> Answer {
    client.get(&path(file)).await
}

#[test]
async fn bucket_has_the_files_and_nodes_have_caches() {
    let s3 = S3::start().await;
    // Objects of others are ignored, however they are named.
    let others = [
        format!("{PREFIX}/notes.txt"),
        format!("{PREFIX}/{}/notes.txt", sha256(b"other")),
        format!("{PREFIX}/{}", sha256(b"another")),
        format!("{}/0198b6ac-9f3c-7aaa-8000-000000000000", sha256(b"other")),
    ];
    for name in &others {
        let path = s3.path(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        std::fs::write(path, "of others").expect("an object");
    }
    let mut cluster = Cluster::start(s3.used_by(plan())).await;
    let (large, small) = (content(1, 12_000_000), content(2, 1_000));
    for file in [&large, &small, &Vec::new()] {
        put(cluster.client(1), file).await.expect(201);
        let stored = objects(&s3, file);
        assert_eq!(stored.len(), 1);
        assert!(stored[0].1 == *file, "the object has other bytes");
    }
    put(cluster.client(2), &small).await.expect(200);
    // No copy is left on any node.
    cluster.kill_all();
    for node in cluster.nodes() {
        std::fs::remove_dir_all(node.data().join("files")).expect("remove the cache");
    }
    cluster.restart_all().await;
    for client in cluster.clients() {
        let range = client.request(Method::GET, &path(&large));
        let part = client.send(range.header("range", "bytes=11000000-11000009"));
        let part = part.await;
        assert_eq!(part.status, 206, "{}", part.text());
        assert!(part.body == large[11_000_000..11_000_010]);
        for file in [&large, &small, &Vec::new()] {
            has(client, file).await;
        }
    }
    // The bytes go some time after the record, and so does what a second upload has left.
    let gone = cluster.client(3).delete(&path(&large)).await;
    assert_eq!(gone.status, 204);
    eventually("the bucket has only what is needed", async || {
        let left = (objects(&s3, &large).len(), objects(&s3, &small).len());
        (left == (0, 1)).then_some(()).ok_or(format!("{left:?}"))
    })
    .await;
    get(cluster.client(2), &large)
        .await
        .problem(404, "unknown-file");
    has(cluster.client(2), &small).await;
    for name in &others {
        assert!(s3.path(name).is_file(), "{name} was removed");
    }
}

#[test]
async fn uploads_fail_with_the_storage_and_jobs_go_on() {
    let s3 = S3::start().await;
    let plan = s3.used_by(plan()).env("AWS_TIMEOUT", "2s");
    let mut cluster = Cluster::start(plan).await;
    let (before, file) = (content(10, 200_000), content(11, 300_000));
    put(cluster.client(1), &before).await.expect(201);
    for (fault, cause) in [
        (Fault::Unavailable, "503 Service Unavailable"),
        (Fault::Silent, "no answer within 2s"),
    ] {
        s3.fail(fault);
        let problem = put(cluster.client(1), &file)
            .await
            .problem(503, "file-not-stored");
        let detail = problem["detail"].as_str().expect("a detail");
        assert!(detail.contains(cause), "{detail}");
        get(cluster.client(1), &file)
            .await
            .problem(404, "unknown-file");
        // The file is in the cache of node 1 only.
        has(cluster.client(1), &before).await;
        let problem = get(cluster.client(2), &before)
            .await
            .problem(503, "file-unavailable");
        assert_eq!(problem["sha256"], sha256(&before));
        let job = json!({ "language": "bash", "source": "echo still here" });
        let done = cluster.client(2).run(&job).await;
        assert_eq!(done["stdout"], "still here\n", "{done}");
        // A node that knows the storage starts without it.
        cluster.node(3).restart().await;
    }
    s3.fail(Fault::None);
    put(cluster.client(1), &file).await.expect(201);
    for client in cluster.clients() {
        has(client, &file).await;
        has(client, &before).await;
    }
}

#[test]
async fn missing_and_wrong_bytes_are_errors_that_name_the_file() {
    let s3 = S3::start().await;
    let mut cluster = Cluster::start(s3.used_by(plan().nodes(1))).await;
    let (missing, wrong) = (content(20, 300_000), content(21, 6_000_000));
    for file in [&missing, &wrong] {
        put(cluster.client(1), file).await.expect(201);
    }
    cluster.node(1).kill();
    let (path, mut bytes) = objects(&s3, &wrong).remove(0);
    bytes[5_999_999] ^= 1;
    std::fs::write(path, bytes).expect("damage an object");
    std::fs::remove_file(&objects(&s3, &missing)[0].0).expect("remove an object");
    forget(cluster.node(1)).await;
    for (file, cause) in [(&missing, "no node has the content"), (&wrong, "damaged")] {
        let problem = get(cluster.client(1), file)
            .await
            .problem(503, "file-unavailable");
        assert_eq!(problem["sha256"], sha256(file));
        let detail = problem["detail"].as_str().expect("a detail");
        assert!(detail.contains(cause), "{detail}");
        assert!(detail.contains(&sha256(file)), "{detail}");
        // Another upload repairs it.
        put(cluster.client(1), file).await.expect(200);
        forget(cluster.node(1)).await;
        has(cluster.client(1), file).await;
    }
    // A connection that breaks is no end of a file.
    forget(cluster.node(1)).await;
    s3.fail(Fault::CutOff(1_000_000));
    let answer = get(cluster.client(1), &wrong).await;
    assert!(answer.status == 503 || answer.body == wrong);
    s3.fail(Fault::None);
    has(cluster.client(1), &wrong).await;
}

#[test]
async fn files_from_before_the_storage_move_into_it() {
    let s3 = S3::start().await;
    let mut cluster = Cluster::start(plan()).await;
    let old: Vec<_> = (30..36).map(|seed| content(seed, 300_000)).collect();
    for file in &old {
        put(cluster.client(1), file).await.expect(201);
    }
    // The nodes get the setting one after the other. Meanwhile, all of them take uploads.
    let mut new = Vec::new();
    for id in [1, 2, 3] {
        let node = cluster.node(id);
        let settings = node.settings();
        settings
            .args
            .push("--file-store=s3://files/of/quorun".into());
        settings.args.push("--file-sweep-s=2".into());
        let variables = s3.variables().into_iter();
        settings
            .env
            .extend(variables.map(|(name, value)| (name.to_owned(), value)));
        node.stop().await;
        node.restart().await;
        for through in [1, 2, 3] {
            let file = content(100 * id + through, 100_000);
            put(cluster.client(through), &file).await.expect(201);
            for client in cluster.clients() {
                has(client, &file).await;
            }
            new.push(file);
        }
    }
    eventually("all files are in the bucket", async || {
        let all = old.iter().chain(&new);
        let missing = all.filter(|file| objects(&s3, file).is_empty()).count();
        (missing == 0).then_some(()).ok_or(missing)
    })
    .await;
    // A new node needs none of the old disks.
    let joined = cluster.join().await;
    for node in cluster.nodes() {
        forget(node).await;
    }
    for file in old.iter().chain(&new) {
        has(cluster.client(joined), file).await;
    }
    // The nodes give the setting up again, one after the other.
    for id in cluster.ids() {
        let node = cluster.node(id);
        node.settings()
            .args
            .retain(|arg| !arg.starts_with("--file-s"));
        node.stop().await;
        node.restart().await;
        copies(&cluster, &[id], 15).await;
    }
    s3.fail(Fault::Unavailable);
    for file in old.iter().chain(&new) {
        has(cluster.client(joined), file).await;
    }
}

#[test]
async fn cache_is_bounded() {
    let s3 = S3::start().await;
    let cluster = Cluster::start(s3.used_by(plan().nodes(1)).arg("--file-cache-mb=1")).await;
    let files: Vec<_> = (40..48).map(|seed| content(seed, 300_000)).collect();
    for file in &files {
        put(cluster.client(1), file).await.expect(201);
    }
    // Three files fit. All can be read, also one that is larger than the cache.
    copies(&cluster, &[], 8).await;
    let cached = async |most: u64| {
        eventually("the cache is small enough", async || {
            let status = cluster.any().cluster().await;
            let files = status["nodes"][0]["files"]["files"].as_u64();
            let small = files.is_some_and(|files| files <= most);
            small.then_some(()).ok_or(status.to_string())
        })
        .await;
    };
    cached(3).await;
    for file in &files {
        has(cluster.client(1), file).await;
    }
    cached(3).await;
    let large = content(48, 3_000_000);
    put(cluster.client(1), &large).await.expect(201);
    cached(0).await;
    has(cluster.client(1), &large).await;
}

/// Starts a node that should refuse, and returns its output. Variables without a value are not set.
async fn refusal(s3: &S3, store: &str, variables: &[(&str, &str)]) -> String {
    let mut command = quorun_tests::program::command();
    let port = quorun_tests::ports::free(2, &[]);
    let data = tempfile::tempdir().expect("a directory");
    command
        .env("PATH", quorun_tests::node::PATH)
        .envs(s3.variables())
        .envs(
            variables
                .iter()
                .copied()
                .filter(|(_, value)| !value.is_empty()),
        )
        .args(["serve", "--id=1"])
        .arg(format!("--peers=1=127.0.0.1:{port}"))
        .arg(format!("--http=127.0.0.1:{}", port + 1))
        .arg("--executor=noop")
        .arg(format!("--data={}", data.path().display()))
        .arg(format!("--file-store={store}"));
    for (name, _) in variables.iter().filter(|(_, value)| value.is_empty()) {
        command.env_remove(name);
    }
    let mut command = tokio::process::Command::from(command);
    let output = tokio::time::timeout(quorun_tests::LONG, command.kill_on_drop(true).output());
    let output = output.await.expect("a node that ends").expect("quorun");
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    assert!(!output.status.success(), "{store}: {said}");
    said
}

#[test]
async fn start_with_a_wrong_setting_says_what_is_wrong() {
    let s3 = S3::start().await;
    let store = "s3://files/of/quorun";
    for (store, variables, words) in [
        ("s3://missing/x", &[][..], "no such bucket"),
        (
            store,
            &[("AWS_SECRET_ACCESS_KEY", "wrong")],
            "403 Forbidden (SignatureDoesNotMatch)",
        ),
        (
            store,
            &[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")],
            "AWS_ACCESS_KEY_ID",
        ),
        ("http://files", &[], "should begin with s3://"),
        ("files", &[], "it is not a URL"),
        (
            "file:///no/such/folder",
            &[],
            "no directory /no/such/folder",
        ),
    ] {
        let said = refusal(&s3, store, variables).await;
        let last = said.lines().last().unwrap_or_default();
        assert!(last.contains(words), "{store}: {said}");
        assert!(last.contains("--file-store"), "{store}: {said}");
    }
    s3.fail(Fault::Unavailable);
    let said = refusal(&s3, store, &[]).await;
    assert!(said.contains("503 Service Unavailable"), "{said}");
    s3.fail(Fault::None);
    // Two clusters must not remove the files of each other.
    let mut cluster = Cluster::start(s3.used_by(plan().nodes(1))).await;
    let said = refusal(&s3, store, &[]).await;
    assert!(said.contains("give each cluster its own prefix"), "{said}");
    // A node that has used the storage starts without it, but not with wrong credentials.
    let node = cluster.node(1);
    node.kill();
    let wrong = ("AWS_SECRET_ACCESS_KEY".to_owned(), "wrong".to_owned());
    node.settings().env.push(wrong);
    node.start();
    assert!(!node.ends().await.success());
    let said = node.log();
    assert!(said.contains("refuses the credentials"), "{said}");
}
