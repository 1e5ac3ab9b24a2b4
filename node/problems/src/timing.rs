//! Time limits, which follow from the reference solutions if a package sets none.

use crate::yaml::Keys;

/// Time limit of a problem, or how to work it out.
#[derive(Clone, Debug, PartialEq)]
pub struct Timing {
    /// Time limit that the package sets.
    pub limit_s: Option<f64>,
    /// Least ratio of the limit to the time of the slowest solution that must be fast enough.
    pub accepted_factor: f64,
    /// Least ratio of the time of a solution that must be too slow to the limit.
    pub slow_factor: f64,
    /// The limit is a multiple of this time.
    pub resolution_s: f64,
}

impl Timing {
    /// Returns the defaults of a format.
    pub(crate) const fn new(is_legacy: bool) -> Self {
        Self {
            limit_s: None,
            accepted_factor: if is_legacy { 5.0 } else { 2.0 },
            slow_factor: if is_legacy { 2.0 } else { 1.5 },
            resolution_s: 1.0,
        }
    }

    /// Takes the settings of either format.
    pub(crate) fn take(
        &mut self,
        limits: &mut Keys,
        warnings: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let mut factors = limits.keys("time_multipliers")?;
        let new = factors.number("ac_to_time_limit", 1.0)?;
        let old = limits.number("time_multiplier", 1.0)?;
        self.accepted_factor = new.or(old).unwrap_or(self.accepted_factor);
        let new = factors.number("time_limit_to_tle", 1.0)?;
        let old = limits.number("time_safety_margin", 0.0)?;
        self.slow_factor = new.or(old).unwrap_or(self.slow_factor);
        factors.finish(warnings);
        let resolution = limits.number("time_resolution", 0.001)?;
        self.resolution_s = resolution.unwrap_or(self.resolution_s);
        self.limit_s = limits.number("time_limit", 0.001)?;
        Ok(())
    }

    /// Returns the time limit that follows from the time of the slowest solution that must be fast
    /// enough, in seconds.
    #[must_use]
    pub fn infer(&self, slowest_s: f64) -> f64 {
        // Times are in milliseconds, so a quotient just above a whole number is that number.
        let steps = slowest_s * self.accepted_factor / self.resolution_s - 1e-6;
        steps.ceil().max(1.0) * self.resolution_s
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_multiple_above_slowest_solution() {
        let timing = Timing::new(false);
        assert_eq!(timing.infer(0.0), 1.0);
        assert_eq!(timing.infer(0.5), 1.0);
        assert_eq!(timing.infer(0.501), 2.0);
        let legacy = Timing {
            resolution_s: 0.1,
            ..Timing::new(true)
        };
        assert!((legacy.infer(0.06) - 0.3).abs() < 1e-9);
    }
}
