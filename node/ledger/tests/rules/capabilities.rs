//! Placement by the capabilities of nodes.

use quorun_ledger::Command;
use quorun_model::{Capabilities, Capability, JobState, NodeId, NodeOffer};

use super::state_of;
use crate::common::{Ledger, complete, id, node_up, submit};

const LOOPBACK: Capabilities = Capabilities::NONE.with(Capability::Loopback);

/// Announces a node with one slot and these capabilities.
pub fn node_with(node: NodeId, incarnation: u64, capabilities: Capabilities) -> Command {
    let mut command = node_up(node, incarnation, 1);
    if let Command::NodeUp { languages, .. } = &mut command {
        let mut offer = NodeOffer::decode(languages);
        offer.capabilities = capabilities;
        *languages = offer.encode();
    }
    command
}

fn node_of(ledger: &Ledger, job: u8) -> Option<NodeId> {
    ledger.view().job(id(job)).unwrap().unwrap().node
}

/// Returns a ledger in which the job 1 runs on the first of three nodes. Only the third can have a loopback.
fn with_job_on_first_node(third: Capabilities) -> Ledger {
    let mut ledger = Ledger::default();
    ledger.begin_rules();
    ledger.batch(vec![
        node_with(1, 1, Capabilities::NONE),
        node_with(2, 1, Capabilities::NONE),
        node_with(3, 1, third),
    ]);
    ledger.run(submit(1));
    assert_eq!(node_of(&ledger, 1), Some(1));
    ledger
}

fn release_first_job() -> Command {
    Command::Release {
        job: id(1),
        attempt: 1,
        node: 1,
        reason: "no socket".to_owned(),
    }
}

#[test]
fn job_that_failed_without_loopback_goes_to_a_node_with_one() {
    for (third, expected) in [
        (LOOPBACK, 3),
        (Capabilities::ALL, 3),
        (Capabilities::NONE, 2),
    ] {
        let mut ledger = with_job_on_first_node(third);
        ledger.run(release_first_job());
        assert_eq!(node_of(&ledger, 1), Some(expected), "{third}");
    }
}

#[test]
fn such_a_job_waits_for_that_node_and_lets_others_pass() {
    let mut ledger = with_job_on_first_node(LOOPBACK);
    ledger.batch(vec![submit(2), submit(3)]);
    assert_eq!(node_of(&ledger, 3), Some(3));

    ledger.batch(vec![complete(2, 1, 2, ""), release_first_job(), submit(4)]);
    assert_eq!(state_of(&ledger, 1), JobState::Queued);
    assert_eq!(state_of(&ledger, 4), JobState::Running);

    ledger.run(complete(3, 1, 3, ""));
    assert_eq!(node_of(&ledger, 1), Some(3));
}

#[test]
fn such_a_job_does_not_wait_for_a_node_that_is_gone() {
    let mut ledger = with_job_on_first_node(LOOPBACK);
    ledger.eligible = [1, 2].into();
    ledger.run(release_first_job());
    assert_eq!(node_of(&ledger, 1), Some(2));
}
