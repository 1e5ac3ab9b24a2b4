//! Turns, limits and the removal of end users.

use proptest::prelude::*;
use quorun_ledger::owner::Removed;
use quorun_ledger::{Command, Event, ProblemContent, Rejection, Reply};
use quorun_model::{Callback, Job, JobId, JobProblem, JobSpec, RULES_HEALTH, StoredContent};

use super::{numbered, submission};
use crate::common::invariants::{InvariantChecker, submitted};
use crate::common::{Ledger, by_profile, file, node_up, spec_of};

fn submit(n: u64, spec: JobSpec) -> Command {
    Command::Submit {
        id: numbered(n),
        spec,
        key: None,
    }
}

fn queue(ledger: &mut Ledger, numbers: std::ops::Range<u64>, spec: &JobSpec) {
    ledger.batch(numbers.map(|n| submit(n, spec.clone())).collect());
}

fn remove(name: &str, limit: u32) -> Command {
    Command::RemoveEndUser {
        owner: "site".to_owned(),
        name: name.to_owned(),
        limit,
    }
}

/// Gives the node this many slots in all, and returns the jobs that start, in their order.
fn start(ledger: &mut Ledger, slots: u32) -> Vec<Job> {
    let (_, events) = ledger.run(node_up(1, 1, slots));
    let started = events.into_iter().filter_map(|event| match event {
        Event::Assigned { job, .. } => ledger.view().job(job).unwrap(),
        _ => None,
    });
    started.collect()
}

fn ids(jobs: &[Job]) -> Vec<JobId> {
    jobs.iter().map(|job| job.id).collect()
}

#[test]
fn thousand_jobs_delay_another_end_user_by_one_turn() {
    for (owner, busy, other, language) in [
        ("site", "ada", "bob", "python"),
        ("", "ada", "bob", "c"),
        ("site", "", "bob", "c"),
        ("site", "ada", "", "python"),
    ] {
        let mut ledger = Ledger::newest();
        queue(&mut ledger, 0..1000, &spec_of(owner, busy, "python"));
        queue(&mut ledger, 1000..1001, &spec_of(owner, other, language));
        let view = ledger.view();
        let job = view.job(numbered(1000)).unwrap().unwrap();
        assert_eq!(view.queue_position(&job).unwrap().unwrap().ahead, 1);
        assert_eq!(
            ids(&start(&mut ledger, 5)),
            [0, 1000, 1, 2, 3].map(numbered)
        );
    }
}

#[test]
fn cancelled_jobs_delay_no_other_end_user() {
    let mut ledger = Ledger::newest();
    queue(&mut ledger, 0..100, &spec_of("other", "", "c"));
    queue(&mut ledger, 100..200, &spec_of("site", "ada", "python"));
    queue(&mut ledger, 200..201, &spec_of("site", "bob", "c"));
    ledger.run(remove("ada", 1000));
    queue(&mut ledger, 201..202, &spec_of("site", "bob", "c"));
    assert_eq!(ids(&start(&mut ledger, 4)), [0, 200, 1, 201].map(numbered));
}

#[test]
fn end_users_give_their_owner_no_further_turns() {
    let mut ledger = Ledger::newest();
    for n in 0..50 {
        ledger.run(submit(n, spec_of("site", &n.to_string(), "c")));
    }
    queue(&mut ledger, 50..100, &spec_of("other", "", "c"));
    for pair in start(&mut ledger, 100).chunks(2) {
        assert_ne!(pair[0].owner, pair[1].owner);
    }
}

#[test]
fn limit_applies_to_each_end_user() {
    let job = |n, owner, name| {
        submit(
            n,
            JobSpec {
                end_user_max_jobs: Some(2),
                ..spec_of(owner, name, "c")
            },
        )
    };
    let busy = |jobs| {
        Reply::Rejected(Rejection::EndUserBusy {
            name: "ada".to_owned(),
            jobs,
            limit: 2,
        })
    };
    let mut ledger = Ledger::newest();
    ledger.run(job(1, "site", "ada"));
    let jobs = [2, 3].map(|n| submission(job(n, "site", "ada"))).to_vec();
    assert_eq!(ledger.run(Command::SubmitAll { jobs }).0, busy(1));
    ledger.run(job(2, "site", "ada"));
    assert_eq!(ledger.run(job(3, "site", "ada")).0, busy(2));

    let cancel = Command::Cancel { job: numbered(1) };
    ledger.batch(vec![
        job(4, "site", "bob"),
        job(5, "other", "ada"),
        cancel,
        job(3, "site", "ada"),
    ]);
    assert_eq!(ledger.view().counters().unwrap().queued, 4);
}

#[test]
fn end_users_need_their_rules() {
    for command in [
        submit(1, spec_of("", "ada", "c")),
        remove("ada", 1),
        Command::SettleUsage { limit: 1 },
    ] {
        assert_eq!(command.needed_rules(), RULES_HEALTH);
    }
}

#[test]
fn removal_takes_jobs_and_released_grades_of_one_end_user() {
    let mut ledger = Ledger::default();
    let manifest = StoredContent {
        hash: file(1),
        size: 1,
    };
    let owner = || "site".to_owned();
    let content = ProblemContent {
        has_signature: false,
        judging: None,
        discards_programs: false,
        shared_with: [].into(),
        labels: [].into(),
        title: None,
        tests: 1,
        manifest,
        files: Vec::new(),
    };
    ledger.batch(vec![
        Command::StoreFile {
            owner: owner(),
            hash: file(1),
            size: 1,
            retention_ms: 1_000,
            max_bytes: 1,
            name: None,
        },
        Command::StoreProblem {
            owner: owner(),
            name: "p".to_owned(),
            content: Box::new(content),
        },
    ]);
    let job = |owner, end_user, name: &str| JobSpec {
        problem: Some(Box::new(JobProblem {
            name: name.to_owned(),
            manifest,
            tests_only: false,
            own_limits: false,
            samples_only: false,
        })),
        callback: Some(Callback::default()),
        ..spec_of(owner, end_user, "c")
    };
    let graded = [
        job("site", "ada", "p"),
        job("site", "ada", "site/p"),
        job("site", "adam", "p"),
        job("other", "ada", "site/p"),
    ];
    for (n, spec) in (0..).zip(graded) {
        ledger.batch(vec![submit(n, spec), Command::Cancel { job: numbered(n) }]);
    }
    ledger.run(Command::Expire {
        limit: 9,
        keep_bytes: 0,
    });
    queue(&mut ledger, 10..13, &job("site", "ada", "p"));
    start(&mut ledger, 1);

    for (jobs, grades, more) in [(3, 0, true), (0, 2, false), (0, 0, false)] {
        let removed = Removed {
            jobs,
            grades,
            more,
            sessions: 0,
        };
        assert_eq!(
            ledger.run(remove("ada", 3)).0,
            Reply::EndUserRemoved(removed)
        );
    }
    for (owner, end_user, problem) in [("site", "adam", "p"), ("other", "ada", "site/p")] {
        let view = ledger.view();
        let left = view
            .released_grades_of_end_users(owner, None)
            .map(Result::unwrap);
        let left = Vec::from_iter(left.map(|own| [own.end_user.unwrap(), own.problem]));
        assert_eq!(left, [[end_user, problem]]);
    }
    ledger.run(Command::RemoveProblem {
        owner: owner(),
        name: "p".to_owned(),
    });
    assert!(
        !ledger
            .store
            .iter()
            .any(|(key, _)| b"DEFLNOhjw".contains(&key[0]))
    );
}

#[derive(Clone, Debug)]
enum Step {
    Submit(&'static str, &'static str, &'static str),
    Cancel(u64),
    Start(u32),
    Remove,
}

fn step() -> impl Strategy<Value = Step> {
    let of = |names: &'static [&'static str]| prop::sample::select(names);
    prop_oneof![
        20 => (of(&["", "site"]), of(&["", "a", "a", "ab"]), of(&["c", "python"]))
            .prop_map(|(owner, name, language)| Step::Submit(owner, name, language)),
        5 => (0..40_u64).prop_map(Step::Cancel),
        4 => (1..4_u32).prop_map(Step::Start),
        1 => Just(Step::Remove),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_profile(30, 1000)))]

    /// Every job starts, no later than its position says, and after the older ones of its end user.
    #[test]
    fn turns_keep_order_and_positions(steps in prop::collection::vec(step(), 1..60)) {
        let mut ledger = Ledger::newest();
        let mut checker = InvariantChecker::default();
        let mut slots = 0;
        for (n, step) in (0..).zip(steps) {
            let commands = vec![match step {
                Step::Submit(owner, name, language) => submit(n, spec_of(owner, name, language)),
                Step::Cancel(n) => Command::Cancel { job: numbered(n) },
                Step::Start(more) => {
                    slots += more;
                    node_up(1, 1, slots)
                }
                Step::Remove => remove("a", 3),
            }];
            let submitted = submitted(&commands);
            let applied = ledger.batch(commands);
            checker.check(&submitted, &applied, &ledger.store);
        }

        let store = ledger.store.clone();
        let before = quorun_ledger::View::new(&store);
        let started = start(&mut ledger, 1000);
        prop_assert_eq!(started.len() as u64, before.counters().unwrap().queued);
        for (n, job) in started.iter().enumerate() {
            let queued = before.job(job.id).unwrap().unwrap();
            let ahead = before.queue_position(&queued).unwrap().unwrap().ahead;
            prop_assert!(n as u64 <= ahead, "{} > {}: {:?}", n, ahead, queued);
            let mut own = started[..n].iter().filter(|other| other.owner == job.owner && other.end_user == job.end_user);
            prop_assert!(own.all(|other| other.id < job.id));
        }
    }
}
