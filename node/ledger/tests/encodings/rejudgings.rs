//! Samples of rejudgings, and of the commands and replies about them.

use quorun_ledger::rejudging::{
    Judgement, NewJob, Phase, RejudgedJob, Rejudging, RejudgingId, Selection, VerdictChange,
};
use quorun_ledger::{Command, Rejection, Reply};
use quorun_model::codec::encode;
use quorun_model::{Limits, StoredContent, Verdict};

use super::values::full_result;
use crate::common::{file, id};

fn selection() -> Selection {
    Selection {
        owner: Some("o".to_owned()),
        jobs: vec![id(1)],
        problems: ["sum".to_owned()].into(),
        languages: ["c".to_owned()].into(),
        labels: ["l".to_owned()].into(),
        verdicts: [Verdict::WrongAnswer].into(),
        from_ms: Some(1),
        until_ms: Some(2),
    }
}

fn judgement() -> Judgement {
    Judgement {
        verdict: Verdict::WrongAnswer,
        judged: full_result().outcome.judged,
    }
}

pub fn sample(name: &str) -> Option<Vec<u8>> {
    let rejudging = RejudgingId::from_u128(7);
    Some(match name {
        "rejudging" => encode(&Rejudging {
            selection: selection(),
            created_ms: 1 << 40,
            steady_ms: None,
            phase: Phase::Applying,
            behind: Some(id(1)),
            jobs: 3,
            finished: 2,
            changed: 1,
            verdicts: vec![VerdictChange {
                before: Verdict::WrongAnswer,
                after: Verdict::Accepted,
                jobs: 1,
            }],
            superseded: 0,
            without_program: 0,
        }),
        "superseded-rejudging" => encode(&Rejudging {
            superseded: 1,
            ..Rejudging::default()
        }),
        "rejudged-job" => encode(&RejudgedJob {
            job: id(2),
            before: judgement(),
            after: Some(judgement()),
            assessment: None,
        }),
        "rejudge" => encode(&Command::Rejudge {
            id: rejudging,
            selection: Box::new(selection()),
        }),
        "rejudge-jobs" => encode(&Command::RejudgeJobs {
            id: rejudging,
            behind: Some(id(1)),
            jobs: vec![NewJob {
                environment: None,
                id: id(3),
                of: id(2),
                requires: Vec::new(),
                manifest: Some(StoredContent {
                    hash: file(7),
                    size: 300,
                }),
                limits: Some(Limits::default()),
            }],
            next: Some(id(2)),
        }),
        "settle-rejudging" => encode(&Command::SettleRejudging {
            id: rejudging,
            apply: true,
        }),
        "continue-rejudging" => encode(&Command::ContinueRejudging {
            id: rejudging,
            limit: 500,
        }),
        "rejudging-changed" => encode(&Reply::RejudgingChanged),
        "unknown-rejudging" => encode(&Reply::Rejected(Rejection::UnknownRejudging)),
        "too-many-rejudgings" => encode(&Reply::Rejected(Rejection::TooManyRejudgings {
            limit: 1_000,
        })),
        "file-needed" => encode(&Reply::Rejected(Rejection::FileNeeded)),
        _ => return None,
    })
}
