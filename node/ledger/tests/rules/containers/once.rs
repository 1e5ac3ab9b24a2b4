//! A run is not repeated on top of its own writes.

use quorun_ledger::{Command, Transaction};
use quorun_model::action::Repeat;
use quorun_model::checkpoint::Saved;
use quorun_model::{Job, JobState, Reason};
use uuid::Uuid;

use super::fixture::{Cluster, saved};

/// Returns a checkpoint that the container has made after the run `run` began.
fn saved_in(run: u32, version: u64, files: &[u8]) -> Saved {
    let mut saved = saved((1, version), files);
    saved.checkpoint.run = run;
    saved
}

/// Returns a session with a file, and its run 2, which is under way.
fn with_run(repeat: Repeat) -> (Cluster, Uuid, Job) {
    let (mut cluster, session) = Cluster::with_session();
    cluster.run(session, saved_in(1, 1, &[1]));
    cluster.repeat = repeat;
    let job = cluster.start(session);
    (cluster, session, job)
}

fn lose_node(cluster: &mut Cluster) {
    cluster.apply(Command::NodeLost {
        node: 1,
        incarnation: 1,
    });
}

fn is_interrupted(cluster: &Cluster, job: &Job) -> bool {
    let cause = cluster.job(job.id).outcome.and_then(|end| end.cause());
    cause.is_some_and(|cause| cause.reason == Reason::Interrupted)
}

#[test]
fn run_in_a_checkpoint_is_interrupted() {
    for by_timer in [false, true] {
        let (mut cluster, session, job) = with_run(Repeat::IfUnsaved);
        if by_timer {
            cluster.save(session, 1, saved_in(2, 2, &[2]));
        } else {
            cluster.run(session, saved_in(3, 2, &[2]));
        }
        lose_node(&mut cluster);
        assert!(is_interrupted(&cluster, &job));
        assert!(cluster.saved_by(job.id).partly);
    }
}

#[test]
fn run_that_must_not_repeat_is_interrupted() {
    let (mut cluster, _, job) = with_run(Repeat::Never);
    lose_node(&mut cluster);
    assert!(is_interrupted(&cluster, &job));
    assert!(!cluster.saved_by(job.id).partly);
}

#[test]
fn run_outside_all_checkpoints_is_repeated() {
    let without_changes = saved_in(2, 2, &[1]);
    let before_its_start = saved_in(1, 2, &[2]);
    for checkpoint in [without_changes, before_its_start] {
        let (mut cluster, session, job) = with_run(Repeat::IfUnsaved);
        cluster.save(session, 1, checkpoint);
        lose_node(&mut cluster);
        let job = cluster.job(job.id);
        assert_eq!((job.state, job.attempt), (JobState::Running, 2));
    }
}

#[test]
fn run_that_asks_is_repeated_on_its_writes() {
    let (mut cluster, session, job) = with_run(Repeat::Always);
    cluster.save(session, 1, saved_in(2, 2, &[2]));
    lose_node(&mut cluster);
    assert_eq!(cluster.job(job.id).attempt, 2);
    assert!(cluster.session(session).partly_saved.contains(&job.id));
}

#[test]
fn restored_cluster_repeats_only_what_a_lost_node_would() {
    for (repeat, is_saved, ends) in [
        (Repeat::IfUnsaved, false, false),
        (Repeat::IfUnsaved, true, true),
        (Repeat::Never, false, true),
        (Repeat::Always, true, false),
    ] {
        let (mut cluster, session, job) = with_run(repeat);
        if is_saved {
            cluster.save(session, 1, saved_in(2, 2, &[2]));
        }
        let mut tx = Transaction::begin(&cluster.ledger.store).unwrap();
        tx.restore().unwrap();
        let writes = tx.finish().unwrap();
        cluster.ledger.store.commit(writes);
        let state = cluster.job(job.id).state;
        assert_eq!(state == JobState::Finished, ends, "{repeat:?} {is_saved}");
    }
}

#[test]
fn only_a_run_whose_container_stays_is_saved_after_its_cancellation() {
    let (mut cluster, session, job) = with_run(Repeat::IfUnsaved);
    cluster.apply(Command::Cancel { job: job.id });
    assert!(cluster.saved_by(job.id).partly);
    let job = cluster.start(session);
    cluster.pause(session, true);
    cluster.apply(Command::Cancel { job: job.id });
    assert!(!cluster.saved_by(job.id).partly);
}
