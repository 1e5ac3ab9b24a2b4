//! What temporary tokens see, and what they can ask for.

use quorun_tests::{Answer, Client, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

use super::{bash, becomes, create, mint, start, text, with};
use crate::cluster::files::{put, sha256};

const HIDDEN: &str = "not-for-end-users";

/// Asserts that a job is rejected for a field, alone and in a batch.
pub(super) async fn rejects(client: &Client, fields: Value, status: u16, field: &str) {
    let job = with(bash("cat"), &fields);
    let answer = client.post_json("/v1/jobs", &job).await;
    assert_eq!(answer.expect(status)["field"], field, "{fields}");
    let batch = client
        .post_json("/v1/jobs/batch", &json!({ "jobs": [job] }))
        .await
        .expect(200);
    assert_eq!(batch["jobs"][0]["status"], status, "{batch}");
}

#[test]
async fn end_user_sees_no_hidden_test() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &["--callback-allow-private"]).await;
    let site = cluster.any();
    put(site, HIDDEN.as_bytes()).await.expect(201);
    let hash = sha256(HIDDEN.as_bytes());
    let tests = json!([
        { "stdin": "sample", "expected": "sample" },
        { "stdin": HIDDEN, "expected": "other", "hidden": true },
        { "stdin_sha256": hash, "expected": HIDDEN, "hidden": true },
    ]);
    for name in ["echo", "draft"] {
        let request = site.request(Method::PUT, &format!("/v1/problems/{name}"));
        site.send(request.json(&json!({ "tests": tests })))
            .await
            .expect(201);
    }
    let ada = mint(
        site,
        json!({ "problems": ["echo"], "scopes": ["jobs", "sessions", "problems"] }),
    )
    .await;

    let own = ada
        .run(&with(bash("cat"), &json!({ "problem": "echo" })))
        .await;
    assert_eq!(own["tests_passed"], 2, "{own}");
    let callback = json!({ "url": format!("{}/{HIDDEN}", site.url()) });
    let for_ada = site
        .run(&with(
            bash("cat"),
            &json!({ "end_user": "ada", "tests": tests, "callback": callback }),
        ))
        .await;
    let [own, for_ada] = [own, for_ada].map(|job| format!("/v1/jobs/{}", text(&job["id"])));
    for path in [
        "/v1/problems/echo?include=content",
        "/v1/problems/echo?include=content&owner=root",
        "/v1/jobs?include=tests,source,output",
        &format!("{own}?include=tests"),
        &format!("{for_ada}?include=tests"),
        &format!("{for_ada}/events"),
    ] {
        assert!(site.get(path).await.text().contains(HIDDEN), "{path}");
        let seen = ada.get(path).await.text();
        assert!(
            seen.contains("sample") && !seen.contains(HIDDEN) && !seen.contains(&hash),
            "{path}: {seen}"
        );
    }
    for path in [&for_ada, "/v1/jobs"] {
        ada.get(&format!("{path}?include=submission"))
            .await
            .problem(403, "not-allowed");
    }
    ada.delete(&format!("{own}?purge=true"))
        .await
        .problem(403, "not-allowed");

    let page = ada.get("/v1/problems?limit=1").await.expect(200);
    assert_eq!(page["problems"][0]["name"], "echo", "{page}");
    assert_eq!(page["next_cursor"], Value::Null);
    for path in ["/v1/problems/draft", "/v1/problems/draft?owner=root"] {
        ada.get(path).await.problem(404, "unknown-problem");
    }
    let files = json!([{ "name": "a", "sha256": hash }]);
    for (fields, status, field) in [
        (json!({ "problem": "draft" }), 404, "problem"),
        (json!({ "problem": "root/draft" }), 404, "problem"),
        (
            json!({ "problem": "echo", "env": { "A": "b" } }),
            422,
            "env",
        ),
        (
            json!({ "problem": "echo", "limits": { "cpu_ms": 9000 } }),
            422,
            "limits",
        ),
        (json!({ "stdin_sha256": hash }), 403, "stdin_sha256"),
        (
            json!({ "source": null, "files": files }),
            403,
            "files[0].sha256",
        ),
        (
            json!({ "tests": [{ "expected_sha256": hash }] }),
            403,
            "tests[0].expected_sha256",
        ),
        (
            json!({ "tests": [{ "files": files }] }),
            403,
            "tests[0].files[0].sha256",
        ),
        (json!({ "callback": callback }), 403, "callback"),
    ] {
        rejects(&ada, fields, status, field).await;
    }
    let session = ada.post("/v1/sessions", "").await.expect(201);
    for path in [
        "/v1/sessions",
        &format!("/v1/sessions/{}/runs", text(&session["id"])),
    ] {
        ada.post_json(path, &json!({ "files": files }))
            .await
            .problem(403, "not-allowed");
    }

    let bob = mint(site, json!({ "end_user": "bob" })).await;
    let id = own.rsplit('/').next().unwrap();
    assert!(ada.get("/v1/results").await.text().contains(id));
    for path in [
        "/v1/results",
        "/v1/results?end_user=ada",
        "/v1/jobs?end_user=ada",
    ] {
        assert!(!bob.get(path).await.text().contains(id), "{path}");
    }
    for path in ["/v1/jobs/wait", "/v1/jobs/cancel"] {
        let answer = bob
            .post_json(path, &json!({ "ids": [id] }))
            .await
            .expect(200);
        assert_eq!(answer["jobs"][0]["problem"]["status"], 404, "{answer}");
    }
}

#[test]
async fn end_user_cannot_raise_limits() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &["--session-root=all"]).await;
    let site = cluster.any();
    let negative = json!({ "end_user": "ada", "limits": { "cpus": -1 } });
    let refused = site.post_json("/v1/tokens/temporary", &negative).await;
    assert_eq!(
        refused.problem(422, "invalid-request")["field"],
        "limits.cpus"
    );
    let brief = mint(site, json!({ "expires_in_s": 1 })).await;
    let ada = mint(site, json!({ "languages": ["bash"], "limits": { "cpu_ms": 900 }, "max_jobs": 1, "scopes": ["jobs", "sessions"] })).await;
    let checker = with(bash("true"), &json!({ "type": "program" }));
    for (fields, field) in [
        (json!({ "language": "python" }), "language"),
        (json!({ "limits": { "cpu_ms": 901 } }), "limits.cpu_ms"),
        (
            json!({ "limits": { "memory_kb": 1 << 20 } }),
            "limits.memory_kb",
        ),
        (
            json!({ "tests": [{ "limits": { "cpu_ms": 901 } }] }),
            "tests[0].limits",
        ),
        (json!({ "tests": vec![json!({}); 101] }), "tests"),
        (json!({ "tests": [{}], "checker": checker }), "checker"),
        (json!({ "tests": [{}], "parallel": 2 }), "parallel"),
        (json!({ "commands": { "run": ["python3"] } }), "commands"),
        (json!({ "network": ["host.example"] }), "network"),
        (json!({ "isolation_key": "k" }), "isolation_key"),
        (json!({ "requires": ["gpu"] }), "requires"),
        (json!({ "retention_s": 99_999 }), "retention_s"),
        (json!({ "environment": "tools" }), "environment"),
    ] {
        rejects(&ada, fields, 403, field).await;
    }
    for request in [
        json!({ "limits": { "memory_kb": 8 << 20 } }),
        json!({ "limits": { "cpus": 2 } }),
        json!({ "network": ["host.example"] }),
        json!({ "environment": "tools" }),
        json!({ "image": "other" }),
        json!({ "idle_s": 3600 }),
    ] {
        ada.post_json("/v1/sessions", &request)
            .await
            .problem(403, "not-allowed");
    }

    let session = site
        .post_json("/v1/sessions", &json!({ "end_user": "ada" }))
        .await
        .expect(201);
    let runs = format!("/v1/sessions/{}/runs", text(&session["id"]));
    for (path, request) in [
        ("/v1/sessions", json!({ "user": "root" })),
        (&runs, json!({ "user": "root", "command": "id" })),
    ] {
        assert_eq!(
            ada.post_json(path, &request).await.expect(422)["field"],
            "user"
        );
    }

    let job = ada
        .submit(&with(
            bash("cat"),
            &json!({ "interactive": true, "priority": "high" }),
        ))
        .await;
    let shown = site
        .get(&format!("/v1/jobs/{job}?include=submission"))
        .await
        .expect(200);
    assert_eq!(shown["priority"], "normal");
    assert_eq!(shown["end_user"], "ada");
    assert_eq!(shown["submission"]["limits"]["cpu_ms"], 900);
    ada.post_json("/v1/jobs", &bash("true"))
        .await
        .problem(429, "owner-busy");
    ada.delete(&format!("/v1/jobs/{job}")).await.expect(200);
    becomes(&brief, 401).await;
}

#[test]
async fn last_session_of_an_end_user_can_be_requested_again() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let ada = mint(cluster.any(), json!({ "scopes": ["sessions"] })).await;
    let request = |key: &str| {
        ada.request(Method::POST, "/v1/sessions")
            .header("Idempotency-Key", key)
    };

    for key in ["1", "2", "3", "4"] {
        let first = ada.send(request(key)).await.expect(201);
        assert_eq!(ada.send(request(key)).await.json()["id"], first["id"]);
    }
    let refusal = ada.send(request("5")).await.json();
    assert_eq!(refusal["type"], "urn:quorun:error:too-many-sessions");
}

/// Repeats a request until the rate limit of its end user rejects it.
pub async fn exhaust(request: impl AsyncFn() -> Answer) {
    for _ in 0..100 {
        let answer = request().await;
        if answer.status == 429 {
            assert_eq!(
                answer.problem(429, "rate-limited")["field"],
                "end_user.requests"
            );
            return;
        }
    }
    panic!("no request was rejected");
}

#[test]
async fn each_end_user_has_its_rate() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let rate = json!({ "requests_per_s": 1 });
    let (site, _) = create(cluster.any(), json!({ "end_user_limits": rate })).await;

    // A new token for each request does not help.
    exhaust(async || mint(&site, json!({})).await.get("/v1/token").await).await;
    exhaust(async || {
        mint(cluster.any(), rate.clone())
            .await
            .get("/v1/token")
            .await
    })
    .await;
    let job = with(bash("true"), &json!({ "end_user": "eve" }));
    exhaust(async || site.post_json("/v1/jobs", &job).await).await;
    exhaust(async || {
        site.post_json("/v1/jobs/batch", &json!({ "jobs": [job] }))
            .await
    })
    .await;
    mint(&site, json!({ "end_user": "bob" }))
        .await
        .get("/v1/token")
        .await
        .expect(200);
}
