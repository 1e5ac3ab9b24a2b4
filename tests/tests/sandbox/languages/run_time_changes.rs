//! Languages that are set, disabled and removed while the cluster runs.

use std::collections::BTreeSet;

use quorun_tests::{
    Answer, Client, Cluster, Engine, ExecutionRecorder, Executor, Plan, eventually, program, slots,
};
use reqwest::Method;
use serde_json::{Value, json};

/// Returns a language whose programs are shell scripts that print the version that ran them.
fn shell(greeting: &str) -> Value {
    json!({
        "image": "any:1",
        "title": "A shell",
        "aliases": ["shout"],
        "source": "main.sh",
        "run": ["bash", "{source}"],
        "env": { "GREETING": greeting },
        "extensions": ["sh2"],
        "limits": { "wall_ms": 60_000, "cpu_ms": 10_000 },
        "version_command": ["bash", "-c", "echo; echo version of $GREETING"],
        "example": "echo $GREETING",
    })
}

async fn change(client: &Client, method: Method, path: &str, body: &Value) -> Answer {
    client.send(client.request(method, path).json(body)).await
}

async fn put(client: &Client, name: &str, body: &Value) -> Answer {
    let path = format!("/v1/languages/{name}?wait=60");
    change(client, Method::PUT, &path, body).await
}

async fn disable(client: &Client, name: &str, disabled: bool) -> Answer {
    let body = json!({ "disabled": disabled });
    let path = format!("/v1/languages/{name}");
    change(client, Method::PATCH, &path, &body).await
}

fn job(language: &str, source: &str) -> Value {
    json!({ "language": language, "source": source })
}

/// Waits until a node sees this version of the language. 0 also stands for a missing language.
async fn sees(client: &Client, name: &str, version: u64) {
    eventually(&format!("version {version} of {name}"), async || {
        let seen = client.get(&format!("/v1/languages/{name}")).await;
        let seen = if seen.status == 404 {
            0
        } else {
            seen.expect(200)["version"].as_u64().unwrap_or(0)
        };
        if seen == version { Ok(()) } else { Err(seen) }
    })
    .await;
}

#[test]
async fn language_lifecycle() {
    let mut cluster = Cluster::of_processes().await;
    let made = put(cluster.client(1), "shell2", &shell("first")).await;
    let tag = made.header("etag").to_owned();
    let shown = made.expect(201);
    assert_eq!(tag, format!("\"{}\"", shown["version"]));
    assert_eq!(shown["ready"], true, "{shown}");
    assert_eq!(shown["offered"], true, "{shown}");
    assert_eq!(shown["origin"], "cluster", "{shown}");
    assert_eq!(shown["limits"]["wall_ms"], 60_000, "{shown}");
    let states: Vec<_> = shown["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|n| &n["state"])
        .collect();
    assert_eq!(states, ["present"; 3], "{shown}");
    let version = shown["version"].as_u64().unwrap();

    for client in cluster.clients() {
        sees(client, "shell2", version).await;
        let done = client.run(&job("SHOUT", "echo $GREETING from $0")).await;
        assert_eq!(done["stdout"], "first from main.sh\n", "{done}");
        assert_eq!(done["language"], "shell2", "{done}");
        let one = client.get("/v1/languages/shout").await.expect(200);
        assert_eq!(one["installed_version"], "version of first", "{one}");
    }

    // Setting an equal language is no change. Setting another one is.
    let same = put(cluster.client(2), "shell2", &shell("first"))
        .await
        .expect(200);
    assert_eq!(same["version"], version);
    let other = put(cluster.client(2), "shell2", &shell("second"))
        .await
        .expect(200);
    let second = other["version"].as_u64().unwrap();
    assert!(second > version && other["ready"] == true, "{other}");
    for client in cluster.clients() {
        sees(client, "shell2", second).await;
        assert_eq!(
            client.lang("shout", "echo $GREETING").await.text(),
            "second\n"
        );
    }

    // A client that has read the first version cannot overwrite the second.
    let stale = cluster
        .client(3)
        .request(Method::PUT, "/v1/languages/shell2");
    let stale = stale.header("If-Match", &tag).json(&shell("third"));
    let problem = cluster
        .client(3)
        .send(stale)
        .await
        .problem(412, "language-changed");
    assert_eq!(problem["version"], second, "{problem}");
    let new = cluster
        .client(3)
        .request(Method::PUT, "/v1/languages/shell2");
    let new = new.header("If-None-Match", "*").json(&shell("third"));
    cluster
        .client(3)
        .send(new)
        .await
        .problem(412, "language-changed");

    // A disabled language accepts no submission except the retry of an accepted one.
    let keyed = |client: &Client| {
        let request = client.request(Method::POST, "/v1/jobs?wait=60");
        request
            .header("Idempotency-Key", "kept")
            .json(&job("shell2", "echo kept"))
    };
    let kept = cluster
        .client(1)
        .send(keyed(cluster.client(1)))
        .await
        .expect(200);
    let off = disable(cluster.client(2), "shout", true).await.expect(200);
    assert_eq!(
        (&off["disabled"], &off["offered"]),
        (&json!(true), &json!(false))
    );
    let off = off["version"].as_u64().unwrap();
    for client in cluster.clients() {
        sees(client, "shell2", off).await;
        let refused = client.post_json("/v1/jobs", &job("shell2", "echo 1")).await;
        assert_eq!(
            refused.problem(422, "language-disabled")["language"],
            "shell2"
        );
        client
            .lang("shout", "echo 1")
            .await
            .problem(422, "language-disabled");
        let again = client.send(keyed(client)).await.expect(200);
        assert_eq!(again["id"], kept["id"], "{again}");
    }
    let on = disable(cluster.client(3), "shell2", false)
        .await
        .expect(200);
    assert_eq!(on["disabled"], false);

    // All nodes know the languages after a restart of the cluster, including a node that was
    // killed.
    cluster.restart_all().await;
    for client in cluster.clients() {
        sees(client, "shell2", on["version"].as_u64().unwrap()).await;
    }
    eventually("the language is offered again", async || {
        let answer = cluster.any().lang("shell2", "echo $GREETING").await;
        if answer.status == 200 {
            assert_eq!(answer.text(), "second\n");
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;

    let gone = cluster.client(1).delete("/v1/languages/shell2").await;
    assert_eq!(gone.status, 204, "{}", gone.text());
    for client in cluster.clients() {
        sees(client, "shell2", 0).await;
        client
            .lang("shout", "echo 1")
            .await
            .problem(404, "unknown-language");
    }
    let again = cluster.client(2).delete("/v1/languages/shell2").await;
    again.problem(404, "unknown-language");
    cluster.settle().await;
}

#[test]
async fn queued_jobs_keep_their_language_version() {
    let plan = Plan::new(Executor::Process).nodes(1).slots(1);
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    put(client, "shell2", &shell("first")).await.expect(201);
    let recorder = ExecutionRecorder::new();
    let holding = client.submit(&recorder.gated("holding")).await;
    recorder.began("holding", 1).await;
    let first = client.submit(&job("shell2", "echo $GREETING")).await;
    put(client, "shell2", &shell("second")).await.expect(200);
    let second = client.submit(&job("shell2", "echo $GREETING")).await;
    disable(client, "shell2", true).await.expect(200);
    assert_eq!(client.delete("/v1/languages/shell2").await.status, 204);
    // A language of the nodes' file can be replaced. Jobs accepted before still run as the file
    // defines.
    let file = client.submit(&job("bash", "echo $GREETING as bash")).await;
    put(
        client,
        "bash",
        &json!({ "image": "any:1", "source": "x", "run": ["false"] }),
    )
    .await
    .expect(200);
    recorder.open_gate();
    for (id, said) in [
        (&first, "first\n"),
        (&second, "second\n"),
        (&file, "as bash\n"),
    ] {
        let done = client.finished(id).await;
        assert_eq!(done["stdout"], said, "{done}");
        assert_eq!(done["verdict"], "accepted", "{done}");
    }
    client.finished(&holding).await;
}

#[test]
async fn queued_jobs_fail_if_language_breaks() {
    // The command of the language disappears while a job waits for it.
    let directory = tempfile::tempdir().expect("a directory");
    let tool = directory.path().join("tool");
    std::os::unix::fs::symlink("/bin/sh", &tool).expect("a command");
    let plan = Plan::new(Executor::Process).nodes(1).slots(1);
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let language = json!({ "image": "any:1", "source": "x", "run": [tool, "{source}"] });
    put(client, "fleeting", &language).await.expect(201);
    let recorder = ExecutionRecorder::new();
    let holding = client.submit(&recorder.gated("holding")).await;
    recorder.began("holding", 1).await;
    let waiting = client.submit(&job("fleeting", "echo hello")).await;
    std::fs::remove_file(&tool).expect("remove the command");
    assert_eq!(client.delete("/v1/languages/fleeting").await.status, 204);
    recorder.open_gate();
    let done = client.finished(&waiting).await;
    assert_eq!(done["verdict"], "internal_error", "{done}");
    let message = done["message"].as_str().unwrap_or_default();
    assert!(
        message.contains("fleeting") && message.contains("tool"),
        "{done}"
    );
    client.finished(&holding).await;
}

#[test]
async fn cluster_language_overrides_file() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.any();
    let of_file = client.get("/v1/languages/sh").await.expect(200);
    assert_eq!(
        (&of_file["name"], &of_file["origin"]),
        (&json!("bash"), &json!("file"))
    );
    assert_eq!(of_file["version"], 0);
    client
        .delete("/v1/languages/bash")
        .await
        .problem(409, "language-of-file");

    let off = disable(client, "bash", true).await.expect(200);
    assert_eq!(
        (&off["disabled"], &off["origin"]),
        (&json!(true), &json!("file"))
    );
    for client in cluster.clients() {
        sees(client, "bash", off["version"].as_u64().unwrap()).await;
        client
            .lang("bash", "echo 1")
            .await
            .problem(422, "language-disabled");
    }
    let back = client.delete("/v1/languages/bash").await.expect(200);
    assert_eq!(
        (&back["disabled"], &back["version"]),
        (&json!(false), &json!(0))
    );
    assert_eq!(client.lang("bash", "echo 1").await.text(), "1\n");

    // The cluster's definition has other aliases. Those of the file are gone as long as it exists.
    let own = put(client, "bash", &shell("own")).await.expect(200);
    assert_eq!(own["origin"], "cluster");
    assert_eq!(client.lang("bash", "echo $GREETING").await.text(), "own\n");
    client
        .lang("sh", "echo 1")
        .await
        .problem(404, "unknown-language");
    let back = client.delete("/v1/languages/bash").await.expect(200);
    assert_eq!(back["origin"], "file");
    assert_eq!(client.lang("sh", "echo $GREETING.").await.text(), ".\n");
}

#[test]
async fn unavailable_language_is_refused_with_reason() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.any();
    let mut language = shell("never");
    language["run"] = json!(["there-is-no-such-command", "{source}"]);
    let set = put(client, "nowhere", &language).await.expect(201);
    assert_eq!(
        (&set["ready"], &set["offered"]),
        (&json!(false), &json!(false))
    );
    for node in set["nodes"].as_array().expect("nodes") {
        assert_eq!(node["state"], "failed", "{set}");
        let reason = node["reason"].as_str().unwrap_or_default();
        assert!(reason.contains("there-is-no-such-command"), "{set}");
    }
    for client in cluster.clients() {
        sees(client, "nowhere", set["version"].as_u64().unwrap()).await;
        let nowhere = job("nowhere", "1");
        // The nodes' reports are cached for a moment, and may date from before the language was
        // set.
        let refused = eventually("all have said that they cannot", async || {
            let answer = client.post_json("/v1/jobs", &nowhere).await;
            if answer.status == 503 {
                assert_eq!(answer.header("retry-after"), "1");
                return Err(answer.problem(503, "language-not-ready"));
            }
            Ok(answer)
        });
        let refused = refused.await;
        // Waiting would not help.
        assert_eq!(refused.headers.get("retry-after"), None);
        let problem = refused.problem(422, "language-unavailable");
        assert_eq!(problem["language"], "nowhere");
        let nodes = problem["nodes"].as_array().expect("nodes");
        let named: Vec<_> = nodes
            .iter()
            .filter_map(|node| node["node"].as_u64())
            .collect();
        assert_eq!(named, [1, 2, 3], "{problem}");
        for node in nodes {
            let reason = node["reason"].as_str().unwrap_or_default();
            assert!(reason.contains("there-is-no-such-command"), "{problem}");
        }
        let answer = client.lang("nowhere", "1").await;
        answer.problem(422, "language-unavailable");
        for atomic in [false, true] {
            let jobs = json!([job("nowhere", "1"), job("nowhere", "2")]);
            let batch = json!({ "jobs": jobs, "atomic": atomic });
            let answer = client.post_json("/v1/jobs/batch", &batch).await;
            let problem = if atomic {
                answer.problem(422, "language-unavailable")
            } else {
                answer.expect(200)["jobs"][1]["problem"].clone()
            };
            assert_eq!(problem["type"], "urn:quorun:error:language-unavailable");
        }
    }
    let list = client.get("/v1/jobs?state=queued").await.expect(200);
    assert_eq!(list["jobs"], json!([]), "nothing waits in silence");
}

#[test]
async fn invalid_definition_names_the_field() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let with = |field: &str, value: Value| {
        let mut body = shell("x");
        body[field] = value;
        body
    };
    let answer = put(client, "wrong", &with("run", json!([]))).await;
    assert_eq!(answer.problem(422, "invalid-request")["field"], "run");
    for name in ["UPPER", "a%20b", "..", "%00"] {
        // The HTTP client normalizes the dots, so the name does not reach the node.
        let answer = put(client, name, &shell("x")).await;
        assert!(
            [404, 405, 422].contains(&answer.status.as_u16()),
            "{name}: {}",
            answer.text()
        );
    }
    let large = with("example", json!("e".repeat(400_000)));
    put(client, "wrong", &large).await.problem(413, "too-large");
    let request = client.request(Method::PUT, "/v1/languages/wrong");
    client
        .send(request.body("{"))
        .await
        .problem(400, "not-json");
    for path in ["/v1/languages/wrong?wait=x", "/v1/languages/wrong?wate=1"] {
        let answer = change(client, Method::PUT, path, &shell("x")).await;
        answer.problem(422, "invalid-request");
    }
    for tag in ["3", "W/3", "\"x\""] {
        let request = client.request(Method::PUT, "/v1/languages/wrong");
        let request = request.header("If-Match", tag).json(&shell("x"));
        client.send(request).await.problem(422, "invalid-request");
    }
    for body in [
        json!({}),
        json!({ "disabled": 1 }),
        json!({ "disabled": true, "image": "x" }),
    ] {
        let answer = change(client, Method::PATCH, "/v1/languages/bash", &body).await;
        answer.problem(422, "invalid-request");
    }
    disable(client, "wrong", true)
        .await
        .problem(404, "unknown-language");

    // The name must not be in use, neither by the file nor by the cluster.
    let taken = put(client, "wrong", &with("aliases", json!(["py"]))).await;
    assert_eq!(taken.problem(409, "name-taken")["language"], "python");
    put(client, "py", &with("aliases", json!([])))
        .await
        .problem(409, "name-taken");
    put(client, "right", &with("aliases", json!(["mine"])))
        .await
        .expect(201);
    let taken = put(client, "wrong", &with("aliases", json!(["mine"]))).await;
    assert_eq!(taken.problem(409, "name-taken")["language"], "right");
    client
        .get("/v1/languages/wrong")
        .await
        .problem(404, "unknown-language");
}

#[test]
async fn the_command_line_sets_disables_and_removes() {
    let cluster = Cluster::of_processes().await;
    let url = cluster.any().url().to_owned();
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("shell2.toml");
    let text = "image = 'any:1'\nsource = 'x'\nrun = ['bash', '{source}']\nversion_command = ['bash', '--version']\n";
    std::fs::write(&file, text).expect("write");
    let quorun = async |args: &[&str]| {
        let mut command = program::command();
        command.arg("languages").args(args).args(["--url", &url]);
        let output = tokio::task::spawn_blocking(move || command.output());
        let output = output.await.expect("joined").expect("quorun");
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text).into_owned();
        (output.status.code(), text)
    };
    let file = file.to_str().expect("a path");
    let (code, said) = quorun(&["set", "shell2", file]).await;
    assert_eq!(code, Some(0), "{said}");
    assert!(
        said.contains("is offered") && said.contains("node 3: present"),
        "{said}"
    );
    assert_eq!(cluster.any().lang("shell2", "echo 1").await.text(), "1\n");
    let (code, said) = quorun(&["disable", "shell2"]).await;
    assert!(code == Some(0) && said.contains("is disabled"), "{said}");
    let (code, said) = quorun(&["enable", "shell2", "--json"]).await;
    let shown: Value = serde_json::from_str(&said).expect("JSON");
    assert!(code == Some(0) && shown["offered"] == true, "{said}");
    let (code, said) = quorun(&["set", "python2", file, "--json"]).await;
    assert_eq!(code, Some(0), "{said}");
    let (code, said) = quorun(&["remove", "shell2"]).await;
    assert!(code == Some(0) && said.contains("is removed"), "{said}");
    let (code, said) = quorun(&["remove", "shell2"]).await;
    assert!(
        code == Some(1) && said.contains("unknown language"),
        "{said}"
    );
    let (code, said) = quorun(&["set", "shell2", "/no/such/file.toml"]).await;
    assert!(
        code == Some(2) && said.contains("/no/such/file.toml"),
        "{said}"
    );
}

#[test]
async fn image_becomes_language_on_every_node() {
    let engine = Engine::find().await;
    let image = engine.tagged().await;
    let plan = Plan::new(Executor::Docker).arg("--pull=missing");
    let mut cluster = Cluster::start(plan).await;
    let id = cluster.id().await;
    let client = &cluster.client(1).clone();
    let mut language = shell("contained");
    language["image"] = json!(image);
    language["version_command"] = json!(["bash", "--version"]);
    let set = put(client, "shell2", &language).await.expect(201);
    assert_eq!(set["ready"], true, "{set}");
    let content: BTreeSet<_> = set["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|n| n["image_id"].to_string())
        .collect();
    assert_eq!(content.len(), 1, "{set}");
    // The answer does not wait for long, and the command needs a new sandbox.
    eventually("the version is known", async || {
        let shown = client.get("/v1/languages/shell2").await.expect(200);
        let version = shown["installed_version"].as_str().unwrap_or_default();
        version.starts_with("GNU bash").then_some(()).ok_or(shown)
    })
    .await;

    // More concurrent jobs than one node has slots, until each node has had one.
    let version = set["version"].as_u64().unwrap();
    for client in cluster.clients() {
        sees(client, "shell2", version).await;
    }
    let mut nodes = BTreeSet::new();
    eventually("every node has run the language", async || {
        let mut ids = Vec::new();
        for _ in 0..6 {
            ids.push(
                client
                    .submit(&job("shell2", "sleep 0.2; echo $GREETING"))
                    .await,
            );
        }
        for id in ids {
            let done = client.finished(&id).await;
            assert_eq!(done["stdout"], "contained\n", "{done}");
            nodes.insert(done["node"].as_u64().expect("a node"));
        }
        (nodes.len() == 3).then_some(()).ok_or(format!("{nodes:?}"))
    })
    .await;
    let of_image = async || {
        let all = engine.containers(&id).await;
        let mine = all.into_iter().filter(|c| c.image.as_ref() == Some(&image));
        mine.count()
    };
    assert!(of_image().await > 0, "its sandboxes are kept warm");

    // An image that does not exist. The message is the engine's, and no job waits.
    let mut nowhere = shell("nowhere");
    // Its registry refuses connections, because the socket does not listen.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let registry = socket.local_addr().expect("its address").to_string();
    nowhere["image"] = json!(format!("{registry}/quorun/there-is-no-such-image:1"));
    nowhere["aliases"] = json!([]);
    let set = put(client, "nowhere", &nowhere).await.expect(201);
    assert_eq!(
        (&set["ready"], &set["offered"]),
        (&json!(false), &json!(false)),
        "{set}"
    );
    for node in set["nodes"].as_array().expect("nodes") {
        assert_eq!(node["state"], "failed", "{set}");
        let reason = node["reason"].as_str().unwrap_or_default();
        assert!(
            reason.contains("pulling it failed") && reason.contains(&registry),
            "{set}"
        );
    }
    eventually("no node is pulling it again", async || {
        let refused = client.post_json("/v1/jobs", &job("nowhere", "1")).await;
        if refused.status == 503 {
            return Err(refused.problem(503, "language-not-ready"));
        }
        Ok(refused.problem(422, "language-unavailable"))
    })
    .await;

    // A node that returns knows both.
    cluster.node(2).kill();
    cluster.node(2).restart().await;
    let back = cluster.client(2);
    sees(back, "shell2", version).await;
    eventually("the node that came back has the image", async || {
        let shown = back.get("/v1/languages/shell2").await.expect(200);
        let state = &shown["nodes"][1];
        if state["node"] == 2 && state["state"] == "present" {
            Ok(())
        } else {
            Err(shown.to_string())
        }
    })
    .await;

    // A sandbox that is in use at the removal would count as demand, and stay for minutes.
    eventually("every node has ended its version command", async || {
        let shown = client.get("/v1/languages/shell2").await.expect(200);
        if !(0..3).all(|index| shown["nodes"][index]["version"].is_string()) {
            return Err(shown.to_string());
        }
        for client in cluster.clients() {
            slots::are_free(client).await?;
        }
        Ok(())
    })
    .await;

    disable(client, "shell2", true).await.expect(200);
    client
        .lang("shell2", "echo 1")
        .await
        .problem(422, "language-disabled");
    assert_eq!(client.delete("/v1/languages/shell2").await.status, 204);
    eventually(
        "the sandboxes of a language that is gone are given up",
        async || match of_image().await {
            0 => Ok(()),
            count => Err(count),
        },
    )
    .await;
    cluster.stop().await;
    engine.untag(&image).await;
}
