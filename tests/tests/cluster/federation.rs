//! Two clusters behind one address.

use futures::{SinkExt as _, StreamExt as _};
use quorun_tests::{Answer, Client, Cluster, Tokens};
use reqwest::Method;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

use crate::cluster::tokens::{at, create, mint};

/// Starts two clusters of one node, and returns them with clients of one owner.
async fn two(tokens: &Tokens) -> ([Cluster; 2], [Client; 2]) {
    let (admin, user) = (
        tokens.draw("root", "admin", &[]),
        tokens.draw("user", "submit", &[]),
    );
    let start = || Cluster::start(tokens.plan().nodes(1).bearing(&admin));
    let mut clusters = [start().await, start().await];
    let list = clusters.each_mut().map(|cluster| {
        let name = cluster.node(1).settings().cluster.clone();
        format!("{name}={}", cluster.any().url())
    });
    for cluster in &mut clusters {
        let node = cluster.node(1);
        node.stop().await;
        node.settings()
            .args
            .push(format!("--federation={}", list.join(",")));
        node.restart().await;
    }
    let clients = clusters
        .each_ref()
        .map(|cluster| cluster.any().bearing(&user));
    (clusters, clients)
}

fn bash(source: &str) -> Value {
    json!({ "language": "bash", "source": source, "limits": { "wall_ms": 60_000 } })
}

async fn keyed(client: &Client, key: usize) -> Answer {
    let request = client
        .request(Method::POST, "/v1/jobs?wait=60")
        .header("Idempotency-Key", key);
    client.send(request.json(&bash("echo $RANDOM"))).await
}

#[test]
async fn retry_joins_at_any_cluster_or_waits_for_its_home() {
    let tokens = Tokens::new();
    let (mut clusters, [east, west]) = two(&tokens).await;
    let mut ids = Vec::new();
    for key in 0..30 {
        let first = keyed(&east, key).await.expect(200);
        assert_eq!(keyed(&west, key).await.expect(200), first);
        ids.push(first["id"].as_str().unwrap().to_owned());
    }
    let session = async |client: &Client| {
        let request = client.request(Method::POST, "/v1/sessions");
        let request = request.header("Idempotency-Key", "session");
        client.send(request).await.expect(201)
    };
    assert_eq!(session(&east).await, session(&west).await);
    let listed = east.get("/v1/jobs").await.text();
    let [near, far] = [true, false].map(|here| {
        ids.iter()
            .position(|id| listed.contains(id) == here)
            .unwrap()
    });
    let far_job = format!("/v1/jobs/{}", ids[far]);
    east.get(&far_job).await.expect(200);
    east.get("/v1/jobs/01900000-0000-7000-8000-000000000000")
        .await
        .problem(404, "unknown-job");

    clusters[1].node(1).pause();
    keyed(&east, far).await.problem(503, "cluster-unreachable");
    clusters[1].node(1).kill();
    for refused in [keyed(&east, far).await, east.get(&far_job).await] {
        refused.problem(503, "cluster-unreachable");
        assert!(refused.header("retry-after").parse::<u32>().is_ok());
    }
    assert_eq!(keyed(&east, near).await.expect(200)["id"], ids[near]);
    clusters[1].node(1).restart().await;
    assert_eq!(keyed(&east, far).await.expect(200)["id"], ids[far]);
}

#[test]
async fn jobs_and_sessions_are_used_through_the_other_cluster() {
    let tokens = Tokens::new();
    let stranger = tokens.draw("stranger", "submit", &[]);
    let (_clusters, [east, west]) = two(&tokens).await;
    let ids = [
        west.submit(&bash("sleep 55")).await,
        east.submit(&bash("echo done")).await,
    ];
    east.bearing(&stranger)
        .delete(&format!("/v1/jobs/{}", ids[0]))
        .await
        .problem(404, "unknown-job");
    assert!(
        west.get(&format!("/v1/jobs/{}/events", ids[1]))
            .await
            .text()
            .contains("done")
    );
    let waited = east
        .post_json("/v1/jobs/wait", &json!({ "ids": ids, "until": "any" }))
        .await
        .expect(200);
    assert_eq!(
        (
            &waited["done"],
            &waited["jobs"][0]["language"],
            &waited["jobs"][0]["verdict"]
        ),
        (&json!(true), &json!("bash"), &Value::Null)
    );
    let cancelled = east
        .post_json("/v1/jobs/cancel", &json!({ "ids": ids }))
        .await
        .expect(200);
    assert_eq!(
        (&cancelled["cancelled"], &cancelled["jobs"][1]["status"]),
        (&json!(1), &json!(409))
    );
    east.post_json("/v1/jobs/wait", &json!({ "ids": [] }))
        .await
        .problem(422, "invalid-request");

    let session = west.post("/v1/sessions", "").await.expect(201);
    let runs = format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap());
    assert_eq!(
        east.post_json(&runs, &json!({ "code": "print(1)" }))
            .await
            .expect(200)["stdout"],
        "1\n"
    );

    let mut job = bash("read word; echo $word$word");
    job["interactive"] = true.into();
    let id = west.submit(&job).await;
    let mut request = format!("ws://{}/v1/jobs/{id}/attach", east.address())
        .into_client_request()
        .unwrap();
    request.headers_mut().insert(
        "authorization",
        east.authorization().unwrap().parse().unwrap(),
    );
    let stream = tokio::net::TcpStream::connect(east.address())
        .await
        .unwrap();
    let (mut socket, _) = tokio_tungstenite::client_async(request, stream)
        .await
        .unwrap();
    socket.send(Message::binary(&b"\0ab\n"[..])).await.unwrap();
    while socket.next().await.expect("the output").unwrap() != Message::binary(&b"\x01abab\n"[..]) {
    }
}

#[test]
async fn temporary_tokens_follow_their_parent() {
    let tokens = Tokens::new();
    let (clusters, [east, west]) = two(&tokens).await;
    let ada = mint(&east, json!({})).await;
    let bob = mint(&east, json!({ "end_user": "bob" })).await;
    let job = at(&west, &ada)
        .submit(&json!({ "language": "bash", "source": "true" }))
        .await;
    for path in ["", "/events"].map(|rest| format!("/v1/jobs/{job}{rest}")) {
        assert_eq!(ada.get(&path).await.status, 200);
        bob.get(&path).await.problem(404, "unknown-job");
    }
    for path in ["/v1/jobs/wait", "/v1/jobs/cancel"] {
        let answer = bob
            .post_json(path, &json!({ "ids": [job] }))
            .await
            .expect(200);
        assert_eq!(answer["jobs"][0]["problem"]["status"], 404, "{answer}");
    }

    // A token of one cluster's ledger stays there, whatever the home of a key is.
    let (local, _) = create(clusters[0].any(), json!({})).await;
    at(&west, &local).get("/v1/token").await.expect(401);
    for key in 0..8 {
        keyed(&local, key).await.expect(200);
    }
}
