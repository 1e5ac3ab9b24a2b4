//! Trials of features, and what follows from a failed one.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorun_harness::landlock;
use quorun_tests::engine::standard_image;
use quorun_tests::toolchains::{empty_venv, program_behind};
use quorun_tests::{Client, Cluster, Engine, eventually, node, program};
use reqwest::Method;
use serde_json::{Value, json};

use super::{new_session, plan_with, run_in};

/// Makes a virtual environment whose Python runs this code at its start. Returns its `bin`, and the
/// file with the code.
fn python_with(code: &str, directory: &Path) -> (PathBuf, PathBuf) {
    let venv = empty_venv(Path::new("python3"), directory);
    let mut versions = std::fs::read_dir(directory.join("venv/lib")).unwrap();
    let file = versions
        .next()
        .unwrap()
        .unwrap()
        .path()
        .join("site-packages/damage.pth");
    std::fs::write(&file, format!("import sys; {code}\n")).unwrap();
    (venv, file)
}

/// "Hello" needs no JSON, but every harness does.
const WITHOUT_JSON: &str = "sys.modules['json'] = None";

fn call(source: &str) -> Value {
    json!({ "language": "python", "source": source, "function": "twice", "tests": [{ "arguments": [4], "returns": 8 }] })
}

const RIGHT: &str = "def twice(n): return 2 * n";

/// Waits until a feature of Python has a state on the first node, and returns its reason.
async fn feature_in_state(client: &Client, name: &str, state: &str) -> Value {
    eventually(&format!("{name} is {state}"), async || {
        let language = client.get("/v1/languages/python").await.json();
        let feature = &language["nodes"][0]["features"][name];
        if feature["state"] == state {
            Ok(feature["reason"].clone())
        } else {
            Err(language)
        }
    })
    .await
}

#[test(needs = landlock())]
async fn failed_trial_withdraws_a_feature_until_it_is_mended() {
    let directory = tempfile::tempdir().unwrap();
    let (venv, damage) = python_with(WITHOUT_JSON, directory.path());
    let cluster = Cluster::start(plan_with(&["python"], &[&venv], directory.path())).await;
    let client = cluster.any();
    feature_in_state(client, "functions", "unknown").await;

    let done = client.run(&call(RIGHT)).await;
    assert_eq!(
        done["cause"],
        json!({ "party": "cluster", "reason": "not_started" }),
        "{done}"
    );
    assert_eq!(done["score"], Value::Null, "{done}");
    let message = done["message"].as_str().unwrap();
    assert!(
        message.contains("Python 3.9") && message.contains("json"),
        "{message}"
    );
    assert!(!message.contains("--environment"), "{message}");

    let reason = feature_in_state(client, "functions", "failed").await;
    assert!(message.contains(reason.as_str().unwrap()), "{reason}");
    let refusal = eventually("the feature is refused", async || {
        let answer = client.post_json("/v1/jobs", &call(RIGHT)).await;
        if answer.status == 422 {
            Ok(answer.text())
        } else {
            Err(answer.text())
        }
    })
    .await;
    assert!(refusal.contains("lacks the feature functions"), "{refusal}");
    let plain = client
        .run(&json!({ "language": "python", "source": "print(1)" }))
        .await;
    assert_eq!(plain["verdict"], "accepted", "{plain}");

    let run = run_in(client, &new_session(client).await, json!({ "code": "1" })).await;
    assert_eq!(run["cause"]["party"], "cluster", "{run}");
    feature_in_state(client, "cells", "failed").await;

    std::fs::remove_file(damage).unwrap();
    feature_in_state(client, "functions", "present").await;
    eventually("the feature is offered again", async || {
        let answer = client.post_json("/v1/jobs", &call(RIGHT)).await;
        (answer.status != 422).then_some(()).ok_or(answer.text())
    })
    .await;
    assert_eq!(client.run(&call(RIGHT)).await["score"], 1.0);
    assert_eq!(
        client.run(&call("def twice(n): return n")).await["score"],
        0.0
    );
}

#[test(needs = landlock())]
async fn job_goes_to_the_node_with_its_feature() {
    let directory = tempfile::tempdir().unwrap();
    let (venv, _) = python_with(WITHOUT_JSON, directory.path());
    let mut cluster = Cluster::start(plan_with(&["python"], &[&venv], directory.path())).await;
    let mut settings = cluster.joining();
    settings
        .env
        .push(("PATH".to_owned(), node::PATH.to_owned()));
    let able = cluster.start_joining(settings).await;
    let plain = json!({ "language": "python", "source": "pass" });
    eventually("the new node gets jobs", async || {
        let done = cluster.client(able).run(&plain).await;
        (done["node"] == able).then_some(()).ok_or(done)
    })
    .await;

    let mut repeated = 0;
    for _ in 0..4 {
        let done = cluster.client(1).run(&call(RIGHT)).await;
        assert_eq!(
            (&done["score"], &done["node"]),
            (&json!(1.0), &json!(able)),
            "{done}"
        );
        repeated += u32::from(done["attempts"] != 1);
    }
    assert!(repeated > 0, "none was given to the other node first");
}

#[test(needs = landlock())]
async fn accepted_job_overrules_a_failed_trial() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan_with(&["python"], &[], directory.path())).await;
    let client = cluster.any();
    // This language cannot run the trial's program, only others.
    let picky = json!({
        "source": "main.py", "image": client.get("/v1/languages/python").await.json()["image"],
        "run": ["sh", "-c", "! grep -rqxF '    return 2 * n' . && exec python3 \"$@\"", "sh", "{source}"],
    });
    let request = client
        .request(Method::PUT, "/v1/languages/picky?wait=30")
        .json(&picky);
    client.send(request).await.expect(201);

    let mut job = call("def twice(n): return n");
    job["language"] = json!("picky");
    assert_eq!(client.run(&job).await["verdict"], "internal_error");
    let mut right = job.clone();
    right["source"] = json!(RIGHT);
    assert_eq!(client.run(&right).await["score"], 1.0);
    assert_eq!(client.run(&job).await["score"], 0.0);
}

#[test(needs = landlock())]
async fn wrong_answer_keeps_its_score_whatever_it_prints() {
    let directory = tempfile::tempdir().unwrap();
    let venv = empty_venv(Path::new("python3"), directory.path());
    let cluster = Cluster::start(plan_with(&["python"], &[&venv], directory.path())).await;
    let source = "def twice(n): print(\"No module named 'sortedcontainers'\", file=sys.stderr)";
    let done = cluster.any().run(&call(source)).await;
    assert_eq!(done["verdict"], "wrong_answer", "{done}");

    for source in [
        "def twice(n): raise ImportError(\"No module named 'sortedcontainers'\")  # SortedList",
        "def twice(n): __import__('sorted' + 'containers')",
        "from sortedcontainers import SortedList\ndef twice(n): return SortedList()",
    ] {
        let done = cluster.any().run(&call(source)).await;
        assert_eq!(done["score"], 0.0, "{done}");
    }
}

#[test(needs = landlock())]
async fn missing_library_gets_a_notice_unless_its_case_is_hidden() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan_with(&["python"], &[], directory.path())).await;
    let mut job = json!({ "language": "python", "source": "import absent_library" });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["cause"]["party"], "program", "{done}");
    assert_eq!(done["notices"][0]["kind"], "library_missing", "{done}");
    assert_eq!(done["notices"][0]["library"], "absent_library", "{done}");

    job["source"] = json!("__import__(input())");
    job["tests"] = json!([{ "stdin": "secret", "expected": "", "hidden": true }]);
    let done = cluster.any().run(&job).await;
    assert_eq!(done["verdict"], "runtime_error", "{done}");
    assert!(!done.to_string().contains("secret"), "{done}");
}

#[test(needs = landlock())]
async fn inherited_limit_is_named_and_excuses_only_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let program = program_behind("ulimit -s 8192 -n 2048; exec", directory.path());
    let mut cluster =
        Cluster::start(plan_with(&["bash"], &[], directory.path()).program(program)).await;
    assert!(cluster.node(1).log().contains("ulimit -Hs"));

    for (source, stack_kb, verdict) in [
        ("kill -SEGV $$", 65536, "internal_error"),
        ("kill -SEGV $$", 8192, "runtime_error"),
        ("exit 1", 65536, "runtime_error"),
        ("kill -ABRT $$", 65536, "runtime_error"),
    ] {
        let job = json!({ "language": "bash", "source": source, "limits": { "stack_kb": stack_kb, "open_files": 4096 } });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], verdict, "{done}");
    }
}

#[test(needs = landlock())]
async fn descriptions_and_advice_fit_a_native_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let (venv, _) = python_with("sys.exit(1)", directory.path());
    let plan = plan_with(&["python", "bash"], &[&venv], directory.path());
    let cluster = Cluster::start(plan.arg("--native-isolation=landlock")).await;
    let client = cluster.any();

    let request = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list" });
    let tools = eventually("MCP names only Bash", async || {
        let tools = client.post_json("/mcp", &request).await.json()["result"]["tools"].take();
        let names = &tools[0]["inputSchema"]["properties"]["language"]["enum"];
        if *names == json!(["bash"]) {
            Ok(tools)
        } else {
            Err(tools)
        }
    })
    .await;
    assert!(tools.to_string().contains("cannot open a TCP"), "{tools}");

    let job = json!({ "language": "bash", "source": ":", "network": ["packages.test"] });
    let refusal = client.post_json("/v1/jobs", &job).await.text();
    assert!(refusal.contains("--executor docker"), "{refusal}");
}

/// Returns the lines about features that `doctor` prints in the standard image, for these languages.
/// In `/usr/local/share/broken`, each of their commands fails.
async fn examine_in_the_image(languages: &toml::Table) -> Vec<String> {
    Engine::find().await;
    let broken = tempfile::tempdir().unwrap();
    for command in "bash g++ gcc go javac node perl php python3 ruby rustc sqlite3 tsc".split(' ') {
        std::os::unix::fs::symlink("/usr/bin/false", broken.path().join(command)).unwrap();
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, languages.to_string()).unwrap();
    let output = Command::new("docker")
        .args([
            "run",
            "--rm",
            "--pull=never",
            "--network=none",
            "--workdir=/tmp",
        ])
        .arg(format!(
            "--volume={}:/quorun:ro",
            program::quorun().display()
        ))
        .arg(format!(
            "--volume={}:/languages.toml:ro",
            file.path().display()
        ))
        .arg(format!(
            "--volume={}:/usr/local/share/broken:ro",
            broken.path().display()
        ))
        .args([
            &standard_image(),
            "/quorun",
            "doctor",
            "--",
            "--executor=native",
            "--languages=/languages.toml",
        ])
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{printed}");
    let lines = printed
        .lines()
        .filter(|line| line.contains(" features") && !line.contains("native sandboxes"));
    Vec::from_iter(lines.map(str::to_owned))
}

/// Number of the features of the standard languages, and of their families with SQL.
const FEATURES: usize = 54;
const FAMILIES: usize = 13;

fn standard_languages() -> toml::Table {
    include_str!("../../../../sandbox/image/languages.toml")
        .parse()
        .unwrap()
}

#[test(long, needs = landlock())]
async fn each_trial_passes_with_a_complete_toolchain() {
    let mut lines = examine_in_the_image(&standard_languages()).await;
    // The image is complete without gods if its download has failed.
    lines.retain(|line| !line.contains("go lacks libraries"));
    assert!(
        lines.iter().all(|line| line.starts_with("ok")),
        "{lines:#?}"
    );
    assert_eq!(lines.len(), FAMILIES, "{lines:#?}");
}

#[test(needs = landlock())]
async fn each_trial_fails_by_name_without_its_toolchain() {
    let mut languages = standard_languages();
    for language in languages["language"].as_array_mut().unwrap() {
        let language = language.as_table_mut().unwrap();
        language.remove("example");
        language.insert(
            "env".to_owned(),
            toml::toml! { PATH = "/usr/local/share/broken" }.into(),
        );
    }
    let lines = examine_in_the_image(&languages).await;
    let is_named =
        |line: &String| line.contains(" lacks ") && line.contains("install that on the nodes");
    assert!(lines.iter().all(is_named), "{lines:#?}");
    assert_eq!(lines.len(), FEATURES, "{lines:#?}");
}
