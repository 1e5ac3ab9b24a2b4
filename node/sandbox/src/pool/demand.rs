//! Recent peak demand for sandboxes of one kind.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Period covered by one entry of the history.
const MINUTE: Duration = Duration::from_secs(60);

/// Minimum time for which a peak is remembered. The maximum is one minute longer.
pub(crate) const WINDOW: Duration = Duration::from_secs(300);

/// Recent maximum of the number of sandboxes needed at the same time.
#[derive(Debug, Default)]
pub(crate) struct Peak {
    level: usize,
    /// Start of each minute and the maximum in it. Minutes without a change have no entry. Their
    /// demand is included in the next entry, or is still the current one.
    minutes: VecDeque<(Instant, usize)>,
}

impl Peak {
    /// Sets the current demand.
    pub fn record(&mut self, now: Instant, level: usize) {
        let most = self.level.max(level);
        self.level = level;
        match self.minutes.back_mut() {
            Some((began, peak)) if now < *began + MINUTE => *peak = level.max(*peak),
            _ => self.minutes.push_back((now, most)),
        }
        while let Some((began, _)) = self.minutes.front()
            && *began + MINUTE + WINDOW <= now
        {
            self.minutes.pop_front();
        }
    }

    /// Returns the peak that is remembered at this time.
    pub fn get(&self, now: Instant) -> usize {
        self.minutes
            .iter()
            .filter(|(began, _)| now < *began + MINUTE + WINDOW)
            .map(|(_, peak)| *peak)
            .fold(self.level, usize::max)
    }

    /// Forgets all demand but the current one.
    pub fn forget(&mut self) {
        self.minutes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    #[test]
    fn peak_expires_after_window() {
        let start = Instant::now();
        let mut peak = Peak::default();
        peak.record(start, 3);
        peak.record(start + seconds(1), 0);
        assert_eq!(peak.get(start + seconds(1)), 3);
        assert_eq!(peak.get(start + seconds(301)), 3);
        assert_eq!(peak.get(start + seconds(361)), 0);
    }

    #[test]
    fn constant_demand_does_not_expire() {
        let start = Instant::now();
        let mut peak = Peak::default();
        peak.record(start, 2);
        assert_eq!(peak.get(start + seconds(10_000)), 2);
        // The demand lasted until now.
        peak.record(start + seconds(10_000), 0);
        assert_eq!(peak.get(start + seconds(10_300)), 2);
        assert_eq!(peak.get(start + seconds(10_360)), 0);
    }

    #[test]
    fn smaller_peak_outlives_older_larger_one() {
        let start = Instant::now();
        let mut peak = Peak::default();
        for (at, level) in [(0, 5), (10, 0), (120, 2), (130, 0)] {
            peak.record(start + seconds(at), level);
        }
        assert_eq!(peak.get(start + seconds(350)), 5);
        assert_eq!(peak.get(start + seconds(370)), 2);
        assert_eq!(peak.get(start + seconds(500)), 0);
    }

    #[test]
    fn history_is_bounded() {
        let start = Instant::now();
        let mut peak = Peak::default();
        for second in 0..100_000 {
            peak.record(start + seconds(second), usize::from(second % 2 == 0));
        }
        assert!(peak.minutes.len() <= 7, "{}", peak.minutes.len());
    }

    #[test]
    fn forget_keeps_current_demand() {
        let start = Instant::now();
        let mut peak = Peak::default();
        peak.record(start, 4);
        peak.record(start, 1);
        peak.forget();
        assert_eq!(peak.get(start), 1);
    }
}
