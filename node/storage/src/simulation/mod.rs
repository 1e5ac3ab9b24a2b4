//! Simulated disks (feature `simulation`). For tests only.
//!
//! While the guard returned by [`enter`] exists, the stores that are opened on this thread are part
//! of a simulation:
//!
//! - They use no other threads.
//! - The log's database is an in-memory [image](disk), and so are its write-ahead [files](file).
//!   [`crash`] discards their unsynced writes. The few other files (the watermark, the SSTables and
//!   their manifest) are real. The code that writes them is never interrupted here; separate tests
//!   cover crashes during those writes.
//! - The duration of syncs and the data that survives a crash come from the seed.
//!
//! In a build with this feature, threads outside a simulation behave as usual.

pub(crate) mod disk;
pub(crate) mod file;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::watch;

/// Number of reads of records in this process, also outside a simulation.
pub static LEDGER_READS: AtomicU64 = AtomicU64::new(0);
/// Number of records that were written or removed in this process.
pub static LEDGER_WRITES: AtomicU64 = AtomicU64::new(0);

const EIO: i32 = 5;
const BURST: Duration = Duration::from_millis(2_300);

/// A fault of the syncs of one node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// No sync returns until the fault ends.
    Stalled,
    /// Each sync takes about this long.
    Slow(Duration),
    /// Every third sync stalls, for less than the time after which a disk counts as stalled.
    Bursts,
    /// Each sync fails with EIO.
    Failing,
}

struct World {
    rng: SmallRng,
    disks: BTreeMap<PathBuf, disk::Image>,
    files: BTreeMap<PathBuf, file::Image>,
    /// Durations of a sync on a disk without a fault.
    sync_times: RangeInclusive<Duration>,
    /// Number of syncs on disks that stall in bursts.
    syncs: u64,
    /// Faults by data directory.
    faults: BTreeMap<PathBuf, watch::Sender<Option<DiskFault>>>,
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

fn with<T>(act: impl FnOnce(&mut World) -> T) -> Option<T> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(act))
}

/// Returns whether this thread runs a simulation.
#[must_use]
pub fn active() -> bool {
    WORLD.with_borrow(Option::is_some)
}

/// Guard of a simulation, which ends when the guard is dropped.
#[derive(Debug)]
pub struct Entered {
    not_send: PhantomData<*const ()>,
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
    assert!(!active(), "this thread simulates already");
    WORLD.set(Some(World {
        rng: SmallRng::seed_from_u64(seed),
        disks: BTreeMap::new(),
        files: BTreeMap::new(),
        sync_times: Duration::ZERO..=Duration::from_millis(4),
        syncs: 0,
        faults: BTreeMap::new(),
    }));
    Entered {
        not_send: PhantomData,
    }
}

/// Draws random values from the seed of the simulation. Returns `None` if this thread does not run
/// one.
pub fn random<T>(draw: impl FnOnce(&mut SmallRng) -> T) -> Option<T> {
    with(|world| draw(&mut world.rng))
}

/// Sets the maximum duration of a sync from now on.
pub fn slow_disks(slowest_sync: Duration) {
    sync_times(Duration::ZERO..=slowest_sync);
}

/// Sets the durations of a sync from now on.
pub fn sync_times(times: RangeInclusive<Duration>) {
    with(|world| world.sync_times = times);
}

/// Discards the unsynced writes of all databases and files below a directory, as a power failure does.
/// Returns the number of writes that were at risk. The node must have been stopped before.
pub fn crash(data_dir: &Path) -> usize {
    let lost = with(|world| {
        let mut at_risk = 0;
        for (path, image) in &mut world.disks {
            if path.starts_with(data_dir) {
                at_risk += image.at_risk();
                *image = image.after_crash(&mut world.rng);
            }
        }
        for (path, image) in &mut world.files {
            if path.starts_with(data_dir) {
                at_risk += image.at_risk();
                *image = image.after_crash(&mut world.rng);
            }
        }
        at_risk
    });
    lost.unwrap_or(0)
}

/// Begins or ends a fault of the disk of a data directory.
pub fn disk_fault(data_dir: &Path, fault: Option<DiskFault>) {
    with(|world| {
        let current = world.faults.entry(data_dir.to_owned()).or_default();
        current.send_replace(fault);
    });
}

/// Waits for as long as a sync in a data directory takes, and returns its result.
pub(crate) async fn sync(data_dir: &Path) -> io::Result<()> {
    let drawn = with(|world| {
        let faults = world.faults.entry(data_dir.to_owned()).or_default();
        if *faults.borrow() == Some(DiskFault::Bursts) {
            world.syncs += 1;
        }
        let durations = match *faults.borrow() {
            Some(DiskFault::Slow(usual)) => usual * 3 / 4..=usual * 5 / 4,
            Some(DiskFault::Bursts) if world.syncs.is_multiple_of(3) => BURST..=BURST,
            _ => world.sync_times.clone(),
        };
        (world.rng.random_range(durations), faults.subscribe())
    });
    let Some((duration, mut faults)) = drawn else {
        return Ok(());
    };

    tokio::time::sleep(duration).await;
    let fault = faults.wait_for(|fault| *fault != Some(DiskFault::Stalled));
    if fault
        .await
        .is_ok_and(|fault| *fault == Some(DiskFault::Failing))
    {
        return Err(io::Error::from_raw_os_error(EIO));
    }
    Ok(())
}
