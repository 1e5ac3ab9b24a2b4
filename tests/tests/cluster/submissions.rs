//! The lasting records of submissions: history, results and rejudging after the jobs have expired.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorun_tests::{Client, Cluster, Executor, Plan, Tokens, eventually, program};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::backup::restore;
use crate::cluster::rejudging::reaches;

/// Inputs of the test cases of each problem. The second case is hidden.
const INPUTS: [u32; 2] = [2, 3];
/// Programs as expressions of Bash, with their answers to these inputs.
const PROGRAMS: [(&str, [u32; 2]); 3] = [("2 * n", [4, 6]), ("n * n", [4, 9]), ("0", [0, 0])];

/// A submission as the model knows it.
struct Submitted {
    id: String,
    user: &'static str,
    problem: &'static str,
    program: usize,
    /// Expected values by which its result counts.
    judged_by: [u32; 2],
}

impl Submitted {
    fn passed(&self) -> [bool; 2] {
        [0, 1].map(|case| PROGRAMS[self.program].1[case] == self.judged_by[case])
    }

    fn score(&self) -> f64 {
        self.passed().map(f64::from).iter().sum::<f64>() / 2.0
    }
}

/// A site, and the model of what its cluster must show.
struct Site {
    client: Client,
    /// Programs wait while this file exists.
    hold: PathBuf,
    problems: BTreeMap<&'static str, [u32; 2]>,
    submissions: Vec<Submitted>,
}

fn id_of(value: &Value) -> String {
    value["id"].as_str().expect("an id").to_owned()
}

async fn put_problem(client: &Client, name: &str, problem: &Value) {
    let request = client.request(Method::PUT, &format!("/v1/problems/{name}"));
    let response = client.send(request.json(problem)).await;
    assert!(response.status.is_success(), "{}", response.text());
}

/// Returns the items of all pages of a list. `path` must have a query.
async fn all_pages(client: &Client, path: &str, list: &str) -> Vec<Value> {
    let mut items = Vec::new();
    let mut next = path.to_owned();
    loop {
        let page = client.get(&next).await.expect(200);
        items.extend_from_slice(page[list].as_array().expect("a list"));
        match page["next_cursor"].as_str() {
            Some(cursor) => next = format!("{path}&cursor={cursor}"),
            None => return items,
        }
    }
}

async fn as_end_user(site: &Client, name: &str) -> Client {
    let request = json!({ "end_user": name });
    let created = site
        .post_json("/v1/tokens/temporary", &request)
        .await
        .expect(201);
    site.bearing(created["token"].as_str().expect("a token"))
}

/// Runs a command that must succeed, and returns its output.
pub(super) async fn quorun(client: &Client, args: &[&str]) -> String {
    let mut command = tokio::process::Command::from(program::command());
    if let Some(header) = client.authorization() {
        command.env("QUORUN_TOKEN", header.trim_start_matches("Bearer "));
    }
    let output = command
        .args(args)
        .args(["--url", client.url()])
        .output()
        .await
        .expect("quorun");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
}

impl Site {
    fn source(&self, program: usize) -> String {
        format!(
            "while [ -e '{}' ]; do sleep 0.5; done; read n; echo $(({}))",
            self.hold.display(),
            PROGRAMS[program].0
        )
    }

    /// Stores a problem. Its statement differs whenever there are further submissions.
    async fn store(&mut self, name: &'static str, expected: [u32; 2]) {
        let tests = [0, 1].map(|case| {
            let [stdin, expected] = [INPUTS[case], expected[case]].map(|n| n.to_string());
            json!({ "stdin": stdin, "expected": expected, "hidden": case == 1 })
        });
        let problem = json!({
            "tests": tests,
            "limits": { "wall_ms": 30_000 },
            "statement": self.submissions.len().to_string(),
            "keep_programs": name != "private",
        });
        put_problem(&self.client, name, &problem).await;
        self.problems.insert(name, expected);
    }

    async fn submit(&mut self, user: &'static str, problem: &'static str, program: usize) {
        let job = json!({ "problem": problem, "language": "bash", "source": self.source(program) });
        let job = as_end_user(&self.client, user).await.run(&job).await;
        self.submissions.push(Submitted {
            id: id_of(&job),
            user,
            problem,
            program,
            judged_by: self.problems[problem],
        });
    }

    /// Compares the results and the history of each user with the model.
    async fn check(&self) {
        let mut expected = json!({});
        for own in &self.submissions {
            let cell = &mut expected[own.user][own.problem];
            let count = cell[3].as_u64().unwrap_or(0) + 1;
            if Some(own.score()) >= cell[1].as_f64() {
                *cell = json!([own.id, own.score(), self.is_outdated(own), 0]);
            }
            cell[3] = count.into();
        }
        let rows = all_pages(&self.client, "/v1/results?limit=1", "owners").await;
        let mut found = json!({});
        for row in &rows {
            for (problem, cell) in row["problems"].as_object().expect("cells") {
                let best = &cell["best"];
                found[row["end_user"].as_str().expect("a name")][problem] = json!([
                    best["id"],
                    best["score"],
                    cell["outdated"],
                    cell["submissions"]
                ]);
            }
        }
        assert_eq!(found, expected);
        assert_eq!(
            self.client.get("/v1/results").await.expect(200)["owners"],
            json!(rows)
        );

        for user in ["ada", "bob", "eve"] {
            self.check_history(user).await;
        }
    }

    fn is_outdated(&self, submitted: &Submitted) -> bool {
        submitted.judged_by != self.problems[submitted.problem]
    }

    async fn check_history(&self, user: &str) {
        let browser = as_end_user(&self.client, user).await;
        let mut history = all_pages(&browser, "/v1/submissions?limit=2", "submissions").await;
        for own in &self.submissions {
            let response = browser.get(&format!("/v1/submissions/{}", own.id)).await;
            if own.user != user {
                response.problem(404, "unknown-submission");
                continue;
            }
            let record = response.expect(200);
            assert_eq!(history.pop().expect("an item")["id"], own.id);
            assert_eq!(record["score"], own.score(), "{record}");
            assert_eq!(record["outdated"], self.is_outdated(own), "{record}");
            if own.problem == "private" {
                assert!(
                    record["program"] == "not_kept" && record["source"].is_null(),
                    "{record}"
                );
                continue;
            }
            let failed = own.passed().iter().position(|passed| !passed);
            assert_eq!(record["source"], self.source(own.program));
            assert_eq!(record["failed_test_index"], json!(failed), "{record}");
            assert_eq!(
                record["failed_test"]["stdout"].is_string(),
                failed == Some(0),
                "{record}"
            );
        }
        assert!(history.is_empty(), "{history:?}");
    }
}

#[test(long)]
async fn scores_of_a_year_equal_the_model() {
    let tokens = Tokens::new();
    let token = tokens.draw("site", "admin", &[]);
    let plan = tokens.plan().nodes(3).arg("--retention-s=1");
    let mut cluster = Cluster::start(plan.bearing(&token)).await;
    let directory = tempfile::tempdir().expect("a directory");
    let mut site = Site {
        client: cluster.any().clone(),
        hold: directory.path().join("hold"),
        problems: BTreeMap::new(),
        submissions: Vec::new(),
    };

    // Users submit, and their jobs expire.
    for problem in ["twice", "square", "private", "replaced"] {
        site.store(problem, [4, 9]).await;
        for (user, program) in [("ada", 0), ("bob", 1), ("eve", 1), ("ada", 2)] {
            site.submit(user, problem, program).await;
        }
    }
    eventually("the jobs expire", async || {
        let page = site.client.get("/v1/jobs?limit=1").await.expect(200);
        if page["jobs"] == json!([]) {
            Ok(())
        } else {
            Err(page)
        }
    })
    .await;
    site.check().await;

    // Two tests and a statement are corrected, and another problem takes a name.
    site.store("twice", [4, 6]).await;
    site.store("private", [4, 6]).await;
    site.store("square", [4, 9]).await;
    assert_eq!(
        site.client.delete("/v1/problems/replaced").await.status,
        204
    );
    site.submissions.retain(|own| own.problem != "replaced");
    site.store("replaced", [4, 9]).await;
    site.submit("bob", "replaced", 2).await;
    site.submit("bob", "twice", 2).await;
    site.check().await;

    // The leader dies while programs of the rejudging run.
    std::fs::write(&site.hold, "").expect("a file");
    let leader = cluster.leader().await;
    let selection = json!({ "problems": ["twice", "private"] });
    let id = id_of(
        &site
            .client
            .post_json("/v1/rejudgings", &selection)
            .await
            .expect(201),
    );
    eventually("a program runs", async || {
        let page = site.client.get("/v1/jobs?state=running").await.expect(200);
        if page["jobs"] == json!([]) {
            Err(page)
        } else {
            Ok(())
        }
    })
    .await;
    cluster.node(leader).kill();
    std::fs::remove_file(&site.hold).expect("the file");
    site.client = cluster.client(cluster.leader().await).clone();
    let ready = reaches(&[&site.client], &id, "ready").await;
    assert!(
        ready["jobs"] == 5 && ready["without_program"] == 4,
        "{ready}"
    );
    site.check().await;
    quorun(&site.client, &["rejudge", "apply", &id]).await;
    for own in &mut site.submissions {
        if own.problem == "twice" {
            own.judged_by = [4, 6];
        }
    }
    site.check().await;

    // A user and a single submission are erased, and a backup is restored.
    site.client.delete("/v1/end-users/eve").await.expect(200);
    site.submissions.retain(|own| own.user != "eve");
    let deleted = site.submissions.remove(0).id;
    quorun(&site.client, &["submissions", "delete", &deleted]).await;
    site.check().await;
    let backup = directory.path().join("backup");
    quorun(
        &site.client,
        &["cluster", "backup", backup.to_str().expect("a path")],
    )
    .await;
    restore(&mut cluster, &backup, directory.path()).await;
    site.submit("eve", "twice", 0).await;
    site.check().await;
}

#[test]
async fn submitter_reads_the_job_that_counts() {
    let tokens = Tokens::new();
    let token = tokens.draw("site", "submit", &[]);
    let student = tokens.draw("student", "submit", &[]);
    let cluster = Cluster::start(tokens.plan().nodes(1).bearing(&token)).await;
    let site = cluster.any();
    put_problem(
        site,
        "p",
        &json!({ "shared_with": ["*"], "tests": [{}], "accept_any_output": true }),
    )
    .await;
    let ada = as_end_user(site, "ada").await;
    let student = site.bearing(&student);
    let namesake = as_end_user(&student, "ada").await;

    for (submitter, other) in [(&ada, &namesake), (&student, &ada)] {
        let job = json!({ "problem": "site/p", "language": "bash", "source": "true" });
        let first = id_of(&submitter.run(&job).await);
        let selection = json!({ "ids": [first] });
        let id = id_of(
            &site
                .post_json("/v1/rejudgings", &selection)
                .await
                .expect(201),
        );
        reaches(&[site], &id, "ready").await;
        let compared = site
            .get(&format!("/v1/rejudgings/{id}/jobs"))
            .await
            .expect(200);
        let new = format!("/v1/jobs/{}", id_of(&compared["jobs"][0]["after"]));
        submitter.get(&new).await.problem(404, "unknown-job");

        quorun(site, &["rejudge", "apply", &id]).await;
        let record = format!("/v1/submissions/{first}");
        assert_eq!(
            submitter.get(&record).await.expect(200)["job"],
            submitter.get(&new).await.expect(200)["id"]
        );
        other.get(&new).await.problem(404, "unknown-job");
        other.get(&record).await.problem(404, "unknown-submission");
        assert!(
            all_pages(other, "/v1/submissions?problem=site/p", "submissions")
                .await
                .is_empty()
        );

        submitter.delete(&record).await.problem(403, "not-allowed");
        assert_eq!(site.delete(&record).await.status, 204);
        site.get(&new).await.problem(404, "unknown-job");
    }
}

#[test]
async fn reached_quota_is_reported() {
    let plan = Plan::new(Executor::Process).nodes(1);
    let mut cluster = Cluster::start(plan.arg("--programs-per-owner-mb=1")).await;
    let client = cluster.any();
    put_problem(
        client,
        "p",
        &json!({ "tests": [{}], "accept_any_output": true }),
    )
    .await;
    for user in ["modest", "greedy", "greedy", "greedy"] {
        let source = "#".repeat(300_000);
        let job = json!({ "problem": "p", "language": "bash", "source": source, "end_user": user });
        client.run(&job).await;
    }

    let page = eventually("a program gives way", async || {
        let page = client.get("/v1/submissions?order=oldest").await.expect(200);
        if page["quota"]["dropped_programs"] == 1 {
            Ok(page)
        } else {
            Err(page)
        }
    })
    .await;
    let programs = [0, 1, 2, 3].map(|n| &page["submissions"][n]["program"]);
    assert_eq!(programs, ["kept", "over_quota", "kept", "kept"]);
    let listed = quorun(client, &["submissions", "list"]).await;
    assert!(listed.contains("quota: programs 1 "), "{listed}");
    assert!(cluster.node(1).log().contains("the owner exceeds"));
}

#[test]
async fn streamed_results_equal_the_pages() {
    /// More than a stream reads at a time.
    const ROWS: usize = 1002;
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let client = cluster.any();
    for (problem, users) in [("p", 0..1000), ("late", 1000..ROWS)] {
        // No node has this label, so nothing runs.
        put_problem(
            client,
            problem,
            &json!({ "tests": [{}], "accept_any_output": true, "requires": ["gpu"] }),
        )
        .await;
        let jobs = Vec::from_iter(users.map(|n| {
            let user = format!("{n:04}");
            json!({ "problem": problem, "language": "bash", "source": "true", "end_user": user })
        }));
        let response = client
            .post_json("/v1/jobs/batch", &json!({ "jobs": jobs }))
            .await;
        assert!(response.status.is_success(), "{}", response.text());
    }

    let rows = all_pages(client, "/v1/results?limit=400", "owners").await;
    assert_eq!(rows.len(), ROWS);
    let whole = client.get("/v1/results").await.expect(200);
    assert_eq!(whole, json!({ "owners": rows, "problems": ["late", "p"] }));
    let csv = client.get("/v1/results?format=csv").await.text();
    assert_eq!(csv, quorun(client, &["problem", "results", "--csv"]).await);
    let late = all_pages(client, "/v1/results?problem=late&limit=1", "owners").await;
    assert_eq!(late, rows[1000..]);
}

#[test]
async fn purge_of_an_expired_job_removes_the_program() {
    let tokens = Tokens::new();
    let [site, student, stranger] =
        ["site", "student", "stranger"].map(|name| tokens.draw(name, "submit", &[]));
    let plan = tokens.plan().nodes(1).arg("--retention-s=1");
    let cluster = Cluster::start(plan.bearing(&site)).await;
    let site = cluster.any();
    let student = site.bearing(&student);
    put_problem(
        site,
        "p",
        &json!({ "shared_with": ["*"], "tests": [{}], "accept_any_output": true }),
    )
    .await;
    let job = json!({ "problem": "site/p", "language": "bash", "source": "true" });
    let job = student.run(&job).await;
    let id = id_of(&job);
    eventually("the job expires", async || {
        let response = site.get(&format!("/v1/jobs/{id}")).await;
        if response.status == 404 {
            Ok(())
        } else {
            Err(response.expect(200))
        }
    })
    .await;

    let purge = format!("/v1/jobs/{id}?purge=true");
    let record = format!("/v1/submissions/{id}");
    site.bearing(&stranger)
        .delete(&purge)
        .await
        .problem(404, "unknown-job");
    student.delete(&purge).await.problem(403, "not-allowed");
    assert_eq!(
        site.get(&record).await.expect(200)["runtime_ms"],
        job["runtime_ms"]
    );
    assert_eq!(site.delete(&purge).await.status, 204);
    site.get(&record).await.problem(404, "unknown-submission");
}
