//! Invariants over the executions that the programs themselves recorded.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant, UNIX_EPOCH};

use super::FinalState;
use crate::chaos::cluster::TWIN;
use crate::chaos::faults::FaultRecord;
use crate::chaos::history::{History, Invariant};

/// Longest allowed overlap of two executions: the time until a silent node counts as lost, and
/// until its executions have been killed.
const MAX_OVERLAP: Duration = Duration::from_secs(4);

/// One execution, as recorded by the program itself.
#[derive(Clone, Debug, PartialEq)]
pub struct Execution {
    /// Number of the job.
    pub job: u64,
    /// Place of the node.
    pub node: u64,
    /// Process id.
    pub pid: u32,
    /// Start time, in Unix seconds.
    pub began: f64,
    /// End time, in Unix seconds. `None` if the program was killed.
    pub ended: Option<f64>,
}

/// Parses the records that the programs have written.
#[must_use]
pub fn read_executions(text: &str) -> Vec<Execution> {
    let mut all: Vec<Execution> = Vec::new();
    let mut open: HashMap<(u64, u64, &str), usize> = HashMap::new();
    for line in text.lines() {
        // A program that is killed while it writes leaves half a line, and the next record follows it.
        let start = line.rfind(" job-").and_then(|name| name.checked_sub(1));
        let line = start.and_then(|start| line.get(start..)).unwrap_or(line);
        let mut words = line.splitn(5, ' ');
        let mut word = || words.next().unwrap_or_default();
        let (mark, name, pid, time, directory) = (word(), word(), word(), word(), word());
        let Some(job) = name.strip_prefix("job-").and_then(|n| n.parse().ok()) else {
            continue;
        };
        if directory.contains(TWIN) {
            continue;
        }
        let node = directory
            .split('/')
            .find_map(|part| part.strip_prefix("node")?.parse().ok())
            .unwrap_or(0);
        let Ok(time) = time.parse::<f64>() else {
            continue;
        };
        if mark == "b" {
            open.insert((job, node, pid), all.len());
            all.push(Execution {
                job,
                node,
                pid: pid.parse().unwrap_or_default(),
                began: time,
                ended: None,
            });
        } else if let Some(at) = open.remove(&(job, node, pid)) {
            all[at].ended = Some(time);
        }
    }
    all
}

/// Statistics of the executions.
#[derive(Clone, Debug, Default)]
pub struct ExecutionStats {
    /// Number of executions.
    pub executions: u64,
    /// Jobs that were executed more than once.
    pub again: u64,
    /// Pairs of executions of one job that overlapped.
    pub overlaps: u64,
    /// Times from the death of the executing node to the start of the job's next execution.
    pub reassigned: Vec<Duration>,
}

fn unix(at: Instant) -> f64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_secs_f64() - at.elapsed().as_secs_f64()
}

/// Checks the recorded executions against the ledger and the injected faults.
///
/// `names` has the ids of all nodes that each place has had.
pub fn check_executions(
    history: &History,
    text: &str,
    settled: &FinalState,
    faults: &[FaultRecord],
    names: &BTreeMap<u64, Vec<u64>>,
) -> ExecutionStats {
    let all = read_executions(text);
    let mut of: BTreeMap<u64, Vec<Execution>> = BTreeMap::new();
    for execution in &all {
        of.entry(execution.job).or_default().push(execution.clone());
    }
    let mut executed = ExecutionStats {
        executions: all.len() as u64,
        ..ExecutionStats::default()
    };
    let injected: Vec<(f64, f64, &FaultRecord)> = faults
        .iter()
        .filter_map(|done| Some((unix(done.injected_at?), unix(done.ended), done)))
        .collect();
    for (job, runs) in &of {
        let Some(attempts) = settled.attempts.get(job) else {
            continue;
        };
        if runs.len() as u64 > *attempts {
            let what = format!(
                "job {job} was executed {} times: {runs:?}, with {attempts} attempts",
                runs.len()
            );
            history.violated(Invariant::I4, what);
        }
        if runs.len() > 1 {
            executed.again += 1;
        }
        let mut runs = runs.clone();
        runs.sort_by(|a, b| a.began.total_cmp(&b.began));
        for pair in runs.windows(2) {
            let (one, next) = (&pair[0], &pair[1]);
            if let Some(end) = one.ended.filter(|end| *end > next.began) {
                executed.overlaps += 1;
                let overlap = end - next.began;
                let excused = injected.iter().any(|(from, to, done)| {
                    // Either node may be the affected one, because it may also start its execution
                    // after the other.
                    let touched = [one.node, next.node].map(|node| done.nodes.contains(&node));
                    touched.contains(&true) && *from <= end && *to + 30.0 >= next.began
                });
                if overlap > MAX_OVERLAP.as_secs_f64() && !excused {
                    let what =
                        format!("two executions of job {job} overlap by {overlap:.1} s: {runs:?}");
                    history.violated(Invariant::I5, what);
                }
            }
            let killed = injected.iter().find(|(at, _, done)| {
                done.step.kind.kills()
                    && done.nodes.contains(&one.node)
                    && one.began <= *at
                    && *at <= next.began
                    && one.ended.is_none_or(|end| end <= *at)
            });
            if let Some((at, _, _)) = killed {
                executed
                    .reassigned
                    .push(Duration::from_secs_f64((next.began - at).max(0.0)));
            }
        }
    }
    for (job, (pid, node)) in &settled.results {
        // The accepted attempt was the current one, so it ran on the node that the ledger names.
        let runs = of.get(job).map_or(&[][..], Vec::as_slice);
        let reserved = runs.iter().any(|run| {
            let names = names.get(&run.node).map_or(&[][..], Vec::as_slice);
            run.pid == *pid && names.contains(node)
        });
        if !reserved {
            let what = format!(
                "the result of job {job} is from process {pid}, which was not the attempt of node {node}: {runs:?}"
            );
            history.violated(Invariant::I4, what);
        }
    }
    for (job, verdict) in &settled.verdicts {
        let ran = of.contains_key(job);
        if !ran && !matches!(verdict.as_str(), "cancelled" | "internal_error") {
            let what = format!("job {job} has the verdict {verdict} and was never executed");
            history.violated(Invariant::I4, what);
        }
    }
    executed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_behind_half_a_line_is_read() {
        let all = read_executions("e job-1 7 17b job-2 8 18.5 /a/node3/b\n");
        let read = all.iter().map(|run| (run.job, run.pid, run.node));
        assert_eq!(Vec::from_iter(read), [(2, 8, 3)]);
    }

    #[test]
    fn execution_records_are_parsed() {
        let text = "b job-1 10 100.5 /tmp/x/node2/sandboxes/1/box\n\
                    b job-1 11 101.5 /tmp/x/node3/sandboxes/1/box\n\
                    e job-1 10 104.5 /tmp/x/node2/sandboxes/1/box\n\
                    b probe 9 1.0 /tmp/x/node3/sandboxes/1/box\n";
        let all = read_executions(text);
        assert_eq!(all.len(), 2);
        assert_eq!((all[0].node, all[0].ended), (2, Some(104.5)));
        assert_eq!((all[1].node, all[1].ended), (3, None));
    }

    #[test]
    fn executions_are_compared_with_ledger() {
        let text = "b job-1 10 100.0 /x/node2/b\nb job-1 11 101.0 /x/node3/b\ne job-1 10 109.0 /x/node2/b\n";
        let settled = FinalState {
            attempts: HashMap::from([(1, 1)]),
            verdicts: HashMap::from([(1, "accepted".to_owned()), (2, "accepted".to_owned())]),
            ..FinalState::default()
        };
        let violated = |settled: &FinalState| {
            let history = History::default();
            let names = BTreeMap::from([(2, vec![2]), (3, vec![3])]);
            let executed = check_executions(&history, text, settled, &[], &names);
            assert_eq!((executed.again, executed.overlaps), (1, 1));
            let all = history.violations();
            all.iter().map(|v| v.invariant).collect::<Vec<_>>()
        };
        use Invariant::{I4, I5};
        assert_eq!(violated(&settled), [I4, I5, I4]);
        let with = |pid, node| FinalState {
            attempts: HashMap::from([(1, 2)]),
            results: HashMap::from([(1, (pid, node))]),
            ..FinalState::default()
        };
        assert_eq!(violated(&with(11, 3)), [I5]);
        assert_eq!(violated(&with(10, 3)), [I5, I4], "of another attempt");
    }
}
