//! Files that jobs, problems and rejudgings need.

use quorun_ledger::rejudging::{RejudgingId, Selection};
use quorun_ledger::view::{Expired, FileUser, FileUsers, MAX_FILE_USERS, Selecting};
use quorun_ledger::{Command, ProblemContent, Rejection, Reply, Transaction};
use quorun_model::job::{JobEnvironment, PinnedBuild};
use quorun_model::{Content, JobProblem, JobSpec, RULES_FILES, StoredContent};

use crate::common::{Ledger, begin_rules, complete, file, id, node_up, spec};

const NEEDED: Reply = Reply::Rejected(Rejection::FileNeeded);
const DAY_MS: u64 = 86_400_000;

fn stored(n: u8) -> StoredContent {
    let hash = file(n);
    StoredContent { hash, size: 1 }
}

fn store(owner: &str, n: u8) -> Command {
    Command::StoreFile {
        owner: owner.to_owned(),
        hash: file(n),
        size: 1,
        retention_ms: 1_000,
        max_bytes: 100,
        name: None,
    }
}

/// Returns a ledger with a node and the files 1 to `files`.
fn with_files(files: u8) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.run(node_up(1, 1, 20));
    ledger.batch((1..=files).map(|n| store("", n)).collect());
    ledger
}

fn submit(n: u8, spec: JobSpec) -> Command {
    let (id, key) = (id(n), None);
    Command::Submit { id, spec, key }
}

fn reading(n: u8) -> JobSpec {
    JobSpec {
        stdin: Content::Stored(stored(n)),
        ..spec("python")
    }
}

fn problem(manifest: u8, files: &[u8]) -> Command {
    Command::StoreProblem {
        owner: String::new(),
        name: "p".to_owned(),
        content: Box::new(ProblemContent {
            has_signature: false,
            judging: None,
            discards_programs: false,
            shared_with: [].into(),
            labels: [].into(),
            title: None,
            tests: 1,
            manifest: stored(manifest),
            files: files.iter().copied().map(file).collect(),
        }),
    }
}

fn remove(ledger: &mut Ledger, only: Option<&str>, n: u8) -> Reply {
    let (only, hash) = (only.map(str::to_owned), file(n));
    ledger.run(Command::RemoveFile { only, hash }).0
}

fn users(ledger: &Ledger, n: u8) -> FileUsers {
    let view = ledger.view();
    let users = view.file_users("", file(n), &mut Selecting::default());
    users.unwrap()
}

fn expire_files(ledger: &mut Ledger) {
    ledger.time_ms += DAY_MS;
    ledger.run(Command::ExpireFiles { limit: 100 });
}

fn has_references(ledger: &Ledger) -> bool {
    ledger.store.iter().any(|(key, _)| key[0] == b't')
}

#[test]
fn file_of_unfinished_job_stays() {
    let mut ledger = with_files(1);
    ledger.batch(vec![store("a", 1), store("b", 1), submit(1, reading(1))]);
    assert_eq!(users(&ledger, 1).found, [FileUser::Job(id(1))]);
    assert_eq!(remove(&mut ledger, Some(""), 1), NEEDED);
    // A removal for all owners is complete, or changes nothing.
    assert_eq!(remove(&mut ledger, None, 1), NEEDED);
    assert_eq!(remove(&mut ledger, Some("a"), 1), Reply::FileRemoved);
    ledger.run(complete(1, 1, 1, ""));
    assert_eq!(remove(&mut ledger, None, 1), Reply::FileRemoved);
}

#[test]
fn job_holds_the_files_of_a_lent_environment() {
    let environment = JobEnvironment {
        name: "e".to_owned(),
        owner: Some("a".to_owned()),
        build: Some(PinnedBuild {
            id: uuid::Uuid::nil(),
            image: "i".to_owned(),
            result: stored(1),
            segments: vec![file(2)],
        }),
    };
    let spec = JobSpec {
        environment: Some(Box::new(environment)),
        ..spec("python")
    };
    let mut ledger = with_files(0);
    ledger.batch(vec![store("a", 1), store("a", 2), submit(1, spec)]);
    expire_files(&mut ledger);
    for n in [1, 2] {
        assert_eq!(remove(&mut ledger, Some("a"), n), NEEDED);
    }

    ledger.run(complete(1, 1, 1, ""));
    assert!(!has_references(&ledger));
}

#[test]
fn older_rules_remove_needed_file() {
    let mut ledger = Ledger::released();
    for commands in begin_rules().into_iter().take(RULES_FILES as usize) {
        ledger.batch(commands);
    }
    ledger.batch(vec![node_up(1, 1, 1), store("", 1), submit(1, reading(1))]);
    assert_eq!(remove(&mut ledger, None, 1), Reply::FileRemoved);
    ledger.run(complete(1, 1, 1, ""));
    assert!(!has_references(&ledger));
}

#[test]
fn list_of_users_says_that_it_is_cut() {
    let mut ledger = with_files(1);
    for n in 1..=12 {
        ledger.run(submit(n, reading(1)));
        let users = users(&ledger, 1);
        assert_eq!(users.found[0], FileUser::Job(id(n)));
        assert_eq!(users.found.len(), MAX_FILE_USERS.min(n.into()));
        assert_eq!(users.more, usize::from(n) > MAX_FILE_USERS);
    }
}

#[test]
fn job_keeps_files_of_its_version_of_the_problem() {
    let mut ledger = with_files(4);
    ledger.run(problem(1, &[3, 4]));
    for n in [1, 3] {
        assert_eq!(users(&ledger, n).found, [FileUser::Problem("p".to_owned())]);
        assert_eq!(remove(&mut ledger, None, n), NEEDED);
    }
    let judged = JobSpec {
        problem: Some(Box::new(JobProblem {
            name: "p".to_owned(),
            manifest: stored(1),
            tests_only: false,
            own_limits: false,
            samples_only: false,
        })),
        ..spec("python")
    };
    let (owner, name) = (String::new(), "p".to_owned());
    let removal = Command::RemoveProblem { owner, name };
    ledger.batch(vec![submit(1, judged), problem(2, &[3]), removal]);
    expire_files(&mut ledger);
    assert!(!ledger.view().has_file(file(2)).unwrap());
    for n in [1, 3, 4] {
        assert_eq!(users(&ledger, n).found, [FileUser::Job(id(1))]);
        assert_eq!(remove(&mut ledger, None, n), NEEDED);
    }
    ledger.run(complete(1, 1, 1, ""));
    expire_files(&mut ledger);
    assert_eq!(ledger.view().all_files().unwrap().files, 0);
    assert!(!has_references(&ledger));
}

#[test]
fn rejudging_keeps_files_of_jobs_that_it_has_yet_to_repeat() {
    let mut ledger = with_files(3);
    for n in 1..=3 {
        ledger.run(submit(n, reading(n)));
        ledger.run(complete(n, 1, 1, ""));
    }
    let rejudging = RejudgingId::nil();
    let selection = Selection {
        jobs: vec![id(1), id(2)],
        ..Selection::default()
    };
    ledger.run(Command::Rejudge {
        id: rejudging,
        selection: Box::new(selection),
    });
    assert_eq!(remove(&mut ledger, None, 1), NEEDED);
    ledger.run(Command::RejudgeJobs {
        id: rejudging,
        behind: None,
        jobs: Vec::new(),
        next: Some(id(1)),
    });
    expire_files(&mut ledger);
    let kept = [1, 2, 3].map(|n| ledger.view().has_file(file(n)).unwrap());
    assert_eq!(kept, [false, true, false]);
    assert_eq!(users(&ledger, 2).found, [FileUser::Rejudging(rejudging)]);
    ledger.run(Command::SettleRejudging {
        id: rejudging,
        apply: false,
    });
    assert_eq!(remove(&mut ledger, None, 2), Reply::FileRemoved);
    ledger.batch((1..=3).map(|n| Command::Purge { job: id(n) }).collect());
    assert!(!has_references(&ledger));
}

#[test]
fn restore_counts_and_keeps_expired_files() {
    let mut ledger = with_files(5);
    ledger.batch(vec![problem(1, &[]), submit(1, spec("python"))]);
    ledger.run(complete(1, 1, 1, ""));
    let later = ledger.time_ms + DAY_MS;
    let expected = Expired {
        jobs: 1,
        sessions: 0,
        files: 4,
    };
    assert_eq!(ledger.view().expired(later).unwrap(), expected);
    let mut tx = Transaction::begin(&ledger.store).unwrap();
    while tx.keep_until(later + 1, 2).unwrap() {}
    let writes = tx.finish().unwrap();
    ledger.store.commit(writes);
    assert_eq!(ledger.view().expired(later).unwrap(), Expired::default());
    for files in [5, 1] {
        expire_files(&mut ledger);
        assert_eq!(ledger.view().all_files().unwrap().files, files);
    }
}
