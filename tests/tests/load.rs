//! Verdicts on a machine whose processors are busy.

use std::time::{Duration, Instant};

use quorun_tests::{Cluster, Executor, Plan};
use serde_json::json;
use tokio::process::Command;

/// Uses 0.3 s of CPU time, most of it in short processes that have ended when the limit is reached.
const WORKS: &str = "while read -ra s < /proc/$$/stat; ((s[13] + s[14] + s[15] + s[16] < 30)); do
    (for ((n = 0; n < 2000; n++)); do :; done)
done";

/// Returns the first core that this process may use.
fn core() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, list) = status.split_once("Cpus_allowed_list:").unwrap();
    let digits = list.trim_start().chars().take_while(char::is_ascii_digit);
    digits.collect()
}

#[test]
async fn waiting_for_a_processor_decides_no_verdict() {
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1).slots(3)).await;
    let core = core();
    // Each has a session of its own, because the kernel may share a core among sessions.
    let _busy = [(); 5].map(|()| {
        Command::new("setsid")
            .args(["taskset", "-c", &core, "bash", "-c"])
            .arg("while ((SECONDS < 60)); do :; done")
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    });
    let run = async |code: &str| {
        let source = format!("taskset -pc {core} $$ > /dev/null\n{code}");
        let limits = json!({ "cpu_ms": 450, "wall_ms": 1200 });
        let job = json!({ "language": "bash", "source": source, "limits": limits });
        let began = Instant::now();
        (cluster.any().run(&job).await, began.elapsed())
    };
    let ((right, took), (endless, _), (sleeping, _)) =
        tokio::join!(run(WORKS), run("while :; do :; done"), run("sleep 600"));
    assert!(took > Duration::from_millis(1200), "no load: {right}");
    assert_eq!(right["verdict"], "accepted", "{right}");
    assert!(right["wall_ms"].as_u64() <= Some(1200), "{right}");
    assert_eq!(endless["cause"]["reason"], "cpu_time", "{endless}");
    assert_eq!(sleeping["cause"]["reason"], "wall_time", "{sleeping}");
}
