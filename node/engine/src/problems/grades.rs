//! The lasting records of submissions. All reads are linearizable.

use quorun_ledger::JobFilter;
use quorun_ledger::grades::{Grade, GradeTotals, Report};
use quorun_ledger::view::CurrentProblems;
use quorun_model::{JobId, JobSpec, RULES_ATTEMPTS};

use crate::caller::Principal;
use crate::jobs::rules::wait_for_rules;
use crate::jobs::{self, Jobs};
use crate::ledger::{self, DEADLINE, ReadFailed};

/// Maximum number of records that are examined for one page.
const SCANNED: usize = 10_000;

/// Reasons why a request about the records of submissions fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no such submission, or the caller may not see it.
    #[error("there is no submission {0}")]
    NotFound(JobId),
    /// The migration has not ended in time.
    #[error("the upgrade is still converting the existing submissions; retry later")]
    Migrating,
    /// The cluster cannot be reached, or has older nodes.
    #[error(transparent)]
    Cluster(#[from] jobs::Error),
}

impl From<ReadFailed> for Error {
    fn from(error: ReadFailed) -> Self {
        Self::Cluster(error.into())
    }
}

/// Page of a list of submissions.
pub struct History {
    /// The grades, each with whether it is outdated.
    pub grades: Vec<(Grade, bool)>,
    /// The submission after which the next page continues.
    pub next: Option<JobId>,
    /// Sums over all grades of the caller's owner.
    pub totals: GradeTotals,
}

/// A grade with its parts, as far as it or its jobs have them.
pub struct WholeGrade {
    /// The grade.
    pub grade: Grade,
    /// True if what judges its problem has changed.
    pub is_outdated: bool,
    /// The submitted program.
    pub program: Option<JobSpec>,
    /// Explanation of the result that counts.
    pub report: Option<Report>,
}

/// Lists submissions. `outdated` selects by whether what judges their problems has changed.
///
/// # Errors
/// Returns an error if the cluster cannot be reached, or its upgrade has not ended.
pub async fn list(
    jobs: &Jobs,
    caller: &Principal,
    filter: JobFilter,
    outdated: Option<bool>,
    behind: Option<JobId>,
    limit: usize,
) -> Result<History, Error> {
    catch_up(jobs).await?;
    let owner = caller.owner_name().to_owned();
    let history = ledger::read(jobs.consensus(), move |view| {
        let mut current = CurrentProblems::default();
        let mut grades = Vec::new();
        let wanted = if outdated.is_some() { SCANNED } else { limit };
        let mut page = view.grades(&filter, behind, wanted, SCANNED)?;
        for grade in page.grades {
            if grades.len() == limit {
                page.next = grades.last().map(|(last, _): &(Grade, _)| last.id);
                break;
            }
            let is_outdated = view.is_outdated(&grade, &mut current)?;
            if outdated.is_none_or(|wanted| wanted == is_outdated) {
                grades.push((grade, is_outdated));
            }
        }
        Ok(History {
            grades,
            next: page.next,
            totals: view.grade_totals(&owner)?,
        })
    });
    Ok(history.await?)
}

/// Returns a submission that the caller may see.
///
/// # Errors
/// Returns an error if there is none, and the errors of [`list`].
pub async fn get(jobs: &Jobs, caller: &Principal, id: JobId) -> Result<WholeGrade, Error> {
    catch_up(jobs).await?;
    let caller = caller.clone();
    let found = ledger::read(jobs.consensus(), move |view| {
        let Some(grade) = view.grade(id)?.filter(|grade| caller.sees_grade(grade)) else {
            return Ok(None);
        };
        Ok(Some(WholeGrade {
            is_outdated: view.is_outdated(&grade, &mut CurrentProblems::default())?,
            program: view.program(id)?,
            report: view.report(&grade)?,
            grade,
        }))
    });
    found.await?.ok_or(Error::NotFound(id))
}

/// Waits until this node's ledger has the grades of all submissions so far.
pub(super) async fn catch_up(jobs: &Jobs) -> Result<(), Error> {
    let consensus = jobs.consensus();
    wait_for_rules(consensus, RULES_ATTEMPTS).await?;
    jobs.linearize().await?;

    let mut applied = consensus.applied();
    let migrated = async {
        while !ledger::read_few(consensus, |view| view.has_grades()).await? {
            applied.changed().await.map_err(|_| jobs::Error::Stopped)?;
        }
        Ok(())
    };
    tokio::time::timeout(DEADLINE, migrated)
        .await
        .unwrap_or(Err(Error::Migrating))
}

/// Returns the owner of a submission's problem, if the caller sees its grade. It does not wait for
/// the migration, and must follow a linearizable read.
///
/// # Errors
/// Returns an error if the ledger cannot be read.
pub async fn author(jobs: &Jobs, caller: &Principal, id: JobId) -> Result<Option<String>, Error> {
    let grade = ledger::read_few(jobs.consensus(), move |view| view.grade(id)).await?;
    Ok(grade
        .filter(|grade| caller.sees_grade(grade))
        .map(|grade| grade.author))
}
