//! The service through which nodes copy files from each other.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::Stream;
use quorun_files::{Batch, Reader};
use quorun_model::{FileHash, NodeId};
use quorun_proto::FROM_KEY;
use quorun_proto::v1::files_server::{Files as Service, FilesServer};
use quorun_proto::v1::{
    CopyAllReply, CopyAllRequest, CopyFileReply, CopyFileRequest, FilePiece, KeepBatchRequest,
    ReadFileRequest, ReadPieceRequest,
};
use tonic::{Request, Response, Status};

use super::read_fault::status_of;
use super::{Error, Files};

/// The service. The handle is not set while the node starts.
#[derive(Clone, Default)]
pub struct FilesService(pub Arc<OnceLock<Files>>);

impl FilesService {
    /// Returns the service for the node's peer port.
    #[must_use]
    pub fn server(self) -> FilesServer<Self> {
        FilesServer::new(self)
    }

    fn files(&self) -> Result<&Files, Status> {
        let files = self.0.get();
        files.ok_or_else(|| Status::unavailable("the node is starting"))
    }
}

fn hash_of(sha256: &[u8]) -> Result<FileHash, Status> {
    FileHash::from_slice(sha256).ok_or_else(|| Status::invalid_argument("not a SHA-256"))
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "it is an argument of `map_err`"
)]
fn refused(error: Error) -> Status {
    match error {
        Error::DiskFull => Status::resource_exhausted(error.to_string()),
        _ => Status::unavailable(error.to_string()),
    }
}

/// Opens this node's copy of a file.
async fn open(files: &Files, hash: FileHash) -> Result<Reader, Status> {
    let mut opened = files.inner.store.open_file(hash).await;
    if matches!(opened, Ok(None))
        && let Some(objects) = &files.inner.objects
    {
        // The caller has no object storage yet, or another one.
        let fetched = files.fetch_object(&objects.storage, hash).await;
        if !matches!(fetched, Err(Error::Unavailable(_))) {
            fetched.map_err(refused)?;
            opened = files.inner.store.open_file(hash).await;
        }
    }
    opened
        .inspect_err(|error| files.report_damage(hash, error))
        .map_err(|error| status_of(&error))?
        .ok_or_else(|| Status::not_found("the file is not here"))
}

async fn read(
    files: &Files,
    hash: FileHash,
    reader: &Reader,
    offset: u64,
) -> Result<Bytes, Status> {
    reader.read(offset).await.map_err(|error| {
        files.report_damage(hash, &error);
        status_of(&error)
    })
}

#[tonic::async_trait]
impl Service for FilesService {
    type ReadStream = Pin<Box<dyn Stream<Item = Result<FilePiece, Status>> + Send>>;

    async fn read(
        &self,
        request: Request<ReadFileRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let files = self.files()?.clone();
        let hash = hash_of(&request.into_inner().sha256)?;
        let reader = open(&files, hash).await?;
        let pieces = futures::stream::try_unfold(0, move |offset| {
            let (files, reader) = (files.clone(), reader.clone());
            async move {
                let content = read(&files, hash, &reader, offset).await?;
                let next = offset + content.len() as u64;
                Ok((!content.is_empty()).then_some((FilePiece { content }, next)))
            }
        });
        Ok(Response::new(Box::pin(pieces)))
    }

    async fn read_piece(
        &self,
        request: Request<ReadPieceRequest>,
    ) -> Result<Response<FilePiece>, Status> {
        let ReadPieceRequest { sha256, offset } = request.into_inner();
        let (files, hash) = (self.files()?, hash_of(&sha256)?);
        let content = read(files, hash, &open(files, hash).await?, offset).await?;
        Ok(Response::new(FilePiece { content }))
    }

    async fn copy(
        &self,
        request: Request<CopyFileRequest>,
    ) -> Result<Response<CopyFileReply>, Status> {
        let files = self.files()?;
        let from = request.metadata().get(FROM_KEY);
        let from = from.and_then(|id| id.to_str().ok()?.parse::<NodeId>().ok());
        let from = from.ok_or_else(|| Status::invalid_argument("the caller is unknown"))?;
        let hash = hash_of(&request.into_inner().sha256)?;
        files.copy_from(vec![from], hash).await.map_err(refused)?;
        if let Some(objects) = &files.inner.objects {
            // The caller has none, and counts on this copy.
            let stored = files.store_object(&objects.storage, hash).await;
            stored.map_err(refused)?;
        }
        Ok(Response::new(CopyFileReply {}))
    }

    async fn keep_batch(
        &self,
        request: Request<KeepBatchRequest>,
    ) -> Result<Response<CopyFileReply>, Status> {
        let files = self.files()?;
        if files.inner.disk.low().is_some() {
            return Err(refused(Error::DiskFull));
        }
        let KeepBatchRequest { sha256, contents } = request.into_inner();
        let (batch, hashes) = Batch::of(contents).await?;
        let found = hashes.iter().map(|hash| &hash.as_bytes()[..]);
        if !found.eq(sha256.iter().map(|hash| &hash[..])) {
            return Err(Status::data_loss("a file has another SHA-256"));
        }

        let copied = files.keep_batch(&batch).await.map_err(refused)? as u64;
        files.inner.copied.fetch_add(copied, Ordering::Relaxed);
        if files.inner.objects.is_some() {
            // The caller has none, and counts on these copies.
            files.replicate_singly(&batch).await.map_err(refused)?;
        }
        Ok(Response::new(CopyFileReply {}))
    }

    async fn copy_all(
        &self,
        request: Request<CopyAllRequest>,
    ) -> Result<Response<CopyAllReply>, Status> {
        let from = request.into_inner().from;
        self.files()?.copy_all(from).await.map_err(refused)?;
        Ok(Response::new(CopyAllReply {}))
    }
}
