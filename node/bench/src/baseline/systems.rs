//! Runs the program in each of the compared systems.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};

use super::super::client::Nodes;
use super::super::cpu_usage::CpuSnapshot;
use super::super::load_generator::{self, JobSender, StopCondition};
use super::super::record::Record;
use super::super::report::per_second;
use super::super::report::rounds::median;
use super::super::submission::{SubmissionOutcome, SubmitOptions, submit};
use super::super::workload::JobGenerator;
use super::http_runner::{self, HttpRunner};
use super::report::{Measurement, Round, System};
use super::runners::{BareInterpreter, DockerRun, rate};

/// Time limit for one job.
const JOB_TIMEOUT: Duration = Duration::from_secs(60);
/// Ratio of the other runs to runs of `docker run`, which takes as long as many of them.
const DOCKER_EVERY: u32 = 10;
/// Number of runs before the first round. They open connections, fill caches and start sandboxes.
const WARM: u64 = 10;
/// First job number of the throughput measurements. Separate numbers keep the idempotency keys
/// unique.
const RATES_FROM: u64 = 1 << 40;

/// Extent of a round.
#[derive(Clone, Copy, Debug)]
pub struct RoundSize {
    /// Number of sequential runs per system.
    pub each: u32,
    /// Number of concurrent clients for the throughput.
    pub clients: usize,
    /// Time for which the throughput of each system is measured, or 0.
    pub slice: Duration,
}

/// The compared systems, the program that they run, and its output.
pub struct Systems {
    /// Nodes of the cluster.
    pub nodes: Arc<Nodes>,
    /// Generator of the cluster's jobs, which all run the program.
    pub jobs: Arc<JobGenerator>,
    /// Bare interpreter.
    pub bare: BareInterpreter,
    /// `docker run`, unless it is skipped.
    pub docker: Option<DockerRun>,
    /// Runners that are asked over HTTP.
    pub runners: Vec<HttpRunner>,
    /// Source of the program.
    pub program: String,
    /// Expected output of the program.
    pub printed: String,
}

impl Systems {
    /// Returns all systems.
    pub fn all(&self) -> Vec<System> {
        let mut all = vec![System::Bare, System::Cluster];
        all.extend(self.docker.as_ref().map(|_| System::Docker));
        all.extend((0..self.runners.len()).map(System::Runner));
        all
    }

    /// Returns the name of a system in the report.
    pub fn name(&self, system: System) -> String {
        match system {
            System::Bare => "bare".to_owned(),
            System::Cluster => "cluster".to_owned(),
            System::Docker => "docker run".to_owned(),
            System::Runner(index) => self.runners[index].address.to_string(),
        }
    }

    /// Runs the program some times in each system that gets faster by it.
    pub async fn warm_up(self: &Arc<Self>) -> anyhow::Result<()> {
        for number in 0..WARM {
            for system in self.all() {
                if system != System::Docker {
                    self.once(system, RATES_FROM - 1 - number).await?;
                }
            }
        }
        Ok(())
    }

    /// Measures all systems in turn.
    pub async fn round(self: &Arc<Self>, size: RoundSize, number: u32) -> anyhow::Result<Round> {
        let mut systems = self.all();
        // Rotate the order, because each run may be affected by the state in which the previous one
        // left the host.
        let turn = usize::try_from(number).unwrap_or(0) % systems.len();
        systems.rotate_left(turn);
        let mut times: BTreeMap<System, Vec<f64>> = BTreeMap::new();
        for one in 0..size.each {
            for system in &systems {
                if *system == System::Docker && one % DOCKER_EVERY != 0 {
                    continue;
                }
                let job = u64::from(number) * u64::from(size.each) + u64::from(one);
                let took = self.once(*system, job).await?;
                let times = times.entry(*system).or_default();
                times.push(took.as_secs_f64() * 1e3);
            }
        }
        let mut round = Round::new();
        for system in systems {
            let mut measured = Measurement {
                ms: median(times.remove(&system).unwrap_or_default()),
                ..Measurement::default()
            };
            if !size.slice.is_zero() {
                let before = CpuSnapshot::now(&self.nodes).await;
                measured.rate = Some(self.rate(system, size, number).await?);
                measured.spent = CpuSnapshot::now(&self.nodes).await.since(&before);
            }
            round.insert(system, measured);
        }
        Ok(round)
    }

    /// Runs the program once and returns the time that it took.
    async fn once(self: &Arc<Self>, system: System, number: u64) -> anyhow::Result<Duration> {
        match system {
            System::Bare | System::Docker => {
                let systems = Arc::clone(self);
                tokio::task::spawn_blocking(move || systems.process(system)).await?
            }
            System::Cluster => self.job(number).await,
            System::Runner(index) => {
                let runner = &self.runners[index];
                let begin = Instant::now();
                let printed = runner.run(&self.program).await?;
                let took = begin.elapsed();
                self.check(system, &printed)?;
                Ok(took)
            }
        }
    }

    /// Runs the program as a job of the cluster.
    async fn job(&self, number: u64) -> anyhow::Result<Duration> {
        let job = self.jobs.job(number);
        let wanted = SubmitOptions {
            first: 0,
            end: true,
            timeout: JOB_TIMEOUT,
        };
        let key = self.jobs.key(number);
        let begin = Instant::now();
        let sent = submit(&self.nodes, &job, &key, wanted).await;
        let took = begin.elapsed();
        match sent.outcome {
            SubmissionOutcome::Finished(finished) => {
                let checked = job.expected.check(&finished);
                checked.map_err(|wrong| anyhow::anyhow!("the cluster: {wrong}"))?;
                Ok(took)
            }
            _ => bail!("the cluster gave no result: {:?}", sent.errors),
        }
    }

    /// Runs the program as a bare process or with `docker run`.
    fn process(&self, system: System) -> anyhow::Result<Duration> {
        let (took, printed) = match (system, &self.docker) {
            (System::Docker, Some(docker)) => docker.run(&self.program)?,
            _ => self.bare.run(&self.program)?,
        };
        self.check(system, &printed)?;
        Ok(took)
    }

    fn check(&self, system: System, printed: &str) -> anyhow::Result<()> {
        ensure!(
            printed == self.printed,
            "{} printed {printed:?}",
            self.name(system)
        );
        Ok(())
    }

    /// Measures the number of runs per second with concurrent clients.
    async fn rate(
        self: &Arc<Self>,
        system: System,
        size: RoundSize,
        number: u32,
    ) -> anyhow::Result<f64> {
        let RoundSize { clients, slice, .. } = size;
        match system {
            System::Bare | System::Docker => {
                let systems = Arc::clone(self);
                let work = move || rate(clients, slice, || systems.process(system).map(drop));
                tokio::task::spawn_blocking(work).await?
            }
            System::Cluster => self.job_rate(clients, slice, number).await,
            System::Runner(_) => {
                http_runner::rate(clients, slice, || async {
                    self.once(system, 0).await.map(drop)
                })
                .await
            }
        }
    }

    async fn job_rate(&self, clients: usize, slice: Duration, number: u32) -> anyhow::Result<f64> {
        let record = Record::new(Duration::ZERO);
        let end = StopCondition {
            at: Some(record.begin() + slice),
            jobs: None,
            stop: tokio_util::sync::CancellationToken::new(),
        };
        let first = RATES_FROM + (u64::from(number) << 32);
        let sender = Arc::new(JobSender {
            nodes: Arc::clone(&self.nodes),
            jobs: Arc::new(self.jobs.numbered_from(first)),
            end: true,
            timeout: JOB_TIMEOUT,
        });
        load_generator::closed_loop(sender, clients, &end, &record).await;
        let figures = record.figures();
        let counts = figures.counts;
        ensure!(
            counts.wrong + counts.gave_up + counts.refused == 0,
            "the cluster: {} wrong, {} without an answer, {} turned away: {:?}",
            counts.wrong,
            counts.gave_up,
            counts.refused,
            figures.examples
        );
        Ok(per_second(&figures))
    }
}
