//! The jobs of the mix. They follow from the seed.

use std::time::Duration;

use super::attach::Attacher;
use super::scripts::{Judge, Pair, Program, Role};
use super::server::Reply;
use crate::Executor;

/// A kind of job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobKind {
    /// Test cases with expected outputs.
    Cases,
    /// Test cases with a checker program.
    Checker,
    /// Test cases with an interactor.
    Interactor,
    /// Test cases with two passes.
    Passes,
    /// Test cases that run at the same time.
    Parallel,
    /// An interactive job with a client.
    Attached,
    /// A job that reads and writes stored files.
    StoredFiles,
    /// A job that gets its input from a server.
    Network,
    /// A run of a session, and the run after it.
    Session,
    /// A submission to a stored problem, and its rejudging.
    Rejudging,
}

impl JobKind {
    /// All kinds.
    pub const ALL: [Self; 10] = [
        Self::Cases,
        Self::Checker,
        Self::Interactor,
        Self::Passes,
        Self::Parallel,
        Self::Attached,
        Self::StoredFiles,
        Self::Network,
        Self::Session,
        Self::Rejudging,
    ];

    /// Returns whether nodes with this executor accept such jobs.
    pub(super) fn suits(self, executor: Executor) -> bool {
        self != Self::Network || executor != Executor::Native
    }
}

/// The moment at which a client cancels its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cancellation {
    /// The delay begins when the job leaves the queue, instead of at its submission.
    pub(super) once_started: bool,
    pub(super) delay: Duration,
}

/// One job of the mix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JobPlan {
    /// Number of the job, from 1. It is also the program's input.
    pub(super) number: u64,
    pub(super) kind: JobKind,
    pub(super) program: Program,
    pub(super) judge: Option<(Judge, Role)>,
    /// Behaviour of the client, for [`JobKind::Attached`].
    pub(super) attacher: Attacher,
    /// Behaviour of the server, for [`JobKind::Network`].
    pub(super) reply: Reply,
    pub(super) cancellation: Option<Cancellation>,
}

fn pick<T: Copy>(random: &mut fastrand::Rng, all: &[T]) -> T {
    all[random.usize(..all.len())]
}

impl JobPlan {
    /// Draws a job. The kinds take turns, and one job in four is cancelled.
    pub(super) fn new(seed: u64, number: u64) -> Self {
        let random =
            &mut fastrand::Rng::with_seed(!seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let kind = JobKind::ALL[usize::try_from(number).unwrap_or(0) % JobKind::ALL.len()];
        let (testlib, kattis) = (Some(Role::Testlib), Some(Role::Kattis));
        let interactor = Some(Role::Interactor);
        let role = match kind {
            JobKind::Checker => pick(random, &[testlib, kattis]),
            JobKind::Interactor => interactor,
            JobKind::Passes => pick(random, &[kattis, interactor]),
            JobKind::Parallel | JobKind::Rejudging => pick(random, &[None, testlib, interactor]),
            _ => None,
        };
        Self {
            number,
            kind,
            program: pick(random, &Program::ALL),
            judge: role.map(|role| (pick(random, &Judge::ALL), role)),
            attacher: pick(random, &Attacher::ALL),
            reply: pick(random, &Reply::ALL),
            cancellation: (random.u8(..4) == 0).then(|| Cancellation {
                once_started: random.bool(),
                // Most jobs are short, so most delays are.
                delay: Duration::from_millis(500).mul_f64(random.f64().powi(3)),
            }),
        }
    }

    /// Replaces a program that floods its interactor. Between containers, pipes have no output limit,
    /// so each of its cases would keep a core busy until a time limit.
    pub(super) fn spare_interactor(&mut self) {
        if self.program == Program::Floods && matches!(self.judge, Some((_, Role::Interactor))) {
            self.program = Program::Chatters;
        }
    }

    /// Returns the name, which is also the job's label and idempotency key.
    pub(super) fn name(&self) -> String {
        format!("mix-{}", self.number)
    }

    pub(super) fn pair(&self) -> Option<Pair> {
        let program = self.program;
        self.judge.map(|(judge, role)| Pair {
            program,
            judge,
            role,
        })
    }

    /// Returns the behaviours of all parties, as the report names them.
    pub(super) fn behaviours(&self) -> Vec<String> {
        let other = match (self.judge, self.kind) {
            (Some((judge, Role::Interactor)), _) => Some(format!("interactor {judge:?}")),
            (Some((judge, _)), _) => Some(format!("checker {judge:?}")),
            (_, JobKind::Attached) => Some(format!("client {:?}", self.attacher)),
            (_, JobKind::Network) => Some(format!("server {:?}", self.reply)),
            _ => None,
        };
        let program = format!("program {:?}", self.program);
        [program].into_iter().chain(other).collect()
    }
}

impl std::fmt::Display for JobPlan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let behaviours = self.behaviours().join(", ");
        write!(f, "{} ({:?}, {behaviours})", self.name(), self.kind)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn plans(seed: u64) -> Vec<JobPlan> {
        (1..=1000).map(|n| JobPlan::new(seed, n)).collect()
    }

    #[test]
    fn same_seed_gives_same_jobs() {
        assert_eq!(plans(7), plans(7));
        assert_ne!(plans(7), plans(8));
    }

    #[test]
    fn every_behaviour_occurs() {
        let seen: BTreeSet<_> = plans(7).iter().flat_map(JobPlan::behaviours).collect();
        let others = Attacher::ALL.len() + Reply::ALL.len();
        assert_eq!(
            seen.len(),
            Program::ALL.len() + 2 * Judge::ALL.len() + others
        );
    }
}
