//! Tolerant handling of programs and requests: the encodings in which editors save text, the limits
//! that clients name, and the answer format that they request.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{job, patient};

async fn one_node() -> Cluster {
    Cluster::start(Plan::new(Executor::Process).nodes(1)).await
}

/// Returns a text as various editors save it: in UTF-8 with and without a byte-order mark, and in
/// UTF-16, with all line ends.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for end in ["\n", "\r\n", "\r"] {
        let text = text.replace('\n', end);
        let marked = format!("\u{feff}{text}");
        let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        all.extend([
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
            marked.into_bytes(),
            text.into_bytes(),
        ]);
    }
    all
}

#[test]
async fn programs_are_read_as_editors_save_them() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let program = "x=3\nif [ $x = 3 ]; then\n  echo é\nfi\n";
    let submission = job("bash", program).to_string();
    for bytes in saved(program) {
        let answer = client.post("/lang/bash", bytes.clone()).await;
        assert_eq!(answer.text(), "é\n", "{bytes:?}");
        let Ok(text) = String::from_utf8(bytes) else {
            continue;
        };
        let done = client.run(&job("Bash", &text)).await;
        assert_eq!(done["stdout"], "é\n", "{text:?}");
    }
    for bytes in saved(&submission) {
        let answer = client.post("/v1/jobs?wait=60", bytes).await.expect(200);
        assert_eq!(answer["stdout"], "é\n");
    }
    // The program's own files are text. Other files are data, and so is everything in base64.
    let lines = "echo 1\r\necho 2\r\n";
    let done = client
        .run(
            &json!({ "language": "bash", "entrypoint": "main", "files": [
            { "name": "main", "content": ". ./lib.sh\r\ncat data.csv other.sh\r\n" },
            { "name": "lib.sh", "content": lines },
            { "name": "data.csv", "content": "a;b\r\n" },
            { "name": "other.sh", "content_base64": BASE64.encode("c\r\n") },
        ] }),
        )
        .await;
    assert_eq!(done["stdout"], "1\n2\na;b\r\nc\r\n", "{done}");
    let latin = client
        .post("/lang/python", &b"print('\xe9t\xe9')"[..])
        .await;
    let problem = latin.problem(400, "not-utf8");
    assert!(
        problem.to_string().contains("save it as UTF-8"),
        "{problem}"
    );
    let unmarked = Vec::from_iter("echo 1".encode_utf16().flat_map(u16::to_le_bytes));
    let unmarked = client.post("/lang/bash", unmarked).await;
    let problem = unmarked.problem(400, "not-utf8");
    assert!(problem.to_string().contains("byte-order mark"), "{problem}");
    let request = client.request(Method::POST, "/lang/python");
    let declared = request.header("Content-Type", "text/plain; charset=Shift_JIS");
    let problem = client.send(declared.body(&b"# \x82\xb1"[..])).await;
    let problem = problem.problem(400, "not-utf8");
    assert!(problem.to_string().contains("Shift_JIS"), "{problem}");
}

#[test]
async fn test_cases_accept_editor_encodings() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let judged = |checker: &str, test: Value| {
        let mut job = job("bash", "read x; [ \"$x\" = 3 ] && echo yes");
        job["tests"] = json!([test]);
        job["checker"] = checker.into();
        job
    };
    let test = json!({ "stdin": "\u{feff}3\r\n", "expected": "\u{feff}yes\r\n" });
    for checker in ["lines", "Tokens", "FLOATS"] {
        let done = client.run(&judged(checker, test.clone())).await;
        assert_eq!(done["verdict"], "accepted", "{checker}: {done}");
    }
    // Output and input are unchanged, byte by byte. A job without test cases reads exactly what was
    // sent.
    let mut echo = job("bash", "cat");
    echo["stdin"] = "a\r\n\rb\r\n".into();
    assert_eq!(client.run(&echo).await["stdout"], echo["stdin"]);
    let mut echo = job("bash", "cat");
    echo["tests"] = json!([{ "stdin": "a\r\nb", "expected": "a\r\nb" }]);
    echo["checker"] = "Exact".into();
    let done = client.run(&echo).await;
    assert_eq!(done["tests"][0]["stdout"], "a\r\nb", "{done}");
    assert_eq!(done["verdict"], "accepted", "{done}");
    let bytes = json!({ "stdin_base64": BASE64.encode("3\r\n"), "expected": "" });
    let done = client.run(&judged("lines", bytes)).await;
    assert_eq!(done["verdict"], "runtime_error", "{done}");
}

#[test]
async fn form_data_is_refused_with_hint() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let of_page = async |path: &str, body: &'static str| {
        let request = client.request(Method::POST, path);
        let request = request.header("Content-Type", "application/x-www-form-urlencoded");
        client.send(request.body(body)).await
    };
    let form = "--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.py\"\r\n\r\nprint(1)\n\r\n--x--\r\n";
    for path in ["/lang/python", "/v1/jobs"] {
        let request = client.request(Method::POST, path);
        let request = request.header("Content-Type", "multipart/form-data; boundary=x");
        let problem = client
            .send(request.body(form))
            .await
            .problem(415, "form-body");
        assert!(problem.to_string().contains("--data-binary"), "{problem}");
        let encoded = of_page(path, "source=print%281%29&language=python").await;
        encoded.problem(415, "form-body");
    }
    // curl declares all data as a form.
    let answer = of_page("/lang/python", "print(17%10)").await;
    assert_eq!(answer.text(), "7\n");
}

#[test]
async fn language_etag_changes_with_definition() {
    let cluster = one_node().await;
    let client = cluster.any();
    let path = "/v1/languages/bash";
    let tag = client.get(path).await.header("etag").to_owned();
    let ask = async |name: &str, tag: &str, disabled: Option<bool>| {
        let method = if disabled.is_some() {
            Method::PATCH
        } else {
            Method::GET
        };
        let request = client.request(method, path).header(name, tag);
        let body = disabled.map(|disabled| json!({ "disabled": disabled }).to_string());
        client.send(request.body(body.unwrap_or_default())).await
    };
    for known in [tag.clone(), format!("W/{tag}"), format!("\"x\", {tag}")] {
        let answer = ask("If-None-Match", &known, None).await;
        assert_eq!(
            (answer.status.as_u16(), answer.text()),
            (304, String::new())
        );
        assert_eq!(answer.header("etag"), tag);
    }
    let changed = ask("If-Match", &tag, Some(true)).await;
    assert_eq!(changed.expect(200)["disabled"], true);
    let answer = ask("If-None-Match", &tag, None).await;
    assert_ne!(answer.header("etag"), tag);
    assert_eq!(answer.expect(200)["disabled"], true);
    let late = ask("If-Match", &tag, Some(false)).await;
    late.problem(412, "language-changed");
}

#[test]
async fn wall_limit_follows_requested_cpu_limit() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let limits = async |mut job: Value| {
        job["tests"][0]["expected"] = "".into();
        let id = client.submit(&job).await;
        let job = client
            .get(&format!("/v1/jobs/{id}?include=tests&wait=60"))
            .await;
        job.expect(200)["tests"][0]["limits"].clone()
    };
    // Longer than the default wall-clock limit of 5 s.
    let sleeps = json!({ "language": "bash", "source": "sleep 5.2; echo done", "limits": { "cpu_ms": 10_000 } });
    assert_eq!(client.run(&sleeps).await["stdout"], "done\n");
    let mut case = job("bash", "true");
    case["tests"] = json!([{ "limits": { "cpu_ms": 8_000 } }]);
    assert_eq!(
        limits(case.clone()).await,
        json!({ "cpu_ms": 8_000, "wall_ms": 20_000 })
    );
    case["tests"] = json!([{ "limits": { "cpu_ms": 100 } }]);
    assert_eq!(
        limits(case.clone()).await,
        json!({ "cpu_ms": 100, "wall_ms": null })
    );
    // Many test cases are not refused because of default time limits.
    let mut many = job("bash", "true");
    many["limits"] = json!({ "cpu_ms": 20_000 });
    many["tests"] = json!(vec![json!({}); 600]);
    let id = client.submit(&many).await;
    client.delete(&format!("/v1/jobs/{id}")).await;
}

#[test]
async fn what_was_submitted_can_be_read_back() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut judged = job("python", "print(input())");
    judged["tests"] = json!([{ "stdin": "a", "expected": "a", "hidden": true }]);
    let answer = client
        .post_json("/v1/jobs?wait=60&include=source,Tests", &judged)
        .await
        .expect(200);
    assert_eq!(answer["source"], "print(input())", "{answer}");
    assert_eq!(answer["tests"][0]["expected"], "a");
    let id = answer["id"].as_str().expect("an id");
    for client in cluster.clients() {
        let path = format!("/v1/jobs/{id}/?include=source&include=tests");
        assert_eq!(client.get(&path).await.expect(200), answer);
        let plain = client.job(id).await;
        assert!(plain.get("source").is_none() && plain["tests"][0].get("expected").is_none());
    }
    let files = json!([{ "name": "run.sh", "content": "cat d" }, { "name": "d", "content_base64": "/w==" }]);
    let mut several = json!({ "language": "bash", "files": files });
    let answer = client
        .post_json("/v1/jobs?include=source", &several)
        .await
        .expect(202);
    assert_eq!(
        (&answer["source_files"], &answer["entrypoint"]),
        (&files, &json!("run.sh"))
    );
    several["files"] = json!([{ "name": "main.sh", "content": "echo" }]);
    let answer = client
        .post_json("/v1/jobs?include=source", &several)
        .await
        .expect(202);
    assert_eq!(answer["source"], "echo");
    let refused = client.get(&format!("/v1/jobs/{id}?include=stdout")).await;
    assert_eq!(refused.problem(422, "invalid-request")["field"], "include");
}

#[test]
async fn one_answer_contains_output_of_many_jobs() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let jobs: Vec<_> = (0..30)
        .map(|n| patient(job("bash", &format!("echo {n}"))))
        .collect();
    let batch = json!({ "jobs": jobs });
    let printed = |jobs: &Value, inner: &str| -> Vec<String> {
        let jobs = jobs["jobs"].as_array().expect("jobs").iter();
        let job = |job: &Value| {
            if inner.is_empty() {
                job.clone()
            } else {
                job[inner].clone()
            }
        };
        jobs.map(|j| job(j)["stdout"].as_str().unwrap_or("none").to_owned())
            .collect()
    };
    let expected: Vec<_> = (0..30).map(|n| format!("{n}\n")).collect();
    let answer = client
        .post_json("/v1/jobs/batch?wait=120&include=output", &batch)
        .await;
    let answer = answer.expect(200);
    assert_eq!(printed(&answer, "job"), expected, "{answer}");
    assert!(answer["jobs"][0]["job"].get("source").is_none());
    let items = answer["jobs"].as_array().expect("jobs").iter();
    let ids: Vec<_> = items.map(|item| item["job"]["id"].clone()).collect();
    let wait = json!({ "ids": ids });
    for client in cluster.clients() {
        let waited = client
            .post_json("/v1/jobs/wait?include=output,source", &wait)
            .await;
        let waited = waited.expect(200);
        assert_eq!(printed(&waited, ""), expected);
        assert_eq!(waited["jobs"][7]["source"], "echo 7");
        let list = client
            .get("/v1/jobs?order=oldest&include=output")
            .await
            .expect(200);
        let mut listed = printed(&list, "");
        listed.sort_by_key(|text| text.trim().parse::<u32>().ok());
        assert_eq!(listed, expected);
        let plain = client.post_json("/v1/jobs/wait", &wait).await.expect(200);
        assert!(plain["jobs"][0].get("stdout").is_none());
    }
}

#[test]
async fn large_answers_name_omitted_output() {
    let cluster = one_node().await;
    let client = cluster.any();
    let mut loud = patient(job("bash", "head -c 4000000 /dev/zero | tr '\\0' x"));
    loud["limits"]["output_kb"] = 4096.into();
    for _ in 0..6 {
        assert_eq!(client.run(&loud).await["verdict"], "accepted");
    }
    let list = client.get("/v1/jobs?include=output").await.expect(200);
    let jobs = list["jobs"].as_array().expect("jobs");
    let whole: Vec<_> = jobs.iter().map(|job| job.get("stdout").is_some()).collect();
    assert_eq!(whole, [true, true, true, true, false, false]);
    let left_out: Vec<_> = jobs.iter().map(|job| job["left_out"] == true).collect();
    assert_eq!(left_out, [false, false, false, false, true, true]);
}

#[test]
async fn files_come_back_by_patterns() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut plots = job(
        "bash",
        "mkdir -p plots/deep; for f in b.png a.png plots/c.png plots/deep/d.png '*.txt'; do echo -n $f > $f; done
        ln -s /etc/passwd link.png; mkdir many; touch many/{1..120}",
    );
    let files = async |outputs: Value| {
        let mut job = plots.clone();
        job["outputs"] = outputs;
        let done = client.run(&job).await;
        done["files"].as_array().expect("files").clone()
    };
    let names = |files: &[Value]| -> Vec<String> {
        files
            .iter()
            .map(|file| file["name"].as_str().expect("a name").to_owned())
            .collect()
    };
    let found = files(json!(["a.png", "**/*.png", "*.jpg"])).await;
    assert_eq!(
        names(&found),
        ["a.png", "b.png", "plots/c.png", "plots/deep/d.png", "*.jpg"]
    );
    assert_eq!(found[2]["content"], "plots/c.png");
    assert!(found[4]["missing"].is_string(), "{found:?}");
    let exact = files(json!(["*.txt"])).await;
    assert_eq!(
        (names(&exact), &exact[0]["content"]),
        (vec!["*.txt".to_owned()], &json!("*.txt"))
    );
    // A file that the program did not create is only returned if it is named exactly.
    let own = files(json!(["main*", "main.sh"])).await;
    assert_eq!(names(&own), ["main*", "main.sh"]);
    assert!(own[0]["missing"].is_string() && own[1]["missing"].is_null());
    let hidden = json!({
        "language": "bash",
        "files": [
            { "name": "main.sh", "content": "echo -n new > .new" },
            { "name": ".submitted", "content": "" }
        ],
        "outputs": [".*"]
    });
    let hidden = client.run(&hidden).await["files"].clone();
    assert_eq!(names(hidden.as_array().expect("files")), [".new"]);
    let many = files(json!(["many/*"])).await;
    assert_eq!(many.len(), 101);
    assert!(
        many[100]["missing"]
            .as_str()
            .is_some_and(|why| why.starts_with("20 more"))
    );
    plots["outputs"] = json!(["../*"]);
    let refused = client.post_json("/v1/jobs", &plots).await;
    refused.problem(422, "invalid-request");
}

#[test]
async fn a_job_says_what_failed_first() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let mut judged = job("python", "print(1 / int(input()))");
    judged["tests"] = json!([{ "stdin": "1" }, { "stdin": "0" }]);
    let done = client.run(&judged).await;
    let says = "test 2 of 2: exit code 1: ZeroDivisionError: division by zero";
    assert_eq!(done["message"], says);
    judged["tests"][1]["hidden"] = true.into();
    judged["accept_any_output"] = true.into();
    let done = client.run(&judged).await;
    assert_eq!(
        done["message"],
        "test 2 of 2: exit code 1: ZeroDivisionError"
    );
    // If nothing could be run, each test case reports it.
    let mut broken = job("c", "no");
    broken["tests"] = json!([{ "name": "first" }, { "expected": "", "hidden": true }]);
    let done = client.run(&broken).await;
    assert_eq!(done["verdict"], "compile_error", "{done}");
    assert_eq!(done["tests_total"], 2);
    let tests = json!([
        { "name": "first", "verdict": null, "hidden": false },
        { "name": null, "verdict": null, "hidden": true },
    ]);
    assert_eq!(done["tests"], tests);
}

/// Waits until `/readyz` answers with this status, and returns the body.
async fn readiness(client: &Client, status: u16) -> Value {
    eventually("the node says how it stands", async || {
        let answer = client.get("/readyz").await;
        match answer.status.as_u16() == status {
            true => Ok(answer.json()),
            false => Err(answer.text()),
        }
    })
    .await
}

#[test]
async fn a_drained_node_is_not_ready() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.client(2);
    for (draining, status) in [(true, 503), (false, 200)] {
        let body = json!({ "draining": draining });
        client
            .post_json("/v1/cluster/nodes/2/drain", &body)
            .await
            .expect(200);
        let ready = readiness(client, status).await;
        assert_eq!(ready["ready"], !draining, "{ready}");
        assert_eq!(ready.to_string().contains("drained"), draining, "{ready}");
    }
}
