//! Problems of a caller, including those that it [inherits](Principal::inherits) from the time before
//! the cluster had tokens. Its own come first. The first job that needs an inherited problem gives
//! the owner a copy.

use futures::future::BoxFuture;
use quorun_ledger::Problem;

use super::Problems;
use crate::caller::Principal;
use crate::files::Error;

impl Problems {
    /// Returns a problem that the caller wants to read or remove, with its owner.
    ///
    /// # Errors
    /// Returns an error if the caller has no such problem, or the cluster cannot be reached.
    pub fn visible_to<'a>(
        &'a self,
        caller: &'a Principal,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(String, Problem), Error>> {
        Box::pin(async move {
            let owner = caller.owner_name();
            match self.of_owner(caller, owner, name).await {
                Err(Error::NoProblem(_)) if caller.inherits() => {
                    Ok((String::new(), self.of_owner(caller, "", name).await?))
                }
                found => Ok((owner.to_owned(), found?)),
            }
        })
    }

    /// Returns a problem for a job of the caller.
    pub(crate) async fn usable_by(&self, caller: &Principal, name: &str) -> Result<Problem, Error> {
        if let Some((owner, name)) = name.split_once('/').filter(|(owner, _)| !owner.is_empty()) {
            return self.of_owner(caller, owner, name).await;
        }
        let owner = caller.owner_name();
        match self.of_owner(caller, owner, name).await {
            Err(Error::NoProblem(_)) if caller.inherits() => self.inherit(owner, name).await,
            found => found,
        }
    }
}
