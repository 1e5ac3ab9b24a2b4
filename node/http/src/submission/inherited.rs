//! Files and problems of a caller, including those that it [inherits](Caller::inherits) from the time
//! before the cluster had tokens. Its own come first. A job can use only what its owner has, so the
//! first job that needs an inherited file or problem gives the owner a copy.

use quorun_engine::files::{Error, OwnedFile};
use quorun_ledger::{FileHash, Problem};

use crate::access::Caller;
use crate::app::App;

/// Returns the owner of what a caller stores; empty without tokens.
pub fn owner(caller: &Caller) -> String {
    caller.owner().map(|owner| owner.name).unwrap_or_default()
}

/// Returns a file that the caller wants to read.
pub async fn file(app: &App, caller: &Caller, hash: FileHash) -> Result<OwnedFile, Error> {
    match app.files.get(caller.only(), hash).await {
        Err(Error::NotFound(_)) if caller.inherits() => app.files.get(Some(""), hash).await,
        found => found,
    }
}

/// Returns a file for a job or a problem of the caller.
pub async fn own_file(app: &App, caller: &Caller, hash: FileHash) -> Result<OwnedFile, Error> {
    let owner = owner(caller);
    match app.files.get(Some(&owner), hash).await {
        Err(Error::NotFound(_)) if caller.inherits() => {
            app.files.get(Some(""), hash).await?;
            app.files.share_with(&owner, vec![hash]).await?;
            app.files.get(Some(&owner), hash).await
        }
        found => found,
    }
}

/// Returns the hash of the caller's file with this name.
pub async fn named_file(app: &App, caller: &Caller, name: &str) -> Result<Option<FileHash>, Error> {
    match app.files.named(&owner(caller), name).await? {
        None if caller.inherits() => app.files.named("", name).await,
        found => Ok(found),
    }
}

/// Returns a problem that the caller wants to read or remove, with its owner.
pub async fn problem(app: &App, caller: &Caller, name: &str) -> Result<(String, Problem), Error> {
    let owner = owner(caller);
    match app.problems.get(&owner, name).await {
        Err(Error::NoProblem(_)) if caller.inherits() => {
            Ok((String::new(), app.problems.get("", name).await?))
        }
        found => Ok((owner, found?)),
    }
}

/// Returns a problem for a job of the caller.
pub async fn own_problem(app: &App, caller: &Caller, name: &str) -> Result<Problem, Error> {
    let owner = owner(caller);
    match app.problems.get(&owner, name).await {
        Err(Error::NoProblem(_)) if caller.inherits() => app.problems.inherit(&owner, name).await,
        found => found,
    }
}
