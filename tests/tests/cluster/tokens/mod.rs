//! Tokens of the cluster, scopes, and temporary tokens.

mod catalogue;
mod connections;
mod lifecycle;
mod routes;
mod shares;
mod temporary;

use quorun_tests::{Client, Cluster, Tokens, eventually};
use serde_json::{Value, json};

/// Starts a cluster whose clients are admins.
async fn start(file: &Tokens, nodes: u16, args: &[&str]) -> Cluster {
    let admin = file.draw("root", "admin", &[]);
    let mut plan = file.plan().nodes(nodes).slots(4).bearing(&admin);
    for arg in args {
        plan = plan.arg(*arg);
    }
    Cluster::start(plan).await
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("no text: {value}"))
}

/// Adds fields to an object.
fn with(mut object: Value, fields: &Value) -> Value {
    for (name, value) in fields.as_object().unwrap() {
        object[name] = value.clone();
    }
    object
}

fn secret(client: &Client) -> String {
    client.authorization().unwrap().replace("Bearer ", "")
}

fn bash(source: &str) -> Value {
    json!({ "language": "bash", "source": source })
}

/// Creates a token of the owner `site`. Returns a client with it, and its path.
pub async fn create(admin: &Client, fields: Value) -> (Client, String) {
    let request = with(json!({ "name": "site", "role": "submit" }), &fields);
    let created = admin.post_json("/v1/tokens", &request).await.expect(201);
    (
        admin.bearing(text(&created["token"])),
        format!("/v1/tokens/{}", text(&created["id"])),
    )
}

/// Returns a client with a temporary token, by default of the end user `ada`.
pub async fn mint(parent: &Client, fields: Value) -> Client {
    let request = with(json!({ "end_user": "ada" }), &fields);
    let answer = parent.post_json("/v1/tokens/temporary", &request).await;
    parent.bearing(text(&answer.expect(201)["token"]))
}

/// Returns a client of a node with the token of another client.
pub fn at(node: &Client, bearer: &Client) -> Client {
    node.bearing(&secret(bearer))
}

async fn becomes(client: &Client, status: u16) {
    eventually(&format!("the token gets {status}"), async || {
        let answer = client.get("/v1/token").await;
        if answer.status == status {
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;
}
