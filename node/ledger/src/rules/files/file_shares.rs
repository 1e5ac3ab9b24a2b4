//! The shares of end users in their owner's quota of files.
//!
//! A file is *charged* to the end user whose job, session or upload has created it. An end user may hold
//! as much as it leaves free. So one gets half of the quota, a second one half of the rest, and there is
//! always room for somebody who holds less. The [`history`] of sessions
//! gives way to any file, so it is charged to nobody and counts as free.

use quorun_model::RULES_ATTEMPTS;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::content::StoredContent;
use quorun_model::file::{FileHash, FileTotals};
use quorun_model::job::Job;

use crate::command::{Rejection, Reply};
use crate::keys;
use crate::owner::FileCharge;
use crate::rules::files;
use crate::rules::sessions::history;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Like [`files::store`], within the share of an end user if there is one. `replaced` bytes of its
/// files are about to become history.
pub(crate) fn store<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    end_user: Option<&str>,
    StoredContent { hash, size }: StoredContent,
    retention_ms: u64,
    max_bytes: u64,
    replaced: u64,
) -> Result<Reply, StoreError> {
    note_use(tx, owner, end_user, hash)?;
    let view = tx.view();
    let is_charged = tx.counters.rules >= RULES_ATTEMPTS && view.file(owner, hash)?.is_none();
    let Some(name) = end_user.filter(|_| is_charged) else {
        return files::store(tx, owner, hash, size, retention_ms, max_bytes, None);
    };

    let FileTotals { bytes, .. } = view
        .read(&keys::shares::file_totals(owner, name))?
        .unwrap_or_default();
    let of_others = view
        .bytes_of(owner)?
        .saturating_sub(view.history_bytes(owner)? + bytes);
    let limit = max_bytes.saturating_sub(of_others) / 2;
    if bytes.saturating_sub(replaced).saturating_add(size) > limit {
        return Ok(Reply::Rejected(Rejection::FileShare { bytes, limit }));
    }

    let reply = files::store(tx, owner, hash, size, retention_ms, max_bytes, None)?;
    let record = FileCharge {
        end_user: name.to_owned(),
        is_common: false,
    };
    charge(tx, owner, hash, &record)?;
    Ok(reply)
}

/// Returns the size of the charged segments that a session has, and its new checkpoint does not.
pub(crate) fn replaced_bytes<S: Store>(
    tx: &Transaction<S>,
    owner: &str,
    session: uuid::Uuid,
    new: &Checkpoint,
) -> Result<u64, StoreError> {
    let old = tx.view().checkpoint(session)?.unwrap_or_default();
    let mut bytes = 0;
    for segment in old.stored_files() {
        let key = keys::shares::file_charge(segment.hash, owner);
        if new.stored_files().all(|kept| kept.hash != segment.hash)
            && tx.view().read::<FileCharge>(&key)?.is_some()
            && !history::is_upload(tx, owner, segment.hash)?
        {
            bytes += segment.size;
        }
    }
    Ok(bytes)
}

/// Notes that an end user, or else the owner, stores a file that may be charged to somebody else.
pub(crate) fn note_use<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    end_user: Option<&str>,
    hash: FileHash,
) -> Result<(), StoreError> {
    let key = keys::shares::file_charge(hash, owner);
    if let Some(mut record) = tx.view().read::<FileCharge>(&key)?
        && end_user != Some(record.end_user.as_str())
    {
        record.is_common = true;
        tx.put(key, &record)?;
    }
    Ok(())
}

/// Charges a file, if it exists and is neither history nor charged already.
pub(crate) fn charge<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    record: &FileCharge,
) -> Result<(), StoreError> {
    let view = tx.view();
    let Some(file) = view.file(owner, hash)? else {
        return Ok(());
    };
    let key = keys::shares::file_charge(hash, owner);
    let is_history = view
        .read::<u64>(&keys::history_since(hash, owner))?
        .is_some();
    if is_history || view.read::<FileCharge>(&key)?.is_some() {
        return Ok(());
    }

    tx.put(key, record)?;
    tx.put(keys::shares::file(owner, &record.end_user, hash), &hash)?;
    let totals = keys::shares::file_totals(owner, &record.end_user);
    files::count(tx, totals, |all| files::add(all, file.size))
}

/// Reverts [`charge`], and returns the record if there was one.
pub(crate) fn discharge<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
    size: u64,
) -> Result<Option<FileCharge>, StoreError> {
    let key = keys::shares::file_charge(hash, owner);
    let Some(record) = tx.view().read::<FileCharge>(&key)? else {
        return Ok(None);
    };
    tx.remove(key)?;
    tx.remove(keys::shares::file(owner, &record.end_user, hash))?;
    files::count(
        tx,
        keys::shares::file_totals(owner, &record.end_user),
        |all| {
            all.files -= 1;
            all.bytes -= size;
        },
    )?;
    Ok(Some(record))
}

/// Removes a file with its end user. If others have stored it too or need it, it becomes the owner's.
pub(crate) fn erase<S: Store>(
    tx: &mut Transaction<S>,
    owner: &str,
    hash: FileHash,
) -> Result<(), StoreError> {
    let file = tx
        .view()
        .file(owner, hash)?
        .ok_or_else(|| files::missing(hash))?;
    let is_own = discharge(tx, owner, hash, file.size)?.is_some_and(|record| !record.is_common);
    if is_own && tx.view().needed_file(Some(owner), hash)?.is_none() {
        files::remove_one(tx, owner, hash, file)?;
    }
    Ok(())
}

/// Charges the output files of a job that has finished under older rules. These
/// have not recorded who else has stored the same content.
pub(crate) fn charge_older_outputs<S: Store>(
    tx: &mut Transaction<S>,
    job: &Job,
) -> Result<(), StoreError> {
    let Some(end_user) = job.end_user.clone() else {
        return Ok(());
    };
    let record = FileCharge {
        end_user,
        is_common: true,
    };
    let output = tx.view().output(job.id)?.unwrap_or_default();
    for hash in output.files.iter().filter_map(|file| file.stored) {
        charge(tx, job.owner_name(), hash, &record)?;
    }
    Ok(())
}
