//! `PATCH`, and the preconditions of changes.

use reqwest::Method;
use serde_json::{Value, json};

use super::{PATH, content, one_node, patch, patch_request, put};

fn whole() -> Value {
    json!({
        "title": "Sum", "statement": "Add.", "labels": ["easy"], "feedback": "first_failure",
        "limits": { "cpu_ms": 3000, "memory_kb": 65_536 },
        "tests": [{ "stdin": "1 2", "expected": "3" }, { "stdin_base64": "MiAyDQo=", "expected": "4", "hidden": true }],
        "solution": { "language": "bash", "source": "read a b; echo $((a + ${b%$'\\r'}))" }, "keep_solution": true,
    })
}

#[test]
async fn edit_keeps_what_it_does_not_name() {
    let cluster = one_node().await;
    let client = cluster.any();
    put(client, &whole()).await.expect(201);
    let job = json!({ "problem": "sum", "language": "bash", "source": "echo 3" });
    client.run(&job).await;
    let outdated = async || {
        let list = client.get("/v1/submissions?outdated=true").await;
        list.expect(200)["submissions"].as_array().unwrap().len()
    };

    let mut expected = content(client).await;
    let texts = json!({ "title": "Add", "labels": ["published"] });
    let edited = patch(client, &texts).await.expect(200);
    assert_eq!(edited["version"], 2);
    assert_eq!((edited.get("trial"), edited.get("warnings")), (None, None));
    expected["title"] = "Add".into();
    expected["labels"] = json!(["published"]);
    assert_eq!(content(client).await, expected);
    assert_eq!(outdated().await, 0);

    let settings = json!({ "limits": { "cpu_ms": null }, "feedback": null });
    let edited = patch(client, &settings).await.expect(200);
    assert!(edited["trial"]["solution"].is_string(), "{edited}");
    expected["limits"] = json!({ "memory_kb": 65_536 });
    expected.as_object_mut().unwrap().remove("feedback");
    assert_eq!(content(client).await, expected);
    assert_eq!(outdated().await, 1);
}

#[test]
async fn kept_solution_tries_and_fills_edited_tests() {
    let cluster = one_node().await;
    let client = cluster.any();
    put(client, &whole()).await.expect(201);

    let wrong = json!({ "tests": [{ "stdin": "5 5", "expected": "11" }] });
    assert_eq!(patch(client, &wrong).await.expect(422)["field"], "solution");
    let open = json!({ "tests": [{ "stdin": "5 5" }], "fill_expected": true });
    assert_eq!(patch(client, &open).await.expect(200)["version"], 2);
    assert_eq!(content(client).await["tests"][0]["expected"], "10\n");
}

#[test]
async fn replacement_names_the_parts_that_it_drops() {
    let cluster = one_node().await;
    put(cluster.any(), &whole()).await.expect(201);
    let bare = json!({ "title": "Sum", "limits": { "cpu_ms": 1000 }, "tests": whole()["tests"] });
    let replaced = put(cluster.any(), &bare).await.expect(200);
    let warning = replaced["warnings"][0].as_str().unwrap();
    let dropped = ": feedback, labels, limits.memory_kb, solution, statement;";
    assert!(warning.contains(dropped), "{warning}");
}

#[test]
async fn change_with_an_old_tag_is_refused() {
    let cluster = one_node().await;
    let client = cluster.any();
    let problem = json!({ "tests": [{ "expected": "1" }] });
    let send = async |method, header, tag: &str| {
        let request = client.request(method, PATH).header(header, tag);
        client.send(request.json(&problem)).await
    };
    let title = json!({ "title": "Sum" });
    patch(client, &title).await.problem(404, "unknown-problem");
    let first = send(Method::PUT, "if-none-match", "*").await;
    assert_eq!(first.expect(201)["etag"], first.header("etag"));
    let again = send(Method::PUT, "if-none-match", "*").await;
    again.problem(412, "problem-changed");

    let read = client.get(PATH).await;
    let same = send(Method::GET, "if-none-match", read.header("etag")).await;
    assert_eq!(same.status, 304);
    let edit = patch_request(client, &title).header("if-match", read.header("etag"));
    let second = client.send(edit).await;
    second.expect(200);
    for method in [Method::PUT, Method::PATCH, Method::DELETE] {
        let late = send(method, "if-match", first.header("etag")).await;
        late.problem(412, "problem-changed");
    }

    let removed = send(Method::DELETE, "if-match", second.header("etag")).await;
    assert_eq!(removed.status, 204);
    assert_eq!(put(client, &problem).await.expect(201)["version"], 1);
    let stale = send(Method::PATCH, "if-match", first.header("etag")).await;
    stale.problem(412, "problem-changed");
}

#[test]
async fn if_match_takes_lists_and_the_tags_of_proxies() {
    let cluster = one_node().await;
    let client = cluster.any();
    let problem = json!({ "tests": [{ "expected": "1" }] });
    put(client, &problem).await.expect(201);
    let edit = async |title: &str, tags: &str| {
        let request = patch_request(client, &json!({ "title": title }));
        client.send(request.header("if-match", tags)).await
    };
    for encoding in ["gzip", "zstd"] {
        let read = client.get(PATH).await;
        let tag = read.header("etag").trim_end_matches('"');
        let tags = format!("\"9\", \"other\", {tag}-{encoding}\"");
        edit(encoding, &tags).await.expect(200);
        edit("late", &tags).await.problem(412, "problem-changed");
    }
}
