//! The executors of the cluster's nodes.

use quorun_api::cluster::{DOCKER_LABEL, NATIVE_LABEL};
use quorun_ledger::Node;
use quorun_model::Requirement;
pub use quorun_sandbox::Ability;
use quorun_sandbox::Kind;
use quorun_sandbox::native::Isolation;

/// Mark of a native node among the languages in its record. Its label is not enough: a new cluster
/// records labels only after it has raised its rules, and its first session must already be native.
pub(super) const NATIVE_MARK: &str = "executor:native";
/// Mark of one whose sandboxes have namespaces.
pub(super) const NAMESPACES_MARK: &str = "isolation:namespaces";

/// The kinds of nodes in a cluster. Lost nodes count until they are removed, so that a restart does
/// not change what the cluster accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Executors {
    /// True if a node has the native executor.
    pub has_native: bool,
    /// True if the sandboxes of such a node have namespaces.
    pub has_namespaces: bool,
    /// True if a node has the label of the Docker executor.
    pub has_docker: bool,
    /// True if a node has neither label, as those of version 0.3.
    pub has_unlabelled: bool,
}

impl Executors {
    pub(super) fn of(nodes: &[Node]) -> Self {
        let mut executors = Self::default();
        for node in nodes {
            if node.languages.contains(NATIVE_MARK) {
                executors.has_native = true;
                executors.has_namespaces |= node.languages.contains(NAMESPACES_MARK);
            } else if has_label(node, DOCKER_LABEL) {
                executors.has_docker = true;
            } else {
                executors.has_unlabelled = true;
            }
        }
        executors
    }

    /// Returns the executor of the nodes that can do most.
    #[must_use]
    pub const fn best(self) -> Kind {
        if self.has_native && !self.has_docker && !self.has_unlabelled {
            Kind::Native
        } else {
            Kind::Docker
        }
    }

    /// Returns whether a node of the cluster gives an ability.
    #[must_use]
    pub fn give(self, ability: Ability) -> bool {
        self.best().gives(ability) || self.give_natively(ability)
    }

    /// Returns whether a native node of the cluster gives an ability.
    #[must_use]
    pub fn give_natively(self, ability: Ability) -> bool {
        ability.comes_with(if self.has_namespaces {
            Isolation::Namespaces
        } else {
            Isolation::Landlock
        })
    }
}

/// Returns the executor that can do most among those that requirements admit.
#[must_use]
pub fn admitted_by(requires: &[String]) -> Kind {
    if requires.iter().any(|label| label == NATIVE_LABEL) {
        Kind::Native
    } else {
        Kind::Docker
    }
}

pub(super) fn has_label(node: &Node, label: &str) -> bool {
    let requirement: Result<Requirement, _> = label.parse();
    requirement.is_ok_and(|requirement| requirement.is_met(&node.labels))
}

/// Removes the versions of the standard image's tools from a title. The dialect stays.
pub(super) fn without_versions(title: &str) -> String {
    let mut kept = String::new();
    for word in title.split(' ') {
        let rest = word.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
        if matches!(rest, "" | "," | ")") && !kept.ends_with("edition") {
            kept.push_str(rest);
        } else {
            kept.push(' ');
            kept.push_str(word);
        }
    }
    kept.trim_start().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn titles_lose_versions_and_keep_dialects() {
        for (title, expected) in [
            ("Python 3.13", "Python"),
            ("TypeScript 7.1 (Node 24)", "TypeScript (Node)"),
            ("C++ (GCC 14, C++20)", "C++ (GCC, C++20)"),
            ("Rust 1.99 (edition 2021)", "Rust (edition 2021)"),
        ] {
            assert_eq!(without_versions(title), expected);
        }
    }
}
