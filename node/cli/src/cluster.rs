//! The `quorun cluster` commands.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use clap::Subcommand;
use futures::future::LocalBoxFuture;
use http::Method;
use quorun_api::cluster::{
    Admission, Admitted, Ailment, Cluster, ClusterSettings, Drain, Drained, Leader, MoveLeader,
    Removed, Settings,
};
use quorun_api::language::LanguageList;
use quorun_client::error::usage;
use quorun_client::parse;
use quorun_client::target::Target;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::backup::{BackupArgs, backup};
use super::cluster_wait::{WaitArgs, wait};
use super::cluster_watch;
use super::table::{cell, table};

/// Maximum length of a reason inside the table, in bytes. Longer reasons are printed below it.
const WIDE: usize = 60;
/// Time for which `status` waits for the images of the nodes.
const IMAGES_WITHIN: Duration = Duration::from_secs(2);
/// Beginning of the random ID that a node without images reports for its host's tools.
const WITHOUT_IMAGE: &str = "process-";
/// Interval at which a leaving node is asked for its running jobs.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Show and change a cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the nodes, the leader and the queue
    Status {
        /// Refresh every second, until Ctrl-C
        #[arg(long)]
        watch: bool,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Wait until all eligible nodes are voters and respond. Use this after replacing a node,
    /// before you stop the next one
    Wait(WaitArgs),
    /// Pre-register a node. The next node that joins from this address (quorun serve --join) gets
    /// the reserved ID
    Add {
        /// HOST:PORT at which the other nodes reach the new node
        peer: String,
        /// HOST:PORT at which clients reach the new node's HTTP API
        #[arg(long, value_name = "HOST:PORT")]
        http: Option<String>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Save all jobs, languages and settings of a running cluster in one file, for `quorun restore`
    Backup(BackupArgs),
    /// Remove a node permanently. Its jobs move to other nodes
    Remove {
        /// ID of the node
        node: u64,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Remove a node from the cluster and stop it, after its running jobs have finished
    Leave {
        /// ID of the node [default: the node at --url, if that is a single address]
        node: Option<u64>,
        /// Time to wait for running jobs, in seconds. Jobs that take longer restart on other nodes
        #[arg(long, value_name = "S", default_value_t = 60)]
        wait_s: u64,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Stop assigning jobs to a node. If it is the leader, another node takes over
    Drain {
        /// ID of the node
        node: u64,
        /// Resume assigning jobs to the node
        #[arg(long)]
        undo: bool,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Transfer leadership
    MoveLeader {
        /// ID of the new leader, a voter [default: the most up-to-date one]
        node: Option<u64>,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
    /// Show or change the cluster-wide settings
    Settings {
        /// Retention time of finished jobs, in seconds
        #[arg(long, value_name = "S")]
        retention_s: Option<u64>,
        /// Maximum size of all finished jobs, in MiB; the oldest are removed first
        #[arg(long, value_name = "MB")]
        retention_mb: Option<u64>,
        /// Time after which a learner replaces an unresponsive voter, in seconds
        #[arg(long, value_name = "S")]
        replace_voter_s: Option<u64>,
        /// Remove the cluster-wide settings, so that each node's own configuration applies
        #[arg(long, conflicts_with_all = ["retention_s", "retention_mb", "replace_voter_s"])]
        reset: bool,
        /// Cluster to talk to.
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `quorun cluster` command.
pub fn cluster(command: ClusterCommand) -> LocalBoxFuture<'static, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        match command {
            ClusterCommand::Status {
                watch: true,
                target,
            } => match cluster_watch::watch(&target, status).await? {},
            ClusterCommand::Status { target, .. } => {
                let body = ask(&target, Method::GET, "/v1/cluster", None).await?;
                say(&target, &body, |cluster| print!("{}", status(&cluster)))?;
                // The table must also appear while the cluster has no leader.
                let languages = ask(&target, Method::GET, "/v1/languages", None);
                if !target.json
                    && let Ok(Ok(body)) = tokio::time::timeout(IMAGES_WITHIN, languages).await
                {
                    print!("{}", different_images(&parse(&body)?));
                }
            }
            ClusterCommand::Wait(args) => wait(args).await?,
            ClusterCommand::Add { peer, http, target } => {
                let request = json!(Admission {
                    peer: peer.clone(),
                    http,
                    worker_node: false,
                });
                let body = ask(&target, Method::POST, "/v1/cluster/nodes", Some(request)).await?;
                let client = target.client()?;
                say(&target, &body, |admitted: Admitted| {
                    println!(
                        "node {} is registered; start it with: quorun serve --join {} --peer {peer}",
                        admitted.id,
                        client.base()
                    );
                })?;
            }
            ClusterCommand::Backup(args) => return backup(args).await,
            ClusterCommand::Remove { node, target } => {
                remove(&target, node).await?;
            }
            ClusterCommand::Leave {
                node,
                wait_s,
                target,
            } => {
                let node = match node {
                    Some(node) => node,
                    None => find_only_node(&target).await?,
                };
                drain(&target, node, Duration::from_secs(wait_s)).await?;
                remove(&target, node).await?;
            }
            ClusterCommand::Drain { node, undo, target } => {
                let path = format!("/v1/cluster/nodes/{node}/drain");
                let request = json!(Drain { draining: !undo });
                let body = ask(&target, Method::POST, &path, Some(request)).await?;
                let work = if undo { "work again" } else { "no more work" };
                say(&target, &body, |_: Drained| {
                    println!("node {node} is given {work}");
                })?;
            }
            ClusterCommand::MoveLeader { node, target } => {
                let request = json!(MoveLeader { node });
                let body = ask(&target, Method::POST, "/v1/cluster/leader", Some(request)).await?;
                say(&target, &body, |answer: Leader| {
                    println!("node {} leads", answer.leader);
                })?;
            }
            ClusterCommand::Settings {
                retention_s,
                retention_mb,
                replace_voter_s,
                reset,
                target,
            } => {
                let given = Settings {
                    retention_s,
                    retention_mb,
                    replace_voter_s,
                };
                let body = settings(&target, given, reset).await?;
                say(&target, &body, |ClusterSettings { set, effective }| {
                    for (name, set, effective) in [
                        ("retention_s", set.retention_s, effective.retention_s),
                        ("retention_mb", set.retention_mb, effective.retention_mb),
                        (
                            "replace_voter_s",
                            set.replace_voter_s,
                            effective.replace_voter_s,
                        ),
                    ] {
                        let origin = match set {
                            None => "the node's own",
                            Some(_) => "the cluster's",
                        };
                        println!("{name:<16} {effective:>10}  {origin}");
                    }
                })?;
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Removes a node and prints the result.
async fn remove(target: &Target, node: u64) -> anyhow::Result<()> {
    let path = format!("/v1/cluster/nodes/{node}");
    let body = ask(target, Method::DELETE, &path, None).await?;
    say(target, &body, |answer: Removed| {
        let state = if answer.removed {
            "has been removed"
        } else {
            "is being removed"
        };
        println!(
            "node {node} {state}; jobs that went to others: {}",
            answer.requeued
        );
    })
}

/// Returns the ID of the node at the target's address. With several addresses, whichever node
/// answers first would be taken.
async fn find_only_node(target: &Target) -> anyhow::Result<u64> {
    if target.client()?.has_several_urls() {
        return Err(usage(&anyhow!(
            "several URLs are given, so name the node: quorun cluster leave ID"
        )));
    }
    let status = ask(target, Method::GET, "/v1/cluster", None).await?;
    Ok(parse::<Cluster>(&status)?.node)
}

/// Drains a node, and waits until it runs no jobs or `timeout` is over.
async fn drain(target: &Target, node: u64, timeout: Duration) -> anyhow::Result<()> {
    let status = async || parse::<Cluster>(&ask(target, Method::GET, "/v1/cluster", None).await?);
    let path = format!("/v1/cluster/nodes/{node}/drain");
    let request = json!(Drain { draining: true });
    ask(target, Method::POST, &path, Some(request)).await?;
    let started = Instant::now();
    while started.elapsed() < timeout {
        // The node may learn a moment later what the leader assigned to it last.
        tokio::time::sleep(POLL_INTERVAL).await;
        let nodes = status().await?.nodes;
        let own = nodes.iter().find(|other| other.id == node);
        if own.is_none_or(|own| own.busy.unwrap_or(0) == 0 && own.storing.is_none()) {
            break;
        }
    }
    Ok(())
}

/// Changes the given settings, and returns all settings.
async fn settings(target: &Target, given: Settings, reset: bool) -> anyhow::Result<Value> {
    const PATH: &str = "/v1/cluster/settings";
    let body = ask(target, Method::GET, PATH, None).await?;
    let Settings {
        retention_s,
        retention_mb,
        replace_voter_s,
    } = given;
    let changes = retention_s.or(retention_mb).or(replace_voter_s).is_some();
    if !reset && !changes {
        return Ok(body);
    }
    let set = if reset {
        Settings::default()
    } else {
        parse::<ClusterSettings>(&body)?.set
    };
    let set = Settings {
        retention_s: retention_s.or(set.retention_s),
        retention_mb: retention_mb.or(set.retention_mb),
        replace_voter_s: replace_voter_s.or(set.replace_voter_s),
    };
    ask(target, Method::PUT, PATH, Some(json!(set))).await?;
    ask(target, Method::GET, PATH, None).await
}

/// Prints a response as JSON with `--json`, otherwise in words.
fn say<T: DeserializeOwned>(
    target: &Target,
    body: &Value,
    words: impl FnOnce(T),
) -> anyhow::Result<()> {
    if target.json {
        println!("{body:#}");
    } else {
        words(parse(body)?);
    }
    Ok(())
}

/// Sends a request. Returns an error unless it succeeds.
async fn ask(
    target: &Target,
    method: Method,
    path: &str,
    body: Option<Value>,
) -> anyhow::Result<Value> {
    target.client()?.ask(method, path, body.as_ref()).await
}

/// Returns a line for each image of which the nodes have different builds.
fn different_images(all: &LanguageList) -> String {
    let mut images: BTreeMap<&str, BTreeMap<&str, BTreeSet<u64>>> = BTreeMap::new();
    for language in &all.languages {
        for node in &language.nodes {
            if let Some(Some(id)) = &node.image_id
                && !id.starts_with(WITHOUT_IMAGE)
            {
                let builds = images.entry(&language.image).or_default();
                builds.entry(id).or_default().insert(node.node);
            }
        }
    }
    images.retain(|_, builds| builds.len() > 1);
    let lines = images.into_iter().map(|(image, builds)| {
        let builds = builds.into_iter().map(|(id, nodes)| {
            let nodes = Vec::from_iter(nodes.iter().map(u64::to_string));
            format!("{id:.19} on node {}", nodes.join(", "))
        });
        let builds = Vec::from_iter(builds).join("; ");
        format!("the image {image} differs: {builds}\n")
    });
    lines.collect()
}

fn status(cluster: &Cluster) -> String {
    let mut rows = vec![
        [
            "node", "role", "state", "busy", "http", "peer", "applied", "version",
        ]
        .map(str::to_owned)
        .to_vec(),
    ];
    let mut notes = String::new();
    for node in &cluster.nodes {
        let leads = cluster.leader == Some(node.id);
        let ailments = Vec::from_iter(node.health.iter().flat_map(|health| &health.ailments));
        let state = if !ailments.is_empty() {
            for Ailment { cause, message } in ailments {
                notes.push_str(&format!("node {}: {message} ({cause})\n", node.id));
            }
            if node.lost {
                "lost, sick"
            } else {
                "not ready, sick"
            }
            .to_owned()
        } else if node.lost {
            "lost".to_owned()
        } else if !node.alive && leads {
            // A new leader has not received its own first report yet.
            "just elected".to_owned()
        } else if !node.alive {
            "silent".to_owned()
        } else if node.draining {
            "draining".to_owned()
        } else if !node.ready {
            let reason = cell(node.reason.as_ref());
            if reason.len() > WIDE {
                notes.push_str(&format!("node {}: {reason}\n", node.id));
                "not ready".to_owned()
            } else {
                format!("not ready: {reason}")
            }
        } else if node.disk_short {
            notes.push_str(&format!(
                "node {}: {} MiB of free disk space are too little for a stored file; it passes the file on without keeping it\n",
                node.id,
                cell(node.disk_free_mb)
            ));
            "ready, short of disk".to_owned()
        } else {
            "ready".to_owned()
        };
        if let Some(count) = node.unreadable_files {
            notes.push_str(&format!(
                "node {}: stored files that it is not permitted to read: {count}; a new node gets no vote without them. Check the owner and mode of its directory `files`\n",
                node.id
            ));
        }
        rows.push(vec![
            node.id.to_string(),
            if leads {
                "leader".to_owned()
            } else {
                node.role.to_string()
            },
            state,
            format!("{}/{}", cell(node.busy), cell(node.slots)),
            cell(node.http.as_ref()),
            node.peer.clone(),
            cell(node.applied_index),
            cell(node.version.as_ref()),
        ]);
    }
    let mut labels = cluster.nodes.iter().flat_map(|node| &node.labels);
    if labels.any(|label| label != quorun_api::cluster::DOCKER_LABEL) {
        let labels = cluster.nodes.iter().map(|node| node.labels.join(" "));
        let column = std::iter::once("labels".to_owned()).chain(labels);
        for (row, labels) in rows.iter_mut().zip(column) {
            row.push(labels);
        }
    }
    let mut out = format!(
        "cluster {}  term {}  queued {}  running {}  finished {}\n",
        cluster.cluster_id,
        cluster.term,
        cluster.queue.jobs,
        cluster.running,
        cluster.finished.jobs,
    );
    if !cluster.waits_for.is_empty() {
        let silent: Vec<_> = cluster.waits_for.iter().map(ToString::to_string).collect();
        out.push_str(&format!(
            "no cluster has been formed yet: node {} waits for an answer of node {}\n",
            cluster.node,
            silent.join(", ")
        ));
    } else if cluster.leader.is_none() {
        out.push_str("there is no leader: fewer than half of the voters reach each other\n");
    }
    out.push_str(&table(&rows));
    out.push_str(&notes);
    out
}

#[cfg(test)]
mod tests {
    use quorun_api::language::{Language, LanguageNode};

    use super::*;

    #[test]
    fn only_images_with_several_builds_are_shown() {
        let language = |image: &str, builds: [&str; 3]| Language {
            image: image.to_owned(),
            nodes: Vec::from_iter((1..).zip(builds).map(|(node, id)| LanguageNode {
                image_id: Some(Some(id.to_owned())),
                node,
                ..LanguageNode::default()
            })),
            ..Language::default()
        };
        let languages = vec![
            language("same", ["a"; 3]),
            language("native", ["process-1", "process-2", "process-3"]),
            language("other", ["b", "c", "b"]),
        ];
        assert_eq!(
            different_images(&LanguageList { languages }),
            "the image other differs: b on node 1, 3; c on node 2\n"
        );
    }
}
