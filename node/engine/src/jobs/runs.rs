//! Submission of a session's run through the node of its interpreter, where it can start early.

use std::sync::Arc;
use std::time::Duration;

use quorun_consensus::{Exchange, IdleExchanges, LARGE_REQUEST};
use quorun_ledger::codec::Record as _;
use quorun_ledger::{Command, JobId, NodeId, Rejection, Reply, Submission};
use quorun_proto::v1::{SubmitRunReply, SubmitRunRequest};
use tokio::time::timeout;

use super::{Error, Inner};
use crate::ledger;
use crate::watchers::Watch;

/// Time after which this node proposes the run itself, because the other one may have failed. The
/// ledger accepts a job once, whoever proposes it.
const PATIENCE: Duration = Duration::from_millis(250);

/// Streams for runs to other nodes.
pub(super) type RunStreams = IdleExchanges<SubmitRunRequest, SubmitRunReply, 16>;

impl Inner {
    /// Submits a run through `node`, and returns the ledger's reply.
    pub(super) async fn submit_run(&self, node: NodeId, run: Submission) -> Result<Reply, Error> {
        let job = run.id;
        if node == self.node {
            let reply = self.worker.submit_run(run).await;
            return reply.map_err(|error| Error::of_proposal(error, job));
        }
        if let Some(reply) = self.forward(node, &run).await {
            return Ok(reply);
        }
        let command = Command::submit_all(vec![run]);
        match self.propose(command, job).await {
            Ok(reply @ Reply::Rejected(Rejection::KeyConflict { .. })) => Ok(reply),
            // The other node may still get it accepted.
            Ok(Reply::Rejected(_)) | Err(Error::NoLeader) => Err(Error::Unknown { job }),
            reply => reply,
        }
    }

    /// Sends a run to another node. Returns `None` if that has failed.
    async fn forward(&self, node: NodeId, run: &Submission) -> Option<Reply> {
        let submission = run.to_record();
        let is_small = submission.len() < LARGE_REQUEST;
        let (consensus, streams) = (self.consensus.clone(), Arc::clone(&self.run_streams));
        let asked = async move {
            let stream = match streams.take(node) {
                Some(stream) => stream,
                None => {
                    let mut peer = consensus.peer(node)?;
                    let opened = Exchange::open(node, |requests| peer.submit_runs(requests));
                    opened.await.ok()?
                }
            };
            let submission = submission.into();
            let (reply, stream) = stream.ask(SubmitRunRequest { submission }).await.ok()?;
            if is_small {
                streams.keep(stream);
            }
            Reply::from_record(&reply.reply).ok()
        };
        let mut watch = self.watchers.watch(run.id);
        tokio::select! {
            // In a task, so that the stream gets its reply in any case.
            reply = tokio::spawn(timeout(PATIENCE, asked)) => reply.ok()?.ok()?,
            // This node often applies the entry before the reply arrives.
            Some(reply) = self.shown(run.id, &mut watch) => Some(reply),
        }
    }

    /// Waits until this node's ledger has accepted a job.
    async fn shown(&self, job: JobId, watch: &mut Watch) -> Option<Reply> {
        loop {
            watch.changed().await;
            let found = ledger::look(&self.consensus, move |view| view.job(job));
            if found.await.ok()?.is_some() {
                return Some(Reply::Submitted { job, joined: false });
            }
        }
    }
}
