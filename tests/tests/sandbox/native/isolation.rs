//! The two isolations of native sandboxes: their choice, what each gives, and sessions that move.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

use quorun_harness::{landlock, namespaces};
use quorun_tests::toolchains::program_behind;
use quorun_tests::{Client, Cluster, Plan};
use serde_json::{Value, json};

use super::{new_session, plan_with, run_in};

const HOST: &str = include_str!("host.py");

fn plan(isolation: &str, directory: &Path) -> Plan {
    plan_with(&["python"], &[], directory).env("QUORUN_NATIVE_ISOLATION", isolation)
}

async fn run_python(client: &Client, source: &str) -> Value {
    client
        .run(&json!({ "language": "python", "source": source }))
        .await
}

#[test(needs = namespaces())]
async fn namespaces_give_a_whole_host() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan("auto", directory.path()).slots(1)).await;
    let client = cluster.any();

    // The second job finds nothing of the first.
    for _ in 0..2 {
        let job = run_python(client, HOST).await;
        assert_eq!(job["stdout"], "done\n", "{job}");
    }
    let runs = new_session(client).await;
    let command = format!("python3 - << 'END'\n{HOST}END");
    let run = run_in(client, &runs, json!({ "command": command })).await;
    assert_eq!(run["stdout"], "done\n", "{run}");

    let command =
        "echo served > /tmp/page; python3 -c 'import os; os.rename(\"/tmp/page\", \"page\")'
        python3 -u -m http.server -b 127.0.0.1 8000 > log 2>&1 &
        until grep -qs Serving log || ! kill -0 $!; do sleep 0.1; done";
    run_in(client, &runs, json!({ "command": command })).await;
    let page = client.get(&runs.replace("runs", "ports/8000/page")).await;
    assert_eq!(page.text(), "served\n");
}

#[test(needs = namespaces())]
async fn node_without_namespaces_falls_back_unless_they_are_pinned() {
    let directory = tempfile::tempdir().unwrap();
    let forbid =
        r#"exec unshare -Ur sh -c 'echo 0 > /proc/sys/user/max_user_namespaces; exec "$@"' sh"#;
    let program = program_behind(forbid, directory.path());
    let mut cluster = Cluster::start(plan("auto", directory.path()).program(program)).await;
    let job = run_python(cluster.any(), "print(1)").await;
    assert_eq!(job["stdout"], "1\n", "{job}");
    let log = cluster.node(1).log();
    assert!(
        log.contains("would give programs loopback, terminals"),
        "{log}"
    );

    let node = cluster.node(1);
    node.kill();
    node.settings()
        .args
        .push("--native-isolation=namespaces".to_owned());
    node.start();
    assert!(!node.ends().await.success());
}

#[test(needs = landlock())]
async fn refused_socket_names_the_sandbox() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan("landlock", directory.path()).slots(1)).await;
    let client = cluster.any();
    let runs = new_session(client).await;

    for (code, is_named) in [("import socket; socket.socket()", true), ("1 / 0", false)] {
        let job = run_python(client, code).await;
        let run = run_in(
            client,
            &runs,
            json!({ "command": format!("python3 -c '{code}'") }),
        )
        .await;
        for failed in [job, run] {
            assert_eq!(failed["verdict"], "runtime_error", "{failed}");
            let message = failed["message"].as_str().unwrap_or_default();
            assert_eq!(message.contains("native sandbox"), is_named, "{failed}");
        }
    }
    let port = client
        .get(&runs.replace("runs", "ports/8000/"))
        .await
        .text();
    assert!(port.contains("--native-isolation namespaces"), "{port}");
}

#[test(needs = namespaces())]
async fn session_has_its_own_var_tmp() {
    let directory = tempfile::tempdir().unwrap();
    let of_host = tempfile::NamedTempFile::new_in("/var/tmp").unwrap();
    for isolation in ["namespaces", "landlock"] {
        let cluster = Cluster::start(plan(isolation, directory.path())).await;
        let client = cluster.any();
        let runs = new_session(client).await;
        let written = json!({ "code": "open('/var/tmp/a', 'w').write('kept')" });
        run_in(client, &runs, written).await;

        let fork = runs.replace("/runs", "/fork");
        let fork = client.post_json(&fork, &json!({})).await.expect(201);
        let runs = format!("/v1/sessions/{}/runs", fork["id"].as_str().unwrap());
        let read = format!(
            "import os; print(open('/var/tmp/a').read(), os.path.exists({:?}), os.access('/var', os.W_OK))",
            of_host.path().to_str().unwrap()
        );
        let result = run_in(client, &runs, json!({ "code": read })).await;
        assert_eq!(
            result["stdout"], "kept False False\n",
            "{isolation}: {result}"
        );
    }
}

#[test(needs = namespaces())]
async fn path_is_readable_or_absent() {
    // The toolchain lies below a directory that programs have of their own.
    let directory = tempfile::tempdir_in("/tmp").unwrap();
    let tools = directory.path().join("tools");
    let private = tempfile::tempdir_in("/run/lock").unwrap();
    std::fs::create_dir(&tools).unwrap();
    std::fs::set_permissions(&tools, PermissionsExt::from_mode(0o755)).unwrap();
    std::fs::write(tools.join("tool"), "").unwrap();
    std::fs::write(private.path().join("secret"), "").unwrap();
    symlink(private.path().join("secret"), tools.join("link")).unwrap();

    let source = format!(
        "import os
paths = ['{tools}/tool', '{tools}/link', '{private}/secret', '/etc/shadow', '/dev/mem', '/sys/fs/cgroup/cpu.max']
print([os.path.basename(path) for path in paths if os.path.exists(path)])
for path in paths + ['/proc/self/cgroup', '/proc/self/mounts', '/proc/1/stat']:
    if os.path.exists(path): open(path).close()",
        tools = tools.display(),
        private = private.path().display(),
    );
    for isolation in ["namespaces", "landlock"] {
        let plan =
            plan(isolation, directory.path()).arg(format!("--native-read={}", tools.display()));
        let cluster = Cluster::start(plan.slots(1)).await;
        let client = cluster.any();
        let runs = new_session(client).await;
        for result in [
            run_python(client, &source).await,
            run_python(client, &source).await,
            run_in(client, &runs, json!({ "code": source })).await,
        ] {
            assert_eq!(result["verdict"], "accepted", "{isolation}: {result}");
            assert_eq!(result["stdout"], "['tool']\n", "{isolation}: {result}");
        }
    }
}

#[test(needs = namespaces())]
async fn session_moves_between_isolations() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(plan("namespaces", directory.path())).await;
    let runs = new_session(cluster.any()).await;
    run_in(cluster.any(), &runs, json!({ "code": "turns = 0" })).await;

    let mut expected = String::new();
    for (turn, next) in ["landlock", "namespaces", "landlock"]
        .into_iter()
        .enumerate()
    {
        let command = format!(
            "mkdir -p deep shut{turn}; echo {turn} > /tmp/{turn}; ln -s /tmp/{turn} deep/{turn}; ln -s ~/deep/{turn} /workspace/{turn}
            echo > shut{turn}/file; chmod 0 shut{turn}/file shut{turn}"
        );
        let run = run_in(cluster.any(), &runs, json!({ "command": command })).await;
        assert_eq!(run["verdict"], "accepted", "{run}");
        expected.push_str(&format!("{turn}\n"));

        let node = cluster.node(1);
        node.settings()
            .env
            .push(("QUORUN_NATIVE_ISOLATION".to_owned(), next.to_owned()));
        node.restart().await;

        let woken = run_in(cluster.any(), &runs, json!({ "command": "true" })).await;
        let diff = cluster
            .any()
            .get(&runs.replace("runs", &format!("diff?from={}", run["run"])))
            .await
            .text();
        assert!(
            diff.contains("changes") && !diff.contains("/tmp/"),
            "{next}: {diff} {woken}"
        );

        let command =
            format!("chmod 700 shut{turn} && test -f shut{turn}/file && cat /workspace/*");
        let run = run_in(cluster.any(), &runs, json!({ "command": command })).await;
        assert_eq!(run["stdout"], expected, "{next}: {run}");
        let run = run_in(
            cluster.any(),
            &runs,
            json!({ "code": "turns += 1; print(turns)" }),
        )
        .await;
        assert_eq!(run["stdout"], format!("{}\n", turn + 1), "{next}: {run}");
    }
}

#[test(needs = namespaces())]
async fn strict_umask_does_not_cost_the_namespaces() {
    let directory = tempfile::tempdir().unwrap();
    let program = program_behind("umask 077; exec", directory.path());
    let cluster = Cluster::start(plan("namespaces", directory.path()).program(program)).await;
    let runs = new_session(cluster.any()).await;
    let run = run_in(cluster.any(), &runs, json!({ "code": "print(1)" })).await;
    assert_eq!(run["stdout"], "1\n", "{run}");
}

#[test(needs = namespaces())]
async fn named_pipe_below_tmp_costs_the_namespaces() {
    let tools = tempfile::tempdir_in("/tmp").unwrap();
    std::fs::set_permissions(&tools, PermissionsExt::from_mode(0o755)).unwrap();
    let pipe = tools.path().join("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );

    let directory = tempfile::tempdir().unwrap();
    let plan =
        plan("auto", directory.path()).arg(format!("--native-read={}", tools.path().display()));
    let log = Cluster::start(plan).await.node(1).log();
    assert!(
        log.contains(&format!("named pipe {}", pipe.display())),
        "{log}"
    );
}

#[test(needs = namespaces())]
async fn template_is_out_of_reach() {
    // It is the only other child of the warden.
    const ATTEMPTS: &str = "import os, resource
def is_template(pid):
    return pid != os.getpid() and open(f'/proc/{pid}/stat').read().split()[3] == str(os.getppid())
[pid] = filter(is_template, [int(name) for name in os.listdir('/proc') if name.isdigit()])
for attempt in [
    lambda: open(f'/proc/{pid}/mem'), lambda: os.readlink(f'/proc/{pid}/fd/3'), lambda: os.kill(pid, 0),
    lambda: os.setpriority(os.PRIO_PROCESS, pid, 19), lambda: resource.prlimit(pid, resource.RLIMIT_NOFILE, (9, 9)),
]:
    try: print(attempt())
    except PermissionError: print('refused')";

    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(plan("namespaces", directory.path()).slots(1)).await;
    let job = run_python(cluster.any(), ATTEMPTS).await;
    assert_eq!(job["stdout"], "refused\n".repeat(5), "{job}");
}
