//! State of a session after an interrupt, and without its interpreter.

use quorun_tests::{Client, Cluster, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};

use super::{create, run};

/// Limits for a busy host.
pub fn limits() -> Value {
    json!({ "cpu_ms": 20_000, "wall_ms": 60_000 })
}

/// Begins a run, and returns its job once it has printed `begun`.
pub async fn begin(client: &Client, session: &str, request: &Value) -> Value {
    begin_through(client, client, session, request).await
}

/// Works like [`begin`], but submits the run through another node than the one that follows it.
pub async fn begin_through(
    submitter: &Client,
    client: &Client,
    session: &str,
    request: &Value,
) -> Value {
    let begun = submitter
        .post_json(&format!("{session}/runs?wait=0"), request)
        .await
        .expect(202);
    let id = begun["id"].as_str().unwrap();
    let events = client.request(Method::GET, &format!("/v1/jobs/{id}/events"));
    let (mut events, mut seen) = (events.send().await.unwrap(), String::new());
    while !seen.contains("begun") {
        seen += &String::from_utf8_lossy(&events.chunk().await.unwrap().expect(&seen));
    }
    client.job(id).await
}

async fn interrupts_keep_variables(clients: &[&Client]) {
    for (language, endless, print) in [
        (
            "python",
            "x = 7\nprint('begun')\nwhile True: pass",
            "print(x)",
        ),
        (
            "javascript",
            "let x = 7; console.log('begun'); for (;;);",
            "console.log(x)",
        ),
        (
            "javascript",
            "let x = 7; setInterval(console.log, 100, 'begun')",
            "console.log(x)",
        ),
        // The interrupt comes in the middle of a write.
        (
            "javascript",
            "let x = 7; const out = process.stdout;
            out._write = () => { delete out._write; require('fs').writeSync(1, 'begun\\n'); for (;;); };
            console.log()",
            "console.log(x)",
        ),
        (
            "bash",
            "x=7; echo begun; while :; do sleep 0.1; done",
            "echo $x",
        ),
    ] {
        // All nodes but one pass the signal on.
        for client in clients {
            let session =
                create(client, &json!({ "language": language, "limits": limits() })).await;
            begin(client, &session, &json!({ "code": endless })).await;
            let ended = client
                .post(&format!("{session}/interrupt"), "")
                .await
                .expect(200);
            assert_eq!(ended["verdict"], "runtime_error", "{ended}");
            let next = run(client, &session, print).await;
            assert_eq!(next["stdout"], "7\n", "{ended} {next}");
        }
    }
}

#[test]
async fn interrupt_keeps_variables() {
    let cluster = SharedCluster::join().await;
    interrupts_keep_variables(&[cluster.client(1), cluster.client(2)]).await;
}

#[test]
async fn interrupt_keeps_variables_in_containers() {
    let cluster = SharedCluster::with_containers().await;
    interrupts_keep_variables(&[cluster.any()]).await;
}

#[test]
async fn ignored_interrupt_cancels_run() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": limits() })).await;
    let code =
        "import signal, time\nsignal.signal(2, signal.SIG_IGN)\nprint('begun')\ntime.sleep(55)";
    begin(client, &session, &json!({ "code": code })).await;
    let ended = client
        .post(&format!("{session}/interrupt"), "")
        .await
        .expect(200);
    assert_eq!(ended["verdict"], "cancelled");
    assert_eq!(ended["stdout"], "begun\n");
}

#[test]
async fn lost_run_is_reported_on_request() {
    let mut cluster = Cluster::of_processes().await;
    let session = create(cluster.any(), &json!({ "limits": limits() })).await;
    run(cluster.any(), &session, "x = 1").await;
    let request =
        json!({ "code": "import time\nx = 2\nprint('begun')\ntime.sleep(55)", "repeat": false });
    let job = begin(cluster.any(), &session, &request).await;
    let victim = job["node"].as_u64().unwrap();
    cluster.node(victim).kill();
    let client = cluster.client(victim % 3 + 1);
    let lost = client.finished(job["id"].as_str().unwrap()).await;
    assert_eq!(
        (&lost["verdict"], &lost["attempts"]),
        (&json!("internal_error"), &json!(1))
    );
    let next = run(client, &session, "print(x)").await;
    assert_eq!(next["stdout"], "1\n");
    assert_eq!(
        next["restored"],
        json!({ "from_run": 1, "state": "full", "lost": [], "changed": [], "processes": [] })
    );
}

#[test]
async fn variables_are_restored_or_named() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    for (language, first, second, shown, lost) in [
        (
            "python",
            "import xml.dom.minidom",
            "xml.dom.minidom.Node.TEXT_NODE",
            "3",
            &[][..],
        ),
        (
            "python",
            "class A:\n    def f(self): return 1\nA.f = lambda a: 2",
            "A().f()",
            "2",
            &[],
        ),
        ("python", "x = 1\n'x' * 11_000_000", "x", "1", &[]),
        (
            "javascript",
            "let f; { let n = 5; f = () => n }; function g() { return 1 }",
            "g()",
            "1",
            &["f"],
        ),
        (
            "python",
            "with open('a', 'x') as f: f.write('abc')\nwith open('a', 'rb', 0) as g: pass\nh = open('a')",
            "f.closed, f.name, g.mode, open('a').read()",
            "(True, 'a', 'rb', 'abc')",
            &["h"],
        ),
        ("python", "class A:\n    n = 0\nA.n = 4", "A.n", "4", &[]),
        (
            "python",
            "s = \"\"\"\n%a\n!b\"\"\"\n%matplotlib inline",
            "len(s)",
            "6",
            &[],
        ),
        (
            "python",
            "!mkdir lib; echo n=5 > lib/m.py\nimport sys\nsys.path.append('lib')\nimport m",
            "m.n",
            "5",
            &[],
        ),
        (
            "python",
            "!echo 'class M: pass' > m.py\nimport m\no = [m.M()]\nx = 1\n!rm m.py",
            "x",
            "1",
            &["m", "o"],
        ),
        (
            "python",
            "!mkdir d; echo 1 > d/f; chmod 500 d",
            "int(open('d/f').read())",
            "1",
            &[],
        ),
        (
            "javascript",
            "const { join } = require('path'), os = require('os')",
            "join('a', os.EOL).length",
            "3",
            &[],
        ),
        (
            "javascript",
            "const x = await Promise.resolve(1), y = 2",
            "const x = 5; x + y",
            "7",
            &[],
        ),
        (
            "javascript",
            "class A { f() { return 8 } }; const a = new A(), all = [a]",
            "a.f()",
            "8",
            &["all"],
        ),
        (
            "javascript",
            "const next = ((n) => () => ++n)(0), { max } = Math",
            "typeof next",
            "'undefined'",
            &["max", "next"],
        ),
    ] {
        let session = create(
            client,
            &json!({ "language": language, "idle_s": 0, "limits": limits() }),
        )
        .await;
        let before = run(client, &session, first).await;
        assert_eq!(before["verdict"], "accepted", "{before}");
        // A run without code does not use up the news.
        client.delete(&format!("{session}/files/none")).await;
        let after = run(client, &session, second).await;
        assert_eq!(after["results"][0]["text/plain"], shown, "{first}: {after}");
        assert_eq!(after["restored"]["lost"], json!(lost), "{first}");
    }
}

#[test]
async fn unchanged_small_files_are_stored_once() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({ "idle_s": 0, "limits": limits() })).await;
    run(
        client,
        &session,
        "for n in range(10): open(str(n), 'w').write(str(n) * 100_000)",
    )
    .await;
    let changed = run(
        client,
        &session,
        "open('3', 'w').write(open('4').read()[:2])",
    )
    .await;
    assert_eq!(changed["verdict"], "accepted", "{changed}");
    let stored = client.get("/v1/files").await.expect(200);
    assert_eq!(stored["files"].as_array().unwrap().len(), 1, "{stored}");
    assert_eq!(client.get(&format!("{session}/files/3")).await.text(), "44");
    assert_eq!(
        client.get(&format!("{session}/files/7")).await.text(),
        "7".repeat(100_000)
    );
}
