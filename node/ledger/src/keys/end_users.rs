//! Keys of the records of end users. The owner is empty for jobs without one.

use quorun_model::job::{Job, JobId};
use quorun_model::priority::Priority;

use super::{Range, below, key};

fn of_end_user(table: u8, owner: &str, name: &str) -> Range {
    below(&key(table, &[owner.as_bytes(), &[0], name.as_bytes()]))
}

/// Range of an end user's jobs, oldest first.
#[must_use]
pub fn jobs(owner: &str, name: &str) -> Range {
    of_end_user(b'D', owner, name)
}

/// Key of a job in that range.
#[must_use]
pub fn job(owner: &str, name: &str, id: JobId) -> Vec<u8> {
    [&jobs(owner, name).0[..], id.as_bytes()].concat()
}

/// Key of an end user's load.
#[must_use]
pub fn load(owner: &str, name: &str) -> Vec<u8> {
    of_end_user(b'F', owner, name).0
}

/// Key of the rounds between an owner's end users in a level.
#[must_use]
pub fn rounds(owner: &str, level: Priority) -> Vec<u8> {
    key(b'O', &[owner.as_bytes(), &[0, level as u8]])
}

/// Range of the jobs in these rounds, sorted by requirement, then by turn.
#[must_use]
pub fn turns(owner: &str, level: Priority) -> Range {
    let with = |level: u8| key(b'E', &[owner.as_bytes(), &[0, level]]);
    (with(level as u8), with(level as u8 + 1))
}

/// Range of those of them that have one requirement.
#[must_use]
pub fn turns_with(owner: &str, level: Priority, needs: &str) -> Range {
    below(&[&turns(owner, level).0, needs.as_bytes()].concat())
}

/// Key of a job in that range.
#[must_use]
pub fn turn(job: &Job, turn: u64) -> Vec<u8> {
    let (start, _) = turns(job.owner_name(), job.priority);
    let needs = job.needs();
    [
        &start[..],
        needs.as_bytes(),
        &[0],
        &turn.to_be_bytes(),
        job.id.as_bytes(),
    ]
    .concat()
}

/// Returns the requirement and the turn in the key of one of an owner's [`turns`].
#[must_use]
pub fn parts_of_turn<'a>(owner: &str, key: &'a [u8]) -> Option<(&'a str, u64)> {
    // From the level on, it has the form of a queue entry.
    super::parts_of_queued(key.get(owner.len() + 2..)?)
}

/// Range of the index of grades of one end user, or of all end users of an owner.
#[must_use]
pub fn grades(owner: &str, name: Option<&str>) -> Range {
    match name {
        Some(name) => of_end_user(b'L', owner, name),
        None => below(&grade_count(owner)),
    }
}

/// Key in that index for the grades with the key `record`.
#[must_use]
pub fn grade(owner: &str, name: &str, record: &[u8]) -> Vec<u8> {
    [&grades(owner, Some(name)).0, record].concat()
}

/// Returns the key of the record in a [`grade`] key, and the owner of its problem.
#[must_use]
pub fn parts_of_grade(key: &[u8]) -> Option<(&[u8], &str)> {
    let record = std::str::from_utf8(key).ok()?.splitn(3, '\0').nth(2)?;
    let (sharer, _) = record.get(1..)?.split_once('\0')?;
    Some((record.as_bytes(), sharer))
}

/// Key of the number of an owner's entries in that index.
#[must_use]
pub fn grade_count(owner: &str) -> Vec<u8> {
    key(b'L', &[owner.as_bytes()])
}
