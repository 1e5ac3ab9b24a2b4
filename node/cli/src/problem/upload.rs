//! Upload of the large files of a package.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use indicatif::ProgressBar;
use quorun_client::{Client, RequestBody};
use quorun_problems::{Package, PackageFile};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::progress;
use crate::uploads::store;

/// Number of files that are stored at the same time.
const AT_ONCE: usize = 4;
/// Number of bytes that are sent at a time.
const PIECE: usize = 256 << 10;

/// Stores the files that the cluster lacks, and shows the progress on a terminal.
pub async fn upload(
    client: &Client,
    package: &Arc<Package>,
    files: &BTreeMap<String, (PackageFile, u64)>,
) -> anyhow::Result<()> {
    let total = files.values().map(|(_, size)| size).sum();
    let bar = progress::bar(total);
    let uploads = files.iter().map(|(sha256, (file, size))| {
        let bar = &bar;
        async move {
            let sent = bar.clone();
            let open = || content(Arc::clone(package), file.clone(), sent.clone());
            bar.set_message(file.path.clone());
            let stored = store(client, sha256, *size, &open).await;
            let (_, was_sent) = stored.with_context(|| file.path.clone())?;
            if !was_sent {
                bar.inc(*size);
            }
            anyhow::Ok(())
        }
    });
    let stored = stream::iter(uploads)
        .buffer_unordered(AT_ONCE)
        .try_collect::<()>()
        .await;
    bar.finish_and_clear();
    stored
}

/// Returns the content of a file of the package, which is read while it is sent.
fn content(package: Arc<Package>, file: PackageFile, bar: ProgressBar) -> RequestBody {
    let (pieces, receiver) = mpsc::channel(2);
    tokio::task::spawn_blocking(move || {
        let mut writer = BufWriter::with_capacity(PIECE, Pieces { to: &pieces, bar });
        let copied = package.files.copy(&file, &mut writer);
        let copied = copied.and_then(|_| Ok(writer.flush()?));
        if let Err(error) = copied {
            // Without a receiver, the request has failed for another reason.
            let _ = pieces.blocking_send(Err(error.into()));
        }
    });
    StreamBody::new(ReceiverStream::new(receiver).map_ok(Frame::data)).boxed_unsync()
}

type Piece = Result<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// Writer into the body of a request.
struct Pieces<'a> {
    to: &'a mpsc::Sender<Piece>,
    bar: ProgressBar,
}

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.to.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        self.bar.inc(bytes.len() as u64);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
