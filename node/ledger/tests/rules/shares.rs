//! What end users share, each with a greedy end user beside a modest one.

use std::ops::Range;

use quorun_ledger::{Command, Event, QueueBound, Rejection, Reply};
use quorun_model::{
    Callback, Job, JobSpec, JobState, OutputFile, Priority, RULES_ATTEMPTS, StoredContent, Verdict,
};

use super::{numbered, submission};
use crate::common::{Ledger, file, node_up, result, salvage, spec_of};

/// Quota of the owner's files, in bytes.
const QUOTA: u64 = 100;

fn of(end_user: &str) -> JobSpec {
    spec_of("site", end_user, "c")
}

fn large(spec: JobSpec) -> JobSpec {
    JobSpec {
        stdin: vec![0; 100_000].into(),
        ..spec
    }
}

fn submit(n: u64, spec: &JobSpec) -> Command {
    Command::Submit {
        id: numbered(n),
        spec: spec.clone(),
        key: None,
    }
}

/// Applies a command, and checks the invariants.
fn apply(ledger: &mut Ledger, command: Command) -> Reply {
    let (reply, _) = ledger.run(command);
    salvage::check(&ledger.store);
    reply
}

fn queue(ledger: &mut Ledger, numbers: Range<u64>, spec: &JobSpec) {
    ledger.batch(numbers.map(|n| submit(n, spec)).collect());
}

fn finish(ledger: &mut Ledger, numbers: Range<u64>, spec: &JobSpec) {
    queue(ledger, numbers.clone(), spec);
    ledger.batch(
        numbers
            .map(|n| Command::Cancel { job: numbered(n) })
            .collect(),
    );
}

fn job(ledger: &Ledger, n: u64) -> Job {
    ledger.view().job(numbered(n)).unwrap().unwrap()
}

fn kept(ledger: &Ledger, numbers: Range<u64>) -> Vec<u64> {
    numbers
        .filter(|n| ledger.view().job(numbered(*n)).unwrap().is_some())
        .collect()
}

/// Removes jobs that have finished at the ledger's first time.
fn evict(ledger: &mut Ledger, keep_bytes: u64) {
    apply(
        ledger,
        Command::ExpireOldest {
            limit: 500,
            finished_ms: 1_000,
            keep_bytes,
        },
    );
}

#[test]
fn largest_end_user_loses_its_oldest_jobs() {
    let webhook = Callback {
        url: "https://host/".to_owned(),
        ..Callback::default()
    };
    for (greedy, callback) in [("greedy", None), ("", None), ("greedy", Some(webhook))] {
        let with_callback = |spec| JobSpec {
            callback: callback.clone(),
            ..spec
        };
        let mut ledger = Ledger::newest();
        finish(&mut ledger, 0..1, &with_callback(of("modest")));
        finish(&mut ledger, 1..2, &with_callback(spec_of("other", "", "c")));
        finish(&mut ledger, 2..10, &with_callback(large(of(greedy))));
        evict(&mut ledger, 250_000);
        assert_eq!(kept(&ledger, 0..10), [0, 1, 8, 9]);
    }
}

#[test]
fn end_users_give_their_owner_no_further_room() {
    let mut ledger = Ledger::newest();
    finish(&mut ledger, 0..3, &large(spec_of("other", "", "c")));
    for n in 3..13 {
        finish(&mut ledger, n..n + 1, &large(of(&n.to_string())));
    }
    evict(&mut ledger, 650_000);
    assert_eq!(kept(&ledger, 0..3), [0, 1, 2]);
    evict(&mut ledger, 450_000);
    assert_eq!(kept(&ledger, 0..3), [1, 2]);
    assert_eq!(kept(&ledger, 3..13).len(), 2);
}

#[test]
fn young_jobs_neither_displace_nor_protect_others() {
    let mut ledger = Ledger::newest();
    finish(&mut ledger, 0..1, &of("modest"));
    finish(&mut ledger, 1..4, &large(spec_of("other", "", "c")));
    ledger.time_ms += 1;
    finish(&mut ledger, 4..9, &large(of("greedy")));
    evict(&mut ledger, 350_000);
    assert_eq!(kept(&ledger, 0..9).len(), 9);
    evict(&mut ledger, 150_000);
    assert_eq!(kept(&ledger, 0..9), [0, 3, 4, 5, 6, 7, 8]);
}

#[test]
fn many_young_holders_do_not_stop_eviction() {
    let mut ledger = Ledger::newest();
    finish(&mut ledger, 0..1, &of("old"));
    ledger.time_ms += 1;
    for n in 1..1_010 {
        finish(&mut ledger, n..n + 1, &of(&format!("{n:0100}")));
    }
    evict(&mut ledger, 0);
    assert_eq!(kept(&ledger, 0..1_010), Vec::from_iter(1..1_010));
}

#[test]
fn released_jobs_are_counted_before_any_is_evicted() {
    let mut ledger = Ledger::default();
    finish(&mut ledger, 0..3, &of("modest"));
    queue(&mut ledger, 3..5, &of("modest"));
    finish(&mut ledger, 10..1_200, &of("greedy"));
    let bytes = ledger.view().counters().unwrap().finished_bytes;
    evict(&mut ledger, bytes - 1);
    assert_eq!(kept(&ledger, 0..3), [1, 2], "as on a released node");

    // Jobs come, end and go on both sides of the count.
    for command in [
        Command::Begin {
            rules: RULES_ATTEMPTS,
        },
        Command::Purge { job: numbered(1) },
        Command::Purge {
            job: numbered(1_199),
        },
        Command::Cancel { job: numbered(3) },
        submit(5, &of("modest")),
        submit(2_000, &of("modest")),
    ] {
        apply(&mut ledger, command);
    }
    for left in [1_189, 689] {
        evict(&mut ledger, 0);
        assert_eq!(kept(&ledger, 10..1_200).len(), left);
    }
    assert_eq!(ledger.view().counters().unwrap().uncounted_below, None);
    assert_eq!(kept(&ledger, 0..10), [2, 3, 4, 5]);
}

/// Runs the job `n`, whose output is the file `n`. Returns why that was not stored.
fn output(ledger: &mut Ledger, n: u8, end_user: &str, size: u64) -> Option<String> {
    ledger.batch(vec![node_up(1, 1, 1), submit(n.into(), &of(end_user))]);
    let mut result = Box::new(result(""));
    result.output.files.push(OutputFile {
        size,
        stored: Some(file(n)),
        ..OutputFile::default()
    });
    let job = numbered(n.into());
    apply(
        ledger,
        Command::CompleteWithFiles {
            job,
            attempt: 1,
            node: 1,
            result,
            max_bytes: QUOTA,
        },
    );
    ledger
        .view()
        .output(job)
        .unwrap()
        .unwrap()
        .files
        .remove(0)
        .not_stored
}

fn upload(n: u8, end_user: &str, size: u64) -> Command {
    Command::StoreEndUserFile {
        owner: "site".to_owned(),
        end_user: end_user.to_owned(),
        content: StoredContent {
            hash: file(n),
            size,
        },
        retention_ms: 1,
        max_bytes: QUOTA,
    }
}

const fn over_share(bytes: u64, limit: u64) -> Reply {
    Reply::Rejected(Rejection::FileShare { bytes, limit })
}

#[test]
fn end_user_leaves_as_many_bytes_of_files_as_it_holds() {
    let mut ledger = Ledger::newest();
    assert!(
        output(&mut ledger, 1, "greedy", 51)
            .unwrap()
            .contains("share")
    );
    assert_eq!(output(&mut ledger, 2, "greedy", 30), None);
    apply(&mut ledger, upload(3, "greedy", 20));
    assert_eq!(
        apply(&mut ledger, upload(4, "greedy", 1)),
        over_share(50, 50)
    );
    assert_eq!(
        apply(&mut ledger, upload(4, "second", 26)),
        over_share(0, 25)
    );
    assert_eq!(output(&mut ledger, 5, "modest", 10), None);
    assert_eq!(output(&mut ledger, 6, "", 40), None);

    ledger.time_ms += 1;
    apply(&mut ledger, Command::ExpireFiles { limit: 9 });
    assert_eq!(
        apply(&mut ledger, upload(4, "greedy", 1)),
        over_share(30, 25)
    );
    ledger.store = salvage::without(&ledger.store, &(b"*".to_vec(), b"+".to_vec()), &[]).records;
    assert_eq!(
        apply(&mut ledger, upload(4, "greedy", 1)),
        over_share(30, 25)
    );
}

#[test]
fn released_outputs_count_for_their_end_user() {
    let mut ledger = Ledger::default();
    assert_eq!(output(&mut ledger, 1, "greedy", 90), None);
    ledger.begin_rules();
    assert_eq!(upload(2, "greedy", 1).needed_rules(), RULES_ATTEMPTS);
    assert_eq!(
        apply(&mut ledger, upload(2, "greedy", 1)),
        over_share(90, 50)
    );
}

#[test]
fn removal_of_end_user_frees_only_its_own_files() {
    let mut ledger = Ledger::newest();
    for n in 1..=4 {
        output(&mut ledger, n, "greedy", 10);
    }
    let owner = || "site".to_owned();
    let stdin = quorun_model::Content::Stored(StoredContent {
        hash: file(4),
        size: 10,
    });
    ledger.batch(vec![
        upload(2, "modest", 10),
        Command::StoreFile {
            owner: owner(),
            hash: file(3),
            size: 10,
            retention_ms: 1,
            max_bytes: QUOTA,
            name: None,
        },
        submit(9, &JobSpec { stdin, ..of("") }),
        Command::RemoveEndUser {
            owner: owner(),
            name: "greedy".to_owned(),
            limit: 99,
        },
    ]);
    let exist = [1, 2, 3, 4].map(|n| ledger.view().has_file(file(n)).unwrap());
    assert_eq!(exist, [false, true, true, true]);
    assert_eq!(
        apply(&mut ledger, upload(5, "greedy", 36)),
        over_share(0, 35)
    );
}

#[test]
fn end_user_leaves_half_of_the_queue() {
    for (jobs, bytes, max_jobs, queue_percent) in [
        (20, u64::MAX, None, None),
        (999, 2_030_000, None, None),
        (999, u64::MAX, Some(20), None),
        (200, u64::MAX, None, Some(10)),
        (999, 20_300_000, None, Some(10)),
    ] {
        let [greedy, modest] = ["greedy", "modest"].map(|name| {
            let mut spec = large(of(name));
            let owner = spec.owner.as_mut().unwrap();
            owner.max_jobs = max_jobs;
            owner.queue_percent = queue_percent;
            spec
        });
        let [released, mut ledger] = [Ledger::default(), Ledger::newest()].map(|mut ledger| {
            ledger.queue = Some(QueueBound { jobs, bytes });
            queue(&mut ledger, 0..30, &greedy);
            ledger
        });
        assert_eq!(kept(&released, 0..30).len(), 20);

        let jobs = vec![submission(submit(30, &greedy))];
        let refusal = Rejection::QueueShare {
            name: "greedy".to_owned(),
            jobs: 10,
        };
        assert_eq!(
            apply(&mut ledger, Command::SubmitAll { jobs }),
            Reply::Rejected(refusal)
        );
        queue(&mut ledger, 40..42, &modest);
        assert_eq!(kept(&ledger, 40..42), [40, 41]);
    }
}

/// Returns a ledger whose slots are all held, with 50 more such jobs and then the job 99 in its queue.
fn crowded(slots: u32, holding: &JobSpec, waiting: &JobSpec) -> Ledger {
    let mut ledger = Ledger::newest();
    ledger.run(node_up(1, 1, slots));
    queue(&mut ledger, 0..u64::from(slots) + 50, holding);
    queue(&mut ledger, 99..100, waiting);
    ledger
}

fn preemption_after(ledger: &mut Ledger, time_ms: u64) -> Option<Command> {
    ledger.time_ms += time_ms;
    ledger.view().due_preemption(ledger.time_ms).unwrap()
}

#[test]
fn end_user_with_several_slots_gives_one_up() {
    for waiting in [
        of("modest"),
        of(""),
        spec_of("site", "modest", "python"),
        spec_of("other", "", "c"),
    ] {
        let mut ledger = crowded(3, &of("greedy"), &waiting);
        queue(&mut ledger, 100..101, &waiting);
        assert_eq!(preemption_after(&mut ledger, 9_999), None);
        let command = preemption_after(&mut ledger, 1).unwrap();
        assert_eq!(command.needed_rules(), RULES_ATTEMPTS);
        let (_, events) = ledger.run(command.clone());
        assert_eq!(
            events[0],
            Event::Revoked {
                job: numbered(2),
                attempt: 1,
                node: 1
            }
        );
        assert_eq!(job(&ledger, 99).state, JobState::Running);

        // Neither a repeated command nor the report of the stopped attempt has an effect.
        assert!(matches!(apply(&mut ledger, command), Reply::Rejected(_)));
        apply(
            &mut ledger,
            Command::Complete {
                job: numbered(2),
                attempt: 1,
                node: 1,
                result: result(""),
            },
        );
        let preempted = job(&ledger, 2);
        assert_eq!(
            (preempted.state, preempted.used_attempts()),
            (JobState::Queued, 0)
        );
        assert_eq!(
            preemption_after(&mut ledger, 60_000),
            None,
            "nobody is shut out"
        );
    }
}

#[test]
fn slots_stay_unless_preemption_is_fair_and_safe() {
    let network = vec!["host".to_owned()];
    for (slots, holding, waiting) in [
        (1, of("greedy"), of("modest")),
        (2, of(""), of("modest")),
        (2, of("greedy"), of("greedy")),
        (2, of("greedy"), spec_of("site", "modest", "unknown")),
        (
            2,
            of("greedy"),
            JobSpec {
                priority: Priority::Low,
                ..of("modest")
            },
        ),
        (
            2,
            JobSpec {
                network,
                ..of("greedy")
            },
            of("modest"),
        ),
    ] {
        let mut ledger = crowded(slots, &holding, &waiting);
        assert_eq!(
            preemption_after(&mut ledger, 60_000),
            None,
            "{holding:?} {waiting:?}"
        );
    }
}

#[test]
fn interactive_job_that_gives_way_is_cancelled() {
    let holding = JobSpec {
        interactive: true,
        max_attempts: 1,
        ..of("greedy")
    };
    let mut ledger = crowded(2, &holding, &of("modest"));
    let command = preemption_after(&mut ledger, 10_000).unwrap();
    apply(&mut ledger, command);
    let outcome = job(&ledger, 1).outcome.unwrap();
    assert_eq!(outcome.verdict, Verdict::Cancelled);
    assert!(outcome.message.unwrap().contains("several slots"));
}

#[test]
fn repeatable_job_gives_way_first_and_then_without_grace() {
    let terminal = JobSpec {
        interactive: true,
        max_attempts: 1,
        ..of("greedy")
    };
    let mut ledger = Ledger::newest();
    ledger.batch(vec![
        node_up(1, 1, 2),
        submit(0, &of("greedy")),
        submit(1, &terminal),
    ]);
    for (n, waited_ms) in [(2, 10_000), (3, 0), (4, 0)] {
        apply(&mut ledger, submit(n, &of("modest")));
        let command = preemption_after(&mut ledger, waited_ms).unwrap();
        apply(&mut ledger, command);
        assert_eq!(job(&ledger, 0).state, JobState::Queued);
        apply(
            &mut ledger,
            Command::Complete {
                job: numbered(n),
                attempt: 1,
                node: 1,
                result: result(""),
            },
        );
    }
}

#[test]
fn end_users_together_leave_another_owner_a_slot_of_an_eligible_node() {
    let mut ledger = Ledger::newest();
    ledger.batch(vec![
        node_up(1, 1, 2),
        submit(0, &of("a")),
        submit(1, &of("b")),
    ]);
    apply(&mut ledger, submit(2, &spec_of("other", "", "c")));
    let command = preemption_after(&mut ledger, 10_000).unwrap();
    for (eligible, state) in [(2, JobState::Queued), (1, JobState::Running)] {
        ledger.eligible = [eligible].into();
        apply(&mut ledger, command.clone());
        assert_eq!(job(&ledger, 2).state, state);
    }
}

#[test]
fn jobs_of_others_in_a_batch_do_not_count_for_an_end_user() {
    let mut ledger = Ledger::newest();
    ledger.queue = Some(QueueBound {
        jobs: 100,
        bytes: u64::MAX,
    });
    queue(&mut ledger, 0..8, &of("8"));
    let jobs = (8..99)
        .map(|n| submission(submit(n, &of(&n.to_string()))))
        .collect();
    apply(&mut ledger, Command::SubmitAll { jobs });
    assert_eq!(kept(&ledger, 0..99).len(), 99);
}
