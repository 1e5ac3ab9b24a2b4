//! Submission of a session's run through the node of its interpreter, where it can start early.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::{Exchange, IdleExchanges, LARGE_REQUEST, NoReply, ProposeError};
use quorun_ledger::codec::Record as _;
use quorun_ledger::{Command, JobId, JobSpec, NodeId, Rejection, Reply, Submission};
use quorun_proto::v1::{SubmitRunReply, SubmitRunRequest};
use tokio::time::{Instant, timeout_at};

use super::{Error, Inner};
use crate::jobs::watchers::Watch;
use crate::ledger;

/// Time after which this node proposes the run itself, because the other one may have failed. The
/// ledger accepts a job once, whoever proposes it.
const FORWARD_TIMEOUT: Duration = Duration::from_millis(250);

/// Proposes the runs of sessions whose interpreter is on this node. The worker does that.
pub trait RunSubmitter: Send + Sync {
    /// Proposes a run, and starts it early if this node can. Returns the reply to the submission,
    /// or an error if there was none in time. It continues if the caller is dropped.
    fn submit_run(&self, run: Submission) -> BoxFuture<'static, Result<Reply, ProposeError>>;
}

/// Returns the node that submits a job, if it is a run of a session that may start early.
pub fn early_node(spec: &JobSpec) -> Option<NodeId> {
    let interpreter = spec.session.as_ref()?.interpreter?;
    (spec.network.is_empty() && !interpreter.unsaved).then_some(interpreter.node)
}

/// Streams for runs to other nodes.
pub(super) type RunStreams = IdleExchanges<SubmitRunRequest, SubmitRunReply, 16>;

/// Result of sending a run to another node.
enum Forwarded {
    Answered(Reply),
    NotSent,
    /// The other node may still get the run accepted.
    Unknown,
}

impl Inner {
    /// Submits a run through `node`, and returns the ledger's reply.
    pub(super) async fn submit_run(&self, node: NodeId, run: Submission) -> Result<Reply, Error> {
        let job = run.id;
        let status = self.consensus.status();
        let forwarded = if status.borrow().executors.contains_key(&node) {
            Forwarded::NotSent
        } else if node == self.node {
            let reply = self.worker.submit_run(run).await;
            return reply.map_err(|error| Error::of_proposal(error, job));
        } else {
            self.forward(node, &run).await
        };
        let propose = || self.propose(Command::submit_all(vec![run]), job);
        match forwarded {
            Forwarded::Answered(reply) => Ok(reply),
            Forwarded::NotSent => propose().await,
            Forwarded::Unknown => match propose().await {
                Ok(reply @ Reply::Rejected(Rejection::KeyConflict { .. })) => Ok(reply),
                Ok(Reply::Rejected(_)) | Err(Error::NoLeader) => Err(Error::Unknown { job }),
                reply => reply,
            },
        }
    }

    async fn forward(&self, node: NodeId, run: &Submission) -> Forwarded {
        let deadline = Instant::now() + FORWARD_TIMEOUT;
        let open = async {
            let mut peer = self.consensus.peer(node)?;
            let opened = Exchange::open(node, |requests| peer.submit_runs(requests));
            timeout_at(deadline, opened).await.ok()?.ok()
        };
        let stream = match self.run_streams.take(node) {
            Some(stream) => Some(stream),
            None => open.await,
        };
        let Some(stream) = stream else {
            return Forwarded::NotSent;
        };
        let request = SubmitRunRequest {
            submission: run.to_record().into(),
        };
        let is_small = request.submission.len() < LARGE_REQUEST;
        let streams = Arc::clone(&self.run_streams);
        let mut watch = self.watchers.watch(run.id);
        // In a task, so that the stream gets its reply in any case.
        let asked = tokio::spawn(async move {
            match timeout_at(deadline, stream.ask(request)).await {
                Ok(Ok((reply, stream))) => {
                    if is_small {
                        streams.keep(stream);
                    }
                    Reply::from_record(&reply.reply).map_or(Forwarded::Unknown, Forwarded::Answered)
                }
                Ok(Err(NoReply::NotSent)) => Forwarded::NotSent,
                _ => Forwarded::Unknown,
            }
        });
        tokio::select! {
            forwarded = asked => forwarded.unwrap_or(Forwarded::Unknown),
            // This node often applies the entry before the reply arrives.
            Some(reply) = self.until_accepted(run.id, &mut watch) => Forwarded::Answered(reply),
        }
    }

    /// Waits until this node's ledger has accepted a job.
    async fn until_accepted(&self, job: JobId, watch: &mut Watch) -> Option<Reply> {
        loop {
            watch.changed().await;
            let found = ledger::read_few(&self.consensus, move |view| view.job(job));
            if found.await.ok()?.is_some() {
                return Some(Reply::Submitted { job, joined: false });
            }
        }
    }
}
