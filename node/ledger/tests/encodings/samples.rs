//! Samples of the golden files, by name.

use std::error::Error;

use quorun_ledger::{
    Admission, AgeIndex, Batch, Command, Completion, Counters, OwnerLoad, QueueBound, Rejection,
    Reply, Settings, SizeMethod, Submission, SubmissionResult,
};
use quorun_model::codec::encode;
use quorun_model::{
    Checker, Delivery, DeliveryState, FileTotals, IdempotencyKey, JobSpec, LanguageEntry, Pinned,
    Priority, RULES_FAIR_QUEUE, RULES_STORED_SIZE, StoredFile,
};

use super::values::{
    calls_spec, checked_by, compiled_spec, complete_with_files, connected_definition,
    connected_output, connected_submit, contest_output, contest_spec, demanding_definition,
    demanding_submit, floats, fresh_spec, full_attempt, full_complete, full_definition,
    full_result, full_settings, full_spec, full_submit, judged_complete, judged_spec, labelled_up,
    lived, owned_submit, templated_definition, words,
};
use super::{end_users, problems, rejudgings, sessions, tokens};
use crate::common::{
    Ledger, complete, file, id, language, node_up, result, spec, submit, submit_of, submit_with,
};

pub fn sample(name: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    if let Some(command) = sample_command(name) {
        return Ok(encode(&command));
    }
    if let Some(reply) = sample_reply(name) {
        return Ok(encode(&reply));
    }
    if let Some(bytes) = problems::sample(name)
        .or_else(|| end_users::sample(name))
        .or_else(|| rejudgings::sample(name))
        .or_else(|| tokens::sample(name))
        .or_else(|| sessions::sample(name))
    {
        return Ok(bytes);
    }
    let ledger = lived();
    let view = ledger.view();
    Ok(match name {
        "identify" => encode(&Command::Identify {
            identity: uuid::Uuid::from_u128(7),
        }),
        "forget-files" => encode(&Command::ForgetFiles {
            files: vec![file(7)],
            until_ms: 1 << 40,
        }),
        "batch" => encode(&Batch {
            time_ms: 1 << 40,
            stopwatch: None,
            eligible: [1, 300].into(),
            queue: None,
            commands: vec![submit(1), Command::Cancel { job: id(2) }],
        }),
        "empty-batch" => encode(&Batch {
            time_ms: 0,
            stopwatch: None,
            eligible: [].into(),
            queue: None,
            commands: Vec::new(),
        }),
        "bounded-batch" => encode(&Batch {
            time_ms: 0,
            stopwatch: None,
            eligible: [].into(),
            queue: Some(QueueBound {
                jobs: 100,
                bytes: 1 << 30,
            }),
            commands: Vec::new(),
        }),
        "job" => encode(&view.job(id(1))?),
        "queued-job" => encode(&view.job(id(2))?),
        "running-job" => encode(&view.job(id(3))?),
        "spec" => encode(&full_spec()),
        "plain-spec" => encode(&spec("c")),
        "judged-spec" => encode(&judged_spec()),
        "exact-spec" => encode(&checked_by(Checker::Exact)),
        "tokens-spec" => encode(&checked_by(Checker::Tokens)),
        "floats-spec" => encode(&checked_by(floats())),
        "words-spec" => encode(&checked_by(words())),
        "contest-spec" => encode(&contest_spec()),
        "calls-spec" => encode(&calls_spec()),
        "contest-output" => encode(&contest_output()),
        "compiled-spec" => encode(&compiled_spec()),
        "compiled-job" => {
            let mut ledger = Ledger::released();
            ledger.run(sample_command("submit-compiled").ok_or("no such command")?);
            encode(&ledger.view().job(id(1))?)
        }
        "output" => encode(&full_result().output),
        "plain-output" => encode(&result("x").output),
        "node" => encode(&view.node(1)?),
        "labelled-node" => {
            let mut ledger = Ledger::released();
            ledger.run(labelled_up());
            encode(&ledger.view().node(1)?)
        }
        "demanding-job" => {
            let mut ledger = Ledger::released();
            ledger.run(demanding_submit());
            encode(&ledger.view().job(id(1))?)
        }
        "connected-output" => encode(&connected_output()),
        "key" => encode(&view.key(None, "k")?),
        "admission" => encode(&Admission {
            worker_node: false,
            peer: "a:1".to_owned(),
            http: "a:2".to_owned(),
        }),
        "owned-job" => {
            let mut ledger = Ledger::released();
            ledger.run(owned_submit());
            encode(&ledger.view().job(id(1))?)
        }
        "owner-load" => encode(&OwnerLoad {
            unfinished: 3,
            queued: 2,
            queued_bytes: 1 << 20,
            ..OwnerLoad::default()
        }),
        "owner-turns" => encode(&with_turns().view().owner_load("o")?),
        "rounds" => with_turns().view().counters()?.encode(),
        "settings" => encode(&full_settings()),
        "delivery" => encode(&Delivery {
            url: "https://host/path".to_owned(),
            state: DeliveryState::Pending,
            due_ms: Some(1),
            attempts: vec![full_attempt()],
        }),
        "counters" => view.counters()?.encode(),
        "levels" => encode(&levels()?),
        "begun-ages" => encode(&Counters {
            ages: AgeIndex::Begun {
                seen: id(1),
                last: id(2),
            },
            ..Counters::default()
        }),
        "kept-ages" => encode(&Counters {
            ages: AgeIndex::Kept,
            ..Counters::default()
        }),
        "begun-weights" => Counters {
            weights: SizeMethod::Begun {
                seen: id(1),
                last: id(2),
            },
            undelivered_bytes: 300,
            rules: RULES_STORED_SIZE,
            ..Counters::default()
        }
        .encode(),
        "records-weights" => Counters {
            weights: SizeMethod::Records,
            rules: RULES_STORED_SIZE,
            ..Counters::default()
        }
        .encode(),
        "pinned-spec" => encode(&JobSpec {
            definition: Some(Box::new(Pinned::new(&full_definition()))),
            ..spec("zig")
        }),
        "pinned-job" => {
            let mut ledger = Ledger::released();
            let spec = JobSpec {
                definition: Some(Box::new(Pinned::new(&full_definition()))),
                ..spec("zig")
            };
            ledger.run(Command::Submit {
                id: id(1),
                spec,
                key: None,
            });
            encode(&ledger.view().job(id(1))?)
        }
        "language" => encode(&LanguageEntry {
            version: 8,
            changed_ms: 1 << 40,
            disabled: true,
            definition: Some(full_definition()),
        }),
        "stored-file" => encode(&stored_file()),
        "file-totals" => encode(&FileTotals {
            files: 3,
            bytes: 1 << 40,
        }),
        "plain-language" => encode(&LanguageEntry {
            version: 8,
            changed_ms: 9,
            disabled: false,
            definition: None,
        }),
        other => return Err(format!("there is no sample {other}").into()),
    })
}

const fn stored_file() -> StoredFile {
    StoredFile {
        size: 1 << 30,
        created_ms: 1 << 40,
        expires_ms: (1 << 40) + 1,
    }
}

/// A ledger with a purged job, and with queued jobs of owners that take turns.
fn with_turns() -> Ledger {
    let mut ledger = Ledger::released();
    ledger.run(submit(1));
    // The counters name the rules, and their bytes are those of the rules 5.
    for commands in crate::common::begin_rules().into_iter().take(5) {
        ledger.batch(commands);
    }
    ledger.run(node_up(1, 1, 2));
    for n in 2..=7 {
        let owner = (n % 2 == 0).then_some("o");
        ledger.run(submit_of(id(n), owner, Priority::Normal));
    }
    ledger.run(submit_of(id(8), Some("o"), Priority::Low));
    ledger.run(Command::Cancel { job: id(7) });
    ledger.run(Command::Purge { job: id(7) });
    ledger
}

/// The counters of a ledger with jobs in every level, some of which were served.
fn levels() -> Result<Counters, Box<dyn Error>> {
    let mut ledger = Ledger::released();
    let levels = [Priority::Low, Priority::Normal, Priority::High];
    let submit = |n: u8| submit_with(id(n), levels[usize::from(n) % 3]);
    ledger.batch((1..=9).map(submit).collect());
    ledger.run(node_up(1, 1, 2));
    Ok(ledger.view().counters()?)
}

fn sample_command(name: &str) -> Option<Command> {
    Some(match name {
        "submit" => full_submit(),
        "owned-submit" => owned_submit(),
        "plain-submit" => submit(1),
        "submit-all" => Command::SubmitAll {
            jobs: vec![
                Submission {
                    id: id(1),
                    spec: full_spec(),
                    key: Some(IdempotencyKey {
                        key: "k".to_owned(),
                        fingerprint: [7; 16],
                    }),
                },
                Submission {
                    id: id(2),
                    spec: spec("c"),
                    key: None,
                },
            ],
        },
        "submit-compiled" => Command::submit_all(vec![Submission {
            id: id(1),
            spec: compiled_spec(),
            key: None,
        }]),
        "submit-fresh" => Command::submit_all(vec![Submission {
            id: id(1),
            spec: fresh_spec(),
            key: None,
        }]),
        "callback-tried" => Command::CallbackTried {
            job: id(1),
            attempt: 2,
            outcome: full_attempt(),
            retry_ms: Some(3),
        },
        "callback-again" => Command::CallbackAgain { job: id(1) },
        "assign" => Command::Assign {
            job: id(1),
            node: 2,
        },
        "complete" => full_complete(),
        "complete-with-files" => complete_with_files(),
        "judged-complete" => judged_complete(),
        "plain-complete" => complete(1, 1, 1, "x"),
        "release" => Command::Release {
            job: id(1),
            attempt: 1,
            node: 2,
            reason: "no engine".to_owned(),
        },
        "cancel" => Command::Cancel { job: id(1) },
        "cancel-attempt" => Command::CancelAttempt {
            job: id(1),
            attempt: 2,
            output: Box::default(),
        },
        "up" => node_up(1, 2, 3),
        "labelled-up" => labelled_up(),
        "submit-demanding" => demanding_submit(),
        "submit-connected" => connected_submit(),
        "lost" => Command::NodeLost {
            node: 1,
            incarnation: 2,
        },
        "drain" => Command::Drain {
            node: 1,
            draining: true,
        },
        "admit" => Command::Admit {
            worker_node: false,
            peer: "a:1".to_owned(),
            http: "a:2".to_owned(),
            floor: 3,
        },
        "remove" => Command::Remove { node: 1 },
        "configure" => Command::Configure {
            settings: full_settings(),
        },
        "plain-configure" => Command::Configure {
            settings: Settings::default(),
        },
        "set-language" => Command::SetLanguage {
            image: "zig:0.15".to_owned(),
            language: Box::new(full_definition().language),
            disabled: true,
            expected: Some(3),
        },
        "plain-set-language" => Command::SetLanguage {
            image: "x".to_owned(),
            language: Box::new(language("x")),
            disabled: false,
            expected: None,
        },
        "set-templated-language" => Command::SetLanguage {
            image: "x".to_owned(),
            language: Box::new(templated_definition()),
            disabled: false,
            expected: None,
        },
        "set-connected-language" => Command::SetLanguage {
            image: "x".to_owned(),
            language: Box::new(connected_definition()),
            disabled: false,
            expected: None,
        },
        "set-demanding-language" => Command::SetLanguage {
            image: "x".to_owned(),
            language: Box::new(demanding_definition()),
            disabled: false,
            expected: None,
        },
        "disable-language" => Command::DisableLanguage {
            name: "x".to_owned(),
            disabled: true,
            expected: Some(0),
        },
        "remove-language" => Command::RemoveLanguage {
            name: "x".to_owned(),
            expected: None,
        },
        "expire" => Command::Expire {
            limit: 1,
            keep_bytes: u64::MAX,
        },
        "order-by-age" => Command::OrderByAge { limit: 300 },
        "reweigh" => Command::Reweigh { limit: 300 },
        "begin" => Command::Begin {
            rules: RULES_FAIR_QUEUE,
        },
        "purge" => Command::Purge { job: id(1) },
        "expire-oldest" => Command::ExpireOldest {
            limit: 300,
            finished_ms: 1 << 40,
            keep_bytes: 1 << 30,
        },
        "store-file" => Command::StoreFile {
            owner: "o".to_owned(),
            hash: file(7),
            size: 1 << 30,
            retention_ms: 1_000,
            max_bytes: 1 << 40,
            name: None,
        },
        "keep-file" => Command::KeepFile {
            owner: String::new(),
            hash: file(7),
            retention_ms: 1_000,
        },
        "remove-file" => Command::RemoveFile {
            only: Some("o".to_owned()),
            hash: file(7),
        },
        "remove-file-of-all" => Command::RemoveFile {
            only: None,
            hash: file(7),
        },
        "expire-files" => Command::ExpireFiles { limit: 500 },
        _ => return None,
    })
}

fn sample_reply(name: &str) -> Option<Reply> {
    let rejected = |rejection| Some(Reply::Rejected(rejection));
    Some(match name {
        "submitted" => Reply::Submitted {
            job: id(1),
            joined: true,
        },
        "submitted-all" => Reply::SubmittedAll {
            jobs: vec![SubmissionResult {
                job: id(1),
                joined: true,
            }],
        },
        "assigned" => Reply::Assigned { attempt: 1 },
        "committed" => Reply::Completed(Completion::Committed),
        "fenced" => Reply::Completed(Completion::Fenced),
        "cancelled" => Reply::Cancelled,
        "callback-due" => Reply::CallbackDue,
        "node-reply" => Reply::Node { requeued: 1 },
        "admitted" => Reply::Admitted { node: 1 },
        "configured" => Reply::Configured,
        "language-set" => Reply::LanguageSet { version: 1 },
        "language-removed" => Reply::LanguageRemoved,
        "unknown-language" => return rejected(Rejection::UnknownLanguage),
        "language-changed" => return rejected(Rejection::LanguageChanged { version: 1 }),
        "name-taken" => {
            return rejected(Rejection::NameTaken {
                word: "a".to_owned(),
                language: "b".to_owned(),
            });
        }
        "too-many-languages" => return rejected(Rejection::TooManyLanguages { limit: 2 }),
        "expired" => Reply::Expired { jobs: 1 },
        "ordered" => Reply::Ordered { jobs: 300 },
        "reweighed" => Reply::Reweighed { jobs: 300 },
        "begun" => Reply::Begun {
            rules: RULES_FAIR_QUEUE,
        },
        "purged" => Reply::Purged,
        "file-stored" => Reply::FileStored {
            file: stored_file(),
            created: true,
        },
        "file-removed" => Reply::FileRemoved,
        "unknown-file" => return rejected(Rejection::UnknownFile),
        "file-quota" => {
            return rejected(Rejection::FileQuota {
                bytes: 300,
                limit: 400,
            });
        }
        "not-finished" => return rejected(Rejection::NotFinished),
        "undelivered" => return rejected(Rejection::Undelivered),
        "unknown-job" => return rejected(Rejection::UnknownJob),
        "unknown-node" => return rejected(Rejection::UnknownNode),
        "already-finished" => return rejected(Rejection::AlreadyFinished),
        "key-conflict" => return rejected(Rejection::KeyConflict { job: id(1) }),
        "not-queued" => return rejected(Rejection::NotQueued),
        "node-removed" => return rejected(Rejection::NodeRemoved),
        "queue-full" => return rejected(Rejection::QueueFull { jobs: 2, limit: 2 }),
        "queue-heavy" => {
            return rejected(Rejection::QueueHeavy {
                bytes: 300,
                limit: 400,
            });
        }
        "too-many-requirements" => {
            return rejected(Rejection::TooManyRequirements { limit: 2 });
        }
        "owner-busy" => return rejected(Rejection::OwnerBusy { jobs: 2, limit: 2 }),
        "owner-queue-full" => return rejected(Rejection::OwnerQueueFull { jobs: 2, limit: 2 }),
        "owner-queue-heavy" => {
            return rejected(Rejection::OwnerQueueHeavy {
                bytes: 300,
                limit: 400,
            });
        }
        "not-deliverable" => return rejected(Rejection::NotDeliverable),
        "no-room" => return rejected(Rejection::NoRoom),
        "stale-incarnation" => return rejected(Rejection::StaleIncarnation { current: 1 }),
        _ => return None,
    })
}
