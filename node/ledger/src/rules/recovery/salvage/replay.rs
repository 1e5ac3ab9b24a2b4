//! Application of log entries to a rebuilt ledger.
//!
//! The log has the commands, but not whether they were accepted, nor where jobs were placed. Both
//! followed from records that may be lost. So no job is placed here, and four rules are added:
//!
//! - A job gets the result of its last attempt that has reported one. No attempt follows the one
//!   whose result was committed.
//! - Each retry of a submission has a new job ID, and only a result proves which one was accepted.
//!   So a submission without a result is left out if another may have had its idempotency key.
//! - A session that runs or saves is left out, because its placement decided which checkpoint counts.
//! - A removal always takes effect. If a replacement is rejected, the old version goes too,
//!   unless the replacement has only lost a race.

use std::collections::{BTreeMap, BTreeSet};

use quorun_model::NodeId;
use quorun_model::job::{JobId, JobResult, JobState};
use uuid::Uuid;

use super::losses::path;
use super::rebuild::NewLedger;
use super::{Losses, Remains, transact};
use crate::command::{Batch, Command, Rejection, Reply, Submission};
use crate::environment::Environment;
use crate::rules::cluster::languages;
use crate::rules::files;
use crate::rules::jobs::{accept, cancel, transitions};
use crate::rules::owners::{end_users, tokens};
use crate::rules::problems::{self, grades};
use crate::rules::retention::{expire, purge};
use crate::rules::sessions::{self, environments};
use crate::store::{MemoryStore, Store as _, StoreError};
use crate::token::TokenHash;
use crate::{keys, rules};

/// Applies the commands of the batches one by one. Skips those that the rules cannot apply.
pub(super) fn replay(
    records: &mut MemoryStore,
    old: &Remains,
    log: &[(u64, Batch)],
    losses: &mut Losses,
) -> Result<(), StoreError> {
    let mut replay = Replay {
        last_attempts: BTreeMap::new(),
        old,
        key_users: BTreeMap::new(),
        revoked: BTreeSet::new(),
        losses,
    };
    for command in log.iter().flat_map(|(_, batch)| &batch.commands) {
        if let Command::Complete { job, attempt, .. }
        | Command::CompleteWithFiles { job, attempt, .. } = command
        {
            let last = replay.last_attempts.entry(*job).or_default();
            *last = (*attempt).max(*last);
        }
        for job in submissions(command) {
            if let Some(key) = idempotency_key(&job) {
                replay.key_users.entry(key).or_default().insert(job.id);
            }
        }
    }

    for (index, batch) in log {
        let writes = transact(&*records, |tx| {
            tx.counters.advance(batch.time_ms, batch.stopwatch);
            tx.counters.begin_timeline(batch.stopwatch);
            Ok(())
        })?;
        records.commit(writes);

        for command in &batch.commands {
            match transact(&*records, |tx| replay.apply(tx, command)) {
                Ok(writes) => records.commit(writes),
                Err(error) if is_removal(command) => return Err(error),
                Err(error) => replay
                    .losses
                    .add(format!("a command of log entry {index}: {error}")),
            }
        }
    }
    Ok(())
}

fn submissions(command: &Command) -> Vec<Submission> {
    match command {
        Command::Submit { id, spec, key } => vec![Submission {
            id: *id,
            spec: spec.clone(),
            key: key.clone(),
        }],
        Command::SubmitAll { jobs } | Command::SubmitCompiled { jobs } => jobs.clone(),
        _ => Vec::new(),
    }
}

/// Returns the key of a submission's idempotency record.
fn idempotency_key(job: &Submission) -> Option<Vec<u8>> {
    let key = job.key.as_ref()?;
    Some(keys::idempotency(job.spec.owner_name(), &key.key))
}

fn is_removal(command: &Command) -> bool {
    if let Command::SetEnvironment { environment, .. } = command {
        return environment.builds.is_empty();
    }
    matches!(
        command,
        Command::RevokeTokens { .. }
            | Command::CreateToken {
                rotation: Some(_),
                ..
            }
            | Command::Purge { .. }
            | Command::RemoveEndUser { .. }
            | Command::RemoveFile { .. }
            | Command::RemoveLanguage { .. }
            | Command::RemoveProblem { .. }
            | Command::ChangeProblem { content: None, .. }
            | Command::RemoveSession { .. }
    )
}

struct Replay<'a> {
    /// Number of the last attempt of each job that reports a result.
    last_attempts: BTreeMap<JobId, u32>,
    /// The damaged ledger, before the first of the replayed entries.
    old: &'a Remains,
    /// IDs of the submissions in the log, by the key of their idempotency record.
    key_users: BTreeMap<Vec<u8>, BTreeSet<JobId>>,
    /// Tokens that the log has revoked so far, even if the ledger did not have them.
    revoked: BTreeSet<TokenHash>,
    losses: &'a mut Losses,
}

impl Replay<'_> {
    fn apply(&mut self, tx: &mut NewLedger<'_>, command: &Command) -> Result<(), StoreError> {
        if let Some(session) = advanced_session(tx, command)? {
            self.losses.add_record(&keys::session(session));
            return sessions::remove(tx, session, u32::MAX).map(drop);
        }

        match command.clone() {
            Command::Submit { .. } | Command::SubmitAll { .. } | Command::SubmitCompiled { .. } => {
                self.submit(tx, command)
            }
            Command::Complete {
                job,
                attempt,
                node,
                result,
            } => self.complete(tx, job, attempt, node, result),
            Command::CompleteWithFiles {
                job,
                attempt,
                node,
                result,
                ..
            } => self.complete(tx, job, attempt, node, *result),
            Command::RemoveEndUser { owner, name, .. } => {
                end_users::remove(tx, &owner, &name, u32::MAX).map(drop)
            }
            Command::RevokeTokens { tokens } => self.revoke(tx, &tokens),
            Command::CreateToken { token, .. } if self.revoked.contains(&token.key.hash) => Ok(()),
            // Jobs that were running count as queued here, so the bound of the queue does not apply.
            other => match rules::apply(tx, other, None)? {
                Reply::Rejected(rejection) => self.overrule(tx, command, &rejection),
                _ => Ok(()),
            },
        }
    }

    /// Accepts each submission of a command under its own ID, or names it as lost.
    fn submit(&mut self, tx: &mut NewLedger<'_>, command: &Command) -> Result<(), StoreError> {
        let mut ids = Vec::new();
        let mut admitted = Vec::new();
        for job in submissions(command) {
            if tx.view().job(job.id)?.is_some() || tx.view().was_purged(job.id)? {
                continue;
            }
            ids.push(job.id);

            if self.last_attempts.contains_key(&job.id) {
                // The job has run, so an earlier job with its key had expired in the cluster.
                if let Some(key) = &job.key
                    && let Some(earlier) = tx.view().key(job.spec.owner_name(), &key.key)?
                {
                    self.retire(tx, earlier.job)?;
                }
            } else if self.may_share_key(&job) {
                continue;
            }
            admitted.push(job);
        }

        accept::submit_all(tx, admitted, None)?;
        for id in ids {
            if tx.view().job(id)?.is_none() {
                self.losses.add_record(&keys::job(id));
            }
        }
        Ok(())
    }

    /// Returns whether another job may have had the idempotency key of a submission.
    fn may_share_key(&self, job: &Submission) -> bool {
        idempotency_key(job).is_some_and(|key| {
            self.key_users[&key].len() > 1 || !matches!(self.old.get(&key), Ok(None))
        })
    }

    /// Lets a job in any state expire, and names it as lost. Its grade stays.
    fn retire(&mut self, tx: &mut NewLedger<'_>, id: JobId) -> Result<(), StoreError> {
        cancel::cancel(tx, id)?;
        if let Some(job) = tx.view().job(id)? {
            self.losses.add_record(&keys::job(id));
            expire::retire(tx, &job)?;
            purge::mark(tx, id)?;
        }
        Ok(())
    }

    /// Removes a job in any state, and names it as lost.
    fn discard(&mut self, tx: &mut NewLedger<'_>, id: JobId) -> Result<(), StoreError> {
        cancel::cancel(tx, id)?;
        if let Some(job) = tx.view().job(id)? {
            self.losses.add_record(&keys::job(id));
            purge::remove(tx, &job)?;
        }
        Ok(())
    }

    fn complete(
        &mut self,
        tx: &mut NewLedger<'_>,
        id: JobId,
        attempt: u32,
        node: NodeId,
        mut result: JobResult,
    ) -> Result<(), StoreError> {
        let Some(mut job) = tx.view().job(id)? else {
            if !tx.view().was_purged(id)? {
                self.losses.add_record(&keys::job(id));
            }
            return Ok(());
        };
        if job.state == JobState::Finished || self.last_attempts.get(&id) != Some(&attempt) {
            return Ok(());
        }

        job.attempt = attempt;
        // The log does not tell which of the earlier attempts have counted.
        job.deferrals += job.used_attempts().saturating_sub(job.max_attempts);
        job.node = Some(node);
        let started_ms = tx
            .counters
            .time_ms
            .saturating_sub(result.outcome.wall_us / 1000);
        job.started_ms = Some(started_ms.max(job.submitted_ms));
        files::store_outputs(tx, &job, &mut result.output, u64::MAX)?;
        transitions::finish(tx, job, result)
    }

    fn revoke(&mut self, tx: &mut NewLedger<'_>, hashes: &[TokenHash]) -> Result<(), StoreError> {
        self.revoked.extend(hashes);
        tokens::revoke(tx, hashes).map(drop)
    }

    /// Handles a rejected command, which the old cluster may have accepted.
    fn overrule(
        &mut self,
        tx: &mut NewLedger<'_>,
        command: &Command,
        rejection: &Rejection,
    ) -> Result<(), StoreError> {
        let losses = &mut *self.losses;
        match command {
            Command::Purge { job } => self.discard(tx, *job)?,
            Command::StoreFile { owner, hash, .. } => losses.add_record(&keys::file(*hash, owner)),
            Command::StoreEndUserFile { owner, content, .. } => {
                losses.add_record(&keys::file(content.hash, owner));
            }
            Command::RemoveFile { only, hash } => {
                while let Some((owner, file)) = tx.view().find_file(only.as_deref(), *hash)? {
                    losses.add_record(&keys::file(*hash, &owner));
                    files::remove_one(tx, &owner, *hash, file)?;
                }
            }
            // If the cluster has rejected it too, the caller has been told.
            Command::ChangeProblem { owner, name, .. }
                if matches!(rejection, Rejection::ProblemChanged { .. })
                    && !self.old.may_lack(&keys::problem(owner, name)) =>
            {
                losses.add(format!("possibly a change to problem {owner}/{name}"));
            }
            Command::ChangeProblem {
                owner,
                name,
                content: None,
                ..
            } if *rejection == Rejection::UnknownProblem => grades::end_series(tx, owner, name)?,
            Command::StoreProblem { owner, name, .. }
            | Command::ChangeProblem { owner, name, .. } => {
                losses.add_record(&keys::problem(owner, name));
                problems::remove_content(tx, owner, name)?;
            }
            Command::RemoveProblem { owner, name } => grades::end_series(tx, owner, name)?,
            Command::SettleRejudging { id, apply: true } => {
                losses.add(format!("application of rejudging {id}"));
            }
            Command::SetLanguage {
                language, disabled, ..
            } => {
                losses.add_record(&keys::language(&language.name));
                if *disabled {
                    languages::disable(tx, &language.name, true, None)?;
                }
            }
            Command::DisableLanguage { name, disabled, .. } => {
                losses.add_record(&keys::language(name));
                if *disabled {
                    languages::disable(tx, name, true, None)?;
                }
            }
            Command::RemoveLanguage { name, .. } => {
                losses.add_record(&keys::language(name));
                languages::remove(tx, name, None)?;
            }
            Command::SetEnvironment { environment, .. } => {
                let Environment { owner, name, .. } = &**environment;
                let key = keys::environment(owner, name);
                if *rejection == Rejection::EnvironmentChanged
                    && !is_removal(command)
                    && !self.old.may_lack(&key)
                {
                    // If the cluster has rejected it too, the caller's retry follows.
                    losses.add(format!(
                        "possibly a change to environment {}",
                        path(&key[1..])
                    ));
                    return Ok(());
                }

                losses.add_record(&key);
                if let Some(mut old) = tx.view().environment(owner, name)? {
                    old.builds.clear();
                    let revision = std::mem::take(&mut old.revision);
                    environments::set(tx, &old, revision, u64::MAX)?;
                }
            }
            Command::CreateToken {
                token, rotation, ..
            } => {
                losses.add_record(&keys::token(token.key.hash));
                if let Some(rotation) = rotation {
                    losses.add_record(&keys::token(rotation.old));
                    self.revoke(tx, &[rotation.old])?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the session to which a command adds a run or a checkpoint.
fn advanced_session(tx: &NewLedger<'_>, command: &Command) -> Result<Option<Uuid>, StoreError> {
    let spec = match command {
        Command::SaveSession { id, .. } => return Ok(Some(*id)),
        Command::Complete { job, .. } | Command::CompleteWithFiles { job, .. } => {
            let run = tx.view().job(*job)?.and_then(|job| job.run_id());
            return Ok(run.map(|run| run.session));
        }
        Command::Submit { spec, .. } => spec,
        Command::CreateSession { first, .. } => &first.spec,
        _ => return Ok(None),
    };
    Ok(spec.session.as_ref().map(|session| session.id))
}
