//! Representation of a language.

use std::collections::BTreeMap;

use quorun_api::language::{CompileLimits, FeatureState, Language, LanguageLimits, LanguageNode};
use quorun_api::words::{ImageState, Origin};
use quorun_engine::languages::{LanguageStatus, NoReport};
use quorun_model::{Limits, NodeId};
use quorun_proto::v1::LanguageReport;
use serde::Deserialize;
use serde::de::IntoDeserializer;
use serde::de::value::StrDeserializer;

use super::values::time;

/// Returns the representation of a language.
pub fn render(status: LanguageStatus) -> Language {
    let known = status.known;
    let language = known.language;
    let nodes = status.nodes.into_iter();
    let nodes: Vec<_> = nodes.map(|(id, report)| on_node(id, report)).collect();
    let installed = nodes.iter().find_map(|node| node.version.clone().flatten());
    let pinned = (language.image != known.image).then_some(language.image);
    let compiled = language.compile.is_some();
    Language {
        aliases: language.aliases,
        changed_at: known.changed_ms.map(time),
        compile: language.compile,
        compile_limits: compiled.then_some(CompileLimits {
            cpu_ms: language.compile_limits.cpu_ms,
            wall_ms: language.compile_limits.wall_ms,
        }),
        compiled,
        disabled: known.disabled,
        env: language.env,
        example: language.example,
        extensions: language.extensions,
        image: known.image,
        image_digest: pinned,
        installed_version: installed,
        limits: limits(&language.limits, status.file_kb),
        name: language.name,
        network: language.network,
        nodes,
        offered: status.is_offered,
        origin: if known.definition.is_some() {
            Origin::Cluster
        } else {
            Origin::File
        },
        preload: language.preload,
        ready: None,
        requires: language.requires,
        run: language.run,
        source: language.source,
        title: language.title,
        version: known.version,
        version_command: language.version_command,
        zygote: language.zygote,
    }
}

/// Returns the state of a language on a node.
fn on_node(node: NodeId, report: Result<LanguageReport, NoReport>) -> LanguageNode {
    let some = |text: String| Some(text).filter(|text| !text.is_empty());
    match report {
        Ok(report) => LanguageNode {
            features: BTreeMap::from_iter(report.features.into_iter().map(|feature| {
                let state = FeatureState {
                    reason: some(feature.reason),
                    state: image_state(&feature.state),
                };
                (feature.name, state)
            })),
            image_id: Some(some(report.image_id)),
            node,
            reason: some(report.reason),
            state: image_state(&report.state),
            version: Some(some(report.version)),
        },
        Err(reason) => LanguageNode {
            node,
            reason: Some(reason.to_string()),
            ..LanguageNode::default()
        },
    }
}

/// Parses the state in a node's report.
fn image_state(word: &str) -> ImageState {
    let word: StrDeserializer<'_, serde::de::value::Error> = word.into_deserializer();
    ImageState::deserialize(word).unwrap_or_default()
}

/// Returns the default limits of a job, including those that the ledger omits because they are
/// usual.
fn limits(own: &Limits, file_kb: u64) -> LanguageLimits {
    LanguageLimits {
        cpu_ms: own.cpu_ms,
        file_kb,
        memory_kb: own.memory_kb,
        open_files: own.open_files.into(),
        output_kb: own.output_kb,
        processes: own.processes.into(),
        stack_kb: own.stack_kb.min(own.memory_kb),
        wall_ms: own.wall_ms,
    }
}
