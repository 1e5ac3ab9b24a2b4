//! Processor time of this host and of the nodes during a measurement.
//!
//! The host's time covers everything that runs on it: programs, nodes, the container engine and
//! this client. It is meaningful only if the host does nothing else, and does not cover nodes on
//! other hosts. For processes that this benchmark has started, the kernel reports the time of
//! each one.

use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Method;

use super::client::Nodes;

/// Timeout of a request for a node's metrics.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Snapshot of counters that only grow.
#[derive(Clone, Copy, Debug)]
pub struct CpuSnapshot {
    at: Instant,
    host: Option<HostTicks>,
    /// CPU time of all nodes in seconds, or `None` if one of them did not answer.
    nodes: Option<f64>,
}

/// Processor time of a host since its start, in clock ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HostTicks {
    busy: u64,
    idle: u64,
}

/// Processor use between two snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CpuUsage {
    /// Average number of busy processors of this host.
    pub host: Option<f64>,
    /// Idle part of this host's processor time, in percent.
    pub idle_percent: Option<f64>,
    /// Average number of processors that the nodes used.
    pub nodes: Option<f64>,
}

impl CpuSnapshot {
    /// Takes a snapshot.
    pub async fn now(nodes: &Nodes) -> Self {
        let mut sum = Some(0.0);
        for node in 0..nodes.len() {
            let answer = nodes
                .send(
                    node,
                    Method::GET,
                    "/metrics",
                    None,
                    Bytes::new(),
                    REQUEST_TIMEOUT,
                )
                .await;
            let page = answer.ok().filter(|answer| answer.status.is_success());
            let seconds = page.and_then(|page| cpu_seconds(std::str::from_utf8(&page.body).ok()?));
            sum = sum.zip(seconds).map(|(sum, seconds)| sum + seconds);
        }
        Self {
            at: Instant::now(),
            host: HostTicks::read(),
            nodes: sum,
        }
    }

    /// Returns the processor use since an earlier snapshot. The value for the nodes is `None` if
    /// their counters have decreased, because a node was restarted.
    pub fn since(&self, earlier: &Self) -> CpuUsage {
        let seconds = (self.at - earlier.at).as_secs_f64();
        let mut spent = CpuUsage::default();
        if let Some((now, then)) = self.host.zip(earlier.host) {
            let per_second = rustix::param::clock_ticks_per_second() as f64;
            let busy = now.busy.saturating_sub(then.busy) as f64;
            let idle = now.idle.saturating_sub(then.idle) as f64;
            spent.host = Some(busy / per_second / seconds);
            spent.idle_percent = Some(100.0 * idle / (busy + idle).max(1.0));
        }
        if let Some((now, then)) = self.nodes.zip(earlier.nodes) {
            spent.nodes = Some((now - then) / seconds).filter(|nodes| *nodes >= 0.0);
        }
        spent
    }
}

impl HostTicks {
    fn read() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// Parses `/proc/stat`, see proc_stat(5). The columns are user, nice, system, idle, iowait,
    /// irq, softirq and steal. Time of guests is included in user.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
        let fields: Option<Vec<u64>> = fields
            .split_whitespace()
            .map(|field| field.parse().ok())
            .collect();
        let fields = fields.filter(|fields| fields.len() >= 8)?;
        // Stolen time, which the hypervisor gave to other guests, is neither busy nor idle.
        Some(Self {
            busy: fields[0] + fields[1] + fields[2] + fields[5] + fields[6],
            idle: fields[3] + fields[4],
        })
    }
}

/// Returns the CPU time that this host has used since its start, in seconds.
pub fn host_cpu_seconds() -> Option<f64> {
    Some(HostTicks::read()?.busy as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// Returns the total CPU time of these processes of this host in seconds, or `None` if one of
/// them has ended.
pub fn process_cpu_seconds(pids: &[u32]) -> Option<f64> {
    let of = |pid: &u32| process_ticks(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?);
    let ticks: u64 = pids.iter().map(of).sum::<Option<u64>>()?;
    Some(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// Parses `/proc/PID/stat`, see proc_pid_stat(5), and returns the sum of utime and stime. The
/// process name before them may contain any characters, brackets too.
fn process_ticks(stat: &str) -> Option<u64> {
    let (_, behind) = stat.rsplit_once(") ")?;
    let mut fields = behind.split_whitespace().skip(11);
    let (user, system): (u64, u64) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some(user + system)
}

/// Reads the CPU time of a node, in seconds, from its `/metrics` page.
fn cpu_seconds(page: &str) -> Option<f64> {
    page.lines()
        .find_map(|line| line.strip_prefix("process_cpu_seconds_total "))?
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_ticks_are_parsed() {
        let stat = "cpu  100 20 30 4000 50 6 7 8 9 10\ncpu0 1 2 3 4 5 6 7 8 9 10\n";
        let host = HostTicks::parse(stat);
        assert_eq!(
            host,
            Some(HostTicks {
                busy: 163,
                idle: 4050
            })
        );
        assert_eq!(HostTicks::parse("cpu  1 2 three\n"), None);
        assert_eq!(HostTicks::parse("intr 5\n"), None);
    }

    #[test]
    fn process_ticks_are_parsed() {
        let stat = "4711 (a) b (c) S 1 4711 4711 0 -1 4194560 900 0 1 0 250 31 7 8 20 0 9 0 100 0";
        assert_eq!(process_ticks(stat), Some(281));
        assert_eq!(process_ticks("4711 (a) S 1 2 3"), None);
        assert_eq!(process_ticks(""), None);
        let own = std::process::id();
        assert!(process_cpu_seconds(&[own]) <= process_cpu_seconds(&[own, own]));
        assert!(process_cpu_seconds(&[own]).is_some());
        // No process has this id.
        assert_eq!(process_cpu_seconds(&[own, u32::MAX]), None);
    }

    #[test]
    fn node_cpu_seconds_are_parsed() {
        let page = "# TYPE process_cpu_seconds counter\nprocess_cpu_seconds_total 12.75\n";
        assert_eq!(cpu_seconds(page), Some(12.75));
        assert_eq!(cpu_seconds("process_threads 3\n"), None);
    }

    #[test]
    fn usage_is_difference_of_snapshots() {
        let ticks = rustix::param::clock_ticks_per_second();
        let at = Instant::now();
        let earlier = CpuSnapshot {
            at,
            host: Some(HostTicks { busy: 0, idle: 0 }),
            nodes: Some(1.0),
        };
        let later = CpuSnapshot {
            at: at + Duration::from_secs(2),
            host: Some(HostTicks {
                busy: 3 * ticks,
                idle: ticks,
            }),
            nodes: Some(2.0),
        };
        let spent = later.since(&earlier);
        assert_eq!(spent.host, Some(1.5));
        assert_eq!(spent.idle_percent, Some(25.0));
        assert_eq!(spent.nodes, Some(0.5));
        let restarted = CpuSnapshot {
            nodes: Some(0.5),
            ..later
        };
        assert_eq!(restarted.since(&earlier).nodes, None);
    }
}
