//! Sessions that are in use while the cluster begins a new feature version.

use quorun_tests::{Client, Cluster, Executor, Plan, eventually, program};
use reqwest::Method;
use serde_json::{Value, json};

use super::disk::{command, printed};
use super::{create, run};

/// Sessions that are in use during an upgrade.
pub(crate) struct InUse {
    session: String,
    /// Answers to the requests with keys: the creation, and the first run.
    created: Value,
    first: Value,
    /// Value of the session's variable.
    count: u32,
    sandbox: String,
    context: Value,
    paused: String,
}

async fn with_key(client: &Client, path: &str, body: &Value, status: u16) -> Value {
    let request = client.request(Method::POST, path).json(body);
    client
        .send(request.header("Idempotency-Key", "k"))
        .await
        .expect(status)
}

async fn create_with_key(client: &Client) -> Value {
    let settings = json!({ "env": { "A": "b" }, "labels": ["mine"], "ttl_s": 7200, "limits": { "wall_ms": 50_000 } });
    with_key(client, "/v1/sessions", &settings, 201).await
}

async fn run_with_key(client: &Client, session: &str) -> Value {
    let code = json!({ "code": "import os; x = 0" });
    with_key(client, &format!("{session}/runs"), &code, 200).await
}

async fn contexts(client: &Client, method: Method, sandbox: &str) -> Value {
    let request = client.request(method, "/e2b/contexts").json(&json!({}));
    client
        .send(request.header("E2b-Sandbox-Id", sandbox))
        .await
        .expect(200)
}

/// Sends a call about an E2B sandbox that has an empty answer.
async fn manage(client: &Client, sandbox: &str, call: &str, body: &Value) {
    let answer = client
        .post_json(&format!("/e2b/sandboxes/{sandbox}/{call}"), body)
        .await;
    assert_eq!(answer.status, 204, "{}", answer.text());
}

/// Returns whether the timeout of a sandbox changes without a run, as it does in a record.
async fn changes_without_run(client: &Client, sandbox: &str) -> bool {
    let path = format!("/v1/sessions/{sandbox}");
    let before = client.get(&path).await.expect(200);
    manage(client, sandbox, "timeout", &json!({ "timeout": 3600 })).await;
    client.get(&path).await.expect(200)["run"] == before["run"]
}

impl InUse {
    pub(crate) async fn create(client: &Client) -> Self {
        let created = create_with_key(client).await;
        let session = format!("/v1/sessions/{}", created["id"].as_str().unwrap());
        let new_sandbox = async || {
            let new = json!({ "timeout": 3600, "metadata": { "user": "a" } });
            let created = client
                .post_json("/e2b/v2/sandboxes", &new)
                .await
                .expect(201);
            created["sandboxID"].as_str().unwrap().to_owned()
        };
        let (sandbox, paused) = (new_sandbox().await, new_sandbox().await);
        manage(client, &paused, "pause", &json!({})).await;
        Self {
            first: run_with_key(client, &session).await,
            context: contexts(client, Method::POST, &sandbox).await,
            count: 0,
            session,
            created,
            sandbox,
            paused,
        }
    }

    /// Uses the sessions through a node.
    pub(crate) async fn go_on(&mut self, client: &Client) {
        // Long code goes into a stored file.
        let code = format!(
            "x += 1; print(x, os.environ['A']) # {}",
            "-".repeat(600_000)
        );
        let answer = run(client, &self.session, &code).await;
        self.count += 1;
        assert_eq!(answer["stdout"], format!("{} b\n", self.count));
        assert_eq!(answer["labels"][2], "mine");
        let session = client.get(&self.session).await.expect(200);
        assert_eq!(session["run"], self.count + 1);
        assert_eq!(create_with_key(client).await["id"], self.created["id"]);
        assert_eq!(
            run_with_key(client, &self.session).await["id"],
            self.first["id"]
        );

        manage(
            client,
            &self.sandbox,
            "timeout",
            &json!({ "timeout": 3600 }),
        )
        .await;
        assert_eq!(
            contexts(client, Method::GET, &self.sandbox)
                .await
                .as_array()
                .unwrap()
                .last(),
            Some(&self.context)
        );
        let listed = client
            .get("/e2b/v2/sandboxes?metadata=user%3Da")
            .await
            .expect(200);
        let states = listed.as_array().unwrap().iter();
        let states = states.map(|sandbox| json!([sandbox["sandboxID"], sandbox["state"]]));
        let expected = [
            json!([self.paused, "paused"]),
            json!([self.sandbox, "running"]),
        ];
        assert_eq!(Vec::from_iter(states), expected);

        let other = create(client, &json!({})).await;
        run(client, &other, "1").await;
        assert_eq!(client.delete(&other).await.status, 204);
        let listed = client.get("/v1/sessions").await.expect(200);
        assert_eq!(listed["sessions"].as_array().unwrap().len(), 3, "{listed}");
    }

    /// Checks that the sessions have records, with all their runs.
    pub(crate) async fn check_records(mut self, cluster: &Cluster) {
        cluster.settle().await;
        for client in cluster.clients() {
            self.go_on(client).await;
        }
        let client = cluster.any();
        assert_eq!(client.get(&self.session).await.expect(200)["ttl_s"], 7200);
        assert!(changes_without_run(client, &self.sandbox).await);
        let resume = format!("/e2b/sandboxes/{}/connect", self.paused);
        assert_eq!(
            client.post(&resume, "").await.expect(201)["state"],
            "running"
        );
        let first = client
            .get(&format!("{}/runs/1", self.session))
            .await
            .expect(200);
        assert_eq!(first["source"], "import os; x = 0");
        let rewind = format!("{}/rewind", self.session);
        client
            .post_json(&rewind, &json!({ "to": 2 }))
            .await
            .expect(200);
        assert_eq!(
            run(client, &self.session, "print(x)").await["stdout"],
            "1\n"
        );
        assert_eq!(client.delete(&self.session).await.status, 204);
        let job = format!("/v1/jobs/{}", self.first["id"].as_str().unwrap());
        client.get(&job).await.problem(404, "unknown-job");
        cluster.settle().await;
    }
}

#[test]
async fn sessions_are_used_while_the_rules_begin() {
    let mut cluster = Cluster::start_without_third(Plan::new(Executor::Process)).await;
    let mut sessions = InUse::create(cluster.client(1)).await;
    sessions.go_on(cluster.client(2)).await;
    cluster.node(3).restart().await;
    sessions.check_records(&cluster).await;
}

/// `chains.backup` has two sessions without a record. One has the variable `A=b` and the label `mine`, and
/// has written `one` and `two` to the file `f` in two runs. The other is a paused sandbox of E2B.
#[test]
async fn sessions_without_a_record_get_one() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let node = cluster.node(1);
    node.kill();
    std::fs::remove_dir_all(node.data()).expect("remove the data directory");
    let settings = node.settings().clone();
    let backup = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/sandbox/sessions/chains.backup"
    );
    let mut restore = program::command();
    restore.args(["restore", backup, "--id=1", "--retention-s=315360000"]);
    restore.args(["--peers", &settings.peers, "--cluster", &settings.cluster]);
    let restored = restore
        .arg("--data")
        .arg(&settings.data)
        .output()
        .expect("quorun");
    assert!(restored.status.success(), "{restored:?}");
    node.restart().await;

    let client = cluster.any();
    let listed = client.get("/v1/sessions").await.expect(200);
    let session = format!(
        "/v1/sessions/{}",
        listed["sessions"][1]["id"].as_str().unwrap()
    );
    assert_eq!(
        client.get(&format!("{session}/files/f")).await.text(),
        "one\ntwo\n"
    );
    let first = client.get(&format!("{session}/runs/1")).await.expect(200);
    assert_eq!(first["source"], "echo one > f");
    assert_eq!(first["not_saved"], Value::Null);
    let next = command(client, &session, "cat f; echo $A").await;
    assert_eq!(next["stdout"], "one\ntwo\nb\n", "{next}");
    assert_eq!(
        (&next["run"], &next["labels"][2]),
        (&json!(3), &json!("mine"))
    );
    let rewind = format!("{session}/rewind");
    client
        .post_json(&rewind, &json!({ "to": 1 }))
        .await
        .expect(200);
    assert_eq!(printed(client, &session, "cat f").await, "one\n");
    eventually(
        "the leader converts the sessions that nobody uses",
        async || {
            let logged = cluster
                .node(1)
                .log()
                .contains("sessions have got their records");
            logged.then_some(()).ok_or("not yet")
        },
    )
    .await;
    let sandboxes = cluster.any().get("/e2b/v2/sandboxes").await.expect(200);
    assert_eq!(sandboxes[0]["state"], "paused", "{sandboxes}");
}
