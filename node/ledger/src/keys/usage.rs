//! Keys of usage, and of the meters of sessions.

use quorun_model::NodeId;
use uuid::Uuid;

use super::{Range, below, key, table};
use crate::usage::Day;

/// Range of all usage, sorted by day, owner and end user.
#[must_use]
pub fn all() -> Range {
    table(b'Q')
}

/// Key of an owner's usage on a day.
#[must_use]
pub fn of_owner(day: Day, owner: &str) -> Vec<u8> {
    of_end_user(day, owner, "")
}

/// Key of an end user's usage on a day.
#[must_use]
pub fn of_end_user(day: Day, owner: &str, name: &str) -> Vec<u8> {
    key(
        b'Q',
        &[&day.to_be_bytes(), owner.as_bytes(), &[0], name.as_bytes()],
    )
}

/// Range of the usage of all end users of an owner on a day.
#[must_use]
pub fn of_end_users(day: Day, owner: &str) -> Range {
    let (mut from, to) = below(&key(b'Q', &[&day.to_be_bytes(), owner.as_bytes()]));
    from.push(0);
    (from, to)
}

/// Returns the day, the owner and the end user of a key. An owner's own key has an empty end user.
#[must_use]
pub fn parts(key: &[u8]) -> Option<(Day, &str, &str)> {
    let (day, names) = key.get(1..)?.split_first_chunk()?;
    let (owner, name) = std::str::from_utf8(names).ok()?.split_once('\0')?;
    Some((Day::from_be_bytes(*day), owner, name))
}

/// Key of the meter of a session that is live on a node.
#[must_use]
pub fn meter(node: NodeId, session: Uuid) -> Vec<u8> {
    key(b'M', &[&node.to_be_bytes(), session.as_bytes()])
}

/// Range of the meters of a node.
#[must_use]
pub fn meters(node: NodeId) -> Range {
    (meter(node, Uuid::nil()), meter(node, Uuid::max()))
}
