//! Verdicts on time and memory that a jury can defend.

use quorun_tests::{Cluster, SharedCluster};
use serde_json::{Value, json};

/// Returns a job in which two Python programs talk, in a visible and in a hidden case.
fn dialogue(source: &str, interactor: &str) -> Value {
    let limits = json!({ "cpu_ms": 20_000, "wall_ms": 60_000 });
    json!({
        "language": "python", "source": source, "tests": [{}, { "hidden": true }], "accept_any_output": true,
        "limits": limits,
        "interactor": { "language": "python", "source": format!("import os, sys, time\n{interactor}"), "limits": limits },
    })
}

#[test]
async fn end_of_either_stream_is_passed_on() {
    passes_on_ends(SharedCluster::with_containers().await).await;
}

#[test]
async fn end_of_either_stream_is_relayed() {
    passes_on_ends(SharedCluster::join().await).await;
}

async fn passes_on_ends(cluster: SharedCluster) {
    for (source, interactor) in [
        (
            "print(open('/dev/stdin').read(), end='')",
            "os.write(1, b'7\\n'); os.close(1); sys.exit(42 if input() == '7' else 43)",
        ),
        (
            "import os; os.write(1, b'7\\n'); os.close(1); assert input() == '7'",
            "print(sys.stdin.read()); sys.exit(42)",
        ),
    ] {
        let done = cluster.any().run(&dialogue(source, interactor)).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
        assert_eq!(done["tests"][0]["stdout"], "7\n", "{done}");
    }
}

fn root() -> Result<(), String> {
    let is_root = rustix::process::geteuid().is_root();
    is_root
        .then_some(())
        .ok_or_else(|| "only root's nodes reach their sandboxes through sockets".to_owned())
}

#[test(needs = root())]
async fn nothing_lies_between_the_two_in_a_hidden_case() {
    let cluster = SharedCluster::with_containers().await;
    let same_pipes =
        "sys.exit(42 if input() == f'{os.fstat(1).st_ino} {os.fstat(0).st_ino}' else 43)";
    let job = dialogue(
        "import os; print(os.fstat(0).st_ino, os.fstat(1).st_ino)",
        same_pipes,
    );
    let done = cluster.any().run(&job).await;
    assert_eq!(done["tests"][1]["verdict"], "accepted", "{done}");
}

#[test]
async fn program_is_blamed_for_what_it_does_to_the_interactor() {
    let cluster = SharedCluster::with_containers().await;
    let flood = dialogue(
        "import os\nwhile True: os.write(1, b'x' * 65536)",
        "input(); sys.exit(43)",
    );
    let done = cluster.any().run(&flood).await;
    assert_eq!(
        [&done["tests"][0]["verdict"], &done["tests"][1]["verdict"]],
        ["output_limit"; 2],
        "{}",
        done["message"]
    );
    // The program fails only because the interactor has finished with it.
    let done = cluster
        .any()
        .run(&dialogue(
            "input()",
            "os.close(1); time.sleep(1); os._exit(43)",
        ))
        .await;
    assert_eq!(done["verdict"], "wrong_answer", "{done}");
}

#[test]
async fn time_of_the_interactor_is_not_the_programs() {
    let cluster = SharedCluster::with_containers().await;
    for (interactor, verdict) in [
        (
            "time.sleep(6); print(flush=True); input(); sys.exit(42)",
            // gVisor does not say what a process waits for.
            quorun_harness::by_kernel("accepted", "time_limit"),
        ),
        (
            "end = time.time() + 6\nwhile time.time() < end: pass\nprint(flush=True); input(); sys.exit(42)",
            "accepted",
        ),
        (
            "import select; select.select([0], [], []); sys.exit(42)",
            "time_limit",
        ),
    ] {
        let mut job = dialogue("print(input())", interactor);
        (job["tests"], job["limits"]) = (json!([{}]), json!({ "wall_ms": 5000 }));
        let done = cluster.any().run(&job).await;
        assert_eq!(done["verdict"], verdict, "{done}");
    }
}

#[test]
async fn near_miss_runs_again_and_shows_its_time() {
    let cluster = Cluster::start(super::with_containers().await.nodes(1)).await;
    let client = cluster.any();
    let tests = json!([{ "stdin": "0" }, { "stdin": "1.2" }, { "stdin": "99" }]);
    let problem = json!({ "tests": tests, "accept_any_output": true, "stop_on_failure": false,
        "limits": { "cpu_ms": 1000, "wall_ms": 60_000 } });
    let request = client.request(reqwest::Method::PUT, "/v1/problems/near-miss");
    client.send(request.json(&problem)).await.expect(201);
    let source = "import time\nend = float(input())\nwhile time.process_time() < end: pass";
    let done = client
        .run(&json!({ "problem": "near-miss", "language": "python", "source": source }))
        .await;
    assert_eq!(done["tests"][0]["verdict"], "accepted", "{done}");
    for (case, least_ms, words, is_repeated) in [
        (1, 1150, "it ended after", true),
        (2, 2000, "it was stopped after", false),
    ] {
        let case = &done["tests"][case];
        let message = case["message"].as_str().unwrap_or_default();
        assert_eq!(case["verdict"], "time_limit", "{case}");
        assert!(
            case["cpu_ms"].as_u64() >= Some(least_ms) && message.contains(words),
            "{case}"
        );
        assert_eq!(
            message.contains("second run; the first took"),
            is_repeated,
            "{case}"
        );
    }
}

#[test]
async fn memory_limit_is_exact() {
    let cluster = SharedCluster::with_containers().await;
    let source = r#"#include <stdio.h>
        #include <stdlib.h>
        #include <unistd.h>
        int main(void) {
            long size; if (scanf("%ld", &size) != 1) return 1;
            volatile char *bytes = malloc(size <<= 20);
            for (long i = 0; i < size; i += 4096) { bytes[i] = 1; if (i == 200 << 20) sleep(1); }
            if (getchar() == '!') sleep(1);
        }"#;
    // In gVisor, only memory that is held for a moment is seen, in pages of 2 MiB.
    let sizes = quorun_harness::by_kernel(["255", "257"], ["250!", "257!"]);
    let tests = sizes.map(|size| json!({ "stdin": size }));
    let limits = json!({ "memory_kb": 256 << 10, "cpu_ms": 20_000, "wall_ms": 60_000 });
    let done = cluster
        .any()
        .run(&json!({ "language": "c", "source": source, "tests": tests, "limits": limits }))
        .await;
    assert_eq!(
        [&done["tests"][0]["verdict"], &done["tests"][1]["verdict"]],
        ["accepted", "memory_limit"],
        "{done}"
    );
}

#[test]
async fn programs_cannot_leave_the_core_of_their_slot() {
    let cluster = Cluster::start(
        super::with_containers()
            .await
            .nodes(1)
            .slots(1)
            .arg("--cores=0"),
    )
    .await;
    let source = "import os\nos.sched_setaffinity(0, range(64))\nprint(os.sched_getaffinity(0))";
    let done = cluster
        .any()
        .run(&json!({ "language": "python", "source": source }))
        .await;
    assert_eq!(done["stdout"], "{0}\n", "{done}");
}
