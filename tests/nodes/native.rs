//! The guards of the native executor, tried on files, sockets and a process of the test.

use std::fs::Permissions;
use std::net::{TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use quorun_harness::{landlock, namespaces};
use quorun_tests::toolchains::program_behind;
use quorun_tests::{Client, Cluster, Executor, Plan, eventually};
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process};
use serde_json::{Value, json};

const ESCAPES: &str = include_str!("native/escapes.py");
const ORDINARY: &str = include_str!("native/ordinary.py");

/// One language, so that the node tries no compilers.
const LANGUAGES: &str = r#"
image = "quorun/sandbox"
limits = { cpu_ms = 20000, wall_ms = 60000 }
language = [{ name = "python", source = "main.py", run = ["python3", "{source}"] }]
"#;

/// Declares a test for each isolation. Its function gets the name of that.
macro_rules! with_each_isolation {
    ($($test:ident),*) => {$(
        mod $test {
            #[test(needs = quorun_harness::namespaces())]
            async fn namespaces() {
                super::$test("namespaces").await;
            }

            #[test(needs = quorun_harness::landlock())]
            async fn landlock() {
                super::$test("landlock").await;
            }
        }
    )*};
}

with_each_isolation!(
    escapes_fail_with_every_version_of_landlock,
    limits_have_their_verdicts,
    programs_end_with_their_supervisor_and_their_node,
    session_is_confined_and_outlives_its_node
);

/// Things that programs must not reach. Their modes allow everybody everything.
struct Bait {
    directory: tempfile::TempDir,
    process: Child,
    port: TcpListener,
    udp_port: UdpSocket,
    _sockets: (UnixListener, UnixListener, UnixListener, UnixDatagram),
}

impl Bait {
    fn lay() -> Self {
        // In `/tmp` and `/var/tmp`, programs would find their own directory instead.
        let directory = tempfile::tempdir_in("/run/lock").unwrap();
        let path = directory.path();
        std::fs::create_dir(path.join("toolchain")).unwrap();
        for name in ["secret", "toolchain/tool", "languages.toml"] {
            std::fs::write(path.join(name), LANGUAGES).unwrap();
        }
        let name = SocketAddr::from_abstract_name(path.to_str().unwrap()).unwrap();
        let bait = Self {
            process: Command::new("cat")
                .stdin(Stdio::piped())
                .process_group(0)
                .spawn()
                .unwrap(),
            port: TcpListener::bind("127.0.0.1:0").unwrap(),
            udp_port: UdpSocket::bind("127.0.0.1:0").unwrap(),
            _sockets: (
                UnixListener::bind(path.join("toolchain/stream")).unwrap(),
                UnixListener::bind(path.join("stream")).unwrap(),
                UnixListener::bind_addr(&name).unwrap(),
                UnixDatagram::bind(path.join("toolchain/datagram")).unwrap(),
            ),
            directory,
        };
        for name in ". secret stream toolchain toolchain/tool toolchain/stream toolchain/datagram"
            .split(' ')
        {
            let path = bait.directory.path().join(name);
            std::fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
        }
        bait
    }

    fn native(&self, isolation: &str) -> Plan {
        let directory = self.directory.path().display();
        self.plan(Executor::Native)
            .arg(format!("--native-isolation={isolation}"))
            .arg(format!("--native-read={directory}/toolchain"))
            .env("TMPDIR", &directory.to_string())
    }

    fn plan(&self, executor: Executor) -> Plan {
        let directory = self.directory.path().display();
        Plan::new(executor)
            .nodes(1)
            .slots(1)
            .arg(format!("--languages={directory}/languages.toml"))
    }

    fn variables(&self, data: &Path) -> Value {
        let port = self.port.local_addr().unwrap().port();
        let udp_port = self.udp_port.local_addr().unwrap().port();
        let core_limit = getrlimit(Resource::Core).maximum;
        let bait = json!({ "folder": self.directory.path(), "pid": self.process.id(), "port": port, "udp_port": udp_port, "data": data, "core_limit": core_limit });
        json!({ "BAIT": bait.to_string() })
    }

    /// Returns the attempts of a job that were `reached` and `refused`.
    async fn try_escapes(&self, cluster: &mut Cluster) -> Value {
        let env = self.variables(cluster.node(1).data());
        printed_json(
            &cluster
                .any()
                .run(&json!({ "language": "python", "source": ESCAPES, "env": env }))
                .await,
        )
    }
}

impl Drop for Bait {
    fn drop(&mut self) {
        // This closes its input.
        let _ = self.process.wait();
    }
}

#[track_caller]
fn printed_json(result: &Value) -> Value {
    assert_eq!(result["verdict"], "accepted", "{result}");
    serde_json::from_str(result["stdout"].as_str().unwrap()).unwrap()
}

async fn new_session(client: &Client, settings: &Value) -> String {
    let session = client.post_json("/v1/sessions", settings).await.expect(201);
    format!("/v1/sessions/{}", session["id"].as_str().unwrap())
}

async fn run_in(client: &Client, session: &str, run: Value) -> Value {
    client
        .post_json(&format!("{session}/runs"), &run)
        .await
        .expect(200)
}

#[test(needs = landlock())]
async fn escapes_succeed_without_guards() {
    let bait = Bait::lay();
    let mut cluster = Cluster::start(bait.plan(Executor::Process)).await;
    assert_eq!(bait.try_escapes(&mut cluster).await["refused"], json!([]));
}

async fn escapes_fail_with_every_version_of_landlock(isolation: &str) {
    let bait = Bait::lay();
    // These versions have added rights.
    for version in ["1", "2", "3", "5", "6", "9"] {
        let mut plan = bait.native(isolation).env("QUORUN_TEST_LANDLOCK", version);
        if rustix::process::geteuid().is_root()
            && namespaces().is_ok()
            && ["2", "6"].contains(&version)
        {
            // The node then is an ordinary user, who owns the bait.
            let as_user = "exec unshare --map-user=1234 --map-group=1234";
            plan = plan.program(program_behind(as_user, bait.directory.path()));
            // On the host, the node's own files then have paths like those of programs.
            plan = plan.env("TMPDIR", "/tmp");
        }
        let mut cluster = Cluster::start(plan).await;
        assert_eq!(
            bait.try_escapes(&mut cluster).await["reached"],
            json!([]),
            "version {version}"
        );
        let job = cluster
            .any()
            .run(&json!({ "language": "python", "source": ORDINARY }))
            .await;
        assert_eq!(job["stdout"], "done\n", "version {version}: {job}");
    }
}

#[test]
async fn node_refuses_to_start_without_landlock() {
    let mut cluster = Cluster::start(
        Plan::new(Executor::Process)
            .nodes(1)
            .env("QUORUN_TEST_LANDLOCK", "0"),
    )
    .await;
    cluster.node(1).kill();
    cluster.node(1).settings().executor = Executor::Native;
    cluster.node(1).start();
    assert!(!cluster.node(1).ends().await.success());
    let log = cluster.node(1).log();
    assert!(log.contains("files cannot be guarded"), "{log}");
}

async fn limits_have_their_verdicts(isolation: &str) {
    let bait = Bait::lay();
    let cluster = Cluster::start(bait.native(isolation)).await;
    let (disk_is_full, shared_memory) = match isolation {
        "namespaces" => (
            "No space left on device",
            "x = b'x' * (12 << 20)\nfor n in range(28)",
        ),
        _ => ("KiB in files", "for n in range(40)"),
    };
    let limits = json!({ "memory_kb": 32_768, "processes": 8 });
    let fill = |file| format!("for n in range(40): os.write({file}, bytes(1 << 20))");
    for (code, verdict, words) in [
        (
            "x = b'x' * (60 << 20)".to_owned(),
            "memory_limit",
            "KiB of memory",
        ),
        (
            "os.fork(); os.fork(); x = b'x' * (12 << 20)".to_owned(),
            "memory_limit",
            "KiB of memory",
        ),
        (
            fill("os.memfd_create('x')"),
            "memory_limit",
            "KiB of memory",
        ),
        (
            format!("{shared_memory}: open(f'/dev/shm/{{n}}', 'wb').write(bytes(1 << 20))"),
            "memory_limit",
            "KiB of memory",
        ),
        (
            fill("os.open('/tmp', os.O_TMPFILE | os.O_WRONLY)"),
            "runtime_error",
            disk_is_full,
        ),
        (
            fill("os.mkdir(f'{n}', 0o300) or os.open(f'{n}/x', os.O_CREAT | os.O_WRONLY)"),
            "runtime_error",
            disk_is_full,
        ),
        (
            "for n in range(7000): os.mkfifo(f'{n}')".to_owned(),
            "runtime_error",
            disk_is_full,
        ),
        (
            "for n in range(8): os.fork() or os._exit(0)".to_owned(),
            "runtime_error",
            "BlockingIOError",
        ),
    ] {
        let source = format!("import os, signal\n{code}\nsignal.pause()");
        let job = cluster
            .any()
            .run(&json!({ "language": "python", "source": source, "limits": limits }))
            .await;
        assert_eq!(job["verdict"], verdict, "{code}: {job}");
        assert!(job.to_string().contains(words), "{code}: {job}");
    }

    if isolation == "namespaces" {
        let source = "import signal\nopen('file', 'wb').write(bytes(15 << 20))\nx = b'x' * (22 << 20)\nsignal.pause()";
        let job = json!({ "language": "python", "source": source, "limits": limits });
        assert_eq!(cluster.any().run(&job).await["verdict"], "memory_limit");
    }

    // Until its `exec`, such a child has the memory of its parent.
    let source = "import os\nx = b'x' * (22 << 20)\nos.environ['PATH'] = '/none:' * 500 + '/bin'\n\
        for _ in range(10): os.waitpid(os.posix_spawnp('true', ['true'], {}), 0)";
    let job = json!({ "language": "python", "source": source, "limits": limits });
    assert_eq!(cluster.any().run(&job).await["verdict"], "accepted");

    // The kernel adds the time of such children to no parent.
    let source = "import os, signal, time\nsignal.signal(signal.SIGCHLD, signal.SIG_IGN)\nfor _ in range(20):\n  \
        if os.fork() == 0:\n    while time.process_time() < 0.05: pass\n    os._exit(0)\n  \
        try: os.wait()\n  except ChildProcessError: pass";
    let job = json!({ "language": "python", "source": source, "limits": { "cpu_ms": 500 } });
    assert_eq!(cluster.any().run(&job).await["verdict"], "time_limit");
}

/// Returns the directory in `/proc` of the process that has this name as its first argument.
fn find_process(name: &str) -> Result<PathBuf, &'static str> {
    let mut directories = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .map(|entry| entry.path());
    let has_name = |directory: &PathBuf| {
        std::fs::read(directory.join("cmdline")).is_ok_and(|line| line.starts_with(name.as_bytes()))
    };
    directories.find(has_name).ok_or("no such process")
}

async fn programs_end_with_their_supervisor_and_their_node(isolation: &str) {
    let bait = Bait::lay();
    let name = format!("{}/sleep", bait.directory.path().display());
    let mut cluster = Cluster::start(bait.native(isolation)).await;
    for kills_node in [false, true] {
        let session = new_session(cluster.any(), &json!({})).await;
        let command = format!("setsid bash -c 'exec -a {name} sleep 1000' &> /dev/null &");
        run_in(cluster.any(), &session, json!({ "command": command })).await;
        let process = eventually("the program runs", async || find_process(&name)).await;
        let lives = || find_process(&name).is_ok();

        if kills_node {
            cluster.node(1).kill();
        } else {
            let status = std::fs::read_to_string(process.join("status")).unwrap();
            let tracer = status
                .lines()
                .find_map(|line| line.strip_prefix("TracerPid:"));
            let supervisor = Pid::from_raw(tracer.unwrap().trim().parse().unwrap());
            kill_process(supervisor.unwrap(), Signal::KILL).unwrap();
        }
        eventually("the program ends", async || {
            if lives() { Err("it lives") } else { Ok(()) }
        })
        .await;
    }
}

async fn session_is_confined_and_outlives_its_node(isolation: &str) {
    let bait = Bait::lay();
    let mut cluster = Cluster::start(bait.native(isolation).nodes(3)).await;
    let settings = json!({ "env": bait.variables(cluster.node(1).data()), "limits": { "memory_kb": 131_072 } });
    let client = cluster.any();
    let session = new_session(client, &settings).await;
    let run = async |run| run_in(client, &session, run).await;

    let in_python = |source| json!({ "command": format!("cat > main.py << 'END'\n{source}END\nexec python3 main.py") });
    assert_eq!(
        printed_json(&run(in_python(ESCAPES)).await)["reached"],
        json!([])
    );
    let ordinary = run(in_python(ORDINARY)).await;
    assert_eq!(ordinary["stdout"], "done\n", "{ordinary}");
    let hungry = run(in_python(
        "import signal\nx = b'x' * (200 << 20)\nsignal.pause()\n",
    ))
    .await;
    assert_eq!(hungry["verdict"], "memory_limit", "{hungry}");

    run(json!({ "command": format!("ln -s {}/secret out", bait.directory.path().display()) }))
        .await;
    let path = format!("{session}/files/out");
    client.get(&path).await.expect(404);
    let written = client
        .send(client.request(reqwest::Method::PUT, &path).body("x"))
        .await
        .text();
    let refusal = match isolation {
        "namespaces" => "Read-only file system",
        _ => "Permission denied",
    };
    assert!(written.contains(refusal), "{written}");

    // The checkpoint needs a pause of the writer, and a file that its owner has closed.
    let writer =
        "echo kept > note; chmod 0 note; (while :; do echo $((n++)) >> count; done &> /dev/null &)";
    run(json!({ "command": writer })).await;
    let closed =
        run(json!({ "command": "umask 777; mkdir shut; echo > shut.txt; ! mkdir /tmp/../dev" }))
            .await;
    assert_eq!(closed["verdict"], "accepted", "{closed}");
    let first = run(json!({ "code": "import os\nnote = os.path.abspath('note')" })).await;
    cluster.node(first["node"].as_u64().unwrap()).kill();
    cluster.leader().await;

    let code =
        "os.chmod(note, 0o600)\nprint(open(note).read(), open('a/b/link').read(), sep='', end='')";
    let second = run_in(cluster.any(), &session, json!({ "code": code })).await;
    assert_eq!(second["stdout"], "kept\necho linked\n", "{second}");
}
