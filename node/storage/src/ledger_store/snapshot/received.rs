//! Files of a snapshot that another node sends.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use quorun_ledger::StateHash;

use super::super::LedgerMeta;
use super::super::frames::{self, MAX_FRAME, invalid};
use super::{Header, of_snapshot};

/// Takes the bytes of a snapshot, and writes each of its SSTables into a file. Dropping it removes
/// the files that were not installed.
///
/// A file is on disk once it is complete. After an error, the snapshot must be dropped.
#[derive(Debug)]
pub struct Received {
    /// Path to which the number of each file is appended.
    stem: PathBuf,
    /// Beginning of the header, until it is complete.
    head: Vec<u8>,
    header: Option<Header>,
    /// Files that were begun.
    paths: Vec<PathBuf>,
    /// The last of them and the number of bytes that it lacks, until it is complete.
    current: Option<(File, u64)>,
}

/// Parts of a complete snapshot.
pub(super) struct Parts<'a> {
    pub(super) hash: StateHash,
    /// Path and length of each SSTable, from the oldest to the newest.
    pub(super) tables: Vec<(&'a Path, u64)>,
}

impl Received {
    /// Begins a snapshot whose files have paths that begin with `stem`.
    #[must_use]
    pub const fn at(stem: PathBuf) -> Self {
        Self {
            stem,
            head: Vec::new(),
            header: None,
            paths: Vec::new(),
            current: None,
        }
    }

    /// Returns the parts, or an error unless the snapshot is complete and has this position.
    pub(super) fn parts(&self, expected: &LedgerMeta) -> io::Result<Parts<'_>> {
        let header = match &self.header {
            Some(header) if header.runs.len() == self.paths.len() && self.current.is_none() => {
                header
            }
            _ => return Err(invalid("it is cut short")),
        };
        if LedgerMeta::decode(&header.meta)? != *expected {
            return Err(invalid("its position is not the one that was announced"));
        }
        let paths = self.paths.iter().map(PathBuf::as_path);
        Ok(Parts {
            hash: header.hash,
            tables: paths.zip(header.runs.iter().copied()).collect(),
        })
    }

    /// Returns the length of the header's frame, as far as its beginning tells.
    fn head_length(&self) -> io::Result<usize> {
        let body = self
            .head
            .first_chunk()
            .map_or(0, |length| u32::from_be_bytes(*length) as usize);
        if body > MAX_FRAME {
            return Err(invalid("a frame that is too large"));
        }
        Ok(frames::HEAD + body)
    }

    /// Takes some of these bytes, and returns their number.
    fn take(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(header) = &self.header else {
            let taken = bytes.len().min(self.head_length()? - self.head.len());
            self.head.extend_from_slice(&bytes[..taken]);
            if self.head.len() == self.head_length()? {
                self.header = Some(Header::read(self.head.as_slice())?.0);
            }
            return Ok(taken);
        };

        let (mut file, lacking) = match (self.current.take(), header.runs.get(self.paths.len())) {
            (Some(current), _) => current,
            (None, None) => return Err(invalid("something follows its end")),
            (None, Some(0)) => return Err(invalid("it has an empty run")),
            (None, Some(length)) => {
                let path = self.stem.with_added_extension(self.paths.len().to_string());
                let file = File::create(&path)?;
                self.paths.push(path);
                (file, *length)
            }
        };
        let taken = bytes
            .len()
            .min(usize::try_from(lacking).unwrap_or(usize::MAX));
        file.write_all(&bytes[..taken])?;
        match lacking - taken as u64 {
            0 => file.sync_all()?,
            lacking => self.current = Some((file, lacking)),
        }
        Ok(taken)
    }
}

impl Write for Received {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        self.take(bytes).map_err(of_snapshot)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        let paths = std::mem::take(&mut self.paths);
        let remove = move || {
            for path in paths {
                match fs::remove_file(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        tracing::warn!(%error, path = %path.display(), "a received snapshot could not be removed");
                    }
                    _ => {} // removed, or installed
                }
            }
        };
        #[cfg(feature = "simulation")]
        if crate::simulation::active() {
            remove();
            return;
        }
        // Removing a large file takes a moment, and the current thread may be one that must not
        // block.
        if let Err(error) = std::thread::Builder::new().spawn(remove) {
            tracing::warn!(%error, "a received snapshot stays until the next start");
        }
    }
}
