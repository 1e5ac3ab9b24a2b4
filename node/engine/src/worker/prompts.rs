//! Interactive jobs that wait for a person. They vacate their slots, and go on within their limits.

use std::time::Duration;

use quorun_ledger::Command;
use quorun_sandbox::OutputLog;
use tokio::time::timeout;

use super::{Attempt, Inner};

/// Silence after which a program counts as waiting at its start, when it may still be compiled.
const SILENCE_AT_START: Duration = Duration::from_secs(2);
/// Silence after which a program that has printed something counts as waiting.
const SILENCE_AFTER_OUTPUT: Duration = Duration::from_millis(200);
/// Interval at which a waiting program asks for a place.
const RETRY_EVERY: Duration = Duration::from_secs(2);
/// Memory limit for which a job takes one place among those that wait, in KiB.
const PLACE_KB: u64 = 512 << 10;

impl Inner {
    /// Vacates the slot of an attempt when it is silent and the node has room for it.
    pub(super) async fn vacate_at_prompt(
        &self,
        (job, attempt): Attempt,
        output: &OutputLog,
        memory_kb: u64,
    ) -> ! {
        let mut reader = output.read([0; 2], 0);
        let mut silence = SILENCE_AT_START;
        while let Ok(Some(_)) = timeout(silence, reader.next()).await {
            silence = SILENCE_AFTER_OUTPUT;
        }
        drop(reader);

        let vacate = Command::Vacate {
            job,
            attempt,
            node: self.node,
            reason: None,
            awaited: None,
        };
        // Not in a queue, where a job that never fits would hold up the others.
        loop {
            if let Ok(_places) = self
                .prompts
                .try_acquire_many(memory_kb.div_ceil(PLACE_KB) as u32)
            {
                self.commit_command(vacate).await;
                std::future::pending::<!>().await;
            }
            tokio::time::sleep(RETRY_EVERY).await;
        }
    }
}
