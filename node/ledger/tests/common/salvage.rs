//! Salvage of a ledger in memory.

use quorun_ledger::salvage::{Gap, Remains, Salvaged, salvage};
use quorun_ledger::{Applied, Batch, MemoryStore, Transaction, View, keys};
use quorun_model::JobState;

use super::invariants::InvariantChecker;

/// Returns the range of each table, of each record, and of the eight records from each one on.
pub fn gaps(store: &MemoryStore) -> Vec<keys::Range> {
    let keys = Vec::from_iter(store.iter().map(|(key, _)| key.to_vec()));
    let mut gaps = Vec::from_iter(keys.iter().map(|key| (vec![key[0]], vec![key[0] + 1])));
    gaps.dedup();
    for keys in keys.windows(1).chain(keys.windows(8)) {
        gaps.push((keys[0].clone(), [&keys[keys.len() - 1][..], &[0]].concat()));
    }
    gaps
}

/// Salvages and restores a ledger that has lost a range of keys.
pub fn without(store: &MemoryStore, (from, to): &keys::Range, log: &[Batch]) -> Salvaged {
    let keys = store.iter().map(|(key, _)| key.to_vec());
    let lost = keys.filter(|key| from <= key && key < to);
    let mut remains = Remains {
        records: store.clone(),
        gaps: vec![Gap::new((from.clone(), to.clone()), |_| true)],
        doubtful: Vec::new(),
    };
    remains
        .records
        .commit(lost.map(|key| (key, None)).collect());

    let log = Vec::from_iter((0..).zip(log.iter().cloned()));
    let mut salvaged = salvage(remains, &log).unwrap();
    restore(&mut salvaged.records);
    salvaged
}

pub fn restore(store: &mut MemoryStore) {
    let mut tx = Transaction::begin(&*store).unwrap();
    tx.restore().unwrap();
    let writes = tx.finish().unwrap();
    store.commit(writes);
}

/// Checks the invariants of a ledger whose history is unknown.
pub fn check(store: &MemoryStore) {
    let mut checker = InvariantChecker::default();
    for (key, _) in store.iter().filter(|(key, _)| key[0] == b'j') {
        let id = keys::job_of_owned(key).unwrap();
        checker.accepted.insert(id);
        if View::new(store).job(id).unwrap().unwrap().state == JobState::Finished {
            checker.ended.insert(id);
        }
    }
    checker.check(&[], &Applied::default(), store);
}
