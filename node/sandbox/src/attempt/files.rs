//! Stored files that a job refers to.

use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use quorun_model::{Content, FileHash, JobSpec, OutputFile, SourceFile, StoredContent};
use quorun_warden::protocol::{File, MAX_OUTPUT};
use tokio::sync::mpsc;

use crate::attempt::deadline::Step;

/// Size up to which a stored source file becomes part of the job before it starts, in bytes. The
/// executor can then look into it, as into any other source.
const SMALL_SOURCE: u64 = 1 << 20;

/// Size up to which an output file of a run is part of its result, in bytes.
const INLINE_OUTPUT: u64 = 32 << 10;

/// Number of pieces of a file that wait to be sent to a sandbox.
const PIECES_AHEAD: usize = 4;

/// Access to the stored files of a job's owner.
pub trait StoredFiles: Send + Sync {
    /// Opens a file. The error is for people and names the file.
    fn open(&self, hash: FileHash) -> BoxFuture<'_, Result<Box<dyn StoredFile>, String>>;
}

/// An open stored file.
pub trait StoredFile: Send {
    /// Reads from `offset` on. Returns nothing only at the end of the file.
    fn read(&mut self, offset: u64) -> BoxFuture<'_, Result<Bytes, String>>;
}

/// Place for the output files of a job that do not fit into its result.
pub trait OutputStore: Send + Sync {
    /// Begins a file of `size` bytes. The error is for people.
    fn create(&self, size: u64) -> BoxFuture<'_, Result<Box<dyn NewFile>, String>>;
}

/// A file that is being stored. Dropping it discards what was written.
pub trait NewFile: Send {
    /// Appends content.
    fn write(&mut self, content: Bytes) -> BoxFuture<'_, Result<(), String>>;

    /// Completes the file, and returns its hash.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<FileHash, String>>;
}

/// The stored files that a job can refer to, and those that it leaves. By default there are none.
#[derive(Clone, Default)]
pub struct JobFiles {
    stored: Option<Arc<dyn StoredFiles>>,
    outputs: Option<Arc<dyn OutputStore>>,
}

impl fmt::Debug for JobFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobFiles").finish_non_exhaustive()
    }
}

impl JobFiles {
    /// Gives a job access to these files, and a place for large output files.
    #[must_use]
    pub fn new(
        stored: Option<Arc<dyn StoredFiles>>,
        outputs: Option<Arc<dyn OutputStore>>,
    ) -> Self {
        Self { stored, outputs }
    }

    /// Returns whether there is a place for large output files.
    pub fn stores_outputs(&self) -> bool {
        self.outputs.is_some()
    }

    /// Begins an output file of `size` bytes.
    pub async fn create(&self, size: u64) -> Result<Box<dyn NewFile>, String> {
        match &self.outputs {
            Some(outputs) => outputs.create(size).await,
            None => Err("there is no place for output files here".to_owned()),
        }
    }

    async fn open(&self, hash: FileHash) -> Result<Box<dyn StoredFile>, String> {
        match &self.stored {
            Some(files) => files.open(hash).await,
            None => Err(format!("there are no stored files here, and no {hash}")),
        }
    }

    /// Returns bytes as an output file of a run. It stores a large one, or says why it cannot.
    pub async fn output(&self, name: &str, content: Bytes) -> OutputFile {
        let file = OutputFile {
            name: name.to_owned(),
            size: content.len() as u64,
            ..OutputFile::default()
        };
        if file.size <= INLINE_OUTPUT {
            return OutputFile { content, ..file };
        }
        let stored = async {
            let mut new = self.create(file.size).await?;
            new.write(content).await?;
            new.finish().await
        };
        let stored = stored.await;
        OutputFile {
            truncated: true,
            stored: stored.clone().ok(),
            not_stored: stored.err(),
            ..file
        }
    }

    /// Returns a content from an offset on.
    pub const fn pieces(&self, content: Content, offset: u64) -> Pieces<'_> {
        Pieces {
            files: self,
            content,
            offset,
            opened: None,
            read: Bytes::new(),
        }
    }

    /// Returns the first piece of a content.
    pub async fn read_beginning(&self, content: &Content) -> Result<Bytes, String> {
        match content {
            Content::Inline(bytes) => Ok(bytes.clone()),
            Content::Stored(stored) => {
                let _step = Step::brief();
                self.open(stored.hash).await?.read(0).await
            }
        }
    }

    /// Returns the whole content.
    pub async fn read(&self, content: &Content) -> Result<Bytes, String> {
        let stored = match content {
            Content::Inline(bytes) => return Ok(bytes.clone()),
            Content::Stored(stored) => stored,
        };
        let mut step = Step::brief();
        let mut file = self.open(stored.hash).await?;
        let mut piece = file.read(0).await?;
        if piece.len() as u64 == stored.size {
            return Ok(piece);
        }

        let mut whole = BytesMut::with_capacity(usize::try_from(stored.size).unwrap_or(0));
        while !piece.is_empty() {
            step.renew();
            whole.extend_from_slice(&piece);
            piece = file.read(whole.len() as u64).await?;
        }
        Ok(whole.freeze())
    }

    /// Replaces a stored file that fits into one message by its bytes, so that the warden need not ask
    /// for it. A file that cannot be read stays as it is, and fails when it is sent.
    pub async fn inline_if_small(&self, content: &mut Content) {
        if content.size() <= MAX_OUTPUT as u64
            && let Ok(bytes) = self.read(content).await
            && bytes.len() as u64 == content.size()
        {
            *content = Content::Inline(bytes);
        }
    }

    /// Makes small stored source files part of the submission.
    pub async fn add_small_sources(&self, spec: &mut JobSpec) -> Result<(), String> {
        for content in spec.sources_mut() {
            if content.stored().is_some() && content.size() <= SMALL_SOURCE {
                *content = self.read(content).await?.into();
            }
        }
        Ok(())
    }

    /// Reads files one after the other, in pieces that fit into one message and do not cross the end
    /// of a file. Reading stops when the receiver is dropped.
    pub fn stream(&self, stored: Vec<StoredContent>) -> mpsc::Receiver<FilePiece> {
        let (pieces, receiver) = mpsc::channel(PIECES_AHEAD);
        let files = self.clone();
        tokio::spawn(async move {
            if let Err(error) = files.send(&stored, &pieces).await {
                // The receiver may be gone.
                let _ = pieces.send(Err(error)).await;
            }
        });
        receiver
    }

    async fn send(
        &self,
        stored: &[StoredContent],
        pieces: &mpsc::Sender<FilePiece>,
    ) -> Result<(), String> {
        for StoredContent { hash, size } in stored {
            let mut file = self.open(*hash).await?;
            let mut offset = 0;
            while offset < *size {
                let mut piece = file.read(offset).await?;
                if piece.is_empty() {
                    return Err(format!("the stored file {hash} is shorter than expected"));
                }
                offset += piece.len() as u64;
                while !piece.is_empty() {
                    let part = piece.split_to(piece.len().min(MAX_OUTPUT));
                    if pieces.send(Ok(part)).await.is_err() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

/// A content, in pieces that fit into one message.
pub struct Pieces<'a> {
    files: &'a JobFiles,
    content: Content,
    /// Offset behind `read`.
    offset: u64,
    opened: Option<Box<dyn StoredFile>>,
    read: Bytes,
}

impl Pieces<'_> {
    /// Returns the next piece, or `None` after the last one.
    pub async fn next(&mut self) -> std::io::Result<Option<Vec<u8>>> {
        use std::io::Error;
        if self.read.is_empty() && self.offset < self.content.size() {
            self.read = match (&self.content, &mut self.opened) {
                (Content::Inline(bytes), _) => Ok(bytes.slice(self.offset as usize..)),
                (Content::Stored(_), Some(file)) => file.read(self.offset).await,
                (Content::Stored(stored), none) => {
                    none.insert(self.files.open(stored.hash).await.map_err(Error::other)?)
                        .read(self.offset)
                        .await
                }
            }
            .map_err(Error::other)?;
            self.offset += self.read.len() as u64;
        }
        Ok((!self.read.is_empty())
            .then(|| self.read.split_to(self.read.len().min(MAX_OUTPUT)).to_vec()))
    }
}

/// A piece of a stored file, or the reason why it cannot be read.
pub(crate) type FilePiece = Result<Bytes, String>;

/// Converts a file for the warden. The content of a stored file follows later.
pub fn announced(file: &SourceFile) -> File {
    let (content, rest) = match &file.content {
        Content::Inline(bytes) => (bytes.to_vec(), 0),
        Content::Stored(stored) => (Vec::new(), stored.size),
    };
    File {
        name: file.name.clone(),
        content,
        rest,
        executable: file.executable,
    }
}
