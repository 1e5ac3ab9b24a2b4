//! Deliberate bugs that tests switch on to prove that they would detect them. Only compiled with
//! the feature `bugs`.

use std::sync::atomic::{AtomicU8, Ordering};

/// A bug that can be switched on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Bug {
    /// The log acknowledges an entry before it is on disk.
    AckBeforeSync = 1,
    /// The ledger accepts a result from any attempt, not only from the current one.
    StaleAttempt = 2,
    /// A node opens its log without comparing it with the watermark, and skips the startup loss
    /// check.
    SkipWatermark = 3,
    /// A leader's scheduling decision is written to the log even if the term has changed since.
    AssignWithoutFence = 4,
    /// Not a bug: delays leaders as `AssignWithoutFence` does, but keeps the check of the term.
    SlowAssign = 5,
    /// The channel from an interactor stays open after the program has ended, but nobody reads it.
    UnreadChannel = 6,
    /// The ledger repeats a run although a checkpoint has a part of its writes.
    RepeatSavedRun = 7,
}

impl Bug {
    /// Returns the bug with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "ack_before_sync" => Self::AckBeforeSync,
            "stale_attempt" => Self::StaleAttempt,
            "skip_watermark" => Self::SkipWatermark,
            "assign_without_fence" => Self::AssignWithoutFence,
            "slow_assign" => Self::SlowAssign,
            "unread_channel" => Self::UnreadChannel,
            "repeat_saved_run" => Self::RepeatSavedRun,
            _ => return None,
        })
    }

    /// Returns whether the bug is switched on.
    #[must_use]
    pub fn is_on(self) -> bool {
        ON.load(Ordering::Relaxed) == self as u8
    }

    /// Switches the bug on, and any other bug off.
    pub fn switch_on(self) {
        ON.store(self as u8, Ordering::Relaxed);
    }

    /// Switches off all bugs.
    pub fn switch_off() {
        ON.store(0, Ordering::Relaxed);
    }
}

static ON: AtomicU8 = AtomicU8::new(0);
