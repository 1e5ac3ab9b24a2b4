//! What an author of problems meets: edits, warnings, and the commands.

mod checks;
mod commands;
mod concurrent;
mod edits;

use quorun_tests::{Answer, Client, Cluster, Executor, Plan};
use reqwest::{Method, RequestBuilder};
use serde_json::Value;

const PATH: &str = "/v1/problems/sum";

async fn one_node() -> Cluster {
    Cluster::start(Plan::new(Executor::Process).nodes(1)).await
}

async fn put(client: &Client, problem: &Value) -> Answer {
    let request = client.request(Method::PUT, PATH);
    client.send(request.json(problem)).await
}

fn patch_request(client: &Client, patch: &Value) -> RequestBuilder {
    client.request(Method::PATCH, PATH).json(patch)
}

async fn patch(client: &Client, patch: &Value) -> Answer {
    client.send(patch_request(client, patch)).await
}

/// Returns the content of the problem, without the limits that it does not set.
async fn content(client: &Client) -> Value {
    let problem = client.get(&format!("{PATH}?include=content")).await;
    let mut content = problem.expect(200)["content"].take();
    if let Some(Value::Object(limits)) = content.get_mut("limits") {
        limits.retain(|_, limit| !limit.is_null());
    }
    content
}
