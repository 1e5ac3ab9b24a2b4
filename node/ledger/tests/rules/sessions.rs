//! Runs of sessions.

use crate::common::{Ledger, complete, id, invariants::check_hash, node_up, spec};
use quorun_ledger::session::{InSession, Interpreter};
use quorun_ledger::{Command, IdempotencyKey, JobSpec, Reply};

fn run(n: u8, after: Option<u8>, interpreter: Option<Interpreter>) -> Command {
    let key = Some(IdempotencyKey {
        key: n.to_string(),
        fingerprint: [0; 16],
    });
    let session = InSession {
        id: uuid::Uuid::nil(),
        after: after.map(id),
        interpreter,
        key,
    };
    let spec = JobSpec {
        session: Some(Box::new(session)),
        ..spec("python")
    };
    Command::Submit {
        id: id(n),
        spec,
        key: None,
    }
}

#[test]
fn last_run_expires_only_by_age() {
    let mut ledger = Ledger::default();
    ledger.run(node_up(1, 1, 1));
    for (n, after) in [(1, None), (2, Some(1))] {
        ledger.run(run(n, after, None));
        ledger.run(complete(n, 1, 1, "x"));
    }
    let expire = Command::Expire {
        limit: 10,
        keep_bytes: 0,
    };
    for (passed_ms, sessions) in [(40_000, 1), (20_000, 0)] {
        ledger.time_ms += passed_ms;
        assert_eq!(ledger.run(expire.clone()).0, Reply::Expired { jobs: 1 });
        let view = ledger.view();
        assert_eq!(view.sessions(None).unwrap(), sessions);
        assert!(view.key(None, "1").unwrap().is_none());
        assert_eq!(view.key(None, "2").unwrap().is_some(), sessions == 1);
        assert_eq!(view.counters().unwrap().finished_bytes, 0);
    }
    check_hash(&ledger.store);
}

#[test]
fn run_leaves_busy_node_only_if_nothing_is_lost() {
    let mut ledger = Ledger::default();
    ledger.batch(vec![node_up(1, 1, 1), node_up(2, 1, 4)]);
    let placed = |ledger: &mut Ledger, n, unsaved| {
        ledger.run(run(n, None, Some(Interpreter { node: 1, unsaved })));
        ledger.view().job(id(n)).unwrap().unwrap().node.unwrap()
    };
    assert_eq!(
        [1, 2, 3, 4].map(|n| placed(&mut ledger, n, n == 4)),
        [1, 1, 2, 1]
    );
    ledger.run(Command::Drain {
        node: 1,
        draining: true,
    });
    assert_eq!(placed(&mut ledger, 5, true), 2);
}
