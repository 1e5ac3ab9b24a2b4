//! Connections to a host of the test, and the ways in which they end.

use std::process::Stdio;

use quorun_harness::is_gvisor;
use quorun_tests::{Client, Cluster, Engine, Executor, Plan};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::{create, in_docker_with, run};

const HOST: &str = include_str!("../programs/host.py");
const PROBES: &str = include_str!("../programs/connections.py");

/// The host, which runs until it is dropped.
struct Host {
    _child: Child,
    port: String,
}

impl Host {
    async fn start() -> Self {
        let mut python = Command::new("python3");
        python.args(["-c", HOST]).stdout(Stdio::piped());
        let mut child = python.kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let port = lines.next_line().await.unwrap().unwrap();
        Self {
            _child: child,
            port,
        }
    }

    /// Starts a node that allows the host's port.
    async fn node(&self, max_mb: u32) -> Cluster {
        let plan = Plan::new(Executor::Docker)
            .nodes(1)
            .slots(3)
            .arg("--max-wall-ms=200000")
            .arg(format!("--max-network-mb={max_mb}"))
            .arg(format!("--network-allow=*:{}", self.port))
            .arg("--network-allow-private=127.0.0.1");
        Cluster::start(plan).await
    }

    fn network(&self) -> Value {
        json!([format!("localhost:{}", self.port)])
    }

    /// Returns a run of some probes.
    fn probe(&self, names: &str) -> Value {
        let command = format!("python3 - {} {names}", self.port);
        json!({ "command": command, "stdin": PROBES, "limits": { "wall_ms": 200_000 } })
    }

    /// Waits for the end of a connection that the host watches.
    async fn last_end(&self) -> String {
        let client = Client::new(&format!("http://127.0.0.1:{}", self.port));
        client.get("/last-end").await.text()
    }
}

#[test]
async fn connections_behave_as_in_docker() {
    let _engine = Engine::find().await;
    let host = Host::start().await;
    let cluster = host.node(1024).await;
    let client = cluster.any();

    // There, the host is in the same container, so that this works with every engine.
    let in_docker = async |names: &str| {
        let script = format!(
            "read -r port < <(python3 - <<'END'\n{HOST}END\n)\npython3 - $port {names} <<'END'\n{PROBES}END"
        );
        in_docker_with("bridge", "root", &script).await
    };
    let in_session = async |env: Value, names: &str| {
        let session = create(client, &json!({ "network": host.network(), "env": env })).await;
        run(client, &session, host.probe(names)).await
    };
    let in_job = async |name: &str| {
        let limits = json!({ "cpu_ms": 20_000, "wall_ms": 200_000 });
        let job = json!({ "language": "python", "source": PROBES, "args": [host.port, name], "network": host.network(), "limits": limits });
        let done = client.run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        done["stdout"].as_str().unwrap().to_owned()
    };
    // A session of 0.3.0 can have saved this variable, even without `no_proxy`.
    let saved = json!({ "http_proxy": "http://127.0.0.1:49980" });

    let ends = in_docker("ends").await;
    assert!(ends.contains("/cut half(reset) 56"), "{ends}");
    assert_eq!(in_session(json!({}), "ends").await, ends);
    assert_eq!(in_session(saved.clone(), "ends").await, ends);
    assert_eq!(in_job("ends").await, ends);

    let names = "places own_servers";
    let (expected, direct, proxied, of_job) = tokio::join!(
        in_docker(names),
        in_session(json!({}), names),
        in_session(saved, names),
        in_job("places")
    );
    assert_eq!([&direct, &proxied], [&expected; 2]);
    assert_eq!(of_job.lines().next(), expected.lines().next());

    // There, a container has no gateway.
    if !is_gvisor() {
        let names = "own_servers surroundings";
        assert_eq!(in_session(json!({}), names).await, in_docker(names).await);
    }
}

#[test]
async fn whatever_cuts_a_connection_aborts_it() {
    let _engine = Engine::find().await;
    let host = Host::start().await;
    let mut cluster = host.node(1).await;
    let client = cluster.any().clone();
    let new = json!({ "network": host.network() });

    let session = create(&client, &new).await;
    assert_eq!(
        run(&client, &session, host.probe("download")).await,
        "(reset)\n"
    );
    assert_eq!(
        run(&client, &session, host.probe("upload")).await,
        "a write fails\n"
    );
    assert_eq!(host.last_end().await, "aborted");

    let open = format!(
        "import sys; sys.argv = ['', {}]\n{PROBES}\nheld = get('/watch')",
        host.port
    );
    let open = json!({ "code": open });
    run(&client, &session, open.clone()).await;
    let close = client.request(Method::PATCH, &session);
    client
        .send(close.json(&json!({ "network": [] })))
        .await
        .expect(200);
    assert_eq!(host.last_end().await, "aborted");
    assert_eq!(
        run(&client, &session, json!({ "code": "print(rest(held))" })).await,
        "(reset)\n"
    );

    run(&client, &create(&client, &new).await, open).await;
    cluster.kill_all();
    assert_eq!(host.last_end().await, "aborted");
}

#[test]
async fn wildcard_reaches_allowed_loopback_unless_session_listens() {
    let _engine = Engine::find().await;
    let host = Host::start().await;
    let cluster = host.node(1).await;
    let client = cluster.any();
    let port = &host.port;
    let session = create(client, &json!({ "network": [format!("*:{port}")] })).await;
    let fetch = format!("curl -s {{localhost,127.0.0.1}}:{port}/whole");
    assert_eq!(
        run(client, &session, json!({ "command": fetch })).await,
        "wholewhole"
    );

    let own = format!(
        "import socket, subprocess; server = socket.create_server(('127.0.0.1', {port})); server.settimeout(30)
socket.create_connection(server.getsockname()).send(b'x'); print(server.accept()[0].recv(1))
subprocess.Popen('curl -so /dev/null localhost:{port}/whole', shell=True); print(server.accept()[0].recv(3))"
    );
    assert_eq!(
        run(client, &session, json!({ "code": own })).await,
        "b'x'\nb'GET'\n"
    );
}
