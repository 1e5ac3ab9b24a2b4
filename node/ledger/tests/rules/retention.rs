//! Time and retention.

use quorun_ledger::{Command, Reply, Transaction};
use quorun_model::JobState;

use super::{state_of, with_key};
use crate::common::invariants::check_hash;
use crate::common::{Ledger, complete, id, node_up, submit};

#[test]
fn expiry_by_age_and_size() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 4));
    ledger.batch(vec![with_key(1, "a", 1), with_key(2, "b", 2), submit(3)]);
    for n in 1..=2 {
        ledger.time_ms += 10;
        ledger.run(complete(n, 1, 1, "x"));
    }
    let expire = |keep_bytes| Command::Expire {
        limit: 10,
        keep_bytes,
    };
    let (reply, _) = ledger.run(expire(u64::MAX));
    assert_eq!(reply, Reply::Expired { jobs: 0 }, "too young");
    ledger.time_ms = 1_010 + 60_000;
    let (reply, _) = ledger.run(expire(u64::MAX));
    assert_eq!(reply, Reply::Expired { jobs: 1 }, "the first is old enough");
    assert!(ledger.view().job(id(1)).unwrap().is_none());
    assert!(ledger.view().key(None, "a").unwrap().is_none());
    let (reply, _) = ledger.run(expire(0));
    assert_eq!(
        reply,
        Reply::Expired { jobs: 1 },
        "the second for its bytes"
    );
    assert_eq!(
        state_of(&ledger, 3),
        JobState::Running,
        "what has not finished never expires"
    );
    let counters = ledger.view().counters().unwrap();
    assert_eq!((counters.finished, counters.finished_bytes), (0, 0));
}

#[test]
fn time_never_goes_back() {
    let mut ledger = Ledger {
        time_ms: 9_000,
        ..Ledger::default()
    };
    ledger.run(submit(1));
    ledger.time_ms = 2_000;
    ledger.run(submit(2));
    let job = ledger.view().job(id(2)).unwrap().unwrap();
    assert_eq!(job.submitted_ms, 9_000);
}

#[test]
fn keep_until_extends_retention() {
    let mut ledger = Ledger::default();
    ledger.batch((1..=3).map(submit).collect());
    ledger.batch((1..=3).map(|n| Command::Cancel { job: id(n) }).collect());
    let mut keep = || {
        let mut tx = Transaction::begin(&ledger.store).unwrap();
        let more = tx.keep_until(100_000, 2).unwrap();
        let writes = tx.finish().unwrap();
        ledger.store.commit(writes);
        more
    };
    assert!(keep(), "two of three");
    assert!(!keep());
    check_hash(&ledger.store);
    for (time_ms, jobs) in [(99_999, 0), (100_000, 3)] {
        ledger.time_ms = time_ms;
        let (reply, _) = ledger.run(Command::Expire {
            limit: 10,
            keep_bytes: u64::MAX,
        });
        assert_eq!(reply, Reply::Expired { jobs }, "at {time_ms}");
    }
    check_hash(&ledger.store);
}
