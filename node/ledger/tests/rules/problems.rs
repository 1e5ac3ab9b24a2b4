//! Problems of an owner.

use quorun_ledger::{Command, MAX_PROBLEMS, ProblemContent, Rejection, Reply, StoredContent};

use crate::common::{Ledger, file};

#[test]
fn number_of_problems_is_limited() {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    let owner = || "o".to_owned();
    let (reply, _) = ledger.run(Command::StoreFile {
        owner: owner(),
        hash: file(1),
        size: 1,
        retention_ms: 1_000,
        max_bytes: 1,
        name: None,
    });
    assert!(matches!(reply, Reply::FileStored { .. }), "{reply:?}");
    let store = |number: u32| Command::StoreProblem {
        owner: owner(),
        name: number.to_string(),
        content: Box::new(ProblemContent {
            has_signature: false,
            judging: None,
            discards_programs: false,
            shared_with: [].into(),
            labels: [].into(),
            title: None,
            tests: 1,
            manifest: StoredContent {
                hash: file(1),
                size: 1,
            },
            files: Vec::new(),
        }),
    };
    let applied = ledger.batch((0..MAX_PROBLEMS).map(store).collect());
    let stored = |reply: &Reply| matches!(reply, Reply::ProblemStored { created: true, .. });
    assert!(applied.replies.iter().all(stored));
    let limit = MAX_PROBLEMS.into();
    let refused = Reply::Rejected(Rejection::TooManyProblems { limit });
    assert_eq!(ledger.run(store(MAX_PROBLEMS)).0, refused);
    assert_eq!(ledger.view().problem("o", "").unwrap(), None);
    // A known problem can still be stored, and another one in place of a removed one.
    assert!(matches!(
        ledger.run(store(7)).0,
        Reply::ProblemStored { .. }
    ));
    let name = "7".to_owned();
    let remove = Command::RemoveProblem {
        owner: owner(),
        name,
    };
    assert_eq!(ledger.run(remove).0, Reply::ProblemRemoved);
    assert!(stored(&ledger.run(store(MAX_PROBLEMS)).0));
}
