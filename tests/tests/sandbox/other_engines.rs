//! Container engines that differ from the one on this host, simulated by a server that follows
//! the sources of Docker's engine: another image store, missing limits, and TLS. The server starts
//! no containers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorun_tests::{Ca, Client, Cluster, Executor, Plan, eventually};
use reqwest::Method;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, UnixListener};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Image of the standard languages.
const STANDARD: &str = concat!("quorun/sandbox:", env!("CARGO_PKG_VERSION"));

/// Content of a registry: names with digests.
type Registry = Arc<Mutex<BTreeSet<String>>>;

/// An engine with the image store of containerd. Every image has a digest, even if it was built
/// locally. The engine only finds an image by its digest while a name of its repository refers to
/// it.
#[derive(Clone, Debug)]
struct Engine {
    /// Images by name and tag.
    images: Arc<Mutex<BTreeMap<String, String>>>,
    info: Arc<Mutex<Value>>,
    registry: Registry,
    /// Warnings in the answer to the creation of a container.
    warnings: Arc<Mutex<Vec<String>>>,
    /// Requested sandboxes, and the method and path of every request that names a container.
    sandboxes: Arc<Mutex<Vec<Value>>>,
    asked: Arc<Mutex<Vec<String>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn digest(letter: char) -> String {
    format!("sha256:{}", letter.to_string().repeat(64))
}

impl Engine {
    fn new(registry: &Registry) -> Self {
        let engine = Self {
            images: Arc::default(),
            info: Arc::new(Mutex::new(json!({
                "MemoryLimit": true, "SwapLimit": true, "PidsLimit": true, "CpuCfsPeriod": true, "CpuCfsQuota": true,
                "CPUShares": true,
            }))),
            registry: Arc::clone(registry),
            warnings: Arc::default(),
            sandboxes: Arc::default(),
            asked: Arc::default(),
        };
        engine.build(STANDARD, '0');
        engine
    }

    fn build(&self, name: &str, content: char) {
        lock(&self.images).insert(name.to_owned(), digest(content));
    }

    fn set(&self, ability: &str, value: bool) {
        lock(&self.info)[ability] = value.into();
    }

    /// Listens on a Unix socket. Returns the address in the format of `DOCKER_HOST`.
    fn listen(&self, socket: &Path, tasks: &mut JoinSet<()>) -> String {
        let listener = UnixListener::bind(socket).expect("a socket");
        let engine = self.clone();
        tasks.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(engine.clone().serve(stream));
            }
        });
        format!("unix://{}", socket.display())
    }

    /// Reads and answers one request.
    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let mut stream = BufReader::new(stream);
        let mut head = Vec::new();
        loop {
            let mut line = String::new();
            match stream.read_line(&mut line).await {
                Ok(0) | Err(_) => return,
                Ok(_) if line == "\r\n" => break,
                Ok(_) => head.push(line.trim_end().to_owned()),
            }
        }
        let length = head.iter().find_map(|line| {
            let (name, value) = line.split_once(':')?;
            let is_length = name.eq_ignore_ascii_case("content-length");
            is_length.then(|| value.trim().parse().ok())?
        });
        let mut body = vec![0; length.unwrap_or(0)];
        if stream.read_exact(&mut body).await.is_err() {
            return;
        }
        let mut words = head[0].split(' ');
        let (method, target) = (words.next(), words.next().unwrap_or_default());
        let target = target.replace("%3A", ":").replace("%40", "@");
        let (status, answer) = self.answer(method.unwrap_or_default(), &target, &body);
        let answer = answer.to_string();
        let text = format!(
            "HTTP/1.1 {status} x\r\nApi-Version: 1.52\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{answer}",
            answer.len()
        );
        let _ = stream.write_all(text.as_bytes()).await;
        let _ = stream.shutdown().await;
    }

    fn answer(&self, method: &str, target: &str, body: &[u8]) -> (u16, Value) {
        let refused = |status, message: &str| (status, json!({ "message": message }));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        // The version prefix is optional.
        let path = match path.strip_prefix("/v1.") {
            Some(rest) => &rest[rest.find('/').unwrap_or(rest.len())..],
            None => path,
        };
        let inner = |before, after| path.strip_prefix(before)?.strip_suffix(after);
        if let Some(name) = inner("/images/", "/json") {
            if name.contains("refused") {
                return refused(400, "invalid reference format");
            }
            return match self.find(name) {
                Some((name, digest)) => {
                    let repository = name.split(':').next().unwrap_or_default();
                    let digests = [format!("{repository}@{digest}")];
                    (200, json!({ "Id": digest, "RepoDigests": digests }))
                }
                None => refused(404, &format!("No such image: {name}")),
            };
        }
        if let Some(name) = inner("/distribution/", "/json") {
            return match name.split_once('@') {
                Some((_, digest)) if lock(&self.registry).contains(name) => (
                    200,
                    json!({ "Descriptor": { "digest": digest }, "Platforms": [] }),
                ),
                _ => refused(403, "requested access to the resource is denied"),
            };
        }
        match path {
            "/_ping" => (200, json!("OK")),
            "/version" => (
                200,
                json!({ "Version": "29.1.0", "ApiVersion": "1.52", "MinAPIVersion": "1.44" }),
            ),
            "/info" => (200, lock(&self.info).clone()),
            "/images/create" => refused(404, &format!("pull access denied for {query}")),
            "/containers/json" => (200, json!([])),
            "/containers/create" if lock(&self.images).is_empty() => refused(404, "No such image"),
            // The containers that check and fill the warden's volume never run, and are no sandboxes.
            "/containers/create" if !String::from_utf8_lossy(body).contains("CapDrop") => {
                (201, json!({ "Id": "helper", "Warnings": [] }))
            }
            "/containers/create" => self.create(&serde_json::from_slice(body).expect("a body")),
            _ => {
                lock(&self.asked).push(format!("{method} {path}"));
                match method {
                    "PUT" | "DELETE" => (200, Value::Null),
                    _ => refused(500, "this engine starts no containers"),
                }
            }
        }
    }

    fn create(&self, container: &Value) -> (u16, Value) {
        lock(&self.sandboxes).push(container.clone());
        let has_quota = lock(&self.info)["CpuCfsQuota"] == true;
        if !has_quota && container["HostConfig"]["NanoCpus"].as_i64() > Some(0) {
            let message = "NanoCPUs can not be set, as your kernel does not support CPU CFS scheduler or the cgroup is not mounted";
            return (400, json!({ "message": message }));
        }
        let warnings = lock(&self.warnings).clone();
        (201, json!({ "Id": "sandbox", "Warnings": warnings }))
    }

    fn find(&self, wanted: &str) -> Option<(String, String)> {
        let images = lock(&self.images);
        let mut images = images.iter();
        let found = match wanted.split_once('@') {
            Some((repository, digest)) => images
                .find(|(name, has)| name.split(':').next() == Some(repository) && *has == digest),
            None => images.find(|(name, _)| *name == wanted),
        };
        found.map(|(name, digest)| (name.clone(), digest.clone()))
    }
}

/// Three nodes, each with its own engine.
struct Engines {
    cluster: Cluster,
    engines: Vec<Engine>,
    registry: Registry,
    _directory: tempfile::TempDir,
    _tasks: JoinSet<()>,
}

impl Engines {
    async fn start() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let registry = Registry::default();
        let mut tasks = JoinSet::new();
        let engines: Vec<_> = (1..=3).map(|_| Engine::new(&registry)).collect();
        let urls: Vec<_> = (1..)
            .zip(&engines)
            .map(|(n, engine)| {
                engine.listen(&directory.path().join(format!("{n}.sock")), &mut tasks)
            })
            .collect();
        let plan = Plan::new(Executor::Docker).env("DOCKER_HOST", &urls[0]);
        let mut cluster = Cluster::start(plan).await;
        for (id, url) in (2..).zip(&urls[1..]) {
            let way = ("DOCKER_HOST".to_owned(), url.clone());
            cluster.node(id).settings().env.push(way);
            cluster.node(id).stop().await;
            cluster.node(id).restart().await;
        }
        cluster.settle().await;
        Self {
            cluster,
            engines,
            registry,
            _directory: directory,
            _tasks: tasks,
        }
    }
}

async fn put(client: &Client, image: &str) -> Value {
    let request = client.request(Method::PUT, "/v1/languages/lua?wait=60");
    let language = json!({ "image": image, "source": "main.lua", "run": ["lua", "{source}"] });
    client.send(request.json(&language)).await.expect(201)
}

/// Waits until all nodes have the language with these images.
async fn have(client: &Client, contents: [char; 3]) {
    let expected: Vec<_> = contents.into_iter().map(|c| json!(digest(c))).collect();
    eventually("all nodes have the language", async || {
        let shown = client.get("/v1/languages/lua").await.expect(200);
        let nodes = shown["nodes"].as_array().expect("nodes");
        let present = nodes.iter().all(|node| node["state"] == "present");
        let ids: Vec<_> = nodes.iter().map(|node| node["image_id"].clone()).collect();
        if present && ids == expected && shown["offered"] == true {
            Ok(())
        } else {
            Err(shown.to_string())
        }
    })
    .await;
}

async fn has_image(client: &Client) {
    eventually("the node notices its image", async || {
        match client.get("/readyz?image=true").await.status.as_u16() {
            200 => Ok(()),
            status => Err(status),
        }
    })
    .await;
}

#[test]
async fn readiness_can_include_the_image() {
    let mut all = Engines::start().await;
    lock(&all.engines[1].images).clear();
    all.cluster.node(2).stop().await;
    all.cluster.node(2).restart().await;
    all.cluster.settle().await;
    let client = all.cluster.client(2);
    let answer = client.get("/readyz?image=true").await.expect(503);
    assert_eq!(
        answer["reasons"],
        json!(["this node lacks the standard sandbox image"])
    );

    all.engines[1].build(STANDARD, '0');
    has_image(client).await;
    all.cluster.stop().await;
}

#[test]
async fn jobs_leave_a_node_that_has_lost_its_image() {
    let (directory, mut tasks) = (tempfile::tempdir().expect("a directory"), JoinSet::new());
    let engine = Engine::new(&Registry::default());
    let url = engine.listen(&directory.path().join("engine.sock"), &mut tasks);
    // The other nodes have the real engine.
    let mut cluster = Cluster::start(Plan::new(Executor::Docker).slots(1)).await;
    cluster
        .node(2)
        .settings()
        .env
        .push(("DOCKER_HOST".to_owned(), url));
    cluster.node(2).stop().await;
    cluster.node(2).restart().await;
    cluster.settle().await;
    has_image(cluster.client(2)).await;

    lock(&engine.images).clear();
    // A node may be ready a moment before the leader knows it.
    eventually("a job has moved", async || {
        let job = json!({ "language": "bash", "source": "echo 1" });
        let jobs = futures::future::join_all([1, 2, 3].map(|_| cluster.client(1).run(&job))).await;
        assert!(jobs.iter().all(|job| job["stdout"] == "1\n"), "{jobs:?}");
        let has_moved = jobs.iter().any(|job| job["attempts"] == 2);
        has_moved.then_some(()).ok_or_else(|| json!(jobs))
    })
    .await;
    let log = cluster.node(2).log();
    assert!(log.contains("it cannot run bash"), "{log}");
    let answer = cluster
        .client(2)
        .get("/readyz?image=true")
        .await
        .expect(503);
    assert_eq!(
        answer["reasons"],
        json!(["this node lacks the standard sandbox image"])
    );
    cluster.stop().await;
}

#[test]
async fn locally_built_images_are_not_pinned() {
    let mut all = Engines::start().await;
    for (engine, content) in all.engines.iter().zip('a'..) {
        engine.build("my/lua:5", content);
    }
    let set = put(all.cluster.client(1), "my/lua:5").await;
    assert_eq!(set["ready"], true, "{set}");
    assert_eq!(set["image_digest"], Value::Null, "{set}");
    have(all.cluster.client(1), ['a', 'b', 'c']).await;
    all.engines[0].build("my/lua:5", 'd');
    all.cluster.node(1).stop().await;
    all.cluster.node(1).restart().await;
    all.cluster.settle().await;
    have(all.cluster.client(1), ['d', 'b', 'c']).await;
    all.cluster.stop().await;
}

#[test]
async fn missing_digest_falls_back_to_name() {
    let mut all = Engines::start().await;
    let pinned = format!("my/lua@{}", digest('a'));
    lock(&all.registry).insert(pinned.clone());
    for engine in &all.engines {
        engine.build("my/lua:5", 'a');
    }
    let set = put(all.cluster.client(1), "my/lua:5").await;
    assert_eq!(set["image_digest"], json!(pinned), "{set}");
    have(all.cluster.client(1), ['a', 'a', 'a']).await;
    lock(&all.registry).clear();
    all.engines[0].build("my/lua:5", 'b');
    all.engines[1].build("my/lua:5", 'c');
    have(all.cluster.client(1), ['b', 'c', 'a']).await;
    all.cluster.stop().await;
}

#[test]
async fn names_that_no_engine_takes_are_refused() {
    let mut all = Engines::start().await;
    let client = all.cluster.client(1);
    let request = client.request(Method::PUT, "/v1/languages/lua");
    let language = json!({ "image": "My/Lua", "source": "main.lua", "run": ["lua", "{source}"] });
    let problem = client.send(request.json(&language)).await;
    let problem = problem.problem(422, "invalid-request");
    assert_eq!(problem["field"], "image", "{problem}");
    assert!(
        problem["detail"].to_string().contains("lower case"),
        "{problem}"
    );
    // Only this engine knows what is wrong with the name.
    let set = put(client, "refused/lua").await;
    assert_eq!(set["ready"], false, "{set}");
    let node = &set["nodes"][0];
    assert_eq!(node["state"], "failed", "{set}");
    assert!(!node["reason"].to_string().is_empty(), "{set}");
    all.cluster.stop().await;
}

#[test]
async fn engine_without_memory_limits_takes_no_jobs() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut tasks = JoinSet::new();
    let engine = Engine::new(&Registry::default());
    let url = engine.listen(&directory.path().join("engine.sock"), &mut tasks);
    engine.set("MemoryLimit", false);
    engine.set("CpuCfsQuota", false);
    let plan = Plan::new(Executor::Docker).nodes(1);
    let mut cluster = Cluster::start_unready(plan.env("DOCKER_HOST", &url)).await;
    let client = cluster.client(1).clone();
    eventually("the node says why it is not ready", async || {
        let answer = client.get("/readyz").await;
        if answer.status == 503 && answer.text().contains("cgroup_enable=memory") {
            Ok(())
        } else {
            Err(answer.text())
        }
    })
    .await;
    // The kernel now supports it. CPU time is limited only by the limits of the jobs.
    engine.set("MemoryLimit", true);
    cluster.settle().await;
    let log = cluster.node(1).log();
    assert!(log.contains("cannot limit processors"), "{log}");
    let sandbox = eventually("a sandbox is wanted", async || {
        lock(&engine.sandboxes).first().cloned().ok_or("none is")
    })
    .await;
    let limits = &sandbox["HostConfig"];
    assert_eq!(limits["NanoCpus"], Value::Null, "{sandbox}");
    assert!(limits["Memory"].as_i64() > Some(0), "{sandbox}");
    assert!(limits["PidsLimit"].as_i64() > Some(0), "{sandbox}");
    assert_eq!(sandbox["Healthcheck"]["Test"], json!(["NONE"]), "{sandbox}");
    cluster.stop().await;
}

#[test]
async fn sandbox_without_limit_is_never_started() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut tasks = JoinSet::new();
    let engine = Engine::new(&Registry::default());
    let warning = "Your kernel does not support PIDs limit capabilities or the cgroup is not mounted. PIDs limit discarded.";
    lock(&engine.warnings).push(warning.to_owned());
    let url = engine.listen(&directory.path().join("engine.sock"), &mut tasks);
    let plan = Plan::new(Executor::Docker).nodes(1);
    let mut cluster = Cluster::start(plan.env("DOCKER_HOST", &url)).await;
    let node = cluster.node(1);
    eventually("the node says which limit is missing", async || {
        let log = node.log();
        if log.contains("PIDs limit discarded") {
            Ok(())
        } else {
            Err(log)
        }
    })
    .await;
    let asked = lock(&engine.asked).clone();
    let has = |start| asked.iter().any(|one| one.starts_with(start));
    assert!(has("DELETE /containers/sandbox"), "{asked:?}");
    assert!(!has("POST /containers/sandbox"), "{asked:?}");
    cluster.stop().await;
}

#[test]
async fn engine_with_tls_is_supported() {
    let ca = Ca::new();
    let (certificate, key) = ca.issue("engine", "127.0.0.1");
    let certificate = CertificateDer::from_pem_file(certificate).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(key).expect("a key");
    let mut roots = rustls::RootCertStore::empty();
    let root = CertificateDer::from_pem_file(ca.path("ca.pem")).expect("a certificate");
    roots.add(root).expect("a root");
    #[expect(
        deprecated,
        reason = "the other provider, AWS-LC, is a long build of C"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(
        Arc::new(roots),
        provider.clone(),
    );
    let settings = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(verifier.build().expect("a verifier"))
        .with_single_cert(vec![certificate], key)
        .expect("settings");
    let acceptor = TlsAcceptor::from(Arc::new(settings));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("tcp://{}", listener.local_addr().expect("an address"));
    let engine = Engine::new(&Registry::default());
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, engine) = (acceptor.clone(), engine.clone());
            tokio::spawn(async move {
                if let Ok(stream) = acceptor.accept(stream).await {
                    engine.serve(stream).await;
                }
            });
        }
    });
    // File names that Docker uses.
    let (certificate, key) = ca.issue("cert", "client");
    assert_eq!(certificate, ca.path("cert.pem"));
    std::fs::copy(key, ca.path("key.pem")).expect("copy");
    let plan = Plan::new(Executor::Docker)
        .nodes(1)
        .env("DOCKER_HOST", &url)
        .env("DOCKER_TLS_VERIFY", "1");
    let directory = ca.path("").display().to_string();
    let mut cluster = Cluster::start(plan.env("DOCKER_CERT_PATH", &directory)).await;
    // Without certificates the node does not start and reports the reason.
    let nowhere = ("DOCKER_CERT_PATH".to_owned(), "/no/such/folder".to_owned());
    cluster.node(1).stop().await;
    cluster.node(1).settings().env.push(nowhere);
    cluster.node(1).start();
    assert!(!cluster.node(1).ends().await.success());
    assert!(cluster.node(1).log().contains("DOCKER_CERT_PATH"));
}
