//! Layout of the ledger's records in one ordered key space. A letter at the start of the key names
//! the table.
//!
//! | letter | rest of the key | value |
//! | --- | --- | --- |
//! | `#` | [rivals](shares::Rivals), name | stored size of the finished jobs of an owner or end user |
//! | `$` | rivals, rank, name | name; owners or end users by that size |
//! | `%` | rivals, end user, 0, time, job | empty; finished jobs by end user and age |
//! | `&` | file hash, owner | [`FileCharge`](crate::owner::FileCharge) of a file that an end user has created |
//! | `*` | owner, 0, end user | [`FileTotals`] of these files |
//! | `*` | owner, 0, end user, 0, file hash | file hash; these files by end user |
//! | `@` | see `keys/grades.rs` | [grades](crate::grades) and their indexes |
//! | `A` | owner, 0, name | hash of the owner's file with this name |
//! | `B` | file hash, owner, 0, name | empty; names of a file |
//! | `C` | owner | number of the owner's sessions |
//! | `C` | owner, 0 | stored size of the owner's sessions and of their last runs |
//! | `a` | node, job | attempt number; attempts that hold a slot of the node |
//! | `b` | file hash, owner | [`StoredFile`] |
//! | `c` | – | [`Counters`], the only record outside the state hash |
//! | `d` | node | empty; nodes that were removed |
//! | `e` | time, job | empty; expiry index of finished jobs and of the markers in `x` |
//! | `f` | time, job | empty; age index: finished jobs by the time they finished, see [`AgeIndex`] |
//! | `g` | – | number of changes to language entries |
//! | `g` | language | [`LanguageEntry`] of a language |
//! | `h` | job | [`Delivery`] of the job's callback |
//! | `i` | idempotency key | [`KeyRecord`] of a job without owner |
//! | `i` | 0, owner, 0, idempotency key | [`KeyRecord`] of a job with an owner |
//! | `j` | job | [`Job`] |
//! | `k` | time, job | empty; finished jobs with a pending callback, which are not in `f` |
//! | `l` | owner, 0, file hash | empty; files by owner |
//! | `m` | node | [`Admission`] of a node |
//! | `n` | node | [`Node`] |
//! | `o` | job | [`Output`] |
//! | `p` | – | [`Settings`] of the cluster |
//! | `p` | owner, 0 | number of the owner's problems |
//! | `p` | owner, 0, name | [`Problem`] |
//! | `q` | requirement, 0, queue key | job ID; queued jobs outside rounds |
//! | `q` | requirement, 0, queue key, job | job ID; queued jobs in rounds of a [`FairQueue`] |
//! | `r` | time, file hash, owner | empty; expiry index of files |
//! | `s` | job | [`JobSpec`] |
//! | `t` | file hash, owner, 0, job | empty; unfinished jobs and runs that refer to a file |
//! | `t` | file hash, owner, 0, problem | empty; problems that refer to a file |
//! | `t` | file hash, owner, 0, `~`, name | empty; environments that refer to a file |
//! | `t` | file hash, owner, 1, job | empty; finished jobs that refer to a file |
//! | `t` | file hash, owner, 2, manifest | empty; earlier versions of problems that refer to a file |
//! | `u` | owner, 0, job | empty; jobs by owner |
//! | `v` | owner | [`OwnerLoad`] of an owner with unfinished jobs |
//! | `w` | time, job | receiver's host; pending callbacks by due time |
//! | `x` | job | empty; markers of recently purged jobs |
//! | `y` | owner | [`FileTotals`] of an owner with files |
//! | `y` | 0 | [`FileTotals`] of all owners, with each file counted once |
//! | `D` | owner, 0, end user, 0, job | empty; jobs by end user |
//! | `E` | owner, 0, level, requirement, 0, turn, job | job ID; queued jobs by their turns within the owner |
//! | `F` | owner, 0, end user, 0 | [`EndUserLoad`](crate::owner::EndUserLoad) of an end user with unfinished jobs |
//! | `G` | file hash | time; files that are gone, whose content an object storage may still have |
//! | `H` | owner | [`FileTotals`] of the owner's history |
//! | `H` | owner, 0, time, file hash | file hash; history: segments that sessions have replaced |
//! | `I` | – | random identity of the cluster |
//! | `J` | file hash, owner | time in the file's key in `H` |
//! | `K` | – | [`TokenTotals`](crate::token::TokenTotals) |
//! | `K` | 0, token hash | [`StoredToken`](crate::token::StoredToken) |
//! | `K` | 2, request | hash of the token with this [`TokenOrigin`](crate::token::TokenOrigin) |
//! | `K` | 1, token hash | [`TokenKey`](crate::token::TokenKey) of a token in the nodes' files |
//! | `L` | owner | number of the records in `N` of the owner's end users |
//! | `L` | owner, 0, end user, 0, key in `N` | empty; grades by end user |
//! | `M` | node, session | [`Meter`](crate::usage::Meter) of a live session |
//! | `N` | owner, 0, problem, 0, other owner | [released grades](crate::grades::released) of that owner's expired submissions |
//! | `N` | the same, 0, end user | those of an end user of that owner |
//! | `O` | owner, 0, level | [`FairQueue`] between the owner's end users |
//! | `P` | other owner, 0, key of a problem | empty; problems that are shared with that owner |
//! | `Q` | day, owner, 0 | [`OwnerUsage`](crate::usage::OwnerUsage) |
//! | `Q` | day, owner, 0, end user | [`Usage`](crate::usage::Usage) of an end user |
//! | `R` | rejudging | [`Rejudging`] |
//! | `S` | rejudging, job | [`RejudgedJob`] |
//! | `T` | session | [`Session`] |
//! | `U` | owner, 0, session | empty; sessions by owner |
//! | `V` | session, number | job ID; runs of a session |
//! | `W` | session | current [`Checkpoint`](quorun_model::checkpoint::Checkpoint) of the session |
//! | `X` | owner, 0, name | [`Environment`](crate::environment::Environment) |
//! | `Y` | owner | number of the owner's environments |
//! | `Z` | session | the session's ID; removed sessions that still have runs |
//!
//! The requirement of a queued job is what a node must meet to run it, see [`Job::needs`]. The queue
//! key determines the job's position within the queue and contains its level, see [`Priority`]. The
//! owner of a file is empty if it was uploaded without an owner.
//!
//! A [salvage](crate::salvage) keeps only the tables that it copies or derives, so a new table needs a
//! step there.
//!
//! Numbers are big-endian, so that keys sort numerically. All tables have a letter below `z`. Keys
//! from `z` on are reserved for the store itself.
//!
//! [`Admission`]: crate::node::Admission
//! [`AgeIndex`]: crate::counters::AgeIndex
//! [`Counters`]: crate::counters::Counters
//! [`Delivery`]: quorun_model::callback::Delivery
//! [`LanguageEntry`]: quorun_model::language::LanguageEntry
//! [`FairQueue`]: crate::fair_queue::FairQueue
//! [`FileTotals`]: quorun_model::file::FileTotals
//! [`Job`]: quorun_model::job::Job
//! [`Job::needs`]: quorun_model::job::Job::needs
//! [`JobSpec`]: quorun_model::job::JobSpec
//! [`KeyRecord`]: crate::view::KeyRecord
//! [`Node`]: crate::node::Node
//! [`Output`]: quorun_model::job::Output
//! [`OwnerLoad`]: crate::owner::OwnerLoad
//! [`Problem`]: crate::problem::Problem
//! [`RejudgedJob`]: crate::rejudging::RejudgedJob
//! [`Rejudging`]: crate::rejudging::Rejudging
//! [`Session`]: crate::session::Session
//! [`Settings`]: crate::settings::Settings
//! [`StoredFile`]: quorun_model::file::StoredFile

pub mod end_users;
pub(crate) mod grades;
pub mod shares;
pub mod usage;

use quorun_model::NodeId;
use quorun_model::file::FileHash;
use quorun_model::job::JobId;
use quorun_model::priority::Priority;
use uuid::Uuid;

use crate::rejudging::RejudgingId;
use crate::session::RunId;
use crate::token::TokenHash;

/// Key of the counters.
pub const COUNTERS: &[u8] = b"c";
/// Key of the cluster's settings.
pub const SETTINGS: &[u8] = b"p";
/// Key of the number of changes to language entries.
pub const LANGUAGE_CHANGES: &[u8] = b"g";
/// Key of the cluster's identity.
pub const IDENTITY: &[u8] = b"I";
/// Key of the counts of the tokens.
pub const TOKEN_TOTALS: &[u8] = b"K";
/// Key of the totals of all files.
pub const ALL_FILES: &[u8] = b"y\0";
/// First byte above all keys of the ledger. Keys from here on are reserved for the store itself.
pub const END: u8 = b'z';

fn key(table: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + parts.iter().map(|p| p.len()).sum::<usize>());
    key.push(table);
    for part in parts {
        key.extend_from_slice(part);
    }
    key
}

/// Half-open range of keys: the first key in the range, and the first key after it.
pub type Range = (Vec<u8>, Vec<u8>);

pub(crate) fn table(letter: u8) -> Range {
    (vec![letter], vec![letter + 1])
}

/// Range of the keys that begin with `start` and the byte 0.
fn below(start: &[u8]) -> Range {
    ([start, &[0]].concat(), [start, &[1]].concat())
}

/// Ranges of the jobs, files, problems, sessions, environments and grades that have an owner.
pub(crate) fn of_owners() -> [Range; 6] {
    let grades = grades::owners().0;
    // The empty name is followed by the byte 0, or by nothing.
    [&b"u"[..], b"l", b"p", b"U", b"X", &grades]
        .map(|start| ([start, &[1]].concat(), [start, &[u8::MAX]].concat()))
}

/// Key of a job's record.
#[must_use]
pub fn job(id: JobId) -> Vec<u8> {
    key(b'j', &[id.as_bytes()])
}

/// Range of all job records, oldest job first.
#[must_use]
pub fn jobs() -> Range {
    table(b'j')
}

/// The 48-bit timestamp at the start of job IDs generated at `time_ms`.
pub(crate) fn time_of_id(time_ms: u64) -> [u8; 6] {
    let [_, _, time @ ..] = time_ms.min((1 << 48) - 1).to_be_bytes();
    time
}

/// Key of a job's submission.
#[must_use]
pub fn spec(id: JobId) -> Vec<u8> {
    key(b's', &[id.as_bytes()])
}

/// Key of a job's output.
#[must_use]
pub fn output(id: JobId) -> Vec<u8> {
    key(b'o', &[id.as_bytes()])
}

/// Key of a language's entry.
#[must_use]
pub fn language(name: &str) -> Vec<u8> {
    key(b'g', &[name.as_bytes()])
}

/// Range of all language entries, sorted by name.
#[must_use]
pub fn languages() -> Range {
    // Skips the number of changes, whose key has no name. Names are not empty.
    (vec![b'g', 0], vec![b'g' + 1])
}

/// Returns the name in the key of a language's entry.
#[must_use]
pub fn name_of_language(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(1..)?).ok()
}

/// Key of a node's record.
#[must_use]
pub fn node(id: NodeId) -> Vec<u8> {
    key(b'n', &[&id.to_be_bytes()])
}

/// Range of all node records.
#[must_use]
pub fn nodes() -> Range {
    table(b'n')
}

/// Key of a node's admission.
#[must_use]
pub fn admission(id: NodeId) -> Vec<u8> {
    key(b'm', &[&id.to_be_bytes()])
}

/// Range of the admissions of all nodes that were not removed.
#[must_use]
pub fn admissions() -> Range {
    table(b'm')
}

/// Key of the marker of a removed node.
#[must_use]
pub fn removed(id: NodeId) -> Vec<u8> {
    key(b'd', &[&id.to_be_bytes()])
}

/// Range of the markers of all removed nodes.
#[must_use]
pub fn removals() -> Range {
    table(b'd')
}

/// Returns the node of a key that ends with a node ID.
#[must_use]
pub fn node_of(key: &[u8]) -> Option<NodeId> {
    Some(NodeId::from_be_bytes(key.get(1..)?.try_into().ok()?))
}

/// Key of the attempt of a job that holds a slot of a node.
#[must_use]
pub fn attempt(node: NodeId, job: JobId) -> Vec<u8> {
    key(b'a', &[&node.to_be_bytes(), job.as_bytes()])
}

/// Range of all attempts that hold a slot of a node.
#[must_use]
pub fn attempts(node: NodeId) -> Range {
    let from = key(b'a', &[&node.to_be_bytes()]);
    let to = match node.checked_add(1) {
        Some(next) => key(b'a', &[&next.to_be_bytes()]),
        None => vec![b'b'],
    };
    (from, to)
}

/// Returns the job of an [`attempt`] key.
#[must_use]
pub fn job_of_attempt(key: &[u8]) -> Option<JobId> {
    key.get(9..).and_then(JobId::from_slice)
}

/// Key of the delivery of a job's callback.
#[must_use]
pub fn delivery(job: JobId) -> Vec<u8> {
    key(b'h', &[job.as_bytes()])
}

/// Key of a pending callback in the index by due time.
#[must_use]
pub fn due(time_ms: u64, job: JobId) -> Vec<u8> {
    key(b'w', &[&time_ms.to_be_bytes(), job.as_bytes()])
}

/// Range of all pending callbacks, sorted by due time.
#[must_use]
pub fn dues() -> Range {
    table(b'w')
}

/// Key of an idempotency key's record. Each owner has a namespace of its own, and jobs without an
/// owner share one. The namespaces are distinct because no idempotency key starts with the byte 0.
#[must_use]
pub fn idempotency(owner: Option<&str>, value: &str) -> Vec<u8> {
    match owner {
        None => key(b'i', &[value.as_bytes()]),
        Some(owner) => key(b'i', &[&[0], owner.as_bytes(), &[0], value.as_bytes()]),
    }
}

/// Range of the idempotency keys of all owners, or of those whose names follow `behind`.
#[must_use]
pub fn owned_keys(behind: Option<&str>) -> Range {
    let from = behind.map_or(vec![b'i', 0], |owner| {
        key(b'i', &[&[0], owner.as_bytes(), &[1]])
    });
    (from, vec![b'i', 1])
}

/// Returns the owner of an [`idempotency`] key that has one.
#[must_use]
pub fn owner_of_key(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(2..)?.split(|byte| *byte == 0).next()?).ok()
}

/// Key of a job in the index by owner.
#[must_use]
pub fn owned(owner: &str, job: JobId) -> Vec<u8> {
    key(b'u', &[owner.as_bytes(), &[0], job.as_bytes()])
}

/// Range of all jobs of an owner, oldest first.
#[must_use]
pub fn owned_by(owner: &str) -> Range {
    let name = owner.as_bytes();
    (key(b'u', &[name, &[0]]), key(b'u', &[name, &[1]]))
}

/// Returns the job of an [`owned`] key.
#[must_use]
pub fn job_of_owned(key: &[u8]) -> Option<JobId> {
    JobId::from_slice(key.get(key.len().checked_sub(16)?..)?)
}

/// Key of an owner's load.
#[must_use]
pub fn owner_load(owner: &str) -> Vec<u8> {
    key(b'v', &[owner.as_bytes()])
}

/// Key of a queue entry whose `queue_key` is unique.
#[must_use]
pub fn queued(language: &str, queue_key: u64) -> Vec<u8> {
    key(b'q', &[language.as_bytes(), &[0], &queue_key.to_be_bytes()])
}

/// Key of a queue entry in a round. Several jobs can have the same `queue_key` there.
#[must_use]
pub fn queued_in_round(language: &str, queue_key: u64, job: JobId) -> Vec<u8> {
    let queue_key = queue_key.to_be_bytes();
    key(
        b'q',
        &[language.as_bytes(), &[0], &queue_key, job.as_bytes()],
    )
}

/// Range of the whole queue, sorted by requirement, then by queue key.
#[must_use]
pub fn queue() -> Range {
    table(b'q')
}

/// Range of the queue entries with this requirement in one level.
#[must_use]
pub fn queue_of_level(level: Priority, language: &str) -> Range {
    let to = match level {
        Priority::High => queued(language, Priority::Normal.first_key()),
        Priority::Normal => queued(language, Priority::Low.first_key()),
        Priority::Low => after_language(language),
    };
    (queued(language, level.first_key()), to)
}

/// Returns the requirement and the queue key of a [`queued`] or [`queued_in_round`] key.
#[must_use]
pub fn parts_of_queued(key: &[u8]) -> Option<(&str, u64)> {
    let body = key.get(1..)?;
    // No requirement contains the byte 0.
    let end = body.iter().position(|byte| *byte == 0)?;
    let (name, rest) = body.split_at(end);
    let (queue_key, job) = rest.get(1..)?.split_first_chunk()?;
    if !matches!(job.len(), 0 | 16) {
        return None;
    }
    Some((
        std::str::from_utf8(name).ok()?,
        u64::from_be_bytes(*queue_key),
    ))
}

/// Lowest key after all queue entries with this requirement.
#[must_use]
pub fn after_language(language: &str) -> Vec<u8> {
    key(b'q', &[language.as_bytes(), &[1]])
}

/// Key of a finished or purged job in the expiry index.
#[must_use]
pub fn expiry(time_ms: u64, job: JobId) -> Vec<u8> {
    key(b'e', &[&time_ms.to_be_bytes(), job.as_bytes()])
}

/// Range of the expiry index, sorted by expiry time.
#[must_use]
pub fn expiries() -> Range {
    table(b'e')
}

/// Key of the marker of a recently purged job.
#[must_use]
pub fn purged(job: JobId) -> Vec<u8> {
    key(b'x', &[job.as_bytes()])
}

/// Key of a finished job in the age index.
#[must_use]
pub fn age(finished_ms: u64, job: JobId) -> Vec<u8> {
    key(b'f', &[&finished_ms.to_be_bytes(), job.as_bytes()])
}

/// Range of the age index, oldest first.
#[must_use]
pub fn ages() -> Range {
    table(b'f')
}

/// Key of a finished job with a pending callback, by the time it finished.
#[must_use]
pub fn undelivered(finished_ms: u64, job: JobId) -> Vec<u8> {
    key(b'k', &[&finished_ms.to_be_bytes(), job.as_bytes()])
}

/// Range of all finished jobs with a pending callback, oldest first.
#[must_use]
pub fn all_undelivered() -> Range {
    table(b'k')
}

/// Returns the time and the job of an [`expiry`], [`age`], [`undelivered`] or [`due`] key.
#[must_use]
pub fn time_and_job(key: &[u8]) -> Option<(u64, JobId)> {
    let time = u64::from_be_bytes(key.get(1..9)?.try_into().ok()?);
    Some((time, JobId::from_slice(key.get(9..)?)?))
}

/// Key of a job that refers to an owner's file.
#[must_use]
pub fn file_user(hash: FileHash, owner: &str, job: JobId) -> Vec<u8> {
    key(
        b't',
        &[hash.as_bytes(), owner.as_bytes(), &[0], job.as_bytes()],
    )
}

/// Key of a problem that refers to an owner's file. It differs from that of any job, because the
/// name of a problem begins with a letter or a digit, and the time of a job's ID does not.
#[must_use]
pub fn file_of_problem(hash: FileHash, owner: &str, name: &str) -> Vec<u8> {
    let (owner, name) = (owner.as_bytes(), name.as_bytes());
    key(b't', &[hash.as_bytes(), owner, &[0], name])
}

/// Range of the jobs and problems that refer to an owner's file.
#[must_use]
pub fn file_users(hash: FileHash, owner: &str) -> Range {
    let with = |end: u8| key(b't', &[hash.as_bytes(), owner.as_bytes(), &[end]]);
    (with(0), with(1))
}

/// Key of a finished job that refers to an owner's file.
#[must_use]
pub fn file_of_finished(hash: FileHash, owner: &str, job: JobId) -> Vec<u8> {
    let (hash, owner) = (hash.as_bytes(), owner.as_bytes());
    key(b't', &[hash, owner, &[1], job.as_bytes()])
}

/// Range of the finished jobs that refer to an owner's file, oldest first.
#[must_use]
pub fn finished_with_file(hash: FileHash, owner: &str) -> Range {
    let with = |end: u8| key(b't', &[hash.as_bytes(), owner.as_bytes(), &[end]]);
    (with(1), with(2))
}

/// Key of an earlier version of a problem that refers to an owner's file.
#[must_use]
pub fn file_of_version(hash: FileHash, owner: &str, manifest: FileHash) -> Vec<u8> {
    let (hash, owner) = (hash.as_bytes(), owner.as_bytes());
    key(b't', &[hash, owner, &[2], manifest.as_bytes()])
}

/// Range of the earlier versions of problems that refer to an owner's file.
#[must_use]
pub fn versions_with_file(hash: FileHash, owner: &str) -> Range {
    let with = |end: u8| key(b't', &[hash.as_bytes(), owner.as_bytes(), &[end]]);
    (with(2), with(3))
}

/// Key of a rejudging.
#[must_use]
pub fn rejudging(id: RejudgingId) -> Vec<u8> {
    key(b'R', &[id.as_bytes()])
}

/// Range of all rejudgings, oldest first.
#[must_use]
pub fn rejudgings() -> Range {
    table(b'R')
}

/// Returns the ID in the key of a rejudging.
#[must_use]
pub fn id_of_rejudging(key: &[u8]) -> Option<RejudgingId> {
    RejudgingId::from_slice(key.get(1..)?).ok()
}

/// Key of a job that a rejudging judges again.
#[must_use]
pub fn rejudged(id: RejudgingId, job: JobId) -> Vec<u8> {
    key(b'S', &[id.as_bytes(), job.as_bytes()])
}

/// Range of the jobs that a rejudging judges again, oldest first.
#[must_use]
pub fn rejudged_by(id: RejudgingId) -> Range {
    let mut to = key(b'S', &[id.as_bytes(), &[u8::MAX; 16]]);
    to.push(0);
    (key(b'S', &[id.as_bytes()]), to)
}

/// Returns the job of a [`rejudged`] key.
#[must_use]
pub fn job_of_rejudged(key: &[u8]) -> Option<JobId> {
    key.get(17..).and_then(JobId::from_slice)
}

/// Key of the marker of a file that no owner has any more.
#[must_use]
pub fn gone_file(hash: FileHash) -> Vec<u8> {
    key(b'G', &[hash.as_bytes()])
}

/// Range of the markers of all files that are gone.
#[must_use]
pub fn gone_files() -> Range {
    table(b'G')
}

/// Returns the hash in a [`gone_file`] key.
#[must_use]
pub fn hash_of_gone_file(key: &[u8]) -> Option<FileHash> {
    FileHash::from_slice(key.get(1..)?)
}

/// Key of an owner's file.
#[must_use]
pub fn file(hash: FileHash, owner: &str) -> Vec<u8> {
    key(b'b', &[hash.as_bytes(), owner.as_bytes()])
}

/// Range of all files, sorted by hash.
#[must_use]
pub fn files() -> Range {
    table(b'b')
}

/// Range of the files with this hash, sorted by owner.
#[must_use]
pub fn files_with(hash: FileHash) -> Range {
    let hash = hash.as_bytes();
    // Names of owners are UTF-8, which does not contain the byte 255.
    (key(b'b', &[hash]), key(b'b', &[hash, &[u8::MAX]]))
}

/// Returns the hash and the owner of a [`file`] key.
#[must_use]
pub fn parts_of_file(key: &[u8]) -> Option<(FileHash, &str)> {
    let (hash, owner) = key.get(1..)?.split_first_chunk()?;
    Some((FileHash::new(*hash), std::str::from_utf8(owner).ok()?))
}

/// Key of a file in the index by owner.
#[must_use]
pub fn owned_file(owner: &str, hash: FileHash) -> Vec<u8> {
    key(b'l', &[owner.as_bytes(), &[0], hash.as_bytes()])
}

/// Range of the files of an owner, or of all owners, sorted by owner and hash.
#[must_use]
pub fn owned_files(owner: Option<&str>) -> Range {
    let Some(owner) = owner.map(str::as_bytes) else {
        return table(b'l');
    };
    (key(b'l', &[owner, &[0]]), key(b'l', &[owner, &[1]]))
}

/// Lowest key behind an [`owned_file`] key, which is given without its first byte.
#[must_use]
pub fn behind_owned_file(position: &[u8]) -> Vec<u8> {
    key(b'l', &[position, &[0]])
}

/// Returns the owner and the hash of an [`owned_file`] key.
#[must_use]
pub fn parts_of_owned_file(key: &[u8]) -> Option<(&str, FileHash)> {
    let (owner, hash) = key.get(1..)?.split_last_chunk()?;
    let owner = std::str::from_utf8(owner.strip_suffix(&[0])?).ok()?;
    Some((owner, FileHash::new(*hash)))
}

/// Key of a file in the expiry index.
#[must_use]
pub fn file_expiry(time_ms: u64, hash: FileHash, owner: &str) -> Vec<u8> {
    let time = time_ms.to_be_bytes();
    key(b'r', &[&time, hash.as_bytes(), owner.as_bytes()])
}

/// Range of the expiry index of files, sorted by expiry time.
#[must_use]
pub fn file_expiries() -> Range {
    table(b'r')
}

/// Returns the time, the hash and the owner of a [`file_expiry`] key.
#[must_use]
pub fn parts_of_file_expiry(key: &[u8]) -> Option<(u64, FileHash, &str)> {
    let (time, file) = key.get(1..)?.split_first_chunk()?;
    let (hash, owner) = file.split_first_chunk()?;
    let owner = std::str::from_utf8(owner).ok()?;
    Some((u64::from_be_bytes(*time), FileHash::new(*hash), owner))
}

/// Key of a name that an owner has given to a file.
#[must_use]
pub fn file_name(owner: &str, name: &str) -> Vec<u8> {
    key(b'A', &[owner.as_bytes(), &[0], name.as_bytes()])
}

/// Key of a name of a file in the index by file.
#[must_use]
pub fn name_of_file(hash: FileHash, owner: &str, name: &str) -> Vec<u8> {
    let (owner, name) = (owner.as_bytes(), name.as_bytes());
    key(b'B', &[hash.as_bytes(), owner, &[0], name])
}

/// Range of the names of an owner's file.
#[must_use]
pub fn names_of_file(hash: FileHash, owner: &str) -> Range {
    let with = |end: u8| key(b'B', &[hash.as_bytes(), owner.as_bytes(), &[end]]);
    (with(0), with(1))
}

/// Returns the name in a [`name_of_file`] key.
#[must_use]
pub fn part_of_name_of_file(key: &[u8]) -> Option<&str> {
    let (_, name) = std::str::from_utf8(key.get(33..)?).ok()?.split_once('\0')?;
    Some(name)
}

/// Key of the totals of an owner's files.
#[must_use]
pub fn file_totals(owner: &str) -> Vec<u8> {
    key(b'y', &[owner.as_bytes()])
}

/// Key of a session's record.
#[must_use]
pub fn session(id: Uuid) -> Vec<u8> {
    key(b'T', &[id.as_bytes()])
}

/// Key of a session's current checkpoint.
#[must_use]
pub fn checkpoint(session: Uuid) -> Vec<u8> {
    key(b'W', &[session.as_bytes()])
}

/// Key of a problem that is shared with another owner.
#[must_use]
pub fn shared_problem(other: &str, owner: &str, name: &str) -> Vec<u8> {
    [shared_problems(other).0, problem(owner, name)].concat()
}

/// Range of the problems that are shared with an owner. Each key is its start and the key of the problem.
#[must_use]
pub fn shared_problems(other: &str) -> Range {
    (
        key(b'P', &[other.as_bytes(), &[0]]),
        key(b'P', &[other.as_bytes(), &[1]]),
    )
}

/// Key of the grades that `other`, or one of its end users, has got for an owner's problem.
#[must_use]
pub fn grades(owner: &str, problem: &str, other: &str, end_user: Option<&str>) -> Vec<u8> {
    let other = end_user.map_or_else(|| other.to_owned(), |name| format!("{other}\0{name}"));
    key(
        b'N',
        &[
            owner.as_bytes(),
            &[0],
            problem.as_bytes(),
            &[0],
            other.as_bytes(),
        ],
    )
}

/// Range of the grades for one problem of an owner, or for all of them.
#[must_use]
pub fn grades_of(owner: &str, problem: Option<&str>) -> Range {
    let path = problem.map_or_else(|| owner.to_owned(), |name| format!("{owner}\0{name}"));
    (
        key(b'N', &[path.as_bytes(), &[0]]),
        key(b'N', &[path.as_bytes(), &[1]]),
    )
}

/// Key of an environment.
#[must_use]
pub fn environment(owner: &str, name: &str) -> Vec<u8> {
    key(b'X', &[owner.as_bytes(), &[0], name.as_bytes()])
}

/// Range of the environments of an owner, or of all owners.
#[must_use]
pub fn environments(owner: Option<&str>) -> Range {
    match owner.map(str::as_bytes) {
        Some(owner) => (key(b'X', &[owner, &[0]]), key(b'X', &[owner, &[1]])),
        None => table(b'X'),
    }
}

/// Key of the number of an owner's environments.
#[must_use]
pub fn environment_count(owner: &str) -> Vec<u8> {
    key(b'Y', &[owner.as_bytes()])
}

/// Key of an environment that refers to an owner's file. No problem and no job begins with its `~`.
#[must_use]
pub fn file_of_environment(hash: FileHash, owner: &str, name: &str) -> Vec<u8> {
    key(
        b't',
        &[hash.as_bytes(), owner.as_bytes(), b"\0~", name.as_bytes()],
    )
}

/// Key of a token.
#[must_use]
pub fn token(hash: TokenHash) -> Vec<u8> {
    key(b'K', &[&[0], hash.as_bytes()])
}

/// Key of a token in the index by the request that has created it.
#[must_use]
pub fn token_request(request: TokenHash) -> Vec<u8> {
    key(b'K', &[&[2], request.as_bytes()])
}

/// Range of all tokens.
#[must_use]
pub fn tokens() -> Range {
    (vec![b'K', 0], vec![b'K', 1])
}

/// Key of the public key of a token in the nodes' files.
#[must_use]
pub fn file_token_key(hash: TokenHash) -> Vec<u8> {
    key(b'K', &[&[1], hash.as_bytes()])
}

/// Range of all those public keys.
#[must_use]
pub fn file_token_keys() -> Range {
    (vec![b'K', 1], vec![b'K', 2])
}

/// Key of a session in the index by owner.
#[must_use]
pub fn owned_session(owner: &str, id: Uuid) -> Vec<u8> {
    key(b'U', &[owner.as_bytes(), &[0], id.as_bytes()])
}

/// Returns the ID in a [`session`] or [`owned_session`] key.
#[must_use]
pub fn id_of_session(key: &[u8]) -> Option<Uuid> {
    key.last_chunk().copied().map(Uuid::from_bytes)
}

/// Key of a run in the index of its session.
#[must_use]
pub fn run(id: RunId) -> Vec<u8> {
    key(b'V', &[id.session.as_bytes(), &id.number.to_be_bytes()])
}

/// Range of the runs of a session, oldest first.
#[must_use]
pub fn runs(session: Uuid) -> Range {
    let session = session.as_bytes();
    (key(b'V', &[session]), key(b'V', &[session, &[u8::MAX; 5]]))
}

/// Key of a segment in an owner's history, which it has entered at `time_ms`.
#[must_use]
pub fn history(owner: &str, time_ms: u64, hash: FileHash) -> Vec<u8> {
    key(
        b'H',
        &[
            owner.as_bytes(),
            &[0],
            &time_ms.to_be_bytes(),
            hash.as_bytes(),
        ],
    )
}

/// Range of an owner's history, oldest segment first.
#[must_use]
pub fn history_of(owner: &str) -> Range {
    let owner = owner.as_bytes();
    (key(b'H', &[owner, &[0]]), key(b'H', &[owner, &[1]]))
}

/// Key of the totals of an owner's history.
#[must_use]
pub fn history_totals(owner: &str) -> Vec<u8> {
    key(b'H', &[owner.as_bytes()])
}

/// Key of the time at which a segment has entered an owner's history.
#[must_use]
pub fn history_since(hash: FileHash, owner: &str) -> Vec<u8> {
    key(b'J', &[hash.as_bytes(), owner.as_bytes()])
}

/// Key of the marker of a removed session that still has runs.
#[must_use]
pub fn removed_session(id: Uuid) -> Vec<u8> {
    key(b'Z', &[id.as_bytes()])
}

/// Range of these markers.
#[must_use]
pub fn removed_sessions() -> Range {
    table(b'Z')
}

/// Key of the number of an owner's sessions.
#[must_use]
pub fn sessions(owner: Option<&str>) -> Vec<u8> {
    key(b'C', &[owner.unwrap_or_default().as_bytes()])
}

/// Key of the stored size of an owner's sessions and of their last runs.
#[must_use]
pub fn session_bytes(owner: &str) -> Vec<u8> {
    key(b'C', &[owner.as_bytes(), &[0]])
}

/// Key of an owner's problem.
#[must_use]
pub fn problem(owner: &str, name: &str) -> Vec<u8> {
    key(b'p', &[owner.as_bytes(), &[0], name.as_bytes()])
}

/// Key of the number of an owner's problems.
#[must_use]
pub fn problem_count(owner: &str) -> Vec<u8> {
    problem(owner, "")
}

/// Range of the problems of an owner, or of all owners, and of their numbers.
#[must_use]
pub fn problems(owner: Option<&str>) -> Range {
    match owner.map(str::as_bytes) {
        Some(owner) => (key(b'p', &[owner, &[0]]), key(b'p', &[owner, &[1]])),
        // Skips the settings, whose key is the letter alone.
        None => (vec![b'p', 0], vec![b'p' + 1]),
    }
}

/// Lowest key behind a [`problem`] key, which is given without its first byte.
#[must_use]
pub fn behind_problem(position: &[u8]) -> Vec<u8> {
    key(b'p', &[position, &[0]])
}

/// Returns the owner and the name of a [`problem`] key.
#[must_use]
pub fn parts_of_problem(key: &[u8]) -> Option<(&str, &str)> {
    std::str::from_utf8(key.get(1..)?).ok()?.split_once('\0')
}
