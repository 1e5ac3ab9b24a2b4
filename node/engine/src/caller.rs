//! The caller of a request, as far as the engine knows it: whose things it makes and whose it sees.

use quorun_ledger::{Job, Owner, Priority};

/// The caller of a request, without the details of its token.
#[derive(Clone, Debug)]
pub struct Principal {
    owner: Option<Owner>,
    reach: Reach,
    max_priority: Priority,
    may_be_root: bool,
    requires: Vec<String>,
    end_user: Option<String>,
    end_user_max_jobs: Option<u32>,
}

/// The jobs, files, problems and sessions to which a caller has access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Those of its owner.
    Own,
    /// Those of its owner, and those from the time before the cluster had tokens.
    OwnAndInherited,
    /// Those of all owners.
    All,
}

impl Principal {
    /// Any client of a cluster without tokens. It has access to everything and owns nothing.
    pub const ANYBODY: Self = Self {
        owner: None,
        reach: Reach::All,
        max_priority: Priority::High,
        may_be_root: true,
        requires: Vec::new(),
        end_user: None,
        end_user_max_jobs: None,
    };

    /// Creates a caller that acts for an owner.
    #[must_use]
    pub const fn new(owner: Owner, reach: Reach, max_priority: Priority) -> Self {
        Self {
            owner: Some(owner),
            reach,
            max_priority,
            may_be_root: false,
            requires: Vec::new(),
            end_user: None,
            end_user_max_jobs: None,
        }
    }

    /// Sets whether its token lets its sessions be root.
    #[must_use]
    pub const fn with_root(mut self, may_be_root: bool) -> Self {
        self.may_be_root = may_be_root;
        self
    }

    /// Sets the requirements of its token on the nodes that run its programs.
    #[must_use]
    pub fn with_requirements(mut self, requires: Vec<String>) -> Self {
        self.requires = requires;
        self
    }

    /// Sets the end user of a temporary token, and the token's limit on the unfinished jobs of each
    /// end user.
    #[must_use]
    pub fn with_end_user(mut self, end_user: Option<String>, max_jobs: Option<u32>) -> Self {
        self.end_user = end_user;
        self.end_user_max_jobs = max_jobs;
        self
    }

    /// Returns the only end user for whom the caller can act, if it has a temporary token.
    #[must_use]
    pub fn end_user(&self) -> Option<&str> {
        self.end_user.as_deref()
    }

    /// Returns the maximum number of unfinished jobs of each end user.
    #[must_use]
    pub const fn end_user_max_jobs(&self) -> Option<u32> {
        self.end_user_max_jobs
    }

    /// Returns the requirements on the nodes that run the caller's jobs.
    pub fn requires(&self) -> &[String] {
        &self.requires
    }

    /// Returns whether the caller's token lets its sessions be root.
    pub const fn may_be_root(&self) -> bool {
        self.may_be_root
    }

    /// Returns the owner of what the caller submits, with the limits that the ledger enforces.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        self.owner.clone()
    }

    /// Returns the name of the owner of what the caller stores. It is empty without tokens.
    #[must_use]
    pub fn owner_name(&self) -> &str {
        self.owner.as_ref().map_or("", |owner| &owner.name)
    }

    /// Returns the owner whose jobs are the only ones that the caller lists, or `None` if it sees
    /// all jobs.
    #[must_use]
    pub fn only(&self) -> Option<&str> {
        (self.reach != Reach::All).then(|| self.owner_name())
    }

    /// Returns whether the caller has an owner, and can also use what was stored before the cluster
    /// had tokens.
    #[must_use]
    pub fn inherits(&self) -> bool {
        self.owner.is_some() && self.reach != Reach::Own
    }

    /// Returns whether the caller has access to what belongs to an owner. The name is empty for what
    /// has no owner.
    #[must_use]
    pub fn reaches(&self, owner: &str) -> bool {
        self.only().is_none_or(|own| own == owner) || owner.is_empty() && self.inherits()
    }

    /// Returns whether the caller may see and change a job. For other callers, the job does not
    /// exist.
    #[must_use]
    pub fn sees(&self, job: &Job) -> bool {
        self.reaches(job.owner.as_deref().unwrap_or_default()) || self.reaches(job.owner_of_tests())
    }

    /// Returns whether the caller may remove a job that it sees. A submission to a shared problem
    /// counts as an attempt, so its submitter may not.
    #[must_use]
    pub fn may_remove(&self, job: &Job) -> bool {
        self.reaches(job.owner_of_tests())
    }

    /// Returns the highest priority that the caller's jobs can have.
    #[must_use]
    pub const fn max_priority(&self) -> Priority {
        self.max_priority
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reach_decides_about_access() {
        let ann = |reach| {
            let owner = Owner {
                name: "ann".to_owned(),
                ..Owner::default()
            };
            Principal::new(owner, reach, Priority::High)
        };
        for (caller, only, inherits, reaches) in [
            (Principal::ANYBODY, None, false, [true, true, true]),
            (ann(Reach::Own), Some("ann"), false, [true, false, false]),
            (
                ann(Reach::OwnAndInherited),
                Some("ann"),
                true,
                [true, true, false],
            ),
            (ann(Reach::All), None, true, [true, true, true]),
        ] {
            assert_eq!((caller.only(), caller.inherits()), (only, inherits));
            let reached = ["ann", "", "bob"].map(|owner| caller.reaches(owner));
            assert_eq!(reached, reaches, "{caller:?}");
        }
    }
}
