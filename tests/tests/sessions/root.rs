//! Root in a session, the limits of a machine, and its images.

use std::process::Command;

use quorun_tests::{Cluster, Executor, Plan};
use reqwest::Method;
use serde_json::json;

use super::create;
use super::disk::{command, containers, printed};
use super::restores::fork;

#[test]
async fn root_stays_inside() {
    let cluster = containers().await;
    let client = cluster.any();
    let files = [json!({ "name": "root.py", "content": include_str!("programs/root.py") })];
    let session = create(client, &json!({ "files": files })).await;
    assert_eq!(
        printed(client, &session, "sudo python3 root.py").await,
        // In gVisor, the kernel and its control groups are the session's own, and root reaches the warden.
        quorun_harness::by_kernel(
            "00000000000004fb 00000000000004fb 1\n",
            "read the node's calls\nanswer for the warden\nopen a setting of the kernel\n\
             open its limit, version 1\n00000000000004fb 00000000000004fb\n"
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
async fn session_over_a_limit_is_stopped_and_goes_on() {
    let cluster = containers().await;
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
            python("os.fork(); x = [socket.create_server((\"\", 0)) for _ in range(600)]"),
            "sockets",
            true,
        ),
        (
            python(
                "import subprocess as s\nx = [s.Popen(\"cat\", stdin=s.PIPE) for _ in range(50)]",
            ),
            "exit_code",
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
            python("for _ in range(30): os.mkdir(\"d\" * 200); os.chdir(\"d\" * 200)"),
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
async fn session_can_get_more_memory() {
    let cluster = containers().await;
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
    let cluster = containers().await;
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
async fn root_needs_permission() {
    let cluster = Cluster::start(
        Plan::new(Executor::Docker)
            .nodes(1)
            .slots(1)
            .arg("--session-root=none"),
    )
    .await;
    cluster.last_rules().await;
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
    cluster.last_rules().await;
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
            "read line < /box/a; echo $line $USER $PWD"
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
async fn code_goes_on_with_another_user_and_a_new_folder() {
    let cluster = containers().await;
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
