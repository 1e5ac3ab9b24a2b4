//! Programs and interactors that misbehave: every pair ends with the right verdict, and gives its
//! slot back.

use quorun_tests::chaos::mix::scripts::{Judge, Pair, Program, Role};
use quorun_tests::{Cluster, Executor, Plan, eventually, slots};
use serde_json::json;

const AC: &str = "accepted";
const WA: &str = "wrong_answer";
const RE: &str = "runtime_error";
const TL: &str = "time_limit";
const OL: &str = "output_limit";
const IE: &str = "internal_error";

/// The interactors of the columns.
const INTERACTORS: [Judge; 9] = [
    Judge::Fair,
    Judge::Chatters,
    Judge::Floods,
    Judge::LeavesChildren,
    Judge::AcceptsEarly,
    Judge::ClosesStreams,
    Judge::RejectsEarly,
    Judge::Crashes,
    Judge::Sleeps,
];

#[rustfmt::skip]
const VERDICTS: [(Program, [&str; 9]); 10] = [
    (Program::Right,          [AC, AC, AC, AC, AC, AC, WA, IE, IE]),
    (Program::Slow,           [AC, AC, AC, AC, AC, AC, WA, IE, IE]),
    (Program::Chatters,       [AC, AC, AC, AC, AC, AC, WA, IE, IE]),
    (Program::LeavesChildren, [AC, AC, AC, AC, AC, AC, WA, IE, IE]),
    (Program::Wrong,          [WA, WA, WA, WA, AC, AC, WA, IE, IE]),
    (Program::EndsEarly,      [WA, WA, WA, WA, AC, AC, WA, IE, IE]),
    (Program::ClosesStreams,  [WA, WA, WA, WA, AC, AC, WA, IE, IE]),
    (Program::Crashes,        [RE, RE, RE, RE, RE, RE, WA, IE, IE]),
    (Program::Floods,         [OL, OL, OL, OL, OL, OL, WA, IE, IE]),
    (Program::Sleeps,         [TL, TL, TL, TL, TL, TL, WA, IE, IE]),
];

#[test]
async fn every_pair_ends_with_its_verdict() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1).slots(4)).await;
    let client = cluster.any();
    let mut jobs = Vec::new();
    for (program, verdicts) in VERDICTS {
        for (judge, verdict) in INTERACTORS.into_iter().zip(verdicts) {
            let role = Role::Interactor;
            let pair = Pair {
                program,
                judge,
                role,
            };
            assert_eq!(pair.verdict(), verdict, "chaos expects another: {pair:?}");
            let mut job = pair.judging(false);
            job["language"] = json!("bash");
            job["source"] = json!(program.source());
            job["tests"] = json!([{ "stdin": "21\n" }]);
            jobs.push((pair, verdict, client.submit(&job).await));
        }
    }
    for (pair, verdict, id) in jobs {
        let job = client.finished(&id).await;
        assert_eq!(job["verdict"], verdict, "{pair:?}: {job}");
        assert_eq!(job["attempts"], 1, "{pair:?}: {job}");
        let message = job["message"].as_str().unwrap_or_default();
        let is_blamed = message.starts_with("test 1 of 1: the interactor");
        assert_eq!(is_blamed, verdict == IE, "{pair:?}: {job}");
    }
    eventually("all slots are free", async || slots::are_free(client).await).await;
}

#[test]
async fn failure_after_the_interactor_has_ended_the_dialogue_is_not_reported() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let job = json!({
        "language": "bash", "source": "read line; echo no answer >&2; exit 1", "tests": [{}],
        "interactor": { "language": "bash", "source": "exec >&-; read line; exit 43" },
    });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["verdict"], WA, "{done}");
    assert_eq!(done["message"], "test 1 of 1", "{done}");
    assert!(done["exit_code"].is_null(), "{done}");
}

/// Returns a Python program whose stdout ends well before it can be reaped. The kernel frees the files
/// of a process after its exit, some of them after its stdout.
fn slow_to_end(last_line: &str) -> String {
    format!(
        "import os, time\n\
        for place in 0, 9:\n\
        \x20   file = os.memfd_create('slow'); os.posix_fallocate(file, 0, 200 << 20)\n\
        \x20   os.dup2(file, place); os.close(file)\n\
        {last_line}"
    )
}

#[test]
async fn interactor_decides_although_the_program_reaches_a_limit_during_its_exit() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    for (code, verdict) in [(43, WA), (3, IE), (42, OL)] {
        let job = json!({
            "language": "bash", "source": Program::Floods.source(), "tests": [{}],
            "limits": Program::Floods.limits(),
            "interactor": {
                "language": "python", "source": slow_to_end(&format!("os._exit({code})")),
                "limits": { "memory_kb": 512 << 10, "cpu_ms": 20_000, "wall_ms": 60_000 },
            },
        });
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], verdict, "{code}: {}", done["message"]);
    }
}

#[test]
async fn limit_counts_although_the_interactor_has_closed_its_stdout() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let job = json!({
        "language": "python", "source": slow_to_end("time.sleep(600)"), "tests": [{}, { "hidden": true }],
        "limits": { "memory_kb": 512 << 10, "cpu_ms": 20_000, "wall_ms": 1500 },
        "interactor": { "language": "bash", "source": "exec >&-; read line; exit 43" },
    });
    let done = cluster.any().run(&job).await;
    for case in done["tests"].as_array().expect("cases") {
        assert_eq!(case["verdict"], TL, "{done}");
    }
}

#[test]
async fn crash_counts_although_the_interactor_notices_it_first() {
    let source = slow_to_end("os._exit(3)");
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1)).await;
    let job = json!({
        "language": "python", "source": source, "tests": [{}, {}, { "hidden": true }, { "hidden": true }],
        "limits": { "memory_kb": 512 << 10, "cpu_ms": 20_000, "wall_ms": 60_000 },
        "interactor": { "language": "bash", "source": "read line; exit 43" },
    });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["exit_code"], 3, "{done}");
    for case in done["tests"].as_array().expect("cases") {
        assert_eq!(case["verdict"], RE, "{done}");
    }
}
