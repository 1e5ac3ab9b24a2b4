//! The orderly stop of a container's processes, which precedes its last checkpoint.

use std::io;
use std::time::Duration;

use quorun_model::checkpoint::Checkpoint;
use quorun_sandbox::containers::{CALL_TIMEOUT, within};
use quorun_warden::protocol::container::{Call, Process};
use tokio::time::Instant;

use super::container::Container;
use super::supervision::SIGKILL;

const SIGTERM: i32 = 15;
/// Interval at which the node looks whether the processes have ended.
const LOOK_EVERY: Duration = Duration::from_millis(25);

impl Container {
    /// Sends SIGTERM to all processes, and kills those that are left after `grace`. Further checkpoints
    /// name them as lost. From now on no run has a result of its own: each waits until the caller
    /// [ends](Self::end) the container.
    ///
    /// # Errors
    /// Returns an error if the container does not answer.
    pub async fn stop_processes(&self, grace: Duration) -> io::Result<()> {
        self.observe_entrypoint().await;
        self.state().is_stopping = true;
        let mut left = self.status().await?.processes;
        self.state().stopped_processes.extend(left.clone());
        self.signal_all(&left, SIGTERM).await?;
        let began = Instant::now();
        while !left.is_empty() && began.elapsed() < grace {
            tokio::time::sleep(LOOK_EVERY).await;
            left = self.status().await?.processes;
        }
        self.signal_all(&left, SIGKILL).await
    }

    /// Notes that the checkpoint after the stop is committed. It is the state of the runs that end with it.
    pub fn confirm_stop(&self) {
        self.state().is_stop_saved = true;
    }

    /// Returns that checkpoint, if it is committed.
    #[must_use]
    pub fn saved_at_stop(&self) -> Option<Checkpoint> {
        let is_saved = self.state().is_stop_saved;
        is_saved.then(|| self.last_checkpoint())
    }

    async fn signal_all(&self, processes: &[Process], signal: i32) -> io::Result<()> {
        for process in processes {
            let call = Call::Signal {
                pid: process.pid,
                signal,
                with_children: false,
            };
            let sent = async { self.call(&call).await?.receiver.reply::<bool>().await };
            within(CALL_TIMEOUT, sent).await?;
        }
        Ok(())
    }
}
