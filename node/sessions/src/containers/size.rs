//! The memory, processes and processors of a container. They limit all its processes together.

use std::io;

use quorun_sandbox::backend::Limiter;
use quorun_sandbox::containers::{CALL_TIMEOUT, within};
use quorun_sandbox::types::ContainerSize;
use quorun_warden::protocol::container::Call;

use super::container::Container;

impl Container {
    pub(super) fn limiter(&self) -> Limiter {
        self.handle.backend().declaration().limiter
    }

    /// Changes the limits of the container. Beside other programs they only grow.
    pub(super) async fn resize(&self, mut wanted: ContainerSize) -> io::Result<()> {
        let mut size = self.handle.size.lock().await;
        if *size == wanted {
            return Ok(());
        }

        let status = self.status().await?;
        // The lock is taken while code runs.
        let idle_kernel = self.kernel.try_lock();
        match idle_kernel {
            Ok(mut kernel) if status.processes.is_empty() => {
                // Its variables are saved, and it would not fit.
                if status.memory_bytes > wanted.memory_kb << 10
                    && let Some(kernel) = kernel.take()
                {
                    within(CALL_TIMEOUT, kernel.end()).await?;
                }
            }
            _ => {
                wanted.memory_kb = wanted.memory_kb.max(size.memory_kb);
                wanted.processes = wanted.processes.max(size.processes);
            }
        }

        if self.limiter() != Limiter::Backend {
            self.limit_within(wanted).await?;
        } else if *size != wanted {
            let resized = self.handle.backend().resize(&self.handle.id, wanted).await;
            resized.map_err(io::Error::other)?;
        }
        *size = wanted;
        Ok(())
    }

    /// Returns whether the container can give its programs this much memory. One in gVisor keeps
    /// the size with which it was made.
    fn can_have(&self, memory_kb: u64) -> bool {
        memory_kb <= self.handle.first_memory_kb || self.limiter() != Limiter::WardenWithinFirstSize
    }

    /// Returns whether a run with this much memory needs a new container, and no program would be lost
    /// with this one.
    pub async fn is_outgrown(&self, memory_kb: u64) -> bool {
        !self.can_have(memory_kb)
            && self
                .status()
                .await
                .is_ok_and(|status| status.processes.is_empty())
    }

    /// Has the warden enforce the limits of a container in gVisor, or of a native one.
    pub(super) async fn limit_within(&self, size: ContainerSize) -> io::Result<()> {
        if !self.can_have(size.memory_kb) {
            return Err(io::Error::other(format!(
                "in gVisor, a session cannot get more than its {} KiB of memory while other programs run in it",
                self.handle.first_memory_kb
            )));
        }

        let size = size.with_warden();
        let call = Call::Limit {
            memory_kb: size.memory_kb,
            tasks: size.processes,
        };
        let limited = async { self.call(&call).await?.receiver.reply().await };
        within(CALL_TIMEOUT, limited).await
    }
}
