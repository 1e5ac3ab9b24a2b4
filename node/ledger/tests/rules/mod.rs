//! Tests of the ledger's rules, one behaviour each.

mod attempts;
mod callbacks;
mod capabilities;
mod containers;
mod declines;
mod end_users;
mod gate;
mod grades;
mod identity;
mod lists;
mod members;
mod needed_files;
mod notices;
mod problems;
mod queue;
mod rejudgings;
mod released;
mod requirements;
mod retention;
mod salvage;
mod session_bytes;
mod session_records;
mod sessions;
mod shares;
mod storage_wait;
mod submissions;
mod time;
mod tokens;
mod usage;

use quorun_ledger::{Command, Submission};
use quorun_model::{IdempotencyKey, JobId, JobSpec, JobState, Owner};

use crate::common::{Ledger, id, spec};

fn with_key(n: u8, key: &str, fingerprint: u8) -> Command {
    Command::Submit {
        id: id(n),
        spec: spec("python"),
        key: Some(IdempotencyKey {
            key: key.to_owned(),
            fingerprint: [fingerprint; 16],
        }),
    }
}

fn state_of(ledger: &Ledger, n: u8) -> JobState {
    ledger.view().job(id(n)).unwrap().unwrap().state
}

fn owned(n: u8, owner: &str, key: Option<&str>) -> Command {
    Command::Submit {
        id: id(n),
        spec: JobSpec {
            owner: Some(Owner {
                name: owner.to_owned(),
                max_jobs: Some(3),
                queue_percent: None,
            }),
            ..spec("python")
        },
        key: key.map(|key| IdempotencyKey {
            key: key.to_owned(),
            fingerprint: [1; 16],
        }),
    }
}

fn submission(command: Command) -> Submission {
    let Command::Submit { id, spec, key } = command else {
        panic!("not a submission")
    };
    Submission { id, spec, key }
}

/// Returns a job ID for a number. Unlike [`id`], it is not limited to 256 jobs.
fn numbered(number: u64) -> JobId {
    JobId::from_slice(&u128::from(number).to_be_bytes()).unwrap()
}
