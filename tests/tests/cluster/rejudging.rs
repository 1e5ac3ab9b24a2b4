//! Rejudgings: jobs are judged again after their problem was corrected, and the new results compared
//! and applied.

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use reqwest::Method;
use serde_json::{Value, json};

pub async fn put(client: &Client, expected: &str) {
    let tests =
        json!([{ "stdin": "1 2", "expected": expected }, { "stdin": "2 2", "expected": "4" }]);
    let request = client.request(Method::PUT, "/v1/problems/sum");
    let problem = json!({ "tests": tests, "limits": { "cpu_ms": 3000 } });
    let answer = client.send(request.json(&problem)).await;
    assert!(answer.status.is_success(), "{}", answer.text());
}

/// Returns a submission that prints the right sums, or always 4.
pub fn submission(right: bool) -> Value {
    let source = if right {
        "read a b; echo $((a + b))"
    } else {
        "echo 4"
    };
    json!({ "problem": "sum", "language": "bash", "source": source, "labels": ["contest"] })
}

/// Waits until a rejudging is in this state.
pub async fn reaches(clients: &[&Client], id: &str, state: &str) -> Value {
    let mut turn = 0;
    eventually("the rejudging goes on", async || {
        turn += 1;
        let client = clients[turn % clients.len()];
        let request = client.request(Method::GET, &format!("/v1/rejudgings/{id}"));
        match Client::try_send(request).await {
            Ok(answer) if answer.status == 200 && answer.json()["state"] == state => {
                Ok(answer.json())
            }
            Ok(answer) => Err(answer.text()),
            Err(error) => Err(error.to_string()),
        }
    })
    .await
}

#[test]
async fn rejudging_survives_the_node_that_was_asked() {
    const JOBS: usize = 300;
    let mut cluster = Cluster::start(Plan::new(Executor::Process).slots(4)).await;
    put(cluster.any(), "4").await;
    let jobs: Vec<Value> = (0..JOBS).map(|n| submission(n % 3 > 0)).collect();
    for jobs in jobs.chunks(100) {
        let batch = json!({ "jobs": jobs });
        let answer = cluster.any().post_json("/v1/jobs/batch?wait=120", &batch);
        answer.await.expect(200);
    }
    put(cluster.any(), "3").await;

    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let selection = json!({ "problems": ["sum"], "labels": ["contest"] });
    let created = client.post_json("/v1/rejudgings", &selection).await;
    let id = created.expect(201)["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    let path = format!("/v1/rejudgings/{id}");
    eventually("some jobs are judged", async || {
        let now = client.get(&path).await.expect(200);
        match now["finished"].as_u64() {
            Some(20..) => Ok(()),
            _ => Err(now),
        }
    })
    .await;
    cluster.node(leader).kill();

    let others: Vec<u64> = cluster
        .ids()
        .into_iter()
        .filter(|id| *id != leader)
        .collect();
    let clients: Vec<&Client> = others.iter().map(|id| cluster.client(*id)).collect();
    let ready = reaches(&clients, &id, "ready").await;
    let count = |field: &str| ready[field].as_u64().expect("a number");
    assert_eq!(
        (count("jobs"), count("finished")),
        (JOBS as u64, JOBS as u64)
    );
    // A third prints 4 for each case, and was wrong nowhere.
    let wrong = JOBS / 3;
    let expected = json!([
        { "before": "accepted", "after": "wrong_answer", "jobs": wrong },
        { "before": "wrong_answer", "after": "accepted", "jobs": JOBS - wrong },
    ]);
    assert_eq!(ready["verdicts"], expected, "{ready}");

    let client = clients[0];
    let all = format!("{path}/jobs?changed=true&limit=500");
    let page = client.get(&all).await.expect(200);
    let rows = page["jobs"].as_array().expect("the jobs");
    assert_eq!(rows.len(), JOBS);
    let old = rows[0]["before"]["id"].as_str().expect("an id");
    assert_eq!(client.job(old).await.get("replaced_by"), None);

    client
        .post_json(&format!("{path}/apply"), &json!({}))
        .await
        .expect(200);
    reaches(&clients, &id, "applied").await;
    for row in [&rows[0], &rows[JOBS - 1]] {
        let job = client
            .job(row["before"]["id"].as_str().expect("an id"))
            .await;
        assert_eq!(job["verdict"], row["before"]["verdict"]);
        assert_eq!(job["replaced_by"], row["after"], "{job}");
        let new = client
            .job(row["after"]["id"].as_str().expect("an id"))
            .await;
        assert_eq!(new["rejudge_of"], job["id"]);
    }
}

#[test]
async fn owners_rejudge_only_their_jobs() {
    let (shared, others) = (SharedCluster::join().await, SharedCluster::join().await);
    let client = shared.any();
    eventually("problems can be stored", async || {
        let request = client.request(Method::POST, "/v1/files").body("1");
        match client.send(request).await {
            answer if answer.status.is_success() => Ok(()),
            answer => Err(answer.text()),
        }
    })
    .await;
    put(client, "4").await;
    let old = client.run(&submission(true)).await;
    let foreign = others
        .any()
        .run(&json!({ "language": "bash", "source": "exit 1", "labels": ["contest"] }))
        .await;
    let all = json!({ "labels": ["contest"] });
    let created = client.post_json("/v1/rejudgings", &all).await.expect(201);
    let id = created["id"].as_str().expect("an id");
    let path = format!("/v1/rejudgings/{id}");
    let ready = reaches(&[client], id, "ready").await;
    assert_eq!((&ready["jobs"], &ready["changed"]), (&json!(1), &json!(0)));
    let page = client.get(&format!("{path}/jobs")).await.expect(200);
    assert_eq!(page["jobs"][0]["before"]["id"], old["id"], "{page}");

    let named = json!({ "ids": [foreign["id"]] });
    let none = client.post_json("/v1/rejudgings", &named).await.expect(201);
    let none = reaches(&[client], none["id"].as_str().expect("an id"), "ready").await;
    assert_eq!(none["jobs"], 0);
    let hidden = others.any().get(&path).await;
    hidden.problem(404, "unknown-rejudging");
    let listed = others.any().get("/v1/rejudgings").await.expect(200);
    assert_eq!(listed["rejudgings"], json!([]));

    assert_eq!(client.delete(&path).await.status, 204);
    client.get(&path).await.problem(404, "unknown-rejudging");
    let job = client.job(old["id"].as_str().expect("an id")).await;
    assert_eq!(job.get("replaced_by"), None);
}

#[test]
async fn jobs_of_a_removed_problem_are_left_out() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    put(client, "4").await;
    let old = client.run(&submission(true)).await;
    assert_eq!(client.delete("/v1/problems/sum").await.status, 204);
    let named = json!({ "ids": [old["id"]] });
    let created = client.post_json("/v1/rejudgings", &named).await.expect(201);
    let ready = reaches(&[client], created["id"].as_str().expect("an id"), "ready").await;
    assert_eq!(ready["jobs"], 0, "{ready}");
}

#[test]
async fn unfinished_rejudging_cannot_be_applied() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1).slots(1)).await;
    let client = cluster.any();
    let recorder = quorun_tests::ExecutionRecorder::new();
    let id = client.submit(&recorder.gated("first")).await;
    recorder.open_gate();
    client.finished(&id).await;
    std::fs::remove_file(recorder.gate()).expect("close the gate");
    let named = json!({ "ids": [id] });
    let created = client.post_json("/v1/rejudgings", &named).await.expect(201);
    let path = format!("/v1/rejudgings/{}", created["id"].as_str().expect("an id"));
    recorder.began("first", 2).await;
    let apply = format!("{path}/apply");
    let early = client.post_json(&apply, &json!({})).await;
    early.problem(409, "unfinished-rejudging");
    let listed = client.get("/v1/jobs?state=running").await.expect(200);
    assert_eq!(listed["jobs"][0]["rejudge_of"], id.as_str());
    // Its job is cancelled.
    assert_eq!(client.delete(&path).await.status, 204);
    let new = listed["jobs"][0]["id"].as_str().expect("an id");
    assert_eq!(client.finished(new).await["verdict"], "cancelled");
}

#[test]
async fn rejudgings_leave_room_in_the_queue() {
    let plan = Plan::new(Executor::Process).nodes(1).arg("--max-queue=4");
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let job = json!({ "language": "bash", "source": "true" });
    let mut ids = Vec::new();
    for _ in 0..3 {
        ids.push(client.run(&job).await["id"].clone());
    }
    let drain = async |draining: bool| {
        let body = json!({ "draining": draining });
        let answer = client.post_json("/v1/cluster/nodes/1/drain", &body).await;
        answer.expect(200);
    };
    drain(true).await;
    let mut rejudgings = Vec::new();
    for _ in 0..3 {
        let body = json!({ "ids": ids });
        let created = client.post_json("/v1/rejudgings", &body).await.expect(201);
        rejudgings.push(created["id"].as_str().expect("an id").to_owned());
    }
    eventually("the first jobs are queued", async || {
        let queued = client.cluster().await["queue"]["jobs"].clone();
        (queued == 2).then_some(()).ok_or(queued)
    })
    .await;
    for _ in 0..2 {
        client.submit(&job).await;
    }
    assert_eq!(client.cluster().await["queue"]["jobs"], 4);
    drain(false).await;
    for id in rejudgings {
        assert_eq!(reaches(&[client], &id, "ready").await["jobs"], 3);
    }
}

#[test]
async fn node_without_a_majority_does_not_vouch_for_a_verdict() {
    let mut cluster = Cluster::of_processes().await;
    put(cluster.client(1), "3").await;
    let judged = cluster.client(1).run(&submission(true)).await;
    let path = format!("/v1/jobs/{}", judged["id"].as_str().expect("an id"));
    // For all that node 1 knows, the others go on and judge the job again.
    cluster.node(2).kill();
    cluster.node(3).kill();
    let client = cluster.client(1);
    client.get(&path).await.problem(503, "no-quorum");
    let stale = client.get(&format!("{path}?consistency=stale")).await;
    assert_eq!(stale.expect(200)["verdict"], "accepted");
}

#[test]
async fn rejudging_waits_for_a_submission_that_is_running() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    let directory = tempfile::tempdir().unwrap();
    let gate = directory.path().join("open");
    put(client, "4").await;
    let mut job = submission(true);
    let wait = format!("until [ -e {} ]; do sleep 0.1; done", gate.display());
    job["source"] = format!("{wait}; read a b; echo $((a + b))").into();
    let submitted = client.submit(&job).await;

    put(client, "3").await;
    let selection = json!({ "problems": ["sum"], "verdicts": ["wrong_answer"] });
    let created = client.post_json("/v1/rejudgings", &selection).await;
    let id = created.expect(201)["id"].as_str().unwrap().to_owned();
    let waited = client.get(&format!("/v1/rejudgings/{id}?wait=2")).await;
    assert_eq!(waited.expect(200)["state"], "selecting");
    assert_eq!(waited.json()["unfinished"], *submitted);

    std::fs::write(gate, "").unwrap();
    assert_eq!(client.finished(&submitted).await["verdict"], "wrong_answer");
    let ready = reaches(&[client], &id, "ready").await;
    let expected = json!([{ "before": "wrong_answer", "after": "accepted", "jobs": 1 }]);
    assert_eq!(ready["verdicts"], expected, "{ready}");
    assert_eq!(ready.get("message"), None);

    let selection = json!({ "problems": ["sum"], "languages": ["python"] });
    let created = client.post_json("/v1/rejudgings", &selection).await;
    let id = created.expect(201)["id"].as_str().unwrap().to_owned();
    let why = "no submission is for the problem sum, and is in the language python";
    assert_eq!(reaches(&[client], &id, "ready").await["message"], why);
}

/// Rejudges the problem `sum`. Returns the rejudging's id when it is ready.
async fn rejudge_sum(client: &Client) -> String {
    let selection = json!({ "problems": ["sum"] });
    let created = client.post_json("/v1/rejudgings", &selection).await;
    let id = created.expect(201)["id"].as_str().unwrap().to_owned();
    let ready = reaches(&[client], &id, "ready").await;
    assert_eq!(ready["problems"], json!(["sum"]), "{ready}");
    assert_eq!(ready["outdated"], false, "{ready}");
    id
}

#[test]
async fn outdated_rejudging_cannot_be_applied() {
    let shared = SharedCluster::join().await;
    let client = shared.any();
    let apply = async |id: &str| client.post(&format!("/v1/rejudgings/{id}/apply"), "").await;
    let is_outdated = async |id: &str| {
        let shown = client.get(&format!("/v1/rejudgings/{id}")).await;
        shown.expect(200)["outdated"] == true
    };
    let counting = async || {
        let list = client.get("/v1/submissions").await.expect(200);
        list["submissions"][0]["verdict"].clone()
    };
    put(client, "4").await;
    let old = client.run(&submission(true)).await;
    put(client, "3").await;

    let stale = rejudge_sum(client).await;
    put(client, "5").await;
    assert!(is_outdated(&stale).await);
    let listed = shared.client(2).get("/v1/rejudgings").await.expect(200);
    assert_eq!(listed["rejudgings"][0]["outdated"], true);
    let refused = apply(&stale).await;
    assert_eq!(refused.problem(409, "outdated-rejudging")["problem"], "sum");
    assert_eq!(counting().await, "wrong_answer");

    // A title judges nothing.
    put(client, "3").await;
    let fresh = rejudge_sum(client).await;
    let edit = client.request(Method::PATCH, "/v1/problems/sum");
    let edit = edit.json(&json!({ "title": "Sum" }));
    client.send(edit).await.expect(200);
    apply(&fresh).await.expect(200);
    let applied = reaches(&[client], &fresh, "applied").await;
    assert_eq!(counting().await, "accepted");
    let jobs = client.get("/v1/jobs?order=oldest").await.expect(200);
    let mut jobs = jobs["jobs"].as_array().unwrap().iter();
    let listed = jobs.find(|job| job["id"] == old["id"]).unwrap();
    assert_eq!(listed["replaced_by"]["verdict"], "accepted");

    let orphaned = rejudge_sum(client).await;
    assert_eq!(client.delete("/v1/problems/sum").await.status, 204);
    assert!(is_outdated(&orphaned).await);
    put(client, "3").await;
    assert!(is_outdated(&orphaned).await, "it is another problem");
    assert_eq!(apply(&fresh).await.expect(200), applied);
}

#[test]
async fn rejudging_names_submitters_whose_jobs_have_expired() {
    let tokens = quorun_tests::Tokens::new();
    let token = tokens.draw("site", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&token)).await;
    let client = cluster.any();
    put(client, "4").await;
    let own = client.run(&submission(true)).await;
    let mut job = submission(true);
    job["end_user"] = "ada".into();
    job["retention_s"] = 30.into();
    let visitors = client.run(&job).await;

    let listed = client.get("/v1/submissions?end_user=").await.expect(200);
    let of_problem = client.get("/v1/submissions?end_user=&problem=sum").await;
    assert_eq!(listed["submissions"], of_problem.expect(200)["submissions"]);
    assert_eq!(listed["submissions"].as_array().unwrap().len(), 1);
    assert_eq!(listed["submissions"][0]["id"], own["id"]);

    let path = format!("/v1/jobs/{}", visitors["id"].as_str().unwrap());
    eventually("the job expires", async || {
        let status = client.get(&path).await.status;
        (status == 404).then_some(()).ok_or(status)
    })
    .await;
    put(client, "3").await;
    let id = rejudge_sum(client).await;
    let page = client.get(&format!("/v1/rejudgings/{id}/jobs")).await;
    let page = page.expect(200);
    for (row, old) in [(&page["jobs"][0], own), (&page["jobs"][1], visitors)] {
        assert_eq!(row["owner"], "site", "{row}");
        assert_eq!(row["end_user"], old["end_user"], "{row}");
        assert_eq!(row["problem"], "sum", "{row}");
        assert_eq!(row["submission"], old["id"], "{row}");
    }
    let shown = super::submissions::quorun(client, &["rejudge", "show", &id]).await;
    assert!(shown.contains(" site/ada "), "{shown}");
}
