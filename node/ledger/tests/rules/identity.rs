//! The cluster's identity, and the markers of files that are gone.

use quorun_ledger::{Command, Transaction};
use quorun_model::OutputFile;
use uuid::Uuid;

use crate::common::{Ledger, file, id, node_up, result, submit};

fn store(owner: &str) -> Command {
    Command::StoreFile {
        owner: owner.to_owned(),
        hash: file(1),
        size: 1,
        retention_ms: 10,
        max_bytes: 9,
        name: None,
    }
}

fn remove(owner: &str) -> Command {
    Command::RemoveFile {
        only: Some(owner.to_owned()),
        hash: file(1),
    }
}

fn is_gone(ledger: &Ledger) -> bool {
    ledger.view().gone_files().unwrap().contains(&file(1))
}

#[test]
fn first_identity_stays_until_a_restore() {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    for identity in [1, 2].map(Uuid::from_u128) {
        ledger.run(Command::Identify { identity });
        assert_eq!(ledger.view().identity().unwrap(), Some(Uuid::from_u128(1)));
    }
    let mut tx = Transaction::begin(&ledger.store).unwrap();
    tx.restore().unwrap();
    let writes = tx.finish().unwrap();
    ledger.store.commit(writes);
    assert_eq!(ledger.view().identity().unwrap(), None);
}

#[test]
fn file_is_gone_with_its_last_record() {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.batch(vec![store("a"), store("b"), remove("a")]);
    assert!(!is_gone(&ledger));
    ledger.time_ms += 100;
    ledger.run(Command::ExpireFiles { limit: 9 });
    for until_ms in [ledger.time_ms - 1, ledger.time_ms] {
        assert!(is_gone(&ledger));
        let files = vec![file(1)];
        ledger.run(Command::ForgetFiles { files, until_ms });
    }
    assert!(!is_gone(&ledger));
}

#[test]
fn output_file_without_a_record_is_gone() {
    // The file is kept, finds no room, or belongs to a void attempt.
    for (attempt, max_bytes, gone) in [(1, 9, false), (1, 4, true), (2, 9, true)] {
        let mut ledger = Ledger::default();
        ledger.begin_rules();
        ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
        let mut result = Box::new(result(""));
        result.output.files.push(OutputFile {
            size: 5,
            stored: Some(file(1)),
            ..OutputFile::default()
        });
        ledger.run(Command::CompleteWithFiles {
            job: id(1),
            attempt,
            node: 1,
            result,
            max_bytes,
        });
        assert_eq!(is_gone(&ledger), gone, "{attempt} {max_bytes}");
    }
}

#[test]
fn older_rules_leave_no_marker() {
    let mut ledger = Ledger::before_keeping();
    ledger.batch(vec![store("a"), remove("a")]);
    assert!(!is_gone(&ledger));
}
