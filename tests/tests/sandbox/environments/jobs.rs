//! Jobs and problems in an environment.

use std::time::Duration;

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, Tokens, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use super::{assert_has, put};

/// Builds the environment `lib`, in which Python and C find a number. Returns the ID of the build.
async fn build_number(client: &Client, number: u32) -> Value {
    // The random bytes make the checkpoint a stored file.
    let script = format!(
        "site=$(python3 -m site --user-site); mkdir -p $site; echo N = {number} > $site/number.py
        echo {number} > number.h; head -c 99999 /dev/urandom > random"
    );
    let request = json!({ "steps": [{ "run": script }] });
    put(client, "lib", &request).await.expect(200)["id"].clone()
}

fn job(language: &str, source: &str) -> Value {
    json!({ "environment": "lib", "language": language, "source": source, "limits": { "wall_ms": 60_000 } })
}

async fn stdout(client: &Client, request: &Value) -> String {
    let job = client.run(request).await;
    assert_eq!(job["verdict"], "accepted", "{job:#}");
    job["stdout"].as_str().unwrap().to_owned()
}

/// Waits until an attempt at a job runs, and returns the job.
async fn running(client: &Client, id: &str, attempt: u64) -> Value {
    eventually("the attempt runs", async || {
        let job = client.get(&format!("/v1/jobs/{id}")).await.json();
        if job["state"] == "running" && job["attempts"].as_u64() >= Some(attempt) {
            Ok(job)
        } else {
            Err(job)
        }
    })
    .await
}

#[test]
async fn job_has_the_files_and_variables() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let as_root = "set -e; echo changed > /etc/debian_version; rm /usr/bin/jq /usr/bin/bc; mkdir /usr/bin/bc
        rm -r /etc/apt /usr/share/dpkg; mkdir /etc/apt; touch /etc/apt/only; ln -s /etc/apt /usr/share/dpkg
        echo linked > /opt/a; ln /opt/a /opt/b; ln /opt/a /run/a
        truncate -s 1M /opt/holes; echo middle >> /opt/holes; truncate -s 2M /opt/holes; md5sum /opt/holes > /opt/sum";
    let as_user = "set -e; mkdir -p node_modules/lodash .local/bin; ln -s /bin/echo .local/bin/say; touch /tmp/left
        echo 'exports.own = 7' > node_modules/lodash/index.js; echo '{\"dependencies\": {\"lodash\": \"1\"}}' > package.json";
    let variables = json!({ "A": "a", "B": "b", "HOME": "/root", "CLASSPATH": "/opt/*" });
    let steps =
        json!([{ "run": as_user }, { "user": "root" }, { "run": as_root }, { "env": variables }]);
    put(client, "lib", &json!({ "steps": steps }))
        .await
        .expect(200);

    let script = r#"cat /etc/debian_version /opt/b; command -v jq; stat -c %F /usr/bin/bc; ls /usr/share/dpkg/
        stat -c %h /opt/a; md5sum -c /opt/sum; ls -A /tmp; say "$A $B $HOME $CLASSPATH" *
        node --input-type=module -e 'import { own } from "lodash"; console.log(own)'"#;
    let mut request = job("bash", script);
    request["env"] = json!({ "B": "own" });
    assert_eq!(
        stdout(client, &request).await,
        "changed\nlinked\ndirectory\nonly\n2\n/opt/holes: OK\na own /box .:/opt/* main.sh\n7\n"
    );
}

#[test]
async fn environment_gains_no_rights() {
    let cluster = SharedCluster::with_root().await;
    let client = cluster.any();
    let script = "set -e; gcc -shared -fPIC -o /opt/rights.so rights.c; install -m 6755 /usr/bin/id /opt/id
        mkdir -m 777 /opt/open; mkfifo -m 666 /opt/pipe; chmod 700 /tmp; rm /box; ln -s /opt/open /box
        echo /opt/rights.so > /etc/ld.so.preload";
    let request = json!({
        "files": [{ "name": "rights.c", "content": include_str!("rights.c") }],
        "steps": [{ "copy": "rights.c" }, { "user": "root" }, { "run": script }],
    });
    put(client, "lib", &request).await.expect(200);

    let source = "import ctypes, os
value = lambda name: ctypes.c_int.in_dll(ctypes.CDLL(None), name).value
print('forked', value('loaded_in') != os.getpid(), 'gained', value('gained'))
print(os.getcwd(), os.path.exists('/opt/pipe'), oct(os.stat('/opt/id').st_mode))
print([path for path in ['/opt/open', '/home/user', '/box', '/tmp'] if os.access(path, os.W_OK)])
print({line.split()[1] for line in open('/proc/self/status') if line.startswith(('CapPrm', 'CapAmb'))})";
    let forked = if quorun_harness::is_gvisor() {
        "False"
    } else {
        "True"
    };
    assert_eq!(
        stdout(client, &job("python", source)).await,
        format!(
            "forked {forked} gained 0\n/box False 0o100755\n['/box', '/tmp']\n{{'0000000000000000'}}\n"
        )
    );
}

#[test]
async fn owners_share_only_through_problems() {
    let tokens = Tokens::new();
    let admin = tokens.draw("admin", "admin", &[]);
    let own = ["teacher", "student"].map(|name| tokens.draw(name, "submit", &[]));
    let plan = tokens.plan().executor(Executor::Docker).nodes(1).slots(1);
    let cluster = Cluster::start(plan.bearing(&admin)).await;
    let [teacher, student] = own.map(|token| cluster.any().bearing(&token));
    let first_build = build_number(&teacher, 1).await;

    let compiled = job(
        "c",
        "int main() { __builtin_printf(\"%d\",\n#include \"/home/user/number.h\"\n); }",
    );
    for name in ["lib", "teacher/lib"] {
        let mut request = compiled.clone();
        request["environment"] = name.into();
        student
            .post_json("/v1/jobs", &request)
            .await
            .problem(404, "unknown-environment");
    }
    build_number(&student, 9).await;
    assert_eq!(stdout(&teacher, &compiled).await, "1");
    assert_eq!(stdout(&student, &compiled).await, "9");

    for (listed, status) in [("other", 403), ("lib", 200)] {
        let request =
            json!({ "end_user": "ann", "environments": [listed], "limits": compiled["limits"] });
        let made = teacher
            .post_json("/v1/tokens/temporary", &request)
            .await
            .expect(201);
        let browser = teacher.bearing(made["token"].as_str().unwrap());
        browser
            .post_json("/v1/jobs?wait=60", &compiled)
            .await
            .expect(status);
    }

    let checker = "import number, sys; sys.exit(int(open('output').read()) != number.N)";
    let limits = json!({ "wall_ms": 60_000 });
    let problem = json!({
        "environment": "lib", "shared_with": ["*"], "tests": [{ "expected": "" }], "limits": limits,
        "checker": { "type": "program", "language": "python", "source": checker, "limits": limits },
    });
    let storing = teacher
        .request(Method::PUT, "/v1/problems/p")
        .json(&problem);
    teacher.send(storing).await.expect(201);
    let submission = json!({ "problem": "teacher/p", "language": "python", "source": "import number; print(number.N)" });
    let mut with_own = submission.clone();
    with_own["environment"] = "lib".into();
    assert_eq!(
        student.post_json("/v1/jobs", &with_own).await.expect(422)["field"],
        "environment"
    );

    // Jobs wait behind this one while their environment is rebuilt and removed.
    let blocker = json!({ "language": "bash", "source": "sleep 600", "limits": limits });
    let blocker = teacher.submit(&blocker).await;
    running(&teacher, &blocker, 1).await;
    let before = student.submit(&submission).await;
    build_number(&teacher, 2).await;
    let after = student.submit(&submission).await;
    let recompiled = teacher.submit(&compiled).await;
    assert!(
        teacher
            .delete("/v1/environments/lib")
            .await
            .status
            .is_success()
    );
    for file in teacher.get("/v1/files").await.expect(200)["files"]
        .as_array()
        .unwrap()
    {
        teacher
            .delete(&format!("/v1/files/{}", file["sha256"].as_str().unwrap()))
            .await;
    }
    let refusal = student.post_json("/v1/jobs", &submission).await;
    assert_has(
        &refusal.problem(404, "unknown-environment")["detail"],
        "the problem's environment \"lib\"",
    );
    teacher.delete(&format!("/v1/jobs/{blocker}")).await;

    for (id, printed) in [(&before, "1\n"), (&after, "2\n")] {
        let job = student.finished(id).await;
        assert_eq!(job["verdict"], "accepted", "{job:#}");
        assert_eq!(job["tests"][0]["stdout"], printed, "{job:#}");
    }
    assert_eq!(student.job(&before).await["environment_build"], first_build);
    assert_eq!(teacher.finished(&recompiled).await["stdout"], "2");

    let last_build = build_number(&teacher, 3).await;
    let rejudging = teacher
        .post_json("/v1/rejudgings", &json!({ "ids": [before] }))
        .await
        .json();
    let path = format!("/v1/rejudgings/{}", rejudging["id"].as_str().unwrap());
    teacher.get(&format!("{path}?wait=60")).await;
    let compared = teacher.get(&format!("{path}/jobs")).await.expect(200);
    let again = teacher
        .finished(compared["jobs"][0]["after"]["id"].as_str().unwrap())
        .await;
    assert_eq!(again["environment_build"], last_build);
    assert_eq!(again["tests"][0]["stdout"], "3\n");
}

#[test]
async fn job_outlives_its_node_and_its_environment() {
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).slots(1)).await;
    let client = cluster.any();
    build_number(client, 7).await;
    let source = "import number, time; print(f'number-{number.N}', end=''); time.sleep(600)";
    let id = client.submit(&job("python", source)).await;
    assert!(
        client
            .delete("/v1/environments/lib")
            .await
            .status
            .is_success()
    );

    let node = running(client, &id, 1).await["node"].as_u64().unwrap();
    cluster.node(node).kill();
    let client = cluster.client(node % 3 + 1);
    running(client, &id, 2).await;

    let following = client.request(Method::GET, &format!("/v1/jobs/{id}/events"));
    let mut events = following
        .timeout(Duration::from_mins(3))
        .send()
        .await
        .unwrap();
    let mut received = String::new();
    while !received.contains("number-7") {
        let piece = events.chunk().await.unwrap();
        let piece = piece.unwrap_or_else(|| panic!("the job has ended: {received}"));
        received += &String::from_utf8_lossy(&piece);
    }
    client.delete(&format!("/v1/jobs/{id}")).await;
}

#[test]
async fn refusal_names_the_environment() {
    let cluster = SharedCluster::with_processes().await;
    let client = cluster.any();
    let steps = |command: &str| json!({ "steps": [{ "run": command }] });
    put(client, "lib", &steps(":")).await.expect(200);
    put(client, "failed", &steps("exit 3")).await;
    put(client, "slow?wait=0", &steps("sleep 600"))
        .await
        .expect(202);

    for (name, status, part) in [
        ("absent", 404, "\"absent\" does not exist"),
        ("lib:v2", 404, "\"lib:v2\" does not exist; its tags are"),
        ("failed", 404, "its build has failed"),
        ("slow", 404, "its build is under way"),
        ("", 422, "1 to 384 bytes"),
        ("a\0b", 422, "no control characters"),
        (&"a".repeat(385), 422, "1 to 384 bytes"),
    ] {
        let request = json!({ "environment": name, "language": "bash", "source": ":" });
        let problem = json!({ "environment": name, "tests": [{}], "accept_any_output": true });
        let storing = client.request(Method::PUT, "/v1/problems/p").json(&problem);
        for refusal in [
            client.post_json("/v1/jobs", &request).await,
            client.send(storing).await,
        ] {
            assert_has(&refusal.expect(status)["detail"], part);
        }
    }
    client.delete("/v1/environments/slow").await;

    // The job must not run without its environment.
    assert_has(
        &client.run(&job("bash", ":")).await["message"],
        "need --executor docker",
    );
}
