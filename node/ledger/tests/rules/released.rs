//! Older rules of released logs, and encodings that other versions read.

use quorun_ledger::{Batch, Command, Counters, Reply, SizeMethod, Transaction, keys, next_rules};
use quorun_model::{
    JobSpec, Priority, RULES, RULES_ATTEMPTS, RULES_EDITS, RULES_HEALTH, RULES_STORED_SIZE, codec,
};

use super::{numbered, with_key};
use crate::common::{
    Ledger, begin_rules, complete, id, node_up, result, spec, submit, submit_of, submit_with,
};

#[test]
fn commands_round_trip() {
    let commands = vec![
        with_key(1, "k", 7),
        complete(1, 1, 1, "é\0\u{1f600}"),
        node_up(1, 1, 1),
        Command::Release {
            job: id(1),
            attempt: 1,
            node: 1,
            reason: "r".to_owned(),
        },
    ];
    let bytes = codec::encode(&commands);
    let back: Vec<Command> = codec::decode(&bytes).unwrap();
    assert_eq!(back, commands);
    assert_eq!(result("a"), result("a"));
}

#[test]
fn newer_record_version_is_rejected() {
    let mut bytes = codec::encode(&1_u32);
    bytes[0] = 200;
    let error = codec::decode::<u32>(&bytes).unwrap_err();
    assert!(error.to_string().contains("version 200"), "{error}");
}

#[test]
fn queue_without_levels_keeps_order() {
    let mut ledger = Ledger::released();
    ledger.batch((1..=3).map(submit).collect());
    let counters = ledger.view().counters().unwrap();
    assert_eq!(counters.languages["python"].jobs, 3);
    // Remove what older versions do not write.
    let mut old = std::collections::BTreeMap::new();
    let counters = Counters {
        languages: std::collections::BTreeMap::new(),
        ..counters
    };
    let key = keys::COUNTERS.to_vec();
    old.insert(key, Some(codec::encode(&counters).into()));
    ledger.store.commit(old);
    ledger.batch(vec![submit_with(id(4), Priority::High)]);
    ledger.run(node_up(1, 1, 4));
    let counters = ledger.view().counters().unwrap();
    assert_eq!((counters.queued, counters.running), (0, 4));
    assert!(counters.languages.is_empty());
}

/// A program without numbered rules would ignore the number and apply its own rules. It can receive
/// the ledger as a snapshot, without any command that it does not know. So it must not be able to
/// read the counters.
#[test]
fn numbered_rules_change_record_version() {
    use quorun_ledger::{Counters, Store as _};
    use quorun_model::codec;
    let mut ledger = Ledger::released();
    let version = |ledger: &Ledger| {
        let bytes = ledger.store.get(keys::COUNTERS).unwrap();
        bytes.unwrap()[0]
    };
    ledger.run(submit(1));
    assert_eq!(version(&ledger), codec::VERSION);
    ledger.run(Command::OrderByAge { limit: 9 });
    ledger.run(Command::OrderByAge { limit: 9 });
    assert_eq!(version(&ledger), codec::VERSION, "those know this");
    ledger.run(Command::Reweigh { limit: 9 });
    assert_eq!(version(&ledger), codec::RULED);
    ledger.run(submit(2));
    assert_eq!(version(&ledger), codec::RULED);
    let counters = ledger.view().counters().unwrap();
    assert_eq!((counters.rules, counters.queued), (RULES_STORED_SIZE, 2));
    // Some older versions write numbered rules with the ordinary record version. They must stay
    // readable.
    let read = Counters::decode(&codec::encode(&counters)).unwrap();
    assert_eq!(read, counters);
}

#[test]
fn large_jobs_are_converted_in_steps() {
    let mut ledger = Ledger::released();
    for n in 0..6 {
        let spec = JobSpec {
            stdin: vec![0; 3 << 20].into(),
            ..spec("python")
        };
        let (id, key) = (id(n), None);
        ledger.batch(vec![Command::Submit { id, spec, key }]);
    }
    ledger.run(Command::OrderByAge { limit: 10 });
    let replies: Vec<_> = (0..4)
        .map(|_| ledger.run(Command::Reweigh { limit: 100 }).0)
        .collect();
    let jobs = [2, 2, 2, 0].map(|jobs| Reply::Reweighed { jobs });
    assert_eq!(replies, jobs);
    assert_eq!(
        ledger.view().counters().unwrap().weights,
        SizeMethod::Records
    );
}

#[test]
fn begin_rejects_unknown_rules() {
    let ledger = Ledger::default();
    let mut tx = Transaction::begin(&ledger.store).unwrap();
    let begun = tx.apply(Batch {
        time_ms: 0,
        stopwatch: None,
        eligible: [].into(),
        queue: None,
        commands: vec![Command::Begin { rules: RULES + 1 }],
    });
    let error = begun.unwrap_err().to_string();
    assert!(error.contains("a newer one is needed"), "{error}");
}

#[test]
fn new_ledger_has_the_rules_of_the_previous_release() {
    let mut ledger = Ledger::released();
    ledger.batch(quorun_ledger::first_commands().collect());
    assert_eq!(ledger.view().counters().unwrap().rules, RULES_EDITS);
    ledger.run(Command::Begin { rules: RULES });
    assert_eq!(ledger.store, Ledger::newest().store);
}

#[test]
fn ledger_formed_by_an_earlier_release_gets_the_newest_rules() {
    let mut ledger = Ledger::default();
    assert_eq!(ledger.view().counters().unwrap().rules, RULES_HEALTH);
    for expected in [RULES_ATTEMPTS, RULES_EDITS, RULES] {
        let (rules, command) = next_rules(&ledger.view().counters().unwrap()).unwrap();
        assert_eq!(rules, expected);
        ledger.run(command);
    }
    assert_eq!(next_rules(&ledger.view().counters().unwrap()), None);
    let mut released = Ledger::released();
    released.begin_rules();
    assert_eq!(ledger.store, released.store);
}

#[test]
fn released_ledger_is_converted_in_steps() {
    let mut ledger = Ledger::released();
    let submit = |n| submit_of(numbered(n), None, Priority::Normal);
    ledger.batch((0..1_200).map(submit).collect());
    let by_payload = ledger.view().counters().unwrap().queued_bytes;
    let mut begun = Vec::new();
    while let Some((rules, command)) = next_rules(&ledger.view().counters().unwrap()) {
        begun.push(rules);
        ledger.run(command);
    }
    assert_eq!(begun, [1, 1, 1, 2, 2, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
    let counters = ledger.view().counters().unwrap();
    assert_eq!(counters.rules, RULES);
    assert!(counters.queued_bytes > by_payload + 500 * counters.queued);
}

#[test]
fn late_command_keeps_newer_rules() {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.run(submit(1));
    let before = ledger.view().counters().unwrap();
    for commands in begin_rules() {
        ledger.batch(commands);
    }
    assert_eq!(ledger.view().counters().unwrap(), before);
}
