//! Records of API tokens.

use crate::command::{Rejection, Reply};
use crate::keys;
use crate::store::{Store, StoreError};
use crate::token::{MAX_TOKENS, Rotation, StoredToken, TokenHash, TokenKey, TokenTotals};
use crate::transaction::Transaction;

/// Adds a token, and ends the one that it replaces.
pub(crate) fn create<S: Store>(
    tx: &mut Transaction<S>,
    token: &StoredToken,
    rotation: Option<Rotation>,
    revoked: u64,
) -> Result<Reply, StoreError> {
    let hash = token.key.hash;
    if tx.view().token(hash)?.is_some() {
        return Ok(Reply::TokensChanged);
    }
    let mut totals = tx.view().token_totals()?;
    if totals.revoked != revoked {
        return Ok(Reply::Rejected(Rejection::TokensOutdated));
    }
    if let Some(origin) = &token.origin
        && tx
            .view()
            .read::<TokenHash>(&keys::token_request(origin.request))?
            .is_some()
    {
        return Ok(Reply::Rejected(Rejection::TokensOutdated));
    }
    let takes_room = rotation.is_none_or(|rotation| rotation.grace_ms > 0);
    if takes_room && totals.tokens >= MAX_TOKENS {
        return Ok(Reply::Rejected(Rejection::TooManyTokens));
    }

    if let Some(Rotation { old, grace_ms }) = rotation {
        let record = tx.view().token(old)?;
        let Some(mut record) = record.filter(|record| record.replaced_by.is_none()) else {
            return Ok(Reply::Rejected(Rejection::TokensOutdated));
        };
        if grace_ms == 0 {
            remove(tx, &mut totals, old)?;
        } else {
            let until_ms = token.created_ms.saturating_add(grace_ms);
            record.expires_ms = Some(until_ms.min(record.expires_ms.unwrap_or(u64::MAX)));
            record.replaced_by = Some(hash);
            tx.put(keys::token(old), &record)?;
        }
    }

    tx.put(keys::token(hash), token)?;
    index_origin(tx, token)?;
    totals.tokens += 1;
    count_change(tx, totals)
}

/// Adds a token to the index by request, if it has an origin.
pub(crate) fn index_origin<S: Store>(
    tx: &mut Transaction<S>,
    token: &StoredToken,
) -> Result<(), StoreError> {
    match &token.origin {
        Some(origin) => tx.put(keys::token_request(origin.request), &token.key.hash),
        None => Ok(()),
    }
}

/// Removes those of the tokens that exist.
pub(crate) fn revoke<S: Store>(
    tx: &mut Transaction<S>,
    tokens: &[TokenHash],
) -> Result<Reply, StoreError> {
    let before = tx.view().token_totals()?;
    let mut totals = before;
    for hash in tokens {
        remove(tx, &mut totals, *hash)?;
    }
    if totals == before {
        return Ok(Reply::TokensChanged);
    }
    count_change(tx, totals)
}

/// Stores the key of a token that is in the nodes' files.
pub(crate) fn register_key<S: Store>(
    tx: &mut Transaction<S>,
    key: &TokenKey,
) -> Result<Reply, StoreError> {
    let place = keys::file_token_key(key.hash);
    if tx.view().read::<TokenKey>(&place)?.is_some() {
        return Ok(Reply::TokensChanged);
    }

    // The ledger cannot tell which tokens the files still have, so any key makes room. If its token
    // is in use, the next temporary token stores it again.
    let mut totals = tx.view().token_totals()?;
    let (from, to) = keys::file_token_keys();
    if totals.file_keys < MAX_TOKENS {
        totals.file_keys += 1;
    } else if let Some((other, _)) = tx.first(&place, &to)?.or(tx.first(&from, &to)?) {
        tx.remove(other.to_vec())?;
    }

    tx.put(place, key)?;
    count_change(tx, totals)
}

/// Counts the first token file as a change, so that the totals show it for ever.
pub(crate) fn note_file<S: Store>(tx: &mut Transaction<S>) -> Result<Reply, StoreError> {
    let totals = tx.view().token_totals()?;
    if totals.changes > 0 {
        return Ok(Reply::TokensChanged);
    }
    count_change(tx, totals)
}

fn remove<S: Store>(
    tx: &mut Transaction<S>,
    totals: &mut TokenTotals,
    hash: TokenHash,
) -> Result<(), StoreError> {
    if let Some(origin) = tx.view().token(hash)?.and_then(|token| token.origin) {
        tx.remove(keys::token_request(origin.request))?;
    }
    if tx.take(keys::token(hash))? {
        totals.tokens = totals.tokens.saturating_sub(1);
        totals.revoked += 1;
    }
    Ok(())
}

fn count_change<S: Store>(
    tx: &mut Transaction<S>,
    mut totals: TokenTotals,
) -> Result<Reply, StoreError> {
    totals.changes += 1;
    tx.put(keys::TOKEN_TOTALS.to_vec(), &totals)?;
    Ok(Reply::TokensChanged)
}
