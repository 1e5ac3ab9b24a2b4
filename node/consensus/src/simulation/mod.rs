//! Simulated cluster (feature `simulation`): the real consensus code with a simulated network, disk
//! and clock.
//!
//! A simulation uses one thread, on which turmoil runs all hosts in turn, in simulated time. While
//! the guard returned by [`enter`] exists, everything that is started on this thread is part of the
//! simulation:
//!
//! - No other threads are used. Blocking work, and work that normally has its own thread, runs on
//!   the runtime of the host.
//! - Disks are simulated by `quorun_storage::simulation`. [`crash`] discards unsynced writes.
//! - Connections are turmoil's ([`net`]).
//! - Random values come from the seed: election timeouts, the duration of disk syncs, and the data
//!   that survives a crash.
//!
//! The simulation also checks invariants across all nodes, which no single node can check.
//! [`violations`] returns the violations found:
//!
//! - All nodes apply the same log.
//! - A batch is committed in the term of the leader that stamped it.
//! - No batch is stamped with a time in the future.
//!
//! In a build with this feature, threads outside a simulation behave as usual.

pub(crate) mod net;
mod rng;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use quorun_ledger::{Batch, Record as _};
use quorun_model::NodeId;
pub(crate) use quorun_storage::simulation::active;
use quorun_storage::simulation::{self as disks, random};
pub use quorun_storage::simulation::{DiskFault, crash, disk_fault, slow_disks, sync_times};
use rand::RngExt as _;

pub(crate) use self::rng::SimulationRng;

/// A fault of a host's connections that a partition cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortFault {
    /// Nothing reaches the host's peer port. Its own calls work.
    Blocked,
    /// The host can connect and send, but receives no byte, as behind a broken proxy.
    Deaf,
}

struct World {
    port_faults: BTreeMap<IpAddr, PortFault>,
    /// A leader delays one in this many batches before it writes them.
    late_batches: u32,
    /// Clock errors in milliseconds, by node. Positive if the clock is ahead.
    wrong_clocks: BTreeMap<NodeId, i64>,
    /// Term and batch digest of every entry that any node has applied, by index.
    applied: BTreeMap<u64, (u64, Option<Digest>)>,
    /// Terms of the leaders that stamped a batch, by its digest.
    stamped: BTreeMap<Digest, BTreeSet<u64>>,
    violations: Vec<String>,
    /// Number of attempted connections.
    connections: usize,
}

type Digest = (usize, u32);

fn digest(batch: &[u8]) -> Digest {
    (batch.len(), crc32fast::hash(batch))
}

/// Default for [`late_batches`].
pub const LATE_BATCHES: u32 = 100;

/// Maximum time in milliseconds by which a batch may be stamped ahead of the true time while most
/// clocks are right.
const AHEAD_MS: u64 = 100;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

fn with<T>(act: impl FnOnce(&mut World) -> T) -> Option<T> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(act))
}

/// Guard of a simulation, which ends when the guard is dropped.
#[derive(Debug)]
pub struct Entered {
    _disks: disks::Entered,
}

impl Drop for Entered {
    fn drop(&mut self) {
        WORLD.set(None);
    }
}

/// Starts a simulation on this thread.
///
/// # Panics
/// Panics if this thread already runs a simulation.
#[must_use]
pub fn enter(seed: u64) -> Entered {
    let entered = Entered {
        _disks: disks::enter(seed),
    };
    WORLD.set(Some(World {
        port_faults: BTreeMap::new(),
        late_batches: LATE_BATCHES,
        wrong_clocks: BTreeMap::new(),
        applied: BTreeMap::new(),
        stamped: BTreeMap::new(),
        violations: Vec::new(),
        connections: 0,
    }));
    entered
}

/// Makes leaders delay one in `of` batches from now on, between their scheduling decision and the
/// write to the log.
pub fn late_batches(of: u32) {
    with(|world| world.late_batches = of);
}

/// Sets the error of a node's wall clock from now on, in milliseconds. Positive if the clock is
/// ahead.
pub fn wrong_clock(node: NodeId, ahead_ms: i64) {
    with(|world| world.wrong_clocks.insert(node, ahead_ms));
}

/// Begins or ends a fault of a host's connections.
pub fn port_fault(host: IpAddr, fault: Option<PortFault>) {
    with(|world| match fault {
        Some(fault) => world.port_faults.insert(host, fault),
        None => world.port_faults.remove(&host),
    });
}

fn port_fault_of(host: IpAddr) -> Option<PortFault> {
    with(|world| world.port_faults.get(&host).copied()).flatten()
}

/// Returns the true time in Unix milliseconds, or `None` if this thread does not run a simulation
/// or no host is running.
fn true_ms() -> Option<u64> {
    let since = active().then(turmoil::since_epoch)??;
    Some(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the wall clock of a simulated node in Unix milliseconds, or `None` if this thread does
/// not run a simulation.
pub(crate) fn now_ms(node: NodeId) -> Option<u64> {
    let now = true_ms()?;
    let ahead = with(|world| world.wrong_clocks.get(&node).copied()).flatten();
    Some(now.saturating_add_signed(ahead.unwrap_or(0)))
}

/// Records that a leader has stamped a batch with its time and its set of eligible nodes. Sometimes
/// delays the write that follows, for long enough that the others can elect a new leader.
pub(crate) async fn stamped(term: u64, batch: &[u8]) {
    let late_batches = with(|world| {
        world.stamped.entry(digest(batch)).or_default().insert(term);
        world.late_batches
    });
    let pause = late_batches.and_then(|of| {
        random(|rng| {
            let paused = rng.random_ratio(1, of);
            paused.then(|| Duration::from_millis(rng.random_range(0..3_000)))
        })
    });
    if let Some(pause) = pause.flatten() {
        tokio::time::sleep(pause).await;
    }
}

/// Checks the invariants for an entry that a node applies.
pub(crate) fn applied(index: u64, term: u64, batch: Option<&[u8]>) {
    if !active() {
        return;
    }
    let stamped_ms = batch
        .and_then(|batch| Batch::from_record(batch).ok())
        .map(|batch: Batch| batch.time_ms);
    let batch = batch.map(digest);
    let ahead = stamped_ms
        .zip(true_ms())
        .map(|(stamped, now)| stamped.saturating_sub(now));
    with(|world| {
        if let Some(ahead) = ahead.filter(|ahead| *ahead > AHEAD_MS) {
            world.violations.push(format!(
                "entry {index} is dated {ahead} ms ahead of its time"
            ));
        }
        let first = *world.applied.entry(index).or_insert((term, batch));
        if first != (term, batch) {
            world.violations.push(format!(
                "entry {index} was applied as {first:?} and as {:?}",
                (term, batch)
            ));
        }
        let stamps = batch.and_then(|batch| world.stamped.get(&batch));
        if let Some(stamps) = stamps
            && !stamps.contains(&term)
        {
            world.violations.push(format!(
                "entry {index} was stamped in term {stamps:?} and committed in term {term}"
            ));
        }
    });
}

/// Returns the violations found so far.
#[must_use]
pub fn violations() -> Vec<String> {
    with(|world| world.violations.clone()).unwrap_or_default()
}

fn connecting() {
    with(|world| world.connections += 1);
}

/// Returns the number of attempted connections.
#[must_use]
pub fn connections() -> usize {
    with(|world| world.connections).unwrap_or(0)
}

/// Returns the number of applied entries.
#[must_use]
pub fn entries() -> usize {
    with(|world| world.applied.len()).unwrap_or(0)
}
