//! Waits for rules of the ledger on behalf of a request.

use quorun_consensus::{Handle, ProposeError};
use tokio::time::Instant;

use super::Error;
use crate::ledger::DEADLINE;

/// Waits for rules that something outside a command needs. A proposal waits for its own.
pub async fn wait_for_rules(consensus: &Handle, rules: u32) -> Result<(), Error> {
    match consensus
        .wait_for_rules(rules, Instant::now() + DEADLINE)
        .await
    {
        Ok(()) => Ok(()),
        Err(ProposeError::OlderNodes) => Err(Error::OlderNodes),
        Err(ProposeError::Stopped) => Err(Error::Stopped),
        Err(ProposeError::Unavailable | ProposeError::Unknown) => Err(Error::NoLeader),
    }
}
