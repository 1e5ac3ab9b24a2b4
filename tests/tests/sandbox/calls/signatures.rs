//! Every shape and type of a signature, in every language.
//!
//! `signatures/problems.json` has the problems. In their cases, "long list" and "deep tree" stand for
//! 100,000 nodes. `signatures/LANGUAGE.toml` has a table for each problem, and some for mistakes:
//!
//! ```toml
//! [lists]
//! source = "a right program"
//!
//! [exception]
//! problem = "prefix"          # by default the table's name
//! source = "a wrong program"
//! verdict = "runtime_error"   # by default "accepted"; "refused" if the job is
//! shows = ["IndexError"]      # in a message, or in the output of compiler or program
//! hides = ["__quorun__"]
//! ```
//!
//! Other keys replace the problem's fields.

use quorun_harness::by_profile;
use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};
use serde_json::{Map, Value, json};

use super::limits;
use crate::sandbox::languages::extra::is_built;

fn problems() -> Map<String, Value> {
    let text = include_str!("signatures/problems.json")
        .replace(r#""long list""#, &format!("[1{}]", ",1".repeat(99_999)))
        .replace(
            r#""deep tree""#,
            &format!("[1{}]", ",null,1".repeat(99_999)),
        );
    serde_json::from_str(&text).expect("problems")
}

fn job(language: &str, problem: &Value, program: &Value) -> Value {
    let mut job = json!({ "language": language, "limits": limits(), "share_process": true });
    for fields in [problem, program] {
        for (name, value) in fields.as_object().expect("fields") {
            if !["task", "problem", "verdict", "shows", "hides"].contains(&name.as_str()) {
                job[name] = value.clone();
            }
        }
    }
    job
}

/// Returns the jobs with the right programs of a language that native nodes usually have.
pub(super) fn right_jobs(language: &str) -> Vec<(String, Value)> {
    let programs = match language {
        "c" => include_str!("signatures/c.toml"),
        "java" => include_str!("signatures/java.toml"),
        "javascript" => include_str!("signatures/javascript.toml"),
        "python" => include_str!("signatures/python.toml"),
        "typescript" => include_str!("signatures/typescript.toml"),
        _ => "",
    };
    let programs: Map<String, Value> = toml::from_str(programs).expect("programs");
    let problems = problems();
    let right = programs
        .iter()
        .filter(|(_, program)| program["verdict"].is_null());
    Vec::from_iter(right.map(|(name, program)| {
        let problem = &problems[program["problem"].as_str().unwrap_or(name)];
        (format!("signature {name}"), job(language, problem, program))
    }))
}

/// Returns all strings of a response, with a line for each.
fn texts(value: &Value) -> String {
    match value {
        Value::String(text) => format!("{text}\n"),
        Value::Array(items) => items.iter().map(texts).collect(),
        Value::Object(fields) => fields.values().map(texts).collect(),
        _ => String::new(),
    }
}

/// Runs a program of the language's file. The error is the unexpected response.
async fn check_program(client: &Client, job: &Value, program: &Value) -> Result<(), Value> {
    let verdict = program["verdict"].as_str().unwrap_or("accepted");
    let response = match verdict {
        "refused" => client.post_json("/v1/jobs", job).await.expect(422),
        _ => client.run(job).await,
    };

    let texts = texts(&response);
    let words = |field| program[field].as_array().into_iter().flatten();
    let is_shown = |word: &Value| texts.contains(word.as_str().expect("a word"));
    let has_verdict = verdict == "refused" || response["verdict"] == verdict;
    if has_verdict && words("shows").all(is_shown) && !words("hides").any(is_shown) {
        return Ok(());
    }
    Err(response)
}

/// Checks that a starter compiles, is called, and fails.
async fn check_starter(client: &Client, language: &str, problem: &Value) -> Result<(), Value> {
    let request =
        json!({ "signature": problem["signature"], "result_argument": problem["result_argument"] });
    let response = client.post_json("/v1/starters", &request).await.expect(200);
    let starter = json!({ "source": response["starters"][language] });

    let done = client.run(&job(language, problem, &starter)).await;
    let has_failed = done["verdict"] == "wrong_answer" || done["verdict"] == "runtime_error";
    if has_failed && done["cause"]["reason"] != "not_started" {
        return Ok(());
    }
    Err(done)
}

async fn check(client: &Client, language: &str, programs: &str) {
    eventually("the language is offered", async || {
        let response = client.get(&format!("/v1/languages/{language}")).await;
        (response.status == 200)
            .then_some(())
            .ok_or(response.text())
    })
    .await;

    let problems = problems();
    let programs: Map<String, Value> = toml::from_str(programs).expect("programs");
    let mut wrong = Vec::new();
    for (name, program) in &programs {
        let problem = &problems[program["problem"].as_str().unwrap_or(name)];
        if let Err(response) =
            check_program(client, &job(language, problem, program), program).await
        {
            wrong.push(format!("{name}: {:.3000}", response.to_string()));
        }
    }

    for (name, problem) in &problems {
        let program = programs.get(name).expect("a program for each problem");
        let is_selected = by_profile(
            ["values", "in_place", "graph_copy"].contains(&&**name),
            true,
        );
        if is_selected
            && program["verdict"] != "refused"
            && let Err(response) = check_starter(client, language, problem).await
        {
            wrong.push(format!("starter of {name}: {:.3000}", response.to_string()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

macro_rules! each_language {
    ($($name:ident $(: $mark:ident)?),+) => {
        $(
            #[test($($mark)?)]
            async fn $name() {
                let programs = include_str!(concat!("signatures/", stringify!($name), ".toml"));
                let cluster = SharedCluster::with_containers().await;
                check(cluster.any(), stringify!($name), programs).await;
            }
        )+
    };
}

each_language!(
    python, javascript, typescript, ruby: long, php, java, c, cpp: long, go, rust: long
);

#[test(long)]
async fn pypy() {
    let cluster = SharedCluster::with_containers().await;
    check(
        cluster.any(),
        "pypy",
        include_str!("signatures/python.toml"),
    )
    .await;
}

#[test(needs = is_built("jvm"))]
async fn kotlin() {
    let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1)).await;
    check(
        cluster.any(),
        "kotlin",
        include_str!("signatures/kotlin.toml"),
    )
    .await;
}

#[test(needs = is_built("dotnet"))]
async fn csharp() {
    let cluster = Cluster::start(Plan::new(Executor::Docker).nodes(1)).await;
    check(
        cluster.any(),
        "csharp-dotnet",
        include_str!("signatures/csharp.toml"),
    )
    .await;
}
