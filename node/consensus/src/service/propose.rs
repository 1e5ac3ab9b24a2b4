//! Receiving side of forwarded commands.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use quorun_ledger::{Batch, Record as _};
use quorun_proto::v1;
use quorun_proto::v1::propose_reply::Result as Outcome;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use super::{MAX_DEADLINE, stopped};
use crate::proposer::{Proposer, Refusal};

/// Replies of the leader to a stream of proposals.
pub(super) type ProposeReplies = BoxStream<'static, Result<v1::ProposeReply, Status>>;

/// Answers the requests of a stream, one after the other.
pub(super) fn answer_all(
    proposer: Proposer,
    requests: Streaming<v1::ProposeRequest>,
) -> ProposeReplies {
    requests
        .and_then(move |message| answer(proposer.clone(), message))
        .boxed()
}

/// Proposes the commands of another node, and returns their replies.
pub(super) async fn answer(
    proposer: Proposer,
    message: v1::ProposeRequest,
) -> Result<v1::ProposeReply, Status> {
    let commands = message.commands;
    // The commands go into the log unchanged, and one that cannot be decoded would stop every
    // node. They are therefore decoded here as they will be later: as one batch.
    let together = Batch::encode_with(0, None, BTreeSet::new(), None, &commands);
    let read = Batch::from_record(&together)
        .map_err(|error| Status::invalid_argument(format!("a command: {error}")))?;
    if read.commands.len() != commands.len() || read.to_record() != together {
        return Err(Status::invalid_argument(
            "commands with something behind them",
        ));
    }
    let deadline = Instant::now() + Duration::from_millis(message.deadline_ms).min(MAX_DEADLINE);
    let result = match proposer.propose_forwarded(commands, deadline).await {
        Ok(replies) => Outcome::Replies(v1::Replies {
            replies: replies
                .iter()
                .map(|reply| reply.to_record().into())
                .collect(),
        }),
        Err(Refusal::NotLeader(leader)) => Outcome::NotLeader(v1::NotLeader {
            leader: leader.unwrap_or(0),
        }),
        Err(Refusal::Unknown) => Outcome::Unknown("no answer in time".to_owned()),
        Err(Refusal::Stopped) => return Err(stopped(&"shut down")),
    };
    Ok(v1::ProposeReply {
        result: Some(result),
    })
}
