//! What a cluster needs in order to remove only its own objects from an object storage: its identity,
//! and a marker for each file that it has had.

use quorun_model::RULES_KEEPING;
use quorun_model::file::FileHash;
use uuid::Uuid;

use crate::command::Reply;
use crate::keys;
use crate::store::{Store, StoreError};
use crate::transaction::Transaction;

/// Gives the cluster its identity, unless it has one.
pub(crate) fn identify<S: Store>(
    tx: &mut Transaction<S>,
    identity: Uuid,
) -> Result<Reply, StoreError> {
    if tx.view().identity()?.is_none() {
        tx.put(keys::IDENTITY.to_vec(), &identity)?;
    }
    Ok(Reply::Configured)
}

/// Records that no owner has a file any more.
pub(crate) fn file_gone<S: Store>(
    tx: &mut Transaction<S>,
    hash: FileHash,
) -> Result<(), StoreError> {
    if tx.counters.rules < RULES_KEEPING {
        return Ok(());
    }
    let now = tx.counters.steady_ms();
    tx.put(keys::gone_file(hash), &now)
}

/// Marks the uploaded files that have got no record. Their objects would otherwise stay in the storage.
pub(crate) fn discard_unrecorded<S: Store>(
    tx: &mut Transaction<S>,
    uploaded: &[FileHash],
) -> Result<(), StoreError> {
    for hash in uploaded {
        if !tx.view().has_file(*hash)? {
            file_gone(tx, *hash)?;
        }
    }
    Ok(())
}

/// Removes the markers of these files, unless they are from after `until_ms`.
pub(crate) fn forget_files<S: Store>(
    tx: &mut Transaction<S>,
    files: Vec<FileHash>,
    until_ms: u64,
) -> Result<Reply, StoreError> {
    let mut forgotten = 0;
    for key in files.into_iter().map(keys::gone_file) {
        let gone_ms: Option<u64> = tx.view().read(&key)?;
        if gone_ms.is_some_and(|gone_ms| gone_ms <= until_ms) {
            tx.remove(key)?;
            forgotten += 1;
        }
    }
    Ok(Reply::Expired { jobs: forgotten })
}
