//! Jobs with a network. All hosts are servers of the tests on this host.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use quorun_tests::{Ca, Client, Cluster, Engine, Executor, Plan, eventually};
use serde_json::{Value, json};

/// A server with packages for pip and npm, which runs until it is dropped.
struct Packages {
    child: Child,
    port: u16,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Packages {
    /// Starts a server, with TLS if there are a certificate and its key.
    fn start(tls: &[&std::path::Path]) -> Self {
        let mut child = Command::new("python3")
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/python/packages.py"))
            .args(tls)
            .stdout(Stdio::piped())
            .spawn()
            .expect("python3");
        let mut lines = BufReader::new(child.stdout.take().expect("its output")).lines();
        let port = lines.next().expect("a port").expect("a line");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                seen.lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push(line);
            }
        });
        Self {
            child,
            port: port.parse().expect("a number"),
            requests,
        }
    }

    fn host(&self) -> String {
        format!("localhost:{}", self.port)
    }

    fn url(&self) -> String {
        format!("http://{}", self.host())
    }

    fn requests(&self) -> Vec<String> {
        let requests = self.requests.lock();
        requests.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Packages {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts a node whose jobs may reach these servers.
async fn node(executor: Executor, servers: &[&Packages], more: &[String]) -> Cluster {
    let hosts: Vec<String> = servers.iter().map(|server| server.host()).collect();
    let mut plan = Plan::new(executor)
        .nodes(1)
        .arg(format!("--network-allow={}", hosts.join(",")))
        .arg("--network-allow-private=127.0.0.0/8,::1");
    for option in more {
        plan = plan.arg(option);
    }
    Cluster::start(plan).await
}

/// Returns a job with high limits that can reach these servers.
fn job(language: &str, source: &str, servers: &[&Packages]) -> Value {
    let hosts: Vec<String> = servers.iter().map(|server| server.host()).collect();
    json!({
        "language": language,
        "source": source,
        "network": hosts,
        "limits": { "cpu_ms": 20_000, "wall_ms": 60_000, "memory_kb": 1 << 20, "processes": 200 },
    })
}

async fn packages_are_installed(client: &Client, packages: &Packages) {
    let url = packages.url();
    let pip = format!(
        "python3 -m pip install --quiet --disable-pip-version-check --no-cache-dir --target lib \
         --index-url {url}/simple/ greeting && PYTHONPATH=lib python3 -c 'import greeting; print(greeting.text)'"
    );
    let npm = format!(
        "npm install --silent --no-audit --no-fund --registry {url} greeting && \
         node -p 'require(\"greeting\")'"
    );
    for (install, printed) in [(pip, "hello from pip\n"), (npm, "hello from npm\n")] {
        let done = client.run(&job("bash", &install, &[packages])).await;
        assert_eq!(done["stdout"], printed, "{done}");
        let connections = done["connections"].as_array().expect("connections");
        assert_eq!(connections.len(), 1, "{done}");
        assert_eq!(connections[0]["host"], "localhost");
        assert_eq!(connections[0]["port"], packages.port);
        assert_eq!(connections[0]["outcome"], "connected");
        assert!(
            connections[0]["received"].as_u64().expect("bytes") > 500,
            "{done}"
        );
    }
}

#[test]
async fn packages_can_be_installed() {
    let packages = Packages::start(&[]);
    let cluster = node(Executor::Process, &[&packages], &[]).await;
    packages_are_installed(cluster.any(), &packages).await;
}

#[test]
async fn packages_can_be_installed_in_containers() {
    let _engine = Engine::find().await;
    let packages = Packages::start(&[]);
    let cluster = node(Executor::Docker, &[&packages], &[]).await;
    packages_are_installed(cluster.any(), &packages).await;
}

/// Prints the status and the reason of a request for each argument.
const FETCH: &str = "
import sys, urllib.error, urllib.request
for url in sys.argv[1:]:
    try:
        with urllib.request.urlopen(url) as answer:
            print(answer.status, answer.read().decode())
    except urllib.error.HTTPError as error:
        print(error.code, error.reason)
";

async fn other_hosts_are_refused(cluster: &Cluster, allowed: &Packages, other: &Packages) {
    let client = cluster.any();
    let mut fetch = job("python", FETCH, &[allowed]);
    fetch["args"] = json!([allowed.url(), other.url()]);
    let done = client.run(&fetch).await;
    let printed = done["stdout"].as_str().expect("text");
    let refused = format!("403 {} is not in the network of this job", other.host());
    assert!(
        printed.starts_with("200 index\n") && printed.contains(&refused),
        "{done}"
    );
    let outcomes: Vec<_> = done["connections"]
        .as_array()
        .expect("connections")
        .iter()
        .map(|entry| (entry["port"].clone(), entry["outcome"].clone()))
        .collect();
    let expected = [
        (json!(allowed.port), json!("connected")),
        (json!(other.port), json!("refused")),
    ];
    assert_eq!(outcomes, expected, "{done}");
    let request = eventually("the request was written", async || {
        allowed.requests().pop().ok_or("none")
    });
    assert_eq!(request.await, "/ None");
    assert_eq!(other.requests(), [""; 0]);
    // The next job has no network.
    let none = "import os; print([name for name in os.environ if 'proxy' in name.lower()])";
    let done = client
        .run(&json!({ "language": "python", "source": none }))
        .await;
    assert_eq!(done["stdout"], "[]\n", "{done}");
    assert_eq!(done.get("connections"), None, "{done}");
}

#[test]
async fn program_reaches_only_the_hosts_of_its_job() {
    let (allowed, other) = (Packages::start(&[]), Packages::start(&[]));
    let cluster = node(Executor::Process, &[&allowed, &other], &[]).await;
    other_hosts_are_refused(&cluster, &allowed, &other).await;
}

#[test]
async fn program_in_container_reaches_only_the_hosts_of_its_job() {
    let _engine = Engine::find().await;
    let (allowed, other) = (Packages::start(&[]), Packages::start(&[]));
    let cluster = node(Executor::Docker, &[&allowed, &other], &[]).await;
    other_hosts_are_refused(&cluster, &allowed, &other).await;
}

#[test]
async fn operator_decides_what_can_be_asked_for() {
    let (allowed, other) = (Packages::start(&[]), Packages::start(&[]));
    let cluster = node(Executor::Process, &[&allowed], &[]).await;
    let answer = cluster
        .any()
        .post_json("/v1/jobs", &job("bash", "true", &[&allowed, &other]))
        .await;
    let problem = answer.problem(422, "invalid-request");
    assert_eq!(problem["field"], "network[1]");
    let detail = problem["detail"].as_str().expect("text");
    assert!(detail.contains("--network-allow"), "{detail}");

    // Without private addresses, the name is allowed, but not the place to which it leads.
    let plan = Plan::new(Executor::Process).nodes(1);
    let cluster = Cluster::start(plan.arg(format!("--network-allow={}", allowed.host()))).await;
    let mut fetch = job("python", FETCH, &[&allowed]);
    fetch["args"] = json!([allowed.url()]);
    let done = cluster.any().run(&fetch).await;
    let printed = done["stdout"].as_str().expect("text");
    assert!(
        printed.starts_with("403 localhost has no address"),
        "{done}"
    );
    assert!(printed.contains("--network-allow-private"), "{done}");
    assert_eq!(allowed.requests(), [""; 0]);
}

/// Starts a server with TLS. Returns it with the option that gives it a secret.
fn service_with_secret(ca: &Ca) -> (Packages, String) {
    let (certificate, key) = ca.issue("service", "localhost");
    let service = Packages::start(&[&certificate, &key]);
    let secrets = ca.path("secrets.toml");
    let text = format!(
        "ca_file = {:?}\n[[host]]\nname = \"{}\"\nheaders = {{ Authorization = \"Bearer s3cret\" }}\n",
        ca.path("ca.pem"),
        service.host()
    );
    std::fs::write(&secrets, text).expect("write");
    let option = format!("--network-secrets={}", secrets.display());
    (service, option)
}

#[test]
async fn session_gets_secrets_unless_it_encrypts() {
    let _engine = Engine::find().await;
    let ca = Ca::new();
    let (service, option) = service_with_secret(&ca);
    let cluster = node(Executor::Docker, &[&service], &[option]).await;
    let client = cluster.any();
    let host = service.host();
    let session = client
        .post_json("/v1/sessions", &json!({ "network": [host] }))
        .await
        .expect(201);
    let runs = format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap());
    let fetch = json!({ "command": format!("curl -sk {{http,http,https}}://{host}/") });
    let done = client.post_json(&runs, &fetch).await.expect(200);
    assert_eq!(done["stdout"], "index".repeat(3), "{done}");
    let mut requests = eventually("the requests were written", async || {
        let requests = service.requests();
        (requests.len() > 2).then_some(requests).ok_or("too few")
    })
    .await;
    requests.sort();
    assert_eq!(requests, ["/ Bearer s3cret", "/ Bearer s3cret", "/ None"]);

    // Only with the proxy variables is a host that is down an HTTP response.
    drop(service);
    let fetch = json!({ "command": format!("curl -s {host}") });
    let done = client.post_json(&runs, &fetch).await.expect(200);
    assert_eq!(
        done["exit_code"],
        quorun_harness::by_kernel(56, 0),
        "{done}"
    );
}

#[test]
async fn node_adds_secrets_to_requests() {
    let ca = Ca::new();
    let (service, option) = service_with_secret(&ca);
    let cluster = node(Executor::Process, &[&service], &[option]).await;
    let mut fetch = job("python", FETCH, &[&service]);
    fetch["args"] = json!([service.url()]);
    let done = cluster.any().run(&fetch).await;
    assert_eq!(done["stdout"], "200 index\n", "{done}");
    assert!(!done.to_string().contains("s3cret"), "{done}");
    let requests = eventually("the request was written", async || {
        let requests = service.requests();
        if requests.is_empty() {
            Err("none")
        } else {
            Ok(requests)
        }
    });
    assert_eq!(requests.await, ["/ Bearer s3cret"]);
}

#[test]
async fn sessions_and_languages_have_a_network() {
    let packages = Packages::start(&[]);
    let cluster = node(Executor::Process, &[&packages], &[]).await;
    let client = cluster.any();
    let session = json!({ "network": [packages.host()] });
    let session = client.post_json("/v1/sessions", &session).await.expect(201);
    let runs = format!(
        "/v1/sessions/{}/runs",
        session["id"].as_str().expect("an id")
    );
    let code = format!(
        "from urllib.request import urlopen\nurlopen('{}').read()",
        packages.url()
    );
    for _ in 0..2 {
        let run = client
            .post_json(&runs, &json!({ "code": code }))
            .await
            .expect(200);
        assert_eq!(run["results"][0]["text/plain"], "b'index'", "{run}");
        assert_eq!(run["connections"][0]["outcome"], "connected", "{run}");
    }

    let language = json!({
        "image": "process", "source": "main.py", "run": ["python3", "{source}"], "network": [packages.host()],
    });
    let request = client.request(reqwest::Method::PUT, "/v1/languages/connected?wait=60");
    client.send(request.json(&language)).await.expect(201);
    let mut fetch = job("connected", FETCH, &[]);
    fetch["args"] = json!([packages.url()]);
    let done = client.run(&fetch).await;
    assert_eq!(done["stdout"], "200 index\n", "{done}");
}

#[test]
async fn dockerfile_adds_from_allowed_hosts() {
    /// SHA-256 of the page `/`.
    const SUM: &str = "1bc04b5291c26a46d918139138b992d2de976d6851d0893b0476b85bfbdfc6e6";
    let engine = Engine::find().await;
    let image = engine.tagged().await;
    let packages = Packages::start(&[]);
    let other = Packages::start(&[]);
    let options = [format!("--session-images={image}")];
    let mut cluster = node(Executor::Docker, &[&packages, &other], &options).await;
    let client = cluster.any();
    let build = async |steps: String| {
        let dockerfile = format!("FROM {image}\n{steps}");
        let new = json!({ "dockerfile": dockerfile, "network": [packages.host()] });
        let request = client.request(reqwest::Method::PUT, "/v1/environments/app");
        client.send(request.json(&new)).await
    };
    let url = packages.url();
    let check = "[ \"$(cat /t/page; stat -c ' %a %u' /t/main.zip)\" = 'index 600 0' ]";
    let steps = format!("ADD --checksum=sha256:{SUM} {url}/ /t/page\nADD {url}/main.zip /t/");
    build(format!("{steps}\nRUN {check}")).await.expect(200);
    let wrong_sum = format!("--checksum=sha256:{} {url}/", "0".repeat(64));
    for (source, cause) in [
        (wrong_sum, SUM),
        (format!("{url}/absent"), "404"),
        (other.url(), "curl"),
    ] {
        let refused = build(format!("ADD {source} /page")).await;
        let detail = refused.problem(422, "build-failed")["detail"].to_string();
        assert!(detail.contains(cause), "{detail}");
    }
    assert_eq!(other.requests(), [""; 0]);
    cluster.stop().await;
    engine.untag(&image).await;
}

#[test]
async fn session_needs_no_proxy_variables() {
    let _engine = Engine::find().await;
    let packages = Packages::start(&[]);
    let other = Packages::start(&[]);
    let cluster = node(Executor::Docker, &[&packages, &other], &[]).await;
    let client = cluster.any();
    let files =
        [json!({ "name": "direct.py", "content": include_str!("sessions/programs/direct.py") })];
    let new = json!({ "network": [packages.host()], "files": files });
    let session = client.post_json("/v1/sessions", &new).await.expect(201);
    let session = format!("/v1/sessions/{}", session["id"].as_str().unwrap());
    let run = async |command: &str| {
        let request = json!({ "command": command, "limits": { "wall_ms": 200_000 } });
        let answer = client.post_json(&format!("{session}/runs"), &request).await;
        answer.expect(200)
    };
    let own =
        "echo 127.0.0.1 shop.test | sudo tee -a /etc/hosts > /dev/null; printf own > index.html
        python3 -m http.server 8000 > /dev/null 2>&1 &
        until curl -so /dev/null --noproxy '*' 127.0.0.1:8000; do sleep 0.1; done
        curl -s http://{$(hostname),0.0.0.0,shop.test}:8000/index.html
        curl -s --proxytunnel http://shop.test:8000; kill $!";
    let done = run(own).await;
    assert_eq!(done["stdout"], "own".repeat(4), "{done}");
    // There, a container has no gateway.
    if quorun_harness::is_gvisor() {
        return;
    }
    let direct = format!("python3 direct.py {} {}", packages.port, other.port);
    let done = run(&direct).await;
    assert_eq!(
        done["stdout"], "index\nTrue index unreachable unknown\n",
        "{done}"
    );
    let is_refusal = |entry: &&Value| entry["outcome"] == "refused";
    let refused = done["connections"]
        .as_array()
        .unwrap()
        .iter()
        .filter(is_refusal);
    let refused = Vec::from_iter(refused.map(|entry| json!([entry["host"], entry["port"]])));
    assert_eq!(
        refused[..2],
        [
            json!(["localhost", other.port]),
            json!(["other.invalid", 0])
        ]
    );
    assert_eq!(other.requests(), [""; 0]);
    let fetch = format!(
        "node -e 'fetch(\"{}\").then(r => r.text()).then(console.log)'",
        packages.url()
    );
    let done = run(&fetch).await;
    assert_eq!(done["stdout"], "index\n", "{done}");
    let close = client.request(reqwest::Method::PATCH, &session);
    client
        .send(close.json(&json!({ "network": [] })))
        .await
        .expect(200);
    let done = run(&format!(
        "curl -s --noproxy '*' 198.18.0.1:{}",
        packages.port
    ))
    .await;
    assert!(
        done["message"].to_string().contains("has no `network`"),
        "{done}"
    );
}

/// Starts a server that returns what it receives. Returns its port.
async fn echo_server() -> u16 {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut reader, mut writer) = stream.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
        }
    });
    port
}

#[test]
async fn network_that_is_added_later_keeps_the_contract_of_connect() {
    let _engine = Engine::find().await;
    let [closed, silent] = [(); 2].map(|()| {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    });
    // A listener whose backlog is full answers no further connection.
    let silent = silent.listen(0).unwrap();
    let _filler = std::net::TcpStream::connect(silent.local_addr().unwrap()).unwrap();
    let ports = [
        echo_server().await,
        closed.local_addr().unwrap().port(),
        silent.local_addr().unwrap().port(),
    ];
    let hosts = ports.map(|port| format!("localhost:{port}"));
    let plan = Plan::new(Executor::Docker)
        .nodes(1)
        .slots(1)
        .arg("--max-wall-ms=200000")
        .arg(format!("--network-allow={}", hosts.join(",")))
        .arg("--network-allow-private=127.0.0.1");
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    let session = client
        .post_json("/v1/sessions", &json!({}))
        .await
        .expect(201);
    let session = format!("/v1/sessions/{}", session["id"].as_str().unwrap());
    let expect = async |mut request: Value, stdout: &str| {
        request["limits"] = json!({ "wall_ms": 200_000 });
        let answer = client.post_json(&format!("{session}/runs"), &request).await;
        let done = answer.expect(200);
        assert!(
            done["verdict"] == "accepted" && done["stdout"] == stdout,
            "{done}"
        );
    };
    let set_hosts = async |hosts: &[String]| {
        let change = client.request(reqwest::Method::PATCH, &session);
        client
            .send(change.json(&json!({ "network": hosts })))
            .await
            .expect(200);
    };

    let lacks_proxy = json!({ "command": "! env | grep -i _proxy" });
    let has_proxy = json!({ "code": "import os; print('http_proxy' in os.environ)" });
    expect(lacks_proxy.clone(), "").await;
    expect(has_proxy.clone(), "False\n").await;
    set_hosts(&hosts).await;
    expect(has_proxy, quorun_harness::by_kernel("False\n", "True\n")).await;
    // There, a container has no gateway.
    if quorun_harness::is_gvisor() {
        return;
    }

    let escapes = include_str!("sessions/programs/gateway.py");
    expect(json!({ "command": "sudo python3 -", "stdin": escapes }), "").await;
    let command = format!("python3 - {} {} {}", ports[0], ports[1], ports[2]);
    let contract = include_str!("sessions/programs/connect.py");
    expect(json!({ "command": command, "stdin": contract }), "kept\n").await;

    let open = format!(
        "import socket; host = ('127.0.0.1', {}); old = socket.create_connection(host)",
        ports[0]
    );
    expect(json!({ "code": open }), "").await;
    set_hosts(&[]).await;
    let ended = "try: old.recv(1)\nexcept ConnectionResetError: print(os.strerror(socket.socket().connect_ex(host)))";
    expect(json!({ "code": ended }), "Connection refused\n").await;
    expect(lacks_proxy, "").await;
}

#[test]
async fn packages_are_fetched_once_for_all_nodes() {
    let _engine = Engine::find().await;
    let ca = Ca::new();
    let (certificate, key) = ca.issue("packages", "localhost");
    let packages = Packages::start(&[&certificate, &key]);
    let host = packages.host();
    let plan = Plan::new(Executor::Docker)
        .env("SSL_CERT_FILE", ca.path("ca.pem").to_str().unwrap())
        .arg(format!("--network-allow={host},other.example"))
        .arg("--network-allow-private=127.0.0.0/8,::1")
        .arg(format!(
            "--package-cache=pip=https://{host}/simple,npm=https://{host}"
        ));
    let cluster = Cluster::start(plan).await;
    let client = cluster.any();
    for _ in 0..2 {
        let session = json!({ "network": [host], "limits": job("", "", &[])["limits"] });
        let session = client.post_json("/v1/sessions", &session).await.expect(201);
        let runs = format!("/v1/sessions/{}/runs", session["id"].as_str().unwrap());
        let run = async |request: Value| client.post_json(&runs, &request).await.expect(200);
        let pip = run(
            json!({ "code": "%pip install greeting\nimport greeting\nfile = open('/dev/null')" }),
        )
        .await;
        assert_eq!(pip["verdict"], "accepted", "{pip}");
        let npm = run(json!({ "command": "npm install --silent --no-audit greeting && node -p 'require(\"greeting\")'" })).await;
        assert_eq!(npm["stdout"], "hello from npm\n", "{npm}");
        assert_eq!(npm["connections"][0]["outcome"], "connected", "{npm}");
        // The interpreter has waited, with what cannot be saved.
        let used = run(json!({ "code": "print(greeting.text, file.closed)" })).await;
        assert_eq!(used["stdout"], "hello from pip False\n", "{used}");
        eventually("both packages are cached", async || {
            let files = client.get("/v1/files").await.text();
            (files.matches("\".packages\"").count() == 2)
                .then_some(())
                .ok_or(files)
        })
        .await;
        // Another node gets the next session.
        client
            .post_json(
                &format!("/v1/cluster/nodes/{}/drain", pip["node"]),
                &json!({ "draining": true }),
            )
            .await
            .expect(200);
    }
    let requests = packages.requests();
    for ending in [".whl None", ".tgz None"] {
        assert_eq!(
            requests
                .iter()
                .filter(|line| line.ends_with(ending))
                .count(),
            1,
            "{requests:?}"
        );
    }
    // The cache is no way around the hosts of a job.
    let through_proxy = format!("import os; os.environ['no_proxy'] = ''{FETCH}");
    let mut fetch = job("python", &through_proxy, &[]);
    fetch["network"] = json!(["other.example"]);
    fetch["args"] = json!([format!("http://{host}/greeting-1.0.0.tgz")]);
    let refused = client.run(&fetch).await;
    assert!(
        refused["stdout"].as_str().unwrap().starts_with("403"),
        "{refused}"
    );
}

#[test]
async fn session_installs_packages_before_and_after_a_restore() {
    let _engine = Engine::find().await;
    let packages = Packages::start(&[]);
    let url = packages.url();
    let option = format!("--package-cache=pip={url}/simple,npm={url},cargo={url}/cargo");
    let cluster = node(Executor::Docker, &[&packages], &[option]).await;
    let client = cluster.any();
    let new = json!({ "network": [packages.host()], "env": { "URL": url } });
    let session = client.post_json("/v1/sessions", &new).await.expect(201);
    let session = format!("/v1/sessions/{}", session["id"].as_str().unwrap());
    let install = json!({ "command": include_str!("sessions/programs/install.sh"), "limits": { "wall_ms": 250_000 } });
    for is_restored in [false, true] {
        let done = client
            .post_json(&format!("{session}/runs"), &install)
            .await
            .expect(200);
        assert_eq!(
            done["stdout"],
            ["apt", "pip", "npm", "cargo", "git"]
                .map(|tool| format!("hello from {tool}\n"))
                .concat(),
            "{done}"
        );
        assert_eq!(done["restored"].is_object(), is_restored, "{done}");
        eventually("the packages are cached", async || {
            let files = client.get("/v1/files").await.expect(200);
            let cached = files["files"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|file| file["owner"] == ".packages")
                .count();
            (cached == 4).then_some(()).ok_or(cached)
        })
        .await;
        client
            .post_json(&format!("{session}/rewind"), &json!({ "to": 1 }))
            .await
            .expect(200);
    }
    let requests = packages.requests();
    for file in [".deb ", ".whl ", ".tgz ", "/download "] {
        assert_eq!(
            requests.iter().filter(|line| line.contains(file)).count(),
            1,
            "{requests:?}"
        );
    }
}

#[test]
async fn file_that_may_change_is_not_cached() {
    let packages = Packages::start(&[]);
    let option = format!("--package-cache={}", packages.url());
    let cluster = node(Executor::Process, &[&packages], &[option]).await;
    let client = cluster.any();
    let mut fetch = job("python", FETCH, &[&packages]);
    fetch["args"] = json!(["main", "v1"].map(|name| format!("{}/{name}.zip", packages.url())));
    assert_eq!(
        client.run(&fetch).await["stdout"],
        "200 changes\n200 stays\n"
    );
    let sizes = async || {
        let files = client.get("/v1/files").await.expect(200);
        let files = files["files"].as_array().unwrap().iter();
        files
            .map(|file| file["size"].as_u64().unwrap())
            .collect::<Vec<_>>()
    };
    eventually("v1.zip is cached", async || {
        sizes().await.contains(&5).then_some(()).ok_or("it is not")
    })
    .await;
    assert_eq!(
        client.run(&fetch).await["stdout"],
        "200 changes\n200 stays\n"
    );
    assert_eq!(sizes().await, [5]);
    let requests = eventually("the requests were written", async || {
        let requests = packages.requests();
        (requests.len() > 2).then_some(requests).ok_or("too few")
    });
    assert_eq!(
        requests.await,
        ["/main.zip None", "/v1.zip None", "/main.zip None"]
    );
}

#[test]
async fn program_in_container_calls_its_own_server() {
    const SERVE: &str = "
import http.server, threading, urllib.request
server = http.server.HTTPServer(('127.0.0.1', 0), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
print(urllib.request.urlopen(f'http://127.0.0.1:{server.server_port}/').status)
";
    let _engine = Engine::find().await;
    let plan = Plan::new(Executor::Docker).nodes(1);
    let cluster = Cluster::start(plan.arg("--network-allow=other.example")).await;
    let mut serve = job("python", SERVE, &[]);
    serve["network"] = json!(["other.example"]);
    let done = cluster.any().run(&serve).await;
    assert_eq!(done["stdout"], "200\n", "{done}");
}
