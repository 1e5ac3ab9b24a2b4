//! Queries on usage.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorun_model::NodeId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{View, decode, malformed};
use crate::keys;
use crate::store::{Store, StoreError};
use crate::usage::{Day, Meter, OwnerUsage, SETTLE_EVERY_MS, Usage};

/// Selection of usage, and the groups in which it is summed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UsageFilter {
    /// Only these days.
    pub days: RangeInclusive<Day>,
    /// Only this owner.
    pub owner: Option<String>,
    /// Only this end user.
    pub end_user: Option<String>,
    /// True if each owner has groups of its own.
    pub by_owner: bool,
    /// True if each end user has groups of its own.
    pub by_end_user: bool,
    /// True if each day has groups of its own.
    pub by_day: bool,
}

/// What the records in one sum have in common. A part by which they are not grouped is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsageGroup {
    /// Name of the owner.
    pub owner: String,
    /// Name of the end user.
    pub end_user: String,
    /// The day.
    pub day: Option<Day>,
}

/// The first groups behind a position, among the records that were added so far.
struct Page<'a> {
    filter: &'a UsageFilter,
    behind: Option<&'a UsageGroup>,
    limit: usize,
    sums: BTreeMap<UsageGroup, Usage>,
}

impl Page<'_> {
    fn group(&self, day: Day, owner: &str, end_user: &str) -> UsageGroup {
        let part = |is_used: bool, name: &str| if is_used { name } else { "" }.to_owned();
        UsageGroup {
            owner: part(self.filter.by_owner, owner),
            end_user: part(self.filter.by_end_user, end_user),
            day: self.filter.by_day.then_some(day),
        }
    }

    /// Returns whether a group belongs to a later page. Further records cannot change that.
    fn ends_before(&self, group: &UsageGroup) -> bool {
        self.sums.len() >= self.limit
            && self
                .sums
                .last_key_value()
                .is_none_or(|(last, _)| last < group)
    }

    fn add(&mut self, group: UsageGroup, used: Usage) {
        if used != Usage::default() && Some(&group) > self.behind {
            *self.sums.entry(group).or_default() += used;
            if self.sums.len() > self.limit {
                self.sums.pop_last();
            }
        }
    }
}

impl<S: Store> View<S> {
    /// Returns the sums of the first `limit` groups that follow `behind`. Of each day, it reads only
    /// the records that can belong to these groups.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn usage(
        &self,
        filter: &UsageFilter,
        behind: Option<&UsageGroup>,
        limit: usize,
    ) -> Result<BTreeMap<UsageGroup, Usage>, StoreError> {
        let mut page = Page {
            filter,
            behind,
            limit,
            sums: BTreeMap::new(),
        };
        let only = filter.owner.as_deref();
        let first_owner = only
            .or(behind.map(|group| &*group.owner))
            .unwrap_or_default();

        let mut from = keys::usage::of_owner(*filter.days.start(), "");
        let to = keys::usage::of_owner(filter.days.end().saturating_add(1), "");
        while from < to
            && let Some((key, value)) = self.store.first(&from, &to)?
        {
            let (day, owner, _) = keys::usage::parts(&key).ok_or_else(|| malformed(&key))?;
            from = if owner < first_owner {
                keys::usage::of_owner(day, first_owner)
            } else if only.is_some_and(|only| only != owner)
                || page.ends_before(&page.group(day, owner, ""))
            {
                keys::usage::of_owner(day + 1, "")
            } else {
                self.add_usage(&mut page, day, owner, &decode(&key, &value)?)?;
                keys::usage::of_end_users(day, owner).1
            };
        }
        Ok(page.sums)
    }

    /// Adds one day of one owner to a page.
    fn add_usage(
        &self,
        page: &mut Page<'_>,
        day: Day,
        owner: &str,
        sums: &OwnerUsage,
    ) -> Result<(), StoreError> {
        if let Some(name) = &page.filter.end_user {
            let used = self.read(&keys::usage::of_end_user(day, owner, name))?;
            page.add(page.group(day, owner, name), used.unwrap_or_default());
            return Ok(());
        }
        let of_owner = page.group(day, owner, "");
        page.add(of_owner.clone(), sums.rest);
        if !page.filter.by_end_user {
            page.add(of_owner, sums.named);
            return Ok(());
        }

        let (mut from, to) = keys::usage::of_end_users(day, owner);
        if let Some(behind) = page.behind
            && behind.owner == of_owner.owner
        {
            from = from.max(keys::usage::of_end_user(day, owner, &behind.end_user));
        }
        for pair in self.pairs((from, to)) {
            let (key, value) = pair?;
            let (_, _, name) = keys::usage::parts(&key).ok_or_else(|| malformed(&key))?;
            let group = page.group(day, owner, name);
            if page.ends_before(&group) {
                break;
            }
            page.add(group, decode(&key, &value)?);
        }
        Ok(())
    }

    /// Returns the meters of a node, each with its session.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn meters(&self, node: NodeId) -> Result<Vec<(Uuid, Meter)>, StoreError> {
        let meters = self.pairs(keys::usage::meters(node)).map(|pair| {
            let (key, value) = pair?;
            let session = keys::id_of_session(&key).ok_or_else(|| malformed(&key))?;
            Ok((session, decode(&key, &value)?))
        });
        meters.collect()
    }

    /// Returns whether [`SettleUsage`](crate::Command::SettleUsage) is due at a steady time.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub fn is_usage_due(&self, now_ms: u64) -> Result<bool, StoreError> {
        let is_due =
            |(_, meter): &(Uuid, Meter)| now_ms.saturating_sub(meter.counted_ms) >= SETTLE_EVERY_MS;
        for node in self.nodes()? {
            if !node.lost && self.meters(node.id)?.iter().any(is_due) {
                return Ok(true);
            }
        }
        Ok(self.expired_usage(now_ms)?.is_some())
    }

    /// Returns the key of the next record to remove. An owner's record goes after those of its end users.
    pub(crate) fn expired_usage(&self, now_ms: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let (from, to) = keys::usage::all();
        let Some((key, value)) = self.store.first(&from, &to)? else {
            return Ok(None);
        };
        if decode::<OwnerUsage>(&key, &value)?.expires_ms > now_ms {
            return Ok(None);
        }
        let (day, owner, _) = keys::usage::parts(&key).ok_or_else(|| malformed(&key))?;
        let (from, to) = keys::usage::of_end_users(day, owner);
        let of_end_user = self.store.first(&from, &to)?;
        Ok(Some(of_end_user.map_or(key, |(key, _)| key).to_vec()))
    }
}
