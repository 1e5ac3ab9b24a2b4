//! Jobs from a client's point of view: `/lang`, `/v1/jobs`, and the command line.

mod attach;
pub(crate) mod cli;
mod cli_ends;
mod cli_files;
mod cli_input;
mod cli_notices;
pub(crate) mod cli_session;
mod live;

use std::io::Write;
use std::process::{Output, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_tests::raw::Exchange;
use quorun_tests::{
    Client, Cluster, ExecutionRecorder, Executor, Plan, SharedCluster, eventually, program,
};
use reqwest::Method;
use serde_json::{Value, json};

mod callbacks;
mod judging;
mod many;
mod tolerant_input;

/// Prints, waits until the file named by its input exists, and prints again.
const TWO_PARTS: &str = "
import os, sys, time
gate = sys.stdin.readline().strip()
print('first', flush=True)
while not os.path.exists(gate):
    time.sleep(0.01)
print('second')
sys.exit(3)
";

fn job(language: &str, source: &str) -> Value {
    json!({ "language": language, "source": source })
}

/// Sets the limits of a job to the maximum, for a busy host.
fn patient(mut job: Value) -> Value {
    job["limits"]["cpu_ms"] = 20_000.into();
    job["limits"]["wall_ms"] = 60_000.into();
    job
}

async fn keyed(client: &Client, key: &str, job: &Value) -> quorun_tests::Answer {
    let request = client
        .request(Method::POST, "/v1/jobs")
        .header("Idempotency-Key", key)
        .json(job);
    client.send(request).await
}

fn ids(list: &Value) -> Vec<String> {
    list["jobs"]
        .as_array()
        .expect("jobs")
        .iter()
        .map(|job| job["id"].as_str().expect("an id").to_owned())
        .collect()
}

#[test]
async fn lang_answers_with_stdout_and_the_figures() {
    let cluster = SharedCluster::join().await;
    for client in cluster.clients() {
        let answer = client.lang("python", "print(sum(range(10)))").await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        assert_eq!(answer.text(), "45\n");
        assert_eq!(answer.header("content-type"), "text/plain; charset=utf-8");
        assert_eq!(answer.header("quorun-verdict"), "accepted");
        assert_eq!(answer.header("quorun-exit-code"), "0");
        for name in ["cpu-ms", "wall-ms", "memory-kb", "node"] {
            let value = answer.header(&format!("quorun-{name}")).to_owned();
            assert!(value.parse::<u64>().is_ok(), "{name}: {value:?}");
        }
        assert_ne!(answer.header("quorun-memory-kb"), "0");
        let job = client.job(answer.header("quorun-job-id")).await;
        assert_eq!(job["stdout"], "45\n");
        assert_eq!(job["language"], "python");
        assert_eq!(
            job["node"].to_string(),
            answer.header("quorun-node"),
            "{job}"
        );
    }
}

#[test]
async fn lang_takes_aliases_stdin_and_a_key() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.any();
    let program = "print(input()[::-1])";
    let request = client
        .request(Method::POST, "/lang/PY?stdin=abc%20def")
        .header("Idempotency-Key", "lang")
        .body(program);
    let first = client.send(request).await;
    assert_eq!(first.text(), "fed cba\n");
    let other = cluster.client(3);
    let request = other
        .request(Method::POST, "/lang/python?stdin=abc%20def")
        .header("Idempotency-Key", "lang")
        .body(program);
    let again = other.send(request).await;
    assert_eq!(again.text(), "fed cba\n");
    assert_eq!(
        again.header("quorun-job-id"),
        first.header("quorun-job-id"),
        "the alias is the same language"
    );
    // Global settings may have changed in the meantime. It is still the same request.
    let settings = json!({ "retention_s": 3600 });
    let request = client.request(Method::PUT, "/v1/cluster/settings");
    client.send(request.json(&settings)).await.expect(200);
    let request = other
        .request(Method::POST, "/v1/jobs?wait=60")
        .header("Idempotency-Key", "lang")
        .json(&json!({ "source": program, "language": "python", "stdin": "abc def" }));
    let again = other.send(request).await.expect(200);
    assert_eq!(again["id"], first.header("quorun-job-id"));
}

#[test]
async fn lang_returns_readable_output() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();

    let answer = client.lang("bash", "echo oops >&2; exit 7").await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.text(), "oops\nruntime error: exit code 7\n");
    assert_eq!(answer.header("quorun-verdict"), "runtime_error");
    assert_eq!(answer.header("quorun-exit-code"), "7");

    let answer = client.lang("bash", "echo out; echo err >&2").await;
    assert_eq!(answer.text(), "out\n", "stderr only when stdout is empty");

    let answer = client.lang("c", "int main(void) { return missing; }").await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("quorun-verdict"), "compile_error");
    assert!(answer.text().contains("missing"), "{}", answer.text());

    let answer = client.lang("bash", "true").await;
    assert_eq!(answer.text(), "", "nothing was printed, nothing went wrong");
    assert_eq!(answer.header("quorun-verdict"), "accepted");

    // The error follows the output, in the same way for live output. Other clients can request
    // stdout alone.
    let fails = "printf begun; echo oops >&2; kill -TERM $$";
    let shown = "begun\noops\nruntime error: ended by signal 15 (SIGTERM)\n";
    let complains = "echo out; echo 'PHP Warning:  Undefined variable $x' >&2";
    for (program, query, text) in [
        (fails, "", shown),
        (fails, "?output=All", shown),
        (fails, "?stream=true", shown),
        (fails, "?output=stdout", "begun"),
        (fails, "?output=stdout&stream=true", "begun"),
        ("echo oops >&2", "?output=stdout", ""),
        (complains, "", "out\nPHP Warning:  Undefined variable $x\n"),
    ] {
        let answer = client.post(&format!("/lang/bash{query}"), program).await;
        assert_eq!(answer.text(), text, "{query}");
    }
    let answer = client.post("/lang/bash?output=both", fails).await;
    assert_eq!(answer.problem(422, "invalid-request")["field"], "output");
}

#[test]
async fn streams_are_live_and_end_with_trailers() {
    let cluster = SharedCluster::join().await;
    for client in cluster.clients() {
        let recorder = ExecutionRecorder::new();
        let path = format!(
            "/lang/python?stream=true&stdin={}%0A",
            recorder.gate().display()
        );
        let mut exchange = Exchange::post(client, &path, TWO_PARTS).await;
        let (status, head) = exchange.head().await;
        assert_eq!(status, 200);
        assert!(head.contains_key("quorun-job-id"), "{head:?}");
        assert!(!head.contains_key("quorun-verdict"), "{head:?}");
        // The program cannot end before the gate opens, which happens after its first output has
        // arrived.
        assert_eq!(exchange.chunks_until("first\n").await, "first\n");
        recorder.open_gate();
        let (rest, trailers) = exchange.rest().await;
        assert_eq!(rest, "second\nruntime error: exit code 3\n");
        assert_eq!(trailers["quorun-verdict"], "runtime_error", "{trailers:?}");
        assert_eq!(trailers["quorun-exit-code"], "3");
        for name in ["cpu-ms", "wall-ms", "memory-kb", "node"] {
            let value = &trailers[&format!("quorun-{name}")];
            assert!(value.parse::<u64>().is_ok(), "{name}: {value:?}");
        }
        assert!(!trailers.contains_key("quorun-error"), "{trailers:?}");
        let job = client.job(&head["quorun-job-id"]).await;
        assert_eq!(job["stdout"], "first\nsecond\n");
    }
}

#[test]
async fn events_cover_the_whole_job() {
    let cluster = SharedCluster::join().await;
    for client in cluster.clients() {
        let recorder = ExecutionRecorder::new();
        let mut job = patient(job("python", TWO_PARTS));
        job["stdin"] = format!("{}\n", recorder.gate().display()).into();
        let id = client.submit(&job).await;
        let path = format!("/v1/jobs/{id}/events");
        let mut exchange = Exchange::get(client, &path).await;
        let (status, head) = exchange.head().await;
        assert_eq!(status, 200);
        assert_eq!(head["content-type"], "text/event-stream");
        let mut text = exchange.chunks_until("first").await;
        recorder.open_gate();
        text.push_str(&exchange.rest().await.0);

        let events: Vec<(String, Value)> = text
            .split("\n\n")
            .filter_map(|block| {
                let field = |name: &str| {
                    block
                        .lines()
                        .find_map(|l| l.strip_prefix(name)?.strip_prefix(": "))
                };
                let data = serde_json::from_str(field("data")?).expect("an event's data");
                Some((field("event")?.to_owned(), data))
            })
            .collect();
        let (name, finished) = events.last().expect("an event");
        assert_eq!(name, "finished", "{text}");
        assert_eq!(finished, &client.job(&id).await);
        assert_eq!(finished["stdout"], "first\nsecond\n");
        let running = events
            .iter()
            .find(|(name, data)| name == "state" && data["state"] == "running")
            .unwrap_or_else(|| panic!("{text}"));
        assert_eq!(running.1["attempt"], 1);
        assert_eq!(running.1["node"], finished["node"]);
        let mut printed = String::new();
        for (_, data) in events.iter().filter(|(name, _)| name == "output") {
            assert_eq!(data["stream"], "stdout");
            assert_eq!(data["attempt"], 1);
            assert_eq!(data["offset"], printed.len(), "{text}");
            printed.push_str(data["text"].as_str().expect("text"));
        }
        assert_eq!(printed, "first\nsecond\n");
    }
}

#[test]
async fn acknowledged_job_is_visible_on_every_node() {
    let cluster = Cluster::of_processes().await;
    let clients = cluster.clients();
    for round in 0..30 {
        let node = clients[round % clients.len()];
        let id = node.submit(&job("bash", "echo there")).await;
        for client in &clients {
            // A single read without waiting. A read that is not linearizable would sometimes miss
            // the job.
            let seen = client.get(&format!("/v1/jobs/{id}")).await;
            assert_eq!(seen.status, 200, "round {round}: {}", seen.text());
            let listed = client.get("/v1/jobs?limit=1").await.expect(200);
            assert_eq!(ids(&listed), [id.as_str()], "round {round}");
        }
        clients[(round + 1) % clients.len()].finished(&id).await;
    }
    cluster.settle().await;
}

#[test]
async fn stale_read_uses_local_copy() {
    let cluster = SharedCluster::join().await;
    let id = cluster.client(1).submit(&job("bash", "echo stale")).await;
    cluster.client(1).finished(&id).await;
    for client in cluster.clients() {
        let path = format!("/v1/jobs/{id}?consistency=stale");
        let found = eventually("the node has its copy", async || {
            let answer = client.get(&path).await;
            match answer.status.as_u16() {
                200 if answer.json()["state"] == "finished" => Ok(answer.json()),
                200 | 404 => Err(answer.text()),
                _ => panic!("{}", answer.text()),
            }
        })
        .await;
        assert_eq!(found["stdout"], "stale\n");
        let list = client.get("/v1/jobs?consistency=stale").await.expect(200);
        assert_eq!(ids(&list), [id.as_str()]);
    }
}

#[test]
async fn wait_returns_result_or_times_out() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let answer = client
        .post_json("/v1/jobs?wait=60", &patient(job("bash", "echo done")))
        .await;
    let done = answer.expect(200);
    assert_eq!(done["state"], "finished");
    assert_eq!(done["stdout"], "done\n");
    assert_eq!(
        answer.header("location"),
        format!("/v1/jobs/{}", done["id"].as_str().expect("an id"))
    );

    let recorder = ExecutionRecorder::new();
    let answer = client
        .post_json("/v1/jobs?wait=0.2", &recorder.gated("waits"))
        .await;
    let accepted = answer.expect(202);
    assert_ne!(accepted["state"], "finished");
    let location = answer.header("location").to_owned();
    let running = client
        .get(&format!("{location}?wait=0.1"))
        .await
        .expect(200);
    assert_ne!(running["state"], "finished");
    for absent in ["verdict", "exit_code", "finished_at"] {
        assert_eq!(running[absent], Value::Null, "{running}");
    }
    recorder.open_gate();
    let done = client.get(&format!("{location}?wait=60")).await.expect(200);
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert!(done["finished_at"].is_string());
}

#[test]
async fn lists_have_filters_and_cursors() {
    let cluster = SharedCluster::join().await;
    let clients = cluster.clients();
    let mut newest_first = Vec::new();
    for n in 0..5 {
        let mut one = job("bash", "echo listed");
        one["labels"] = json!(["even", "odd"].get(n % 2).into_iter().collect::<Vec<_>>());
        let id = clients[n % clients.len()].submit(&one).await;
        cluster.any().finished(&id).await;
        newest_first.insert(0, id);
    }
    let python = clients[0].submit(&job("python", "print(1)")).await;
    clients[0].finished(&python).await;

    for client in clients {
        let list = async |query: &str| client.get(&format!("/v1/jobs?{query}")).await.expect(200);
        assert_eq!(ids(&list("language=bash").await), newest_first);
        assert_eq!(ids(&list("language=sh").await), newest_first, "an alias");
        assert_eq!(ids(&list("language=python").await), [python.as_str()]);
        let odd = [newest_first[1].clone(), newest_first[3].clone()];
        assert_eq!(ids(&list("label=odd").await), odd);
        assert_eq!(ids(&list("label=odd&language=python").await), [""; 0]);
        assert_eq!(ids(&list("state=finished").await).len(), 6);
        assert_eq!(ids(&list("state=queued").await), [""; 0]);

        let mut paged = Vec::new();
        let mut query = "language=bash&limit=2".to_owned();
        loop {
            let page = list(&query).await;
            let page_ids = ids(&page);
            assert!(page_ids.len() <= 2, "{page}");
            paged.extend(page_ids);
            let Some(cursor) = page["next_cursor"].as_str() else {
                break;
            };
            query = format!("language=bash&limit=2&cursor={cursor}");
        }
        assert_eq!(paged, newest_first);
        let summary = &list("limit=1").await["jobs"][0];
        assert_eq!(summary["verdict"], "accepted");
        assert_eq!(summary.get("stdout"), None, "lists have no output");
    }
}

#[test]
async fn a_queued_job_can_be_cancelled() {
    let plan = Plan::new(Executor::Process).slots(1);
    let cluster = Cluster::start(plan).await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let recorder = ExecutionRecorder::new();
    let mut running = Vec::new();
    for n in 0..3 {
        let name = format!("occupies-{n}");
        running.push(client.submit(&recorder.gated(&name)).await);
        recorder.began(&name, 1).await;
    }
    let queued = client.submit(&recorder.gated("never")).await;
    let list = other.get("/v1/jobs?state=queued").await.expect(200);
    assert_eq!(ids(&list), [queued.as_str()]);
    assert_eq!(other.cluster().await["queue"]["jobs"], 1);

    let cancelled = other
        .delete(&format!("/v1/jobs/{queued}"))
        .await
        .expect(200);
    assert_eq!(cancelled["state"], "finished");
    assert_eq!(cancelled["verdict"], "cancelled");
    assert_eq!(cancelled["attempts"], 0);
    recorder.open_gate();
    for id in &running {
        let done = client.finished(id).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
    }
    // All jobs behind it in the queue have run, but the cancelled one has not.
    let last = client.run(&recorder.gated("last")).await;
    assert_eq!(last["verdict"], "accepted");
    assert_eq!(recorder.executions_of("never"), []);
    cluster.all_show(&[cancelled]).await;
    let again = client.delete(&format!("/v1/jobs/{queued}")).await;
    assert_eq!(again.problem(409, "already-finished")["job"], queued);
}

/// Cancels a job that has printed through each node, and checks what the job keeps.
pub(crate) async fn cancelled_jobs_keep_their_output(clients: &[&Client]) {
    let source = "echo out; echo err >&2; sleep 55";
    let job = json!({ "language": "bash", "source": source, "limits": { "wall_ms": 60_000 } });
    for client in clients {
        let id = clients[0].submit(&job).await;
        let mut events = quorun_tests::events::Events::open(client, &id, None).await;
        let mut printed = String::new();
        while printed.len() < "out\nerr\n".len() {
            printed += events.until("output").await.data["text"].as_str().unwrap();
        }

        let cancelled = client.delete(&format!("/v1/jobs/{id}")).await.expect(200);
        assert_eq!(cancelled["verdict"], "cancelled");
        assert_eq!(cancelled["stdout"], "out\n", "{cancelled}");
        assert_eq!(cancelled["stderr"], "err\n", "{cancelled}");
        assert!(cancelled["started_at"].is_string(), "{cancelled}");
        assert!(cancelled["wall_ms"].as_u64() > Some(0), "{cancelled}");
        assert!(cancelled["cpu_ms"].is_null(), "{cancelled}");
        assert!(
            events
                .rest()
                .await
                .iter()
                .all(|event| event.name != "output")
        );
        assert_eq!(clients[0].finished(&id).await, cancelled);
    }
}

#[test]
async fn cancelled_job_keeps_its_output_and_time() {
    let cluster = SharedCluster::join().await;
    cancelled_jobs_keep_their_output(&[1, 2, 3].map(|node| cluster.client(node))).await;
}

#[test]
async fn any_node_cancels_running_job() {
    let cluster = Cluster::of_processes().await;
    for client in cluster.clients() {
        let recorder = ExecutionRecorder::new();
        let id = client.submit(&recorder.gated("cancelled")).await;
        let execution = recorder.began("cancelled", 1).await.remove(0);
        assert!(execution.lives());
        let cancelled = client.delete(&format!("/v1/jobs/{id}")).await.expect(200);
        assert_eq!(cancelled["verdict"], "cancelled");
        assert_eq!(cancelled["state"], "finished");
        eventually("the program is ended", async || {
            if execution.lives() {
                Err("it lives")
            } else {
                Ok(())
            }
        })
        .await;
        // Opening the gate does not change the result.
        recorder.open_gate();
        cluster.all_show(std::slice::from_ref(&cancelled)).await;
    }
    eventually("no slot is taken any more", async || {
        let status = cluster.any().cluster().await;
        let nodes = status["nodes"].as_array().expect("nodes");
        if nodes.iter().all(|node| node["busy"] == 0) {
            Ok(())
        } else {
            Err(status.to_string())
        }
    })
    .await;
}

#[test]
async fn files_arguments_environment_and_stdin_reach_the_program() {
    let cluster = SharedCluster::join().await;
    let bytes = [0_u8, 159, 146, 150, 10];
    let main = "
import os, sys
from parts.other import word
print(word, sys.argv[1:], os.environ['MODE'], open('data.bin', 'rb').read() == sys.stdin.buffer.read())
";
    let job = patient(json!({
        "language": "python",
        "files": [
            { "name": "parts/other.py", "content": "word = 'imported'" },
            { "name": "start.py", "content": main },
            { "name": "data.bin", "content_base64": BASE64.encode(bytes) },
        ],
        "entrypoint": "start.py",
        "args": ["one", "two words"],
        "env": { "MODE": "höhe=1" },
        "stdin_base64": BASE64.encode(bytes),
    }));
    for client in cluster.clients() {
        let done = client.run(&job).await;
        assert_eq!(
            done["stdout"], "imported ['one', 'two words'] höhe=1 True\n",
            "{done}"
        );
    }

    let mut echo = patient(self::job("bash", "cat"));
    echo["stdin"] = "text in\n".into();
    assert_eq!(cluster.any().run(&echo).await["stdout"], "text in\n");

    let mut raw = patient(self::job("bash", "cat"));
    raw["stdin_base64"] = BASE64.encode(bytes).into();
    let done = cluster.any().run(&raw).await;
    assert_eq!(done["stdout_base64"], BASE64.encode(bytes), "{done}");
}

#[test]
async fn idempotency_key_works_through_any_node() {
    let cluster = SharedCluster::join().await;
    let recorder = ExecutionRecorder::new();
    let job = recorder.gated("once");
    let first = keyed(cluster.client(1), "k1", &job).await.expect(202);
    let id = first["id"].clone();
    // Holds while the job runs, and after it has finished.
    for client in cluster.clients() {
        assert_eq!(keyed(client, "k1", &job).await.expect(202)["id"], id);
    }
    recorder.open_gate();
    cluster.any().finished(id.as_str().expect("an id")).await;
    for client in cluster.clients() {
        let joined = keyed(client, "k1", &job).await;
        assert_eq!(joined.json()["id"], id);
        let mut other = job.clone();
        other["args"] = json!(["another"]);
        let conflict = keyed(client, "k1", &other).await;
        assert_eq!(conflict.problem(409, "idempotency-conflict")["job"], id);
    }
    assert_eq!(recorder.executions_of("once").len(), 1);
    let unrelated = keyed(cluster.any(), "k2", &job).await.expect(202);
    assert_ne!(unrelated["id"], id);
}

#[test]
async fn concurrent_submissions_with_one_key_are_one_job() {
    let cluster = SharedCluster::join().await;
    let recorder = ExecutionRecorder::new();
    let job = recorder.one_second("together");
    let clients = cluster.clients();
    let posts = (0..30).map(|n| {
        let client = clients[n % clients.len()];
        let job = &job;
        async move { keyed(client, "same", job).await.expect(202)["id"].clone() }
    });
    let mut seen = futures::future::join_all(posts).await;
    seen.dedup();
    assert_eq!(seen.len(), 1, "{seen:?}");
    let done = clients[1].finished(seen[0].as_str().expect("an id")).await;
    assert_eq!(done["stdout"], "together\n");
    assert_eq!(
        recorder.executions_of("together").len() as u64,
        done["attempts"].as_u64().expect("attempts")
    );
}

#[test]
async fn every_end_has_its_verdict() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();

    let done = client.run(&job("bash", "echo fine; echo note >&2")).await;
    assert_eq!(done["verdict"], "accepted");
    assert_eq!(done["exit_code"], 0);
    assert_eq!(
        (&done["stdout"], &done["stderr"]),
        (&json!("fine\n"), &json!("note\n"))
    );
    assert_eq!(done["signal"], Value::Null);
    assert_eq!(done["attempts"], 1);

    let done = client.run(&job("python", "raise SystemExit(9)")).await;
    assert_eq!(done["verdict"], "runtime_error");
    assert_eq!(done["exit_code"], 9);

    let done = client.run(&job("bash", "kill -SEGV $$")).await;
    assert_eq!(done["verdict"], "runtime_error");
    assert_eq!(done["signal"], 11, "{done}");
    assert_eq!(done["exit_code"], Value::Null);

    let done = client.run(&job("c", "int main(void) { return 0 }")).await;
    assert_eq!(done["verdict"], "compile_error");
    let errors = done["compile"]["stderr"]
        .as_str()
        .expect("the compiler's words");
    assert!(errors.contains("expected"), "{done}");
    assert_eq!(done["compile"]["exit_code"], 1);
    assert_eq!(done["exit_code"], Value::Null);

    let mut sleeps = job("bash", "echo before; sleep 1000");
    sleeps["limits"] = json!({ "wall_ms": 3000 });
    let done = client.run(&sleeps).await;
    assert_eq!(done["verdict"], "time_limit", "{done}");
    assert_eq!(
        done["stdout"], "before\n",
        "what was printed before is kept"
    );
    assert!(done["wall_ms"].as_u64() >= Some(3000), "{done}");

    let mut burns = job("python", "while True: pass");
    burns["limits"] = json!({ "cpu_ms": 300, "wall_ms": 60_000 });
    let done = client.run(&burns).await;
    assert_eq!(done["verdict"], "time_limit", "{done}");
    assert!(done["cpu_ms"].as_u64() >= Some(300), "{done}");

    let mut hoards = job(
        "python",
        "import time\nx = bytearray(300 << 20)\nfor n in range(0, len(x), 4096): x[n] = 1\ntime.sleep(50)",
    );
    hoards["limits"] = json!({ "memory_kb": 65_536, "cpu_ms": 20_000, "wall_ms": 60_000 });
    let done = client.run(&hoards).await;
    assert_eq!(done["verdict"], "memory_limit", "{done}");
}

#[test]
async fn compiler_gets_arguments_of_job() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut greets = patient(job(
        "c",
        "#include <stdio.h>\nint main(void) { puts(GREETING); return 0; }",
    ));
    let done = client.run(&greets).await;
    assert_eq!(done["verdict"], "compile_error", "{done}");
    assert_eq!(done.get("compile_args"), None, "{done}");
    for greeting in ["hello", "good morning"] {
        let args = json!([format!("-DGREETING=\"{greeting}\""), "-O0"]);
        greets["compile_args"] = args.clone();
        let done = client.run(&greets).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        assert_eq!(done["stdout"], format!("{greeting}\n"));
        // Every node returns the arguments.
        assert_eq!(done["compile_args"], args, "{done}");
        let id = done["id"].as_str().expect("an id");
        for client in cluster.clients() {
            let job = client.get(&format!("/v1/jobs/{id}")).await.expect(200);
            assert_eq!(job["compile_args"], args, "{job}");
        }
    }
    // Also in a batch, which is accepted completely or not at all.
    greets["compile_args"] = json!(["-DGREETING=\"batch\""]);
    let batch = json!({ "jobs": [greets, job("bash", "echo batch")], "atomic": true });
    let answer = client.post_json("/v1/jobs/batch?wait=60", &batch).await;
    let answer = answer.expect(200);
    for item in answer["jobs"].as_array().expect("jobs") {
        assert_eq!(item["job"]["verdict"], "accepted", "{answer}");
    }
    // Invalid arguments are reported by the compiler.
    greets["compile_args"] = json!(["--no-such-option"]);
    let done = client.run(&greets).await;
    assert_eq!(done["verdict"], "compile_error", "{done}");
    greets["compile_args"] = json!(["-DGREETING=\"x\"", "-fsyntax-only"]);
    let done = client.run(&greets).await;
    assert_eq!(done["verdict"], "runtime_error", "{done}");

    // An empty list has no effect.
    let mut plain = job("python", "print(1)");
    plain["compile_args"] = json!([]);
    assert_eq!(client.run(&plain).await["verdict"], "accepted");
}

#[test]
async fn excess_output_is_truncated() {
    let cluster = SharedCluster::join().await;
    let mut prints = patient(job(
        "python",
        "import sys\nsys.stdout.write('x' * 3000)\nsys.stderr.write('y' * 500)\nsys.exit(5)",
    ));
    prints["limits"]["output_kb"] = 1.into();
    let done = cluster.any().run(&prints).await;
    assert_eq!(done["stdout"], "x".repeat(1024));
    assert_eq!(done["stderr"], "y".repeat(500));
    assert_eq!(
        done["truncated"],
        json!({ "stdout": true, "stderr": false })
    );
    assert_eq!(done["exit_code"], 5, "the program keeps its exit code");
    assert_eq!(done["verdict"], "runtime_error");

    let mut floods = patient(job(
        "bash",
        "while :; do echo yyyyyyyyyyyyyyyyyyyyyyyyyy; done",
    ));
    floods["limits"]["output_kb"] = 1.into();
    let done = cluster.any().run(&floods).await;
    assert_eq!(done["verdict"], "output_limit", "{done}");
    assert_eq!(done["stdout"].as_str().map(str::len), Some(1024));
}

#[test]
async fn root_page_links_to_documentation() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.any();
    let index = client.get("/").await;
    assert_eq!(index.status, 200);
    assert_eq!(index.header("content-type"), "text/plain; charset=utf-8");
    assert_eq!(index.header("vary"), "accept");
    let text = index.text();
    // The example uses the address of the request, so that it can be copied as it is.
    assert!(
        text.contains(&format!(" {}/lang/python\n", client.url())),
        "{text}"
    );
    let request = client.request(Method::GET, "/");
    let request = request.header("accept", "application/json");
    let json = client.send(request).await.expect(200);
    assert_eq!(json["name"], "Quorun");
    for place in ["docs", "openapi", "errors", "health", "readiness"] {
        let place = json[place].as_str().expect("a path");
        assert!(text.contains(place), "{text}");
        assert_eq!(client.get(place).await.status, 200, "{place}");
    }

    let docs = client.get("/docs").await;
    let policy = docs.header("content-security-policy");
    assert!(policy.starts_with("default-src 'none'; script-src 'self'"));
    let tag = docs.header("etag").to_owned();
    let known = client.request(Method::GET, "/docs");
    let known = client.send(known.header("if-none-match", &tag)).await;
    assert_eq!(known.status, 304);
    let page = docs.text();
    let files: Vec<&str> = page.split("\"docs/").skip(1).collect();
    assert_eq!(files.len(), 4, "{page}");
    for file in files {
        let name = file.split('"').next().unwrap();
        let file = client.get(&format!("/docs/{name}")).await;
        assert_eq!(file.status, 200, "{name}");
    }
    let missing = client.get("/docs/none.js").await;
    missing.problem(404, "unknown-path");
    let document = client.get("/openapi.json").await.expect(200);
    assert_eq!(document["servers"][0]["url"], "/");
}

#[test]
async fn json_ends_its_line() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.any();
    let id = client.submit(&job("bash", "echo")).await;
    client.finished(&id).await;
    let job = format!("/v1/jobs/{id}");
    for path in [
        "/v1/jobs",
        "/v1/queue",
        "/v1/languages",
        "/v1/languages/bash",
        "/v1/cluster",
        "/v1/cluster/settings",
        "/readyz",
        "/openapi.json",
        &job,
        // Errors have the same format.
        "/v1/jobs/none",
        "/nowhere",
        "/v1/jobs?colour=red",
    ] {
        let answer = client.get(path).await;
        let text = answer.text();
        assert!(
            text.ends_with("}\n") && !text.ends_with("\n\n"),
            "{path}: {text}"
        );
        let kind = answer.header("content-type");
        assert!(
            kind.starts_with("application/") && kind.ends_with("json"),
            "{kind}"
        );
        let length = answer.header("content-length");
        assert_eq!(length, text.len().to_string(), "{path}");
    }
}

#[test]
async fn the_languages_are_listed_with_their_limits() {
    let cluster = SharedCluster::join().await;
    let list = cluster.any().get("/v1/languages").await.expect(200);
    let languages = list["languages"].as_array().expect("languages");
    assert_eq!(languages.len(), 18);
    let python = languages
        .iter()
        .find(|language| language["name"] == "python")
        .expect("python");
    assert_eq!(python["limits"]["cpu_ms"], 2000);
    assert_eq!(python["limits"]["wall_ms"], 5000);
    assert_eq!(python["compiled"], false);
}

async fn quorun(args: &[&str]) -> Output {
    let mut command = program::command();
    command.args(args).stdin(Stdio::null());
    tokio::task::spawn_blocking(move || command.output().expect("run quorun"))
        .await
        .expect("the thread that waits")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
async fn run_forwards_output_and_exit_code() {
    let cluster = Cluster::of_processes().await;
    let url = cluster.client(2).url();
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str, content: &str| {
        let path = directory.path().join(name);
        let mut file = std::fs::File::create(&path).expect("a file");
        file.write_all(content.as_bytes()).expect("write");
        path.display().to_string()
    };
    let program = file(
        "program.py",
        "import sys\nprint(input(), sys.argv[1:])\nprint('bad', file=sys.stderr)\nsys.exit(42)",
    );
    let stdin = file("input.txt", "typed\n");
    let done = quorun(&[
        "run", &program, "--stdin", &stdin, "--url", url, "--", "a", "-b",
    ])
    .await;
    assert_eq!(text(&done.stdout), "typed ['a', '-b']\n");
    assert_eq!(text(&done.stderr), "bad\n");
    assert_eq!(done.status.code(), Some(42));

    let script = file("script", "echo hello");
    let done = quorun(&["run", &script, "--lang", "sh", "--url", url]).await;
    assert_eq!(
        (text(&done.stdout).as_str(), done.status.code()),
        ("hello\n", Some(0))
    );
    let done = quorun(&["run", &script, "--url", url]).await;
    assert!(text(&done.stderr).contains("--lang"), "{done:?}");
    assert_eq!(done.status.code(), Some(2));

    let broken = file("broken.c", "int main(void) { return missing; }");
    let done = quorun(&["run", &broken, "--url", url]).await;
    assert!(text(&done.stderr).contains("missing"), "{done:?}");
    assert_ne!(done.status.code(), Some(0));
}

#[test]
async fn status_and_health_report_cluster_state() {
    let mut cluster = Cluster::of_processes().await;
    let url = cluster.client(1).url().to_owned();
    let leader = cluster.leader().await;
    let status = quorun(&["cluster", "status", "--url", &url]).await;
    assert!(status.status.success(), "{status:?}");
    let shown = text(&status.stdout);
    for id in cluster.ids() {
        let row = shown
            .lines()
            .find(|line| line.starts_with(&format!("{id} ")))
            .unwrap_or_else(|| panic!("{shown}"));
        assert_eq!(row.contains("leader"), id == leader, "{shown}");
        assert!(row.contains("0/2"), "{shown}");
        assert!(row.contains(cluster.client(id).address()), "{shown}");
    }
    let raw = quorun(&["cluster", "status", "--json", "--url", &url]).await;
    let raw: Value = serde_json::from_slice(&raw.stdout).expect("JSON");
    assert_eq!(raw["leader"], leader);
    assert_eq!(raw["nodes"].as_array().map(Vec::len), Some(3));

    let health = quorun(&["health", "--url", &url]).await;
    assert_eq!(health.status.code(), Some(0), "{health:?}");
    cluster.node(2).kill();
    cluster.node(3).kill();
    eventually("the node that is left says that it is alone", async || {
        let health = quorun(&["health", "--url", &url]).await;
        let said = text(&health.stdout);
        let alone = said.contains("there is no leader") || said.contains("not reach a majority");
        if health.status.code() == Some(1) && alone {
            Ok(())
        } else {
            Err(format!("{health:?}"))
        }
    })
    .await;
    cluster.node(1).kill();
    let health = quorun(&["health", "--url", &url]).await;
    assert_eq!(health.status.code(), Some(1), "{health:?}");
    assert!(text(&health.stderr).contains("no response"), "{health:?}");
}
