//! Processors, memory, disk and sockets of a container.

use quorun_tests::{Cluster, Executor, Plan, SharedCluster};
use serde_json::json;

use super::create;
use super::disk::{command, printed};
use super::restores::fork;

/// Prints the processors that several runtimes see, and the container's quota in thousandths.
const PROCESSORS: &str = r#"env -i nproc
python3 -c 'import os; print(os.cpu_count()); print(len(os.sched_getaffinity(0)))'
node -p 'os.availableParallelism()'
cd /sys/fs/cgroup; set -- $(cat cpu.max cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us 2> /dev/null)
echo $((1000 * $1 / $2))"#;

#[test]
async fn session_sees_and_gets_its_processors() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let two = std::thread::available_parallelism().unwrap().get().min(2);
    for (cpus, seen) in [(0.5, 1), (two as f64, two)] {
        let original = create(client, &json!({ "limits": { "cpus": cpus } })).await;
        let session = fork(client, &original).await;
        assert_eq!(client.get(&session).await.expect(200)["cpus"], cpus);
        let shown = printed(client, &session, &format!("({PROCESSORS}) || true")).await;
        assert!(shown.starts_with(&format!("{seen}\n").repeat(4)), "{shown}");
        // gVisor has control groups of its own.
        let quota = format!("\n{}\n", cpus * 1000.0);
        assert!(
            shown.ends_with(&quota) || quorun_harness::is_gvisor(),
            "{shown}"
        );
    }
}

#[test]
async fn size_above_a_maximum_is_refused() {
    let plan = Plan::new(Executor::Process)
        .nodes(1)
        .arg("--max-session-cpus=1")
        .arg("--session-memory-mb=8192")
        .arg("--max-session-processes=3000")
        .arg("--session-disk-mb=100");
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let most = json!({ "cpus": 1, "memory_kb": 8 << 20, "processes": 3000, "disk_mb": 100 });
    let session = create(client, &json!({ "limits": most })).await;
    printed(client, &session, "true").await;
    for (name, limit) in most.as_object().unwrap() {
        let limits = json!({ name: limit.as_u64().unwrap() + 1 });
        for (path, request) in [
            ("/v1/sessions", json!({ "limits": limits })),
            (
                &format!("{session}/runs"),
                json!({ "command": "true", "limits": limits }),
            ),
            (
                "/v1/jobs",
                json!({ "language": "bash", "source": "true", "limits": limits }),
            ),
        ] {
            let refused = client.post_json(path, &request).await.expect(422);
            assert_eq!(refused["field"], format!("limits.{name}"), "{refused}");
        }
    }
    for cpus in [0.0, -1.0, 0.01, 1e300] {
        let request = json!({ "limits": { "cpus": cpus } });
        let refused = client.post_json("/v1/sessions", &request).await.expect(422);
        assert_eq!(refused["field"], "limits.cpus", "{refused}");
    }
    for request in [json!({ "cpuCount": 2 }), json!({ "memoryMB": 8193 })] {
        let refused = client.post_json("/e2b/sandboxes", &request).await;
        assert!(refused.status.is_client_error(), "{}", refused.text());
    }
}

/// Opens connections to its own server until one is refused. With an argument, it fills their buffers.
const CONNECTIONS: &str = r#"
import contextlib, socket, sys, time
server, held = socket.create_server(("127.0.0.1", 0)), []
try:
    while True:
        held += [socket.create_connection(server.getsockname()), server.accept()[0]]
        held[-1].send(b"request")
except OSError as error:
    print(len(held) > 4000, error.errno, flush=True)
for end in held if sys.argv[1:] else []:
    with contextlib.suppress(OSError):
        end.send(bytes(1 << 17), socket.MSG_DONTWAIT)
time.sleep(150 if sys.argv[1:] else 0.5)
"#;

/// Sets the size of a buffer, and fills fewer sockets than the limit on their number.
const BUFFERS: &str = r#"
import socket, time
server, held = socket.create_server(("127.0.0.1", 0)), [socket.socket()]
held[0].setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
print(held[0].getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF), flush=True)
sent = 0
while sent < 300 << 20 and len(held) < 1000:
    held += [client := socket.create_connection(server.getsockname(), 100), server.accept()[0]]
    sent += client.send(bytes(2 << 20))
time.sleep(150)
"#;

/// Its parts cannot run side by side, because the limit depends on what the host's sockets hold.
#[test]
async fn many_connections_end_nothing_unless_they_are_full() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let files = [
        json!({ "name": "many.py", "content": CONNECTIONS }),
        json!({ "name": "buffers.py", "content": BUFFERS }),
    ];
    let limits = json!({ "open_files": 4096, "memory_kb": 1 << 20 });
    let session = create(client, &json!({ "files": files, "limits": limits })).await;
    // gVisor does not tell what sockets hold, so their number counts.
    if !quorun_harness::is_gvisor() {
        let script = "sleep 600 > /dev/null 2>&1 & python3 many.py; kill $!";
        assert_eq!(printed(client, &session, script).await, "True 24\n");
        let full = command(client, &session, "python3 buffers.py").await;
        assert_eq!(full["stdout"], "8192\n", "{full}");
        assert_eq!(full["cause"]["reason"], "sockets", "{full}");
    }
    let full = command(client, &session, "python3 many.py fill").await;
    assert_eq!(full["cause"]["reason"], "sockets", "{full}");
}

#[test]
async fn reserved_space_counts_towards_the_disk() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": { "disk_mb": 20 } })).await;
    let script = "exec 2> errors; for name in a a b; do fallocate -l 12M $name; echo $?; done
        fallocate -l 1T c; echo $?; rm a; fallocate -l 12M b; echo $?; grep -c 'No space' errors || true";
    assert_eq!(
        printed(client, &session, script).await,
        quorun_harness::by_kernel("0\n0\n1\n1\n0\n2\n", "1\n1\n1\n1\n1\n0\n")
    );
    let sum = printed(client, &session, "md5sum b").await;
    let copy = fork(client, &session).await;
    assert_eq!(printed(client, &copy, "md5sum b").await, sum);
}
