//! The time of live sessions.

use quorun_ledger::Command;
use quorun_ledger::usage::DAY_MS;
use quorun_ledger::view::UsageFilter;

use super::fixture::{Cluster, saved};
use crate::common::ALL_USAGE;

/// Lets time pass, and returns the time of sessions on each day.
fn after(cluster: &mut Cluster, ms: u64) -> Vec<u64> {
    cluster.ledger.time_ms += ms;
    cluster.apply(Command::SettleUsage { limit: 9 });
    let days = cluster.ledger.usage(&UsageFilter {
        by_day: true,
        ..ALL_USAGE
    });
    days.iter().map(|used| used.session_ms).collect()
}

#[test]
fn session_counts_while_it_is_live() {
    let (mut cluster, session) = Cluster::with_session();
    assert_eq!(after(&mut cluster, DAY_MS - 6_000), [0]);

    cluster.run(session, saved((1, 1), &[]));
    let is_due = |at_ms| cluster.ledger.view().is_usage_due(at_ms).unwrap();
    assert!(!is_due(DAY_MS) && is_due(DAY_MS + 5_000));
    assert_eq!(after(&mut cluster, 12_000), [5_000, 7_000]);
    assert_eq!(after(&mut cluster, 0), [5_000, 7_000]);

    cluster.ledger.time_ms += 2_000;
    cluster.pause(session, true);
    assert_eq!(after(&mut cluster, 30_000), [5_000, 9_000]);
}

#[test]
fn session_does_not_count_on_a_lost_node() {
    let (mut cluster, session) = Cluster::with_session();
    cluster.run(session, saved((1, 1), &[]));
    cluster.ledger.time_ms += 3_000;
    cluster.apply(Command::NodeSilent {
        node: 1,
        incarnation: 1,
    });
    assert_eq!(after(&mut cluster, 20_000), [3_000]);

    assert_eq!(cluster.start(session).node, Some(2));
    cluster.apply(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
    assert_eq!(after(&mut cluster, 4_000), [7_000]);
    // The whole cluster is down for an hour.
    assert_eq!(after(&mut cluster, 3_600_000), [67_000]);
}
