//! The caller of a request, as far as the engine knows it: whose things it makes and whose it sees.

use std::collections::BTreeSet;

use quorun_api::submission::LimitsRequest;
use quorun_ledger::grades::Grade;
use quorun_model::{Job, Owner, Priority};
use serde::{Deserialize, Serialize};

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
    restrictions: Option<Box<Restrictions>>,
}

/// What the jobs and sessions of a temporary token can ask for. It is part of the token.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Restrictions {
    /// Problems as `NAME` or `OWNER/NAME`. `None` means all that the owner can use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problems: Option<Vec<String>>,
    /// Labels that a problem must all have.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub problem_labels: BTreeSet<String>,
    /// Names of languages. `None` means all without a network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub languages: Option<Vec<String>>,
    /// Environments as `NAME` or `NAME:TAG`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub environments: Vec<String>,
    /// Highest limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<LimitsRequest>,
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
        restrictions: None,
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
            restrictions: None,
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

    /// Sets the restrictions of a temporary token.
    #[must_use]
    pub fn with_restrictions(mut self, restrictions: Option<Restrictions>) -> Self {
        self.restrictions = restrictions.map(Box::new);
        self
    }

    /// Returns the restrictions of the caller's token, if that is a temporary one.
    #[must_use]
    pub fn restrictions(&self) -> Option<&Restrictions> {
        self.restrictions.as_deref()
    }

    /// Returns the name by which a job of the caller refers to a problem. To an end user, the problems
    /// of its owner are shared ones.
    #[must_use]
    pub fn problem_reference(&self, name: &str) -> String {
        if self.end_user.is_none() || name.contains('/') {
            return name.to_owned();
        }
        format!("{}/{name}", self.owner_name())
    }

    /// Returns whether the caller's token allows a problem. Others do not exist for it.
    #[must_use]
    pub fn may_use_problem(&self, owner: &str, name: &str, labels: &BTreeSet<String>) -> bool {
        let Some(restrictions) = self.restrictions() else {
            return true;
        };
        if !restrictions.problem_labels.is_subset(labels) {
            return false;
        }

        let Some(listed) = &restrictions.problems else {
            // Any other owner could share a problem that has these labels.
            return restrictions.problem_labels.is_empty() || owner == self.owner_name();
        };
        listed.iter().any(|reference| {
            reference
                .split_once('/')
                .unwrap_or((self.owner_name(), reference))
                == (owner, name)
        })
    }

    /// Returns whether the caller may see the hidden tests, checkers and solutions of an owner.
    #[must_use]
    pub fn sees_hidden(&self, owner: &str) -> bool {
        self.end_user.is_none() && self.reaches(owner)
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
        let is_of_owner = self.reaches(job.owner.as_deref().unwrap_or_default());
        if self.end_user.is_some() {
            return is_of_owner && job.end_user == self.end_user;
        }
        is_of_owner || self.reaches(job.owner_of_tests())
    }

    /// Returns whether the caller may see the record of a submission.
    #[must_use]
    pub fn sees_grade(&self, grade: &Grade) -> bool {
        match self.end_user() {
            Some(name) => self.owner_name() == grade.owner && name == grade.end_user,
            None => self.reaches(&grade.owner) || self.reaches(&grade.author),
        }
    }

    /// Returns whether the caller may remove a job that it sees. A submission to a shared problem
    /// counts as an attempt, so its submitter may not, and no end user may.
    #[must_use]
    pub fn may_remove(&self, job: &Job) -> bool {
        self.sees_hidden(job.owner_of_tests())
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
