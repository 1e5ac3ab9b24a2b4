//! `quorun run` with a stand-in for a newer node, whose job has a notice of an unknown kind.

use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::routing::get;
use axum::{Json, Router};
use quorun_api::attach::{PROTOCOL, STATE};
use quorun_api::job::Job;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::cli::{err, out, quorun, write};

const OUTDATED: &str = "the environment was built on another version of a:1; build it again";
const UNKNOWN: &str = "a fact that only newer nodes know";

fn finished_job(tests_total: Option<u32>) -> Value {
    let mut job = json!(Job {
        exit_code: Some(0),
        tests_total,
        ..Job::default()
    });
    job["state"] = "finished".into();
    job["verdict"] = "accepted".into();
    job["notices"] = json!([
        { "kind": "environment_outdated", "image": "a:1", "text": OUTDATED },
        { "kind": "of_a_newer_node", "data": [1], "text": UNKNOWN },
    ]);
    job
}

/// Answers every request with this job. Returns the URL.
async fn serve_job(job: Value) -> String {
    let events = format!("event: finished\ndata: {job}\n\n");
    let state = json!({ "state": "finished", "job": job }).to_string();
    let frame = Message::binary([&[STATE], state.as_bytes()].concat());
    let attach = move |upgrade: WebSocketUpgrade| async move {
        upgrade
            .protocols([PROTOCOL])
            .on_upgrade(|mut socket: WebSocket| async move {
                socket.send(frame).await.expect("send the state");
                while let Some(Ok(_)) = socket.recv().await {}
            })
    };
    let router = Router::new()
        .route(
            "/v1/jobs/{id}/events",
            get(([("content-type", "text/event-stream")], events)),
        )
        .route("/v1/jobs/{id}/attach", get(attach))
        .route("/v1/languages", get(Json(json!({ "languages": [] }))))
        .fallback(Json(job));

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

#[test]
async fn run_prints_every_notice_once() {
    let home = tempfile::tempdir().expect("a directory");
    let program = write(&home.path().join("main.py"), "pass");
    for (tests_total, option) in [(None, None), (None, Some("-i")), (Some(1), None)] {
        let url = serve_job(finished_job(tests_total)).await;
        let mut args = vec!["run", "--url", &url, "--lang", "python", &program];
        args.extend(option);

        let output = quorun(home.path(), &args).await;
        assert!(output.status.success(), "{args:?}: {output:?}");
        let printed = out(&output) + &err(&output);
        for text in [OUTDATED, UNKNOWN] {
            assert_eq!(printed.matches(text).count(), 1, "{args:?}: {printed}");
        }
    }
}
