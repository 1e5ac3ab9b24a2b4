//! Problems of an owner.

use quorun_ledger::{Command, MAX_PROBLEMS, ProblemContent, Rejection, Reply};
use quorun_model::StoredContent;

use crate::common::{Ledger, file};

fn owner() -> String {
    "o".to_owned()
}

/// Returns a ledger in which the owner has the manifest of [`content`].
fn with_manifest() -> Ledger {
    let mut ledger = Ledger::newest();
    let (reply, _) = ledger.run(Command::StoreFile {
        owner: owner(),
        hash: file(1),
        size: 1,
        retention_ms: 1_000,
        max_bytes: 1,
        name: None,
    });
    assert!(matches!(reply, Reply::FileStored { .. }), "{reply:?}");
    ledger
}

fn content(title: Option<&str>) -> Box<ProblemContent> {
    Box::new(ProblemContent {
        has_signature: false,
        judging: None,
        discards_programs: false,
        shared_with: [].into(),
        labels: [].into(),
        title: title.map(str::to_owned),
        tests: 1,
        manifest: StoredContent {
            hash: file(1),
            size: 1,
        },
        files: Vec::new(),
    })
}

#[test]
fn change_applies_only_to_its_base() {
    let mut ledger = with_manifest();
    let change = |ledger: &mut Ledger, base, title: Option<&str>| {
        let command = Command::ChangeProblem {
            owner: owner(),
            name: "p".to_owned(),
            base,
            content: title.map(|title| content(Some(title))),
        };
        assert_eq!(command.needed_rules(), quorun_model::RULES_EDITS);
        ledger.run(command).0
    };
    let stamp = |ledger: &Ledger| Some(ledger.view().problem("o", "p").unwrap().unwrap().stamp());
    let stored = |version, created| Reply::ProblemStored { version, created };
    let changed = |version| Reply::Rejected(Rejection::ProblemChanged { version });

    assert_eq!(change(&mut ledger, None, Some("a")), stored(1, true));
    assert_eq!(change(&mut ledger, None, Some("b")), changed(1));
    let first = stamp(&ledger);
    assert_eq!(change(&mut ledger, first, Some("b")), stored(2, false));
    assert_eq!(change(&mut ledger, first, Some("b")), stored(2, false));
    assert_eq!(change(&mut ledger, first, Some("c")), changed(2));
    assert_eq!(change(&mut ledger, first, None), changed(2));

    // The version returns after a removal, even within the same millisecond. The stamp does not.
    let second = stamp(&ledger);
    assert_eq!(change(&mut ledger, second, None), Reply::ProblemRemoved);
    assert_eq!(change(&mut ledger, second, Some("c")), changed(0));
    assert_eq!(change(&mut ledger, None, Some("d")), stored(1, true));
    assert_eq!(change(&mut ledger, first, Some("e")), changed(1));
}

#[test]
fn number_of_problems_is_limited() {
    let mut ledger = with_manifest();
    let store = |number: u32| Command::StoreProblem {
        owner: owner(),
        name: number.to_string(),
        content: content(None),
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
