//! Explanation why no node takes a queued job.

use quorun_ledger::Node;
use quorun_model::requirement::parts_of_needs;
use quorun_model::{NodeId, Requirement};

/// Maximum number of nodes that a sentence names.
const MAX_NAMED: usize = 4;

/// Returns what a queued job with these needs waits for, and why no node provides it. Returns
/// `None` if the job has no requirements and only waits for its turn.
pub(super) fn waiting_for(needs: &str, nodes: &[Node]) -> Option<String> {
    if needs == quorun_model::job::CONTAINER {
        return Some(
            "a node that takes jobs and has the language of the session's image".to_owned(),
        );
    }
    let (language, requires) = parts_of_needs(needs);
    let requires: Vec<&str> = requires.collect();
    let able: Vec<&Node> = nodes.iter().filter(|node| node.can_run(needs)).collect();
    if able.is_empty() {
        return Some(none_able(language, &requires, nodes));
    }
    let state = |node: &Node| {
        if node.lost {
            State::Lost
        } else if node.draining {
            State::Drained
        } else if node.busy < node.slots {
            State::Closed
        } else {
            State::Busy
        }
    };
    if requires.is_empty() && able.iter().any(|node| state(node) == State::Busy) {
        return None;
    }
    let groups = State::ALL
        .into_iter()
        .filter_map(|(wanted, singular, plural)| {
            let nodes = able.iter().filter(|node| state(node) == wanted);
            let nodes: Vec<NodeId> = nodes.map(|node| node.id).collect();
            match nodes[..] {
                [] => None,
                [node] => Some(format!("node {node} {singular}")),
                _ if nodes.len() > MAX_NAMED => Some(format!("{} nodes {plural}", nodes.len())),
                _ => Some(format!("nodes {} {plural}", list(&nodes))),
            }
        });
    let groups: Vec<String> = groups.collect();
    let wanted = wanted(requires.is_empty().then_some(language), &requires);
    Some(format!("{wanted}: {}", groups.join(", ")))
}

/// Reason why a node that could run a job does not take it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Busy,
    /// The node has a free slot, but its disk is full, its Docker is down, or it does not report.
    Closed,
    Drained,
    Lost,
}

impl State {
    /// All states, each with its words for one and for several nodes.
    const ALL: [(Self, &str, &str); 4] = [
        (Self::Busy, "is busy", "are busy"),
        (
            Self::Closed,
            "takes no jobs at the moment",
            "take no jobs at the moment",
        ),
        (Self::Drained, "is drained", "are drained"),
        (Self::Lost, "is lost", "are lost"),
    ];
}

/// Explains what is missing in a cluster in which no node meets all needs.
fn none_able(language: &str, requires: &[&str], nodes: &[Node]) -> String {
    let is_met = |text: &str| {
        let requirement: Result<Requirement, _> = text.parse();
        requirement.is_ok_and(|r| nodes.iter().any(|node| r.is_met(&node.labels)))
    };
    let unmet = requires.iter().copied().filter(|text| !is_met(text));
    let unmet: Vec<&str> = unmet.collect();
    let has_language = nodes.iter().any(|node| node.languages.contains(language));
    if !unmet.is_empty() {
        return format!("{}, which no node has", wanted(None, &unmet));
    }
    if !has_language {
        return format!("{}, which no node can", wanted(Some(language), &[]));
    }
    // Each of the needs is met, but by different nodes.
    let together = nodes.iter().any(|node| {
        let mut requirements = requires.iter().map(|text| text.parse::<Requirement>());
        requirements.all(|r| r.is_ok_and(|r| r.is_met(&node.labels)))
    });
    let language = together.then_some(language);
    format!("{}, and no node is all of this", wanted(language, requires))
}

/// Describes a node that can run a language and has labels.
fn wanted(language: Option<&str>, requires: &[&str]) -> String {
    let mut text = "a node".to_owned();
    if !requires.is_empty() {
        text += &format!(" with {}", list(requires));
    }
    if let Some(language) = language {
        // A definition in the ledger has a version, which users do not know.
        let name = language.split('@').next().unwrap_or(language);
        text += &format!(" that can run {name}");
    }
    text
}

/// Joins items as in a sentence.
fn list(items: &[impl ToString]) -> String {
    let items: Vec<String> = items.iter().map(ToString::to_string).collect();
    match items.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}

#[cfg(test)]
mod tests {
    use quorun_model::requirement::parse_label;

    use super::*;

    fn node(id: NodeId, labels: &[&str]) -> Node {
        Node {
            id,
            incarnation: 1,
            http: String::new(),
            slots: 1,
            busy: 1,
            languages: ["python".to_owned(), "zig@2".to_owned()].into(),
            version: String::new(),
            draining: false,
            lost: false,
            storing: [].into(),
            hosting: quorun_ledger::node::Hosting::default(),
            labels: labels
                .iter()
                .map(|text| parse_label(text).unwrap())
                .collect(),
        }
    }

    #[test]
    fn names_what_is_missing() {
        let mut nodes = vec![node(1, &["memory=8g"]), node(2, &["gpu"]), node(3, &[])];
        nodes[2].languages = ["cobol".to_owned()].into();
        for (needs, expected) in [
            ("python tpu", "a node with tpu, which no node has"),
            (
                "python gpu,memory>=9g,tpu",
                "a node with memory>=9g and tpu, which no node has",
            ),
            (
                "python gpu,memory>=8g",
                "a node with gpu and memory>=8g, and no node is all of this",
            ),
            (
                "cobol gpu",
                "a node with gpu that can run cobol, and no node is all of this",
            ),
            ("zig@3", "a node that can run zig, which no node can"),
        ] {
            let reason_for = waiting_for(needs, &nodes);
            assert_eq!(reason_for.as_deref(), Some(expected), "{needs}");
        }
    }

    #[test]
    fn names_state_of_suitable_nodes() {
        let mut nodes: Vec<Node> = (1..=9).map(|id| node(id, &["gpu"])).collect();
        let reason_for = |nodes: &[Node], needs| waiting_for(needs, nodes);
        assert_eq!(reason_for(&nodes, "python"), None, "it waits for its turn");
        let text = reason_for(&nodes, "python gpu").unwrap();
        assert_eq!(text, "a node with gpu: 9 nodes are busy");
        nodes.truncate(5);
        nodes[1].draining = true;
        nodes[2].lost = true;
        nodes[3].lost = true;
        nodes[4].busy = 0;
        let text = reason_for(&nodes, "zig@2 gpu").unwrap();
        assert_eq!(
            text,
            "a node with gpu: node 1 is busy, node 5 takes no jobs at the moment, node 2 is drained, nodes 3 and 4 are lost"
        );
        let text = reason_for(&nodes[1..3], "zig@2").unwrap();
        assert_eq!(
            text,
            "a node that can run zig: node 2 is drained, node 3 is lost"
        );
    }
}
