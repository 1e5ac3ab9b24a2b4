//! Sandboxes of the pool and their owners.

use std::time::Instant;

use crate::types::{SandboxHandle, SandboxKey};

/// Owner of the jobs that a sandbox serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// Jobs without an isolation key.
    Shared,
    /// Jobs with this isolation key.
    Keyed(String),
}

impl Owner {
    /// Returns the owner of the jobs with this isolation key.
    pub fn of(key: Option<&str>) -> Self {
        key.map_or(Self::Shared, |key| Self::Keyed(key.to_owned()))
    }

    pub(super) fn is_keyed(&self) -> bool {
        matches!(self, Self::Keyed(_))
    }
}

/// A sandbox of the pool.
#[derive(Debug)]
pub(crate) struct Sandbox {
    pub key: SandboxKey,
    pub handle: SandboxHandle,
    /// Owner of the sandbox's jobs, or `None` while it is fresh.
    pub(super) owner: Option<Owner>,
    pub(super) jobs: u32,
    /// The sandbox is to be replaced because of the number of jobs that it has served. If it is
    /// busy, this is its last job.
    pub(super) retiring: bool,
    /// The sandbox will not be available to everybody after this job, because it is retiring or
    /// belongs to an owner.
    pub(super) leaving: bool,
    /// The sandbox's job counts as demand for sandboxes that are available to everybody.
    pub(super) counted: bool,
    pub(super) idle_since: Instant,
    /// Cores to which it is restricted.
    pub(super) cores: Option<String>,
}

impl Sandbox {
    pub(super) fn new(key: SandboxKey, handle: SandboxHandle, now: Instant) -> Self {
        Self {
            key,
            handle,
            owner: None,
            jobs: 0,
            retiring: false,
            leaving: false,
            counted: false,
            idle_since: now,
            cores: None,
        }
    }

    /// Returns whether the demand of its job is counted with the sandbox.
    pub(crate) fn is_counted(&self) -> bool {
        self.counted
    }

    /// Counts its job as demand for as long as the job has the sandbox.
    pub(crate) fn count_as_demand(&mut self) {
        self.counted = true;
    }

    pub(super) fn is_keyed(&self) -> bool {
        self.owner.as_ref().is_some_and(Owner::is_keyed)
    }
}
