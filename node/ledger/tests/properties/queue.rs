//! Properties of the queue: its order, and the positions that clients see.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use quorun_ledger::{Command, Event};
use quorun_model::{JobId, Priority};

use super::priority;
use crate::common::{Ledger, node_up, result, submit_of, submit_with};

/// No owner, and three owners.
const OWNERS: [Option<&str>; 4] = [None, Some("a"), Some("ab"), Some("b")];

/// Returns job IDs that do not sort in the order of submission. Such IDs are possible because each
/// node generates them with its own clock.
fn scrambled(number: u64, with: u64) -> JobId {
    let number = (number + 1).wrapping_mul(with | 1);
    JobId::from_slice(&u128::from(number).to_be_bytes()).unwrap()
}

/// Completes all running jobs. With `next`, the free slots get the next jobs; otherwise they stay
/// free.
fn serve(ledger: &mut Ledger, next: bool) {
    let done = ledger.view().attempts(1).unwrap().into_iter();
    let done = done.map(|(job, attempt)| Command::Complete {
        job,
        attempt,
        node: 1,
        result: result(""),
    });
    if !next {
        ledger.eligible.clear();
    }
    ledger.batch(done.collect());
    ledger.eligible.insert(1);
}

/// Returns the queued jobs in the order in which a single slot gets them.
fn order_of(mut ledger: Ledger) -> Vec<JobId> {
    serve(&mut ledger, false);
    ledger.eligible.clear();
    let known = ledger.view().node(1).unwrap().unwrap();
    ledger.run(node_up(1, known.incarnation, 1));
    ledger.eligible.insert(1);
    let mut order = Vec::new();
    ledger.batch(Vec::new());
    while let [(job, _)] = ledger.view().attempts(1).unwrap()[..] {
        order.push(job);
        serve(&mut ledger, true);
    }
    let seen: BTreeSet<_> = order.iter().collect();
    assert_eq!(seen.len(), order.len());
    order
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::common::by_profile(80, 400)))]

    /// Within a level, jobs are served in the order of submission. The number of jobs from other
    /// levels that pass the first job of a level is bounded by the turns between two of its own
    /// level.
    #[test]
    fn levels_do_not_starve(
        steps in prop::collection::vec(prop::option::weighted(0.6, priority()), 1..100),
        rules_at in 0..100_usize,
    ) {
        let mut ledger = Ledger::released();
        ledger.run(node_up(1, 1, 1));
        let mut waiting: BTreeMap<Priority, Vec<JobId>> = BTreeMap::new();
        let mut passed: BTreeMap<Priority, u64> = BTreeMap::new();
        let mut running = None;
        let drain = std::iter::repeat_n(None, steps.len());
        for (number, step) in steps.iter().copied().chain(drain).enumerate() {
            // With only one owner, turns between owners do not change the order, not even while
            // they begin.
            if number == rules_at {
                ledger.begin_rules();
            }
            let command = match (step, running) {
                (Some(priority), _) => {
                    let id = JobId::from_slice(&(number as u128).to_be_bytes()).unwrap();
                    waiting.entry(priority).or_default().push(id);
                    submit_with(id, priority)
                }
                (None, Some(job)) => Command::Complete {
                    job, attempt: 1, node: 1, result: result(""),
                },
                (None, None) => continue,
            };
            if matches!(command, Command::Complete { .. }) {
                running = None;
            }
            let (_, events) = ledger.run(command);
            for event in events {
                let Event::Assigned { job, .. } = event else { continue };
                prop_assert_eq!(running.replace(job), None);
                let level = ledger.view().job(job).unwrap().unwrap().priority;
                let queue = waiting.get_mut(&level).unwrap();
                prop_assert_eq!(queue.remove(0), job, "first come, first served in {:?}", level);
                passed.insert(level, 0);
                for (other, queue) in &waiting {
                    if *other == level || queue.is_empty() {
                        continue;
                    }
                    let passed = passed.entry(*other).or_default();
                    *passed += 1;
                    let most = match other { Priority::High => 4, Priority::Normal => 7, Priority::Low => 22 };
                    prop_assert!(*passed <= most, "{other:?} was passed by {passed} jobs");
                }
                for (other, queue) in &waiting {
                    if queue.is_empty() {
                        passed.insert(*other, 0);
                    }
                }
            }
            if number % 8 != 0 {
                continue;
            }
            // The position reported to clients must not be lower than the number of jobs that are
            // served first.
            let view = ledger.view();
            for job in waiting.values().flatten() {
                let job = view.job(*job).unwrap().unwrap();
                let place = view.queue_position(&job).unwrap().unwrap();
                let all: usize = waiting.values().map(Vec::len).sum();
                prop_assert!(place.ahead < all as u64, "{place:?} of {all}");
                let queue = &waiting[&job.priority];
                let at = queue.iter().position(|id| *id == job.id).unwrap();
                prop_assert_eq!(place.in_level, at as u64);
            }
        }
        prop_assert!(waiting.values().all(Vec::is_empty));
    }

    /// The jobs of each owner are served in the order of submission. While a job waits behind n
    /// jobs of the same owner, any other owner gets at most n + 2 turns. If n is 0, and IDs sort in
    /// the order of submission, the other owner gets at most one turn.
    #[test]
    fn owners_take_turns(
        steps in prop::collection::vec(prop::option::weighted(0.6, 0..4_usize), 1..150),
        scramble in prop::option::of(any::<u64>()),
    ) {
        let mut ledger = Ledger::default();
        ledger.run(node_up(1, 1, 1));
        // For each job: its ID, the number of the owner's jobs before it, and how often each owner
        // has passed it.
        type Waits = (JobId, u64, [u64; 4]);
        let mut waiting: [Vec<Waits>; 4] = Default::default();
        let mut running = None;
        let drain = std::iter::repeat_n(None, steps.len());
        for (number, step) in steps.iter().copied().chain(drain).enumerate() {
            let command = match (step, running) {
                (Some(owner), _) => {
                    let id = scrambled(number as u64, scramble.unwrap_or(1));
                    let before = waiting[owner].len() as u64;
                    waiting[owner].push((id, before, [0; 4]));
                    submit_of(id, OWNERS[owner], Priority::Normal)
                }
                (None, Some(job)) => Command::Complete {
                    job, attempt: 1, node: 1, result: result(""),
                },
                (None, None) => continue,
            };
            if matches!(command, Command::Complete { .. }) {
                running = None;
            }
            let (_, events) = ledger.run(command);
            for event in events {
                let Event::Assigned { job, .. } = event else { continue };
                prop_assert_eq!(running.replace(job), None);
                let owner = waiting.iter().position(|jobs| jobs.first().is_some_and(|(id, ..)| *id == job));
                let owner = owner.expect("the first one of an owner");
                waiting[owner].remove(0);
                for (other, jobs) in waiting.iter_mut().enumerate() {
                    for (_, before, passed) in jobs.iter_mut().filter(|_| other != owner) {
                        passed[owner] += 1;
                        let most = if *before == 0 && scramble.is_none() { 1 } else { *before + 2 };
                        prop_assert!(passed[owner] <= most, "{owner} has passed {other}: {passed:?} of {most}");
                    }
                }
            }
        }
        prop_assert!(waiting.iter().all(Vec::is_empty));
    }

    /// The position reported for a job is an upper bound for the number of jobs served before it,
    /// if no further jobs arrive. This also holds for jobs that were queued under older rules,
    /// returned to the queue, or were cancelled. The position never exceeds the number of queued
    /// jobs.
    #[test]
    fn queue_position_is_upper_bound(
        steps in prop::collection::vec((0..8_u8, 0..4_usize, priority(), any::<prop::sample::Index>()), 1..60),
        rules_at in 0..60_usize,
        scramble in any::<u64>(),
        (owner, level) in (0..4_usize, priority()),
    ) {
        let mut ledger = Ledger::released();
        ledger.run(node_up(1, 1, 2));
        let mut jobs = Vec::new();
        for (number, (kind, owner, priority, which)) in steps.into_iter().enumerate() {
            if number == rules_at {
                ledger.begin_rules();
            }
            match kind {
                0 => {
                    let known = ledger.view().node(1).unwrap().unwrap();
                    ledger.run(node_up(1, known.incarnation + 1, 2));
                }
                1 if !jobs.is_empty() => {
                    let job = jobs[which.index(jobs.len())];
                    ledger.run(Command::Cancel { job });
                }
                2 => serve(&mut ledger, false),
                _ => {
                    let id = scrambled(number as u64, scramble);
                    jobs.push(id);
                    ledger.run(submit_of(id, OWNERS[owner], priority));
                }
            }
        }
        // The same holds for the position predicted for a new job.
        let ahead = ledger.view().ahead_of_new(OWNERS[owner]).unwrap()[level as usize];
        let mut then = Ledger { store: ledger.store.clone(), ..Ledger::default() };
        then.eligible.clear();
        let newcomer = scrambled(1_000, scramble);
        then.run(submit_of(newcomer, OWNERS[owner], level));
        let turn = order_of(then).into_iter().position(|id| id == newcomer);
        prop_assert!(turn.unwrap() as u64 <= ahead, "{turn:?} is after {ahead}");
        let order = order_of(Ledger { store: ledger.store.clone(), ..Ledger::default() });
        for (turn, id) in order.iter().enumerate() {
            let job = ledger.view().job(*id).unwrap().unwrap();
            let place = ledger.view().queue_position(&job).unwrap().unwrap();
            prop_assert!(turn as u64 <= place.ahead, "{turn} is after {place:?}");
            prop_assert!(place.ahead < order.len() as u64, "{place:?} of {}", order.len());
        }
    }
}
