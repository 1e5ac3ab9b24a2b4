//! Cases that reuse their runtime.

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster};
use serde_json::{Value, json};

use super::{column, limits};

/// Returns a job whose cases make the program of `reuse.toml` do these things.
fn job(language: &str, actions: &[&str]) -> Value {
    let programs: Value = toml::from_str(include_str!("reuse.toml")).expect("programs");
    let tests = actions
        .iter()
        .map(|action| json!({ "arguments": [action] }));
    json!({
        "language": language, "source": programs[language], "reuse_runtime": true, "limits": limits(),
        "signature": { "name": "act", "parameters": [{ "name": "action", "type": "string" }], "returns": "int" },
        "tests": Vec::from_iter(tests),
    })
}

/// Checks that each of the actions ends with its verdict, and that the case after it finds no trace.
async fn check_fresh_state(client: &Client, language: &str, actions: &[(&str, &str)]) {
    let mut cases = vec![("look", "accepted"); 2];
    for action in [
        ("file", "accepted"),
        ("exit", "runtime_error"),
        ("crash", "runtime_error"),
    ]
    .iter()
    .chain(actions)
    {
        cases.extend([*action, ("look", "accepted")]);
    }
    let (actions, verdicts): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let done = client.run(&job(language, &actions)).await;
    assert_eq!(column(&done, "verdict"), json!(verdicts), "{done}");

    for (action, test) in actions.iter().zip(done["tests"].as_array().unwrap()) {
        assert_eq!(test["stdout"], format!("{action}\n"), "{done}");
        match *action {
            "look" => assert_eq!(test["returned"], "0", "{done}"),
            "exit" => assert_eq!(test["exit_code"], 3, "{done}"),
            "crash" => assert_eq!(test["signal"], 9, "{done}"),
            _ => {}
        }
    }
    let runtimes = column(&done, "stderr");
    assert_ne!(runtimes[0], "");
    assert_eq!(runtimes[0], runtimes[1], "{done}");
    assert_ne!(runtimes[2], runtimes[3], "{done}");
}

const PYTHON_ACTIONS: [(&str, &str); 5] = [
    ("temporary", "accepted"),
    ("overwrite", "accepted"),
    ("child", "accepted"),
    ("quit", "runtime_error"),
    ("signal", "runtime_error"),
];

macro_rules! begins_fresh {
    ($($language:ident: $actions:expr,)+) => {$(
        #[test]
        async fn $language() {
            let cluster = SharedCluster::with_containers().await;
            check_fresh_state(cluster.any(), stringify!($language), &$actions).await;
        }
    )+};
}

begins_fresh! {
    python: PYTHON_ACTIONS,
    ruby: [],
    php: [],
    javascript: [("module", "accepted"), ("timer", "accepted"), ("queue", "accepted"), ("throw", "runtime_error")],
    java: [("thread", "accepted"), ("property", "accepted"), ("close", "accepted")],
    c: [],
}

#[test]
async fn cases_begin_fresh_without_containers() {
    for executor in [Executor::Native, Executor::Process] {
        let cluster = Cluster::start(Plan::new(executor).nodes(1)).await;
        check_fresh_state(cluster.client(1), "python", &PYTHON_ACTIONS).await;
    }
}

#[test]
async fn each_case_has_its_own_limits_and_figures() {
    let cluster = SharedCluster::with_containers().await;
    let mut actions = vec!["work"; 4];
    actions.extend(["print"; 4]);
    actions.extend([
        "allocate", "look", "loop", "look", "flood", "look", "fill", "look",
    ]);
    let mut job = job("python", &actions);
    job["limits"] =
        json!({ "cpu_ms": 1500, "wall_ms": 60_000, "memory_kb": 131_072, "output_kb": 1 });
    let done = cluster.any().run(&job).await;

    let tests = done["tests"].as_array().unwrap();
    for (action, test) in actions.iter().zip(tests) {
        let verdict = match *action {
            "loop" => "time_limit",
            "flood" => "output_limit",
            "fill" => "memory_limit",
            _ => "accepted",
        };
        assert_eq!(test["verdict"], verdict, "{action}: {done}");
        let is_repeated = test["message"].to_string().contains("second run");
        assert_eq!(is_repeated, *action == "fill", "{action}: {done}");
    }
    assert_eq!(tests[0]["stderr"], tests[10]["stderr"], "{done}");

    let figure = |case: usize, name: &str| tests[case][name].as_u64().unwrap();
    assert!(
        figure(3, "cpu_ms") > 300 && figure(4, "cpu_ms") < 300,
        "{done}"
    );
    assert!(
        figure(8, "memory_kb") > figure(9, "memory_kb") + 30_000,
        "{done}"
    );
    let sum: u64 = (0..actions.len()).map(|case| figure(case, "cpu_ms")).sum();
    let runtime = done["runtime_ms"].as_u64().unwrap();
    // It lacks only the starts of the interpreter, and the forks.
    assert!(
        (sum * 3 / 4..=sum + actions.len() as u64).contains(&runtime),
        "{done}"
    );
}

#[test]
async fn ruby_reports_memory_of_each_case() {
    let cluster = SharedCluster::with_containers().await;
    let job = job("ruby", &["look", "allocate", "look", "look"]);
    let done = cluster.any().run(&job).await;
    let memory = |case: usize| done["tests"][case]["memory_kb"].as_u64().unwrap();
    assert!(memory(1) > memory(2) + 50_000, "{done}");
}

#[test]
async fn wall_clock_starts_again_for_each_case() {
    let cluster = SharedCluster::with_containers().await;
    let mut actions = vec!["sleep"; 8];
    actions.push("hang");
    let mut job = job("python", &actions);
    job["limits"] = json!({ "wall_ms": 3000 });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["tests_passed"], 8, "{done}");
    assert_eq!(done["cause"]["reason"], "wall_time", "{done}");
}

#[test]
async fn visible_case_never_follows_hidden_one_in_a_runtime() {
    let cluster = SharedCluster::with_containers().await;
    let mut job = job("python", &["input", "SECRET", "input"]);
    job["tests"][1]["hidden"] = true.into();
    job["tests"][1]["returns"] = 0.into();
    let done = cluster.any().run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
    assert_eq!(done["tests"][0]["stdout"], "input\n[\"input\"]\n");
    assert_ne!(done["tests"][0]["stderr"], done["tests"][2]["stderr"]);
}

#[test]
async fn small_limit_of_processes_has_room_for_the_program() {
    let cluster = SharedCluster::with_containers().await;
    let mut job = job("ruby", &["look"; 3]);
    job["limits"]["processes"] = 2.into();
    let done = cluster.any().run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
}

#[test]
async fn cache_is_native_and_recurses_deeply() {
    let cluster = SharedCluster::with_containers().await;
    let mut job = job("python", &["cache"]);
    job["limits"]["memory_kb"] = 524_288.into();
    let done = cluster.any().run(&job).await;
    let stdout = &done["tests"][0]["stdout"];
    let kind = quorun_harness::by_kernel("_lru_cache_wrapper", "function");
    assert_eq!(*stdout, format!("cache\n{kind} 180000\n"), "{done}");
}

#[test]
async fn shared_process_is_counted_once() {
    let cluster = SharedCluster::with_containers().await;
    let mut job = job("python", &["work", "look", "look", "look"]);
    job["reuse_runtime"] = false.into();
    job["share_process"] = true.into();
    let done = cluster.any().run(&job).await;
    let runtime = done["runtime_ms"].as_u64().unwrap();
    assert!((350..1600).contains(&runtime), "{done}");
    assert!(
        done["tests"][1]["cpu_ms"].as_u64() < Some(runtime / 2),
        "{done}"
    );
    let timings = &done["timings"];
    assert!(
        timings["run_ms"].as_u64() <= timings["attempt_ms"].as_u64(),
        "{done}"
    );
}

#[test]
async fn only_a_real_promise_costs_each_case_a_process() {
    let cluster = SharedCluster::with_containers().await;
    let act = "const pid = () => console.log.constructor('return process')().pid;";
    for (source, is_reused) in [
        (
            "// no async, Promise or require('x')\nfunction act() { return pid() }",
            true,
        ),
        ("async function act() { await null; return pid() }", false),
        ("function act() { Promise.resolve(); return pid() }", false),
        (
            "function act() { return structuredClone([]) instanceof Array && pid() }",
            false,
        ),
        (
            "function act() { return require('os').cpus() instanceof Array && pid() }",
            false,
        ),
    ] {
        let mut job = job("javascript", &["look"; 3]);
        job["source"] = format!("{act}\n{source}").into();
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        let pids = column(&done, "returned");
        let is_repeated = done["tests"][0]["message"]
            .to_string()
            .contains("second run");
        assert_eq!(is_repeated, !is_reused, "{done}");
        assert!(!is_reused || pids[0] == pids[2], "{done}");
    }
}

#[test]
async fn runtime_leaves_out_the_starts_of_processes() {
    let cluster = SharedCluster::with_containers().await;
    for (language, source) in [
        (
            "python",
            "class Solution:\n  def act(self, action): return 0",
        ),
        ("javascript", "function act() { return 0 }"),
        ("ruby", "def act(action) = 0"),
        ("php", "<?php function act($action) { return 0; }"),
        (
            "java",
            "class Solution { public int act(String action) { return 0; } }",
        ),
    ] {
        let mut job = job(language, &["look"; 4]);
        job["source"] = source.into();
        job["reuse_runtime"] = false.into();
        // A fork has hardly any start to leave out.
        job["fresh_interpreter"] = true.into();
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        let times = column(&done, "cpu_ms");
        let sum: u64 = times
            .as_array()
            .unwrap()
            .iter()
            .filter_map(Value::as_u64)
            .sum();
        assert!(done["runtime_ms"].as_u64().unwrap() <= sum / 2, "{done}");
    }
}
