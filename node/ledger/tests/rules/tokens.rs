//! Records of API tokens.

use quorun_ledger::token::{
    Grant, MAX_TOKENS, Rotation, StoredToken, TokenHash, TokenKey, TokenOrigin,
};
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::{RULES_ATTEMPTS, RULES_HEALTH};

use crate::common::{Ledger, salvage};

const OUTDATED: Reply = Reply::Rejected(Rejection::TokensOutdated);

pub fn key(n: u64) -> TokenKey {
    TokenKey {
        hash: TokenHash::from_slice(&n.to_be_bytes().repeat(4)).unwrap(),
        public: "key".into(),
    }
}

/// Returns the command for a token that is valid from 100 to 200. `replaces` has the old token and
/// its grace period.
pub fn create(n: u64, replaces: Option<(u64, u64)>) -> Command {
    let token = StoredToken {
        key: key(n),
        grant: Grant::default(),
        description: None,
        created_ms: 100,
        expires_ms: Some(200),
        replaced_by: None,
        origin: None,
    };
    Command::CreateToken {
        token: Box::new(token),
        rotation: replaces.map(|(old, grace_ms)| Rotation {
            old: key(old).hash,
            grace_ms,
        }),
        revoked: 0,
    }
}

pub fn revoke(n: u64) -> Command {
    Command::RevokeTokens {
        tokens: vec![key(n).hash],
    }
}

fn register(n: u64) -> Command {
    Command::RegisterTokenKey { key: key(n) }
}

fn with_one_token() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.run(create(0, None));
    ledger
}

#[test]
fn late_duplicate_does_not_undo_revocation() {
    let mut ledger = with_one_token();
    assert_eq!(ledger.run(create(0, None)).0, Reply::TokensChanged);
    ledger.batch(vec![revoke(0), revoke(0)]);
    assert_eq!(ledger.run(create(0, None)).0, OUTDATED);
    assert_eq!(ledger.view().tokens().unwrap(), []);
    assert_eq!(ledger.view().token_totals().unwrap().changes, 2);
}

#[test]
fn rotation_happens_once_and_extends_nothing() {
    for (grace_ms, expires_ms) in [(0, None), (50, Some(150)), (u64::MAX, Some(200))] {
        let mut ledger = with_one_token();
        let commands = [1, 1, 2].map(|n| create(n, Some((0, grace_ms))));
        assert_eq!(
            ledger.batch(commands.into()).replies,
            [Reply::TokensChanged, Reply::TokensChanged, OUTDATED]
        );
        let old = ledger.view().token(key(0).hash).unwrap();
        assert_eq!(old.map(|old| old.expires_ms.unwrap()), expires_ms);
    }
}

#[test]
fn tokens_and_keys_are_bounded() {
    let mut ledger = with_one_token();
    let mut commands = Vec::from_iter((0..=MAX_TOKENS).map(register));
    commands.extend((1..=MAX_TOKENS).map(|n| create(n, None)));
    commands.push(create(MAX_TOKENS, Some((0, 0))));
    let replies = ledger.batch(commands).replies;
    assert!(replies.ends_with(&[
        Reply::TokensChanged,
        Reply::Rejected(Rejection::TooManyTokens),
        Reply::TokensChanged
    ]));
    let keys = ledger.view().file_token_keys().unwrap();
    assert_eq!(keys.len() as u64, MAX_TOKENS);
    assert_eq!(keys.last(), Some(&key(MAX_TOKENS)));
}

#[test]
fn older_nodes_get_no_command() {
    for command in [create(0, None), revoke(0), register(0)] {
        assert_eq!(command.needed_rules(), RULES_HEALTH);
    }
}

#[test]
fn request_has_one_token_at_a_time() {
    let try_of = |n, revocations| {
        let mut command = create(n, None);
        if let Command::CreateToken { token, revoked, .. } = &mut command {
            *revoked = revocations;
            token.origin = Some(TokenOrigin {
                request: key(9).hash,
                fingerprint: "f".into(),
                salt: "s".into(),
            });
        }
        command
    };
    assert_eq!(try_of(1, 0).needed_rules(), RULES_ATTEMPTS);
    let mut ledger = Ledger::newest();
    assert_eq!(ledger.run(try_of(1, 0)).0, Reply::TokensChanged);
    assert_eq!(ledger.run(try_of(2, 0)).0, OUTDATED);
    ledger.store = salvage::without(&ledger.store, &(vec![b'K', 2], vec![b'K', 3]), &[]).records;
    assert_eq!(ledger.run(try_of(2, 0)).0, OUTDATED);
    ledger.run(revoke(1));
    assert_eq!(ledger.run(try_of(2, 1)).0, Reply::TokensChanged);
}
