//! The disk is full, fails, or writes less than requested.

use quorun_harness::by_profile;
use quorun_tests::shim::Lack;
use quorun_tests::{Shim, say};

use super::store::StoreFixture;

#[test]
fn short_writes_are_harmless() {
    let mut place = StoreFixture::new();
    place.shim.short_writes(true);
    let said = place.work(90);
    assert!(said.finished && said.accepted.len() == 90, "{said:?}");
    assert!(place.shim.faults() > 100);
    place.whole("short writes");
}

/// Large jobs make sled write, also from its own threads, and reuse the write-ahead files. The power
/// failure shows whether all that was accepted during and after the lack is on disk.
#[test]
fn lack_of_room_loses_nothing() {
    let mut trials = 0;
    for lack in [Lack::Blocks, Lack::LateBlocks] {
        for part in by_profile(&["/log/db"][..], &["/log/db", "/log", "/ledger", ""]) {
            for after in by_profile(3..4, 0..8) {
                let mut place = StoreFixture::of_large_jobs();
                place.shim.track(true);
                let mut running = place.start(1_000_000);
                running.read(|said| said.accepted.len() > 4 * after as usize);
                place.shim.only(part);
                place.shim.lack(lack, after, 1 + after % 4);
                running.read(|_| place.shim.is_lack_over());
                let enough = running.said.accepted.len() + 8 + 4 * after as usize;
                running.read(|said| said.accepted.len() >= enough);

                let what = format!("a lack of {lack:?} after {after} calls on {part:?}");
                assert!(
                    running.said.accepted.len() >= enough,
                    "{what}: {:?}",
                    running.said
                );
                place.shim.power_loss_now(u64::from(after % 3));
                let said = running.end();
                place.remember(&said);
                place.shim.clear();
                place.whole(&what);
                trials += 1;
            }
        }
    }
    say(&format!(
        "{trials} lacks of room, each with a power failure after it: nothing lost"
    ));
}

type Fault = fn(&Shim);

#[test]
fn disk_error_stops_node_without_loss() {
    let faults: [(&str, Fault, &str); 3] = [
        (
            "writes fail",
            |shim| shim.fail_writes(true),
            "Input/output error",
        ),
        (
            "syncs fail",
            |shim| shim.fail_syncs(true),
            "Input/output error",
        ),
        (
            "syncs of the write-ahead files fail",
            |shim| {
                shim.only("/log/write-ahead.");
                shim.fail_syncs(true);
            },
            "Input/output error",
        ),
    ];
    for (name, fault, expected) in faults {
        for after in [1, 15, 60] {
            let mut place = StoreFixture::new();
            let mut running = place.start(1_000_000);
            running.read(|said| said.accepted.len() >= after);
            fault(&place.shim);
            let said = running.end();
            place.remember(&said);
            let stopped = said.stopped.as_deref().unwrap_or_default();
            assert!(stopped.contains(expected), "{name} after {after}: {said:?}");
            // The node does not start either while the fault persists.
            let said = place.start(1).end();
            assert!(said.accepted.is_empty(), "{name}: {said:?}");
            let why = said.refused.or(said.stopped).unwrap_or_default();
            assert!(
                why.contains(expected) && !why.contains("lost"),
                "{name}: {why}"
            );
            place.shim.clear();
            place.whole(name);
            // The node works again.
            assert!(place.work(5).finished, "{name}");
            place.whole(name);
        }
        say(&format!("{name}: ends the node, nothing lost"));
    }
}
