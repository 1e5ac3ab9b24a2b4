//! The advance of the [date and the steady time](quorun_model::time) with each batch.

use quorun_model::RULES_HEALTH;
use quorun_model::job::JobId;
use quorun_model::time::{HOUR_MS, Stopwatch, TOLERANCE_MS, Timeline};

use crate::counters::Counters;

impl Counters {
    /// Returns the steady time, in milliseconds.
    #[must_use]
    pub fn steady_ms(&self) -> u64 {
        let offset_ms = self.date_offset_ms();
        self.time_ms
            .saturating_add_signed(offset_ms.saturating_neg())
    }

    /// Returns the milliseconds to add to a steady time to get its date.
    #[must_use]
    pub fn date_offset_ms(&self) -> i64 {
        self.timeline.map_or(0, |timeline| timeline.offset_ms)
    }

    /// Returns the steady time for a record that also has the date, unless they are equal.
    pub(crate) fn steady_stamp(&self) -> Option<u64> {
        (self.date_offset_ms() != 0).then(|| self.steady_ms())
    }

    /// Returns a date that no record exceeds, in Unix milliseconds.
    pub(crate) fn latest_date_ms(&self) -> u64 {
        match self.timeline {
            Some(timeline) if timeline.latest_date_ms > self.time_ms => {
                timeline.latest_date_ms.saturating_add(1)
            }
            _ => self.time_ms,
        }
    }

    /// Notes how far the ID of a new job is from its date, so that lists find the job.
    pub(crate) fn note_id(&mut self, id: JobId) {
        if self.rules >= RULES_HEALTH {
            let hours = id.time_ms().abs_diff(self.time_ms) / HOUR_MS;
            self.id_skew_hours = self.id_skew_hours.max(hours);
        }
    }

    /// Separates the two times, at the end of the batch that has begun their rules.
    pub(crate) fn begin_timeline(&mut self, stopwatch: Option<Stopwatch>) {
        if self.rules >= RULES_HEALTH && self.timeline.is_none() {
            self.timeline = stopwatch.map(|stopwatch| Timeline {
                measured_ms: self.time_ms,
                offset_ms: 0,
                latest_date_ms: self.time_ms,
                stopwatch,
            });
        }
    }

    /// Advances both times to those of a batch.
    pub(crate) fn advance(&mut self, date_ms: u64, stopwatch: Option<Stopwatch>) {
        let before_ms = self.steady_ms();
        let Some(mut timeline) = self.timeline else {
            self.time_ms = self.time_ms.max(date_ms);
            return;
        };
        if let Some(stopwatch) = stopwatch {
            timeline.measure(stopwatch);
        }

        if date_ms > self.time_ms || self.time_ms - date_ms > TOLERANCE_MS {
            self.time_ms = date_ms;
        }
        timeline.latest_date_ms = timeline.latest_date_ms.max(self.time_ms);

        let by_date_ms = self.steady_ms();
        if by_date_ms < before_ms || by_date_ms.abs_diff(timeline.measured_ms) > TOLERANCE_MS {
            let steady_ms = before_ms.max(timeline.measured_ms);
            timeline.offset_ms = self.time_ms.wrapping_sub(steady_ms).cast_signed();
        }
        self.timeline = Some(timeline);
    }
}
