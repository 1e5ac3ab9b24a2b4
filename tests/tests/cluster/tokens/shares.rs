//! A greedy end user beside a modest one. The ledger's own tests have the rules.

use quorun_tests::events::Events;
use quorun_tests::{Client, Tokens, eventually};
use reqwest::Method;
use serde_json::json;

use super::{bash, create, mint, start, text, with};

async fn greedy_and_modest(site: &Client) -> [Client; 2] {
    let user = |name| {
        mint(
            site,
            json!({ "end_user": name, "scopes": ["jobs", "sessions"] }),
        )
    };
    [user("greedy").await, user("modest").await]
}

#[test]
async fn greedy_end_user_leaves_slots_and_streams() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &["--max-client-waiting", "5"]).await;
    let [greedy, modest] = greedy_and_modest(cluster.any()).await;

    let endless = with(bash("sleep 99"), &json!({ "tests": vec![json!({}); 100] }));
    let mut streams = Vec::new();
    let mut last = String::new();
    for _ in 0..4 {
        last = greedy.submit(&endless).await;
        let is_running = async || match greedy.job(&last).await {
            job if job["state"] == "running" => Ok(()),
            job => Err(job.to_string()),
        };
        eventually("the job holds a slot", is_running).await;
        streams.push(Events::open(&greedy, &last, None).await);
    }
    greedy
        .get(&format!("/v1/jobs/{last}?wait=1"))
        .await
        .problem(429, "client-busy");

    assert_eq!(modest.run(&bash("echo 1")).await["stdout"], "1\n");
    let preempted = greedy.job(&last).await;
    assert!(
        preempted["state"] == "queued" || preempted["attempts"] == 2,
        "{preempted}"
    );
    greedy.delete("/v1/jobs?end_user=greedy").await.expect(200);
}

#[test]
async fn greedy_end_user_leaves_files_and_requests() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &["--files-per-owner-mb", "4"]).await;
    let [greedy, modest] = greedy_and_modest(cluster.any()).await;
    let upload = async |user: &Client, size: usize| {
        let session = user.post_json("/v1/sessions", &json!({})).await.expect(201);
        let path = format!("/v1/sessions/{}/files/a", text(&session["id"]));
        user.send(user.request(Method::PUT, &path).body(vec![1; size]))
            .await
    };
    let refusal = upload(&greedy, 3 << 20).await.problem(409, "file-quota");
    assert!(text(&refusal["detail"]).contains("end user"), "{refusal}");
    let stored = upload(&modest, 100_000).await;
    assert!(stored.status.is_success(), "{}", stored.text());

    let (site, _) = create(cluster.any(), json!({ "requests_per_s": 1, "burst": 10 })).await;
    let [greedy, modest] = greedy_and_modest(&site).await;
    super::temporary::exhaust(async || greedy.get("/v1/token").await).await;
    modest.get("/v1/token").await.expect(200);
}
