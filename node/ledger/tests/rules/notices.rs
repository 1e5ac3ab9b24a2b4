//! Notices and awaited resources, with and without nodes that know only their texts.

use quorun_ledger::Command;
use quorun_model::{
    Job, JobResult, Notice, Outcome, RULES_ATTEMPTS, RULES_EDITS, RULES_HEALTH,
    RULES_SAFE_DEFAULTS, Resource, Verdict,
};

use crate::common::{Ledger, begin_rules, complete, id, node_up, result, submit};

/// Returns a ledger with these rules in which job 1 runs.
fn running_under(rules: u32) -> Ledger {
    let mut ledger = Ledger::released();
    for commands in begin_rules().into_iter().take(rules as usize) {
        ledger.batch(commands);
    }
    ledger.run(node_up(1, 1, 1));
    ledger.run(submit(1));
    ledger
}

fn job(ledger: &Ledger) -> Job {
    ledger.view().job(id(1)).unwrap().unwrap()
}

fn store(rules: u32, result: JobResult) -> Outcome {
    let mut ledger = running_under(rules);
    ledger.run(Command::Complete {
        job: id(1),
        attempt: 1,
        node: 1,
        result,
    });
    job(&ledger).outcome.unwrap()
}

fn replaced() -> Notice {
    Notice::ImageReplaced {
        wanted: "a:1".to_owned(),
        used: "b:2".to_owned(),
    }
}

#[test]
fn notices_are_recovered_from_a_released_message() {
    let outdated = Notice::EnvironmentOutdated {
        image: "b:2".to_owned(),
    };
    let of_image = "ran in the image b:2, because the node lacks a:1";
    let of_environment = "the environment was built on another version of b:2; build it again";
    for (exit_code, notices, message) in [
        (0, vec![replaced()], of_image.to_owned()),
        (0, vec![outdated.clone()], of_environment.to_owned()),
        (
            3,
            vec![outdated, replaced()],
            format!("exit code 3; {of_environment}; {of_image}"),
        ),
    ] {
        let mut result = result("");
        result.outcome.exit_code = Some(exit_code);
        result.outcome.message = Some(message.clone());

        let outcome = store(RULES_HEALTH, result);
        assert_eq!(outcome.notices(), notices);
        assert_eq!(outcome.message, Some(message));
    }
}

#[test]
fn notices_leave_the_message_alone() {
    for notice in [replaced(), Notice::CheckpointsDropped { count: 2 }] {
        let mut result = result("");
        result.outcome.add_notice(notice.clone());
        let outcome = store(RULES_ATTEMPTS, result);
        assert_eq!(outcome.notices(), [notice]);
        assert_eq!(outcome.message, None);
    }
}

#[test]
fn quoted_output_is_no_notice() {
    let mut result = result("");
    result.outcome = Outcome::without_run(Verdict::RuntimeError, replaced().to_string());
    result.outcome.seal_notices();
    assert_eq!(store(RULES_ATTEMPTS, result).notices(), []);
}

#[test]
fn report_to_older_leader_keeps_its_usage() {
    let mut result = result("");
    result.output.total_cpu_us = Some(7);
    result.outcome.add_notice(replaced());
    quorun_ledger::restrict_result(&mut result, RULES_HEALTH);
    assert_eq!(result.outcome.recorded_notices, None);
    assert_eq!(result.output.total_cpu_us, Some(7));
}

#[test]
fn older_rules_drop_what_their_nodes_cannot_store() {
    for (rules, is_kept) in [(RULES_EDITS, false), (RULES_SAFE_DEFAULTS, true)] {
        let mut result = result("");
        result.outcome.unchecked = true;
        result.outcome.add_notice(Notice::ClientLeft);
        let stored = store(rules, result);
        assert_eq!(stored.unchecked, is_kept);
        assert_eq!(stored.notices() == [Notice::ClientLeft], is_kept);
    }
}

#[test]
fn awaited_resource_is_alike_under_both_rules() {
    for rules in [RULES_HEALTH, RULES_ATTEMPTS] {
        let mut ledger = running_under(rules);
        let image = Resource::Image("a:1".to_owned());
        for awaited in [Some(image), Some(Resource::SessionMemory(12)), None] {
            let command = match rules {
                RULES_ATTEMPTS => Command::await_resource(id(1), 1, 1, awaited.clone()),
                // The logs of older rules have the resource as text.
                _ => Command::Vacate {
                    job: id(1),
                    attempt: 1,
                    node: 1,
                    reason: awaited.as_ref().map(Resource::to_string),
                    awaited: None,
                },
            };
            assert!(command.needed_rules() <= rules);
            ledger.run(command);

            let job = job(&ledger);
            assert_eq!(job.awaited(), awaited);
            assert_eq!(
                job.recorded_resource,
                awaited.filter(|_| rules == RULES_ATTEMPTS)
            );
        }
    }
}

#[test]
fn wait_ends_with_its_attempt() {
    for end in [complete(1, 1, 1, ""), node_up(1, 2, 1)] {
        let mut ledger = running_under(RULES_ATTEMPTS);
        let memory = Some(Resource::SessionMemory(1));
        ledger.run(Command::await_resource(id(1), 1, 1, memory));
        ledger.run(end);
        assert_eq!(job(&ledger).awaited(), None);
    }
}
