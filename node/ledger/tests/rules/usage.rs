//! Usage of jobs.

use std::collections::BTreeMap;

use quorun_ledger::usage::{DAY_MS, KEPT_DAYS, MAX_END_USERS, OwnerUsage, Usage};
use quorun_ledger::view::{UsageFilter, UsageGroup};
use quorun_ledger::{Command, keys};
use quorun_model::codec;

use crate::common::{ALL_USAGE, Ledger, complete, id, node_up, result, spec_of, submit};

const fn used(jobs: u64, cpu_us: u64) -> Usage {
    Usage {
        jobs,
        cpu_us,
        session_ms: 0,
    }
}

fn run(ledger: &mut Ledger, n: u8, owner: &str, end_user: &str) {
    let spec = spec_of(owner, end_user, "c");
    ledger.batch(vec![
        node_up(1, 1, 1),
        Command::Submit {
            id: id(n),
            spec,
            key: None,
        },
    ]);
    ledger.run(complete(n, 1, 1, ""));
}

fn report(n: u8, attempt: u32, cpu_us: u64) -> Command {
    let mut result = result("");
    result.output.total_cpu_us = Some(cpu_us);
    Command::Complete {
        job: id(n),
        attempt,
        node: 1,
        result,
    }
}

#[test]
fn repeated_and_fenced_reports_count_nothing() {
    let mut ledger = Ledger::newest();
    ledger.batch(vec![node_up(1, 1, 1), submit(1), submit(2)]);
    ledger.run(node_up(1, 2, 1));
    ledger.batch(vec![report(1, 1, 7), report(1, 2, 500), report(1, 2, 500)]);
    assert_eq!(ledger.usage(&ALL_USAGE), [used(1, 500)]);

    ledger.batch(vec![
        Command::Cancel { job: id(2) },
        report(2, 1, 30),
        report(2, 1, 30),
    ]);
    assert_eq!(ledger.usage(&ALL_USAGE), [used(2, 530)]);
}

#[test]
fn usage_changes_no_byte_before_its_rules() {
    let [old, new] = [complete(1, 1, 1, ""), report(1, 1, 500)].map(|report| {
        let mut ledger = Ledger::before_health();
        ledger.batch(vec![node_up(1, 1, 1), submit(1)]);
        ledger.run(report);
        assert_eq!(ledger.usage(&ALL_USAGE), []);
        ledger.view().counters().unwrap()
    });
    assert_eq!(old, new);
}

#[test]
fn pages_have_every_group_once() {
    let mut ledger = Ledger::newest();
    let mut jobs = Vec::new();
    for n in 0..40_u8 {
        let day = u64::from(n / 9);
        let owner = ["", "a", "ab"][usize::from(n % 3)];
        let end_user = ["", "x", "xy", "z"][usize::from(n % 4)];
        ledger.time_ms = 1_000 + day * DAY_MS;
        run(&mut ledger, n, owner, end_user);
        jobs.push((day, owner, end_user));
    }

    for choice in 0..64 {
        let [
            by_owner,
            by_end_user,
            by_day,
            one_owner,
            one_end_user,
            few_days,
        ] = std::array::from_fn(|bit| choice & (1 << bit) != 0);
        let filter = UsageFilter {
            days: if few_days { 1..=2 } else { 0..=u64::MAX },
            owner: one_owner.then(|| "a".to_owned()),
            end_user: one_end_user.then(|| "x".to_owned()),
            by_owner,
            by_end_user,
            by_day,
        };
        let mut expected = BTreeMap::<_, Usage>::new();
        for &(day, owner, end_user) in &jobs {
            if filter.days.contains(&day)
                && (!one_owner || owner == "a")
                && (!one_end_user || end_user == "x")
            {
                let group = UsageGroup {
                    owner: if by_owner { owner } else { "" }.to_owned(),
                    end_user: if by_end_user { end_user } else { "" }.to_owned(),
                    day: by_day.then_some(day),
                };
                *expected.entry(group).or_default() += used(1, 10);
            }
        }

        let mut rows: Vec<(UsageGroup, Usage)> = Vec::new();
        for _ in 0..=expected.len() {
            let behind = rows.last().map(|(group, _)| group);
            rows.extend(ledger.view().usage(&filter, behind, 2).unwrap());
        }
        assert_eq!(rows, Vec::from_iter(expected), "{filter:?}");
    }
}

#[test]
fn further_end_users_count_for_their_owner() {
    let mut ledger = Ledger::newest();
    let almost_full = codec::encode(&OwnerUsage {
        end_users: MAX_END_USERS - 1,
        ..OwnerUsage::default()
    });
    ledger
        .store
        .commit([(keys::usage::of_owner(0, "a"), Some(almost_full.into()))].into());
    for (n, end_user) in (1..).zip(["x", "y", "x"]) {
        run(&mut ledger, n, "a", end_user);
    }
    let sums = ledger.usage(&UsageFilter {
        by_end_user: true,
        ..ALL_USAGE
    });
    assert_eq!(sums, [used(1, 10), used(2, 20)]);
}

#[test]
fn old_usage_is_removed() {
    let mut ledger = Ledger::newest();
    run(&mut ledger, 1, "a", "x");
    ledger.time_ms += KEPT_DAYS * DAY_MS;
    run(&mut ledger, 2, "a", "x");
    assert!(!ledger.view().is_usage_due(ledger.time_ms).unwrap());

    ledger.time_ms += DAY_MS;
    for _ in 0..2 {
        assert!(ledger.view().is_usage_due(ledger.time_ms).unwrap());
        ledger.run(Command::SettleUsage { limit: 1 });
    }
    assert!(!ledger.view().is_usage_due(ledger.time_ms).unwrap());
    assert_eq!(ledger.usage(&ALL_USAGE), [used(1, 10)]);
}
