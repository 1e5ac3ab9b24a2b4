//! A loop on the leader that proposes the batches of work on [grades](quorun_ledger::grades). It is
//! apart from the expiry of jobs, which must not wait for the removal of a large problem.

use std::collections::BTreeMap;
use std::time::Duration;

use quorun_consensus::Handle;
use quorun_ledger::{Command, Reply};
use tokio::time::Instant;
use tracing::warn;

use crate::cluster::settings::ClusterSettings;
use crate::ledger;

/// Interval between two searches for work.
const EVERY: Duration = Duration::from_secs(2);
/// Minimum interval between two warnings about the same owner.
const WARN_EVERY: Duration = Duration::from_secs(600);
/// Maximum number of grades in one command, so that no batch takes long to apply.
const AT_ONCE: u32 = 25;

/// Runs until it is dropped.
pub(super) async fn keep_tidy(consensus: &Handle, settings: &ClusterSettings) {
    let mut warned = BTreeMap::new();
    loop {
        let is_leading = consensus.status().borrow().leading;
        if !is_leading || !propose_batches(consensus, settings, &mut warned).await {
            tokio::time::sleep(EVERY).await;
        }
    }
}

/// Proposes one batch for each owner who needs one. Returns whether any has had an effect.
async fn propose_batches(
    consensus: &Handle,
    settings: &ClusterSettings,
    warned: &mut BTreeMap<String, Instant>,
) -> bool {
    let quota = settings.current().grades;
    let pending = ledger::read(consensus, move |view| {
        Ok((view.has_untidy_grades()?, view.over_grade_quota(quota)?))
    });
    let Ok((is_untidy, over_quota)) = pending.await else {
        return false;
    };

    warned.retain(|_, at| at.elapsed() < WARN_EVERY);
    let mut owners = Vec::new();
    for (owner, totals) in over_quota {
        if !warned.contains_key(&owner) {
            warn!(
                owner,
                submissions = totals.grades,
                program_bytes = totals.bytes,
                "the owner exceeds --submissions-per-owner or --programs-per-owner-mb; \
                 removing from the end user who holds the most"
            );
            warned.insert(owner.clone(), Instant::now());
        }
        owners.push(owner);
    }
    if is_untidy && owners.is_empty() {
        owners.push(String::new());
    }

    let mut has_progress = false;
    for owner in owners {
        let command = Command::TidyGrades {
            limit: AT_ONCE,
            owner,
            quota,
        };
        let reply = ledger::propose(consensus, command).await;
        has_progress |= matches!(reply, Ok(Reply::Expired { jobs: 1.. }));
    }
    has_progress
}
