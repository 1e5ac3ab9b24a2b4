//! Time limits of a program that has an allowance for its [`Upkeep`].

use std::ops::{Add, Sub};

use quorun_warden::protocol::{LimitHit, Limits, Upkeep};

/// Time in which a program must begin its upkeep after it has reached a limit.
const GRACE: Times = Times {
    cpu_us: 2_000_000,
    wall_us: 5_000_000,
};

/// CPU time and wall-clock time, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) cpu_us: u64,
    pub(crate) wall_us: u64,
}

impl Times {
    pub(crate) const fn of(limits: &Limits) -> Self {
        Self {
            cpu_us: limits.cpu_us,
            wall_us: limits.wall_us,
        }
    }

    /// Returns the limit that these times exceed.
    pub(crate) const fn over(self, limits: Self) -> Option<LimitHit> {
        match (self.cpu_us > limits.cpu_us, self.wall_us > limits.wall_us) {
            (true, _) => Some(LimitHit::Cpu),
            (false, true) => Some(LimitHit::Wall),
            (false, false) => None,
        }
    }
}

impl Add for Times {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            cpu_us: self.cpu_us.saturating_add(other.cpu_us),
            wall_us: self.wall_us.saturating_add(other.wall_us),
        }
    }
}

impl Sub for Times {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            cpu_us: self.cpu_us.saturating_sub(other.cpu_us),
            wall_us: self.wall_us.saturating_sub(other.wall_us),
        }
    }
}

/// Divides the time of a step between the program and its upkeep. All times count from the start of
/// the step. Whatever the program announces, the step ends within its limits, the allowance and
/// [`GRACE`].
#[derive(Debug)]
pub(crate) struct Clock {
    own: Times,
    allowance: Times,
    /// Upkeep that has ended.
    spent: Times,
    /// Start of the current upkeep.
    since: Option<Times>,
    /// Limit that the program has reached.
    overrun: Option<LimitHit>,
}

impl Clock {
    pub(crate) fn new(limits: &Limits, upkeep: &Upkeep, is_new: bool) -> Self {
        Self {
            own: Times::of(limits),
            allowance: Times {
                cpu_us: upkeep.cpu_us,
                wall_us: upkeep.wall_us,
            },
            spent: Times::default(),
            since: is_new.then(Times::default),
            overrun: None,
        }
    }

    /// Returns the times that the step must not exceed.
    pub(crate) fn limits(&self) -> Times {
        match (self.since, self.overrun) {
            (Some(since), _) => since + (self.allowance - self.spent),
            (None, None) => self.own + self.spent,
            (None, Some(_)) => self.own + self.spent + GRACE,
        }
    }

    /// Begins or ends an upkeep.
    pub(crate) fn switch(&mut self, is_upkeep: bool, now: Times) {
        match (self.since, is_upkeep) {
            (None, true) => {
                self.overrun = self.overrun.or(now.over(self.limits()));
                self.since = Some(now);
            }
            (Some(since), false) => {
                self.spent = self.spent + (now - since);
                self.since = None;
            }
            (None, false) | (Some(_), true) => {}
        }
    }

    /// Notes that the step has reached [`limits`](Self::limits). Returns the reason to end it, or
    /// `None` if the program is to be warned first.
    pub(crate) fn reach(&mut self, limit: LimitHit) -> Option<LimitHit> {
        if self.since.is_none() && self.overrun.is_none() {
            self.overrun = Some(limit);
            return None;
        }
        Some(self.overrun.unwrap_or(match limit {
            LimitHit::Cpu => LimitHit::UpkeepCpu,
            _ => LimitHit::UpkeepWall,
        }))
    }

    /// Returns the limit that the program has reached, even if it was not ended for it.
    pub(crate) const fn overrun(&self) -> Option<LimitHit> {
        self.overrun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(cpu: u64, wall: u64) -> Times {
        Times {
            cpu_us: cpu * 1_000_000,
            wall_us: wall * 1_000_000,
        }
    }

    fn clock(since: Option<Times>) -> Clock {
        Clock {
            own: seconds(2, 5),
            allowance: seconds(30, 100),
            spent: Times::default(),
            since,
            overrun: None,
        }
    }

    #[test]
    fn upkeep_moves_the_limits_and_uses_up_its_allowance() {
        let mut clock = clock(Some(Times::default()));
        assert_eq!(clock.limits(), seconds(30, 100));
        clock.switch(false, seconds(10, 20));
        assert_eq!(clock.limits(), seconds(12, 25));
        clock.switch(true, seconds(11, 22));
        clock.switch(true, seconds(15, 30));
        assert_eq!((clock.limits(), clock.overrun()), (seconds(31, 102), None));
        assert_eq!(clock.reach(LimitHit::Cpu), Some(LimitHit::UpkeepCpu));
    }

    #[test]
    fn program_is_warned_once() {
        let mut clock = clock(None);
        assert_eq!(clock.reach(LimitHit::Wall), None);
        assert_eq!(clock.limits(), seconds(2, 5) + GRACE);
        assert_eq!(clock.reach(LimitHit::Cpu), Some(LimitHit::Wall));
    }

    #[test]
    fn limit_counts_even_if_upkeep_begins_before_it_is_noticed() {
        let mut clock = clock(None);
        clock.switch(true, seconds(3, 3));
        assert_eq!(clock.overrun(), Some(LimitHit::Cpu));
        assert_eq!(clock.limits(), seconds(33, 103));
    }
}
