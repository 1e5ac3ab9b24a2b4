//! Each capability on each kind of node: it works where the back end declares it, and nowhere else.

use std::path::Path;

use quorun_harness::{landlock, namespaces};
use quorun_model::Capability;
use quorun_sandbox::{settings_with, variants};
use quorun_tests::engine::standard_image;
use quorun_tests::{Answer, Client, Cluster, Executor, Plan};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::native::plan_with;

const DOCKER: &str = "--executor docker";
const NAMESPACES: &str = "--native-isolation namespaces";
const LANDLOCK: &str = "--native-isolation landlock";

const TALK_TO_ITSELF: &str = "import socket
def talk():
    server = socket.create_server(('127.0.0.1', 0))
    socket.create_connection(server.getsockname()).send(b'works')
    return server.accept()[0].recv(5).decode()
";

/// Result of the use of a capability.
#[derive(Debug)]
enum Use {
    Works,
    /// The request was refused with this error.
    Refused(String),
    /// The program has run, and failed with this result.
    Fails(Value),
}

impl Use {
    fn of(result: Value) -> Self {
        if result["stdout"] == "works\n" {
            Self::Works
        } else {
            Self::Fails(result)
        }
    }

    fn refused(answer: &Answer) -> Self {
        let error = answer.problem(422, "invalid-request");
        Self::Refused(error["detail"].as_str().unwrap().to_owned())
    }
}

async fn in_job(client: &Client, job: Value) -> Use {
    let answer = client.post_json("/v1/jobs", &job).await;
    if answer.status == 422 {
        return Use::refused(&answer);
    }
    let id = answer.json()["id"].as_str().unwrap().to_owned();
    Use::of(client.finished(&id).await)
}

async fn in_session(client: &Client, settings: Value, command: &str) -> Use {
    let answer = client.post_json("/v1/sessions", &settings).await;
    if answer.status == 422 {
        return Use::refused(&answer);
    }
    let runs = format!(
        "/v1/sessions/{}/runs",
        answer.json()["id"].as_str().unwrap()
    );
    Use::of(
        client
            .post_json(&runs, &json!({ "command": command }))
            .await
            .json(),
    )
}

/// Uses a capability as a client would. `host` is allowed, and answers every request with "works".
async fn use_capability(client: &Client, capability: Capability, host: &str) -> Use {
    match capability {
        Capability::Network => {
            let source = format!(
                "from urllib.request import urlopen\nprint(urlopen('http://{host}').read().decode())"
            );
            in_job(
                client,
                json!({ "language": "python", "source": source, "network": [host] }),
            )
            .await
        }
        Capability::Images => {
            let command = "test -d /usr/local/lib/quorun && echo works";
            in_session(client, json!({ "image": standard_image() }), command).await
        }
        Capability::Root => {
            let command = "test $(sudo id -u) = 0 && echo works";
            in_session(client, json!({ "sudo": true }), command).await
        }
        Capability::Loopback => {
            let source = format!("{TALK_TO_ITSELF}print(talk())");
            in_job(client, json!({ "language": "python", "source": source })).await
        }
        Capability::Terminals => {
            let command =
                "python3 -c 'import os; assert os.isatty(os.openpty()[1]); print(\"works\")'";
            in_session(client, json!({}), command).await
        }
        Capability::Links => {
            let server = json!({
                "start": ["echo works > index.html; python3 -m http.server 8000"],
                "ready": "test -e index.html",
            });
            let server = client.post_json("/v1/sessions", &server).await.expect(201);
            let links = json!({ "links": { "web": server["id"] } });
            in_session(
                client,
                links,
                "curl -s --retry 9 --retry-connrefused web:8000",
            )
            .await
        }
    }
}

/// Uses every capability on a node with this setting, and compares the results with its declaration.
async fn check_declaration(setting: &str, plan: Plan) {
    let variant = variants().find(|variant| variant.setting == setting);
    let declared = variant.expect("a variant").capabilities;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = format!("localhost:{}", listener.local_addr().unwrap().port());
    let server = axum::Router::new().fallback(async || "works");
    tokio::spawn(axum::serve(listener, server).into_future());
    let plan = plan
        .nodes(1)
        .slots(1)
        .arg(format!("--network-allow={host}"))
        .arg("--network-allow-private=127.0.0.0/8,::1")
        .arg("--session-root=all")
        .arg(format!("--session-images={}", standard_image()));
    let cluster = Cluster::start(plan).await;

    for capability in Capability::ALL {
        match (
            declared.has(capability),
            use_capability(cluster.any(), capability, &host).await,
        ) {
            (true, Use::Works) => {}
            (false, Use::Refused(error)) => {
                assert!(error.contains(&settings_with(capability)), "{error}");
            }
            (false, Use::Fails(result)) => {
                let stderr = result["stderr"].as_str().unwrap_or_default();
                let expected = match capability {
                    Capability::Loopback => "PermissionError",
                    Capability::Terminals => "FileNotFoundError",
                    _ => panic!("a request for {capability:?} was not refused: {result}"),
                };
                assert!(stderr.contains(expected), "{result}");
            }
            (is_declared, used) => {
                panic!("{capability:?}: declared is {is_declared}, but it {used:?}")
            }
        }
    }
}

fn native(isolation: &str, directory: &Path) -> Plan {
    plan_with(&["python"], &[], directory).env("QUORUN_NATIVE_ISOLATION", isolation)
}

#[test]
fn every_variant_is_tested() {
    let settings = Vec::from_iter(variants().map(|variant| variant.setting));
    assert_eq!(settings, [DOCKER, NAMESPACES, LANDLOCK]);
}

#[test]
async fn containers_are_as_declared() {
    check_declaration(DOCKER, Plan::new(Executor::Docker)).await;
}

#[test(needs = namespaces())]
async fn namespaces_are_as_declared() {
    let directory = tempfile::tempdir().unwrap();
    check_declaration(NAMESPACES, native("namespaces", directory.path())).await;
}

#[test(needs = landlock())]
async fn landlock_is_as_declared() {
    let directory = tempfile::tempdir().unwrap();
    check_declaration(LANDLOCK, native("landlock", directory.path())).await;
}

#[test(needs = namespaces())]
async fn work_that_needs_a_loopback_reaches_the_node_that_has_one() {
    let directory = tempfile::tempdir().unwrap();
    let plan = native("landlock", directory.path()).nodes(2).slots(1);
    let mut cluster = Cluster::start(plan).await;
    let mut settings = cluster.joining();
    settings
        .args
        .push("--native-isolation=namespaces".to_owned());
    settings.args.push("--label=whole".to_owned());
    let whole = cluster.start_joining(settings).await;
    let client = cluster.client(1);
    client
        .run(&json!({ "language": "python", "source": "pass", "requires": ["whole"] }))
        .await;

    // Nodes take turns, so most of these begin on a node without a loopback.
    let plain = json!({ "language": "python", "source": format!("{TALK_TO_ITSELF}print(talk())") });
    let tested = json!({
        "language": "python",
        "source": TALK_TO_ITSELF,
        "tests": [{ "assertion": "assert talk() == 'works'" }],
    });
    for job in [plain, tested] {
        let mut repeated = 0;
        for _ in 0..3 {
            let done = client.run(&job).await;
            assert_eq!(
                (&done["verdict"], &done["node"]),
                (&json!("accepted"), &json!(whole)),
                "{done}"
            );
            repeated += u32::from(done["attempts"] == 2);
        }
        assert!(repeated > 0, "{job}");
    }

    for _ in 0..3 {
        let command = format!("python3 - << 'END'\n{TALK_TO_ITSELF}print(talk())\nEND");
        let used = in_session(client, json!({}), &command).await;
        assert!(matches!(used, Use::Works), "{used:?}");
    }

    // A failure with another cause is final on any node.
    for _ in 0..3 {
        let done = client
            .run(&json!({ "language": "python", "source": "1 / 0" }))
            .await;
        assert_eq!(done["attempts"], 1, "{done}");
    }
}
