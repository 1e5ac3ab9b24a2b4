//! Workers that compare themselves with the ledger while its events are still on their way, as they
//! do after a snapshot. Neither a comparison nor a late event may start an attempt again.

use std::rc::Rc;
use std::time::Duration;

use quorun_consensus::simulation::{self, PortFault};

use super::node::{Node, Size};
use super::stale_read::Scenario;
use super::{alone, cluster};

const JOBS: usize = 20;
/// Time for which the events are held back. It includes audits, after which a worker has forgotten
/// its attempts.
const DELAY: Duration = Duration::from_secs(25);
/// Time for which a follower gets no entries.
const LAG: Duration = Duration::from_millis(400);

#[test]
fn no_attempt_runs_twice() {
    let _alone = alone();
    let seed = 0;
    let _entered = simulation::enter(seed);
    let dir = cluster::directory().unwrap();
    let (sim, nodes, history) =
        cluster::hosts(seed, &[Size::LARGE; 3], 1_000, dir.path(), cluster::TICK);
    let mut run = Scenario { sim, nodes };
    let leads = |nodes: &[Rc<Node>]| nodes.iter().position(|node| node.leads().is_some());
    let leader = run.until("a leader", leads);
    let steps = |time: Duration| time.div_duration_f32(cluster::TICK) as usize;

    run.nodes
        .iter()
        .for_each(|node| node.holds_events.set(true));
    let follower = run.sim.lookup(run.nodes[(leader + 1) % 3].name());
    for number in 1..=JOBS {
        run.submit(leader, number as u128);
        if number % 4 == 0 {
            // The follower can report its results, but its ledger does not learn of them.
            simulation::port_fault(follower, Some(PortFault::Blocked));
            run.steps(steps(LAG));
            simulation::port_fault(follower, None);
            run.steps(steps(LAG));
        }
    }
    run.steps(steps(DELAY));
    assert_eq!(history.lock().unwrap().attempts(), JOBS);

    run.nodes
        .iter()
        .for_each(|node| node.holds_events.set(false));
    run.steps(steps(Duration::from_secs(2)));
    let history = history.lock().unwrap();
    assert_eq!(history.violations(), [""; 0]);
    assert_eq!(history.attempts(), JOBS);
}
