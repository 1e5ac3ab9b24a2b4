//! Sessions that are in use during an upgrade.

use quorun_tests::{Client, Cluster, Executor, Plan, eventually, program};
use reqwest::Method;
use serde_json::json;

use crate::sandbox::sessions::create;
use crate::sandbox::sessions::disk::command;
use crate::sandbox::sessions::feature_versions::InUse;

/// Moves money between accounts until it is ended. The sum stays 0.
const BANK: &str = "
import sqlite3, time
db = sqlite3.connect('bank.db', isolation_level=None)
db.execute('create table if not exists accounts (id integer primary key, money)')
db.executemany('insert or ignore into accounts values (?, 0)', [(0,), (1,)])
while True:
    db.executescript('begin; update accounts set money = money + 1 where id = 0; update accounts set money = money - 1 where id = 1; commit')
    time.sleep(0.01)
";

/// Returns the number of transfers in a session with [`BANK`], after checking the database.
async fn transfers(client: &Client, session: &str) -> u64 {
    let code = "import sqlite3; db = sqlite3.connect('bank.db', timeout=60); print(*db.execute('pragma integrity_check').fetchone(), *db.execute('select sum(money), max(money) from accounts').fetchone())";
    eventually("the bank has accounts", async || {
        let run = command(client, session, &format!("python3 -c \"{code}\"")).await;
        let found = run["stdout"]
            .as_str()
            .and_then(|text| text.strip_prefix("ok 0 "));
        found
            .and_then(|count| count.trim().parse().ok())
            .ok_or(run.to_string())
    })
    .await
}

#[test(needs = program::last_release())]
async fn sessions_are_used_throughout_a_rolling_upgrade() {
    let old = program::last_release().expect("the last release");
    let mut cluster = Cluster::start(Plan::new(Executor::Process).program(old)).await;
    let mut sessions = InUse::create(cluster.any()).await;
    for id in cluster.ids() {
        for client in cluster.clients() {
            sessions.go_on(client).await;
        }
        cluster.settle().await;
        cluster.node(id).settings().program = None;
        cluster.node(id).stop().await;
        cluster.node(id).restart().await;
    }
    sessions.check_records(&cluster).await;
}

/// Checks that environments with `ready` and MCP work beside members of the last release.
async fn check_beside_old_nodes(client: &Client) {
    let build = client.request(Method::PUT, "/v1/environments/server");
    let build = build.json(&json!({ "ready": "echo up > state" }));
    client.send(build).await.expect(200);
    let session = create(client, &json!({ "environment": "server" })).await;

    let id = session.rsplit('/').next();
    let arguments = json!({ "session_id": id, "command": "cat state", "timeout_ms": 60_000 });
    let params = json!({ "name": "run_command", "arguments": arguments });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    let response = client.post_json("/mcp", &call).await.expect(200);
    assert_eq!(
        response["result"]["structuredContent"]["stdout"], "up\n",
        "{response}"
    );
}

#[test(needs = program::last_release())]
async fn database_runs_throughout_a_rolling_upgrade() {
    let old = program::last_release().expect("the last release");
    let mut cluster = Cluster::start(Plan::new(Executor::Process).program(old)).await;
    let files = [json!({ "name": "bank.py", "content": BANK })];
    let request = json!({ "files": files, "start": ["exec python3 bank.py"] });
    let session = create(cluster.any(), &request).await;
    for id in cluster.ids() {
        let before = transfers(cluster.any(), &session).await;
        cluster.node(id).settings().program = None;
        cluster.node(id).stop().await;
        cluster.node(id).restart().await;
        for client in cluster.clients() {
            assert!(transfers(client, &session).await >= before);
            let file = client.get(&format!("{session}/files/bank.py")).await;
            assert_eq!(file.text(), BANK);
        }
        if id == 1 {
            check_beside_old_nodes(cluster.client(1)).await;
        }
    }
    cluster.settle().await;
    transfers(cluster.any(), &session).await;
    cluster.settle().await;
}
