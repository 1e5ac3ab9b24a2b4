//! Copies out of a session.

use std::fs;
use std::io::{self, Read};
use std::path::{PathBuf, is_separator};

use anyhow::{Context, anyhow, ensure};
use futures::TryStreamExt as _;
use http_body_util::BodyExt as _;
use quorun_api::session::{FILE_BYTES, PathEntry, PathType};
use quorun_client::Answer;
use tokio::task::spawn_blocking;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::destination::Destination;
use super::{HOME, SPECIAL, Transfer, join, label, own_name};
use crate::files::open;
use crate::system;

/// Number of bytes that are read from a response at a time.
const PIECE: usize = 256 << 10;

impl Transfer<'_> {
    /// Copies a path of the session, and returns the path of the copy.
    pub(super) async fn download(&self, source: &str, destination: &str) -> anyhow::Result<String> {
        let mut entry = self.stat(&join(HOME, source)).await?;
        // As in cp, a slash leads through a link.
        if entry.kind == PathType::Link && (source.ends_with('/') || source.ends_with("/.")) {
            entry.kind = PathType::Folder;
        }
        let mut top = PathBuf::from(destination);
        if destination.ends_with(is_separator) {
            fs::create_dir_all(&top).with_context(|| label(&top))?;
        }
        // An earlier copy may have made this link.
        ensure!(
            !top.is_symlink(),
            "{destination} is a link; to copy into its directory, write {destination}/"
        );
        if top.is_dir()
            && let Some(name) = own_name(source, |sign| sign == '/')
        {
            system::check_name(name).map_err(|reason| anyhow!("{}: {reason}", label(source)))?;
            top.push(name);
        }
        let copy = top.to_string_lossy().into_owned();
        self.receive(entry, top).await?;
        Ok(copy)
    }

    async fn receive(&self, entry: PathEntry, local: PathBuf) -> anyhow::Result<()> {
        let mode = u32::from_str_radix(&entry.mode, 8);
        let mode = mode.context("the node has sent an invalid mode")?;
        let bar = &self.progress.bar;
        let destination = Destination::new(self.progress.clone());
        let name = label(&local);
        match entry.kind {
            PathType::Folder => {
                let answer = open(&self.client, &self.url(&entry.path, "type=archive")).await?;
                let size = answer.headers().get(FILE_BYTES);
                let size = size.and_then(|size| size.to_str().ok()?.parse().ok());
                bar.set_length(size.unwrap_or(0));
                let archive = reader(answer);
                spawn_blocking(move || destination.unpack(&entry.path, &local, mode, archive))
                    .await?
            }
            PathType::File => {
                bar.set_length(entry.size);
                let content = reader(open(&self.client, &self.url(&entry.path, "")).await?);
                let saved = spawn_blocking(move || destination.file(&local, mode, None, content));
                saved.await?.context(name)
            }
            PathType::Link => {
                let target = entry.target.context("the link has no target")?;
                destination.link(&entry.path, &target, &local).context(name)
            }
            PathType::Fifo | PathType::Other => {
                self.progress.skip(&entry.path, SPECIAL);
                Ok(())
            }
        }
    }
}

/// Returns the body of a response for a thread that may block.
fn reader(answer: Answer) -> impl Read + Send + 'static {
    let pieces = answer.into_body().into_data_stream();
    let bridge = SyncIoBridge::new(StreamReader::new(pieces.map_err(io::Error::other)));
    io::BufReader::with_capacity(PIECE, bridge)
}
