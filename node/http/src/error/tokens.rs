//! Errors about tokens.

use quorun_engine::tokens::Error;
use quorun_ledger::token::MAX_TOKENS;

use super::{ApiError, ErrorType};
use crate::access::rate::Exceeded;

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        match error {
            Error::NotFound => Self::new(ErrorType::NoSuchToken, detail),
            Error::Rotated(_) => Self::new(ErrorType::TokenRotated, detail),
            Error::TooMany => Self::new(ErrorType::TooManyTokens, detail).with("limit", MAX_TOKENS),
            Error::Unconfirmed => Self::new(ErrorType::Unconfirmed, detail).retry(),
            Error::Cluster(error) => error.into(),
        }
    }
}

impl From<Exceeded> for ApiError {
    fn from(exceeded: Exceeded) -> Self {
        let Exceeded {
            is_of_end_user,
            policy,
            wait_s,
        } = exceeded;
        let (who, field) = if is_of_end_user {
            ("end user", "end_user.requests")
        } else {
            ("token", "requests")
        };
        let detail = format!(
            "rate limit exceeded: this {who} is limited to {} requests per second per node, with bursts of {}; retry in {wait_s} s",
            policy.per_second, policy.burst
        );
        Self::new(ErrorType::RateLimited, detail)
            .with("field", field)
            .with("limit", policy.per_second)
            .retry_after(wait_s)
    }
}
