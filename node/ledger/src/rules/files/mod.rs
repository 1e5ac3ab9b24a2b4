//! Records of stored files: who has uploaded which content, and for how long it is kept.
//!
//! [`file_shares`] divides an owner's quota among its end users. [`identity`] marks the objects that
//! the cluster may remove from an object storage.

pub(super) mod file_shares;
pub(super) mod identity;

use std::collections::BTreeSet;

use quorun_model::content::StoredContent;
use quorun_model::file::{FileHash, FileTotals, StoredFile};
use quorun_model::job::{Job, JobEnvironment, JobSpec, Output};
use quorun_model::{RULES_KEEPING, RULES_SAFE_DEFAULTS};

use crate::command::{Rejection, Reply};
use crate::event::Event;
use crate::keys;
use crate::problem::ProblemContent;
use crate::rules::sessions::history;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;
use crate::view::{self, Selecting};

/// Time by which the expiry of a file is postponed that is still needed, in milliseconds.
const POSTPONED_MS: u64 = 3_600_000;
/// Maximum number of names of a file. It is part of the rules, so it must be the same on all nodes.
const MAX_NAMES: usize = 16;

/// Reason for an output file that was not stored. It is part of the ledger, so all versions must use
/// the same text.
const NO_ROOM: &str = "the files of the job's owner have no room for it";
/// Replaces [`NO_ROOM`] from [`RULES_SAFE_DEFAULTS`] on.
pub(super) const QUOTA_FULL: &str = "the owner's quota of files is full; remove files, sessions or environments, or raise --files-per-owner-mb";
/// Like [`NO_ROOM`], for the share of an end user.
const NO_SHARE: &str = "it exceeds the end user's share of the owner's storage quota";

/// Keeps the files that a new job refers to until the job has finished.
pub(crate) fn hold_for_job<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    spec: &JobSpec,
) -> Result<(), StoreError> {
    let owner = job.owner.as_deref().unwrap_or_default();
    for stored in spec.stored_files() {
        tx.put(keys::file_user(stored.hash, owner, job.id), &())?;
    }
    for key in environment_holds(job, spec) {
        tx.put(key, &())?;
    }
    shared_manifest(job, spec).map_or(Ok(()), |key| tx.put(key, &()))
}

/// Releases the files of a job that has finished. A run holds them and its own output files until it
/// is removed, because its session can continue from it.
pub(crate) fn release_for_job<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    if !job.stored_files && job.run.is_none() && job.environment.is_none() {
        return Ok(());
    }
    let spec = tx.view().spec(job.id)?;
    let owner = job.owner.as_deref().unwrap_or_default();
    let output = match job.run {
        Some(_) => tx.view().output(job.id)?.unwrap_or_default(),
        None => Output::default(),
    };
    let files: BTreeSet<FileHash> = spec
        .iter()
        .flat_map(JobSpec::stored_files)
        .chain(
            output
                .saved
                .iter()
                .flat_map(|saved| saved.checkpoint.stored_files()),
        )
        .map(|stored| stored.hash)
        .chain(output.files.iter().filter_map(|file| file.stored))
        .collect();
    for hash in files {
        tx.remove(keys::file_user(hash, owner, job.id))?;
    }
    if let Some(key) = spec.as_ref().and_then(|spec| shared_manifest(job, spec)) {
        tx.remove(key)?;
    }
    for key in spec.iter().flat_map(|spec| environment_holds(job, spec)) {
        tx.remove(key)?;
    }
    if let Some(spec) = spec.filter(|_| is_indexed(tx, job)) {
        for hash in own_files(&spec) {
            tx.put(keys::file_of_finished(hash, owner, job.id), &())?;
        }
    }
    Ok(())
}

/// Removes a finished job from the index in which rejudgings find the files that they need.
pub(crate) fn forget_finished<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    if !is_indexed(tx, job) {
        return Ok(());
    }
    let owner = job.owner.as_deref().unwrap_or_default();
    let spec = tx.view().spec(job.id)?;
    for hash in spec.iter().flat_map(own_files) {
        tx.remove(keys::file_of_finished(hash, owner, job.id))?;
    }
    Ok(())
}

/// Returns whether a job refers to files, and a rejudging can select it.
const fn is_indexed<S>(tx: &Transaction<S>, job: &Job) -> bool {
    let can_be_selected = job.run.is_none() && job.rejudge.is_none();
    tx.counters.rules >= RULES_KEEPING && job.stored_files && can_be_selected
}

/// Returns the files of a job without its problem's manifest. A rejudging uses the current one.
fn own_files(spec: &JobSpec) -> impl Iterator<Item = FileHash> {
    let manifest = spec.problem.as_ref().map(|problem| problem.manifest.hash);
    let files = spec.stored_files().map(|stored| stored.hash);
    files.filter(move |hash| Some(*hash) != manifest)
}

/// Adds the stored output files of a job to those of its owner. They are kept longer than the job.
/// Without room for a file, its entry in the result says so.
pub(crate) fn store_outputs<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
    output: &mut Output,
    max_bytes: u64,
) -> Result<(), StoreError> {
    let owner = job.owner.as_deref().unwrap_or_default();
    let retention_ms = match job.run {
        Some(_) => POSTPONED_MS,
        None => job.retention_ms.saturating_add(POSTPONED_MS),
    };
    history::make_room_for_result(tx, job, output, max_bytes)?;
    let replaced = match (&job.end_user, job.run_id(), &output.saved) {
        (Some(_), Some(run), Some(saved)) => {
            file_shares::replaced_bytes(tx, owner, run.session, &saved.checkpoint)?
        }
        _ => 0,
    };
    for file in &mut output.files {
        let Some(hash) = file.stored else {
            continue;
        };
        let content = StoredContent {
            hash,
            size: file.size,
        };
        let end_user = job.end_user.as_deref();
        let stored = file_shares::store(
            tx,
            owner,
            end_user,
            content,
            retention_ms,
            max_bytes,
            replaced,
        )?;
        if let Reply::Rejected(rejection) = stored {
            let reason = match rejection {
                Rejection::FileShare { .. } => NO_SHARE,
                _ if tx.counters.rules >= RULES_SAFE_DEFAULTS => QUOTA_FULL,
                _ => NO_ROOM,
            };
            file.stored = None;
            file.not_stored = Some(reason.to_owned());
        } else if job.run.is_some() {
            tx.put(keys::file_user(hash, owner, job.id), &())?;
        }
    }
    Ok(())
}

/// Releases the files of a problem's old version, except those that are `kept` by the new one. Jobs
/// that are judged by the old version hold only its manifest, so each file records that manifest.
pub(crate) fn release_for_problem<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    name: &str,
    old: &ProblemContent,
    kept: &BTreeSet<FileHash>,
) -> Result<(), StoreError> {
    if tx.counters.rules >= RULES_KEEPING {
        for hash in &old.files {
            forget_versions(tx, owner, *hash)?;
            // Even without such a job: a submission may be on its way.
            if tx.view().file(owner, *hash)?.is_some() {
                tx.put(keys::file_of_version(*hash, owner, old.manifest.hash), &())?;
            }
        }
    }
    for hash in old.all_files().filter(|hash| !kept.contains(hash)) {
        tx.remove(keys::file_of_problem(hash, owner, name))?;
        extend(tx, owner, hash, POSTPONED_MS)?;
    }
    Ok(())
}

/// Removes a file's records of earlier versions of problems by which no job is judged any more.
fn forget_versions<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
) -> Result<(), StoreError> {
    for manifest in tx.view().versions_with_file(owner, hash)? {
        if tx.view().judged_by(owner, manifest)?.is_none() {
            tx.remove(keys::file_of_version(hash, owner, manifest))?;
        }
    }
    Ok(())
}

/// Adds a file to those of an owner, or extends its retention if the owner has it already.
pub(crate) fn store<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    size: u64,
    retention_ms: u64,
    max_bytes: u64,
    name: Option<&str>,
) -> Result<Reply, StoreError> {
    if let Some(file) = extend(tx, owner, hash, retention_ms)? {
        set_name(tx, owner, hash, name)?;
        let created = false;
        return Ok(Reply::FileStored { file, created });
    }
    let held = tx.view().bytes_of(owner)?;
    if held.saturating_add(size) > max_bytes {
        return Ok(Reply::Rejected(Rejection::FileQuota {
            bytes: held,
            limit: max_bytes,
        }));
    }
    let now = tx.counters.steady_ms();
    let file = StoredFile {
        size,
        created_ms: tx.counters.time_ms,
        expires_ms: now.saturating_add(retention_ms),
    };
    insert(tx, owner, hash, file)?;
    set_name(tx, owner, hash, name)?;
    tx.events.push(Event::FileChanged { hash });
    let created = true;
    Ok(Reply::FileStored { file, created })
}

/// Writes the record of a file that the owner does not have yet.
pub(crate) fn insert<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    file: StoredFile,
) -> Result<(), StoreError> {
    if !tx.view().has_file(hash)? {
        count(tx, keys::ALL_FILES.to_vec(), |all| add(all, file.size))?;
    }
    count(tx, keys::file_totals(owner), |all| add(all, file.size))?;
    tx.put(keys::file(hash, owner), &file)?;
    tx.put(keys::owned_file(owner, hash), &())?;
    tx.put(keys::file_expiry(file.expires_ms, hash, owner), &())
}

/// Gives a file a name. Another file of the owner loses it, and a file with too many names loses the
/// first one.
pub(crate) fn set_name<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    name: Option<&str>,
) -> Result<(), StoreError> {
    let Some(name) = name else { return Ok(()) };
    match tx.view().file_named(owner, name)? {
        Some(known) if known == hash => return Ok(()),
        Some(other) => tx.remove(keys::name_of_file(other, owner, name))?,
        None => {}
    }
    let names = names_of(tx, owner, hash)?;
    if names.len() >= MAX_NAMES {
        remove_name(tx, owner, hash, &names[0])?;
    }
    tx.put(keys::file_name(owner, name), &hash)?;
    tx.put(keys::name_of_file(hash, owner, name), &())
}

/// Returns the names of a file.
fn names_of<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
) -> Result<Vec<String>, StoreError> {
    let view = tx.view();
    let mut names = Vec::new();
    for pair in view.pairs(keys::names_of_file(hash, owner)) {
        let (key, _) = pair?;
        let name = keys::part_of_name_of_file(&key).ok_or_else(|| view::malformed(&key))?;
        names.push(name.to_owned());
    }
    Ok(names)
}

fn remove_name<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    name: &str,
) -> Result<(), StoreError> {
    tx.remove(keys::file_name(owner, name))?;
    tx.remove(keys::name_of_file(hash, owner, name))
}

/// Extends the retention of a file because it was used.
pub(crate) fn keep<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    retention_ms: u64,
) -> Result<Reply, StoreError> {
    Ok(match extend(tx, owner, hash, retention_ms)? {
        Some(file) => Reply::FileStored {
            file,
            created: false,
        },
        None => Reply::Rejected(Rejection::UnknownFile),
    })
}

/// Removes a file of one owner, or of all owners. If one of them needs it, all of them keep it.
pub(crate) fn remove<S: Store>(
    tx: &mut Transaction<S>,
    only: Option<&str>,
    hash: FileHash,
) -> Result<Reply, StoreError> {
    if tx.counters.rules >= RULES_KEEPING && tx.view().needed_file(only, hash)?.is_some() {
        return Ok(Reply::Rejected(Rejection::FileNeeded));
    }
    let mut removed = false;
    while let Some((owner, file)) = tx.view().find_file(only, hash)? {
        remove_one(tx, &owner, hash, file)?;
        removed = true;
    }
    Ok(if removed {
        Reply::FileRemoved
    } else {
        Reply::Rejected(Rejection::UnknownFile)
    })
}

/// Returns a file that a run has left, unless a client has asked to keep the same content for longer.
pub(crate) fn of_run<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    hash: FileHash,
) -> Result<Option<StoredFile>, StoreError> {
    let latest_ms = tx.counters.steady_ms().saturating_add(POSTPONED_MS);
    let file = tx.view().file(owner, hash)?;
    Ok(file.filter(|file| file.expires_ms <= latest_ms))
}

/// Lets a file that a run has left expire within `retention_ms`, unless it is needed then.
pub(crate) fn expire_soon<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    retention_ms: u64,
) -> Result<(), StoreError> {
    let until = tx.counters.steady_ms().saturating_add(retention_ms);
    match of_run(tx, owner, hash)?.filter(|file| file.expires_ms > until) {
        Some(file) => set_expiry(tx, owner, hash, file, until).map(drop),
        None => Ok(()),
    }
}

/// Removes the files that a run has left, unless something needs them.
pub(crate) fn discard<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hashes: BTreeSet<FileHash>,
) -> Result<(), StoreError> {
    let mut selecting = Selecting::default();
    for hash in hashes {
        // Most segments belong to the next run too, and naming their users is slow.
        if tx.view().is_held(owner, hash)? {
            continue;
        }
        if let Some(file) = of_run(tx, owner, hash)?
            && (tx.view().file_users(owner, hash, &mut selecting)?.found).is_empty()
        {
            remove_one(tx, owner, hash, file)?;
        }
    }
    Ok(())
}

/// Removes the records whose retention is over, unless they are still needed.
pub(crate) fn expire<S: Store>(tx: &mut Transaction<S>, limit: u32) -> Result<Reply, StoreError> {
    let (from, to) = keys::file_expiries();
    let mut selecting = Selecting::default();
    let mut files = 0;
    while files < limit {
        let Some((key, _)) = tx.first(&from, &to)? else {
            break;
        };
        let (expires_ms, hash, owner) =
            keys::parts_of_file_expiry(&key).ok_or_else(|| view::malformed(&key))?;
        if expires_ms > tx.counters.steady_ms() {
            break;
        }
        let file = tx.view().file(owner, hash)?.ok_or_else(|| missing(hash))?;
        let users = tx.view().file_users(owner, hash, &mut selecting)?;
        if users.found.is_empty() {
            remove_one(tx, owner, hash, file)?;
        } else {
            extend(tx, owner, hash, POSTPONED_MS)?;
        }
        files += 1;
    }
    Ok(Reply::Expired { jobs: files })
}

/// Extends the retention of files that would expire before `until_ms` to that time. Examines at most
/// `limit` files, and returns whether there may be more.
pub(crate) fn keep_until<S: Store>(
    tx: &mut Transaction<S>,
    until_ms: u64,
    limit: usize,
) -> Result<bool, StoreError> {
    let (from, to) = keys::file_expiries();
    for _ in 0..limit {
        let Some((key, _)) = tx.first(&from, &to)? else {
            return Ok(false);
        };
        let (expires_ms, hash, owner) =
            keys::parts_of_file_expiry(&key).ok_or_else(|| view::malformed(&key))?;
        if expires_ms >= until_ms {
            return Ok(false);
        }
        extend_until(tx, owner, hash, until_ms)?.ok_or_else(|| missing(hash))?;
    }
    Ok(true)
}

pub(crate) fn missing(hash: FileHash) -> StoreError {
    StoreError::Inconsistent(format!("file {hash} is to expire but is not there"))
}

/// Extends the retention of a file. Returns `None` if the owner does not have it.
fn extend<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    retention_ms: u64,
) -> Result<Option<StoredFile>, StoreError> {
    let until = tx.counters.steady_ms().saturating_add(retention_ms);
    extend_until(tx, owner, hash, until)
}

fn extend_until<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    until: u64,
) -> Result<Option<StoredFile>, StoreError> {
    match tx.view().file(owner, hash)? {
        Some(file) if until > file.expires_ms => set_expiry(tx, owner, hash, file, until).map(Some),
        file => Ok(file),
    }
}

fn set_expiry<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    mut file: StoredFile,
    until: u64,
) -> Result<StoredFile, StoreError> {
    tx.remove(keys::file_expiry(file.expires_ms, hash, owner))?;
    file.expires_ms = until;
    tx.put(keys::file_expiry(until, hash, owner), &())?;
    tx.put(keys::file(hash, owner), &file)?;
    Ok(file)
}

pub(crate) fn remove_one<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    file: StoredFile,
) -> Result<(), StoreError> {
    for name in names_of(tx, owner, hash)? {
        remove_name(tx, owner, hash, &name)?;
    }
    forget_versions(tx, owner, hash)?;
    file_shares::discharge(tx, owner, hash, file.size)?;
    history::forget(tx, owner, hash, file.size)?;
    tx.remove(keys::file(hash, owner))?;
    tx.remove(keys::owned_file(owner, hash))?;
    tx.remove(keys::file_expiry(file.expires_ms, hash, owner))?;
    let take = |all: &mut FileTotals| {
        all.files -= 1;
        all.bytes -= file.size;
    };
    count(tx, keys::file_totals(owner), take)?;
    if !tx.view().has_file(hash)? {
        count(tx, keys::ALL_FILES.to_vec(), take)?;
        identity::file_gone(tx, hash)?;
    }
    tx.events.push(Event::FileChanged { hash });
    Ok(())
}

pub(crate) const fn add(all: &mut FileTotals, size: u64) {
    all.files += 1;
    all.bytes += size;
}

pub(crate) fn count<S: Store>(
    tx: &mut Transaction<S>,
    key: Vec<u8>,
    how: impl FnOnce(&mut FileTotals),
) -> Result<(), StoreError> {
    let mut totals = tx.view().read(&key)?.unwrap_or_default();
    how(&mut totals);
    if totals == FileTotals::default() {
        return tx.remove(key);
    }
    tx.put(key, &totals)
}

/// Returns the key by which a job holds the manifest of a shared problem, and so its files.
fn shared_manifest(job: &Job, spec: &JobSpec) -> Option<Vec<u8>> {
    Some(keys::file_user(
        spec.problem.as_ref()?.manifest.hash,
        job.sharer()?,
        job.id,
    ))
}

/// Returns the keys by which a job holds the files of its environment, which can be another owner's.
fn environment_holds(job: &Job, spec: &JobSpec) -> Vec<Vec<u8>> {
    let Some(JobEnvironment {
        owner: Some(owner),
        build: Some(build),
        ..
    }) = spec.environment.as_deref()
    else {
        return Vec::new();
    };
    let files = build.segments.iter().chain([&build.result.hash]);
    files
        .map(|hash| keys::file_user(*hash, owner, job.id))
        .collect()
}
