//! Upload of the large files of a package.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use bytes::Bytes;
use futures::TryStreamExt as _;
use http::Method;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use indicatif::ProgressBar;
use quorun_api::file::FileList;
use quorun_client::error::usage;
use quorun_client::{Client, RequestBody};
use quorun_problems::{Package, PackageFile};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::progress;
use crate::upload_many::{SMALL, Storable, store_all};

/// Number of bytes that are sent at a time.
const PIECE: usize = 256 << 10;

/// Rejects a package by the stated sizes of its cases, before any of them is read.
pub async fn check_sizes(client: &Client, package: &Package) -> anyhow::Result<()> {
    let files = package.tests().flat_map(|test| {
        let own = [&test.input, &test.answer];
        own.into_iter().chain(test.files.values())
    });
    let largest = files.max_by_key(|file| file.size);
    let Some(largest) = largest.filter(|file| file.size > SMALL) else {
        return Ok(());
    };

    // A node of an earlier version states no limit, and a token may lack the right to ask.
    let listed = client.ask::<FileList>(Method::GET, "/v1/files?limit=1", None);
    let most = listed.await.map_or(0, |list| list.max_file_bytes);
    ensure!(
        most == 0 || largest.size <= most,
        usage(&anyhow!(
            "{} has {} MiB, but the cluster stores files of up to {} MiB (--max-stored-file-mb)",
            largest.path,
            largest.size.div_ceil(1 << 20),
            most >> 20
        ))
    );
    Ok(())
}

/// Stores the files that the cluster lacks, and shows the progress on a terminal.
pub async fn upload(
    client: &Client,
    package: &Arc<Package>,
    files: &BTreeMap<String, (PackageFile, u64)>,
) -> anyhow::Result<()> {
    let files = files.iter().map(|(sha256, (file, size))| Stored {
        package,
        file,
        sha256,
        size: *size,
    });
    let files = Vec::from_iter(files);
    let contents = Vec::from_iter(files.iter().map(|file| file as &dyn Storable));

    let bar = progress::bar(0);
    let stored = store_all(client, &contents, &bar).await;
    bar.finish_and_clear();
    stored
}

/// A file of a package that is stored.
struct Stored<'a> {
    package: &'a Arc<Package>,
    file: &'a PackageFile,
    sha256: &'a str,
    size: u64,
}

impl Storable for Stored<'_> {
    fn label(&self) -> &str {
        &self.file.path
    }

    fn sha256(&self) -> &str {
        self.sha256
    }

    fn size(&self) -> u64 {
        self.size
    }

    fn copy(&self, to: &mut dyn Write) -> anyhow::Result<()> {
        self.package.files.copy(self.file, to).map(drop)
    }

    fn body(&self, bar: &ProgressBar) -> RequestBody {
        content(Arc::clone(self.package), self.file.clone(), bar.clone())
    }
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
