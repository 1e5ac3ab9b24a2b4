//! Membership changes: nodes join, are replaced and removed, and the leadership moves, without any
//! effect on clients.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorun_tests::{
    Client, Cluster, ExecutionRecorder, Node, Plan, Tokens, eventually, program, say,
};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::RwLock;

pub fn ids(status: &Value, role: &str) -> BTreeSet<u64> {
    let nodes = status["nodes"].as_array().expect("nodes");
    nodes
        .iter()
        .filter(|node| node["role"] == role)
        .map(|node| node["id"].as_u64().expect("an id"))
        .collect()
}

/// Waits until every running node reports exactly these voters and learners.
pub async fn members(cluster: &Cluster, voters: &[u64], learners: &[u64]) {
    let voters: BTreeSet<u64> = voters.iter().copied().collect();
    let learners: BTreeSet<u64> = learners.iter().copied().collect();
    eventually(
        &format!("{voters:?} vote and {learners:?} learn"),
        async || {
            for client in cluster.clients() {
                let status = client.cluster().await;
                if ids(&status, "voter") != voters
                    || ids(&status, "learner") != learners
                    || status["voters_changing"] == true
                {
                    return Err(format!("{}: {}", client.url(), status["nodes"]));
                }
            }
            Ok(())
        },
    )
    .await;
}

/// Waits until a node has executed something.
pub async fn works(cluster: &Cluster, node: u64) {
    eventually(&format!("node {node} executes something"), async || {
        let job = json!({ "language": "bash", "source": "true" });
        let done = cluster.any().run(&job).await;
        if done["node"] == node {
            Ok(())
        } else {
            Err(done["node"].to_string())
        }
    })
    .await;
}

fn follower(cluster: &Cluster, leader: u64) -> u64 {
    let mut ids = cluster.ids().into_iter();
    ids.find(|id| *id != leader).expect("another node")
}

#[test]
async fn nodes_join_and_five_of_them_vote() {
    let mut cluster = Cluster::of_processes().await;
    let before = cluster
        .any()
        .run(&json!({ "language": "bash", "source": "echo before" }))
        .await;
    assert_eq!(cluster.join().await, 4);
    members(&cluster, &[1, 2, 3], &[4]).await;
    works(&cluster, 4).await;
    assert_eq!(cluster.join().await, 5);
    members(&cluster, &[1, 2, 3, 4, 5], &[]).await;
    assert_eq!(cluster.join().await, 6);
    members(&cluster, &[1, 2, 3, 4, 5], &[6]).await;
    works(&cluster, 6).await;
    cluster.settle().await;
    cluster.all_show(&[before]).await;

    // Their directories contain the cluster's members, so the nodes that they joined through need not
    // exist.
    for id in [4, 6] {
        cluster.node(id).kill();
        if let Some(join) = &mut cluster.node(id).settings().join {
            join.urls = "http://127.0.0.1:9".to_owned();
        }
        cluster.node(id).restart().await;
    }
    members(&cluster, &[1, 2, 3, 4, 5], &[6]).await;
    // Two of five nodes may be removed, including the leader.
    let leader = cluster.leader().await;
    let other = follower(&cluster, leader);
    cluster.node(leader).kill();
    cluster.node(other).kill();
    let rest = cluster.ids().into_iter();
    let rest: Vec<u64> = rest.filter(|id| ![leader, other].contains(id)).collect();
    let job = json!({ "language": "bash", "source": "echo after" });
    let after = cluster.client(rest[0]).run(&job).await;
    assert_eq!(after["stdout"], "after\n");
    cluster.restart_all().await;
    cluster.settle().await;
}

#[test]
async fn removed_node_hands_over_and_stays_out() {
    let mut cluster = Cluster::of_processes().await;
    cluster.join().await;
    members(&cluster, &[1, 2, 3], &[4]).await;
    let leader = cluster.leader().await;
    let recorder = ExecutionRecorder::new();
    let gone = follower(&cluster, leader);
    let (mut jobs, mut held) = (Vec::new(), false);
    while !held {
        assert!(jobs.len() < 8, "node {gone} gets no job");
        let name = format!("job-{}", jobs.len());
        let id = cluster.client(leader).submit(&recorder.gated(&name)).await;
        recorder.began(&name, 1).await;
        held = cluster.client(leader).job(&id).await["node"] == gone;
        jobs.push(id);
    }
    let path = format!("/v1/cluster/nodes/{gone}");
    let removed = cluster.client(leader).delete(&path).await.expect(200);
    assert_eq!(removed["removed"], true, "{removed}");
    let status = cluster.node(gone).ends().await;
    assert!(!status.success());
    let log = cluster.node(gone).log();
    assert!(log.contains("was removed from the cluster"), "{log}");
    let mut voters: Vec<u64> = vec![1, 2, 3, 4];
    voters.retain(|id| *id != gone);
    members(&cluster, &voters, &[]).await;
    recorder.open_gate();
    for id in &jobs {
        assert_eq!(
            cluster.client(leader).finished(id).await["verdict"],
            "accepted"
        );
    }

    cluster.node(gone).start();
    assert!(!cluster.node(gone).ends().await.success(), "it is refused");
    members(&cluster, &voters, &[]).await;
    assert_eq!(cluster.client(leader).delete(&path).await.status, 404);

    // The leader can be removed as well, after another node has taken over.
    let path = format!("/v1/cluster/nodes/{leader}");
    let other = cluster.client(follower(&cluster, leader)).clone();
    let other = if follower(&cluster, leader) == gone {
        cluster.client(4).clone()
    } else {
        other
    };
    let _ = other.delete(&path).await.expect(200);
    assert!(!cluster.node(leader).ends().await.success());
    voters.retain(|id| *id != leader);
    members(&cluster, &voters, &[]).await;
    assert_eq!(cluster.join().await, 5);
    voters.push(5);
    members(&cluster, &voters, &[]).await;
    cluster.settle().await;
}

#[test]
async fn no_removal_takes_the_majority_away() {
    let mut cluster = Cluster::of_processes().await;
    let leader = cluster.leader().await;
    let dead = follower(&cluster, leader);
    let mut rest = cluster.ids().into_iter();
    let alive = rest.find(|id| ![leader, dead].contains(id));
    let alive = alive.expect("a third node");
    cluster.node(dead).kill();
    let path = format!("/v1/cluster/nodes/{alive}");
    let client = cluster.client(leader).clone();
    eventually("the dead node is known to be dead", async || {
        let answer = client.cluster().await;
        let nodes = answer["nodes"].as_array().expect("nodes");
        if nodes.iter().any(|node| node["alive"] == false) {
            Ok(())
        } else {
            Err(answer.to_string())
        }
    })
    .await;
    let refused = client.delete(&path).await;
    assert_eq!(refused.status, 409, "{}", refused.text());
    assert_eq!(refused.json()["type"], "urn:quorun:error:no-majority-left");
    // The dead node itself can be removed.
    let path = format!("/v1/cluster/nodes/{dead}");
    let _ = client.delete(&path).await.expect(200);
    members(&cluster, &[leader.min(alive), leader.max(alive)], &[]).await;
    for (path, status) in [
        ("/v1/cluster/nodes/99", 404),
        ("/v1/cluster/nodes/x", 404),
        ("/v1/cluster/nodes/0", 404),
    ] {
        assert_eq!(client.delete(path).await.status, status, "{path}");
    }
}

#[test]
async fn dead_leader_is_removed_at_once() {
    let mut cluster = Cluster::of_processes().await;
    let leader = cluster.leader().await;
    // After a restart, a node knows of no other one until a new leader has heard them.
    cluster.kill_all();
    cluster.forget(leader);
    cluster.nodes().for_each(Node::start);
    let path = format!("/v1/cluster/nodes/{leader}");
    let removed = eventually("a node answers", async || {
        Client::try_send(cluster.any().request(Method::DELETE, &path)).await
    });
    removed.await.expect(200);
    members(&cluster, &cluster.ids(), &[]).await;
}

#[test]
async fn incomplete_cluster_counts_usage() {
    let cluster = Cluster::start_without_third(Plan::new(quorun_tests::Executor::Process)).await;
    let client = cluster.client(1);
    client
        .run(&json!({ "language": "bash", "source": "true" }))
        .await;
    let usage = client.get("/v1/usage").await.expect(200);
    assert_eq!(usage["usage"][0]["jobs"], 1, "{usage}");
}

#[test]
async fn node_that_never_joined_holds_no_rules_back() {
    let plan = Plan::new(quorun_tests::Executor::Process);
    let mut cluster = Cluster::start_without_third(plan).await;
    let never = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let request = json!({ "peer": never.local_addr().expect("its address").to_string() });
    let client = cluster.client(1).clone();
    let admitted = client.post_json("/v1/cluster/nodes", &request).await;
    admitted.expect(201);
    eventually("it is a learner", async || {
        let status = client.cluster().await;
        let is_learner = ids(&status, "learner").contains(&4);
        is_learner.then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
    cluster.node(3).restart().await;
    cluster.settle().await;
}

#[test]
async fn node_that_never_joined_can_be_removed() {
    let cluster = Cluster::of_processes().await;
    // The port is in use but nothing accepts connections, so the expected node never comes.
    let never = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = never.local_addr().expect("its address").to_string();
    let request = json!({ "peer": address });
    let mut last = 3;
    for admitting in cluster.ids() {
        for removing in cluster.ids() {
            let admitted = cluster.client(admitting);
            let admitted = admitted.post_json("/v1/cluster/nodes", &request).await;
            let id = admitted.expect(201)["id"].as_u64().expect("an id");
            assert!(id > last, "{id} was given before");
            last = id;
            // Removal is immediate, whether the node has become a member or not.
            let path = format!("/v1/cluster/nodes/{id}");
            let removed = cluster.client(removing).delete(&path).await.expect(200);
            assert_eq!(removed["id"], id, "{removed}");
        }
    }
    members(&cluster, &[1, 2, 3], &[]).await;
    let path = format!("/v1/cluster/nodes/{last}");
    assert_eq!(cluster.any().delete(&path).await.status, 404);
    cluster.settle().await;
}

#[test]
async fn node_without_data_rejoins_as_new() {
    let mut cluster = Cluster::of_processes().await;
    let leader = cluster.leader().await;
    let broken = follower(&cluster, leader);
    let job = json!({ "language": "bash", "source": "echo kept" });
    let kept = cluster.client(leader).run(&job).await;
    cluster.settle().await;
    cluster.node(broken).kill();
    let data = cluster.node(broken).data().to_owned();
    let database = data.join("log/db");
    let file = std::fs::OpenOptions::new().write(true).open(&database);
    file.expect("the log")
        .set_len(0)
        .expect("cut the log short");
    cluster.node(broken).start();
    assert!(!cluster.node(broken).ends().await.success());
    let log = cluster.node(broken).log();
    assert!(log.contains("has lost what was written to it"), "{log}");

    // Follow the error message: move the directory away, and join from the same address.
    std::fs::rename(&data, data.with_extension("damaged")).expect("move the directory away");
    let mut settings = cluster.joining();
    let old = cluster.node(broken).settings().clone();
    let address = old
        .peers
        .split(',')
        .nth(usize::try_from(broken).expect("small") - 1);
    let port = address.and_then(|address| address.rsplit_once(':')?.1.parse().ok());
    if let Some(join) = &mut settings.join {
        join.peer = port.expect("a port");
    }
    settings.http = old.http;
    settings.data = data;
    cluster.forget(broken);
    let id = cluster.start_joining(settings).await;
    assert_eq!(id, 4);
    let voters: Vec<u64> = [1, 2, 3, 4].into_iter().filter(|v| *v != broken).collect();
    members(&cluster, &voters, &[]).await;
    works(&cluster, id).await;
    cluster.settle().await;
    cluster.all_show(&[kept]).await;

    // The address of a live node cannot be taken over.
    let request = json!({ "peer": format!("127.0.0.1:{}", port.expect("a port")) });
    let refused = cluster.any().post_json("/v1/cluster/nodes", &request).await;
    assert_eq!(refused.status, 409, "{}", refused.text());
}

/// Copies a directory as a backup would.
pub fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(status.expect("start cp").success());
}

/// Asserts that a node refuses to start with its current directory, because other nodes know newer
/// data of it.
async fn is_refused(cluster: &mut Cluster, node: u64, words: &str) {
    cluster.node(node).start();
    assert!(!cluster.node(node).ends().await.success());
    let log = cluster.node(node).log();
    let last = log.lines().last().unwrap_or_default();
    assert!(last.contains(words), "{last}");
    assert!(last.contains("move the data directory away"), "{last}");
}

#[test]
async fn outdated_data_directory_is_refused() {
    let mut cluster = Cluster::of_processes().await;
    let job = json!({ "language": "bash", "source": "true" });
    cluster.any().run(&job).await;
    let leader = cluster.leader().await;
    let node = follower(&cluster, leader);
    let data = cluster.node(node).data().to_owned();
    let (old, backup) = (data.with_extension("old"), data.with_extension("backup"));

    // A copy from an earlier start.
    cluster.node(node).stop().await;
    copy(&data, &old);
    cluster.node(node).restart().await;
    // A copy from this start that lacks the latest changes.
    cluster.settle().await;
    cluster.node(node).pause();
    copy(&data, &backup);
    cluster.node(node).resume();
    let mut jobs = Vec::new();
    for _ in 0..10 {
        jobs.push(cluster.client(leader).run(&job).await);
    }
    cluster.settle().await;
    let client = cluster.client(leader).clone();
    eventually("the leader knows how far the node is", async || {
        let status = client.cluster().await;
        let nodes = status["nodes"].as_array().expect("nodes");
        let known = nodes.iter().find(|known| known["id"] == node).cloned();
        let known = known.and_then(|known| known["applied_index"].as_u64());
        let applied = status["applied_index"].as_u64();
        if known.is_some() && known >= applied.map(|index| index - 1) {
            Ok(())
        } else {
            Err(status.to_string())
        }
    })
    .await;
    cluster.node(node).kill();
    let right = data.with_extension("right");
    std::fs::rename(&data, &right).expect("move the directory away");

    copy(&old, &data);
    is_refused(&mut cluster, node, "knows of start").await;
    std::fs::remove_dir_all(&data).expect("remove the copy");
    copy(&backup, &data);
    is_refused(&mut cluster, node, "its log ends after").await;
    std::fs::remove_dir_all(&data).expect("remove the copy");
    // An empty directory for an existing id.
    is_refused(&mut cluster, node, "knows of start").await;
    std::fs::remove_dir_all(&data).expect("remove the empty directory");

    assert_eq!(
        cluster.client(leader).run(&job).await["verdict"],
        "accepted"
    );
    std::fs::rename(&right, &data).expect("put the directory back");
    cluster.node(node).restart().await;
    cluster.settle().await;
    cluster.all_show(&jobs).await;
}

#[test]
async fn learner_replaces_dead_voter() {
    let mut cluster = Cluster::of_processes().await;
    cluster.join().await;
    let leader = cluster.leader().await;
    members(&cluster, &[1, 2, 3], &[4]).await;
    let put = |client: &Client, body: Value| {
        client
            .request(Method::PUT, "/v1/cluster/settings")
            .json(&body)
    };
    let client = cluster.client(4).clone();
    let answer = client
        .send(put(&client, json!({ "replace_voter_s": 1 })))
        .await;
    assert_eq!(answer.expect(200)["effective"]["replace_voter_s"], 1);
    let dead = follower(&cluster, leader);
    cluster.node(dead).kill();
    let voters: Vec<u64> = (1..=4).filter(|id| *id != dead).collect();
    members(&cluster, &voters, &[dead]).await;
    cluster.node(dead).restart().await;
    members(&cluster, &voters, &[dead]).await;
    works(&cluster, dead).await;
    cluster.settle().await;
}

#[test]
async fn leadership_moves_on_request() {
    let mut cluster = Cluster::of_processes().await;
    let learner = cluster.join().await;
    members(&cluster, &[1, 2, 3], &[4]).await;
    for to in [2, 3, 1, 2] {
        // Followers accept the request as well.
        let request = json!({ "node": to });
        let client = cluster.client(1).clone();
        eventually("the leadership moves", async || {
            let moved = client.post_json("/v1/cluster/leader", &request).await;
            if moved.status == 200 && moved.json()["leader"] == to {
                Ok(())
            } else {
                Err(moved.text())
            }
        })
        .await;
        assert_eq!(cluster.leader().await, to);
    }
    let client = cluster.client(learner).clone();
    let refused = client
        .post_json("/v1/cluster/leader", &json!({ "node": learner }))
        .await;
    assert_eq!(refused.status, 409, "{}", refused.text());
    let refused = client
        .post_json("/v1/cluster/leader", &json!({ "node": 9 }))
        .await;
    assert_eq!(refused.status, 404, "{}", refused.text());
    let refused = client
        .post_json("/v1/cluster/leader", &json!({ "nod": 1 }))
        .await;
    assert_eq!(refused.status, 422, "{}", refused.text());

    // A draining leader hands over the leadership, and gets no work until draining ends.
    let path = format!("/v1/cluster/nodes/{}/drain", 2);
    let _ = client.post(&path, "").await.expect(200);
    let running: Vec<u64> = cluster.ids();
    eventually("another node leads", async || {
        match cluster.leader().await {
            2 => Err("node 2 still leads".to_owned()),
            _ => Ok(()),
        }
    })
    .await;
    for _ in 0..2 * running.len() {
        let job = json!({ "language": "bash", "source": "true" });
        assert_ne!(client.run(&job).await["node"], 2);
    }
    let request = json!({ "draining": false });
    let _ = client.post_json(&path, &request).await.expect(200);
    works(&cluster, 2).await;
}

#[test]
async fn settings_hold_for_the_whole_cluster() {
    let cluster = Cluster::of_processes().await;
    let client = cluster.client(2).clone();
    let put = async |body: Value| {
        let request = client.request(Method::PUT, "/v1/cluster/settings");
        client.send(request.json(&body)).await
    };
    let refused = put(json!({ "retention_mb": 0 })).await;
    let refused = refused.problem(422, "invalid-request");
    assert_eq!(refused["field"], "retention_mb");
    let _ = put(json!({ "retention_s": 0 })).await.expect(200);
    eventually("node 3 knows the settings", async || {
        let settings = cluster
            .client(3)
            .get("/v1/cluster/settings")
            .await
            .expect(200);
        if settings["effective"]["retention_s"] == 0 {
            Ok(())
        } else {
            Err(settings.to_string())
        }
    })
    .await;
    let job = json!({ "language": "bash", "source": "true" });
    let id = cluster.client(3).submit(&job).await;
    let path = format!("/v1/jobs/{id}");
    eventually("the job expires on every node", async || {
        for client in cluster.clients() {
            let answer = client.get(&path).await;
            if answer.status != 404 {
                return Err(answer.text());
            }
        }
        Ok(())
    })
    .await;
    let back = put(json!({})).await.expect(200);
    assert_eq!(back["effective"]["retention_s"], 86_400, "{back}");
}

/// State that the clients of a rolling restart share.
#[derive(Default)]
struct Load {
    stop: AtomicBool,
    /// Pauses the clients while it is locked for writing.
    pause: RwLock<()>,
    done: AtomicUsize,
}

impl Load {
    /// Submits small jobs one after another, each to the next node, until it is stopped. A node
    /// that refuses connections is skipped. Returns the failed requests.
    async fn submit(self: Arc<Self>, clients: Vec<Client>) -> Vec<String> {
        let mut failed = Vec::new();
        for (n, (node, client)) in (1..4).zip(&clients).cycle().enumerate() {
            let _not_paused = self.pause.read().await;
            if self.stop.load(Ordering::Relaxed) {
                break;
            }
            let request = client.request(Method::POST, "/lang/bash");
            match Client::try_send(request.body(format!("echo {n}"))).await {
                Ok(answer) if answer.status == 200 && answer.text() == format!("{n}\n") => {
                    self.done.fetch_add(1, Ordering::Relaxed);
                }
                Ok(answer) => failed.push(format!("{} {}", answer.status, answer.text())),
                Err(error) if error.is_connect() => {}
                Err(error) => failed.push(format!("node {node}: {error:?}")),
            }
        }
        failed
    }

    /// Waits until some more jobs are done.
    async fn goes_on(&self) {
        let before = self.done.load(Ordering::Relaxed);
        eventually("the load goes on", async || {
            let now = self.done.load(Ordering::Relaxed);
            if now > before + 20 { Ok(()) } else { Err(now) }
        })
        .await;
    }
}

/// Restarts the nodes one by one with the program under test, while clients of two owners submit
/// jobs.
pub(crate) async fn restart_one_by_one(plan: impl FnOnce(Plan) -> Plan) {
    // Build the program now if necessary, not while a node is down.
    let _ = program::quorun();
    let tokens = Tokens::new();
    let owners = ["a", "b"].map(|name| tokens.draw(name, "submit", &[]));
    let admin = tokens.draw("root", "admin", &[]);
    let plan = plan(tokens.plan().bearing(&admin));
    let mut cluster = Cluster::start(plan.slots(4)).await;
    let load = Arc::new(Load::default());
    let clients: Vec<_> = (0..4)
        .map(|n| {
            let of_owner = |client: &Client| client.bearing(&owners[n % 2]);
            let clients = cluster.clients().into_iter().map(of_owner).collect();
            tokio::spawn(load.clone().submit(clients))
        })
        .collect();
    for id in cluster.ids() {
        load.goes_on().await;
        // Nodes of both versions have the same state.
        let paused = load.pause.write().await;
        cluster.settle().await;
        drop(paused);
        load.goes_on().await;
        cluster.node(id).settings().program = None;
        cluster.node(id).stop().await;
        cluster.node(id).restart().await;
    }
    // If this version has newer rules, the load covers their beginning. The ledgers do not settle.
    eventually("the newest rules apply", async || {
        let figures = cluster.any().figures().await;
        let rules = figures.sum("quorun_ledger_rules", &[]);
        let known = figures.sum("quorun_known_rules", &[]);
        (rules == known).then_some(()).ok_or(rules)
    })
    .await;
    load.goes_on().await;
    load.stop.store(true, Ordering::Relaxed);
    for client in clients {
        let failed = client.await.expect("a client");
        assert!(failed.is_empty(), "{failed:#?}");
    }
    // Once all nodes support the newest rules, these apply to existing jobs too: a small job takes
    // hundreds of bytes.
    eventually("all jobs are weighed by their records", async || {
        let held = cluster.any().cluster().await["finished"].clone();
        let figure = |name: &str| held[name].as_u64().expect("a figure");
        if figure("bytes") > 500 * figure("jobs") {
            Ok(())
        } else {
            Err(held)
        }
    })
    .await;
    cluster.settle().await;
    say(&format!(
        "{} requests while all nodes were restarted",
        load.done.load(Ordering::Relaxed)
    ));
}

#[test]
async fn rolling_restart_fails_no_request() {
    restart_one_by_one(|plan| plan).await;
}
