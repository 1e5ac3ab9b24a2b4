//! Overload: excess requests are refused in time with a reason, and accepted jobs finish correctly.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorun_tests::raw::Exchange;
use quorun_tests::{Answer, Client, Cluster, ExecutionRecorder, Executor, Plan, eventually};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// Checks the members that every refusal has. Returns the last part of its type.
fn refusal(answer: &Answer) -> String {
    let status = answer.status.as_u16();
    assert!([429, 503].contains(&status), "{status}: {}", answer.text());
    let body = answer.json();
    let kind = body["type"].as_str().unwrap_or_default();
    let kind = kind.trim_start_matches("urn:quorun:error:").to_owned();
    let _shape = answer.problem(status, &kind);
    let after = answer.header("retry-after").parse::<u32>();
    assert!(
        after.is_ok_and(|seconds| seconds > 0),
        "{:?}",
        answer.headers
    );
    if ["queue-full", "client-busy", "node-busy"].contains(&kind.as_str()) {
        let (value, limit) = (body["value"].as_u64(), body["limit"].as_u64());
        assert!(value.is_some() && limit.is_some(), "{body}");
    }
    kind
}

async fn post(client: &Client, job: &Value) -> Answer {
    client.post_json("/v1/jobs", job).await
}

/// Submits through all nodes at once, so that no node alone sees how full the queue is.
#[test]
async fn queue_limit_is_exact_under_burst() {
    const QUEUE: usize = 20;
    const SLOTS: usize = 3;
    let plan = Plan::new(Executor::Process).slots(1);
    let cluster = Cluster::start(plan.arg(format!("--max-queue={QUEUE}"))).await;
    let recorder = ExecutionRecorder::new();
    let clients: Vec<Client> = cluster.clients().into_iter().cloned().collect();
    let mut accepted = BTreeSet::new();
    for (n, client) in clients.iter().enumerate() {
        let name = format!("runs-{n}");
        accepted.insert(client.submit(&recorder.gated(&name)).await);
        recorder.began(&name, 1).await;
    }
    let mut burst = JoinSet::new();
    for n in 0..150 {
        let client = clients[n % clients.len()].clone();
        let job = recorder.gated(&format!("burst-{n}"));
        burst.spawn(async move { post(&client, &job).await });
    }
    while let Some(answer) = burst.join_next().await {
        let answer = answer.expect("an answer");
        if answer.status == 202 {
            let id = answer.json()["id"].as_str().expect("an id").to_owned();
            accepted.insert(id);
        } else {
            assert_eq!(refusal(&answer), "queue-full");
        }
    }
    // The slots are in use, and the other jobs wait.
    assert_eq!(accepted.len(), SLOTS + QUEUE);
    cluster.settle().await;
    for client in &clients {
        assert_eq!(client.cluster().await["queue"]["jobs"], QUEUE);
    }
    recorder.open_gate();
    for id in &accepted {
        let job = clients[0].finished(id).await;
        assert_eq!(job["verdict"], "accepted", "{job}");
    }
    assert_eq!(recorder.executions().len(), accepted.len());
    cluster.settle().await;
}

#[test]
async fn retry_joins_job_with_full_queue() {
    let plan = Plan::new(Executor::Process).slots(1).arg("--max-queue=1");
    let cluster = Cluster::start(plan.nodes(1)).await;
    let client = cluster.any();
    let recorder = ExecutionRecorder::new();
    client.submit(&recorder.gated("runs")).await;
    recorder.began("runs", 1).await;
    let keyed = async |name: &str, key: &str| {
        let request = client.request(Method::POST, "/v1/jobs");
        let request = request.header("Idempotency-Key", key);
        client.send(request.json(&recorder.gated(name))).await
    };
    let first = keyed("waits", "one").await.expect(202);
    assert_eq!(refusal(&keyed("other", "two").await), "queue-full");
    assert_eq!(keyed("waits", "one").await.expect(202)["id"], first["id"]);
    // Also if only the ledger knows the key.
    let changed = keyed("changed", "one").await;
    assert_eq!(
        changed.problem(409, "idempotency-conflict")["job"],
        first["id"]
    );
    recorder.open_gate();
    let id = first["id"].as_str().expect("an id");
    assert_eq!(client.finished(id).await["verdict"], "accepted");
    let later = keyed("other", "two").await.expect(202);
    let id = later["id"].as_str().expect("an id");
    assert_eq!(client.finished(id).await["verdict"], "accepted");
}

#[test]
async fn waiting_jobs_may_hold_so_many_bytes() {
    let plan = Plan::new(Executor::Process).nodes(1).slots(1);
    let cluster = Cluster::start(plan.arg("--max-queue-mb=1")).await;
    let client = cluster.any();
    let recorder = ExecutionRecorder::new();
    client.submit(&recorder.gated("runs")).await;
    recorder.began("runs", 1).await;
    let heavy = |bytes: usize| {
        let mut job = recorder.gated("heavy");
        job["stdin"] = "x".repeat(bytes).into();
        job
    };
    let id = client.submit(&heavy(600 << 10)).await;
    let refused = post(client, &heavy(600 << 10)).await;
    assert_eq!(refusal(&refused), "queue-full");
    assert_eq!(refused.json()["field"], "queue.bytes");
    assert_eq!(refused.json()["limit"], 1 << 20);
    let light = client.submit(&heavy(100 << 10)).await;
    recorder.open_gate();
    for id in [id, light] {
        assert_eq!(client.finished(&id).await["verdict"], "accepted");
    }
}

#[test]
async fn unread_answers_use_bounded_memory() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--max-body-mb=64")).await;
    let client = cluster.any();
    // Each of these bytes takes six in JSON.
    let job = json!({
        "language": "bash", "source": "head -c 3000000 /dev/zero", "limits": { "output_kb": 4096 },
    });
    let id = client.submit(&job).await;
    client.finished(&id).await;
    let look = format!(
        "GET /v1/jobs/{id} HTTP/1.1\r\nHost: {}\r\n\r\n",
        client.address()
    );
    let mut unread = Vec::new();
    for _ in 0..4 {
        let mut exchange = Exchange::send(client.address(), look.as_bytes()).await;
        assert_eq!(exchange.head().await.0, 200);
        unread.push(exchange);
    }
    let refused = client.get(&format!("/v1/jobs/{id}")).await;
    assert_eq!(refusal(&refused), "client-busy");
    assert_eq!(refused.json()["field"], "body_bytes");
    drop(unread);
    eventually("the room is free again", async || {
        let answer = client.get(&format!("/v1/jobs/{id}")).await;
        let status = answer.status.as_u16();
        if status == 200 { Ok(()) } else { Err(status) }
    })
    .await;
    let done = client.post_json("/v1/jobs?wait=60", &job).await.expect(200);
    assert_eq!(done["stdout"].as_str().map(str::len), Some(3_000_000));
}

#[test]
async fn announced_bodies_do_not_fill_queue() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let announced = head_only(client, "/v1/jobs", 1 << 40).await;
    eventually("the announcement is looked at", async || {
        let bytes = client.figures().await.sum("quorun_body_bytes", &[]);
        if bytes > 0.0 { Ok(()) } else { Err(bytes) }
    })
    .await;
    assert_eq!(client.lang("bash", "echo in").await.text(), "in\n");
    drop(announced);
}

/// Sends a header without its body. The answer arrives without further data.
async fn head_only(client: &Client, path: &str, length: usize) -> Exchange {
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {length}\r\n\r\n",
        client.address()
    );
    Exchange::send(client.address(), request.as_bytes()).await
}

#[test]
async fn bodies_cannot_take_the_memory() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--max-body-mb=20").arg("--max-tests-kb=1")).await;
    let client = cluster.any();
    let bytes = async || client.figures().await.sum("quorun_body_bytes", &[]);
    // Nine of them fit into the limit for one address.
    let mut open = Vec::new();
    for n in 1..=9 {
        open.push(head_only(client, "/v1/jobs", 1 << 20).await);
        eventually("the body has its room", async || {
            let now = bytes().await;
            if now >= f64::from(n << 20) {
                Ok(())
            } else {
                Err(now)
            }
        })
        .await;
    }
    let mut refused = head_only(client, "/v1/jobs", 3 << 20).await;
    let (status, fields) = refused.head().await;
    assert_eq!((status, fields["connection"].as_str()), (429, "close"));
    assert_eq!(fields["retry-after"], "1");
    // Also for a client that sends everything before it reads the answer.
    let all = client.post("/v1/jobs", vec![b' '; 3 << 20]).await;
    assert_eq!(refusal(&all), "client-busy");
    assert_eq!(all.json()["field"], "body_bytes");
    // Small requests still succeed.
    let small = client.lang("bash", "echo small").await;
    assert_eq!(small.text(), "small\n");
    drop(open);
    eventually("the room is free again", async || {
        let now = bytes().await;
        if now < 1.0 { Ok(()) } else { Err(now) }
    })
    .await;
    let answer = client.post("/v1/jobs", vec![b' '; 3 << 20]).await;
    let _shape = answer.problem(400, "not-json");
}

#[test]
async fn waiting_clients_are_limited() {
    let plan = Plan::new(Executor::Process).nodes(1).slots(1);
    let plan = plan.arg("--max-waiting=5").arg("--max-client-waiting=3");
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let recorder = ExecutionRecorder::new();
    let id = client.submit(&recorder.gated("long")).await;
    let mut waits = JoinSet::new();
    for _ in 0..3 {
        let (client, id) = (client.clone(), id.clone());
        waits.spawn(async move { client.finished(&id).await });
    }
    eventually("three wait", async || {
        let now = client.figures().await.sum("quorun_waiting_clients", &[]);
        if now > 2.5 { Ok(()) } else { Err(now) }
    })
    .await;
    let path = format!("/v1/jobs/{id}?wait=30");
    for answer in [
        client.get(&path).await,
        client.get(&format!("/v1/jobs/{id}/events")).await,
        client.lang("bash", "echo no").await,
        client
            .post_json(
                "/v1/jobs?wait=1",
                &json!({ "language": "bash", "source": "true" }),
            )
            .await,
    ] {
        assert_eq!(refusal(&answer), "client-busy");
        assert_eq!(
            (&answer.json()["limit"], &answer.json()["value"]),
            (&json!(3), &json!(4))
        );
    }
    // These requests do not wait for a job.
    client.job(&id).await;
    let other = client.submit(&recorder.gated("other")).await;
    let refused = client.figures().await;
    let reasons = [("reason", "client_waiting")];
    assert!(refused.sum("quorun_refused_total", &reasons) > 3.5);
    recorder.open_gate();
    while let Some(job) = waits.join_next().await {
        assert_eq!(job.expect("an answer")["verdict"], "accepted");
    }
    assert_eq!(client.finished(&other).await["verdict"], "accepted");
}

#[test]
async fn excess_connections_are_refused() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--max-connections=40")).await;
    let client = cluster.any();
    let open = async || client.figures().await.sum("quorun_connections", &[]);
    let mut held = Vec::new();
    let mut refused = None;
    // Each connection stays open after its answer.
    let request = format!(
        "GET /healthz HTTP/1.1\r\nHost: {}\r\n\r\n",
        client.address()
    );
    for _ in 0..80 {
        let mut exchange = Exchange::send(client.address(), request.as_bytes()).await;
        let (status, fields) = exchange.head().await;
        if status == 503 {
            refused = Some(fields);
            break;
        }
        assert_eq!(status, 200);
        held.push(exchange);
    }
    let fields = refused.expect("a connection too many");
    assert_eq!(fields["content-type"], "application/problem+json");
    assert_eq!(
        (
            fields["connection"].as_str(),
            fields["retry-after"].as_str()
        ),
        ("close", "1")
    );
    drop(held);
    eventually("connections are free again", async || {
        let now = open().await;
        if now < 30.0 { Ok(()) } else { Err(now) }
    })
    .await;
    assert_eq!(client.lang("bash", "echo again").await.text(), "again\n");
}

/// Submits through all nodes with many more clients than there is room for. Each submits the next
/// job as soon as it has an answer.
#[test]
async fn tenfold_load_keeps_leader_and_accepted_jobs() {
    const CLIENTS: usize = 60;
    const QUEUE: usize = 30;
    /// Far more than a node needs, and far less than it would use if it kept refused requests.
    const MEMORY: f64 = 512e6;
    let tries = quorun_harness::by_profile(500, 1_500);
    let plan = Plan::new(Executor::Process).slots(1);
    // The host may be busy, and this test is not about elections.
    let plan = plan
        .arg("--election-ms=3000")
        .arg("--node-timeout-ms=20000");
    let cluster = Cluster::start(plan.arg(format!("--max-queue={QUEUE}"))).await;
    let leader = cluster.leader().await;
    let term = cluster.any().cluster().await["term"].clone();
    let clients: Vec<Client> = cluster.clients().into_iter().cloned().collect();
    let next = Arc::new(AtomicUsize::new(0));
    let mut load = JoinSet::new();
    for n in 0..CLIENTS {
        let (client, next) = (clients[n % clients.len()].clone(), Arc::clone(&next));
        load.spawn(async move {
            let (mut accepted, mut refused) = (Vec::new(), 0);
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= tries {
                    return (accepted, refused);
                }
                // Every tenth job is large.
                let stdin = if number.is_multiple_of(10) {
                    500 << 10
                } else {
                    10
                };
                let job = json!({
                    "language": "bash",
                    // The pause keeps the cluster slower than clients that a busy host holds up.
                    "source": format!("echo {number}; wc -c; sleep 0.5"),
                    "stdin": "x".repeat(stdin),
                    "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
                });
                let answer = post(&client, &job).await;
                if answer.status == 202 {
                    let id = answer.json()["id"].as_str().expect("an id").to_owned();
                    accepted.push((id, format!("{number}\n{stdin}\n")));
                } else {
                    refusal(&answer);
                    refused += 1;
                }
            }
        });
    }
    let (mut accepted, mut refused) = (Vec::new(), 0);
    while let Some(done) = load.join_next().await {
        let (ids, not) = done.expect("a client");
        accepted.extend(ids);
        refused += not;
    }
    assert_eq!(accepted.len() + refused, tries);
    assert!(refused > QUEUE, "{refused} of {tries} refused: no overload");
    for (id, printed) in &accepted {
        let job = clients[0].finished(id).await;
        assert_eq!(job["verdict"], "accepted", "{job}");
        assert_eq!(job["stdout"], *printed, "{job}");
    }
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.any().cluster().await["term"], term, "an election");
    for client in &clients {
        let figures = client.figures().await;
        assert!(figures.memory() < MEMORY, "{}", figures.memory());
        assert!(figures.sum("quorun_body_bytes", &[]) < 1.0);
    }
    cluster.settle().await;
}
