//! The process crashes, or the power fails, at any call that changes the disk.

use quorun_tests::say;
use quorun_tests::shim::Fired;

use super::store::StoreFixture;
use super::trials;

/// Number of jobs, enough for two snapshots and purges.
const JOBS: u64 = 90;

/// Returns the number of calls in a run without faults.
fn calls() -> u64 {
    let mut place = StoreFixture::new();
    place.shim.track(true);
    let said = place.work(JOBS);
    assert!(said.finished, "{said:?}");
    assert_eq!(said.accepted.len() as u64, JOBS);
    let calls = place.shim.calls();
    place.whole("nothing");
    calls
}

/// Returns a sample of the calls, spread evenly.
fn spread(calls: u64) -> impl Iterator<Item = u64> {
    let trials = trials();
    (0..trials).map(move |n| 1 + n * calls / trials)
}

#[test]
fn kill_at_any_call_loses_nothing() {
    let calls = calls();
    let mut again = 0;
    for call in spread(calls) {
        let mut place = StoreFixture::new();
        place.shim.kill_at(call);
        place.work(JOBS);
        // Runs differ slightly, so this one may have ended before that call.
        if place.shim.fired() != Some(Fired::Killed) {
            place.shim.clear();
        }
        // Crash again during the recovery.
        place.shim.kill_at(1 + call % 40);
        place.work(3);
        again += u64::from(place.shim.fired() == Some(Fired::Killed));
        place.shim.clear();
        place.whole(&format!("a kill at call {call} of {calls}"));
    }
    say(&format!(
        "killed at {} calls spread over {calls}, and again {again} times at the next start: nothing lost",
        trials()
    ));
    assert!(again > 0);
}

#[test]
fn power_loss_at_any_call_loses_nothing() {
    let calls = calls();
    let (mut failures, mut undone) = (0, 0);
    for (seed, call) in spread(calls).enumerate() {
        let mut place = StoreFixture::new();
        place.shim.track(true);
        // Every third time all unsynced data is lost, otherwise a random part.
        let seed = if seed % 3 == 0 { 0 } else { seed as u64 };
        place.shim.power_loss_at(call, seed);
        let said = place.work(JOBS);
        if place.shim.fired() == Some(Fired::PowerLost) {
            assert_eq!(said.status.unwrap().code(), Some(137));
            failures += 1;
        }
        undone += place.shim.undone();
        // Fail again during the recovery.
        place.shim.power_loss_at(1 + call % 40, seed);
        place.work(3);
        failures += u64::from(place.shim.fired() == Some(Fired::PowerLost));
        undone += place.shim.undone();
        place.shim.clear();
        place.whole(&format!(
            "a power failure at call {call} of {calls}, seed {seed}"
        ));
    }
    say(&format!(
        "{failures} power failures at calls spread over {calls}, {undone} sectors and names taken back: nothing lost"
    ));
    assert!(failures >= trials() && undone > 0);
}

/// Large jobs fill the write-ahead files several times, and the databases reuse their space.
#[test]
fn power_loss_while_space_is_reused_loses_nothing() {
    let mut undone = 0;
    for trial in 0..trials().div_ceil(4) {
        let mut place = StoreFixture::of_large_jobs();
        place.shim.track(true);
        let mut running = place.start(1_000_000);
        let enough = 60 + 7 * usize::try_from(trial).unwrap();
        running.read(|said| said.accepted.len() >= enough);
        place.shim.power_loss_now(trial);
        let said = running.end();
        place.remember(&said);
        undone += place.shim.undone();
        place.shim.clear();
        place.whole(&format!("a power failure after {enough} large jobs"));
    }
    say(&format!("{undone} sectors and names taken back"));
    assert!(undone > 0);
}

/// At a start, sled replaces its page table and erases segments that the old one needs.
#[test]
fn new_page_table_survives_power_loss() {
    let mut place = StoreFixture::new();
    let log = place.data().join("log");
    let page_tables = || {
        let files = std::fs::read_dir(&log).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        Vec::from_iter(names.filter(|name| name.starts_with("snap.")))
    };
    place.shim.track(true);
    assert!(place.work(20).finished);
    let old = page_tables();
    let mut running = place.start(1_000_000);
    running.read(|said| !said.accepted.is_empty());
    let new = page_tables();
    assert_ne!(new, old);
    place.shim.power_loss_now(0);
    let said = running.end();
    place.remember(&said);
    place.shim.clear();
    assert_eq!(page_tables(), new);
    place.whole("a power failure after a restart");
}

/// Shows that the previous tests can fail: if syncs do nothing, a power loss drops accepted jobs,
/// and the test detects it.
#[test]
fn ignored_syncs_are_detected() {
    let mut caught = 0;
    for seed in 0..4 {
        let mut place = StoreFixture::new();
        place.shim.track(true);
        assert!(place.work(20).finished);
        place.shim.ignore_syncs(true);
        let mut running = place.start(1_000_000);
        running.read(|said| said.accepted.len() > 30);
        place.shim.power_loss_now(seed);
        let said = running.end();
        place.remember(&said);
        place.shim.clear();
        let after = place.look();
        caught += u32::from(after.refused.is_some() || !after.lost.is_empty());
    }
    say(&format!("a disk that lies: caught {caught} times of 4"));
    assert!(caught > 0);
}

#[test]
fn each_change_is_synced() {
    let mut place = StoreFixture::new();
    place.shim.only("/log/write-ahead.");
    // One by one, so that no job shares the sync of another.
    let mut syncs = Vec::new();
    for _ in 0..12 {
        let said = place.work(1);
        assert!(said.finished && said.accepted.len() == 1, "{said:?}");
        syncs.push(place.shim.syncs());
    }
    say(&format!("syncs of a start with one job: {syncs:?}"));
    // The vote of the election, its first entry, and the job.
    assert!(syncs.iter().all(|syncs| *syncs >= 3), "{syncs:?}");
    place.whole("counting");
}
