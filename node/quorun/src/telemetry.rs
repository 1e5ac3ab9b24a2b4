//! Filter and format of the log.

use std::io;

use anyhow::Context;
use tracing_subscriber::EnvFilter;

use crate::stderr::Stderr;

/// Filter added to a bare level. At `info`, openraft and the transport log much that only their
/// authors need, and openraft warns of every call to a node that is down.
const QUIET: &str =
    "openraft=error,h2=warn,hyper=warn,hyper_util=warn,tower=warn,bollard=warn,sled=warn";

/// Starts logging to stderr.
///
/// # Errors
/// Returns an error if the filter is invalid.
pub fn init(text: &str, json: bool) -> anyhow::Result<()> {
    let bare_level = !text.contains(['=', ',']);
    let full = if bare_level {
        format!("{text},{QUIET}")
    } else {
        text.to_owned()
    };
    let filter = EnvFilter::try_new(full).with_context(|| {
        format!("--log \"{text}\" is not a filter; for example info, or info,quorun_sandbox=debug")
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
