//! The `quorun cluster status --watch` command.

use std::io::IsTerminal as _;
use std::time::Duration;

use http::Method;
use quorun_api::cluster::Cluster;
use quorun_client::parse;
use quorun_client::target::Target;
use serde_json::Value;

use super::out;

/// Refresh interval.
const EVERY: Duration = Duration::from_secs(1);
/// Terminal sequence that moves the cursor to the top left and clears the screen.
const CLEAR: &str = "\u{1b}[H\u{1b}[J";

/// Prints the state of the cluster repeatedly. On a terminal, each output replaces the previous
/// one.
///
/// # Errors
/// Returns an error if the first request fails, or if the reader of stdout is gone.
pub async fn watch(target: &Target, show: fn(&Cluster) -> String) -> anyhow::Result<!> {
    let client = target.client()?;
    let clear = if std::io::stdout().is_terminal() && !target.json {
        CLEAR
    } else {
        ""
    };
    let mut seen = false;
    loop {
        let words = match client.ask::<Value>(Method::GET, "/v1/cluster", None).await {
            Ok(body) if target.json => format!("{body}\n"),
            Ok(body) => show(&parse(&body)?),
            Err(error) if !seen => return Err(error),
            // Nodes may come back.
            Err(_) if target.json => String::new(),
            Err(error) => format!("{error:#}\n"),
        };
        seen = true;
        out::write(format!("{clear}{words}").as_bytes())?;
        tokio::time::sleep(EVERY).await;
    }
}
