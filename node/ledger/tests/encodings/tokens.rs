//! Samples of the commands and replies about tokens. The commands contain the records.

use quorun_ledger::token::{
    EndUserLimits, Grant, Role, Rotation, Scope, StoredToken, TokenKey, TokenOrigin, TokenTotals,
};
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::codec::encode;

use crate::common::file;

pub fn sample(name: &str) -> Option<Vec<u8>> {
    let key = TokenKey {
        hash: file(7),
        public: "key".into(),
    };
    let grant = Grant {
        name: "o".to_owned(),
        role: Role::Submit,
        scopes: Some(Scope::ALL.into()),
        end_user_limits: EndUserLimits {
            max_jobs: Some(1),
            requests_per_s: Some(2),
            burst: Some(3),
        },
        ..Grant::default()
    };
    Some(match name {
        "create-token" => encode(&Command::CreateToken {
            token: Box::new(StoredToken {
                key,
                grant,
                description: None,
                created_ms: 1,
                expires_ms: Some(2),
                replaced_by: None,
                origin: None,
            }),
            rotation: Some(Rotation {
                old: file(8),
                grace_ms: 3,
            }),
            revoked: 4,
        }),
        "revoke-tokens" => encode(&Command::RevokeTokens {
            tokens: vec![file(7)],
        }),
        "register-token-key" => encode(&Command::RegisterTokenKey { key }),
        "note-token-file" => encode(&Command::NoteTokenFile),
        "token-origin" => encode(&TokenOrigin {
            request: file(7),
            fingerprint: "f".into(),
            salt: "s".into(),
        }),
        "token-totals" => encode(&TokenTotals::default()),
        "tokens-changed" => encode(&Reply::TokensChanged),
        "tokens-outdated" => encode(&Reply::Rejected(Rejection::TokensOutdated)),
        "too-many-tokens" => encode(&Reply::Rejected(Rejection::TooManyTokens)),
        _ => return None,
    })
}
