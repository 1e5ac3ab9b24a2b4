//! Lists of jobs.

use quorun_ledger::{Command, JobFilter, OwnerLoad};
use quorun_model::{JobId, JobState, Priority, Verdict};

use super::{owned, submission};
use crate::common::{Ledger, id, spec, submit};

#[test]
fn owner_list_scans_only_own_jobs() {
    let mut ledger = Ledger::default();
    ledger.run(owned(1, "a", None));
    ledger.batch((2..=40).map(submit).collect());
    ledger.batch(vec![owned(41, "ab", None), owned(42, "a", None)]);
    ledger.batch((43..=60).map(submit).collect());
    let filter = JobFilter {
        owner: Some("a".to_owned()),
        ..JobFilter::default()
    };
    // Must not read more than the owner's two records and the end of the index.
    let page = ledger.view().jobs(&filter, None, 10, 3).unwrap();
    let ids: Vec<_> = page.jobs.iter().map(|job| job.id).collect();
    assert_eq!((ids, page.next), (vec![id(42), id(1)], None));
    let first = ledger.view().jobs(&filter, None, 1, 3).unwrap();
    let rest = ledger.view().jobs(&filter, first.next, 1, 3).unwrap();
    assert_eq!(
        rest.jobs.iter().map(|job| job.id).collect::<Vec<_>>(),
        [id(1)]
    );
    // The index entry is removed together with the job.
    for n in [1, 42] {
        ledger.run(Command::Cancel { job: id(n) });
    }
    ledger.time_ms += 1_000_000;
    ledger.run(Command::Expire {
        limit: 10,
        keep_bytes: u64::MAX,
    });
    let page = ledger.view().jobs(&filter, None, 10, 3).unwrap();
    assert_eq!(page.jobs, []);
    let load = ledger.view().owner_load("a").unwrap();
    assert_eq!(load, OwnerLoad::default());
}

#[test]
fn owner_list_filters_by_time() {
    const HOUR: u64 = 60 * 60 * 1000;
    let at = |hours: u64, n: u8| {
        let mut bytes = [0; 16];
        bytes[..6].copy_from_slice(&(hours * HOUR).to_be_bytes()[2..]);
        bytes[15] = n;
        JobId::from_slice(&bytes).unwrap()
    };
    let mut ledger = Ledger::default();
    let mut of_a = Vec::new();
    for hours in 1..=20 {
        ledger.time_ms = hours * HOUR;
        for (n, owner) in ["a", "b"].into_iter().enumerate() {
            let id = at(hours, u8::try_from(n).unwrap());
            let mut command = submission(owned(0, owner, None));
            command.id = id;
            command.spec.owner.as_mut().unwrap().max_jobs = None;
            if owner == "a" {
                of_a.push(id);
            }
            ledger.run(Command::SubmitAll {
                jobs: vec![command],
            });
        }
    }
    let mut filter = JobFilter {
        owner: Some("a".to_owned()),
        from_ms: Some(8 * HOUR),
        until_ms: Some(12 * HOUR),
        ..JobFilter::default()
    };
    // Reads one record at a time. This shows that the list examines neither jobs of others nor jobs
    // outside the time range.
    let list = |filter: &JobFilter| {
        let mut behind = None;
        let mut ids = Vec::new();
        let mut looks = 0;
        loop {
            let page = ledger.view().jobs(filter, behind, 2, 1).unwrap();
            ids.extend(page.jobs.iter().map(|job| job.id));
            looks += 1;
            behind = page.next;
            if behind.is_none() {
                return (ids, looks);
            }
        }
    };
    let wanted = of_a[7..11].to_vec();
    let mut newest = wanted.clone();
    newest.reverse();
    let (ids, looks) = list(&filter);
    assert_eq!(ids, newest);
    assert!(looks <= 8, "{looks} looks for four jobs");
    filter.oldest_first = true;
    let (ids, looks) = list(&filter);
    assert_eq!(ids, wanted);
    assert!(looks <= 8, "{looks} looks for four jobs");
}

#[test]
fn job_lists_continue_after_scan_limit() {
    let mut ledger = Ledger::default();
    ledger.batch((1..=5).map(submit).collect());
    let filter = JobFilter::default();
    let first = ledger.view().jobs(&filter, None, 2, 100).unwrap();
    let ids: Vec<_> = first.jobs.iter().map(|j| j.id).collect();
    assert_eq!(ids, [id(5), id(4)]);
    let rest = ledger.view().jobs(&filter, first.next, 10, 100).unwrap();
    let ids: Vec<_> = rest.jobs.iter().map(|j| j.id).collect();
    assert_eq!(ids, [id(3), id(2), id(1)]);
    assert_eq!(rest.next, None);
    let none = JobFilter {
        states: [JobState::Finished].into(),
        ..filter
    };
    let bounded = ledger.view().jobs(&none, None, 10, 2).unwrap();
    assert!(bounded.jobs.is_empty());
    assert_eq!(bounded.next, Some(id(4)), "says where it gave up");
}

#[test]
fn job_lists_filter_and_reverse() {
    let mut ledger = Ledger::default();
    for n in 1..=6_u8 {
        // IDs start with the time, like those that nodes generate.
        let mut bytes = [0; 16];
        let time = 1_700_000_000_000 + u64::from(n) * 7_200_000;
        bytes[..6].copy_from_slice(&time.to_be_bytes()[2..]);
        ledger.time_ms = time;
        let mut spec = spec(if n % 2 == 0 { "c" } else { "python" });
        spec.labels = vec![format!("n{n}"), "all".to_owned()];
        ledger.run(Command::Submit {
            id: JobId::from_slice(&bytes).unwrap(),
            spec,
            key: None,
        });
    }
    let numbers = |filter: &JobFilter| -> Vec<String> {
        let mut numbers = Vec::new();
        let mut behind = None;
        loop {
            let page = ledger.view().jobs(filter, behind, 2, 3).unwrap();
            numbers.extend(page.jobs.iter().map(|job| job.labels[0].clone()));
            behind = page.next;
            if behind.is_none() {
                return numbers;
            }
        }
    };
    let all = JobFilter::default();
    assert_eq!(numbers(&all), ["n6", "n5", "n4", "n3", "n2", "n1"]);
    let oldest = JobFilter {
        oldest_first: true,
        ..all.clone()
    };
    assert_eq!(numbers(&oldest), ["n1", "n2", "n3", "n4", "n5", "n6"]);
    let between = JobFilter {
        from_ms: Some(1_700_000_000_000 + 2 * 7_200_000),
        until_ms: Some(1_700_000_000_000 + 5 * 7_200_000),
        ..oldest
    };
    assert_eq!(numbers(&between), ["n2", "n3", "n4"]);
    let labels = JobFilter {
        labels: ["all".to_owned(), "n3".to_owned()].into(),
        ..all.clone()
    };
    assert_eq!(numbers(&labels), ["n3"]);
    let c = JobFilter {
        languages: ["c".to_owned()].into(),
        states: [JobState::Queued, JobState::Running].into(),
        ..all.clone()
    };
    assert_eq!(numbers(&c), ["n6", "n4", "n2"]);
    for nothing in [
        JobFilter {
            verdicts: [Verdict::Accepted].into(),
            ..all.clone()
        },
        JobFilter {
            nodes: [1].into(),
            ..all.clone()
        },
        JobFilter {
            priorities: [Priority::High].into(),
            ..all
        },
    ] {
        assert!(numbers(&nothing).is_empty());
    }
}
