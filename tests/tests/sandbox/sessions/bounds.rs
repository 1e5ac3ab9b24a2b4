//! Bounds on the number of sessions and on their images.

use quorun_tests::{Cluster, Executor, Plan};
use reqwest::Method;
use serde_json::json;

use super::{create, run};

#[test]
async fn owner_has_bounded_number_of_sessions() {
    let cluster = Cluster::start(
        Plan::new(Executor::Process)
            .nodes(1)
            .arg("--sessions-per-owner=2"),
    )
    .await;
    let client = cluster.any();
    let first = create(client, &json!({ "ttl_s": 600 })).await;
    let last = run(client, &first, "1").await;
    let second = create(client, &json!({})).await;
    for path in ["/v1/sessions", &format!("{first}/fork")] {
        client
            .post(path, "")
            .await
            .problem(409, "too-many-sessions");
    }
    let behind = client
        .get(&second.replace("sessions/", "sessions?cursor="))
        .await
        .expect(200);
    assert_eq!(behind["sessions"][0]["id"], last["session"]);
    assert_eq!(client.delete(&first).await.status, 204);
    create(client, &json!({})).await;
}

#[test]
async fn concurrent_requests_stay_within_the_number_of_sessions() {
    let cluster = Cluster::start(Plan::new(Executor::Process).arg("--sessions-per-owner=2")).await;
    let sent = (0..9).map(|n| cluster.client(n % 3 + 1).post("/v1/sessions", ""));
    let answers = futures::future::join_all(sent).await;
    let mut statuses = Vec::from_iter(answers.iter().map(|answer| answer.status.as_u16()));
    statuses.sort_unstable();
    assert_eq!(statuses, [201, 201, 409, 409, 409, 409, 409, 409, 409]);
}

#[test]
async fn image_is_that_of_a_language() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let session = json!({ "image": "tools:1" });
    let unknown = client.post_json("/v1/sessions", &session).await;
    assert_eq!(unknown.problem(422, "invalid-request")["field"], "image");
    let language = json!({ "image": "tools:1", "source": "a", "run": ["bash", "{source}"], "env": { "OF": "tools" } });
    let request = client.request(Method::PUT, "/v1/languages/tools?wait=60");
    client.send(request.json(&language)).await.expect(201);
    let session = create(client, &session).await;
    run(client, &session, "import os").await;
    assert_eq!(
        run(client, &session, "print(os.environ['OF'])").await["stdout"],
        "tools\n"
    );
}
