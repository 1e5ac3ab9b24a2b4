//! Salvage of a ledger that has lost records.

use quorun_ledger::environment::{Build, BuildState, Environment};
use quorun_ledger::rejudging::{NewJob, Selection};
use quorun_ledger::salvage::{Remains, Salvaged};
use quorun_ledger::{
    Batch, Command, ProblemContent, Reply, Settings, StoreError, Submission, View, keys,
};
use quorun_model::{JobProblem, JobSpec, StoredContent};
use uuid::Uuid;

use super::tokens::{create, key, revoke};
use super::with_key;
use crate::common::{Ledger, complete, file, grades, id, node_up, salvage, spec_of, submit};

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
        judging: None,
        discards_programs: false,
        shared_with: ["other".to_owned()].into(),
        labels: [].into(),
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
    assert_eq!(grades(&ledger.store).len(), 2);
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
        assert_eq!(grades(&salvaged.records), []);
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
        (b'b', &format!("file {} of school", file(3))),
    ] {
        let losses = salvage::without(&intact, &(vec![table], vec![table + 1]), &[]).losses;
        assert!(losses.iter().any(|loss| loss == name), "{losses:?}");
    }
}

fn batch(ledger: &Ledger, commands: Vec<Command>) -> Batch {
    Batch {
        time_ms: ledger.time_ms,
        stopwatch: None,
        eligible: ledger.eligible.clone(),
        queue: None,
        commands,
    }
}

/// Salvages a ledger that has lost a table. The commands cannot be repeated exactly.
fn replay(ledger: &Ledger, table: u8, mut commands: Vec<Command>) -> Salvaged {
    commands.insert(0, failing_command());
    let log = [batch(ledger, commands)];
    salvage::without(&ledger.store, &(vec![table], vec![table + 1]), &log)
}

/// Returns a command that the rules cannot apply, because a counter has the key of the empty name.
fn failing_command() -> Command {
    Command::DisableLanguage {
        name: String::new(),
        disabled: false,
        expected: None,
    }
}

/// Returns a submission with an idempotency key, in both of its forms.
fn keyed(n: u8, key: &str) -> [Command; 2] {
    let single = with_key(n, key, 1);
    let Command::Submit { id, spec, key } = single.clone() else {
        unreachable!()
    };
    let jobs = vec![Submission { id, spec, key }];
    [single, Command::SubmitAll { jobs }]
}

fn assert_lost(salvaged: &Salvaged, n: u8) {
    assert_eq!(View::new(&salvaged.records).job(id(n)).unwrap(), None);
    assert!(salvaged.losses.contains(&format!("job {}", id(n))));
}

#[test]
fn retry_does_not_revive_purged_job() {
    for table in [b'j', keys::idempotency(None, "key")[0]] {
        for retry in keyed(5, "key") {
            let commands = vec![retry, Command::Purge { job: id(3) }];
            assert_lost(&replay(&filled(), table, commands), 5);
        }
    }
}

#[test]
fn refused_submission_does_not_replace_its_retry() {
    for (refused, retry) in keyed(5, "new").into_iter().zip(keyed(6, "new")) {
        let mut commands = vec![refused, retry, with_key(7, "other", 1)];
        let salvaged = replay(&filled(), b'n', commands.clone());
        assert_lost(&salvaged, 5);
        assert_lost(&salvaged, 6);
        assert!(View::new(&salvaged.records).job(id(7)).unwrap().is_some());

        commands.push(complete(6, 1, 1, "secret"));
        let salvaged = replay(&filled(), b'n', commands.clone());
        assert!(
            View::new(&salvaged.records)
                .output(id(6))
                .unwrap()
                .is_some()
        );

        commands.push(Command::Purge { job: id(6) });
        let salvaged = replay(&filled(), b'n', commands);
        assert_lost(&salvaged, 5);
        assert!(View::new(&salvaged.records).was_purged(id(6)).unwrap());
    }
}

#[test]
fn job_with_result_takes_over_its_key() {
    let commands = vec![with_key(5, "key", 1), complete(5, 1, 1, "new")];
    let salvaged = replay(&filled(), b'n', commands);
    assert_lost(&salvaged, 3);
    assert!(
        View::new(&salvaged.records)
            .output(id(5))
            .unwrap()
            .is_some()
    );
}

#[test]
fn refused_purge_removes_and_names_job() {
    let commands = vec![submit(5), Command::Purge { job: id(5) }];
    assert_lost(&replay(&filled(), b'n', commands), 5);
}

#[test]
fn conflicting_change_keeps_environment() {
    let mut stale = set_environment();
    if let Command::SetEnvironment { environment, .. } = &mut stale {
        environment.revision = Uuid::from_u128(1);
    }
    let records = replay(&filled(), b'n', vec![stale]).records;
    let kept = View::new(&records).environment(OWNER, "app").unwrap();
    assert_eq!(kept.unwrap().revision, Uuid::max());
}

#[test]
fn problem_with_lost_file_keeps_grades() {
    let ledger = filled();
    let mut problem = ledger.view().problem(OWNER, "sum").unwrap().unwrap();
    problem.content.manifest = stored(3);
    let store = Command::StoreProblem {
        owner: OWNER.to_owned(),
        name: "sum".to_owned(),
        content: Box::new(problem.content),
    };
    let records = replay(&ledger, b'b', vec![store]).records;
    salvage::check(&records);
    assert_eq!(View::new(&records).problem(OWNER, "sum").unwrap(), None);
    assert_eq!(grades(&records), grades(&ledger.store));
}

#[test]
fn language_is_removed_or_disabled_at_any_version() {
    let commands = vec![
        Command::RemoveLanguage {
            name: "c".to_owned(),
            expected: Some(9),
        },
        Command::DisableLanguage {
            name: "go".to_owned(),
            disabled: true,
            expected: Some(9),
        },
    ];
    let records = replay(&filled(), b'n', commands).records;
    let view = View::new(&records);
    assert_eq!(view.language("c").unwrap(), None);
    assert!(view.language("go").unwrap().unwrap().disabled);
}

#[test]
fn failing_removal_fails_salvage() {
    // A counter has the key of the empty name.
    let removal = Command::RemoveLanguage {
        name: String::new(),
        expected: None,
    };
    let ledger = filled();
    let log = [(0, batch(&ledger, vec![removal]))];
    let remains = Remains {
        records: ledger.store,
        ..Remains::default()
    };

    let error = quorun_ledger::salvage::salvage(remains, &log).unwrap_err();
    let counter = keys::LANGUAGE_CHANGES.escape_ascii().to_string();
    assert!(
        matches!(&error, StoreError::Decode { key, .. } if *key == counter),
        "{error}"
    );
}
