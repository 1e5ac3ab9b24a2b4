//! The result of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Settings;
use super::faults::FaultRecord;
use super::history::{Checks, Tally, Violation};
use super::invariants::{ExecutionStats, FinalState};
use super::mix::{Counts, MixStats};
use super::plan::Kind;
use super::sessions::SessionStats;
use super::sick::{self, Recovery};
use crate::Executor;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// Settings of the run.
    pub settings: Settings,
    /// Duration of the fault phase.
    pub harmed: Duration,
    /// Jobs that the clients tried to submit.
    pub jobs: u64,
    /// Acknowledged jobs.
    pub acknowledged: usize,
    /// Counters of the clients.
    pub tally: Tally,
    /// Number of recorded states, and how many of them were compared with another node's.
    pub samples: (u64, u64),
    /// Times from each kill of a leader to the next accepted job.
    pub gaps: Vec<Duration>,
    /// All injected faults.
    pub faults: Vec<FaultRecord>,
    /// Results of the final checks.
    pub settled: FinalState,
    /// Statistics of the executions.
    pub executed: ExecutionStats,
    /// Statistics of the sessions.
    pub sessions: SessionStats,
    /// Counts of each kind of check of the sessions' disks.
    pub checks: BTreeMap<String, Checks>,
    /// Statistics of the mix.
    pub mix: MixStats,
    /// Peak memory of any node, in KiB.
    pub rss_kb: u64,
    /// Peak disk usage of any node, in KiB.
    pub disk_kb: u64,
    /// Warnings and errors in the logs, with their counts.
    pub loud: BTreeMap<String, u64>,
    /// All violations.
    pub violations: Vec<Violation>,
}

/// Returns the time from each kill of a leader to the first acknowledgement of a request that was
/// sent after it.
#[must_use]
pub fn gaps(faults: &[FaultRecord], accepted: &[(Instant, Instant)]) -> Vec<Duration> {
    let kills = faults
        .iter()
        .filter(|done| done.step.kind == Kind::KillLeader && done.seen.is_ok());
    kills
        .filter_map(|done| {
            let injected_at = done.injected_at?;
            let after = accepted.iter().filter(|(sent, _)| *sent >= injected_at);
            let next = after.map(|(_, answered)| *answered).min()?;
            Some(next - injected_at)
        })
        .collect()
}

/// Returns a quantile of durations, by rank.
#[must_use]
pub fn quantile(all: &[Duration], q: f64) -> Duration {
    let mut sorted = all.to_vec();
    sorted.sort();
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss
    )]
    let rank = ((sorted.len() as f64 * q).ceil() as usize).clamp(1, sorted.len().max(1)) - 1;
    sorted.get(rank).copied().unwrap_or_default()
}

fn three(all: &[Duration]) -> String {
    if all.is_empty() {
        return "none".to_owned();
    }
    let ms = |q| quantile(all, q).as_millis();
    format!(
        "p50 {} ms, p99 {} ms, max {} ms ({} times)",
        ms(0.5),
        ms(0.99),
        ms(1.0),
        all.len()
    )
}

fn figures(all: &[Duration]) -> Value {
    let ms = |q| u64::try_from(quantile(all, q).as_millis()).unwrap_or(u64::MAX);
    json!({ "count": all.len(), "p50_ms": ms(0.5), "p99_ms": ms(0.99), "max_ms": ms(1.0) })
}

impl Report {
    /// Returns whether no invariant was violated. A planned fault that never took effect is a
    /// violation, too, and so is a kind of job that never occurred.
    #[must_use]
    pub const fn passed(&self) -> bool {
        self.violations.is_empty()
    }

    /// Returns how often each kind was started, and how often it took effect.
    #[must_use]
    pub fn kinds(&self) -> BTreeMap<&'static str, (u64, u64)> {
        let mut kinds = BTreeMap::new();
        for done in &self.faults {
            let (begun, seen): &mut (u64, u64) = kinds.entry(done.step.kind.name()).or_default();
            *begun += 1;
            *seen += u64::from(done.seen.is_ok());
        }
        kinds
    }

    /// Returns the command with the seed and options of the run.
    #[must_use]
    pub fn reproduce(&self) -> String {
        let Settings {
            seed,
            length,
            nodes,
            kinds,
            pause,
            rate,
            mix_rate,
            sweep_s,
            postgres,
            executor,
            ..
        } = &self.settings;
        let postgres = postgres
            .as_ref()
            .map(|directory| format!(" --postgres {}", directory.display()));
        let mut names: Vec<_> = kinds.iter().map(|kind| kind.name()).collect();
        if names.is_empty() {
            names.push("none");
        }
        let all_faults = if self.settings.needs_all_faults {
            " --all-faults"
        } else {
            ""
        };
        let sandboxes = match executor {
            Executor::Docker => " --containers",
            Executor::Native => " --native",
            Executor::Process | Executor::Noop => "",
        };
        format!(
            "cargo run -p quorun-tests --bin chaos -- --seed {seed} --minutes {}{all_faults} --nodes {nodes}{sandboxes} --rate {rate} --mix-rate {mix_rate} --sweep-s {sweep_s}{} --pause-ms {} --faults {}",
            length.as_secs_f64() / 60.0,
            postgres.unwrap_or_default(),
            pause.as_millis(),
            names.join(",")
        )
    }

    /// Returns the report as a text table.
    #[must_use]
    pub fn table(&self) -> String {
        let mut text = String::new();
        let mut line = |name: &str, value: String| {
            let _ = writeln!(text, "{name:<48} {value}");
        };
        let Tally {
            requests,
            joined,
            unknown,
            refused,
            unanswered,
            reads,
            cancelled,
            late,
        } = self.tally;
        let end = &self.settled;
        // Summaries of failed tests show only the first lines.
        line("violations", self.violations.len().to_string());
        for violation in self.violations.iter().take(20) {
            let at = violation.at.as_secs_f64();
            line(
                &format!("  {}", violation.invariant),
                format!("at {at:.2}s: {}", violation.what),
            );
        }
        line("seed", self.settings.seed.to_string());
        line("nodes", self.settings.nodes.to_string());
        line("faults came for", format!("{:.0?}", self.harmed));
        for (kind, (begun, seen)) in self.kinds() {
            line(&format!("  {kind}"), format!("{begun} begun, {seen} seen"));
        }
        line("faults", format!("{} seen", self.seen()));
        line("leader kills", self.leader_kills().to_string());
        line("jobs submitted", self.jobs.to_string());
        line("jobs acknowledged", self.acknowledged.to_string());
        line("  finished", end.finished.to_string());
        line("  LOST", end.lost.to_string());
        line("  TWICE", end.twice.to_string());
        line("  CHANGED", end.changed.to_string());
        line("  STUCK", end.stuck.to_string());
        line("  given up after all attempts", end.given_up.to_string());
        line(
            "unknown, and resolved in the end",
            format!("{unknown}, {}", end.resolved),
        );
        line(
            "requests to submit",
            format!(
                "{requests}: {refused} refused with 429 or 503, {unanswered} unanswered, {joined} joined"
            ),
        );
        line("reads checked", reads.to_string());
        line("cancellations confirmed", cancelled.to_string());
        line("submissions held up", late.to_string());
        line(
            "states looked at, compared",
            format!("{}, {}", self.samples.0, self.samples.1),
        );
        line("executions", self.executed.executions.to_string());
        line("  jobs executed again", self.executed.again.to_string());
        line(
            "  overlapping executions",
            self.executed.overlaps.to_string(),
        );
        line("runs of sessions", self.sessions.runs.to_string());
        line("  restored", self.sessions.restored.to_string());
        line("saved commands", self.sessions.commands.to_string());
        let checks: u64 = self.checks.values().map(|checks| checks.made).sum();
        line("answers and checks of disks", checks.to_string());
        for (kind, Checks { made, failed }) in &self.checks {
            line(&format!("  {kind}"), format!("{made}, {failed} failed"));
        }
        let mixed: u64 = self.mix.kinds.values().map(|counts| counts.jobs).sum();
        line("jobs of the mix", mixed.to_string());
        for (name, counts) in self.mix_counts() {
            let Counts {
                jobs,
                verified,
                cancelled,
                disrupted,
            } = counts;
            line(
                &format!("  {name}"),
                format!(
                    "{jobs}: {verified} verified, {cancelled} cancelled, {disrupted} disrupted"
                ),
            );
        }
        line("leader kill to next accepted job", three(&self.gaps));
        line(
            "node's death to next execution",
            three(&self.executed.reassigned),
        );
        line("settled within", format!("{:.1?}", end.took));
        line(
            "largest memory of a node",
            format!("{} MiB", self.rss_kb / 1024),
        );
        line(
            "largest disk of a node",
            format!("{} MiB", self.disk_kb / 1024),
        );
        for (what, count) in &self.loud {
            line("  logged", format!("{count} x {what}"));
        }

        let recoveries = self.recoveries();
        if !recoveries.is_empty() {
            text += &format!("\n{}", sick::table(&recoveries));
        }
        text
    }

    fn recoveries(&self) -> Vec<Recovery> {
        self.faults
            .iter()
            .filter_map(|done| done.recovery)
            .collect()
    }

    /// Returns the counts of the mix by kind, and then by behaviour.
    fn mix_counts(&self) -> impl Iterator<Item = (String, Counts)> {
        let kinds = self.mix.kinds.iter();
        let kinds = kinds.map(|(kind, counts)| (format!("kind {kind:?}"), *counts));
        kinds.chain(self.mix.behaviours.clone())
    }

    /// Returns the number of faults that took effect.
    #[must_use]
    pub fn seen(&self) -> usize {
        self.faults.iter().filter(|done| done.seen.is_ok()).count()
    }

    /// Returns the number of `kill-leader` faults that took effect.
    #[must_use]
    pub fn leader_kills(&self) -> u64 {
        self.kinds()
            .get(Kind::KillLeader.name())
            .map_or(0, |(_, seen)| *seen)
    }

    /// Returns the report as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        let kinds: BTreeMap<_, _> = self
            .kinds()
            .into_iter()
            .map(|(kind, (begun, seen))| (kind, json!({ "begun": begun, "seen": seen })))
            .collect();
        let violations: Vec<_> = self
            .violations
            .iter()
            .map(|violation| {
                json!({
                    "invariant": violation.invariant.to_string(),
                    "at_s": violation.at.as_secs_f64(),
                    "what": violation.what,
                })
            })
            .collect();
        let mix: BTreeMap<_, _> = self
            .mix_counts()
            .map(|(name, counts)| {
                let counts = json!({
                    "jobs": counts.jobs,
                    "verified": counts.verified,
                    "cancelled": counts.cancelled,
                    "disrupted": counts.disrupted,
                });
                (name, counts)
            })
            .collect();
        let checks: BTreeMap<_, _> = self
            .checks
            .iter()
            .map(|(kind, Checks { made, failed })| {
                (kind, json!({ "made": made, "failed": failed }))
            })
            .collect();
        let end = &self.settled;
        json!({
            "seed": self.settings.seed,
            "nodes": self.settings.nodes,
            "seconds": self.harmed.as_secs_f64(),
            "rate": self.settings.rate,
            "faults": kinds,
            "faults_seen": self.seen(),
            "leader_kills": self.leader_kills(),
            "jobs": {
                "submitted": self.jobs,
                "acknowledged": self.acknowledged,
                "finished": end.finished,
                "lost": end.lost,
                "twice": end.twice,
                "changed": end.changed,
                "stuck": end.stuck,
                "given_up": end.given_up,
                "unknown": self.tally.unknown,
                "resolved": end.resolved,
                "cancelled": self.tally.cancelled,
            },
            "requests": {
                "sent": self.tally.requests,
                "refused": self.tally.refused,
                "unanswered": self.tally.unanswered,
                "joined": self.tally.joined,
                "reads": self.tally.reads,
                "held_up": self.tally.late,
            },
            "states": { "looked_at": self.samples.0, "compared": self.samples.1 },
            "executions": {
                "all": self.executed.executions,
                "jobs_again": self.executed.again,
                "overlaps": self.executed.overlaps,
            },
            "runs": {
                "all": self.sessions.runs,
                "commands": self.sessions.commands,
                "restored": self.sessions.restored,
            },
            "checks": checks,
            "mix": mix,
            "leader_kill_to_accepted": figures(&self.gaps),
            "death_to_next_execution": figures(&self.executed.reassigned),
            "recoveries": Vec::from_iter(self.recoveries().iter().map(Recovery::json)),
            "settled_s": end.took.as_secs_f64(),
            "max_rss_kb": self.rss_kb,
            "max_disk_kb": self.disk_kb,
            "logged": self.loud,
            "passed": self.passed(),
            "violations": violations,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_by_rank() {
        let all: Vec<_> = (1..=100).rev().map(Duration::from_millis).collect();
        assert_eq!(quantile(&all, 0.5).as_millis(), 50);
        assert_eq!(quantile(&all, 0.99).as_millis(), 99);
        assert_eq!(quantile(&all, 1.0).as_millis(), 100);
        assert_eq!(quantile(&[], 0.5), Duration::ZERO);
    }
}
