//! Verdicts on a host whose processors are busy.

use std::time::{Duration, Instant};

use quorun_tests::{Cluster, Executor, Plan};
use serde_json::{Value, json};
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
    let cluster = Cluster::start(Plan::new(Executor::Process).nodes(1).slots(4)).await;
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
    let job = |code: &str| {
        let source = format!("taskset -pc {core} $$ > /dev/null\n{code}");
        let limits = json!({ "cpu_ms": 450, "wall_ms": 1200 });
        json!({ "language": "bash", "source": source, "limits": limits })
    };
    let run = async |job: Value| {
        let began = Instant::now();
        (cluster.any().run(&job).await, began.elapsed())
    };
    // The interactor sleeps while its program waits, for longer than both limits together.
    let mut dialogue = job(&format!("{}\necho done", WORKS.replace("30", "70")));
    dialogue["limits"] = json!({ "cpu_ms": 1200, "wall_ms": 1500 });
    dialogue["tests"] = json!([{}]);
    dialogue["interactor"] =
        json!({ "language": "bash", "source": "read; exit 42", "limits": { "wall_ms": 1500 } });
    let in_session = async |code: &str| {
        let job = job(code);
        let settings = json!({ "language": "bash", "limits": job["limits"] });
        let client = cluster.any();
        let session = client.post_json("/v1/sessions", &settings).await;
        let id = session.expect(201)["id"].as_str().unwrap().to_owned();
        let command = json!({ "command": job["source"] });
        let path = format!("/v1/sessions/{id}/runs");
        client.post_json(&path, &command).await.expect(200)
    };
    let ((right, took), (endless, _), (sleeping, _), (dialogue, _), working, resting) = tokio::join!(
        run(job(WORKS)),
        run(job("while :; do :; done")),
        run(job("sleep 600")),
        run(dialogue),
        in_session(WORKS),
        in_session("sleep 600")
    );
    assert_eq!(working["verdict"], "accepted", "{working}");
    assert!(working["wall_ms"].as_u64() <= Some(1200), "{working}");
    assert_eq!(resting["cause"]["reason"], "wall_time", "{resting}");
    assert_eq!(dialogue["verdict"], "accepted", "{dialogue}");
    assert!(took > Duration::from_millis(1200), "no load: {right}");
    assert_eq!(right["verdict"], "accepted", "{right}");
    assert!(right["wall_ms"].as_u64() <= Some(1200), "{right}");
    assert_eq!(endless["cause"]["reason"], "cpu_time", "{endless}");
    assert_eq!(sleeping["cause"]["reason"], "wall_time", "{sleeping}");
}
