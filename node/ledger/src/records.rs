//! List of the types whose encoding is compiled in this crate. See [`Record`].

use bytes::Bytes;
use quorun_model::callback::Delivery;
use quorun_model::checkpoint::Checkpoint;
use quorun_model::codec::{DecodeError, decode, encode};
use quorun_model::file::{FileHash, FileTotals, StoredFile};
use quorun_model::job::{Job, JobId, JobSpec, Output};
use quorun_model::language::LanguageEntry;
use uuid::Uuid;

use crate::command::{Batch, Command, Reply};
use crate::environment::Environment;
use crate::event::Event;
use crate::fair_queue::FairQueue;
use crate::grades::released::ReleasedGrades;
use crate::grades::{Grade, GradeTotals, Migration, Report};
use crate::node::{Admission, Node};
use crate::owner::{EndUserLoad, FileCharge, OwnerLoad};
use crate::problem::{Manifest, Problem};
use crate::record::Record;
use crate::rejudging::{RejudgedJob, Rejudging};
use crate::session::Session;
use crate::settings::Settings;
use crate::token::{StoredToken, TokenKey, TokenTotals};
use crate::usage::{Meter, OwnerUsage, Usage};
use crate::view::KeyRecord;

macro_rules! records {
    ($($type:ty),+ $(,)?) => {$(
        impl Record for $type {
            fn to_record(&self) -> Vec<u8> {
                encode(self)
            }

            fn from_record(bytes: &[u8]) -> Result<Self, DecodeError> {
                decode(bytes)
            }
        }
    )+};
}

records! {
    (),
    u32,
    u64,
    String,
    Bytes,
    Uuid,
    Vec<(FileHash, FileHash)>,
    JobId,
    Admission,
    Batch,
    Checkpoint,
    Command,
    Delivery,
    EndUserLoad,
    Environment,
    Event,
    FairQueue,
    FileCharge,
    FileHash,
    FileTotals,
    Grade,
    GradeTotals,
    Migration,
    ReleasedGrades,
    Report,
    LanguageEntry,
    Job,
    JobSpec,
    KeyRecord,
    Manifest,
    Meter,
    Node,
    Output,
    OwnerLoad,
    OwnerUsage,
    Usage,
    Problem,
    RejudgedJob,
    Rejudging,
    Reply,
    Session,
    Settings,
    StoredFile,
    StoredToken,
    TokenKey,
    TokenTotals,
}
