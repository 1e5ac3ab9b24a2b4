//! Samples of problems, and of the commands and replies about them.

use quorun_ledger::grades::released::{ReleasedGrade, ReleasedGrades};
use quorun_ledger::grades::{Assessment, Grade, Keeping, Quota};
use quorun_ledger::{Command, Manifest, Problem, ProblemContent, ProblemLimits, Rejection, Reply};
use quorun_model::StoredContent;
use quorun_model::codec::encode;
use quorun_model::job::{JobEnvironment, Judged, Judgement, PinnedBuild, Verdict};

use super::values::judged_spec;
use crate::common::{file, id};

fn content() -> ProblemContent {
    ProblemContent {
        has_signature: false,
        judging: None,
        discards_programs: false,
        shared_with: [].into(),
        labels: [].into(),
        title: Some("Sum".to_owned()),
        tests: 2,
        manifest: StoredContent {
            hash: file(7),
            size: 300,
        },
        files: vec![file(8)],
    }
}

pub fn sample(name: &str) -> Option<Vec<u8>> {
    let (owner, own_name) = ("o".to_owned(), "sum".to_owned());
    Some(match name {
        "problem" => encode(&Problem {
            version: 2,
            created_ms: 1 << 40,
            changed_ms: 1 << 41,
            content: content(),
        }),
        "manifest" => encode(&Manifest {
            statement: None,
            statement_format: None,
            starter: Vec::new(),
            pictures: Vec::new(),
            limits: ProblemLimits {
                cpu_ms: Some(1_000),
                time_factors: [("python".to_owned(), 3_000)].into(),
                ..ProblemLimits::default()
            },
            included: [("c".to_owned(), judged_spec().files)].into(),
            judging: judged_spec(),
            compile_args: [].into(),
            languages: vec!["c".to_owned()],
            answers: true,
            drivers: false,
            discards_programs: false,
        }),
        "grades" => encode(&ReleasedGrades {
            problem: own_name,
            end_user: None,
            owner,
            grades: vec![ReleasedGrade {
                job: id(3),
                submitted_ms: 1 << 40,
                result: Some(Judgement {
                    verdict: Verdict::WrongAnswer,
                    judged: Some(Judged::of(&judged_spec().tests, &[], &[]).0),
                }),
                manifest: Some(file(7)),
            }],
            dropped: 2,
        }),
        "grade" => encode(&Grade {
            id: id(3),
            owner,
            end_user: "u".to_owned(),
            author: "a".to_owned(),
            problem: own_name,
            series: id(1),
            submitted_ms: 1 << 40,
            language: Some("c".to_owned()),
            labels: vec!["l".to_owned()],
            job: id(4),
            result: None,
            assessment: Assessment::default(),
            program: Keeping::OverQuota,
            bytes: 0,
            dropped: 2,
        }),
        "tidy-grades" => encode(&Command::TidyGrades {
            limit: 1,
            owner,
            quota: Quota {
                grades: 2,
                bytes: 3,
            },
        }),
        "store-problem" => encode(&Command::StoreProblem {
            owner,
            name: own_name,
            content: Box::new(content()),
        }),
        "change-problem" => encode(&Command::ChangeProblem {
            owner,
            name: own_name,
            base: Some(2),
            content: Some(Box::new(content())),
        }),
        "problem-changed" => encode(&quorun_ledger::Rejection::ProblemChanged { version: 2 }),
        "remove-problem" => encode(&Command::RemoveProblem {
            owner,
            name: own_name,
        }),
        "problem-stored" => encode(&Reply::ProblemStored {
            version: 2,
            created: false,
        }),
        "problem-removed" => encode(&Reply::ProblemRemoved),
        "job-environment" => encode(&JobEnvironment {
            name: "e".to_owned(),
            owner: Some("a".to_owned()),
            build: Some(PinnedBuild {
                id: uuid::Uuid::nil(),
                image: "i".to_owned(),
                result: content().manifest,
                segments: vec![file(8)],
            }),
        }),
        "unknown-problem" => encode(&Reply::Rejected(Rejection::UnknownProblem)),
        "too-many-problems" => encode(&Reply::Rejected(Rejection::TooManyProblems {
            limit: 10_000,
        })),
        _ => return None,
    })
}
