//! Settings of the executor.

use std::path::PathBuf;

use quorun_sandbox::Isolation;

use crate::settings::{NativeIsolation, Settings};

pub(super) const fn isolation(choice: NativeIsolation) -> Option<Isolation> {
    match choice {
        NativeIsolation::Auto => None,
        NativeIsolation::Namespaces => Some(Isolation::Namespaces),
        NativeIsolation::Landlock => Some(Isolation::Landlock),
    }
}

/// Returns the node's files outside of its data directory that programs must not read.
pub(super) fn private_paths(settings: &Settings) -> Vec<PathBuf> {
    let files = [
        &settings.audit_log,
        &settings.cluster_secret_file,
        &settings.config_file,
        &settings.languages,
        &settings.network_secrets,
        &settings.otlp_headers_file,
        &settings.peer_tls_cert,
        &settings.peer_tls_key,
        &settings.tls_cert,
        &settings.tls_key,
        &settings.tokens,
    ];
    let mut paths: Vec<PathBuf> = files.into_iter().flatten().cloned().collect();

    if let Some(url) = &settings.file_store
        && let Some(directory) = url.strip_prefix("file://")
    {
        paths.push(directory.into());
    }
    paths
}
