//! Grades: the lasting records of submissions.

use quorun_ledger::environment::{Build, BuildState, Environment};
use quorun_ledger::grades::{Keeping, Quota};
use quorun_ledger::rejudging::NewJob;
use quorun_ledger::view::CurrentProblems;
use quorun_ledger::{Batch, Command, JobFilter, Manifest, ProblemContent, Reply};
use quorun_model::job::{JobEnvironment, PinnedBuild};
use quorun_model::{IdempotencyKey, JobProblem, JobSpec, StoredContent, Verdict};
use uuid::Uuid;

use crate::common::{Ledger, file, grades, id, node_up, result, salvage, spec, spec_of};

const SITE: &str = "site";
const UNLIMITED: Quota = Quota {
    grades: u64::MAX,
    bytes: u64::MAX,
};
const REJUDGING: Uuid = Uuid::max();

fn manifest() -> StoredContent {
    StoredContent {
        hash: file(1),
        size: 1,
    }
}

fn with_problem(mut ledger: Ledger) -> Ledger {
    ledger.run(node_up(1, 1, 9));
    ledger.run(Command::StoreFile {
        owner: SITE.to_owned(),
        hash: file(1),
        size: 1,
        retention_ms: 1_000,
        max_bytes: 1,
        name: None,
    });
    store_problem(&mut ledger, false);
    ledger
}

fn store_problem(ledger: &mut Ledger, discards_programs: bool) {
    let content = ProblemContent {
        has_signature: false,
        judging: None,
        discards_programs,
        shared_with: ["*".to_owned()].into(),
        labels: [].into(),
        title: None,
        tests: 1,
        manifest: manifest(),
        files: Vec::new(),
    };
    ledger.run(Command::StoreProblem {
        owner: SITE.to_owned(),
        name: "p".to_owned(),
        content: Box::new(content),
    });
}

fn remove_problem(ledger: &mut Ledger) {
    ledger.run(Command::RemoveProblem {
        owner: SITE.to_owned(),
        name: "p".to_owned(),
    });
}

fn solution(owner: &str, end_user: &str) -> JobSpec {
    let problem = JobProblem {
        name: "site/p".to_owned(),
        manifest: manifest(),
        tests_only: false,
        own_limits: false,
        samples_only: false,
    };
    JobSpec {
        problem: Some(Box::new(problem)),
        ..spec_of(owner, end_user, "python")
    }
}

fn finish(ledger: &mut Ledger, n: u8, is_right: bool) {
    let mut result = result("");
    if !is_right {
        result.outcome.verdict = Verdict::WrongAnswer;
    }
    ledger.run(Command::Complete {
        job: id(n),
        attempt: 1,
        node: 1,
        result,
    });
}

fn judge(ledger: &mut Ledger, n: u8, spec: JobSpec, is_right: bool) {
    ledger.run(Command::Submit {
        id: id(n),
        spec,
        key: None,
    });
    finish(ledger, n, is_right);
}

fn expire_jobs(ledger: &mut Ledger) {
    ledger.time_ms += 100_000;
    ledger.run(Command::Expire {
        limit: u32::MAX,
        keep_bytes: u64::MAX,
    });
    assert_eq!(ledger.view().counters().unwrap().finished, 0);
}

/// Returns whether there was something to do.
fn tidy(ledger: &mut Ledger, limit: u32, quota: Quota) -> bool {
    let owner = SITE.to_owned();
    ledger
        .run(Command::TidyGrades {
            limit,
            owner,
            quota,
        })
        .0
        != Reply::Expired { jobs: 0 }
}

/// Judges submissions again, each by the job whose number is 100 higher, which fails.
fn rejudge(ledger: &mut Ledger, numbers: &[u8]) {
    let jobs = numbers.iter().map(|n| NewJob {
        id: id(n + 100),
        of: id(*n),
        manifest: None,
        limits: None,
        requires: Vec::new(),
        environment: None,
    });
    ledger.run(Command::Rejudge {
        id: REJUDGING,
        selection: Box::default(),
    });
    ledger.run(Command::RejudgeJobs {
        id: REJUDGING,
        behind: None,
        jobs: jobs.collect(),
        next: None,
    });
    for n in numbers {
        finish(ledger, n + 100, false);
    }
}

fn settle(ledger: &mut Ledger, apply: bool) {
    ledger.run(Command::SettleRejudging {
        id: REJUDGING,
        apply,
    });
    ledger.run(Command::ContinueRejudging {
        id: REJUDGING,
        limit: 99,
    });
}

fn numbers(ledger: &Ledger) -> Vec<u8> {
    Vec::from_iter(
        grades(&ledger.store)
            .iter()
            .map(|grade| grade.id.as_bytes()[15]),
    )
}

/// Returns the best submission and the number of all in each row, from the smallest possible pages.
fn results(ledger: &Ledger) -> Vec<(u8, u32)> {
    let filter = JobFilter {
        owner: Some(SITE.to_owned()),
        ..JobFilter::default()
    };
    let mut rows = Vec::new();
    let mut behind = None;
    loop {
        let page = ledger
            .view()
            .results(&filter, behind.as_ref(), 9, 1)
            .unwrap();
        rows.extend(
            page.rows
                .values()
                .map(|row| (row["p"].id.as_bytes()[15], row["p"].submissions)),
        );
        behind = page.next;
        if behind.is_none() {
            return rows;
        }
    }
}

/// Checks the indexes and totals against those that a salvage derives from the grades, and that the
/// removal of the problem leaves none.
fn check_and_clear(mut ledger: Ledger) {
    let rebuilt = salvage::without(&ledger.store, &(b"@t".to_vec(), b"@u".to_vec()), &[]);
    let [found, expected] = [&ledger.store, &rebuilt.records]
        .map(|store| Vec::from_iter(store.iter().filter(|(key, _)| key[0] == b'@')));
    assert_eq!(found, expected);

    expire_jobs(&mut ledger);
    remove_problem(&mut ledger);
    tidy(&mut ledger, u32::MAX, UNLIMITED);
    let left = ledger
        .store
        .iter()
        .find(|(key, _)| b"@LN".contains(&key[0]));
    assert_eq!(left, None);
}

#[test]
fn grades_outlive_their_jobs() {
    for mut ledger in [Ledger::default(), Ledger::newest()].map(with_problem) {
        for n in 1..=4 {
            let mut spec = solution("student", "");
            spec.problem.as_mut().unwrap().samples_only = n == 4;
            judge(&mut ledger, n, spec, true);
        }
        // The first job goes by size, the second by a purge, and the others by age.
        ledger.run(Command::ExpireOldest {
            limit: 1,
            finished_ms: u64::MAX,
            keep_bytes: 0,
        });
        ledger.run(Command::Purge { job: id(2) });
        expire_jobs(&mut ledger);

        ledger.begin_rules();
        tidy(&mut ledger, u32::MAX, UNLIMITED);
        let kept = grades(&ledger.store)
            .into_iter()
            .map(|grade| (grade.id, grade.assessment.hash));
        assert_eq!(Vec::from_iter(kept), [1, 3].map(|n| (id(n), Some(file(1)))));
        check_and_clear(ledger);
    }
}

#[test]
fn rejudging_needs_no_job() {
    for apply in [false, true] {
        let mut ledger = with_problem(Ledger::newest());
        judge(&mut ledger, 1, solution(SITE, "ada"), true);
        store_problem(&mut ledger, true);
        judge(&mut ledger, 2, solution(SITE, "ada"), true);
        expire_jobs(&mut ledger);
        let before = grades(&ledger.store);

        rejudge(&mut ledger, &[1, 2]);
        let rejudging = ledger.view().rejudging(REJUDGING).unwrap().unwrap();
        assert_eq!((rejudging.jobs, rejudging.without_program), (1, 1));
        expire_jobs(&mut ledger);
        settle(&mut ledger, apply);
        settle(&mut ledger, false);

        let after = grades(&ledger.store);
        if apply {
            let report = ledger.view().report(&after[0]).unwrap().unwrap();
            assert_eq!(
                (after[0].job, report.outcome.verdict),
                (id(101), Verdict::WrongAnswer)
            );
        } else {
            assert_eq!(after, before);
        }
        check_and_clear(ledger);
    }
}

#[test]
fn purge_and_erasure_leave_no_copy_of_the_program() {
    let erase = Command::RemoveEndUser {
        owner: "other".to_owned(),
        name: "ada".to_owned(),
        limit: 9,
    };
    for (removal, left) in [(erase, &[1, 2][..]), (Command::Purge { job: id(1) }, &[2])] {
        for has_expired in [false, true] {
            let mut ledger = with_problem(Ledger::newest());
            let mut private = solution("other", "ada");
            private.files[0].content = "private".into();
            judge(&mut ledger, 1, private, true);
            judge(&mut ledger, 2, solution(SITE, "ada"), true);
            if has_expired {
                expire_jobs(&mut ledger);
            }
            rejudge(&mut ledger, &[1, 2]);

            let has_program = |ledger: &Ledger| {
                let mut records = ledger.store.iter();
                records.any(|(_, value)| String::from_utf8_lossy(value).contains("private"))
            };
            assert!(has_program(&ledger));
            ledger.run(removal.clone());
            settle(&mut ledger, true);
            assert!(!has_program(&ledger));
            assert_eq!(numbers(&ledger), left);
            // No index has the end user, and the rejudging that had finished counts.
            if let Some(kept) = ledger.view().grade(id(1)).unwrap() {
                assert_eq!((&*kept.owner, &*kept.end_user), ("other", ""));
                assert_eq!(kept.result.unwrap().verdict, Verdict::WrongAnswer);
                let mut keys = ledger.store.iter().filter(|(key, _)| key[0] == b'@');
                assert!(!keys.any(|(key, _)| String::from_utf8_lossy(key).contains("other\0ada")));
            }
            check_and_clear(ledger);
        }
    }
}

#[test]
fn new_problem_inherits_nothing_while_batches_remove_the_old_grades() {
    let mut ledger = with_problem(Ledger::newest());
    for n in 1..=5 {
        judge(&mut ledger, n, solution(SITE, "ada"), true);
    }
    remove_problem(&mut ledger);
    store_problem(&mut ledger, false);
    judge(&mut ledger, 6, solution(SITE, "ada"), false);

    for stored in [6, 4, 2, 1] {
        assert_eq!(ledger.view().grade_totals(SITE).unwrap().grades, stored);
        assert_eq!(results(&ledger), [(6, 1)]);
        assert_eq!(numbers(&ledger), [6]);
        assert_eq!(ledger.view().grade(id(5)).unwrap(), None);
        tidy(&mut ledger, 2, UNLIMITED);
        expire_jobs(&mut ledger);
    }
    check_and_clear(ledger);
}

#[test]
fn greedy_end_user_bears_both_quotas() {
    let mut ledger = with_problem(Ledger::newest());
    judge(&mut ledger, 1, solution("other", "greedy"), false);
    for n in 2..=40 {
        let name = if n <= 3 { "modest" } else { "greedy" };
        judge(&mut ledger, n, solution(SITE, name), n == 7);
    }
    let before = grades(&ledger.store);
    let table = results(&ledger);
    assert_eq!(table, [(1, 1), (7, 37), (3, 2)]);

    let bytes = 6 * before[39].bytes;
    tidy(&mut ledger, u32::MAX, Quota { bytes, ..UNLIMITED });
    let kept = grades(&ledger.store)
        .into_iter()
        .filter(|grade| grade.program == Keeping::Kept);
    assert_eq!(
        Vec::from_iter(kept.map(|grade| grade.id)),
        [1, 2, 3, 7, 38, 39, 40].map(id)
    );
    assert_eq!(ledger.view().grade_totals(SITE).unwrap().over_quota, 33);

    tidy(&mut ledger, u32::MAX, Quota { grades: 5, bytes });
    assert_eq!(numbers(&ledger), [1, 2, 3, 7, 39, 40]);
    assert_eq!(grades(&ledger.store)[..3], before[..3]);
    assert_eq!(results(&ledger), table);
    check_and_clear(ledger);
}

#[test]
fn migration_keeps_every_result_whenever_jobs_expire() {
    for steps in 0..16 {
        let mut ledger = with_problem(Ledger::default());
        judge(&mut ledger, 1, solution(SITE, "ada"), true);
        judge(&mut ledger, 2, solution(SITE, "erased"), true);
        expire_jobs(&mut ledger);
        judge(&mut ledger, 3, solution(SITE, "ada"), true);
        judge(&mut ledger, 4, solution("student", ""), true);
        rejudge(&mut ledger, &[3]);
        settle(&mut ledger, true);
        assert!(ledger.store.iter().all(|(key, _)| key[0] != b'@'));

        ledger.begin_rules();
        assert!(!ledger.view().has_grades().unwrap());
        tidy(&mut ledger, steps, UNLIMITED);
        judge(&mut ledger, 5, solution(SITE, "ada"), false);
        let (reply, _) = ledger.run(Command::RemoveEndUser {
            owner: SITE.to_owned(),
            name: "erased".to_owned(),
            limit: 9,
        });
        assert!(matches!(reply, Reply::EndUserRemoved(removed) if removed.grades == 1));
        expire_jobs(&mut ledger);
        while tidy(&mut ledger, 1, UNLIMITED) {}

        assert!(ledger.view().has_grades().unwrap());
        assert_eq!(results(&ledger), [(1, 3), (4, 1)], "{steps}");
        let has_program = [1, 3, 4, 5].map(|n| ledger.view().program(id(n)).unwrap().is_some());
        assert_eq!(has_program, [false, true, true, true]);
        check_and_clear(ledger);
    }
}

#[test]
fn salvage_names_what_grades_have_lost() {
    for (ledger, table, name) in [
        (Ledger::default(), "N", "grades site/p/site/ada".to_owned()),
        (Ledger::newest(), "@g", format!("submission {}", id(1))),
        (
            Ledger::newest(),
            "@s",
            format!("program of submission {}", id(1)),
        ),
    ] {
        let mut ledger = with_problem(ledger);
        judge(&mut ledger, 1, solution(SITE, "ada"), true);
        expire_jobs(&mut ledger);
        let gap = (table.into(), format!("{table}~").into());
        let losses = salvage::without(&ledger.store, &gap, &[]).losses;
        assert!(losses.contains(&name), "{losses:?}");
    }
}

#[test]
fn new_build_of_the_environment_outdates_a_grade() {
    let mut ledger = with_problem(Ledger::newest());
    let mut spec = solution(SITE, "ada");
    spec.environment = Some(Box::new(JobEnvironment {
        name: "site/e:v1".to_owned(),
        owner: Some(SITE.to_owned()),
        build: Some(PinnedBuild {
            id: Uuid::from_u128(1),
            image: String::new(),
            result: manifest(),
            segments: Vec::new(),
        }),
    }));
    judge(&mut ledger, 1, spec, true);

    for number in [1, 2] {
        let id = Uuid::from_u128(number);
        let build = Build {
            state: BuildState::Ready(manifest()),
            changed_ms: 0,
            steady_ms: None,
            tags: [].into(),
            taken_of: None,
            log: Vec::new(),
            files: [].into(),
        };
        let environment = Environment {
            owner: SITE.to_owned(),
            name: "e".to_owned(),
            revision: id,
            tags: [("v1".to_owned(), id)].into(),
            builds: [(id, build)].into(),
        };
        ledger.run(Command::SetEnvironment {
            environment: Box::new(environment),
            expected: Uuid::from_u128(number - 1),
            limit: 1,
        });
        let is_outdated = ledger
            .view()
            .is_outdated(&grades(&ledger.store)[0], &mut CurrentProblems::default());
        assert_eq!(is_outdated.unwrap(), number == 2);
    }
}

#[test]
fn hash_covers_only_what_judges() {
    let plain = Manifest::default().judging_hash();
    let mut manifest = Manifest {
        statement: Some("text".to_owned()),
        statement_format: Some("html".to_owned()),
        starter: spec("c").files,
        pictures: spec("c").files,
        languages: vec!["c".to_owned()],
        discards_programs: true,
        ..Manifest::default()
    };
    assert_eq!(manifest.judging_hash(), plain);
    let mut changed = [manifest.clone(), manifest.clone()];
    changed[0].judging.reveals_failure = true;
    changed[1]
        .compile_args
        .insert("c".to_owned(), vec!["-O0".to_owned()]);
    assert!(changed.iter().all(|other| other.judging_hash() != plain));
    manifest.limits.cpu_ms = Some(1);
    assert_ne!(manifest.judging_hash(), plain);
}

/// Returns a submission that another version of the problem judges.
fn by_other_tests() -> JobSpec {
    let mut spec = solution(SITE, "ada");
    spec.problem.as_mut().unwrap().manifest.hash = file(2);
    spec
}

#[test]
fn quota_keeps_the_equal_result_of_newer_tests() {
    let mut ledger = with_problem(Ledger::newest());
    judge(&mut ledger, 1, by_other_tests(), true);
    judge(&mut ledger, 2, solution(SITE, "ada"), true);
    tidy(
        &mut ledger,
        9,
        Quota {
            grades: 1,
            ..UNLIMITED
        },
    );
    assert_eq!(numbers(&ledger), [2]);
}

#[test]
fn migration_skips_the_grades_of_a_removed_problem() {
    let mut ledger = with_problem(Ledger::default());
    judge(&mut ledger, 1, by_other_tests(), true);
    remove_problem(&mut ledger);
    ledger.time_ms += 1;
    store_problem(&mut ledger, false);
    judge(&mut ledger, 2, by_other_tests(), true);
    expire_jobs(&mut ledger);
    ledger.begin_rules();
    tidy(&mut ledger, u32::MAX, UNLIMITED);
    assert_eq!(numbers(&ledger), [2]);
}

#[test]
fn quota_counts_lost_scores_and_leaves_no_copies() {
    let mut ledger = with_problem(Ledger::newest());
    judge(&mut ledger, 1, solution(SITE, "ada"), true);
    for n in [2, 3] {
        ledger.run(Command::Submit {
            id: id(n),
            spec: solution(SITE, "ada"),
            key: None,
        });
        judge(&mut ledger, n + 2, solution(SITE, "bob"), true);
    }
    rejudge(&mut ledger, &[1]);
    for (grades, kept, lost) in [(4, vec![1, 2, 3, 4], 0), (1, vec![2, 3, 4], 1)] {
        tidy(
            &mut ledger,
            99,
            Quota {
                grades,
                ..UNLIMITED
            },
        );
        assert_eq!(numbers(&ledger), kept);
        assert_eq!(ledger.view().grade_totals(SITE).unwrap().lost, lost);
        assert_eq!(ledger.view().job(id(101)).unwrap().is_some(), lost == 0);
    }
}

#[test]
fn migration_counts_each_submission_once() {
    let mut ledger = with_problem(Ledger::default());
    judge(&mut ledger, 1, solution(SITE, "ada"), true);
    expire_jobs(&mut ledger);
    ledger.begin_rules();
    for n in 2..=102 {
        judge(&mut ledger, n, solution(SITE, "ada"), false);
    }
    expire_jobs(&mut ledger);
    tidy(&mut ledger, u32::MAX, UNLIMITED);
    assert_eq!(results(&ledger), [(1, 102)]);
}

#[test]
fn edit_that_overtakes_a_submission_does_not_outdate_it() {
    let mut ledger = with_problem(Ledger::newest());
    ledger.run(Command::StoreFile {
        owner: SITE.to_owned(),
        hash: file(2),
        size: 1,
        retention_ms: 1_000,
        max_bytes: u64::MAX,
        name: None,
    });
    for n in [1, 2] {
        let mut content = ledger.view().problem(SITE, "p").unwrap().unwrap().content;
        content.manifest.hash = file(n);
        content.judging = Some(file(9));
        let (reply, _) = ledger.run(Command::StoreProblem {
            owner: SITE.to_owned(),
            name: "p".to_owned(),
            content: Box::new(content),
        });
        assert!(matches!(reply, Reply::ProblemStored { .. }));
    }
    judge(&mut ledger, 1, solution(SITE, "ada"), true);
    assert_eq!(grades(&ledger.store)[0].assessment.hash, Some(file(9)));
}

#[test]
fn salvage_keeps_the_grade_of_a_job_whose_key_is_reused() {
    let submit = |n| Command::Submit {
        id: id(n),
        spec: solution(SITE, "ada"),
        key: Some(IdempotencyKey {
            key: "k".to_owned(),
            fingerprint: [0; 16],
        }),
    };
    let mut ledger = with_problem(Ledger::newest());
    ledger.run(submit(1));
    finish(&mut ledger, 1, true);
    let complete = Command::Complete {
        job: id(2),
        attempt: 1,
        node: 1,
        result: result(""),
    };
    // This needs the lost totals, so the entry is replayed on the rebuilt ledger.
    let unkeyed = Command::Submit {
        id: id(3),
        spec: solution(SITE, "ada"),
        key: None,
    };
    let log = [Batch {
        time_ms: ledger.time_ms,
        commands: vec![unkeyed, submit(2), complete],
        stopwatch: None,
        eligible: [].into(),
        queue: None,
    }];
    let rebuilt = salvage::without(&ledger.store, &(b"@t".to_vec(), b"@u".to_vec()), &log);
    assert_eq!(grades(&rebuilt.records).len(), 3);
}
