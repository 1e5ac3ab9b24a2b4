//! Diagnosis of a node that fails by not finishing.
//!
//! Time is counted in observations, one for each [`TICK`]. A process that was paused or starved has
//! made none, so it does not blame its disk or its network for the time that it has missed.

use std::time::Duration;

use quorun_metrics::Times;

use super::{Ailment, Cause};

/// Interval between two observations.
pub(super) const TICK: Duration = Duration::from_millis(250);
/// Duration below which a sync is never slow.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// Number of the last 32 ticks at which a slow sync must have been pending for a disk to stall in
/// bursts. A single stall reaches its own limit before that.
const BURSTY_TICKS: u32 = 14;
/// Factor by which a node must be slower than the other voters.
const FAR_SLOWER: u32 = 4;
/// Factor by which the limit is longer for work that a busy node can delay: large files, and tasks
/// that share their threads with requests.
const BULKY: u32 = 3;
/// Time for which a node must make progress before it returns. It doubles with each relapse.
const FIRST_PROBATION: Duration = Duration::from_secs(1);
const MAX_PROBATION: Duration = Duration::from_secs(32);
/// Time without a symptom after which relapses are forgotten.
const FORGIVEN_AFTER: Duration = Duration::from_secs(60);

/// State of a node at one tick.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Observation {
    /// Pace of the log's syncs.
    pub(super) syncs: Times,
    /// Age of the oldest unfinished read or write of a file.
    pub(super) files_stalled: Duration,
    pub(super) applied_index: u64,
    /// Progress of the other voters, if any have reported lately.
    pub(super) others: Option<Reference>,
    /// True if a leader has called since the last tick. On the leader, a majority must have.
    pub(super) was_called: bool,
    /// True if this node's own calls are answered, so that those nodes are alive.
    pub(super) expects_calls: bool,
    /// True if a leader is known, but does not answer this node's reports. On the leader, true if
    /// no majority answers its heartbeats.
    pub(super) is_unanswered: bool,
    /// True if the node's services have made a report since the last tick.
    pub(super) has_reported: bool,
}

/// Progress that a majority without this node makes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reference {
    pub(super) slowest_sync: Duration,
    pub(super) applied_index: u64,
}

/// Durations of the symptoms of one node.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Time without progress after which a node is sick, if the others are quick.
    limit: Duration,
    /// The last reference. It stays valid while the leader changes.
    others: Option<Reference>,
    applied_index: u64,
    /// Index that the others had applied when this node fell behind.
    target: u64,
    /// One bit for each of the last ticks, which is set if a slow sync was pending.
    slow_ticks: u32,
    unsynced: Duration,
    unstored: Duration,
    unapplied: Duration,
    behind: Duration,
    uncalled: Duration,
    unanswered: Duration,
    unreported: Duration,
    /// The last symptom, until its probation is over.
    last: Option<Ailment>,
    /// Time since the last symptom.
    well: Duration,
    probation: Duration,
}

/// Extends the duration of a symptom by one tick, or resets it.
fn count(duration: &mut Duration, lasts: bool) {
    *duration = if lasts {
        *duration + TICK
    } else {
        Duration::ZERO
    };
}

impl Progress {
    pub(super) fn new(limit: Duration) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    /// Takes the observation of one tick, and returns the node's ailment.
    pub(super) fn observe(&mut self, now: &Observation) -> Option<Ailment> {
        self.count(now);
        let symptom = self.symptom(now);
        count(&mut self.well, symptom.is_none());
        if symptom.is_some() {
            if self.last.is_none() {
                self.probation = (2 * self.probation).clamp(FIRST_PROBATION, MAX_PROBATION);
            }
            self.last.clone_from(&symptom);
            return symptom;
        }

        if self.well > self.probation {
            self.last = None;
        }
        if self.well >= FORGIVEN_AFTER {
            self.probation = Duration::ZERO;
        }
        // The others may be at fault, so this has no probation.
        if self.unanswered >= self.limit {
            return Some(
                Cause::Isolated.because("neither a leader nor a majority answers its calls"),
            );
        }
        let before = &self.last.as_ref()?.message;
        Some(Cause::Recovering.because(format!("it is recovering from this: {before}")))
    }

    fn count(&mut self, now: &Observation) {
        self.unsynced = (self.unsynced + TICK).min(now.syncs.pending);
        self.unstored = (self.unstored + TICK).min(now.files_stalled);
        count(&mut self.unanswered, now.is_unanswered);
        count(&mut self.unreported, !now.has_reported);
        if now.was_called || now.expects_calls {
            count(&mut self.uncalled, !now.was_called);
        }

        if now.applied_index > self.applied_index {
            self.applied_index = now.applied_index;
            self.unapplied = Duration::ZERO;
        }
        if now.applied_index >= self.target {
            self.target = now.others.map_or(0, |others| others.applied_index);
            self.behind = Duration::ZERO;
        } else if now.others.is_some() {
            self.behind += TICK;
            self.unapplied += TICK;
        }

        // An old reference keeps a diagnosis, but makes no new one: the others may be as slow by now.
        if now.others.is_some() || self.last.is_none() {
            self.others = now.others;
        }

        let is_slow =
            self.others.is_some() && self.unsynced > TICK && self.unsynced >= self.tolerated_sync();
        self.slow_ticks = self.slow_ticks << 1 | u32::from(is_slow);
        if self.unsynced >= self.limit {
            // That stall has a diagnosis and a probation of its own.
            self.slow_ticks = 0;
        }
    }

    /// Returns the duration from which a sync is far slower than those of the other voters.
    fn tolerated_sync(&self) -> Duration {
        // A node that is sick must come closer to the others than one that is well may drift away.
        let factor = if self.last.is_some() {
            FAR_SLOWER / 2
        } else {
            FAR_SLOWER
        };
        self.others
            .unwrap_or_default()
            .slowest_sync
            .saturating_mul(factor)
    }

    /// Returns the gravest symptom.
    fn symptom(&self, now: &Observation) -> Option<Ailment> {
        let theirs = self.others.map(|others| others.slowest_sync);
        let tolerated = self.tolerated_sync();
        let limit = self.limit.max(tolerated);
        let lasting = |cause: Cause, what: &str, time: Duration| {
            Some(cause.because(format!("{what} for {} s", time.as_secs())))
        };

        if theirs.is_some() && self.unsynced >= limit {
            return lasting(
                Cause::DiskStalled,
                "its disk has not finished a sync",
                self.unsynced,
            );
        }
        if theirs.is_some() && self.unstored / BULKY >= limit {
            return lasting(
                Cause::DiskStalled,
                "its disk has not finished reading or writing a file",
                self.unstored,
            );
        }
        if self.uncalled >= limit {
            return lasting(
                Cause::Unreachable,
                "other nodes have not reached its peer port",
                self.uncalled,
            );
        }
        if theirs.is_some() && self.unapplied >= limit {
            return lasting(
                Cause::Stuck,
                "it has applied no entry of the log",
                self.unapplied,
            );
        }
        if self.unreported / BULKY >= limit {
            return lasting(
                Cause::Stuck,
                "its services have stood still",
                self.unreported,
            );
        }

        let theirs = theirs?;
        if now.syncs.fastest >= tolerated.max(SLOW_SYNC) {
            return Some(Cause::DiskSlow.because(format!(
                "its disk takes {} ms for a sync, and those of the other voters at most {} ms",
                now.syncs.fastest.as_millis(),
                theirs.as_millis()
            )));
        }
        let slow_ticks = self.slow_ticks.count_ones();
        if slow_ticks >= BURSTY_TICKS {
            return Some(Cause::DiskSlow.because(format!(
                "its disk has kept syncs waiting for {} of the last {} s",
                (slow_ticks * TICK).as_secs(),
                (u32::BITS * TICK).as_secs()
            )));
        }
        if self.behind >= limit {
            return lasting(
                Cause::Lagging,
                "its ledger has been behind the others",
                self.behind,
            );
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn progress() -> Progress {
        Progress::new(3 * SECOND)
    }

    fn others(slowest_sync: Duration, applied_index: u64) -> Option<Reference> {
        Some(Reference {
            slowest_sync,
            applied_index,
        })
    }

    /// Observes a healthy node with a change, which gets the time so far. Returns the last cause.
    fn watch(
        progress: &mut Progress,
        seconds: u32,
        change: impl Fn(&mut Observation, Duration),
    ) -> Option<Cause> {
        let mut ailment = None;
        for tick in 1..=4 * seconds {
            let mut now = Observation {
                others: others(SECOND / 100, 0),
                was_called: true,
                expects_calls: true,
                has_reported: true,
                ..Observation::default()
            };
            change(&mut now, tick * TICK);
            ailment = progress.observe(&now);
        }
        ailment.map(|ailment| ailment.cause)
    }

    #[test]
    fn each_symptom_needs_its_time() {
        type Change = fn(&mut Observation, Duration);
        let symptoms: [(Change, u32, Cause); 7] = [
            (|now, time| now.syncs.pending = time, 3, Cause::DiskStalled),
            (|now, time| now.files_stalled = time, 9, Cause::DiskStalled),
            (|now, _| now.was_called = false, 3, Cause::Unreachable),
            (|now, _| now.is_unanswered = true, 3, Cause::Isolated),
            (|now, _| now.has_reported = false, 9, Cause::Stuck),
            (
                |now, _| now.others = others(Duration::ZERO, 1),
                4,
                Cause::Stuck,
            ),
            (
                |now, time| {
                    now.applied_index = time.as_secs();
                    now.others = others(Duration::ZERO, 100);
                },
                4,
                Cause::Lagging,
            ),
        ];
        for (change, seconds, cause) in symptoms {
            assert_eq!(
                watch(&mut progress(), seconds - 1, change),
                None,
                "{cause:?}"
            );
            assert_eq!(watch(&mut progress(), seconds, change), Some(cause));
        }
    }

    #[test]
    fn slowness_is_relative() {
        let beside = |theirs| {
            watch(&mut progress(), 5, |now, _| {
                now.syncs.fastest = SECOND;
                now.others = others(theirs, 0);
            })
        };
        assert_eq!(beside(SECOND / 10), Some(Cause::DiskSlow));
        assert_eq!(beside(SECOND / 2), None);

        let all_stall = |now: &mut Observation, time: Duration| {
            now.syncs.pending = time;
            now.others = others(time.saturating_sub(SECOND), 1);
        };
        assert_eq!(watch(&mut progress(), 60, all_stall), None);
    }

    #[test]
    fn repeated_stalls_add_up() {
        let with_stall_every = |period_ms: u128, theirs| {
            watch(&mut progress(), 8, |now, time| {
                let age = Duration::from_millis((time.as_millis() % period_ms) as u64);
                if age <= 2 * SECOND {
                    now.syncs.pending = age;
                }
                now.others = others(theirs, 0);
            })
        };
        assert_eq!(
            with_stall_every(2_500, Duration::ZERO),
            Some(Cause::DiskSlow)
        );
        assert_eq!(with_stall_every(2_500, 2 * SECOND), None);
        assert_eq!(with_stall_every(7_000, Duration::ZERO), None);
    }

    #[test]
    fn pause_is_not_blamed_on_the_disk() {
        assert_eq!(
            watch(&mut progress(), 1, |now, time| now.syncs.pending =
                60 * SECOND + time),
            None
        );
    }

    #[test]
    fn missing_majority_keeps_the_diagnosis() {
        let alone = |now: &mut Observation, _| {
            now.syncs.pending = 60 * SECOND;
            now.others = None;
            now.was_called = false;
            now.expects_calls = false;
        };
        let mut progress = progress();
        assert_eq!(watch(&mut progress, 30, alone), None);
        watch(&mut progress, 3, |now, time| now.syncs.pending = time);
        assert_eq!(watch(&mut progress, 30, alone), Some(Cause::DiskStalled));
    }

    #[test]
    fn probation_doubles_with_each_relapse() {
        let mut progress = progress();
        for (probation, rest) in [(1, 1), (2, 1), (4, 60), (1, 1)] {
            watch(&mut progress, 3, |now, time| now.syncs.pending = time);
            assert_eq!(
                watch(&mut progress, probation, |_, _| {}),
                Some(Cause::Recovering)
            );
            assert_eq!(watch(&mut progress, rest, |_, _| {}), None);
        }
    }
}
