//! Grades of a shared problem.

use quorun_ledger::{Command, JobProblem, JobSpec, Owner, ProblemContent, StoredContent};

use crate::common::{Ledger, complete, file, id, node_up, spec};

#[test]
fn grades_outlive_their_jobs_until_the_problem_is_removed() {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    let owner = || "teacher".to_owned();
    let name = || "p".to_owned();
    let manifest = StoredContent {
        hash: file(1),
        size: 1,
    };
    let content = ProblemContent {
        has_signature: false,
        shared_with: ["*".to_owned()].into(),
        labels: [].into(),
        title: None,
        tests: 1,
        manifest,
        files: Vec::new(),
    };
    ledger.batch(vec![
        node_up(1, 1, 1),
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
            name: name(),
            content: Box::new(content),
        },
    ]);
    for n in 1..=4 {
        let problem = JobProblem {
            name: "teacher/p".to_owned(),
            manifest,
            tests_only: false,
            own_limits: false,
            samples_only: n == 4,
        };
        let spec = JobSpec {
            owner: Some(Owner {
                name: "student".to_owned(),
                ..Owner::default()
            }),
            problem: Some(Box::new(problem)),
            ..spec("python")
        };
        ledger.run(Command::Submit {
            id: id(n),
            spec,
            key: None,
        });
        ledger.run(complete(n, 1, 1, ""));
    }
    // The first job goes by size, the second by a purge, and the others by age. The last one
    // has only tried the samples.
    ledger.run(Command::ExpireOldest {
        limit: 1,
        finished_ms: u64::MAX,
        keep_bytes: 0,
    });
    ledger.run(Command::Purge { job: id(2) });
    ledger.time_ms += 100_000;
    ledger.run(Command::Expire {
        limit: 9,
        keep_bytes: u64::MAX,
    });
    assert_eq!(ledger.view().counters().unwrap().finished, 0);
    let records = Vec::from_iter(ledger.view().grades("teacher").map(Result::unwrap));
    let kept = records
        .iter()
        .flat_map(|own| &own.grades)
        .map(|grade| (grade.job, grade.manifest));
    assert_eq!(Vec::from_iter(kept), [1, 3].map(|n| (id(n), Some(file(1)))));
    assert_eq!(ledger.view().grades("teach").count(), 0);
    ledger.run(Command::RemoveProblem {
        owner: owner(),
        name: name(),
    });
    assert_eq!(ledger.view().grades("teacher").count(), 0);
}
