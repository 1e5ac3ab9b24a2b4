//! Lists that a cluster returns in pages.

use http::Method;
use quorun_client::Client;
use serde::de::DeserializeOwned;

/// Returns the items of all pages of a list. `parts` takes the items and the cursor from a page.
pub async fn all_pages<Page: DeserializeOwned, Item>(
    client: &Client,
    list: &str,
    parts: impl Fn(Page) -> (Vec<Item>, Option<String>),
) -> anyhow::Result<Vec<Item>> {
    let mut all = Vec::new();
    let separator = if list.contains('?') { '&' } else { '?' };
    let first = format!("{list}{separator}limit=500");
    let mut path = first.clone();
    loop {
        let (items, cursor) = parts(client.ask(Method::GET, &path, None).await?);
        all.extend(items);
        let Some(cursor) = cursor else {
            return Ok(all);
        };
        path = format!("{first}&cursor={cursor}");
    }
}

/// Encodes a text as one part of a URL.
pub fn escaped(text: &str) -> String {
    let bytes = text.bytes().map(|byte| match byte {
        b'-' | b'_' | b'.' | b'~' => char::from(byte).to_string(),
        byte if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        byte => format!("%{byte:02X}"),
    });
    bytes.collect()
}

/// Returns the API path of the problem `NAME` or `OWNER/NAME`, with these further parameters.
pub fn problem_path(reference: &str, query: &str) -> String {
    match reference.split_once('/') {
        Some((owner, name)) => format!(
            "/v1/problems/{}?owner={}&{query}",
            escaped(name),
            escaped(owner)
        ),
        None => format!("/v1/problems/{}?{query}", escaped(reference)),
    }
    .trim_end_matches(['?', '&'])
    .to_owned()
}
