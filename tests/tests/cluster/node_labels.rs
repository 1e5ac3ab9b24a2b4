//! Labels of nodes, and jobs and languages that require them.

use quorun_tests::{
    Client, Cluster, ExecutionRecorder, Executor, Plan, Tokens, eventually, program,
};
use reqwest::Method;
use serde_json::{Value, json};

fn job(requires: &[&str]) -> Value {
    json!({ "language": "bash", "source": "echo done", "requires": requires })
}

/// Submits a job that no node takes, and checks what it waits for.
async fn waits(client: &Client, job: &Value, expected: &str) -> String {
    let id = client.submit(job).await;
    let what = format!("the job waits for {expected}");
    eventually(&what, async || {
        let shown = client.job(&id).await;
        if shown["state"] == "queued" && shown["waiting_for"] == expected {
            assert_eq!(shown["waiting"]["kind"], "node", "{shown}");
            Ok(())
        } else {
            Err(shown)
        }
    })
    .await;
    id
}

/// Returns the node that has run a job.
async fn ran_on(client: &Client, id: &str) -> Value {
    let done = client.finished(id).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert_eq!(done.get("waiting_for"), None, "{done}");
    done["node"].clone()
}

/// Starts a node with the label `memory=8g`.
async fn small_node() -> Cluster {
    let plan = Plan::new(Executor::Process).nodes(1);
    Cluster::start(plan.arg("--label=memory=8g")).await
}

/// Adds a node with the labels `gpu` and `memory=64g`, whose id is 2.
async fn join_large_node(cluster: &mut Cluster) {
    let mut settings = cluster.joining();
    settings.args.clear();
    let variable = ("QUORUN_LABEL".to_owned(), "GPU,memory=64g".to_owned());
    settings.env.push(variable);
    assert_eq!(cluster.start_joining(settings).await, 2);
}

#[test]
async fn job_waits_for_suitable_node() {
    let mut cluster = small_node().await;
    let first = cluster.client(1).clone();
    let gpu = waits(
        &first,
        &job(&["gpu", "memory>=32g"]),
        "a node with gpu and memory>=32g, which no node has",
    )
    .await;
    let done = first.run(&job(&["memory>=4g"])).await;
    assert_eq!(done["node"], 1, "others do not wait for it: {done}");

    join_large_node(&mut cluster).await;
    assert_eq!(ran_on(&first, &gpu).await, 2);
    for (requires, node) in [
        (&["memory>=9g"][..], 2),
        (&["Memory <= 8192M"], 1),
        (&["memory=8g"], 1),
        (&["gpu"], 2),
    ] {
        let done = first.run(&job(requires)).await;
        assert_eq!(done["node"], node, "{requires:?}: {done}");
    }
    let labels: Vec<Value> = first.cluster().await["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| node["labels"].clone())
        .collect();
    assert_eq!(labels, [json!(["memory=8g"]), json!(["gpu", "memory=64g"])]);
    let status = program::command()
        .args(["cluster", "status", "--url", first.url()])
        .output()
        .unwrap();
    let status = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(status.contains("gpu memory=64g"), "{status}");
}

#[test]
async fn waiting_job_names_state_of_suitable_node() {
    let mut cluster = small_node().await;
    let first = cluster.client(1).clone();
    join_large_node(&mut cluster).await;
    let recorder = ExecutionRecorder::new();
    let mut holders = Vec::new();
    for name in ["a", "b"] {
        let mut holder = recorder.gated(name);
        holder["requires"] = json!(["gpu"]);
        holders.push(first.submit(&holder).await);
        recorder.began(name, 1).await;
    }
    let busy = waits(&first, &job(&["gpu"]), "a node with gpu: node 2 is busy").await;
    recorder.open_gate();
    for id in holders.iter().chain([&busy]) {
        assert_eq!(ran_on(&first, id).await, 2);
    }

    let drain = async |draining: bool| {
        let body = json!({ "draining": draining });
        let answer = first.post_json("/v1/cluster/nodes/2/drain", &body).await;
        answer.expect(200);
    };
    drain(true).await;
    let drained = waits(&first, &job(&["gpu"]), "a node with gpu: node 2 is drained").await;
    drain(false).await;
    assert_eq!(ran_on(&first, &drained).await, 2);

    cluster.node(2).kill();
    let lost = waits(&first, &job(&["gpu"]), "a node with gpu: node 2 is lost").await;
    // A node may return with other labels.
    let env = &mut cluster.node(2).settings().env;
    env.retain(|(name, _)| name != "QUORUN_LABEL");
    env.push(("QUORUN_LABEL".to_owned(), "gpu=a100".to_owned()));
    cluster.node(2).restart().await;
    assert_eq!(ran_on(&first, &lost).await, 2);
    let done = first.run(&job(&["gpu=A100"])).await;
    assert_eq!(done["node"], 2, "{done}");
}

#[test]
async fn language_requires_label() {
    let mut cluster = small_node().await;
    let first = cluster.client(1).clone();
    let language = json!({
        "image": "any:1", "source": "main.sh", "run": ["bash", "{source}"], "requires": ["GPU"],
    });
    let put = first.request(Method::PUT, "/v1/languages/cuda?wait=60");
    let shown = first.send(put.json(&language)).await.expect(201);
    assert_eq!(shown["requires"], json!(["gpu"]), "{shown}");
    let source = json!({ "language": "cuda", "source": "echo done" });
    let missing = "a node with gpu, which no node has";
    let program = waits(&first, &source, missing).await;
    // The checker runs on the node of the job.
    let judged = json!({
        "language": "bash", "source": "echo done", "tests": [{ "stdin": "1" }],
        "checker": { "type": "program", "language": "cuda", "source": "exit 0" },
    });
    let judged = waits(&first, &judged, missing).await;
    join_large_node(&mut cluster).await;
    for id in [program, judged] {
        let done = first.finished(&id).await;
        assert_eq!(done["node"], 2, "{done}");
    }
}

#[test]
async fn invalid_requirements_are_explained() {
    let cluster = small_node().await;
    let client = cluster.any();
    for (requirement, words) in [
        (
            "memory>32g",
            "\"memory>32g\" is not a valid requirement: it should be like gpu",
        ),
        ("memory>=much", "only numbers can be compared"),
        ("", "\"\" is not a valid requirement"),
    ] {
        let answer = client
            .post_json("/v1/jobs", &job(&["gpu", requirement]))
            .await;
        let problem = answer.problem(422, "invalid-request");
        assert_eq!(problem["field"], "requires[1]", "{problem}");
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains(words), "{problem}");
    }
}

#[test]
async fn requirement_of_token_holds_for_all_its_programs() {
    let tokens = Tokens::new();
    let admin = tokens.draw("root", "admin", &[]);
    let bound = tokens.draw("ann", "submit", &["--require", "Walled"]);
    let free = tokens.draw("ann", "submit", &[]);
    let mut cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let [bound, free] =
        [bound, free].map(|token| Client::new(cluster.client(1).url()).bearing(&token));
    let unmet = "a node with walled, which no node has";
    let own = waits(&bound, &job(&[]), unmet).await;
    assert_eq!(free.run(&job(&[])).await["node"], 1);

    let problem = json!({ "tests": [{ "expected": "done" }] });
    let store = async |client: &Client| {
        client
            .send(client.request(Method::PUT, "/v1/problems/p").json(&problem))
            .await
    };
    let mut submission = job(&[]);
    submission["problem"] = json!("p");
    store(&free).await.expect(201);
    let earlier = free.run(&submission).await;
    store(&bound).await.expect(200);
    let rejudging = bound
        .post_json("/v1/rejudgings", &json!({ "ids": [earlier["id"]] }))
        .await;
    assert!(rejudging.status.is_success(), "{}", rejudging.text());
    let again = eventually("the job of the rejudging waits", async || {
        let list = free.get("/v1/jobs?state=queued").await.expect(200);
        let mut ids = list["jobs"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|job| job["id"].as_str());
        ids.find(|id| *id != own)
            .map(str::to_owned)
            .ok_or_else(|| list.to_string())
    })
    .await;
    let judged = waits(&free, &submission, unmet).await;

    let path =
        |session: Value, end| format!("/v1/sessions/{}/{end}", session["id"].as_str().unwrap());
    let command = json!({ "command": "true" });
    let other = free
        .post_json("/v1/sessions", &json!({ "idle_s": 0 }))
        .await
        .expect(201);
    let refused = bound
        .post_json(&path(other.clone(), "runs"), &command)
        .await;
    assert!(
        refused.text().contains("requires walled"),
        "{}",
        refused.text()
    );

    // A command that no node takes has an answer, by which its client can cancel it.
    let waiting = bound
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let background = json!({ "command": "true", "background": true });
    let run = bound
        .post_json(&path(waiting, "runs?wait=0"), &background)
        .await
        .expect(202);
    assert_eq!(
        bound.job(run["id"].as_str().unwrap()).await["waiting_for"],
        unmet
    );

    let mut settings = cluster.joining();
    settings.args.push("--label=walled".to_owned());
    settings.env.push(("QUORUN_TOKEN".to_owned(), admin));
    assert_eq!(cluster.start_joining(settings).await, 2);
    for id in [own, judged, again] {
        assert_eq!(ran_on(&free, &id).await, 2);
    }
    // The session is parked after each run, and would go to the nodes in turn.
    let copy = bound
        .post_json(&path(other, "fork"), &json!({}))
        .await
        .expect(201);
    for client in [&bound, &free, &free] {
        let run = client
            .post_json(&path(copy.clone(), "runs"), &command)
            .await
            .expect(200);
        assert_eq!(run["node"], 2, "{run}");
    }
}
