//! `quorun bench failover`: kills the leader of a temporary cluster under load.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;
use quorun_cli::local::executor_parser;
use quorun_model::Executor;
use serde::Deserialize;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::client::Nodes;
use super::cluster::{LocalArgs, LocalCluster};
use super::figures::Figures;
use super::histogram::TimeHistogram;
use super::load_generator::{JobSender, StopCondition};
use super::noop::add_memory;
use super::record::Record;
use super::report::json::{round, times_json};
use super::report::{Report, Table, digits};
use super::run::{ShapeArgs, with_progress};
use super::submission::{SubmissionOutcome, SubmitOptions, submit};
use super::verify::{Depth, Verified, verify};
use super::workload::{JobGenerator, SampleProgram, Workload};
use super::{Interrupt, OutArgs, parse_workload, run_label};

/// Maximum time for the cluster to elect a leader, to accept a job, or to restart a node.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for one job, which may be delayed by several kills.
const JOB_TIMEOUT: Duration = Duration::from_secs(180);
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// First job number of the probes. Separate numbers keep the idempotency keys unique.
const PROBES_FROM: u64 = 1 << 40;
/// Size of each probe's range of job numbers.
const PROBE_SPAN: u64 = 1 << 32;

/// Measure how long a cluster accepts no jobs after its leader was killed.
///
/// Starts a temporary cluster under load, kills the leader (SIGKILL) repeatedly, and restarts it
/// when the next job has been accepted. Probes submit small jobs all the time. The gap is the time
/// from the kill until a submission that was sent after it is accepted. At the end, every accepted
/// job must exist once, with the result that was reported.
#[derive(Args, Debug)]
pub struct FailoverArgs {
    /// Number of times that the leader is killed
    #[arg(long, default_value_t = 10, value_name = "K")]
    kills: u32,
    /// Pause between a node's restart and the next kill
    #[arg(long, default_value = "3s", value_parser = humantime::parse_duration, value_name = "TIME")]
    pause: Duration,
    /// Total time, over which the kills are spread [default: as long as the kills take]
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    duration: Option<Duration>,
    /// Executor of the jobs; `process` needs no Docker, and does NOT isolate programs from this
    /// host
    #[arg(long, value_parser = executor_parser(), default_value = "process")]
    executor: Executor,
    #[command(flatten)]
    cluster: LocalArgs,
    /// Programs and their weights, as for `quorun bench`
    #[arg(long, default_value = "hello=80,lines=10,random=10", value_parser = parse_workload, value_name = "MIX")]
    mix: Workload,
    /// Closed loop: number of clients, each with one job at a time
    #[arg(long, default_value_t = 2, conflicts_with = "rate", value_name = "N")]
    clients: usize,
    /// Open loop: jobs per second
    #[arg(long, value_name = "R")]
    rate: Option<f64>,
    /// Open loop: maximum number of unfinished jobs; jobs beyond it are skipped and counted
    #[arg(long, default_value_t = 1000, value_name = "N")]
    max_open: usize,
    /// Number of probes, clients that submit small jobs to measure the gap. The cluster executes
    /// these jobs as well
    #[arg(long, default_value_t = 1, value_name = "N")]
    probes: u16,
    /// Pause of a probe between two submissions
    #[arg(long, default_value = "50ms", value_parser = humantime::parse_duration, value_name = "TIME")]
    probe_pause: Duration,
    /// Random seed. The same seed generates the same jobs
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    #[command(flatten)]
    pub out: OutArgs,
}

/// Kill of a leader.
#[derive(Clone, Debug)]
struct Kill {
    node: u16,
    /// Time of the kill, since the beginning of the run.
    at: Duration,
    /// Time from the kill until a submission that was sent after it was accepted.
    gap: Duration,
    /// Time from the kill until the node was ready for jobs again.
    back: Duration,
}

/// Accepted submissions of the probes, with the times at which each was sent and answered.
type AcceptedProbes = Arc<Mutex<Vec<(Instant, Instant)>>>;

#[derive(Deserialize)]
struct Leader {
    node: u64,
    leader: Option<u64>,
}

/// Runs the benchmark.
pub async fn failover(args: FailoverArgs, interrupt: &Interrupt) -> anyhow::Result<Report> {
    let shape = ShapeArgs {
        mix: args.mix.clone(),
        clients: args.clients,
        rate: args.rate,
        max_open: args.max_open,
    };
    shape.check()?;
    args.out.check()?;
    let usable = || {
        ensure!(
            args.cluster.nodes >= 3,
            "--nodes {}: without one of them there must be a majority; at least 3",
            args.cluster.nodes
        );
        ensure!(
            (1..=100_000).contains(&args.kills),
            "--kills {} is out of range; 1 to 100000",
            args.kills
        );
        ensure!(
            (1..=1000).contains(&args.probes),
            "--probes {} is out of range; 1 to 1000",
            args.probes
        );
        Ok(())
    };
    usable().map_err(|error| quorun_client::error::usage(&error))?;
    let start = LocalCluster::start(&args.cluster, args.executor);
    let mut local = interrupt.or(start).await??;
    let nodes = Arc::new(Nodes::new(&local.urls())?);
    let mut jobs = JobGenerator::new(args.mix.clone(), args.seed, run_label());
    let mut probes = JobGenerator::new(
        Workload::only(SampleProgram::Hello),
        args.seed,
        jobs.run().to_owned(),
    );
    if args.executor == Executor::Noop {
        jobs = jobs.not_executed();
        probes = probes.not_executed();
    }
    let (jobs, probes) = (Arc::new(jobs), Arc::new(probes));
    let record = Record::new(Duration::ZERO);
    let probed = Record::new(Duration::ZERO);
    let log = AcceptedProbes::default();
    let stop = interrupt.stop.child_token();
    let end = StopCondition {
        at: None,
        jobs: None,
        stop: stop.clone(),
    };
    let sender = Arc::new(JobSender {
        nodes: Arc::clone(&nodes),
        jobs: Arc::clone(&jobs),
        end: true,
        timeout: JOB_TIMEOUT,
    });
    let load = shape.load(sender, &end, &record);
    let all_probes = futures::future::join_all((0..args.probes).map(|number| {
        let (nodes, probes, log) = (Arc::clone(&nodes), Arc::clone(&probes), Arc::clone(&log));
        probe(
            number,
            nodes,
            probes,
            log,
            probed.clone(),
            stop.clone(),
            args.probe_pause,
        )
    }));
    let killing = async {
        let kills = kill_all(&args, &mut local, &nodes, &record, &log, &stop).await;
        // End the load, whether the kills succeeded or not.
        stop.cancel();
        kills
    };
    let all = async { tokio::join!(load, all_probes, killing).2 };
    let mut progress_end = end.clone();
    progress_end.at = args.duration.map(|duration| record.begin() + duration);
    let all = Box::pin(with_progress(&nodes, &record, &progress_end, all));
    let kills = interrupt.or(all).await??;
    let mut figures = record.figures();
    let loaded = figures.accepted.len();
    // Verify the jobs of the probes as well, because they were accepted around the kills.
    let probes_sent = add_probes(&mut figures, probed.figures());
    eprintln!("looking {} jobs up", figures.accepted.len());
    let looked = verify(&nodes, jobs.run(), &figures, Depth::Each);
    let verified = interrupt.or(looked).await??;
    let memory = local.memory_mib();
    local.end().await;
    figures.accepted.truncate(loaded);
    let mut report = build_report(&args, &shape, &kills, figures, verified);
    report.set("submissions by probes", probes_sent);
    add_memory(&mut report, &memory);
    Ok(report)
}

/// Adds the jobs and errors of the probes to those of the load. Returns the number of jobs that the
/// probes have sent.
fn add_probes(figures: &mut Figures, probed: Figures) -> u64 {
    figures.accepted.extend(probed.accepted);
    figures.unknown.extend(probed.unknown);
    for (kind, (count, text)) in probed.errors {
        let known = figures.errors.entry(kind);
        known.or_insert_with(|| (0, text)).0 += count;
    }
    figures.counts.gave_up += probed.counts.gave_up;
    probed.counts.sent
}

/// Submits small jobs until `stop` is cancelled, and logs the accepted ones.
async fn probe(
    number: u16,
    nodes: Arc<Nodes>,
    jobs: Arc<JobGenerator>,
    log: AcceptedProbes,
    record: Record,
    stop: CancellationToken,
    pause: Duration,
) {
    let mut next = PROBES_FROM + u64::from(number) * PROBE_SPAN;
    while !stop.is_cancelled() {
        let job = jobs.job(next);
        let wanted = SubmitOptions {
            first: usize::from(number),
            end: false,
            timeout: JOB_TIMEOUT,
        };
        let planned = Instant::now();
        let sent = submit(&nodes, &job, &jobs.key(next), wanted).await;
        let done = Instant::now();
        if let (SubmissionOutcome::Accepted(_), Some(sent_at)) = (&sent.outcome, sent.accepted_by) {
            let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
            log.push((sent_at, done));
        }
        record.job(&job, planned, planned, done, sent);
        next += 1;
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = stop.cancelled() => {}
        }
    }
}

/// Kills and restarts the leader `--kills` times, or until `stop` is cancelled.
async fn kill_all(
    args: &FailoverArgs,
    local: &mut LocalCluster,
    nodes: &Nodes,
    record: &Record,
    log: &AcceptedProbes,
    stop: &CancellationToken,
) -> anyhow::Result<Vec<Kill>> {
    let mut kills = Vec::new();
    for number in 0..args.kills {
        let due = args.duration.map(|duration| {
            let part = (f64::from(number) + 0.5) / f64::from(args.kills);
            record.begin() + duration.mul_f64(part)
        });
        let due = due.unwrap_or_else(|| Instant::now() + args.pause);
        tokio::select! {
            () = tokio::time::sleep_until(due.into()) => {}
            () = stop.cancelled() => break,
            error = local.ended() => return Err(error),
        }
        let node = leader(nodes, args.cluster.nodes).await?;
        let killed = Instant::now();
        record.event(format!("leader (node {node}) killed"));
        local.kill(node).await?;
        let accepted = accepted_after(log, killed).await?;
        let gap = accepted.saturating_duration_since(killed);
        record.event(format!(
            "first submission accepted after {} ms",
            gap.as_millis()
        ));
        tokio::time::timeout(RECOVERY_TIMEOUT, local.restart(node))
            .await
            .with_context(|| format!("node {node} is not back after {RECOVERY_TIMEOUT:?}"))??;
        let back = killed.elapsed();
        record.event(format!("node {node} takes work again"));
        kills.push(Kill {
            node,
            at: killed.saturating_duration_since(record.begin()),
            gap,
            back,
        });
    }
    if let Some(duration) = args.duration {
        let left = (record.begin() + duration).saturating_duration_since(Instant::now());
        tokio::select! {
            () = tokio::time::sleep(left) => {}
            () = stop.cancelled() => {}
            error = local.ended() => return Err(error),
        }
    }
    Ok(kills)
}

/// Waits until all nodes agree on a leader, and returns its id.
async fn leader(nodes: &Nodes, count: u16) -> anyhow::Result<u16> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    while Instant::now() < deadline {
        let mut views = Vec::new();
        for node in 0..usize::from(count) {
            let path = "/v1/cluster";
            let body = bytes::Bytes::new();
            let sent = nodes.send(
                node,
                http::Method::GET,
                path,
                None,
                body,
                Duration::from_secs(2),
            );
            if let Ok(answer) = sent.await {
                views.extend(serde_json::from_slice::<Leader>(&answer.body));
            }
        }
        let first = views.first().and_then(|view| view.leader);
        let alike = views
            .iter()
            .all(|view| view.leader == first && view.node > 0);
        if let Some(leader) = first.filter(|_| alike && views.len() == usize::from(count)) {
            return u16::try_from(leader).context("the leader's id");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    anyhow::bail!("the nodes do not agree on a leader after {RECOVERY_TIMEOUT:?}")
}

/// Waits until a submission that was sent after `since` has been accepted, and returns the time of
/// the answer.
async fn accepted_after(log: &AcceptedProbes, since: Instant) -> anyhow::Result<Instant> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(done) = first_after(&log.lock().unwrap_or_else(PoisonError::into_inner), since)
        {
            return Ok(done);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    anyhow::bail!("no submission was accepted within {RECOVERY_TIMEOUT:?} of the kill")
}

fn first_after(log: &[(Instant, Instant)], since: Instant) -> Option<Instant> {
    log.iter()
        .rev()
        // The log is in the order of the answers. A submission that was answered before `since` was
        // also sent before it.
        .take_while(|(_, done)| *done >= since)
        .filter(|(sent, _)| *sent >= since)
        .map(|(_, done)| *done)
        .min()
}

fn build_report(
    args: &FailoverArgs,
    shape: &ShapeArgs,
    kills: &[Kill],
    figures: Figures,
    verified: Verified,
) -> Report {
    let mut gaps = TimeHistogram::new();
    for kill in kills {
        gaps.add(kill.gap);
    }
    let mut report = Report::new("failover", "The leader killed under load");
    report.set("nodes", u64::from(args.cluster.nodes));
    report.set("executor", args.executor.name());
    report.set("load", shape.describe());
    report.set("mix", shape.mix.to_string());
    report.set(
        "probes",
        format!(
            "{}, {:?} between two submissions",
            args.probes, args.probe_pause
        ),
    );
    report.headline("kills", kills.len().to_string(), None);
    for (name, ms) in [
        ("gap p50", gaps.quantile_ms(0.5)),
        ("gap p90", gaps.quantile_ms(0.9)),
        ("gap p99", gaps.quantile_ms(0.99)),
        ("gap max", gaps.max_ms()),
    ] {
        report.headline(name, format!("{} ms", digits(ms)), None);
    }
    report.tables.push(Table {
        title: "Kills".to_owned(),
        columns: ["", "at, s", "node", "gap, ms", "back after, ms"].map(str::to_owned).to_vec(),
        rows: kills
            .iter()
            .enumerate()
            .map(|(number, kill)| {
                vec![
                    (number + 1).to_string(),
                    format!("{:.1}", kill.at.as_secs_f64()),
                    kill.node.to_string(),
                    kill.gap.as_millis().to_string(),
                    kill.back.as_millis().to_string(),
                ]
            })
            .collect(),
        note: "gap: from the kill until the first submission was accepted that was sent after it; back: until the node took work again".to_owned(),
    });
    let all: Vec<_> = kills
        .iter()
        .map(|kill| {
            json!({
                "at_s": round(kill.at.as_secs_f64()),
                "node": kill.node,
                "gap_ms": round(kill.gap.as_secs_f64() * 1e3),
                "back_ms": round(kill.back.as_secs_f64() * 1e3),
            })
        })
        .collect();
    report.extra.insert("kills".to_owned(), all.into());
    report.extra.insert("gap_ms".to_owned(), times_json(&gaps));
    report.load(figures, Some(verified));
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_submission_does_not_end_gap() {
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let killed = at(100);
        let mut log = vec![(at(10), at(20)), (at(90), at(700))];
        assert_eq!(first_after(&log, killed), None);
        log.push((at(650), at(720)));
        log.push((at(640), at(730)));
        assert_eq!(first_after(&log, killed), Some(at(720)));
    }
}
