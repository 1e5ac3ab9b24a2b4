//! A job fails only for its own reasons. No job of the chaos test harms a node, so one that the
//! cluster gives up is lost work, unless faults have left it no healthy node.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::chaos::faults::FaultRecord;
use crate::chaos::history::{History, Invariant};
use crate::chaos::plan::{Kind, Reach};
use crate::chaos::workload::short;

/// Number of different nodes on which a job must have failed.
const NODES: usize = 3;
/// Time after its end for which a fault can still cost an attempt.
const AFTERMATH: Duration = Duration::from_secs(3);

/// Reports each job that was given up although the faults during its life do not explain that.
pub fn check_given_up(history: &History, faults: &[FaultRecord]) {
    for shown in history.given_up() {
        if !is_explained(&shown, faults) {
            let what = format!("a healthy node could have run it: {}", short(&shown));
            history.violated(Invariant::I21, what);
        }
    }
}

fn is_explained(shown: &Value, faults: &[FaultRecord]) -> bool {
    let Some((submitted, finished)) =
        instant(&shown["submitted_at"]).zip(instant(&shown["finished_at"]))
    else {
        return false;
    };
    let mut during = faults
        .iter()
        .filter(|fault| fault.began <= finished && submitted <= fault.ended + AFTERMATH);

    // The input of an interactive job cannot be replayed, so any end of its node ends it.
    if shown["message"]
        .to_string()
        .contains("after 1 of 1 attempts")
    {
        return during.next().is_some();
    }
    if shown["message"].to_string().contains("could not begin") {
        return false;
    }
    let harmful = Vec::from_iter(during.filter(|fault| costs_attempts(fault.step.kind)));
    let hit = BTreeSet::from_iter(harmful.iter().flat_map(|fault| &fault.nodes));
    // A fault that ends several nodes can cost a second attempt on one that is not known to be dead.
    harmful.len() > 1 && hit.len() >= NODES
}

fn costs_attempts(kind: Kind) -> bool {
    let is_orderly = matches!(
        kind,
        Kind::RollingRestart | Kind::StopHost | Kind::DrainHost | Kind::Backup
    );
    !is_orderly && kind.reach() != Reach::Soft
}

fn instant(date: &Value) -> Option<Instant> {
    let date = humantime::parse_rfc3339(date.as_str()?).ok()?;
    Instant::now().checked_sub(date.elapsed().unwrap_or_default())
}
