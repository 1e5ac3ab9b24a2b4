//! A sandbox as a container: its processes, its users and its hosts.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use quorun_tests::{Answer, Client, Cluster, Engine, Executor, Plan, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{bash, create, messages, streamed, to};

const START: &str = "/process.Process/Start";

async fn call(client: &Client, id: &str, path: &str, request: &Value) -> Answer {
    client
        .send(to(client, id, Method::POST, path).json(request))
        .await
}

/// Returns what a command has printed to both streams, and its exit code.
async fn ended(response: reqwest::Response) -> (String, Value) {
    let (mut printed, mut code) = (Vec::new(), Value::Null);
    for (_, message) in messages(&response.bytes().await.unwrap()) {
        for (_, data) in message["event"]["data"].as_object().into_iter().flatten() {
            printed.extend(STANDARD.decode(data.as_str().unwrap()).unwrap());
        }
        code = message
            .pointer("/event/end/exitCode")
            .cloned()
            .unwrap_or(code);
    }
    (String::from_utf8(printed).unwrap(), code)
}

#[test]
async fn process_is_reached_by_its_tag_through_any_node() {
    let cluster = SharedCluster::join().await;
    let (client, other) = (cluster.client(1), cluster.client(2));
    let id = create(client, &json!({})).await;
    let mut request = bash("read line; echo $$ $line $(stty size)");
    (request["tag"], request["pty"]) = (json!("t"), json!({ "size": { "rows": 2, "cols": 80 } }));
    drop(streamed(client, &id, START, &request).send().await.unwrap());
    let listed = call(other, &id, "/process.Process/List", &json!({}))
        .await
        .expect(200);
    let pid = &listed["processes"][0]["pid"];
    let request = json!({ "process": { "tag": "t" }, "pty": { "size": { "rows": 30, "cols": 90 } }, "input": { "pty": STANDARD.encode("hi\n") } });
    for name in ["Update", "SendInput"] {
        call(other, &id, &format!("/process.Process/{name}"), &request)
            .await
            .expect(200);
    }
    // The second time, it has ended for certain.
    for _ in 0..2 {
        let again = streamed(
            other,
            &id,
            "/process.Process/Connect",
            &json!({ "process": { "pid": pid } }),
        );
        assert_eq!(
            ended(again.send().await.unwrap()).await,
            (format!("hi\r\n{pid} hi 30 90\r\n"), json!(0))
        );
    }
    call(other, &id, "/process.Process/SendInput", &request)
        .await
        .expect(404);

    let sleeper = json!({ "process": { "cmd": "sleep", "args": ["1000"] }, "tag": "t" });
    let sleeper = streamed(client, &id, START, &sleeper).send().await.unwrap();
    call(other, &id, "/process.Process/SendInput", &request)
        .await
        .expect(400);
    for (signal, status) in [("SIGNAL_OTHER", 400), ("SIGNAL_SIGTERM", 200)] {
        let request = json!({ "process": { "tag": "t" }, "signal": signal });
        call(other, &id, "/process.Process/SendSignal", &request)
            .await
            .expect(status);
    }
    assert_eq!(ended(sleeper).await.1, 143);
}

#[test]
async fn processes_end_with_the_lifetime_of_their_sandbox() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(
        client,
        &json!({ "autoPause": true, "autoResume": { "enabled": true } }),
    )
    .await;
    // Each command resumes the sandbox.
    for (method, path) in [
        (Method::POST, "/pause"),
        (Method::POST, "/timeout"),
        (Method::DELETE, ""),
    ] {
        let sleeper = streamed(client, &id, START, &bash("sleep 1000"))
            .send()
            .await
            .unwrap();
        let end = client.request(method, &format!("/e2b/sandboxes/{id}{path}"));
        assert_eq!(
            client.send(end.json(&json!({ "timeout": 0 }))).await.status,
            204
        );
        let (_, last) = messages(&sleeper.bytes().await.unwrap()).pop().unwrap();
        assert!(
            last["error"].to_string().contains("end of life"),
            "{path}: {last}"
        );
    }
}

#[test]
async fn hundred_copies_are_made_at_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    call(client, &id, "/files?path=/tmp/a", &json!(7))
        .await
        .expect(200);
    let copies = client
        .post_json(
            &format!("/e2b/sandboxes/{id}/fork"),
            &json!({ "count": 100 }),
        )
        .await
        .expect(201);
    let copies = copies.as_array().unwrap().iter();
    let copies = std::collections::BTreeSet::from_iter(copies.map(|copy| {
        copy["sandbox"]["sandboxID"]
            .as_str()
            .unwrap_or_else(|| panic!("{copy}"))
    }));
    assert_eq!(copies.len(), 100);
    assert_eq!(
        client
            .send(to(
                client,
                copies.last().unwrap(),
                Method::GET,
                "/files?path=/tmp/a"
            ))
            .await
            .text(),
        "7"
    );
}

#[test]
async fn container_has_users_hosts_and_signed_urls() {
    let _engine = Engine::find().await;
    let plan = Plan::new(Executor::Docker).nodes(1).slots(1);
    let cluster = Cluster::start(
        plan.arg("--network-allow=a.example,b.example")
            .arg("--session-network=a.example"),
    )
    .await;
    let client = cluster.any();
    let id = create(client, &json!({})).await;
    for (rules, status, hosts) in [
        (
            json!({ "denyOut": ["192.0.2.1"] }),
            400,
            json!(["a.example"]),
        ),
        (
            json!({ "allowOut": ["c.example"] }),
            400,
            json!(["a.example"]),
        ),
        (
            json!({ "allowOut": ["b.example"], "denyOut": ["0.0.0.0/0"] }),
            204,
            json!(["b.example"]),
        ),
        (json!({ "allow_internet_access": false }), 204, json!([])),
        (json!({}), 204, json!(["a.example"])),
    ] {
        let request = client.request(Method::PUT, &format!("/e2b/sandboxes/{id}/network"));
        assert_eq!(
            client.send(request.json(&rules)).await.status,
            status,
            "{rules}"
        );
        assert_eq!(
            client.get(&format!("/v1/sessions/{id}")).await.expect(200)["network"],
            hosts,
            "{rules}"
        );
    }

    let write = to(client, &id, Method::POST, "/files?path=/new/a").header("X-Metadata-By", "me");
    client.send(write.body("text")).await.expect(200);
    let stat = call(
        client,
        &id,
        "/filesystem.Filesystem/Stat",
        &json!({ "path": "/new/a" }),
    )
    .await
    .expect(200);
    assert_eq!(stat["entry"]["metadata"], json!({ "by": "me" }));
    let write = to(client, &id, Method::POST, "/files?path=own&username=root");
    client.send(write.body("own\n")).await.expect(200);
    for (user, command, printed, code) in [
        ("root", "cat own", "own\n", 0),
        ("user", "mkdir /code/a /usr/local/{bin,lib}/a", "", 0),
        ("user", "stat -c %U / /new /new/a", "root\nuser\nuser\n", 0),
        ("root", "id -u; chmod 0 /new", "0\n", 0),
        ("none", ":", "user: the session has no user \"none\"\n", 1),
    ] {
        let request = streamed(client, &id, START, &bash(command)).basic_auth(user, Some(""));
        assert_eq!(
            ended(request.send().await.unwrap()).await,
            (printed.to_owned(), json!(code))
        );
    }
    let shown = client
        .get(&format!("/e2b/sandboxes/{id}"))
        .await
        .expect(200);
    let key = shown["envdAccessToken"].as_str().unwrap();
    for (operation, end, status) in [
        ("read", u32::MAX, 200),
        ("read", 1, 401),
        ("write", u32::MAX, 401),
    ] {
        let digest = STANDARD_NO_PAD
            .encode(Sha256::digest(format!("/new/a:{operation}::{key}:{end}")))
            .replace('+', "%2B");
        let answer = client
            .get(&format!(
                "/files?path=/new/a&signature=v1_{digest}&signature_expiration={end}"
            ))
            .await;
        assert_eq!(
            (answer.status.as_u16(), answer.text() == "text"),
            (status, status == 200)
        );
    }
    for (code, words) in [
        (
            "import { sep } from 'path'; enum A { B = 6 }; const n: number = await 7; n",
            r#""text":"7""#,
        ),
        ("let wrong: = 1", "SyntaxError"),
        ("sep + A.B * n", r#""text":"/42""#),
    ] {
        let lines = call(
            client,
            &id,
            "/execute",
            &json!({ "code": code, "language": "ts" }),
        )
        .await
        .text();
        assert!(lines.contains(words), "{lines}");
    }
    let metrics = client
        .get(&format!("/e2b/sandboxes/{id}/metrics"))
        .await
        .expect(200);
    assert!(metrics[0]["memUsed"].as_u64() > Some(1 << 20), "{metrics}");
}
