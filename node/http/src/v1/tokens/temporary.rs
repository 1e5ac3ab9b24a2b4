//! `POST /v1/tokens/temporary`: tokens for the browsers of an owner's users.

use std::collections::BTreeSet;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, Method, StatusCode, header};
use quorun_api::token::{TemporaryToken, TemporaryTokenRequest};
use quorun_engine::caller::Restrictions;
use quorun_engine::submission::{Invalid, Rules, check_end_user, check_labels};
use quorun_engine::tokens::check_end_user_limits;
use quorun_ledger::token::{EndUserLimits, Grant, Scope};
use serde_json::json;

use super::request::{self, internal, issuer};
use crate::access::Caller;
use crate::access::secret::Source;
use crate::access::temporary::{Claims, MAX_LENGTH, Signer};
use crate::app::App;
use crate::app::clusters::{Federation, PASSED_TO};
use crate::error::{ApiError, ErrorType};
use crate::middleware::authorization::presented;
use crate::render::json::Json;
use crate::render::{self, values};
use crate::v1::problems::valid_name;

/// Default lifetime, in seconds.
const LIFETIME_S: u64 = 3600;
/// Maximum lifetime, in seconds. A single temporary token cannot be revoked.
const MAX_LIFETIME_S: u64 = 86_400;
/// Minimum length of the parent's secret. A signature lets its bearer test guesses offline.
const MIN_SECRET: usize = 32;

/// Create a temporary token
#[utoipa::path(
    post, path = "/v1/tokens/temporary", operation_id = "create_temporary_token", tag = "tokens",
    description = "Creates a short-lived token that is safe to give to a browser. It sees only the work of its end user and no hidden test, and ends with the token of this request. The cluster does not store it, so you can create one for every page view.",
    request_body(content = TemporaryTokenRequest, example = json!({ "end_user": "ada", "expires_in_s": 900, "max_jobs": 2 })),
    responses((status = 201, description = "Created", body = TemporaryToken, example = json!({
        "end_user": "ada", "expires_at": "2026-01-01T00:15:00.000Z", "scopes": ["jobs"], "token": "quorun_t_…",
    }))),
    extensions(("x-problems" = json!([
        "tokens-disabled", "unknown-language", "older-nodes", "cluster-unreachable", "no-quorum", "unconfirmed", "node-failing",
    ]))),
)]
pub async fn create(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (asked, _) = request::read::<TemporaryTokenRequest>(&headers, body).await?;
    let parent = issuer(&caller)?;
    let cluster = &app.authenticator.cluster;

    check_end_user(&asked.end_user)?;
    let lifetime_ms =
        request::lifetime_ms(asked.expires_in_s.unwrap_or(LIFETIME_S), MAX_LIFETIME_S)?;
    let claims = Claims {
        parent: parent.id(),
        end_user: asked.end_user.clone(),
        expires_ms: (cluster.now_ms() + lifetime_ms).min(parent.expires_ms.unwrap_or(u64::MAX)),
        scopes: scopes(&asked, &parent.grant)?,
        limits: limits(&asked, parent.grant.end_user_limits)?,
        restrictions: restrictions(asked, &app.submissions.rules())?,
    };

    let signer = signer(&headers)?;
    let token = signer.sign(&claims);
    if token.len() > MAX_LENGTH {
        let detail = format!(
            "the token would have {} bytes, and at most {MAX_LENGTH} are allowed; list fewer problems, languages or environments",
            token.len()
        );
        return Err(ApiError::invalid("body", detail)
            .with("value", token.len())
            .with("limit", MAX_LENGTH));
    }

    // Only the first temporary token of a token in the file writes to the ledger. This cluster comes
    // last, so that a retry reaches the others again.
    if parent.source == Source::File && !cluster.has_key(&signer.key()).await? {
        if let Some(federation) = &app.options.federation
            && !headers.contains_key(PASSED_TO)
        {
            share_key(federation, &headers, &claims).await?;
        }
        cluster.register_key(signer.key()).await?;
    }

    let body = TemporaryToken {
        end_user: claims.end_user,
        expires_at: values::time(claims.expires_ms),
        scopes: render::token::scopes(&claims.scopes),
        token,
    };
    Ok((
        StatusCode::CREATED,
        [(header::CACHE_CONTROL, "no-store")],
        Json(body),
    )
        .into_response())
}

fn signer(headers: &HeaderMap) -> Result<Signer, ApiError> {
    let secret = presented(headers)?;
    if secret.len() < MIN_SECRET {
        let detail =
            "this token is too short to sign temporary tokens; use one from `quorun token create`";
        return Err(ApiError::new(ErrorType::NotAllowed, detail));
    }
    Signer::new(secret).map_err(|error| internal(&error))
}

fn scopes(asked: &TemporaryTokenRequest, parent: &Grant) -> Result<BTreeSet<Scope>, ApiError> {
    let scopes = match &asked.scopes {
        Some(words) => request::scopes(&words.0)?,
        None => [Scope::Jobs].into(),
    };
    if scopes.is_empty() {
        return Err(ApiError::invalid(
            "scopes",
            "scopes is empty; leave it out for `jobs`",
        ));
    }
    for scope in &scopes {
        let name = scope.name();
        if !matches!(scope, Scope::Jobs | Scope::Sessions | Scope::Problems) {
            let detail = format!(
                "scopes: a temporary token cannot have `{name}`, because {name} belong to the owner and not to an end user"
            );
            return Err(ApiError::invalid("scopes", detail).with("value", name));
        }
        if !parent.has_scope(*scope) {
            let detail = format!("scopes: the token of this request does not have `{name}` itself");
            return Err(ApiError::new(ErrorType::NotAllowed, detail).with("field", "scopes"));
        }
    }
    Ok(scopes)
}

fn limits(asked: &TemporaryTokenRequest, parent: EndUserLimits) -> Result<EndUserLimits, Invalid> {
    let limits = EndUserLimits {
        max_jobs: asked.max_jobs,
        requests_per_s: asked.requests_per_s,
        burst: asked.burst,
    };
    check_end_user_limits("", limits)?;
    for (field, value, most) in [
        ("max_jobs", limits.max_jobs, parent.max_jobs),
        (
            "requests_per_s",
            limits.requests_per_s,
            parent.requests_per_s,
        ),
        (
            "burst",
            limits.burst,
            parent.burst.or(parent.requests_per_s),
        ),
    ] {
        if let Some((value, most)) = value.zip(most)
            && value > most
        {
            return Err(Invalid::above_token(field, value, most));
        }
    }
    Ok(limits)
}

fn restrictions(asked: TemporaryTokenRequest, rules: &Rules<'_>) -> Result<Restrictions, ApiError> {
    let problems = asked.problems.map(|names| names.0);
    for (n, reference) in problems.iter().flatten().enumerate() {
        for part in reference.splitn(2, '/') {
            valid_name(&format!("problems[{n}]"), part.to_owned())?;
        }
    }

    let mut problem_labels = BTreeSet::new();
    if let Some(labels) = asked.problem_labels {
        if labels.is_empty() {
            let detail = "problem_labels is empty; leave it out to allow problems with any labels";
            return Err(ApiError::invalid("problem_labels", detail));
        }
        check_labels("problem_labels", &labels.0)?;
        problem_labels.extend(labels.0);
    }

    let environments = asked.environments.unwrap_or_default().0;
    for (n, reference) in environments.iter().enumerate() {
        for part in reference.splitn(2, ':') {
            valid_name(&format!("environments[{n}]"), part.to_owned())?;
        }
    }

    let mut languages = asked.languages.map(|names| names.0);
    for (n, name) in languages.iter_mut().flatten().enumerate() {
        *name = rules.canonical_language(name).map_err(|error| Invalid {
            field: format!("languages[{n}]"),
            ..error
        })?;
    }

    if let Some(limits) = &asked.limits {
        rules.check_token_limits(limits)?;
    }
    Ok(Restrictions {
        problems,
        problem_labels,
        languages,
        environments,
        limits: asked.limits,
    })
}

/// Lets the other clusters store the parent's key, by asking each for a temporary token.
async fn share_key(
    federation: &Federation,
    headers: &HeaderMap,
    claims: &Claims,
) -> Result<(), ApiError> {
    let token = headers.get(header::AUTHORIZATION).cloned();
    let credentials = HeaderMap::from_iter(token.map(|token| (header::AUTHORIZATION, token)));
    let body = json!({ "end_user": claims.end_user, "scopes": claims.scopes, "expires_in_s": 1 });
    for cluster in &federation.others {
        let sent = cluster.send(
            &Method::POST,
            "/v1/tokens/temporary",
            &credentials,
            body.to_string().into(),
        );
        match sent.await?.status() {
            // A cluster that does not know the parent has nothing for its end users.
            StatusCode::CREATED | StatusCode::UNAUTHORIZED => {}
            StatusCode::NOT_FOUND | StatusCode::CONFLICT => {
                let detail = format!(
                    "the cluster {} does not support temporary tokens; upgrade all of its nodes",
                    cluster.name
                );
                return Err(ApiError::new(ErrorType::OlderNodes, detail));
            }
            _ => return Err(cluster.unreachable()),
        }
    }
    Ok(())
}
