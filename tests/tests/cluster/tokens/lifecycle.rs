//! Creation, rotation, revocation and backup of tokens.

use std::time::Duration;

use quorun_tests::{Client, Cluster, Executor, Plan, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

use super::connections::{attach, close_code};
use super::{at, becomes, create, mint, secret, start, text, with};
use crate::cluster::backup::restore;
use crate::cluster::chaos::long_run;

async fn join_worker_node(cluster: &mut Cluster) -> u64 {
    let mut settings = cluster.joining();
    settings.args.push("--executor-only".to_owned());
    settings
        .env
        .push(("QUORUN_TOKEN".to_owned(), secret(cluster.any())));
    cluster.start_joining(settings).await
}

async fn all_accept(cluster: &Cluster, bearer: &Client) {
    for node in cluster.clients() {
        at(node, bearer).get("/v1/token").await.expect(200);
    }
}

async fn all_reject(cluster: &Cluster, bearer: &Client) {
    for node in cluster.clients() {
        becomes(&at(node, bearer), 401).await;
    }
}

#[test]
async fn retry_gets_the_same_token_from_any_node() {
    let file = Tokens::new();
    let mut cluster = start(&file, 3, &[]).await;
    let executor = join_worker_node(&mut cluster).await;
    let admin = cluster.client(1);
    let nodes = [1, 2, 3, executor].map(|node| at(cluster.client(node), admin));
    let post = async |node: &Client, path: &str, key: &str, body: &Value| {
        let request = node.request(Method::POST, path).json(body);
        node.send(request.header("Idempotency-Key", key)).await
    };
    let everywhere = async |path: &str, key: &str, body: &Value| {
        let tries = nodes.iter().map(|node| post(node, path, key, body));
        let answers = futures::future::join_all(tries).await;
        let token = post(admin, path, key, body).await.expect(201);
        for answer in answers {
            assert_eq!(answer.expect(201), token);
        }
        all_accept(&cluster, &admin.bearing(text(&token["token"]))).await;
        token
    };

    let asked = json!({ "name": "site", "role": "submit" });
    let first = everywhere("/v1/tokens", "a", &asked).await;
    let other = json!({ "name": "site", "role": "admin" });
    post(admin, "/v1/tokens", "a", &other)
        .await
        .problem(409, "idempotency-conflict");
    let rotate = format!("/v1/tokens/{}/rotate", text(&first["id"]));
    everywhere(&rotate, "b", &json!({})).await;
    let listed = admin.get("/v1/tokens?name=site").await.expect(200);
    assert_eq!(listed["tokens"].as_array().unwrap().len(), 1);

    // A key neither revives a revoked secret, nor shows one to another admin.
    let again = post(admin, "/v1/tokens", "a", &asked).await.expect(201);
    assert_ne!(again["token"], first["token"]);
    let (colleague, _) = create(admin, json!({ "name": "root", "role": "admin" })).await;
    let own = post(&colleague, "/v1/tokens", "a", &asked)
        .await
        .expect(201);
    assert_ne!(own["token"], again["token"]);
}

#[test]
async fn changes_reach_members_and_worker_nodes() {
    let file = Tokens::new();
    let mut cluster = start(&file, 3, &[]).await;
    let executor = join_worker_node(&mut cluster).await;
    let admin = at(cluster.client(executor), cluster.client(1));

    let (old, path) = create(&admin, json!({ "max_jobs": 7, "expires_in_s": 9000 })).await;
    let child = mint(&old, json!({})).await;
    for bearer in [&child, &old, &mint(&admin, json!({})).await] {
        all_accept(&cluster, bearer).await;
    }
    let (brief, brief_path) = create(&admin, json!({ "expires_in_s": 1 })).await;

    let rotate = format!("{path}/rotate");
    let rotated = admin
        .post_json(&rotate, &json!({ "grace_s": 600 }))
        .await
        .expect(201);
    let new = admin.bearing(text(&rotated["token"]));
    assert_eq!(rotated["max_jobs"], 7);
    let shown = cluster.client(2).get(&path).await.expect(200);
    assert_eq!(shown["replaced_by"], rotated["id"]);
    assert!(text(&shown["expires_at"]) < text(&rotated["expires_at"]));
    admin.post(&rotate, "").await.problem(409, "token-rotated");
    for bearer in [&new, &old, &child] {
        all_accept(&cluster, bearer).await;
    }

    assert_eq!(cluster.client(3).delete(&path).await.status, 204);
    at(cluster.client(3), &old)
        .get("/v1/token")
        .await
        .problem(401, "unknown-token");
    admin.get(&path).await.problem(404, "no-such-token");
    for bearer in [&old, &child, &brief] {
        all_reject(&cluster, bearer).await;
    }
    all_accept(&cluster, &new).await;
    assert_eq!(admin.get(&brief_path).await.expect(200)["expired"], true);

    let first = admin.get("/v1/tokens?limit=2").await.expect(200);
    assert_eq!(first["tokens"][0]["source"], "file");
    let rest = admin
        .get(&format!(
            "/v1/tokens?cursor={}",
            text(&first["next_cursor"])
        ))
        .await
        .expect(200);
    assert_eq!(rest["tokens"].as_array().unwrap().len(), 1, "{rest}");
    let of_file = format!("/v1/tokens/{}", text(&first["tokens"][0]["id"]));
    admin.delete(&of_file).await.problem(409, "token-of-file");
}

#[test(needs = long_run())]
async fn cut_off_nodes_stop_honouring_tokens() {
    let file = Tokens::new();
    let mut cluster = start(&file, 3, &[]).await;
    let executor = join_worker_node(&mut cluster).await;
    let admin = cluster.client(1).clone();
    let (site, _) = create(&admin, json!({})).await;
    let child = mint(&site, json!({})).await;
    all_accept(&cluster, &site).await;
    let (_, mut socket) = attach(&site).await;
    // Only a socket that is read answers pings.
    let closed = tokio::spawn(async move { close_code(&mut socket).await });

    cluster.node(2).pause();
    cluster.node(3).pause();
    site.get("/v1/token").await.expect(200);
    // This is the documented bound.
    tokio::time::sleep(Duration::from_secs(30)).await;
    let far = at(cluster.client(executor), &site);
    let asked = [&site, &child, &far].map(|client| client.get("/v1/token"));
    for answer in futures::future::join_all(asked).await {
        answer.problem(503, "no-quorum");
    }
    assert_eq!(closed.await.unwrap(), Some(1013));
    admin.get("/v1/token").await.expect(200);

    cluster.node(2).resume();
    cluster.node(3).resume();
    becomes(&site, 200).await;
    becomes(&far, 200).await;
}

#[test]
async fn tokens_are_audited_and_restored() {
    let directory = tempfile::tempdir().unwrap();
    let audit = directory.path().join("audit");
    let file = Tokens::new();
    let mut cluster = start(&file, 1, &[&format!("--audit-log={}", audit.display())]).await;
    let admin = cluster.any().clone();
    let (second, second_path) = create(&admin, json!({ "name": "second", "role": "admin" })).await;
    let (revoked, path) = create(&second, json!({})).await;
    assert_eq!(second.delete(&path).await.status, 204);
    let child = mint(&admin, json!({})).await;
    child.get("/v1/tokens").await.expect(403);
    admin
        .delete(&format!("/v1/tokens/{}", secret(&second)))
        .await
        .expect(404);

    let log = std::fs::read_to_string(audit).unwrap();
    assert!(!log.contains(&secret(&second)), "{log}");
    let lines = log.lines().filter(|line| line.contains("/v1/tokens"));
    let lines: Vec<Value> = lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let seen = lines
        .iter()
        .map(|line| json!([line["owner"], line["status"], line["subject"]["name"]]));
    assert_eq!(
        Value::from_iter(seen),
        json!([
            ["root", 201, "second"],
            ["second", 201, "site"],
            ["second", 204, "site"],
            ["root", 404, null]
        ])
    );
    assert!(second_path.ends_with(text(&lines[1]["token"])));

    let backup = directory.path().join("backup");
    let mut command = tokio::process::Command::from(quorun_tests::program::command());
    command
        .args(["cluster", "backup", "--url", admin.url()])
        .arg(&backup);
    let output = command
        .env("QUORUN_TOKEN", secret(&second))
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    restore(&mut cluster, &backup, directory.path()).await;
    all_accept(&cluster, &second).await;
    all_accept(&cluster, &child).await;
    all_reject(&cluster, &revoked).await;
}

#[test]
async fn invalid_requests_name_their_field() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let admin = cluster.any();
    for (fields, field) in [
        (json!({ "name": "<b>" }), "name"),
        (json!({ "name": secret(admin) }), "name"),
        (json!({ "role": "root" }), "role"),
        (json!({ "scopes": [] }), "scopes"),
        (json!({ "scopes": ["jobs", "job"] }), "scopes[1]"),
        (json!({ "expires_in_s": 0 }), "expires_in_s"),
        (json!({ "expires_in_s": u64::MAX }), "expires_in_s"),
        (json!({ "description": "a\nb" }), "description"),
        (json!({ "description": "a".repeat(257) }), "description"),
        (json!({ "max_priority": "top" }), "max_priority"),
        (json!({ "requires": ["a b"] }), "requires"),
        (
            json!({ "end_user_limits": { "burst": 1 } }),
            "end_user_limits.burst",
        ),
    ] {
        let request = with(json!({ "name": "a", "role": "read" }), &fields);
        let answer = admin.post_json("/v1/tokens", &request).await;
        assert_eq!(answer.expect(422)["field"], field, "{fields}");
        assert!(!answer.text().contains(&secret(admin)));
    }

    let (site, _) = create(
        admin,
        json!({ "scopes": ["jobs"], "end_user_limits": { "max_jobs": 2 } }),
    )
    .await;
    for (fields, status, field) in [
        (json!({ "end_user": "" }), 422, "end_user"),
        (json!({ "expires_in_s": 86_401 }), 422, "expires_in_s"),
        (json!({ "scopes": ["files"] }), 422, "scopes"),
        (json!({ "scopes": ["sessions"] }), 403, "scopes"),
        (json!({ "max_jobs": 3 }), 403, "max_jobs"),
        (json!({ "problems": ["a/b/c"] }), 422, "problems[0]"),
        (
            json!({ "problems": vec!["a".repeat(128); 64] }),
            422,
            "body",
        ),
        (json!({ "languages": ["pyton"] }), 404, "languages[0]"),
        (json!({ "limits": { "cpu_ms": 0 } }), 422, "limits.cpu_ms"),
    ] {
        let request = with(json!({ "end_user": "ada" }), &fields);
        let answer = site.post_json("/v1/tokens/temporary", &request).await;
        assert_eq!(answer.expect(status)["field"], field, "{fields}");
    }
}

#[test]
async fn open_cluster_issues_no_tokens() {
    let cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    for (path, request) in [
        ("/v1/tokens", json!({ "name": "a", "role": "admin" })),
        ("/v1/tokens/temporary", json!({ "end_user": "ada" })),
    ] {
        cluster
            .any()
            .post_json(path, &request)
            .await
            .problem(409, "tokens-disabled");
    }
}

#[test]
async fn token_that_has_rotated_itself_can_repeat_only_that() {
    const KEY: &str = "0123456789abcdef0123456789abcdef";
    let file = Tokens::new();
    let cluster = start(&file, 3, &[]).await;
    let post = async |client: &Client, path: &str, key: &str| {
        let request = client
            .request(Method::POST, path)
            .json(&json!({ "grace_s": 0 }));
        client.send(request.header("Idempotency-Key", key)).await
    };
    let admin = json!({ "name": "root", "role": "admin" });

    let (old, path) = create(cluster.any(), admin.clone()).await;
    let rotate = format!("{path}/rotate");
    let new = post(&old, &rotate, KEY).await.expect(201);
    all_reject(&cluster, &old).await;
    for node in cluster.clients() {
        assert_eq!(post(&at(node, &old), &rotate, KEY).await.expect(201), new);
    }
    let successor = format!("/v1/tokens/{}", text(&new["id"]));
    for (path, key) in [
        (rotate.clone(), KEY.replace('0', "1")),
        (format!("{successor}/rotate"), KEY.to_owned()),
        ("/v1/tokens".to_owned(), KEY.to_owned()),
    ] {
        post(&old, &path, &key).await.problem(401, "unknown-token");
    }
    assert_eq!(cluster.any().delete(&successor).await.status, 204);
    post(&old, &rotate, KEY).await.problem(401, "unknown-token");

    // Whoever has the old secret could guess a short key.
    let (old, path) = create(cluster.any(), admin).await;
    let rotate = format!("{path}/rotate");
    post(&old, &rotate, "1").await.expect(201);
    post(&old, &rotate, "1").await.problem(401, "unknown-token");
}

#[test]
async fn grace_does_not_extend_a_token() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let admin = cluster.any();
    let (_, path) = create(admin, json!({ "expires_in_s": 3600 })).await;
    let before = admin.get(&path).await.expect(200);
    let week = json!({ "grace_s": 604_800 });
    let rotated = admin.post_json(&format!("{path}/rotate"), &week).await;
    rotated.expect(201);
    let after = admin.get(&path).await.expect(200);
    assert_eq!(after["expires_at"], before["expires_at"]);
}
