//! Salvage of a ledger that has lost records.

use quorun_ledger::environment::{Build, BuildState, Environment};
use quorun_ledger::rejudging::{NewJob, Selection};
use quorun_ledger::{
    Batch, Command, JobProblem, JobSpec, ProblemContent, Reply, Settings, StoredContent, View, keys,
};
use uuid::Uuid;

use super::tokens::{create, key, revoke};
use super::with_key;
use crate::common::{Ledger, complete, file, id, node_up, salvage, spec_of, submit};

const OWNER: &str = "school";

fn stored(n: u8) -> StoredContent {
    StoredContent {
        hash: file(n),
        size: 1,
    }
}

fn store_file(n: u8) -> Command {
    Command::StoreFile {
        owner: OWNER.to_owned(),
        hash: file(n),
        size: 1,
        retention_ms: 1_000,
        max_bytes: 100,
        name: Some(format!("name{n}")),
    }
}

fn solve(n: u8, end_user: &str, retention_ms: u64) -> Command {
    let problem = JobProblem {
        name: "sum".to_owned(),
        manifest: stored(1),
        samples_only: false,
        own_limits: false,
        tests_only: false,
    };
    let spec = JobSpec {
        problem: Some(problem.into()),
        retention_ms,
        ..spec_of(OWNER, end_user, "python")
    };
    Command::Submit {
        id: id(n),
        spec,
        key: None,
    }
}

fn set_environment() -> Command {
    let build = Build {
        state: BuildState::Ready(stored(2)),
        changed_ms: 1,
        steady_ms: None,
        tags: [].into(),
        taken_of: None,
        log: Vec::new(),
        files: [].into(),
    };
    let environment = Environment {
        owner: OWNER.to_owned(),
        name: "app".to_owned(),
        revision: Uuid::max(),
        tags: [].into(),
        builds: [(Uuid::max(), build)].into(),
    };
    Command::SetEnvironment {
        environment: Box::new(environment),
        expected: Uuid::nil(),
        limit: 1,
    }
}

/// Applies commands that must succeed, and returns their batches.
fn play(ledger: &mut Ledger, commands: Vec<Command>) -> Vec<Batch> {
    let mut log = Vec::new();
    for command in commands {
        let (reply, _) = ledger.run(command.clone());
        assert!(
            !matches!(reply, Reply::Rejected(_)),
            "{command:?}: {reply:?}"
        );
        log.push(Batch {
            time_ms: ledger.time_ms,
            stopwatch: None,
            eligible: ledger.eligible.clone(),
            queue: None,
            commands: vec![command],
        });
    }
    log
}

/// Returns a ledger with records of many kinds, whose jobs have all finished.
fn filled() -> Ledger {
    let content = Box::new(ProblemContent {
        has_signature: false,
        shared_with: ["other".to_owned()].into(),
        title: None,
        tests: 1,
        manifest: stored(1),
        files: Vec::new(),
    });
    let again = NewJob {
        id: id(4),
        of: id(3),
        manifest: None,
        limits: None,
        requires: Vec::new(),
        environment: None,
    };
    let commands = vec![
        node_up(1, 1, 4),
        Command::Configure {
            settings: Settings::default(),
        },
        Command::DisableLanguage {
            name: "c".to_owned(),
            disabled: true,
            expected: None,
        },
        create(1, None),
        create(2, None),
        store_file(1),
        store_file(2),
        store_file(3),
        Command::StoreProblem {
            owner: OWNER.to_owned(),
            name: "sum".to_owned(),
            content,
        },
        set_environment(),
        solve(1, "ann", 0),
        complete(1, 1, 1, "graded"),
        solve(2, "ann", 60_000),
        complete(2, 1, 1, "kept"),
        with_key(3, "key", 1),
        complete(3, 1, 1, "keyed"),
        Command::Rejudge {
            id: Uuid::max(),
            selection: Box::<Selection>::default(),
        },
        Command::RejudgeJobs {
            id: Uuid::max(),
            behind: None,
            jobs: vec![again],
            next: None,
        },
        complete(4, 1, 1, "again"),
        Command::Expire {
            limit: 10,
            keep_bytes: u64::MAX,
        },
    ];
    let mut ledger = Ledger::newest();
    play(&mut ledger, commands);
    assert_eq!(ledger.view().grades(OWNER).count(), 1);
    ledger
}

#[test]
fn derived_records_are_rebuilt_exactly() {
    let intact = filled().store;
    let mut restored = intact.clone();
    salvage::restore(&mut restored);
    for table in *b"BDLPYceflnrtuy" {
        let salvaged = salvage::without(&intact, &(vec![table], vec![table + 1]), &[]);
        assert_eq!(salvaged.losses, [""; 0]);
        let [found, expected] = [&salvaged.records, &restored]
            .map(|store| Vec::from_iter(store.iter().filter(|(key, _)| *key != keys::COUNTERS)));
        assert_eq!(found, expected, "without {}", char::from(table));
    }
}

#[test]
fn log_keeps_its_results_and_removals_whatever_is_lost() {
    let mut ledger = filled();
    play(&mut ledger, vec![submit(5)]);
    let before = ledger.store.clone();
    let commands = vec![
        node_up(1, 2, 4),
        complete(5, 1, 1, "fenced"),
        complete(5, 2, 1, "committed"),
        submit(6),
        complete(6, 1, 1, "secret"),
        Command::Purge { job: id(6) },
        create(3, None),
        create(4, Some((2, 0))),
        revoke(1),
        revoke(3),
        Command::RemoveEndUser {
            owner: OWNER.to_owned(),
            name: "ann".to_owned(),
            limit: 10,
        },
        Command::RemoveFile {
            only: None,
            hash: file(3),
        },
        // This job ends without a report.
        submit(7),
        node_up(1, 3, 4),
        Command::Cancel { job: id(7) },
        Command::Purge { job: id(7) },
    ];
    let mut log = play(&mut ledger, commands);
    // A proposal can be committed a second time.
    log.last_mut()
        .unwrap()
        .commands
        .extend([create(1, None), create(3, None)]);

    for gap in salvage::gaps(&before) {
        let salvaged = salvage::without(&before, &gap, &log);
        salvage::check(&salvaged.records);
        let view = View::new(&salvaged.records);
        assert!(
            view.tokens()
                .unwrap()
                .iter()
                .all(|token| token.key == key(4))
        );
        assert_eq!(view.grades(OWNER).count(), 0);
        assert!(!view.has_file(file(3)).unwrap());
        for job in (1..=7).map(id) {
            let is_named = salvaged.losses.contains(&format!("job {job}"));
            let is_lost = is_named && view.job(job).unwrap().is_none();
            assert!(is_lost || view.output(job).unwrap() == ledger.view().output(job).unwrap());
        }
    }
}

#[test]
fn lost_records_are_named_by_their_indexes() {
    let intact = filled().store;
    for (table, name) in [
        (b'p', "problem school/sum"),
        (b'X', "environment school/app"),
        (b'N', "grades school/sum/school/ann"),
        (b'b', &format!("file {} of school", file(3))),
    ] {
        let losses = salvage::without(&intact, &(vec![table], vec![table + 1]), &[]).losses;
        assert!(losses.iter().any(|loss| loss == name), "{losses:?}");
    }
}
