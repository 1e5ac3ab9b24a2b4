//! Authors who edit one problem at the same time, while leaders are killed.

use std::cell::RefCell;

use fastrand::Rng;
use futures::future::{join, join_all};
use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use super::{PATH, content, patch_request, put};

const AUTHORS: usize = 3;
const EDITS: usize = 20;

/// A patch that the cluster has acknowledged.
struct Edit {
    version: u64,
    patch: Value,
}

/// Returns the body of a response, or why the request should be sent again.
async fn try_request(request: RequestBuilder) -> Result<Value, String> {
    match Client::try_send(request).await {
        Ok(answer) if matches!(answer.status.as_u16(), 412 | 503) => Err(answer.text()),
        Ok(answer) => Ok(answer.expect(200)),
        Err(error) => Err(error.to_string()),
    }
}

async fn send_patch(client: &Client, patch: Value, tag: Option<&str>) -> Result<Edit, String> {
    let mut request = patch_request(client, &patch);
    if let Some(tag) = tag {
        request = request.header("if-match", tag);
    }
    let version = try_request(request).await?["version"].as_u64().unwrap();
    Ok(Edit { version, patch })
}

/// Reads the tests, and writes them back with one more. A try without a response may have added it.
async fn add_test(client: &Client, name: &str) -> Result<Edit, String> {
    let request = client.request(Method::GET, &format!("{PATH}?include=content"));
    let problem = try_request(request).await?;
    let mut tests = problem["content"]["tests"].as_array().unwrap().clone();
    if !tests.iter().any(|test| test["name"] == name) {
        tests.push(json!({ "name": name, "expected": "1" }));
    }
    send_patch(client, json!({ "tests": tests }), problem["etag"].as_str()).await
}

/// Returns a patch that sets or removes one part, or `None` for the addition of a test.
fn random_patch(random: &mut Rng, name: &str) -> Option<Value> {
    let is_kept = random.u8(..4) > 0;
    let number = is_kept.then(|| random.u32(1000..5000));
    let limit = random.choice(["cpu_ms", "wall_ms"]).unwrap();
    match random.u8(..6) {
        0 => Some(json!({ "title": is_kept.then_some(name) })),
        1 => Some(json!({ "statement": is_kept.then_some(name) })),
        2 => Some(json!({ "labels": is_kept.then_some([name]) })),
        3 => Some(json!({ "limits": { limit: number } })),
        _ => None,
    }
}

/// Makes random edits, first through its own node. Returns the number of tests that it has added.
async fn author(
    mut random: Rng,
    own: usize,
    clients: &[Client],
    log: &RefCell<Vec<Edit>>,
) -> usize {
    let mut added = 0;
    for turn in 0..EDITS {
        let name = format!("edit-{own}-{turn}");
        let patch = random_patch(&mut random, &name);
        added += usize::from(patch.is_none());

        let mut nodes = clients.iter().cycle().skip(own);
        let edit = eventually("the edit is acknowledged", async || {
            let client = nodes.next().unwrap();
            match &patch {
                Some(patch) => send_patch(client, patch.clone(), None).await,
                None => add_test(client, &name).await,
            }
        });
        let edit = edit.await;
        log.borrow_mut().push(edit);
    }
    added
}

async fn kill_leaders(cluster: &mut Cluster, log: &RefCell<Vec<Edit>>) {
    for count in [EDITS / 2, EDITS * 2] {
        eventually("more edits are acknowledged", async || {
            let now = log.borrow().len();
            if now < count { Err(now) } else { Ok(()) }
        })
        .await;
        let leader = cluster.leader().await;
        cluster.node(leader).kill();
        cluster.leader().await;
        cluster.node(leader).restart().await;
    }
}

/// Applies a patch as RFC 7396 does.
fn merge(target: &mut Value, patch: &Value) {
    for (name, value) in patch.as_object().unwrap() {
        match value {
            Value::Null => drop(target.as_object_mut().unwrap().remove(name)),
            Value::Object(_) => merge(&mut target[name], value),
            _ => target[name] = value.clone(),
        }
    }
}

#[test]
async fn problem_equals_the_acknowledged_edits() {
    let seed = quorun_harness::by_profile(1, fastrand::u64(..));
    let mut random = Rng::with_seed(seed);
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let first = json!({ "tests": [{ "name": "first", "expected": "1" }], "limits": { "memory_kb": 65_536 } });
    put(cluster.any(), &first).await.expect(201);
    let mut model = content(cluster.any()).await;

    let clients = Vec::from_iter(cluster.clients().into_iter().cloned());
    let log = RefCell::default();
    let authors = (0..AUTHORS).map(|own| author(random.fork(), own, &clients, &log));
    let (added, ()) = join(join_all(authors), kill_leaders(&mut cluster, &log)).await;

    let mut log = log.into_inner();
    log.sort_by_key(|edit| edit.version);
    for edit in &log {
        merge(&mut model, &edit.patch);
    }
    let tests = model["tests"].as_array_mut().unwrap();
    assert_eq!(tests.len(), 1 + added.iter().sum::<usize>(), "seed {seed}");
    // The last test was sent without the defaults that the others were read with.
    let names = |tests: Value| {
        Vec::from_iter(
            tests
                .as_array()
                .unwrap()
                .iter()
                .map(|test| test["name"].clone()),
        )
    };
    let expected = names(model["tests"].take());
    for client in &clients {
        let mut stored = content(client).await;
        assert_eq!(names(stored["tests"].take()), expected, "seed {seed}");
        assert_eq!(stored, model, "seed {seed}");
    }
}
