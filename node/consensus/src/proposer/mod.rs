//! Proposer: collects commands and gets them into the log.
//!
//! Each node has one proposer. Commands that are proposed on the node go through its queue. On the
//! leader, they leave the queue as a [`Batch`](quorun_ledger::Batch) for Raft. On other nodes they
//! are forwarded to the leader, whose proposer adds them to its own queue. Commands never wait for
//! others to fill a batch: a batch takes everything that is queued as soon as fewer than
//! [`IN_FLIGHT`] batches are in flight.
//!
//! A batch carries the time ([`crate::clock`]) and the leader's scheduling decision, so it may only
//! be committed under the leader that created it. It is therefore written with that leader's term
//! as a condition.
//!
//! The first batch of a new cluster begins with the commands that activate the ledger's rules.
//!
//! Elections, lost connections and refusals do not fail a proposal. It returns to the front of the
//! queue and is retried until its deadline. The ledger ensures that applying a command twice does
//! no harm.

mod attempt;
mod forwarder;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorun_ledger::{Command, QueueBound, Record as _, Reply, first_commands};
use quorun_model::NodeId;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use self::attempt::{AttemptResult, forward_batch, write_batch};
use self::forwarder::Forwarder;
use crate::error::ProposeError;
use crate::metrics::Metrics;
use crate::network::Peers;
use crate::state_machine::Raft;
use crate::status::Status;

/// Maximum number of batches in flight.
const IN_FLIGHT: usize = 4;
/// Maximum number of commands per batch.
const MAX_COMMANDS: usize = 1_000;
/// Maximum size of a batch in bytes. A single larger command gets its own batch.
const MAX_BYTES: usize = 1 << 20;
/// Maximum number of queued proposals. Further callers wait until there is room.
const MAX_QUEUED: usize = 16_384;
/// Delay before a retry after a refusal. A status change ends it early.
const RETRY_DELAY: Duration = Duration::from_millis(25);

/// Reason why a proposal has no replies, as reported to the proposer of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// This node does not lead, so nothing was proposed. Contains the leader, if known.
    NotLeader(Option<NodeId>),
    /// The commands may still be applied.
    Unknown,
    Stopped,
}

/// Commands that were submitted together and are answered together.
#[derive(Debug)]
struct Proposal {
    /// Encoded commands, in the form in which they are forwarded and added to the batch.
    commands: Vec<Bytes>,
    size: usize,
    deadline: Instant,
    /// The proposal came from another node, so it is not forwarded again.
    is_forwarded: bool,
    /// An attempt has ended, and it is unknown whether the commands will be applied.
    has_uncertain_attempt: bool,
    /// An attempt is in flight, or an earlier one is uncertain. At its deadline the caller reads
    /// this to tell an unknown outcome from a certain refusal.
    may_be_applied: Arc<AtomicBool>,
    reply: oneshot::Sender<Result<Vec<Reply>, Refusal>>,
}

impl Proposal {
    /// Creates the proposal with which the log of a new cluster begins. Nobody waits for the reply.
    fn first(deadline: Instant) -> Self {
        let commands: Vec<Bytes> = first_commands().map(|c| c.to_record().into()).collect();
        Self {
            size: commands.iter().map(Bytes::len).sum(),
            commands,
            deadline,
            is_forwarded: false,
            has_uncertain_attempt: false,
            may_be_applied: Arc::default(),
            reply: oneshot::channel().0,
        }
    }

    fn is_abandoned(&self) -> bool {
        self.reply.is_closed() || self.deadline <= Instant::now()
    }

    /// Notes that the commands are about to leave. Returns false if they must not, because the
    /// caller may already have been told that they had no effect.
    fn begin_sending(&self) -> bool {
        if self.is_abandoned() {
            return false;
        }
        self.may_be_applied.store(true, Ordering::SeqCst);
        // The caller reads the flag after the deadline, which may have passed just now.
        !self.is_abandoned()
    }
}

/// Sending side of the proposer.
#[derive(Clone, Debug)]
pub(crate) struct Proposer {
    incoming: mpsc::Sender<Proposal>,
    schedule: Arc<Notify>,
}

impl Proposer {
    /// Proposes a command to the current leader.
    pub(crate) async fn propose(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        let may_be_applied = Arc::new(AtomicBool::new(false));
        let commands = vec![command.to_record().into()];
        drop(command);

        let outcome = self
            .submit(commands, deadline, false, &may_be_applied)
            .await;
        match outcome {
            Some(Ok(replies)) => replies.into_iter().next().ok_or(ProposeError::Unknown),
            Some(Err(Refusal::Stopped)) => Err(ProposeError::Stopped),
            _ if may_be_applied.load(Ordering::SeqCst) => Err(ProposeError::Unknown),
            _ => Err(ProposeError::Unavailable),
        }
    }

    /// Proposes commands that another node has forwarded, if this node leads. The caller must
    /// ensure that each one is a valid encoding. A command that cannot be decoded would stop every
    /// node that applies it.
    pub(crate) async fn propose_forwarded(
        &self,
        commands: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Vec<Reply>, Refusal> {
        let may_be_applied = Arc::new(AtomicBool::new(false));
        self.submit(commands, deadline, true, &may_be_applied)
            .await
            .unwrap_or(Err(Refusal::Unknown))
    }

    /// Queues the commands and waits for the replies. Returns `None` if the deadline has passed.
    async fn submit(
        &self,
        commands: Vec<Bytes>,
        deadline: Instant,
        is_forwarded: bool,
        may_be_applied: &Arc<AtomicBool>,
    ) -> Option<Result<Vec<Reply>, Refusal>> {
        let (reply, replied) = oneshot::channel();
        let proposal = Proposal {
            size: commands.iter().map(Bytes::len).sum(),
            commands,
            deadline,
            is_forwarded,
            has_uncertain_attempt: false,
            may_be_applied: may_be_applied.clone(),
            reply,
        };

        let waited = timeout_at(deadline, async {
            if self.incoming.send(proposal).await.is_err() {
                return Some(Err(Refusal::Stopped));
            }
            match replied.await {
                Ok(result) => Some(result),
                Err(_) if self.incoming.is_closed() => Some(Err(Refusal::Stopped)),
                Err(_) => None, // dropped because its time is up
            }
        });
        waited.await.unwrap_or(None)
    }

    /// Requests a batch soon, even an empty one.
    pub(crate) fn schedule(&self) {
        self.schedule.notify_one();
    }
}

/// Dependencies of a proposer.
pub(crate) struct Dependencies {
    pub(crate) id: NodeId,
    /// `None` on a worker node.
    pub(crate) raft: Option<Raft>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) eligible: watch::Receiver<BTreeSet<NodeId>>,
    pub(crate) queue: Option<QueueBound>,
    pub(crate) metrics: Arc<Metrics>,
    /// Time after which a pending batch no longer occupies one of the [`IN_FLIGHT`] slots.
    pub(crate) time_limit: Duration,
}

/// Creates a proposer and the future that drives it.
pub(crate) fn proposer(dependencies: Dependencies) -> (Proposer, impl Future<Output = ()> + Send) {
    let (incoming, waiting) = mpsc::channel(MAX_QUEUED);
    let schedule = Arc::new(Notify::new());
    let driver = Driver {
        dependencies: Arc::new(dependencies),
        forwarder: Arc::default(),
        waiting,
        schedule: schedule.clone(),
        is_batch_requested: false,
        queue: VecDeque::new(),
        slots: Arc::new(Semaphore::new(IN_FLIGHT)),
        attempts: JoinSet::new(),
        retry_at: None,
    };
    (Proposer { incoming, schedule }, driver.run())
}

/// Receiving side of the proposer: the task that forms batches and retries them.
struct Driver {
    dependencies: Arc<Dependencies>,
    forwarder: Arc<Forwarder>,
    waiting: mpsc::Receiver<Proposal>,
    schedule: Arc<Notify>,
    /// A batch is due even without commands, so that the ledger places jobs.
    is_batch_requested: bool,
    queue: VecDeque<Proposal>,
    slots: Arc<Semaphore>,
    attempts: JoinSet<AttemptResult>,
    /// End of the delay after a refusal.
    retry_at: Option<Instant>,
}

/// Destination of a batch.
enum Target {
    LocalLog { raft: Raft, term: u64 },
    Peer(NodeId),
}

impl Driver {
    async fn run(mut self) {
        let mut status = self.dependencies.status.clone();
        loop {
            let ready =
                self.retry_at.is_none() && (self.is_batch_requested || !self.queue.is_empty());
            let target = if ready { self.find_target() } else { None };
            if ready && target.is_none() {
                // Raft may start to accept proposals without a status change, so check again soon.
                self.retry_at = Some(Instant::now() + RETRY_DELAY);
            }

            let retry_at = self.retry_at;
            tokio::select! {
                Some(outcome) = self.attempts.join_next() => match outcome {
                    Ok(AttemptResult::Done) => {}
                    Ok(AttemptResult::Retry { proposals, recipient }) => self.requeue(proposals, recipient),
                    Ok(AttemptResult::RaftStopped) => return,
                    Err(error) => tracing::error!(%error, "a proposal was dropped"),
                },
                proposal = self.waiting.recv(), if self.queue.len() < MAX_QUEUED => match proposal {
                    Some(proposal) => self.queue.push_back(proposal),
                    None => return,
                },
                () = self.schedule.notified() => self.is_batch_requested = true,
                changed = status.changed() => match changed {
                    Ok(()) => self.retry_at = None,
                    Err(_) => return,
                },
                () = sleep_until(retry_at), if retry_at.is_some() => self.retry_at = None,
                Ok(slot) = self.slots.clone().acquire_owned(), if target.is_some() => {
                    if let Some(target) = target {
                        self.start_attempt(target, slot);
                    }
                }
            }

            // Without a leader nothing leaves the queue, so expired proposals must make room.
            if self.queue.len() >= MAX_QUEUED {
                self.queue.retain(|proposal| !proposal.is_abandoned());
            }

            if !self.dependencies.raft.as_ref().is_some_and(Raft::is_leader) {
                self.is_batch_requested = false;
                self.refuse_forwarded();
            } else if !self.dependencies.status.borrow().quorum {
                self.refuse_forwarded();
            }
        }
    }

    /// Returns the destination of the next batch, or `None` while no leader can take it.
    fn find_target(&self) -> Option<Target> {
        let Some(raft) = &self.dependencies.raft else {
            return self.dependencies.status.borrow().leader.map(Target::Peer);
        };
        match raft.as_leader() {
            // A damaged ledger gives no replies, and its time is stale.
            Ok(_) if self.dependencies.metrics.repairs.is_under_way() => None,
            // Raft would refuse the batch, but a caller whose deadline falls within the attempt
            // could not be told that.
            Ok(_) if !self.dependencies.status.borrow().quorum => None,
            Ok(leader) => Some(Target::LocalLog {
                raft: raft.clone(),
                term: leader.term(),
            }),
            Err(forward) => forward
                .leader_id
                .filter(|leader| *leader != self.dependencies.id)
                .map(Target::Peer),
        }
    }

    /// Rejects queued proposals from other nodes, so that they ask the current leader instead.
    fn refuse_forwarded(&mut self) {
        if !self.queue.iter().any(|proposal| proposal.is_forwarded) {
            return;
        }
        let leader = self.dependencies.status.borrow().leader;
        for proposal in std::mem::take(&mut self.queue) {
            if proposal.is_forwarded {
                refuse(proposal, leader);
            } else {
                self.queue.push_back(proposal);
            }
        }
    }

    /// Requeues proposals for another attempt. The next attempt starts at once if it goes to
    /// another node, and after a delay if it would go to the same one.
    fn requeue(&mut self, proposals: Vec<Proposal>, recipient: NodeId) {
        let next = self.find_target().map(|target| match target {
            Target::LocalLog { .. } => self.dependencies.id,
            Target::Peer(leader) => leader,
        });
        if next.is_none_or(|next| next == recipient) {
            self.retry_at = Some(Instant::now() + RETRY_DELAY);
        }
        let leader = self.dependencies.status.borrow().leader;

        // In reverse, so that they keep their order at the front of the queue.
        for proposal in proposals.into_iter().rev() {
            proposal
                .may_be_applied
                .store(proposal.has_uncertain_attempt, Ordering::Release);
            if proposal.is_forwarded {
                refuse(proposal, leader);
            } else if !proposal.is_abandoned() {
                self.queue.push_front(proposal);
            }
        }
    }

    /// Takes as many proposals from the queue as fit into a batch.
    fn take_batch(&mut self) -> Vec<Proposal> {
        while self.queue.len() < MAX_QUEUED {
            match self.waiting.try_recv() {
                Ok(proposal) => self.queue.push_back(proposal),
                Err(_) => break,
            }
        }

        let mut proposals = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        while let Some(next) = self.queue.front() {
            let fits =
                count + next.commands.len() <= MAX_COMMANDS && bytes + next.size <= MAX_BYTES;
            if !proposals.is_empty() && !fits {
                break;
            }
            let Some(next) = self.queue.pop_front() else {
                break;
            };
            if next.is_abandoned() {
                continue;
            }
            count += next.commands.len();
            bytes += next.size;
            proposals.push(next);
        }
        proposals
    }

    /// Takes a batch from the queue and starts an attempt.
    fn start_attempt(&mut self, target: Target, slot: OwnedSemaphorePermit) {
        let mut proposals = self.take_batch();
        let dependencies = self.dependencies.clone();
        match target {
            Target::LocalLog { raft, term } => {
                proposals.retain(Proposal::begin_sending);
                if proposals.is_empty() && !self.is_batch_requested {
                    return;
                }
                self.is_batch_requested = false;

                if dependencies.metrics.figures.is_new() {
                    // Any of the batches in flight may become the first one.
                    let deadline = Instant::now() + dependencies.time_limit;
                    proposals.insert(0, Proposal::first(deadline));
                }
                self.attempts
                    .spawn(write_batch(dependencies, raft, term, proposals, slot));
            }
            Target::Peer(_) if proposals.is_empty() => {}
            Target::Peer(leader) => {
                let forwarder = self.forwarder.clone();
                self.attempts.spawn(forward_batch(
                    dependencies,
                    forwarder,
                    leader,
                    proposals,
                    slot,
                ));
            }
        }
    }
}

async fn sleep_until(until: Option<Instant>) {
    if let Some(until) = until {
        tokio::time::sleep_until(until).await;
    }
}

fn refuse(proposal: Proposal, leader: Option<NodeId>) {
    let refusal = if proposal.has_uncertain_attempt {
        Refusal::Unknown
    } else {
        Refusal::NotLeader(leader)
    };
    // The receiver may be gone.
    let _ = proposal.reply.send(Err(refusal));
}
