//! Errors of requests about languages, and of their definitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorun_consensus::ProposeError;
use quorun_ledger::{Rejection, Reply};
use quorun_model::NodeId;
use serde_json::Value;

use crate::languages::registry::Snapshot;
use crate::ledger::{ReadFailed, Unavailable};

/// Reasons why a request about a language fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No language has this name or alias.
    #[error("unknown language {name}")]
    Unknown {
        /// The requested name.
        name: String,
        /// The languages that exist.
        languages: Arc<Snapshot>,
    },
    /// Every node that is not lost has failed to get the image.
    #[error("no node has the language {name}: {}", listed(reasons))]
    Unavailable {
        /// Name of the language.
        name: String,
        /// Reason of each node, if it gave one.
        reasons: BTreeMap<NodeId, Option<String>>,
    },
    /// The definition is invalid.
    #[error(transparent)]
    Invalid(#[from] DefinitionError),
    /// The precondition requires a language that does not exist.
    #[error("there is no such language")]
    Missing,
    /// The precondition requires that the language does not exist.
    #[error("there is a language {name} already")]
    Exists {
        /// Name of the language.
        name: String,
        /// Its version.
        version: u64,
    },
    /// The precondition requires another version.
    #[error("the language {name} has version {version}; fetch it again before changing it")]
    OtherVersion {
        /// Name of the language.
        name: String,
        /// Its version.
        version: u64,
    },
    /// The name or an alias belongs to another language.
    #[error(
        "\"{word}\" is a name or an alias of the language {language}; choose another one, or define {language} without it first"
    )]
    NameTaken {
        /// The name or alias.
        word: String,
        /// The language that has it.
        language: String,
    },
    /// The ledger holds this number of languages, which is the maximum.
    #[error("the limit of {0} custom languages is reached; remove one first")]
    TooMany(u64),
    /// Only the files of the nodes define this language, so it cannot be removed.
    #[error("{0} is defined in the nodes' configuration files and cannot be removed")]
    OfFile(String),
    /// A node may run a version of Quorun that would lose a field of the definition.
    #[error("some nodes run an older version; upgrade all nodes first")]
    OlderNodes,
    /// The change may or may not be committed.
    #[error("the request may or may not have been applied; check the language, or retry")]
    Unconfirmed,
    /// This node began to shut down while it waited for the others to get this language.
    #[error("the language {0} was saved; ask another node for its status")]
    NodeEnding(String),
    /// The reply of the ledger does not fit the command, which is a bug.
    #[error("the ledger answered with {0:?}")]
    Unexpected(Box<Reply>),
    /// The cluster or this node cannot handle the request now.
    #[error(transparent)]
    Cluster(#[from] Unavailable),
}

fn listed(reasons: &BTreeMap<NodeId, Option<String>>) -> String {
    let reasons = reasons.iter().map(|(node, reason)| {
        let reason = reason.as_deref().unwrap_or("no reason given");
        format!("node {node}: {reason}")
    });
    reasons.collect::<Vec<_>>().join("; ")
}

impl Error {
    /// Returns the error for a reply that does not confirm the change of a language.
    #[must_use]
    pub fn of_reply(name: &str, reply: Reply) -> Self {
        match reply {
            Reply::Rejected(Rejection::LanguageChanged { version }) => {
                let name = name.to_owned();
                Self::OtherVersion { name, version }
            }
            Reply::Rejected(Rejection::NameTaken { word, language }) => {
                Self::NameTaken { word, language }
            }
            Reply::Rejected(Rejection::TooManyLanguages { limit }) => Self::TooMany(limit),
            other => Self::Unexpected(Box::new(other)),
        }
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::OlderNodes => Self::OlderNodes,
            ProposeError::Unavailable => Unavailable::NoLeader.into(),
            ProposeError::Stopped => Unavailable::Stopped.into(),
            ProposeError::Unknown => Self::Unconfirmed,
        }
    }
}

impl From<ReadFailed> for Error {
    fn from(error: ReadFailed) -> Self {
        Self::Cluster(error.into())
    }
}

/// Error in a language definition.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct DefinitionError {
    /// Name of the invalid field.
    pub field: String,
    /// Description of the error.
    pub text: String,
    /// Invalid value, if it is helpful and not secret.
    pub value: Option<Value>,
    /// Violated limit.
    pub limit: Option<u64>,
}

impl DefinitionError {
    pub(super) fn new(field: impl Into<String>, text: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            text: text.into(),
            value: None,
            limit: None,
        }
    }

    pub(super) fn of(
        field: impl Into<String>,
        value: &str,
        limit: Option<usize>,
        text: String,
    ) -> Self {
        Self {
            value: Some(value.into()),
            limit: limit.map(|limit| limit as u64),
            ..Self::new(field, text)
        }
    }

    pub(super) fn many(field: &str, value: usize, limit: usize) -> Self {
        let text = format!("{field} is {value}; at most {limit} is allowed");
        Self {
            value: Some(value.into()),
            limit: Some(limit as u64),
            ..Self::new(field, text)
        }
    }
}
