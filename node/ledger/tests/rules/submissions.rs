//! Submissions: idempotency, and the limits of the queue and of owners.

use quorun_ledger::{
    Command, MemoryStore, QueueBound, Rejection, Reply, Submission, SubmissionResult, keys,
};
use quorun_model::{IdempotencyKey, JobId, JobSpec, Owner};

use super::{owned, submission, with_key};
use crate::common::{Ledger, complete, id, node_up, spec, submit};

fn all(commands: impl IntoIterator<Item = Command>) -> Command {
    Command::SubmitAll {
        jobs: commands.into_iter().map(submission).collect(),
    }
}

#[test]
fn idempotency_key_joins_first_job() {
    let mut ledger = Ledger::default();
    ledger.run(with_key(1, "k", 7));
    let (reply, _) = ledger.run(with_key(2, "k", 7));
    assert_eq!(
        reply,
        Reply::Submitted {
            job: id(1),
            joined: true
        }
    );
    let (reply, _) = ledger.run(with_key(3, "k", 8));
    assert_eq!(
        reply,
        Reply::Rejected(Rejection::KeyConflict { job: id(1) })
    );
    assert!(ledger.view().job(id(2)).unwrap().is_none());
    assert_eq!(ledger.view().counters().unwrap().queued, 1);
}

#[test]
fn repeated_proposal_creates_one_job() {
    let mut ledger = Ledger::default();
    ledger.run(with_key(1, "k", 7));
    let (reply, _) = ledger.run(with_key(1, "k", 7));
    assert_eq!(
        reply,
        Reply::Submitted {
            job: id(1),
            joined: true
        }
    );
}

#[test]
fn owner_unfinished_jobs_are_limited() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 1));
    ledger.batch((1..=3).map(|n| owned(n, "a", None)).collect());
    let busy = Reply::Rejected(Rejection::OwnerBusy { jobs: 3, limit: 3 });
    assert_eq!(ledger.run(owned(4, "a", None)).0, busy);
    assert!(ledger.view().job(id(4)).unwrap().is_none());
    // Another owner has its own limit, and a retry is not a new job.
    let taken = |job, joined| Reply::Submitted { job, joined };
    assert_eq!(ledger.run(owned(5, "b", None)).0, taken(id(5), false));
    assert_eq!(ledger.run(owned(3, "a", None)).0, taken(id(3), true));
    // A queued job and a running one: both make room when they end.
    ledger.run(Command::Cancel { job: id(3) });
    assert_eq!(ledger.run(owned(6, "a", None)).0, taken(id(6), false));
    ledger.run(complete(1, 1, 1, "x"));
    assert_eq!(ledger.run(owned(7, "a", None)).0, taken(id(7), false));
    assert_eq!(ledger.run(owned(8, "a", None)).0, busy);
}

#[test]
fn owner_queue_share_is_limited() {
    let mut ledger = Ledger {
        queue: Some(QueueBound {
            jobs: 20,
            bytes: 100_000,
        }),
        ..Ledger::default()
    };
    let sharing = |n: u8, owner: &str| Command::Submit {
        id: id(n),
        spec: JobSpec {
            owner: Some(Owner {
                name: owner.to_owned(),
                max_jobs: None,
                queue_percent: Some(10),
            }),
            ..spec("python")
        },
        key: None,
    };
    ledger.batch(vec![sharing(1, "a"), sharing(2, "a")]);
    let full = Reply::Rejected(Rejection::OwnerQueueFull { jobs: 2, limit: 2 });
    assert_eq!(ledger.run(sharing(3, "a")).0, full);
    assert!(matches!(
        ledger.run(sharing(4, "b")).0,
        Reply::Submitted { .. }
    ));
    // A running job no longer counts towards the limit of the queue.
    ledger.run(node_up(1, 1, 1));
    assert!(matches!(
        ledger.run(sharing(5, "a")).0,
        Reply::Submitted { .. }
    ));
}

#[test]
fn compile_args_use_newer_command() {
    let job = |number: u8, compile_args: &[&str]| {
        let mut job = submission(submit(number));
        job.spec.compile_args = compile_args.iter().map(|arg| (*arg).to_owned()).collect();
        job
    };
    let plain = Command::submit_all(vec![job(1, &[]), job(2, &[])]);
    assert_eq!(plain.name(), "submit_all");
    let compiled = Command::submit_all(vec![job(3, &[]), job(4, &["-g"])]);
    assert_eq!(compiled.name(), "submit_compiled");
    let mut ledger = Ledger::default();
    for (command, first) in [(plain, 1), (compiled, 3)] {
        let taken = |number| SubmissionResult {
            job: id(number),
            joined: false,
        };
        let jobs = vec![taken(first), taken(first + 1)];
        assert_eq!(ledger.run(command).0, Reply::SubmittedAll { jobs });
    }
    let says = |number| ledger.view().job(id(number)).unwrap().unwrap().compile_args;
    assert_eq!([1, 2, 3, 4].map(says), [false, false, false, true]);
    let kept = ledger.view().spec(id(4)).unwrap().unwrap();
    assert_eq!(kept.compile_args, ["-g"]);
}

#[test]
fn submit_all_respects_owner_limits() {
    let mut ledger = Ledger::default();
    ledger.run(owned(1, "a", Some("k")));
    let before = ledger.store.clone();
    // Together with the existing job, this exceeds the limit of owner `a` by one. The job of owner
    // `b` is rejected with the others, and nothing is written.
    let too_many = all([
        owned(2, "b", Some("k")),
        owned(3, "a", None),
        owned(4, "a", None),
        owned(5, "a", Some("l")),
    ]);
    let busy = Reply::Rejected(Rejection::OwnerBusy { jobs: 1, limit: 3 });
    assert_eq!(ledger.run(too_many).0, busy);
    let records = |store: &MemoryStore| -> Vec<_> {
        let kept = store.iter().filter(|(key, _)| key[..] != *keys::COUNTERS);
        kept.map(|(key, value)| (key.to_vec(), value.to_vec()))
            .collect()
    };
    assert_eq!(records(&ledger.store), records(&before));
    // Submissions that join an existing job need no room. Keys are only compared with those of the
    // same owner.
    let fits = all([
        owned(2, "b", Some("k")),
        owned(3, "a", Some("k")),
        owned(4, "a", Some("l")),
        owned(5, "a", Some("m")),
    ]);
    let (reply, _) = ledger.run(fits);
    let taken = |job, joined| SubmissionResult {
        job: id(job),
        joined,
    };
    let jobs = vec![
        taken(2, false),
        taken(1, true),
        taken(4, false),
        taken(5, false),
    ];
    assert_eq!(reply, Reply::SubmittedAll { jobs });
    let load = |owner: &str| ledger.view().owner_load(owner).unwrap().unfinished;
    assert_eq!((load("a"), load("b")), (3, 1));
}

#[test]
fn idempotency_keys_are_per_owner() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![owned(1, "a", Some("k")), owned(2, "b", Some("k"))]);
    assert_eq!(ledger.run(with_key(3, "k", 1)).0, {
        Reply::Submitted {
            job: id(3),
            joined: false,
        }
    });
    for (n, owner, first) in [(4, "a", 1), (5, "b", 2)] {
        let (reply, _) = ledger.run(owned(n, owner, Some("k")));
        let expected = Reply::Submitted {
            job: id(first),
            joined: true,
        };
        assert_eq!(reply, expected, "{owner}");
    }
}

/// Returns the shortest possible job, except for its labels, which have the maximum size.
fn labelled(n: u32) -> Submission {
    let mut bytes = [0; 16];
    bytes[12..].copy_from_slice(&n.to_be_bytes());
    Submission {
        id: JobId::from_slice(&bytes).unwrap(),
        spec: JobSpec {
            labels: (0..16)
                .map(|label| format!("label-{label:02}-{}", "x".repeat(50)))
                .collect(),
            ..spec("python")
        },
        key: Some(IdempotencyKey {
            key: format!("{n:064}"),
            fingerprint: [0; 16],
        }),
    }
}

fn held(ledger: &Ledger) -> u64 {
    let bytes = ledger
        .store
        .iter()
        .map(|(key, value)| key.len() + value.len());
    bytes.sum::<usize>() as u64
}

#[test]
fn queue_limit_counts_labels() {
    const BOUND: u64 = 1 << 20;
    let mut ledger = Ledger {
        queue: Some(QueueBound {
            jobs: 100_000,
            bytes: BOUND,
        }),
        ..Ledger::default()
    };
    let submit = |n| {
        let Submission { id, spec, key } = labelled(n);
        Command::Submit { id, spec, key }
    };
    let replies = ledger.batch((0..2_500).map(submit).collect()).replies;
    let accepted = replies
        .iter()
        .filter(|reply| matches!(reply, Reply::Submitted { .. }));
    let accepted = accepted.count() as u64;
    let heavy = |reply: &Reply| matches!(reply, Reply::Rejected(Rejection::QueueHeavy { .. }));
    assert!(replies[replies.len() - 1..].iter().all(heavy));
    let queued = held(&ledger);
    assert!(queued <= BOUND, "{accepted} jobs that wait hold {queued}");
    assert!(
        queued > BOUND * 8 / 10,
        "and are not counted for much more: {queued}"
    );
    // By payload, all of these jobs together would only have a few kilobytes.
    assert!(accepted * labelled(0).spec.payload_size() < BOUND / 50);
    // The same applies to finished jobs.
    ledger.queue = None;
    ledger.batch((0..2_500).map(submit).collect());
    let cancel = |n| Command::Cancel {
        job: labelled(n).id,
    };
    ledger.batch((0..2_500).map(cancel).collect());
    assert_eq!(ledger.view().counters().unwrap().finished, 2_500);
    assert!(held(&ledger) > 4 * BOUND);
    ledger.run(Command::ExpireOldest {
        limit: 2_500,
        finished_ms: u64::MAX,
        keep_bytes: BOUND,
    });
    let kept = held(&ledger);
    assert!(kept <= BOUND, "finished jobs hold {kept}");
    assert!(
        kept > BOUND * 8 / 10,
        "and are not counted for much more: {kept}"
    );
}
