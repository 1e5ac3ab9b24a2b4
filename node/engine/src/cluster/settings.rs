//! Cluster-wide settings: the values set in the ledger, and this node's configuration as the
//! default.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::BoxFuture;
use quorun_consensus::Handle;
use quorun_ledger::Settings;
use quorun_ledger::grades::Quota;

use crate::cluster::Error;
use crate::ledger;
use crate::ledger_cache::LedgerCache;
use crate::limits::{KEPT_MB, LONGEST_S};

/// Settings in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effective {
    /// Time for which finished jobs are kept, unless their submission specifies another one.
    pub retention: Duration,
    /// Maximum total size of finished jobs, in bytes.
    pub retention_bytes: u64,
    /// Time without a report after which a voter is replaced by a learner.
    pub replace_voter: Duration,
    /// Limits on the records of each owner's submissions.
    pub grades: Quota,
}

/// Settings that an operator wants. `None` leaves a setting to the configuration of each node.
#[derive(Clone, Copy, Debug)]
pub struct NewSettings {
    /// Time for which finished jobs are kept, in seconds.
    pub retention_s: Option<u64>,
    /// Maximum total size of finished jobs, in MiB.
    pub retention_mb: Option<u64>,
    /// Time without a report after which a voter is replaced, in seconds.
    pub replace_voter_s: Option<u64>,
}

impl NewSettings {
    /// Returns the settings in the units of the ledger.
    ///
    /// # Errors
    /// Returns an error if a value is out of range.
    pub fn check(self) -> Result<Settings, Error> {
        let within = |field, value: Option<u64>, range: RangeInclusive<u64>| match value {
            Some(value) if !range.contains(&value) => Err(Error::OutOfRange {
                field,
                value,
                range,
            }),
            value => Ok(value),
        };
        let retention_s = within("retention_s", self.retention_s, 0..=LONGEST_S)?;
        let retention_mb = within("retention_mb", self.retention_mb, KEPT_MB)?;
        let replace_voter_s = within("replace_voter_s", self.replace_voter_s, 1..=LONGEST_S)?;
        Ok(Settings {
            retention_ms: retention_s.map(|s| s * 1000),
            retention_bytes: retention_mb.map(|mb| mb << 20),
            replace_voter_ms: replace_voter_s.map(|s| s * 1000),
        })
    }
}

/// Settings as this node's ledger has them. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    own: Effective,
    set: LedgerCache<Settings>,
}

impl ClusterSettings {
    /// Creates the settings with this node's configuration. Nothing is set in the ledger yet.
    #[must_use]
    pub fn new(own: Effective) -> Self {
        Self {
            own,
            set: LedgerCache::new(Settings::default()),
        }
    }

    /// Returns the settings in effect.
    #[must_use]
    pub fn current(&self) -> Effective {
        let set = self.set();
        let millis = |set: Option<u64>, own| set.map_or(own, Duration::from_millis);
        Effective {
            retention: millis(set.retention_ms, self.own.retention),
            retention_bytes: set.retention_bytes.unwrap_or(self.own.retention_bytes),
            replace_voter: millis(set.replace_voter_ms, self.own.replace_voter),
            grades: self.own.grades,
        }
    }

    /// Returns the settings that are set in the ledger.
    #[must_use]
    pub fn set(&self) -> Settings {
        self.set.current()
    }

    /// Reads the settings from the ledger again.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read.
    pub fn changed<'a>(
        &'a self,
        consensus: &'a Handle,
    ) -> BoxFuture<'a, Result<(), ledger::ReadFailed>> {
        let read = ledger::read(consensus, quorun_ledger::View::settings);
        Box::pin(self.set.refresh(read))
    }
}
