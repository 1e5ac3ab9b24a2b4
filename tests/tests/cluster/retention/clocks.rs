//! Jumps of all clocks.

use std::time::SystemTime;

use quorun_tests::{Client, Cluster, Shim, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{path, single};
use crate::cluster::files::put;

const DAY_MS: i64 = 86_400_000;

/// Returns by how many days a date is ahead of the real one.
fn days_ahead(date: &Value) -> i64 {
    let date = humantime::parse_rfc3339(date.as_str().expect("a date")).expect("a date");
    let [date_ms, now_ms] = [date, SystemTime::now()].map(|time| {
        let time = time
            .duration_since(SystemTime::UNIX_EPOCH)
            .expect("after 1970");
        i64::try_from(time.as_millis()).expect("a near date")
    });
    (date_ms - now_ms + DAY_MS / 2).div_euclid(DAY_MS)
}

async fn job(client: &Client) -> Value {
    client
        .run(&json!({ "language": "bash", "source": ":" }))
        .await
}

/// Builds an environment, and checks that the new build gets its tag.
async fn build(client: &Client) {
    let request = client.request(Method::PUT, "/v1/environments/app");
    let steps = json!({ "steps": [{ "env": { "A": "a" } }] });
    let build = client.send(request.json(&steps)).await.expect(200);
    let environment = client.get("/v1/environments/app").await.expect(200);
    assert_eq!(environment["tags"]["default"], build["id"]);
}

#[test]
async fn jumps_change_dates_and_remove_nothing() {
    let mut cluster = Cluster::start(single()).await;
    let client = cluster.any().clone();
    let session = client.post("/v1/sessions", "").await.expect(201);
    let kept = [
        path("sessions", &session["id"]),
        path("jobs", &job(&client).await["id"]),
        path("files", &put(&client, b"kept").await.expect(201)["sha256"]),
    ];

    // The cluster starts again at a date beyond every retention.
    let data = cluster.node(1).data().to_owned();
    let shim = Shim::new(&data.with_extension("shim"), &data);
    shim.clock_offset_ms(40 * DAY_MS);
    cluster.node(1).settings().env.extend(shim.env());
    cluster.node(1).restart().await;
    assert_eq!(days_ahead(&job(&client).await["submitted_at"]), 40);
    assert_eq!(
        days_ahead(&client.get(&kept[0]).await.expect(200)["expires_at"]),
        41
    );
    build(&client).await;

    // The date follows only after two searches for expired records.
    shim.clock_offset_ms(0);
    assert_eq!(days_ahead(&job(&client).await["submitted_at"]), 40);
    eventually("the date is right", async || {
        let session = client.get(&kept[0]).await.expect(200);
        (days_ahead(&session["expires_at"]) == 1)
            .then_some(())
            .ok_or(session)
    })
    .await;

    for path in &kept {
        assert_eq!(client.get(path).await.status, 200, "{path}");
    }
    assert_eq!(days_ahead(&job(&client).await["submitted_at"]), 0);
    let session = client.post("/v1/sessions", "").await.expect(201);
    assert_eq!(days_ahead(&session["created_at"]), 0);
    build(&client).await;
}
