//! Resources that a node must get before it can run a job.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::node_id::NodeId;

/// A resource for which a job waits. Its text completes the sentence "The job waits for …".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    /// The image with this name, which is being pulled or built.
    Image(String),
    /// Memory on this node for the container of a session.
    SessionMemory(NodeId),
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Image(image) => write!(f, "the image {image}, which is on its way"),
            Self::SessionMemory(node) => write!(
                f,
                "room for its session on node {node}, whose memory for sessions is used up (--session-memory-mb)"
            ),
        }
    }
}
