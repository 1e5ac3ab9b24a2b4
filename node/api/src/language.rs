//! Languages, as answers show them, and changes of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::words::{ImageState, Origin};
use super::{Nullable, present};

/// A language.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Language {
    pub aliases: Vec<String>,
    #[schema(required = true, format = DateTime)]
    pub changed_at: Option<String>,
    #[schema(required = true)]
    pub compile: Option<Vec<String>>,
    #[schema(required = true)]
    pub compile_limits: Option<CompileLimits>,
    /// True if the language has a compile step.
    pub compiled: bool,
    /// True if the language accepts no submissions.
    pub disabled: bool,
    pub env: BTreeMap<String, String>,
    /// Example program.
    pub example: String,
    pub extensions: Vec<String>,
    pub image: String,
    /// Image with its digest, if the image is pinned.
    #[schema(required = true)]
    pub image_digest: Option<String>,
    /// Version that `version_command` reported on one of the nodes.
    #[schema(required = true)]
    pub installed_version: Option<String>,
    /// Default limits of a job.
    pub limits: LanguageLimits,
    pub name: String,
    /// Hosts that all programs in this language can access.
    #[serde(default)]
    #[schema(required = true)]
    pub network: Vec<String>,
    /// State of the language on each node that is not lost.
    pub nodes: Vec<LanguageNode>,
    /// True if the language is not disabled and a live node can run it.
    pub offered: bool,
    pub origin: Origin,
    /// Modules that the language's template imports; empty if it has none.
    #[serde(default)]
    #[schema(required = true)]
    pub preload: Vec<String>,
    /// In the response to a change: true if all nodes can run the language.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ready: Option<bool>,
    /// Node labels that all jobs in this language require.
    #[serde(default)]
    #[schema(required = true)]
    pub requires: Vec<String>,
    pub run: Vec<String>,
    /// File name of a program that is submitted as `source`.
    pub source: String,
    pub title: String,
    /// Number of changes, for `If-Match`; 0 if the language is defined only in the nodes'
    /// configuration files.
    pub version: u64,
    #[schema(required = true)]
    pub version_command: Option<Vec<String>>,
    pub zygote: BTreeMap<String, String>,
}

/// Default limits of a language's programs.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct LanguageLimits {
    pub cpu_ms: u64,
    pub file_kb: u64,
    pub memory_kb: u64,
    pub open_files: u64,
    pub output_kb: u64,
    pub processes: u64,
    pub stack_kb: u64,
    pub wall_ms: u64,
}

/// Time limits of the compile step.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct CompileLimits {
    pub cpu_ms: u64,
    pub wall_ms: u64,
}

/// State of a language on a node.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct LanguageNode {
    /// The features of the language, by name. Left out while the node lacks the language.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub features: BTreeMap<String, FeatureState>,
    /// Identifier of the image's content.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>)]
    pub image_id: Option<Nullable<String>>,
    pub node: u64,
    /// Reason of the failure, or progress of the pull.
    pub reason: Option<String>,
    pub state: ImageState,
    /// Version that `version_command` reported on this node.
    #[serde(
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(value_type = Option<String>)]
    pub version: Option<Nullable<String>>,
}

/// State of a language's feature on a node. It is `unknown` until a job has failed with it, and its
/// trial has run.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct FeatureState {
    /// Cause and remedy of the failure.
    pub reason: Option<String>,
    pub state: ImageState,
}

/// All languages of the cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct LanguageList {
    pub languages: Vec<Language>,
}

/// A change to a language that keeps its definition.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LanguageChange {
    /// True to reject new submissions, false to accept them.
    pub disabled: bool,
}
