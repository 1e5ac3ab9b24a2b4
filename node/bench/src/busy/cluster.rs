//! The cluster's side of the comparison: stored problems, and submissions to them.

use std::cell::Cell;
use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Method, StatusCode};
use quorun_api::cluster::Cluster;
use quorun_api::file::StoredFile;
use serde_json::{Value, json};

use super::rows::{Problem, Row};
use crate::batch::{self, Case};
use crate::client::{Nodes, SLACK};

/// Maximum number of batches that try to reach every node.
const WARM_UP_BATCHES: usize = 4;

/// Client that judges submissions in the cluster.
pub(super) struct ClusterJudge {
    nodes: Nodes,
    /// Unique prefix of the problems' names.
    prefix: String,
    /// Paths of the stored files and problems, in the order of their creation.
    stored: Vec<String>,
    /// Number of submissions so far, which selects the node for the next one.
    submitted: Cell<usize>,
}

impl ClusterJudge {
    pub(super) fn new(nodes: Nodes) -> Self {
        Self {
            nodes,
            prefix: crate::run_label(),
            stored: Vec::new(),
            submitted: Cell::new(0),
        }
    }

    fn name_of(&self, problem: Problem) -> String {
        format!("{}-{}", self.prefix, problem.name())
    }

    pub(super) async fn store(&mut self, problem: Problem, cases: Vec<Case>) -> anyhow::Result<()> {
        let mut tests = Vec::new();
        for case in cases {
            let input = self.store_file(case.input).await?;
            let expected = self.store_file(case.expected).await?;
            tests.push(
                json!({ "hidden": true, "stdin_sha256": input, "expected_sha256": expected }),
            );
        }
        let body = json!({ "tests": tests, "limits": { "cpu_ms": 10_000 } }).to_string();
        let path = format!("/v1/problems/{}", self.name_of(problem));
        // The problem may exist even if the response is lost.
        self.stored.push(path.clone());
        let _: Value = self.nodes.ask(Method::PUT, &path, body.into()).await?;
        Ok(())
    }

    async fn store_file(&mut self, content: String) -> anyhow::Result<String> {
        let upload = self.nodes.ask(Method::POST, "/v1/files", content.into());
        let file: StoredFile = upload.await?;
        self.stored.push(format!("/v1/files/{}", file.sha256));
        Ok(file.sha256)
    }

    /// Removes each problem and then its files. Prints a warning for those that remain.
    pub(super) async fn remove_stored(self) {
        for path in self.stored.iter().rev() {
            if !self.remove(path).await {
                eprintln!("warning: could not remove {path}");
            }
        }
    }

    async fn remove(&self, path: &str) -> bool {
        let is_gone = |status: StatusCode| status.is_success() || status == StatusCode::NOT_FOUND;
        for node in 0..self.nodes.len() {
            let response = self
                .nodes
                .send(node, Method::DELETE, path, None, Bytes::new(), SLACK);
            if response
                .await
                .is_ok_and(|response| is_gone(response.status))
            {
                return true;
            }
        }
        false
    }

    /// Fills all slots until every node has judged the row. Sending a job to each URL would not
    /// suffice, because the cluster chooses the node that runs it.
    pub(super) async fn warm_up(&self, row: &Row) -> anyhow::Result<()> {
        let cluster: Cluster = self.nodes.get("/v1/cluster").await?;
        let mut cold = cluster.nodes;
        cold.retain(|node| node.alive && node.ready && !node.draining && node.slots > Some(0));
        ensure!(!cold.is_empty(), "no node is ready for jobs");
        let slots = cold.iter().filter_map(|node| node.slots).sum::<u32>() as usize;

        for _ in 0..WARM_UP_BATCHES {
            let warm = self.judge(row, slots * row.per_core, slots).await?;
            cold.retain(|node| !warm.contains(&node.id));
            if cold.is_empty() {
                break;
            }
        }
        for node in cold {
            eprintln!("warning: node {} got no job during the warm-up", node.id);
        }
        Ok(())
    }

    /// Judges `count` new submissions, `clients` at a time, and returns the ids of the nodes that
    /// ran them. Returns an error unless all are accepted.
    pub(super) async fn judge(
        &self,
        row: &Row,
        count: usize,
        clients: usize,
    ) -> anyhow::Result<BTreeSet<u64>> {
        let jobs = stream::iter(0..count).map(|_| self.submit(row));
        // Wait for all jobs even if one fails: the files of an unfinished job cannot be removed.
        let results: Vec<_> = jobs.buffer_unordered(clients).collect().await;
        let nodes: anyhow::Result<_> = results.into_iter().collect();
        nodes.with_context(|| format!("the cluster has failed for {}", row.name))
    }

    async fn submit(&self, row: &Row) -> anyhow::Result<u64> {
        let body = json!({
            "problem": self.name_of(row.problem),
            "language": row.solution.name,
            "source": row.solution.unseen(),
        });
        let turn = self.submitted.replace(self.submitted.get() + 1);
        batch::submit(&self.nodes, turn, &body, row.problem.case_lines().len()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::busy::rows::ROWS;
    use crate::client::tests::node;

    /// Judges a batch on two nodes, of which the second responds with this result.
    async fn judge(verdict: Option<&str>, passed: usize) -> Result<BTreeSet<u64>, String> {
        let mut urls = Vec::new();
        for (id, verdict, passed) in [(1, Some("accepted"), 50), (2, verdict, passed)] {
            let job = json!({ "id": "j", "node": id, "verdict": verdict, "tests_passed": passed });
            let app = axum::Router::new().fallback(|_: Bytes| async move { job.to_string() });
            urls.push(node(app).await.0);
        }
        let cluster = ClusterJudge::new(Nodes::new(&urls).unwrap());
        let nodes = cluster.judge(&ROWS[0], 3, 2).await;
        nodes.map_err(|error| error.root_cause().to_string())
    }

    #[tokio::test]
    async fn batch_uses_every_url() {
        assert_eq!(judge(Some("accepted"), 50).await, Ok([1, 2].into()));
    }

    #[tokio::test]
    async fn wrong_result_fails_the_batch() {
        for (verdict, passed, message) in [
            (Some("wrong_answer"), 50, "got wrong_answer"),
            (Some("accepted"), 49, "passed 49 of 50 cases"),
            (None, 0, "did not finish"),
        ] {
            let error = judge(verdict, passed).await.unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }
}
