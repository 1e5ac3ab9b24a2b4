//! The last runs of sessions in the quota of their owner.

use quorun_ledger::session::InSession;
use quorun_ledger::{Command, JobSpec, Rejection, Reply};

use crate::common::{Ledger, complete, file, id, invariants::check_hash, node_up, spec};

const QUOTA: u64 = 10_000;

fn run(n: u8, after: Option<u8>, max_bytes: Option<u64>) -> Command {
    let session = InSession {
        id: uuid::Uuid::nil(),
        after: after.map(id),
        interpreter: None,
        key: None,
        max_bytes,
    };
    let spec = JobSpec {
        session: Some(Box::new(session)),
        ..spec("python")
    };
    let (id, key) = (id(n), None);
    Command::Submit { id, spec, key }
}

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
    // An older node has submitted the first run.
    for (n, after, quota) in [(1, None, None), (2, Some(1), Some(QUOTA))] {
        ledger.run(run(n, after, quota));
        ledger.run(complete(n, 1, 1, &"x".repeat(6_000)));
    }
    let (first, second) = (weight(&ledger, 1), weight(&ledger, 2));
    assert_eq!(counted(&ledger), (second, first));
    let (reply, _) = ledger.run(Command::StoreFile {
        owner: String::new(),
        hash: file(1),
        size: 5_000,
        retention_ms: 1_000,
        max_bytes: QUOTA,
        name: None,
    });
    let (bytes, limit) = (second, QUOTA);
    assert_eq!(
        reply,
        Reply::Rejected(Rejection::FileQuota { bytes, limit })
    );
    ledger.run(run(3, Some(2), Some(QUOTA)));
    assert_eq!(counted(&ledger), (0, first + second));
    ledger.run(Command::Cancel { job: id(3) });
    assert_eq!(counted(&ledger), (weight(&ledger, 3), first + second));
    ledger.batch((1..=3).map(|n| Command::Purge { job: id(n) }).collect());
    assert_eq!(counted(&ledger), (0, 0));
    check_hash(&ledger.store);
}

#[test]
fn only_one_of_concurrent_runs_exceeds_the_quota() {
    let mut ledger = started();
    ledger.batch((1..=3).map(|n| run(n, None, Some(QUOTA))).collect());
    let kept = [1, 2, 3].map(|n| {
        ledger.run(complete(n, 1, 1, &"x".repeat(6_000)));
        let output = ledger.view().output(id(n)).unwrap().unwrap();
        (output.stdout.len(), output.stdout_truncated)
    });
    assert_eq!(kept, [(6_000, false), (6_000, false), (0, true)]);
}
