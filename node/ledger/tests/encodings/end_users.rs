//! Samples of the records of end users and usage, and of the commands and replies about them.

use quorun_ledger::owner::{EndUserLoad, FileCharge, Removed};
use quorun_ledger::usage::{Meter, OwnerUsage, Usage};
use quorun_ledger::{Command, OwnerQueue, Rejection, Reply};
use quorun_model::StoredContent;
use quorun_model::codec::encode;

use crate::common::{file, id};

pub fn sample(sample: &str) -> Option<Vec<u8>> {
    let owner = "o".to_owned();
    let name = "u".to_owned();
    let used = Usage {
        jobs: 1,
        cpu_us: 2,
        session_ms: 3,
    };
    Some(match sample {
        "end-user-load" => encode(&EndUserLoad {
            unfinished: 3,
            bytes: 0,
            turns: [OwnerQueue { jobs: 1, last: 2 }; 3],
        }),
        "end-user-busy" => encode(&Reply::Rejected(Rejection::EndUserBusy {
            name,
            jobs: 1,
            limit: 2,
        })),
        "end-user-bytes" => encode(&EndUserLoad {
            bytes: 1,
            ..EndUserLoad::default()
        }),
        "file-charge" => encode(&FileCharge {
            end_user: name,
            is_common: true,
        }),
        "file-share" => encode(&Reply::Rejected(Rejection::FileShare {
            bytes: 1,
            limit: 2,
        })),
        "queue-share" => encode(&Reply::Rejected(Rejection::QueueShare { name, jobs: 1 })),
        "preempt" => encode(&Command::Preempt {
            job: id(1),
            attempt: 2,
            successor: id(3),
        }),
        "store-end-user-file" => encode(&Command::StoreEndUserFile {
            owner,
            end_user: name,
            content: StoredContent {
                hash: file(1),
                size: 2,
            },
            retention_ms: 3,
            max_bytes: 4,
        }),
        "remove-end-user" => encode(&Command::RemoveEndUser {
            owner,
            name,
            limit: 2,
        }),
        "end-user-removed" => encode(&Reply::EndUserRemoved(Removed::default())),
        "owner-usage" => encode(&OwnerUsage {
            named: used,
            end_users: 4,
            rest: used,
            expires_ms: 5,
        }),
        "meter" => encode(&Meter {
            owner,
            end_user: Some(name),
            counted_ms: 5,
        }),
        "settle-usage" => encode(&Command::SettleUsage { limit: 2 }),
        _ => return None,
    })
}
