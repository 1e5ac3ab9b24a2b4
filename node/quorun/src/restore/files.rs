//! Stored files of a restored node. They come from the backup, where they follow the ledger, or from
//! the data directory of the stopped node.

use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorun_api::backup::{Contents, HEAD, Part, Section, Unpacker};
use quorun_cli::{eprintln, println};
use quorun_files::{FileStore, Upload, UploadError};
use quorun_model::FileHash;
use quorun_storage::blocking;

/// First bytes of a backup that consists of the ledger only.
const LEDGER: [u8; 9] = *b"QUORUNBK\x01";
/// Number of bytes that are read at a time.
const PIECE: usize = 256 << 10;

/// Source of the stored files.
pub enum FileSource {
    /// A backup that has been read up to the end of the ledger.
    Backup(Arc<Mutex<Parts>>),
    /// The directory with the files of a stopped node.
    Directory(PathBuf),
    /// A backup without files.
    None,
}

/// A backup that is being read.
pub struct Parts {
    from: Box<dyn Read + Send>,
    unpacker: Unpacker,
    piece: Vec<u8>,
    contents: Contents,
    /// First part behind the ledger.
    behind: Option<Part>,
}

impl Parts {
    fn next(&mut self) -> io::Result<Part> {
        loop {
            if let Some(part) = self.behind.take() {
                return Ok(part);
            }
            if let Some(part) = self.unpacker.next_part()? {
                return Ok(part);
            }
            if !self.fill()? {
                self.unpacker.finish()?;
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Reads more bytes. Returns `false` at the end.
    fn fill(&mut self) -> io::Result<bool> {
        let read = self.from.read(&mut self.piece)?;
        self.unpacker.add(&self.piece[..read]);
        Ok(read > 0)
    }
}

fn lock(parts: &Mutex<Parts>) -> MutexGuard<'_, Parts> {
    parts.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reader of the ledger in a backup.
struct Ledger {
    parts: Arc<Mutex<Parts>>,
    data: Cursor<Vec<u8>>,
    ended: bool,
}

impl Read for Ledger {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.data.read(buffer)?;
            if read > 0 || buffer.is_empty() || self.ended {
                return Ok(read);
            }
            let mut parts = lock(&self.parts);
            match parts.next()? {
                Part::Data(data) => self.data = Cursor::new(data),
                behind => {
                    parts.behind = Some(behind);
                    self.ended = true;
                }
            }
        }
    }
}

/// Opens a backup. Returns the reader of its ledger, and the source of its files.
pub fn open(mut backup: Box<dyn Read + Send>) -> io::Result<(Box<dyn Read + Send>, FileSource)> {
    let mut head = Vec::new();
    (&mut backup)
        .take(HEAD.len() as u64)
        .read_to_end(&mut head)?;
    if head == LEDGER {
        let ledger = Cursor::new(head).chain(backup);
        return Ok((Box::new(ledger), FileSource::None));
    }
    let mut parts = Parts {
        from: backup,
        unpacker: Unpacker::default(),
        piece: vec![0; PIECE],
        contents: Contents::default(),
        behind: None,
    };
    parts.unpacker.add(&head);
    match parts.next()? {
        Part::Section(Section::Ledger(contents)) => parts.contents = contents,
        _ => {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "it has no ledger",
            ));
        }
    }
    let parts = Arc::new(Mutex::new(parts));
    let ledger = Ledger {
        parts: Arc::clone(&parts),
        data: Cursor::default(),
        ended: false,
    };
    Ok((Box::new(ledger), FileSource::Backup(parts)))
}

/// Restores the files into `directory`, and returns how many of `named` are there. Warns of the others.
/// A salvage leaves out the damaged files of a backup.
pub async fn restore(
    source: FileSource,
    directory: &Path,
    named: &[FileHash],
    is_salvage: bool,
) -> io::Result<usize> {
    let mut storage = String::new();
    let store = match source {
        FileSource::Backup(parts) => {
            storage.clone_from(&lock(&parts).contents.storage);
            let store = FileStore::open(directory, 0)?;
            tolerate_damage(unpack(parts, &store, is_salvage).await, is_salvage)?;
            store
        }
        FileSource::Directory(from) => {
            let to = directory.to_owned();
            blocking(move || quorun_files::link_files(&from, &to)).await??;
            FileStore::open(directory, 0)?
        }
        FileSource::None => FileStore::open(directory, 0)?,
    };
    let mut missing = named.iter().filter(|hash| !store.has(**hash));
    if is_salvage && storage.is_empty() {
        for hash in missing.clone() {
            println!("lost: content of file {hash}");
        }
    }
    let Some(first) = missing.next() else {
        return Ok(named.len());
    };
    let count = 1 + missing.count();
    let place = if storage.is_empty() {
        "another node or the object storage may have them".to_owned()
    } else {
        format!("they should be in {storage}, unless they were removed after the backup")
    };
    eprintln!(
        "quorun: the source lacks the content of {count} stored files, such as {first}: {place}. Jobs, sessions and problems that need a lost file fail until it is stored again"
    );
    Ok(named.len() - count)
}

/// Stores the files of a backup, and reads it to its end.
async fn unpack(parts: Arc<Mutex<Parts>>, store: &FileStore, is_salvage: bool) -> io::Result<()> {
    let mut file: Option<(String, Upload)> = None;
    loop {
        let reading = Arc::clone(&parts);
        let part = blocking(move || lock(&reading).next()).await?;
        // The checksum of a damaged backup fails right behind its last file, which may be intact.
        if is_salvage
            && part.is_err()
            && let Some((sha256, upload)) = file.take()
        {
            finish(&sha256, upload).await?;
        }

        match part? {
            Part::Data(data) => {
                if let Some((_, upload)) = &mut file {
                    upload.write(data.into()).await.map_err(of_upload)?;
                }
            }
            Part::Section(Section::Unavailable { .. }) => file = None,
            Part::Section(section) => {
                if let Some((sha256, upload)) = file.take() {
                    tolerate_damage(finish(&sha256, upload).await, is_salvage)?;
                }
                match section {
                    Section::File { sha256 } => {
                        file = Some((sha256, store.upload().await.map_err(of_upload)?));
                    }
                    Section::End => break,
                    _ => {}
                }
            }
        }
    }
    blocking(move || {
        let mut parts = lock(&parts);
        parts.fill()?;
        parts.unpacker.finish()
    })
    .await?
}

/// Turns an error that means damage into a warning, if this is a salvage.
fn tolerate_damage(result: io::Result<()>, is_salvage: bool) -> io::Result<()> {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match result {
        Err(error) if is_salvage && matches!(error.kind(), InvalidData | UnexpectedEof) => {
            eprintln!("quorun: the backup: {error}");
            Ok(())
        }
        result => result,
    }
}

async fn finish(sha256: &str, upload: Upload) -> io::Result<()> {
    let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let hash = sha256.parse().map_err(|_| {
        damaged(format!(
            "it is damaged: {sha256} is not the SHA-256 of a file"
        ))
    })?;
    match upload.finish(Some(hash)).await {
        Err(UploadError::WrongHash(other)) => Err(damaged(format!(
            "the stored file {hash} is damaged: its content has the SHA-256 {other}"
        ))),
        finished => finished.map(drop).map_err(of_upload),
    }
}

fn of_upload(error: UploadError) -> io::Error {
    match error {
        UploadError::Io(error) => error,
        other => io::Error::other(other),
    }
}
