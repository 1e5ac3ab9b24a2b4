//! Stored files: uploads through one node, downloads through others, and what happens to the copies
//! when nodes and disks fail.

use std::path::PathBuf;
use std::time::Duration;

use quorun_tests::{Answer, Client, Cluster, Executor, Plan, Tokens, eventually, node, program};
use reqwest::Method;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::cluster::jobs::cli::quorun;
use crate::cluster::membership::members;

/// Returns bytes that look random, and the same ones for the same seed.
pub fn content(seed: u64, length: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(seed);
    std::iter::repeat_with(|| random.u8(..))
        .take(length)
        .collect()
}

pub fn sha256(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

pub fn path(content: &[u8]) -> String {
    format!("/v1/files/{}", sha256(content))
}

pub async fn put(client: &Client, content: &[u8]) -> Answer {
    let request = client.request(Method::PUT, &path(content));
    client.send(request.body(content.to_vec())).await
}

pub async fn has(client: &Client, content: &[u8]) {
    let answer = client.get(&path(content)).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert!(answer.body == content, "{} has other bytes", client.url());
}

fn plan() -> Plan {
    Plan::new(Executor::Process)
}

/// Waits until these nodes, and all others that run, report this number of files.
pub async fn copies(cluster: &Cluster, nodes: &[u64], files: u64) {
    let what = format!("{nodes:?} have {files} files");
    eventually(&what, async || {
        let status = cluster.any().cluster().await;
        let all = status["nodes"].as_array().expect("nodes");
        let complete = |id: &&u64| {
            let mut all = all.iter();
            all.any(|node| node["id"] == **id && node["files"]["files"] == files)
        };
        if status["files"]["files"] == files && nodes.iter().all(|id| complete(&id)) {
            Ok(())
        } else {
            Err(status.to_string())
        }
    })
    .await;
}

/// Path of a node's copy.
fn copy(cluster: &mut Cluster, node: u64, content: &[u8]) -> PathBuf {
    cluster
        .node(node)
        .data()
        .join("files")
        .join(sha256(content))
}

#[test]
async fn upload_through_one_node_is_served_by_all() {
    let cluster = Cluster::start(plan()).await;
    let whole = content(1, 3_000_000);
    let stored = put(cluster.client(1), &whole).await;
    assert_eq!(stored.header("location"), path(&whole));
    let stored = stored.expect(201);
    assert_eq!(stored["sha256"], sha256(&whole));
    assert_eq!(stored["size"], 3_000_000);
    assert_eq!(stored["owner"], Value::Null);
    for client in cluster.clients() {
        has(client, &whole).await;
        let get = |name: &str, value: String| {
            let request = client.request(Method::GET, &path(&whole));
            client.send(request.header(name, value))
        };
        let part = get("range", "bytes=2000000-2000009".to_owned()).await;
        assert_eq!(part.status, 206);
        assert_eq!(
            part.header("content-range"),
            "bytes 2000000-2000009/3000000"
        );
        assert!(part.body == whole[2_000_000..2_000_010]);
        let end = get("range", "bytes=-5".to_owned()).await;
        assert!(end.body == whole[2_999_995..]);
        let behind = get("range", "bytes=3000000-".to_owned()).await;
        assert_eq!(behind.header("content-range"), "bytes */3000000");
        let problem = behind.problem(416, "no-such-range");
        assert_eq!(problem["limit"], 3_000_000);
        let known = get("if-none-match", part.header("etag").to_owned()).await;
        assert_eq!((known.status.as_u16(), known.body.len()), (304, 0));
        let head = client
            .send(client.request(Method::HEAD, &path(&whole)))
            .await;
        assert_eq!(head.header("content-length"), "3000000");
        assert!(head.header("quorun-expires-at").ends_with('Z'));
    }
    // The same again, then a file whose hash the client does not know, and an empty one.
    put(cluster.client(2), &whole).await.expect(200);
    let small = b"small\0\r\n".to_vec();
    for (content, status) in [(&small, 201), (&Vec::new(), 201), (&small, 200)] {
        let request = cluster.client(3).request(Method::POST, "/v1/files");
        let stored = cluster.client(3).send(request.body(content.clone())).await;
        assert_eq!(stored.expect(status)["sha256"], sha256(content));
        has(cluster.client(1), content).await;
    }
    copies(&cluster, &[1, 2, 3], 3).await;

    let mut listed = Vec::new();
    let mut next = "/v1/files?limit=1".to_owned();
    loop {
        let page = cluster.any().get(&next).await.expect(200);
        listed.extend(page["files"].as_array().expect("files").clone());
        let Some(cursor) = page["next_cursor"].as_str() else {
            break;
        };
        next = format!("/v1/files?limit=1&cursor={cursor}");
    }
    let hashes: Vec<_> = listed.iter().map(|file| file["sha256"].clone()).collect();
    let mut expected = [sha256(&whole), sha256(&small), sha256(b"")];
    expected.sort();
    assert_eq!(hashes, expected);
    let large = cluster.any().get("/v1/files?min_size=9").await.expect(200);
    assert_eq!(large["files"].as_array().map(Vec::len), Some(1), "{large}");
    assert_eq!(large["files"][0]["created_at"], stored["created_at"]);

    let gone = cluster.client(2).delete(&path(&whole)).await;
    assert_eq!(gone.status, 204);
    eventually("the file is gone everywhere", async || {
        for client in cluster.clients() {
            let answer = client.get(&path(&whole)).await;
            if answer.status != 404 {
                return Err(answer.status.to_string());
            }
            answer.problem(404, "unknown-file");
        }
        Ok(())
    })
    .await;
    let again = cluster.client(1).delete(&path(&whole)).await;
    again.problem(404, "unknown-file");
}

#[test]
async fn problem_with_many_files_takes_few_requests_and_commits() {
    let mut cluster = Cluster::start(plan().arg("--files-per-owner-mb=2")).await;
    let home = tempfile::tempdir().expect("a directory");
    let problem = home.path().join("many");
    std::fs::create_dir(&problem).expect("a directory");
    let text = |n: usize| format!("{n:05}\n").repeat(1000);
    for n in 0..200 {
        let name = format!("{}.{}", n / 2, ["in", "ans"][n % 2]);
        std::fs::write(problem.join(name), text(n)).expect("write");
    }

    let node = cluster.client(1).clone();
    let problem = problem.display().to_string();
    let push = [
        "problem",
        "push",
        &problem,
        "--time-limit",
        "1",
        "--url",
        node.url(),
    ];
    let before = node.figures().await;
    for _ in 0..2 {
        let pushed = quorun(home.path(), &push).await;
        assert!(pushed.status.success(), "{pushed:?}");
    }
    let after = node.figures().await;
    let requests = |route| after.sum("quorun_http_requests_total", &[("route", route)]);
    // The client repeats a request during an election.
    assert!((1.0..5.0).contains(&requests("/v1/files/batch")));
    assert_eq!(requests("/v1/files/{sha256}"), 0.0);
    let applied = "quorun_ledger_applied_index";
    let entries = after.sum(applied, &[]) - before.sum(applied, &[]);
    assert!(entries < 100.0, "{entries} entries");

    // A batch that exceeds the quota leaves nothing.
    let mut archive = tar::Builder::new(Vec::new());
    for file in [content(1, 10), content(2, 1 << 20)] {
        let mut header = tar::Header::new_gnu();
        header.set_size(file.len() as u64);
        archive
            .append_data(&mut header, "file", &file[..])
            .expect("append");
    }
    let refused = node
        .post("/v1/files/batch", archive.into_inner().expect("tar"))
        .await;
    assert_eq!(refused.json()["type"], "urn:quorun:error:file-quota");
    let asked = [sha256(text(0).as_bytes()), sha256(&content(1, 10))];
    let missing = node
        .post_json("/v1/files/missing", &json!({ "sha256": asked }))
        .await;
    assert_eq!(missing.expect(200)["missing"], json!([asked[1]]));

    cluster.node(1).kill();
    for n in [0, 100, 199] {
        let file = text(n).into_bytes();
        assert!(
            [2, 3]
                .iter()
                .any(|id| copy(&mut cluster, *id, &file).exists())
        );
    }
    // The list of the cases is a file too.
    copies(&cluster, &[2, 3], 201).await;
}

#[test]
async fn wrong_uploads_leave_nothing() {
    let mut cluster = Cluster::start(plan().arg("--max-stored-file-mb=1")).await;
    let client = cluster.client(1);
    let whole = content(2, 1_000_000);
    let send = async |path: &str, body: Vec<u8>| {
        let request = client.request(Method::PUT, path).body(body);
        client.send(request).await
    };
    let wrong = send(&path(b"other"), whole.clone()).await;
    let problem = wrong.problem(422, "wrong-hash");
    assert_eq!(problem["sha256"], sha256(&whole));
    for name in ["x", "..%2F..%2Fidentity.json", "%00", &sha256(&whole)[1..]] {
        let path = format!("/v1/files/{name}");
        let problem = send(&path, b"x".to_vec())
            .await
            .problem(422, "invalid-request");
        assert_eq!(problem["field"], "sha256", "{name}");
        client.get(&path).await.problem(404, "unknown-file");
        client.delete(&path).await.problem(404, "unknown-file");
    }
    let large = content(3, (1 << 20) + 1);
    let problem = send(&path(&large), large.clone())
        .await
        .problem(413, "too-large");
    assert_eq!(problem["limit"], 1 << 20);
    // The client announces more than it sends.
    let mut raw = tokio::net::TcpStream::connect(client.address())
        .await
        .expect("connect");
    let head = format!(
        "PUT {} HTTP/1.1\r\nhost: a\r\ncontent-length: 1000000\r\n\r\n",
        path(&whole)
    );
    let half = [head.as_bytes(), &whole[..600_000]].concat();
    tokio::io::AsyncWriteExt::write_all(&mut raw, &half)
        .await
        .expect("send a half");
    drop(raw);
    client.get(&path(&whole)).await.problem(404, "unknown-file");
    let directory = cluster.node(1).data().join("files");
    eventually("nothing is left of the uploads", async || {
        let left: Vec<_> = std::fs::read_dir(&directory)
            .expect("the directory")
            .map(|entry| entry.expect("an entry").file_name())
            .collect();
        if left.is_empty() {
            Ok(())
        } else {
            Err(format!("{left:?}"))
        }
    })
    .await;
    put(cluster.client(1), &whole).await.expect(201);
}

#[test]
async fn same_file_is_uploaded_through_all_nodes_at_once() {
    let cluster = Cluster::start(plan()).await;
    let whole = content(4, 2_000_000);
    let uploads = cluster.clients().into_iter().cycle().take(9);
    let answers = futures::future::join_all(uploads.map(|client| put(client, &whole))).await;
    let created = answers.iter().filter(|answer| answer.status == 201);
    assert_eq!(created.count(), 1);
    assert!(answers.iter().all(|answer| answer.status.is_success()));
    for client in cluster.clients() {
        has(client, &whole).await;
    }
    copies(&cluster, &[1, 2, 3], 1).await;
}

#[test]
async fn files_survive_lost_nodes_and_reach_new_ones() {
    let mut cluster = Cluster::start(plan()).await;
    let files: Vec<_> = (10..20).map(|seed| content(seed, 200_000)).collect();
    for (n, file) in files.iter().enumerate() {
        let through = u64::try_from(n % 3).expect("small") + 1;
        put(cluster.client(through), file).await.expect(201);
    }
    // The node that took the last upload dies right after its answer.
    let last = content(20, 5_000_000);
    put(cluster.client(1), &last).await.expect(201);
    cluster.node(1).kill();
    for id in [2, 3] {
        has(cluster.client(id), &last).await;
        for file in &files {
            has(cluster.client(id), file).await;
        }
    }
    let missed = content(21, 300_000);
    put(cluster.client(2), &missed).await.expect(201);

    // A new node takes the place of the dead one, then another node is lost too.
    let new = cluster.join().await;
    let removed = cluster.client(2).delete("/v1/cluster/nodes/1").await;
    removed.expect(200);
    cluster.forget(1);
    members(&cluster, &[2, 3, new], &[]).await;
    copies(&cluster, &[2, 3, new], 12).await;
    cluster.node(2).kill();
    cluster.leader().await;
    for file in files.iter().chain([&last, &missed]) {
        has(cluster.client(new), file).await;
    }
    let one = content(22, 100_000);
    put(cluster.client(new), &one).await.expect(201);
    // The node that was away copies what it has missed.
    cluster.node(2).restart().await;
    copies(&cluster, &[2, 3, new], 13).await;
}

#[test]
async fn node_gets_its_vote_with_all_files() {
    let mut cluster = Cluster::start(plan()).await;
    // A learner without room for files.
    let directory = tempfile::tempdir().expect("a directory");
    let free = directory.path().join("free");
    std::fs::write(&free, "1000").expect("write");
    let mut settings = cluster.joining();
    let option = format!("--free-mb-file={}", free.display());
    settings.args.push(option);
    let full = cluster.start_joining(settings).await;
    std::fs::write(&free, "1").expect("write");
    eventually("its disk is full", async || {
        let ready = cluster.client(full).get("/readyz").await;
        (ready.status == 503).then_some(()).ok_or(ready.text())
    })
    .await;
    let files: Vec<_> = (80..84).map(|seed| content(seed, 200_000)).collect();
    for file in &files {
        put(cluster.client(1), file).await.expect(201);
    }
    copies(&cluster, &[1, 2, 3], 4).await;
    // No copy is left of one file, which must not matter.
    cluster.kill_all();
    for id in [1, 2, 3] {
        std::fs::remove_file(copy(&mut cluster, id, &files[3])).expect("remove a copy");
    }
    for id in [1, 2, 3] {
        cluster.node(id).start();
    }
    for id in [1, 2, 3] {
        let node = cluster.node(id);
        eventually("the node is ready", async || node.ready().await).await;
    }
    cluster.node(full).start();

    // Another new node gets the vote of the one that is removed, although its id is higher.
    let new = cluster.join().await;
    let removed = cluster.client(2).delete("/v1/cluster/nodes/1").await;
    removed.expect(200);
    cluster.forget(1);
    members(&cluster, &[2, 3, new], &[full]).await;
    for file in &files[..3] {
        has(cluster.client(new), file).await;
    }
    std::fs::write(&free, "1000").expect("write");
    let removed = cluster.client(2).delete("/v1/cluster/nodes/3").await;
    removed.expect(200);
    cluster.forget(3);
    members(&cluster, &[2, full, new], &[]).await;
    put(cluster.client(2), &files[3]).await.expect(200);
    copies(&cluster, &[2, full, new], 4).await;
}

#[test]
async fn damaged_copies_are_replaced() {
    let mut cluster = Cluster::start(plan()).await;
    let read = content(30, 1_000_000);
    let unread = content(31, 1_000_000);
    for file in [&read, &unread] {
        put(cluster.client(1), file).await.expect(201);
    }
    copies(&cluster, &[1, 2, 3], 2).await;
    let damage = |path: &PathBuf| {
        let good = std::fs::read(path).expect("a copy");
        let mut bad = good.clone();
        bad[700_000] ^= 1;
        std::fs::write(path, bad).expect("damage it");
        good
    };
    // The client does not notice the damage.
    let path = copy(&mut cluster, 2, &read);
    let good = damage(&path);
    has(cluster.client(2), &read).await;
    assert!(std::fs::read(&path).expect("a copy") == good);
    let damaged = |figures: &quorun_tests::Figures| {
        figures
            .all
            .iter()
            .any(|figure| figure.name == "quorun_files_damaged_total" && figure.value > 0.0)
    };
    assert!(damaged(&cluster.client(2).figures().await));

    // A node checks its files by itself.
    let path = copy(&mut cluster, 3, &unread);
    cluster.node(3).kill();
    let good = damage(&path);
    cluster.node(3).restart().await;
    eventually("the damaged copy is replaced", async || {
        let same = std::fs::read(&path).is_ok_and(|now| now == good);
        same.then_some(()).ok_or("it is not")
    })
    .await;
    assert!(damaged(&cluster.client(3).figures().await));
}

#[test]
async fn test_data_is_read_from_disk_once() {
    let mut cluster = Cluster::start(plan().nodes(1)).await;
    let files = [content(80, 100), content(81, 300_000)];
    let mut tests = Vec::new();
    for file in &files {
        put(cluster.client(1), file).await.expect(201);
        tests.push(json!({"stdin_sha256": sha256(file), "expected_sha256": sha256(file)}));
    }
    let job = |source| json!({"language": "bash", "source": source, "tests": tests});
    assert_eq!(cluster.any().run(&job("cat")).await["verdict"], "accepted");

    for file in &files {
        std::fs::remove_file(copy(&mut cluster, 1, file)).expect("remove the only copy");
    }
    for (source, verdict) in [("cat", "accepted"), ("head -c 299990", "wrong_answer")] {
        let done = cluster.any().run(&job(source)).await;
        assert_eq!(done["verdict"], verdict, "{done}");
    }
}

#[test]
async fn lost_content_is_unavailable_until_it_is_stored_again() {
    let mut cluster = Cluster::start(plan().nodes(1)).await;
    let file = content(70, 100_000);
    put(cluster.client(1), &file).await.expect(201);
    let lost = copy(&mut cluster, 1, &file);
    cluster.node(1).kill();
    std::fs::remove_file(lost).expect("remove the only copy");
    cluster.node(1).restart().await;
    let answer = cluster.client(1).get(&path(&file)).await;
    let problem = answer.problem(503, "file-unavailable");
    assert_eq!(problem["sha256"], sha256(&file));
    put(cluster.client(1), &file).await.expect(200);
    has(cluster.client(1), &file).await;
}

#[test]
async fn owners_have_their_own_files_and_a_quota() {
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let ada = tokens.draw("ada", "submit", &[]);
    let bob = tokens.draw("bob", "submit", &[]);
    let reader = tokens.draw("ada", "read", &[]);
    let plan = tokens.plan().arg("--files-per-owner-mb=1").bearing(&admin);
    let cluster = Cluster::start(plan).await;
    let node = cluster.client(1);
    let (ada, bob, reader) = (
        node.bearing(&ada),
        node.bearing(&bob),
        node.bearing(&reader),
    );
    let file = content(40, 600_000);
    assert_eq!(put(&ada, &file).await.expect(201)["owner"], "ada");
    has(&reader, &file).await;
    has(node, &file).await;
    put(&reader, &file).await.problem(403, "not-allowed");
    // Another owner learns nothing about it, and has to store it to use it.
    bob.get(&path(&file)).await.problem(404, "unknown-file");
    bob.delete(&path(&file)).await.problem(404, "unknown-file");
    let listed = bob.get("/v1/files").await.expect(200);
    assert_eq!(listed["files"], Value::Array(Vec::new()));
    put(&bob, &file).await.expect(201);
    assert_eq!(node.cluster().await["files"]["files"], 1);

    let more = content(41, 600_000);
    let problem = put(&ada, &more).await.problem(409, "file-quota");
    assert_eq!(
        (&problem["value"], &problem["limit"]),
        (&1_200_000.into(), &(1 << 20).into())
    );
    put(&ada, &file).await.expect(200);
    assert_eq!(ada.delete(&path(&file)).await.status, 204);
    ada.get(&path(&file)).await.problem(404, "unknown-file");
    put(&ada, &more).await.expect(201);
    has(&bob, &file).await;
    let all = node.get("/v1/files").await.expect(200);
    let owners: Vec<_> = all["files"]
        .as_array()
        .expect("files")
        .iter()
        .map(|f| &f["owner"])
        .collect();
    assert_eq!(owners, ["ada", "bob"]);
    assert_eq!(node.delete(&path(&file)).await.status, 204);
    bob.get(&path(&file)).await.problem(404, "unknown-file");
}

#[test]
async fn jobs_refer_to_stored_files() {
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let ada = tokens.draw("ada", "submit", &[]);
    let bob = tokens.draw("bob", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().slots(1).bearing(&admin)).await;
    let ada: Vec<_> = cluster
        .clients()
        .iter()
        .map(|node| node.bearing(&ada))
        .collect();
    let bob = cluster.client(2).bearing(&bob);
    let numbers: String = (0..1_000_000).map(|n| format!("{n}\n")).collect();
    let program =
        b"import sys\nprint(sum(map(int, open(sys.argv[1]) if sys.argv[1:] else sys.stdin)))";
    for content in [numbers.as_bytes(), program, b"499999500000\n"] {
        put(&ada[0], content).await.expect(201);
    }
    let hash = |content: &[u8]| sha256(content);
    let job = json!({
        "language": "python", "args": ["data/numbers"],
        "files": [{ "name": "sum.py", "sha256": hash(program) }, { "name": "data/numbers", "sha256": hash(numbers.as_bytes()) }],
    });
    for node in &ada {
        let done = node
            .post_json("/v1/jobs?wait=60&include=source", &job)
            .await
            .expect(200);
        assert_eq!(done["stdout"], "499999500000\n", "{done}");
        assert_eq!(done["source_files"][1]["sha256"], hash(numbers.as_bytes()));
    }
    let judged = json!({
        "language": "python", "files": [{ "name": "sum.py", "sha256": hash(program).to_uppercase() }],
        "tests": [
            { "stdin_sha256": hash(numbers.as_bytes()), "expected_sha256": hash(b"499999500000\n") },
            { "stdin": "1\n", "expected_sha256": hash(b"499999500000\n") },
        ],
    });
    let done = ada[1]
        .post_json("/v1/jobs?wait=60&include=tests", &judged)
        .await
        .expect(200);
    let verdicts = [0, 1].map(|n| done["tests"][n]["verdict"].clone());
    assert_eq!(verdicts, ["accepted", "wrong_answer"], "{done}");
    assert_eq!(done["tests"][0]["stdin_sha256"], hash(numbers.as_bytes()));

    // To others, the files do not exist.
    let problem = bob
        .post_json("/v1/jobs", &judged)
        .await
        .problem(404, "unknown-file");
    assert_eq!(problem["field"], "tests[0].stdin_sha256");
    let batch = json!({ "jobs": [{ "language": "bash", "source": "true" }, job] });
    let items = bob.post_json("/v1/jobs/batch", &batch).await.expect(200);
    assert_eq!(
        items["jobs"][1]["problem"]["field"], "jobs[1].files[0].sha256",
        "{items}"
    );

    // The file of a job that waits cannot be removed.
    let stop = json!({ "language": "bash", "source": "sleep 100", "limits": { "wall_ms": 60000 } });
    let mut running = Vec::new();
    for _ in &ada {
        running.push(ada[0].post_json("/v1/jobs", &stop).await.expect(202)["id"].clone());
    }
    let request = ada[0]
        .request(Method::POST, "/v1/jobs")
        .header("idempotency-key", "sum");
    let waiting = ada[0].send(request.json(&job)).await.expect(202);
    let refused = ada[0].delete(&path(numbers.as_bytes())).await;
    let needed_by = json!([{ "id": waiting["id"], "kind": "job" }]);
    assert_eq!(refused.problem(409, "file-needed")["needed_by"], needed_by);
    for id in running {
        let id = id.as_str().expect("an id");
        ada[0].delete(&format!("/v1/jobs/{id}")).await;
    }
    let id = waiting["id"].as_str().expect("an id");
    let done = ada[2]
        .get(&format!("/v1/jobs/{id}?wait=60"))
        .await
        .expect(200);
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert_eq!(ada[0].delete(&path(numbers.as_bytes())).await.status, 204);
    // A repeated request still finds its job.
    let request = ada[1]
        .request(Method::POST, "/v1/jobs")
        .header("idempotency-key", "sum");
    assert_eq!(ada[1].send(request.json(&job)).await.expect(202)["id"], id);
}

#[test]
async fn uploads_need_room_on_a_majority() {
    let mut cluster = Cluster::start(plan()).await;
    let directory = tempfile::tempdir().expect("a directory");
    for id in [1, 2] {
        let free = directory.path().join(id.to_string());
        std::fs::write(&free, "1").expect("write");
        let option = format!("--free-mb-file={}", free.display());
        cluster.node(id).settings().args.push(option);
        cluster.node(id).stop().await;
        cluster.node(id).start();
        eventually("the node answers", async || {
            let request = cluster.client(id).request(Method::GET, "/healthz");
            Client::try_send(request).await.map(drop)
        })
        .await;
    }
    let file = content(50, 100_000);
    put(cluster.client(1), &file)
        .await
        .problem(503, "disk-full");
    let problem = put(cluster.client(3), &file)
        .await
        .problem(503, "file-not-stored");
    assert_eq!(
        (&problem["value"], &problem["limit"]),
        (&1.into(), &2.into())
    );
    cluster
        .client(3)
        .get(&path(&file))
        .await
        .problem(404, "unknown-file");
    std::fs::write(directory.path().join("2"), "1000").expect("write");
    eventually("there is room on two nodes", async || {
        let answer = put(cluster.client(3), &file).await;
        if answer.status == 201 {
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;
    // The full node passes the file on.
    has(cluster.client(1), &file).await;
}

#[test]
async fn command_line_stores_and_returns_files() {
    let cluster = Cluster::start(plan()).await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("data.bin");
    let whole = content(60, 2_500_000);
    std::fs::write(&file, &whole).expect("write");
    let file = file.display().to_string();
    let quorun = async |args: &[&str]| {
        let mut command = program::command();
        command
            .env("PATH", node::PATH)
            .env("HOME", directory.path());
        command
            .arg("files")
            .args(args)
            .args(["--url", cluster.client(2).url()]);
        let output = tokio::process::Command::from(command)
            .kill_on_drop(true)
            .output();
        let output = tokio::time::timeout(Duration::from_secs(60), output).await;
        let output = output.expect("in time").expect("run quorun");
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), output.stdout, errors)
    };
    let hash = sha256(&whole);
    for _ in 0..2 {
        let (code, said, errors) = quorun(&["put", &file]).await;
        assert_eq!(code, Some(0), "{errors}");
        assert_eq!(String::from_utf8_lossy(&said), format!("{hash}  {file}\n"));
    }
    let (_, said, errors) = quorun(&["get", &hash]).await;
    assert!(said == whole, "{errors}");
    let copy = directory.path().join("copy").display().to_string();
    let (code, _, errors) = quorun(&["get", &hash, "-o", &copy]).await;
    assert_eq!(code, Some(0), "{errors}");
    assert!(std::fs::read(&copy).expect("the copy") == whole);
    let (code, _, errors) = quorun(&["get", &hash, "-o", &copy]).await;
    assert_eq!(code, Some(2), "{errors}");
    assert!(errors.contains("--force"), "{errors}");
    let (_, said, _) = quorun(&["list"]).await;
    let said = String::from_utf8_lossy(&said).into_owned();
    assert!(said.contains(&format!("{hash}  2500000")), "{said}");
    let (code, said, _) = quorun(&["delete", &hash]).await;
    assert_eq!(
        (code, String::from_utf8_lossy(&said).into_owned()),
        (Some(0), format!("{hash} is removed\n"))
    );
    let (code, _, errors) = quorun(&["get", &hash]).await;
    assert_eq!(code, Some(1), "{errors}");
    for wrong in [&["get", "x"][..], &["put", "/not/there"]] {
        let (code, _, errors) = quorun(wrong).await;
        assert_eq!(code, Some(2), "{errors}");
    }
}

#[test(needs = crate::cluster::resource_faults::small_disks::can_mount())]
async fn unreadable_file_is_named_in_the_status() {
    use std::os::unix::fs::PermissionsExt as _;

    // Root reads any file.
    let directory = tempfile::tempdir().expect("a directory");
    let as_user = "exec unshare --map-user=1234 --map-group=1234";
    let behind = quorun_tests::toolchains::program_behind(as_user, directory.path());
    let mut cluster = Cluster::start(plan().nodes(1).program(behind)).await;
    let client = cluster.any().clone();
    put(&client, b"only copy").await.expect(201);
    let file = cluster
        .node(1)
        .data()
        .join("files")
        .join(sha256(b"only copy"));

    for (mode, unreadable) in [(0o000, json!(1)), (0o600, Value::Null)] {
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode))
            .expect("set the mode");
        client.get(&path(b"only copy")).await;
        eventually("the status has the count", async || {
            let node = client.cluster().await["nodes"][0].take();
            (node["unreadable_files"] == unreadable)
                .then_some(())
                .ok_or(node)
        })
        .await;
    }
}
