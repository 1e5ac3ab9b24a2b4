//! Root in a session, the limits of a container, and its images.

use std::process::Command;

use quorun_tests::{Cluster, Executor, Plan, SharedCluster};
use reqwest::Method;
use serde_json::json;

use super::create;
use super::disk::{command, printed};
use super::restores::fork;
use super::unsaved::nested;

#[test]
async fn root_stays_inside() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let files = [json!({ "name": "root.py", "content": include_str!("programs/root.py") })];
    let new = json!({ "files": files, "limits": { "disk_mb": 64 } });
    let session = create(client, &new).await;
    assert_eq!(
        printed(client, &session, "sudo python3 root.py").await,
        // In gVisor, the kernel and its control groups are the session's own, and root reaches the warden.
        quorun_harness::by_kernel(
            "00000000000404fb 00000000000404fb 1\n",
            "read the node's calls\nanswer for the warden\nget above the root\nopen a setting of the kernel\n\
             open its limit, version 1\n00000000000404fb 00000000000404fb\n"
        )
    );
    // A checkpoint has these links, and nothing of what they lead to.
    let links =
        "ln -s /proc/1/mem memory; ln -s / all; sudo sh -c 'rm -r /srv; ln -s /proc/1/fd /srv'";
    assert!(command(client, &session, links).await["restored"].is_null());
    assert_eq!(
        printed(
            client,
            &fork(client, &session).await,
            "readlink memory all /srv"
        )
        .await,
        "/proc/1/mem\n/\n/proc/1/fd\n"
    );
}

#[test]
async fn set_id_root_stays_inside() {
    // Such programs gain nothing there.
    if quorun_harness::is_gvisor() {
        return;
    }
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let files = [json!({ "name": "root.py", "content": include_str!("programs/root.py") })];
    let new = json!({ "files": files, "user": "root", "permissions": "image", "limits": { "disk_mb": 64 } });
    let session = create(client, &new).await;
    let script = "set -e; install -m 4755 /usr/bin/setpriv /opt; cp /usr/bin/grep /opt; setcap all+ip /opt/grep
        setpriv --reuid 1 /opt/setpriv --reuid 0 python3 root.py
        setpriv --reuid 1 /opt/grep CapPrm /proc/self/status";
    assert_eq!(
        printed(client, &session, script).await,
        "00000000800404fb 00000000800404fb 0\nCapPrm:\t00000000800404fb\n"
    );
}

#[test]
async fn session_over_a_limit_is_stopped_and_goes_on() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({ "user": "root", "limits": { "disk_mb": 20, "memory_kb": 131_072, "processes": 40, "open_files": 1024 } })).await;
    let python =
        |code: &str| format!("python3 -c 'import os, socket, time\n{code}\ntime.sleep(150)'");
    for (n, (text, reason, is_saved)) in [
        (python("x = b\"x\" * (500 << 20)"), "memory", true),
        (
            python("x = [os.openpty() for _ in range(100)]"),
            "processes",
            true,
        ),
        (
            "head -c 30M /dev/zero > /opt/big; sleep 150".to_owned(),
            "file_size",
            false,
        ),
        (
            "exec 3> gone; rm gone; head -c 30M /dev/zero >&3; sleep 150".to_owned(),
            "file_size",
            false,
        ),
        (
            nested("open(\"big\", \"wb\").write(bytes(30 << 20))\nwhile True: pass"),
            "file_size",
            false,
        ),
        (
            nested("f = open(\"gone\", \"wb\"); os.remove(\"gone\"); f.write(bytes(30 << 20))\nwhile True: pass"),
            "file_size",
            false,
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let run = command(client, &session, &format!("touch mark{n}; {text}")).await;
        assert_eq!(
            (&run["cause"]["reason"], run["not_saved"].is_null()),
            (&json!(reason), is_saved),
            "{text}: {run}"
        );
        let marks = printed(client, &session, "ls").await;
        assert!(
            marks.contains("mark0") && marks.contains(&format!("mark{n}")) == is_saved,
            "{text}: {marks}"
        );
    }
}

#[test]
async fn session_cannot_keep_more_processes_than_its_limit() {
    // The limit of 40 is raised by 3 for the warden's threads.
    const INSISTING: &str = "touch mark; python3 -c '
import contextlib, subprocess, time
children = []
for _ in range(80):
    with contextlib.suppress(BlockingIOError):
        children.append(subprocess.Popen(\"cat\", stdin=subprocess.PIPE))
time.sleep(30) if len(children) > 43 else exit(3)'";

    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let settings = json!({ "user": "root", "limits": { "processes": 40 } });
    let session = create(client, &settings).await;
    let run = command(client, &session, INSISTING).await;
    // Depending on its version, gVisor refuses every further fork, or the warden has to step in.
    let is_ended = quorun_harness::is_gvisor() && run["cause"]["reason"] == "processes";
    assert!(run["exit_code"] == 3 || is_ended, "{run}");
    assert!(run["not_saved"].is_null(), "{run}");
    assert_eq!(printed(client, &session, "ls mark").await, "mark\n");
}

#[test]
async fn session_can_get_more_memory() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({ "limits": { "memory_kb": 65_536 } })).await;
    printed(client, &session, "echo kept > note").await;
    let larger = json!({
        "command": "dd if=/dev/zero of=/dev/null bs=400M count=1 && cat note",
        "limits": { "memory_kb": 524_288 },
    });
    let run = client
        .post_json(&format!("{session}/runs"), &larger)
        .await
        .expect(200);
    assert_eq!(run["stdout"], "kept\n", "{run}");
}

#[test]
async fn sudo_passes_on_its_caller_and_signals() {
    let cluster = SharedCluster::with_root().await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    let script = r#"umask 077; sudo -i sh -c 'echo $SUDO_USER $(umask) $(pwd)'
        sudo sh -c 'trap "exit 9" TERM; touch ready; while sleep 0.1; do :; done' &
        until [ -e ready ]; do sleep 0.1; done; kill $!; wait $!; echo $?"#;
    assert_eq!(
        printed(client, &session, script).await,
        "user 0077 /root\n9\n"
    );
    let run = command(client, &session, "sudo curl http://packages.test").await;
    assert!(
        run["message"].to_string().contains("has no `network`"),
        "{run}"
    );
}

#[test]
async fn sudo_takes_the_usual_options() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let script = r#"set -e; echo 'export TOOL=ready' | sudo tee -a /root/.profile > /dev/null
        sudo -i printenv TOOL
        sudo -s printf '[%s]' '$USER' 'a  b' '' '*;'; echo
        sudo --user=nobody --group daemon id -gn
        sudo -g daemon whoami
        sudo -EHnu '#0' -D /etc -p x A=b -- sh -c 'echo $A $PWD'
        sudo -l | grep -c NOPASSWD; sudo -l env; sudo -k; sudo -v
        mkfifo pipe; sudo -b sh -c 'echo later > pipe'; cat pipe
        sudo -X true 2>&1 | head -n 1"#;
    assert_eq!(
        printed(client, &session, script).await,
        "ready\n[root][a  b][][*;]\ndaemon\nuser\nb /etc\n1\n/usr/bin/env\nlater\n\
         sudo: -X is not supported in a session\n"
    );
}

#[test]
async fn session_without_sudo_hides_files_of_root() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    // This process is older than the change.
    let setup = "echo hidden | sudo tee /root/tests; mkfifo go done
        (cat go; sudo cat /root/tests > done 2>&1) > /dev/null 2>&1 &";
    printed(client, &session, setup).await;
    let change = client.request(Method::PATCH, &session);
    let changed = client.send(change.json(&json!({ "sudo": false }))).await;
    assert_eq!(changed.expect(200)["sudo"], false);
    let refusal = "sudo: this session has `sudo: false`\n";
    assert_eq!(printed(client, &session, ": > go; cat done").await, refusal);
    let take = client.request(Method::PUT, "/v1/environments/task");
    let taken = client.send(take.json(&json!({ "session": session.rsplit('/').next() })));
    taken.await.expect(200);
    let as_root = json!({ "user": "root", "sudo": false });
    let refused = client.post_json("/v1/sessions", &as_root).await;
    assert_eq!(refused.expect(422)["field"], "sudo");
    for other in [
        create(client, &json!({ "environment": "task" })).await,
        fork(client, &session).await,
        create(client, &json!({ "sudo": false })).await,
    ] {
        let run = command(client, &other, "sudo true").await;
        assert_eq!(run["stderr"], refusal, "{run}");
    }
    let of_owner = json!({ "command": "cat /root/tests; sudo -u user whoami", "user": "root" });
    let run = client
        .post_json(&format!("{session}/runs"), &of_owner)
        .await;
    assert_eq!(run.expect(200)["stdout"], "hidden\nuser\n");
}

#[test]
async fn link_within_a_chroot_is_noticed() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({ "user": "root" })).await;
    // Outside the `chroot`, the symbolic link leads to another file.
    let setup =
        "mkdir -p jail/etc jail/bin; echo old > jail/etc/passwd; ln -s /etc jail/there; sleep 0.1";
    printed(client, &session, setup).await;
    printed(client, &session, "true").await;
    let change = r#"python3 -c 'import os; os.chroot("jail"); os.chdir("/"); os.link("there/passwd", "bin/new")
os.write(file := os.open("bin/new", os.O_WRONLY), b"new"); os.close(file); os.remove("bin/new")'"#;
    printed(client, &session, change).await;
    let copy = fork(client, &session).await;
    assert_eq!(printed(client, &copy, "cat jail/etc/passwd").await, "new\n");
}

#[test]
async fn extension_compiles_and_core_files_can_be_asked_for() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let script = r#"echo '#include <Python.h>' | gcc -E -I /usr/include/python3.* - > /dev/null || exit
        ulimit -c; ulimit -c unlimited && echo allowed || echo refused"#;
    let pattern = std::fs::read_to_string("/proc/sys/kernel/core_pattern").unwrap();
    let expected = match pattern.starts_with(['|', '@']) && !quorun_harness::is_gvisor() {
        true => "0\nrefused\n",
        false => "0\nallowed\n",
    };
    assert_eq!(printed(client, &session, script).await, expected);
}

/// A registry that has no images. It reports the `Authorization` of each request.
async fn registry() -> (String, tokio::sync::mpsc::UnboundedReceiver<String>) {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, logins) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = [0; 8192];
            let length = stream.read(&mut head).await.unwrap_or(0);
            let head = String::from_utf8_lossy(&head[..length]);
            for login in head
                .lines()
                .filter_map(|line| line.strip_prefix("Authorization: "))
            {
                let _ = sender.send(login.to_owned());
            }
            let answer = "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"test\"\r\n\
                          Connection: close\r\nContent-Length: 0\r\n\r\n";
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    (address, logins)
}

#[test]
async fn pull_has_the_credentials_of_the_operator() {
    use std::os::unix::fs::PermissionsExt as _;
    let (stored, of_stored) = registry().await;
    let (helped, of_helped) = registry().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    // "one:secret"
    let config = json!({ "auths": { &stored: { "auth": "b25lOnNlY3JldA==" } }, "credHelpers": { &helped: "test" } });
    std::fs::write(directory.path().join("config.json"), config.to_string()).unwrap();
    let helper = directory.path().join("docker-credential-test");
    let script = format!(
        r#"[ "$1 $(cat)" = 'get {helped}' ] && echo '{{"Username": "two", "Secret": "secret"}}'"#
    );
    std::fs::write(&helper, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(&helper, std::fs::Permissions::from_mode(0o755)).unwrap();
    let plan = Plan::new(Executor::Docker)
        .nodes(1)
        .slots(1)
        .env("DOCKER_CONFIG", path)
        .env(
            "PATH",
            &format!("{path}:{}", std::env::var("PATH").unwrap()),
        )
        .arg(format!("--session-images={stored}/*,{helped}/*"));
    let cluster = Cluster::start(plan).await;
    for (host, mut logins, expected) in [
        (stored, of_stored, "Basic b25lOnNlY3JldA=="),
        (helped, of_helped, "Basic dHdvOnNlY3JldA=="),
    ] {
        let request = json!({ "image": format!("{host}/private") });
        let refused = cluster
            .any()
            .post_json("/v1/sessions", &request)
            .await
            .text();
        assert!(
            refused.contains("cannot be pulled") && !refused.contains("secret"),
            "{refused}"
        );
        assert_eq!(logins.try_recv().as_deref(), Ok(expected));
    }
}

#[test]
async fn root_needs_permission() {
    let cluster = Cluster::start(
        Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg("--session-root=none"),
    )
    .await;
    let (client, session) = (cluster.any(), create(cluster.any(), &json!({})).await);
    for user in ["root", "0", "user:root"] {
        let refused = client
            .post_json(
                &format!("{session}/runs"),
                &json!({ "command": "id", "user": user }),
            )
            .await;
        assert!(
            refused.status.is_client_error() && refused.text().contains("--session-root"),
            "{}",
            refused.text()
        );
    }
    let run = command(client, &session, "sudo id || su -c id < /dev/null").await;
    assert!(
        run["stdout"] == "" && run["stderr"].to_string().contains("may not be root"),
        "{run}"
    );
}

#[test]
async fn image_needs_only_a_shell() {
    let name = format!("quorun-test/{}", std::process::id());
    let cluster = Cluster::start(
        Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg(format!("--session-images={name}:*,127.0.0.1:1/*")),
    )
    .await;
    let shell = |script: String| {
        assert!(
            Command::new("sh")
                .args(["-ec", &script])
                .output()
                .expect("sh")
                .status
                .success(),
            "{script}"
        );
    };
    shell(format!(
        "tar -ch /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*') | docker import - {name}:sh; tar -cT /dev/null | docker import - {name}:empty"
    ));
    let client = cluster.any();
    let session = create(
        client,
        &json!({ "image": format!("{name}:sh"), "files": [{ "name": "a", "content": "text\n" }] }),
    )
    .await;
    assert_eq!(
        printed(
            client,
            &fork(client, &session).await,
            "read line < /box/a; echo $line $USER $PWD $LANG $PYTHON_CPU_COUNT"
        )
        .await,
        "text user /home/user\n"
    );
    assert!(
        super::run(client, &session, "1").await["stderr"]
            .to_string()
            .contains("no python3")
    );
    for (image, cause) in [
        (&*format!("{name}:empty"), "no shell"),
        ("127.0.0.1:1/missing", "127.0.0.1:1/missing"),
        ("other", "--session-images"),
    ] {
        let refused = client
            .post_json("/v1/sessions", &json!({ "image": image }))
            .await;
        assert!(
            refused.status.is_client_error() && refused.text().contains(cause),
            "{}",
            refused.text()
        );
    }
    shell(format!("docker rmi -f {name}:sh {name}:empty"));
}

#[test]
async fn code_goes_on_with_another_user_and_a_new_directory() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let original = create(client, &json!({ "user": "root" })).await;
    super::run(
        client,
        &original,
        "x = bytearray(1 << 20)\n!mkdir -m 777 app; rm $(which -a node)",
    )
    .await;
    let request = client
        .request(Method::PUT, "/v1/environments/taken")
        .json(&json!({ "session": original.rsplit('/').next() }));
    client.send(request).await.expect(200);
    let session = create(
        client,
        &json!({ "environment": "taken", "user": "user", "cwd": "app" }),
    )
    .await;
    super::run(client, &session, "x += b'1'; numbers = (n for n in [7])").await;
    printed(
        client,
        &session,
        "cd ..; mv app old; mkdir app; echo new > app/f",
    )
    .await;
    let run = client
        .post_json(
            &format!("{session}/runs"),
            &json!({ "language": "javascript", "code": "1" }),
        )
        .await
        .expect(200);
    assert_eq!(run["exit_code"], 127, "{run}");
    let run = super::run(
        client,
        &session,
        "print(len(x), next(numbers), open('f').read())",
    )
    .await;
    assert!(
        run["stdout"] == "1048577 7 new\n\n" && run["not_saved"].is_null(),
        "{run}"
    );
}

/// The upload meets `fs.protected_regular` only on a host that sets it.
#[test]
async fn root_replaces_files_of_the_user_in_tmp() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let start = ["id -un; touch /dev/shm/started"];
    let session = create(client, &json!({ "user": "root", "start": start })).await;
    let started = "until [ -e /dev/shm/started ]; do sleep 0.05; done; cd /tmp";
    let give_away = format!("{started}; echo longer > patch; chown user patch start-0.log");
    printed(client, &session, &give_away).await;

    let upload = client.request(Method::PUT, &format!("{session}/root/tmp/patch"));
    let answer = client.send(upload.body("new\n")).await;
    assert!(answer.status.is_success(), "{}", answer.text());
    let show = format!("{started}; cat patch; stat -c %U patch start-0.log");
    let copy = fork(client, &session).await;
    assert_eq!(printed(client, &copy, &show).await, "new\nuser\nroot\n");
}
