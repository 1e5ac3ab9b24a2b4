//! Labels of problems: the filters of their list, and drafts.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64URL;
use quorun_tests::{Answer, Client, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

use super::temporary::rejects;
use super::{bash, create, mint, start, text, with};

async fn put(client: &Client, name: &str, fields: Value) -> Answer {
    let request = client.request(Method::PUT, &format!("/v1/problems/{name}"));
    client
        .send(request.json(&with(
            json!({ "tests": [{}], "accept_any_output": true }),
            &fields,
        )))
        .await
}

/// Returns the names in a list, which it reads in pages of one problem.
async fn names(client: &Client, query: &str) -> String {
    let first = format!("/v1/problems?limit=1&{query}");
    let mut page = client.get(&first).await.expect(200);
    let mut names = Vec::new();
    loop {
        let name = text(&page["problems"][0]["name"]);
        names.push(name.to_owned());
        let Some(cursor) = page["next_cursor"].as_str() else {
            return names.join(" ");
        };
        let position = BASE64URL.decode(cursor).expect("a cursor");
        assert!(
            position.ends_with(name.as_bytes()),
            "the cursor names another problem"
        );
        page = client
            .get(&format!("{first}&cursor={cursor}"))
            .await
            .expect(200);
    }
}

#[test]
async fn list_filters_by_labels_and_words() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let site = cluster.any();
    for (name, title, labels) in [
        ("p1", "Two Sum", json!(["easy", "arrays", "easy"])),
        ("p2", "Über trees", json!(["easy"])),
        ("p3", "Unlabelled", json!([])),
        ("p4", "Sum of two trees", json!(["arrays", "hard, really"])),
    ] {
        put(site, name, json!({ "title": title, "labels": labels }))
            .await
            .expect(201);
    }

    let page = site.get("/v1/problems").await.expect(200);
    assert_eq!(page["problems"][0]["labels"], json!(["arrays", "easy"]));
    for (query, expected) in [
        ("search=", "p1 p2 p3 p4"),
        ("label=arrays", "p1 p4"),
        ("label=arrays&label=easy", "p1"),
        ("label=hard,+really", "p4"),
        ("search=two+SUM", "p1 p4"),
        ("search=über", "p2"),
        ("search=P3", "p3"),
        ("search=tree&label=arrays", "p4"),
    ] {
        assert_eq!(names(site, query).await, expected, "{query}");
    }

    for query in [
        "label=".to_owned(),
        "label=a&".repeat(33),
        format!("search={}", "a".repeat(257)),
    ] {
        site.get(&format!("/v1/problems?{query}"))
            .await
            .problem(422, "invalid-request");
    }
    let refused = put(site, "p5", json!({ "labels": ["a", "\n"] })).await;
    assert_eq!(refused.expect(422)["field"], "labels[1]");
    for labels in [json!([]), json!([""])] {
        let request = json!({ "end_user": "ada", "problem_labels": labels });
        site.post_json("/v1/tokens/temporary", &request)
            .await
            .problem(422, "invalid-request");
    }
}

#[test]
async fn drafts_do_not_exist_for_end_users() {
    let file = Tokens::new();
    let cluster = start(&file, 1, &[]).await;
    let (site, _) = create(cluster.any(), json!({})).await;
    let published = json!({ "labels": ["published"], "shared_with": ["*"] });
    for (owner, name) in [(&site, "a"), (&site, "z"), (cluster.any(), "foreign")] {
        put(owner, name, published.clone()).await.expect(201);
    }
    for name in ["draft", "draft2", "zdraft"] {
        put(&site, name, json!({ "labels": ["easy"] }))
            .await
            .expect(201);
    }

    let selection = json!({ "problem_labels": ["published"], "scopes": ["jobs", "problems"] });
    let ada = mint(&site, selection.clone()).await;
    assert_eq!(names(&ada, "").await, "a z");
    for query in [
        "label=easy",
        "search=draft",
        "search=draft&consistency=stale",
    ] {
        let page = ada.get(&format!("/v1/problems?{query}")).await.expect(200);
        assert_eq!(page, json!({ "next_cursor": null, "problems": [] }));
    }
    for path in [
        "draft",
        "draft?owner=site&include=content",
        "draft?include=export",
        "foreign?owner=root",
    ] {
        ada.get(&format!("/v1/problems/{path}"))
            .await
            .problem(404, "unknown-problem");
    }
    ada.get("/v1/problems/a?include=export")
        .await
        .problem(403, "not-allowed");
    for fields in [
        json!({ "problem": "draft" }),
        json!({ "problem": "site/draft" }),
        json!({ "problem": "root/foreign" }),
        json!({ "problem": "draft", "samples_only": true }),
        json!({ "problem": "draft", "custom_tests": [{ "stdin": "" }] }),
    ] {
        rejects(&ada, fields, 404, "problem").await;
    }

    let named = with(
        selection,
        &json!({ "problems": ["a", "draft", "root/foreign"] }),
    );
    assert_eq!(names(&mint(&site, named).await, "").await, "foreign a");

    // Publishing and withdrawing apply to the tokens that exist.
    let submission = json!({ "problem": "draft" });
    put(&site, "draft", published).await.expect(200);
    assert_eq!(
        ada.run(&with(bash("true"), &submission)).await["verdict"],
        "accepted"
    );
    put(&site, "draft", json!({})).await.expect(200);
    rejects(&ada, submission, 404, "problem").await;
}
