//! Filter and format of the log.

use std::io;

use anyhow::Context;
use tracing_subscriber::EnvFilter;

use crate::stderr::Stderr;

/// Filter added to a bare level. At `info`, openraft and the transport log much that only their
/// authors need, and openraft warns of every call to a node that is down.
const QUIET: &str =
    "openraft=error,h2=warn,hyper=warn,hyper_util=warn,tower=warn,bollard=warn,sled=warn";

/// Log targets of the code that `quorun_server` stood for in the first release.
const SERVER: [&str; 5] = [
    "quorun::",
    "quorun_engine",
    "quorun_http",
    "quorun_compat",
    "quorun_client",
];
/// Crates that `quorun_consensus` stood for in the first release.
const CONSENSUS: [&str; 2] = ["quorun_consensus", "quorun_storage"];

/// Lets filters that were written for the first release select the same code: replaces the target
/// `quorun_server`, or a module of it, by today's targets, and adds the modules that have moved out
/// of `quorun_consensus`.
fn with_current_targets(filter: &str) -> String {
    let directives = filter.split(',').map(|directive| {
        if let Some(rest) = directive.trim().strip_prefix(CONSENSUS[0]) {
            return CONSENSUS.map(|target| format!("{target}{rest}")).join(",");
        }
        if !directive.trim().starts_with("quorun_server") {
            return directive.to_owned();
        }
        let level = directive.rfind('=').map_or("", |at| &directive[at..]);
        SERVER.map(|target| format!("{target}{level}")).join(",")
    });
    directives.collect::<Vec<_>>().join(",")
}

/// Modules that have left the engine, with their present targets. The first match counts.
const SESSIONS: [(&str, &str); 3] = [
    (
        "quorun_engine::sessions::released::chains",
        "quorun_sessions::service::chains",
    ),
    (
        "quorun_engine::sessions::released",
        "quorun_sessions::service::chains",
    ),
    ("quorun_engine::sessions", "quorun_sessions"),
];

/// Lets filters select sessions as a part of `quorun_engine`, which they are in version 0.2.
fn with_sessions(filter: &str) -> String {
    let mut inherited = Vec::new();
    let mut directives = Vec::new();
    for directive in filter.split(',').map(str::trim) {
        if let Some(rest) = directive.strip_prefix("quorun_engine")
            && !rest.starts_with("::")
        {
            inherited.push(format!("quorun_sessions{rest}"));
        }
        match SESSIONS.iter().find(|(old, _)| directive.starts_with(old)) {
            Some((old, new)) => directives.push(directive.replacen(old, new, 1)),
            None => directives.push(directive.to_owned()),
        }
    }

    // The last directive for a target wins.
    [inherited, directives].concat().join(",")
}

/// Starts logging to stderr.
///
/// # Errors
/// Returns an error if the filter is invalid.
pub fn init(text: &str, json: bool) -> anyhow::Result<()> {
    let bare_level = !text.contains(['=', ',']);
    let full = if bare_level {
        format!("{text},{QUIET}")
    } else {
        with_current_targets(text)
    };
    let filter = EnvFilter::try_new(with_sessions(&full)).with_context(|| {
        format!("--log \"{text}\" is not a filter; for example info, or info,quorun_executor=debug")
    })?;
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(Stderr::start(json))
        .with_ansi(io::IsTerminal::is_terminal(&io::stderr()));
    if json {
        builder.json().init();
    } else {
        builder.init();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn filters_of_the_engine_select_sessions() {
        for (filter, expected) in [
            ("info,quorun_server=debug", true),
            ("info,quorun_engine=debug", true),
            ("info,quorun_engine::jobs=debug", false),
            ("info,quorun_engine::sessions::host=debug", true),
            ("info,quorun_engine::sessions::environments=debug", false),
            ("quorun_engine::sessions=debug,quorun_engine=warn", true),
            ("quorun_sessions=warn,quorun_engine=debug", false),
        ] {
            let current = EnvFilter::new(with_sessions(&with_current_targets(filter)));
            let _guard =
                tracing::subscriber::set_default(tracing_subscriber::registry().with(current));
            let is_enabled =
                tracing::enabled!(target: "quorun_sessions::host::keeper", tracing::Level::DEBUG);
            assert_eq!(is_enabled, expected, "{filter}");
        }
    }

    #[test]
    fn filters_of_the_first_release_select_the_same_code() {
        let filter = with_current_targets("info, quorun_server=debug,quorun_executor=trace");
        let subscriber = tracing_subscriber::registry().with(EnvFilter::new(filter));
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "quorun::node", tracing::Level::DEBUG));
            assert!(tracing::enabled!(target: "quorun_engine::jobs", tracing::Level::DEBUG));
            assert!(tracing::enabled!(target: "quorun_http::serve", tracing::Level::DEBUG));
            assert!(!tracing::enabled!(target: "quorun_consensus", tracing::Level::DEBUG));
            assert!(tracing::enabled!(target: "quorun_executor", tracing::Level::TRACE));
        });
        assert_eq!(with_current_targets("debug"), "debug");
        assert_eq!(
            with_current_targets("info, quorun_consensus::log_store=debug"),
            "info,quorun_consensus::log_store=debug,quorun_storage::log_store=debug"
        );
    }
}
