//! Connections of browsers, and their end with their token.

use futures::{SinkExt as _, StreamExt as _};
use quorun_tests::events::Events;
use quorun_tests::{Client, LONG, Tokens};
use reqwest::Method;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::{bash, create, mint, secret, start, text, with};
use crate::sandbox::sessions::ports::{open, serve};

type Socket = WebSocketStream<TcpStream>;

/// Starts a job that waits for input. Returns its id, and a socket through which it has answered.
pub async fn attach(client: &Client) -> (String, Socket) {
    let job = client
        .submit(&with(bash("cat"), &json!({ "interactive": true })))
        .await;
    let path = format!("/v1/jobs/{job}/attach");
    let (mut socket, _) = open(client, &path, "quorun.attach.v1").await.unwrap();
    socket
        .send(Message::binary(&b"\0hello\n"[..]))
        .await
        .unwrap();
    while !socket
        .next()
        .await
        .unwrap()
        .unwrap()
        .into_data()
        .starts_with(b"\x01hello")
    {}
    (job, socket)
}

/// Waits for the end of a socket.
pub async fn close_code(socket: &mut Socket) -> Option<u16> {
    let closed = async {
        loop {
            if let Message::Close(frame) = socket.next().await?.ok()? {
                return Some(frame?.code.into());
            }
        }
    };
    timeout(LONG, closed).await.expect("the socket is closed")
}

#[test]
async fn revocation_and_expiry_end_connections() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let admin = cluster.any();

    for expires in [false, true] {
        let (site, path) = create(admin, json!({})).await;
        let ada = mint(&site, json!({ "scopes": ["jobs", "sessions"] })).await;
        let session = ada.post("/v1/sessions", "").await.expect(201);
        let session = format!("/v1/sessions/{}", text(&session["id"]));
        let [port, _] = serve(&ada, &session).await;
        let (mut tunnel, _) = open(
            &ada,
            &format!("{session}/tunnel/{port}"),
            "quorun.tunnel.v1",
        )
        .await
        .unwrap();
        let (_, mut unrelated) = attach(admin).await;
        let (job, mut socket) = attach(&ada).await;
        let mut events = Events::open(&site, &job, None).await;

        let ends = async {
            let answer = if expires {
                admin
                    .post_json(&format!("{path}/rotate"), &json!({ "grace_s": 1 }))
                    .await
            } else {
                admin.delete(&path).await
            };
            assert!(answer.status.is_success(), "{}", answer.text());
        };
        let wait = format!("/v1/jobs/{job}?wait=300");
        let (waited, ()) = tokio::join!(ada.get(&wait), ends);
        waited.problem(401, "unknown-token");
        assert_eq!(close_code(&mut socket).await, Some(1008));
        assert_eq!(close_code(&mut tunnel).await, Some(1001));
        let rest = timeout(LONG, events.rest()).await.unwrap();
        assert!(rest.iter().all(|event| event.name != "finished"));

        unrelated.send(Message::binary(vec![255, 0])).await.unwrap();
        assert_eq!(close_code(&mut unrelated).await, Some(1000));

        assert_eq!(admin.job(&job).await["state"], "running");
        admin.delete(&format!("/v1/jobs/{job}")).await.expect(200);
        assert_eq!(admin.delete(&session).await.status, 204);
    }
}

/// Opens a shell in a new session. Returns the id of the session, and that of the shell's job.
async fn open_shell(client: &Client) -> (String, String) {
    let session = crate::sandbox::sessions::create(client, &json!({ "idle_s": 1 })).await;
    let size = json!({ "rows": 24, "columns": 80 });
    let shell = json!({ "command": "exec bash", "background": true, "terminal": size });
    let run = client.post_json(&format!("{session}/runs"), &shell).await;
    let run = run.expect(202);
    (
        text(&run["session"]).to_owned(),
        text(&run["id"]).to_owned(),
    )
}

#[test]
async fn terminals_end_with_their_tokens() {
    let file = Tokens::new();
    let cluster = start(&file, 3, &[]).await;
    let admin = cluster.client(1);
    let (_, unrelated) = open_shell(admin).await;

    let (site, path) = create(admin, json!({})).await;
    let ada = mint(&site, json!({ "scopes": ["sessions"] })).await;
    let before = std::fs::read(file.file()).unwrap();
    let of_file = admin.bearing(&file.draw("guest", "submit", &[]));
    super::becomes(&of_file, 200).await;
    let mut shells = Vec::new();
    for client in [&site, &ada, &of_file] {
        shells.push(open_shell(client).await);
    }

    // This node has not seen the token open the terminal.
    let (other, _) = create(admin, json!({})).await;
    shells.push(open_shell(&other).await);
    let attach = format!("/v1/jobs/{}/attach", shells[3].1);
    let elsewhere = super::at(cluster.client(2), &site);
    let (mut socket, _) = open(&elsewhere, &attach, "quorun.attach.v1").await.unwrap();

    let (watcher, its_path) = create(admin, json!({ "name": "staff", "role": "admin" })).await;
    let attach = format!("/v1/jobs/{unrelated}/attach");
    let (mut watching, _) = open(&watcher, &attach, "quorun.attach.v1").await.unwrap();
    assert_eq!(admin.delete(&its_path).await.status, 204);
    assert_eq!(close_code(&mut watching).await, Some(1008));

    assert_eq!(cluster.client(3).delete(&path).await.status, 204);
    std::fs::write(file.file(), before).unwrap();
    assert_eq!(close_code(&mut socket).await, Some(1008));
    for (session, job) in shells {
        assert_eq!(admin.finished(&job).await["verdict"], "cancelled");
        let path = format!("/v1/sessions/{session}?wake=false");
        quorun_tests::eventually("the session is parked", async || {
            let shown = admin.get(&path).await.expect(200);
            (shown["state"] == "parked").then_some(()).ok_or(shown)
        })
        .await;
    }
    assert_eq!(admin.job(&unrelated).await["state"], "running");
}

#[test]
async fn event_source_sends_only_temporary_tokens() {
    const ORIGIN: &str = "https://site.example";
    let file = Tokens::new();
    let cluster = start(&file, 1, &[&format!("--cors-origin={ORIGIN}")]).await;
    let ada = mint(cluster.any(), json!({})).await;
    let bob = mint(cluster.any(), json!({ "end_user": "bob" })).await;
    let job = ada.submit(&bash("echo hello")).await;

    let page = Client::new(ada.url());
    for (path, bearer, status) in [
        ("/events", &ada, 200),
        ("/events", &bob, 404),
        ("/events", cluster.any(), 401),
        ("", &ada, 401),
    ] {
        let path = format!("/v1/jobs/{job}{path}?access_token={}", secret(bearer));
        let answer = page
            .send(page.request(Method::GET, &path).header("origin", ORIGIN))
            .await;
        assert_eq!(answer.status, status, "{}", answer.text());
        assert_eq!(answer.header("access-control-allow-origin"), ORIGIN);
    }
}
