//! Keys of [grades](crate::grades). They begin with `@` and a letter, and each name in them ends with
//! the byte 0. A *submitter* is an owner and an end user, a *viewer* the owner of the submission or
//! of its problem, and a *cell* the grades of one submitter for one problem.
//!
//! | letter | rest of the key | value |
//! | --- | --- | --- |
//! | `g` | submitter, problem, series, ID | [`Grade`] |
//! | `s` | ID | program, as a [`JobSpec`](quorun_model::JobSpec) |
//! | `s` | ID, job | [`Report`](crate::grades::Report) of that job |
//! | `n` | problem, its owner | current series of a problem |
//! | `e` | owner of a problem, problem | hashes of its last replaced manifests, and of what judges in them |
//! | `d` | series | owner of the problem; ended series that still have grades |
//! | `m` | – | [`Migration`](crate::grades::Migration), while it is under way |
//! | `i` | ID | key in `g` |
//! | `u` | submitter, ID | key in `g`; history of an end user |
//! | `v` | viewer, ID | key in `g` |
//! | `p` | viewer, series, ID | key in `g`; grades by problem |
//! | `k` | submitter, whether accepted, ID | key in `g`; programs in the order in which they give way |
//! | `r` | viewer, submitter, problem, series | start of the cell in `g`; results |
//! | `c` | viewer, problem, submitter, series | the same; results of one problem |
//! | `w` | submitter, problem, series | the same; cells with several finished grades |
//! | `j` | ID, job | that job's ID; jobs that judge a submission again |
//! | `o` | owner | [`GradeTotals`](crate::grades::GradeTotals) |
//! | `t` | submitter | the same of an end user |
//! | `h` | owner, measure, amount, end user | end user; those who hold the most come first |
//!
//! The grades of a submitter lie together, so a history and a row of the results read few blocks,
//! however many other grades there are.

use quorun_model::job::{JobId, Verdict};

use super::Range;
use crate::grades::{Grade, Keeping, Series};

/// First byte of all these keys.
const TABLE: u8 = b'@';
pub(crate) const MIGRATION: &[u8] = b"@m";

/// What a quota limits.
#[derive(Clone, Copy)]
pub(crate) enum Measure {
    Grades,
    Bytes,
}

fn key(letter: u8, names: &[&str], ids: &[JobId]) -> Vec<u8> {
    let mut key = vec![TABLE, letter];
    for name in names {
        key.extend_from_slice(name.as_bytes());
        key.push(0);
    }
    key.extend(ids.iter().flat_map(JobId::as_bytes));
    key
}

/// Range of the keys that begin with `start`.
pub(crate) fn starting_with(start: Vec<u8>) -> Range {
    let mut end = start.clone();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            break;
        }
    }
    (start, end)
}

fn range(letter: u8, names: &[&str], ids: &[JobId]) -> Range {
    starting_with(key(letter, names, ids))
}

/// Key of an ID in a range that is sorted by IDs.
pub(crate) fn entry(range: &Range, id: JobId) -> Vec<u8> {
    [&range.0[..], id.as_bytes()].concat()
}

pub(crate) fn all() -> Range {
    range(b'g', &[], &[])
}

pub(crate) fn cell(owner: &str, end_user: &str, problem: &str, series: Series) -> Range {
    range(b'g', &[owner, end_user, problem], &[series])
}

pub(crate) fn cell_of(grade: &Grade) -> Range {
    cell(&grade.owner, &grade.end_user, &grade.problem, grade.series)
}

/// Returns the owner, the end user and the problem in the start of a cell.
pub(crate) fn parts_of_cell(key: &[u8]) -> Option<[&str; 3]> {
    let mut names = key.get(2..)?.split(|byte| *byte == 0);
    let mut next = || std::str::from_utf8(names.next()?).ok();
    Some([next()?, next()?, next()?])
}

/// Returns whether a key has a grade as its value, and not the key of one.
pub(crate) fn is_grade(key: &[u8]) -> bool {
    key.starts_with(b"@g")
}

pub(crate) fn program(id: JobId) -> Vec<u8> {
    key(b's', &[], &[id])
}

pub(crate) fn report(id: JobId, job: JobId) -> Vec<u8> {
    key(b's', &[], &[id, job])
}

pub(crate) fn reports(id: JobId) -> Range {
    let (mut from, to) = starting_with(program(id));
    from.push(0);
    (from, to)
}

/// Range of the series of all problems with this name. Each key is its start and an owner.
pub(crate) fn series_named(problem: &str) -> Range {
    range(b'n', &[problem], &[])
}

pub(crate) fn series(author: &str, problem: &str) -> Vec<u8> {
    [&series_named(problem).0, author.as_bytes()].concat()
}

pub(crate) fn earlier_versions(author: &str, problem: &str) -> Vec<u8> {
    key(b'e', &[author, problem], &[])
}

pub(crate) fn ended_series() -> Range {
    range(b'd', &[], &[])
}

pub(crate) fn by_id() -> Range {
    range(b'i', &[], &[])
}

pub(crate) fn by_submitter(owner: &str, end_user: &str) -> Range {
    range(b'u', &[owner, end_user], &[])
}

pub(crate) fn by_viewer(viewer: &str) -> Range {
    range(b'v', &[viewer], &[])
}

pub(crate) fn by_series(viewer: &str, series: Series) -> Range {
    range(b'p', &[viewer], &[series])
}

pub(crate) fn with_program(owner: &str, end_user: &str) -> Range {
    range(b'k', &[owner, end_user], &[])
}

/// Returns the keys of a grade in all indexes whose value is its key.
pub(crate) fn index_entries(grade: &Grade) -> Vec<Vec<u8>> {
    let mut ranges = vec![by_id(), by_submitter(&grade.owner, &grade.end_user)];
    for viewer in grade.viewers() {
        ranges.extend([by_viewer(viewer), by_series(viewer, grade.series)]);
    }
    if grade.program == Keeping::Kept {
        let has_failed = grade
            .result
            .is_some_and(|result| result.verdict != Verdict::Accepted);
        let mut programs = with_program(&grade.owner, &grade.end_user);
        programs.0.push(u8::from(!has_failed));
        ranges.push(programs);
    }
    Vec::from_iter(ranges.iter().map(|range| entry(range, grade.id)))
}

/// Range of the cells in a viewer's results, for one problem or for all. `submitter` is empty, or has
/// the owner and the end user of the only row.
pub(crate) fn results(viewer: &str, problem: Option<&str>, submitter: &[&str]) -> Range {
    match problem {
        Some(problem) => range(b'c', &[&[viewer, problem], submitter].concat(), &[]),
        None => range(b'r', &[&[viewer], submitter].concat(), &[]),
    }
}

/// Returns the keys of a grade's cell in the [`results`].
pub(crate) fn result_entries(grade: &Grade) -> Vec<Vec<u8>> {
    let Grade {
        owner,
        end_user,
        problem,
        series,
        ..
    } = grade;
    let mut entries = Vec::new();
    for viewer in grade.viewers() {
        entries.push(key(b'r', &[viewer, owner, end_user, problem], &[*series]));
        entries.push(key(b'c', &[viewer, problem, owner, end_user], &[*series]));
    }
    entries
}

/// Range of the cells with several finished grades. `names` has an owner, and perhaps an end user.
pub(crate) fn repeated(names: &[&str]) -> Range {
    range(b'w', names, &[])
}

pub(crate) fn repeated_entry(grade: &Grade) -> Vec<u8> {
    key(
        b'w',
        &[&grade.owner, &grade.end_user, &grade.problem],
        &[grade.series],
    )
}

pub(crate) fn copies(id: JobId) -> Range {
    range(b'j', &[], &[id])
}

/// Range of the totals of all owners. Each key is its start and an owner.
pub(crate) fn owners() -> Range {
    range(b'o', &[], &[])
}

pub(crate) fn owner_totals(owner: &str) -> Vec<u8> {
    [&owners().0, owner.as_bytes()].concat()
}

pub(crate) fn end_user_totals(owner: &str, end_user: &str) -> Vec<u8> {
    key(b't', &[owner, end_user], &[])
}

pub(crate) fn holders(owner: &str, measure: Measure) -> Range {
    let mut start = key(b'h', &[owner], &[]);
    start.push(measure as u8);
    starting_with(start)
}

pub(crate) fn holder(owner: &str, measure: Measure, amount: u64, end_user: &str) -> Vec<u8> {
    let descending = (u64::MAX - amount).to_be_bytes();
    [
        &holders(owner, measure).0[..],
        &descending,
        end_user.as_bytes(),
    ]
    .concat()
}
