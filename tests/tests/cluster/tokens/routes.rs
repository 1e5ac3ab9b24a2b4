//! Every route of every API, with temporary tokens and with scopes.

use std::collections::BTreeSet;
use std::path::Path;

use quorun_tests::{Answer, Client, Tokens};
use serde_json::json;

use super::{bash, create, mint, start, text};

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// Calls that the default scope opens to a temporary token.
const OF_JOBS: [&str; 19] = [
    "GET /v1/token",
    "GET /v1/languages",
    "GET /v1/languages/{name}",
    "GET /v1/problems",
    "GET /v1/problems/{name}",
    "GET /v1/results",
    "GET /v1/submissions",
    "GET /v1/submissions/{id}",
    "POST /lang/{language}",
    "GET /v1/jobs",
    "POST /v1/jobs",
    "DELETE /v1/jobs",
    "POST /v1/jobs/batch",
    "POST /v1/jobs/wait",
    "POST /v1/jobs/cancel",
    "GET /v1/jobs/{id}",
    "DELETE /v1/jobs/{id}",
    "GET /v1/jobs/{id}/events",
    "GET /v1/jobs/{id}/attach",
];
/// Number of calls that the scope `sessions` adds, without those of ports.
const OF_SESSIONS: usize = 22;

async fn call(client: &Client, method: &str, route: &str, id: &str) -> Answer {
    let parts = route.split('/').map(|part| match part {
        "{id}" => id,
        _ if part.starts_with('{') => "1",
        _ => part,
    });
    let mut request = client.request(method.parse().unwrap(), &Vec::from_iter(parts).join("/"));
    if route.ends_with("/runs") {
        request = request.json(&json!({ "command": "true" }));
    }
    client.send(request).await
}

/// Collects the routes in source files. No document lists those of the other systems' APIs.
fn collect_routes(directory: &Path, call: &str, found: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_routes(&path, call, found);
            continue;
        }
        for rest in std::fs::read_to_string(path).unwrap().split(call).skip(1) {
            if let Some(literal) = rest.trim_start().strip_prefix('"') {
                found.insert(literal.split('"').next().unwrap().to_owned());
            }
        }
    }
}

#[test]
async fn temporary_token_reaches_only_listed_routes() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    // The parent is an admin, and owns what the other end user has.
    let admin = cluster.any();
    let scopes = json!(["jobs", "sessions", "problems"]);
    let usual = mint(admin, json!({})).await;
    let widest = mint(admin, json!({ "scopes": scopes })).await;
    let bob = mint(admin, json!({ "end_user": "bob", "scopes": scopes })).await;
    let job = bob.submit(&bash("true")).await;
    let session = bob.post("/v1/sessions", "").await.expect(201);
    let session = text(&session["id"]);

    let document = admin.get("/openapi.json").await.expect(200);
    let mut open = BTreeSet::new();
    let mut added = Vec::new();
    for (route, calls) in document["paths"].as_object().unwrap() {
        if calls["get"]["security"] == json!([]) {
            continue;
        }
        let id = if route.starts_with("/v1/sessions") {
            session
        } else {
            &job
        };
        for method in METHODS {
            let name = format!("{method} {route}");
            if call(&usual, method, route, id).await.status != 403 {
                open.insert(name.clone());
            }
            let answer = call(&widest, method, route, id).await;
            if answer.status == 403 {
                continue;
            }
            let body = answer.text();
            if route == "/v1/submissions/{id}" {
                answer.problem(404, "unknown-submission");
            } else if route.contains("{id}") {
                assert!(
                    body.contains("unknown-job\"") || body.contains("unknown-session\""),
                    "{name}: {body}"
                );
            } else {
                assert!(
                    !body.contains(&job) && !body.contains(session),
                    "{name}: {body}"
                );
            }
            if !open.contains(&name) {
                assert!(route.starts_with("/v1/sessions"), "{name}");
                added.push(name);
            }
        }
    }
    assert_eq!(open, OF_JOBS.map(str::to_owned).into());
    assert_eq!(added.len(), OF_SESSIONS, "{added:#?}");
    for port in ["80", "80/", "80/a"] {
        let path = format!("/v1/sessions/{session}/ports/{port}");
        usual.get(&path).await.problem(403, "not-allowed");
        widest.get(&path).await.problem(404, "unknown-session");
    }

    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/compat/src");
    let mut routes = BTreeSet::from(["/mcp", "/e2b/port"].map(str::to_owned));
    let mut prefixes = BTreeSet::from([String::new()]);
    collect_routes(&sources, ".route(", &mut routes);
    collect_routes(&sources, ".nest(", &mut prefixes);
    assert!(routes.len() > 55, "{routes:?}");
    for route in routes {
        let mut is_found = false;
        for prefix in &prefixes {
            let route = format!("{prefix}{route}");
            if call(&widest, "GET", &route, session).await.status == 404 {
                continue;
            }
            is_found = true;
            for method in METHODS {
                let answer = call(&widest, method, &route, session).await;
                assert_eq!(answer.status, 403, "{method} {route}: {}", answer.text());
            }
        }
        assert!(is_found, "{route}");
    }
}

#[test]
async fn scopes_limit_endpoints() {
    let file = Tokens::new();
    let of_file = file.draw(
        "site",
        "submit",
        &["--scopes=jobs", "--end-user-max-jobs=2"],
    );
    let cluster = start(&file, 1, &[]).await;
    let admin = cluster.any();
    let calls = [
        ("POST", "/v1/jobs", "jobs"),
        ("POST", "/lang/bash", "jobs"),
        ("POST", "/submissions", "jobs"),
        ("GET", "/api/v2/runtimes", "jobs"),
        ("GET", "/v1/sessions", "sessions"),
        ("GET", "/e2b/v2/sandboxes", "sessions"),
        ("GET", "/v1/problems", "jobs problems"),
        ("PUT", "/v1/problems/a", "problems"),
        ("GET", "/v1/rejudgings", "problems"),
        ("GET", "/v1/files", "files"),
        ("GET", "/v1/environments", "environments"),
        ("GET", "/e2b/templates/aliases/a", "environments"),
        ("POST", "/mcp", ""),
        ("POST", "/v1/tokens", ""),
        ("GET", "/v1/cluster/backup", ""),
    ];
    for scope in ["jobs", "sessions", "problems", "files", "environments"] {
        let (client, _) = create(admin, json!({ "role": "admin", "scopes": [scope] })).await;
        client.get("/v1/languages").await.expect(200);
        for (method, route, allowed) in calls {
            let status = call(&client, method, route, "").await.status;
            assert_eq!(
                status != 403,
                allowed.contains(scope),
                "{scope}: {method} {route}: {status}"
            );
        }
    }

    // Runs are jobs, but each scope reaches only its own kind of program.
    let for_jobs = admin.bearing(&of_file);
    let (for_sessions, _) = create(admin, json!({ "scopes": ["sessions"] })).await;
    for_jobs
        .post("/v1/sessions", "")
        .await
        .problem(403, "not-allowed");
    let session = for_sessions.post("/v1/sessions", "").await.expect(201);
    let job = for_jobs.submit(&bash("true")).await;
    for (id, own, other) in [
        (text(&session["job"]), &for_sessions, &for_jobs),
        (&job, &for_jobs, &for_sessions),
    ] {
        let path = format!("/v1/jobs/{id}/attach");
        assert!(own.get(&path).await.text().contains("not-a-websocket"));
        other.get(&path).await.problem(404, "unknown-job");
    }
}
