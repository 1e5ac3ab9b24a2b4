//! Rejudgings.

use quorun_ledger::rejudging::{NewJob, Phase, Rejudging, RejudgingId, Selection, VerdictChange};
use quorun_ledger::{
    Command, MAX_REJUDGINGS, MAX_REJUDGINGS_OF_OWNER, QueueBound, Rejection, Reply, Submission,
};
use quorun_model::{
    JobId, JobProblem, JobResult, JobSpec, Judged, Outcome, Output, Priority, Score, StoredContent,
    Verdict,
};

use crate::common::{Ledger, file, id, node_up, spec};
use crate::rules::{owned, state_of};

const REJUDGING: RejudgingId = RejudgingId::from_u128(7);

fn manifest(n: u8) -> StoredContent {
    StoredContent {
        hash: file(n),
        size: 1,
    }
}

/// Returns the result of a job with this verdict.
fn result(verdict: Verdict) -> JobResult {
    JobResult {
        outcome: Outcome {
            judged: Some(Judged {
                passed: u32::from(verdict == Verdict::Accepted),
                total: 1,
                score: Score::from_millionths(0),
                earned: None,
            }),
            ..Outcome::without_run(verdict, "why")
        },
        output: Output::default(),
    }
}

/// Ends all running jobs whose number is in `numbers`.
fn end(ledger: &mut Ledger, numbers: impl IntoIterator<Item = u8>, verdict: Verdict) {
    for number in numbers {
        let complete = Command::Complete {
            job: id(number),
            attempt: 1,
            node: 1,
            result: result(verdict),
        };
        ledger.run(complete);
    }
}

/// Returns a ledger in which the jobs 1 to 3 were judged by a problem.
fn judged() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.run(node_up(1, 1, 9));
    let jobs = (1..=3).map(|number| Submission {
        id: id(number),
        spec: JobSpec {
            labels: vec!["contest".to_owned()],
            problem: Some(Box::new(JobProblem {
                name: "sum".to_owned(),
                manifest: manifest(1),
                tests_only: false,
                own_limits: false,
                samples_only: false,
            })),
            ..spec("python")
        },
        key: None,
    });
    let jobs = jobs.collect();
    ledger.run(Command::SubmitAll { jobs });
    end(&mut ledger, 1..=3, Verdict::WrongAnswer);
    ledger
}

fn new_job(of: u8) -> NewJob {
    NewJob {
        environment: None,
        id: id(of + 10),
        of: id(of),
        manifest: Some(manifest(2)),
        limits: None,
        requires: Vec::new(),
    }
}

fn add(behind: Option<u8>, of: &[u8], next: Option<u8>) -> Command {
    Command::RejudgeJobs {
        id: REJUDGING,
        behind: behind.map(id),
        jobs: of.iter().copied().map(new_job).collect(),
        next: next.map(id),
    }
}

fn create() -> Command {
    Command::Rejudge {
        id: REJUDGING,
        selection: Box::new(Selection::default()),
    }
}

const fn settle(apply: bool) -> Command {
    let id = REJUDGING;
    Command::SettleRejudging { id, apply }
}

fn proceed(ledger: &mut Ledger, limit: u32) {
    let id = REJUDGING;
    let reply = ledger.run(Command::ContinueRejudging { id, limit }).0;
    assert_eq!(reply, Reply::RejudgingChanged);
}

fn record(ledger: &Ledger) -> Rejudging {
    ledger.view().rejudging(REJUDGING).unwrap().unwrap()
}

fn replaced_by(ledger: &Ledger, number: u8) -> Option<(JobId, Verdict)> {
    let job = ledger.view().job(id(number)).unwrap().unwrap();
    job.replaced_by.map(|new| (new.job, new.result.verdict))
}

#[test]
fn results_are_compared_and_then_applied() {
    let mut ledger = judged();
    ledger.run(create());
    ledger.run(add(None, &[1, 2], Some(2)));
    // A command that was proposed twice has no effect.
    ledger.run(create());
    ledger.run(add(None, &[1, 2], Some(2)));
    assert_eq!(record(&ledger).jobs, 2);
    ledger.run(add(Some(2), &[3], None));
    let new = ledger.view().spec(id(11)).unwrap().unwrap();
    assert_eq!(new.problem.unwrap().manifest, manifest(2));
    assert_eq!((new.priority, new.labels.len()), (Priority::Low, 0));

    end(&mut ledger, [11, 12], Verdict::Accepted);
    let unfinished = Reply::Rejected(Rejection::NotFinished);
    assert_eq!(ledger.run(settle(true)).0, unfinished);
    end(&mut ledger, [13], Verdict::WrongAnswer);
    let all = record(&ledger);
    assert_eq!((all.jobs, all.finished, all.changed), (3, 3, 2));
    let change = |after, jobs| VerdictChange {
        before: Verdict::WrongAnswer,
        after,
        jobs,
    };
    let [accepted, wrong] = [(Verdict::Accepted, 2), (Verdict::WrongAnswer, 1)];
    assert_eq!(
        all.verdicts,
        [change(accepted.0, accepted.1), change(wrong.0, wrong.1)]
    );
    let changed = ledger.view().rejudged_jobs(REJUDGING, true, None, 1, 9);
    let page = changed.unwrap();
    assert_eq!((page.jobs[0].0, page.next), (id(1), Some(id(1))));
    let rest = ledger
        .view()
        .rejudged_jobs(REJUDGING, true, page.next, 9, 9);
    let rest = rest.unwrap();
    assert_eq!((rest.jobs.len(), rest.next), (1, None));
    assert_eq!(replaced_by(&ledger, 1), None);

    assert_eq!(ledger.run(settle(true)).0, Reply::RejudgingChanged);
    proceed(&mut ledger, 2);
    assert_eq!(record(&ledger).phase, Phase::Applying);
    proceed(&mut ledger, 2);
    assert_eq!(record(&ledger).phase, Phase::Applied);
    assert_eq!(replaced_by(&ledger, 1), Some((id(11), Verdict::Accepted)));
    assert_eq!(
        replaced_by(&ledger, 3),
        Some((id(13), Verdict::WrongAnswer))
    );
    // The sizes of finished jobs still add up when they are removed.
    ledger.time_ms += 1_000_000;
    ledger.run(Command::Expire {
        limit: 9,
        keep_bytes: u64::MAX,
    });
    let counters = ledger.view().counters().unwrap();
    assert_eq!((counters.finished, counters.finished_bytes), (0, 0));
}

#[test]
fn discarded_rejudging_leaves_no_trace() {
    let mut ledger = judged();
    ledger.run(create());
    ledger.run(add(None, &[1, 2, 3], None));
    end(&mut ledger, [11], Verdict::Accepted);
    ledger.run(settle(false));
    let unknown = Reply::Rejected(Rejection::UnknownRejudging);
    assert_eq!(ledger.run(settle(true)).0, unknown);
    proceed(&mut ledger, 2);
    proceed(&mut ledger, 2);
    assert_eq!(ledger.view().rejudging(REJUDGING).unwrap(), None);
    let left = ledger.view().rejudged_jobs(REJUDGING, false, None, 9, 9);
    assert!(left.unwrap().jobs.is_empty());
    for number in 11..=13 {
        assert_eq!(state_of(&ledger, number), quorun_model::JobState::Finished);
    }
    assert_eq!(replaced_by(&ledger, 1), None);
}

#[test]
fn number_of_rejudgings_is_limited() {
    let mut ledger = judged();
    let create = |number: usize| Command::Rejudge {
        id: RejudgingId::from_u128(number as u128),
        selection: Box::new(Selection::default()),
    };
    let applied = ledger.batch((0..MAX_REJUDGINGS).map(create).collect());
    let created = |reply: &Reply| *reply == Reply::RejudgingChanged;
    assert!(applied.replies.iter().all(created));
    let limit = MAX_REJUDGINGS as u64;
    let refused = Reply::Rejected(Rejection::TooManyRejudgings { limit });
    assert_eq!(ledger.run(create(MAX_REJUDGINGS)).0, refused);
    assert_eq!(ledger.run(create(7)).0, Reply::RejudgingChanged);
}

#[test]
fn failures_of_quorun_replace_no_result() {
    let mut ledger = judged();
    ledger.run(create());
    ledger.run(add(None, &[1, 2], None));
    end(&mut ledger, [11], Verdict::InternalError);
    ledger.run(Command::Cancel { job: id(12) });
    ledger.run(settle(true));
    proceed(&mut ledger, 9);
    assert_eq!(record(&ledger).phase, Phase::Applied);
    assert_eq!([1, 2].map(|n| replaced_by(&ledger, n)), [None, None]);
}

#[test]
fn selection_looks_at_the_result_that_counts() {
    let mut ledger = judged();
    ledger.run(create());
    ledger.run(add(None, &[1], None));
    end(&mut ledger, [11], Verdict::Accepted);
    ledger.run(settle(true));
    proceed(&mut ledger, 9);
    let selection = |verdict| Selection {
        verdicts: [verdict].into(),
        problems: ["sum".to_owned()].into(),
        ..Selection::default()
    };
    let selected = |verdict| -> Vec<JobId> {
        let selection = selection(verdict);
        let page = ledger.view().jobs(&selection.filter(), None, 99, 99);
        let jobs = page.unwrap().jobs.into_iter();
        let jobs = jobs.filter(|job| selection.has(job));
        jobs.map(|job| job.id).collect()
    };
    // The new job itself is never selected.
    assert_eq!(selected(Verdict::Accepted), [id(1)]);
    assert_eq!(selected(Verdict::WrongAnswer), [id(2), id(3)]);
}

#[test]
fn owners_leave_rejudgings_to_others() {
    let mut ledger = judged();
    let mut numbers = 0..;
    let mut create = |owner: Option<usize>, count: usize| {
        let commands = numbers.by_ref().take(count).map(|number| Command::Rejudge {
            id: RejudgingId::from_u128(number),
            selection: Box::new(Selection {
                owner: owner.map(|owner| owner.to_string()),
                ..Selection::default()
            }),
        });
        ledger.batch(commands.collect()).replies
    };
    let refused = |limit| [Reply::Rejected(Rejection::TooManyRejudgings { limit })];
    let replies = create(Some(1), MAX_REJUDGINGS_OF_OWNER);
    assert_eq!(replies.last(), Some(&Reply::RejudgingChanged));
    assert_eq!(create(Some(1), 1), refused(100));
    create(None, 799);
    assert_eq!(create(Some(2), 1), [Reply::RejudgingChanged]);
    assert_eq!(create(Some(2), 1), refused(900));
    assert_eq!(create(None, 1), [Reply::RejudgingChanged]);
}

#[test]
fn older_rejudging_does_not_undo_a_newer_one() {
    let mut ledger = judged();
    ledger.run(create());
    ledger.run(add(None, &[1, 2], None));
    end(&mut ledger, [11, 12], Verdict::WrongAnswer);
    let newer = RejudgingId::from_u128(8);
    let again = NewJob {
        id: id(21),
        ..new_job(1)
    };
    ledger.batch(vec![
        Command::Rejudge {
            id: newer,
            selection: Box::default(),
        },
        Command::RejudgeJobs {
            id: newer,
            behind: None,
            jobs: vec![again],
            next: None,
        },
    ]);
    end(&mut ledger, [21], Verdict::Accepted);
    for id in [newer, REJUDGING] {
        ledger.run(Command::SettleRejudging { id, apply: true });
        ledger.run(Command::ContinueRejudging { id, limit: 9 });
    }
    assert_eq!(replaced_by(&ledger, 1), Some((id(21), Verdict::Accepted)));
    assert_eq!(
        replaced_by(&ledger, 2),
        Some((id(12), Verdict::WrongAnswer))
    );
    assert_eq!(record(&ledger).superseded, 1);
}

#[test]
fn batch_ends_where_the_queue_is_full() {
    let mut ledger = judged();
    let (jobs, bytes) = (2, u64::MAX);
    ledger.queue = Some(QueueBound { jobs, bytes });
    let nodes = std::mem::take(&mut ledger.eligible);
    ledger.run(create());
    ledger.run(add(None, &[1, 2, 3], None));
    assert_eq!(ledger.run(add(Some(2), &[3], None)).1, []);
    let Rejudging { phase, behind, .. } = record(&ledger);
    assert_eq!((phase, behind), (Phase::Selecting, Some(id(2))));
    assert_eq!(ledger.view().counters().unwrap().queued, 2);
    ledger.eligible = nodes;
    ledger.batch(Vec::new());
    ledger.run(add(Some(2), &[3], None));
    let Rejudging { phase, jobs, .. } = record(&ledger);
    assert_eq!((phase, jobs), (Phase::Judging, 3));
}

#[test]
fn batch_ends_at_the_limit_of_the_owner() {
    let mut ledger = judged();
    ledger.batch([4, 5].map(|n| owned(n, "ada", None)).into());
    end(&mut ledger, [4, 5], Verdict::Accepted);
    ledger.batch([6, 7].map(|n| owned(n, "ada", None)).into());
    ledger.run(create());
    ledger.run(add(None, &[4, 5], None));
    assert_eq!(ledger.view().owner_load("ada").unwrap().unfinished, 3);
    assert_eq!(record(&ledger).behind, Some(id(4)));
}
