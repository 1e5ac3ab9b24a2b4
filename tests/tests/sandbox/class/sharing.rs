//! Problems that a teacher shares.

use quorun_tests::{Client, Cluster, Tokens};
use reqwest::Method;
use serde_json::{Value, json};

/// Returns a cluster, and the clients of a teacher who is no admin and of two students.
pub(super) async fn class() -> ((Cluster, Tokens), [Client; 3]) {
    let tokens = Tokens::new();
    let (admin, own) = (
        tokens.draw("admin", "admin", &[]),
        ["teacher", "first", "second"].map(|name| tokens.draw(name, "submit", &[])),
    );
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&admin)).await;
    let clients = own.map(|token| cluster.any().bearing(&token));
    ((cluster, tokens), clients)
}

pub(super) async fn put(client: &Client, name: &str, problem: &Value) {
    let answer = client
        .send(
            client
                .request(Method::PUT, &format!("/v1/problems/{name}"))
                .json(problem),
        )
        .await;
    assert!(answer.status.is_success(), "{}", answer.text());
}

pub(super) fn submission(problem: &str, source: &str) -> Value {
    json!({ "problem": format!("teacher/{problem}"), "language": "bash", "source": source, "labels": ["judge0"] })
}

#[test]
async fn students_never_see_the_grader() {
    let (_cluster, [teacher, student, _]) = class().await;
    for (source, reason) in [
        ("SECRET", "exit_code"),
        (r#"echo '{"SECRET": 1}'"#, "invalid_result"),
    ] {
        let grader = json!({ "language": "bash", "source": source });
        put(
            &teacher,
            "p",
            &json!({ "shared_with": ["*"], "tests": [{}], "accept_any_output": true, "grader": grader }),
        )
        .await;
        let mut request = submission("p", "true");
        let job = student.run(&request).await;
        assert_eq!(job["cause"], json!({ "party": "grader", "reason": reason }));
        let again = format!(
            "/v1/jobs/{}?include=submission",
            job["id"].as_str().unwrap()
        );
        for path in [
            again.as_str(),
            "/v1/problems/p?owner=teacher&include=content",
        ] {
            let seen = student.get(path).await.expect(200).to_string();
            assert!(!seen.contains("SECRET"), "{seen}");
        }
        request["problem"] = "p".into();
        assert!(teacher.run(&request).await.to_string().contains("SECRET"));
        request["end_user"] = "ada".into();
        assert!(!teacher.run(&request).await.to_string().contains("SECRET"));
    }
}

#[test]
async fn students_never_see_what_is_hidden() {
    let (_cluster, [teacher, student, other]) = class().await;
    let store = async |text: &'static str| {
        teacher.post("/v1/files", text).await.expect(201)["sha256"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let (sample, stored) = (store("sample").await, store("SECRET").await);
    let tests = json!([{ "stdin_sha256": sample }, { "stdin_sha256": stored, "expected": "SECRET", "args": ["SECRET"], "hidden": true }]);
    put(&teacher, "cases", &json!({ "shared_with": ["first"], "statement": "<b>Copy", "tests": tests, "checker": { "type": "program", "language": "bash", "source": "cat $1 # SECRET" } })).await;
    let unit = json!({ "command": ["bash", "t"], "files": [{ "name": "t", "content": ". ./main.sh >&2; echo 1..1; echo ok - a" }],
        "hidden_files": [{ "name": "t", "content": ". ./main.sh >&2; printf '1..2\\nok - a\\nnot ok - SECRET\\n# SECRET'" }],
        "yardstick": { "tests": [{ "name": "a" }, { "name": "SECRET", "only_in": "hidden" }] } });
    put(
        &teacher,
        "unit",
        &json!({ "shared_with": ["first"], "unit_tests": unit }),
    )
    .await;
    for (name, source, score) in [
        ("cases", "tee /dev/stderr; echo $1", 1.0),
        ("unit", "cat t", 0.5),
        ("unit", "! grep 'S.CRET' t || exit", 0.0),
    ] {
        let job = student.run(&submission(name, source)).await;
        assert_eq!(job["score"], score, "{job:#}");
        let (path, all) = (
            format!("/v1/jobs/{}", job["id"].as_str().unwrap()),
            "include=tests,source,submission",
        );
        let problem = format!("/v1/problems/{name}?owner=teacher&include=content");
        for (path, is_shown) in [
            (format!("{path}?{all}"), true),
            (format!("/v1/jobs?{all}"), true),
            (problem.clone(), true),
            (format!("{path}/events"), false),
        ] {
            let seen = student.get(&path).await;
            assert!(
                seen.status == 200
                    && !seen.text().contains("SECRET")
                    && !seen.text().contains(&stored),
                "{path}: {}",
                seen.text()
            );
            assert_eq!(
                teacher.get(&path).await.text().contains("SECRET"),
                is_shown,
                "{path}"
            );
        }
        for refused in [
            other.get(&path).await,
            student.get(&path.replace("v1/jobs", "submissions")).await,
            other.get(&problem).await,
            student
                .delete(&problem.replace("&include=content", ""))
                .await,
            other.post_json("/v1/jobs", &submission(name, source)).await,
        ] {
            assert_eq!(refused.status, 404, "{}", refused.text());
        }
    }
    assert_eq!(
        student.get(&format!("/v1/files/{stored}")).await.status,
        404
    );
    let seen = student
        .get("/v1/problems/cases?owner=teacher&include=content")
        .await
        .expect(200);
    assert_eq!(
        json!([
            seen["content"]["statement"],
            seen["content"]["tests"][0]["stdin"],
            seen["shared_with"]
        ]),
        json!(["<b>Copy", "sample", null])
    );
    for (field, value) in [
        ("limits", json!({ "cpu_ms": 9000 })),
        ("env", json!({ "A": "b" })),
        ("args", json!(["-k"])),
        ("retention_s", json!(30)),
    ] {
        let mut request = submission("cases", "cat");
        request[field] = value;
        assert_eq!(
            student
                .post_json("/v1/jobs", &request)
                .await
                .problem(422, "invalid-request")["field"],
            field
        );
    }
}

#[test]
async fn teacher_sees_and_rejudges_submissions() {
    let (_cluster, [teacher, first, second]) = class().await;
    let problem =
        |expected: &str| json!({ "shared_with": ["*"], "tests": [{ "expected": expected }] });
    put(&teacher, "p", &problem("1")).await;
    for (student, source) in [(&first, "echo 1"), (&first, "echo 3"), (&second, "echo 2")] {
        student.run(&submission("p", source)).await;
    }
    first
        .run(&json!({ "language": "bash", "source": "echo private" }))
        .await;
    let count = async |query: &str| {
        teacher.get(&format!("/v1/jobs?{query}")).await.expect(200)["jobs"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!(
        [
            count("").await,
            count("owner=first&problem=p").await,
            count("problem=q").await
        ],
        [3, 2, 0]
    );
    let table = async |client: &Client| {
        let text = client.get("/v1/results?format=csv").await.text();
        let rows = text.lines().map(|line| {
            let (scores, time) = line.rsplit_once(',').unwrap();
            assert!(
                time.ends_with('Z') || time.ends_with("p submitted at"),
                "{line}"
            );
            scores.to_owned() + "\n"
        });
        String::from_iter(rows)
    };
    assert_eq!(
        table(&teacher).await,
        "\u{feff}owner,p,total\nfirst,1,1\nsecond,0,0\n"
    );
    assert_eq!(
        table(&second).await,
        "\u{feff}owner,teacher/p,total\nsecond,0,0\n"
    );

    put(&teacher, "p", &problem("2")).await;
    assert_eq!(
        table(&teacher).await,
        "\u{feff}owner,p,total,by an older version\nfirst,1,1,p\nsecond,0,0,p\n"
    );
    for (client, jobs) in [(&second, 0), (&teacher, 3)] {
        let begun = client
            .post_json("/v1/rejudgings", &json!({ "problems": ["p"] }))
            .await
            .json();
        let path = format!("/v1/rejudgings/{}", begun["id"].as_str().unwrap());
        assert_eq!(
            client.get(&format!("{path}?wait=200")).await.expect(200)["jobs"],
            jobs
        );
        client.post(&format!("{path}/apply"), "").await;
        assert_eq!(
            client.get(&format!("{path}?wait=200")).await.expect(200)["state"],
            "applied"
        );
    }
    assert_eq!(
        table(&teacher).await,
        "\u{feff}owner,p,total\nfirst,0,0\nsecond,1,1\n"
    );
    // A student who owned the new job could cancel it.
    assert_eq!(count("owner=teacher").await, 3);
}

#[test]
async fn student_reads_the_task_and_tries_the_samples() {
    let (_cluster, [teacher, student, _]) = class().await;
    let starter = json!([{ "name": "own.sh", "content": "echo" }]);
    let pictures = json!([{ "name": "a.png", "content_base64": "/w==" }]);
    let mut problem = json!({
        "pictures": pictures,
        "shared_with": ["*"], "starter": starter, "statement": "Print $x$. % SECRET", "statement_format": "latex",
        "checker": { "type": "program", "language": "bash", "source": "grep -q $4 $2 # SECRET" },
        "groups": [{ "name": "all", "points": 9, "checker_args": ["x"] }],
        "tests": [{ "group": "all" }, { "group": "all", "hidden": true, "checker_args": ["y"] }],
    });
    put(&teacher, "p", &problem).await;
    let seen = student
        .get("/v1/problems/p?owner=teacher&include=content")
        .await
        .expect(200);
    assert_eq!(seen["content"]["statement"], "Print $x$. ");
    assert_eq!(seen["content"]["starter"], starter);
    assert_eq!(seen["content"]["pictures"], pictures);

    let mut request = submission("p", "echo x");
    request["samples_only"] = true.into();
    let job = student.run(&request).await;
    assert_eq!(
        json!([job["tests_total"], job["score"], job["samples_only"]]),
        json!([1, 1.0, true]),
        "{job:#}"
    );
    let path = format!(
        "/v1/jobs/{}?include=submission,tests",
        job["id"].as_str().unwrap()
    );
    assert!(
        !student
            .get(&path)
            .await
            .expect(200)
            .to_string()
            .contains("SECRET")
    );
    assert_eq!(
        teacher.get("/v1/results").await.expect(200)["owners"],
        json!([])
    );

    problem["tests"][0]["hidden"] = true.into();
    put(&teacher, "p", &problem).await;
    let refused = student.post_json("/v1/jobs", &request).await;
    assert_eq!(
        refused.problem(422, "invalid-request")["field"],
        "samples_only"
    );
}

#[test]
async fn only_the_teacher_removes_an_attempt() {
    let (_cluster, [teacher, student, _]) = class().await;
    put(
        &teacher,
        "p",
        &json!({ "shared_with": ["*"], "tests": [{}], "accept_any_output": true }),
    )
    .await;
    let job = student.run(&submission("p", "false")).await;
    let path = format!("/v1/jobs/{}?purge=true", job["id"].as_str().unwrap());
    student.delete(&path).await.problem(403, "not-allowed");
    assert_eq!(teacher.delete(&path).await.status, 204);
}

#[test]
async fn list_has_own_and_shared_problems() {
    let (_cluster, [teacher, first, second]) = class().await;
    for (client, name, with) in [
        (&teacher, "a", &["*", "second"][..]),
        (&teacher, "b", &["second"]),
        (&teacher, "c", &["first"]),
        (&first, "d", &["*"]),
        (&second, "e", &[]),
        (&first, "f", &["*"]),
        (&first, "f", &[]),
    ] {
        put(
            client,
            name,
            &json!({ "shared_with": with, "tests": [{}], "accept_any_output": true }),
        )
        .await;
    }
    let (mut names, mut cursor) = (String::new(), Some(String::new()));
    while let Some(more) = cursor {
        let page = second
            .get(&format!("/v1/problems?limit=1{more}"))
            .await
            .expect(200);
        names += page["problems"][0]["name"].as_str().unwrap();
        cursor = page["next_cursor"]
            .as_str()
            .map(|cursor| format!("&cursor={cursor}"));
    }
    assert_eq!(names, "deab");
}
