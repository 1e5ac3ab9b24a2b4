//! IDs of nodes, which jobs and the records of nodes share.

/// ID of a node, from its command line or from its admission. Never 0, and never reused for another
/// node.
pub type NodeId = u64;
