//! A session beside `docker run` of the same image, and the permissions that an image gives.

mod entrypoint;
mod files;
mod network;

use std::collections::{BTreeMap, BTreeSet};

use quorun_harness::is_gvisor;
use quorun_tests::engine::standard_image;
use quorun_tests::{Client, SharedCluster};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use super::create;
use super::disk::printed;
use super::restores::fork;

/// Probes whose results may differ. The manual gives the reason for each.
const DIFFERENCES: [&str; 12] = [
    "$HOSTNAME",
    "/dev/shm",
    "AUDIT_WRITE",
    "MKNOD",
    "NET_RAW",
    "RLIMIT_CORE",
    "RLIMIT_STACK",
    "SETPCAP",
    "SOCK_RAW",
    "mknod",
    "nproc",
    "oom_score_adj",
];
/// A session has no more open files, whatever the engine allows.
const MAX_OPEN_FILES: u32 = 1 << 20;

pub(super) async fn in_docker(user: &str, script: &str) -> String {
    in_docker_with("none", user, script).await
}

async fn in_docker_with(network: &str, user: &str, script: &str) -> String {
    let mut docker = Command::new("docker");
    docker.args([
        "run",
        "--rm",
        &format!("--network={network}"),
        "--workdir=/",
        "--user",
        user,
    ]);
    // The client would add the proxies of its own configuration.
    for kind in ["http", "https", "ftp", "no", "all"] {
        let name = format!("{kind}_proxy");
        for name in [name.to_uppercase(), name] {
            docker.env_remove(&name).args(["--env", &name]);
        }
    }
    let done = docker
        .args([&standard_image(), "bash", "-c", script])
        .output()
        .await
        .expect("docker");
    assert!(done.status.success(), "{done:?}");
    String::from_utf8_lossy(&done.stdout).into_owned()
}

async fn run(client: &Client, session: &str, request: Value) -> String {
    let run = client
        .post_json(&format!("{session}/runs"), &request)
        .await
        .expect(200);
    assert_eq!(run["verdict"], "accepted", "{run}");
    run["stdout"].as_str().expect("stdout").to_owned()
}

#[test]
async fn only_the_listed_differences_exist() {
    let page = include_str!("../../../../docs/reference/docker-run.md");
    for name in DIFFERENCES {
        assert!(
            page.contains(&format!("`{name}`")),
            "the manual lacks {name}"
        );
    }
    // The engine's default runtime is another kernel then.
    if is_gvisor() {
        return;
    }

    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let program = include_str!("programs/surroundings.py").replace('\'', r"'\''");
    let script = format!(
        "[ $(ulimit -Hn) -lt {MAX_OPEN_FILES} ] || ulimit -n {MAX_OPEN_FILES}; python3 -c '{program}'; exit"
    );
    let mut differences = Vec::new();
    for user in ["root", "daemon:mail"] {
        let in_session = async {
            let new = json!({ "permissions": "image", "user": user, "cwd": "/" });
            printed(client, &create(client, &new).await, &script).await
        };
        let (expected, got) = tokio::join!(in_docker(user, &script), in_session);
        let expected: BTreeMap<String, String> = serde_json::from_str(&expected).unwrap();
        let got: BTreeMap<String, String> = serde_json::from_str(&got).unwrap();
        for name in BTreeSet::from_iter(expected.keys().chain(got.keys())) {
            let [expected, got] = [&expected, &got].map(|results| results.get(name));
            if expected != got && !DIFFERENCES.contains(&name.as_str()) {
                differences.push(format!("{name} as {user}: {got:?}, in Docker {expected:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
async fn absent_input_is_the_null_device() {
    let cluster = SharedCluster::join().await;
    let client = cluster.any();
    let session = create(client, &json!({})).await;
    let show = "readlink /proc/self/fd/0";
    for request in [
        json!({ "command": show }),
        json!({ "code": format!("import os; os.system('{show}')") }),
        json!({ "code": show, "language": "bash" }),
    ] {
        assert_eq!(run(client, &session, request).await, "/dev/null\n");
    }
}

#[test]
async fn image_permissions_last_in_copies() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let session = create(client, &json!({ "permissions": "image", "user": "root" })).await;
    let setup =
        "echo 42 > /root/answer; chmod 600 /root/answer; install -m 4755 /usr/bin/cat /opt/set-id
        cp /usr/bin/cat /opt/capable; setcap cap_dac_override+ep /opt/capable; true";
    printed(client, &session, setup).await;
    run(client, &session, json!({ "code": "answer = 42" })).await;
    let take = client.request(Method::PUT, "/v1/environments/permissions");
    let taken = client.send(take.json(&json!({ "session": session.rsplit('/').next() })));
    taken.await.expect(200);

    let attempts = "for reader in cat 'sudo cat' /opt/set-id /opt/capable; do
            $reader /root/answer > /dev/null && echo $reader
        done
        (exec -a sudo /.quorun/quorun-warden echo warden)
        cat /.session/state; touch /.session/environ && echo variables; true";
    let expected = quorun_harness::by_kernel("/opt/set-id\n/opt/capable\n", "");
    let of_user = create(
        client,
        &json!({ "environment": "permissions", "user": "user" }),
    )
    .await;
    for other in [&session, &fork(client, &session).await, &of_user] {
        let shown = client.get(other).await.expect(200);
        assert!(
            shown["permissions"] == "image" && shown["sudo"] == false,
            "{shown}"
        );
        let request = json!({ "command": attempts, "user": "daemon" });
        assert_eq!(run(client, other, request).await, expected);
    }
    assert_eq!(
        run(client, &of_user, json!({ "code": "print(answer)" })).await,
        "42\n"
    );

    for (method, path, request) in [
        (Method::PATCH, &*session, json!({ "sudo": true })),
        (
            Method::POST,
            "/v1/sessions",
            json!({ "permissions": "image", "sudo": false }),
        ),
        (
            Method::POST,
            "/v1/sessions",
            json!({ "environment": "permissions", "sudo": true }),
        ),
    ] {
        let refused = client.send(client.request(method, path).json(&request));
        assert_eq!(refused.await.expect(422)["field"], "sudo");
    }
}

#[test]
async fn image_permissions_give_no_root_to_a_token_without_it() {
    let cluster = SharedCluster::with_containers().await;
    let client = cluster.any();
    let session = create(client, &json!({ "permissions": "image" })).await;
    let shown = printed(
        client,
        &session,
        "command -v sudo; ulimit -s; setpriv --dump | grep no_new_privs",
    )
    .await;
    assert_eq!(shown, "8192\nno_new_privs: 1\n");
}
