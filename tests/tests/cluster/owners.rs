//! Sessions, problems and files of other owners, and those from before the cluster had tokens.

use quorun_tests::{Client, Cluster, Executor, Plan, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::files::{put, sha256};

const JOBE_FILE: &str = "/jobe/index.php/restapi/files/0123456789abcdef";

/// Creates a session whose state is a stored file, and returns its path.
async fn session(client: &Client) -> String {
    let session = client.post("/v1/sessions", "").await.expect(201);
    let path = format!("/v1/sessions/{}", session["id"].as_str().expect("an id"));
    run(client, &path, "import os; v = os.urandom(100000)").await;
    path
}

async fn run(client: &Client, session: &str, code: &str) -> Value {
    let (path, code) = (format!("{session}/runs"), json!({ "code": code }));
    let run = client.post_json(&path, &code).await.expect(200);
    assert_eq!(run["verdict"], "accepted", "{run}");
    run
}

async fn problem(client: &Client) {
    put(client, b"1 2").await.expect(201);
    let problem = json!({ "tests": [{ "stdin_sha256": sha256(b"1 2"), "expected": "1 2" }] });
    let request = client.request(Method::PUT, "/v1/problems/p");
    client.send(request.json(&problem)).await.expect(201);
}

/// Returns the owners of the sessions that a client sees, the newest first.
async fn listed(client: &Client, query: &str) -> Vec<Value> {
    let list = client
        .get(&format!("/v1/sessions{query}"))
        .await
        .expect(200);
    let sessions = list["sessions"].as_array().expect("sessions").iter();
    sessions.map(|session| session["owner"].clone()).collect()
}

#[test]
async fn admin_reaches_sessions_and_problems_of_all_owners() {
    let tokens = Tokens::new();
    let root = tokens.draw("root", "admin", &[]);
    let ada = tokens.draw("ada", "submit", &[]);
    let bob = tokens.draw("bob", "submit", &["--inherits"]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&root)).await;
    let admin = cluster.any();
    let (ada, bob) = (admin.bearing(&ada), admin.bearing(&bob));
    let hers = session(&ada).await;
    bob.post("/v1/sessions", "").await.expect(201);
    let sandbox = ada.post("/e2b/sandboxes", "{}").await.expect(201);
    let sandbox = sandbox["sandboxID"].as_str().expect("an id");
    problem(&ada).await;

    assert_eq!(listed(admin, "").await, ["ada", "bob", "ada"]);
    let behind = format!("?cursor={sandbox}");
    assert_eq!(listed(admin, &behind).await, ["bob", "ada"]);
    assert_eq!(listed(&bob, "").await, ["bob"]);
    let sandboxes = admin.get("/e2b/sandboxes").await.expect(200);
    assert_eq!(sandboxes[0]["sandboxID"], sandbox);
    assert_eq!(bob.get("/e2b/sandboxes").await.expect(200), json!([]));

    // What an admin does in a session stays with its owner.
    let request = admin.request(Method::PUT, &format!("{hers}/files/note"));
    assert_eq!(admin.send(request.body("hello")).await.status, 204);
    let read = run(&ada, &hers, "print(open('note').read(), len(v))").await;
    assert_eq!(read["stdout"], "hello 100000\n");
    admin.get(&format!("{hers}/runs/1")).await.expect(200);

    // Without the owner, a name is that of the admin's own problem.
    let own = admin.delete("/v1/problems/p").await;
    own.problem(404, "unknown-problem");
    let sandbox = format!("/e2b/sandboxes/{sandbox}");
    for path in [&hers, &sandbox, "/v1/problems/p?owner=ada"] {
        assert_eq!(bob.get(path).await.status, 404, "{path}");
        assert_eq!(bob.delete(path).await.status, 404, "{path}");
        admin.get(path).await.expect(200);
        assert_eq!(admin.delete(path).await.status, 204, "{path}");
        assert_eq!(ada.get(path).await.status, 404, "{path}");
    }
    assert_eq!(ada.get("/v1/jobs").await.expect(200)["jobs"], json!([]));
}

#[test]
async fn heirs_use_what_is_older_than_the_tokens() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let open = cluster.any().clone();
    let old = session(&open).await;
    problem(&open).await;
    let request = open.request(Method::PUT, JOBE_FILE);
    let content = json!({ "file_contents": "aGVsbG8=" });
    assert_eq!(open.send(request.json(&content)).await.status, 204);

    let tokens = Tokens::new();
    let admin = open.bearing(&tokens.draw("root", "admin", &[]));
    let heir = open.bearing(&tokens.draw("judge", "submit", &["--inherits"]));
    let other = open.bearing(&tokens.draw("other", "submit", &[]));
    let option = format!("--tokens={}", tokens.file().display());
    cluster.node(1).settings().args.push(option);
    cluster.node(1).restart().await;

    let job = json!({ "problem": "p", "language": "bash", "source": "cat" });
    let jobe = json!({ "run_spec": {
        "language_id": "python3", "sourcecode": "print(open('a').read())",
        "file_list": [["0123456789abcdef", "a"]],
    } });
    let jobe_runs = "/jobe/index.php/restapi/runs";
    let file = format!("/v1/files/{}", sha256(b"1 2"));
    for client in [&admin, &heir] {
        assert_eq!(listed(client, "").await, [Value::Null]);
        assert_eq!(
            run(client, &old, "print(len(v))").await["stdout"],
            "100000\n"
        );
        client.get("/v1/problems/p").await.expect(200);
        assert_eq!(client.get(&file).await.text(), "1 2");
        assert_eq!(client.run(&job).await["verdict"], "accepted");
        let result = client.post_json(jobe_runs, &jobe).await.expect(200);
        assert_eq!(result["stdout"], "hello\n", "{result}");
    }
    for refused in [
        other.get(&old).await,
        other.get(&file).await,
        other.get("/v1/problems/p").await,
        other.get("/v1/problems/p?owner=").await,
        other.post_json("/v1/jobs", &job).await,
        other.post_json(jobe_runs, &jobe).await,
    ] {
        assert_eq!(refused.status, 404, "{}", refused.text());
    }

    // Copies belong to the heir, and outlive the originals.
    let copy = heir.post(&format!("{old}/fork"), "").await.expect(201);
    assert_eq!(copy["owner"], "judge");
    for path in [&old, "/v1/problems/p?owner="] {
        assert_eq!(admin.delete(path).await.status, 204, "{path}");
    }
    let copy = format!("/v1/sessions/{}", copy["id"].as_str().expect("an id"));
    assert_eq!(
        run(&heir, &copy, "print(len(v))").await["stdout"],
        "100000\n"
    );
    assert_eq!(heir.run(&job).await["verdict"], "accepted");
}
