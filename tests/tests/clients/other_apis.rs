//! APIs of other systems: Judge0, Piston, SandboxFusion and Jobe. The directory `other_apis` has a table for
//! each, with requests and the answers that its reference describes.

pub mod table;

use std::process::Stdio;

use futures::{SinkExt as _, StreamExt as _};
use quorun_tests::{Client, Cluster, Executor, Plan, Python, SharedCluster, Tokens};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

#[test]
async fn judge0_answers_as_in_reference() {
    let cluster = SharedCluster::join().await;
    let long = "x".repeat(513);
    let table = include_str!("other_apis/judge0.txt");
    table::check(cluster.any(), table, &[("long", &long)]).await;
}

#[test]
async fn judge0_takes_tokens() {
    let tokens = Tokens::new();
    let user = tokens.draw("user", "submit", &[]);
    let admin = tokens.draw("admin", "admin", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1)).await;
    // The requests of the table have their own tokens.
    let client = Client::new(cluster.any().url());
    let table = include_str!("other_apis/judge0_tokens.txt");
    table::check(&client, table, &[("user", &user), ("admin", &admin)]).await;
}

#[test]
async fn errors_follow_settings_and_images() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg("--judge0-max-batch=21")).await;
    table::check(cluster.any(), include_str!("other_apis/settings.txt"), &[]).await;
}

#[test]
async fn piston_lists_contests_only_as_packages() {
    let cluster = SharedCluster::join().await;
    for (path, is_listed) in [("/api/v2/runtimes", false), ("/api/v2/packages", true)] {
        let list = cluster.any().get(path).await.expect(200).to_string();
        assert_eq!(list.contains("cf_python3"), is_listed, "{list}");
    }
}

#[test]
async fn piston_answers_as_in_reference() {
    let cluster = SharedCluster::join().await;
    table::check(cluster.any(), include_str!("other_apis/piston.txt"), &[]).await;
}

#[test]
async fn sandboxfusion_answers_as_in_reference() {
    let cluster = SharedCluster::join().await;
    let table = include_str!("other_apis/sandboxfusion.txt");
    table::check(cluster.any(), table, &[]).await;
}

#[test(long)]
async fn languages_of_standard_image_run_as_in_references() {
    let cluster = SharedCluster::with_containers().await;
    let table = include_str!("other_apis/images/standard.txt");
    table::check(cluster.any(), table, &[]).await;
}

#[test]
async fn piston_judges_contests() {
    let cluster = SharedCluster::with_containers().await;
    table::check(cluster.any(), include_str!("other_apis/contests.txt"), &[]).await;
}

#[test]
async fn jobe_answers_as_in_reference() {
    let cluster = SharedCluster::join().await;
    table::check(cluster.any(), include_str!("other_apis/jobe.txt"), &[]).await;
}

/// Sends messages to `/api/v2/connect`. Returns the events of the server, and the code with which it
/// closes the connection. Consecutive data of one stream is joined, because the server forwards
/// output in the pieces in which it arrives.
async fn connect(client: &Client, messages: &[&str]) -> (Vec<Value>, u16) {
    let url = format!("ws://{}/api/v2/connect", client.address());
    let mut request = url.into_client_request().unwrap();
    let token = client.authorization().unwrap().parse().unwrap();
    request.headers_mut().insert("Authorization", token);
    let stream = TcpStream::connect(client.address()).await.unwrap();
    let connected = tokio_tungstenite::client_async(request, stream).await;
    let (mut socket, _) = connected.unwrap();
    for message in messages {
        socket.send(Message::text(*message)).await.unwrap();
    }
    let mut events = Vec::new();
    loop {
        match socket.next().await.expect("a close frame").unwrap() {
            Message::Text(text) => push_event(&mut events, serde_json::from_str(&text).unwrap()),
            Message::Close(frame) => return (events, frame.unwrap().code.into()),
            _ => {}
        }
    }
}

fn push_event(events: &mut Vec<Value>, event: Value) {
    if let Some(last) = events.last_mut()
        && (&last["type"], &last["stream"]) == (&event["type"], &event["stream"])
        && let Some(Value::String(text)) = last.get_mut("data")
    {
        text.push_str(event["data"].as_str().unwrap());
    } else {
        events.push(event);
    }
}

#[test]
async fn piston_talks_to_programs() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let init = |language: &str, source: &str| {
        let files = [json!({ "content": source })];
        json!({ "type": "init", "language": language, "version": "*", "files": files }).to_string()
    };
    let stdin = r#"{"type":"data","stream":"stdin","data":"you\n"}"#;
    let stdout = r#"{"type":"data","stream":"stdout","data":""}"#;
    let signal = |name: &str| json!({ "type": "signal", "signal": name }).to_string();
    let (other, term) = (r#"{"type":"other"}"#, signal("SIGTERM"));
    let reads = init("python", "print('hello', input(), flush=True); input()");

    let runtime = |language: &str| json!({ "type": "runtime", "language": language });
    let stage = |stage: &str| json!({ "type": "stage", "stage": stage });
    let exit = |stage: &str, code: Option<u8>, signal: Option<&str>| json!({ "type": "exit", "stage": stage, "code": code, "signal": signal });
    let error = |message: &str| json!([{ "type": "error", "message": message }]);
    let started = json!([runtime("python"), stage("run")]);
    let hello = json!({ "type": "data", "stream": "stdout", "data": "hello you\n" });
    let ended = exit("run", Some(0), None);
    let killed = exit("run", None, Some("SIGTERM"));
    let (built, code) = (exit("compile", Some(0), None), exit("run", Some(3), None));

    for (messages, expected, code) in [
        (
            vec![&reads[..], other, stdin, stdin],
            json!([runtime("python"), stage("run"), hello, ended]),
            4999,
        ),
        (
            vec![&reads, &term],
            json!([runtime("python"), stage("run"), killed]),
            4999,
        ),
        (
            vec![&init("c", "int typeof = 3; int main() { return typeof; }")],
            json!([runtime("c"), stage("compile"), built, stage("run"), code]),
            4999,
        ),
        (vec![&reads, &reads], started.clone(), 4000),
        (vec![other], json!([]), 4001),
        (vec![&init("x", "")], error("x-* runtime is unknown"), 4002),
        (
            vec!["{"],
            error("a message should be a JSON object: *"),
            4002,
        ),
        (vec![stdin, &reads], json!([]), 4003),
        (vec![&term], json!([]), 4003),
        (vec![&reads, stdout], started.clone(), 4004),
        (vec![&reads, &signal("TERM")], started, 4005),
    ] {
        let (events, closed) = connect(client, &messages).await;
        assert_eq!(closed, code, "{messages:?}: {events:?}");
        table::assert_matches(&expected, &json!(events));
    }
    // Output has no limit in this mode.
    let long = init("python", "print('a' * 1000000, end='')");
    let (events, _) = connect(client, &[&long]).await;
    let printed = events.iter().filter_map(|event| event["data"].as_str());
    assert_eq!(printed.map(str::len).sum::<usize>(), 1_000_000);
    let (events, _) = connect(client, &[&init("c", "int main() { return 1 }")]).await;
    assert_eq!(events.last(), Some(&exit("compile", Some(1), None)));
}

/// Any node returns the submissions and files that another one has taken.
#[test]
async fn every_node_has_submissions_and_files() {
    let cluster = SharedCluster::join().await;
    let submission = json!({ "source_code": "print(1)", "language_id": 71 });
    let path = "/submissions?wait=true";
    let created = cluster.client(1).post_json(path, &submission).await;
    let token = created.expect(201)["token"].as_str().unwrap().to_owned();
    let found = cluster
        .client(2)
        .get(&format!("/submissions/{token}"))
        .await;
    assert_eq!(found.expect(200)["stdout"], "1\n");
    let client = cluster.client(2);
    let file = client.request(reqwest::Method::PUT, "/jobe/restapi/files/0123456789abcdef");
    let stored = client
        .send(file.json(&json!({ "file_contents": "aGk=" })))
        .await;
    assert_eq!(stored.status, 204, "{}", stored.text());
    let spec = json!({ "language_id": "python3", "sourcecode": "print(open('data').read())", "file_list": [["0123456789abcdef", "data"]] });
    let path = "/jobe/restapi/runs";
    let run = cluster
        .client(3)
        .post_json(path, &json!({ "run_spec": spec }))
        .await;
    assert_eq!(run.expect(200)["stdout"], "hi\n");
}

/// A cluster without a free slot, and with one place in its queue.
#[test]
async fn busy_cluster_answers_as_in_references() {
    let plan = Plan::new(Executor::Process).nodes(1).slots(1);
    let cluster = Cluster::start(plan.arg("--max-queue=1")).await;
    let client = cluster.any();
    let job = json!({ "language": "bash", "source": "sleep 60", "limits": { "wall_ms": 60_000 } });
    let holder = client.submit(&job).await;
    let request = json!({ "code": "print(1)", "language": "python", "run_timeout": 0.1, "compile_timeout": 0 });
    let late = client.post_json("/run_code", &request).await;
    assert_eq!(late.status, 504, "{}", late.text());
    let queued = client.get("/v1/jobs?state=queued").await.expect(200);
    assert_eq!(
        queued["jobs"],
        json!([]),
        "nobody waits for the program any more"
    );
    let queued = client.submit(&job).await;
    table::check(client, include_str!("other_apis/busy.txt"), &[]).await;
    for job in [queued, holder] {
        client.delete(&format!("/v1/jobs/{job}")).await.expect(200);
    }
}

/// Runs the public clients of these systems while the leader dies.
#[test]
async fn public_clients_survive_death_of_leader() {
    let python = Python::find();
    let mut cluster = Cluster::start(Plan::new(Executor::Process)).await;
    let leader = cluster.leader().await;
    let follower = cluster
        .ids()
        .into_iter()
        .find(|id| *id != leader)
        .expect("a follower");
    let mut command = python.command(&[]);
    command
        .arg(Python::scripts().join("drop_in.py"))
        .arg(cluster.client(follower).url());
    let mut command = tokio::process::Command::from(command);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let mut script = command.spawn().expect("the script");
    let mut lines = BufReader::new(script.stdout.take().expect("stdout")).lines();
    assert_eq!(lines.next_line().await.unwrap().as_deref(), Some("half"));
    cluster.node(leader).kill();
    let mut stdin = script.stdin.take().expect("stdin");
    stdin.write_all(b"go on\n").await.unwrap();
    assert_eq!(lines.next_line().await.unwrap().as_deref(), Some("ok"));
    assert!(script.wait().await.unwrap().success());
}
