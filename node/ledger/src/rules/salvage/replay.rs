//! Application of log entries to a rebuilt ledger.
//!
//! The log has the commands, but not whether they were accepted, nor where jobs were placed. Both
//! followed from records that may be lost. So no job is placed here, and three rules are added:
//!
//! - A job gets the result of its last attempt that has reported one. No attempt follows the one
//!   whose result was committed.
//! - A session that runs or saves is left out, because its placement decided which checkpoint counts.
//! - A removal always takes effect. If a replacement is rejected, the old version goes too.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::rebuild::NewLedger;
use super::{Losses, transact};
use crate::command::{Batch, Command, Reply};
use crate::environment::Environment;
use crate::job::{JobId, JobResult, JobState};
use crate::keys;
use crate::node::NodeId;
use crate::rules::{
    self, cancel, end_users, environments, files, grades, jobs, problems, purge, sessions, tokens,
};
use crate::store::{MemoryStore, StoreError};
use crate::token::TokenHash;

/// Applies the commands of the batches one by one. Skips those that the rules cannot apply.
pub(super) fn replay(
    records: &mut MemoryStore,
    log: &[(u64, Batch)],
    losses: &mut Losses,
) -> Result<(), StoreError> {
    let mut replay = Replay {
        last_attempts: BTreeMap::new(),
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

const fn is_removal(command: &Command) -> bool {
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
            | Command::RemoveProblem { .. }
            | Command::RemoveSession { .. }
    )
}

struct Replay<'a> {
    /// Number of the last attempt of each job that reports a result.
    last_attempts: BTreeMap<JobId, u32>,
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
                Reply::Rejected(_) => self.overrule(tx, command),
                _ => Ok(()),
            },
        }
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
        jobs::finish(tx, job, result)
    }

    fn revoke(&mut self, tx: &mut NewLedger<'_>, hashes: &[TokenHash]) -> Result<(), StoreError> {
        self.revoked.extend(hashes);
        tokens::revoke(tx, hashes).map(drop)
    }

    /// Handles a rejected command, which the old cluster may have accepted.
    fn overrule(&mut self, tx: &mut NewLedger<'_>, command: &Command) -> Result<(), StoreError> {
        let losses = &mut *self.losses;
        match command {
            Command::Submit { id, .. } => losses.add_record(&keys::job(*id)),
            Command::SubmitAll { jobs } | Command::SubmitCompiled { jobs } => {
                for job in jobs {
                    losses.add_record(&keys::job(job.id));
                }
            }
            Command::Purge { job } => {
                cancel::cancel(tx, *job)?;
                if let Some(job) = tx.view().job(*job)? {
                    losses.add_record(&keys::job(job.id));
                    purge::remove(tx, &job)?;
                }
            }
            Command::StoreFile { owner, hash, .. } => losses.add_record(&keys::file(*hash, owner)),
            Command::RemoveFile { only, hash } => {
                while let Some((owner, file)) = tx.view().find_file(only.as_deref(), *hash)? {
                    losses.add_record(&keys::file(*hash, &owner));
                    files::remove_one(tx, &owner, *hash, file)?;
                }
            }
            Command::StoreProblem { owner, name, .. } => {
                losses.add_record(&keys::problem(owner, name));
                for pair in tx.view().pairs(keys::grades_of(owner, Some(name))) {
                    losses.add_record(&pair?.0);
                }
                problems::remove(tx, owner, name)?;
            }
            Command::RemoveProblem { owner, name } => grades::remove(tx, owner, name)?,
            Command::SettleRejudging { id, apply: true } => {
                losses.add(format!("application of rejudging {id}"));
            }
            Command::SetLanguage { language, .. } => {
                losses.add_record(&keys::language(&language.name));
            }
            Command::DisableLanguage { name, .. } | Command::RemoveLanguage { name, .. } => {
                losses.add_record(&keys::language(name));
            }
            Command::SetEnvironment { environment, .. } => {
                let Environment { owner, name, .. } = &**environment;
                losses.add_record(&keys::environment(owner, name));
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
