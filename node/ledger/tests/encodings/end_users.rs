//! Samples of the records of end users and usage, and of the commands and replies about them.

use quorun_ledger::codec::encode;
use quorun_ledger::owner::{EndUserLoad, Removed};
use quorun_ledger::usage::{Meter, OwnerUsage, Usage};
use quorun_ledger::{Command, OwnerQueue, Rejection, Reply};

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
            turns: [OwnerQueue { jobs: 1, last: 2 }; 3],
        }),
        "end-user-busy" => encode(&Reply::Rejected(Rejection::EndUserBusy {
            name,
            jobs: 1,
            limit: 2,
        })),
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
