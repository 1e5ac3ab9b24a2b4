//! Output logs of the running attempts, which followers read while the programs print.
//!
//! The judge writes the log of an attempt. Followers read it from any position and at their own
//! pace, on this node directly and on other nodes through [`Watch`](quorun_proto::v1). A log is kept
//! until the report of its attempt is settled. Its size is bounded by the output limits of the jobs
//! that run here.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use quorun_model::JobId;
use quorun_sandbox::{OutputLog, OutputReader};

use crate::streams::cursor::Position;

/// An attempt at a job: the job's id and the attempt's number.
pub type Attempt = (JobId, u32);

/// Output logs of the attempts that run on this node.
#[derive(Clone, Debug, Default)]
pub struct OutputLogs {
    logs: Arc<Mutex<HashMap<Attempt, OutputLog>>>,
}

impl OutputLogs {
    /// Opens the output log of an attempt to its followers.
    #[must_use]
    pub fn open(&self, attempt: Attempt, log: OutputLog) -> OpenLog {
        self.lock().insert(attempt, log.clone());
        OpenLog {
            attempt,
            log,
            logs: self.clone(),
        }
    }

    /// Reads the log of an attempt from a position on. Returns `None` if the attempt does not run
    /// here.
    #[must_use]
    pub fn read(&self, attempt: Attempt, from: Position) -> Option<OutputReader> {
        let logs = self.lock();
        let log = logs.get(&attempt)?;
        Some(log.read(from.received, from.cases))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Attempt, OutputLog>> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Open output log of an attempt. Closes the log on drop.
#[derive(Debug)]
pub struct OpenLog {
    attempt: Attempt,
    log: OutputLog,
    logs: OutputLogs,
}

impl Drop for OpenLog {
    fn drop(&mut self) {
        self.logs.lock().remove(&self.attempt);
        // The job's result contains all of it.
        self.log.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn log_can_be_read_while_it_is_open() {
        let outputs = OutputLogs::default();
        let attempt = (JobId::new(uuid::Uuid::now_v7()), 1);
        let start = Position::default();
        assert!(outputs.read(attempt, start).is_none());
        // The judge may hold the log longer.
        let log = OutputLog::default();
        let open = outputs.open(attempt, log.clone());
        let mut reader = outputs.read(attempt, start).unwrap();
        let mut limited = outputs.read(attempt, start).unwrap().until_now();
        assert!(limited.next().await.is_none() && limited.is_up_to_date());
        drop(open);
        assert!(reader.next().await.is_none());
        assert!(outputs.read(attempt, start).is_none());
    }
}
