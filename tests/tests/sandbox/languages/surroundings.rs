//! Things that right programs expect of the host.

use quorun_tests::SharedCluster;
use serde_json::{Value, json};

async fn prints(mut job: Value, expected: &str) {
    let cluster = SharedCluster::with_containers().await;
    (job["limits"]["cpu_ms"], job["limits"]["wall_ms"]) = (json!(20_000), json!(60_000));
    // The second case finds the sandbox as the first did.
    let case =
        json!({ "stdin": job["stdin"].take().as_str().unwrap_or_default(), "expected": expected });
    job["tests"] = json!([case, case]);
    let done = cluster.any().run(&job).await;
    assert_eq!(done["verdict"], "accepted", "{done}");
}

#[test]
async fn program_reaches_its_own_server() {
    let python = "import socket\n\
        server = socket.socket(); server.bind(('localhost', 8000)); server.listen()\n\
        client = socket.create_connection(('localhost', 8000))\n\
        with server.accept()[0] as end: end.send(b'hi')\n\
        print(client.recv(2).decode())";
    let node = "const server = require('http').createServer((_, answer) => answer.end('hi')).listen(8000, async () => {\n\
        console.log(await (await fetch('http://localhost:8000')).text()); process.exit(); });";
    for (language, source) in [("python", python), ("javascript", node)] {
        prints(json!({ "language": language, "source": source }), "hi").await;
    }
}

#[test]
async fn soft_limits_can_be_raised() {
    let source = "from resource import *\n\
        for limit, value in (RLIMIT_STACK, -1), (RLIMIT_CPU, -1), (RLIMIT_NOFILE, 4096): setrlimit(limit, (value, value))\n\
        print(*getrlimit(RLIMIT_STACK))";
    prints(json!({ "language": "python", "source": source }), "-1 -1").await;
}

#[test]
async fn hundred_threads_run() {
    let source = "from threading import *\nall_there = Barrier(101)\n\
        for _ in range(100): Thread(target=all_there.wait, daemon=True).start()\n\
        print(active_count()); all_there.wait()";
    prints(json!({ "language": "python", "source": source }), "101").await;
}

#[test]
async fn address_sanitizer_accepts_a_faultless_program() {
    for language in ["c", "cpp"] {
        prints(json!({ "language": language, "source": "int main(void) {}", "compile_args": ["-fsanitize=address"] }), "").await;
    }
}

#[test]
async fn large_input_is_a_file() {
    let cluster = SharedCluster::with_containers().await;
    let stored = cluster
        .any()
        .post("/v1/files", vec![b'7'; 30 << 20])
        .await
        .json();
    let job = json!({
        "language": "python", "source": "import os; print(len(os.read(0, os.fstat(0).st_size)) >> 20)",
        "stdin_sha256": stored["sha256"], "limits": { "memory_kb": 48 << 10, "wall_ms": 60_000 },
    });
    let done = cluster.any().run(&job).await;
    assert_eq!(done["stdout"], "30\n", "{done}");
}
