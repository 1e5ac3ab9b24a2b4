//! `/v1/end-users`: the removal of an end user's data.

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use quorun_api::end_user::RemovedEndUser;
use quorun_engine::caller::Principal;
use quorun_engine::end_users;
use quorun_engine::jobs::Jobs;
use quorun_engine::submission::end_user_of;

use crate::access::Caller;
use crate::error::{ApiError, ErrorType};
use crate::render::json::Json;
use crate::request::path_parameters::path;
use crate::request::query::{Parameters, RawQuery};

/// Remove an end user's data
#[utoipa::path(
    delete, path = "/v1/end-users/{name}", operation_id = "remove_end_user", tag = "usage",
    description = "Removes the end user's jobs, sessions and grades. Unfinished jobs are cancelled, and pending webhooks are not sent. Usage is kept. The records of submissions to other owners' problems stay, without the end user, labels, program and output. The request is safe to repeat; for an unknown name, all counts are 0.",
    params(
        ("name" = String, Path, min_length = 1, max_length = 128, description = "The end user"),
        ("owner" = Option<String>, Query, description = "Owner of the end user (admins only); the caller by default"),
    ),
    responses((status = 200, description = "What was removed", body = RemovedEndUser, example = json!({ "grades": 12, "jobs": 3, "sessions": 0 }))),
    extensions(("x-problems" = json!(["older-nodes", "no-quorum", "unconfirmed", "node-failing"]))),
)]
pub async fn remove(
    State(jobs): State<Jobs>,
    Extension(caller): Extension<Caller>,
    name: Result<Path<String>, PathRejection>,
    query: RawQuery,
) -> Result<Json<RemovedEndUser>, ApiError> {
    let caller = caller.principal();
    let name = path(name)?;
    end_user_of(&caller, Some(&name))?;
    let parameters = Parameters::new(query)?;
    let owner = named_owner(&caller, &parameters)?.unwrap_or(caller.owner_name());

    let removed = end_users::remove(&jobs, owner.to_owned(), name).await?;
    Ok(Json(RemovedEndUser {
        grades: removed.grades,
        jobs: removed.jobs,
        sessions: removed.sessions,
    }))
}

/// Returns the parameter `owner`, or an error if the caller does not reach that owner.
pub(super) fn named_owner<'a>(
    caller: &Principal,
    parameters: &'a Parameters,
) -> Result<Option<&'a str>, ApiError> {
    match parameters.one("owner")? {
        Some(owner) if owner.contains(char::is_control) => {
            Err(ApiError::no_such("owner", owner, "the name of an owner"))
        }
        Some(owner) if !caller.reaches(owner) => {
            let detail = "only an admin can name another owner";
            Err(ApiError::new(ErrorType::NotAllowed, detail).with("needed", "admin"))
        }
        owner => Ok(owner),
    }
}
