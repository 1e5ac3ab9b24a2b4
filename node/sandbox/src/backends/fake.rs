//! Fake engine for tests of the pool. Its sandboxes are only names, and it fails on request.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use quorun_model::Language;
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;

use crate::backend::{Backend, Declaration};
use crate::types::{ContainerKey, CreateError, Image, Presence, SandboxHandle, SandboxKey};
use crate::warden_client::Link;

/// The engine. Clones share their state, so a test can inspect the engine that the pool uses.
#[derive(Clone, Debug)]
pub(crate) struct Fake {
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    /// Existing sandboxes, each with the other end of its stream.
    alive: Mutex<BTreeMap<u64, (SandboxKey, DuplexStream)>>,
    made: AtomicU64,
    removed: AtomicU64,
    failing: AtomicBool,
    /// Each sandbox that is created consumes one permit.
    permits: Semaphore,
}

impl Fake {
    /// Creates an engine. If it is not `eager`, it creates only as many sandboxes as it is
    /// [allowed](Self::allow) to.
    pub(crate) fn new(eager: bool) -> Self {
        Self {
            state: Arc::new(State {
                alive: Mutex::default(),
                made: AtomicU64::new(0),
                removed: AtomicU64::new(0),
                failing: AtomicBool::new(false),
                permits: Semaphore::new(if eager { Semaphore::MAX_PERMITS } else { 0 }),
            }),
        }
    }

    /// Allows the creation of this many more sandboxes.
    pub(crate) fn allow(&self, count: usize) {
        self.state.permits.add_permits(count);
    }

    /// Sets whether the creation of sandboxes fails.
    pub(crate) fn fail(&self, failing: bool) {
        self.state.failing.store(failing, Ordering::Relaxed);
    }

    /// Returns the number of existing sandboxes.
    pub(crate) fn alive(&self) -> u64 {
        self.state.alive.lock().unwrap().len() as u64
    }

    /// Returns the number of existing sandboxes with this key.
    pub(crate) fn alive_of(&self, key: &SandboxKey) -> usize {
        let alive = self.state.alive.lock().unwrap();
        alive.values().filter(|(known, _)| known == key).count()
    }

    /// Returns the number of sandboxes created so far.
    pub(crate) fn made(&self) -> u64 {
        self.state.made.load(Ordering::Relaxed)
    }

    /// Returns the number of sandboxes removed so far.
    pub(crate) fn removed(&self) -> u64 {
        self.state.removed.load(Ordering::Relaxed)
    }

    /// Simulates a sandbox that ends by itself. It still has to be removed.
    pub(crate) fn end(&self, nth: usize) {
        let mut alive = self.state.alive.lock().unwrap();
        let count = alive.len().max(1);
        if let Some((_, stream)) = alive.values_mut().nth(nth % count) {
            *stream = tokio::io::duplex(1).0;
        }
    }
}

#[async_trait]
impl Backend for Fake {
    fn declaration(&self) -> Declaration {
        Declaration {
            runs_programs: true,
            has_sized_sandboxes: true,
            ..Declaration::default()
        }
    }

    async fn presence(&self, _: &Language) -> Presence {
        Presence::Present(Image::default())
    }

    async fn create(
        &self,
        key: &SandboxKey,
        _: Option<ContainerKey>,
    ) -> Result<SandboxHandle, CreateError> {
        if let Ok(permit) = self.state.permits.acquire().await {
            permit.forget();
        }
        tokio::task::yield_now().await;
        if self.state.failing.load(Ordering::Relaxed) {
            return Err(CreateError::Other("told to fail".into()));
        }
        let number = self.state.made.fetch_add(1, Ordering::Relaxed);
        let (near, far) = tokio::io::duplex(64);
        let (reader, writer) = tokio::io::split(near);
        let mut alive = self.state.alive.lock().unwrap();
        alive.insert(number, (key.clone(), far));
        Ok(SandboxHandle {
            id: number.to_string(),
            image_id: None,
            link: Link::new(reader, writer),
            child: None,
        })
    }

    async fn remove(&self, handle: SandboxHandle) {
        tokio::task::yield_now().await;
        let number = handle.id.parse().unwrap();
        let found = self.state.alive.lock().unwrap().remove(&number);
        // The sandbox may already have been removed by `remove_all`.
        if found.is_some() {
            self.state.removed.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn remove_all(&self) {
        let mut alive = self.state.alive.lock().unwrap();
        let count = alive.len() as u64;
        alive.clear();
        self.state.removed.fetch_add(count, Ordering::Relaxed);
    }
}
