//! A fault ends with its cause: each resource is taken from one node and then from all, and given
//! back. Without a restart, every node must become ready and run a job.

mod reclaim;
pub mod room;
pub mod small_disks;
mod switch;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use quorun_harness::by_profile;
use quorun_tests::node::Settings;
use quorun_tests::{Ca, Client, Cluster, Executor, LONG, Plan, eventually, say, within};
use reqwest::Method;
use rustix::process::{Pid, Resource as Limit, Rlimit, getrlimit, prlimit};
use serde_json::{Value, json};

use self::small_disks::{SmallDisks, can_mount};
use self::switch::Switch;
use crate::cluster::files::{content, has, path, put, sha256};
use crate::cluster::object_storage::server::S3;

/// Time for which a request may wait during a fault.
const PATIENCE: Duration = Duration::from_secs(3);

/// Something that a node needs.
pub(crate) trait Resource {
    async fn take(&mut self, cluster: &mut Cluster, node: u64);

    /// Returns whether the node has run into the fault.
    async fn is_missed(&self, cluster: &mut Cluster, node: u64) -> bool {
        let request = cluster.client(node).request(Method::GET, "/readyz");
        let answer = Client::try_send(request.timeout(PATIENCE)).await;
        !answer.is_ok_and(|answer| answer.status == 200)
    }

    fn give_back(&mut self, cluster: &mut Cluster, node: u64);
}

pub(crate) fn plan(executor: Executor) -> Plan {
    // Snapshots make the nodes write their ledgers during the faults.
    Plan::new(executor).slots(1).arg("--snapshot-after=10")
}

/// Sends a file and a large job to a node. Returns the job's id if it was accepted.
async fn strain(client: Client) -> Option<String> {
    let file = content(fastrand::u64(..), 100);
    let upload = client.request(Method::PUT, &path(&file)).body(file);
    let job = json!({ "language": "bash", "source": "true", "stdin": "x".repeat(100_000) });
    let submission = client.request(Method::POST, "/v1/jobs").json(&job);

    let (_, answer) = tokio::join!(
        Client::try_send(upload.timeout(PATIENCE)),
        Client::try_send(submission.timeout(PATIENCE))
    );
    let accepted = answer.ok().filter(|answer| answer.status.is_success())?;
    accepted.json()["id"].as_str().map(str::to_owned)
}

/// Returns when every node is ready, and has run a job that reads a new stored file.
async fn all_serve(cluster: &mut Cluster) {
    let deadline = by_profile(LONG, Duration::from_secs(30));
    let mut idle = BTreeSet::from_iter(cluster.ids());
    within(deadline, "every node serves again", async || {
        for node in cluster.nodes() {
            node.assert_not_exited();
            node.ready().await?;
        }
        let file = content(fastrand::u64(..), 100);
        let stored = put(cluster.any(), &file).await;
        if !stored.status.is_success() {
            return Err(stored.text());
        }

        let job = json!({ "language": "bash", "source": "wc -c", "stdin_sha256": sha256(&file) });
        let answer = cluster.any().post_json("/v1/jobs?wait=10", &job).await;
        let done: Value = answer.json();
        if done["stdout"] == "100\n" {
            idle.remove(&done["node"].as_u64().unwrap());
        }
        if idle.is_empty() {
            return Ok(());
        }
        Err(format!("{idle:?} have run no job: {done}"))
    })
    .await;
}

pub(crate) async fn fault_ends_with_its_cause(mut cluster: Cluster, mut resource: impl Resource) {
    let mut accepted = Vec::new();
    for victims in [vec![cluster.leader().await], cluster.ids()] {
        for node in &victims {
            resource.take(&mut cluster, *node).await;
        }
        let mut unaware = BTreeSet::from_iter(victims.clone());
        eventually("the nodes run into the fault", async || {
            let clients = cluster.clients().into_iter().cloned();
            let jobs = futures::future::join_all(clients.map(strain)).await;
            accepted.extend(jobs.into_iter().flatten());
            for node in unaware.clone() {
                cluster.node(node).assert_not_exited();
                if resource.is_missed(&mut cluster, node).await {
                    unaware.remove(&node);
                }
            }
            if unaware.is_empty() {
                return Ok(());
            }
            Err(format!("{unaware:?} have not"))
        })
        .await;

        for node in &victims {
            resource.give_back(&mut cluster, *node);
        }
        let began = Instant::now();
        all_serve(&mut cluster).await;
        say(&format!("{victims:?} serve after {:.1?}", began.elapsed()));
    }

    for id in accepted {
        let done = cluster.any().finished(&id).await;
        assert_eq!(done["verdict"], "accepted", "{done}");
    }
}

impl Resource for &SmallDisks {
    async fn take(&mut self, _: &mut Cluster, node: u64) {
        self.fill(node);
    }

    fn give_back(&mut self, _: &mut Cluster, node: u64) {
        self.remove_filler(node);
    }
}

#[test(needs = can_mount())]
async fn space_returns() {
    let plan = plan(Executor::Process).arg("--min-free-mb=32");
    let (disks, mut cluster) = SmallDisks::start(plan, 128).await;

    // A follower gets more than its write-ahead files hold, while it can write nothing else.
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    disks.fill(follower);
    eventually("the follower's log waits for room", async || {
        let job = json!({ "language": "bash", "source": "true", "stdin": "x".repeat(500_000) });
        cluster.client(leader).post_json("/v1/jobs", &job).await;
        let node = cluster.node(follower);
        node.assert_not_exited();
        let waits = node.log().contains("the log waits until its disk has room");
        waits.then_some(()).ok_or("it does not")
    })
    .await;
    disks.remove_filler(follower);
    all_serve(&mut cluster).await;

    fault_ends_with_its_cause(cluster, &disks).await;
}

/// The directories that a node opens by their names while it runs.
struct Directories;

impl Directories {
    fn of(cluster: &mut Cluster, node: u64) -> [PathBuf; 4] {
        let data = cluster.node(node).data();
        ["files", "ledger", "snapshots", "../tmp"].map(|name| data.join(name))
    }
}

impl Resource for Directories {
    async fn take(&mut self, cluster: &mut Cluster, node: u64) {
        for directory in Self::of(cluster, node) {
            std::fs::rename(&directory, directory.with_extension("away")).unwrap();
        }
    }

    fn give_back(&mut self, cluster: &mut Cluster, node: u64) {
        for directory in Self::of(cluster, node) {
            // The node may have made it anew.
            let _ = std::fs::remove_dir_all(&directory);
            std::fs::rename(directory.with_extension("away"), &directory).unwrap();
        }
    }
}

/// Starts a cluster whose nodes each have further settings.
pub(crate) async fn start_with(plan: Plan, mut change: impl AsyncFnMut(&mut Settings)) -> Cluster {
    let mut cluster = Cluster::start_unready(plan).await;
    cluster.kill_all();
    for node in cluster.nodes() {
        std::fs::remove_dir_all(node.data()).unwrap();
        change(node.settings()).await;
    }
    cluster.restart_all().await;
    cluster.settle().await;
    cluster
}

#[test]
async fn directories_return() {
    let cluster = start_with(plan(Executor::Process), async |settings| {
        let temporary = settings.data.join("tmp");
        std::fs::create_dir_all(&temporary).unwrap();
        settings.data.push("data");
        settings
            .env
            .push(("TMPDIR".to_owned(), temporary.display().to_string()));
    });
    fault_ends_with_its_cause(cluster.await, Directories).await;
}

#[test]
async fn files_return_with_their_directory() {
    let mut cluster = Cluster::start(Plan::new(Executor::Noop).nodes(1)).await;
    let client = cluster.any().clone();
    put(&client, b"only copy").await.expect(201);
    let files = cluster.node(1).data().join("files");

    std::fs::rename(&files, files.with_extension("away")).unwrap();
    assert_ne!(client.get(&path(b"only copy")).await.status, 200);
    std::fs::rename(files.with_extension("away"), &files).unwrap();
    has(&client, b"only copy").await;
}

/// The right to open further files and sockets.
struct Descriptors;

impl Descriptors {
    fn limit(cluster: &mut Cluster, node: u64, current: Option<u64>) {
        let pid = Pid::from_raw(cluster.node(node).pid().unwrap().cast_signed());
        let maximum = getrlimit(Limit::Nofile).maximum;
        prlimit(pid, Limit::Nofile, Rlimit { current, maximum }).unwrap();
    }
}

impl Resource for Descriptors {
    async fn take(&mut self, cluster: &mut Cluster, node: u64) {
        Self::limit(cluster, node, Some(3));
    }

    async fn is_missed(&self, cluster: &mut Cluster, node: u64) -> bool {
        // It needs a new connection.
        let client = Client::new(cluster.client(node).url());
        let request = client.request(Method::GET, "/readyz").timeout(PATIENCE);
        Client::try_send(request).await.is_err()
    }

    fn give_back(&mut self, cluster: &mut Cluster, node: u64) {
        Self::limit(cluster, node, getrlimit(Limit::Nofile).maximum);
    }
}

#[test]
async fn descriptors_return() {
    let cluster = Cluster::start(plan(Executor::Process)).await;
    fault_ends_with_its_cause(cluster, Descriptors).await;
}

/// Each node's way to the object storage.
struct ObjectStorage(Vec<Switch>);

impl Resource for ObjectStorage {
    async fn take(&mut self, _: &mut Cluster, node: u64) {
        self.0[node as usize - 1].mislead(None);
    }

    async fn is_missed(&self, cluster: &mut Cluster, node: u64) -> bool {
        let file = content(fastrand::u64(..), 100);
        put(cluster.client(node), &file).await.status == 503
    }

    fn give_back(&mut self, _: &mut Cluster, node: u64) {
        self.0[node as usize - 1].mend();
    }
}

#[test(long)]
async fn object_storage_returns() {
    let s3 = S3::start().await;
    let mut switches = Vec::new();
    let cluster = start_with(s3.used_by(plan(Executor::Process)), async |settings| {
        let switch = Switch::to(s3.port).await;
        let url = format!("http://127.0.0.1:{}", switch.port);
        settings.env.push(("AWS_ENDPOINT_URL".to_owned(), url));
        // The nodes have run before, and may have claimed the other prefix.
        settings.args.retain(|arg| !arg.starts_with("--file-store"));
        settings
            .args
            .push("--file-store=s3://files/switched".to_owned());
        switches.push(switch);
    });
    let cluster = cluster.await;
    fault_ends_with_its_cause(cluster, ObjectStorage(switches)).await;
}

/// The names by which each node calls its two peers.
struct PeerNames(Vec<[Switch; 2]>);

impl PeerNames {
    async fn start(plan: Plan) -> (Self, Cluster) {
        let mut names = Vec::new();
        let cluster = start_with(plan, async |settings| {
            let own = format!("{}=", settings.id);
            let peers = settings
                .peers
                .split(',')
                .filter(|peer| !peer.starts_with(&own));
            let ports: Vec<u16> = peers
                .map(|peer| peer.rsplit(':').next().unwrap().parse().unwrap())
                .collect();
            let switches = [Switch::to(ports[0]).await, Switch::to(ports[1]).await];
            let dials = switches
                .each_ref()
                .map(|switch| format!("127.0.0.1:{}=127.0.0.1:{}", switch.right, switch.port));
            settings
                .args
                .push(format!("--dial-override={}", dials.join(",")));
            names.push(switches);
        });
        let cluster = cluster.await;
        (Self(names), cluster)
    }
}

impl Resource for PeerNames {
    async fn take(&mut self, _: &mut Cluster, node: u64) {
        let [first, second] = &self.0[node as usize - 1];
        first.mislead(Some(second.right));
        second.mislead(Some(first.right));
    }

    fn give_back(&mut self, _: &mut Cluster, node: u64) {
        self.0[node as usize - 1].iter().for_each(Switch::mend);
    }
}

#[test(long)]
async fn names_of_peers_return() {
    let (names, cluster) = PeerNames::start(plan(Executor::Process)).await;
    fault_ends_with_its_cause(cluster, names).await;
}

#[test]
async fn old_copy_is_refused_when_its_network_comes_late() {
    let (names, mut cluster) = PeerNames::start(Plan::new(Executor::Noop)).await;
    let id = cluster.leader().await % 3 + 1;
    let node = cluster.node(id);
    let data = node.data().to_owned();
    node.stop().await;
    crate::cluster::membership::copy(&data, &data.with_extension("old"));
    node.restart().await;
    cluster.settle().await;

    let node = cluster.node(id);
    node.kill();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(data.with_extension("old"), &data).unwrap();
    // The leader reaches the node, which reaches nobody.
    let switches = &names.0[id as usize - 1];
    switches.iter().for_each(|switch| switch.mislead(None));
    node.start();
    eventually("the node shows its members", async || {
        let answer = Client::try_send(node.client().request(Method::GET, "/v1/cluster")).await;
        let status = answer.map_err(|error| error.to_string())?.json();
        let is_running = status["term"].as_u64().is_some_and(|term| term > 0);
        is_running.then_some(()).ok_or(status.to_string())
    })
    .await;

    switches.iter().for_each(Switch::mend);
    assert!(!node.ends().await.success());
    let log = node.log();
    assert!(
        log.lines().last().unwrap().contains("knows of start"),
        "{log}"
    );
}

/// The CA of the certificates with which the nodes call each other.
struct Certificates(Ca);

impl Resource for Certificates {
    /// A running node does not load an expired certificate, so it is started with one.
    async fn take(&mut self, cluster: &mut Cluster, node: u64) {
        cluster.node(node).kill();
        self.0.issue_until(&node.to_string(), "quorun-node", 2001);
        cluster.node(node).start();
    }

    async fn is_missed(&self, cluster: &mut Cluster, node: u64) -> bool {
        let request = cluster.client(node).request(Method::GET, "/readyz");
        Client::try_send(request)
            .await
            .is_ok_and(|answer| answer.status == 503)
    }

    fn give_back(&mut self, _: &mut Cluster, node: u64) {
        self.0.issue(&node.to_string(), "quorun-node");
    }
}

#[test(long)]
async fn certificates_return() {
    let ca = Ca::new();
    let cluster = start_with(plan(Executor::Process), async |settings| {
        let (cert, key) = ca.issue(&settings.id.to_string(), "quorun-node");
        for (option, file) in [("cert", cert), ("key", key), ("ca", ca.path("ca.pem"))] {
            settings
                .args
                .push(format!("--peer-tls-{option}={}", file.display()));
        }
    });
    let cluster = cluster.await;
    fault_ends_with_its_cause(cluster, Certificates(ca)).await;
}
