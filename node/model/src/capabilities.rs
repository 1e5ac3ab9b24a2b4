//! Capabilities: what the sandboxes of a node give to programs.
//!
//! Each back end declares its own. Refusals, placement, `quorun doctor` and the manual's table read
//! that value, and do not ask which executor a node has.

use std::fmt;

/// Something that only some sandboxes give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// Connections to allowed hosts.
    Network,
    /// Images, and environments on top of them. Without these, programs use the host's toolchains.
    Images,
    /// Root and other accounts in a session.
    Root,
    /// Internet sockets within the sandbox, and so servers with ports.
    Loopback,
    /// Terminals that the programs of a session create themselves.
    Terminals,
    /// Connections between sessions.
    Links,
}

impl Capability {
    /// All capabilities, in the order of the manual's table.
    pub const ALL: [Self; 6] = [
        Self::Network,
        Self::Images,
        Self::Root,
        Self::Loopback,
        Self::Terminals,
        Self::Links,
    ];

    /// Returns its name in messages and in the manual.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Images => "images",
            Self::Root => "root",
            Self::Loopback => "loopback",
            Self::Terminals => "terminals",
            Self::Links => "links",
        }
    }
}

/// A set of capabilities. The default is the empty one. It is displayed as a list of names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(u8);

impl Capabilities {
    /// No capability.
    pub const NONE: Self = Self(0);
    /// Every capability.
    pub const ALL: Self = Self((1 << Capability::ALL.len()) - 1);
    /// Those of containers that can have no network interface.
    pub const WITHOUT_LINKS: Self = Self::ALL.without(Self::NONE.with(Capability::Links));

    /// Returns this set with one more capability.
    #[must_use]
    pub const fn with(self, capability: Capability) -> Self {
        Self(self.0 | 1 << capability as u8)
    }

    /// Returns whether the set has a capability.
    #[must_use]
    pub const fn has(self, capability: Capability) -> bool {
        self.0 & 1 << capability as u8 != 0
    }

    /// Returns the capabilities that are in either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the capabilities of this set that the other one lacks.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Returns its members, in the order of [`Capability::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Capability> {
        let all = Capability::ALL.into_iter();
        all.filter(move |capability| self.has(*capability))
    }

    /// Returns where a user installs a tool that such sandboxes lack.
    #[must_use]
    pub const fn place_of_tools(self) -> &'static str {
        if self.has(Capability::Images) {
            "in the language's image, or in an `environment` (--environment)"
        } else {
            "on the nodes, and restart them unless it is beside their other tools"
        }
    }
}

impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(Capability::name)).join(", "))
    }
}
