//! Servers in sessions.

use futures::{SinkExt as _, StreamExt as _};
use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, Tokens, eventually};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::handshake::client::Response;
use tokio_tungstenite::tungstenite::{self, Message};

use super::create;
use super::processes::{first_line, start};

/// Starts the server. Returns its port, and one that is closed.
pub async fn serve(client: &Client, session: &str) -> [u16; 2] {
    let command = format!("python3 - <<'END'\n{}END", include_str!("server.py"));
    let run = start(client, session, &command).await;
    serde_json::from_str(&first_line(client, session, &run).await).unwrap()
}

/// Creates a sandbox of E2B with the server. Returns its ID and the ports.
async fn sandbox(client: &Client, network: Value) -> (String, [u16; 2]) {
    let request = json!({ "templateID": "base", "timeout": 600, "network": network });
    let created = client
        .post_json("/e2b/sandboxes", &request)
        .await
        .expect(201);
    let id = created["sandboxID"].as_str().unwrap();
    (
        id.to_owned(),
        serve(client, &format!("/v1/sessions/{id}")).await,
    )
}

fn token(client: &Client) -> String {
    client.authorization().unwrap().replace("Bearer ", "")
}

/// Opens a WebSocket as a browser does, with the token as a subprotocol.
pub async fn open(
    client: &Client,
    path: &str,
    protocol: &str,
) -> tungstenite::Result<(WebSocketStream<TcpStream>, Response)> {
    let mut request = format!("ws://{}{path}", client.address()).into_client_request()?;
    let protocols = format!("{protocol}, quorun.bearer.{}", token(client));
    request
        .headers_mut()
        .insert("sec-websocket-protocol", protocols.parse().unwrap());
    tokio_tungstenite::client_async(request, TcpStream::connect(client.address()).await?).await
}

#[test]
async fn requests_pass_through_any_node_without_credentials() {
    let cluster = SharedCluster::join().await;
    let session = create(cluster.any(), &json!({})).await;
    let [port, closed] = serve(cluster.any(), &session).await;
    let base = format!("{session}/ports/{port}");
    for (node, method, path, received) in [
        (1, "GET", "", "/"),
        (2, "GET", "/?x=1", "/?x=1"),
        (
            3,
            "PROPFIND",
            "/files/a%2Fb/%FF//?wait=x",
            "/files/a%2Fb/%FF//?wait=x",
        ),
    ] {
        let client = cluster.client(node);
        let request = client.request(method.parse().unwrap(), &format!("{base}{path}"));
        let answer = client
            .send(
                request
                    .header("cookie", "a=b")
                    .header("upgrade", "h2c")
                    .header("own", "kept"),
            )
            .await;
        let seen = json!({
            "method": method, "path": received, "own": "kept", "accept": "*/*", "connection": "close",
            "host": format!("localhost:{port}"), "x-forwarded-host": client.address(), "x-forwarded-prefix": base,
        });
        assert_eq!(answer.expect(200), seen);
        assert!(!answer.headers.contains_key("set-cookie"));
        assert_eq!(answer.header("cache-control"), "private, no-store");
        let policies = Vec::from_iter(answer.headers.get_all("content-security-policy"));
        assert_eq!(policies[0], "img-src *");
        let own = policies[1].to_str().unwrap();
        assert!(
            own.starts_with("sandbox ") && !own.contains("same-origin"),
            "{own}"
        );
    }
    let client = cluster.any();
    assert_eq!(
        client.get(&format!("{base}/moved")).await.expect(200)["path"],
        "/new/"
    );
    for (path, status, kind) in [
        (format!("ports/{port}/nothing"), 502, "port-failed"),
        (format!("ports/{closed}/"), 502, "port-closed"),
        ("ports/0/".to_owned(), 422, "invalid-request"),
        ("tunnel/65536".to_owned(), 422, "invalid-request"),
        (format!("tunnel/{port}"), 400, "not-a-websocket"),
    ] {
        client
            .get(&format!("{session}/{path}"))
            .await
            .problem(status, kind);
    }
}

#[test]
async fn bodies_websockets_and_tunnels_stream_both_ways() {
    let cluster = SharedCluster::join().await;
    let session = create(cluster.any(), &json!({})).await;
    let [port, _] = serve(cluster.any(), &session).await;
    let (base, tunnel) = (
        format!("{session}/ports/{port}/"),
        format!("{session}/tunnel/{port}"),
    );
    for client in [1, 2, 3].map(|node| cluster.client(node)) {
        // The echo arrives although neither body is complete.
        let mut stream = TcpStream::connect(client.address()).await.unwrap();
        let request = format!(
            "PUT {base} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\nContent-Length: 1048576\r\n\r\nfirst",
            token(client)
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut received = Vec::new();
        while !received.ends_with(b"\r\n\r\nfirst") {
            assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0);
        }

        let (mut socket, answer) = open(client, &base, "chat").await.unwrap();
        let seen = answer.headers()["seen"].to_str().unwrap();
        assert!(
            seen.contains("\"chat\"") && !seen.contains(&token(client)),
            "{seen}"
        );
        socket.send(Message::text("hello")).await.unwrap();
        assert_eq!(
            socket.next().await.unwrap().unwrap(),
            Message::text("HELLO")
        );

        // The server answers only after the end of its input.
        let (mut socket, _) = open(client, &tunnel, "quorun.tunnel.v1").await.unwrap();
        socket
            .send(Message::binary("GET /count HTTP/1.0\r\n\r\n"))
            .await
            .unwrap();
        for size in [200_000; 10].into_iter().chain([0]) {
            socket.send(Message::binary(vec![0; size])).await.unwrap();
        }
        let (mut pieces, mut code) = (Vec::new(), 0);
        while let Some(Ok(message)) = socket.next().await {
            match message {
                Message::Binary(piece) => pieces.push(piece),
                Message::Close(frame) => code = u16::from(frame.unwrap().code),
                _ => {}
            }
        }
        assert!(pieces.pop().unwrap().is_empty());
        assert_eq!((&pieces.concat()[..], code), (&b"2000000"[..], 1000));
    }
    let (mut socket, _) = open(cluster.any(), &base, "chat").await.unwrap();
    assert_eq!(cluster.any().delete(&session).await.status, 204);
    assert!(!matches!(socket.next().await, Some(Ok(_))));
}

#[test]
async fn aborts_pass_through_any_node() {
    let cluster = SharedCluster::join().await;
    let session = create(cluster.any(), &json!({})).await;
    let command = format!("python3 - <<'END'\n{}END", include_str!("programs/host.py"));
    let run = start(cluster.any(), &session, &command).await;
    let port = first_line(cluster.any(), &session, &run).await;
    let [base, tunnel] = ["ports", "tunnel"].map(|way| format!("{session}/{way}/{}", port.trim()));
    let get = async |client: &Client, path: &str| {
        let (mut socket, _) = open(client, &tunnel, "quorun.tunnel.v1").await.unwrap();
        socket
            .send(Message::binary(format!("GET {path} HTTP/1.0\r\n\r\n")))
            .await
            .unwrap();
        while !socket.next().await.unwrap().unwrap().is_binary() {}
        socket
    };
    let close_code = async |mut socket: WebSocketStream<TcpStream>| loop {
        match socket.next().await.unwrap().unwrap() {
            Message::Binary(piece) => assert!(!piece.is_empty(), "the server has not finished"),
            Message::Close(frame) => return u16::from(frame.unwrap().code),
            _ => {}
        }
    };

    for client in [1, 2, 3].map(|node| cluster.client(node)) {
        let request = client.request(Method::GET, &format!("{base}/cut"));
        async { request.send().await?.text().await }
            .await
            .unwrap_err();
        assert_eq!(close_code(get(client, "/cut").await).await, 1011);

        let last_end = format!("{base}/last-end");
        drop(get(client, "/watch").await);
        assert_eq!(client.get(&last_end).await.text(), "aborted");
        let mut socket = get(client, "/watch").await;
        socket.close(None).await.unwrap();
        assert_eq!(client.get(&last_end).await.text(), "finished");
    }
}

#[test]
async fn ports_need_their_owner_and_admission() {
    let tokens = Tokens::new();
    let drawn = [("a", "submit"), ("a", "read"), ("b", "submit")]
        .map(|(name, role)| tokens.draw(name, role, &[]));
    let plan = tokens
        .plan()
        .nodes(1)
        .bearing(&tokens.draw("root", "admin", &[]));
    let cluster = Cluster::start(plan.arg("--max-client-waiting=1")).await;
    let [owner, reader, other] = drawn.map(|token| cluster.any().bearing(&token));
    let nobody = Client::new(owner.url());
    let (id, [port, _]) = sandbox(&owner, Value::Null).await;
    let [page, tunnel] = ["ports", "tunnel"].map(|way| format!("/v1/sessions/{id}/{way}/{port}"));
    let by_name = |client: &Client| {
        client
            .request(Method::GET, "/healthz")
            .header("host", format!("{port}-{id}.example.test"))
    };
    for (client, status, of_e2b) in [(&nobody, 401, 401), (&reader, 403, 403), (&other, 404, 502)] {
        client.get(&page).await.expect(status);
        client.get(&tunnel).await.expect(status);
        client.send(by_name(client)).await.expect(of_e2b);
    }
    let socket = open(&owner, &tunnel, "quorun.tunnel.v1").await.unwrap();
    owner.get(&page).await.problem(429, "client-busy");
    drop(socket);
    for (header, passed) in [
        ("e2b-traffic-access-token", json!("Basic YTpi")),
        ("x-access-token", Value::Null),
    ] {
        let answer = eventually(
            "the connection before has given back its slot",
            async || {
                let request = by_name(&nobody)
                    .header(header, token(&owner))
                    .header("x-api-key", token(&owner));
                let answer = nobody
                    .send(request.header("authorization", "Basic YTpi"))
                    .await;
                if answer.status == 429 {
                    Err(answer.text())
                } else {
                    Ok(answer)
                }
            },
        )
        .await;
        assert_eq!(answer.expect(200)["authorization"], passed);
        assert!(!answer.text().contains(&token(&owner)));
    }
}

#[test]
async fn e2b_names_and_headers_reach_servers() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let (id, [port, closed]) = sandbox(client, Value::Null).await;
    let get = async |path: &str, headers: &[(&str, &str)]| {
        let request = client.request(Method::GET, path).header("cookie", "c=d");
        client
            .send(headers.iter().fold(request, |request, (name, value)| {
                request.header(*name, *value)
            }))
            .await
    };
    let [name, of_closed, of_service] =
        [port, closed, 49983].map(|port| format!("{port}-{id}.localhost"));
    let answer = get(
        "/v1/jobs/?a",
        &[("host", &name), ("e2b-sandbox-port", "49983")],
    )
    .await;
    let seen = answer.expect(200);
    assert_eq!(
        [&seen["path"], &seen["host"], &seen["cookie"]],
        ["/v1/jobs/?a", &name, "c=d"]
    );
    assert_eq!(answer.header("set-cookie"), "a=b");
    assert_eq!(
        get("/", &[("host", &of_closed)]).await.expect(502)["code"],
        502
    );
    assert_eq!(get("/health", &[("host", &of_service)]).await.status, 204);
    // Without tokens, the node refuses names that a stranger can register, and calls of the server's pages.
    get("/", &[("host", &format!("{port}-{id}.example.test"))])
        .await
        .expect(403);
    for origin in ["null", &client.url().replace("127.0.0.1", &name)] {
        get("/v1/jobs", &[("origin", origin)])
            .await
            .problem(403, "foreign-origin");
    }

    let port = port.to_string();
    let headers = [("e2b-sandbox-port", port.as_str()), ("e2b-sandbox-id", &id)];
    for path in ["/health/", "/e2b/health/"] {
        let seen = get(path, &headers).await.expect(200);
        assert_eq!(
            (&seen["path"], seen.get("cookie")),
            (&json!("/health/"), None)
        );
    }
    get("/", &headers[..1]).await.expect(400);

    let network = json!({ "allowPublicTraffic": false, "maskRequestHost": "app:${PORT}" });
    let (id, [port, _]) = sandbox(client, network).await;
    let name = format!("{port}-{id}.localhost");
    let headers = [("host", name.as_str()), ("e2b-traffic-access-token", &id)];
    get("/", &headers[..1]).await.expect(403);
    assert_eq!(
        get("/", &headers).await.expect(200)["host"],
        format!("app:{port}")
    );

    // An update closes a sandbox that was public.
    let (id, [port, _]) = sandbox(client, json!({})).await;
    let name = format!("{port}-{id}.localhost");
    let headers = [("host", name.as_str())];
    get("/", &headers).await.expect(200);
    let update = client.request(Method::PUT, &format!("/e2b/sandboxes/{id}/network"));
    let update = update.json(&json!({ "allowPublicTraffic": false }));
    assert_eq!(client.send(update).await.status, 204);
    get("/", &headers).await.expect(403);
}
