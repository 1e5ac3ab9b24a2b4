//! Check that a node has nothing left to do.

use reqwest::Method;

use crate::{Client, Figures};

/// Samples that count busy slots: that of the ledger, and the node's own.
const BUSY: [(&str, &[(&str, &str)]); 2] = [
    ("quorun_slots_busy", &[]),
    ("quorun_sandboxes", &[("state", "busy")]),
];

/// Checks that all slots of a node are free.
///
/// # Errors
/// Returns the count that is not 0, or the reason why it is unknown.
pub async fn are_free(client: &Client) -> Result<(), String> {
    let answer = Client::try_send(client.request(Method::GET, "/metrics")).await;
    let figures = Figures::parse(&answer.map_err(|error| error.to_string())?.text())?;
    for (name, labels) in BUSY {
        if !figures.types.contains_key(name) {
            return Err(format!("there is no metric {name}"));
        }
        let busy = figures.sum(name, labels);
        if busy > 0.0 {
            return Err(format!("{name} {labels:?} is {busy}"));
        }
    }
    Ok(())
}
