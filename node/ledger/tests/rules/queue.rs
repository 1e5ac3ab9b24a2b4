//! Order of the queue: turns of levels and owners.

use quorun_ledger::{
    Applied, Batch, Command, Event, MemoryStore, Store, StoreError, Transaction, View, store,
};
use quorun_model::{JobSpec, Labels, Priority};

use super::numbered;
use crate::common::{Ledger, complete, id, node_up, result, spec, submit_of, submit_with};

#[test]
fn levels_share_slots_by_stride() {
    let mut ledger = Ledger::default();
    let levels = [Priority::Low, Priority::Normal, Priority::High];
    let commands = (0..90).map(|n| submit_with(id(n), levels[usize::from(n) % 3]));
    ledger.batch(commands.collect());
    // A job that returns to the queue goes to the front of its own level.
    ledger.batch(vec![node_up(1, 1, 1)]);
    let (job, _) = ledger.view().attempts(1).unwrap()[0];
    assert_eq!(job, id(2), "the first of the high ones");
    ledger.batch(vec![Command::NodeLost {
        node: 1,
        incarnation: 1,
    }]);
    let mut served = Vec::new();
    for turn in 0..63 {
        ledger.batch(vec![node_up(1, turn + 2, 1)]);
        let (job, attempt) = ledger.view().attempts(1).unwrap()[0];
        if turn == 0 {
            assert_eq!((job, attempt), (id(2), 2), "put back before all others");
        }
        served.push(ledger.view().job(job).unwrap().unwrap().priority);
        ledger.batch(vec![Command::Cancel { job }]);
    }
    for level in [
        (Priority::High, 16),
        (Priority::Normal, 4),
        (Priority::Low, 1),
    ] {
        let count = served[..21]
            .iter()
            .filter(|served| **served == level.0)
            .count();
        assert_eq!(count, level.1, "{:?}: {served:?}", level.0);
    }
    assert_eq!(served[0], Priority::High);
}

#[test]
fn unrunnable_level_delays_no_other() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 1));
    let of = |n: u8, language: &str, priority| Command::Submit {
        id: id(n),
        spec: JobSpec {
            priority,
            ..spec(language)
        },
        key: None,
    };
    ledger.batch((0..20).map(|n| of(n, "cobol", Priority::High)).collect());
    ledger.batch((20..60).map(|n| of(n, "python", Priority::Low)).collect());
    ledger.batch(
        (60..100)
            .map(|n| of(n, "python", Priority::Normal))
            .collect(),
    );
    let end = |ledger: &mut Ledger| {
        let (job, attempt) = ledger.view().attempts(1).unwrap()[0];
        ledger.run(Command::Complete {
            job,
            attempt,
            node: 1,
            result: result(""),
        });
        ledger.view().attempts(1).unwrap()[0].0
    };
    for _ in 0..20 {
        assert!(end(&mut ledger) >= id(20));
    }
    // Now the node can run the jobs in `high`. They are next, but they do not catch up on the 20
    // turns they missed at the expense of `normal`.
    ledger.run(Command::NodeUp {
        node: 1,
        incarnation: 1,
        http: String::new(),
        slots: 1,
        languages: ["python".to_owned(), "cobol".to_owned()].into(),
        version: String::new(),
        labels: Labels::new(),
    });
    let turns: Vec<_> = (0..7).map(|_| end(&mut ledger)).collect();
    assert!(turns[0] < id(20), "{turns:?}");
    assert!(turns.iter().any(|job| *job >= id(60)), "{turns:?}");
}

/// A store that counts how often it is read.
struct Counted<'a> {
    store: &'a MemoryStore,
    reads: std::cell::Cell<u32>,
}

impl Counted<'_> {
    fn one_more(&self) {
        self.reads.set(self.reads.get() + 1);
    }
}

impl Store for &Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<bytes::Bytes>, StoreError> {
        self.one_more();
        self.store.get(key)
    }

    fn first(&self, from: &[u8], to: &[u8]) -> Result<Option<store::Pair>, StoreError> {
        self.one_more();
        self.store.first(from, to)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<store::Pair>, StoreError> {
        self.one_more();
        self.store.last(from, to)
    }
}

/// Applies commands in one batch, and returns how often they read the store.
pub fn reads(ledger: &mut Ledger, commands: Vec<Command>) -> (Applied, u32) {
    let counted = Counted {
        store: &ledger.store,
        reads: std::cell::Cell::default(),
    };
    let mut tx = Transaction::begin(&counted).unwrap();
    let applied = tx
        .apply(Batch {
            time_ms: ledger.time_ms,
            stopwatch: None,
            eligible: ledger.eligible.clone(),
            queue: None,
            commands,
        })
        .unwrap();
    let writes = tx.finish().unwrap();
    let reads = counted.reads.get();
    ledger.store.commit(writes);
    (applied, reads)
}

#[test]
fn large_backlog_delays_no_other_owner() {
    let cost_behind = |many: u64, owners: u64| {
        let mut ledger = Ledger::default();
        ledger.run(node_up(1, 1, 1));
        let names: Vec<String> = (0..owners).map(|n| format!("many{n}")).collect();
        let owner = |n: u64| names[usize::try_from(n % owners).unwrap()].as_str();
        let submit = |n| submit_of(numbered(n), Some(owner(n)), Priority::Normal);
        ledger.batch((0..many).map(submit).collect());
        let complete = |job| Command::Complete {
            job,
            attempt: 1,
            node: 1,
            result: result(""),
        };
        ledger.run(complete(numbered(0)));
        let one = numbered(many + 1);
        let command = submit_of(one, Some("one"), Priority::Normal);
        let (_, to_submit) = reads(&mut ledger, vec![command]);
        let counted = Counted {
            store: &ledger.store,
            reads: std::cell::Cell::default(),
        };
        let view = View::new(&counted);
        let job = view.job(one).unwrap().unwrap();
        let place = view.queue_position(&job).unwrap().unwrap();
        assert!(place.ahead < owners + 1, "{place:?}");
        let ahead = view.ahead_of_new(Some("other")).unwrap();
        assert!(ahead[Priority::Normal as usize] <= owners + 1, "{ahead:?}");
        let to_look = counted.reads.get();
        // Each of the other owners gets at most one turn before this job.
        let (mut running, mut to_take) = (numbered(1), 0);
        for turn in 0..=owners {
            let (applied, cost) = reads(&mut ledger, vec![complete(running)]);
            to_take = to_take.max(cost);
            let assigned = |event: &Event| match event {
                Event::Assigned { job, .. } => Some(*job),
                _ => None,
            };
            running = applied.events.iter().find_map(assigned).unwrap();
            if running == one {
                return (to_submit, to_look, to_take);
            }
            assert!(turn < owners, "still not");
        }
        unreachable!("it is returned or panicked before");
    };
    let few = cost_behind(10, 1);
    assert_eq!(few, cost_behind(10_000, 1));
    assert_eq!(few, cost_behind(5_000, 50));
}

#[test]
fn oldest_waiting_looks_behind_newcomers() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 1));
    let of = |n: u8, owner| submit_of(id(n), Some(owner), Priority::Normal);
    ledger.batch((1..=9).map(|n| of(n, "a")).collect());
    ledger.time_ms = 2_000;
    ledger.batch((11..=19).map(|n| of(n, "b")).collect());
    let oldest = |ledger: &Ledger| ledger.view().oldest_waiting().unwrap();
    // The next turn is that of `b`.
    assert_eq!(oldest(&ledger), [None, Some(1_000), None]);
    // Now `a` has only one job, in a later round than most jobs of `b`.
    ledger.batch((2..=8).map(|n| Command::Cancel { job: id(n) }).collect());
    assert_eq!(oldest(&ledger), [None, Some(1_000), None]);
    ledger.run(Command::Cancel { job: id(9) });
    assert_eq!(oldest(&ledger), [None, Some(2_000), None]);
}

#[test]
fn out_of_turn_job_keeps_virtual_time() {
    let mut ledger = Ledger::default();
    let able = |node, language: &str| {
        let mut up = node_up(node, 1, 1);
        if let Command::NodeUp { languages, .. } = &mut up {
            *languages = [language.to_owned()].into();
        }
        up
    };
    let submit = |n, owner, language: &str| {
        let mut command = submit_of(id(n), Some(owner), Priority::Normal);
        if let Command::Submit { spec, .. } = &mut command {
            language.clone_into(&mut spec.language);
        }
        command
    };
    ledger.run(able(1, "c"));
    // Node 1 runs the first of these jobs. Node 2 can run only the job behind them.
    ledger.batch((0..100).map(|n| submit(n, "many", "c")).collect());
    ledger.run(submit(100, "many", "python"));
    let (_, events) = ledger.run(able(2, "python"));
    let gone = |event: &Event| matches!(event, Event::Assigned { job, .. } if *job == id(100));
    assert!(events.iter().any(gone), "{events:?}");
    // A new job gets its turn as if the job on node 2 had not been served.
    ledger.run(submit(101, "one", "c"));
    for n in 0..3 {
        if !ledger.view().attempts(1).unwrap().contains(&(id(101), 1)) {
            ledger.run(complete(n, 1, 1, ""));
        }
    }
    assert_eq!(ledger.view().attempts(1).unwrap(), [(id(101), 1)]);
}

#[test]
fn cancelling_does_not_change_turns() {
    let mut ledger = Ledger::default();
    ledger.eligible.clear();
    let of = |n: u8, owner| submit_of(id(n), Some(owner), Priority::Normal);
    ledger.batch((1..=20).map(|n| of(n, "a")).collect());
    ledger.batch((21..=40).map(|n| of(n, "b")).collect());
    // After owner `a` has cancelled all its jobs, its new ones are queued as if it had never had
    // any.
    ledger.batch((1..=20).map(|n| Command::Cancel { job: id(n) }).collect());
    ledger.batch((41..=42).map(|n| of(n, "a")).collect());
    ledger.eligible.insert(1);
    ledger.run(node_up(1, 1, 4));
    let running = ledger.view().attempts(1).unwrap();
    let running: Vec<_> = running.into_iter().map(|(job, _)| job).collect();
    assert_eq!(running, [id(21), id(22), id(41), id(42)]);
}
