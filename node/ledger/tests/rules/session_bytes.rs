//! The last runs of sessions in the quota of their owner.

use quorun_ledger::session::SessionSettings;
use quorun_ledger::{Command, Rejection, Reply, stored_size};

use crate::common::{Ledger, complete, file, id, invariants::check_hash, node_up};
use crate::rules::session_records::{QUOTA, create, next, settings};

fn started() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.run(node_up(1, 1, 9));
    ledger
}

/// Returns the bytes of last runs, and those of the other finished jobs.
fn counted(ledger: &Ledger) -> (u64, u64) {
    let counters = ledger.view().counters().unwrap();
    assert_eq!(ledger.view().bytes_of("").unwrap(), counters.session_bytes);
    (counters.session_bytes, counters.finished_bytes)
}

#[test]
fn each_finished_run_counts_towards_one_limit() {
    let mut ledger = started();
    let weight = |ledger: &Ledger, n| ledger.view().job(id(n)).unwrap().unwrap().weight;
    ledger.run(create(1, 1, 9));
    ledger.run(complete(1, 1, 1, &"x".repeat(6_000)));
    ledger.run(next(1, 2, 1));
    ledger.run(complete(2, 1, 1, &"x".repeat(6_000)));
    let record = stored_size::of_session(&settings());
    let (first, second) = (weight(&ledger, 1), weight(&ledger, 2));
    assert_eq!(counted(&ledger), (record + second, first));
    let (reply, _) = ledger.run(Command::StoreFile {
        owner: String::new(),
        hash: file(1),
        size: 5_000,
        retention_ms: 1_000,
        max_bytes: QUOTA,
        name: None,
    });
    let (bytes, limit) = (record + second, QUOTA);
    assert_eq!(
        reply,
        Reply::Rejected(Rejection::FileQuota { bytes, limit })
    );
    ledger.run(next(1, 3, 2));
    assert_eq!(counted(&ledger), (record, first + second));
    ledger.run(Command::Cancel { job: id(3) });
    assert_eq!(
        counted(&ledger),
        (record + weight(&ledger, 3), first + second)
    );
    ledger.batch((1..=3).map(|n| Command::Purge { job: id(n) }).collect());
    assert_eq!(counted(&ledger), (0, 0));
    check_hash(&ledger.store);
}

#[test]
fn only_one_of_concurrent_runs_exceeds_the_quota() {
    let mut ledger = started();
    ledger.batch((1..=3).map(|n| create(n, n, 9)).collect());
    let kept = [1, 2, 3].map(|n| {
        ledger.run(complete(n, 1, 1, &"x".repeat(6_000)));
        let output = ledger.view().output(id(n)).unwrap().unwrap();
        (output.stdout.len(), output.stdout_truncated)
    });
    assert_eq!(kept, [(6_000, false), (6_000, false), (0, true)]);
    let change = Command::ChangeSession {
        id: uuid::Uuid::from_u128(3),
        expected: 1,
        settings: Box::new(SessionSettings {
            data: Some("{}".to_owned()),
            ..settings()
        }),
        max_bytes: QUOTA,
    };
    let pause = Command::ChangeSession {
        id: uuid::Uuid::from_u128(2),
        expected: 1,
        settings: Box::new(SessionSettings {
            paused: true,
            ..settings()
        }),
        max_bytes: QUOTA,
    };
    assert_eq!(ledger.run(pause).0, Reply::Session { more: false });
    for refused in [create(4, 4, 9), next(3, 4, 1), change] {
        let (reply, _) = ledger.run(refused);
        assert!(
            matches!(reply, Reply::Rejected(Rejection::FileQuota { .. })),
            "{reply:?}"
        );
    }
}
