//! Sessions.

mod agents;
mod at_most_once;
mod atomic_checkpoints;
mod bounds;
mod diff;
pub(crate) mod disk;
mod docker_run;
pub(crate) mod feature_versions;
mod images;
mod in_use;
mod layers;
mod libraries;
mod limits;
mod limits_reached;
mod links;
mod many_files;
mod output;
mod owners;
mod parking;
mod paths;
pub mod ports;
mod privileges;
mod processes;
mod ready;
mod requests;
mod restores;
mod root;
mod size;
mod state;
mod unsaved;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorun_tests::{Client, Cluster, ExecutionRecorder, Executor, Plan, SharedCluster};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

pub(crate) async fn create(client: &Client, request: &Value) -> String {
    let session = client.post_json("/v1/sessions", request).await.expect(201);
    format!("/v1/sessions/{}", session["id"].as_str().expect("an id"))
}

/// Returns a session as the list shows it, which is no use of it.
async fn from_list(client: &Client, session: &str) -> Value {
    let mut path = "/v1/sessions".to_owned();
    loop {
        let page = client.get(&path).await.expect(200);
        let listed = page["sessions"].as_array().expect("sessions");
        let id = |shown: &Value| shown["id"].as_str().expect("an id").to_owned();
        if let Some(found) = listed.iter().find(|shown| session.ends_with(&id(shown))) {
            return found.clone();
        }
        path = format!(
            "/v1/sessions?cursor={}",
            id(listed.last().expect("the session"))
        );
    }
}

async fn run(client: &Client, session: &str, code: &str) -> Value {
    let path = format!("{session}/runs");
    client
        .post_json(&path, &json!({ "code": code }))
        .await
        .expect(200)
}

#[test]
async fn session_keeps_files_and_variables() {
    let cluster = SharedCluster::join().await;
    let file = json!({ "name": "data.txt", "content": "one" });
    let session = create(cluster.client(1), &json!({ "files": [file] })).await;
    let first = run(cluster.client(2), &session, "class A:\n    x = 3\na = A()\nf = lambda y: y * a.x\nlock = __import__('threading').Lock()").await;
    assert_eq!(first["restored"], Value::Null);
    let code = "print(open('data.txt').read(), f(2), lock.locked())\na.x";
    let second = run(cluster.client(3), &session, code).await;
    // The interpreter is still there, and has what cannot be saved.
    assert_eq!(second["stdout"], "one 6 False\n");
    assert_eq!(second["results"], json!([{ "text/plain": "3" }]));
    assert_eq!(second["value"], 0);
    assert_eq!(second["restored"], Value::Null);
    let failed = run(cluster.client(1), &session, "b = 5\n1 / 0").await;
    assert_eq!(failed["error"]["name"], "ZeroDivisionError");
    assert_eq!(failed["verdict"], "runtime_error");
    assert_eq!(
        run(cluster.client(2), &session, "b").await["results"],
        json!([{ "text/plain": "5" }])
    );
}

#[test]
async fn runs_have_environment_variables() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "env": { "A": "1", "B": "2" } })).await;
    let more = json!({ "code": "import os\nos.environ['A'], os.getenv('B')", "env": { "B": "3" } });
    let path = format!("{session}/runs");
    for (request, expected) in [
        (more, "('1', '3')"),
        (json!({ "code": "os.environ['B']" }), "'2'"),
    ] {
        let shown = client.post_json(&path, &request).await.expect(200);
        assert_eq!(
            shown["results"],
            json!([{ "text/plain": expected }]),
            "{shown}"
        );
    }
}

#[test]
async fn variables_are_as_large_as_in_linux() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let largest = (128 << 10) - "A=\0".len();
    let mut many = Value::from_iter((0..1000).map(|n| (format!("V{n}"), "v")));
    many["A"] = "a".repeat(largest).into();
    let session = create(client, &json!({ "env": many })).await;
    let runs = format!("{session}/runs");
    let command = "/bin/sh -c 'echo ${#A} ${#B} $V999'";
    let with = |size: usize| json!({ "command": command, "env": { "B": "b".repeat(size) } });

    let done = client.post_json(&runs, &with(largest)).await.expect(200);
    assert_eq!(
        done["stdout"],
        format!("{largest} {largest} v\n"),
        "{}",
        done["stderr"]
    );
    let code = run(client, &session, "import os\nprint(len(os.environ['A']))").await;
    assert_eq!(code["stdout"], format!("{largest}\n"));
    let job = json!({ "language": "python", "source": "import os\nprint(len(os.environ['A']))", "env": many });
    assert_eq!(client.run(&job).await["stdout"], format!("{largest}\n"));

    let refused = client.post_json(&runs, &with(largest + 1)).await;
    assert_eq!(refused.problem(422, "invalid-request")["limit"], largest);
    let too_much = Value::from_iter((0..9).map(|n| (n.to_string(), "x".repeat(largest))));
    let refused = client
        .post_json(&runs, &json!({ "command": ":", "env": too_much }))
        .await;
    assert_eq!(refused.problem(422, "invalid-request")["limit"], 1 << 20);
}

#[test]
async fn other_languages_keep_variables() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let bash = create(client, &json!({ "language": "bash" })).await;
    run(
        client,
        &bash,
        "x=1; list=(a 'b c'); f() { echo \"f $1\"; }; mkdir d; cd d",
    )
    .await;
    let printed = run(client, &bash, "f \"${list[1]}\"; basename \"$PWD\"; exit 3").await;
    assert_eq!(
        (&printed["stdout"], &printed["exit_code"]),
        (&json!("f b c\nd\n"), &json!(3))
    );
    let node = create(client, &json!({ "language": "javascript" })).await;
    run(
        client,
        &node,
        "const a = { b: [1, 2] };\nclass One { two = 2 }\nfunction twice(x) { return 2 * x; }",
    )
    .await;
    let shown = run(client, &node, "twice(a.b.length + new One().two)").await;
    assert_eq!(shown["results"], json!([{ "text/plain": "8" }]), "{shown}");
}

#[test]
async fn contexts_have_their_own_variables() {
    let cluster = SharedCluster::join().await;
    let session = create(cluster.any(), &json!({})).await;
    let path = format!("{session}/runs");
    let run = async |request: Value| {
        let answer = cluster.any().post_json(&path, &request).await.expect(200);
        let shown = &answer["results"][0]["text/plain"];
        (shown.as_str().map(str::to_owned), answer)
    };
    for (request, expected) in [
        (
            json!({ "code": "import os\nos.mkdir('d')\nx = 1\nx" }),
            Some("1"),
        ),
        (
            json!({ "code": "globalThis.x = 2", "language": "javascript" }),
            Some("2"),
        ),
        (json!({ "code": "x = 3\nx", "context": "other" }), Some("3")),
        (json!({ "code": "x" }), Some("1")),
        (
            json!({ "code": "x + 1", "language": "javascript" }),
            Some("3"),
        ),
        (json!({ "code": "x", "context": "other" }), Some("3")),
        (json!({ "code": "x", "context": "third" }), None),
        (
            json!({ "code": "os.path.basename(os.getcwd())", "cwd": "d" }),
            Some("'d'"),
        ),
    ] {
        let (shown, answer) = run(request.clone()).await;
        assert_eq!(shown.as_deref(), expected, "{request}: {answer}");
    }
    let (_, lost) = run(json!({ "code": "1", "cwd": "none" })).await;
    let said = "cwd: [Errno 2] No such file or directory: 'none'\n";
    assert_eq!(lost["stderr"], said);
    let unknown = json!({ "code": "1", "language": "cobol" });
    let unknown = cluster.any().post_json(&path, &unknown).await;
    assert_eq!(unknown.problem(422, "invalid-request")["field"], "language");
}

#[test]
async fn processes_outlive_their_command() {
    let cluster = SharedCluster::join().await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    let leaves = "mkfifo in out; (read line < in; echo unread; echo $line > out) & echo early";
    assert_eq!(disk::printed(client, &session, leaves).await, "early\n");
    assert_eq!(
        disk::printed(client, &session, "echo late > in; cat out").await,
        "late\n"
    );
}

#[test]
async fn processes_of_a_cell_are_named() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "idle_s": 0 })).await;
    // `Popen` can return before the process has a command line.
    let code = "import subprocess\npid = subprocess.Popen(['sleep', '100']).pid\nwhile not open(f'/proc/{pid}/cmdline').read(): pass";
    run(client, &session, code).await;
    // A session with processes is not idle.
    assert!(run(client, &session, "1").await["restored"].is_null());
    let session = restores::fork(client, &session).await;
    let restored = &run(client, &session, "1").await["restored"];
    assert_eq!(restored["processes"], json!(["sleep 100"]));
    assert_eq!(restored["state"], "partial");
    assert_eq!(
        run(client, &session, "1").await["restored"]["state"],
        "full"
    );
}

#[test]
async fn settings_of_one_run_leave_the_interpreter_as_it_was() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    for (language, code) in [
        ("bash", "echo $A ${PWD##*/}"),
        (
            "javascript",
            "console.log(process.env.A, process.cwd().split('/').pop())",
        ),
        (
            "python",
            "import os; print(os.environ['A'], os.getcwd().split('/')[-1])",
        ),
    ] {
        let files = [json!({ "name": "d/f", "content": "" })];
        let new = json!({ "language": language, "env": { "A": "1" }, "files": files, "limits": state::limits() });
        let session = create(client, &new).await;
        let usual = run(client, &session, code).await;
        let request = json!({ "code": code, "env": { "A": "2" }, "cwd": "d" });
        let other = client
            .post_json(&format!("{session}/runs"), &request)
            .await
            .expect(200);
        assert_eq!(other["stdout"], "2 d\n", "{other}");
        let again = run(client, &session, code).await;
        assert_eq!(again["stdout"], usual["stdout"], "{again}");
        assert!(
            again["stdout"].as_str().unwrap().starts_with("1 "),
            "{again}"
        );
    }
}

#[test]
async fn replaced_file_keeps_its_permissions() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    for idle_s in [0, 600] {
        let session = create(client, &json!({ "idle_s": idle_s })).await;
        run(
            client,
            &session,
            "import os\nopen('a', 'w').close()\nos.chmod('a', 0o750)",
        )
        .await;
        let put = client.request(Method::PUT, &format!("{session}/files/a"));
        assert_eq!(
            client.send(put.body("new")).await.status,
            StatusCode::NO_CONTENT
        );
        let after = run(
            client,
            &session,
            "print(oct(os.stat('a').st_mode), open('a').read())",
        )
        .await;
        assert_eq!(after["stdout"], "0o100750 new\n");
    }
}

#[test]
async fn long_command_runs() {
    let cluster = SharedCluster::join().await;
    let session = create(cluster.any(), &json!({ "limits": state::limits() })).await;
    let command = format!("wc -l <<END\n{}END\ncat", "a line\n".repeat(20_000));
    let request = json!({ "command": command, "stdin": "input" });
    let ran = cluster
        .any()
        .post_json(&format!("{session}/runs"), &request)
        .await;
    assert_eq!(ran.expect(200)["stdout"], "20000\ninput");
}

#[test]
async fn files_are_read_and_written() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let session = create(client, &json!({})).await;
    let path = format!("{session}/files/a/b%20c.bin");
    let content = vec![0, 255, 10];
    let put = client.request(Method::PUT, &path).body(content.clone());
    assert_eq!(client.send(put).await.status, StatusCode::NO_CONTENT);
    assert_eq!(other.get(&path).await.body, content);
    run(client, &session, "import os\nos.rename('a/b c.bin', 'd')").await;
    let files = other.get(&format!("{session}/files")).await.expect(200);
    assert_eq!(
        (&files["files"][0]["path"], &files["files"][0]["size"]),
        (&json!("d"), &json!(3))
    );
    let below = client.request(Method::PUT, &format!("{session}/files/d/e"));
    let below = client
        .send(below.body(""))
        .await
        .problem(422, "invalid-request");
    let detail = below["detail"].as_str().unwrap();
    assert!(detail.contains("Not a directory"), "{detail}");
    assert_eq!(
        other.delete(&format!("{session}/files/d")).await.status,
        StatusCode::NO_CONTENT
    );
    let missing = client.get(&format!("{session}/files/d")).await;
    missing.problem(404, "unknown-session-file");
}

#[test]
async fn archive_has_all_files_as_they_are() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let code = "import os\nos.makedirs('a/b')\nopen('a/b/c', 'w').write('c' * 3_000_001)\nos.chmod('a/b/c', 0o741)\nos.utime('a/b/c', (1, 1_000_000_000))\nos.symlink('b/c', 'a/link')\nos.symlink('/x/' + 'y' * 200, 'far')\nopen('d' * 120, 'w').write('d')\nopen(b'\\xff', 'w').close()";
    assert_eq!(run(client, &session, code).await["error"], Value::Null);
    let listed = client.get(&format!("{session}/files")).await.expect(200);
    let names = listed["files"]
        .as_array()
        .unwrap()
        .iter()
        .map(|file| file["path"].as_str().unwrap());
    assert_eq!(
        names.collect::<Vec<_>>(),
        ["d".repeat(120).as_str(), "\u{fffd}", "a/b/c"]
    );
    let archive = cluster.client(2).get(&format!("{session}/archive")).await;
    assert_eq!(archive.header("content-type"), "application/x-tar");
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("files.tar");
    std::fs::write(&file, &archive.body).expect("write");
    let mut tar = std::process::Command::new("tar");
    tar.arg("-xpf").arg(&file).current_dir(directory.path());
    let said = tar.output().expect("tar");
    assert!(said.status.success() && said.stderr.is_empty(), "{said:?}");
    let path = |name: &str| directory.path().join(name);
    let about = std::fs::metadata(path("a/b/c")).expect("the file");
    assert_eq!(
        (about.mode() & 0o7777, about.mtime(), about.size()),
        (0o741, 1_000_000_000, 3_000_001)
    );
    assert_eq!(
        std::fs::read_link(path("a/link")).unwrap(),
        Path::new("b/c")
    );
    assert_eq!(
        std::fs::read_link(path("far")).unwrap().as_os_str().len(),
        203
    );
    assert_eq!(std::fs::read(path(&"d".repeat(120))).unwrap(), b"d");
    assert!(directory.path().join(OsStr::from_bytes(b"\xff")).exists());
}

#[test]
async fn earlier_runs_can_be_read() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "language": "javascript" })).await;
    run(client, &session, "console.log(1); 2").await;
    let command = json!({ "command": "echo $((1 + 2))" });
    client
        .post_json(&format!("{session}/runs"), &command)
        .await
        .expect(200);
    for (n, language, source, stdout, results) in [
        (0, "javascript", json!(null), "", json!([])),
        (
            1,
            "javascript",
            json!("console.log(1); 2"),
            "1\n",
            json!([{ "text/plain": "2" }]),
        ),
        (2, "bash", command["command"].clone(), "3\n", json!([])),
    ] {
        let run = cluster
            .client(3)
            .get(&format!("{session}/runs/{n}"))
            .await
            .expect(200);
        let job = &run;
        assert_eq!((&run["run"], &run["results"]), (&json!(n), &results));
        assert_eq!(
            (&job["language"], &job["stdout"]),
            (&json!(language), &json!(stdout))
        );
        assert_eq!(job["source"], source);
    }
    for wrong in ["3", "x"] {
        let missing = client.get(&format!("{session}/runs/{wrong}")).await;
        assert_eq!(missing.problem(422, "invalid-request")["field"], "run");
    }
}

#[test]
async fn session_is_copied_rewound_and_removed() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    for n in 1..=3 {
        run(client, &session, &format!("x = {n}")).await;
    }
    let copy = client
        .post_json(&format!("{session}/fork"), &json!({ "run": 2 }))
        .await
        .expect(201);
    let copy = format!("/v1/sessions/{}", copy["id"].as_str().unwrap());
    client
        .post_json(&format!("{session}/rewind"), &json!({ "to": 1 }))
        .await
        .expect(200);
    assert_eq!(
        run(client, &session, "x").await["results"],
        json!([{ "text/plain": "1" }])
    );
    assert_eq!(
        run(client, &copy, "x").await["results"],
        json!([{ "text/plain": "2" }])
    );
    let listed = client.get("/v1/sessions").await.expect(200);
    assert_eq!(listed["sessions"].as_array().unwrap().len(), 2);
    assert_eq!(client.delete(&session).await.status, StatusCode::NO_CONTENT);
    client.get(&session).await.problem(404, "unknown-session");
    client.get(&copy).await.expect(200);
    // Another owner does not see it.
    let other = SharedCluster::join().await;
    other.any().get(&copy).await.problem(404, "unknown-session");
}

#[test]
async fn job_of_a_run_shows_no_state_files() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let done = run(client, &session, "x = 1").await;
    let job = format!("/v1/jobs/{}", done["id"].as_str().unwrap());
    assert_eq!(client.get(&job).await.expect(200)["files"], json!([]));
    let events = client.get(&format!("{job}/events")).await.text();
    assert!(events.contains("event: finished"), "{events}");
    assert!(!events.contains("__session__"), "{events}");
}

#[test]
async fn runs_follow_one_another_and_count_once() {
    let cluster = SharedCluster::join().await;
    let session = create(cluster.any(), &json!({})).await;
    run(cluster.any(), &session, "n = 0").await;
    let runs = (0..9).map(|n| run(cluster.client(n % 3 + 1), &session, "n += 1"));
    futures::future::join_all(runs).await;
    assert_eq!(
        run(cluster.any(), &session, "n").await["results"],
        json!([{ "text/plain": "9" }])
    );
    let repeat = async |client: &Client| {
        let request = client.request(Method::POST, &format!("{session}/runs"));
        let request = request
            .header("Idempotency-Key", "same")
            .json(&json!({ "code": "n += 1" }));
        client.send(request).await.expect(200)["run"].clone()
    };
    let first = repeat(cluster.client(1)).await;
    assert_eq!(repeat(cluster.client(2)).await, first);
    assert_eq!(
        run(cluster.any(), &session, "n").await["results"],
        json!([{ "text/plain": "10" }])
    );
    assert_eq!(repeat(cluster.client(3)).await, first, "after another run");
    let other = cluster
        .any()
        .request(Method::POST, &format!("{session}/runs"));
    let other = other
        .header("Idempotency-Key", "same")
        .json(&json!({ "code": "n += 2" }));
    cluster
        .any()
        .send(other)
        .await
        .problem(409, "idempotency-conflict");
    let slow = json!({ "code": "import time; time.sleep(50)" });
    let begun = cluster
        .any()
        .post_json(&format!("{session}/runs?wait=0"), &slow)
        .await
        .expect(202);
    let busy = cluster
        .any()
        .post_json(&format!("{session}/runs?wait=0"), &slow)
        .await;
    assert_eq!(busy.problem(409, "session-busy")["job"], begun["id"]);
}

/// Kills the node that runs a session's code, again and again.
#[test]
async fn sessions_survive_death_of_their_nodes() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let mut sessions = Vec::new();
    for _ in 0..4 {
        sessions.push(create(cluster.any(), &json!({})).await);
    }
    for victim in [1, 2, 3] {
        let survivor = cluster
            .ids()
            .into_iter()
            .find(|id| *id != victim)
            .expect("a node");
        let client = cluster.client(survivor).clone();
        let gate = ExecutionRecorder::new();
        let code = format!(
            "import os, time\nn = globals().get('n', 0) + 1\nopen('f', 'a').write('x')\nprint('begun', flush=True)\nwhile not os.path.exists('{}'): time.sleep(0.05)",
            gate.gate().display()
        );
        let runs = sessions.iter().map(|session| run(&client, session, &code));
        let runs = futures::future::join_all(runs);
        let kill = async {
            quorun_tests::eventually("a run is under way", async || {
                let running = client.get("/v1/jobs?state=running").await.expect(200);
                let count = running["jobs"].as_array().map_or(0, Vec::len);
                if count > 0 { Ok(()) } else { Err(running) }
            })
            .await;
        };
        let (answers, ()) = tokio::join!(runs, async {
            kill.await;
            cluster.node(victim).kill();
            gate.open_gate();
        });
        for answer in answers {
            assert_eq!(answer["verdict"], "accepted", "{answer}");
        }
        cluster.node(victim).restart().await;
        cluster.settle().await;
    }
    for session in &sessions {
        let shown = run(cluster.any(), session, "n, open('f').read()").await;
        assert_eq!(shown["results"], json!([{ "text/plain": "(3, 'xxx')" }]));
    }
}

#[test]
async fn death_of_node_loses_only_what_is_named() {
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let session = create(cluster.any(), &json!({})).await;
    let code = "import threading\nx = [1]\nlock = threading.Lock()\nopen('large', 'wb').write(b'x' * 300_000)";
    let first = run(cluster.any(), &session, code).await;
    let same = run(cluster.any(), &session, "x.append(2), lock.locked()").await;
    assert_eq!(same["results"], json!([{ "text/plain": "(None, False)" }]));
    assert_eq!(same["node"], first["node"]);
    let victim = first["node"].as_u64().expect("a node");
    cluster.node(victim).kill();
    let survivor = cluster.ids().into_iter().find(|id| *id != victim);
    let client = cluster.client(survivor.expect("a node"));
    let code = "import os\nx, 'lock' in globals(), os.path.getsize('large')";
    let after = run(client, &session, code).await;
    let shown = json!([{ "text/plain": "([1, 2], False, 300000)" }]);
    assert_eq!(
        (&after["results"], &after["restored"]),
        (
            &shown,
            &json!({ "from_run": 2, "state": "partial", "lost": ["lock"], "changed": [], "processes": [] })
        )
    );
}

#[test]
async fn threads_go_on_between_runs() {
    let cluster = SharedCluster::join().await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    let code = "import os, threading\nos.mkfifo('in'); os.mkfifo('out')\nthreading.Thread(target=lambda: (print(open('in').read()), open('out', 'w').close())).start()";
    run(client, &session, code).await;
    disk::printed(client, &session, "printf between > in; cat out").await;
    assert_eq!(run(client, &session, "1").await["stdout"], "between\n");
}

#[test]
async fn commands_see_files_of_session() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(
        client,
        &json!({ "files": [{ "name": "a", "content": "1" }] }),
    )
    .await;
    run(client, &session, "x = 5").await;
    let path = format!("{session}/runs");
    let command = json!({ "command": "cat a -; mkdir b; exit 3", "stdin": "2" });
    let ended = client.post_json(&path, &command).await.expect(200);
    assert_eq!(
        (&ended["stdout"], &ended["exit_code"]),
        (&json!("12"), &json!(3))
    );
    let shown = run(client, &session, "import os\nx, os.path.isdir('b')").await;
    assert_eq!(shown["results"], json!([{ "text/plain": "(5, True)" }]));
    for body in [json!({}), json!({ "code": "1", "command": "ls" })] {
        let answer = client.post_json(&path, &body).await;
        assert_eq!(answer.problem(422, "invalid-request")["field"], "code");
    }
}

#[test]
async fn each_run_has_its_own_stdin() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let path = format!("{session}/runs");
    let read = "import os, sys\nprint(repr(sys.stdin.readline()), os.system('cat'))";
    for spoil in [
        "pass",
        "sys.stdin.close()",
        "sys.stdin.detach()",
        "sys.stdin = None",
        "os.close(0)",
    ] {
        for (stdin, expected) in [(Some("a\nb"), "'a\\n' 0\n"), (None, "'' 0\n")] {
            // The second run finds what the first has done to the same kind of input.
            for _ in 0..2 {
                let request = json!({ "code": format!("{read}\n{spoil}"), "stdin": stdin });
                let ran = client.post_json(&path, &request).await.expect(200);
                assert_eq!(ran["stdout"], expected, "{spoil}: {ran}");
            }
        }
    }
}
