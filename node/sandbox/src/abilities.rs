//! Abilities that the sandboxes of each executor give to programs.
//!
//! Refusals, placement, descriptions and advice read this table, and do not ask which executor a
//! node has. The features of languages are in [`quorun_languages::features`].

use quorun_warden::protocol::native::Isolation;

use crate::options::Kind;

/// Something that only some executors give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ability {
    /// Connections to allowed hosts.
    Network,
    /// Images, and environments on top of them. Without these, programs use the machine's toolchains.
    Images,
    /// Root and other accounts in a session.
    Root,
    /// Internet sockets within the sandbox, and so servers with ports.
    Loopback,
    /// Terminals that the programs of a session create themselves.
    Terminals,
}

/// Each ability with its name, and whether namespaces give it to native sandboxes. Containers have all,
/// and native sandboxes without namespaces have none.
const TABLE: [(Ability, &str, bool); 5] = [
    (Ability::Network, "network", false),
    (Ability::Images, "images", false),
    (Ability::Root, "root", false),
    (Ability::Loopback, "loopback", true),
    (Ability::Terminals, "terminals", true),
];

/// Hint for a program that has failed for lack of [`Ability::Loopback`].
pub const REFUSED_SOCKET: &str = "the native sandbox has refused the program an internet socket; \
    without namespaces, it has no loopback";

impl Ability {
    /// Returns whether native sandboxes with this isolation have it.
    #[must_use]
    pub fn comes_with(self, isolation: Isolation) -> bool {
        isolation == Isolation::Namespaces && TABLE.iter().any(|row| row.0 == self && row.2)
    }

    /// Returns the names of the abilities that meet a condition, with commas between them.
    #[must_use]
    pub fn list(condition: impl Fn(Self) -> bool) -> String {
        let rows = TABLE.iter().filter(|(ability, ..)| condition(*ability));
        Vec::from_iter(rows.map(|(_, name, _)| *name)).join(", ")
    }
}

impl Kind {
    /// Returns whether every node with this executor takes work that needs an ability. The executors for
    /// tests take all, as stand-ins for Docker.
    #[must_use]
    pub fn gives(self, ability: Ability) -> bool {
        self != Self::Native || ability.comes_with(Isolation::Landlock)
    }

    /// Returns where its user installs a missing tool.
    #[must_use]
    pub fn place_of_tools(self) -> &'static str {
        if self.gives(Ability::Images) {
            "in the language's image, or in an `environment` (--environment)"
        } else {
            "on the nodes, and restart them unless it is beside their other tools"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_has_the_table() {
        let manual = include_str!("../../../docs/reference/features.md");
        for (_, name, is_native) in TABLE {
            let native = if is_native { "yes" } else { "no" };
            assert!(
                manual.contains(&format!("| {name} | yes | {native} | no |")),
                "{name}"
            );
        }
    }
}
