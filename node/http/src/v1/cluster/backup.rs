//! `GET /v1/cluster/backup`: the state of the cluster in one file.

use std::io::{self, Read as _};

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use http::{HeaderName, HeaderValue, header};
use quorun_api::backup::{Contents, Packer, Section};
use quorun_consensus::Backup;
use quorun_engine::cluster::Cluster;
use quorun_engine::files::{BackedUp, Files};
use quorun_model::FileHash;
use tokio::sync::mpsc;
use tracing::warn;
use utoipa::ToSchema;

use crate::error::ApiError;
use crate::request::query::{Parameters, RawQuery};

/// Number of bytes of the ledger that are read and sent at a time.
const PIECE: u64 = 256 << 10;
/// Number of parts that wait for the client.
const AHEAD: usize = 2;

/// Backup file.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
#[expect(dead_code, reason = "it describes the answer, and is never made")]
struct BackupFile(Bytes);

/// Download a backup
#[utoipa::path(
    get, path = "/v1/cluster/backup", operation_id = "back_up_cluster", tag = "cluster",
    description = "The jobs with their results, the queue, idempotency keys, callbacks, languages, problems, settings and stored files, as they are at one moment after everything that was acknowledged before the request. The last 32 bytes are a checksum; `quorun cluster backup` verifies it, and `quorun restore` starts a new cluster from the file.",
    params(
        ("files" = Option<FileChoice>, Query, description = "Stored files in the backup. By default all, unless an object storage has them"),
        ("skip_missing" = Option<bool>, Query, description = "Leave out files whose content cannot be read. Otherwise the backup ends at the first one, without a checksum"),
    ),
    responses((status = 200, description = "The backup", body = BackupFile, content_type = "application/octet-stream")),
    extensions(("x-problems" = json!(["no-quorum", "node-failing"]))),
)]
pub async fn download(
    State(all): State<Files>,
    State(cluster): State<Cluster>,
    query: RawQuery,
) -> Result<Response, ApiError> {
    let parameters = Parameters::new(query)?;
    let skip_missing = parameters.flag("skip_missing")?.unwrap_or(false);
    let storage = all.store_url().to_owned();
    let with_files = match parameters.word("files")?.as_deref() {
        None => storage.is_empty(),
        Some("all") => true,
        Some("none") => false,
        Some(other) => return Err(ApiError::no_such("files", other, "all or none")),
    };
    let BackedUp {
        ledger,
        mut files,
        kept,
    } = all.back_up(cluster.id()).await?;
    let left_out = if with_files {
        0
    } else {
        std::mem::take(&mut files).len() as u64
    };
    let contents = Contents {
        bytes: ledger.length() + files.iter().map(|(_, size)| size).sum::<u64>(),
        left_out,
        storage,
    };
    let (parts, mut receiver) = mpsc::channel(AHEAD);
    tokio::spawn(async move {
        let _kept = kept;
        let packer = Packer::default();
        let mut writer = Writer { packer, parts };
        let begun = writer.ledger(contents, ledger).await;
        let written = match begun {
            Ok(()) => writer.files(&all, files, skip_missing).await,
            failed => failed,
        };
        if let Err(error) = written {
            // Without a receiver, the client has gone.
            let _ = writer.parts.send(Err(error)).await;
        }
    });
    let headers = [
        (
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        ),
        (
            header::CONTENT_DISPOSITION,
            HeaderValue::from_static("attachment; filename=\"quorun.backup\""),
        ),
        (
            HeaderName::from_static("x-content-type-options"),
            HeaderValue::from_static("nosniff"),
        ),
    ];
    let parts = stream::poll_fn(move |context| receiver.poll_recv(context));
    Ok((headers, Body::from_stream(parts)).into_response())
}

/// Stored files that a backup contains.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
#[expect(dead_code, reason = "it describes a parameter, and is never made")]
pub enum FileChoice {
    All,
    None,
}

/// Writer of a backup to a client.
struct Writer {
    packer: Packer,
    parts: mpsc::Sender<io::Result<Bytes>>,
}

impl Writer {
    async fn send(&self, part: Vec<u8>) -> io::Result<()> {
        let sent = self.parts.send(Ok(part.into())).await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    async fn ledger(&mut self, contents: Contents, mut ledger: Backup) -> io::Result<()> {
        let begin = self.packer.begin(contents);
        self.send(begin).await?;
        loop {
            let read = tokio::task::spawn_blocking(move || {
                let mut piece = Vec::new();
                (&mut ledger).take(PIECE).read_to_end(&mut piece)?;
                io::Result::Ok((piece, ledger))
            });
            let piece;
            (piece, ledger) = read.await.map_err(io::Error::other)??;
            if piece.is_empty() {
                return Ok(());
            }
            let part = self.packer.data(&piece);
            self.send(part).await?;
        }
    }

    async fn files(
        &mut self,
        all: &Files,
        files: Vec<(FileHash, u64)>,
        skip_missing: bool,
    ) -> io::Result<()> {
        for (hash, size) in files {
            let sha256 = hash.to_string();
            let begin = self.packer.section(&Section::File { sha256 });
            self.send(begin).await?;
            let Err(reason) = self.file(all, hash, size).await? else {
                continue;
            };
            warn!(%hash, reason, "a stored file is missing in a backup");
            let unavailable = self.packer.section(&Section::Unavailable { reason });
            self.send(unavailable).await?;
            if !skip_missing {
                return Ok(());
            }
        }
        let end = self.packer.end();
        self.send(end).await
    }

    /// Writes the content of a file. The inner error is the reason why it cannot be read.
    async fn file(
        &mut self,
        all: &Files,
        hash: FileHash,
        size: u64,
    ) -> io::Result<Result<(), String>> {
        let mut content = match all.open(hash).await {
            Ok(content) => content,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let mut at = 0;
        while at < size {
            match content.read(at).await {
                Ok(piece) if piece.is_empty() => return Ok(Err("it is too short".to_owned())),
                Ok(piece) => {
                    at += piece.len() as u64;
                    let part = self.packer.data(&piece);
                    self.send(part).await?;
                }
                Err(error) => return Ok(Err(error.to_string())),
            }
        }
        Ok(Ok(()))
    }
}
