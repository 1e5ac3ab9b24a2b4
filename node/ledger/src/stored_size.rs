//! Stored size of jobs. The limits of the queue and of finished jobs apply to it.
//!
//! The stored size of a job is the encoded size of its records and their keys, plus a fixed
//! overhead for every record and index entry. So it covers everything that a client can make long,
//! including fields that later versions add. Fields that change during a job's life but have a
//! bounded size, such as times and queue positions, always count with their maximum. The stored
//! size therefore changes only when data is added to the job: its submission, its result, or an
//! attempt to deliver its callback.

use quorun_model::callback::{Callback, DeliveryAttempt};
use quorun_model::codec::encoded_len;
use quorun_model::job::{JobSpec, Outcome, Output};

use crate::session::SessionSettings;

/// Overhead of a record besides its key and value, in bytes: lengths, a checksum, its share of an
/// index.
const RECORD: u64 = 32;
/// Size of a key with a letter and a job ID, in bytes.
const JOB_KEY: u64 = 17;
/// Size of a key with a letter, a time and a job ID, in bytes.
const TIME_KEY: u64 = 25;
/// Maximum size of a job's record, in bytes, without the fields that are counted separately.
const JOB: u64 = 320;
/// Maximum size of a delivery's record, in bytes, without the fields that are counted separately.
const DELIVERY: u64 = 96;
/// Size of an idempotency key's record, in bytes.
const KEY_VALUE: u64 = 96;
/// Maximum size that the job adds to an older one's record when its result replaces that one's, in
/// bytes.
pub const REPLACEMENT: u64 = 224;
/// Overhead of an encoded string, in bytes.
const TEXT: u64 = 5;

const fn text(text: &str) -> u64 {
    text.len() as u64 + TEXT
}

/// Returns the size of a submission's records, in bytes. See the [module documentation](self).
#[must_use]
pub fn of_submission(spec: &JobSpec, key: Option<&str>) -> u64 {
    let owner = spec.owner_name();
    let submitted = RECORD + JOB_KEY + encoded_len(spec);
    let labels: u64 = spec.labels.iter().map(|label| text(label)).sum();
    let requires: u64 = spec
        .requires
        .iter()
        .map(|requirement| text(requirement))
        .sum();
    let of_job =
        text(&spec.language) + labels + requires + key.map_or(0, text) + owner.map_or(0, text);
    let problem = spec.problem.as_ref();
    let of_job = of_job
        + problem.map_or(0, |problem| text(&problem.name) + text("problem"))
        + spec.environment.as_ref().map_or(0, |own| {
            text("environment") + encoded_len(&(&own.name, uuid::Uuid::nil()))
        })
        + spec
            .rejudge
            .map_or(0, |job| encoded_len(&job) + text("rejudge"))
        + spec
            .session
            .as_ref()
            .map_or(0, |session| RECORD + 2 * encoded_len(session))
        + spec
            .run
            .as_ref()
            .map_or(0, |run| 2 * encoded_len(&run.provider));
    let job = RECORD + JOB_KEY + JOB + of_job;
    // A job has at most two of these at a time. A queued job has a queue entry, a running one an
    // attempt of its node, and a finished one entries in the expiry and age indexes.
    let index_entries = 2 * (RECORD + TIME_KEY + TEXT) + text(&spec.language) + requires;
    let of_key = key.map_or(0, |key| {
        RECORD + text(key) + owner.map_or(0, text) + KEY_VALUE
    });
    let owned = owner.map_or(0, |owner| RECORD + JOB_KEY + text(owner) + TEXT);
    let delivery = spec.callback.as_ref().map_or(0, of_delivery);
    let of_end_user = spec.end_user.as_deref().map_or(0, |name| {
        let entry = RECORD + TIME_KEY + owner.map_or(0, text);
        let turn = entry + JOB_KEY + text(&spec.language) + requires;
        text("end_user") + text(name) + (entry + text(name)) + turn
    });
    submitted + job + index_entries + of_key + owned + delivery + of_end_user
}

/// Counts the delivery's record and its entry in the index by due time, which contains the host.
fn of_delivery(callback: &Callback) -> u64 {
    let url = text(&callback.url);
    (RECORD + JOB_KEY + DELIVERY + url) + (RECORD + TIME_KEY + url)
}

/// Returns the size of a session's record and of its entry in the index by owner, in bytes.
#[must_use]
pub fn of_session(settings: &SessionSettings) -> u64 {
    2 * (RECORD + JOB_KEY) + encoded_len(settings)
}

/// Returns the size of a grade's program or report, in bytes.
pub(crate) fn of_grade_part(part: &impl serde::Serialize) -> u64 {
    RECORD + 2 * JOB_KEY + encoded_len(part)
}

/// Returns the size that a result adds to a job's records, in bytes.
#[must_use]
pub fn of_result(outcome: &Outcome, output: &Output) -> u64 {
    RECORD + JOB_KEY + encoded_len(output) + encoded_len(outcome)
}

/// Returns the size that an attempt to deliver the callback adds to a job's records, in bytes.
#[must_use]
pub fn of_attempt(attempt: &DeliveryAttempt) -> u64 {
    encoded_len(attempt)
}
