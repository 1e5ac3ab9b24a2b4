//! Time limits of runs, and the time for restoring and saving, which is beyond them.

use quorun_tests::SharedCluster;
use serde_json::json;

use super::restores::{fork, shown};
use super::{create, run};

/// Limits that only a program that computes without end reaches, even on a busy host.
fn limits() -> serde_json::Value {
    json!({ "cpu_ms": 1000, "wall_ms": 60_000 })
}

#[test]
async fn run_at_its_time_limit_keeps_what_it_did() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    for (language, endless, probe) in [
        (
            "python",
            json!({ "code": "x = 2\nwith open('f', 'w') as f: f.write('f')\nwhile True: pass" }),
            "print(x, open('f').read())",
        ),
        (
            "python",
            json!({ "code": "try:\n    x = 0\n    while True: pass\nfinally:\n    x = '2 f'\n    while True: pass" }),
            "print(x)",
        ),
        (
            "python",
            json!({ "command": "printf '2 f' > f; while :; do :; done" }),
            "print(open('f').read())",
        ),
        (
            "bash",
            json!({ "code": "printf '2 f' > f; trap '' INT; while :; do :; done" }),
            "cat f",
        ),
    ] {
        let session = create(client, &json!({ "language": language, "limits": limits() })).await;
        let ended = client.post_json(&format!("{session}/runs"), &endless).await;
        let ended = ended.expect(200);
        assert_eq!(ended["cause"]["reason"], "cpu_time", "{ended}");
        assert!(
            ended["not_saved"].is_null() && ended["exit_code"].is_null(),
            "{ended}"
        );
        let copy = fork(client, &session).await;
        assert_eq!(shown(&run(client, &copy, probe).await), "2 f", "{endless}");
    }
}

#[test]
async fn code_that_ignores_its_time_limit_keeps_only_files() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": limits() })).await;
    run(client, &session, "x = 1").await;
    let code = "import signal\nsignal.signal(signal.SIGXCPU, signal.SIG_IGN)\nx = 2\nopen('f', 'w').write('f')\nwhile True: pass";
    let endless = run(client, &session, code).await;
    assert_eq!(endless["verdict"], "time_limit");
    assert_eq!(
        endless["not_saved"],
        "the run was ended before it could save its variables; its files are saved"
    );
    let after = run(client, &session, "import os\nx, os.path.exists('f')").await;
    assert_eq!(shown(&after), "(1, True)");
    assert_eq!(after["restored"]["from_run"], 1);
}

#[test]
async fn restoring_and_saving_do_not_count() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let slow = "\
import time
def compute():
    end = time.process_time() + 1.2
    while time.process_time() < end: pass
    return Slow()
class Slow:
    def __reduce__(self):
        compute()
        return compute, ()";
    let files = [json!({ "name": "slow.py", "content": slow })];
    let session = create(
        client,
        &json!({ "files": files, "limits": limits(), "idle_s": 0 }),
    )
    .await;
    for code in ["import slow\nx = slow.Slow()", "del x"] {
        let ran = run(client, &session, code).await;
        assert_eq!(ran["verdict"], "accepted", "{ran}");
        // The owner is charged for it nevertheless.
        assert!(ran["cpu_ms"].as_u64().unwrap() >= 1200, "{ran}");
    }
}
