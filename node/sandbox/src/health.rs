//! Readiness of the executor to run jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

/// Longest time for which a failed attempt waits for the probe.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(8);

/// Readiness of the executor to run jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// The container engine has not been asked yet.
    Starting,
    /// Jobs can run.
    Ready,
    /// Jobs cannot run.
    NotReady {
        /// Human-readable reason.
        reason: String,
    },
}

impl Health {
    /// Returns the reason why jobs cannot run, if they cannot.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Starting => Some("starting: the container engine has not been asked yet"),
            Self::Ready => None,
            Self::NotReady { reason } => Some(reason),
        }
    }
}

/// Error of an attempt that this node cannot execute now. The attempt should be given back.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unavailable {
    /// Human-readable reason.
    pub reason: String,
}

impl Unavailable {
    /// Returns the error of a node that is shutting down.
    pub fn shutting_down() -> Self {
        Self {
            reason: "the node is shutting down".into(),
        }
    }
}

/// Current health and its receivers. Clones share their state.
#[derive(Clone, Debug)]
pub struct HealthState {
    current: watch::Sender<Health>,
    /// True while the executor stays not ready, even if its engine answers.
    is_suspended: Arc<AtomicBool>,
    /// Number of failures that have asked for a probe.
    doubts: watch::Sender<u64>,
    /// Number of those that a probe has followed.
    probed: watch::Sender<u64>,
}

impl Default for HealthState {
    /// Creates the state of sandboxes that are starting.
    fn default() -> Self {
        Self {
            current: watch::Sender::new(Health::Starting),
            is_suspended: Arc::default(),
            doubts: watch::Sender::default(),
            probed: watch::Sender::default(),
        }
    }
}

impl HealthState {
    /// Returns the current health and all further changes.
    pub fn subscribe(&self) -> watch::Receiver<Health> {
        self.current.subscribe()
    }

    /// Returns an error with the reason if jobs cannot run now.
    pub fn check(&self) -> Result<(), Unavailable> {
        match self.current.borrow().reason() {
            None => Ok(()),
            Some(reason) => Err(Unavailable {
                reason: reason.to_owned(),
            }),
        }
    }

    /// Waits until the executor is not ready, and returns the reason.
    pub async fn failure(&self) -> Unavailable {
        let mut changes = self.subscribe();
        loop {
            if let Health::NotReady { reason } = changes.borrow_and_update().clone() {
                return Unavailable { reason };
            }
            // This cannot fail, because `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// Sets the health and returns whether it changed.
    pub fn set(&self, health: Health) -> bool {
        self.current.send_if_modified(|current| {
            if *current == health {
                return false;
            }
            match health.reason() {
                None => tracing::info!("the executor is ready"),
                Some(reason) => tracing::warn!("the executor is not ready: {reason}"),
            }
            *current = health;
            true
        })
    }

    /// Rejects jobs for this reason, and returns it as the error of the current job.
    pub fn set_unavailable(&self, reason: String) -> Unavailable {
        self.set(Health::NotReady {
            reason: reason.clone(),
        });
        Unavailable { reason }
    }

    /// Rejects jobs until a probe has succeeded.
    pub(crate) fn suspend(&self, reason: String) {
        self.is_suspended.store(true, Ordering::Release);
        self.set(Health::NotReady { reason });
    }

    /// Ends a suspension. The next check of the engine makes the executor ready.
    pub fn resume(&self) {
        self.is_suspended.store(false, Ordering::Release);
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    /// Asks for a probe, after a failure that may be the fault of one job.
    pub fn doubt(&self) {
        self.doubts.send_modify(|doubts| *doubts += 1);
    }

    /// Asks for a probe, and waits until it has ended or the executor is known not to be ready.
    pub async fn verify(&self) {
        if self.check().is_err() {
            return;
        }
        self.doubt();
        let doubts = *self.doubts.borrow();
        let mut probed = self.probed.subscribe();
        tokio::select! {
            _ = timeout(VERIFY_TIMEOUT, probed.wait_for(|probed| *probed >= doubts)) => {}
            _ = self.failure() => {}
        }
    }

    /// Returns whether a failure waits for a probe.
    pub(crate) fn is_doubted(&self) -> bool {
        *self.doubts.borrow() > *self.probed.borrow()
    }

    /// Runs a probe, which settles all doubts from before its start.
    pub(crate) async fn settle_doubts(&self, probe: impl Future<Output = ()>) {
        let doubts = *self.doubts.borrow();
        probe.await;
        self.probed.send_replace(doubts);
    }

    /// Rejects all further jobs.
    pub fn shut_down(&self) {
        // Replaces the health directly, because this change needs no warning in the log.
        let Unavailable { reason } = Unavailable::shutting_down();
        self.current.send_replace(Health::NotReady { reason });
    }
}
