//! Backup of a running cluster, and recovery from the backup or from the directory of the only node
//! left.

mod salvage;

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Output;

use quorun_tests::{Client, Cluster, ExecutionRecorder, Executor, Plan, node, program};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use crate::cluster::files::{content, has, put, sha256};

fn directory() -> TempDir {
    tempfile::Builder::new()
        .prefix("quorun-backup-")
        .tempdir()
        .expect("a directory")
}

async fn quorun(arguments: &[&str]) -> Output {
    let mut command = program::command();
    command.env("PATH", node::PATH).args(arguments);
    let output = Command::from(command).kill_on_drop(true).output().await;
    output.expect("run quorun")
}

async fn succeeds(arguments: &[&str]) -> String {
    let output = quorun(arguments).await;
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {errors}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a command that must fail, and returns its message.
async fn fails(arguments: &[&str]) -> String {
    let output = quorun(arguments).await;
    assert!(!output.status.success(), "{arguments:?} succeeds");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

/// Returns the command that restores a single node.
fn restoring<'a>(source: &'a Path, data: &'a Path) -> [&'a str; 6] {
    let data = text(data);
    [
        "restore",
        text(source),
        "--data",
        data,
        "--id=1",
        "--peers=1=127.0.0.1:9",
    ]
}

/// Backs up a cluster through one of its nodes.
async fn save(client: &Client, file: &Path) {
    succeeds(&["cluster", "backup", text(file), "--url", client.url()]).await;
}

/// Moves the directories of all nodes away, creates new ones from `source`, and starts the nodes with
/// them.
pub(crate) async fn restore(cluster: &mut Cluster, source: &Path, old: &Path) {
    restore_with(cluster, source, old, &[]).await;
}

/// Does the same with further options. Returns what the last restore has printed.
async fn restore_with(
    cluster: &mut Cluster,
    source: &Path,
    old: &Path,
    options: &[&str],
) -> String {
    let mut printed = String::new();
    cluster.kill_all();
    for node in cluster.nodes() {
        if node.data().exists() {
            fs::rename(node.data(), old.join(format!("node{}", node.id())))
                .expect("move a directory");
        }
    }
    for node in cluster.nodes() {
        let settings = node.settings().clone();
        let id = settings.id.to_string();
        let place = [
            "--id",
            &id,
            "--peers",
            &settings.peers,
            "--cluster",
            &settings.cluster,
        ];
        let source = ["restore", text(source), "--data", text(&settings.data)];
        printed = succeeds(&[&source[..], &place, options].concat()).await;
    }
    cluster.restart_all().await;
    printed
}

/// Returns the files of a directory with their contents.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            found.insert(path.clone(), fs::read(&path).expect("a file"));
        }
    }
    found
}

/// Submits a job with a key, or joins the existing one. Returns its id.
async fn keyed(client: &Client, key: &str) -> String {
    let job = json!({ "language": "bash", "source": "echo keyed" });
    let request = client.request(Method::POST, "/v1/jobs").json(&job);
    let answer = client.send(request.header("idempotency-key", key)).await;
    answer.expect(202)["id"].as_str().expect("an id").to_owned()
}

#[test]
async fn backup_under_load_begins_a_new_cluster() {
    let plan = Plan::new(Executor::Process).arg("--callback-allow-private");
    let mut cluster = Cluster::start(plan).await;
    let files = directory();
    let recorder = ExecutionRecorder::new();
    let leader = cluster.leader().await;
    let follower = if leader == 1 { 2 } else { 1 };
    let (leader, follower) = (cluster.client(leader).clone(), cluster.client(follower));

    // Nothing answers there, so the delivery stays pending.
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/", taken.local_addr().expect("its address"));
    let job = json!({ "language": "bash", "source": "true", "callback": { "url": url } });
    let undelivered = leader.run(&job).await;
    let settings = leader.request(Method::PUT, "/v1/cluster/settings");
    let settings = settings.json(&json!({ "retention_s": 7200 }));
    leader.send(settings).await.expect(200);
    let ruby = leader.request(Method::PATCH, "/v1/languages/ruby");
    let disabled = leader.send(ruby.json(&json!({ "disabled": true }))).await;
    assert!(disabled.status.is_success(), "{}", disabled.text());
    let key = keyed(&leader, "key").await;
    let mut finished = vec![leader.finished(&key).await];

    let loads: Vec<_> = cluster.clients().into_iter().cloned().collect();
    let loads = loads.into_iter().map(|client| {
        tokio::spawn(async move {
            let job = json!({ "language": "bash", "source": "echo load" });
            loop {
                client.run(&job).await;
            }
        })
    });
    let loads: Vec<_> = loads.collect();
    let running = leader.submit(&recorder.gated("running")).await;
    recorder.began("running", 1).await;
    // The backup through a follower must include a job that the leader has just acknowledged.
    let job = json!({ "language": "bash", "source": "echo last" });
    finished.push(leader.run(&job).await);
    let last = leader.submit(&job).await;
    let backup = files.path().join("backup");
    save(follower, &backup).await;
    for load in loads {
        load.abort();
    }
    let id = cluster.id().await;

    restore(&mut cluster, &backup, files.path()).await;
    cluster.settle().await;
    cluster.all_show(&finished).await;
    let client = cluster.any();
    assert_eq!(keyed(client, "key").await, key);
    assert_eq!(client.finished(&last).await["stdout"], "last\n");
    assert_ne!(cluster.id().await, id, "the old nodes are strangers");
    let settings = client.get("/v1/cluster/settings").await.expect(200);
    assert_eq!(settings["set"]["retention_s"], 7200);
    let ruby = client.get("/v1/languages/ruby").await.expect(200);
    assert_eq!(ruby["disabled"], true, "{ruby}");
    let callback = undelivered["id"].as_str().expect("an id");
    let callback = client.job(callback).await["callback"].clone();
    assert_eq!(callback["state"], "pending", "{callback}");

    // Running jobs are executed again, and the interrupted attempt does not count.
    recorder.open_gate();
    let running = client.finished(&running).await;
    assert_eq!(running["verdict"], "accepted", "{running}");
    assert_eq!(running["attempts"], 1, "{running}");
    cluster.run_job_on_each_node().await;
}

#[test]
async fn cluster_recovers_from_one_directory() {
    let mut cluster = Cluster::of_processes().await;
    let files = directory();
    let mut finished = Vec::new();
    for _ in 0..4 {
        let job = json!({ "language": "bash", "source": "echo kept" });
        finished.push(cluster.any().run(&job).await);
    }
    cluster.settle().await;
    cluster.kill_all();

    let (survivor, cut_off) = (files.path().join("survivor"), files.path().join("cut-off"));
    for node in cluster.nodes() {
        match node.id() {
            1 => fs::remove_dir_all(node.data()).expect("lose a directory"),
            2 => fs::rename(node.data(), &survivor).expect("move a directory"),
            _ => fs::rename(node.data(), &cut_off).expect("move a directory"),
        }
    }
    let before = contents(&survivor);
    restore(&mut cluster, &survivor, files.path()).await;
    assert!(
        contents(&survivor) == before,
        "the old directory has changed"
    );
    cluster.settle().await;
    cluster.all_show(&finished).await;
    cluster.run_job_on_each_node().await;

    // A node of the old cluster that returns is rejected, although its id, address and options are
    // the same.
    let old = cluster.node(3);
    old.kill();
    fs::remove_dir_all(old.data()).expect("remove a directory");
    fs::rename(&cut_off, old.data()).expect("put the old directory back");
    old.start();
    assert!(!old.ends().await.success());
    assert_eq!(cluster.join().await, 4);
    cluster.all_show(&finished).await;
}

#[test]
async fn files_and_problems_survive_with_the_jobs_that_need_them() {
    let mut cluster = Cluster::of_processes().await;
    let directory = directory();
    let numbers = "7 ".repeat(1_000_000).into_bytes();
    let files = [content(1, 700_000), Vec::new(), numbers];
    for file in &files {
        put(cluster.client(1), file).await.expect(201);
    }
    let tests = json!([{ "stdin_sha256": sha256(&files[2]), "expected": "7000000" }]);
    let sum = cluster.client(2).request(Method::PUT, "/v1/problems/sum");
    let sum = sum.json(&json!({ "title": "Sum", "tests": tests }));
    cluster.client(2).send(sum).await.expect(201);
    for id in cluster.ids() {
        let path = format!("/v1/cluster/nodes/{id}/drain");
        let drained = cluster
            .client(1)
            .post_json(&path, &json!({ "draining": true }))
            .await;
        drained.expect(200);
    }
    let source = "print(sum(map(int, input().split())))";
    let job = json!({ "problem": "sum", "language": "python", "source": source });
    let waiting = cluster.client(3).submit(&job).await;
    assert_eq!(cluster.client(3).job(&waiting).await["state"], "queued");
    let backup = directory.path().join("backup");
    save(cluster.client(3), &backup).await;

    restore(&mut cluster, &backup, directory.path()).await;
    for client in cluster.clients() {
        for file in &files {
            has(client, file).await;
        }
    }
    let client = cluster.any();
    assert_eq!(client.finished(&waiting).await["verdict"], "accepted");
    assert_eq!(client.run(&job).await["verdict"], "accepted");
    let listed = client.get("/v1/problems").await.expect(200);
    assert_eq!(listed["problems"][0]["title"], "Sum", "{listed}");

    // The directory of a stopped node has the files, too.
    cluster.kill_all();
    let survivor = directory.path().join("survivor");
    fs::rename(cluster.node(2).data(), &survivor).expect("move a directory");
    let others = directory.path().join("others");
    fs::create_dir(&others).expect("a directory");
    restore(&mut cluster, &survivor, &others).await;
    for file in &files {
        has(cluster.any(), file).await;
    }
    assert_eq!(cluster.any().run(&job).await["verdict"], "accepted");
}

#[test]
async fn file_that_is_lost_is_named_and_left_out_on_demand() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let directory = directory();
    let (kept, lost) = (content(1, 1_000), content(2, 300_000));
    for file in [&kept, &lost] {
        put(cluster.any(), file).await.expect(201);
    }
    let name = sha256(&lost);
    fs::remove_file(cluster.node(1).data().join("files").join(&name)).expect("lose a file");
    let backup = directory.path().join("backup");
    let url = cluster.any().url().to_owned();
    let command = ["cluster", "backup", text(&backup), "--url", &url];
    let said = fails(&command).await;
    assert!(
        said.contains(&name) && said.contains("--skip-missing"),
        "{said}"
    );
    assert!(!backup.exists());

    // A client that does not check the answer gets a backup that cannot be restored.
    let cut = cluster.any().get("/v1/cluster/backup").await;
    let unchecked = directory.path().join("unchecked");
    fs::write(&unchecked, &cut.body).expect("write a file");
    let data = directory.path().join("data");
    let said = fails(&restoring(&unchecked, &data)).await;
    assert!(said.contains("cut short") && said.contains(&name), "{said}");
    assert!(!data.exists());

    let more = ["--skip-missing", "--json"];
    let said = succeeds(&[&command[..], &more].concat()).await;
    let said: Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!(
        (&said["files"], &said["missing"]),
        (&json!(1), &json!([name]))
    );
    let output = quorun(&restoring(&backup, &data)).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains(&name), "{said}");

    // Without files, the ledger alone is restored.
    fs::remove_dir_all(&data).expect("remove a directory");
    let more = ["--files=none", "--force"];
    let said = succeeds(&[&command[..], &more].concat()).await;
    assert!(said.contains(" 0 stored files"), "{said}");
    let said = succeeds(&restoring(&backup, &data)).await;
    assert!(said.contains(" 0 stored files"), "{said}");
}

#[test]
async fn object_storage_keeps_the_files_unless_the_backup_shall_have_them() {
    let storage = directory();
    let store = format!("--file-store=file://{}", text(storage.path()));
    let plan = Plan::new(Executor::Process).nodes(1).arg(store);
    let cluster = Cluster::start(plan).await;
    let file = content(3, 400_000);
    put(cluster.any(), &file).await.expect(201);
    let directory = directory();
    let backup = directory.path().join("backup");
    let url = cluster.any().url().to_owned();
    let command = ["cluster", "backup", text(&backup), "--force", "--url", &url];
    let output = quorun(&command).await;
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && said.contains("1 stored files"),
        "{said}"
    );
    assert!(said.contains(text(storage.path())), "{said}");

    succeeds(&[&command[..], &["--files=all"]].concat()).await;
    let data = directory.path().join("data");
    let said = succeeds(&restoring(&backup, &data)).await;
    assert!(said.contains(" 1 stored files"), "{said}");
    let restored = fs::read(data.join("files").join(sha256(&file))).expect("the file");
    assert!(restored.starts_with(&file));
}

/// Returns the ledger in a backup. By itself, it is a backup of the first format.
fn ledger_of(backup: &[u8]) -> Vec<u8> {
    let (mut rest, mut ledger) = (&backup[9..], Vec::new());
    loop {
        let length: [u8; 4] = rest[1..5].try_into().expect("four bytes");
        let end = 5 + usize::try_from(u32::from_be_bytes(length)).expect("a length");
        match rest[0] {
            1 => ledger.extend_from_slice(&rest[5..end]),
            _ if ledger.is_empty() => {}
            _ => return ledger,
        }
        rest = &rest[end..];
    }
}

/// Answers one request with these bytes.
async fn answers_once(listener: tokio::net::TcpListener, answer: Vec<u8>) {
    let (mut stream, _) = listener.accept().await.expect("a client");
    let mut request = [0; 4096];
    let read = stream.read(&mut request).await.expect("a request");
    assert!(request[..read].starts_with(b"GET /v1/cluster/backup?"));
    stream.write_all(&answer).await.expect("answer");
}

#[test]
async fn damaged_backup_is_refused_and_leaves_nothing() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    cluster
        .any()
        .run(&json!({ "language": "bash", "source": "echo one" }))
        .await;
    let stored = content(4, 600_000);
    put(cluster.any(), &stored).await.expect(201);
    let stored = sha256(&stored);
    let files = directory();
    let good = files.path().join("good");
    save(cluster.any(), &good).await;
    let url = cluster.any().url().to_owned();
    let bytes = fs::read(&good).expect("a backup");

    // An existing file, and a file that is no backup.
    let said = fails(&["cluster", "backup", text(&good), "--url", &url]).await;
    assert!(said.contains("--force"), "{said}");
    succeeds(&["cluster", "backup", text(&good), "--force", "--url", &url]).await;
    let said = fails(&[
        "cluster",
        "backup",
        text(files.path()),
        "--force",
        "--url",
        &url,
    ])
    .await;
    assert!(said.contains("not a regular file"), "{said}");
    let output = quorun(&["cluster", "backup", "-", "--url", &url]).await;
    assert!(output.status.success() && output.stdout.starts_with(b"QUORUNBK"));

    // The backup is truncated or changed in transit, in the ledger and in the file behind it.
    let with_error = |at: usize| {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        changed
    };
    let (changed, changed_file) = (
        with_error(bytes.len() - 601_000),
        with_error(bytes.len() - 1_000),
    );
    for (sent, words) in [
        (&bytes[..bytes.len() - 9], "cut short"),
        (&bytes[..bytes.len() - 1_000], &*stored),
        (&changed, "checksum"),
        (&changed_file, &*stored),
    ] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a port");
        let address = listener.local_addr().expect("its address");
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", bytes.len());
        let answer = [head.as_bytes(), sent].concat();
        let server = tokio::spawn(answers_once(listener, answer));
        let file = files.path().join("unfinished");
        let url = format!("http://{address}");
        let said = fails(&["cluster", "backup", text(&file), "--url", &url]).await;
        assert!(said.contains(words), "{said}");
        server.await.expect("the server");
    }
    let left: Vec<_> = contents(files.path()).into_keys().collect();
    assert_eq!(left, std::slice::from_ref(&good));

    let data = files.path().join("data");
    let refused = async |source: &Path, more: &[&str]| {
        fails(&[&restoring(source, &data)[..], more].concat()).await
    };
    let with = |name: &str, content: &[u8]| {
        let path = files.path().join(name);
        fs::write(&path, content).expect("write a file");
        path
    };
    let mut newer = bytes.clone();
    newer[8] = 9;
    let mut longer = bytes.clone();
    longer.push(0);
    for (source, words) in [
        (with("damaged", &changed), "damaged"),
        (with("damaged-file", &changed_file), &*stored),
        (with("cut", &bytes[..bytes.len() - 9]), "cut short"),
        (with("cut-file", &bytes[..bytes.len() - 1_000]), &*stored),
        (with("newer", &newer), "newer version of Quorun"),
        (with("longer", &longer), "follows"),
        (with("foreign", b"PK\x03\x04 a foreign file"), "no backup"),
        (with("empty", b""), "cut short"),
        (files.path().join("missing"), "No such file"),
        (files.path().to_owned(), "identity.json"),
        (cluster.node(1).data().to_owned(), "in use"),
    ] {
        let said = refused(&source, &[]).await;
        assert!(said.contains(words), "{}: {said}", source.display());
        assert!(said.contains(text(&source)), "{said}");
        assert!(!data.exists(), "{}", source.display());
    }
    let first_format = with("first", &ledger_of(&bytes));
    succeeds(&restoring(&first_format, &data)).await;
    fs::remove_dir_all(&data).expect("remove a directory");
    let said = refused(&good, &["--id=2"]).await;
    assert!(!data.exists() && !said.is_empty(), "{said}");
    fs::create_dir(&data).expect("a directory");
    fs::write(data.join("mine"), "").expect("a file");
    let said = refused(&good, &[]).await;
    assert!(said.contains("not empty"), "{said}");
    assert_eq!(contents(&data).len(), 1);
}

#[test]
async fn worker_node_joins_the_restored_cluster() {
    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let files = directory();
    let mut settings = cluster.joining();
    settings
        .args
        .extend(["--executor-only".into(), "--label=far".into()]);
    let mut executor = node::Node::new(settings, files.path().join("log"));
    executor.restart().await;
    let backup = files.path().join("backup");
    save(cluster.any(), &backup).await;

    restore(&mut cluster, &backup, files.path()).await;
    assert!(!executor.ends().await.success());
    assert!(executor.log().contains("as after a restore"));
    executor.restart().await;
    let job = json!({ "language": "bash", "source": "true", "requires": ["far"] });
    assert_eq!(cluster.any().run(&job).await["verdict"], "accepted");
}
