//! Delivery of callbacks.

use quorun_ledger::{Command, Completion, Event, Rejection, Reply, keys};
use quorun_model::{Callback, DeliveryAttempt, DeliveryState, JobSpec, Secret};

use crate::common::{Ledger, id, spec};

#[test]
fn callback_is_retried_until_limit() {
    let with_callback = |n: u8| Command::Submit {
        id: id(n),
        spec: JobSpec {
            callback: Some(Callback {
                url: format!("https://host{n}:8443/path?query"),
                secret: Some(Secret::new("hidden".to_owned())),
                ..Callback::default()
            }),
            ..spec("python")
        },
        key: None,
    };
    let tried = |n: u8, attempt, status, retry_ms| Command::CallbackTried {
        job: id(n),
        attempt,
        outcome: DeliveryAttempt {
            at_ms: 5,
            status,
            error: None,
        },
        retry_ms,
    };
    let committed = Reply::Completed(Completion::Committed);
    let fenced = Reply::Completed(Completion::Fenced);
    let mut ledger = Ledger::default();
    assert!(!format!("{:?}", with_callback(1)).contains("hidden"));
    ledger.batch(vec![with_callback(1), with_callback(2), with_callback(3)]);
    let state = |ledger: &Ledger, n| ledger.view().delivery(id(n)).unwrap().unwrap().state;
    let due = |ledger: &Ledger, until| -> Vec<_> {
        let due = ledger.view().due(None, until, 10).unwrap();
        // Reading one at a time must return the same callbacks.
        let mut seen = None;
        for one in &due {
            let next = ledger.view().due(seen.as_ref(), until, 1).unwrap();
            assert_eq!(next, std::slice::from_ref(one));
            seen = Some(one.clone());
        }
        due.into_iter().map(|due| (due.job, due.host)).collect()
    };
    assert_eq!(state(&ledger, 1), DeliveryState::Waiting);
    assert_eq!(ledger.run(tried(1, 1, Some(200), None)).0, fenced);
    for n in 1..=3 {
        let (_, events) = ledger.run(Command::Cancel { job: id(n) });
        assert!(events.contains(&Event::CallbackDue { job: id(n) }));
    }
    let now = ledger.time_ms;
    assert_eq!(due(&ledger, now - 1), []);
    let host = |n: u8| (id(n), format!("host{n}:8443"));
    assert_eq!(due(&ledger, now), [host(1), host(2), host(3)]);

    // Job 1: the receiver accepts the callback at once. Repeated and late reports change nothing.
    assert_eq!(ledger.run(tried(1, 1, Some(204), Some(9))).0, committed);
    assert_eq!(state(&ledger, 1), DeliveryState::Delivered);
    for attempt in [1, 2] {
        assert_eq!(ledger.run(tried(1, attempt, Some(500), Some(9))).0, fenced);
    }
    // Job 2: every attempt fails, up to the maximum number of attempts. Each is scheduled relative
    // to the ledger's time.
    for attempt in 1..=8 {
        assert_eq!(state(&ledger, 2), DeliveryState::Pending);
        assert_eq!(ledger.run(tried(2, attempt + 1, None, Some(9))).0, fenced);
        assert_eq!(
            ledger.run(tried(2, attempt, None, Some(1_000))).0,
            committed
        );
        assert_eq!(due(&ledger, now + 999), [host(3)]);
    }
    assert_eq!(state(&ledger, 2), DeliveryState::Failed);
    assert_eq!(due(&ledger, u64::MAX), [host(3)]);
    assert_eq!(
        ledger
            .view()
            .delivery(id(2))
            .unwrap()
            .unwrap()
            .attempts
            .len(),
        8
    );
    // Job 3: further attempts would fail as well, so there are none.
    assert_eq!(ledger.view().next_due().unwrap(), Some(now));
    assert_eq!(ledger.run(tried(3, 1, None, None)).0, committed);
    assert_eq!(state(&ledger, 3), DeliveryState::Failed);
    assert_eq!(ledger.view().next_due().unwrap(), None);
}

#[test]
fn callback_is_redelivered_on_demand() {
    let mut ledger = Ledger::default();
    let callback = Some(Callback {
        url: "https://host/".to_owned(),
        ..Callback::default()
    });
    let submission = |n: u8, callback| Command::Submit {
        id: id(n),
        spec: JobSpec {
            callback,
            ..spec("python")
        },
        key: None,
    };
    ledger.batch(vec![submission(1, callback), submission(2, None)]);
    let again = |n: u8| Command::CallbackAgain { job: id(n) };
    let mut attempt = 0;
    let mut tried = |status| {
        attempt += 1;
        Command::CallbackTried {
            job: id(1),
            attempt,
            outcome: DeliveryAttempt {
                at_ms: 5,
                status,
                error: None,
            },
            retry_ms: Some(1_000),
        }
    };
    let nothing = Reply::Rejected(Rejection::NotDeliverable);
    assert_eq!(ledger.run(again(1)).0, nothing, "it has not finished");
    ledger.batch(vec![
        Command::Cancel { job: id(1) },
        Command::Cancel { job: id(2) },
    ]);
    assert_eq!(ledger.run(again(2)).0, nothing, "it has no callback");
    let unknown = Reply::Rejected(Rejection::UnknownJob);
    assert_eq!(ledger.run(again(3)).0, unknown);
    let due = |ledger: &Ledger| ledger.view().next_due().unwrap();
    let undelivered = |ledger: &Ledger| {
        let counters = ledger.view().counters().unwrap();
        assert_eq!(
            counters.undelivered_bytes > 0,
            !ledger.view().oldest_undelivered(9).unwrap().is_empty()
        );
        counters.undelivered_bytes > 0
    };

    // A delivered callback is sent again. Repeating the request has the same result.
    ledger.run(tried(Some(200)));
    assert_eq!((due(&ledger), undelivered(&ledger)), (None, false));
    ledger.time_ms += 10;
    for _ in 0..2 {
        let (reply, events) = ledger.run(again(1));
        assert_eq!(reply, Reply::CallbackDue);
        assert!(events.contains(&Event::CallbackDue { job: id(1) }));
        let now = ledger.time_ms;
        assert_eq!((due(&ledger), undelivered(&ledger)), (Some(now), true));
    }
    // A callback scheduled for later is sent now.
    ledger.run(tried(Some(500)));
    assert_eq!(due(&ledger), Some(ledger.time_ms + 1_000));
    ledger.run(again(1));
    assert_eq!(due(&ledger), Some(ledger.time_ms));
    // A failed callback is sent once for each request, up to the maximum number of attempts.
    for _ in 2..8 {
        ledger.run(tried(None));
    }
    let delivery = |ledger: &Ledger| ledger.view().delivery(id(1)).unwrap().unwrap();
    for attempts in 8..64 {
        let before = delivery(&ledger);
        assert_eq!(before.state, DeliveryState::Failed);
        assert_eq!(before.attempts.len(), attempts);
        assert_eq!((due(&ledger), undelivered(&ledger)), (None, false));
        assert_eq!(ledger.run(again(1)).0, Reply::CallbackDue);
        assert!(undelivered(&ledger));
        ledger.run(tried(None));
    }
    assert_eq!(ledger.run(again(1)).0, nothing);
    assert_eq!(delivery(&ledger).attempts.len(), 64);
}

#[test]
fn delivery_is_removed_with_job() {
    let mut ledger = Ledger::default();
    let spec = JobSpec {
        callback: Some(Callback {
            url: "http://host/".to_owned(),
            ..Callback::default()
        }),
        ..spec("python")
    };
    ledger.run(Command::Submit {
        id: id(1),
        spec,
        key: None,
    });
    ledger.run(Command::Cancel { job: id(1) });
    ledger.time_ms += 60_000;
    ledger.run(Command::Expire {
        limit: 1,
        keep_bytes: u64::MAX,
    });
    assert_eq!(ledger.view().due(None, u64::MAX, 10).unwrap(), []);
    let left: Vec<_> = ledger.store.iter().map(|(key, _)| key.clone()).collect();
    // The usage of the day outlives its jobs.
    assert_eq!(ledger.usage(&crate::common::ALL_USAGE).len(), 1);
    assert_eq!(left[1..], [keys::COUNTERS]);
}
