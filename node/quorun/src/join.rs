//! Joining a running cluster: a new node asks any member for a place.
//!
//! The member has the ledger admit the node under an id that no node ever had. The leader then adds
//! the node as a learner, unless it is a worker node. A node that asks again from the same address
//! before it has announced itself gets the same id, so a lost answer does no harm.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use http::{Method, StatusCode};
use quorun_api::cluster::{Admission, Cluster};
use quorun_api::words::Role;
use quorun_client::error::{NoAnswer, problem};
use quorun_client::{Client, target};
use quorun_consensus::{ClusterId, Member};
use quorun_engine::cluster::liveness::Liveness;
use quorun_model::NodeId;
use serde::Deserialize as _;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// Pause between two rounds of requests to the members.
const RETRY: Duration = Duration::from_millis(500);
/// Time limit of one request. A member gives up sooner if it reaches no leader.
const TIMEOUT: Duration = Duration::from_secs(25);
/// Time for which a conflict with the former owner of the address is tolerated.
const FORMER_OWNER: Duration = Duration::from_secs(30);
/// Interval at which a worker node without a leader checks whether its cluster was replaced.
const REPLACEMENT_POLL: Duration = Duration::from_secs(2);

/// The id of a node and the cluster that it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// Id of the node.
    pub id: NodeId,
    /// Id of the cluster.
    pub cluster: ClusterId,
}

/// The members that a joining node asks.
#[derive(Clone, Debug)]
pub struct Members {
    pub urls: Vec<String>,
    /// File of the CA that has signed their certificates.
    pub ca_file: Option<PathBuf>,
}

impl Members {
    /// Creates a client of one member. It reads the token and the CA anew.
    pub fn client(&self, url: &str) -> anyhow::Result<Client> {
        let credentials = target::environment_credentials(self.ca_file.clone())?;
        Client::of(&[url.to_owned()], &credentials)
    }
}

/// Returns why a request to a member has failed, with the remedy for a node instead of a client's.
fn explain(error: &anyhow::Error) -> String {
    if error.is::<NoAnswer>() {
        let cause = error.root_cause();
        return format!("no response: {cause}; check --join, and --ca-file for a private CA");
    }
    format!("{error:#}")
}

/// Asks the members in turn, repeatedly, until one admits the node.
///
/// # Errors
/// Returns an error if a member refuses this node, or if the node is told to end.
pub async fn join(
    admission: Admission,
    members: &Members,
    stop: &CancellationToken,
) -> anyhow::Result<NodeIdentity> {
    info!(members = ?members.urls, peer = admission.peer, "joining a cluster");
    let (path, request) = ("/v1/cluster/nodes", json!(admission));
    let identity = ask(
        members,
        Method::POST,
        path,
        Some(&request),
        parse_identity,
        stop,
    )
    .await?;
    info!(id = identity.id, cluster = %identity.cluster, "admitted");
    Ok(identity)
}

/// Checks that a node without tokens does not open a cluster that has them. Any node lets its
/// clients read all jobs and change the cluster, as far as its own tokens allow.
///
/// # Errors
/// Returns an error if the members want tokens, or in the same cases as [`join`].
pub async fn require_open(members: &Members, stop: &CancellationToken) -> anyhow::Result<()> {
    let has_name = |token: &Value| Some(!token.get("name")?.is_null());
    ensure!(
        !ask(members, Method::GET, "/v1/token", None, has_name, stop).await?,
        "the cluster requires authentication, but this node has no tokens; start it with the same --tokens FILE"
    );
    Ok(())
}

/// Returns the id of the cluster to which the addresses of the members lead. That is `own` if any of
/// them does. Another cluster counts only if it has a leader.
async fn find_cluster(own: ClusterId, members: &Members) -> Option<ClusterId> {
    let status = async |url: &String| {
        let client = members.client(url).ok()?;
        let call = client.json(Method::GET, "/v1/cluster", None);
        let (_, body) = tokio::time::timeout(TIMEOUT, call).await.ok()?.ok()?;
        Cluster::deserialize(&body).ok()
    };

    let mut other = None;
    for url in &members.urls {
        match status(url).await {
            Some(found) if found.cluster_id == own.to_string() => return Some(own),
            Some(found) if found.leader.is_some() => other = found.cluster_id.parse().ok(),
            _ => {}
        }
    }
    other
}

/// Waits for the members, and returns whether another cluster has taken their place, as after a
/// restore.
///
/// # Errors
/// Returns an error in the same cases as [`join`].
pub async fn is_replaced(
    own: ClusterId,
    members: &Members,
    stop: &CancellationToken,
) -> anyhow::Result<bool> {
    loop {
        ask(
            members,
            Method::GET,
            "/v1/cluster",
            None,
            |_| Some(()),
            stop,
        )
        .await?;
        if let Some(found) = find_cluster(own, members).await {
            return Ok(found != own);
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns the error with which a worker node ends, once another cluster has taken the place of
/// its own. It asks only while the node reaches no leader.
pub async fn replacement(own: ClusterId, members: &Members, liveness: &Liveness) -> anyhow::Error {
    loop {
        tokio::time::sleep(REPLACEMENT_POLL).await;
        if !liveness.in_touch()
            && let Some(found) = find_cluster(own, members).await
            && found != own
        {
            return anyhow!(
                "--join now leads to cluster {found}, not to {own}, as after a restore; start this node again, and it joins the new cluster"
            );
        }
    }
}

/// Asks for the peer addresses of the members, from which a worker node reads the ledger.
///
/// # Errors
/// Returns an error in the same cases as [`join`], or if the members are of another cluster or know
/// this node by another address than `peer`.
pub async fn upstreams(
    NodeIdentity { id, cluster }: NodeIdentity,
    peer: &str,
    members: &Members,
    stop: &CancellationToken,
) -> anyhow::Result<BTreeMap<NodeId, Member>> {
    let parse = |body: &Value| Cluster::deserialize(body).ok();
    loop {
        let found = ask(members, Method::GET, "/v1/cluster", None, parse, stop).await?;
        ensure!(
            found.cluster_id == cluster.to_string(),
            "--join leads to cluster {}, and this node belongs to cluster {cluster}; to join that one, use an empty --data directory",
            found.cluster_id
        );
        if let Some(own) = found.nodes.iter().find(|n| n.id == id && n.peer != peer) {
            bail!(
                "the cluster reaches node {id} at {}, not at {peer}; start it so again, or remove it and join with an empty --data directory",
                own.peer
            );
        }
        let nodes = found.nodes.into_iter().filter(|n| n.role != Role::Executor);
        let members: BTreeMap<_, _> = nodes
            .map(|node| {
                let (peer, http) = (node.peer, node.http.unwrap_or_default());
                (node.id, Member { peer, http })
            })
            .collect();
        if !members.is_empty() {
            return Ok(members);
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Asks the members in turn, repeatedly, until one answers with success.
async fn ask<T>(
    members: &Members,
    method: Method,
    path: &str,
    request: Option<&Value>,
    parse: fn(&Value) -> Option<T>,
    stop: &CancellationToken,
) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        for url in &members.urls {
            let client = members.client(url)?;
            let asked = tokio::select! {
                asked = client.json(method.clone(), path, request) => asked,
                () = tokio::time::sleep(TIMEOUT) => Err(anyhow!("no response within {TIMEOUT:?}")),
                () = stop.cancelled() => bail!("told to end before a place in the cluster was found"),
            };
            match asked {
                Ok((status, body)) if status.is_success() => {
                    return parse(&body)
                        .with_context(|| format!("{url} answered without a place: {body}"));
                }
                Ok((status, body)) if is_final(status, started.elapsed()) => {
                    bail!("{url} refuses this node: {}", problem(&body))
                }
                Ok((status, body)) => warn!(url, %status, "not admitted yet: {}", problem(&body)),
                Err(error) => warn!(url, "not admitted yet: {}", explain(&error)),
            }
        }
        tokio::select! {
            () = tokio::time::sleep(RETRY) => {}
            () = stop.cancelled() => bail!("told to end before a place in the cluster was found"),
        }
    }
}

/// Returns `true` if another request would get the same answer. The former owner of the address may
/// count as alive for a moment after its end, so a conflict is final only after [`FORMER_OWNER`].
fn is_final(status: StatusCode, elapsed: Duration) -> bool {
    match status {
        StatusCode::TOO_MANY_REQUESTS => false,
        StatusCode::CONFLICT => elapsed > FORMER_OWNER,
        status => status.is_client_error(),
    }
}

fn parse_identity(body: &Value) -> Option<NodeIdentity> {
    Some(NodeIdentity {
        id: body["id"].as_u64().filter(|id| *id > 0)?,
        cluster: body["cluster_id"].as_str()?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_requires_id_and_cluster() {
        let cluster = "000102030405060708090a0b0c0d0eff";
        let good = json!({ "id": 4, "cluster_id": cluster });
        assert_eq!(parse_identity(&good).unwrap().cluster.to_string(), cluster);
        for wrong in [
            json!({ "id": 0, "cluster_id": cluster }),
            json!({ "id": "4", "cluster_id": cluster }),
            json!({ "id": 4, "cluster_id": "x" }),
            json!([]),
        ] {
            assert_eq!(parse_identity(&wrong), None, "{wrong}");
        }
    }
}
