//! Queries on sessions without a record, which are chains of idempotency keys.

use quorun_model::job::JobId;
use quorun_model::job::run::{CHAIN, RunId};
use uuid::Uuid;

use super::{KeyRecord, View, decode, malformed};
use crate::keys;
use crate::store::{Pair, Store, StoreError};

/// A run of a chain, with its job.
type Link = (RunId, JobId);

/// Returns the range of the keys of a chain.
fn links(owner: Option<&str>, session: Uuid) -> keys::Range {
    let key = |end: char| keys::idempotency(owner, &format!("{CHAIN}{session}{end}"));
    (key(':'), key(';'))
}

fn link(owner: Option<&str>, pair: Option<Pair>) -> Result<Option<Link>, StoreError> {
    let Some((key, value)) = pair else {
        return Ok(None);
    };
    let text = key.get(keys::idempotency(owner, "").len()..);
    let run = text.and_then(|text| RunId::of_chain_key(std::str::from_utf8(text).ok()?));
    let record: KeyRecord = decode(&key, &value)?;
    Ok(Some((run.ok_or_else(|| malformed(&key))?, record.job)))
}

impl<S: Store> View<S> {
    /// Returns the oldest run of a chain that is still kept.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn chain_start(
        &self,
        owner: Option<&str>,
        session: Uuid,
    ) -> Result<Option<Link>, StoreError> {
        let (from, to) = links(owner, session);
        link(owner, self.store.first(&from, &to)?)
    }

    /// Returns the last run of a chain. If that was removed, earlier ones do not take its place.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn chain_end(
        &self,
        owner: Option<&str>,
        session: Uuid,
    ) -> Result<Option<Link>, StoreError> {
        let (from, to) = links(owner, session);
        let mut seen = None;
        // Another run may follow between the two reads.
        while let Some((run, job)) = link(owner, self.store.last(&from, &to)?)?
            && seen.replace(job) != Some(job)
        {
            if self.job(job)?.is_some_and(|job| job.is_last_run()) {
                return Ok(Some((run, job)));
            }
        }
        Ok(None)
    }

    /// Returns the last runs of an owner's newest `limit` chains whose IDs precede `before`, newest
    /// first.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn newest_chains(
        &self,
        owner: Option<&str>,
        mut before: Uuid,
        limit: usize,
    ) -> Result<Vec<Link>, StoreError> {
        let from = keys::idempotency(owner, CHAIN);
        let mut ends = Vec::new();
        while ends.len() < limit
            && let Some((run, _)) = link(owner, self.store.last(&from, &links(owner, before).0)?)?
        {
            before = run.session;
            ends.extend(self.chain_end(owner, before)?);
        }
        Ok(ends)
    }

    /// Returns the owners that have idempotency keys, as all owners of chains do.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn owners_with_keys(&self) -> Result<Vec<String>, StoreError> {
        let mut owners: Vec<String> = Vec::new();
        loop {
            let (from, to) = keys::owned_keys(owners.last().map(String::as_str));
            let Some((key, _)) = self.store.first(&from, &to)? else {
                return Ok(owners);
            };
            let owner = keys::owner_of_key(&key).ok_or_else(|| malformed(&key))?;
            owners.push(owner.to_owned());
        }
    }
}
