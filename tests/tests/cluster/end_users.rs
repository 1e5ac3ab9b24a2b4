//! End users of an owner, and usage.

use quorun_tests::{Client, Cluster, Executor, Plan, Tokens, eventually, program};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::rejudging;

/// A name that a spreadsheet would compute, and the same in a URL.
const ODD: &str = "=1+1, é/x";
const ODD_IN_URL: &str = "%3D1%2B1%2C%20%C3%A9%2Fx";

/// Returns one field of each item of a list.
async fn column(client: &Client, path: &str, list: &str, field: &str) -> Vec<Value> {
    let page = client.get(path).await.expect(200);
    let items = page[list].as_array().expect("a list").iter();
    items.map(|item| item[field].clone()).collect()
}

async fn usage_of(client: &Client, end_user: &str) -> Value {
    let path = format!("/v1/usage?group_by=end_user&end_user={end_user}");
    client.get(&path).await.expect(200)["usage"][0].take()
}

#[test]
async fn end_users_have_their_own_work_and_usage() {
    let tokens = Tokens::new();
    let root = tokens.draw("root", "admin", &[]);
    let token = tokens.draw("site", "submit", &[]);
    let other = tokens.draw("other", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&root)).await;
    let admin = cluster.any();
    let site = admin.bearing(&token);
    let other = admin.bearing(&other);
    let quorun = |args: &[&str]| {
        let mut command = program::command();
        command
            .args(args)
            .env("QUORUN_URL", admin.url())
            .env("QUORUN_TOKEN", &token);
        let output = command.output().expect("quorun");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };

    for (client, name) in [(&site, ODD), (&site, "bob"), (&other, ODD)] {
        rejudging::put(client, "3").await;
        let mut job = rejudging::submission(true);
        job["end_user"] = name.into();
        assert_eq!(client.run(&job).await["end_user"], name);
    }
    let session = quorun(&["session", "create", "--end-user", ODD]);
    quorun(&["session", "exec", session.trim(), "--", "true"]);
    site.post("/v1/sessions", "").await.expect(201);
    // The copy of the program is the owner's job, but goes with the end user.
    let selection = json!({ "problems": ["sum"] });
    let created = site
        .post_json("/v1/rejudgings", &selection)
        .await
        .expect(201);
    rejudging::reaches(&[&site], created["id"].as_str().expect("an id"), "ready").await;

    for (path, list, count) in [
        ("jobs", "jobs", 3),
        ("sessions", "sessions", 1),
        ("results", "owners", 1),
    ] {
        let path = format!("/v1/{path}?end_user={ODD_IN_URL}");
        assert_eq!(
            column(&site, &path, list, "end_user").await,
            vec![ODD; count]
        );
    }
    let results = site.get("/v1/results?format=csv").await.text();
    assert!(
        results.contains("\nsite,\"'=1+1, é/x\",") && results.contains("\nsite,bob,"),
        "{results}"
    );

    let path = format!("/v1/end-users/{ODD_IN_URL}?owner=other");
    site.delete(&path).await.problem(403, "not-allowed");
    assert_eq!(
        quorun(&["end-user", "delete", ODD]),
        "removed: jobs 4, sessions 1, grades 0\n"
    );
    assert_eq!(
        column(&site, "/v1/results", "owners", "end_user").await,
        ["bob"]
    );
    assert_eq!(
        column(&site, "/v1/sessions", "sessions", "end_user").await,
        [Value::Null]
    );
    assert_eq!(admin.delete(&path).await.expect(200)["jobs"], 1);

    let used = usage_of(&site, ODD_IN_URL).await;
    assert!(
        used["jobs"] == 3 && used["session_s"].as_u64() > Some(0),
        "{used}"
    );
    let by_owner = "/v1/usage?group_by=owner";
    assert_eq!(column(&other, by_owner, "usage", "owner").await, ["other"]);
    let first = admin.get(&format!("{by_owner}&limit=1")).await.expect(200);
    let next = format!(
        "{by_owner}&cursor={}",
        first["next_cursor"].as_str().expect("a cursor")
    );
    assert_eq!(column(admin, &next, "usage", "owner").await, ["site"]);
    other
        .get("/v1/usage?owner=site")
        .await
        .problem(403, "not-allowed");
    let csv = site.get("/v1/usage?format=csv").await.text();
    assert!(csv.contains("\nsite,\"'=1+1, é/x\",20"), "{csv}");
    assert_eq!(quorun(&["usage", "--csv"]), csv);

    for name in ["", "..", "a\nb", "a\0", &"x".repeat(129)] {
        let job = json!({ "language": "bash", "source": "true", "end_user": name });
        for (path, body) in [
            ("/v1/jobs", job),
            ("/v1/sessions", json!({ "end_user": name })),
        ] {
            assert_eq!(
                site.post_json(path, &body).await.expect(422)["field"],
                "end_user"
            );
        }
    }
    for query in [
        "from=2026-02-30",
        "to=today",
        "to=2026-01-01&from=2026-01-02",
        "group_by=week",
        "end_user=",
        "owner=%00",
        "cursor=x",
        "limit=1&format=csv",
    ] {
        let error = admin.get(&format!("/v1/usage?{query}")).await.expect(422);
        assert_eq!(error["field"].as_str(), query.split('=').next());
    }
}

#[test]
async fn usage_counts_all_programs_once_although_a_node_dies() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let job = json!({
        "language": "c", "end_user": "ada", "tests": [{}, {}, {}], "limits": { "wall_ms": 30_000 },
        "source": "#include <time.h>\nint main(void) { while (clock() < CLOCKS_PER_SEC / 20); }",
    });
    let job = cluster.any().run(&job).await;
    let steps = job["tests"]
        .as_array()
        .expect("tests")
        .iter()
        .chain([&job["compile"]]);
    let cpu_ms: u64 = steps
        .map(|step| step["cpu_ms"].as_u64().expect("a time"))
        .sum();
    let used = usage_of(cluster.any(), "ada").await;
    // Each of the four times is rounded.
    assert!(used["cpu_ms"].as_u64() >= Some(cpu_ms - 2), "{used} {job}");

    let job = json!({ "language": "bash", "source": "sleep 25", "end_user": "bob", "limits": { "wall_ms": 30_000 } });
    let id = cluster.any().submit(&job).await;
    let node = eventually("the job runs", async || {
        cluster.any().job(&id).await["node"]
            .as_u64()
            .ok_or("queued")
    })
    .await;
    cluster.node(node).kill();
    cluster.leader().await;
    let survivor = cluster.client(node % 3 + 1);
    eventually("the job runs again", async || {
        let job = survivor.job(&id).await;
        if job["attempts"].as_u64() > Some(1) {
            Ok(())
        } else {
            Err(job)
        }
    })
    .await;
    survivor.delete(&format!("/v1/jobs/{id}")).await.expect(200);
    assert_eq!(usage_of(survivor, "bob").await["jobs"], 1);
    assert_eq!(usage_of(survivor, "ada").await, used);
}

#[test]
async fn temporary_tokens_have_their_own_keys_and_limits() {
    let tokens = Tokens::new();
    let token = tokens.draw("site", "submit", &["--end-user-max-jobs=1"]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&token)).await;
    let site = cluster.any();
    let job = json!({ "language": "bash", "source": "true" });

    for name in ["ada", "bob"] {
        let request = json!({ "end_user": name, "scopes": ["jobs", "sessions"] });
        let created = site
            .post_json("/v1/tokens/temporary", &request)
            .await
            .expect(201);
        let user = site.bearing(created["token"].as_str().expect("a token"));
        for (path, body, status) in [("/v1/sessions", &json!({}), 201), ("/v1/jobs", &job, 202)] {
            let request = || {
                user.request(Method::POST, path)
                    .header("Idempotency-Key", "1")
                    .json(body)
            };
            let first = user.send(request()).await.expect(status);
            assert_eq!(first["end_user"], name);
            assert_eq!(user.send(request()).await.json()["id"], first["id"]);
        }
        assert_eq!(
            column(&user, "/v1/jobs", "jobs", "end_user").await,
            [name; 2]
        );
        assert_eq!(
            column(&user, "/v1/sessions", "sessions", "end_user").await,
            [name]
        );
        user.get("/v1/jobs?owner=other").await.expect(422);
    }

    // No node has this label, so the job stays unfinished.
    let job =
        json!({ "language": "bash", "source": "true", "end_user": "eve", "requires": ["gpu"] });
    site.submit(&job).await;
    let refused = site
        .post_json("/v1/jobs", &job)
        .await
        .problem(429, "owner-busy");
    assert_eq!(refused["field"], "end_user.jobs");
    assert_eq!(
        site.delete("/v1/jobs?end_user=eve").await.expect(200)["cancelled"],
        1
    );
    site.submit(&job).await;
}
