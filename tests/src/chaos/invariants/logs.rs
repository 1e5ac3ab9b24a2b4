//! Warnings and errors in the logs of the nodes.

use std::collections::BTreeMap;

use super::liveness::ABORTED;
use crate::chaos::history::{History, Invariant};

/// Patterns of warnings and errors that nodes may log while faults are injected, each with its
/// reason.
const ALLOWED: &[(&str, &str)] = &[
    (
        ABORTED,
        "a node was paused; `watch_aborts` reports the others",
    ),
    (
        "does NOT isolate",
        "what the process executor says at every start",
    ),
    (
        "is not among this host's ",
        "a host does not have all languages",
    ),
    ("elections fail: ", "there was no majority, or it was slow"),
    ("node lost", "nodes are killed, paused and cut off"),
    (
        "writing the log is slow",
        "disks are slow, and the host is busy",
    ),
    (
        "the warden does not end by itself",
        "a node was paused while it waited for that",
    ),
    (
        "removed data stays on the disk for now",
        "a snapshot was on its way, or the node was ending",
    ),
    ("No space left on device", "a disk was full"),
    ("repairing it from another member", "a ledger was damaged"),
    ("the ledger is repaired", "a ledger was damaged"),
    ("the ledger is still damaged", "a ledger was damaged"),
    ("was not repaired from this member", "that member was down"),
    ("this member has no copy", "that member was down"),
    (
        "could not be repaired from another member",
        "the others were down",
    ),
    ("this node is sick", "nodes are made sick"),
    ("Input/output error", "a disk has failed"),
    ("free some, or lower --min-free-mb", "a disk was full"),
    ("waits until its disk has room", "a disk was full"),
    ("the executor is not ready", "a container engine has failed"),
    (
        "a session leaves with its previous checkpoint",
        "its node was sick",
    ),
    (
        "reason=\"the container engine ",
        "a container engine has failed",
    ),
    (
        "could not be made: no space left",
        "a container engine has failed",
    ),
    (
        "the sandbox has ended",
        "a node was declared lost, and its neighbours removed its sandboxes",
    ),
    (
        "the stream to the sandbox: ",
        "a node was declared lost, and its neighbours removed its sandboxes",
    ),
    (
        "reason=\"its session was removed, rewound or moved",
        "a node that caught up began a run of a session that had left it",
    ),
    (
        "the container engine cannot be reached",
        "a container engine has failed or hung",
    ),
    ("removal: not removed", "a container engine has failed"),
    (
        "the connection to the session's container has ended",
        "a container engine has failed",
    ),
    ("reason=\"its disk ", "a sick node gave an attempt back"),
    (
        "reason=\"its ledger has been behind",
        "a sick node gave an attempt back",
    ),
    (
        "reason=\"it has applied no entry",
        "a sick node gave an attempt back",
    ),
    (
        "reason=\"it is recovering",
        "a sick node gave an attempt back",
    ),
    (
        "reason=\"other nodes have not reached",
        "a sick node gave an attempt back",
    ),
    (
        "reason=\"neither a leader nor a majority",
        "a sick node gave an attempt back",
    ),
    (
        "its submission is not in the ledger",
        "a node that caught up began an attempt of a finished job",
    ),
    ("StorageFull", "a disk was full"),
    ("RaftCore stopped", "a peer called a node that was ending"),
    ("this node has a bug", "somebody has switched it on"),
    (
        "not admitted yet",
        "a new node comes before the old one is known to be dead",
    ),
    (
        "raft_inner: failed to ",
        "a peer called a node that was ending",
    ),
    ("failed to send HeartbeatProgress", "a node was ending"),
    (
        "was cancelled while execute state machine command",
        "a node was ending",
    ),
    (
        "ERROR openraft::",
        "what openraft meets on a node that ends or is deposed; whatever that breaks is seen by the other checks",
    ),
    (
        "step error: has to forward request to",
        "a leader was deposed while it changed the membership",
    ),
    (
        "IOFlushed error: the log's writer has failed before",
        "a disk has failed",
    ),
    (
        "sled-0.34.7/src/",
        "sled panics on a file that was damaged; the node ends",
    ),
    ("sled::config: ", "a file was damaged"),
    ("sled::pagecache", "a file was damaged, or its disk full"),
    (
        "a peer does not accept this node peer=",
        "a node has started again that has not yet heard which one is in the place of another; a list that is really wrong ends it",
    ),
    (
        "background task failed",
        "the process was ending, and what it did with files was given up",
    ),
    ("beyond its time limits", "an attempt was aborted"),
    (
        "the cluster did not confirm in time",
        "there was no majority",
    ),
    ("no leader was reached", "there was no majority"),
    (
        "the tags that keep the images of sessions",
        "a container engine has failed",
    ),
    (
        "error=this node is shutting down",
        "a node ended while it worked on a rejudging",
    ),
    (
        "nodes that are needed have stored the file",
        "there was no majority",
    ),
    (
        "the content of file ",
        "the nodes with a copy were down or cut off",
    ),
    ("has no room for the file", "a disk was full"),
    (
        "report not committed yet",
        "there was no leader for some seconds",
    ),
    (
        "reason=\"the node was told to end\"",
        "a node was stopped while it executed",
    ),
    (
        "reason=\"the node is shutting down\"",
        "a node ended while it executed",
    ),
    (
        "reason=\"the session's node is drained or stops, or is sick\"",
        "a run came to a node whose containers were leaving",
    ),
    (
        "reason=\"the session's container was being stopped\"",
        "a run came to a container that was leaving",
    ),
    (
        "giving back what is still running",
        "a node was stopped while it executed",
    ),
    (
        "the others were not told that this node drains",
        "a node was stopped without a leader",
    ),
    (
        "clock is not what most voters say",
        "the clock of a node that led was wrong",
    ),
    (
        "time is ahead of the clocks",
        "half of the voters that lived had a wrong clock",
    ),
];

/// Counts the warnings and errors of a log. Reports unexpected ones as violations.
pub fn check_logs(history: &History, id: u64, log: &str) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    let mut strange: BTreeMap<String, (u64, &str)> = BTreeMap::new();
    for line in log.lines() {
        let level = ["WARN", "ERROR"]
            .into_iter()
            .find(|level| line.split_whitespace().take(3).any(|word| word == *level));
        let panicked = line.contains("panicked at");
        if level.is_none() && !panicked {
            continue;
        }
        if line.contains("the fence is broken") {
            history.violated(Invariant::I4, format!("node {id}: {line}"));
            continue;
        }
        let allowed = ALLOWED.iter().find(|(pattern, _)| line.contains(pattern));
        let level = level.unwrap_or("PANIC");
        if let Some((pattern, _)) = allowed {
            *counts.entry(format!("{level} {pattern}")).or_default() += 1;
        } else {
            let text = line.split_once(level).map_or(line, |(_, text)| text);
            // Numbers differ from line to line.
            let text: String = text
                .chars()
                .filter(|c| !c.is_ascii_digit())
                .take(90)
                .collect();
            strange
                .entry(format!("{level}{text}"))
                .or_insert((0, line))
                .0 += 1;
        }
    }
    for (text, (count, line)) in strange {
        let what =
            format!("node {id} has logged {count} times what nobody expects, such as: {line}");
        history.violated(Invariant::I10, what);
        counts.insert(text, count);
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unexpected_errors_are_violations() {
        let history = History::default();
        check_logs(&history, 1, "2026-01-01T00:00:00Z  INFO quorun: fine");
        assert!(history.violations().is_empty());
        check_logs(&history, 1, "2026-01-01T00:00:00Z ERROR quorun: not fine");
        check_logs(&history, 1, "thread 'x' panicked at y.rs:1");
        assert_eq!(history.violations().len(), 2);
    }
}
