//! Upload of many contents. One request finds those that the cluster lacks, and small ones share a
//! request.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, anyhow, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use quorun_api::file::{
    FileBatch, MAX_ASKED_FILES, MAX_BATCH_BYTES, MAX_BATCH_FILES, MissingFiles, StoredFile,
};
use quorun_client::{Client, RequestBody, success_body};
use serde_json::json;

use crate::batches::{ARCHIVE_END, archived_size, groups};

/// Number of requests that are sent at the same time.
const AT_ONCE: usize = 4;
/// Size above which a content has a request of its own, in bytes. No node refuses a file up to it.
pub const SMALL: u64 = 1 << 20;

/// A content to be stored.
pub trait Storable: Sync {
    /// Returns its name in errors and in the progress bar.
    fn label(&self) -> &str;
    fn sha256(&self) -> &str;
    /// Returns its size in bytes.
    fn size(&self) -> u64;
    fn copy(&self, to: &mut dyn Write) -> anyhow::Result<()>;
    /// Returns a body that advances the bar while it is sent.
    fn body(&self, bar: &ProgressBar) -> RequestBody;
}

/// Stores the contents that the cluster lacks, and adds them to the bar.
pub async fn store_all(
    client: &Client,
    contents: &[&dyn Storable],
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let mut missing = missing(client, contents).await?;
    let mut lacked = contents.to_vec();
    lacked.retain(|content| missing.remove(content.sha256()));
    bar.inc_length(lacked.iter().map(|content| content.size()).sum());

    let (small, large): (Vec<_>, Vec<_>) = lacked
        .into_iter()
        .partition(|content| content.size() <= SMALL);
    let room = MAX_BATCH_BYTES as u64 - ARCHIVE_END;
    let mut requests = Vec::from_iter(large.chunks(1));
    for group in groups(&small, room, |content| archived_size(&[], content.size())) {
        requests.extend(group.chunks(MAX_BATCH_FILES));
    }

    let requests = requests.into_iter().map(|group| send(client, group, bar));
    let requests = stream::iter(Vec::from_iter(requests));
    requests.buffer_unordered(AT_ONCE).try_collect().await
}

async fn missing(client: &Client, contents: &[&dyn Storable]) -> anyhow::Result<BTreeSet<String>> {
    let mut missing = BTreeSet::new();
    for asked in contents.chunks(MAX_ASKED_FILES) {
        let hashes = Vec::from_iter(asked.iter().map(|content| content.sha256()));
        let request = json!({ "sha256": hashes }).to_string().into();
        let answer = client.post_repeatable("/v1/files/missing", "application/json", request);
        let found: MissingFiles = success_body(answer.await?).await?;
        missing.extend(found.missing);
    }
    Ok(missing)
}

async fn send(client: &Client, group: &[&dyn Storable], bar: &ProgressBar) -> anyhow::Result<()> {
    let label = group[0].label();
    bar.set_message(label.to_owned());
    let [content] = group else {
        return send_batch(client, group, bar).await;
    };
    let sent = async {
        let path = format!("/v1/files/{}", content.sha256());
        let open = || content.body(bar);
        success_body::<StoredFile>(client.upload(&path, content.size(), &open).await?).await
    };
    sent.await.map(drop).with_context(|| label.to_owned())
}

async fn send_batch(
    client: &Client,
    group: &[&dyn Storable],
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut bytes = Vec::new();
    for content in group {
        bytes.clear();
        content.copy(&mut bytes)?;
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, content.sha256(), &bytes[..])?;
    }

    let archive = archive.into_inner()?.into();
    let stored = async {
        let answer = client.post_repeatable("/v1/files/batch", "application/x-tar", archive);
        success_body::<FileBatch>(answer.await?).await
    };
    let label = || format!("{} and {} more", group[0].label(), group.len() - 1);
    let mut stored = stored.await.with_context(label)?.files.into_iter();
    for content in group {
        let file = stored.next();
        let file = file.ok_or_else(|| anyhow!("the node has not stored {}", content.label()))?;
        ensure!(
            file.sha256 == content.sha256(),
            "{} has changed during the upload",
            content.label()
        );
        bar.inc(file.size);
    }
    Ok(())
}
