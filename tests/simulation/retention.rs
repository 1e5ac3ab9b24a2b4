//! Retention under faults: no job or run is removed early, and in the end all are, with their
//! sessions. Ages are measured in true time, which no node knows.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_engine::limits::MIN_RETENTION;
use quorun_ledger::StoreError;
use quorun_model::JobId;

use super::client::Load;
use super::cluster::Cluster;
use super::storm::Storm;
use super::summary::Summary;

/// Retention of the jobs. The scheduler keeps every job for [`MIN_RETENTION`], and must not mistake
/// that for it.
const RETENTION: Duration = MIN_RETENTION.saturating_add(Duration::from_secs(8));
/// Time at which the clients stop.
const WORK: Duration = Duration::from_secs(12);
/// Time at which the faults stop. Most jobs expire before it.
const FAULTS: Duration = Duration::from_secs(50);
/// Time by which all must be removed.
const END: Duration = Duration::from_secs(150);
/// Interval between two searches for removed jobs.
const CHECK_EVERY: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Removals {
    /// Applied index of the last search.
    index: u64,
    present: BTreeSet<JobId>,
}

impl Removals {
    /// Checks the age of the jobs that have gone since the last call.
    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        let ledgers = cluster.nodes.iter().filter_map(|node| {
            let handle = node.handle.borrow().clone()?;
            Some((handle.state().ok()?.0, handle))
        });
        let newer = ledgers.filter(|(index, _)| *index > self.index);
        let Some((index, handle)) = newer.max_by_key(|(index, _)| *index) else {
            return Ok(());
        };
        self.index = index;

        let history = cluster.history.lock().unwrap();
        for (job, unfinished_at) in &history.unfinished_at {
            let record = handle.view().job(*job).map_err(|error| error.to_string())?;
            let age = cluster.sim.elapsed().saturating_sub(*unfinished_at);
            if record.is_some() {
                self.present.insert(*job);
            } else if self.present.remove(job) && age < RETENTION {
                return Err(format!("{job} was removed after {age:?} of {RETENTION:?}"));
            }
        }
        Ok(())
    }
}

/// Returns what a ledger still holds, by kind.
fn remains(handle: &Handle) -> Result<Vec<(&'static str, u64)>, StoreError> {
    let view = handle.view();
    let counters = view.counters()?;
    let nodes = view.nodes()?;

    // Segments stay for an hour in any case. They go then unless something still needs them.
    let mut needed_files = 0;
    let mut last = None;
    while let Some(hash) = view.next_file(last)? {
        needed_files += u64::from(view.needed_file(None, hash)?.is_some());
        last = Some(hash);
    }

    let mut remains = vec![
        (
            "jobs",
            counters.queued + counters.running + counters.finished,
        ),
        ("bytes of jobs", counters.finished_bytes),
        ("needed files", needed_files),
        ("sessions", view.sessions(None)?),
        (
            "bytes of the quota",
            view.bytes_of("")? - view.files_of("")?.bytes,
        ),
        (
            "reserved MiB",
            nodes.iter().map(|node| node.hosting.reserved_mb).sum(),
        ),
    ];
    remains.retain(|(_, count)| *count > 0);
    Ok(remains)
}

pub(super) fn run(seed: u64) -> Result<Summary, String> {
    let load = Load {
        retention: RETENTION,
        ..Load::for_storm()
    };
    let mut storm = Storm::new(seed, FAULTS, load)?;
    let mut removals = Removals::default();
    while storm.cluster.sim.elapsed() < FAULTS {
        let now = storm.cluster.sim.elapsed();
        storm.cluster.load.is_over.set(now >= WORK);
        storm.run_until(now + CHECK_EVERY)?;
        removals.check(&storm.cluster)?;
    }

    let mut cluster = storm.end();
    cluster.settle()?;
    let handle = cluster.nodes[0].handle.borrow().clone().unwrap();
    loop {
        removals.check(&cluster)?;
        let remains = remains(&handle).map_err(|error| error.to_string())?;
        if remains.is_empty() {
            return cluster.summary();
        }
        if cluster.sim.elapsed() > END {
            return Err(format!("not removed after {END:?}: {remains:?}"));
        }
        cluster.run_for(CHECK_EVERY)?;
    }
}
