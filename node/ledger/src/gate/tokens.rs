//! The rules that API tokens need. A node that dropped a field could grant more than was meant.

use quorun_model::{RULES_ATTEMPTS, RULES_HEALTH};

use super::Gated;
use crate::token::{
    EndUserLimits, Grant, Role, Rotation, Scope, StoredToken, TokenKey, TokenOrigin,
};

impl Gated for StoredToken {
    #[rustfmt::skip] // lists of fields
    fn rules(&self) -> u32 {
        let Self { key, grant, description: _, created_ms: _, expires_ms: _, replaced_by: _, origin } = self;
        let Grant {
            name: _, role: Role::Read | Role::Submit | Role::Admin, scopes, requests_per_s: _, burst: _,
            max_jobs: _, queue_percent: _, max_priority, inherits: _, root: _, requires: _,
            end_user_limits: EndUserLimits { max_jobs: _, requests_per_s: _, burst: _ },
        } = grant;
        for scope in scopes.iter().flatten() {
            let (Scope::Jobs | Scope::Sessions | Scope::Problems | Scope::Files | Scope::Environments) = scope;
        }
        key.rules().max(max_priority.rules()).max(origin.rules())
    }
}

impl Gated for TokenOrigin {
    fn rules(&self) -> u32 {
        let Self {
            request: _,
            fingerprint: _,
            salt: _,
        } = self;
        RULES_ATTEMPTS
    }
}

impl Gated for TokenKey {
    fn rules(&self) -> u32 {
        let Self { hash: _, public: _ } = self;
        RULES_HEALTH
    }
}

impl Gated for Rotation {
    fn rules(&self) -> u32 {
        let Self {
            old: _,
            grace_ms: _,
        } = self;
        RULES_HEALTH
    }
}
