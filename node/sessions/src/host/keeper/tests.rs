//! The keeper's decisions. Each test changes one fact at a time, and sees the decision change.

use std::collections::BTreeSet;
use std::time::Duration;

use quorun_ledger::session::{RunId, Session, SessionSettings};
use quorun_model::checkpoint::{Checkpoint, Segment};
use quorun_model::{Content, JobId};
use tokio::time::Instant;
use uuid::Uuid;

use super::decisions::Decision::{self, Evict, Park, Save, Wait};
use super::decisions::{DRAIN_GRACE, KeeperState, Observation, is_final_state, is_overtaken};
use crate::containers::EndReason;
use crate::host::hosted::{Activity, Losses};

const MOMENT: Duration = Duration::from_millis(1);
const IDLE: Duration = Duration::from_secs(30);
const RETENTION: Duration = Duration::from_secs(600);
const LEAVES: Decision = Evict(EndReason::NodeLeaves);

fn job(number: u128) -> JobId {
    JobId::new(Uuid::from_u128(number))
}

/// A keeper, and what it sees.
struct Scene {
    keeper: KeeperState,
    seen: Observation,
}

impl Scene {
    /// Returns a session that was just used and saved, without runs and processes.
    fn new() -> Self {
        let now = Instant::now();
        let settings = SessionSettings {
            retention_ms: RETENTION.as_millis() as u64,
            ..SessionSettings::default()
        };
        let run = RunId {
            session: Uuid::nil(),
            number: 0,
        };
        let seen = Observation {
            session: Session::new(None, settings, run, job(0)),
            activity: Activity {
                users: 0,
                used: now,
                idle: IDLE,
                memory_bytes: 0,
                loses: Losses::default(),
                may_be_awaited: None,
                only_once: BTreeSet::new(),
            },
            has_processes: false,
            is_draining: false,
            node_ends: false,
            now,
            steady_ms: 0,
        };

        let mut keeper = KeeperState::default();
        keeper.saved = Some(now);
        Self { keeper, seen }
    }

    fn with_awaited_run(mut self, number: u128) -> Self {
        self.seen.session.active.insert(job(number), Some(u64::MAX));
        self.with_process()
    }

    fn with_background_run(mut self, number: u128) -> Self {
        self.seen.session.active.insert(job(number), None);
        self.with_process()
    }

    /// Adds a command that a client may wait for during `time`.
    fn with_possibly_awaited_run(mut self, number: u128, time: Duration) -> Self {
        self.seen.activity.may_be_awaited = Some((job(number), self.seen.now + time));
        self.with_background_run(number)
    }

    fn with_process(mut self) -> Self {
        self.seen.has_processes = true;
        self
    }

    fn draining(mut self) -> Self {
        self.seen.is_draining = true;
        self
    }

    fn on_ending_node(mut self) -> Self {
        self.seen.node_ends = true;
        self.draining()
    }

    fn decide(&mut self) -> Decision {
        self.keeper.decide(&self.seen)
    }

    fn decide_after(&mut self, time: Duration) -> Decision {
        self.seen.now += time;
        self.seen.steady_ms += time.as_millis() as u64;
        self.decide()
    }
}

#[test]
fn parks_after_idle_time() {
    let mut scene = Scene::new();
    assert_eq!(scene.decide_after(IDLE - MOMENT), Wait);
    assert_eq!(scene.decide_after(MOMENT), Park);
}

#[test]
fn request_on_any_node_postpones_parking() {
    let mut here = Scene::new();
    here.seen.activity.used += MOMENT;
    here.keeper.saved = Some(here.seen.activity.used);
    let mut elsewhere = Scene::new();
    elsewhere.seen.session.used_ms += 1;

    for mut scene in [here, elsewhere] {
        assert_eq!(scene.decide_after(IDLE), Wait);
        assert_eq!(scene.decide_after(MOMENT), Park);
    }
}

#[test]
fn open_call_prevents_parking() {
    let mut scene = Scene::new();
    scene.seen.activity.users = 1;
    assert_eq!(scene.decide_after(IDLE), Wait);

    scene.seen.activity.users = 0;
    assert_eq!(scene.decide(), Park);
}

#[test]
fn processes_are_saved_and_never_parked() {
    let mut scene = Scene::new().with_process();
    assert_eq!(scene.decide(), Save);
    assert_eq!(scene.decide_after(2 * RETENTION), Save);

    scene.seen.has_processes = false;
    assert_eq!(scene.decide(), Park);
}

#[test]
fn saves_once_after_each_use() {
    let mut scene = Scene::new();
    scene.seen.activity.used += MOMENT;
    assert_eq!(scene.decide_after(MOMENT), Save);

    scene.keeper.saved = Some(scene.seen.now);
    assert_eq!(scene.decide(), Wait);
}

#[test]
fn repeats_a_failed_save() {
    let mut scene = Scene::new();
    scene.keeper.saved = None;
    assert_eq!(scene.decide(), Save);
}

#[test]
fn saves_while_the_last_checkpoint_lacks_something() {
    for (processes, variables) in [(true, false), (false, true)] {
        let mut scene = Scene::new();
        scene.seen.activity.loses = Losses {
            processes,
            variables,
        };
        assert_eq!(scene.decide(), Save);
        assert_eq!(scene.decide_after(IDLE), Park);
    }
}

#[test]
fn awaited_run_prevents_saving_and_parking() {
    let mut scene = Scene::new().with_background_run(1);
    assert_eq!(scene.decide(), Save);

    scene = scene.with_awaited_run(2);
    assert_eq!(scene.decide(), Wait);

    scene.seen.has_processes = false;
    assert_eq!(scene.decide_after(IDLE), Wait);
}

#[test]
fn possibly_awaited_run_postpones_saving() {
    let mut scene = Scene::new().with_possibly_awaited_run(1, IDLE);
    assert_eq!(scene.decide_after(IDLE - MOMENT), Wait);
    assert_eq!(scene.decide_after(MOMENT), Save);
}

#[test]
fn possibly_awaited_run_is_saved_with_others() {
    let scene = Scene::new().with_possibly_awaited_run(1, IDLE);
    assert_eq!(scene.with_background_run(2).decide(), Save);
}

#[test]
fn partly_saved_run_is_saved_again() {
    let mut scene = Scene::new().with_possibly_awaited_run(1, IDLE);
    scene.seen.session.partly_saved.insert(job(1));
    assert_eq!(scene.decide(), Save);
}

#[test]
fn end_of_time_interrupts_awaited_run() {
    let mut scene = Scene::new().with_awaited_run(1);
    scene.seen.session.settings.until_ms = Some(2);
    assert_eq!(scene.decide_after(MOMENT), Wait);
    assert_eq!(scene.decide_after(MOMENT), Evict(EndReason::TimeOver));
}

#[test]
fn expiry_ends_only_background_runs() {
    let mut scene = Scene::new().with_background_run(1);
    assert_eq!(scene.decide_after(RETENTION), Save);
    assert_eq!(scene.decide_after(MOMENT), Evict(EndReason::Expired));
    assert_eq!(scene.with_awaited_run(2).decide(), Wait);
}

#[test]
fn drain_evicts_session_without_runs_at_once() {
    assert_eq!(Scene::new().with_process().draining().decide(), LEAVES);
}

#[test]
fn drain_gives_background_runs_a_grace() {
    let mut scene = Scene::new().with_background_run(1).draining();
    assert_eq!(scene.decide(), Save);
    assert_eq!(scene.decide_after(DRAIN_GRACE - MOMENT), Save);
    assert_eq!(scene.decide_after(MOMENT), LEAVES);
}

#[test]
fn new_drain_restarts_the_grace() {
    let mut scene = Scene::new().with_background_run(1).draining();
    assert_eq!(scene.decide(), Save);
    scene.seen.is_draining = false;
    assert_eq!(scene.decide_after(DRAIN_GRACE), Save);

    scene.seen.is_draining = true;
    assert_eq!(scene.decide(), Save);
    assert_eq!(scene.decide_after(DRAIN_GRACE), LEAVES);
}

#[test]
fn drain_waits_for_awaited_run() {
    let scene = Scene::new().with_awaited_run(1).with_background_run(2);
    let mut scene = scene.draining();
    assert_eq!(scene.decide(), Wait);
    assert_eq!(scene.decide_after(DRAIN_GRACE), Wait);

    scene.seen.session.active.remove(&job(1));
    assert_eq!(scene.decide(), LEAVES);
}

#[test]
fn ending_node_interrupts_awaited_run_only_to_save_work() {
    let decide = |change: fn(&mut Observation)| {
        let mut scene = Scene::new().with_awaited_run(1).on_ending_node();
        change(&mut scene.seen);
        assert_eq!(scene.decide(), Wait);
        scene.decide_after(DRAIN_GRACE)
    };
    assert_eq!(decide(|_| {}), Wait);

    let background_run = decide(|seen| seen.session.active.extend([(job(2), None)]));
    assert_eq!(background_run, LEAVES);
    let single_attempt = decide(|seen| seen.activity.only_once.extend([job(1)]));
    assert_eq!(single_attempt, LEAVES);
    let partly_saved = decide(|seen| seen.session.partly_saved.extend([job(1)]));
    assert_eq!(partly_saved, LEAVES);
    let daemon = decide(|seen| seen.activity.loses.processes = true);
    assert_eq!(daemon, LEAVES);

    let ended_daemon = decide(|seen| {
        seen.activity.loses.processes = true;
        seen.has_processes = false;
    });
    assert_eq!(ended_daemon, Wait);
}

#[test]
fn run_that_may_be_repeated_overtakes_checkpoint() {
    let overtakes = |before: Scene, after: Scene| {
        is_overtaken(
            &before.seen.session,
            &after.seen.session,
            &after.seen.activity,
        )
    };
    let with_command = || Scene::new().with_possibly_awaited_run(1, IDLE);

    assert!(overtakes(Scene::new(), Scene::new().with_awaited_run(1)));
    assert!(overtakes(Scene::new(), with_command()));

    assert!(!overtakes(
        Scene::new(),
        Scene::new().with_background_run(1)
    ));
    assert!(!overtakes(with_command(), with_command()));
    assert!(!overtakes(
        Scene::new(),
        with_command().with_background_run(2)
    ));
}

#[test]
fn final_state_is_committed_and_complete() {
    let last = Checkpoint {
        segments: vec![Segment {
            id: 1,
            records_at: 0,
            content: Content::Inline("files".into()),
        }],
        ..Checkpoint::default()
    };
    let nothing = Losses::default();
    assert!(is_final_state(&last, Some(&last), nothing));

    assert!(!is_final_state(&last, None, nothing));
    assert!(!is_final_state(
        &last,
        Some(&Checkpoint::default()),
        nothing
    ));
    let processes = Losses {
        processes: true,
        variables: false,
    };
    assert!(!is_final_state(&last, Some(&last), processes));
}
