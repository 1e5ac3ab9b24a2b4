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
use quorun_ledger::codec::Record as _;
use quorun_ledger::{Command, NodeId, QueueBound, Reply, first_commands};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use self::attempt::{AttemptResult, forward, write};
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
const QUEUE: usize = 16_384;
/// Delay before a retry after a refusal. A status change ends it early.
const PAUSE: Duration = Duration::from_millis(25);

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
    here: bool,
    /// An attempt has ended, and it is unknown whether the commands will be applied.
    uncertain: bool,
    /// The commands may be applied, as far as is currently known.
    exposed: Arc<AtomicBool>,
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
            here: false,
            uncertain: false,
            exposed: Arc::default(),
            reply: oneshot::channel().0,
        }
    }

    fn abandoned(&self) -> bool {
        self.reply.is_closed() || self.deadline <= Instant::now()
    }

    /// Notes that the commands are about to leave. Returns false if they must not, because the
    /// caller may already have been told that they had no effect.
    fn expose(&self) -> bool {
        if self.abandoned() {
            return false;
        }
        self.exposed.store(true, Ordering::SeqCst);
        // The caller reads the flag after the deadline, which may have passed just now.
        !self.abandoned()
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
        let exposed = Arc::new(AtomicBool::new(false));
        let commands = vec![command.to_record().into()];
        drop(command);
        let outcome = self.submit(commands, deadline, false, &exposed).await;
        match outcome {
            Some(Ok(replies)) => replies.into_iter().next().ok_or(ProposeError::Unknown),
            Some(Err(Refusal::Stopped)) => Err(ProposeError::Stopped),
            _ if exposed.load(Ordering::SeqCst) => Err(ProposeError::Unknown),
            _ => Err(ProposeError::Unavailable),
        }
    }

    /// Proposes commands that another node has forwarded, if this node leads. The caller must
    /// ensure that each one is a valid encoding. A command that cannot be decoded would stop every
    /// node that applies it.
    pub(crate) async fn propose_here(
        &self,
        commands: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Vec<Reply>, Refusal> {
        let exposed = Arc::new(AtomicBool::new(false));
        self.submit(commands, deadline, true, &exposed)
            .await
            .unwrap_or(Err(Refusal::Unknown))
    }

    /// Queues the commands and waits for the replies. Returns `None` if the deadline has passed.
    async fn submit(
        &self,
        commands: Vec<Bytes>,
        deadline: Instant,
        here: bool,
        exposed: &Arc<AtomicBool>,
    ) -> Option<Result<Vec<Reply>, Refusal>> {
        let (reply, replied) = oneshot::channel();
        let proposal = Proposal {
            size: commands.iter().map(Bytes::len).sum(),
            commands,
            deadline,
            here,
            uncertain: false,
            exposed: exposed.clone(),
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
    /// `None` on an executor node.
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
pub(crate) fn proposer(parts: Dependencies) -> (Proposer, impl Future<Output = ()> + Send) {
    let (incoming, waiting) = mpsc::channel(QUEUE);
    let schedule = Arc::new(Notify::new());
    let looping = Loop {
        parts: Arc::new(parts),
        forwarder: Arc::default(),
        waiting,
        schedule: schedule.clone(),
        scheduling: false,
        queue: VecDeque::new(),
        slots: Arc::new(Semaphore::new(IN_FLIGHT)),
        attempts: JoinSet::new(),
        pause: None,
    };
    (Proposer { incoming, schedule }, looping.run())
}

struct Loop {
    parts: Arc<Dependencies>,
    forwarder: Arc<Forwarder>,
    waiting: mpsc::Receiver<Proposal>,
    schedule: Arc<Notify>,
    scheduling: bool,
    queue: VecDeque<Proposal>,
    slots: Arc<Semaphore>,
    attempts: JoinSet<AttemptResult>,
    /// End of the delay after a refusal.
    pause: Option<Instant>,
}

/// Destination of a batch.
enum Target {
    Here { raft: Raft, term: u64 },
    Peer(NodeId),
}

impl Loop {
    async fn run(mut self) {
        let mut status = self.parts.status.clone();
        loop {
            let ready = self.pause.is_none() && (self.scheduling || !self.queue.is_empty());
            let target = if ready { self.target() } else { None };
            if ready && target.is_none() {
                // Raft may start to accept proposals without a status change, so check again soon.
                self.pause = Some(Instant::now() + PAUSE);
            }
            let paused = self.pause;
            tokio::select! {
                Some(outcome) = self.attempts.join_next() => match outcome {
                    Ok(AttemptResult::Done) => {}
                    Ok(AttemptResult::Again { proposals, asked }) => self.again(proposals, asked),
                    Ok(AttemptResult::Ended) => return,
                    Err(error) => tracing::error!(%error, "a proposal was dropped"),
                },
                proposal = self.waiting.recv(), if self.queue.len() < QUEUE => match proposal {
                    Some(proposal) => self.queue.push_back(proposal),
                    None => return,
                },
                () = self.schedule.notified() => self.scheduling = true,
                changed = status.changed() => match changed {
                    Ok(()) => self.pause = None,
                    Err(_) => return,
                },
                () = sleep_until(paused), if paused.is_some() => self.pause = None,
                Ok(slot) = self.slots.clone().acquire_owned(), if target.is_some() => {
                    if let Some(target) = target {
                        self.dispatch(target, slot);
                    }
                }
            }
            if self.queue.len() >= QUEUE {
                self.queue.retain(|proposal| !proposal.abandoned());
            }
            if !self.parts.raft.as_ref().is_some_and(Raft::is_leader) {
                self.scheduling = false;
                self.refuse_foreign();
            } else if !self.parts.status.borrow().quorum {
                self.refuse_foreign();
            }
        }
    }

    /// Returns the destination of the next batch, or `None` while no leader can take it.
    fn target(&self) -> Option<Target> {
        let Some(raft) = &self.parts.raft else {
            return self.parts.status.borrow().leader.map(Target::Peer);
        };
        match raft.as_leader() {
            // A damaged ledger gives no replies, and its time is stale.
            Ok(_) if self.parts.metrics.repairs.is_under_way() => None,
            // Raft would refuse the batch, but a caller whose deadline falls within the attempt
            // could not be told that.
            Ok(_) if !self.parts.status.borrow().quorum => None,
            Ok(leader) => Some(Target::Here {
                raft: raft.clone(),
                term: leader.term(),
            }),
            Err(forward) => forward
                .leader_id
                .filter(|leader| *leader != self.parts.id)
                .map(Target::Peer),
        }
    }

    /// Rejects queued proposals from other nodes, so that they ask the current leader instead.
    fn refuse_foreign(&mut self) {
        if !self.queue.iter().any(|proposal| proposal.here) {
            return;
        }
        let leader = self.parts.status.borrow().leader;
        for proposal in std::mem::take(&mut self.queue) {
            if proposal.here {
                refuse(proposal, leader);
            } else {
                self.queue.push_back(proposal);
            }
        }
    }

    /// Requeues proposals for another attempt. The next attempt starts at once if it goes to
    /// another node, and after a delay if it would go to the same one.
    fn again(&mut self, proposals: Vec<Proposal>, asked: NodeId) {
        let next = self.target().map(|target| match target {
            Target::Here { .. } => self.parts.id,
            Target::Peer(leader) => leader,
        });
        if next.is_none_or(|next| next == asked) {
            self.pause = Some(Instant::now() + PAUSE);
        }
        let leader = self.parts.status.borrow().leader;
        for proposal in proposals.into_iter().rev() {
            proposal
                .exposed
                .store(proposal.uncertain, Ordering::Release);
            if proposal.here {
                refuse(proposal, leader);
            } else if !proposal.abandoned() {
                self.queue.push_front(proposal);
            }
        }
    }

    /// Takes a batch from the queue and starts an attempt.
    fn dispatch(&mut self, target: Target, slot: OwnedSemaphorePermit) {
        while self.queue.len() < QUEUE {
            match self.waiting.try_recv() {
                Ok(proposal) => self.queue.push_back(proposal),
                Err(_) => break,
            }
        }
        let mut proposals = Vec::new();
        let (mut count, mut bytes) = (0, 0);
        while let Some(next) = self.queue.front() {
            let fits =
                count + next.commands.len() <= MAX_COMMANDS && bytes + next.size <= MAX_BYTES;
            if !proposals.is_empty() && !fits {
                break;
            }
            let Some(next) = self.queue.pop_front() else {
                break;
            };
            if next.abandoned() {
                continue;
            }
            count += next.commands.len();
            bytes += next.size;
            proposals.push(next);
        }
        let parts = self.parts.clone();
        match target {
            Target::Here { raft, term } => {
                proposals.retain(Proposal::expose);
                if proposals.is_empty() && !self.scheduling {
                    return;
                }
                self.scheduling = false;
                if parts.metrics.figures.is_new() {
                    // Any of the batches in flight may become the first one.
                    let deadline = Instant::now() + parts.time_limit;
                    proposals.insert(0, Proposal::first(deadline));
                }
                self.attempts
                    .spawn(write(parts, raft, term, proposals, slot));
            }
            Target::Peer(_) if proposals.is_empty() => {}
            Target::Peer(leader) => {
                let forwarder = self.forwarder.clone();
                self.attempts
                    .spawn(forward(parts, forwarder, leader, proposals, slot));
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
    let refusal = if proposal.uncertain {
        Refusal::Unknown
    } else {
        Refusal::NotLeader(leader)
    };
    // The receiver may be gone.
    let _ = proposal.reply.send(Err(refusal));
}
