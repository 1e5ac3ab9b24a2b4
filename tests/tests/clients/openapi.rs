//! The API conforms to its OpenAPI document. Schemathesis checks a running node against it, and so
//! do generated clients.

use std::process::{Command, Output};
use std::time::Duration;

use quorun_harness::by_profile;
use quorun_tests::{Client, Cluster, Executor, Plan, Python, Tokens, TypeScript};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::manual;
use crate::cluster::rejudging;

/// Runs a command that must succeed. Its output is shown if it does not.
async fn done(mut command: Command, what: &str) -> Output {
    let output = tokio::task::spawn_blocking(move || command.output())
        .await
        .expect("a thread")
        .unwrap_or_else(|error| panic!("{what}: {error}"));
    assert!(
        output.status.success(),
        "{what}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    output
}

/// Returns answers about a problem whose correction replaced a result.
async fn rejudged(client: &Client) -> Vec<(&'static str, Value)> {
    rejudging::put(client, "4").await;
    let job = client.run(&rejudging::submission(false)).await;
    let old = format!("/v1/jobs/{}", job["id"].as_str().expect("an id"));
    rejudging::put(client, "3").await;
    let selection = json!({ "problems": ["sum"] });
    let created = client.post_json("/v1/rejudgings", &selection).await;
    let created = created.expect(201);
    let id = created["id"].as_str().expect("an id");
    let path = format!("/v1/rejudgings/{id}");
    rejudging::reaches(&[client], id, "ready").await;
    let apply = client.post_json(&format!("{path}/apply"), &json!({})).await;
    apply.expect(200);
    rejudging::reaches(&[client], id, "applied").await;
    let before = client.get(&old).await.expect(200);
    let after = before["replaced_by"]["id"].as_str().expect("an id");
    let mut answers = vec![("Rejudging", created)];
    for (schema, path) in [
        ("Job", format!("/v1/jobs/{after}")),
        ("Rejudging", path),
        ("RejudgingList", "/v1/rejudgings".to_owned()),
        ("StoredProblem", "/v1/problems/sum".to_owned()),
        ("ProblemList", "/v1/problems".to_owned()),
        ("SubmissionList", "/v1/submissions".to_owned()),
        ("SubmissionRecord", old.replace("jobs", "submissions")),
        ("Results", "/v1/results?limit=1".to_owned()),
    ] {
        answers.push((schema, client.get(&path).await.expect(200)));
    }
    answers.push(("Job", before));
    let mut trial = rejudging::submission(true);
    trial["samples_only"] = true.into();
    answers.push(("Job", client.run(&trial).await));
    answers
}

/// Ends the draining of the node, again and again while this is polled. Schemathesis calls every
/// endpoint, including the one that drains the node, and a draining node runs nothing and keeps
/// clients waiting.
async fn give_work_again(admin: &Client) {
    loop {
        // The answer does not matter, since the next request follows soon.
        let request = admin.request(reqwest::Method::POST, "/v1/cluster/nodes/1/drain");
        let _ = Client::try_send(request.json(&json!({ "draining": false }))).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test(long)]
async fn schemathesis_finds_nothing() {
    let python = Python::find();
    let directory = TempDir::new().expect("a directory");
    let file = Tokens::new();
    let tokens = [
        file.draw("root", "admin", &[]),
        file.draw("course", "submit", &[]),
        file.draw("course", "read", &[]),
    ];
    // The only voter can neither be removed nor hand over the leadership, so these calls are
    // harmless here. Nothing is executed, because schemathesis generates arbitrary programs.
    let plan = Plan::new(Executor::Noop).nodes(1);
    let plan = plan.arg(format!("--tokens={}", file.file().display()));
    let mut cluster = Cluster::start(plan).await;
    let admin = cluster.any().bearing(&tokens[0]);
    let url = format!("{}/openapi.json", admin.url());
    // The short run leaves out the role between the other two.
    for (n, token) in tokens.iter().enumerate().step_by(by_profile(2, 1)) {
        let mut command = python.command(&["-m", "schemathesis.cli"]);
        command
            // Schemathesis stores its findings in the current directory.
            .current_dir(directory.path())
            .env("SCHEMATHESIS_HOOKS", Python::scripts().join("hooks.py"))
            .arg("--config-file")
            .arg(Python::scripts().join("schemathesis.toml"))
            .args(["run", &url, "--no-color", "--seed", "20260101"])
            .args(["--header", &format!("Authorization: Bearer {token}")]);
        // Requests that a role may not make are refused the same way whatever they contain, so a
        // few examples suffice.
        if n == 0 {
            let phases = by_profile("examples,fuzzing", "examples,coverage,fuzzing,stateful");
            command.args(["--phases", phases, "--max-examples", by_profile("4", "8")]);
        } else {
            let phases = by_profile("examples", "examples,fuzzing");
            command.args(["--phases", phases, "--max-examples", "2"]);
        }
        tokio::select! {
            output = done(command, "schemathesis") => {
                let said = String::from_utf8_lossy(&output.stdout);
                // All calls except the one that returns the document itself.
                let all = format!("Tested: {}\n", manual::calls().len() - 1);
                let is_fuzzed = by_profile(n == 0, true);
                assert!(!is_fuzzed || said.contains(&all), "not every call was made: {said}");
            }
            () = give_work_again(&admin) => {}
        }
    }
    let node = cluster.nodes().next().expect("the node");
    let log = node.log();
    assert!(!log.contains("panicked"), "a handler has panicked");
    admin.get("/readyz").await.expect(200);
}

#[test]
async fn a_generated_client_runs_jobs() {
    let python = Python::find();
    let directory = TempDir::new().expect("a directory");
    let tokens = Tokens::new();
    let token = tokens.draw("course", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1)).await;
    let url = cluster.any().url();
    let mut generator = python.command(&["-m", "openapi_python_client", "generate"]);
    generator
        .args(["--meta", "none", "--url", &format!("{url}/openapi.json")])
        .arg("--output-path")
        .arg(directory.path().join("quorun_client"));
    let said = done(generator, "openapi-python-client").await.stderr;
    let said = String::from_utf8_lossy(&said);
    // A program can be sent as text or as bytes, and the generator only supports bytes. It does not know
    // tar archives either.
    let warnings: Vec<_> = said.lines().filter(|l| l.starts_with("WARNING")).collect();
    assert_eq!(
        warnings,
        [
            "WARNING parsing POST /lang/{language} within run.",
            "WARNING parsing GET /v1/sessions/{id}/archive within sessions."
        ],
        "{said}"
    );
    let mut client = python.command(&[]);
    client
        .env("PYTHONPATH", directory.path())
        .arg(Python::scripts().join("openapi_client.py"))
        .args([url, &token]);
    let output = done(client, "the client").await;
    assert_eq!(String::from_utf8_lossy(&output.stdout), "ok\n");
}

#[test(long)]
async fn typescript_example_compiles_and_runs() {
    let typescript = TypeScript::find();
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/clients.md");
    let page = std::fs::read_to_string(page).expect("the page");
    let (_, rest) = page.split_once("```typescript\n").expect("the example");
    let (example, _) = rest.split_once("```").expect("the end of the example");
    let tokens = Tokens::new();
    let token = tokens.draw("course", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1)).await;
    let url = cluster.any().url();
    assert_eq!(example.matches("http://127.0.0.1:8080").count(), 1);
    let example = example.replace("http://127.0.0.1:8080", url);

    let directory = TempDir::new().expect("a directory");
    typescript.lay_out(directory.path());
    let document = format!("{url}/openapi.json");
    let mut generator = typescript.command("openapi-typescript", &[&document, "-o", "quorun.ts"]);
    generator.current_dir(directory.path());
    done(generator, "openapi-typescript").await;
    // The compiler rejects what the document does not define.
    let mistakes = [
        ("stdin:", "input:"),
        ("language: \"bash\"", "language: 5"),
        ("job.verdict", "job.judgement"),
        ("\"/v1/jobs\"", "\"/v1/job\""),
    ];
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text);
    write("example.ts", &example).expect("write");
    for (n, (right, wrong)) in mistakes.iter().enumerate() {
        let changed = example.replace(right, wrong);
        assert_ne!(changed, example, "{right} is not in the example");
        write(&format!("mistake{n}.ts"), &changed).expect("write");
    }
    // The command of the documentation, with another output path and more files.
    let options = "--strict --module nodenext --target es2022 --types node --outDir made example.ts \
        mistake0.ts mistake1.ts mistake2.ts mistake3.ts";
    let options: Vec<_> = options.split(' ').collect();
    let mut compiler = typescript.command("tsc", &options);
    // The declarations of Node.js take longer to check than the example.
    compiler.args(by_profile(Some("--skipLibCheck"), None));
    compiler.current_dir(directory.path());
    let output = compiler.output().expect("tsc");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(!said.contains("example.ts"), "{said}");
    for (n, (_, wrong)) in mistakes.iter().enumerate() {
        let error = format!("mistake{n}.ts(");
        assert!(said.contains(&error), "{wrong} was accepted: {said}");
    }
    let mut client = Command::new("node");
    client
        .arg(directory.path().join("made/example.js"))
        .env("QUORUN_TOKEN", &token);
    let output = done(client, "the client").await;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(said, "accepted hello world\n\n");
    // The same with an invalid token: the error has its type.
    let mut stranger = Command::new("node");
    stranger
        .arg(directory.path().join("made/example.js"))
        .env("QUORUN_TOKEN", "quorun_unknown");
    let output = stranger.output().expect("node");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(said.contains("urn:quorun:error:unknown-token"), "{said}");
    assert!(!output.status.success());
}

/// Returns programs of all kinds, so that their answers cover every member of the schema.
fn programs(callback: &str) -> Vec<Value> {
    vec![
        json!({
            "language": "bash", "source": "echo ok 1",
            "unit_tests": {
                "files": [{ "name": "t", "content": "echo 1..1; bash main.sh | grep ok || echo not ok 1" }],
                "command": ["bash", "t"], "report": "-", "list_tests": true,
            },
        }),
        json!({ "language": "bash", "source": "echo out; echo err >&2; printf '\\377'", "labels": ["a"],
            "callback": { "url": callback } }),
        json!({ "language": "bash", "source": "kill -9 $$", "priority": "high", "isolation_key": "k", "end_user": "ada" }),
        json!({ "language": "bash", "source": "echo 1,2 > a.csv; printf '\\0\\377' > b.bin",
            "outputs": ["a.csv", "b.bin", "none"] }),
        json!({ "language": "bash", "source": "read a; echo $a", "checker": "tokens", "tests": [
            { "stdin": "1", "expected": "1" }, { "name": "n", "stdin_base64": "/w==", "expected": "", "hidden": true, "weight": 2,
                "limits": { "cpu_ms": 500 } },
        ] }),
        json!({ "language": "bash", "source": "cat", "groups": [{ "name": "a", "points": 9 }], "passes": 1,
            "checker": { "type": "program", "protocol": "kattis", "language": "bash",
                "source": "echo 1.5 > $3score.txt; echo well > $3teammessage.txt; exit 42" },
            "tests": [{ "group": "a" }, {}] }),
        json!({ "language": "bash", "source": "sleep 100", "tests": [{}, {}], "stop_on_failure": true,
            "limits": { "wall_ms": 50 } }),
        json!({ "language": "c", "source": "int main(void) { return CODE; }", "compile_args": ["-DCODE=3"] }),
        json!({ "language": "python", "source": "def f(n): return n", "function": "f", "tests": [{ "arguments": [1], "returns": 2 }] }),
        json!({ "language": "c", "source": "no" }),
        json!({ "language": "bash", "files": [{ "name": "a", "content": "cat b" }, { "name": "b", "content_base64": "/w==" }] }),
    ]
}

/// Fills the quota of files with checkpoints, and returns the job of a run that displaces one.
async fn job_with_notice(client: &Client) -> Value {
    let session = client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let runs = format!(
        "/v1/sessions/{}/runs",
        session["id"].as_str().expect("an id")
    );
    let rewrite = json!({ "command": "head -c 400000 /dev/urandom > f" });
    let mut run = Value::Null;
    for _ in 0..8 {
        run = client.post_json(&runs, &rewrite).await.expect(200);
    }
    client.job(run["id"].as_str().expect("an id")).await
}

#[test]
async fn job_answers_match_openapi_schema() {
    let python = Python::find();
    let plan = Plan::new(Executor::Process).nodes(1);
    let plan = plan
        .arg("--files-per-owner-mb=2")
        .arg("--callback-allow-private");
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let mut answers = Vec::new();
    let queued = json!({ "language": "bash", "source": "sleep 0.3" });
    for _ in 0..4 {
        let job = client.post_json("/v1/jobs", &queued).await.expect(202);
        answers.push(("Job", job));
    }
    let build = client.request(reqwest::Method::PUT, "/v1/environments/empty");
    let build = build.json(&json!({ "steps": [{ "run": "true" }] }));
    client.send(build).await.expect(200);
    let waiting = json!({ "language": "bash", "source": "true", "requires": ["gpu"], "environment": "empty" });
    let id = client.submit(&waiting).await;
    let job = client.get(&format!("/v1/jobs/{id}")).await.expect(200);
    assert!(job["waiting_for"].is_string(), "{job}");
    answers.push(("Job", job));
    for job in programs(&format!("{}/no-hook", client.url())) {
        let id = client.submit(&job).await;
        client.finished(&id).await;
        for query in [
            "",
            "?include=source,tests,submission",
            "?encoding=base64&include=source,tests",
        ] {
            let path = format!("/v1/jobs/{id}{query}");
            answers.push(("Job", client.get(&path).await.expect(200)));
        }
        for event in client
            .get(&format!("/v1/jobs/{id}/events"))
            .await
            .text()
            .split("\n\n")
        {
            let line = |name: &str| event.lines().find_map(|line| line.strip_prefix(name));
            let schema = match line("event: ") {
                Some("state") => "StateEvent",
                Some("output") => "OutputEvent",
                Some("test") => "TestEvent",
                Some("finished") => "Job",
                _ => continue,
            };
            let data = line("data: ").expect("data");
            answers.push((schema, serde_json::from_str(data).expect("JSON")));
        }
    }
    answers.extend(rejudged(client).await);
    answers.push(("Job", job_with_notice(client).await));
    for (schema, path) in [
        ("JobList", "/v1/jobs"),
        ("LanguageList", "/v1/languages"),
        ("Language", "/v1/languages/bash"),
        ("Queue", "/v1/queue"),
        ("UsageList", "/v1/usage"),
        ("Cluster", "/v1/cluster"),
        ("ClusterSettings", "/v1/cluster/settings"),
        ("History", "/v1/cluster/history"),
        ("Rights", "/v1/token"),
        ("Readiness", "/readyz"),
    ] {
        answers.push((schema, client.get(path).await.expect(200)));
    }
    answers.push((
        "RemovedEndUser",
        client.delete("/v1/end-users/ada").await.expect(200),
    ));
    let seen: std::collections::BTreeSet<_> = answers.iter().map(|answer| answer.0).collect();
    assert_eq!(seen.len(), 22, "{seen:?}");
    let directory = TempDir::new().expect("a directory");
    let file = directory.path().join("answers.json");
    std::fs::write(&file, json!(answers).to_string()).expect("write the answers");
    let mut validator = python.command(&[]);
    validator
        .arg(Python::scripts().join("answers.py"))
        .arg(format!("{}/openapi.json", client.url()))
        .arg(file);
    let output = done(validator, "the answers").await;
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(said, format!("{} answers\n", answers.len()));
}
