//! Salvage of a ledger whose files are damaged.

use quorun_ledger::token::{Grant, StoredToken, TokenHash, TokenKey};
use quorun_ledger::{first_commands, next_rules};

use super::damage::flip;
use super::*;
use crate::ledger_store::salvage::DamagedLedger;

const JOBS: u64 = 120;

fn token(number: u8) -> TokenHash {
    TokenHash::new([number; 32])
}

fn create_token(number: u8) -> Command {
    let token = StoredToken {
        key: TokenKey {
            hash: token(number),
            public: "key".into(),
        },
        grant: Grant::default(),
        description: None,
        created_ms: 0,
        expires_ms: None,
        replaced_by: None,
        origin: None,
    };
    Command::CreateToken {
        token: Box::new(token),
        rotation: None,
        revoked: 0,
    }
}

fn add_jobs(numbers: std::ops::Range<u64>) -> Vec<Command> {
    let mut commands = Vec::new();
    for number in numbers {
        commands.push(submit(number, if number % 10 == 0 { 20_000 } else { 900 }));
        if number % 2 == 0 {
            commands.push(Command::Cancel { job: job(number) });
        }
    }
    commands
}

/// Revokes the token and purges the job with this number.
fn remove(number: u8) -> Vec<Command> {
    vec![
        Command::RevokeTokens {
            tokens: vec![token(number)],
        },
        Command::Purge {
            job: job(number.into()),
        },
    ]
}

fn apply(store: &LedgerStore, commands: Vec<Command>) {
    let index = *store.applied().borrow();
    store.apply(vec![entry(index, commands)]).unwrap();
}

/// Returns a ledger with two SSTables. The newer one has the tombstones of token and job 10.
fn with_tombstones(data_dir: &Path) -> LedgerStore {
    let store = open(data_dir);
    apply(&store, first_commands().collect());
    while let Some((_, begin)) = next_rules(&store.view().counters().unwrap()) {
        apply(&store, vec![begin]);
    }
    apply(&store, [10, 20, 30].map(create_token).into());
    apply(&store, add_jobs(0..100));
    store.build().unwrap();
    apply(&store, [remove(10), add_jobs(100..JOBS)].concat());
    store.build().unwrap();
    compact_fully(&store);
    assert_eq!(store.tables().unwrap().list().len(), 2);
    store
}

/// Salvages that ledger with a log that removes token and job 20. Returns the number of lost jobs.
fn salvage_and_use(data_dir: &Path, intact: &LedgerStore) -> u64 {
    let target = tempfile::tempdir().unwrap();
    let next = *intact.applied().borrow();
    let log = LogRange {
        purged: Some(id(0)),
        last: Some(id(next)),
        voted: true,
    };
    let damaged = DamagedLedger::find(data_dir, log).unwrap();
    let losses = damaged
        .salvage(vec![entry(next, remove(20))], target.path())
        .unwrap()
        .concat();
    let store = open(target.path());
    store.begin_anew(Membership::default(), 0).unwrap();

    let view = store.view();
    for removed in [10, 20] {
        assert_eq!(view.token(token(removed)).unwrap(), None);
        assert_eq!(view.spec(job(removed.into())).unwrap(), None);
    }
    assert!(view.token(token(30)).unwrap().is_some() || losses.contains("token"));
    let mut lost = 0;
    for id in (0..JOBS)
        .filter(|number| ![10, 20].contains(number))
        .map(job)
    {
        if view.job(id).unwrap().is_some() {
            assert!(view.spec(id).unwrap().is_some() && !losses.contains(&id.to_string()));
        } else {
            assert!(
                losses.contains(&id.to_string()) || losses.contains("some jobs"),
                "{id}"
            );
            lost += 1;
        }
    }

    // All indexes and counters go down to nothing.
    apply(
        &store,
        (0..JOBS)
            .map(|number| Command::Cancel { job: job(number) })
            .collect(),
    );
    apply(
        &store,
        vec![Command::Expire {
            limit: u32::MAX,
            keep_bytes: 0,
        }],
    );
    let left = view.counters().unwrap();
    assert_eq!(
        [
            left.queued,
            left.queued_bytes,
            left.finished,
            left.finished_bytes
        ],
        [0; 4]
    );
    assert!(
        raw(&store)
            .iter()
            .all(|(key, _)| !b"fjoqsz".contains(&key[0]))
    );
    store.close();
    lost
}

#[test]
fn damage_of_any_part_leaves_a_usable_ledger_and_revives_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let intact = with_tombstones(dir.path());
    assert_eq!(salvage_and_use(dir.path(), &intact), 0);

    for table in intact.tables().unwrap().list() {
        let mut lost = Vec::new();
        for at in table.offsets_of_parts() {
            flip(table.path(), at);
            lost.push(salvage_and_use(dir.path(), &intact));
            flip(table.path(), at);
        }
        assert!(
            lost.ends_with(&[0; 5]),
            "only blocks have records: {lost:?}"
        );
        assert!(lost.iter().all(|jobs| *jobs < JOBS * 2 / 3), "{lost:?}");

        let bytes = fs::read(table.path()).unwrap();
        fs::write(table.path(), &bytes[..bytes.len() / 2]).unwrap();
        salvage_and_use(dir.path(), &intact);
        fs::remove_file(table.path()).unwrap();
        salvage_and_use(dir.path(), &intact);
        fs::write(table.path(), bytes).unwrap();
    }
    intact.close();
}

#[test]
fn only_a_whole_log_replaces_a_damaged_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let (log, ..) = with_snapshot(dir.path());
    flip(&dir.path().join("ledger/manifest"), 20);
    DamagedLedger::find(dir.path(), log).unwrap_err();
    let whole = LogRange {
        purged: None,
        ..log
    };
    assert_eq!(
        DamagedLedger::find(dir.path(), whole).unwrap().next_index(),
        0
    );
}
