//! Dates follow the clocks, and ages do not.

use quorun_ledger::{Command, JobFilter};
use quorun_model::JobId;
use quorun_model::time::Stopwatch;
use uuid::Uuid;

use crate::common::{Ledger, file, id, spec, submit};

const TODAY: u64 = 1_700_000_000_000;
const DAY: u64 = 86_400_000;

fn ledger() -> Ledger {
    let mut ledger = Ledger::default();
    set(&mut ledger, TODAY, (1, 0, 0));
    ledger.begin_rules();
    ledger
}

/// Applies a batch with these clocks, which removes all that has expired. Returns the steady time.
fn set(ledger: &mut Ledger, date_ms: u64, (term, from_ms, elapsed_ms): (u64, u64, u64)) -> u64 {
    ledger.time_ms = date_ms;
    ledger.stopwatch = Some(Stopwatch {
        term,
        from_ms,
        elapsed_ms,
    });
    let jobs = Command::Expire {
        limit: 9,
        keep_bytes: u64::MAX,
    };
    ledger.batch(vec![jobs, Command::ExpireFiles { limit: 9 }]);
    ledger.view().counters().unwrap().steady_ms()
}

#[test]
fn records_age_by_elapsed_time_at_any_date() {
    let dates = [TODAY - 2 * DAY, TODAY, TODAY + 2 * DAY];
    for (created, later) in dates
        .into_iter()
        .flat_map(|one| dates.map(|other| (one, other)))
    {
        let mut ledger = ledger();
        set(&mut ledger, created, (1, 0, 0));
        let store = Command::StoreFile {
            owner: String::new(),
            hash: file(1),
            size: 1,
            retention_ms: 60_000,
            max_bytes: 1,
            name: None,
        };
        ledger.batch(vec![submit(1), Command::Cancel { job: id(1) }, store]);
        assert_eq!(
            ledger.view().job(id(1)).unwrap().unwrap().submitted_ms,
            created
        );

        for (elapsed, is_kept) in [(1, true), (59_999, true), (60_000, false)] {
            set(&mut ledger, later + elapsed, (1, 0, elapsed));
            assert_eq!(ledger.view().job(id(1)).unwrap().is_some(), is_kept);
            assert_eq!(ledger.view().has_file(file(1)).unwrap(), is_kept);
        }
        assert!(ledger.view().oldest(9).unwrap().is_empty());
    }
}

#[test]
fn no_period_counts_twice() {
    let mut ledger = ledger();
    let date = TODAY + 9 * DAY;
    // A new leader counts from the last batch.
    assert_eq!(set(&mut ledger, date, (2, TODAY, 20_000)), TODAY + 20_000);
    // Its batches overtake each other.
    set(&mut ledger, date, (2, TODAY, 10_000));
    assert_eq!(set(&mut ledger, date, (2, TODAY, 25_000)), TODAY + 25_000);
    // The next one has not applied them.
    assert_eq!(set(&mut ledger, date, (3, TODAY, DAY)), TODAY + 25_000);
}

#[test]
fn small_steps_of_the_date_do_not_add_up() {
    let mut ledger = ledger();
    for step in 0..100 {
        assert!(set(&mut ledger, TODAY + step * 900, (1, 0, 0)) <= TODAY + 1_000);
    }
}

#[test]
fn older_rules_ignore_the_stopwatch() {
    let mut ledger = Ledger::before_health();
    set(&mut ledger, TODAY, (1, 0, 0));
    assert_eq!(set(&mut ledger, TODAY - DAY, (1, 0, DAY)), TODAY);
    assert_eq!(ledger.view().counters().unwrap().timeline, None);
}

#[test]
fn list_by_date_finds_ids_of_wrong_clocks() {
    for clock in [TODAY - DAY - 9, TODAY + DAY + 9] {
        let mut ledger = ledger();
        let id = JobId::new(Uuid::from_u64_pair(clock << 16, 1));
        ledger.run(Command::Submit {
            id,
            spec: spec("c"),
            key: None,
        });
        let filter = JobFilter {
            from_ms: Some(TODAY),
            until_ms: Some(TODAY + 1),
            ..JobFilter::default()
        };
        assert_eq!(
            ledger.view().jobs(&filter, None, 9, 9).unwrap().jobs.len(),
            1
        );
    }
}
