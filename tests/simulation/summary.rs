//! Statistics that show how much a simulation has done.

use std::fmt;
use std::time::Duration;

use super::faults::NAMES;

/// Statistics of one run or of several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) runs: usize,
    pub(super) jobs: usize,
    pub(super) session_runs: usize,
    /// Longest time from a submission to its result.
    pub(super) longest_wait: Duration,
    /// Longest time from a leader's death to the next accepted submission, if that was measured.
    pub(super) longest_failover: Duration,
    /// Numbers of faults in series, and of orderly restarts.
    pub(super) sicknesses: usize,
    pub(super) restarts: usize,
    pub(super) attempts: usize,
    pub(super) reads: usize,
    pub(super) terms: usize,
    pub(super) entries: usize,
    pub(super) connections: usize,
    /// Number of batches that a crash could have lost.
    pub(super) at_risk: usize,
    pub(super) faults: [usize; NAMES.len()],
}

impl Summary {
    pub(super) fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.jobs += other.jobs;
        self.session_runs += other.session_runs;
        self.longest_wait = self.longest_wait.max(other.longest_wait);
        self.longest_failover = self.longest_failover.max(other.longest_failover);
        self.sicknesses += other.sicknesses;
        self.restarts += other.restarts;
        self.attempts += other.attempts;
        self.reads += other.reads;
        self.terms += other.terms;
        self.entries += other.entries;
        self.connections += other.connections;
        self.at_risk += other.at_risk;
        for (sum, count) in self.faults.iter_mut().zip(other.faults) {
            *sum += count;
        }
    }

    /// Returns the faults that have not occurred.
    pub(super) fn never(&self) -> Vec<&'static str> {
        let counted = NAMES.iter().zip(self.faults);
        counted
            .filter(|(_, count)| *count == 0)
            .map(|(name, _)| *name)
            .collect()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} runs held: {} jobs acknowledged, {} runs of sessions saved, longest wait {:?}, \
             {} attempts executed, {} reads, {} terms with a leader, {} entries, \
             {} connections tried, {} unsynced batches at risk in crashes",
            self.runs,
            self.jobs,
            self.session_runs,
            self.longest_wait,
            self.attempts,
            self.reads,
            self.terms,
            self.entries,
            self.connections,
            self.at_risk
        )?;
        if !self.longest_failover.is_zero() {
            write!(f, ", longest failover {:?}", self.longest_failover)?;
        }
        let of_pairs = [
            ("faults in series", self.sicknesses),
            ("orderly restarts", self.restarts),
        ];
        for (name, count) in NAMES.into_iter().zip(self.faults).chain(of_pairs) {
            if count > 0 {
                write!(f, ", {name} {count}")?;
            }
        }
        Ok(())
    }
}
