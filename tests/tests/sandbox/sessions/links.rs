//! Links between sessions.

use quorun_harness::is_gvisor;
use quorun_tests::{
    Answer, Client, Cluster, Executor, Plan, SharedCluster, Tokens, eventually, program,
};
use reqwest::Method;
use serde_json::{Value, json};

use super::disk::{command, printed};
use super::processes::{first_line, start};
use super::{create, from_list};

/// Defines `ask HOST PORT`, which prints the server's greeting or the error.
const ASK: &str = r#"ask() { python3 -c '
import socket, sys
try:
    print(socket.create_connection((sys.argv[1], sys.argv[2])).makefile().readline().strip())
except OSError as error:
    print(type(error).__name__)' "$@"; }"#;

/// Sends 8 MB through the link `db`, and checks that they come back with their end.
const TRANSFER: &str = r#"python3 - <<'END'
import os, socket, threading
link = socket.create_connection(("db", 8000))
reader = link.makefile("rb")
reader.readline()
data = os.urandom(8_000_000)
threading.Thread(target=lambda: (link.sendall(data), link.shutdown(socket.SHUT_WR))).start()
print(reader.read() == data)
END"#;

fn id(session: &str) -> &str {
    session.rsplit('/').next().expect("a path")
}

/// Creates a session whose server greets with this name.
async fn server(client: &Client, name: &str) -> String {
    let settings = json!({
        "files": [
            { "name": "linked.py", "content": include_str!("programs/linked.py") },
            { "name": "name", "content": name },
        ],
        "start": ["[ $(< name) = first ] || sleep 2; python3 linked.py"],
        "ready": ": < /dev/tcp/127.0.0.1/8000",
    });
    create(client, &settings).await
}

async fn ask(client: &Client, session: &str, questions: &str) -> String {
    printed(client, session, &format!("{ASK}\n{questions}")).await
}

async fn relink(client: &Client, session: &str, links: Value) -> Answer {
    let request = client.request(Method::PATCH, session);
    client.send(request.json(&json!({ "links": links }))).await
}

async fn node_of(client: &Client, session: &str) -> u64 {
    let shown = client.get(session).await.expect(200);
    shown["node"].as_u64().expect("a node")
}

pub(super) fn with_links() -> Result<(), String> {
    match is_gvisor() {
        true => Err("gVisor has no links".to_owned()),
        false => Ok(()),
    }
}

#[test(needs = with_links())]
async fn link_leads_one_way_to_the_own_address() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let db = server(client, "first").await;
    let app = create(client, &json!({ "links": { "DB": id(&db) } })).await;
    assert_eq!(
        client.get(&app).await.expect(200)["links"],
        json!({ "db": id(&db) })
    );

    // The warden's own port is closed like any other.
    let questions = "ask db 8000; ask db 8001; ask db 8002; ask db 49980; ask other 8000";
    let refused = "ConnectionRefusedError\n".repeat(3);
    let answers = format!("first 198.19.0.3\n{refused}gaierror\n");
    assert_eq!(ask(client, &app, questions).await, answers);
    assert_eq!(printed(client, &app, TRANSFER).await, "True\n");
    assert_eq!(ask(client, &db, "ask db 8000").await, "gaierror\n");

    relink(client, &db, json!({ "db": id(&db) }))
        .await
        .expect(200);
    assert_eq!(ask(client, &db, "ask db 8000").await, "first 198.19.0.1\n");

    client.delete(&db).await;
    let gone = ask(client, &app, "ask db 8000").await;
    assert_eq!(gone, "ConnectionRefusedError\n");
}

#[test(needs = with_links())]
async fn change_resets_only_the_connections_of_its_link() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let (first, second) = tokio::join!(server(client, "first"), server(client, "second"));
    let links = json!({ "kept": id(&first), "moved": id(&first) });
    let app = create(client, &json!({ "links": links })).await;
    let holder = r#"python3 -u - <<'END'
import socket
kept, moved = (socket.create_connection((name, 8000)).makefile("rwb", 0) for name in ("kept", "moved"))
kept.readline(), moved.readline()
print("connected")
try:
    moved.read(1)
except ConnectionResetError:
    kept.write(b"still there\n")
    print(kept.readline().decode(), end="")
END"#;
    let run = start(client, &app, holder).await;
    assert_eq!(first_line(client, &app, &run).await, "connected");

    let links = json!({ "kept": id(&first), "moved": id(&second) });
    relink(client, &app, links).await.expect(200);
    let ended = client.finished(run["id"].as_str().expect("an id")).await;
    assert_eq!(ended["stdout"], "connected\nstill there\n", "{ended}");
    assert_eq!(
        ask(client, &app, "ask moved 8000").await,
        "second 198.19.0.3\n"
    );

    // A fork would share the servers of its original.
    let fork = async |request: Value| {
        let copy = client.post_json(&format!("{app}/fork"), &request).await;
        let copy = format!("/v1/sessions/{}", copy.expect(201)["id"].as_str().unwrap());
        ask(client, &copy, "ask kept 8000").await
    };
    assert_eq!(fork(json!({})).await, "gaierror\n");
    let links = json!({ "links": { "kept": id(&second) } });
    assert_eq!(fork(links).await, "second 198.19.0.3\n");
}

#[test(needs = with_links())]
async fn crowd_is_reported_and_keeps_no_owner_out() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let listener = "python3 -c 'import socket, time; own = socket.create_server((\"\", 8000), backlog=999); open(\"/tmp/up\", \"w\"); time.sleep(999)'";
    let db = create(
        client,
        &json!({ "start": [listener], "ready": "test -e /tmp/up" }),
    )
    .await;
    let app = create(client, &json!({ "links": { "db": id(&db) } })).await;
    let holder = "for n in {1..256}; do exec {fd}<> /dev/tcp/db/8000; done; echo held; sleep 999";
    let run = start(client, &app, holder).await;
    assert_eq!(first_line(client, &app, &run).await, "held");

    assert_eq!(client.get(&format!("{db}/root/tmp/up")).await.status, 200);
    let limits = command(client, &app, ":").await["limits_reached"].to_string();
    assert!(limits.contains("256 connections"), "{limits}");
    client.delete(&app).await;
    client.delete(&db).await;
}

#[test(needs = with_links())]
async fn link_crosses_nodes_and_outlasts_either() {
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).slots(1)).await;
    let client = cluster.client(1).clone();
    let db = server(&client, "first").await;
    let app = create(&client, &json!({})).await;
    printed(&client, &app, ":").await;
    relink(&client, &app, json!({ "db": id(&db) }))
        .await
        .expect(200);
    let (of_app, of_db) = (node_of(&client, &app).await, node_of(&client, &db).await);
    assert_ne!(of_app, of_db);
    assert_eq!(printed(&client, &app, TRANSFER).await, "True\n");

    let near = create(&client, &json!({ "links": { "db": id(&db) } })).await;
    assert_eq!(command(&client, &near, ":").await["node"], of_db);
    printed(&client, &db, "echo second > name").await;

    cluster.node(of_db).kill();
    let client = cluster.client(of_app);
    // A pool's connections arrive before, during and after the restore.
    let pool =
        "for n in {1..30}; do ask db 8000 > answer$n & sleep 0.1; done; wait; sort -u answer*";
    assert_eq!(ask(client, &app, pool).await, "second 198.19.0.3\n");
    assert_eq!(
        ask(client, &near, "ask db 8000").await,
        "second 198.19.0.3\n"
    );
    // The connection has not taken the notice of the restore from the owner.
    let restored = &command(client, &db, ":").await["restored"];
    assert!(
        restored["processes"].to_string().contains("linked.py"),
        "{restored}"
    );
}

#[test(needs = with_links())]
async fn use_keeps_linked_sessions_and_a_cycle_keeps_none() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let last = create(client, &json!({ "ttl_s": 30 })).await;
    let middle = create(
        client,
        &json!({ "ttl_s": 30, "links": { "next": id(&last) } }),
    )
    .await;
    let first = create(
        client,
        &json!({ "ttl_s": 30, "links": { "next": id(&middle) } }),
    )
    .await;
    relink(client, &last, json!({ "next": id(&first) }))
        .await
        .expect(200);

    let expiry = async |session: &str| {
        let shown = from_list(client, session).await;
        humantime::parse_rfc3339(shown["expires_at"].as_str().expect("a time")).unwrap()
    };
    // Each request of the test so far is recorded within a tenth of `ttl_s`.
    let later = expiry(&last).await + std::time::Duration::from_secs(8);
    eventually("the last session is renewed", async || {
        client.get(&first).await.expect(200);
        (expiry(&last).await > later).then_some(()).ok_or("not yet")
    })
    .await;

    // This process wakes the next session again and again, whose link leads back.
    let start = json!({ "start": [":"], "idle_s": 0 });
    let request = client.request(Method::PATCH, &middle);
    client.send(request.json(&start)).await.expect(200);
    let knock = "while sleep 1; do : < /dev/tcp/next/1; done &> /dev/null &";
    printed(client, &first, knock).await;

    eventually("all have expired", async || {
        let listed = client.get("/v1/sessions").await.text();
        let is_left = [&first, &middle, &last]
            .iter()
            .any(|one| listed.contains(id(one)));
        (!is_left).then_some(()).ok_or("some are left")
    })
    .await;
}

#[test(needs = with_links())]
async fn links_reach_only_sessions_of_the_same_owner() {
    let tokens = Tokens::new();
    let admin = tokens.draw("admin", "admin", &[]);
    let [alice, bob] = ["alice", "bob"].map(|name| tokens.draw(name, "submit", &[]));
    let plan = tokens.plan().executor(Executor::Docker).nodes(1).slots(1);
    let cluster = Cluster::start(plan.bearing(&admin)).await;
    let admin = cluster.any();
    let [alice, bob] = [alice, bob].map(|token| admin.bearing(&token));
    let of_alice = create(&alice, &json!({})).await;
    let of_bob = create(&bob, &json!({})).await;
    let temporary = json!({ "end_user": "ann", "scopes": ["sessions"] });
    let temporary = alice.post_json("/v1/tokens/temporary", &temporary).await;
    let ann = admin.bearing(temporary.expect(201)["token"].as_str().unwrap());

    let links = json!({ "db": id(&of_alice) });
    let new = json!({ "links": links });
    for refused in [
        bob.post_json("/v1/sessions", &new).await,
        ann.post_json("/v1/sessions", &new).await,
        bob.post_json(&format!("{of_bob}/fork"), &new).await,
        relink(&bob, &of_bob, links.clone()).await,
        relink(admin, &of_bob, links.clone()).await,
        admin.post_json(&format!("{of_alice}/fork"), &new).await,
    ] {
        assert_eq!(refused.problem(422, "invalid-request")["field"], "links.db");
    }

    let quorun = async |arguments: &[&str]| {
        let mut command = program::command();
        command.env("QUORUN_URL", alice.url());
        command.env(
            "QUORUN_TOKEN",
            alice.authorization().unwrap().replace("Bearer ", ""),
        );
        let done = tokio::process::Command::from(command)
            .arg("session")
            .args(arguments)
            .output()
            .await
            .unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap().trim().to_owned()
    };
    let app = quorun(&["create", "--link", &format!("db={}", id(&of_alice))]).await;
    let path = format!("/v1/sessions/{app}");
    assert_eq!(alice.get(&path).await.expect(200)["links"], links);
    // A link that stays is not checked again.
    alice.delete(&of_alice).await;
    let both = json!({ "db": id(&of_alice), "app": app });
    assert_eq!(
        relink(&alice, &path, both.clone()).await.expect(200)["links"],
        both
    );
    quorun(&["update", &app, "--no-links"]).await;
    assert_eq!(alice.get(&path).await.expect(200)["links"], json!({}));
}
