//! Sandboxes assigned to jobs, and the requests of jobs that wait for one.

use std::time::Instant;

use super::Pool;
use super::discard::DiscardReason;
use super::sandbox::Sandbox;
use crate::types::SandboxKey;
use crate::warden_client::Link;

/// A sandbox that is assigned to a job. If the lease is dropped, the sandbox is discarded.
#[derive(Debug)]
pub struct Lease {
    pub(super) sandbox: Option<Sandbox>,
    pub(super) pool: Pool,
}

impl Lease {
    /// Returns the connection to the sandbox's warden.
    pub fn link(&mut self) -> Option<&mut Link> {
        self.sandbox
            .as_mut()
            .map(|sandbox| &mut sandbox.handle.link)
    }

    /// Returns the sandbox's id at the engine.
    pub fn id(&self) -> &str {
        self.sandbox
            .as_ref()
            .map_or("", |sandbox| sandbox.handle.id.as_str())
    }

    /// Returns the identifier of the image's content, if it is known.
    pub fn image_id(&self) -> Option<&str> {
        self.sandbox.as_ref()?.handle.image_id.as_deref()
    }

    /// Counts the sandbox's job as demand for as long as the job has the sandbox.
    pub(super) fn count_as_demand(&mut self) {
        if let Some(sandbox) = &mut self.sandbox {
            sandbox.count_as_demand();
        }
    }

    /// Restricts the sandbox to a list of cores.
    pub async fn pin(&mut self, cores: &str) -> Result<(), String> {
        if let Some(sandbox) = &mut self.sandbox
            && sandbox.cores.as_deref() != Some(cores)
        {
            self.pool.backend().pin(&sandbox.handle.id, cores).await?;
            sandbox.cores = Some(cores.to_owned());
        }
        Ok(())
    }

    /// Records that a job is about to run in the sandbox.
    pub fn count_job(&mut self) {
        if let Some(sandbox) = &mut self.sandbox {
            let mut state = self.pool.state();
            state.count_job(sandbox, &self.pool.config(), Instant::now());
            // If this is the sandbox's last job, its replacement is created while the job runs.
            self.pool.shared.work.notify_one();
        }
    }

    /// Returns a clean sandbox to the pool.
    pub fn return_to_pool(mut self) {
        let Some(sandbox) = self.sandbox.take() else {
            return;
        };
        if self.pool.shared.closing.is_cancelled() {
            self.sandbox = Some(sandbox);
            return self.discard(DiscardReason::GivenUp);
        }
        let retired = self.pool.state().give_back(sandbox, Instant::now());
        if retired.is_some() {
            self.sandbox = retired;
            return self.discard(DiscardReason::Worn);
        }
        self.pool.shared.changed.notify_waiters();
    }

    /// Discards the sandbox. The pool creates another one if it is needed.
    pub fn discard(mut self, reason: DiscardReason) {
        self.remove(reason);
    }

    fn remove(&mut self, reason: DiscardReason) {
        let Some(sandbox) = self.sandbox.take() else {
            return;
        };
        tracing::debug!(
            sandbox = sandbox.handle.id,
            reason = reason.as_str(),
            "discarding a sandbox"
        );
        let handle = self.pool.state().discard(sandbox, reason, Instant::now());
        self.pool.remove(handle);
        self.pool.shared.changed.notify_waiters();
        self.pool.shared.work.notify_one();
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.remove(DiscardReason::GivenUp);
    }
}

/// An ordered sandbox on its way to a job. If the job does not take it, it goes to the pool.
#[derive(Debug)]
pub(super) struct Delivery(pub(super) Option<Lease>);

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(lease) = self.0.take() {
            lease.return_to_pool();
        }
    }
}

/// A job's request for a sandbox. It lasts until the job has one or is dropped.
#[derive(Debug)]
pub(super) struct SandboxRequest<'a> {
    pool: &'a Pool,
    key: &'a SandboxKey,
    pub(super) order: Option<u64>,
    /// The demand of this job is now counted with its sandbox.
    pub(super) counted: bool,
}

impl<'a> SandboxRequest<'a> {
    pub(super) fn new(pool: &'a Pool, key: &'a SandboxKey) -> Self {
        pool.state().register(key, Instant::now());
        Self {
            pool,
            key,
            order: None,
            counted: false,
        }
    }
}

impl Drop for SandboxRequest<'_> {
    fn drop(&mut self) {
        let mut state = self.pool.state();
        let config = self.pool.config();
        state.unregister(self.key, self.order, self.counted, &config, Instant::now());
    }
}

/// Room for the sandbox of a job that can be without a slot.
pub struct ExtraRoom<'a>(&'a Pool);

impl Pool {
    /// Lets the pool hold one more sandbox until the result is dropped.
    pub fn extra_room(&self) -> ExtraRoom<'_> {
        self.state().beside_slots += 1;
        ExtraRoom(self)
    }
}

impl Drop for ExtraRoom<'_> {
    fn drop(&mut self) {
        self.0.state().beside_slots -= 1;
    }
}
