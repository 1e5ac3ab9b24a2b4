//! Runs of sessions, in chains without a record.

use quorun_ledger::session::{InSession, Interpreter};
use quorun_ledger::{Command, Completion, Rejection, Reply};
use quorun_model::{IdempotencyKey, JobSpec, OutputFile};

use crate::common::invariants::check_hash;
use crate::common::{Ledger, complete, file, id, node_up, result, spec};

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
        recorded: None,
        container: None,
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
    let mut ledger = Ledger::before_keeping();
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
    let (late, _) = ledger.run(run(3, Some(2), None));
    assert!(matches!(late, Reply::Rejected(_)), "{late:?}");
    check_hash(&ledger.store);
}

#[test]
fn client_key_creates_one_session() {
    let mut ledger = Ledger::before_keeping();
    ledger.run(run(1, None, None));
    let Command::Submit { spec, key, .. } = run(1, None, None) else {
        unreachable!()
    };
    let (repeated, _) = ledger.run(Command::Submit {
        id: id(2),
        spec,
        key,
    });
    assert_eq!(
        repeated,
        Reply::Rejected(Rejection::KeyConflict { job: id(1) })
    );
    assert_eq!(ledger.view().sessions(None).unwrap(), 1);
}

#[test]
fn run_leaves_only_a_node_that_is_held_up() {
    let mut ledger = Ledger::before_keeping();
    ledger.batch(vec![node_up(1, 1, 1), node_up(2, 1, 4)]);
    let placed = |ledger: &mut Ledger, n, unsaved| {
        ledger.run(run(n, None, Some(Interpreter { node: 1, unsaved })));
        ledger.view().job(id(n)).unwrap().unwrap().node.unwrap()
    };
    assert_eq!([1, 2, 3].map(|n| placed(&mut ledger, n, false)), [1; 3]);
    ledger.time_ms += 500;
    assert_eq!(placed(&mut ledger, 4, false), 2);
    assert_eq!(placed(&mut ledger, 5, true), 1, "it would lose variables");
    let saved = Interpreter {
        node: 1,
        unsaved: false,
    };
    ledger.batch(vec![run(6, None, Some(saved)), run(7, None, None)]);
    let before_another = ledger.view().job(id(6)).unwrap().unwrap();
    assert_eq!(before_another.node, Some(1));
    for n in [1, 2] {
        ledger.run(complete(n, 1, 1, "x"));
    }
    assert_eq!(placed(&mut ledger, 8, false), 1, "one old attempt is left");
    ledger.run(Command::Drain {
        node: 1,
        draining: true,
    });
    assert_eq!(placed(&mut ledger, 9, true), 2);
}

#[test]
fn run_is_submitted_and_completed_in_one_batch_on_a_busy_node() {
    let mut ledger = Ledger::before_keeping();
    ledger.batch(vec![node_up(1, 1, 1), run(1, None, None)]);
    let saved = Interpreter {
        node: 1,
        unsaved: false,
    };
    let assign = Command::Assign {
        job: id(2),
        node: 1,
    };
    let commands = vec![run(2, None, Some(saved)), assign, complete(2, 1, 1, "x")];
    // The second time is a repeated proposal.
    for _ in 0..2 {
        let replies = ledger.batch(commands.clone()).replies;
        assert_eq!(replies[2], Reply::Completed(Completion::Committed));
        let counters = ledger.view().counters().unwrap();
        assert_eq!((counters.running, counters.finished), (1, 1));
    }
    check_hash(&ledger.store);
}

#[test]
fn state_is_stored_as_long_as_its_run() {
    let mut ledger = Ledger::before_keeping();
    ledger.batch(vec![node_up(1, 1, 1), run(1, None, None)]);
    let mut result = Box::new(result(""));
    result.output.files.push(OutputFile {
        stored: Some(file(1)),
        ..OutputFile::default()
    });
    ledger.run(Command::CompleteWithFiles {
        job: id(1),
        attempt: 1,
        node: 1,
        result,
        max_bytes: 1,
    });
    for is_kept in [true, false] {
        ledger.time_ms += 7_200_000;
        ledger.run(Command::ExpireFiles { limit: 10 });
        assert_eq!(ledger.view().has_file(file(1)).unwrap(), is_kept);
        ledger.run(Command::Purge { job: id(1) });
    }
}
