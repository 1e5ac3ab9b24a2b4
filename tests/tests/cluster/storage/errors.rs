//! The disk is full, fails, or writes less than requested.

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

type Fault = fn(&Shim);

#[test]
fn disk_error_stops_node_without_loss() {
    let faults: [(&str, Fault, &str); 5] = [
        ("no room", |shim| shim.disk_full(true), "No space left"),
        (
            "no room soon",
            |shim| shim.disk_full_after(20_000),
            "No space left",
        ),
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
            if name != "no room soon" {
                let said = place.start(1).end();
                assert!(said.accepted.is_empty(), "{name}: {said:?}");
                let why = said.refused.or(said.stopped).unwrap_or_default();
                assert!(
                    why.contains(expected) && !why.contains("lost"),
                    "{name}: {why}"
                );
            }
            place.shim.clear();
            place.whole(name);
            // The node works again.
            assert!(place.work(5).finished, "{name}");
            place.whole(name);
        }
        say(&format!("{name}: ends the node, nothing lost"));
    }
}
