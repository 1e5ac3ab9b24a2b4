//! Timestamps for the leader's batches.
//!
//! A batch has a date and the reading of a stopwatch, from which the ledger derives its
//! [two times](quorun_model::time). The stopwatch is the leader's monotonic clock.
//!
//! No single node may set the date. Every Raft reply carries the clock of its sender. Vote replies
//! do so too, so a new leader knows the clocks of most voters from the start. It uses their median.
//! Of two clocks in the middle it takes the one that is closer to the ledger's date.
//!
//! The date has the following invariants:
//!
//! - It ignores a jump of any clocks that lasts less than [`SETTLED`].
//! - It is never behind the median. It therefore jumps forward after an outage of the whole
//!   cluster.
//! - While it is a little ahead of the median, it advances at half speed, so that records keep their
//!   order. Beyond [`TOLERATED`] it goes back, unless the ledger has no steady time yet.
//! - While the clocks of most voters are unknown, it advances at normal speed without them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use quorun_ledger::Counters;
use quorun_model::NodeId;
use quorun_model::time::Stopwatch;
use tokio::time::Instant;

/// Age after which the clock reading of a peer is ignored.
const FRESH: Duration = Duration::from_secs(10);
/// Difference between two clocks, or between the ledger's time and the clocks, above which one of
/// them is wrong.
const TOLERATED: Duration = Duration::from_secs(5);
/// Time for which a node ignores a jump of its own clock.
const SETTLED: Duration = Duration::from_secs(10);
/// Minimum interval between two warnings about wrong clocks.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Clock readings that a node has received, and the ledger's time.
#[derive(Debug)]
pub(crate) struct Clocks {
    id: NodeId,
    state: Mutex<State>,
}

/// Clock state of a node, for monitoring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockReport {
    /// The ledger's time in Unix milliseconds, as of the last batch that this node applied or
    /// wrote.
    pub ledger_ms: u64,
    /// Milliseconds by which this node's clock is ahead of the median of the voters. Negative if it
    /// is behind. Updated only while this node leads.
    pub ahead_ms: i64,
}

#[derive(Debug, Default)]
struct State {
    /// Latest clock reading of each peer.
    received: BTreeMap<NodeId, Reading>,
    /// The ledger's time when it was last set.
    ledger: Option<Reading>,
    ahead_ms: i64,
    warned: Option<Instant>,
    own: OwnClock,
    /// The ledger's measured time, as of the moment at which this node applied it.
    measured: Option<Reading>,
    /// The ledger's steady time at that moment, once it has one.
    steady: Option<Reading>,
    date_offset_ms: i64,
    /// The last term in which this node has led, and the start of its stopwatch.
    stopwatch: Option<(u64, Reading)>,
}

/// A node's wall clock without its short jumps. It hides those that no median can, because all
/// nodes share them.
#[derive(Debug, Default)]
struct OwnClock {
    trusted: Option<Reading>,
    /// Moment since which the wall clock differs from `trusted`.
    jumped: Option<Instant>,
    /// What was trusted before the last lasting jump. A return to it counts at once.
    before: Option<Reading>,
}

impl OwnClock {
    fn read(&mut self, wall: Duration, now: Instant) -> Duration {
        let agrees = |reading: &Reading| reading.by(now).abs_diff(wall) <= TOLERATED;
        if let Some(trusted) = self.trusted
            && !agrees(&trusted)
        {
            if self.before.as_ref().is_some_and(agrees) {
                self.before = None;
            } else if now < *self.jumped.get_or_insert(now) + SETTLED {
                return trusted.by(now);
            } else {
                self.before = Some(trusted);
            }
        }

        self.jumped = None;
        self.trusted = Some(Reading {
            at: now,
            time: wall,
        });
        wall
    }
}

/// A time since the Unix epoch, and the moment at which it was read.
#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    time: Duration,
}

impl Reading {
    /// Returns the reading extrapolated to `now`.
    fn by(&self, now: Instant) -> Duration {
        self.time + now.saturating_duration_since(self.at)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns by how many milliseconds `time` is ahead of `of`. Negative if it is behind.
fn ahead(time: Duration, of: Duration) -> i64 {
    let distance = |more: Duration, less: Duration| {
        i64::try_from(more.saturating_sub(less).as_millis()).unwrap_or(i64::MAX)
    };
    distance(time, of) - distance(of, time)
}

impl Clocks {
    /// Creates the state without any readings.
    pub(crate) fn new(id: NodeId) -> Self {
        Self {
            id,
            state: Mutex::default(),
        }
    }

    /// Returns this node's wall clock. A clock before 1970 counts as 1970.
    #[cfg_attr(not(feature = "simulation"), expect(clippy::unused_self))]
    fn wall(&self) -> Duration {
        #[cfg(feature = "simulation")]
        if let Some(now) = crate::simulation::now_ms(self.id) {
            return Duration::from_millis(now);
        }
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
    }

    /// Returns this node's own clock without its short jumps, in Unix milliseconds.
    pub(crate) fn own_ms(&self) -> u64 {
        let wall = self.wall();
        millis(self.state.lock().own.read(wall, Instant::now()))
    }

    /// Records the clock of a peer. `clock_ms` is 0 if the peer's program version does not report
    /// it.
    pub(crate) fn received(&self, node: NodeId, clock_ms: u64) {
        if clock_ms > 0 {
            let reading = Reading {
                at: Instant::now(),
                time: Duration::from_millis(clock_ms),
            };
            self.state.lock().received.insert(node, reading);
        }
    }

    /// Records the times of the local ledger.
    pub(crate) fn follow(&self, counters: &Counters) {
        self.applied(counters.time_ms);
        let Some(timeline) = counters.timeline else {
            return;
        };

        let at = Instant::now();
        let reading = |ms| Reading {
            at,
            time: Duration::from_millis(ms),
        };
        let measured = reading(timeline.measured_ms);
        let mut state = self.state.lock();
        state.date_offset_ms = counters.date_offset_ms();
        // An entry that is no batch has no time.
        if state
            .measured
            .is_none_or(|known| known.time != measured.time)
        {
            state.measured = Some(measured);
            state.steady = Some(reading(counters.steady_ms()));
        }
    }

    /// Returns the reading for a batch that this node writes as the leader of `term`.
    pub(crate) fn stopwatch(&self, term: u64) -> Stopwatch {
        let mut state = self.state.lock();
        let start = match (state.stopwatch, state.measured) {
            (Some((own, start)), _) if own == term => start,
            (_, Some(measured)) => measured,
            (_, None) => Reading {
                at: Instant::now(),
                time: Duration::ZERO,
            },
        };
        state.stopwatch = Some((term, start));
        Stopwatch {
            term,
            from_ms: millis(start.time),
            elapsed_ms: millis(start.at.elapsed()),
        }
    }

    /// Returns the ledger's steady time extrapolated to now, if it has one, in milliseconds.
    pub(crate) fn steady_ms(&self) -> Option<u64> {
        let steady = self.state.lock().steady?;
        Some(millis(steady.by(Instant::now())))
    }

    /// Returns the milliseconds by which the ledger's date is ahead of its steady time.
    pub(crate) fn date_offset_ms(&self) -> i64 {
        self.state.lock().date_offset_ms
    }

    /// Records the date of the local ledger, in Unix milliseconds.
    fn applied(&self, ledger_ms: u64) {
        let time = Duration::from_millis(ledger_ms);
        let mut state = self.state.lock();
        // Batches that this node wrote itself are applied later, with a time that is already known.
        let is_news = |known: Reading| known.time < time || known.time > time + TOLERATED;
        if ledger_ms > 0 && state.ledger.is_none_or(is_news) {
            let at = Instant::now();
            state.ledger = Some(Reading { at, time });
        }
    }

    /// Returns the time for a batch that this node writes as the leader, in Unix milliseconds.
    pub(crate) fn stamp(&self, voters: &BTreeSet<NodeId>) -> u64 {
        let (own, now) = (Duration::from_millis(self.own_ms()), Instant::now());
        let mut state = self.state.lock();
        let agreed = state.agreed(self.id, own, voters, now);
        let next = state.date(agreed, own, now);
        if let Some(agreed) = agreed {
            state.ahead_ms = ahead(self.wall(), agreed);
            self.say(&mut state, agreed, next, now);
        }
        // Keeps the fraction of a millisecond, because batches may be written more often than every
        // millisecond.
        state.ledger = Some(Reading {
            at: now,
            time: next,
        });
        millis(next)
    }

    /// Returns the time that a batch would get now if this node were the leader.
    pub(crate) fn now_ms(&self, voters: &BTreeSet<NodeId>) -> u64 {
        let (own, now) = (Duration::from_millis(self.own_ms()), Instant::now());
        let state = self.state.lock();
        let agreed = state.agreed(self.id, own, voters, now);
        millis(state.date(agreed, own, now))
    }

    /// Returns the clock state for monitoring.
    pub(crate) fn report(&self) -> ClockReport {
        let state = self.state.lock();
        ClockReport {
            ledger_ms: state.ledger.map_or(0, |ledger| millis(ledger.time)),
            ahead_ms: state.ahead_ms,
        }
    }

    /// Logs a warning if this node's clock or the ledger's time differs too much from the median.
    fn say(&self, state: &mut State, agreed: Duration, next: Duration, now: Instant) {
        let tolerated = i64::try_from(TOLERATED.as_millis()).unwrap_or(i64::MAX);
        let (own_ahead, time_ahead) = (state.ahead_ms, ahead(next, agreed));
        if own_ahead.abs() <= tolerated && time_ahead <= tolerated {
            return;
        }
        if state.warned.is_some_and(|warned| now < warned + WARN_EVERY) {
            return;
        }
        state.warned = Some(now);
        if own_ahead.abs() > tolerated {
            tracing::warn!(
                node = self.id,
                ahead_ms = own_ahead,
                "this node's clock is not what most voters say, and is not gone by"
            );
        }
        if time_ahead > tolerated {
            tracing::warn!(
                node = self.id,
                ahead_ms = time_ahead,
                "the ledger's time is ahead of the clocks, and goes half as fast until they have caught up"
            );
        }
    }
}

impl State {
    /// Returns the median clock of the voters, or `None` unless the clocks of most voters are
    /// known.
    fn agreed(
        &self,
        id: NodeId,
        own: Duration,
        voters: &BTreeSet<NodeId>,
        now: Instant,
    ) -> Option<Duration> {
        let mut known: Vec<_> = voters
            .iter()
            .filter_map(|voter| {
                if *voter == id {
                    return Some(own);
                }
                let received = self.received.get(voter)?;
                let fresh = now.saturating_duration_since(received.at) <= FRESH;
                fresh.then(|| received.by(now))
            })
            .collect();
        if known.len() * 2 <= voters.len() {
            return None;
        }
        known.sort_unstable();
        let middle = known.get((known.len() - 1) / 2..=known.len() / 2)?;
        // Without a steady time the earlier one counts, so that nothing expires too soon.
        let ledger = self.steady.and(self.ledger);
        let expected = ledger.map_or(Duration::ZERO, |ledger| ledger.by(now));
        middle
            .iter()
            .copied()
            .min_by_key(|clock| clock.abs_diff(expected))
    }

    /// Returns the ledger's date at `now`.
    fn date(&self, agreed: Option<Duration>, own: Duration, now: Instant) -> Duration {
        let next = next(self.ledger, agreed, own, now);
        match agreed {
            Some(agreed) if self.steady.is_some() && next > agreed + TOLERATED => agreed,
            _ => next,
        }
    }
}

/// Returns the ledger's time at `now`, derived from its last value and the clocks.
fn next(
    ledger: Option<Reading>,
    agreed: Option<Duration>,
    own: Duration,
    now: Instant,
) -> Duration {
    match (ledger, agreed) {
        (None, agreed) => agreed.unwrap_or(own),
        (Some(ledger), None) => ledger.by(now),
        (Some(ledger), Some(agreed)) if agreed >= ledger.time => agreed,
        (Some(ledger), Some(_)) => ledger.time + now.saturating_duration_since(ledger.at) / 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    /// An arbitrary day.
    const DAY: Duration = Duration::from_secs(1_700_000_000);

    fn reading(at: Instant, time: Duration) -> Reading {
        Reading { at, time }
    }

    fn agreed_by(own: Duration, others: &[Duration], voters: u64) -> Option<Duration> {
        let now = Instant::now();
        let others = others.iter().enumerate();
        let state = State {
            received: others
                .map(|(n, time)| (n as u64 + 2, reading(now, *time)))
                .collect(),
            ..State::default()
        };
        state.agreed(1, own, &(1..=voters).collect(), now)
    }

    #[test]
    fn one_wrong_clock_is_outvoted() {
        let (early, late) = (DAY - HOUR, DAY + HOUR);
        for wrong in [early, late] {
            assert_eq!(agreed_by(wrong, &[DAY, DAY], 3), Some(DAY));
            assert_eq!(agreed_by(DAY, &[wrong, DAY], 3), Some(DAY));
            assert_eq!(agreed_by(wrong, &[DAY, DAY], 5), Some(DAY));
            assert_eq!(agreed_by(wrong, &[late, DAY, DAY, early], 5), Some(DAY));
        }
        // With two clocks the earlier one counts, so that nothing happens too soon.
        assert_eq!(agreed_by(late, &[DAY], 3), Some(DAY));
        assert_eq!(agreed_by(DAY, &[late], 3), Some(DAY));
        assert_eq!(agreed_by(early, &[DAY], 3), Some(early));
        assert_eq!(agreed_by(late, &[DAY, DAY, late], 5), Some(DAY));
        // A single voter uses its own clock. With more voters, most clocks must be known.
        assert_eq!(agreed_by(late, &[], 1), Some(late));
        assert_eq!(agreed_by(late, &[], 2), None);
        assert_eq!(agreed_by(late, &[late], 5), None);
    }

    #[test]
    fn own_clock_follows_only_lasting_jumps() {
        for wrong in [DAY + HOUR, DAY - HOUR] {
            let began = Instant::now();
            let mut clock = OwnClock::default();
            for (second, wall, expected) in [
                (0, DAY, DAY),
                (1, wrong, DAY),
                (9, DAY, DAY),
                (20, wrong, DAY),
                (29, wrong, DAY),
                (30, wrong, wrong),
                (31, DAY, DAY),
                (32, wrong, DAY),
            ] {
                let passed = Duration::from_secs(second);
                assert_eq!(
                    clock.read(wall + passed, began + passed),
                    expected + passed,
                    "{second}"
                );
            }
        }
    }

    #[test]
    fn ledger_decides_between_two_clocks() {
        let now = Instant::now();
        let state = State {
            received: [(2, reading(now, DAY))].into(),
            ledger: Some(reading(now, DAY)),
            steady: Some(reading(now, DAY)),
            ..State::default()
        };
        for wrong in [DAY - HOUR, DAY + HOUR] {
            assert_eq!(state.agreed(1, wrong, &[1, 2, 3].into(), now), Some(DAY));
        }
    }

    #[test]
    fn only_recent_readings_count() {
        let now = Instant::now();
        let mut state = State::default();
        state.received.insert(2, reading(now, DAY));
        state.received.insert(9, reading(now, DAY + HOUR));
        let voters: BTreeSet<_> = (1..=3).collect();
        let late = DAY + 2 * HOUR;
        assert_eq!(state.agreed(1, late, &voters, now), Some(DAY));
        // Clocks of nodes that are not voters are ignored, including the node's own.
        assert_eq!(state.agreed(9, late, &voters, now), None);
        // A reading is extrapolated until it is too old.
        let moment = Duration::from_secs(3);
        let then = state.agreed(1, late, &voters, now + moment);
        assert_eq!(then, Some(DAY + moment));
        assert_eq!(state.agreed(1, late, &voters, now + FRESH * 2), None);
    }

    #[test]
    fn time_is_median_and_monotonic() {
        let now = Instant::now();
        let second = Duration::from_secs(1);
        let ledger = |time| Some(reading(now, time));
        let (own, then) = (DAY + 5 * HOUR, now + second);
        // A new ledger, one after an outage, and one that lags slightly.
        assert_eq!(next(None, Some(DAY), own, then), DAY);
        assert_eq!(next(ledger(DAY - HOUR), Some(DAY), own, then), DAY);
        assert_eq!(next(ledger(DAY - second), Some(DAY), own, then), DAY);
        // A ledger that is ahead advances at half speed, so that the clocks catch up.
        let ahead = DAY + HOUR;
        assert_eq!(
            next(ledger(ahead), Some(DAY), own, then),
            ahead + second / 2
        );
        // Without a median the ledger's time advances by itself, whatever this node's clock says.
        assert_eq!(next(ledger(DAY), None, own, then), DAY + second);
        assert_eq!(next(ledger(DAY), None, DAY - HOUR, then), DAY + second);
        assert_eq!(next(None, None, own, then), own);
    }

    #[tokio::test(start_paused = true)]
    async fn clocks_catch_up_with_time_ahead() {
        let clocks = Clocks::new(9);
        let voters: BTreeSet<_> = [1, 2].into();
        clocks.applied(millis(DAY + Duration::from_secs(10)));
        let began = Instant::now();
        let mut last = 0;
        let mut met = None;
        for batch in 0..30_000 {
            if batch % 125 == 0 {
                let clock = millis(DAY + began.elapsed());
                clocks.received(1, clock);
                clocks.received(2, clock);
            }
            let stamp = clocks.stamp(&voters);
            assert!(stamp >= last, "back from {last} to {stamp}");
            last = stamp;
            if met.is_none() && stamp <= millis(DAY + began.elapsed()) {
                met = Some(began.elapsed());
            }
            tokio::time::advance(Duration::from_micros(800)).await;
        }
        let met = met.expect("never caught up").as_millis();
        assert!((19_900..20_100).contains(&met), "caught up in {met} ms");
        assert!(last.abs_diff(millis(DAY + began.elapsed())) < 10);
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_continues_from_ledger_time() {
        let clocks = Clocks::new(1);
        let voters: BTreeSet<_> = (1..=3).collect();
        clocks.applied(millis(DAY));
        tokio::time::advance(Duration::from_secs(7)).await;
        // No peer clocks are known, and this node's own clock is that of the host.
        assert_eq!(clocks.stamp(&voters), millis(DAY) + 7_000);
        clocks.applied(millis(DAY) + 7_000);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(clocks.now_ms(&voters), millis(DAY) + 8_000);
        assert_eq!(clocks.report().ledger_ms, millis(DAY) + 7_000);
        for other in [2, 3] {
            clocks.received(other, millis(DAY) + 60_000);
        }
        assert_eq!(clocks.stamp(&voters), millis(DAY) + 60_000);
        assert!(clocks.report().ahead_ms > 0);
        // A missing clock is not read as 1970.
        clocks.received(2, 0);
        assert_eq!(clocks.now_ms(&voters), millis(DAY) + 60_000);
    }
}
