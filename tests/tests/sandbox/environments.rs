//! Environments: their builds, their cache, and the sessions that begin with them.

mod dockerfiles;
mod jobs;

use quorun_tests::{
    Answer, Client, Cluster, Engine, ExecutionRecorder, Executor, Plan, SharedCluster, Tokens,
    eventually,
};
use reqwest::Method;
use serde_json::{Value, json};

async fn put(client: &Client, name: &str, request: &Value) -> Answer {
    client
        .send(
            client
                .request(Method::PUT, &format!("/v1/environments/{name}"))
                .json(request),
        )
        .await
}

/// Creates a session, and returns the path of its runs.
async fn begin(client: &Client, request: &Value) -> String {
    let session = client.post_json("/v1/sessions", request).await.expect(201);
    format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap())
}

/// Returns what a command prints in a new session of an environment.
async fn printed(client: &Client, name: &str, command: &str) -> String {
    let runs = begin(client, &json!({ "environment": name })).await;
    let run = client
        .post_json(&runs, &json!({ "command": command }))
        .await
        .expect(200);
    assert_eq!(run["exit_code"], 0, "{run}");
    run["stdout"].as_str().unwrap().to_owned()
}

/// Returns the texts of a build's log that are of one kind.
fn logged<'a>(build: &'a Value, kind: &str) -> Vec<&'a str> {
    let entries = build["log"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|entry| entry["kind"] == kind);
    entries
        .map(|entry| entry["text"].as_str().unwrap())
        .collect()
}

#[track_caller]
fn assert_has(text: &Value, part: &str) {
    assert!(
        text.as_str().is_some_and(|text| text.contains(part)),
        "{text} lacks {part:?}"
    );
}

async fn wait_until_no_session(client: &Client) {
    eventually("the sessions of builds are removed", async || {
        let listed = client.get("/v1/sessions").await.expect(200);
        (listed["sessions"] == json!([]))
            .then_some(())
            .ok_or(listed)
    })
    .await;
}

#[test]
async fn steps_are_cached_by_content() {
    let cluster = SharedCluster::join().await;
    let client = cluster.client(1);
    let random = "head -c 99999 /dev/urandom > random";
    let mut request = json!({
        "files": [{ "name": "early", "content": "a\r\n" }, { "name": "late", "content": "one" }],
        "steps": [{ "workdir": "app" }, { "copy": "early" }, { "run": random }, { "env": { "A": "a" } }, { "copy": "late", "to": "$A/" }],
    });
    assert_eq!(
        logged(&put(client, "app", &request).await.expect(200), "cached"),
        [""; 0]
    );
    wait_until_no_session(client).await;
    let sum = printed(client, "app", "cksum random").await;

    request["files"][1]["content"] = "two".into();
    let second = put(cluster.client(2), "other", &request).await.expect(200);
    assert_eq!(logged(&second, "step"), ["ENV A", "COPY late $A/"]);
    assert_eq!(
        printed(
            cluster.client(3),
            "other",
            "cksum random; cat early $A/late"
        )
        .await,
        format!("{sum}a\r\ntwo")
    );

    request["cache"] = false.into();
    put(client, "app", &request).await.expect(200);
    let fresh = printed(client, "app", "cksum random").await;
    assert_ne!(fresh, sum);
    request["cache"] = true.into();
    put(client, "app:again", &request).await.expect(200);
    assert_eq!(printed(client, "app:again", "cksum random").await, fresh);
}

#[test]
async fn failed_build_keeps_previous_version() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    put(
        client,
        "app",
        &json!({ "steps": [{ "run": "echo old > f" }] }),
    )
    .await
    .expect(200);
    for (step, cause) in [
        (
            json!({ "run": "echo no $((6 * 7)) >&2; exit 3" }),
            "exit code 3: no 42",
        ),
        (json!({ "copy": "absent" }), "have no absent"),
        (json!({ "copy": "../f" }), "not a path within"),
        (json!({ "user": "root" }), "permission to be root"),
        (json!({ "env": { "A": "${B%x}" } }), "is not supported"),
    ] {
        let request = json!({ "steps": [{ "run": "echo new > f" }, step] });
        let error = put(client, "app", &request)
            .await
            .problem(422, "build-failed");
        assert_has(&error["detail"], "step 2 (");
        assert_has(&error["detail"], cause);
        assert_eq!(
            client
                .get(error["build"].as_str().unwrap())
                .await
                .expect(200)["error"],
            error["detail"]
        );
    }
    assert_eq!(printed(client, "app", "cat f").await, "old\n");
    assert_eq!(
        client.get("/v1/environments/app").await.expect(200)["builds"]
            .as_array()
            .unwrap()
            .len(),
        4
    );
}

#[test]
async fn step_over_a_limit_is_not_repeated() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--files-per-owner-mb=2")).await;

    for (disk_mb, cause) in [(1, "disk"), (64, "2097152")] {
        // The step is still under way at the next checkpoint.
        let steps = json!([{ "run": "head -c 3000000 /dev/urandom > f; sleep 600" }]);
        let request = json!({ "steps": steps, "limits": { "disk_mb": disk_mb } });
        let error = put(cluster.any(), "app", &request)
            .await
            .problem(422, "build-failed");
        assert_has(&error["detail"], cause);

        let build = cluster
            .any()
            .get(error["build"].as_str().unwrap())
            .await
            .expect(200);
        assert_eq!(logged(&build, "warning"), [""; 0]);
    }
}

#[test]
async fn invalid_requests_name_their_cause() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let dockerfiles = [
        ("RUN true", "line 1: FROM must come before RUN"),
        ("# nothing", "FROM is missing"),
        (
            "FROM a AS b\n\nFROM a AS B",
            "line 3: there are two stages b",
        ),
        (
            "FROM a\nCOPY --from=0 c d",
            "from=0 is not an earlier stage",
        ),
        ("FROM a\nRUN --device=gpu true", "no GPUs"),
        (
            "FROM a\nRUN cat <<'END'\nb",
            "line 2: the here-document END has no end",
        ),
        ("FROM a\nCOPY --keep b c", "COPY --keep is not supported"),
        ("FROM a\nRUNS true", "RUNS is not an instruction"),
        (&"FROM a\n".repeat(65), "more than 64 stages"),
        ("FROM scratch", "FROM scratch is not supported"),
        ("ARG A=\"b\nFROM a", "is not closed"),
        (
            &format!("ARG A=a\n{}", "ARG A=$A$A\n".repeat(30)),
            "more than 4 MiB",
        ),
        ("FROM a", "--session-images"),
    ];
    let others = [
        (
            json!({ "image": "a", "environment": "b" }),
            "cannot be combined",
        ),
        (json!({ "ready": ":".repeat(65_537) }), "65536"),
        (json!({ "run": 1 }), "needs `session`"),
        (json!({ "steps": [{ "run": "a", "to": "b" }] }), "steps[0]"),
        (
            json!({ "files": [{ "name": "../a", "content": "" }] }),
            "files[0].name",
        ),
    ];
    for (request, cause) in dockerfiles
        .map(|(text, cause)| (json!({ "dockerfile": text }), cause))
        .into_iter()
        .chain(others)
    {
        assert_has(
            &put(client, "app", &request).await.expect(422)["detail"],
            cause,
        );
    }
    for name in ["a%20b", "a%2Fb", "a:", "a:b:c", &"a".repeat(129)] {
        assert_has(
            &put(client, name, &json!({})).await.expect(422)["detail"],
            "letters, digits",
        );
    }
    put(client, "app", &json!({ "environment": "b" }))
        .await
        .problem(404, "unknown-environment");
    assert_eq!(
        client.get("/v1/environments").await.expect(200)["environments"],
        json!([])
    );
}

#[test]
async fn environment_of_a_run_outlives_its_session() {
    let tokens = Tokens::new();
    let (ada, bob) = (
        tokens.draw("ada", "submit", &[]),
        tokens.draw("bob", "submit", &[]),
    );
    let cluster = Cluster::start(
        tokens
            .plan()
            .bearing(&ada)
            .nodes(1)
            .arg("--sessions-per-owner=2"),
    )
    .await;
    let (client, bob) = (cluster.any(), &cluster.any().bearing(&bob));
    let runs = begin(client, &json!({ "env": { "A": "a", "B": "b" } })).await;
    client
        .post_json(
            &runs,
            &json!({ "code": "import os; x = os.urandom(99999)" }),
        )
        .await
        .expect(200);
    let last = client
        .post_json(&runs, &json!({ "code": "x = ''" }))
        .await
        .expect(200);
    let request = json!({ "session": last["session"], "run": 1 });
    for name in ["a", "b", "b"] {
        put(client, name, &request).await.expect(200);
    }
    put(client, "c", &request)
        .await
        .problem(409, "too-many-environments");
    assert_eq!(client.delete("/v1/environments/b").await.status, 204);
    put(client, "c", &request).await.expect(200);
    assert_eq!(
        client.get("/v1/environments?cursor=a").await.expect(200)["environments"][0]["name"],
        "c"
    );

    put(bob, "a", &request)
        .await
        .problem(404, "unknown-session");
    for name in ["a", "ada/a"] {
        bob.post_json("/v1/sessions", &json!({ "environment": name }))
            .await
            .problem(404, "unknown-environment");
    }
    assert_eq!(
        bob.get("/v1/environments?cursor=/").await.expect(200)["environments"],
        json!([])
    );

    assert_eq!(
        client.delete(runs.trim_end_matches("/runs")).await.status,
        204
    );
    let remove_files = async || {
        let mut refusals = Vec::new();
        for file in client.get("/v1/files").await.expect(200)["files"]
            .as_array()
            .unwrap()
        {
            let answer = client
                .delete(&format!("/v1/files/{}", file["sha256"].as_str().unwrap()))
                .await;
            refusals.extend((answer.status != 204).then(|| answer.json()["detail"].clone()));
        }
        refusals
    };
    assert_has(&remove_files().await[0], "environment a");
    let runs = begin(client, &json!({ "environment": "a", "env": { "B": "c" } })).await;
    let run = client
        .post_json(
            &runs,
            &json!({ "code": "print(len(x), os.getenv('A'), os.getenv('B'))" }),
        )
        .await
        .expect(200);
    assert_eq!(run["stdout"], "99999 a c\n", "{run}");
    for path in [
        runs.trim_end_matches("/runs"),
        "/v1/environments/a",
        "/v1/environments/c:default",
    ] {
        assert_eq!(client.delete(path).await.status, 204);
    }
    assert_eq!(remove_files().await, [""; 0]);
}

#[test]
async fn dockerfile_is_built_in_a_container() {
    let _engine = Engine::find().await;
    let cluster = Cluster::start(
        Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg("--session-images=absent:*")
            .arg("--pull=never"),
    )
    .await;
    let client = cluster.any();
    let dockerfile = r#"
        ARG IMAGE
        FROM $IMAGE AS only
        ARG WHO=ann
        RUN adduser --disabled-password --comment '' \
            # a comment
            $WHO
        ENV PATH=/opt/bin:$PATH TEXT="a ${WHO:-x} ${NONE:-y}"' $b'
        COPY --chmod=755 *.sh /opt/bin/
        COPY --chown=$WHO rootfs /
        USER $WHO
        WORKDIR /srv/app
        COPY --chown=$WHO src .
        RUN ["sh", "-c", "hi.sh > 'it''s'"]
        CMD ["true"]"#;
    let files = [
        "hi.sh",
        "src/.hidden",
        "src/a b/c",
        "rootfs/bin/tool",
        "rootfs/srv/note",
    ]
    .map(|name| json!({ "name": name, "content": "#!/bin/sh\necho \"$TEXT\"" }));
    let image = client.get("/v1/languages/python").await.expect(200)["image"].clone();
    let build = put(
        client,
        "app",
        &json!({ "dockerfile": dockerfile, "args": { "IMAGE": image }, "files": files }),
    )
    .await
    .expect(200);
    assert_eq!(build["warnings"], json!([]));
    let error = put(client, "app", &json!({ "image": "absent:1" }))
        .await
        .problem(422, "build-failed");
    assert_has(&error["detail"], "absent:1");
    assert_eq!(
        printed(client, "app", "cat its; echo $USER $PWD $WHO; stat -c '%U:%G %a' /opt/bin/hi.sh .hidden 'a b/c' . /srv /usr/bin/tool").await,
        "a ann y $b\nann /srv/app\nroot:root 755\nann:ann 644\nann:ann 644\nann:ann 755\nann:ann 755\nann:ann 644\n"
    );
    let server = json!({ "environment": "app", "start": ["python -m http.server 8000"], "ready": "curl localhost:8000" });
    put(client, "server", &server).await.expect(200);
    assert_eq!(
        printed(client, "server", "curl localhost:8000/its").await,
        "a ann y $b\n"
    );
}

#[test]
async fn failed_ready_command_shows_its_output() {
    let cluster = SharedCluster::join().await;
    let request = json!({ "ready": "echo no server; exit 7", "ready_timeout_s": 10 });
    let refused = put(cluster.any(), "unready", &request).await;
    assert_has(
        &refused.problem(422, "build-failed")["detail"],
        "exit code 7 and prints: no server",
    );
}

#[test]
async fn death_of_a_node_repeats_the_step_or_fails_the_build() {
    let mut cluster = Cluster::of_processes().await;
    let client = cluster.client(1).clone();
    client
        .post_json("/v1/cluster/nodes/1/drain", &json!({ "draining": true }))
        .await
        .expect(200);
    let held = async |gate: &ExecutionRecorder| {
        let gate = gate.gate();
        let wait = format!(
            "echo two >> f; touch {0}.reached; until [ -e {0} ]; do sleep 0.1; done",
            gate.display()
        );
        let request = json!({ "steps": [{ "run": "echo one > f" }, { "run": wait }] });
        let path = put(&client, "app?wait=0", &request)
            .await
            .header("location")
            .to_owned();
        let node = eventually("the second step runs", async || {
            let build = client.get(&path).await.expect(200);
            let is_held = build["log"][1].is_object() && gate.with_extension("reached").exists();
            let job = build["job"]
                .as_str()
                .filter(|_| is_held)
                .ok_or(build.clone())?;
            client.job(job).await["node"].as_u64().ok_or(build)
        })
        .await;
        (format!("{path}?wait=100"), node)
    };
    let (first, second) = (ExecutionRecorder::new(), ExecutionRecorder::new());
    let (path, node) = held(&first).await;
    cluster.node(node).kill();
    first.open_gate();
    let build = client.get(&path).await.expect(200);
    assert_eq!(build["state"], "ready", "{build}");
    assert!(logged(&build, "warning")[0].contains("the step was lost"));
    cluster.node(node).start();
    eventually("the node is ready again", async || {
        cluster.node(node).ready().await
    })
    .await;

    let (path, _) = held(&second).await;
    cluster.node(1).kill();
    let client = cluster.client(2);
    assert_has(
        &client.get(&path).await.expect(200)["error"],
        "node 1, which led the build",
    );
    wait_until_no_session(client).await;
    assert_eq!(printed(client, "app", "cat f").await, "one\ntwo\n");
}

#[test]
async fn snapshot_of_busy_session_names_the_run_after_its_wait() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let runs = begin(client, &json!({})).await;
    let session = runs.split('/').nth(3).unwrap();
    let endless = json!({ "command": "sleep infinity" });
    let run = client
        .post_json(&format!("{runs}?wait=0"), &endless)
        .await
        .expect(202);

    for request in [
        json!({ "session": session }),
        json!({ "session": session, "run": 1 }),
    ] {
        let answer = put(client, "busy?wait=0.1", &request).await;
        assert_eq!(answer.problem(409, "session-busy")["job"], run["id"]);
    }
    put(
        client,
        "busy?wait=60",
        &json!({ "session": session, "run": 0 }),
    )
    .await
    .expect(200);
    client.delete(&format!("/v1/sessions/{session}")).await;
}
