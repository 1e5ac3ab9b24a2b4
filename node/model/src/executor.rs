//! Executors: the kinds of sandbox among which `--executor` chooses.

/// Kind of a node's sandboxes. The crate `sandbox` has a back end for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Executor {
    /// Containers of the local engine.
    Docker,
    /// Child processes of the node, which the kernel confines.
    Native,
    /// Child processes of the node, without isolation.
    Process,
    /// No execution: every attempt ends at once. It serves only to measure the cluster around it.
    Noop,
}

impl Executor {
    /// All executors, in the order of `--help`.
    pub const ALL: &[Self] = &[Self::Docker, Self::Native, Self::Process, Self::Noop];

    /// Returns its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Native => "native",
            Self::Process => "process",
            Self::Noop => "noop",
        }
    }

    /// Returns its description in `--help`, or `None` if it is not listed there.
    #[must_use]
    pub const fn help(self) -> Option<&'static str> {
        match self {
            Self::Docker => Some("Isolated containers. The node needs access to the Docker socket"),
            Self::Native => Some(
                "Processes that the kernel confines, with this host's toolchains. Needs neither Docker nor root",
            ),
            Self::Process => Some(
                "Plain processes on this host. They are NOT isolated: only for trusted programs and tests",
            ),
            Self::Noop => None,
        }
    }
}
