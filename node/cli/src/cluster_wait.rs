//! The `quorun cluster wait` command.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use http::Method;
use quorun_api::cluster::{Cluster, ClusterNode, MAX_VOTERS};
use quorun_api::words::Role;
use quorun_client::error::ErrorResponse;
use quorun_client::parse;
use quorun_client::target::Target;
use tokio::time::{Instant, sleep, timeout_at};

/// Interval between two requests.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time after which a node that does not answer is passed over.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `quorun cluster wait`.
#[derive(Args, Debug)]
pub struct WaitArgs {
    /// Minimum number of voters, so that the command also waits for a node that has not joined yet
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=MAX_VOTERS as i64))]
    voters: u8,
    /// Timeout, in seconds
    #[arg(long, value_name = "S", default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
    timeout_s: u32,
    #[command(flatten)]
    target: Target,
}

/// Waits until the cluster has all its voters, and prints them.
///
/// # Errors
/// Returns an error with what is missing if the time is over, or if the node refuses the request.
pub async fn wait(args: WaitArgs) -> anyhow::Result<()> {
    let client = args.target.client()?;
    let deadline = Instant::now() + Duration::from_secs(args.timeout_s.into());
    let mut reason = "no node has answered".to_owned();
    while Instant::now() < deadline {
        let request = client.json(Method::GET, "/v1/cluster", None);
        match timeout_at(deadline.min(Instant::now() + REQUEST_TIMEOUT), request).await {
            Ok(Ok((status, body))) if status.is_success() => {
                let cluster: Cluster = parse(&body)?;
                if let Some(missing) = missing(&cluster, args.voters.into()) {
                    reason = missing;
                } else {
                    if args.target.json {
                        println!("{body:#}");
                    } else {
                        println!("voters: {}", ids(with_role(&cluster, Role::Voter)));
                    }
                    return Ok(());
                }
            }
            Ok(Ok((status, body))) => {
                let refusal = ErrorResponse::new(status, body);
                if status.is_client_error() && status != http::StatusCode::TOO_MANY_REQUESTS {
                    return Err(refusal.into());
                }
                reason = refusal.to_string();
            }
            // The node may still be starting.
            Ok(Err(error)) => reason = format!("{error:#}"),
            Err(_) => {}
        }
        // This node may be the one that is cut off.
        client.next_node();
        sleep(POLL_INTERVAL).await;
    }
    bail!(
        "the voters are not complete after {} s: {reason}",
        args.timeout_s
    )
}

fn with_role(cluster: &Cluster, role: Role) -> impl Iterator<Item = &ClusterNode> {
    cluster.nodes.iter().filter(move |node| node.role == role)
}

fn ids<'a>(nodes: impl Iterator<Item = &'a ClusterNode>) -> String {
    let ids: Vec<_> = nodes.map(|node| node.id.to_string()).collect();
    ids.join(", ")
}

/// Returns what keeps the cluster from having all its voters, and at least `least`.
fn missing(cluster: &Cluster, least: usize) -> Option<String> {
    let voters = with_role(cluster, Role::Voter).count();
    let silent = ids(with_role(cluster, Role::Voter).filter(|node| !node.alive));
    // A learner that has just joined has not reported yet.
    let learners = || with_role(cluster, Role::Learner).filter(|node| node.alive || !node.lost);
    // The number of voters is odd, so they come in pairs.
    let has_room = voters < MAX_VOTERS && learners().count() > voters % 2;
    if cluster.leader.is_none() {
        Some("there is no leader".to_owned())
    } else if !silent.is_empty() {
        Some(format!("these voters do not answer: {silent}"))
    } else if cluster.voters_changing {
        Some("the voters are being changed".to_owned())
    } else if has_room {
        Some(format!(
            "these nodes do not vote yet: {}; a node votes when it has caught up, has all stored files and is not drained",
            ids(learners())
        ))
    } else {
        (voters < least).then(|| format!("only {voters} of {least} nodes vote"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a cluster of voters (`v`), learners (`l`) and worker nodes (`e`). Capitals are lost.
    fn cluster(nodes: &str) -> Cluster {
        let nodes = nodes.chars().zip(1..).map(|(letter, id)| ClusterNode {
            id,
            role: match letter.to_ascii_lowercase() {
                'v' => Role::Voter,
                'l' => Role::Learner,
                _ => Role::Executor,
            },
            alive: letter.is_lowercase(),
            lost: letter.is_uppercase(),
            ..ClusterNode::default()
        });
        Cluster {
            leader: Some(1),
            nodes: nodes.collect(),
            ..Cluster::default()
        }
    }

    #[test]
    fn complete_cluster_may_have_spare_nodes() {
        for nodes in ["v", "vl", "vvv", "vvvl", "vvvlL", "vvvee", "vvvvvll"] {
            assert_eq!(missing(&cluster(nodes), 1), None, "{nodes}");
        }
    }

    #[test]
    fn missing_votes_are_named() {
        let leaderless = Cluster {
            leader: None,
            ..cluster("vvv")
        };
        let changing = Cluster {
            voters_changing: true,
            ..cluster("vvv")
        };
        for (cluster, least, reason) in [
            (cluster("vll"), 1, "do not vote yet: 2, 3;"),
            (cluster("vvl"), 1, "do not vote yet: 3;"),
            (cluster("vvvll"), 3, "do not vote yet: 4, 5;"),
            (cluster("vVvl"), 1, "do not answer: 2"),
            (cluster("vl"), 3, "only 1 of 3"),
            (leaderless, 1, "no leader"),
            (changing, 1, "being changed"),
        ] {
            let found = missing(&cluster, least).unwrap_or_default();
            assert!(found.contains(reason), "{reason}: {found}");
        }
    }
}
