//! Interactive sessions with a running program.

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use quorun_tests::raw::Exchange;
use quorun_tests::{Client, Cluster, Executor, LONG, Plan, SharedCluster, eventually};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, Message};

const PROTOCOL: &str = "quorun.attach.v1";

/// A connection to a program.
struct Attached {
    socket: WebSocketStream<TcpStream>,
    stdout: String,
    stderr: String,
    states: Vec<Value>,
    close: Option<(u16, String)>,
}

impl Attached {
    async fn try_open(client: &Client, id: &str) -> Result<Self, tungstenite::Error> {
        let url = format!("ws://{}/v1/jobs/{id}/attach", client.address());
        let mut request = url.into_client_request().expect("a request");
        let protocol = PROTOCOL.parse().expect("a header");
        request
            .headers_mut()
            .insert("Sec-WebSocket-Protocol", protocol);
        if let Some(token) = client.authorization() {
            let token = token.parse().expect("a header");
            request.headers_mut().insert("Authorization", token);
        }
        let stream = TcpStream::connect(client.address()).await?;
        let (socket, answer) = tokio_tungstenite::client_async(request, stream).await?;
        assert_eq!(answer.headers()["sec-websocket-protocol"], PROTOCOL);
        Ok(Self {
            socket,
            stdout: String::new(),
            stderr: String::new(),
            states: Vec::new(),
            close: None,
        })
    }

    async fn open(client: &Client, id: &str) -> Self {
        Self::try_open(client, id).await.expect("attached")
    }

    async fn send(&mut self, channel: u8, data: &[u8]) {
        let message = [&[channel], data].concat();
        self.socket
            .send(Message::Binary(message.into()))
            .await
            .expect("send");
    }

    async fn signal(&mut self, name: &str) {
        self.send(5, json!({ "signal": name }).to_string().as_bytes())
            .await;
    }

    async fn eof(&mut self) {
        self.send(255, &[0]).await;
    }

    /// Reads one message. Returns `false` at the end of the stream.
    async fn take(&mut self) -> bool {
        match self.socket.next().await {
            Some(Ok(Message::Binary(data))) => {
                let text = String::from_utf8_lossy(&data[1..]).into_owned();
                match data[0] {
                    1 => self.stdout.push_str(&text),
                    2 => self.stderr.push_str(&text),
                    3 => self
                        .states
                        .push(serde_json::from_str(&text).expect("a state")),
                    other => panic!("channel {other}"),
                }
                true
            }
            Some(Ok(Message::Close(close))) => {
                self.close = close.map(|close| (close.code.into(), close.reason.to_string()));
                true
            }
            Some(Ok(_)) => true,
            Some(Err(_)) | None => false,
        }
    }

    async fn until(&mut self, text: &str) {
        soon(&format!("the program prints {text:?}"), async {
            while !self.stdout.contains(text) {
                assert!(
                    self.take().await,
                    "it ends: {:?} {:?}",
                    self.stdout,
                    self.close
                );
            }
        })
        .await;
    }

    /// Reads until the stream ends. Returns the last state and the close code.
    async fn end(&mut self) -> (Value, u16) {
        soon("the program ends", async { while self.take().await {} }).await;
        let last = self.states.last().cloned().unwrap_or_default();
        let (code, _) = self.close.clone().unwrap_or_default();
        (last, code)
    }
}

/// Waits for something that must happen before the deadline.
async fn soon<T>(what: &str, happens: impl Future<Output = T>) -> T {
    match tokio::time::timeout(LONG, happens).await {
        Ok(value) => value,
        Err(_) => panic!("{what}: not within {LONG:?}"),
    }
}

/// Returns an interactive job.
fn interactive(language: &str, source: &str) -> Value {
    json!({
        "language": language,
        "source": source,
        "interactive": true,
        "limits": { "cpu_ms": 20_000, "wall_ms": 60_000 },
    })
}

const ECHO: &str = "
import sys
print('ready', flush=True)
for line in sys.stdin:
    print('got', line.strip(), flush=True)
print('over', file=sys.stderr)
sys.exit(7)
";

#[test]
async fn programs_at_a_prompt_hold_no_slot() {
    // More than the pool has sandboxes for one slot.
    const PROMPTS: usize = 8;
    let plan = Plan::new(Executor::Process)
        .nodes(1)
        .slots(1)
        .arg(format!("--max-prompts={PROMPTS}"));
    let cluster = Cluster::start(plan).await;
    let (client, mut waiting) = (cluster.any(), Vec::new());
    for n in 0..=PROMPTS {
        if n == PROMPTS {
            assert_eq!(client.lang("bash", "echo 1").await.text(), "1\n");
        }
        let mut attached =
            Attached::open(client, &client.submit(&interactive("python", ECHO)).await).await;
        attached.until("ready").await;
        waiting.push(attached);
    }
    let behind = client
        .post_json(
            "/v1/jobs?wait=1",
            &json!({ "language": "bash", "source": ":" }),
        )
        .await
        .expect(202);
    assert_eq!(behind["state"], "queued");
    for mut attached in waiting {
        attached.eof().await;
        assert_eq!(attached.end().await.0["exit_code"], 7);
        client.finished(behind["id"].as_str().expect("an id")).await;
    }
}

#[test]
async fn input_just_before_a_close_arrives() {
    let cluster = SharedCluster::join().await;
    let id = cluster.any().submit(&interactive("python", ECHO)).await;
    let mut watcher = Attached::open(cluster.any(), &id).await;
    watcher.until("ready").await;
    let mut expected = "ready\n".to_owned();
    for (n, client) in cluster.clients().into_iter().enumerate() {
        let mut socket = Attached::open(client, &id).await.socket;
        let line = Message::Binary(format!("\0{n}\n").into());
        // Both frames leave together.
        socket.feed(line).await.expect("send");
        socket.close(None).await.expect("close");
        expected += &format!("got {n}\n");
        watcher.until(&expected).await;
    }
    watcher.eof().await;
    assert_eq!(watcher.end().await.0["exit_code"], 7);
}

#[test]
async fn interactive_job_works_through_every_node() {
    let cluster = SharedCluster::join().await;
    let submitter = cluster.client(1);
    for client in cluster.clients() {
        eventually("a job runs on another node than the client's", async || {
            let elsewhere = talk_through(client, submitter).await;
            elsewhere.then_some(()).ok_or("it ran on the same node")
        })
        .await;
    }
}

/// Runs a session. Returns whether the program ran on another node than the client's.
async fn talk_through(client: &Client, submitter: &Client) -> bool {
    let id = submitter.submit(&interactive("python", ECHO)).await;
    let mut attached = Attached::open(client, &id).await;
    attached.until("ready\n").await;
    for word in ["one", "two", "three"] {
        // Each line is sent only after the answer to the previous one.
        attached.send(0, format!("{word}\n").as_bytes()).await;
        attached.until(&format!("got {word}\n")).await;
    }
    attached.eof().await;
    let (last, code) = attached.end().await;
    assert_eq!(code, 1000, "{:?}", attached.close);
    assert_eq!(last["state"], "finished", "{last}");
    assert_eq!(last["verdict"], "runtime_error", "{last}");
    assert_eq!(last["exit_code"], 7, "{last}");
    assert_eq!(attached.stderr, "over\n");
    let job = submitter.job(&id).await;
    assert_eq!(job["stdout"], attached.stdout.as_str());
    assert_eq!(last["job"]["id"], id.as_str());
    let running = attached
        .states
        .iter()
        .find(|state| state["state"] == "running");
    let running = running.unwrap_or_else(|| panic!("{:?}", attached.states));
    let elsewhere = client.cluster().await["node"] != running["node"];
    // A late client gets the complete output and the final state.
    let mut late = Attached::open(client, &id).await;
    let (last, code) = late.end().await;
    assert_eq!((last["exit_code"].as_i64(), code), (Some(7), 1000));
    assert_eq!(late.stdout, attached.stdout);
    elsewhere
}

#[test]
async fn two_clients_share_interactive_job() {
    let cluster = SharedCluster::join().await;
    let source = "
import sys
print('ready', flush=True)
while True:
    try:
        line = sys.stdin.readline()
        if not line:
            sys.exit(3)
        print('got', line.strip(), flush=True)
    except KeyboardInterrupt:
        print('interrupted', flush=True)
";
    let id = cluster
        .client(1)
        .submit(&interactive("python", source))
        .await;
    let mut one = Attached::open(cluster.client(1), &id).await;
    let mut two = Attached::open(cluster.client(2), &id).await;
    one.until("ready\n").await;
    two.until("ready\n").await;
    one.send(0, b"from one\n").await;
    two.until("got from one\n").await;
    two.send(0, b"from two\n").await;
    one.until("got from two\n").await;
    two.signal("INT").await;
    one.until("interrupted\n").await;
    drop(two);
    // One client is still attached, so the program's stdin stays open.
    one.send(0, b"still here\n").await;
    one.until("got still here\n").await;
    one.signal("KILL").await;
    let (last, code) = one.end().await;
    assert_eq!((last["signal"].as_i64(), code), (Some(9), 1000), "{last}");
}

#[test]
async fn terminal_has_size_and_interrupt() {
    let cluster = SharedCluster::join().await;
    let source = r#"
import os, signal, sys
def size(number=None, frame=None):
    size = os.get_terminal_size()
    os.write(1, b'%dx%d\n' % (size.lines, size.columns))
signal.signal(signal.SIGWINCH, size)
assert os.isatty(0) and os.isatty(1) and os.isatty(2)
open('/dev/tty').close()
size()
try:
    while True:
        line = sys.stdin.readline()
        if not line:
            print('end of input', flush=True)
except KeyboardInterrupt:
    print('interrupted', flush=True)
    sys.exit(5)
"#;
    let mut job = interactive("python", source);
    job["terminal"] = json!({ "rows": 33, "columns": 99 });
    for client in cluster.clients() {
        let id = client.submit(&job).await;
        let mut attached = Attached::open(client, &id).await;
        attached.until("33x99\r\n").await;
        let size = json!({ "rows": 50, "columns": 120 });
        attached.send(4, size.to_string().as_bytes()).await;
        attached.until("50x120\r\n").await;
        attached.send(0, b"typed\n").await;
        // A terminal echoes its input.
        attached.until("typed\r\n").await;
        attached.eof().await;
        attached.until("end of input\r\n").await;
        // On a terminal the end of input is a control-D: the program reads it once and can
        // continue.
        attached.signal("INT").await;
        attached.until("interrupted\r\n").await;
        let (last, code) = attached.end().await;
        assert_eq!(
            (last["exit_code"].as_i64(), code),
            (Some(5), 1000),
            "{last}"
        );
        assert_eq!(attached.stderr, "");
    }
    let mut job = interactive(
        "bash",
        "trap 'echo caught; exit 9' INT; echo ready; while :; do sleep 0.1; done",
    );
    job["terminal"] = json!({ "rows": 1, "columns": 1000 });
    let client = cluster.any();
    let id = client.submit(&job).await;
    let mut attached = Attached::open(client, &id).await;
    attached.until("ready\r\n").await;
    attached.send(0, &[3]).await;
    attached.until("caught\r\n").await;
    assert_eq!(attached.end().await.0["exit_code"], 9);
}

#[test]
async fn stdin_closes_without_clients_after_submitted_input() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut job = interactive("bash", "cat; echo end");
    job["stdin"] = "given\n".into();
    let id = client.submit(&job).await;
    let mut attached = Attached::open(client, &id).await;
    attached.until("given\n").await;
    attached.send(0, b"said\n").await;
    attached.until("said\n").await;
    // The client disconnects and does not return in time, so stdin ends.
    drop(attached);
    let done = client.finished(&id).await;
    assert_eq!(done["stdout"], "given\nsaid\nend\n", "{done}");
    assert_eq!(done["verdict"], "accepted");
}

#[test]
async fn terminal_says_why_its_program_has_ended() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut job = interactive("python", "input('name? ')");
    job["terminal"] = json!({ "rows": 24, "columns": 80 });
    let id = client.submit(&job).await;
    Attached::open(client, &id).await.until("name? ").await;
    let left = client.finished(&id).await;
    assert_eq!(left["notices"][0]["kind"], "client_left", "{left}");

    job["limits"]["wall_ms"] = 500.into();
    let id = client.submit(&job).await;
    let (last, _) = Attached::open(client, &id).await.end().await;
    assert_eq!(last["verdict"], "time_limit", "{last}");
    assert_eq!(last["message"], "more than 500 ms of wall-clock time");
    assert_eq!(last["job"].get("notices"), None, "{last}");
}

#[test]
async fn interactive_job_ends_with_its_node() {
    let mut cluster = Cluster::of_processes().await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader).clone();
    let (mut attached, node) = eventually("a job runs on a follower", async || {
        let id = client.submit(&interactive("python", ECHO)).await;
        let mut attached = Attached::open(&client, &id).await;
        attached.until("ready\n").await;
        let node = client.job(&id).await["node"].as_u64().expect("a node");
        if node != leader {
            return Ok((attached, node));
        }
        attached.eof().await;
        attached.end().await;
        Err("it ran on the leader")
    })
    .await;
    cluster.node(node).kill();
    let (last, code) = attached.end().await;
    assert_eq!(code, 1011, "{:?}", attached.close);
    assert_eq!(last["verdict"], "internal_error", "{last}");
    assert_eq!(last["job"]["attempts"], 1, "{last}");
    let message = last["message"].as_str().unwrap_or_default();
    assert!(message.contains("1 of 1 attempts"), "{message}");
}

#[test]
async fn unread_input_blocks_only_its_writer() {
    let cluster = SharedCluster::join().await;
    let source = "
import signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(4))
print('ready', flush=True)
time.sleep(600)
";
    for client in cluster.clients() {
        let id = cluster
            .client(1)
            .submit(&interactive("python", source))
            .await;
        let mut attached = Attached::open(client, &id).await;
        attached.until("ready\n").await;
        let mut other = Attached::open(cluster.client(1), &id).await;
        other.until("ready\n").await;
        let piece = Bytes::from([&[0], &[b'x'; 60_000][..]].concat());
        let mut sent = 0;
        // At some point the client's operating system buffers no more data.
        while let Ok(result) = tokio::time::timeout(
            std::time::Duration::from_secs(1),
            attached.socket.send(Message::Binary(piece.clone())),
        )
        .await
        {
            result.expect("send");
            sent += piece.len();
            assert!(sent < 64 << 20, "nobody waits");
        }
        // The other client can still control the program.
        other.signal("TERM").await;
        let (last, _) = other.end().await;
        assert_eq!(last["exit_code"], 4, "{last}");
        let (last, code) = attached.end().await;
        assert_eq!(
            (last["exit_code"].as_i64(), code),
            (Some(4), 1000),
            "{last}"
        );
    }
}

#[test]
async fn what_is_no_conversation_is_refused() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let id = client.submit(&interactive("python", ECHO)).await;
    let path = format!("/v1/jobs/{id}/attach");

    // Without a WebSocket upgrade.
    client.get(&path).await.problem(400, "not-a-websocket");
    let plain = client
        .run(&json!({ "language": "bash", "source": "true" }))
        .await;
    let plain = plain["id"].as_str().expect("an id");
    let refused = |id: &str| {
        let id = id.to_owned();
        async move {
            match Attached::try_open(client, &id).await {
                Err(tungstenite::Error::Http(answer)) => {
                    let body = answer.body().clone().unwrap_or_default();
                    let body: Value = serde_json::from_slice(&body).expect("JSON");
                    (
                        answer.status().as_u16(),
                        body["type"].as_str().unwrap_or_default().to_owned(),
                    )
                }
                other => panic!("{:?}", other.map(|_| ())),
            }
        }
    };
    let kind = |kind: &str| format!("urn:quorun:error:{kind}");
    assert_eq!(refused(plain).await, (409, kind("not-interactive")));
    let unknown = "01900000-0000-7000-8000-000000000000";
    assert_eq!(refused(unknown).await, (404, kind("unknown-job")));
    assert_eq!(refused("what").await, (404, kind("unknown-job")));
    let upgrade = |more: &str| {
        format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{more}\r\n"
        )
    };
    for (more, status) in [
        ("Sec-WebSocket-Protocol: other.v1, another\r\n", 400),
        ("Sec-WebSocket-Protocol: other, quorun.attach.v1\r\n", 101),
        ("", 101),
    ] {
        let mut exchange = Exchange::send(client.address(), upgrade(more).as_bytes()).await;
        assert_eq!(exchange.head().await.0, status, "{more}");
    }
    let old = upgrade("").replace("Version: 13", "Version: 8");
    let mut exchange = Exchange::send(client.address(), old.as_bytes()).await;
    let (status, head) = exchange.head().await;
    assert_eq!((status, &head["sec-websocket-version"][..]), (426, "13"));
    let kind = "websocket-version";
    assert_eq!(head["link"], format!("</errors/{kind}>; rel=\"help\""));

    // After the upgrade. One client stays, so that the program keeps its stdin.
    let _staying = Attached::open(client, &id).await;
    let long = [&[0][..], &[b'x'; 65_537]].concat();
    for (message, code) in [
        (Message::Text("ls".into()), 1003),
        (Message::Binary(Bytes::new()), 1008),
        (Message::Binary(vec![9].into()), 1008),
        (Message::Binary(vec![255, 1].into()), 1008),
        (
            Message::Binary(b"\x05{\"signal\":\"HUP\"}".to_vec().into()),
            1008,
        ),
        (
            Message::Binary(b"\x04{\"rows\":0,\"columns\":80}".to_vec().into()),
            1008,
        ),
        (Message::Binary(long.into()), 1009),
    ] {
        let shown = format!("{:.40}", format!("{message:?}"));
        let mut attached = Attached::open(client, &id).await;
        attached.socket.send(message).await.expect("send");
        let (_, closed) = attached.end().await;
        assert_eq!(closed, code, "{shown}: {:?}", attached.close);
    }
    // Invalid frames: unmasked, with reserved bits, and with a huge length.
    for bytes in [
        &b"\x82\x01\x00"[..],
        b"\xf2\x81\0\0\0\0\0",
        b"\x82\xff\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0",
    ] {
        let request = [upgrade("").as_bytes(), bytes].concat();
        let mut exchange = Exchange::send(client.address(), &request).await;
        assert_eq!(exchange.head().await.0, 101);
        exchange.ends().await;
    }
    // The program is unaffected.
    let mut attached = Attached::open(client, &id).await;
    attached.until("ready\n").await;
    attached.send(0, b"still\n").await;
    attached.until("got still\n").await;
    attached.eof().await;
    assert_eq!(attached.end().await.0["exit_code"], 7);
}
