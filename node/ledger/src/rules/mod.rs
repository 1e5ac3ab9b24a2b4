//! The rules: what each command does to the ledger. [`Transaction::apply`] applies a batch.
//!
//! # Life of a job
//!
//! | a job is | by | in |
//! | --- | --- | --- |
//! | accepted | [`Command::Submit`] | `jobs/accept.rs` |
//! | assigned to a node | placement, which ends every batch | `jobs/assign/placement.rs` |
//! | completed | [`Command::Complete`] | `jobs/complete.rs` |
//!
//! [`jobs`] also has the other ways of a job: failed attempts, cancellation and callbacks.
//!
//! # Other subjects
//!
//! | directory | content |
//! | --- | --- |
//! | [`retention`] | removal of finished jobs |
//! | [`sessions`] | sessions, their runs and checkpoints, and environments |
//! | [`problems`] | problems, the grades of submissions, and rejudgings |
//! | [`files`] | stored files and their quotas |
//! | [`owners`] | owners, their end users, their usage and their tokens |
//! | [`cluster`] | nodes, languages and time |
//! | [`upgrade`] | activation of feature versions, and the rules of old ones |
//! | [`recovery`] | restore of a backup, and salvage of a damaged ledger |
//!
//! The subjects call each other directly. One entry of the log thus commits a job's result together
//! with its grade, its checkpoint and its callback, and none of them can be lost alone.

mod cluster;
mod files;
mod jobs;
mod owners;
mod problems;
mod recovery;
mod retention;
mod sessions;
mod upgrade;

use self::cluster::{languages, nodes};
use self::files::{file_shares, identity};
use self::jobs::assign::{direct, placement, preempt};
use self::jobs::attempts::Ending;
use self::jobs::{accept, callback, cancel, complete, storage_wait};
use self::owners::{end_users, tokens, usage};
use self::problems::{grades, rejudge};
use self::retention::{expire, purge};
use self::sessions::{chains, checkpoints, containers, environments, history};
use self::upgrade::begin;
use crate::command::{Batch, Command, QueueBound, Rejection, Reply};
use crate::event::Event;
use crate::keys;
use crate::node::Admission;
use crate::store::{Store, StoreError};
use crate::transaction::{Applied, Transaction};

pub use cluster::languages::MAX_ENTRIES as MAX_LANGUAGES;
pub use jobs::assign::requirements::MAX_DIFFERENT_NEEDS;
pub use problems::MAX_PROBLEMS;
pub use problems::rejudge::{MAX_REJUDGINGS, MAX_REJUDGINGS_OF_OWNER};
pub use recovery::salvage;
pub use retention::purge::PURGED_MS;
pub use upgrade::begin::{KNOWN_TO_ALL, first_commands, next_rules};

impl<S: Store> Transaction<S> {
    /// Applies one batch: its commands in order, then placement.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read. The caller must then drop the transaction.
    pub fn apply(&mut self, batch: Batch) -> Result<Applied, StoreError> {
        self.counters.advance(batch.time_ms, batch.stopwatch);
        let mut replies = Vec::with_capacity(batch.commands.len());
        for command in batch.commands {
            // Like placement, a preemption starts a job only on an eligible node.
            if let Command::Preempt { job, .. } = command
                && let Some(node) = self.view().job(job)?.and_then(|job| job.node)
                && !batch.eligible.contains(&node)
            {
                replies.push(Reply::Rejected(Rejection::NoRoom));
                continue;
            }
            replies.push(apply(self, command, batch.queue)?);
        }
        self.counters.begin_timeline(batch.stopwatch);
        if self.counters.queued > 0 {
            containers::place(self, &batch.eligible)?;
        }
        placement::place(self, &batch.eligible)?;
        Ok(Applied {
            replies,
            events: std::mem::take(&mut self.events),
        })
    }
}

/// Applies a command.
fn apply<S: Store>(
    tx: &mut Transaction<S>,
    command: Command,
    queue: Option<QueueBound>,
) -> Result<Reply, StoreError> {
    match command {
        Command::Submit { id, spec, key } => accept::submit(tx, id, &spec, key, queue),
        Command::SubmitAll { jobs } | Command::SubmitCompiled { jobs } => {
            accept::submit_all(tx, jobs, queue)
        }
        Command::Assign { job, node } => direct::assign(tx, job, node),
        Command::Complete {
            job,
            attempt,
            node,
            result,
        } => complete::complete(tx, job, attempt, node, result, None),
        Command::CompleteWithFiles {
            job,
            attempt,
            node,
            result,
            max_bytes,
        } => complete::complete(tx, job, attempt, node, *result, Some(max_bytes)),
        Command::Release {
            job,
            attempt,
            node,
            reason,
        } => complete::give_back(tx, job, attempt, node, Ending::Released, &reason),
        Command::Decline {
            job,
            attempt,
            node,
            reason,
        } => complete::give_back(tx, job, attempt, node, Ending::Declined, &reason),
        Command::Defer {
            job,
            attempt,
            node,
            reason,
        } => storage_wait::defer(tx, job, attempt, node, reason),
        Command::Resume { limit } => storage_wait::resume(tx, limit),
        Command::Vacate {
            job,
            attempt,
            node,
            reason,
            awaited,
        } => storage_wait::vacate(tx, job, attempt, node, reason, awaited),
        Command::Preempt {
            job,
            attempt,
            successor,
        } => preempt::preempt(tx, job, attempt, successor),
        Command::Cancel { job } => cancel::cancel(tx, job),
        Command::CancelAttempt {
            job,
            attempt,
            output,
        } => cancel::cancel_attempt(tx, job, Some((attempt, *output))),
        Command::NodeUp {
            node,
            incarnation,
            http,
            slots,
            languages,
            version,
            labels,
        } => nodes::up(
            tx,
            nodes::Announcement {
                node,
                incarnation,
                http,
                slots,
                languages,
                version,
                labels,
            },
        ),
        Command::NodeLost { node, incarnation } => nodes::lost(tx, node, incarnation),
        Command::NodeSilent { node, incarnation } => nodes::silent(tx, node, incarnation),
        Command::Drain { node, draining } => nodes::drain(tx, node, draining),
        Command::Admit {
            peer,
            http,
            floor,
            worker_node,
        } => nodes::admit(
            tx,
            &Admission {
                peer,
                http,
                worker_node,
            },
            floor,
        ),
        Command::Remove { node } => nodes::remove(tx, node),
        Command::Configure { settings } => {
            tx.put(keys::SETTINGS.to_vec(), &settings)?;
            tx.events.push(Event::SettingsChanged);
            Ok(Reply::Configured)
        }
        Command::CallbackTried {
            job,
            attempt,
            outcome,
            retry_ms,
        } => callback::record_attempt(tx, job, attempt, outcome, retry_ms),
        Command::CallbackAgain { job } => callback::redeliver(tx, job),
        Command::SetLanguage {
            image,
            language,
            disabled,
            expected,
        } => languages::set(tx, image, *language, disabled, expected),
        Command::DisableLanguage {
            name,
            disabled,
            expected,
        } => languages::disable(tx, &name, disabled, expected),
        Command::RemoveLanguage { name, expected } => languages::remove(tx, &name, expected),
        Command::Expire { limit, keep_bytes } => expire::expire(tx, limit, keep_bytes),
        Command::OrderByAge { limit } => begin::age_index(tx, limit),
        Command::Reweigh { limit } => begin::stored_size(tx, limit),
        Command::Begin { rules } => begin::begin(tx, rules),
        Command::Purge { job } => purge::purge(tx, job),
        Command::RemoveEndUser { owner, name, limit } => {
            end_users::remove(tx, &owner, &name, limit)
        }
        Command::SettleUsage { limit } => usage::settle(tx, limit),
        Command::ExpireOldest {
            limit,
            finished_ms,
            keep_bytes,
        } => expire::expire_oldest(tx, limit, finished_ms, keep_bytes),
        Command::StoreFile {
            owner,
            hash,
            size,
            retention_ms,
            max_bytes,
            name,
        } => {
            let name = name.as_deref();
            history::make_room(tx, &owner, &[(hash, size)].into(), max_bytes, None)?;
            file_shares::note_use(tx, &owner, None, hash)?;
            files::store(tx, &owner, hash, size, retention_ms, max_bytes, name)
        }
        Command::StoreEndUserFile {
            owner,
            end_user,
            content,
            retention_ms,
            max_bytes,
        } => {
            history::make_room(
                tx,
                &owner,
                &[(content.hash, content.size)].into(),
                max_bytes,
                None,
            )?;
            file_shares::store(
                tx,
                &owner,
                Some(&end_user),
                content,
                retention_ms,
                max_bytes,
                0,
            )
        }
        Command::KeepFile {
            owner,
            hash,
            retention_ms,
        } => files::keep(tx, &owner, hash, retention_ms),
        Command::RemoveFile { only, hash } => files::remove(tx, only.as_deref(), hash),
        Command::ExpireFiles { limit } => files::expire(tx, limit),
        Command::StoreProblem {
            owner,
            name,
            content,
        } => problems::store(tx, &owner, &name, *content),
        Command::RemoveProblem { owner, name } => problems::remove(tx, &owner, &name),
        Command::ChangeProblem {
            owner,
            name,
            base,
            content,
        } => problems::change(tx, &owner, &name, base, content),
        Command::TidyGrades {
            limit,
            owner,
            quota,
        } => grades::tidy(tx, limit, &owner, quota),
        Command::Rejudge { id, selection } => rejudge::create(tx, id, *selection),
        Command::RejudgeJobs {
            id,
            behind,
            jobs,
            next,
        } => rejudge::add_jobs(tx, id, behind, jobs, next, queue),
        Command::SettleRejudging { id, apply } => rejudge::settle(tx, id, apply),
        Command::ContinueRejudging { id, limit } => rejudge::proceed(tx, id, limit),
        Command::Identify { identity } => identity::identify(tx, identity),
        Command::ForgetFiles { files, until_ms } => identity::forget_files(tx, files, until_ms),
        Command::CreateSession {
            first,
            settings,
            max_sessions,
        } => sessions::create(tx, *first, *settings, max_sessions, queue),
        Command::ChangeSession {
            id,
            expected,
            settings,
            max_bytes,
        } => sessions::change(tx, id, expected, *settings, max_bytes),
        Command::SaveSession {
            id,
            epoch,
            saved,
            new,
            max_bytes,
        } => checkpoints::save(tx, id, epoch, *saved, &new, max_bytes),
        Command::OfferContainers {
            node,
            memory_mb,
            millicpus,
            cached,
        } => Ok(containers::offer(tx, node, memory_mb, millicpus, cached)),
        Command::CreateToken {
            token,
            rotation,
            revoked,
        } => tokens::create(tx, &token, rotation, revoked),
        Command::RevokeTokens { tokens } => tokens::revoke(tx, &tokens),
        Command::RegisterTokenKey { key } => tokens::register_key(tx, &key),
        Command::NoteTokenFile => tokens::note_file(tx),
        Command::SetEnvironment {
            environment,
            expected,
            limit,
        } => environments::set(tx, &environment, expected, limit),
        Command::RemoveSession { id, limit } => sessions::remove(tx, id, limit),
        Command::AdoptSession {
            id,
            owner,
            settings,
            max_bytes,
            limit,
        } => chains::adopt(tx, id, owner.as_deref(), *settings, max_bytes, limit),
    }
}
