//! Native nodes: their languages, and the work that they leave to other nodes or refuse.
//!
//! Placement goes by labels, so nodes with the process executor stand in for those with Docker.

use std::process::Command;

use quorun_tests::{Answer, Client, Cluster, Executor, Plan, eventually, node};
use reqwest::Method;
use serde_json::{Value, json};

/// An allowed host. No program connects to it.
const HOST: &str = "packages.test";
const AS_DOCKER: &str = "--label=quorun/executor=docker";

fn native() -> Plan {
    let plan = Plan::new(Executor::Native).nodes(1);
    plan.arg(format!("--network-allow={HOST}"))
}

/// Adds a node that is not native, and waits until it runs jobs. Returns its id.
async fn join_other(cluster: &mut Cluster, label: Option<&str>) -> u64 {
    let mut settings = cluster.joining();
    settings.executor = Executor::Process;
    settings.args.push("--label=other".to_owned());
    settings.args.extend(label.map(str::to_owned));
    let id = cluster.start_joining(settings).await;

    let job = json!({ "language": "bash", "source": ":", "requires": ["other"] });
    assert_eq!(cluster.client(1).run(&job).await["node"], id);
    id
}

fn job_with_network() -> Value {
    json!({ "language": "bash", "source": ":", "network": [HOST] })
}

async fn send(client: &Client, method: Method, path: &str, body: &Value) -> Answer {
    client.send(client.request(method, path).json(body)).await
}

/// Creates a default session, and returns its path.
async fn new_session(client: &Client) -> String {
    let session = client.post("/v1/sessions", "").await.expect(201);
    format!("/v1/sessions/{}", session["id"].as_str().unwrap())
}

async fn run_code(client: &Client, session: &str, code: &str) -> Value {
    let path = format!("{session}/runs");
    let answer = client.post_json(&path, &json!({ "code": code })).await;
    let run = answer.json();
    assert_eq!(run["verdict"], "accepted", "{run}");
    run
}

/// Waits until a language has a state on the first node, and is offered accordingly.
async fn language_in_state(client: &Client, name: &str, state: &str) -> Value {
    let path = format!("/v1/languages/{name}");
    eventually(&format!("{name} is {state}"), async || {
        let language = client.get(&path).await.json();
        if language["nodes"][0]["state"] == state && language["offered"] == (state == "present") {
            Ok(language)
        } else {
            Err(language)
        }
    })
    .await
}

#[track_caller]
fn assert_needs_docker(answer: &Answer, field: &str) {
    let error = answer.problem(422, "invalid-request");
    assert_eq!(error["field"], field, "{error}");
    assert!(answer.text().contains("--executor docker"), "{error}");
}

#[test]
async fn languages_have_the_versions_of_the_host() {
    let cluster = Cluster::start(native()).await;
    let mut command = Command::new("python3");
    command.env("PATH", node::PATH).arg("--version");
    let version = String::from_utf8(command.output().unwrap().stdout).unwrap();

    let python = language_in_state(cluster.any(), "python", "present").await;
    assert_eq!(python["title"], "Python");
    assert_eq!(python["installed_version"], version.trim());
}

#[test]
async fn only_working_languages_are_offered() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().display();
    for name in ["granted", "private"] {
        std::fs::copy("/bin/sh", directory.path().join(name)).unwrap();
    }
    let languages = format!(
        r#"image = "quorun/sandbox"
        language = [
            {{ name = "granted", source = "a", run = ["{root}/granted", "a"], example = ":" }},
            {{ name = "private", source = "a", run = ["{root}/private", "a"] }},
            {{ name = "imaged", source = "a", run = ["sh", "a"], image = "other:1" }},
            {{ name = "dialect", source = "a", compile = ["sh", "a"], run = ["true"], example = "echo too old; exit 1" }},
        ]"#
    );
    std::fs::write(directory.path().join("languages.toml"), languages).unwrap();
    let plan = native()
        .arg(format!("--languages={root}/languages.toml"))
        .arg(format!("--native-read={root}/granted"));
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();

    let mut job = json!({ "language": "granted", "source": "echo works" });
    assert_eq!(client.run(&job).await["stdout"], "works\n");

    job["tests"] = json!([{ "stdin": "", "expected": "works" }]);
    job["checker"] = json!({ "type": "program", "language": "imaged", "source": ":" });
    assert_needs_docker(&client.post_json("/v1/jobs", &job).await, "checker");

    for (name, cause) in [
        ("private", "--native-read"),
        ("imaged", "other:1 needs --executor docker"),
        ("dialect", "too old"),
    ] {
        let language = language_in_state(client, name, "failed").await;
        let reason = language["nodes"][0]["reason"].as_str().unwrap();
        assert!(reason.contains(cause), "{reason}");
        let answer = client.lang(name, ":").await;
        answer.problem(422, "language-unavailable");
    }
}

#[test]
async fn native_cluster_refuses_what_needs_a_container() {
    let cluster = Cluster::start(native()).await;
    let client = cluster.any();

    let answer = client.post_json("/v1/jobs", &job_with_network()).await;
    assert_needs_docker(&answer, "network");
    let job = json!({ "language": "bash", "source": ":", "environment": "app" });
    assert_needs_docker(&client.post_json("/v1/jobs", &job).await, "environment");
    let recipe = json!({ "steps": [{ "run": "true" }] });
    let answer = send(client, Method::PUT, "/v1/environments/app", &recipe).await;
    assert_needs_docker(&answer, "environment");

    for (field, value) in [
        ("image", json!("other:1")),
        ("network", json!([HOST])),
        ("permissions", json!("image")),
        ("sudo", json!(true)),
        ("user", json!("root")),
    ] {
        let request = json!({ field: value });
        assert_needs_docker(&client.post_json("/v1/sessions", &request).await, field);
    }

    let mut sandbox = json!({ "templateID": "base" });
    client
        .post_json("/e2b/sandboxes", &sandbox)
        .await
        .expect(201);
    sandbox["network"] = json!({ "allowOut": [HOST] });
    let error = client.post_json("/e2b/sandboxes", &sandbox).await.text();
    assert!(error.contains("--executor docker"), "{error}");
}

#[test]
async fn native_session_stays_native() {
    let mut cluster =
        Cluster::start(native().nodes(3).env("QUORUN_NATIVE_ISOLATION", "landlock")).await;
    let session = new_session(cluster.client(1)).await;
    let first = run_code(cluster.client(2), &session, "prices = [19, 23]").await;
    let host = first["node"].as_u64().unwrap();
    let other = join_other(&mut cluster, Some(AS_DOCKER)).await;
    let client = cluster.client(other).clone();

    assert_eq!(client.get(&session).await.expect(200)["sudo"], false);
    for (field, value) in [("network", json!([HOST])), ("sudo", json!(true))] {
        let answer = send(&client, Method::PATCH, &session, &json!({ field: value })).await;
        assert_needs_docker(&answer, field);
    }
    let as_root = json!({ "command": "id", "user": "root" });
    let answer = client.post_json(&format!("{session}/runs"), &as_root).await;
    assert_needs_docker(&answer, "user");
    assert_needs_docker(&client.get(&format!("{session}/ports/8000/")).await, "port");

    cluster.node(host).kill();
    cluster.leader().await;
    let moved = run_code(&client, &session, "print(sum(prices))").await;
    assert_eq!(moved["stdout"], "42\n");
    assert_ne!(moved["node"], other);
}

#[test]
async fn mixed_cluster_directs_work_to_docker_nodes() {
    let mut cluster = Cluster::start(native()).await;
    let other = join_other(&mut cluster, Some(AS_DOCKER)).await;
    let client = cluster.client(1);

    for _ in 0..3 {
        let job = client.run(&job_with_network()).await;
        let run = run_code(client, &new_session(client).await, "1").await;
        for done in [job, run] {
            assert_eq!(done["node"], other, "{done}");
            assert_eq!(done["attempts"], 1, "{done}");
        }
    }

    let mut job = job_with_network();
    job["requires"] = json!(["quorun/executor=native"]);
    assert_needs_docker(&client.post_json("/v1/jobs", &job).await, "network");
    job["network"] = json!([]);
    assert_eq!(client.run(&job).await["node"], 1);
}

#[test]
async fn native_node_declines_work_for_unlabelled_nodes() {
    let mut cluster = Cluster::start(native().arg("--label=first")).await;
    cluster
        .node(1)
        .settings()
        .args
        .retain(|arg| arg != "--label=first");
    let other = join_other(&mut cluster, None).await;
    let client = cluster.client(1);

    for _ in 0..3 {
        assert_eq!(client.run(&job_with_network()).await["node"], other);
        let session = new_session(client).await;
        assert_eq!(run_code(client, &session, "1").await["node"], other);
    }

    let mut job = job_with_network();
    job["requires"] = json!(["first"]);
    let done = client.run(&job).await;
    assert_eq!(done["verdict"], "internal_error", "{done}");
    assert!(done.to_string().contains("node 1 is native"), "{done}");
}
