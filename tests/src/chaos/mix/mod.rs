//! A seeded mix of every kind of job, with parties that misbehave and clients that cancel. Each job
//! must end (I14), and have the result that follows from its plan (I15).
//!
//! - `plan` draws the jobs, and `scripts` has their programs and judges.
//! - `job` follows one job to its end, and `kinds` has the requests and checks of each kind.
//! - `attach` and `server` are the other ends of interactive jobs and of networks.

mod attach;
mod job;
mod kinds;
mod plan;
pub mod scripts;
mod server;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use tokio::time::MissedTickBehavior;

use self::job::{Ending, JobClient};
pub use self::plan::JobKind;
use self::plan::JobPlan;
pub use self::server::Server;
use super::caller::Caller;
use super::cluster::ChaosCluster;
use super::history::Invariant;

/// Maximum number of unfinished jobs. It bounds the backlog after an outage.
const CLIENTS: usize = 24;
/// Number of further jobs for a kind that has no verified result when the faults are over.
const LATE_TRIES: usize = 3;

/// Numbers of jobs by their end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// All jobs.
    pub jobs: u64,
    /// Jobs with the right result.
    pub verified: u64,
    /// Jobs that their clients cancelled in time.
    pub cancelled: u64,
    /// Jobs whose attempts or input were lost to faults.
    pub disrupted: u64,
}

/// Statistics of the mix.
#[derive(Clone, Debug, Default)]
pub struct MixStats {
    /// Counts by kind of job.
    pub kinds: BTreeMap<JobKind, Counts>,
    /// Counts by behaviour of a program, judge, client or server.
    pub behaviours: BTreeMap<String, Counts>,
}

impl MixStats {
    fn count(&mut self, plan: &JobPlan, ending: Option<Ending>) {
        let add = |counts: &mut Counts| {
            counts.jobs += 1;
            counts.verified += u64::from(ending == Some(Ending::Verified));
            counts.cancelled += u64::from(ending == Some(Ending::Cancelled));
            counts.disrupted += u64::from(ending == Some(Ending::Disrupted));
        };
        add(self.kinds.entry(plan.kind).or_default());
        for behaviour in plan.behaviours() {
            add(self.behaviours.entry(behaviour).or_default());
        }
    }

    fn of(&self, kind: JobKind) -> Counts {
        self.kinds.get(&kind).copied().unwrap_or_default()
    }
}

/// The clients of the mix.
#[derive(Debug)]
pub struct Mix {
    seed: u64,
    /// Jobs per second.
    rate: f64,
    server: Server,
    stats: Mutex<MixStats>,
}

impl Mix {
    /// Creates the mix of a seed. It is empty if the rate is 0.
    #[must_use]
    pub fn new(seed: u64, rate: f64, server: Server) -> Self {
        Self {
            seed,
            rate,
            server,
            stats: Mutex::default(),
        }
    }

    /// Returns the statistics of the jobs that have ended.
    pub fn stats(&self) -> MutexGuard<'_, MixStats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Submits jobs until `stop` is set, and waits for their ends.
    pub async fn run(&self, cluster: &ChaosCluster, stop: &AtomicBool) {
        if self.rate <= 0.0 {
            return;
        }
        let caller = Caller::new(cluster, stop);
        let mut tick = tokio::time::interval(Duration::from_secs_f64(1.0 / self.rate));
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = 0;
        futures::stream::poll_fn(|context| {
            std::task::ready!(tick.poll_tick(context));
            last += 1;
            (!stop.load(Ordering::Relaxed)).then_some(last).into()
        })
        .map(|number| JobPlan::new(self.seed, number))
        .filter(|plan| std::future::ready(plan.kind.suits(cluster.executor)))
        .for_each_concurrent(CLIENTS, |plan| self.job(caller, plan))
        .await;

        let kinds = JobKind::ALL.into_iter();
        for kind in kinds.filter(|kind| kind.suits(cluster.executor)) {
            if self.stats().of(kind).jobs == 0 {
                let what = format!("no job of the kind {kind:?} began during the faults");
                cluster.history.violated(Invariant::Coverage, what);
            }
            self.verify_one(caller, kind, &mut last).await;
        }
        kinds::await_other_rejudgings(caller).await;
    }

    async fn job(&self, caller: Caller<'_>, mut plan: JobPlan) {
        if caller.cluster.executor == crate::Executor::Docker {
            plan.spare_interactor();
        }
        let client = JobClient {
            caller,
            plan: &plan,
        };
        let ending = client.run(&self.server).await;
        self.stats().count(&plan, ending);
    }

    /// Runs further jobs of a kind if cancellations and faults have left it no result to verify.
    async fn verify_one(&self, caller: Caller<'_>, kind: JobKind, last: &mut u64) {
        let mut tries = 0;
        while self.stats().of(kind).verified == 0 {
            if tries == LATE_TRIES {
                let what = format!("no job of the kind {kind:?} has a verified result");
                return caller.cluster.history.violated(Invariant::Coverage, what);
            }
            *last += 1;
            let plan = JobPlan::new(self.seed, *last);
            if plan.kind == kind && plan.cancellation.is_none() {
                tries += 1;
                self.job(caller, plan).await;
            }
        }
    }
}
