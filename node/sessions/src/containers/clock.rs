//! The clock of a run: the times that it has used, and the limit that they have passed.
//!
//! The kernel says when it begins and ends its *upkeep*, which is restoring and saving variables. That
//! time has an allowance of its own. Code can say the same, so the run's measurements include it.
//!
//! A busy host must not cost a run its time. So the wall-clock limit leaves out the *delay*, which is
//! the time for which the run has waited for a processor.

use std::time::Duration;

use quorun_model::job::Limits;
use quorun_warden::protocol::most_delay_us;
use tokio::time::Instant;

/// Allowance for the upkeep of a run.
const UPKEEP: Times = Times {
    cpu: Duration::from_secs(30),
    wall: Duration::from_secs(120),
};
/// Times in which code must stop after it has reached a limit.
const GRACE: Times = Times {
    cpu: Duration::from_secs(2),
    wall: Duration::from_secs(5),
};
/// Shortest time between two readings. The delay can hold a clock just before its limit.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Times {
    pub(super) cpu: Duration,
    pub(super) wall: Duration,
}

/// The activity on which a process spends its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Program,
    Upkeep,
}

/// A limit that a run has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overrun {
    Cpu {
        phase: Phase,
        limit: Duration,
    },
    Wall {
        phase: Phase,
        limit: Duration,
    },
    /// It has waited this long for a processor, which is the fault of its node.
    Delay(Duration),
}

/// Result of reading a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// No limit is passed, and the wall-clock limit cannot be before `until`.
    Within {
        until: Instant,
    },
    Over(Overrun),
}

/// Times of one phase.
#[derive(Default)]
struct Account {
    allowed: Times,
    spent: Times,
    /// CPU time that the session could have had while the run wanted a processor.
    cpu_wanted: Duration,
    /// CPU time that the whole session has got meanwhile. To wait for its own quota, or for its other
    /// processes, is thus no delay.
    cpu_received: Duration,
}

impl Account {
    fn delay(&self, cpu_share: f64) -> Duration {
        let missed = self.cpu_wanted.saturating_sub(self.cpu_received);
        missed.div_f64(cpu_share)
    }

    fn undelayed_wall(&self, cpu_share: f64) -> Duration {
        self.spent.wall.saturating_sub(self.delay(cpu_share))
    }
}

pub(super) struct Clock {
    pub(super) phase: Phase,
    /// True if no thread of the run has wanted a processor since the last reading.
    pub(super) is_asleep: bool,
    program: Account,
    upkeep: Account,
    /// Wall-clock limit of the program, without any grace.
    wall_limit: Duration,
    max_delay: Duration,
    /// Part of a processor that the session may use, up to 1.
    cpu_share: f64,
    last_reading: Instant,
}

impl Clock {
    pub(super) fn new(limits: &Limits, millicpus: u32, phase: Phase, start: Instant) -> Self {
        let allowed = Times {
            cpu: Duration::from_millis(limits.cpu_ms),
            wall: Duration::from_millis(limits.wall_ms),
        };
        let account = |allowed| Account {
            allowed,
            ..Account::default()
        };
        Self {
            phase,
            is_asleep: false,
            program: account(allowed),
            upkeep: account(UPKEEP),
            wall_limit: allowed.wall,
            max_delay: Duration::from_micros(most_delay_us(allowed.wall.as_micros() as u64)),
            cpu_share: f64::from(millicpus.clamp(1, 1000)) / 1000.0,
            last_reading: start,
        }
    }

    /// Returns the time after which the run has certainly passed a limit. Each phase can be delayed.
    pub(super) fn longest_time(&self) -> Duration {
        self.wall_limit + UPKEEP.wall + GRACE.wall + 2 * self.max_delay
    }

    /// Adds the CPU time that the run and its whole session have got since the last call.
    pub(super) fn add_cpu(&mut self, of_run: Duration, of_session: Duration) {
        let account = self.current_account();
        account.spent.cpu += of_run;
        account.cpu_received += of_session;
    }

    /// Adds the time since the last reading to the current phase, and compares that with its limits.
    pub(super) fn read(&mut self, now: Instant) -> Reading {
        let passed = now - self.last_reading;
        self.last_reading = now;

        let Self {
            phase,
            is_asleep,
            max_delay,
            cpu_share,
            ..
        } = *self;
        let account = self.current_account();
        account.spent.wall += passed;
        if !is_asleep {
            account.cpu_wanted += passed.mul_f64(cpu_share);
        }

        let delay = account.delay(cpu_share);
        let wall = account.undelayed_wall(cpu_share);
        let allowed = account.allowed;
        if delay > max_delay {
            Reading::Over(Overrun::Delay(delay))
        } else if account.spent.cpu > allowed.cpu {
            let limit = allowed.cpu;
            Reading::Over(Overrun::Cpu { phase, limit })
        } else if wall > allowed.wall {
            let limit = allowed.wall;
            Reading::Over(Overrun::Wall { phase, limit })
        } else {
            let until = now + allowed.wall.saturating_sub(wall).max(TICK);
            Reading::Within { until }
        }
    }

    /// Gives a program that has passed a limit some more time, in which it can stop by itself.
    pub(super) fn grant_grace(&mut self) {
        self.program.allowed = Times {
            cpu: self.program.spent.cpu + GRACE.cpu,
            wall: self.program.undelayed_wall(self.cpu_share) + GRACE.wall,
        };
        self.max_delay += GRACE.wall;
    }

    /// Returns the times of both phases together.
    pub(super) fn total(&self) -> Times {
        // A run that has kept its limit must not show more than that.
        let mut program_wall = self.program.spent.wall;
        if program_wall > self.wall_limit {
            program_wall = self.program.undelayed_wall(self.cpu_share);
        }

        Times {
            cpu: self.program.spent.cpu + self.upkeep.spent.cpu,
            wall: program_wall + self.upkeep.spent.wall,
        }
    }

    const fn current_account(&mut self) -> &mut Account {
        match self.phase {
            Phase::Program => &mut self.program,
            Phase::Upkeep => &mut self.upkeep,
        }
    }
}
